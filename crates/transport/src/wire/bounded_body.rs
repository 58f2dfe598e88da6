//! Limits the memory that a decoder allocates for a request.
//!
//! The decoders of `kafka_protocol` allocate an array from its claimed length before they read the first element, so
//! that six bytes could allocate 300 GB. [`BoundedBody`] checks the lengths while the decoder reads them:
//! - Every element takes at least one byte, so that an array cannot have more elements than its body has bytes. Lengths
//!   up to [`UNCHECKED_LEN`] are always accepted.
//! - Every element has at least one number (a length counts as one), and a request has at most [`MAX_NUMBERS`].
//! - An array has at most [`MAX_ENTRIES`], unless its request has fields of type `bytes`, whose lengths look the same.
//! - Unsigned varints above these bounds are refused: they are the lengths of compact arrays and strings, or the
//!   counts, sizes and numbers of tags, none of which can be larger in a valid request.
//! - An `int32` is either an array length or an ordinary number. A value above the bounds is replaced by
//!   [`NOT_A_LENGTH`], which the decoders refuse as a length and accept as a number. If decoding succeeds, the value
//!   was a number. The body is then decoded a second time with [`Reading::is_checked`], to get the original value.
//!   The decoders of [`crate::messages`] need no second time, because they read numbers as `u32`.

use std::any::Any;
use std::ops::Range;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::protocol::buf::ByteBuf;
use storage::varint::{self, VarintError};

use super::text::Repairs;

/// Lengths up to this are accepted unchecked. They cost little memory, and common values such as timeouts of 30 s (in
/// ms) need no second decoding.
const UNCHECKED_LEN: usize = 32_768;
/// Negative, and not the -1 of null.
const NOT_A_LENGTH: i32 = -2;
/// A number takes up to 150 bytes of memory when decoded (an unknown tag); text and records take no more than in the
/// body.
const MAX_NUMBERS: usize = 2_000_000;
/// A handler takes some hundred bytes for each topic or group that a request names.
const MAX_ENTRIES: usize = 500_000;

/// The mode of a decoding pass. The default is the first pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    /// All array lengths are valid, so that a large `int32` is an ordinary number.
    pub is_checked: bool,
    /// A string is not valid UTF-8.
    pub repairs: bool,
}

/// A request body that checks lengths while it is decoded.
pub struct BoundedBody {
    body: Bytes,
    /// The largest accepted length.
    max_len: usize,
    /// The numbers that may still be read. Each byte of a varint counts as one.
    numbers: usize,
    /// The remaining bytes after the last length that only [`MAX_ENTRIES`] forbids.
    long_list_at: Option<usize>,
    is_checked: bool,
    /// Whether an `int32` was replaced by [`NOT_A_LENGTH`], so that the body must be decoded again.
    pub replaced: bool,
    repairs: Option<Repairs>,
}

impl BoundedBody {
    /// `has_bytes`: the request has fields of type `bytes`, which can be as long as its body.
    pub fn new(body: Bytes, has_bytes: bool, reading: Reading) -> BoundedBody {
        let max_len = if has_bytes { body.len() } else { body.len().min(MAX_ENTRIES) };
        BoundedBody {
            body,
            max_len: max_len.max(UNCHECKED_LEN),
            numbers: MAX_NUMBERS,
            long_list_at: None,
            is_checked: reading.is_checked,
            replaced: false,
            repairs: reading.repairs.then(Repairs::default),
        }
    }

    /// The metadata of a large cluster consists mostly of numbers, so only lengths are limited.
    pub(crate) fn of_response(body: Bytes, reading: Reading) -> BoundedBody {
        BoundedBody { numbers: usize::MAX, ..BoundedBody::new(body, true, reading) }
    }

    /// Completes the decoded request.
    pub fn finish(self, request: &mut dyn Any) {
        if let Some(repairs) = self.repairs {
            repairs.restore(request);
        }
    }

    /// The limit at which decoding has failed, as a message for the log.
    pub(crate) fn exceeded_limit(&self) -> Option<&'static str> {
        if self.numbers == 0 {
            Some("the request exceeds the limit of 2,000,000 numeric and length fields; split it")
        } else if self.long_list_at == Some(self.body.len()) {
            Some("a list in the request exceeds the limit of 500,000 entries; split it")
        } else {
            None
        }
    }

    fn note_refused(&mut self, len: usize) {
        self.long_list_at = (len <= self.body.len()).then_some(self.body.len());
    }

    /// Counts a number. The body ends at the limit, so that decoding fails.
    fn count(&mut self) {
        self.numbers -= 1;
        if self.numbers == 0 {
            self.body.clear();
        }
    }
}

/// The value of `bytes` if they begin with a varint.
fn peek_varint(mut bytes: &[u8]) -> u32 {
    match varint::unsigned(u32::BITS, varint::bytes_of(&mut bytes)) {
        Ok(value) => value as u32,
        Err(VarintError::Overflow) => u32::MAX,
        // Either booleans at the end of the body, or a varint that the decoder refuses itself.
        Err(VarintError::Truncated) => 0,
    }
}

impl Buf for BoundedBody {
    fn remaining(&self) -> usize {
        self.body.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.body
    }

    fn advance(&mut self, cnt: usize) {
        self.body.advance(cnt);
        self.count();
    }

    /// Only booleans and the bytes of varints are read as `u8`. The check runs at every byte of a varint: the remaining
    /// bytes have a smaller value than the whole, so that its start need not be known.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        let byte = *self.body.first().ok_or(TryGetError { requested: 1, available: 0 })?;
        if byte >= 0x80 {
            let claimed = peek_varint(&self.body) as usize;
            if claimed.saturating_sub(1) > self.max_len {
                self.note_refused(claimed);
                return Err(TryGetError { requested: claimed, available: self.body.len() });
            }
        }
        self.advance(1);
        Ok(byte)
    }

    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        let value = self.body.try_get_i32()?;
        self.count();
        if value > 0 && value as usize > self.max_len && !self.is_checked {
            self.replaced = true;
            self.note_refused(value as usize);
            return Ok(NOT_A_LENGTH);
        }
        Ok(value)
    }
}

impl ByteBuf for BoundedBody {
    fn peek_bytes(&mut self, r: Range<usize>) -> Bytes {
        self.body.slice(r)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        let field = self.body.split_to(size);
        match &mut self.repairs {
            Some(repairs) => repairs.repair(field),
            None => field,
        }
    }
}
