//! Replication streams from broker 1 to broker 2. A function call replaces the network.

use super::*;
use common::types::Mono;
use kafka_protocol::messages::fetch_request::FetchTopic;
use std::sync::atomic::AtomicUsize;
use transport::wire::replica_fetch::ReplicaFetchTarget;
use transport::wire::replica_stream::{
    self, StreamAcknowledgement, StreamRequest, StreamStart, StreamStartPartition, encode_end, encode_parts,
};
use transport::wire::response::ResponseFrame;

/// A connection to broker 1, which offers streams.
#[derive(Clone)]
struct StreamingLeader {
    leader: Leader,
    table: Arc<crate::partition::table::PartitionTable>,
    stream: Arc<Mutex<Option<Arc<LeaderStream>>>>,
    /// The partition of the fetch session.
    fetched: Arc<Mutex<Vec<FetchTopic>>>,
    fetches: Arc<AtomicUsize>,
    /// Streams that were asked for.
    starts: Arc<AtomicUsize>,
}

impl StreamingLeader {
    fn new(life: &BrokerProcess) -> (StreamingLeader, ProposalReceiver) {
        let (leader, inbox) = lead(life);
        let (stream, fetched, fetches, starts) = Default::default();
        let table = life.table.clone();
        (StreamingLeader { leader, table, stream, fetched, fetches, starts }, inbox)
    }

    fn follow(&self, life: &mut BrokerProcess) -> Fetchers<StreamingLeader> {
        follow_by(self.clone(), self.leader.contact.clone(), self.leader.clock, 2, life)
    }

    async fn append_and_commit(&self) {
        let records = LeaderAppend { records: record("value"), acks: Acks::All };
        let appended = self.leader.replica.append(records, NOW).unwrap();
        if let Some(pending) = appended.pending {
            pending.await.unwrap();
        }
    }
}

impl LeaderConnections for StreamingLeader {
    type Connection = StreamingLeader;
    fn connect(&self, _to: BrokerId) -> Option<StreamingLeader> {
        Some(self.clone())
    }
}

impl LeaderConnection for StreamingLeader {
    async fn call(&mut self, key: i16, _version: i16, mut body: Bytes, _timeout: Duration) -> Option<Bytes> {
        if key == replica_stream::KEY {
            self.starts.fetch_add(1, Ordering::Relaxed);
            let Some(StreamRequest::Start(start)) = StreamRequest::decode(&body) else { panic!("no start") };
            let Leader { isr, clock, .. } = &self.leader;
            let stream = LeaderStream::start(&start, &self.table, isr, clock.mono());
            let response = if stream.is_some() { encode_parts(0, vec![]) } else { encode_end(0) };
            *self.stream.lock() = stream.map(Arc::new);
            return Some(body_of(response));
        }
        self.fetches.fetch_add(1, Ordering::Relaxed);
        let mut request = FetchRequest::decode(&mut body, VERSION).unwrap();
        if request.topics.is_empty() {
            request.topics = self.fetched.lock().clone();
        }
        *self.fetched.lock() = request.topics.clone();
        let part = self.leader.answer(&request);
        if part.records.is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let topics = vec![TopicReply { id: TOPIC, partitions: vec![part], ..TopicReply::default() }];
        let reply = FetchReply { session_id: 9, topics, offers_stream: true, ..FetchReply::default() };
        Some(body_of(reply.encode(0, VERSION)))
    }

    async fn send(&mut self, _key: i16, _version: i16, body: Bytes, _timeout: Duration) -> bool {
        let Some(StreamRequest::Acknowledge(ends)) = StreamRequest::decode(&body) else { panic!("no ends") };
        let stream = self.stream.lock().clone().unwrap();
        stream.acknowledge(&ends, &self.leader.isr, self.leader.clock.mono());
        true
    }

    async fn receive(&mut self, _timeout: Duration) -> Option<Bytes> {
        let stream = self.stream.lock().clone().unwrap();
        let parts = stream.next_frame(self.leader.clock).await;
        Some(body_of(parts.map_or_else(|| encode_end(0), |parts| encode_parts(0, parts))))
    }
}

fn body_of(frame: ResponseFrame) -> Bytes {
    let bytes = frame.0.into_iter().flat_map(|chunk| match chunk {
        ResponseChunk::Bytes(bytes) => bytes.to_vec(),
        ResponseChunk::File(slice) => slice.read().unwrap(),
    });
    bytes.collect::<Bytes>().slice(HEADER..)
}

/// Broker 2 asks for a stream of the partition from offset 0 on.
fn start(leader: &StreamingLeader, epoch: i32, now: Mono) -> Option<LeaderStream> {
    let target =
        ReplicaFetchTarget { leader_epoch: epoch, offset: 0, last_epoch: -1, log_start: 0, max_bytes: 1000 };
    let at = TopicPartition { topic: TOPIC, partition: 0 };
    let start = StreamStart {
        replica: 2,
        broker_epoch: 2,
        session_id: 0,
        max_wait_ms: 10,
        max_bytes: 1000,
        partitions: vec![StreamStartPartition { at, target, high_watermark: 0 }],
    };
    LeaderStream::start(&start, &leader.table, &leader.leader.isr, now)
}

fn end(log_end: Offset) -> [StreamAcknowledgement; 1] {
    [StreamAcknowledgement { number: 0, log_end, log_start: 0 }]
}

#[tokio::test]
async fn a_stream_replaces_fetches_while_there_are_only_records() {
    let truths = [truth(1, 0, &[1, 2])];
    let [life, mut follower] = [1, 2].map(|id| broker(id, &truths));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.stream.lock().is_some()).await;
    let fetches = leader.fetches.load(Ordering::Relaxed);
    for _ in 0..20 {
        leader.append_and_commit().await;
    }
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 20);
    assert_eq!(leader.fetches.load(Ordering::Relaxed), fetches);
}

#[tokio::test]
async fn a_follower_continues_with_fetches_in_a_new_leader_epoch() {
    let truths = [truth(1, 0, &[1, 2]), truth(1, 1, &[1, 2])];
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &truths[..1]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut fetchers = leader.follow(&mut follower);
    until(|| leader.stream.lock().is_some()).await;
    leader.append_and_commit().await;
    life.reconciler.reconcile(truths[1].image(1), NOW);
    follower.reconciler.reconcile(truths[1].image(1), NOW);
    while let Ok(change) = follower.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    leader.append_and_commit().await;
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 2);
}

#[tokio::test]
async fn a_follower_outside_the_isr_fetches() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let append = || {
        let records = LeaderAppend { records: record("a"), acks: Acks::Leader };
        leader.leader.replica.append(records, NOW).unwrap();
    };
    append();
    let _fetchers = leader.follow(&mut follower);
    reaches(&follower, 1).await;
    until(|| leader.starts.load(Ordering::Relaxed) > 0).await;
    assert!(leader.stream.lock().is_none());
    append();
    reaches(&follower, 2).await;
}

#[tokio::test]
async fn only_acknowledgements_raise_the_high_watermark() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start(&leader, 0, NOW.mono).unwrap();
    let high_watermark = || leader.leader.replica.published_offsets().high_watermark;
    for offset in 0..2 {
        leader.leader.replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
        let parts = stream.next_frame(leader.leader.clock).await.unwrap();
        assert_eq!((parts[0].log_end, parts[0].records.is_some()), (offset, true));
    }
    assert_eq!(high_watermark(), 0, "two frames were sent");
    stream.acknowledge(&end(1), &leader.leader.isr, NOW.mono);
    assert_eq!(high_watermark(), 1);
    stream.acknowledge(&end(3), &leader.leader.isr, NOW.mono);
    assert_eq!(high_watermark(), 1, "the third record does not exist");
    assert_eq!(stream.next_frame(leader.leader.clock).await, None);
}

/// Records are appended before each acknowledgement, and two frames are under way.
#[tokio::test]
async fn a_follower_stays_in_the_isr_under_constant_load() {
    const LAG: Duration = Duration::from_millis(100);
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let replica = &leader.leader.replica;
    let append = || replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
    let stream = start(&leader, 0, NOW.mono).unwrap();
    for _ in 0..2 {
        append();
        assert!(stream.next_frame(leader.leader.clock).await.is_some());
    }
    let mut now = NOW.mono;
    for log_end in 1..10 {
        append();
        now = now.plus(LAG / 3);
        stream.acknowledge(&end(log_end), &leader.leader.isr, now);
        assert!(stream.next_frame(leader.leader.clock).await.is_some());
    }
    assert_eq!(replica.isr_tick(now, LAG), None);
}

/// The later one may have come on a new connection.
#[tokio::test]
async fn a_delayed_acknowledgement_does_not_take_back_a_later_one() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let replica = &leader.leader.replica;
    let stream = start(&leader, 0, NOW.mono).unwrap();
    for _ in 0..2 {
        replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
        assert!(stream.next_frame(leader.leader.clock).await.is_some());
    }
    for log_end in [2, 1] {
        stream.acknowledge(&end(log_end), &leader.leader.isr, NOW.mono);
    }
    let later = NOW.mono.plus(Duration::from_secs(60));
    assert_eq!(replica.isr_tick(later, Duration::from_secs(1)), None, "the follower has all records");
}

#[tokio::test]
async fn an_acknowledgement_counts_only_in_its_leader_epoch() {
    let truths = [truth(1, 0, &[1, 2]), truth(1, 1, &[1, 2])];
    let mut life = broker(1, &truths[..1]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start(&leader, 0, NOW.mono).unwrap();
    leader.leader.replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
    assert!(stream.next_frame(leader.leader.clock).await.is_some());
    life.reconciler.reconcile(truths[1].image(1), NOW);
    stream.acknowledge(&end(1), &leader.leader.isr, NOW.mono);
    assert_eq!(leader.leader.replica.published_offsets().high_watermark, 0);
    assert_eq!(stream.next_frame(leader.leader.clock).await, None);
}

#[tokio::test]
async fn a_restarted_follower_acknowledges_nothing_for_its_earlier_process() {
    let restarted = DecidedPartition {
        partition_epoch: 1,
        brokers: [(1, (1, false)), (2, (9, false)), (3, (3, false))].into(),
        ..truth(1, 0, &[1, 2])
    };
    let mut life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start(&leader, 0, NOW.mono).unwrap();
    leader.leader.replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
    assert!(stream.next_frame(leader.leader.clock).await.is_some());
    life.reconciler.reconcile(restarted.image(1), NOW);
    stream.acknowledge(&end(1), &leader.leader.isr, NOW.mono);
    assert_eq!(leader.leader.replica.published_offsets().high_watermark, 0);
    assert_eq!(stream.next_frame(leader.leader.clock).await, None);
}

/// A broker that was fenced for a moment returns to the ISR with a fetch. No record has to come first: producers that
/// need this replica may get NOT_ENOUGH_REPLICAS until then.
#[tokio::test]
async fn a_change_of_the_isr_ends_the_stream_of_a_follower_outside() {
    let decided =
        |partition_epoch, isr: &[BrokerId]| DecidedPartition { partition_epoch, ..truth(1, 0, isr) };
    let mut life = broker(1, &[truth(1, 0, &[1, 2, 3])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start(&leader, 0, NOW.mono).unwrap();
    assert!(stream.next_frame(leader.leader.clock).await.is_some());
    life.reconciler.reconcile(decided(1, &[1, 2]).image(1), NOW);
    assert!(stream.next_frame(leader.leader.clock).await.is_some());
    life.reconciler.reconcile(decided(2, &[1]).image(2), NOW);
    assert_eq!(stream.next_frame(leader.leader.clock).await, None);
}

#[tokio::test]
async fn a_throttle_ends_the_stream() {
    let mut image = (*truth(1, 0, &[1, 2]).image(0)).clone();
    let mut life = broker(1, &[]);
    life.reconciler.reconcile(Arc::new(image.clone()), NOW);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start(&leader, 0, NOW.mono).unwrap();
    assert!(
        stream.next_frame(leader.leader.clock).await.is_some(),
        "an empty frame, because nothing was appended in time"
    );
    image.apply_all(&[set("leader.replication.throttled.replicas", "*")]).unwrap();
    image.applied.index += 1;
    life.reconciler.reconcile(Arc::new(image), NOW);
    leader.leader.replica.append_as_coordinator(batch("a"), None, 0, NOW).unwrap();
    assert_eq!(stream.next_frame(leader.leader.clock).await, None);
    assert!(start(&leader, 0, NOW.mono).is_none());
}
