//! Scans a segment for valid batches and rebuilds its indexes.

use std::io::{self, IoSlice};
use std::sync::Arc;

use crate::batch::BatchError;
use crate::disk::{File, Open, is_unreadable};
use crate::epochs::EpochRun;
use crate::log::error::LogError;
use crate::log::resume_point::ResumePoint;
use crate::log::{LogConfig, Offset};
use crate::segment::Segment;
use crate::segment::health::{AbortedIndex, Damage};
use crate::segment::inspect::{Found, Inspection};
use crate::segment::scan::{Scan, ScanError, ScannedBatch};
use crate::segment::verify::{Cursor, Expected, IndexUse};
use crate::segment::window::ReadPath;

/// Distinguishes damage from a torn write.
#[derive(Clone, Copy, Debug)]
pub struct Durability {
    /// Batches above it are written again. After a failed sync, the page cache may have pages that the device lacks.
    pub recovery_point: Offset,
    /// No power failure has lost a write, so only the last batch of the log can be torn.
    pub has_all_writes: bool,
}

impl Durability {
    pub const COMPLETE: Durability = Durability { recovery_point: Offset::MAX, has_all_writes: true };
}

/// The valid part of a segment.
#[derive(Debug)]
pub struct ScannedSegment {
    /// The offset after the last batch, or the base offset if there is none.
    pub end_offset: Offset,
    /// Log bytes since the last index entry.
    pub bytes_since_index: u64,
    pub epochs: Vec<EpochRun>,
    /// The torn write at which the log ends.
    pub torn: Option<String>,
}

impl ScannedSegment {
    fn empty(segment: &Segment) -> ScannedSegment {
        ScannedSegment {
            end_offset: segment.base_offset(),
            bytes_since_index: 0,
            epochs: Vec::new(),
            torn: None,
        }
    }

    fn add(&mut self, segment: &Segment, found: &ScannedBatch, config: &LogConfig) {
        let header = &found.header;
        segment.add_batch(header, found.at, &mut self.bytes_since_index, config.index_interval_bytes);
        self.end_offset = header.next_offset();
        EpochRun::extend(&mut self.epochs, header);
    }
}

/// Joins the writes of adjacent batches, because a system call costs more than a small batch.
struct JoinedWrite<'a> {
    file: &'a dyn File,
    at: u64,
    bytes: Vec<u8>,
}

impl JoinedWrite<'_> {
    const BYTES: usize = 256 << 10;

    fn add(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        if at != self.at + self.bytes.len() as u64 || self.bytes.len() + bytes.len() > Self::BYTES {
            self.flush()?;
            self.at = at;
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.bytes.is_empty() {
            self.file.write_at(&[IoSlice::new(&self.bytes)], self.at)?;
            self.bytes.clear();
        }
        Ok(())
    }
}

/// Verifies `segment`, records its damage, and rebuilds its offset and time indexes in memory. Its length excludes a
/// torn end. The file is not truncated. The batches before `from` are verified when they are first read.
pub fn rebuild(
    segment: &Arc<Segment>,
    from: Option<&ResumePoint>,
    expected: Expected,
    durability: Durability,
    config: &LogConfig,
) -> Result<ScannedSegment, LogError> {
    let file = segment.open(Open::Write)?;
    let ends_exactly = segment.traits().ends_exactly;
    segment.start_indexes(config.segment_index_bytes as usize);
    segment.health.lock().traits.ends_exactly = ends_exactly;
    segment.reset(0);
    let mut scanned = ScannedSegment::empty(segment);
    let mut inspection = Inspection::new(segment, expected.clone(), ReadPath::Buffered, IndexUse::None);
    if let Some(point) = from {
        point.restore(segment);
        (scanned.end_offset, scanned.bytes_since_index) = (point.end_offset(), point.bytes_since_index());
        inspection.seek(Cursor::new(segment.len(), Some(scanned.end_offset)));
    }
    let (start, mut rewrite) = (inspection.position(), JoinedWrite { file: &*file, at: 0, bytes: vec![] });
    while scanned.torn.is_none()
        && let Some(found) = inspection.advance()?
    {
        match found {
            Found::Batch { at, batch } => {
                if batch.header.next_offset() > durability.recovery_point {
                    rewrite.add(at, &batch.bytes)?;
                }
                scanned.add(segment, &ScannedBatch { at, header: batch.header }, config);
            }
            Found::Damage { damage, error, claimed_end } => {
                let is_kept = scanned.add_damage(segment, damage, claimed_end, &expected, durability);
                match error {
                    ScanError::Broken { at, source } => refuse_old_format(&file, at, expected.len, &source)?,
                    // Nothing is truncated because of a read that may succeed later.
                    ScanError::Io(error) if !is_kept && is_unreadable(&error) => return Err(error.into()),
                    _ => {}
                }
            }
        }
    }
    rewrite.flush()?;
    if !segment.needs_repair() {
        segment.health.lock().trust(start..expected.len);
    }
    Ok(scanned)
}

impl ScannedSegment {
    /// Keeps the offsets that are known to have been written as damage. Returns whether that is all of them.
    fn add_damage(
        &mut self,
        segment: &Segment,
        damage: Damage,
        claimed_end: Option<Offset>,
        expected: &Expected,
        Durability { recovery_point, has_all_writes }: Durability,
    ) -> bool {
        let (first, is_tail) = (damage.offsets.start, damage.bytes.end == expected.len);
        let ends_log = is_tail && expected.max_end == Offset::MAX;
        let end = match claimed_end {
            _ if !has_all_writes => damage.offsets.end.min(recovery_point).max(first),
            Some(claimed) if ends_log => damage.offsets.end.max(claimed),
            _ => damage.offsets.end,
        };
        let is_kept = end > first || (!is_tail && (has_all_writes || first < recovery_point));
        // Bytes after the complete content of a sealed segment remain from before a truncation.
        if end < damage.offsets.end || (!is_kept && (ends_log || !is_tail)) {
            self.torn = Some(damage.cause.clone());
        }
        if is_kept {
            self.end_offset = end;
            segment.set_len(damage.bytes.end);
            let mut health = segment.health.lock();
            let traits = &mut health.traits;
            (traits.is_suspect, traits.indexes_gaps) = (true, false);
            traits.ends_exactly |= is_tail || self.torn.is_some();
            traits.aborted = AbortedIndex::Invalid;
            health.damage.push(Damage { offsets: first..end, ..damage });
        }
        is_kept && self.torn.is_none() && (has_all_writes || !ends_log)
    }
}

/// Scans only the batches after the last entry of the trusted indexes. Returns `None` if log and indexes do not match,
/// and then leaves the segment unchanged.
pub fn resume(segment: &Segment, config: &LogConfig) -> Result<Option<ScannedSegment>, LogError> {
    let len = segment.len();
    let scanned = resume_scan(segment, config)?;
    if scanned.is_none() {
        segment.reset(len);
    }
    Ok(scanned)
}

fn resume_scan(segment: &Segment, config: &LogConfig) -> Result<Option<ScannedSegment>, LogError> {
    let file = segment.file()?;
    let len = segment.len();
    let last_indexed = segment.offsets.in_memory(|index| index.last()).flatten();
    if let Some(latest) = segment.times.in_memory(|index| index.last()).flatten() {
        segment.observe_timestamp(latest);
    }
    let mut scanned = ScannedSegment::empty(segment);
    for found in Scan::new(file, last_indexed.map_or(0, |entry| u64::from(entry.position)), len) {
        let found = match found {
            Ok(found) => found,
            Err(error) if error.is_damage() => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if !found.header.follows(scanned.end_offset) {
            return Ok(None);
        }
        let is_indexed = last_indexed.is_some_and(|entry| u64::from(entry.position) == found.at);
        if is_indexed && last_indexed.is_some_and(|entry| entry.offset != found.header.last_offset()) {
            return Ok(None);
        }
        scanned.add(segment, &found, config);
    }
    segment.set_len(len);
    Ok((last_indexed.is_none() || scanned.end_offset > segment.base_offset()).then_some(scanned))
}

/// Fails for batches of message formats 0 and 1, which are unsupported and must not be truncated. Their own CRC
/// distinguishes them from garbage.
fn refuse_old_format(file: &Arc<dyn File>, at: u64, len: u64, source: &BatchError) -> Result<(), LogError> {
    /// Offset i64, size i32, CRC i32, magic i8.
    const HEAD: usize = 17;
    let mut head = [0; HEAD];
    if !matches!(source, BatchError::Magic(0 | 1)) || len - at < HEAD as u64 {
        return Ok(());
    }
    file.read_exact_at(&mut head, at)?;
    let size = u32::from_be_bytes([head[8], head[9], head[10], head[11]]);
    let stored = u32::from_be_bytes([head[12], head[13], head[14], head[15]]);
    if size < 14 || u64::from(size) > len - at - 12 || crc32(&**file, at + 16, size as usize - 4)? != stored {
        return Ok(());
    }
    Err(LogError::Unreadable { at, source: source.clone() })
}

/// The checksum of the old formats.
fn crc32(file: &dyn File, at: u64, len: usize) -> io::Result<u32> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, at)?;
    let mut crc = flate2::Crc::new();
    crc.update(&bytes);
    Ok(crc.sum())
}
