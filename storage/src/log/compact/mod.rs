//! Compaction removes each record that a later record with the same key replaces (KIP-58, KIP-354, KIP-534).
//!
//! ```text
//!   clean              dirty                  not yet: active segment, open transactions, `min.compaction.lag.ms`
//!   ├──────────────────┼──────────────────────┼──────────►
//!                      └── 1. offset map ─────┘
//!   └── 2. filter: all segments up to the end of the map ──► .cleaned ──► .swap ──► final names
//! ```
//! A round reads only sealed segments, whose bytes never change, so it needs the log's lock only to replace them. Each
//! new segment ends exactly where the next one begins: its last batch stays, without records if necessary. Recovery can
//! therefore tell compacted records from lost ones.
//!
//! A round replaces segments in steps from the start of the log on, so it needs little free space. If it ends early, no
//! tombstone or marker has been removed before the records that it applies to.
//!
//! A round merges small segments. With `delete` in the policy it keeps those apart whose records must expire at
//! different times.

mod filter;
mod keys;
mod offset_map;
mod output;
mod remote;
mod round;
mod swap;
mod times;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use thiserror::Error;

use crate::batch::{BuildError, RecordError};
use crate::disk::is_damaged;
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::time::Wall;

use super::reader::{LogReader, ViewError};
use super::shared::Shared;
use super::view::LogView;
use super::writer::LogWriter;
use super::{LogConfig, Offset, ReadError};

pub use offset_map::OffsetMap;
pub use remote::BatchCompactor;
pub use swap::Compacted;

/// A compaction round ended early. Only its completed steps have changed the log.
#[derive(Debug, Error)]
pub enum CompactionError {
    /// The caller of the round asked for it.
    #[error("compaction was stopped")]
    Stopped,
    /// Segments were truncated or removed while the round read them, or await their repair.
    #[error("the log changed during compaction")]
    Outdated,
    #[error("the records of a batch cannot be compacted: {0}")]
    Records(#[from] RecordError),
    #[error("a compacted batch cannot be written: {0}")]
    Build(#[from] BuildError),
    #[error(
        "the keys of its batches above 32 MiB do not fit into memory: raise log.cleaner.dedupe.buffer.size"
    )]
    MapTooSmall,
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for CompactionError {
    /// The files of removed segments, and those of a removed directory, are missing.
    fn from(error: io::Error) -> CompactionError {
        if error.kind() == io::ErrorKind::NotFound {
            CompactionError::Outdated
        } else {
            CompactionError::Io(error)
        }
    }
}

impl From<ScanError> for CompactionError {
    fn from(error: ScanError) -> CompactionError {
        match error {
            ScanError::Io(error) if !is_damaged(&error) => error.into(),
            _ => CompactionError::Outdated,
        }
    }
}

/// The limits for the segments that may be compacted.
#[derive(Clone, Copy, Debug)]
pub struct CompactionLimits {
    /// Everything below was compacted. An offset outside the log stands for its start.
    pub first_dirty: Offset,
    /// The last stable offset. Records from there on may be truncated, or belong to open transactions.
    pub last_stable: Offset,
    /// Segments with newer records have to wait (`min.compaction.lag.ms`). `None` without a minimum.
    pub newest: Option<Wall>,
}

/// The segments at the beginning of a log that can be compacted.
#[derive(Debug)]
pub struct Compactable {
    shared: Arc<Shared>,
    view: Arc<LogView>,
    /// The number of segments.
    count: usize,
    first_dirty: Offset,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// The timestamp of the first batch of the first dirty segment, which `max.compaction.lag.ms` limits.
    pub oldest_dirty: Wall,
}

impl Compactable {
    /// The share of dirty bytes, which `min.cleanable.dirty.ratio` is compared with.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    fn segments(&self) -> &[Arc<Segment>] {
        &self.view.segments[..self.count]
    }

    /// The offset after the last segment.
    fn end(&self) -> Offset {
        self.view.end_offset_of(self.count - 1)
    }
}

impl LogReader {
    /// The segments that can be compacted. `None` if all of them are clean, or if the log is damaged: a tombstone
    /// must not be removed before the records that it deletes.
    pub fn compactable(&self, limits: CompactionLimits) -> Result<Option<Compactable>, ReadError> {
        self.with_view(|view| {
            if view.needs_repair() {
                return Ok(None);
            }
            let known = view.log_start_offset..=view.log_end_offset;
            let first_dirty =
                if known.contains(&limits.first_dirty) { limits.first_dirty } else { view.log_start_offset };
            let count = count_compactable(view, first_dirty, limits)?;
            let Some(dirty) = (0..count).find(|nth| view.end_offset_of(*nth) > first_dirty) else {
                return Ok(None);
            };
            let bytes = |from: usize, to: usize| view.segments[from..to].iter().map(|s| s.len()).sum();
            Ok(Some(Compactable {
                shared: self.shared().clone(),
                view: view.clone(),
                count,
                first_dirty,
                clean_bytes: bytes(0, dirty),
                dirty_bytes: bytes(dirty, count),
                oldest_dirty: first_timestamp(&view.segments[dirty])?,
            }))
        })
    }
}

/// The number of sealed segments within the limits.
fn count_compactable(
    view: &LogView,
    first_dirty: Offset,
    limits: CompactionLimits,
) -> Result<usize, ViewError> {
    let sealed = view.segments.len() - 1;
    for nth in 0..sealed {
        let end = view.end_offset_of(nth);
        let is_dirty = end > first_dirty;
        if end > limits.last_stable || (is_dirty && is_too_new(&view.segments[nth], limits.newest)?) {
            return Ok(nth);
        }
    }
    Ok(sealed)
}

fn is_too_new(segment: &Segment, newest: Option<Wall>) -> Result<bool, ScanError> {
    let Some(newest) = newest else { return Ok(false) };
    let is_new =
        || segment.latest_timestamp().map(|found| found.is_some_and(|at| at.timestamp > newest.unix_ms()));
    if !is_new()? {
        segment.verify_latest()?;
    }
    is_new()
}

fn first_timestamp(segment: &Segment) -> Result<Wall, ScanError> {
    let first = segment.header_at(segment.base_offset())?;
    Ok(Wall::from_unix_ms(first.map_or(i64::MAX, |first| first.max_timestamp)))
}

/// The last batch of a producer. It stays in the log, so that a copy of the log has the state of every known producer.
/// The batches before it must go, as in Kafka: kafka-go panics at two empty batches in a row.
#[derive(Clone, Copy, Debug)]
struct LastBatch {
    epoch: i16,
    /// The last offset of the last data batch of this epoch. `None` if the epoch has only markers.
    data: Option<Offset>,
}

/// The state of the log that a round needs besides its segments.
#[derive(Clone, Debug)]
pub struct CompactionRules {
    config: LogConfig,
    last_batches: BTreeMap<i64, LastBatch>,
    now: Wall,
    /// Since the log was opened, so an earlier release may have run the previous one.
    is_first_round: bool,
    purge_limit: Offset,
    horizon_limit: Offset,
}

impl CompactionRules {
    /// Keeps the tombstones and transaction markers from `offset` on, even after their delete horizon.
    pub fn purging_below(self, offset: Offset) -> CompactionRules {
        CompactionRules { purge_limit: offset, ..self }
    }

    /// Consumers can still read uncompacted copies of the records from `offset` on. The tombstones and transaction
    /// markers among them stay, and their retention does not begin.
    pub fn with_copies_from(self, offset: Offset) -> CompactionRules {
        CompactionRules { horizon_limit: offset, ..self }
    }

    /// Counts new delete horizons from `latest`, if the time of the round may be behind.
    pub fn with_horizons_from(mut self, latest: Wall) -> CompactionRules {
        let lag_ms = latest.since(self.now).as_millis() as u64;
        self.config.delete_retention_ms = self.config.delete_retention_ms.saturating_add(lag_ms);
        self
    }
}

impl LogWriter {
    /// The rules for a round that begins now.
    pub fn compaction_rules(&self, now: Wall) -> CompactionRules {
        let last = |state: &crate::producers::ProducerState| LastBatch {
            epoch: state.epoch,
            data: state.last_batch().map(|batch| batch.last_offset),
        };
        let last_batches = self.producers.iter().map(|(id, state)| (id, last(state))).collect();
        CompactionRules {
            config: self.config.clone(),
            last_batches,
            now,
            is_first_round: !self.has_compacted,
            purge_limit: Offset::MAX,
            horizon_limit: Offset::MAX,
        }
    }

    /// Everything below is compacted. 0 before the first round.
    pub fn compacted_end(&self) -> Offset {
        self.compacted_end
    }

    /// A number that changes whenever compaction replaces segments, even if [`Self::compacted_end`] does not.
    pub fn compaction_mark(&self) -> i64 {
        self.compacted_end.wrapping_add(self.steps_within_clean)
    }

    /// Restores the end of the last round from a checkpoint.
    pub fn set_compacted_end(&mut self, offset: Offset) {
        self.compacted_end = offset.min(self.log_end_offset);
    }
}
