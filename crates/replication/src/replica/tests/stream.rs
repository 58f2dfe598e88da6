//! Replication streams from broker 1 to broker 2. A function call replaces the network.

mod distant;

use super::*;
use crate::partition::replica::AppendOutcome;
use common::metrics::RequestTimer;
use common::types::Mono;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::fetch_request::FetchTopic;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use transport::wire::replica_fetch::ReplicaFetchTarget;
use transport::wire::replica_stream::{
    self, FrameEncoder, StreamAcknowledgement, StreamFrame, StreamPart, StreamRequest, StreamStart,
    StreamStartPartition,
};
use transport::wire::response::ResponseFrame;
use transport::wire::response_stream::{BorrowedFrame, FrameOutput};

/// A stream whose task runs only while a test waits for a frame.
struct OpenStream {
    stream: Arc<LeaderStream>,
    isr: IsrProposals,
    frames: UnboundedReceiver<ResponseFrame>,
    task: Mutex<BoxFuture<'static, io::Error>>,
    /// The socket does not take the rest of the last frame.
    is_socket_full: Arc<AtomicBool>,
    unconfirmed: u32,
}

struct ChannelOutput {
    frames: UnboundedSender<ResponseFrame>,
    is_socket_full: Arc<AtomicBool>,
}

impl FrameOutput for ChannelOutput {
    fn send(&mut self, frame: BorrowedFrame<'_>) -> io::Result<()> {
        self.frames.send(frame.into()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn poll_flush(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_socket_full.load(Ordering::Relaxed) { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

impl OpenStream {
    fn start(leader: &StreamingLeader, start: &StreamStart, now: Mono) -> Option<OpenStream> {
        let Leader { isr, clock, .. } = leader.leader.clone();
        let stream = LeaderStream::start(start, false, &leader.table, &isr, now)?;
        let (sender, frames) = unbounded_channel();
        let is_socket_full = Arc::<AtomicBool>::default();
        let output = Box::new(ChannelOutput { frames: sender, is_socket_full: is_socket_full.clone() });
        let connection = FollowerConnection { output, is_permitted: Box::new(|| true) };
        let sending = stream.clone();
        let task = Mutex::new(async move { sending.send_frames(connection, clock).await }.boxed());
        Some(OpenStream { stream, isr, frames, task, is_socket_full, unconfirmed: 0 })
    }

    fn confirm(&self, frames: u32, ends: &[StreamAcknowledgement], now: Mono) -> Result<(), UnsentFrames> {
        let timer = RequestTimer::begin(replica_stream::KEY, 0, tokio::time::Instant::now()).park();
        self.stream.acknowledge(ends, FrameConfirmation { correlation_id: 0, timer, frames }, &self.isr, now)
    }

    /// Also confirms the frames that [`OpenStream::response`] has returned.
    fn acknowledge(&mut self, ends: &[StreamAcknowledgement], now: Mono) {
        let frames = std::mem::take(&mut self.unconfirmed);
        self.confirm(frames, ends, now).unwrap();
    }

    async fn receive(&mut self) -> Bytes {
        tokio::select! {
            biased;
            error = self.task.get_mut() => panic!("{error}"),
            frame = self.frames.recv() => body_of(frame.unwrap()),
        }
    }

    /// The next frame. `None` at the end of the stream.
    async fn response(&mut self) -> Option<Vec<StreamPart<Bytes>>> {
        self.unconfirmed += 1;
        parts_of(self.receive().await)
    }

    /// Confirms the earlier frames without acknowledging their records, and returns the next one.
    async fn next_frame(&mut self) -> Option<Vec<StreamPart<Bytes>>> {
        self.acknowledge(&[], NOW.mono);
        self.response().await
    }

    /// Opens the window, and lets the task wait for records.
    fn open_window(&mut self) {
        self.acknowledge(&[], NOW.mono);
        assert!(self.receive().now_or_never().is_none());
    }

    /// The frames that were sent while the task did not run.
    fn sent_inline(&mut self) -> Vec<ResponseFrame> {
        std::iter::from_fn(|| self.frames.try_recv().ok()).collect()
    }
}

fn parts_of(body: Bytes) -> Option<Vec<StreamPart<Bytes>>> {
    match StreamFrame::decode(body).unwrap() {
        StreamFrame::Parts(parts) => Some(parts.into_vec()),
        StreamFrame::End => None,
    }
}

/// Broker 1, which offers streams.
#[derive(Clone)]
struct StreamingLeader {
    leader: Leader,
    table: Arc<crate::partition::table::PartitionTable>,
    has_streamed: Arc<AtomicBool>,
    /// The partition of the fetch session.
    fetched: Arc<Mutex<Vec<FetchTopic>>>,
    fetches: Arc<AtomicUsize>,
    /// Streams that were asked for.
    starts: Arc<AtomicUsize>,
    /// Writes of acknowledgements.
    writes: Arc<AtomicUsize>,
}

struct StreamingConnection {
    to: StreamingLeader,
    stream: Option<OpenStream>,
}

impl StreamingLeader {
    fn new(life: &BrokerProcess) -> (StreamingLeader, ProposalReceiver) {
        let (leader, inbox) = lead(life);
        let (has_streamed, fetched, fetches, starts, writes) = Default::default();
        let table = life.table.clone();
        (StreamingLeader { leader, table, has_streamed, fetched, fetches, starts, writes }, inbox)
    }

    fn follow(&self, life: &mut BrokerProcess) -> Fetchers<StreamingLeader> {
        follow_by(self.clone(), self.leader.contact.clone(), self.leader.clock, 2, life)
    }

    fn append(&self, value: &str, acks: Acks) -> AppendOutcome {
        self.leader.replica.append(LeaderAppend { records: record(value), acks }, NOW).unwrap()
    }

    async fn append_and_commit(&self) {
        if let Some(pending) = self.append("value", Acks::All).pending {
            pending.await.unwrap();
        }
    }

    async fn fetch(&self, mut body: Bytes) -> Bytes {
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
        body_of(reply.encode(0, VERSION))
    }
}

impl LeaderConnections for StreamingLeader {
    type Connection = StreamingConnection;
    fn connect(&self, _to: BrokerId) -> Option<StreamingConnection> {
        Some(StreamingConnection { to: self.clone(), stream: None })
    }
}

impl LeaderConnection for StreamingConnection {
    async fn call(
        &mut self,
        key: i16,
        _version: i16,
        body: Bytes,
        _timeout: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        if key != replica_stream::KEY {
            return Some(self.to.fetch(body).await);
        }
        let Some(StreamRequest::Start(start)) = StreamRequest::decode(&body) else { panic!("no start") };
        self.stream = OpenStream::start(&self.to, &start, self.to.leader.clock.mono());
        self.to.has_streamed.fetch_or(self.stream.is_some(), Ordering::Relaxed);
        self.to.starts.fetch_add(1, Ordering::Relaxed);
        let mut encoder = FrameEncoder::default();
        let response = match self.stream {
            Some(_) => encoder.window_offer(0),
            None => encoder.end(0),
        };
        Some(body_of(response.into()))
    }

    async fn send(&mut self, _key: i16, _version: i16, body: &[u8], _timeout: Duration) -> bool {
        self.to.writes.fetch_add(1, Ordering::Relaxed);
        let Some(StreamRequest::Confirm { frames, ends }) = StreamRequest::decode(body) else {
            panic!("no confirmation")
        };
        self.stream.as_ref().unwrap().confirm(frames, &ends, self.to.leader.clock.mono()).unwrap();
        true
    }

    async fn receive(&mut self, _timeout: Duration, _may_block: bool, _: OnProgress<'_>) -> Option<Bytes> {
        Some(self.stream.as_mut().unwrap().receive().await)
    }

    fn has_response(&self) -> bool {
        !self.stream.as_ref().unwrap().frames.is_empty()
    }
}

fn body_of(frame: ResponseFrame) -> Bytes {
    transport::wire::RecordChunks(frame.0).read().unwrap().slice(HEADER..)
}

/// Broker 2 asks for a stream of the partition from offset 0 on.
fn start(leader: &StreamingLeader, epoch: i32, now: Mono) -> Option<OpenStream> {
    OpenStream::start(leader, &start_request(epoch), now)
}

fn start_request(epoch: i32) -> StreamStart {
    let target =
        ReplicaFetchTarget { leader_epoch: epoch, offset: 0, last_epoch: -1, log_start: 0, max_bytes: 1000 };
    let at = TopicPartition { topic: TOPIC, partition: 0 };
    StreamStart {
        replica: 2,
        broker_epoch: 2,
        session_id: 0,
        max_wait_ms: 10,
        max_bytes: 1000,
        partitions: vec![StreamStartPartition { at, target, high_watermark: 0 }],
    }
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
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    let fetches = leader.fetches.load(Ordering::Relaxed);
    for _ in 0..20 {
        leader.append_and_commit().await;
    }
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 20);
    assert_eq!(leader.fetches.load(Ordering::Relaxed), fetches);
}

#[tokio::test]
async fn frames_that_arrive_together_are_acknowledged_with_one_write() {
    let [life, mut follower] = [1, 2].map(with_spare_replica);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    // No frame becomes due by time.
    tokio::time::pause();
    leader.append_and_commit().await;
    for round in 1..=3 {
        let writes = leader.writes.load(Ordering::Relaxed);
        // Each append takes a frame of its own.
        let appends = [leader.append("a", Acks::All), leader.append("b", Acks::All)];
        for append in appends {
            append.pending.unwrap().await.unwrap();
        }
        assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 1 + 2 * round);
        assert_eq!(leader.writes.load(Ordering::Relaxed), writes + 1);
    }
}

#[tokio::test]
async fn a_follower_appends_while_its_commit_is_held_and_acknowledges_afterwards() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    // No frame becomes due by time.
    tokio::time::pause();
    follower.pace(CommitPace::Held);
    let (fetches, offsets) =
        (leader.fetches.load(Ordering::Relaxed), || leader.leader.replica.published_offsets());
    for end in 1..=10 {
        leader.append("value", Acks::All);
        reaches(&follower, end).await;
    }
    assert_eq!(offsets().high_watermark, 0);
    follower.commit();
    until(|| offsets().high_watermark == 10).await;
    assert_eq!(leader.fetches.load(Ordering::Relaxed), fetches);
}

#[tokio::test]
async fn a_follower_whose_disk_hangs_stops_receiving() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    tokio::time::pause();
    follower.pace(CommitPace::Held);
    for _ in 0..20 {
        leader.append("value", Acks::All);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!((4..=7).contains(&follower.replica(TOPIC).published_offsets().log_end));
    tokio::time::resume();
    follower.pace(CommitPace::Inline);
    until(|| leader.leader.replica.published_offsets().high_watermark == 20).await;
}

#[tokio::test]
async fn a_follower_continues_with_fetches_in_a_new_leader_epoch() {
    let truths = [truth(1, 0, &[1, 2]), truth(1, 1, &[1, 2])];
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &truths[..1]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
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
async fn a_stalled_checkpoint_delays_only_the_log_start_offset() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    leader.append_and_commit().await;
    let checkpoints = follower.table.checkpoints(follower.replica(TOPIC).dir().id());
    let (stall, stalled) = std::sync::mpsc::sync_channel::<()>(0);
    std::thread::spawn(move || {
        let _locked = checkpoints.lock();
        stalled.iter().for_each(drop);
    });
    stall.send(()).unwrap();
    leader.leader.replica.delete_records(1).unwrap();
    let offsets = || leader.leader.replica.published_offsets();
    for end in 2..5 {
        leader.append("value", Acks::All);
        until(|| offsets().high_watermark == end).await;
    }
    let read = crate::partition::tests::first_read();
    let wanted = ReadPosition { offset: 1, ..read.wanted };
    let third =
        FollowerRead { from: BrokerId(3), broker_epoch: BrokerEpoch(3), wanted, log_start: 1, ..read };
    leader.leader.replica.read_as_follower(third, NOW.mono).found.unwrap();
    assert_eq!(offsets().low_watermark, 0);
    drop(stall);
    until(|| offsets().low_watermark == 1).await;
}

#[tokio::test]
async fn a_follower_outside_the_isr_fetches() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    let append = || leader.append("a", Acks::Leader);
    append();
    let _fetchers = leader.follow(&mut follower);
    reaches(&follower, 1).await;
    append();
    reaches(&follower, 2).await;
    assert_eq!(leader.starts.load(Ordering::Relaxed), 0);
    assert!(start(&leader, 0, NOW.mono).is_none());
}

#[tokio::test(start_paused = true)]
async fn only_acknowledgements_raise_the_high_watermark() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    let high_watermark = || leader.leader.replica.published_offsets().high_watermark;
    for offset in 0..2 {
        leader.leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
        let parts = stream.next_frame().await.unwrap();
        assert_eq!((parts[0].log_end, parts[0].records.is_empty()), (offset, false));
    }
    assert_eq!(high_watermark(), 0, "two frames were sent");
    stream.acknowledge(&end(1), NOW.mono);
    assert_eq!(high_watermark(), 1);
    stream.acknowledge(&end(3), NOW.mono);
    assert_eq!(high_watermark(), 1, "the third record does not exist");
    assert_eq!(stream.next_frame().await, None);
}

/// Records are appended before each acknowledgement, and two frames are under way.
#[tokio::test(start_paused = true)]
async fn a_follower_stays_in_the_isr_under_constant_load() {
    const LAG: Duration = Duration::from_millis(100);
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let replica = &leader.leader.replica;
    let append = || replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    stream.open_window();
    for _ in 0..2 {
        append();
        assert!(stream.response().await.is_some());
    }
    let mut now = NOW.mono;
    for log_end in 1..10 {
        append();
        now = now.plus(LAG / 3);
        stream.confirm(1, &end(log_end), now).unwrap();
        assert!(stream.response().await.is_some());
        assert_eq!(replica.isr_tick(now, LagLimits::both(LAG)), None);
    }
}

/// The later one may have come on a new connection.
#[tokio::test(start_paused = true)]
async fn a_delayed_acknowledgement_does_not_take_back_a_later_one() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let replica = &leader.leader.replica;
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    for _ in 0..2 {
        replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
        assert!(stream.next_frame().await.is_some());
    }
    for log_end in [2, 1] {
        stream.acknowledge(&end(log_end), NOW.mono);
    }
    let later = NOW.mono.plus(Duration::from_secs(60));
    assert_eq!(
        replica.isr_tick(later, LagLimits::both(Duration::from_secs(1))),
        None,
        "the follower has all records"
    );
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_counts_only_in_its_leader_epoch() {
    let truths = [truth(1, 0, &[1, 2]), truth(1, 1, &[1, 2])];
    let mut life = broker(1, &truths[..1]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    leader.leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    assert!(stream.next_frame().await.is_some());
    life.reconciler.reconcile(truths[1].image(1), NOW);
    stream.acknowledge(&end(1), NOW.mono);
    assert_eq!(leader.leader.replica.published_offsets().high_watermark, 0);
    assert_eq!(stream.next_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_acknowledges_nothing_for_its_earlier_process() {
    let restarted = DecidedPartition {
        partition_epoch: PartitionEpoch(1),
        brokers: DecidedPartition::unfenced([1, 9, 3]),
        ..truth(1, 0, &[1, 2])
    };
    let mut life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    leader.leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    assert!(stream.next_frame().await.is_some());
    life.reconciler.reconcile(restarted.image(1), NOW);
    stream.acknowledge(&end(1), NOW.mono);
    assert_eq!(leader.leader.replica.published_offsets().high_watermark, 0);
    assert_eq!(stream.next_frame().await, None);
}

/// A broker that was fenced for a moment returns to the ISR with a fetch. No record has to come first: producers that
/// need this replica may get NOT_ENOUGH_REPLICAS until then.
#[tokio::test(start_paused = true)]
async fn a_change_of_the_isr_ends_the_stream_of_a_follower_outside() {
    let decided = |partition_epoch, isr: &[i32]| DecidedPartition { partition_epoch, ..truth(1, 0, isr) };
    let mut life = broker(1, &[truth(1, 0, &[1, 2, 3])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    assert!(stream.next_frame().await.is_some());
    life.reconciler.reconcile(decided(PartitionEpoch(1), &[1, 2]).image(1), NOW);
    assert!(stream.next_frame().await.is_some());
    life.reconciler.reconcile(decided(PartitionEpoch(2), &[1]).image(2), NOW);
    assert_eq!(stream.next_frame().await, None);
}

#[tokio::test]
async fn streamed_records_count_towards_both_throttles_without_waiting_for_them() {
    let mut image = (*truth(1, 0, &[1, 2]).image(0)).clone();
    let keys = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
    image.apply_all(&keys.map(|key| set(key, "*"))).unwrap();
    let [mut life, mut follower] = [1, 2].map(|id| broker(id, &[]));
    life.reconciler.reconcile(Arc::new(image.clone()), NOW);
    follower.reconciler.reconcile(Arc::new(image), NOW);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let _fetchers = leader.follow(&mut follower);
    until(|| leader.has_streamed.load(Ordering::Relaxed)).await;
    let (clock, fetches) = (leader.leader.clock, leader.fetches.load(Ordering::Relaxed));
    let throttles = [&life.table.throttles().leader, &follower.table.throttles().follower];
    throttles.iter().for_each(|throttle| throttle.set_rate(1, clock.mono()));
    for _ in 0..3 {
        leader.append_and_commit().await;
    }
    assert!(throttles.iter().all(|throttle| throttle.is_exhausted(clock.mono())));
    assert_eq!(leader.fetches.load(Ordering::Relaxed), fetches);
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_waits_for_followers_sends_its_records_itself() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    stream.open_window();
    for value in ["first", "small"] {
        leader.append(value, Acks::All);
    }
    stream.confirm(1, &[], NOW.mono).unwrap();
    for value in [&"large".repeat(2000), "beyond the window"] {
        leader.append(value, Acks::All);
    }
    let frames = stream.sent_inline();
    assert_eq!(
        frames.iter().map(|frame| frame.0.len()).collect::<Vec<_>>(),
        [2, 1, 2],
        "only a small batch is copied, once the log has a reader"
    );
    let mut frames: Vec<_> = frames.into_iter().map(|frame| parts_of(body_of(frame))).collect();
    stream.confirm(2, &[], NOW.mono).unwrap();
    frames.push(stream.response().await);
    for (offset, parts) in (0..).zip(frames) {
        let stored = leader.leader.replica.read_as_coordinator(offset, offset + 1, 1).unwrap().unwrap();
        let part = &parts.unwrap()[0];
        assert_eq!((part.log_end, &part.records[..]), (offset, &stored.read().unwrap()[..]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_batch_of_a_producer_does_not_overtake_earlier_ones() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    stream.open_window();
    leader.append("first", Acks::Leader);
    assert!(stream.sent_inline().is_empty(), "the response does not wait for the frame");
    leader.append("second", Acks::All);
    let stored = leader.leader.replica.read_as_coordinator(0, 2, 1000).unwrap().unwrap();
    assert_eq!(stream.response().await.unwrap()[0].records, stored.read().unwrap());
}

#[tokio::test(start_paused = true)]
async fn records_wait_in_the_log_while_the_socket_is_full() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    stream.open_window();
    stream.is_socket_full.store(true, Ordering::Relaxed);
    for value in ["first", "second"] {
        leader.append(value, Acks::All);
    }
    assert_eq!(stream.sent_inline().len(), 1);
    assert!(stream.receive().now_or_never().is_none());
    stream.is_socket_full.store(false, Ordering::Relaxed);
    assert_eq!(stream.response().await.unwrap()[0].log_end, 1);
}

/// One partition under three numbers stands for three partitions.
#[tokio::test(start_paused = true)]
async fn partitions_take_turns_in_full_frames() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let start =
        StreamStart { max_bytes: 1, partitions: start_request(0).partitions.repeat(3), ..start_request(0) };
    let mut stream = OpenStream::start(&leader, &start, NOW.mono).unwrap();
    for value in ["first", "second"] {
        leader.append(value, Acks::Leader);
    }
    for expected in [(0, 0), (1, 0), (2, 0), (0, 1), (1, 1), (2, 1)] {
        let parts = stream.next_frame().await.unwrap();
        assert_eq!(parts.iter().map(|part| (part.number, part.log_end)).collect::<Vec<_>>(), [expected]);
    }
}

/// Every batch exceeds the limit of the second of three busy partitions.
#[tokio::test(start_paused = true)]
async fn an_oversized_batch_opens_the_next_frame() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut partitions = start_request(0).partitions.repeat(3);
    partitions[1].target.max_bytes = 1;
    let mut stream = OpenStream::start(
        &leader,
        &StreamStart { partitions, max_bytes: 10_000, ..start_request(0) },
        NOW.mono,
    )
    .unwrap();
    for _ in 0..4 {
        leader.append(&"a".repeat(600), Acks::Leader);
    }
    let mut firsts = vec![];
    for _ in 0..4 {
        firsts.push(stream.next_frame().await.unwrap()[0].number);
    }
    assert_eq!(firsts, [0, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_waits_for_its_turn_is_not_silent() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let start =
        StreamStart { max_bytes: 1, partitions: start_request(0).partitions.repeat(10), ..start_request(0) };
    let mut stream = OpenStream::start(&leader, &start, NOW.mono).unwrap();
    leader.append("value", Acks::Leader);
    let after = |seconds| NOW.mono.plus(Duration::from_secs(seconds));
    let check = |now| leader.leader.replica.isr_tick(now, LagLimits::of(&BrokerConfig::default()));
    for second in 1..=9 {
        stream.acknowledge(&[], after(second));
        stream.response().await.unwrap();
        assert_eq!(check(after(second)), None);
    }
    assert!(check(after(17)).is_some(), "it has stopped confirming frames");
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_a_producer_cannot_send_ends_the_connection() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    stream.open_window();
    stream.frames.close();
    leader.append("value", Acks::All);
    let error = stream.task.get_mut().now_or_never();
    assert_eq!(error.map(|error| error.kind()), Some(io::ErrorKind::BrokenPipe));
}

#[derive(Default)]
struct WokenFlag(AtomicBool);

impl Wake for WokenFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The follower chooses the interval of empty frames.
#[tokio::test(start_paused = true)]
async fn a_stream_without_a_confirmation_is_not_woken() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start(&leader, 0, NOW.mono).unwrap();
    let woken = Arc::<WokenFlag>::default();
    let waker = Waker::from(woken.clone());
    assert!(stream.task.get_mut().poll_unpin(&mut Context::from_waker(&waker)).is_pending());
    leader.append("value", Acks::Leader);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert!(!woken.0.load(Ordering::Relaxed));
}
