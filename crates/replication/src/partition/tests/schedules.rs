//! Appends to schedule topics and to their targets.

use super::*;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use storage::producers::LONG_LIVED_PRODUCER;

fn configure(life: &mut BrokerProcess, index: u64, changes: Vec<Change>) -> Arc<Replica> {
    life.reconciler.reconcile(image(index, &[created(TOPIC, 0), changes].concat()), NOW);
    life.replica(TOPIC)
}

/// Appends a batch by itself and then as a group.
fn append_twice(replica: &Arc<Replica>, batch: BatchBuilder) -> [Result<Offset, ErrorCode>; 2] {
    let records = batch.finish().unwrap().to_bytes();
    let alone = replica.append(LeaderAppend { records: records.clone(), acks: Acks::All }, NOW);
    let in_group = replica.append_group(vec![Ok(records)], None, Acks::All, NOW).remove(0);
    [alone, in_group].map(|outcome| outcome.map(|done| done.base_offset).map_err(|rejected| rejected.code))
}

fn tombstone(headers: &[storage::batch::Header<'_>]) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(0, Some(b"key"), None, headers);
    batch
}

#[test]
fn malformed_times_are_rejected_where_they_have_a_meaning() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
    let batch = tombstone(&[(b"drave.delay.ms", Some(b"soon")), (b"drave.ttl.ms", None)]);
    assert_eq!(append_twice(&configure(&mut life, 1, vec![]), batch.clone()), [Ok(0), Ok(1)]);
    for (index, setting) in
        (2..).zip([set("drave.schedule.target", "due"), set("drave.record.ttl.enable", "true")])
    {
        let replica = configure(&mut life, index, vec![setting]);
        assert_eq!(append_twice(&replica, batch.clone()), [Err(ErrorCode::InvalidRecord); 2]);
    }
}

#[test]
fn the_limits_of_a_target_apply_once_it_exists() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(2)));
    let settings = vec![set("drave.schedule.target", "due"), set("max.message.bytes", "2000000")];
    let large = "x".repeat(1_100_000);
    assert_eq!(append(&configure(&mut life, 1, settings.clone()), &large), Ok(0));
    let with_target = [settings, placed(Uuid::from_u128(0xd0e), "due", 1, 0)].concat();
    assert_eq!(append(&configure(&mut life, 2, with_target), &large), Err(ErrorCode::MessageTooLarge));
}

#[test]
fn a_full_schedule_takes_only_cancellations() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(3)));
    let settings = vec![set("drave.schedule.target", "due"), set("drave.schedule.max.records", "2")];
    let replica = configure(&mut life, 1, settings);
    let full = Err(ErrorCode::NotEnoughReplicas);
    assert_eq!(["a", "b", "c"].map(|value| append(&replica, value)), [Ok(0), Ok(1), full]);
    assert_eq!(append_twice(&replica, tombstone(&[])), [Ok(2), Ok(3)]);
    let mut first = tombstone(&[]).producer(ProducerFields { id: 7, epoch: 0, base_sequence: 0 });
    first.push(0, None, Some(b"value"), &[]);
    assert_eq!(append_twice(&replica, first), [full; 2]);
    let second = ProducerFields { id: 7, epoch: 0, base_sequence: 2 };
    assert_eq!(append_twice(&replica, tombstone(&[]).producer(second)), [full; 2]);
    replica.schedule().note_pending(1, 4);
    assert_eq!(["c", "d"].map(|value| append(&replica, value)), [Ok(4), full]);
}

#[test]
fn a_target_recognises_a_delivery_that_it_would_no_longer_accept() {
    let delivery = |base_sequence| {
        tombstone(&[]).producer(ProducerFields { id: LONG_LIVED_PRODUCER, epoch: 0, base_sequence })
    };
    let full_queue = vec![set("drave.queue.groups", "workers"), set("drave.queue.max.records", "1")];
    for (settings, refusal) in [
        (vec![set("max.message.bytes", "10")], ErrorCode::MessageTooLarge),
        (full_queue, ErrorCode::NotEnoughReplicas),
    ] {
        let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(4)));
        assert_eq!(append_twice(&configure(&mut life, 1, vec![]), delivery(0)), [Ok(0); 2]);
        let replica = configure(&mut life, 2, settings);
        assert_eq!(append_twice(&replica, delivery(0)), [Ok(0); 2], "{refusal:?}");
        assert_eq!(append_twice(&replica, delivery(1)), [Err(refusal); 2]);
    }
}
