//! Fetchers and ISR changes on three brokers. A function call replaces the network.

mod stream;

use super::leader_connection::{LeaderConnection, LeaderConnections};
use super::*;
use crate::partition::changes::{ChangeNotifier, Interest};
use crate::partition::replica::{
    Acks, FetchedAt, FollowerRead, FollowerReadResult, LeaderAppend, LeaderOffsets, ReadPosition, Replica,
};
use crate::partition::state::{IsrChange, LagLimits};
use crate::partition::tests::trio::DecidedPartition;
use crate::partition::tests::{BrokerProcess, NOW, TOPIC, append, record, registered, set};
use bytes::Bytes;
use common::config::{BrokerConfig, ReplicationSettings};
use common::seam::Clock;
use common::testing::until;
use common::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, TopicPartition, Uuid,
};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::protocol::Decodable;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigSet, PartitionChanged};
use metadata::image::{ConfigResource, PartitionImage};
use parking_lot::Mutex;
use peer::OnProgress;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use transport::wire::fetch_response::{FetchReply, PartitionReply, TopicReply};
use transport::wire::replica_fetch::VERSION;
use transport::wire::response::ResponseChunk;

/// Bytes before the body of a response frame: length, correlation id, no tagged fields.
const HEADER: usize = 9;

/// A connection to broker 1.
#[derive(Clone)]
struct Leader {
    replica: Arc<Replica>,
    isr: IsrProposals,
    clock: Clock,
    contact: Arc<LeaderReachability>,
    /// Requests get no response.
    is_silent: Arc<AtomicBool>,
}

impl LeaderConnections for Leader {
    type Connection = Leader;
    fn connect(&self, _to: BrokerId) -> Option<Leader> {
        Some(self.clone())
    }
}

impl LeaderConnection for Leader {
    async fn call(
        &mut self,
        _key: i16,
        _version: i16,
        mut body: Bytes,
        _timeout: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        if self.is_silent.load(Ordering::Relaxed) {
            return None;
        }
        let request = FetchRequest::decode(&mut body, VERSION).unwrap();
        let mut part = self.answer(&request);
        let waits = part.records.is_empty() && part.error == 0 && part.diverging_epoch.is_none();
        if waits && request.max_wait_ms > 0 {
            let offsets = self.replica.published_offsets();
            let notifier = Arc::<ChangeNotifier>::default();
            let interest = Interest { appended: true, committed: false, other: false, once: false };
            let _subscription = self.replica.published().subscribe(&offsets, interest, &notifier, 0);
            let wait = Duration::from_millis(request.max_wait_ms as u64);
            let _ = tokio::time::timeout(wait, notifier.changed()).await;
            part = self.answer(&request);
        }
        let topics = vec![TopicReply { id: TOPIC, partitions: vec![part], ..TopicReply::default() }];
        let chunks = FetchReply { topics, ..FetchReply::default() }.encode(0, VERSION);
        let mut frame = vec![];
        for chunk in chunks.0 {
            match chunk {
                ResponseChunk::Bytes(bytes) => frame.extend_from_slice(&bytes),
                ResponseChunk::File(slice) => frame.extend(slice.read().unwrap()),
            }
        }
        Some(Bytes::from(frame).slice(HEADER..))
    }
}

impl Leader {
    fn answer(&self, request: &FetchRequest) -> PartitionReply {
        let partition = &request.topics[0].partitions[0];
        let read = FollowerRead {
            from: BrokerId(request.replica_state.replica_id.0),
            broker_epoch: BrokerEpoch(request.replica_state.replica_epoch),
            wanted: ReadPosition {
                offset: partition.fetch_offset,
                current_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_epoch: LeaderEpoch(partition.last_fetched_epoch),
            },
            log_start: partition.log_start_offset,
            max_bytes: partition.partition_max_bytes as usize,
            at_least_one: true,
            is_throttled: false,
        };
        let FollowerReadResult { found, isr_change } = self.replica.read_as_follower(read, self.clock.mono());
        if let Some(change) = isr_change {
            self.isr.propose(self.replica.clone(), change);
        }
        match found {
            Ok(found) => PartitionReply {
                high_watermark: found.high_watermark,
                log_start_offset: found.log_start,
                diverging_epoch: found.diverging_epoch.map(|(epoch, end)| (epoch.0, end)),
                records: found.slices.into_iter().map(ResponseChunk::File).collect(),
                ..PartitionReply::default()
            },
            Err(code) => PartitionReply {
                error: code.code(),
                log_start_offset: self.replica.published_offsets().log_start,
                ..PartitionReply::default()
            },
        }
    }
}

/// Accepts each change, and returns an image that the partitions have not applied.
struct UnappliedImage(Arc<Mutex<Vec<IsrChange>>>, u64);

impl AlterIsr for UnappliedImage {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<isr::IsrResponse, ErrorCode> {
        self.0.lock().extend(changes.iter().map(|(_, change)| change.clone()));
        Ok(accepted(&changes, self.1))
    }
}

fn accepted(changes: &[(TopicPartition, IsrChange)], image_index: u64) -> isr::IsrResponse {
    let answers = changes.iter().map(|(_, change)| Ok(change.partition_epoch.next())).collect();
    isr::IsrResponse { answers, image_index }
}

/// Accepts each change, but loses the first response.
struct LostResponse(Arc<Mutex<Vec<IsrChange>>>);

impl AlterIsr for LostResponse {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<isr::IsrResponse, ErrorCode> {
        let mut proposed = self.0.lock();
        proposed.extend(changes.iter().map(|(_, change)| change.clone()));
        if proposed.len() == 1 {
            return Err(ErrorCode::RequestTimedOut);
        }
        Ok(accepted(&changes, 0))
    }
}

fn truth(leader: i32, epoch: i32, isr: &[i32]) -> DecidedPartition {
    DecidedPartition {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: vec![],
        brokers: DecidedPartition::unfenced([1, 2, 3]),
        flush: false,
    }
}

/// A broker that has applied `truths` in this order.
fn broker(id: i32, truths: &[DecidedPartition]) -> BrokerProcess {
    let mut life = BrokerProcess::of(id, &Arc::new(FaultDisk::new(id as u64)), &["/data"], || {});
    for (index, truth) in truths.iter().enumerate() {
        life.reconciler.reconcile(truth.image(index), NOW);
    }
    life
}

/// Starts the fetchers of broker `id` for its current roles.
fn follow(id: i32, life: &mut BrokerProcess, leader: &Leader) -> Fetchers<Leader> {
    follow_by(leader.clone(), leader.contact.clone(), leader.clock, id, life)
}

fn follow_by<L: LeaderConnections>(
    leaders: L,
    contact: Arc<LeaderReachability>,
    clock: Clock,
    id: i32,
    life: &mut BrokerProcess,
) -> Fetchers<L> {
    let settings = ReplicationSettings {
        fetch_max_bytes: 100,
        fetch_backoff_max: Duration::from_millis(100),
        ..BrokerConfig::default().replication
    };
    let table = life.table.clone();
    let mut fetchers = Fetchers::new(FetcherContext {
        me: BrokerId(id),
        broker_epoch: BrokerEpoch(id.into()),
        leaders,
        contact,
        table,
        clock,
        settings,
    });
    while let Ok(change) = life.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    fetchers
}

fn lead(life: &BrokerProcess) -> (Leader, ProposalReceiver) {
    let (isr, inbox) = IsrProposals::channel();
    let (contact, is_silent) = Default::default();
    (Leader { replica: life.replica(TOPIC), isr, clock: Clock::start(), contact, is_silent }, inbox)
}

async fn reaches(life: &BrokerProcess, end: Offset) {
    until(|| life.replica(TOPIC).published_offsets().log_end == end).await;
}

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

#[tokio::test]
async fn a_silent_leader_is_unreachable_until_it_answers() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2].map(|id| broker(id, &truths));
    let (leader, _inbox) = lead(&brokers[0]);
    leader.is_silent.store(true, Ordering::Relaxed);
    let _fetchers = follow(2, &mut brokers[1], &leader);
    until(|| leader.contact.lost() == [BrokerId(1)]).await;
    leader.is_silent.store(false, Ordering::Relaxed);
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    reaches(&brokers[1], 1).await;
    assert!(leader.contact.lost().is_empty());
}

/// The follower has an unsynced record in the second directory. It must be durable before the next fetch acknowledges
/// it, but a sync of that directory hangs.
#[tokio::test]
async fn a_hanging_log_directory_delays_only_its_own_partitions() {
    let truth = DecidedPartition { flush: true, ..truth(1, 0, &[1, 2]) };
    let life = broker(1, std::slice::from_ref(&truth));
    let (leader, _inbox) = lead(&life);
    let disk = Arc::new(FaultDisk::new(2));
    let mut follower = BrokerProcess::of(2, &disk, &["/data", "/more"], || {});
    follower.reconciler.reconcile(with_second_partition(&truth), NOW);
    let second = follower.table.get(TopicPartition { topic: TOPIC, partition: 1 }).unwrap();
    let fetched_at = FetchedAt { epoch: LeaderEpoch(0), offset: 0 };
    let offsets = LeaderOffsets { high_watermark: 0, log_start: 0 };
    second.append_fetched(fetched_at, &batch("a").to_bytes(), offsets, NOW).unwrap();
    let _hang = disk.hang("/more");
    let _fetchers = follow(2, &mut follower, &leader);
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    reaches(&follower, 1).await;
}

#[tokio::test]
async fn replaced_disks_of_a_leader_leave_no_fetchers_behind() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = lead(&life);
    let mut fetchers = follow(2, &mut follower, &leader);
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for epoch in 1..4 {
        let mut image = (*truth(1, epoch, &[1, 2]).image(epoch as usize)).clone();
        let mut partition = PartitionImage::clone(image.topics.by_id(TOPIC).unwrap().partition(0).unwrap());
        partition.replicas[0].directory = Uuid::from_u128(10 + epoch as u128);
        image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
        follower.reconciler.reconcile(Arc::new(image), NOW);
        fetchers.role_changed(&follower.roles.try_recv().unwrap());
        assert_eq!(tasks(), before + 1);
        until(|| tasks() == before).await;
    }
}

/// Adds a second partition, in the second log directory of each broker.
fn with_second_partition(truth: &DecidedPartition) -> Arc<MetadataImage> {
    let mut image = (*truth.image(0)).clone();
    let first = image.topics.by_id(TOPIC).unwrap().partition(0).unwrap();
    let mut partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    partition.replicas.iter_mut().for_each(|replica| replica.directory = Uuid::from_u128(2));
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    Arc::new(image)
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

#[tokio::test]
async fn an_isr_expansion_survives_a_lost_response() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2, 3].map(|id| broker(id, &truths));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let table = brokers[0].table.clone();
    let lag = Duration::from_secs(30);
    let keeper = IsrManager::new(
        LostResponse(Arc::clone(&proposed)),
        inbox,
        table,
        leader.clock,
        LagLimits::both(lag),
    );
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = [follow(2, &mut brokers[1], &leader), follow(3, &mut brokers[2], &leader)];
    until(|| proposed.lock().len() >= 2).await;
    let proposed = proposed.lock().clone();
    assert_eq!(proposed[0].isr, [(1, 1), (2, 2), (3, 3)].map(registered));
    assert_eq!(proposed[0], proposed[1]);
    keeper.abort();
}

/// A suspended leader answers no fetches, so its followers only seem to lag.
#[tokio::test(start_paused = true)]
async fn a_suspended_leader_does_not_shrink_the_isr() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2].map(|id| broker(id, &truths));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let lag = Duration::from_secs(2);
    let keeper = IsrManager::new(
        LostResponse(Arc::clone(&proposed)),
        inbox,
        brokers[0].table.clone(),
        leader.clock,
        LagLimits::both(lag),
    );
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = follow(2, &mut brokers[1], &leader);
    for end in 1..10 {
        leader.replica.append_as_coordinator(batch("value"), None, LeaderEpoch(0), NOW).unwrap();
        tokio::time::advance(2 * lag).await;
        while brokers[1].replica(TOPIC).published_offsets().log_end != end {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    assert_eq!(*proposed.lock(), []);
    keeper.abort();
}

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

/// Adds latency to each request.
#[derive(Clone)]
struct SlowLeader(Leader, Duration);

impl LeaderConnections for SlowLeader {
    type Connection = SlowLeader;
    fn connect(&self, _to: BrokerId) -> Option<SlowLeader> {
        Some(self.clone())
    }
}

impl LeaderConnection for SlowLeader {
    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        report: OnProgress<'_>,
    ) -> Option<Bytes> {
        tokio::time::timeout(timeout, tokio::time::sleep(self.1)).await.ok()?;
        self.0.call(key, version, body, timeout, report).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_makes_progress_under_repeated_commands() {
    let leading = broker(1, &[truth(1, 0, &[1])]);
    let (leader, _inbox) = lead(&leading);
    leader.replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    let mut follower = broker(2, &[truth(1, 0, &[1])]);
    let change = follower.roles.try_recv().unwrap();
    let slow = SlowLeader(leader.clone(), Duration::from_millis(50));
    let mut fetchers = follow_by(slow, Arc::default(), leader.clock, 2, &mut follower);
    for _ in 0..20 {
        fetchers.role_changed(&change);
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_waits_longer_for_a_leader_whose_reads_take_seconds() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1])]));
    let (leader, _inbox) = lead(&life);
    for _ in 0..5 {
        leader.replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    }
    let slow = SlowLeader(leader.clone(), Duration::from_secs(5));
    let _fetchers = follow_by(slow, Arc::default(), leader.clock, 2, &mut follower);
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 5);
}

/// Its first response arrives for ever. It counts the requests, and keeps the last report.
#[derive(Clone, Default)]
struct EndlessResponse(Arc<Mutex<(usize, Vec<i32>)>>);

impl LeaderConnections for EndlessResponse {
    type Connection = EndlessResponse;
    fn connect(&self, _to: BrokerId) -> Option<EndlessResponse> {
        Some(self.clone())
    }

    fn progress_reporter(&self, _to: BrokerId) -> leader_connection::ProgressReporter {
        let seen = self.0.clone();
        Box::new(move |progress| seen.lock().1 = progress.partitions().map(|at| at.partition).collect())
    }
}

impl LeaderConnection for EndlessResponse {
    async fn call(&mut self, _: i16, _: i16, _: Bytes, _: Duration, report: OnProgress<'_>) -> Option<Bytes> {
        self.0.lock().0 += 1;
        loop {
            tokio::time::sleep(Duration::from_millis(200)).await;
            report();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_waits_for_a_long_response_and_is_reported_meanwhile() {
    let (mut follower, leader) = (broker(2, &[truth(1, 0, &[1, 2])]), EndlessResponse::default());
    let mut fetchers = follow_by(leader.clone(), Arc::default(), Clock::start(), 2, &mut follower);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut image = (*truth(1, 0, &[1, 2]).image(1)).clone();
    let first = image.topics.partition(TopicPartition { topic: TOPIC, partition: 0 }).unwrap();
    let partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    follower.reconciler.reconcile(Arc::new(image), NOW);
    fetchers.role_changed(&follower.roles.try_recv().unwrap());
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(*leader.0.lock(), (1, vec![0, 1]));
}

/// Connects to broker 1, and keeps a weak reference to the last connection.
#[derive(Clone)]
struct TrackedConnection(Leader, Arc<Mutex<Weak<Leader>>>);

impl LeaderConnections for TrackedConnection {
    type Connection = Arc<Leader>;
    fn connect(&self, to: BrokerId) -> Option<Arc<Leader>> {
        let connection = (to == BrokerId(1)).then(|| Arc::new(self.0.clone()))?;
        *self.1.lock() = Arc::downgrade(&connection);
        Some(connection)
    }
}

impl LeaderConnection for Arc<Leader> {
    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        report: OnProgress<'_>,
    ) -> Option<Bytes> {
        Leader::clone(self).call(key, version, body, timeout, report).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_without_partitions_closes_its_connection() {
    let truths = [truth(1, 0, &[1, 2]), truth(2, 1, &[1, 2])];
    let [life, mut follower] = [1, 2].map(|id| broker(id, &truths[..1]));
    let (leader, _inbox) = lead(&life);
    let leaders = TrackedConnection(leader.clone(), Arc::default());
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    let mut fetchers = follow_by(leaders.clone(), leader.contact.clone(), leader.clock, 2, &mut follower);
    reaches(&follower, 1).await;
    assert!(leaders.1.lock().upgrade().is_some());
    follower.reconciler.reconcile(truths[1].image(1), NOW);
    while let Ok(change) = follower.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    let disconnected = async {
        while leaders.1.lock().upgrade().is_some() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), disconnected).await.expect("the connection is closed");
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

/// A decision takes effect only after the partitions have applied its image. If they do not apply it in time, the
/// proposal is repeated.
#[tokio::test(start_paused = true)]
async fn an_isr_decision_takes_effect_after_its_image_is_applied() {
    let assigned = truth(1, 0, &[1]);
    let mut brokers = [1, 2].map(|id| broker(id, std::slice::from_ref(&assigned)));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let newer = assigned.image(7);
    let controller = UnappliedImage(Arc::clone(&proposed), newer.applied.index);
    let lag = Duration::from_secs(30);
    let keeper =
        IsrManager::new(controller, inbox, brokers[0].table.clone(), leader.clock, LagLimits::both(lag));
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = follow(2, &mut brokers[1], &leader);
    let repeated = async {
        while proposed.lock().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), repeated).await.expect("the proposal is repeated");
    let change = proposed.lock()[0].clone();
    assert!(leader.replica.is_isr_pending(&change), "no decision has taken effect");
    brokers[0].reconciler.reconcile(newer, NOW);
    let decided = async {
        while leader.replica.is_isr_pending(&change) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), decided).await.expect("the decision takes effect");
    keeper.abort();
}

fn batch(value: &str) -> storage::batch::Prepared {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(value.as_bytes()), &[]);
    batch.finish().unwrap()
}
