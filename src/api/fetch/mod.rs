//! Fetch: reads records for consumers and followers as ranges of files. A request for more bytes than there are waits
//! for changes (`partition::changes`).

mod read_results;
pub mod session;
mod stream;

pub use stream::serve_stream;

use super::context::{Context, Envelope};
use super::{Api, ApiReply, Handled, reply};
use common::metrics::{REQUESTS, RequestKind, RequestTimer};
use common::quota::QuotaBucket;
use common::seam;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Uuid};
use futures_util::FutureExt;
use indexmap::IndexMap;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::topic_name_error;
use read_results::{ReadResults, Reader};
use replication::partition::changes::{ChangeNotifier, Interest};
use replication::partition::follower_changes::FollowerProcess;
use replication::partition::replica::Isolation;
use session::{
    FetchSession, PartitionKey, PartitionRequest, RequestedPartition, SessionMode, SessionRequest, TopicKey,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::has_refused_read;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::wire::fetch_response::{FetchReply, PartitionReply, TopicReply};
use transport::wire::response::{Outgoing, ResponseFrame};

/// First version with fetch sessions (KIP-227).
const SESSION_VERSION: i16 = 7;
/// First version in which a consumer sends its rack, and may be sent to a replica nearby (KIP-392).
const RACK_VERSION: i16 = 11;
/// First version that names topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// First version in which a follower sends its broker epoch (KIP-903).
const REPLICA_STATE_VERSION: i16 = 15;

const NO_SESSION_EPOCH: i32 = -1;
/// The epoch of a request for a new session. Requests within a session have higher ones.
const FIRST_EPOCH: i32 = 0;
/// The memory budget does not count waiting fetches. A consumer's fetch of more partitions stays charged while it
/// waits.
const MAX_PARKED_PARTITIONS: usize = 100;
/// Limit for the wait of a charged fetch, because other requests may need its memory. The client repeats the fetch.
const MAX_CHARGED_WAIT: Duration = Duration::from_secs(5);

impl Api for FetchRequest {
    async fn handle(mut self, mut cx: Context) -> Handled<FetchResponse> {
        let invalid_topics =
            if cx.version() < TOPIC_ID_VERSION { take_invalid_topics(&mut self) } else { vec![] };
        let reader = reader(&self, &cx);
        let quota = if reader.is_consumer() {
            cx.limits().and_then(|limits| limits.consumed_bytes.clone())
        } else {
            None
        };
        let is_throttled = quota.as_ref().is_some_and(|quota| quota.is_exhausted());
        if is_throttled && self.session_epoch <= FIRST_EPOCH {
            // The client asks for a session again after the wait.
            let empty =
                FetchReply { throttle_time_ms: pause(&cx, quota.as_ref(), 0), ..FetchReply::default() };
            cx.timer.answered();
            return Ok(ApiReply::Encoded(Outgoing::Now(encode(&cx, empty))));
        }
        let mut request = session_request(&self, cx.version());
        // Followers have their own sessions, so that clients cannot evict them.
        let (sessions, max_response_bytes) = match reader {
            Reader::Follower { id, broker_epoch, is_broker: true } => {
                request.follower = Some(FollowerProcess { id, broker_epoch });
                cx.timer.kind = RequestKind::FollowerFetch;
                cx.peer.pace.exempt();
                (&cx.node.follower_sessions, i32::MAX)
            }
            _ => (&cx.node.fetch_sessions, cx.node.config.fetch.max_bytes),
        };
        let mode = match sessions.resolve(&request, new_session_id, cx.now().mono) {
            Ok(mode) => mode,
            Err(code) => {
                cx.timer.answered();
                let refused = FetchReply { error: code.code(), ..FetchReply::default() };
                return Ok(ApiReply::Encoded(Outgoing::Now(encode(&cx, refused))));
            }
        };
        let max_bytes = self.max_bytes.clamp(0, max_response_bytes) as usize;
        let max_bytes = quota.as_ref().map_or(max_bytes, |quota| max_bytes.min(quota.max_fetch_bytes()));
        let has_rack = reader.is_consumer()
            && !self.rack_id.is_empty()
            && cx.node.config.fetch.redirects_to_nearest_replica();
        let fetch = Fetch {
            rack: has_rack.then(|| Arc::from(&*self.rack_id)),
            partitions: if is_throttled { vec![] } else { partitions_to_read(request, &mode) },
            mode,
            reader,
            invalid_topics,
            // A response never has more than max_bytes.
            min_bytes: (self.min_bytes.max(0) as usize).min(max_bytes),
            max_bytes,
            quota,
        };
        let read = seam::read_file_data((fetch, cx), |(fetch, cx)| fetch.read(cx)).await;
        let Some(((fetch, cx), results)) = read else {
            return Ok(ApiReply::Close("the logs could not be read"));
        };
        let timer = cx.timer;
        if fetch.is_complete(&results) || self.max_wait_ms <= 0 {
            timer.answered();
            return Ok(ApiReply::Encoded(Outgoing::Now(fetch.respond(&cx, results))));
        }
        let max_wait = Duration::from_millis(self.max_wait_ms as u64);
        let partitions = if reader.is_consumer() { fetch.partitions.len() } else { 0 };
        let wait = |max_wait| fetch.wait(cx.parked(), results, max_wait);
        Ok(ApiReply::Encoded(respond_later(timer, partitions, max_wait, wait).await))
    }
}

/// Sends the response for a consumer once `wait` returns it, which gets the time that it may take.
pub(super) async fn respond_later<F>(
    timer: RequestTimer,
    partitions: usize,
    max_wait: Duration,
    wait: impl FnOnce(Duration) -> F,
) -> Outgoing
where
    F: Future<Output = ResponseFrame> + Send + 'static,
{
    let timer = timer.park();
    if partitions > MAX_PARKED_PARTITIONS {
        let response = wait(max_wait.min(MAX_CHARGED_WAIT)).await;
        timer.answered();
        return reply::now(response);
    }
    Outgoing::Later(Box::pin(wait(max_wait).inspect(move |_| timer.answered())))
}

/// Removes topics with invalid names from the request. Sessions do not store them: the names may be long, and are
/// compared for each partition.
fn take_invalid_topics(request: &mut FetchRequest) -> Vec<FetchTopic> {
    request.forgotten_topics_data.retain(|topic| topic_name_error(&topic.topic).is_none());
    request.topics.extract_if(.., |topic| topic_name_error(&topic.topic).is_some()).collect()
}

fn unknown_topic(topic: &FetchTopic) -> TopicReply {
    let partition = |partition: &FetchPartition| PartitionReply {
        index: partition.partition,
        error: ErrorCode::UnknownTopicOrPartition.code(),
        ..PartitionReply::default()
    };
    let partitions = topic.partitions.iter().map(partition).collect();
    TopicReply { name: topic.topic.0.clone(), partitions, ..TopicReply::default() }
}

/// A fetch in progress.
struct Fetch {
    mode: SessionMode,
    /// In the order of the read results. Partitions that change during the wait are appended.
    partitions: Vec<RequestedPartition>,
    reader: Reader,
    /// Answered at once with UNKNOWN_TOPIC_OR_PARTITION.
    invalid_topics: Vec<FetchTopic>,
    /// The consumer's rack, if this broker redirects consumers to replicas nearby.
    rack: Option<Arc<str>>,
    min_bytes: usize,
    max_bytes: usize,
    /// `consumer_byte_rate` of the client.
    quota: Option<Arc<QuotaBucket>>,
}

impl Fetch {
    fn read(&self, cx: &Context) -> ReadResults {
        let image = cx.image();
        let mut results = ReadResults::new(self.max_bytes, self.rack.clone());
        for (nth, RequestedPartition { key, request, .. }) in self.partitions.iter().enumerate() {
            results.read(cx, &image, key, *request, self.reader);
            if has_refused_read() {
                break;
            }
            self.track(cx, &mut results, nth);
        }
        results
    }

    fn is_complete(&self, results: &ReadResults) -> bool {
        let is_empty = self.partitions.is_empty() && self.tracked_session().is_none();
        is_empty || !self.invalid_topics.is_empty() || results.is_complete(self.min_bytes)
    }

    /// The session, if it tracks changes.
    fn tracked_session(&self) -> Option<&Arc<Mutex<FetchSession>>> {
        let (SessionMode::Full(session) | SessionMode::Incremental(session)) = &self.mode else {
            return None;
        };
        session.lock().changes().is_some().then_some(session)
    }

    async fn wait(mut self, cx: Context, mut results: ReadResults, max_wait: Duration) -> ResponseFrame {
        let deadline = Instant::now() + max_wait;
        match self.tracked_session().cloned() {
            Some(session) => self.wait_for_session(&session, &cx, &mut results, deadline).await,
            None => self.wait_for_partitions(&cx, &mut results, deadline).await,
        }
        self.respond(&cx, results)
    }

    /// Subscribes to all partitions of the request, and reads each one again when it changes.
    async fn wait_for_partitions(&self, cx: &Context, results: &mut ReadResults, deadline: Instant) {
        let notifier = Arc::<ChangeNotifier>::default();
        let interest = self.interest(cx);
        let subscribe = |nth| results.subscribe(nth, interest, &notifier);
        let mut subscriptions: Vec<_> = (0..self.partitions.len()).map(subscribe).collect();
        while !self.is_complete(results)
            && tokio::time::timeout_at(deadline, notifier.changed()).await.is_ok()
        {
            let image = cx.image();
            for nth in notifier.take_dirty() {
                results.read_again(cx, &image, nth, self.partitions[nth].request, self.reader);
                self.track(cx, results, nth);
                // The partition may have been opened again as another replica.
                subscriptions[nth] = results.subscribe(nth, interest, &notifier);
            }
        }
    }

    /// Uses the subscriptions of a follower's session, which outlast the request. Any partition of the session may
    /// change.
    async fn wait_for_session(
        &mut self,
        session: &Mutex<FetchSession>,
        cx: &Context,
        results: &mut ReadResults,
        deadline: Instant,
    ) {
        let Some(notifier) = session.lock().changes().map(|changes| changes.notifier().clone()) else {
            return;
        };
        let positions = self.partitions.iter().enumerate().map(|(nth, partition)| (partition.number, nth));
        let mut positions: BTreeMap<usize, usize> = positions.collect();
        let mut is_timed_out = false;
        while !is_timed_out && !self.is_complete(results) {
            is_timed_out = tokio::time::timeout_at(deadline, notifier.changed()).await.is_err();
            let Some(changed) = session.lock().take_changed() else { return };
            let image = cx.image();
            for partition in changed {
                let nth = *positions.entry(partition.number).or_insert(self.partitions.len());
                if nth < self.partitions.len() {
                    results.read_again(cx, &image, nth, partition.request, self.reader);
                } else {
                    results.read(cx, &image, &partition.key, partition.request, self.reader);
                    self.partitions.push(partition);
                }
                self.track(cx, results, nth);
            }
        }
    }

    /// Records a follower's read in its session, so that an idle partition is not read again.
    fn track(&self, cx: &Context, results: &mut ReadResults, nth: usize) {
        if self.reader.is_consumer() {
            return;
        }
        let (SessionMode::Full(session) | SessionMode::Incremental(session)) = &self.mode else {
            return results.mark_dirty(nth);
        };
        let mut session = session.lock();
        let RequestedPartition { number, key, .. } = &self.partitions[nth];
        let Some(changes) = session.changes_of(*number, key) else { return results.mark_dirty(nth) };
        results.track(nth, changes, *number, self.interest(cx));
        // Consumers that read from the follower wait for its high watermark (KIP-392). Below `min.insync.replicas` the
        // follower may have to lead, and could not raise the high watermark then.
        if cx.node.config.fetch.redirects_to_nearest_replica() || results.is_below_min_isr(nth) {
            let sent = session.sent_high_watermark(key);
            results.respond_at_once_if(nth, |high_watermark| sent.is_none_or(|sent| sent < high_watermark));
        }
    }

    /// Consumers wait for committed records, followers for appended ones. A follower that serves consumers waits for
    /// the high watermark too.
    fn interest(&self, cx: &Context) -> Interest {
        let is_follower = !self.reader.is_consumer();
        let committed = !is_follower || cx.node.config.fetch.redirects_to_nearest_replica();
        Interest { appended: is_follower, committed, other: is_follower }
    }

    /// Whether the follower may continue with a stream: once for each session. A stream sends no high watermark by
    /// itself, for which consumers that read from followers would wait.
    fn offers_stream(&self, cx: &Context) -> bool {
        matches!(self.mode, SessionMode::Full(_))
            && matches!(self.reader, Reader::Follower { is_broker: true, .. })
            && !cx.node.config.fetch.redirects_to_nearest_replica()
    }

    fn respond(&self, cx: &Context, mut results: ReadResults) -> ResponseFrame {
        if !self.reader.is_consumer() {
            cx.node.replicas.throttles().leader.take(results.throttled_bytes(), cx.now().mono);
        }
        let session_id = match &self.mode {
            SessionMode::Sessionless => 0,
            SessionMode::Full(session) | SessionMode::Incremental(session) => session.lock().id(),
        };
        results.count(self.reader);
        let endpoints = results.take_endpoints();
        let mut topics = match &self.mode {
            SessionMode::Sessionless => results.into_topics(|_, _| true),
            SessionMode::Full(session) | SessionMode::Incremental(session) => {
                results.into_topics(|key, reply| record_sent(&mut session.lock(), key, reply))
            }
        };
        topics.extend(self.invalid_topics.iter().map(unknown_topic));
        let offers_stream = self.offers_stream(cx);
        let mut reply = FetchReply { session_id, topics, endpoints, offers_stream, ..FetchReply::default() };
        if self.quota.is_some() {
            reply.throttle_time_ms = pause(cx, self.quota.as_ref(), reply.record_bytes());
        }
        encode(cx, reply)
    }
}

/// Counts the bytes of a response. Returns how long the client has to wait before the next request, in milliseconds.
pub(super) fn pause(cx: &Context, quota: Option<&Arc<QuotaBucket>>, bytes: usize) -> i32 {
    let Some(quota) = quota else { return 0 };
    quota.take(bytes as f64);
    let wait = quota.wait();
    REQUESTS.throttled(cx.timer.kind, wait);
    cx.peer.pace.pause(quota, wait);
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}

/// A random positive number.
fn new_session_id() -> i32 {
    (Uuid::new_v4().as_u128() as i32 & i32::MAX).max(1)
}

/// Updates the session with a partition's reply. Returns whether the response includes it.
fn record_sent(session: &mut FetchSession, key: &PartitionKey, reply: &mut PartitionReply) -> bool {
    // The session has known the topic id: the topic was deleted.
    if reply.error == ErrorCode::UnknownTopicId.code() && session.was_read(key) {
        reply.error = ErrorCode::UnknownTopicOrPartition.code();
    }
    let (offsets, has_records) = read_results::sent(reply);
    session.record_sent(key, offsets, has_records)
}

fn encode(cx: &Context, reply: FetchReply) -> ResponseFrame {
    cx.timer.count_error(reply.error);
    let partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.for_each(|partition| cx.timer.count_error(partition.error));
    let Envelope { correlation_id, version } = cx.envelope();
    reply.encode(correlation_id, version)
}

/// The partitions of the session or, without one, of the request. If a request repeats a partition, its last entry
/// counts.
fn partitions_to_read(request: SessionRequest, mode: &SessionMode) -> Vec<RequestedPartition> {
    match mode {
        SessionMode::Full(session) | SessionMode::Incremental(session) => session.lock().partitions_to_read(),
        SessionMode::Sessionless if request.partitions.len() > 1 => {
            let partitions = request.partitions.into_iter();
            let unique: IndexMap<_, _> =
                partitions.map(|partition| (partition.key, partition.request)).collect();
            unique.into_iter().enumerate().map(numbered).collect()
        }
        SessionMode::Sessionless => request.partitions,
    }
}

fn numbered((number, (key, request)): (usize, (PartitionKey, PartitionRequest))) -> RequestedPartition {
    RequestedPartition { number, key, request }
}

fn reader(request: &FetchRequest, cx: &Context) -> Reader {
    let version = cx.version();
    let (id, broker_epoch) = match &request.replica_state {
        state if version >= REPLICA_STATE_VERSION => (state.replica_id, BrokerEpoch(state.replica_epoch)),
        _ => (request.replica_id, BrokerEpoch::NONE),
    };
    match BrokerId(id.0).known() {
        Some(id) => Reader::Follower { id, broker_epoch, is_broker: cx.node.is_broker(&cx.peer) },
        None => Reader::Consumer {
            isolation: Isolation::from_wire(request.isolation_level),
            may_follow: version >= RACK_VERSION,
        },
    }
}

fn session_request(request: &FetchRequest, version: i16) -> SessionRequest {
    let by_id = version >= TOPIC_ID_VERSION;
    let partitions = request.topics.iter().flat_map(|topic| {
        let key = topic_key(by_id, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| {
            let request = PartitionRequest {
                fetch_offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
                log_start: partition.log_start_offset,
            };
            ((key.clone(), partition.partition), request)
        })
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let key = topic_key(by_id, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| (key.clone(), *partition))
    });
    SessionRequest {
        session_id: request.session_id,
        epoch: if version >= SESSION_VERSION { request.session_epoch } else { NO_SESSION_EPOCH },
        by_id,
        follower: None,
        partitions: partitions.enumerate().map(numbered).collect(),
        forgotten: forgotten.collect(),
    }
}

fn topic_key(by_id: bool, name: &TopicName, id: Uuid) -> TopicKey {
    if by_id {
        TopicKey::Id(id)
    } else {
        // A copy: sessions and waiting fetches must not keep the request's frame in memory.
        TopicKey::Name(TopicName(StrBytes::from_string(name.to_string())))
    }
}
