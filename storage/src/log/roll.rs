//! Closes the active segment and creates the next one.

use std::io;
use std::sync::Arc;

use crate::disk::Open;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::health::AbortedIndex;
use crate::segment::names::{LOG, file_name};
use crate::time::Now;

use super::active::{Active, Addition};
use super::error::{AppendError, LogError};
use super::flush::Occasion;
use super::writer::LogWriter;
use super::{LogConfig, Offset};

/// The shortest time between two rolls for `max.compaction.lag.ms`, unless that is shorter.
const MIN_OPEN_MS: i64 = 600_000;

impl LogWriter {
    /// Rolls the active segment if `more`, which starts at offset `base`, does not fit into it.
    pub(super) fn roll_if_needed(
        &mut self,
        more: Addition,
        base: Offset,
        now: Now,
    ) -> Result<(), AppendError> {
        if self.must_roll(more, now)? {
            self.roll(now).inspect_err(|error| {
                if matches!(error, LogError::Io(error) if error.kind() == io::ErrorKind::NotFound) {
                    self.active.segment.suspect();
                }
            })?;
        }
        if self.active.exceeds_offset_range(more.last_offset) {
            // The gap exceeds 31 bits, so the offset does not fit into the new, empty segment either.
            let last = self.segments.len() - 1;
            if let Some(previous) = self.segments[..last].last() {
                previous.health.lock().traits.ends_exactly = false;
            }
            self.change_files(|log| log.start_segment_at(base, last, now))?;
        }
        Ok(())
    }

    /// Rolls the active segment if its first batch has exceeded `max.compaction.lag.ms`, so that an idle log is
    /// compacted too. Each roll causes a round of compaction, so records that arrive with old timestamps wait a while.
    pub fn seal_older_than(&mut self, max_lag_ms: i64, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        let open_ms = now.wall.unix_ms().saturating_sub(self.active.created.unix_ms());
        let may_be_due =
            max_lag_ms < i64::MAX && self.active.len() > 0 && open_ms >= max_lag_ms.min(MIN_OPEN_MS);
        if may_be_due && self.active.age_ms(now.wall.unix_ms(), now.wall)? > max_lag_ms {
            self.roll(now)?;
        }
        Ok(())
    }

    /// Whether `more` requires a new segment.
    pub(super) fn must_roll(&mut self, more: Addition, now: Now) -> Result<bool, AppendError> {
        let jitter_ms = self.jitter_ms();
        Ok(self.active.must_roll(more, &self.config, jitter_ms, now.wall)?)
    }

    /// Closes the active segment and starts a new one at the log end offset, even if a gap follows: recovery relies on
    /// contiguous segments. On an error the log is unchanged or has failed.
    pub(super) fn roll(&mut self, now: Now) -> Result<(), LogError> {
        self.store_side_files(Occasion::Roll)?;
        let closed = self.active.segment.clone();
        self.start_next(now)?;
        closed.seal();
        self.shared.start_list();
        Ok(())
    }

    /// Like [`Self::roll`], for an active segment that is removed next.
    pub(super) fn roll_before_removal(&mut self, now: Now) -> Result<(), LogError> {
        self.store_side_files(Occasion::RollBeforeRemoval)?;
        self.start_next(now)
    }

    fn start_next(&mut self, now: Now) -> Result<(), LogError> {
        if let Some(file) = self.active.unsynced_file() {
            self.sync_later(file)?;
        }
        if self.segments.len() == 1 && self.pending.has_names() {
            // If a power failure destroyed the unsynced first segment, recovery would take the second one for the whole
            // log.
            self.shared.dir.sync().inspect_err(|error| self.shared.sync_failed(error))?;
        }
        let fresh = new_segment(&self.shared.dir, self.log_end_offset, &self.config)
            .inspect_err(|_| self.undo_roll())?;
        Arc::make_mut(&mut self.segments).push(fresh.clone());
        self.activate(fresh, now);
        self.pending.names_changed();
        self.publish();
        Ok(())
    }

    /// Appends to `fresh`, an empty segment, from now on.
    pub(super) fn activate(&mut self, fresh: Arc<Segment>, now: Now) {
        if self.lacks_producer_state {
            fresh.health.lock().traits.aborted = AbortedIndex::Invalid;
        }
        self.active = Active::new(fresh, 0, now.wall);
    }

    /// Replaces the active segment, which is empty, and creates its file if that is missing.
    pub(super) fn renew_empty_segment(&mut self, now: Now) -> Result<(), LogError> {
        let fresh = new_segment(&self.shared.dir, self.active.segment.base_offset(), &self.config)?;
        let last = self.segments.len() - 1;
        Arc::make_mut(&mut self.segments)[last] = fresh.clone();
        self.activate(fresh, now);
        self.active.has_stored_indexes = false;
        self.pending.names_changed();
        Ok(())
    }

    /// Removes the new file. An empty segment in the middle of a log would look as if a power failure had destroyed its
    /// batches.
    fn undo_roll(&mut self) {
        let removed = if_exists(self.shared.dir.remove_file(&file_name(self.log_end_offset, LOG)));
        if removed.is_err() {
            self.shared.fail();
        }
        self.pending.names_changed();
    }

    /// A deterministic jitter for each log and segment.
    fn jitter_ms(&self) -> u64 {
        if self.config.segment_jitter_ms == 0 {
            return 0;
        }
        let seed = format!("{}{}", self.shared.dir.path().display(), self.active.segment.base_offset());
        u64::from(crc32c::crc32c(seed.as_bytes())) % self.config.segment_jitter_ms
    }
}

/// Creates an empty segment and its log file. Truncates a file left by an earlier attempt.
pub(super) fn new_segment(
    dir: &Arc<Directory>,
    base: Offset,
    config: &LogConfig,
) -> io::Result<Arc<Segment>> {
    let segment = Segment::new(dir.clone(), base, 0);
    segment.open(Open::Create)?.set_len(0)?;
    segment.start_indexes(config.segment_index_bytes as usize);
    Ok(Arc::new(segment))
}
