//! Replication throttles on a follower.

use super::*;

/// The rate is 100 bytes per second, with a burst of one second.
#[tokio::test(start_paused = true)]
async fn a_throttled_follower_does_not_exceed_the_rate() {
    let mut image = (*truth(1, 0, &[1]).image(0)).clone();
    let keys = [("follower.replication.throttled.replicas", "*"), ("min.insync.replicas", "1")];
    image.apply_all(&keys.map(|(key, value)| set(key, value))).unwrap();
    let image = Arc::new(image);
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &[]));
    life.reconciler.reconcile(image.clone(), NOW);
    follower.reconciler.reconcile(image, NOW);
    let (leader, _inbox) = lead(&life);
    for _ in 0..20 {
        leader.replica.append_as_coordinator(batch("value"), None, LeaderEpoch(0), NOW).unwrap();
    }
    let size = leader.replica.size();
    follower.table.throttles().follower.set_rate(100, leader.clock.mono());
    let start = tokio::time::Instant::now();
    let _fetchers = follow(2, &mut follower, &leader);
    while follower.replica(TOPIC).published_offsets().log_end != 20 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    // The last fetch may exceed the rate: nothing waits for it.
    let minimum = Duration::from_millis((size - 100 - 100) * 1000 / 100);
    let elapsed = start.elapsed();
    assert!(elapsed >= minimum, "{size} bytes took {elapsed:?}");
    assert!(elapsed < minimum * 2, "{size} bytes took {elapsed:?}");
}

#[tokio::test]
async fn a_follower_that_waits_for_its_throttle_does_not_blame_its_leader() {
    let mut image = (*truth(1, 0, &[1]).image(0)).clone();
    image.apply_all(&[set("follower.replication.throttled.replicas", "*")]).unwrap();
    let image = Arc::new(image);
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &[]));
    life.reconciler.reconcile(image.clone(), NOW);
    follower.reconciler.reconcile(image, NOW);
    let (leader, _inbox) = lead(&life);
    leader.is_silent.store(true, Ordering::Relaxed);
    let _fetchers = follow(2, &mut follower, &leader);
    let is_failing = || !leader.contact.fetches.since(tokio::time::Instant::now()).is_empty();
    until(is_failing).await;
    let (throttle, now) = (&follower.table.throttles().follower, leader.clock.mono());
    throttle.set_rate(1, now);
    throttle.take(1 << 20, now);
    until(|| !is_failing()).await;
}

/// Each commit takes a millisecond, and each fetch brings one record.
#[tokio::test(start_paused = true)]
async fn a_copy_within_its_throttle_fetches_again_as_soon_as_it_is_durable() {
    let mut image = (*truth(1, 0, &[1]).image(0)).clone();
    let keys = [("follower.replication.throttled.replicas", "*"), ("min.insync.replicas", "1")];
    image.apply_all(&keys.map(|(key, value)| set(key, value))).unwrap();
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &[]));
    life.reconciler.reconcile(Arc::new(image.clone()), NOW);
    follower.reconciler.reconcile(Arc::new(image), NOW);
    let (leader, _inbox) = lead(&life);
    let append = LeaderAppend { records: record("value"), acks: Acks::Leader };
    (0..20).for_each(|_| _ = leader.replica.append(append.clone(), NOW).unwrap());
    follower.pace(CommitPace::Held);
    let _fetchers = follow(2, &mut follower, &leader);
    for _ in 0..25 {
        tokio::time::sleep(Duration::from_millis(1)).await;
        follower.commit();
    }
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 20);
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_saturated_disk_waits_for_its_turn_only_after_many_bytes() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = lead(&life);
    for value in ["small", "small", &"large".repeat(100_000), "small"] {
        leader.replica.append_as_coordinator(batch(value), None, LeaderEpoch(0), NOW).unwrap();
    }
    let disk = follower.replica(TOPIC).dir().space().write_back().clone();
    disk.ration();
    let _fetchers = follow(2, &mut follower, &leader);
    let end_after_a_second = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        follower.replica(TOPIC).published_offsets().log_end
    };
    assert_eq!(end_after_a_second().await, 3);
    assert_eq!(disk.report().waits, [1, 0, 0]);
    disk.admit(&mut storage::disk::WritePace::new(1 << 30), NOW.mono);
    assert_eq!(end_after_a_second().await, 4);
}

/// Leads several partitions with one record each, and returns one partition per response. Holds the session's fetch
/// offsets.
#[derive(Clone, Default)]
struct OnePartitionPerResponse(Arc<Mutex<BTreeMap<i32, Offset>>>);

impl LeaderConnections for OnePartitionPerResponse {
    type Connection = OnePartitionPerResponse;
    fn connect(&self, _to: BrokerId) -> Option<OnePartitionPerResponse> {
        Some(self.clone())
    }
}

impl LeaderConnection for OnePartitionPerResponse {
    async fn call(
        &mut self,
        _key: i16,
        _version: i16,
        mut body: Bytes,
        _timeout: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        let request = FetchRequest::decode(&mut body, VERSION).unwrap();
        let next = {
            let mut positions = self.0.lock();
            let requested = request.topics.iter().flat_map(|topic| &topic.partitions);
            positions.extend(requested.map(|partition| (partition.partition, partition.fetch_offset)));
            for forgotten in request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions) {
                positions.remove(forgotten);
            }
            positions.iter().find(|(_, offset)| **offset == 0).map(|(partition, _)| *partition)
        };
        if next.is_none() {
            tokio::time::sleep(Duration::from_millis(request.max_wait_ms as u64)).await;
        }
        let partitions = next.into_iter().map(reply_with_record).collect();
        let topics = vec![TopicReply { id: TOPIC, partitions, ..TopicReply::default() }];
        let reply = FetchReply { session_id: 9, topics, ..FetchReply::default() };
        let frame = reply.encode(0, VERSION).0.into_iter().flat_map(|chunk| match chunk {
            ResponseChunk::Bytes(bytes) => bytes.to_vec(),
            ResponseChunk::File(slice) => slice.read().unwrap(),
        });
        Some(frame.collect::<Bytes>().slice(HEADER..))
    }
}

fn reply_with_record(index: i32) -> PartitionReply {
    PartitionReply {
        index,
        high_watermark: 1,
        log_start_offset: 0,
        records: vec![ResponseChunk::Bytes(record("value"))],
        ..PartitionReply::default()
    }
}

/// When one partition exceeds the rate, all others wait too, even if they were requested before.
#[tokio::test(start_paused = true)]
async fn a_throttle_limits_all_partitions_together() {
    const PARTITIONS: i32 = 4;
    let mut image = (*truth(1, 0, &[1]).image(0)).clone();
    let first = image.topics.partition(TopicPartition { topic: TOPIC, partition: 0 }).unwrap().clone();
    let resource = ConfigResource::topic("orders");
    let value = "*".into();
    let key = "follower.replication.throttled.replicas".into();
    let mut changes = vec![Change::ConfigSet(ConfigSet { resource, key, value })];
    changes.extend((1..PARTITIONS).map(|index| {
        let partition = PartitionImage { index, ..PartitionImage::clone(&first) };
        Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })
    }));
    image.apply_all(&changes).unwrap();
    let mut follower = broker(2, &[]);
    follower.reconciler.reconcile(Arc::new(image), NOW);
    let rate = 10;
    let size = record("value").len();
    let clock = Clock::start();
    follower.table.throttles().follower.set_rate(rate, clock.mono());
    let start = tokio::time::Instant::now();
    let _fetchers = follow_by(OnePartitionPerResponse::default(), Arc::default(), clock, 2, &mut follower);
    let has_record = |partition| {
        let replica = follower.table.get(TopicPartition { topic: TOPIC, partition });
        replica.unwrap().published_offsets().log_end == 1
    };
    while !(0..PARTITIONS).all(has_record) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let minimum = Duration::from_secs((PARTITIONS as u64 - 1) * size as u64 / rate as u64 - 1);
    let elapsed = start.elapsed();
    assert!(elapsed >= minimum, "{size} bytes of each took {elapsed:?}");
}
