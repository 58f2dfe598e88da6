//! LZ4 frames that Kafka's Java client supports: one frame, independent blocks, no dictionary.
//!
//! ```text
//! magic u32 | flags u8 | block size u8 | [content size u64] | header checksum u8 |
//! (length u32, its highest bit set if stored; block; [checksum u32]) … | 0 u32 | [content checksum u32]
//! ```
//! Numbers are little-endian. Like the Java client, the reader does not verify content size and content checksum, and
//! ignores bytes after the frame.

use std::io;
use std::ops::RangeInclusive;

use lz4::liblz4::{BlockChecksum, LZ4_decompress_safe};
use lz4::{BlockMode, ContentChecksum, EncoderBuilder};
use twox_hash::XxHash32;

use super::{invalid, take, take_slice};

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
/// Version 1 in the two highest bits, and independent blocks.
const REQUIRED_FLAGS: u8 = 0b0110_0000;
const BLOCK_CHECKSUMS: u8 = 0b0001_0000;
const CONTENT_SIZE: u8 = 0b0000_1000;
const CONTENT_CHECKSUM: u8 = 0b0000_0100;
/// Bit in the length of an uncompressed block.
const STORED: u32 = 1 << 31;
/// Size of a match's offset.
const OFFSET_LEN: usize = 2;
/// Number of literals that the format requires at the end of a block.
const LAST_LITERALS: usize = 5;
/// The distances from the end of a block at which the C library overlooks the token of a late match. It copies up to 14
/// literals without that check, if at least 17 bytes follow their token.
const UNCHECKED_TOKENS: RangeInclusive<usize> = 18..=1 + 14 + OFFSET_LEN + LAST_LITERALS;
/// The default of `compression.lz4.level`, which selects the fast compressor.
pub(super) const FAST_LEVEL: i32 = 9;

pub(super) struct Lz4Reader<'a> {
    rest: &'a [u8],
    flags: u8,
    max_block_len: usize,
    is_at_end: bool,
}

impl<'a> Lz4Reader<'a> {
    pub fn new(input: &'a [u8]) -> io::Result<Self> {
        let mut rest = input;
        if take(&mut rest)? != MAGIC {
            return Err(invalid("frame has an unknown magic number"));
        }
        let descriptor = rest;
        let [flags, block_size] = take(&mut rest)?;
        if flags & !(BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) != REQUIRED_FLAGS {
            return Err(invalid("frame has linked blocks, a dictionary, or an unsupported version"));
        }
        let max_block_len = match block_size {
            0x40 | 0x50 | 0x60 | 0x70 => 1 << (8 + 2 * (block_size >> 4)),
            _ => return Err(invalid("frame has an unknown block size")),
        };
        if flags & CONTENT_SIZE != 0 {
            take::<8>(&mut rest)?;
        }
        let descriptor = &descriptor[..descriptor.len() - rest.len()];
        let [checksum] = take(&mut rest)?;
        if XxHash32::oneshot(0, descriptor).to_le_bytes()[1] != checksum {
            return Err(invalid("checksum of the frame header does not match"));
        }
        Ok(Self { rest, flags, max_block_len, is_at_end: false })
    }

    /// Replaces the content of `out` by the next block. Leaves it empty at the end.
    pub fn next(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        out.clear();
        if self.is_at_end {
            return Ok(());
        }
        let size = u32::from_le_bytes(take(&mut self.rest)?);
        let len = (size & !STORED) as usize;
        if len > self.max_block_len {
            return Err(invalid("block exceeds the frame's block size"));
        }
        if len > 0 {
            let block = take_slice(&mut self.rest, len)?;
            self.check_block(block)?;
            match size & STORED {
                0 => decompress_block(block, out, self.max_block_len)?,
                _ => out.extend_from_slice(block),
            }
        } else if self.flags & CONTENT_CHECKSUM != 0 {
            take::<4>(&mut self.rest)?;
        }
        // The Java client also stops at a block that decompresses to nothing.
        self.is_at_end = out.is_empty();
        Ok(())
    }

    fn check_block(&mut self, block: &[u8]) -> io::Result<()> {
        if self.flags & BLOCK_CHECKSUMS != 0
            && take(&mut self.rest)? != XxHash32::oneshot(0, block).to_le_bytes()
        {
            return Err(invalid("checksum of a block does not match"));
        }
        Ok(())
    }
}

fn decompress_block(block: &[u8], out: &mut Vec<u8>, max_len: usize) -> io::Result<()> {
    decompress_with_library(block, out, max_len)?;
    if may_have_late_match(block) && has_late_match(block) {
        return Err(invalid("block lacks the required literals at its end"));
    }
    Ok(())
}

/// Decompresses a block with the C library, like the Java client. Decoders differ in what they accept near the end of a
/// block.
fn decompress_with_library(block: &[u8], out: &mut Vec<u8>, max_len: usize) -> io::Result<()> {
    out.clear();
    out.reserve(max_len);
    // SAFETY: both pointers are valid for the given lengths, which are at most 4 MiB. The result is negative, or the
    // number of bytes written to `out`.
    unsafe {
        let source = block.as_ptr().cast();
        let written =
            LZ4_decompress_safe(source, out.as_mut_ptr().cast(), block.len() as i32, max_len as i32);
        out.set_len(usize::try_from(written).map_err(|_| invalid("block is malformed"))?);
    }
    Ok(())
}

/// Whether the last bytes could be a late match that the C library has accepted. Only a second pass over the block
/// finds the true tokens, and this test avoids it for nearly all blocks.
fn may_have_late_match(block: &[u8]) -> bool {
    let is_late_sequence = |distance: usize| {
        let (token, rest) = block[block.len().checked_sub(distance)?..].split_first()?;
        let mut rest = rest.get(usize::from(token >> 4) + OFFSET_LEN..)?;
        let is_late = token >> 4 < 15 && rest.len() <= LAST_LITERALS;
        length(token & 15, &mut rest);
        let (last_token, literals) = rest.split_first()?;
        Some(is_late && usize::from(last_token >> 4) == literals.len())
    };
    UNCHECKED_TOKENS.into_iter().any(|distance| is_late_sequence(distance) == Some(true))
}

/// Whether a match begins within the required last literals. The C library accepts some of these blocks. The client's
/// Java decoder, its fallback without the C library, refuses all of them. `block` must have been decompressed
/// successfully.
fn has_late_match(mut block: &[u8]) -> bool {
    while let Some((token, rest)) = block.split_first() {
        block = rest;
        let literals = length(token >> 4, &mut block);
        block = block.get(literals..).unwrap_or_default();
        if block.is_empty() {
            return false;
        }
        if block.len() < OFFSET_LEN + 1 + LAST_LITERALS {
            return true;
        }
        block = &block[OFFSET_LEN..];
        length(token & 15, &mut block);
    }
    false
}

/// Reads a length from half a token and the bytes that continue it.
fn length(half: u8, rest: &mut &[u8]) -> usize {
    let mut len = usize::from(half);
    let mut is_continued = half == 15;
    while is_continued && let Some((more, after)) = rest.split_first() {
        len += usize::from(*more);
        is_continued = *more == 255;
        *rest = after;
    }
    len
}

pub(super) type Lz4Writer = lz4::Encoder<Vec<u8>>;

pub(super) fn writer(level: Option<i32>) -> io::Result<Lz4Writer> {
    let level = level.filter(|level| *level != FAST_LEVEL).and_then(|level| u32::try_from(level).ok());
    EncoderBuilder::new()
        .block_mode(BlockMode::Independent)
        .block_checksum(BlockChecksum::NoBlockChecksum)
        .checksum(ContentChecksum::NoChecksum)
        .level(level.unwrap_or(0))
        .build(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// The literals, and unless the block ends, a match with its offset and its length above the minimum.
    fn sequence(literals: &[u8], matched: Option<(u16, usize)>) -> Vec<u8> {
        let continued = |len: usize| {
            len.checked_sub(15)
                .map_or(vec![], |more| [vec![255; more / 255], vec![(more % 255) as u8]].concat())
        };
        let token = literals.len().min(15) << 4 | matched.map_or(0, |(_, len)| len.min(15));
        let matched = matched.map(|(offset, len)| [&offset.to_le_bytes(), &continued(len)[..]].concat());
        [&[token as u8], &continued(literals.len())[..], literals, &matched.unwrap_or_default()].concat()
    }

    /// The decision if every block is parsed twice.
    fn is_readable(block: &[u8], max_len: usize) -> bool {
        decompress_with_library(block, &mut vec![], max_len).is_ok() && !has_late_match(block)
    }

    /// The C library has separate loops for the bulk of the output and for its end.
    #[test]
    fn every_late_match_that_the_library_accepts_is_refused() {
        let mut overlooked = 0;
        for (literals, last) in (0..20).flat_map(|literals| (0..8).map(move |last| (literals, last))) {
            for matched in [1, 8].into_iter().flat_map(|offset| [0, 14, 15, 300].map(|len| (offset, len))) {
                let late = sequence(&vec![b'a'; literals], Some(matched));
                let block =
                    [sequence(b"8 bytes.", Some((8, 0))), late, sequence(&vec![0; last], None)].concat();
                for max_len in [40, 60, 80, 100, 340, 400, 1 << 16] {
                    let is_accepted = decompress_block(&block, &mut vec![], max_len).is_ok();
                    assert_eq!(is_accepted, is_readable(&block, max_len), "{block:?} into {max_len}");
                    let by_library = decompress_with_library(&block, &mut vec![], max_len).is_ok();
                    overlooked += usize::from(by_library != is_accepted);
                }
            }
        }
        assert!(overlooked > 0);
    }

    #[test]
    fn the_usual_ends_of_records_need_no_second_pass() {
        for end in [&b"\"price\": 12.5}]}\0"[..], b"\"count\": 1234567}\0", b"a line of text \0"] {
            let block = [sequence(b"8 bytes.", Some((8, 0))), sequence(end, None)].concat();
            assert!(is_readable(&block, 1 << 16) && !may_have_late_match(&block));
        }
    }

    proptest! {
        #[test]
        fn the_test_of_the_last_bytes_changes_no_decision(
            sequences in vec((vec(any::<u8>(), 8..17), 1..9_u16, 0..20_usize), 1..4),
            last in vec(any::<u8>(), 0..7),
            change in prop::option::of(any::<(usize, u8)>()),
            max_len in 30..200_usize,
        ) {
            let matches = sequences.iter().map(|(literals, offset, len)| sequence(literals, Some((*offset, *len))));
            let mut block = Vec::from_iter(matches.flatten().chain(sequence(&last, None)));
            if let Some((at, byte)) = change {
                let at = at % block.len();
                block[at] = byte;
            }
            prop_assert_eq!(decompress_block(&block, &mut vec![], max_len).is_ok(), is_readable(&block, max_len));
        }
    }
}
