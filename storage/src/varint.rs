//! The variable-length integers of Kafka, Protocol Buffers and Avro: seven bits in each byte, the lowest first.
//! The top bit of a byte says that another one follows.

use thiserror::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum VarintError {
    #[error("the input ends within a varint")]
    Truncated,
    #[error("a varint exceeds its type")]
    Overflow,
}

/// Reads an unsigned number that fits into `bits` bits, 32 or 64.
///
/// Every record has many varints, and most have one byte, so that case is inlined.
#[inline]
pub fn unsigned<E: From<VarintError>>(
    bits: u32,
    mut next_byte: impl FnMut() -> Result<u8, E>,
) -> Result<u64, E> {
    match next_byte()? {
        byte if byte < 0x80 => Ok(u64::from(byte)),
        byte => multi_byte(u64::from(byte & 0x7f), bits, next_byte),
    }
}

/// Reads a signed number that fits into `bits` bits. Its lowest bit is the sign.
#[inline]
pub fn zigzag<E: From<VarintError>>(bits: u32, next_byte: impl FnMut() -> Result<u8, E>) -> Result<i64, E> {
    let raw = unsigned(bits, next_byte)?;
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

#[inline]
pub fn put_unsigned(mut value: u64, mut put_byte: impl FnMut(u8)) {
    while value >= 0x80 {
        put_byte(value as u8 | 0x80);
        value >>= 7;
    }
    put_byte(value as u8);
}

#[inline]
pub fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    put_unsigned((value << 1 ^ value >> 63) as u64, |byte| out.push(byte));
}

/// The number of bytes that [`put_zigzag`] writes.
#[inline]
pub fn zigzag_len(value: i64) -> usize {
    ((value << 1 ^ value >> 63) as u64 | 1).ilog2() as usize / 7 + 1
}

/// A source that removes bytes from the front of `input`.
#[inline]
pub fn bytes_of(input: &mut &[u8]) -> impl FnMut() -> Result<u8, VarintError> {
    || input.split_off_first().copied().ok_or(VarintError::Truncated)
}

#[inline]
fn multi_byte<E: From<VarintError>>(
    mut value: u64,
    bits: u32,
    mut next_byte: impl FnMut() -> Result<u8, E>,
) -> Result<u64, E> {
    let mut shift = 7;
    loop {
        let byte = next_byte()?;
        let bits_left = bits - shift;
        if bits_left <= 7 && byte >> bits_left != 0 {
            return Err(VarintError::Overflow.into());
        }
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
        shift += 7;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `count` bytes with all bits set, then `last`.
    fn ones(count: usize, last: u8) -> Vec<u8> {
        [vec![0xff; count], vec![last]].concat()
    }

    #[test]
    fn the_length_of_a_number_is_known_in_advance() {
        for value in (0..63).flat_map(|bits| [1 << bits, (1 << bits) - 1]).flat_map(|it: i64| [it, !it]) {
            let mut written = vec![];
            put_zigzag(&mut written, value);
            assert_eq!(zigzag_len(value), written.len(), "{value}");
        }
    }

    #[test]
    fn a_number_must_be_complete_and_fit_its_type() {
        for (bits, input, expected) in [
            (32, vec![0x7f], Ok(127)),
            (32, vec![0xac, 0x02], Ok(300)),
            (32, vec![0x81, 0x80, 0x80, 0x80, 0], Ok(1)),
            (32, ones(4, 0x0f), Ok(u32::MAX.into())),
            (32, ones(4, 0x10), Err(VarintError::Overflow)),
            (32, ones(4, 0x80), Err(VarintError::Overflow)),
            (64, ones(9, 0x01), Ok(u64::MAX)),
            (64, ones(9, 0x02), Err(VarintError::Overflow)),
            (64, vec![0x80], Err(VarintError::Truncated)),
            (64, vec![], Err(VarintError::Truncated)),
        ] {
            assert_eq!(unsigned(bits, bytes_of(&mut &input[..])), expected, "{input:x?}");
        }
    }

    #[test]
    fn the_lowest_bit_is_the_sign() {
        let input = [vec![0, 1, 2], ones(4, 0x0f), ones(9, 0x01)].concat();
        let mut rest = &input[..];
        let read = [32, 32, 32, 32, 64].map(|bits| zigzag(bits, bytes_of(&mut rest)).unwrap());
        assert_eq!(read, [0, -1, 1, i32::MIN.into(), i64::MIN]);
    }
}
