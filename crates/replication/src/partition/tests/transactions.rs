//! Transactions in one partition: verification, markers, and the last stable offset.

use super::restored_topics::{deleted_for_now, restored};
use super::*;
use crate::partition::replica::{MarkerTag, TransactionMarker, VerificationGuard};
use common::types::ProducerIdAndEpoch;

const P: i64 = 7;

fn led(disk: &Arc<FaultDisk>, leader_epoch: i32) -> BrokerProcess {
    let mut life = BrokerProcess::begin(disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, leader_epoch)), NOW);
    life
}

fn verify(replica: &Replica, epoch: i16, sequence: i32) -> Result<Option<VerificationGuard>, ErrorCode> {
    replica.begin_verification(ProducerIdAndEpoch { id: P, epoch }, sequence)
}

fn send(
    replica: &Arc<Replica>,
    epoch: i16,
    base_sequence: i32,
    guard: Option<VerificationGuard>,
) -> Result<Offset, ErrorCode> {
    let fields = ProducerFields { id: P, epoch, base_sequence };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
    batch.push(NOW.wall.unix_ms(), None, Some(b"value"), &[]);
    let append = LeaderAppend { records: batch.finish().unwrap().to_bytes(), acks: Acks::All };
    let appended = replica.append_verified(&append, guard, NOW, &mut Default::default());
    appended.map(|appended| appended.base_offset).map_err(|refused| refused.code)
}

pub(super) fn marker(epoch: i16, bumps_epoch: bool) -> TransactionMarker {
    let producer = ProducerIdAndEpoch { id: P, epoch };
    TransactionMarker {
        producer,
        committed: false,
        coordinator_epoch: LeaderEpoch(0),
        bumps_epoch,
        tag: None,
    }
}

/// The marker of a producer that keeps epoch 0.
fn tagged(serial: u64, leader_epoch: i32) -> TransactionMarker {
    let tag = MarkerTag { serial, leader_epoch: LeaderEpoch(leader_epoch) };
    TransactionMarker { tag: Some(tag), ..marker(0, false) }
}

fn last_stable(replica: &Replica) -> Offset {
    replica.published_offsets().last_stable
}

#[test]
fn a_transaction_begins_only_with_its_guard() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    assert_eq!(send(&replica, 0, 0, None), Err(ErrorCode::InvalidTxnState));
    let guard = verify(&replica, 0, 0).unwrap();
    assert!(guard.is_some());
    replica.append_marker(marker(0, false), None, NOW).unwrap();
    assert_eq!(send(&replica, 0, 0, guard), Err(ErrorCode::InvalidTxnState), "it was aborted meanwhile");

    let guard = verify(&replica, 1, 0).unwrap();
    assert_eq!(verify(&replica, 0, 0), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(send(&replica, 1, 0, guard), Ok(1));
    assert_eq!(verify(&replica, 1, 1), Ok(None), "the transaction is open");
    assert_eq!((send(&replica, 1, 1, None), last_stable(&replica)), (Ok(2), 1));
}

#[test]
fn a_late_copy_of_a_marker_does_not_touch_the_next_transaction() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    let append = |marker| replica.append_marker(marker, None, NOW).map(|(end, _)| end);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    assert_eq!(append(tagged(1, 0)), Ok(2));

    let next = verify(&replica, 0, 1).unwrap();
    assert_eq!(append(tagged(1, 0)), Ok(2));
    assert_eq!(send(&replica, 0, 1, next), Ok(2), "the guard remains");
    assert_eq!((append(tagged(1, 0)), last_stable(&replica)), (Err(ErrorCode::InvalidProducerEpoch), 2));
    assert_eq!((append(tagged(2, 0)), last_stable(&replica)), (Ok(4), 4));

    assert_eq!(append(tagged(3, 0)), Ok(4), "a transaction without records needs no marker");
    send(&replica, 0, 2, verify(&replica, 0, 2).unwrap()).unwrap();
    assert_eq!(append(tagged(3, 0)), Err(ErrorCode::InvalidProducerEpoch));
    let successor = TransactionMarker { coordinator_epoch: LeaderEpoch(1), ..tagged(1, 0) };
    assert_eq!(append(successor), Ok(6), "each coordinator counts for itself");
}

/// Another leader may have written its retry.
#[test]
fn a_marker_for_an_earlier_leader_epoch_is_refused() {
    let life = led(&Arc::new(FaultDisk::new(1)), 2);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    assert_eq!(replica.append_marker(tagged(1, 0), None, NOW), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(replica.append_marker(tagged(2, 2), None, NOW), Ok((2, LeaderEpoch(2))));
}

/// The coordinator answers for the next transaction only after the marker of the last one.
#[test]
fn the_marker_of_the_last_epoch_keeps_the_guard_of_the_next() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    let next = verify(&replica, 1, 0).unwrap();
    for _ in 0..2 {
        assert_eq!(
            replica.append_marker(marker(1, true), None, NOW),
            Ok((2, LeaderEpoch(0))),
            "the second one is a retry"
        );
    }
    assert_eq!((last_stable(&replica), send(&replica, 1, 0, next)), (2, Ok(2)));
}

/// Of a producer that the partition does not know, it would accept any sequence.
#[test]
fn a_batch_that_is_verified_sooner_does_not_overtake() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    let first = verify(&replica, 0, 0).unwrap();
    let second = verify(&replica, 0, 1).unwrap();
    assert_eq!(send(&replica, 0, 1, second), Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!((send(&replica, 0, 0, first), send(&replica, 0, 1, second)), (Ok(0), Ok(1)));
}

#[test]
fn transactions_that_ended_before_a_restart_do_not_hold_back_readers() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = led(&disk, 0);
    let replica = life.replica(TOPIC);
    append(&replica, "before").unwrap();
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    replica.append_marker(marker(1, true), None, NOW).unwrap();
    assert_eq!(last_stable(&replica), 3);
    close(&life);
    drop((replica, life));
    assert_eq!(last_stable(&led(&disk, 1).replica(TOPIC)), 3);
}

/// Its coordinator may have forgotten the transaction since. Without the abort, readers would wait for ever.
#[test]
fn a_restore_aborts_the_transactions_that_were_open_at_the_deletion() {
    let mut life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
    let mut changes = [deleted_for_now(), restored()].concat();
    life.reconciler.reconcile(image(3, &changes), NOW);
    let replica = life.replica(TOPIC);
    assert_eq!((last_stable(&replica), send(&replica, 0, 1, None)), (2, Err(ErrorCode::InvalidTxnState)));

    // A later transaction goes on after an election.
    send(&replica, 1, 0, verify(&replica, 1, 0).unwrap()).unwrap();
    changes.extend(created(TOPIC, 2).split_off(1));
    life.reconciler.reconcile(image(4, &changes), NOW);
    assert_eq!((last_stable(&replica), send(&replica, 1, 1, None)), (2, Ok(3)));
}

#[test]
fn readers_begin_behind_deleted_records_of_an_open_transaction() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    send(&replica, 0, 1, None).unwrap();
    replica.delete_records(1).unwrap();
    assert_eq!((last_stable(&replica), replica.earliest().offset), (1, 1));
}

#[test]
fn a_restore_fences_no_producer() {
    let mut life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    life.reconciler.reconcile(image(2, &[deleted_for_now(), restored()].concat()), NOW);
    assert_eq!((last_stable(&replica), send(&replica, 0, 1, None)), (2, Err(ErrorCode::InvalidTxnState)));
    assert_eq!(send(&replica, 0, 1, verify(&replica, 0, 1).unwrap()), Ok(2));
}

#[test]
fn a_transaction_never_spans_producer_epochs() {
    let life = led(&Arc::new(FaultDisk::new(1)), 0);
    let replica = life.replica(TOPIC);
    send(&replica, 0, 0, verify(&replica, 0, 0).unwrap()).unwrap();
    let guard = verify(&replica, 1, 0).unwrap();
    assert_eq!(send(&replica, 1, 0, guard), Err(ErrorCode::NotEnoughReplicas));
    let abort = replica.unmarked_transaction(P).unwrap().marker(false);
    replica.append_marker(abort, None, NOW).unwrap();
    assert_eq!((send(&replica, 1, 0, guard), last_stable(&replica)), (Ok(2), 2));
    assert_eq!(replica.append_marker(abort, None, NOW), Err(ErrorCode::InvalidProducerEpoch));
    replica.step_down();
    assert_eq!(replica.unmarked_transaction(P), None, "only a leader ends transactions");
}
