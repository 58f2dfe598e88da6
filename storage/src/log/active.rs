//! The active segment: its open file, and the conditions for the next roll.

use std::io::{self, IoSlice};
use std::sync::Arc;

use crate::batch::BatchHeader;
use crate::disk::{File, Open};
use crate::files::HeldDescriptor;
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::time::Wall;

use super::resume_point::SavedPoints;
use super::{LogConfig, Offset};

#[derive(Debug)]
pub(super) struct Active {
    pub segment: Arc<Segment>,
    /// Open from the first write until it has been synced. The kernel reports a failed write-back only to open files.
    file: Option<Arc<dyn File>>,
    pub held: Option<HeldDescriptor>,
    /// Timestamp of the first batch, in milliseconds since the epoch. `None` if not known yet.
    first_timestamp: Option<i64>,
    pub created: Wall,
    /// Log bytes since the last index entry.
    pub bytes_since_index: u64,
    /// The position and the CRC of the last batch that this process has appended.
    pub last_batch: Option<(u64, u32)>,
    pub saved: SavedPoints,
    /// The index files have the entries that are in memory, and are durable or await a sync. A missing file has none.
    pub has_stored_indexes: bool,
}

/// The size and range of an append.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addition {
    pub bytes: u64,
    pub max_timestamp: i64,
    pub last_offset: Offset,
}

impl Active {
    /// The indexes of `segment` must be in memory. For `bytes_since_index` see [`Segment::add_batch`].
    pub fn new(segment: Arc<Segment>, bytes_since_index: u64, created: Wall) -> Active {
        segment.evict_index_entries();
        Active {
            has_stored_indexes: segment.is_empty(),
            segment,
            file: None,
            held: None,
            first_timestamp: None,
            created,
            bytes_since_index,
            last_batch: None,
            saved: SavedPoints::default(),
        }
    }

    pub fn len(&self) -> u64 {
        self.segment.len()
    }

    /// Appends `parts`. After an error the file is truncated to its previous length, if possible.
    pub fn write(&mut self, parts: &[IoSlice<'_>], was_idle: bool) -> Result<(), (io::Error, Rollback)> {
        let file = self.writable().map_err(|e| (e, Rollback::Done))?;
        let at = self.len();
        if was_idle && at > 0 {
            // The kernel reads an evicted last page from the device to complete it.
            self.segment.check_cached(&*file, at - 1..at);
        }
        file.write_at(parts, at).map_err(|error| match file.set_len(at) {
            Ok(()) => (error, Rollback::Done),
            Err(_) => (error, Rollback::Failed),
        })?;
        self.segment.tail.push(at, parts, &self.segment.dir().files().tail_budget);
        Ok(())
    }

    /// The open file for writing and syncing.
    pub fn writable(&mut self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let file = self.segment.open(Open::Write).inspect_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                self.segment.suspect();
            }
        })?;
        self.file = Some(file.clone());
        Ok(file)
    }

    /// The file if it may have unsynced bytes.
    pub(crate) fn unsynced_file(&self) -> Option<Arc<dyn File>> {
        self.file.clone()
    }

    /// Releases the file after a sync, so that the cache may close it.
    pub(crate) fn release_file(&mut self) {
        (self.file, self.held) = (None, None);
    }

    /// Registers a written batch.
    pub fn apply(&mut self, header: &BatchHeader, config: &LogConfig) {
        self.has_stored_indexes = false;
        self.first_timestamp.get_or_insert(header.max_timestamp);
        self.last_batch = Some((self.segment.len(), header.crc));
        self.segment.add_batch(
            header,
            self.segment.len(),
            &mut self.bytes_since_index,
            config.index_interval_bytes,
        );
    }

    /// Whether `more` requires a new segment. `jitter_ms` shortens `segment.ms`.
    pub(crate) fn must_roll(
        &mut self,
        more: Addition,
        config: &LogConfig,
        jitter_ms: u64,
        now: Wall,
    ) -> Result<bool, ScanError> {
        if self.len() == 0 {
            return Ok(false);
        }
        let too_big = self.len() + more.bytes > u64::from(config.segment_bytes);
        if too_big || self.segment.index_is_full() || self.exceeds_offset_range(more.last_offset) {
            return Ok(true);
        }
        let max_age_ms = config.segment_ms.saturating_sub(jitter_ms) as i64;
        Ok(self.age_ms(more.max_timestamp, now)? > max_age_ms)
    }

    /// The age of the segment, from its first timestamp to `timestamp`. Without timestamps the broker's clock is used.
    pub fn age_ms(&mut self, timestamp: i64, now: Wall) -> Result<i64, ScanError> {
        let first = self.first_timestamp()?;
        let (from, to) =
            if first >= 0 { (first, timestamp) } else { (self.created.unix_ms(), now.unix_ms()) };
        Ok(to.saturating_sub(from))
    }

    fn first_timestamp(&mut self) -> Result<i64, ScanError> {
        if let Some(first) = self.first_timestamp {
            return Ok(first);
        }
        let first = match self.segment.header_at(self.segment.base_offset()) {
            // Appends continue until the repair seals the segment.
            Err(error) if error.is_damage() => -1,
            header => header?.map_or(-1, |header| header.max_timestamp),
        };
        self.first_timestamp = Some(first);
        Ok(first)
    }

    /// Whether `offset` exceeds the 31 bits that index entries have for relative offsets.
    pub(crate) fn exceeds_offset_range(&self, offset: Offset) -> bool {
        offset - self.segment.base_offset() > i64::from(i32::MAX)
    }
}

/// Whether the bytes of a failed write were removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rollback {
    Done,
    /// The file may end with some of them.
    Failed,
}
