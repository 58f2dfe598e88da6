//! Fetch: reads records for consumers and followers as ranges of files. A request for more bytes than there are waits
//! for changes (`partition::changes`).

mod progress;
mod read_results;
mod reader;
mod request;
pub mod session;
mod stream;

pub use progress::serve_progress;
pub use stream::serve_stream;

use super::context::{Context, Envelope};
use super::{Api, ApiReply, Handled, reply};
use common::metrics::{REQUESTS, RequestKind, RequestTimer};
use common::quota::QuotaBucket;
use common::seam;
use common::types::{ErrorCode, Uuid};
use futures_util::FutureExt;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use read_results::ReadResults;
use reader::{Reader, ReplicaLookup};
use replication::partition::changes::{ChangeNotifier, Interest};
use replication::partition::session_changes::FollowerProcess;
use request::{TOPIC_ID_VERSION, partitions_to_read, reader, session_request, take_invalid_topics};
use session::{FetchSession, PartitionKey, ReadConditions, RequestedPartition, SessionMode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::has_refused_read;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::wire::fetch_response::{FetchReply, PartitionReply, TopicReply};
use transport::wire::response::{Outgoing, ResponseFrame};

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
        let quota = consumer_quota(&cx, reader);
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
        let rack = has_rack.then(|| Arc::from(&*self.rack_id));
        if let Some(session) = mode.session().filter(|_| reader.is_consumer()) {
            session.lock().set_conditions(read_conditions(&cx, reader, rack.clone()));
        }
        let fetch = Fetch {
            rack,
            epoch: request.epoch,
            partitions: if is_throttled { vec![] } else { partitions_to_read(request, &mode) },
            mode,
            reader,
            invalid_topics,
            // A response never has more than max_bytes.
            min_bytes: if is_throttled { 0 } else { (self.min_bytes.max(0) as usize).min(max_bytes) },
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

fn consumer_quota(cx: &Context, reader: Reader) -> Option<Arc<QuotaBucket>> {
    if reader.is_consumer() { cx.limits()?.consumed_bytes.clone() } else { None }
}

fn read_conditions(cx: &Context, reader: Reader, rack: Option<Arc<str>>) -> ReadConditions {
    ReadConditions {
        metadata_index: cx.node.metadata.peek().applied.index,
        login: cx.peer.login_id(),
        reader,
        rack,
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
    /// The session epoch of the request.
    epoch: i32,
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
        let mut lookup = ReplicaLookup::new(cx);
        let mut results = ReadResults::new(self.partitions.len(), self.max_bytes, self.rack.clone());
        for (nth, RequestedPartition { key, request, .. }) in self.partitions.iter().enumerate() {
            results.read(cx, &mut lookup, key, *request, self.reader);
            if has_refused_read() {
                break;
            }
            self.track(cx, &mut results, nth);
        }
        results
    }

    fn is_complete(&self, results: &ReadResults) -> bool {
        let is_empty = self.partitions.is_empty() && self.mode.session().is_none();
        is_empty || !self.invalid_topics.is_empty() || results.is_complete(self.min_bytes)
    }

    async fn wait(mut self, cx: Context, mut results: ReadResults, max_wait: Duration) -> ResponseFrame {
        let deadline = Instant::now() + max_wait;
        match self.mode.session().cloned() {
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
            && let Ok(downloaded) = tokio::time::timeout_at(deadline, results.changed(&notifier)).await
        {
            let mut lookup = ReplicaLookup::new(cx);
            for nth in notifier.take_dirty().into_iter().chain(downloaded) {
                results.read_again(cx, &mut lookup, nth, self.partitions[nth].request, self.reader);
                self.track(cx, results, nth);
                // The partition may have been opened again as another replica.
                subscriptions[nth] = results.subscribe(nth, interest, &notifier);
            }
        }
    }

    /// Uses the subscriptions of the session, which outlast the request. Any partition of the session may change.
    async fn wait_for_session(
        &mut self,
        session: &Mutex<FetchSession>,
        cx: &Context,
        results: &mut ReadResults,
        deadline: Instant,
    ) {
        let Some(notifier) = session.lock().changes_for(self.epoch).map(|changes| changes.notifier().clone())
        else {
            return;
        };
        let positions = self.partitions.iter().enumerate().map(|(nth, partition)| (partition.number, nth));
        let mut positions: BTreeMap<usize, usize> = positions.collect();
        let mut is_timed_out = false;
        while !is_timed_out && !self.is_complete(results) {
            let downloaded = tokio::time::timeout_at(deadline, results.changed(&notifier)).await;
            is_timed_out = downloaded.is_err();
            let Some(changed) = session.lock().take_changed(self.epoch) else { return };
            let mut lookup = ReplicaLookup::new(cx);
            for nth in downloaded.unwrap_or_default() {
                results.read_again(cx, &mut lookup, nth, self.partitions[nth].request, self.reader);
                self.track(cx, results, nth);
            }
            for partition in changed {
                let nth = *positions.entry(partition.number).or_insert(self.partitions.len());
                if nth < self.partitions.len() {
                    results.read_again(cx, &mut lookup, nth, partition.request, self.reader);
                } else {
                    results.read(cx, &mut lookup, &partition.key, partition.request, self.reader);
                    self.partitions.push(partition);
                }
                self.track(cx, results, nth);
            }
        }
    }

    /// Records a read in its session, so that an idle partition is not read again.
    fn track(&self, cx: &Context, results: &mut ReadResults, nth: usize) {
        if !self.reader.is_consumer() {
            self.track_follower(cx, results, nth);
        } else if let Some(session) = self.mode.session()
            && let Some(changes) = session.lock().changes_for(self.epoch)
        {
            results.watch(nth, changes, self.partitions[nth].number, self.min_bytes);
        }
    }

    /// A consumer's partition becomes idle only with the response that reports its offsets.
    fn set_idle(&self, session: &mut FetchSession, results: &ReadResults) {
        let Some(changes) = session.changes_for(self.epoch) else { return };
        let idle = self.partitions.iter().enumerate().filter(|(nth, _)| results.is_idle(*nth));
        idle.for_each(|(_, partition)| changes.set_idle(partition.number));
    }

    fn track_follower(&self, cx: &Context, results: &mut ReadResults, nth: usize) {
        let Some(session) = self.mode.session() else { return results.mark_dirty(nth) };
        let mut session = session.lock();
        let RequestedPartition { number, key, .. } = &self.partitions[nth];
        let Some(changes) = session.changes_of(*number, key) else { return results.mark_dirty(nth) };
        results.track(nth, changes, *number, self.interest(cx));
        // Consumers that read from the follower wait for its high watermark (KIP-392). Without a spare replica, the
        // follower could not raise the high watermark if it had to lead.
        if cx.node.config.fetch.redirects_to_nearest_replica() || results.lacks_spare_replica(nth) {
            let sent = session.sent_high_watermark(key);
            results.respond_at_once_if(nth, |high_watermark| sent.is_none_or(|sent| sent < high_watermark));
        }
    }

    /// Consumers wait for committed records, followers for appended ones. A follower that serves consumers waits for
    /// the high watermark too.
    fn interest(&self, cx: &Context) -> Interest {
        let is_follower = !self.reader.is_consumer();
        let committed = !is_follower || cx.node.config.fetch.redirects_to_nearest_replica();
        Interest { appended: is_follower, committed, other: is_follower, once: false }
    }

    /// Whether the follower may continue with a stream: once for each session.
    fn offers_stream(&self) -> bool {
        matches!(self.mode, SessionMode::Full(_))
            && matches!(self.reader, Reader::Follower { is_broker: true, .. })
    }

    fn respond(&self, cx: &Context, mut results: ReadResults) -> ResponseFrame {
        if let Reader::Follower { id, broker_epoch, .. } = self.reader {
            let now = cx.now().mono;
            cx.node.replicas.throttles().leader.take(results.throttled_bytes(), now);
            results.excuse_skipped(FollowerProcess { id, broker_epoch }, now);
        }
        results.count(self.reader);
        let endpoints = results.take_endpoints();
        let (session_id, mut topics) = match self.mode.session().map(|session| session.lock()) {
            None => (0, results.into_topics(|_, _, _| true)),
            Some(mut session) => {
                self.set_idle(&mut session, &results);
                let topics =
                    results.into_topics(|key, reply, more| record_sent(&mut session, key, reply, more));
                (session.id(), topics)
            }
        };
        topics.extend(self.invalid_topics.iter().map(unknown_topic));
        let offers_stream = self.offers_stream();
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
fn record_sent(
    session: &mut FetchSession,
    key: &PartitionKey,
    reply: &mut PartitionReply,
    has_backlog: bool,
) -> bool {
    // The session has known the topic id: the topic was deleted.
    if reply.error == ErrorCode::UnknownTopicId.code() && session.was_read(key) {
        reply.error = ErrorCode::UnknownTopicOrPartition.code();
    }
    let (offsets, has_records) = read_results::sent(reply);
    session.record_sent(key, offsets, has_records, has_backlog)
}

fn encode(cx: &Context, reply: FetchReply) -> ResponseFrame {
    cx.timer.count_error(reply.error);
    let partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.for_each(|partition| cx.timer.count_error(partition.error));
    let Envelope { correlation_id, version } = cx.envelope();
    reply.encode(correlation_id, version)
}
