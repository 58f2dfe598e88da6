//! Consistency checks between a log and its batches after a restart.

use bytes::Bytes;
use storage::batch::batches;
use storage::checkpoint::read_epochs;
use storage::disk::fault::{FaultDisk, Rng};
use storage::epochs::LeaderEpoch;
use storage::index::AbortedTxn;
use storage::log::LogWriter;
use storage::producers::Producers;

use super::history::{Batch, History};

/// Reads all batches in steps of random size. None may be torn.
pub fn read_all(log: &LogWriter, rng: &mut Rng) -> Vec<Batch> {
    let reader = log.reader();
    let mut from = log.log_start_offset();
    let mut all = Vec::new();
    loop {
        let read = reader.read(from, i64::MAX, rng.below(700) as u64, true).unwrap();
        let Some(slice) = read.slice else { break };
        for batch in batches(&Bytes::from(slice.read().unwrap())) {
            let batch = Batch::new(batch.unwrap().bytes);
            from = batch.next_offset();
            all.push(batch);
        }
    }
    all
}

/// Checks that indexes, epochs and producer state match the batches.
pub fn check_consistency(log: &LogWriter, found: &[Batch], history: &History, rng: &mut Rng) {
    history.check_latest_records(found, log.log_start_offset());
    check_offset_lookups(log, found, rng);
    check_timestamp_lookups(log, found, rng);
    check_epoch_before_start(log, history);
    check_epochs(log, found, history);
    check_open_transactions(log, history);
    check_producers(log, found, history);
}

/// The checkpoint file has the epochs of the log. Only leader changes and appends may wait for the next sync.
pub fn check_stored_epochs(log: &LogWriter, disk: &FaultDisk, after: &str) {
    // An injected fault may hit this read.
    if let Ok(stored) = read_epochs(disk, &log.dir()) {
        assert_eq!(stored, log.epochs().entries(), "the stored epochs are stale after {after}");
    }
}

fn check_offset_lookups(log: &LogWriter, batches: &[Batch], rng: &mut Rng) {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    for _ in 0..batches.len().clamp(1, 8) {
        let offset = start + rng.below((end - start) as usize + 1) as i64;
        let expected = batches.iter().find(|batch| batch.next_offset() > offset).map(|batch| &batch.bytes);
        let read = log.reader().read(offset, i64::MAX, 1, true).unwrap();
        let found = read.slice.map(|slice| slice.read().unwrap());
        assert_eq!(found.as_deref(), expected.map(|bytes| &bytes[..]), "at offset {offset}");
    }
}

/// A lookup finds the first record with at least the timestamp.
fn check_timestamp_lookups(log: &LogWriter, batches: &[Batch], rng: &mut Rng) {
    let start = log.log_start_offset();
    let times: Vec<(i64, i64)> =
        batches.iter().flat_map(Batch::times).filter(|(_, offset)| *offset >= start).collect();
    for _ in 0..3.min(times.len()) {
        let wanted = times[rng.below(times.len())].0 + rng.below(3) as i64 - 1;
        let found = log.reader().offset_for_timestamp(wanted, i64::MAX).unwrap();
        let expected = times.iter().find(|(timestamp, _)| *timestamp >= wanted);
        assert_eq!(found.map(|f| (f.timestamp, f.offset)), expected.copied(), "at time {wanted}");
    }
}

/// A replica without records reports this epoch in an election. It may be unknown, but not that of another record.
fn check_epoch_before_start(log: &LogWriter, history: &History) {
    let start = log.log_start_offset();
    let Some(known) = log.epochs().epoch_at(start - 1) else { return };
    assert!(start > history.origin, "an emptied log recalls epoch {known} of its former records");
    if let Some(deleted) = history.batches.iter().find(|batch| batch.next_offset() == start) {
        assert_eq!(known, deleted.header.partition_leader_epoch, "the last deleted record has a wrong epoch");
    }
}

/// Deleted records may reappear if the log start offset was not stored in time. Their epochs may be missing.
fn check_epochs(log: &LogWriter, found: &[Batch], history: &History) {
    let start = log.log_start_offset().max(history.raised);
    let check = |batches: &[Batch], complaint: &str| {
        for batch in batches.iter().filter(|batch| batch.next_offset() > start) {
            let (offset, epoch) = (batch.header.base_offset.max(start), batch.header.partition_leader_epoch);
            assert_eq!(log.epochs().epoch_at(offset), Some(epoch), "{complaint} at offset {offset}");
        }
    };
    check(found, "the epoch history contradicts the batch");
    // Without these epochs, a follower that has diverged there would seem to agree.
    check(&history.batches, "the epoch history lacks the epoch of a compacted batch");
}

fn check_open_transactions(log: &LogWriter, history: &History) {
    let (expected, _) = history.producers();
    for (id, state) in log.producers().iter() {
        let Some(first) = state.txn_first_offset else { continue };
        let open_since = expected.get(id).and_then(|state| state.txn_first_offset);
        assert!(
            open_since.is_some_and(|since| since <= first),
            "an ended transaction is open again at {first}"
        );
    }
}

/// After a deletion, only producers with remaining batches and transactions that end in the log are compared.
fn check_producers(log: &LogWriter, found: &[Batch], history: &History) {
    let (expected, aborted) = history.producers();
    let start = log.log_start_offset();
    assert_eq!(comparable_states(log.producers(), log, history), comparable_states(&expected, log, history));
    if has_deleted_segments(log, history) {
        return;
    }
    assert_eq!(log.producers().first_open(), expected.first_open());
    let indexed = log.reader().aborted_transactions(start, log.log_end_offset()).unwrap();
    if history.seen_by_cleaner == 0 {
        assert_eq!(indexed, aborted.into_iter().filter(|txn| txn.last_offset >= start).collect::<Vec<_>>());
        return;
    }
    // Compaction forgets an aborted transaction together with its records.
    for header in found.iter().map(|batch| &batch.header).filter(|header| header.count > 0) {
        let is_in = |all: &[AbortedTxn]| all.iter().any(|txn| txn.includes(header));
        if !header.attributes.is_control() {
            assert_eq!(is_in(&indexed), is_in(&aborted), "aborted at offset {}", header.base_offset);
        }
    }
}

fn has_deleted_segments(log: &LogWriter, history: &History) -> bool {
    log.view().local_log_start_offset() != history.origin
}

fn comparable_states(producers: &Producers, log: &LogWriter, history: &History) -> Vec<SnapshotState> {
    let start = log.log_start_offset();
    let mut states = snapshot_states(producers);
    if has_deleted_segments(log, history) {
        states.iter_mut().for_each(|known| known.batches.retain(|(_, offset, _)| *offset >= start));
        states.retain(|known| !known.batches.is_empty());
        states
            .iter_mut()
            .for_each(|known| (known.epochs.1, known.txn_first_offset) = (LeaderEpoch::NONE, None));
    }
    if history.seen_by_cleaner > 0 {
        // Without a snapshot, only the last batch of each producer is certain to be found.
        for known in &mut states {
            known.batches.drain(..known.batches.len().saturating_sub(1));
            (known.epochs.1, known.last_timestamp) = (LeaderEpoch::NONE, 0);
        }
    }
    states
}

/// The part of a producer's state that snapshots contain: the last batch lacks its own timestamp.
#[derive(Debug, PartialEq)]
struct SnapshotState {
    id: i64,
    epochs: (i16, LeaderEpoch),
    last_timestamp: i64,
    txn_first_offset: Option<i64>,
    /// Sequence, offset, and offset delta of the last batches.
    batches: Vec<(i32, i64, i32)>,
}

fn snapshot_states(producers: &Producers) -> Vec<SnapshotState> {
    let states = producers.iter().map(|(id, state)| SnapshotState {
        id,
        epochs: (state.epoch, state.coordinator_epoch),
        last_timestamp: state.last_timestamp,
        txn_first_offset: state.txn_first_offset,
        batches: state
            .batches()
            .map(|mark| (mark.last_sequence, mark.last_offset, mark.offset_delta))
            .collect(),
    });
    states.collect()
}
