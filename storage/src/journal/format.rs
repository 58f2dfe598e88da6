//! The bytes of a journal file. Integers are big-endian.
//!
//! ```text
//!   file     header, then records; each begins on a block and is padded with zeros
//!   header   "DRAVEJ01"  seed u32  first sequence u64  CRC-32C u32
//!   record   seed u32  sequence u64  length of the entries u32  CRC-32C u32  entries
//!   entry    key u64  base offset of the segment i64  position u64  length u32  bytes
//! ```
//! The CRC of a record continues from the seed, which is random. So neither an earlier use of the file nor a producer's
//! bytes can pass for a record.

use std::io;

use bytes::{Buf, BufMut};
use uuid::Uuid;

use super::JournalEntry;
use crate::log::Offset;

/// Writes cover whole blocks: the kernel would read the rest of one from the device, and a power failure could tear an
/// earlier record in it.
pub(super) const BLOCK: u64 = 4096;
const MAGIC: &[u8; 8] = b"DRAVEJ01";
pub(super) const FILE_HEADER_LEN: usize = 8 + 4 + 8 + 4;
pub(super) const RECORD_HEADER_LEN: usize = 4 + 8 + 4 + 4;
const ENTRY_HEADER_LEN: usize = 8 + 8 + 8 + 4;

/// Names a log in the journal, for as long as its files only grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalKey(pub u64);

impl JournalKey {
    pub fn random() -> JournalKey {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        // A UUID has fixed bits, at different places in its halves.
        JournalKey(high ^ low)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FileHeader {
    pub seed: u32,
    pub first_sequence: u64,
}

impl FileHeader {
    pub fn new(first_sequence: u64) -> FileHeader {
        FileHeader { seed: JournalKey::random().0 as u32, first_sequence }
    }

    /// A whole block.
    pub fn encode(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32(self.seed);
        bytes.put_u64(self.first_sequence);
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes.resize(BLOCK as usize, 0);
        bytes
    }

    pub fn decode(bytes: &[u8; FILE_HEADER_LEN]) -> Option<FileHeader> {
        let mut fields = bytes.strip_prefix(MAGIC)?;
        let header = FileHeader { seed: fields.get_u32(), first_sequence: fields.get_u64() };
        (fields.get_u32() == crc32c::crc32c(&bytes[..FILE_HEADER_LEN - 4])).then_some(header)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct JournalRecordHeader {
    pub seed: u32,
    pub sequence: u64,
    pub len: u32,
    crc: u32,
}

impl JournalRecordHeader {
    pub fn decode(bytes: &[u8; RECORD_HEADER_LEN]) -> JournalRecordHeader {
        let mut fields = &bytes[..];
        JournalRecordHeader {
            seed: fields.get_u32(),
            sequence: fields.get_u64(),
            len: fields.get_u32(),
            crc: fields.get_u32(),
        }
    }

    pub fn matches(self, entries: &[u8]) -> bool {
        self.crc == checksum(self.seed, self.sequence, entries)
    }
}

fn checksum(seed: u32, sequence: u64, entries: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(seed, &sequence.to_be_bytes()), entries)
}

/// The entries of one write. The memory is reused, and never filled with zeros twice.
#[derive(Debug, Default)]
pub struct JournalRecord {
    buffer: Vec<u8>,
    entries_len: usize,
}

impl JournalRecord {
    pub fn clear(&mut self) {
        self.entries_len = 0;
    }

    /// Bytes without the padding.
    pub fn size(&self) -> usize {
        RECORD_HEADER_LEN + self.entries_len
    }

    pub fn size_with(&self, entry: &JournalEntry) -> usize {
        self.size() + ENTRY_HEADER_LEN + entry.bytes.len
    }

    pub(super) fn padded_size(&self) -> u64 {
        (self.size() as u64).next_multiple_of(BLOCK)
    }

    /// Reads the bytes of `entry`. After an error the record is unchanged.
    pub fn add(&mut self, entry: &JournalEntry) -> io::Result<()> {
        let (start, end) = (self.size(), self.size_with(entry));
        self.reserve(end);
        let (mut header, bytes) = self.buffer[start..end].split_at_mut(ENTRY_HEADER_LEN);
        entry.bytes.file.read_exact_at(bytes, entry.bytes.at)?;
        header.put_u64(entry.key.0);
        header.put_i64(entry.segment);
        header.put_u64(entry.bytes.at);
        header.put_u32(entry.bytes.len as u32);
        self.entries_len = end - RECORD_HEADER_LEN;
        Ok(())
    }

    /// The blocks to write.
    pub(super) fn seal(&mut self, seed: u32, sequence: u64) -> &[u8] {
        let (size, padded) = (self.size(), self.padded_size() as usize);
        self.reserve(padded);
        self.buffer[size..padded].fill(0);
        let (mut header, entries) = self.buffer[..size].split_at_mut(RECORD_HEADER_LEN);
        header.put_u32(seed);
        header.put_u64(sequence);
        header.put_u32(entries.len() as u32);
        header.put_u32(checksum(seed, sequence, entries));
        &self.buffer[..padded]
    }

    fn reserve(&mut self, len: usize) {
        if self.buffer.len() < len {
            self.buffer.resize(len, 0);
        }
    }
}

/// An entry as it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredEntry<'a> {
    pub key: JournalKey,
    pub segment: Offset,
    pub position: u64,
    pub bytes: &'a [u8],
}

impl StoredEntry<'_> {
    /// `None` if the bytes are malformed.
    pub fn decode_all(mut entries: &[u8]) -> Option<Vec<StoredEntry<'_>>> {
        let mut decoded = vec![];
        while !entries.is_empty() {
            let mut header = entries.split_off(..ENTRY_HEADER_LEN)?;
            decoded.push(StoredEntry {
                key: JournalKey(header.get_u64()),
                segment: header.get_i64(),
                position: header.get_u64(),
                bytes: entries.split_off(..header.get_u32() as usize)?,
            });
        }
        Some(decoded)
    }
}
