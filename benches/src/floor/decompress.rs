//! Decompression, without which no broker can validate the records of a batch. The floor calls the libraries that Drave
//! uses, reuses its buffer, and does not parse the result.

use crate::load::batch::FIRST_RECORD;
use anyhow::{Context, Result, bail, ensure};
use flate2::bufread::GzDecoder;
use std::cell::RefCell;
use std::io::Read;
use storage::compress::Codec;

/// Offset in a batch of the byte with the codec.
const CODEC: usize = 22;
/// The limit for the decompressed records of a batch.
const MAX_BYTES: usize = 1 << 20;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_BYTES]);
    static ZSTD: RefCell<zstd::bulk::Decompressor<'static>> = RefCell::default();
}

/// Decompresses the records of a batch and discards them. Returns their size.
pub fn records_of(batch: &[u8]) -> Result<usize> {
    let records = &batch[FIRST_RECORD..];
    match Codec::from_id(batch[CODEC] & 7) {
        Some(Codec::None) => Ok(records.len()),
        Some(Codec::Gzip) => BUFFER.with_borrow_mut(|out| gzip(records, out)),
        Some(Codec::Lz4) => BUFFER.with_borrow_mut(|out| lz4(records, out)),
        Some(Codec::Zstd) => BUFFER.with_borrow_mut(|out| zstd(records, out)),
        Some(Codec::Snappy) | None => bail!("the floor decompresses only gzip, lz4 and zstd"),
    }
}

fn gzip(input: &[u8], out: &mut [u8]) -> Result<usize> {
    let (mut decoder, mut total) = (GzDecoder::new(input), 0);
    loop {
        match decoder.read(out)? {
            0 => return Ok(total),
            len => total += len,
        }
    }
}

/// Reads a frame as Kafka's clients write it: independent blocks, without checksums or a content size.
fn lz4(frame: &[u8], out: &mut [u8]) -> Result<usize> {
    const HEADER: usize = 7;
    const FLAGS: u8 = 0b0110_0000;
    /// The bit in the length of an uncompressed block.
    const STORED: u32 = 1 << 31;
    ensure!(frame[4] == FLAGS, "the lz4 frame has unsupported flags");
    let (mut rest, mut total) = (&frame[HEADER..], 0);
    loop {
        let (len, after) = rest.split_first_chunk().context("the lz4 frame has no end")?;
        let len = u32::from_le_bytes(*len);
        let block;
        (block, rest) = after.split_at((len & !STORED) as usize);
        total += match len {
            0 => return Ok(total),
            STORED.. => block.len(),
            _ => lz4::block::decompress_to_buffer(block, Some(out.len() as i32), out)?,
        };
    }
}

fn zstd(frame: &[u8], out: &mut [u8]) -> Result<usize> {
    Ok(ZSTD.with_borrow_mut(|context| context.decompress_to_buffer(frame, out))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::batch;

    #[test]
    fn all_records_of_a_batch_are_decompressed() {
        let plain = batch::of_events(128, Codec::None);
        for codec in [Codec::None, Codec::Gzip, Codec::Lz4, Codec::Zstd] {
            assert_eq!(
                records_of(&batch::of_events(128, codec)).unwrap(),
                plain.len() - FIRST_RECORD,
                "{codec:?}"
            );
        }
    }
}
