//! Batches of several requests that are written together.

use super::pair::truth;
use super::*;
use crate::partition::replica::{AppendOutcome, AppendRejected};

/// A batch of producer 7 with one record.
fn numbered(base_sequence: i32) -> Bytes {
    let fields = ProducerFields { id: 7, epoch: 0, base_sequence };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(fields);
    batch.push(NOW.wall.unix_ms(), None, Some(b"value"), &[]);
    batch.finish().unwrap().to_bytes()
}

fn append_group(life: &BrokerProcess, sequences: &[i32]) -> Vec<Result<AppendOutcome, AppendRejected>> {
    let group = sequences.iter().map(|sequence| Ok(numbered(*sequence))).collect();
    life.replica(TOPIC).append_group(group, None, Acks::All, NOW)
}

#[test]
fn a_duplicate_within_a_group_waits_for_its_original() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
    life.reconciler.reconcile(truth(1, 0, &[1, 2]).image(0), NOW);
    let outcomes = append_group(&life, &[0, 1, 0]);
    let wanted = ReadPosition { offset: 1, ..first_read().wanted };
    let replicated = FollowerRead { wanted, ..first_read() };
    life.replica(TOPIC).read_as_follower(replicated, NOW.mono).found.unwrap();
    let found = outcomes.into_iter().map(|outcome| {
        let AppendOutcome { base_offset, pending, .. } = outcome.unwrap();
        (base_offset, pending.expect("broker 2 lacked it").now_or_never())
    });
    assert_eq!(found.collect::<Vec<_>>(), [(0, Some(Ok(()))), (1, None), (0, Some(Ok(())))]);
}

#[test]
fn every_request_of_a_failed_group_fails() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append_group(&life, &[0]).pop().unwrap().unwrap();
    disk.inject(fault(Op::Write, "/data", Errno::IO));
    let codes = append_group(&life, &[0, 1, 1, 9]).into_iter().map(|outcome| outcome.err().unwrap().code);
    assert_eq!(codes.collect::<Vec<_>>(), [ErrorCode::KafkaStorageError; 4]);
    assert_eq!(life.replica(TOPIC).published_offsets().log_end, 1);
}
