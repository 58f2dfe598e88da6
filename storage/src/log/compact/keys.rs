//! Adds the keys of batches to the offset map.
//!
//! Releases up to 0.4.0 counted large compressed batches as clean without reading them. Such a batch can contain values
//! that were deleted since, and tombstones that have deleted nothing yet. Removing the tombstones would bring the keys
//! back, so the first round of a process also looks for these batches in the clean part of the log.

use crate::batch::{HEADER_LEN, RawBatch, Record, RecordError, RecordOutlines};
use crate::compress::{Codec, CompressError, Decompressor};
use crate::log::Offset;

use super::CompactionError;
use super::filter::AbortedTxns;
use super::offset_map::OffsetMap;

/// The decompressed size above which those releases skipped a batch.
const SKIPPED_ABOVE_BYTES: usize = 32 << 20;

/// Returns the offset of the first key for which the map has no room. Batches must be added in order.
pub(super) fn add_keys(
    map: &mut OffsetMap,
    batch: &RawBatch,
    first_dirty: Offset,
    aborted: &AbortedTxns,
) -> Result<Option<Offset>, CompactionError> {
    let header = &batch.header;
    if header.attributes.is_control() || header.count == 0 || aborted.contain(header) {
        return Ok(None);
    }
    let is_clean = header.next_offset() <= first_dirty;
    let is_skipped = is_clean && may_have_been_skipped(batch)?;
    if is_clean && !is_skipped && map.is_empty() {
        return Ok(None);
    }
    let mut records = RecordOutlines::new(batch)?;
    while let Some(Record { offset, key, .. }) = records.next_record()? {
        let needed = key.filter(|key| offset >= first_dirty || is_skipped || map.get(key).is_some());
        if needed.is_some_and(|key| !map.insert(key, offset)) {
            return if offset > first_dirty { Ok(Some(offset)) } else { Err(CompactionError::MapTooSmall) };
        }
    }
    Ok(None)
}

fn may_have_been_skipped(batch: &RawBatch) -> Result<bool, RecordError> {
    let Some(codec) = batch.header.attributes.codec().filter(|codec| *codec != Codec::None) else {
        return Ok(false);
    };
    let mut stream = Decompressor::new(codec, &batch.bytes[HEADER_LEN..], SKIPPED_ABOVE_BYTES)?;
    loop {
        match stream.chunk().map(<[u8]>::len) {
            Ok(0) => return Ok(false),
            Err(CompressError::TooLarge { .. }) => return Ok(true),
            len => stream.consume(len?),
        }
    }
}
