//! No batch overtakes one that its producer will retry.

use super::*;
use crate::partition::replica::{ProduceRequestId, ProducerAppend};
use std::cell::Cell;

const RETRY: Result<Offset, ErrorCode> = Err(ErrorCode::NotEnoughReplicas);
const OUT_OF_ORDER: Result<Offset, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

fn numbered(id: i64, base_sequence: i32) -> Bytes {
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch: 0, base_sequence });
    batch.push(NOW.wall.unix_ms(), None, Some(b"value"), &[]);
    batch.finish().unwrap().to_bytes()
}

struct Leader {
    life: BrokerProcess,
    in_groups: bool,
    now: Now,
    requests: Cell<i32>,
}

impl Leader {
    /// One that receives each batch alone, and one that receives it in a group.
    fn both(epoch: i32) -> [Leader; 2] {
        [false, true].map(|in_groups| {
            let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
            life.reconciler.reconcile(image(1, &created(TOPIC, epoch)), NOW);
            Leader { life, in_groups, now: NOW, requests: Cell::default() }
        })
    }

    fn send(&self, sequence: i32) -> Result<Offset, ErrorCode> {
        self.send_on(1, sequence)
    }

    fn send_on(&self, connection: u64, sequence: i32) -> Result<Offset, ErrorCode> {
        self.requests.update(|count| count + 1);
        let request = ProduceRequestId { connection, correlation_id: self.requests.get() };
        let (replica, records) = (self.life.replica(TOPIC), numbered(7, sequence));
        // An invalid batch has no effect on the one behind it.
        let batches = self.in_groups.then(Bytes::new).into_iter().chain([records]).collect();
        let append = ProducerAppend { batches, acks: Acks::All, request, guard: None, recipients: None };
        let outcome = replica.append_batches(&append, self.now, &mut Default::default()).pop().unwrap();
        outcome.map(|done| done.base_offset).map_err(|rejected| rejected.code)
    }

    /// The broker refuses a batch just before it gets its role.
    fn note_refusal(&self, sequence: i32) {
        let (partition, code) = (self.life.replica(TOPIC).id(), ErrorCode::NotLeaderOrFollower);
        let refused = self.life.table.refused_batches();
        refused.note_refusal(Some(partition), &numbered(7, sequence), Default::default(), code, NOW.mono);
    }

    /// Has a queue with one record refuse a batch, and then makes room.
    fn refuse(&mut self, sequence: i32) {
        let queue = vec![set("drave.queue.groups", "workers"), set("drave.queue.max.records", "1")];
        self.life.reconciler.reconcile(image(2, &[created(TOPIC, 0), queue].concat()), NOW);
        append(&self.life.replica(TOPIC), "job").unwrap();
        assert_eq!(self.send(sequence), RETRY);
        self.life.reconciler.reconcile(image(3, &created(TOPIC, 0)), NOW);
    }
}

#[test]
fn later_batches_wait_for_one_that_a_full_queue_has_refused() {
    for (first, second) in [(0, 1), (40, 41), (i32::MAX, 0)] {
        for mut leader in Leader::both(0) {
            leader.refuse(first);
            assert_eq!([second, first, second].map(|it| leader.send(it)), [RETRY, Ok(1), Ok(2)]);
        }
    }
}

#[test]
fn a_known_producer_is_not_blamed_for_the_gap_of_a_refusal() {
    for [stored, refused, next] in [[0, 1, 2], [i32::MAX - 1, i32::MAX, 0]] {
        for leader in Leader::both(0) {
            assert_eq!(leader.send(stored), Ok(0));
            leader.note_refusal(refused);
            assert_eq!([next, next + 1].map(|it| leader.send(it)), [RETRY, RETRY]);
            assert_eq!([stored, refused, next].map(|it| leader.send(it)), [Ok(0), Ok(1), Ok(2)]);
        }
    }
}

#[test]
fn a_gap_without_a_refusal_is_out_of_order() {
    for leader in Leader::both(1) {
        assert_eq!([0, 2, 3].map(|it| leader.send(it)), [Ok(0), OUT_OF_ORDER, OUT_OF_ORDER]);
        leader.note_refusal(1);
        assert_eq!([1, 3].map(|it| leader.send(it)), [Ok(1), OUT_OF_ORDER], "the refused batch has arrived");
    }
}

#[test]
fn a_known_producer_that_has_given_up_a_refused_batch_learns_of_the_gap_with_its_next_retry() {
    for leader in Leader::both(0) {
        assert_eq!(leader.send(0), Ok(0));
        leader.note_refusal(1);
        assert_eq!([2, 2].map(|it| leader.send(it)), [RETRY, OUT_OF_ORDER]);
    }
}

#[test]
fn a_batch_does_not_overtake_a_refused_one_of_its_own_group() {
    let [leader, _] = Leader::both(0);
    let mut corrupt = numbered(7, 0).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let group = [numbered(8, 0), corrupt.into(), numbered(7, 1)].map(Ok).into();
    let results = leader.life.replica(TOPIC).append_group(group, None, Acks::All, NOW).into_iter();
    let results = results.map(|result| result.map(|done| done.base_offset).map_err(|rejected| rejected.code));
    assert_eq!(Vec::from_iter(results), [Ok(0), Err(ErrorCode::CorruptMessage), RETRY]);
}

#[test]
fn a_producer_may_give_up_a_refused_batch() {
    for mut leader in Leader::both(0) {
        leader.refuse(0);
        assert_eq!([1, 2, 1, 2].map(|it| leader.send(it)), [RETRY, RETRY, Ok(1), Ok(2)]);
    }
}

#[test]
fn a_producer_may_retry_on_a_new_connection() {
    for mut leader in Leader::both(0) {
        leader.refuse(0);
        assert_eq!([2, 3].map(|connection| leader.send_on(connection, 1)), [RETRY, Ok(1)]);
    }
}

#[test]
fn late_batches_of_an_older_connection_are_not_retries() {
    for mut leader in Leader::both(0) {
        leader.refuse(0);
        assert_eq!([leader.send(1), leader.send_on(0, 1), leader.send_on(0, 3), leader.send(2)], [RETRY; 4]);
        assert_eq!(leader.send(0), Ok(1));
    }
}

/// The broker repeats an append after it has loaded schemas.
#[test]
fn the_second_attempt_of_one_request_is_not_a_retry() {
    for mut leader in Leader::both(0) {
        leader.refuse(0);
        for _ in 0..2 {
            leader.requests.set(1);
            assert_eq!(leader.send(1), RETRY);
        }
    }
}

#[test]
fn a_new_leader_has_an_unknown_producer_retry_in_order() {
    for first in [0, 1] {
        for leader in Leader::both(1) {
            assert_eq!([1, 2, first, first + 1].map(|it| leader.send(it)), [RETRY, RETRY, Ok(0), Ok(1)]);
        }
    }
    for mut leader in Leader::both(1) {
        leader.now.mono = NOW.mono.plus(Duration::from_secs(301));
        assert_eq!(leader.send(40), Ok(0), "the producer's state may have expired");
    }
}

/// It has no other batch in flight, and cannot begin a new epoch while its first attempt may be stored.
#[test]
fn a_new_leader_admits_an_expired_producer_of_the_sqs_listener() {
    let [leader, _] = Leader::both(1);
    let append = ProducerAppend::one(numbered(1 << 60, 40), Acks::All);
    let results = leader.life.replica(TOPIC).append_batches(&append, NOW, &mut Default::default());
    assert!(results[0].is_ok());
}

#[test]
fn a_refusal_without_a_replica_counts_even_after_the_table_was_full() {
    for (leader, others) in Leader::both(0).into_iter().zip([0, 50_000]) {
        for id in 7..=7 + others {
            let refused = leader.life.table.refused_batches();
            refused.note_refusal(
                None,
                &numbered(id, 0),
                Default::default(),
                ErrorCode::UnknownTopicOrPartition,
                NOW.mono,
            );
        }
        assert_eq!([1, 0, 1].map(|it| leader.send(it)), [RETRY, Ok(0), Ok(1)]);
    }
}

/// The leader of a new topic, which a cluster of three brokers has created after deleting the topic `deleted`.
fn created_after(deleted: &str) -> Leader {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
    for (index, changes) in (1..).zip([placed(Uuid::from_u128(999), deleted, 1, 0), created(TOPIC, 0)]) {
        let mut image = MetadataImage::clone(&image(index, &changes));
        image.brokers = pair::truth(ME, 0, &[ME]).image(0).brokers.clone();
        life.reconciler.reconcile(Arc::new(image), NOW);
    }
    Leader { life, in_groups: false, now: NOW, requests: Cell::default() }
}

#[test]
fn the_leader_of_a_deleted_topic_of_the_same_name_may_have_refused_a_batch() {
    let leader = created_after("orders");
    assert_eq!([41, 40, 41].map(|it| leader.send(it)), [RETRY, Ok(0), Ok(1)]);
    assert_eq!(created_after("orders").send(0), Ok(0));
    assert_eq!(created_after("other").send(41), Ok(0));
    let later = Leader { now: NOW.plus(Duration::from_secs(600)), ..created_after("orders") };
    assert_eq!(later.send(41), Ok(0));
}
