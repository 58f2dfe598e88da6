//! The deduplication of FIFO queues.

use super::pair::{read_at, truth};
use super::*;
use crate::partition::features::{FifoIdBudget, load_fifo_ids};
use crate::partition::replica::{AppendOutcome, AppendRejected, UnsentAppends};
use transport::wire::deduplication::{DEDUPLICATION_ID, MESSAGE_ID};

const MINUTE: Duration = Duration::from_mins(1);
const BY_GROUP: (&str, &str) = ("drave.fifo.deduplication.scope", "messageGroup");

struct FifoQueue {
    life: BrokerProcess,
    budget: Arc<FifoIdBudget>,
    now: Now,
    images: u64,
    /// The number of messages that were sent, each of which has its number as its message id.
    sent: u128,
}

impl FifoQueue {
    /// Led by broker 1 alone.
    fn begin(max_broker_ids: usize, settings: &[(&str, &str)]) -> FifoQueue {
        let life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
        let budget = Arc::new(FifoIdBudget::new(max_broker_ids));
        let mut queue = FifoQueue { life, budget, now: NOW, images: 0, sent: 0 };
        queue.assign(0, &[1], settings);
        queue
    }

    /// The first broker of `isr` leads.
    fn assign(&mut self, epoch: i32, isr: &[i32], settings: &[(&str, &str)]) {
        self.images += 1;
        let mut image = (*truth(isr[0], epoch, isr).image(self.images as usize)).clone();
        let settings = [
            &[("drave.queue.groups", "workers"), ("drave.fifo.enable", "true"), ("min.insync.replicas", "1")],
            settings,
        ]
        .concat();
        image.apply_all(&Vec::from_iter(settings.iter().map(|(key, value)| set(key, value)))).unwrap();
        self.life.reconciler.reconcile(Arc::new(image), self.now);
    }

    fn replica(&self) -> Arc<Replica> {
        self.life.replica(TOPIC)
    }

    /// Each message is `GROUP:ID`.
    fn batch(&mut self, messages: &str) -> Bytes {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for (group, id) in messages.split(' ').map(|message| message.split_once(':').unwrap()) {
            let message_id = Uuid::from_u128(self.sent).to_string();
            self.sent += 1;
            let headers = [(DEDUPLICATION_ID, id), (MESSAGE_ID, &message_id)];
            let headers = headers.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            // The sender's clock does not matter.
            batch.push(0, Some(group.as_bytes()), Some(b"body"), &headers);
        }
        batch.finish().unwrap().to_bytes()
    }

    async fn append(&self, batch: &Bytes) -> Result<AppendOutcome, AppendRejected> {
        load_fifo_ids(&self.replica(), &self.budget, self.now).await?;
        self.replica().append_deduplicated(batch, self.now, &mut UnsentAppends::default())
    }

    /// Returns the offset and the message id that each message has in the log.
    async fn send(&mut self, messages: &str) -> Result<Vec<(Offset, u128)>, ErrorCode> {
        let batch = self.batch(messages);
        let stored = self.append(&batch).await.map_err(|rejected| rejected.code)?.deduplicated.unwrap();
        Ok(stored.iter().map(|message| (message.offset, message.id.as_u128())).collect())
    }

    fn wait(&mut self, duration: Duration) {
        self.now = self.now.plus(duration);
    }
}

#[tokio::test]
async fn a_duplicate_gets_the_identity_of_its_original_even_within_a_batch() {
    let mut queue = FifoQueue::begin(100, &[]);
    assert_eq!(queue.send("ann:a bob:b").await, Ok(vec![(0, 0), (1, 1)]));
    assert_eq!(queue.send("ann:c ann:b bob:c ann:d").await, Ok(vec![(2, 2), (1, 1), (2, 2), (3, 5)]));
    assert_eq!(queue.send("ann:d").await, Ok(vec![(3, 5)]));
    let counts = queue.replica().fifo().counts().unwrap();
    assert_eq!((queue.replica().published_offsets().log_end, counts.ids, counts.duplicates), (4, 4, 3));
}

#[tokio::test]
async fn an_id_counts_for_five_minutes_after_its_append_whoever_leads() {
    for changes_leader in [false, true] {
        let mut queue = FifoQueue::begin(100, &[]);
        queue.send("ann:a").await.unwrap();
        queue.wait(2 * MINUTE);
        queue.send("ann:b").await.unwrap();
        queue.wait(3 * MINUTE - Duration::from_millis(1));
        if changes_leader {
            queue.assign(1, &[2], &[]);
            assert_eq!(queue.replica().fifo().counts().unwrap().ids, 0);
            assert_eq!(queue.send("ann:a").await, Err(ErrorCode::NotLeaderOrFollower));
            queue.assign(2, &[1], &[]);
            assert_eq!(queue.replica().fifo().needed_from(queue.now.mono), 0);
        }
        assert_eq!(queue.send("ann:a ann:b").await, Ok(vec![(0, 0), (1, 1)]));
        queue.wait(Duration::from_millis(1));
        assert_eq!(queue.replica().fifo().needed_from(queue.now.mono), 1);
        let next = queue.sent;
        assert_eq!(queue.send("ann:a ann:b").await, Ok(vec![(2, next), (1, 1)]));
        queue.wait(5 * MINUTE);
        assert_eq!(queue.replica().fifo().needed_from(queue.now.mono), Offset::MAX);
    }
}

#[tokio::test]
async fn a_duplicate_is_confirmed_only_when_its_original_is_committed() {
    let mut queue = FifoQueue::begin(100, &[]);
    queue.assign(1, &[1, 2], &[]);
    let batch = queue.batch("ann:a");
    assert!(queue.append(&batch).await.unwrap().pending.is_some());
    let mut pending = queue.append(&batch).await.unwrap().pending.unwrap();
    assert_eq!((&mut pending).now_or_never(), None);
    let mut read = read_at(2, 1);
    read.wanted.current_epoch = LeaderEpoch(1);
    queue.replica().read_as_follower(read, NOW.mono).found.unwrap();
    assert_eq!(pending.now_or_never(), Some(Ok(())));
}

#[tokio::test]
async fn a_new_leader_knows_the_ids_that_were_not_committed_yet() {
    let mut queue = FifoQueue::begin(100, &[]);
    queue.assign(1, &[1, 2], &[]);
    let batch = queue.batch("ann:a");
    let pending = queue.append(&batch).await.unwrap().pending.unwrap();
    queue.assign(2, &[1, 2], &[]);
    assert_eq!(pending.now_or_never(), Some(Err(ErrorCode::NotLeaderOrFollower)));
    assert_eq!(queue.send("ann:a").await, Err(ErrorCode::OffsetNotAvailable));
    queue.assign(3, &[1], &[]);
    assert_eq!(queue.send("ann:a").await, Ok(vec![(0, 0)]));
}

#[tokio::test]
async fn the_scope_decides_whether_groups_share_their_ids() {
    let mut queue = FifoQueue::begin(100, &[BY_GROUP]);
    assert_eq!(queue.send("ann:a bob:a ann:a an:na").await, Ok(vec![(0, 0), (1, 1), (0, 0), (2, 3)]));
    queue.assign(0, &[1], &[]);
    assert_eq!(queue.send("eve:na").await, Ok(vec![(2, 3)]));
}

#[tokio::test]
async fn a_full_queue_of_ids_throttles_new_messages_and_forgets_nothing() {
    let limits = [(100, "10", "drave.fifo.max.ids"), (10, "100", "drave.fifo.broker.max.ids")];
    for (max_broker_ids, max_ids, limit) in limits {
        let mut queue = FifoQueue::begin(max_broker_ids, &[("drave.fifo.max.ids", max_ids)]);
        queue.send("k:0 k:1 k:2 k:3 k:4 k:5 k:6 k:7 k:8").await.unwrap();
        assert_eq!(queue.send("k:9 k:10").await, Err(ErrorCode::ThrottlingQuotaExceeded));
        assert_eq!(queue.replica().fifo().counts().unwrap().throttled, Some((NOW.mono, limit)));
        assert_eq!(queue.send("k:9 k:0").await, Ok(vec![(9, 11), (0, 0)]));
        assert_eq!(queue.send("k:0").await, Ok(vec![(0, 0)]));
        queue.wait(5 * MINUTE);
        assert_eq!(queue.send("k:10").await, Ok(vec![(10, 14)]));
    }
}

#[tokio::test]
async fn the_ids_of_refused_messages_and_of_kafka_producers_do_not_count() {
    let mut queue = FifoQueue::begin(100, &[("max.message.bytes", "10")]);
    assert_eq!(queue.send("ann:a").await, Err(ErrorCode::MessageTooLarge));
    queue.assign(0, &[1], &[]);
    let records = queue.batch("ann:b ann:b");
    queue.replica().append(LeaderAppend { records, acks: Acks::All }, NOW).unwrap();
    assert_eq!(queue.send("ann:a").await, Ok(vec![(2, 3)]));
    queue.assign(1, &[1], &[]);
    assert_eq!(queue.send("ann:b").await, Ok(vec![(3, 4)]));
}

#[tokio::test]
async fn batches_in_another_form_are_refused() {
    let mut queue = FifoQueue::begin(100, &[]);
    let valid = queue.batch("ann:a");
    let mut damaged = valid.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    for (batch, code) in [
        (record("without headers"), ErrorCode::InvalidRecord),
        (queue.batch(&["ann:a"; 11].join(" ")), ErrorCode::InvalidRecord),
        (valid.repeat(2).into(), ErrorCode::InvalidRecord),
        (damaged.into(), ErrorCode::CorruptMessage),
        (Bytes::new(), ErrorCode::CorruptMessage),
    ] {
        assert_eq!(queue.append(&batch).await.err().map(|rejected| rejected.code), Some(code));
    }
    assert_eq!(queue.replica().published_offsets().log_end, 0);
}
