//! Finds the batches that refute the leader epoch history.
//!
//! Releases up to 0.6.0 could keep the entry of a leader that wrote nothing, although later batches continued the epoch
//! before it. No CRC covers the epoch of a batch, so it counts only if a neighbouring batch or another replica has the
//! same one.

use std::sync::Arc;

use super::{Finding, LogView, Offset};
use crate::batch::BatchHeader;
use crate::checkpoint::EPOCH_CHECKPOINT;
use crate::disk::check_may_block;
use crate::epochs::{EpochCache, EpochRun, LeaderEpoch};
use crate::segment::Segment;
use crate::segment::directory::Directory;
use crate::segment::scan::ScanError;

/// Confirmed batches for which the history has another epoch, for [`super::LogWriter::correct_epochs`].
#[derive(Debug, Default)]
pub struct WrongEpochs {
    /// A run is void once its segment has left the log.
    pub(super) runs: Vec<(Arc<Segment>, EpochRun)>,
}

impl WrongEpochs {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) fn add(&mut self, segment: &Arc<Segment>, run: EpochRun, history: &EpochCache) {
        if history.is_refuted_by(&run) {
            self.runs.push((segment.clone(), run));
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        self.runs.iter().map(|(_, run)| finding(run))
    }
}

pub(super) fn log_correction(dir: &Directory, run: &EpochRun) {
    let Finding { file, cause, .. } = finding(run);
    tracing::warn!(dir = %dir.path().display(), %file, %cause, "corrected the leader epoch history");
}

fn finding(EpochRun { epoch, offsets }: &EpochRun) -> Finding {
    let (first, last) = (offsets.start, offsets.end - 1);
    let cause = format!("the file contradicts offsets {first} to {last}, which have leader epoch {epoch}");
    Finding::of_file(EPOCH_CHECKPOINT, cause)
}

/// See [`super::LogReader::check_epoch`].
pub(super) fn check_epoch(view: &LogView, epoch: LeaderEpoch, end: Offset) -> Result<WrongEpochs, ScanError> {
    let mut wrong = WrongEpochs::default();
    let is_shared = |last: &BatchHeader| (last.partition_leader_epoch, last.next_offset()) == (epoch, end);
    if let Some(last) = header_at(view, end.saturating_sub(1))?.filter(is_shared) {
        wrong.add(&view.segments[view.segment_of(end - 1)], EpochRun::of(&last), &view.epochs);
    }
    add_continuation(view, epoch, &mut wrong)?;
    if !wrong.is_empty() {
        // The correction takes two fsyncs.
        check_may_block()?;
    }
    Ok(wrong)
}

/// Adds the batches that continue the largest epoch up to `epoch` beyond its end in the history.
pub(super) fn add_continuation(
    view: &LogView,
    epoch: LeaderEpoch,
    wrong: &mut WrongEpochs,
) -> Result<(), ScanError> {
    let Some((epoch, mut end)) = view.end_offset_for_epoch(epoch) else { return Ok(()) };
    while header_at(view, end)?.is_some_and(|next| next.partition_leader_epoch == epoch) {
        let nth = view.segment_of(end);
        let Some(run) = unless_damaged(first_run(view, nth, end))? else { break };
        end = run.offsets.end;
        wrong.add(&view.segments[nth], run, &view.epochs);
    }
    Ok(())
}

/// The verified batches of the nth segment from the offset `from` on, as far as they have the same epoch.
fn first_run(view: &LogView, nth: usize, from: Offset) -> Result<Option<EpochRun>, ScanError> {
    let (mut batches, mut runs) = (view.batches(nth, from)?, vec![]);
    while runs.len() < 2
        && let Some(header) = batches.next_header()?
    {
        EpochRun::extend(&mut runs, &header);
    }
    Ok(runs.into_iter().next())
}

/// The unverified header of the local batch that contains `offset` or follows it.
fn header_at(view: &LogView, offset: Offset) -> Result<Option<BatchHeader>, ScanError> {
    if !(view.local_log_start_offset()..view.log_end_offset).contains(&offset) {
        return Ok(None);
    }
    unless_damaged(view.segments[view.segment_of(offset)].header_at(offset))
}

/// Damage refutes nothing.
fn unless_damaged<T>(read: Result<Option<T>, ScanError>) -> Result<Option<T>, ScanError> {
    match read {
        Err(error) if error.is_damage() => Ok(None),
        read => read,
    }
}
