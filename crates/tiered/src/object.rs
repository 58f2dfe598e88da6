//! The object of one segment.
//!
//! ```text
//!   │ block │ block │ … │ producer snapshot │ complete producer snapshot │ footer │
//! ```
//! A block consists of whole, unchanged batches, and is the unit of downloads. Its CRC also covers the header fields
//! that the CRC of a batch does not.

use crate::encoding::encode;
use crate::head::RemoteSegment;
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset, Wall};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use storage::batch::{NO_TIMESTAMP, RawBatch};
use storage::index::AbortedTxn;
use storage::producers::Producers;

/// The default of `max.partition.fetch.bytes`, so that one Fetch uses up a block.
pub(crate) const BLOCK_BYTES: usize = 1 << 20;
pub(crate) const PART_BYTES: usize = 16 << 20;
/// A part, and the usual excess of the last read.
pub(crate) const UPLOAD_BUFFER_BYTES: usize = PART_BYTES + (2 << 20);
/// The parallel downloads of a scan.
pub(crate) const SCANNED_BLOCKS: usize = 4;
pub(crate) const SCAN_BUFFER_BYTES: usize = (SCANNED_BLOCKS + 1) * BLOCK_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ObjectId {
    pub start: Offset,
    /// The epoch of the leader that uploaded it.
    pub epoch: LeaderEpoch,
    pub random: u64,
}

/// A byte range of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Section {
    pub at: u64,
    pub len: u32,
    pub crc: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    /// The offset after its last batch.
    pub end: Offset,
    pub max_timestamp: i64,
    pub section: Section,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Footer {
    pub blocks: Vec<Block>,
    /// All aborted transactions that overlap the segment, wherever their markers are.
    pub aborted: Vec<AbortedTxn>,
    /// The producer state at the end of the segment, and that offset.
    pub producers: Option<(Section, Offset)>,
    /// The same state with all batches that producers may retry, if that differs. Releases up to 0.5.0 ignore the
    /// field, and their footers end before it.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "unless_ended")]
    pub complete_producers: Option<Section>,
}

fn unless_ended<'de, D: Deserializer<'de>>(fields: D) -> Result<Option<Section>, D::Error> {
    Ok(Option::deserialize(fields).unwrap_or_default())
}

impl Section {
    /// The position and length of adjacent sections.
    pub fn span(sections: &[Section]) -> (u64, u32) {
        (
            sections.first().map_or(0, |first| first.at),
            sections.iter().map(|section| section.len).fold(0, u32::saturating_add),
        )
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}-{:016x}", self.start, self.epoch, self.random)
    }
}

impl ObjectId {
    /// Also accepts the temporary file of an upload to a directory.
    pub fn parse(name: &str) -> Option<ObjectId> {
        let mut parts = name.rsplit('/').next()?.split(['-', '.']);
        let (start, epoch) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        Some(ObjectId { start, epoch, random: u64::from_str_radix(parts.next()?, 16).ok()? })
    }
}

/// Turns batches into the parts of an object.
#[derive(Default)]
pub(crate) struct ObjectEncoder {
    /// The bytes after the last part.
    buffer: Vec<u8>,
    len: u64,
    blocks: Vec<Block>,
}

impl ObjectEncoder {
    pub fn push(&mut self, RawBatch { header, bytes }: &RawBatch) {
        let open = self.blocks.pop_if(|last| last.section.len as usize + bytes.len() <= BLOCK_BYTES);
        let max_timestamp = open.map_or(NO_TIMESTAMP, |open| open.max_timestamp).max(header.max_timestamp);
        let section = self.append(open.map(|open| open.section), bytes);
        self.blocks.push(Block { end: header.next_offset(), max_timestamp, section });
    }

    /// Extends the last section, or starts one.
    fn append(&mut self, last: Option<Section>, bytes: &[u8]) -> Section {
        let Section { at, len, crc } = last.unwrap_or(Section { at: self.len, ..Section::default() });
        if self.buffer.len() > BLOCK_BYTES {
            // Doubling would exceed the budget.
            self.buffer.reserve_exact(UPLOAD_BUFFER_BYTES.saturating_sub(self.buffer.len()).max(bytes.len()));
        }
        self.buffer.extend_from_slice(bytes);
        self.len += bytes.len() as u64;
        Section { at, len: len + bytes.len() as u32, crc: crc32c::crc32c_append(crc, bytes) }
    }

    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    pub fn take_part(&mut self, max_bytes: usize) -> Bytes {
        let rest = self.buffer.split_off(self.buffer.len().min(max_bytes));
        std::mem::replace(&mut self.buffer, rest).into()
    }

    /// Adds the sections after the batches.
    pub fn finish(
        &mut self,
        id: ObjectId,
        end: Offset,
        aborted: Vec<AbortedTxn>,
        producers: Option<Producers>,
        now: Wall,
    ) -> RemoteSegment {
        let (bytes, blocks) = (self.len, std::mem::take(&mut self.blocks));
        let max_timestamp = blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(NO_TIMESTAMP);
        let mut footer = Footer { blocks, aborted, ..Footer::default() };
        if let Some(producers) = producers {
            let (plain, complete) = (producers.encode_snapshot(), producers.encode_complete_snapshot());
            footer.producers = Some((self.append(None, &plain), end));
            footer.complete_producers = (complete != plain).then(|| self.append(None, &complete));
        }
        let footer = self.append(None, &encode(&footer));
        RemoteSegment { id, end, bytes, max_timestamp, uploaded_at: now.unix_ms(), footer }
    }
}
