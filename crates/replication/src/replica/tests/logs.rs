//! A follower's log: appends, syncs and truncations.

use super::*;

#[tokio::test]
async fn records_are_acknowledged_after_all_isr_members_fetch_them() {
    let truths = [truth(1, 0, &[1, 2, 3])];
    let mut brokers = [1, 2, 3].map(|id| broker(id, &truths));
    let (leader, _inbox) = lead(&brokers[0]);
    let _fetchers = [(2, follow(2, &mut brokers[1], &leader)), (3, follow(3, &mut brokers[2], &leader))];
    for offset in 0..20 {
        let records = LeaderAppend { records: record("value"), acks: Acks::All };
        let appended = leader.replica.append(records, NOW).unwrap();
        assert_eq!(appended.base_offset, offset);
        appended.pending.unwrap().await.unwrap();
    }
    assert!(brokers[1..].iter().all(|life| life.replica(TOPIC).published_offsets().log_end == 20));
}

#[tokio::test]
async fn a_damaged_epoch_in_the_last_batch_does_not_stop_a_follower() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2].map(|id| broker(id, &truths));
    let (leader, _inbox) = lead(&brokers[0]);
    let follower = brokers[1].replica(TOPIC);
    for (offset, epoch) in [(0, 0), (1, 1 << 20)] {
        append(&leader.replica, "a").unwrap();
        let mut stored = batch("a");
        stored.assign(offset, LeaderEpoch(epoch));
        let fetched_at = FetchedAt { epoch: LeaderEpoch(0), offset };
        let offsets = LeaderOffsets { high_watermark: 0, log_start: 0 };
        follower.append_fetched(fetched_at, &stored.to_bytes(), offsets, NOW).unwrap();
    }
    append(&leader.replica, "b").unwrap();
    let _fetchers = follow(2, &mut brokers[1], &leader);
    reaches(&brokers[1], 3).await;
    assert!(follower.needs_repair());
}

/// The follower has an unsynced record in the second directory. It must be durable before the next fetch acknowledges
/// it, but a sync of that directory hangs.
#[tokio::test]
async fn a_hanging_log_directory_delays_only_its_own_partitions() {
    let truth = truth(1, 0, &[1, 2]);
    let life = broker(1, std::slice::from_ref(&truth));
    let (leader, _inbox) = lead(&life);
    let disk = Arc::new(FaultDisk::new(2));
    let mut follower = BrokerProcess::of(2, &disk, &["/data", "/more"], || {});
    follower.reconciler.reconcile(with_second_partition(&truth), NOW);
    let second = follower.table.get(TopicPartition { topic: TOPIC, partition: 1 }).unwrap();
    // The first commit of a log creates a file under the replica's lock.
    for (offset, pace) in [(0, CommitPace::Inline), (1, CommitPace::Held)] {
        follower.pace(pace);
        let mut stored = batch("a");
        stored.assign(offset, LeaderEpoch(0));
        let fetched_at = FetchedAt { epoch: LeaderEpoch(0), offset };
        let offsets = LeaderOffsets { high_watermark: 0, log_start: 0 };
        second.append_fetched(fetched_at, &stored.to_bytes(), offsets, NOW).unwrap();
    }
    let _hang = disk.hang("/more");
    follower.pace(CommitPace::Threads);
    let _fetchers = follow(2, &mut follower, &leader);
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    reaches(&follower, 1).await;
}

/// Serves partition 0, and notes a fetch without it.
#[derive(Clone)]
struct FirstPartitionLeader(Leader, Arc<AtomicBool>);

impl LeaderConnections for FirstPartitionLeader {
    type Connection = FirstPartitionLeader;
    fn connect(&self, _to: BrokerId) -> Option<FirstPartitionLeader> {
        Some(self.clone())
    }
}

impl LeaderConnection for FirstPartitionLeader {
    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        on_progress: OnProgress<'_>,
    ) -> Option<Bytes> {
        tokio::task::yield_now().await;
        let request = FetchRequest::decode(&mut body.clone(), VERSION).unwrap();
        if request.topics[0].partitions[0].partition == 0 {
            return self.0.call(key, version, body, timeout, on_progress).await;
        }
        self.1.store(true, Ordering::Relaxed);
        None
    }
}

#[tokio::test]
async fn a_slow_truncation_does_not_stop_the_fetches_of_other_partitions() {
    let disk = Arc::new(FaultDisk::new(2));
    let mut follower = BrokerProcess::of(2, &disk, &["/data"], || {});
    follower.reconciler.reconcile(truth(2, 0, &[2, 3]).image(0), NOW);
    (0..2).for_each(|_| _ = append(&follower.replica(TOPIC), "from an earlier leader").unwrap());
    let life = broker(1, &[truth(1, 1, &[1, 3])]);
    let leader = FirstPartitionLeader(lead(&life).0, Arc::default());
    leader.0.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(1), NOW).unwrap();
    let mut image = (*truth(1, 1, &[1, 3]).image(1)).clone();
    let first = image.topics.by_id(TOPIC).unwrap().partition(0).unwrap();
    let partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    follower.reconciler.reconcile(Arc::new(image), NOW);
    let hang = disk.hang("/data/orders-0");
    let _fetchers = follow_by(leader.clone(), Arc::default(), leader.0.clock, 2, &mut follower);
    until(|| leader.1.load(Ordering::Relaxed)).await;
    drop(hang);
    reaches(&follower, 1).await;
}

/// Has no records, and notes the partitions of the last request with their offsets.
#[derive(Clone, Default)]
struct NotingLeader(Arc<Mutex<BTreeMap<i32, Offset>>>);

impl LeaderConnections for NotingLeader {
    type Connection = NotingLeader;
    fn connect(&self, _to: BrokerId) -> Option<NotingLeader> {
        Some(self.clone())
    }
}

impl LeaderConnection for NotingLeader {
    async fn call(
        &mut self,
        _: i16,
        _: i16,
        mut body: Bytes,
        _: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        let request = FetchRequest::decode(&mut body, VERSION).unwrap();
        *self.0.lock() =
            request.topics[0].partitions.iter().map(|it| (it.partition, it.fetch_offset)).collect();
        tokio::time::sleep(Duration::from_millis(1)).await;
        let frame = FetchReply::default().encode(0, VERSION);
        Some(transport::wire::RecordChunks(frame.0).read().unwrap().slice(HEADER..))
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_leaves_out_only_the_partition_that_is_not_durable() {
    let leader = NotingLeader::default();
    let mut image = (*truth(1, 0, &[1, 2]).image(0)).clone();
    let first = image.topics.by_id(TOPIC).unwrap().partition(0).unwrap();
    let partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    let mut follower = broker(2, &[]);
    follower.reconciler.reconcile(Arc::new(image), NOW);
    follower.pace(CommitPace::Held);
    let _fetchers = follow_by(leader.clone(), Arc::default(), Clock::start(), 2, &mut follower);
    let named_soon = async || {
        tokio::time::sleep(Duration::from_millis(100)).await;
        Vec::from_iter(leader.0.lock().clone())
    };
    assert_eq!(named_soon().await, [(0, 0), (1, 0)]);
    let fetched_at = FetchedAt { epoch: LeaderEpoch(0), offset: 0 };
    let offsets = LeaderOffsets { high_watermark: 0, log_start: 0 };
    follower.replica(TOPIC).append_fetched(fetched_at, &batch("a").to_bytes(), offsets, NOW).unwrap();
    assert_eq!(named_soon().await, [(1, 0)]);
    follower.commit();
    assert_eq!(named_soon().await, [(0, 1), (1, 0)]);
}

#[tokio::test]
async fn a_diverging_follower_truncates_its_log() {
    let mut follower = broker(2, &[truth(2, 0, &[2, 3])]);
    append(&follower.replica(TOPIC), "from an earlier leader").unwrap();
    let life = broker(1, &[truth(1, 1, &[1, 3])]);
    let (leader, _inbox) = lead(&life);
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(1), NOW).unwrap();
    leader.replica.append_as_coordinator(batch("b"), None, LeaderEpoch(1), NOW).unwrap();
    follower.reconciler.reconcile(truth(1, 1, &[1, 3]).image(1), NOW);
    let _fetchers = follow(2, &mut follower, &leader);
    reaches(&follower, 2).await;
    assert_eq!(follower.replica(TOPIC).position(LeaderEpoch(1)).unwrap().last_epoch, LeaderEpoch(1));
}

#[tokio::test]
async fn a_follower_below_the_log_start_continues_there() {
    let life = broker(1, &[truth(1, 0, &[1, 2, 3])]);
    let (leader, _inbox) = lead(&life);
    for _ in 0..5 {
        append(&leader.replica, "value").unwrap();
    }
    let truths = [truth(1, 0, &[1, 2, 3])];
    let mut others = [2, 3].map(|id| broker(id, &truths));
    let _first = follow(3, &mut others[1], &leader);
    let second = follow(2, &mut others[0], &leader);
    reaches(&others[0], 5).await;
    drop(second);
    reaches(&others[1], 5).await;
    until(|| leader.replica.published_offsets().high_watermark >= 5).await;
    leader.replica.delete_records(4).unwrap();
    let mut late = broker(2, &truths);
    let _late = follow(2, &mut late, &leader);
    reaches(&late, 5).await;
    assert_eq!(late.replica(TOPIC).published_offsets().log_start, 4);
}

/// The leader has deleted the records below its log start, so they were never compared: the follower may have had
/// others there.
#[tokio::test]
async fn a_truncated_record_is_not_a_duplicate_later() {
    for more in 0..3 {
        let mut old = broker(2, &[truth(2, 0, &[2, 3])]);
        let repeated = LeaderAppend { records: idempotent(), acks: Acks::Leader };
        let append_again =
            |life: &BrokerProcess| life.replica(TOPIC).append(repeated.clone(), NOW).unwrap().base_offset;
        assert_eq!(append_again(&old), 0);
        (0..more).for_each(|_| _ = append(&old.replica(TOPIC), "truncated").unwrap());
        let mut life = broker(1, &[]);
        let sole = sole_leader();
        life.reconciler.reconcile(sole.clone(), NOW);
        let (leader, _inbox) = lead(&life);
        (0..2).for_each(|_| {
            _ = leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(1), NOW).unwrap()
        });
        assert_eq!(leader.replica.delete_records(1), Ok(1));
        old.reconciler.reconcile(sole, NOW);
        let fetchers = follow(2, &mut old, &leader);
        until(|| {
            old.replica(TOPIC).position(LeaderEpoch(1)).map(|at| (at.offset, at.last_epoch))
                == Ok((2, LeaderEpoch(1)))
        })
        .await;
        drop(fetchers);
        old.reconciler.reconcile(truth(2, 2, &[1, 2]).image(2), NOW);
        assert_eq!(append_again(&old), 2, "{more} more records were truncated");
    }
}

/// Broker 1 leads in epoch 1 with `min.insync.replicas=1`.
fn sole_leader() -> Arc<MetadataImage> {
    let resource = ConfigResource::topic("orders");
    let key = "min.insync.replicas".into();
    let mut image = (*truth(1, 1, &[1]).image(1)).clone();
    image.apply_all(&[Change::ConfigSet(ConfigSet { resource, key, value: "1".into() })]).unwrap();
    Arc::new(image)
}

fn idempotent() -> Bytes {
    let producer = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(producer);
    batch.push(NOW.wall.unix_ms(), None, Some(b"once"), &[]);
    batch.finish().unwrap().to_bytes()
}
