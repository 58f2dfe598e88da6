//! Consistency checks between a log and its batches after a restart.

use bytes::Bytes;
use storage::batch::batches;
use storage::disk::fault::Rng;
use storage::epochs::LeaderEpoch;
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
pub fn check_consistency(log: &LogWriter, history: &History, rng: &mut Rng) {
    check_offset_lookups(log, history, rng);
    check_timestamp_lookups(log, history, rng);
    check_epochs(log, history);
    check_producers(log, history);
}

fn check_offset_lookups(log: &LogWriter, history: &History, rng: &mut Rng) {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    for _ in 0..20 {
        let offset = start + rng.below((end - start) as usize + 1) as i64;
        let expected = history.batches.get(history.count_below(offset)).map(|batch| &batch.bytes);
        let read = log.reader().read(offset, i64::MAX, 1, true).unwrap();
        let found = read.slice.map(|slice| slice.read().unwrap());
        assert_eq!(found.as_deref(), expected.map(|bytes| &bytes[..]), "at offset {offset}");
    }
}

/// A lookup finds the first record with at least the timestamp.
fn check_timestamp_lookups(log: &LogWriter, history: &History, rng: &mut Rng) {
    let start = log.log_start_offset();
    let batches = &history.batches[history.count_below(start)..];
    let times: Vec<(i64, i64)> =
        batches.iter().flat_map(Batch::times).filter(|(_, offset)| *offset >= start).collect();
    for _ in 0..5.min(times.len()) {
        let wanted = times[rng.below(times.len())].0 + rng.below(3) as i64 - 1;
        let found = log.reader().offset_for_timestamp(wanted, i64::MAX).unwrap();
        let expected = times.iter().find(|(timestamp, _)| *timestamp >= wanted);
        assert_eq!(found.map(|f| (f.timestamp, f.offset)), expected.copied(), "at time {wanted}");
    }
}

/// Deleted records may reappear if the log start offset was not stored in time. Their epochs may be missing.
fn check_epochs(log: &LogWriter, history: &History) {
    let start = log.log_start_offset().max(history.raised);
    for header in history.batches[history.count_below(start)..].iter().map(|batch| &batch.header) {
        let offset = header.base_offset.max(start);
        assert_eq!(log.epochs().epoch_at(offset), Some(header.partition_leader_epoch), "at offset {offset}");
    }
}

/// After a deletion, only producers with remaining batches and transactions that end in the log are compared.
fn check_producers(log: &LogWriter, history: &History) {
    let (expected, aborted) = history.producers();
    let start = log.log_start_offset();
    let local = log.view().local_log_start_offset();
    assert_eq!(comparable_states(log.producers(), log), comparable_states(&expected, log));
    let found = log.reader().aborted_transactions(start, log.log_end_offset()).unwrap();
    if local == 0 {
        assert_eq!(log.producers().first_open(), expected.first_open());
        assert_eq!(found, aborted.into_iter().filter(|txn| txn.last_offset >= start).collect::<Vec<_>>());
    }
}

fn comparable_states(producers: &Producers, log: &LogWriter) -> Vec<SnapshotState> {
    let start = log.log_start_offset();
    let mut states = snapshot_states(producers);
    if log.view().local_log_start_offset() > 0 {
        states.iter_mut().for_each(|known| known.batches.retain(|(_, offset, _)| *offset >= start));
        states.retain(|known| !known.batches.is_empty());
        states
            .iter_mut()
            .for_each(|known| (known.epochs.1, known.txn_first_offset) = (LeaderEpoch::NONE, None));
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
