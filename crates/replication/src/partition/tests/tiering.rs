//! Tiered partitions on brokers that share a bucket.

mod backup;
mod compaction;
mod lease;
mod missing_aborts;
mod pins;
mod reattach;

use super::fetch::{Follower, act, ask, values};
use super::trio::DecidedPartition;
use super::*;
use crate::partition::deletion::DeletionReason;
use crate::partition::replica::{BatchSelection, ReadRecords, TransactionMarker};
use crate::partition::tiering::{FollowerDisks, TieringTask};
use common::seam::bucket::Bucket;
use common::testing::{BucketFault, MemoryBucket};
use common::types::ProducerIdAndEpoch;
use futures_util::future::BoxFuture;
use tiered::{PartitionHead, RemoteStore, TierError};
use tokio::time::{Instant, sleep};

const HOUR: Duration = Duration::from_secs(3600);
/// Two short records fill a segment.
const SETTINGS: &str = "remote.storage.enable=true local.retention.bytes=0 internal.segment.bytes=160 \
                        min.insync.replicas=1 retention.ms=-1";

struct Node {
    id: i32,
    life: BrokerProcess,
    replica: Arc<Replica>,
    task: TieringTask,
    follower: Arc<KnownFollower>,
}

#[derive(Default)]
struct KnownFollower(std::sync::OnceLock<Arc<Replica>>);

impl FollowerDisks for KnownFollower {
    fn first_offset(&self, _: common::types::TopicPartition) -> BoxFuture<'_, Offset> {
        let read = self.0.get().map(|replica| replica.read_for_repair(-1..Offset::MAX).unwrap());
        Box::pin(std::future::ready(read.map_or(Offset::MAX, |range| range.end)))
    }
}

/// The leader is the only in-sync replica.
fn led_by(leader: i32, epoch: i32, settings: &str) -> Arc<MetadataImage> {
    let decided = DecidedPartition {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        isr: vec![BrokerId(leader)],
        elr: vec![],
        // Fenced followers do not join the ISR.
        brokers: (1..=3).map(|id| (BrokerId(id), (BrokerEpoch(id.into()), id != leader))).collect(),
        caches_writes: false,
    };
    let mut image = MetadataImage::clone(&decided.image(epoch as usize));
    for (key, value) in SETTINGS.split(' ').chain(settings.split(' ')).filter_map(|pair| pair.split_once('='))
    {
        let resource = image::ConfigResource::topic("orders");
        image
            .apply_all(&[Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })])
            .unwrap();
    }
    Arc::new(image)
}

async fn store(bucket: &MemoryBucket, id: Uuid) -> Arc<RemoteStore> {
    let store =
        RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage).of_cluster(id);
    store.allow_writes(Duration::MAX);
    store.set_shared(true);
    store
}

impl Node {
    /// Broker 1 leads in epoch 0.
    async fn start(id: i32, bucket: &MemoryBucket) -> Node {
        Node::of(id, store(bucket, Uuid::max()).await, led_by(1, 0, ""))
    }

    fn of(id: i32, store: Arc<RemoteStore>, image: Arc<MetadataImage>) -> Node {
        let mut life = BrokerProcess::of(id, &Arc::new(FaultDisk::new(1)), &["/data"], || {});
        life.reconciler.reconcile(image, NOW);
        let replica = life.replica(TOPIC);
        let follower = Arc::new(KnownFollower::default());
        let task =
            TieringTask::new(replica.clone(), &store, life.table.clone(), follower.clone(), Clock::start());
        tokio::spawn(async move { store.run_downloads().await });
        Node { id, life, replica, task, follower }
    }

    fn learn(&mut self, leader: i32, epoch: i32, settings: &str) {
        self.life.reconciler.reconcile(led_by(leader, epoch, settings), NOW);
    }

    /// One record for each letter.
    fn produce(&self, letters: &str) {
        letters.chars().for_each(|letter| _ = append(&self.replica, &letter.to_string()).unwrap());
    }

    fn retain(&self) {
        self.replica.sync().unwrap();
        self.replica.expire_tiered(common::seam::DeletionHold::none(NOW.wall));
        self.replica.retain(NOW).unwrap();
    }

    /// Seals, uploads and removes as much as possible. Returns the local log start offset.
    async fn tier(&mut self) -> Result<Offset, TierError> {
        self.retain();
        let outcome = self.task.step().await;
        self.retain();
        outcome.map(|()| self.replica.local_log_start())
    }

    async fn catch_up(&mut self, leader: &Node) {
        for _ in 0..10 {
            let (id, broker_epoch) = registered((self.id, self.id.into()));
            let follower = Follower { id, broker_epoch, table: &self.life.table, replica: &self.replica };
            let epoch = leader.replica.published_offsets().leader_epoch;
            let (answer, _) = ask(follower, &leader.replica, epoch, NOW.mono).unwrap();
            if matches!(answer.sent, Err((ErrorCode::OffsetMovedToTieredStorage, _))) {
                self.replica.tiering().skip_remote_records(answer.asked, leader.replica.local_log_start());
                self.task.step().await.unwrap();
            }
            act(&self.life.table, &self.replica, answer, NOW).transpose().unwrap();
        }
    }

    async fn downloaded<T>(&self, read: impl Fn(&Replica) -> Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        let mut downloads = self.replica.downloads().unwrap();
        for _ in 0..100 {
            match read(&self.replica) {
                Err(ErrorCode::OffsetMovedToTieredStorage) => downloads.progress().await,
                done => return done,
            }
        }
        Err(ErrorCode::RequestTimedOut)
    }

    async fn read(&self, offset: Offset) -> Result<ReadRecords, ErrorCode> {
        let wanted = ReadPosition { offset, current_epoch: LeaderEpoch::NONE, last_epoch: LeaderEpoch::NONE };
        let isolation = Isolation::ReadCommitted;
        let read =
            ConsumerRead { wanted, max_bytes: 1 << 20, at_least_one: true, isolation, may_follow: true };
        let is_ready = |found: &ReadRecords| found.awaited.is_none();
        self.downloaded(|replica| {
            Some(replica.read(read)?).filter(is_ready).ok_or(ErrorCode::OffsetMovedToTieredStorage)
        })
        .await
    }

    async fn consume(&self) -> Result<String, ErrorCode> {
        let (mut offset, mut text) = (self.replica.earliest().offset, String::new());
        while let Some(slice) = self.read(offset).await?.slices.pop() {
            for (at, value) in values(&slice.read().unwrap().into()) {
                (offset, text) = (at + 1, text + &value);
            }
        }
        Ok(text)
    }

    fn begin_transaction(&self) -> TransactionMarker {
        let producer = ProducerIdAndEpoch { id: 7, epoch: 0 };
        let fields = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
        batch.push(NOW.wall.unix_ms(), None, Some(b"t"), &[]);
        let append = LeaderAppend { records: batch.finish().unwrap().to_bytes(), acks: Acks::All };
        let guard = self.replica.begin_verification(producer, 0).unwrap();
        assert!(self.replica.append_verified(&append, guard, NOW, &mut Default::default()).is_ok());
        TransactionMarker {
            producer,
            committed: false,
            coordinator_epoch: LeaderEpoch(0),
            bumps_epoch: false,
            tag: None,
        }
    }
}

async fn pair() -> (MemoryBucket, Node, Node) {
    let bucket = MemoryBucket::default();
    (bucket.clone(), Node::start(1, &bucket).await, Node::start(2, &bucket).await)
}

fn head(bucket: &MemoryBucket) -> PartitionHead {
    PartitionHead::decode(&bucket.objects().pop_last().unwrap().1).unwrap()
}

fn segments(bucket: &MemoryBucket) -> Vec<String> {
    bucket.objects().into_keys().filter(|name| !name.ends_with("head")).collect()
}

#[tokio::test(start_paused = true)]
async fn records_are_read_and_found_across_both_tiers() {
    let (bucket, mut leader, _) = pair().await;
    leader.produce("abcde");
    assert_eq!(leader.tier().await, Ok(5));
    leader.produce("f");
    let begun = Instant::now();
    leader.read(1).await.unwrap();
    assert_eq!(begun.elapsed(), 2 * MemoryBucket::LATENCY, "the footer and the block");
    assert_eq!(leader.consume().await.unwrap(), "abcdef");
    let replica = leader.replica.clone();
    let offsets = [
        replica.earliest(),
        replica.earliest_local(),
        replica.latest_tiered(),
        replica.earliest_pending_upload(),
    ];
    assert_eq!(offsets.map(|found| found.offset), [0, 5, 4, 5]);

    let requests = bucket.requests();
    leader.task.step().await.unwrap();
    assert_eq!(bucket.requests(), requests, "an idle partition sends none");

    replica.delete_records(3).unwrap();
    let found = leader.downloaded(|replica| replica.at_time(0, Isolation::ReadUncommitted)).await;
    assert_eq!(found.unwrap().unwrap().offset, 3);
    assert_eq!(leader.read(2).await.err(), Some(ErrorCode::OffsetOutOfRange));
}

#[tokio::test(start_paused = true)]
async fn a_large_segment_is_uploaded_in_parts_and_read_ahead() {
    let (_, mut leader, _) = pair().await;
    leader.learn(1, 0, "internal.segment.bytes=99000000");
    let values: Vec<String> = (0..40).map(|nth| format!("{nth:03}").repeat(300_000)).collect();
    values.iter().for_each(|value| _ = append(&leader.replica, value).unwrap());
    assert_eq!(leader.tier().await, Ok(40));
    let begun = Instant::now();
    assert!(leader.consume().await.unwrap() == values.concat());
    assert!(begun.elapsed() <= 6 * MemoryBucket::LATENCY, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_delays_the_upload_so_that_its_abort_is_known() {
    let (bucket, mut leader, _) = pair().await;
    let abort = leader.begin_transaction();
    leader.produce("abcd");
    assert_eq!((leader.tier().await, head(&bucket).end()), (Ok(0), 0));
    leader.replica.append_marker(abort, None, NOW).unwrap();
    assert_eq!(leader.tier().await, Ok(6));
    assert_eq!(leader.read(0).await.unwrap().aborted, Some(vec![(7, 0)]));
    let isolation = Isolation::ReadCommitted;
    let wanted = BatchSelection { epoch: LeaderEpoch(0), first: 0, last: 9, max_bytes: 999, isolation };
    let shared = leader.downloaded(|replica| replica.read_batches(&wanted)).await.unwrap();
    assert_eq!(shared.batches.iter().map(|batch| batch.is_aborted).collect::<Vec<_>>(), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn records_stay_on_disk_until_the_store_really_has_them() {
    use BucketFault::*;
    for fault in
        [Rejected, Stalled, LostResponse, LateWrite, DroppedWrite, FlippedBit, Truncated, Hidden, Stale]
    {
        let (bucket, mut leader, _) = pair().await;
        leader.tier().await.unwrap();
        leader.produce("abc");
        bucket.set_faults(&[fault], 1);
        assert!(leader.tier().await.is_err() && leader.replica.local_log_start() == 0, "{fault:?}");
        bucket.heal();
        assert_eq!(leader.tier().await, Ok(3), "{fault:?}");
        sleep(HOUR).await;
        leader.tier().await.unwrap();
        assert_eq!(segments(&bucket).len(), 2, "{fault:?}");
        bucket.deliver_late_writes();
        assert_eq!(leader.consume().await.unwrap(), "abc", "{fault:?}");
        assert!(bucket.replaced().iter().all(|name| name.ends_with("head")), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_changes_and_deletes_nothing() {
    let (bucket, mut old, mut new) = pair().await;
    old.produce("ab");
    new.catch_up(&old).await;
    let (log, local) = (old.replica.tiering().remote_log().unwrap().clone(), old.replica.reader().view());
    old.tier().await.unwrap();
    let mut sweeper = tiered::HeadWriter::claim(&log, log.load_head().await.unwrap(), LeaderEpoch(0), &local)
        .await
        .unwrap();
    new.learn(2, 1, "");
    new.produce("cd");
    assert_eq!(new.tier().await, Ok(4));
    let (before, mut unused) = (head(&bucket), Default::default());
    old.produce("xy");
    assert!(old.tier().await.is_err());
    assert_eq!(old.tier().await, Err(TierError::Fenced(LeaderEpoch(1))));
    for _ in 0..2 {
        sweeper.sweep(&mut unused).await.unwrap();
        sleep(HOUR).await;
    }
    assert_eq!((head(&bucket), new.consume().await.unwrap()), (before, "abcd".into()));
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_keeps_the_followers_copy_and_is_no_reason_to_skip() {
    let (bucket, mut leader, mut follower) = pair().await;
    leader.produce("abcd");
    follower.catch_up(&leader).await;
    leader.tier().await.unwrap();
    bucket.delete(&segments(&bucket)[1]).await.unwrap();
    assert!(follower.tier().await.is_err());
    assert_eq!((follower.replica.local_log_start(), follower.consume().await.unwrap()), (2, "abcd".into()));
    assert_eq!(leader.consume().await, Err(ErrorCode::KafkaStorageError));
    assert!(matches!(leader.replica.tiering().remote_log().unwrap().read_failure(), Some((_, 4))));
}

#[tokio::test(start_paused = true)]
async fn an_emptied_bucket_stops_uploads_until_the_records_are_given_up() {
    let (bucket, mut leader, _) = pair().await;
    leader.produce("ab");
    leader.tier().await.unwrap();
    for name in bucket.objects().keys() {
        bucket.delete(name).await.unwrap();
    }
    leader.learn(1, 1, "");
    leader.produce("cd");
    assert_eq!((leader.tier().await, bucket.objects().len()), (Err(TierError::Gap(0..2)), 0));
    assert!(leader.consume().await.is_err_and(|code| code != ErrorCode::OffsetOutOfRange));
    leader.replica.delete_records(2).unwrap();
    assert_eq!((leader.tier().await, leader.consume().await.unwrap()), (Ok(4), "cd".into()));
}

#[tokio::test(start_paused = true)]
async fn retention_raises_the_log_start_an_hour_before_it_deletes_objects() {
    let (bucket, mut leader, mut follower) = pair().await;
    leader.produce("abcdef");
    follower.catch_up(&leader).await;
    leader.tier().await.unwrap();
    leader.learn(1, 0, "retention.bytes=200");
    leader.tier().await.unwrap();
    assert_eq!((head(&bucket).log_start, segments(&bucket).len()), (2, 3));
    assert_eq!(leader.replica.start_reason(2), Some(DeletionReason::TieredRetentionSize));
    sleep(HOUR).await;
    leader.tier().await.unwrap();
    assert_eq!(segments(&bucket).len(), 2);

    follower.learn(2, 1, "");
    follower.tier().await.unwrap();
    assert_eq!(follower.consume().await.unwrap(), "cdef", "the head tells a new leader of the deletion");
    assert_eq!(follower.replica.start_reason(2), Some(DeletionReason::RemoteStart));
}

#[tokio::test(start_paused = true)]
async fn total_retention_frees_the_disk_during_an_outage() {
    let (bucket, mut leader, _) = pair().await;
    bucket.set_faults(&[BucketFault::Rejected], 1);
    leader.learn(1, 0, "retention.bytes=100");
    leader.produce("abcdef");
    assert!(leader.tier().await.is_err());
    assert_eq!((leader.replica.segment_count(), leader.consume().await.unwrap()), (2, "ef".into()));
    bucket.heal();
    assert_eq!((leader.tier().await, segments(&bucket).len()), (Ok(6), 1));
}

#[tokio::test(start_paused = true)]
async fn a_new_follower_copies_only_the_local_part_and_knows_the_producers() {
    let (_, mut leader, mut follower) = pair().await;
    leader.replica.append_marker(leader.begin_transaction(), None, NOW).unwrap();
    leader.produce("ab");
    leader.tier().await.unwrap();
    leader.produce("c");
    follower.catch_up(&leader).await;
    assert_eq!((follower.replica.local_log_start(), follower.replica.size()), (4, leader.replica.size()));
    assert_eq!(follower.replica.producers(), leader.replica.producers());
    follower.learn(2, 1, "");
    assert_eq!(follower.tier().await, Ok(5));
    assert_eq!(follower.consume().await.unwrap(), leader.consume().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_new_follower_takes_five_batches_of_a_producer_from_the_store() {
    let (_, mut leader, mut follower) = pair().await;
    for base_sequence in 0..6 {
        let mut batch =
            BatchBuilder::new(Compression::NONE).producer(ProducerFields { id: 7, epoch: 0, base_sequence });
        batch.push(NOW.wall.unix_ms(), None, Some(b"i"), &[]);
        let append = LeaderAppend { records: batch.finish().unwrap().to_bytes(), acks: Acks::All };
        assert!(leader.replica.append_verified(&append, None, NOW, &mut Default::default()).is_ok());
    }
    leader.tier().await.unwrap();
    leader.produce("c");
    follower.catch_up(&leader).await;
    assert_eq!(
        (follower.replica.local_log_start(), follower.replica.producers()[0].1.batches().count()),
        (6, 5)
    );
}

#[tokio::test(start_paused = true)]
async fn an_unclean_election_detaches_the_lost_records_without_deleting_them() {
    let (bucket, mut old, mut new) = pair().await;
    old.produce("abc");
    new.catch_up(&old).await;
    old.produce("def");
    old.tier().await.unwrap();
    for node in [&mut old, &mut new] {
        node.learn(2, 1, "");
    }
    assert_eq!(new.tier().await, Ok(3));
    new.produce("xy");
    old.catch_up(&new).await;
    sleep(HOUR).await;
    for node in [&mut new, &mut old] {
        assert_eq!((node.tier().await, node.consume().await.unwrap()), (Ok(5), "abcxy".into()));
    }
    assert_eq!((head(&bucket).detached.len(), segments(&bucket).len()), (2, 4));
    assert_eq!(old.life.table.data_losses().all()[0].offsets, 3..6);
}

#[tokio::test(start_paused = true)]
async fn tiering_can_be_suspended_disabled_and_enabled_again() {
    let (bucket, mut leader, _) = pair().await;
    leader.produce("ab");
    leader.tier().await.unwrap();
    leader.produce("cd");
    leader.learn(1, 0, "remote.log.copy.disable=true");
    assert_eq!((leader.tier().await, leader.consume().await.unwrap()), (Ok(2), "abcd".into()));
    leader.learn(1, 0, "remote.storage.enable=false");
    assert_eq!((leader.tier().await, head(&bucket).segments.len()), (Ok(2), 0));
    leader.learn(1, 0, "");
    assert_eq!((leader.tier().await, leader.consume().await.unwrap()), (Ok(4), "cd".into()));
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_that_reuses_an_epoch_keeps_its_own_records() {
    let (bucket, mut original, _) = pair().await;
    original.produce("abcd");
    original.tier().await.unwrap();
    let mut restored = Node::start(1, &bucket).await;
    restored.produce("abx");
    assert_eq!(
        (restored.tier().await, restored.consume().await.unwrap()),
        (Err(TierError::Diverged(2)), "abx".into())
    );
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_lost_before_its_local_copy_is_uploaded_again() {
    let (bucket, mut leader, _) = pair().await;
    leader.learn(1, 0, "local.retention.bytes=-2");
    leader.produce("abcde");
    assert_eq!(leader.tier().await, Ok(0));
    bucket.delete(&segments(&bucket)[0]).await.unwrap();
    leader.learn(1, 0, "");
    assert_eq!((leader.tier().await, leader.consume().await.unwrap()), (Ok(5), "abcde".into()));
}

#[tokio::test(start_paused = true)]
async fn reads_from_a_frozen_store_keep_failing_until_it_responds() {
    let (bucket, mut leader, _) = pair().await;
    leader.produce("ab");
    leader.tier().await.unwrap();
    bucket.set_faults(&[BucketFault::Stalled], 1);
    assert_eq!(leader.consume().await, Err(ErrorCode::RequestTimedOut));
    sleep(HOUR).await;
    bucket.heal();
    assert_eq!(leader.consume().await, Err(ErrorCode::KafkaStorageError));
    sleep(2 * MemoryBucket::LATENCY).await;
    assert_eq!(leader.consume().await.unwrap(), "ab");
}
