//! Saves the indexes and the producer state of the active segment as it grows, so that recovery after a crash and a
//! truncation need not read the segment from its start.
//!
//! ```text
//!   entry:  CRC │ length │ fixed fields │ new offset, time and transaction index entries │ producer snapshot
//! ```
//! Each CRC continues the previous one. The file is only a cache, so appends are not synced: recovery uses the last
//! intact entry at or below the recovery point, and scans the whole segment if there is none.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use super::Offset;
use super::writer::LogWriter;
use crate::batch::BatchHeader;
use crate::disk::{File, FileSlice, Open};
use crate::index::{AbortedTxn, IndexEntry, OffsetEntry, TimeEntry, encode};
use crate::producers::Producers;
use crate::segment::Segment;
use crate::segment::slot::IndexSlot;
use crate::segment::verify::{Cursor, Expected, IndexUse, Verifier};
use crate::segment::window::{BLOCK_BYTES, ReadPath};

/// Kafka and earlier releases delete a file with such a name at startup, so they cannot leave an outdated one.
pub const RESUME_POINTS: &str = "09223372036854775807.resume.deleted";
/// Bounds the memory for an entry whose length is damaged.
const MAX_ENTRY_BYTES: u64 = 64 << 20;
/// The CRC and the length of an entry.
const ENTRY_HEAD_LEN: usize = 8;
/// Each entry repeats the state of all producers, so the interval is multiplied for every so many of them.
const PRODUCERS_PER_INTERVAL: usize = 1000;

/// The entries that this process has written for the active segment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SavedPoints {
    file_len: u64,
    crc: u32,
    segment_len: u64,
    /// The number of entries of each index.
    indexed: [usize; 3],
}

/// The fixed fields of an entry.
#[derive(Clone, Copy, Debug)]
struct Mark {
    base_offset: Offset,
    end_offset: Offset,
    /// With the CRC, it reveals that compaction or a repair has replaced the segment.
    last_batch_at: u64,
    last_batch_crc: u32,
    bytes_since_index: u64,
    latest: TimeEntry,
    indexes_gaps: bool,
}

impl Mark {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i64(self.base_offset);
        out.put_i64(self.end_offset);
        out.put_u64(self.last_batch_at);
        out.put_u32(self.last_batch_crc);
        out.put_u64(self.bytes_since_index);
        out.put_i64(self.latest.timestamp);
        out.put_i64(self.latest.offset);
        out.put_u8(self.indexes_gaps.into());
    }

    fn take(bytes: &mut &[u8]) -> Result<Mark, bytes::TryGetError> {
        Ok(Mark {
            base_offset: bytes.try_get_i64()?,
            end_offset: bytes.try_get_i64()?,
            last_batch_at: bytes.try_get_u64()?,
            last_batch_crc: bytes.try_get_u32()?,
            bytes_since_index: bytes.try_get_u64()?,
            latest: TimeEntry { timestamp: bytes.try_get_i64()?, offset: bytes.try_get_i64()? },
            indexes_gaps: bytes.try_get_u8()? != 0,
        })
    }
}

impl LogWriter {
    pub(super) fn save_resume_point_if_due(&mut self) {
        let intervals = 1 + self.producers.len() / PRODUCERS_PER_INTERVAL;
        let due_at = self.active.saved.segment_len + self.config.resume_interval_bytes * intervals as u64;
        if self.active.len() < due_at || self.lacks_producer_state || self.active.segment.needs_repair() {
            return;
        }
        let Some(mark) = self.mark() else { return };
        self.active.saved = self.save_resume_point(mark).unwrap_or_else(|error| {
            tracing::warn!(dir = %self.dir().display(), %error,
                "cannot save a resume point: recovery after a crash may take longer");
            SavedPoints { segment_len: self.active.len(), ..SavedPoints::default() }
        });
    }

    fn mark(&self) -> Option<Mark> {
        let segment = &self.active.segment;
        let (last_batch_at, last_batch_crc) = self.active.last_batch?;
        Some(Mark {
            base_offset: segment.base_offset(),
            end_offset: self.log_end_offset,
            last_batch_at,
            last_batch_crc,
            bytes_since_index: self.active.bytes_since_index,
            latest: segment.known_latest()?,
            indexes_gaps: segment.traits().indexes_gaps,
        })
    }

    fn save_resume_point(&mut self, mark: Mark) -> io::Result<SavedPoints> {
        let file = self.shared.dir.open_file(RESUME_POINTS, Open::Create)?;
        let (segment, mut saved) = (&self.active.segment, self.active.saved);
        if file.len()? != saved.file_len {
            file.set_len(0)?;
            saved = SavedPoints::default();
        }
        let mut body = Vec::new();
        mark.put(&mut body);
        let indexed = [
            put_entries(segment, &segment.offsets, saved.indexed[0], &mut body)?,
            put_entries(segment, &segment.times, saved.indexed[1], &mut body)?,
            put_entries(segment, &segment.aborted, saved.indexed[2], &mut body)?,
        ];
        self.producers.advance_to(self.log_end_offset);
        body.extend(self.producers.encode_complete_snapshot());
        let crc = crc32c::crc32c_append(saved.crc, &body);
        let head = [crc, body.len() as u32].map(u32::to_be_bytes).concat();
        file.write_at(&[IoSlice::new(&head), IoSlice::new(&body)], saved.file_len)?;
        let file_len = saved.file_len + (head.len() + body.len()) as u64;
        Ok(SavedPoints { file_len, crc, segment_len: segment.len(), indexed })
    }
}

/// Appends the entries after the first `saved`, and returns the number of all.
fn put_entries<E: IndexEntry>(
    segment: &Segment,
    slot: &IndexSlot<E>,
    saved: usize,
    out: &mut Vec<u8>,
) -> io::Result<usize> {
    let entries = slot.read(segment.dir(), |index| index.excerpt_from(saved)).map_err(io::Error::other)?;
    let bytes = encode(&entries.unwrap_or_default(), segment.base_offset());
    out.put_u32(bytes.len() as u32);
    out.extend(&bytes);
    Ok(saved + bytes.len() / E::SIZE)
}

fn take_entries<E: IndexEntry>(bytes: &mut &[u8], base_offset: Offset) -> Option<Vec<E>> {
    take_sized(bytes)?.chunks_exact(E::SIZE).map(|entry| E::get(base_offset, entry)).collect()
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = bytes.try_get_u32().ok()?;
    bytes.split_off(..len as usize)
}

/// The entry at byte `at`, without its mark, if it is intact. `crc` is that of the previous one. Advances both.
fn read_entry(file: &Arc<dyn File>, at: &mut u64, crc: &mut u32) -> Option<(Mark, Bytes)> {
    let mut head = [0; ENTRY_HEAD_LEN];
    file.read_exact_at(&mut head, *at).ok()?;
    let (mut head, start) = (&head[..], *at + ENTRY_HEAD_LEN as u64);
    let (stored, len) = (head.get_u32(), u64::from(head.get_u32()));
    if len > MAX_ENTRY_BYTES.min(file.len().ok()?.saturating_sub(start)) {
        return None;
    }
    let entry = Bytes::from(FileSlice { file: file.clone(), at: start, len: len as usize }.read().ok()?);
    (*at, *crc) = (start + len, crc32c::crc32c_append(*crc, &entry));
    let mut body = &entry[..];
    let mark = Mark::take(&mut body).ok().filter(|_| stored == *crc)?;
    Some((mark, entry.slice_ref(body)))
}

/// The state of a segment after one of its durable batches.
#[derive(Debug)]
pub struct ResumePoint {
    mark: Mark,
    last_batch: BatchHeader,
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    aborted: Vec<AbortedTxn>,
    pub producers: Producers,
    /// The length of the file up to this point.
    pub file_len: u64,
}

impl ResumePoint {
    /// The last point of `segment` at or below `recovery_point`. The scan that follows reports any fault of the disk.
    pub fn find(segment: &Arc<Segment>, expected: &Expected, recovery_point: Offset) -> Option<ResumePoint> {
        let file = segment.dir().open_file(RESUME_POINTS, Open::Read).ok()?;
        let (mut offsets, mut times, mut aborted) = (Vec::new(), Vec::new(), Vec::new());
        let (mut at, mut crc, mut last) = (0, 0, None);
        while let Some((mark, entry)) = read_entry(&file, &mut at, &mut crc)
            && mark.base_offset == segment.base_offset()
            && mark.end_offset <= recovery_point
        {
            let mut body = &entry[..];
            offsets.append(&mut take_entries(&mut body, mark.base_offset)?);
            times.append(&mut take_entries(&mut body, mark.base_offset)?);
            aborted.append(&mut take_entries(&mut body, mark.base_offset)?);
            last = Some((mark, entry.slice_ref(body), at));
        }
        let (mark, snapshot, file_len) = last?;
        let last_batch = last_batch(segment, expected, &mark)?;
        let producers = Producers::decode_snapshot(&snapshot, mark.end_offset).ok()?;
        Some(ResumePoint { mark, last_batch, offsets, times, aborted, producers, file_len })
    }

    pub fn end_offset(&self) -> Offset {
        self.mark.end_offset
    }

    pub(crate) fn bytes_since_index(&self) -> u64 {
        self.mark.bytes_since_index
    }

    /// Advances an empty `segment` to this point.
    pub fn restore(&self, segment: &Segment) {
        let has_all = segment.offsets.in_memory(|index| self.offsets.iter().all(|entry| index.push(*entry)));
        segment.health.lock().traits.indexes_gaps = self.mark.indexes_gaps && has_all == Some(true);
        segment.times.in_memory(|index| self.times.iter().all(|entry| index.push(*entry)));
        self.aborted.iter().for_each(|txn| segment.add_aborted(*txn));
        segment.observe_timestamp(self.mark.latest);
        // The process that saved the mark may have taken the timestamp from the time index.
        segment.distrust_latest();
        let (header, at) = (&self.last_batch, self.mark.last_batch_at);
        segment.recent.push(header.base_offset, header.last_offset(), at);
        segment.set_len(at + header.size() as u64);
    }
}

/// `None` unless the log file and the epoch history confirm the mark.
fn last_batch(segment: &Arc<Segment>, expected: &Expected, mark: &Mark) -> Option<BatchHeader> {
    let mut batches = Verifier::new(segment, expected.clone(), ReadPath::Buffered, IndexUse::None);
    batches.window.read_bytes = BLOCK_BYTES;
    batches.seek(Cursor::new(mark.last_batch_at, None));
    batches.verify_header().ok()?.filter(|header| {
        (header.crc, header.next_offset()) == (mark.last_batch_crc, mark.end_offset)
            && expected.epoch_at(header.last_offset()) == Some(header.partition_leader_epoch)
    })
}
