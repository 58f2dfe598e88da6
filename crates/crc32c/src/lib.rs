//! CRC-32C. The workspace uses this package under the name `crc32c`.
//!
//! The published crate of that name compiles its loops for aarch64 without the target feature `crc`, so they call a
//! function for every eight bytes. A compiler flag would correct that, but `cargo install --git` does not read
//! `.cargo/config.toml`. Remove this package when the published loops have the feature.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

#[cfg(target_arch = "aarch64")]
mod aarch64;

#[cfg(target_arch = "aarch64")]
pub use aarch64::{crc32c, crc32c_append};
#[cfg(not(target_arch = "aarch64"))]
pub use crc32c::{crc32c, crc32c_append};

#[cfg(test)]
mod tests {
    use super::{crc32c, crc32c_append};

    #[test]
    fn crcs_match_the_vectors_of_rfc_3720() {
        let ascending: Vec<u8> = (0..32).collect();
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
        assert_eq!(crc32c(&ascending), 0x46dd_794e);
    }

    #[test]
    fn crcs_match_the_definition_for_any_length_and_alignment() {
        let bytes: Vec<u8> = (0..2500_u32).map(|n| (n.wrapping_pow(3) >> 5) as u8).collect();
        let shift = |state: u32, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78);
        let mut state = !0;
        for len in 1..=bytes.len() {
            state = (0..8).fold(state ^ u32::from(bytes[len - 1]), shift);
            let (first, rest) = bytes[..len].split_at(len % 11);
            assert_eq!(crc32c_append(crc32c(first), rest), !state, "{len} bytes");
        }
    }
}
