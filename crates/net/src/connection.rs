//! A connection: one task that reads requests, handles them and sends the responses.
//!
//! ```text
//!   socket ── Reader ── frame ── Service ── Outgoing ── Replies ── socket
//!                                   │ Later: queued in order while the next frame is read
//!                                   │ Later, for a client's read: the next request waits for it
//!                                   └ not ready: no frame is read, queued responses are sent
//! ```
//! The task shares no state with others: a request with an immediate response costs one read, one write and one
//! wake-up.
//!
//! A future is as large as its largest step. All steps but the wait for a request are therefore boxed, and an idle
//! connection has no memory for them.

mod open;
mod pause;

pub(crate) use open::{AcceptedClient, handshake, report_failure};

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Request;
use tokio::task::yield_now;
use tokio::time::Instant;
use tracing::debug;

use super::budget::{Charge, MemoryBudgets};
use super::close::{CloseReason, refusal_of};
use super::disconnect::DisconnectDetector;
use super::idle::IdleTimer;
use super::listener::ListenerTerms;
use super::login::PendingLogin;
use super::reader::{FrameReader, ReceiveError};
use super::registry::{ConnectionSlot, ShutdownPhase};
use super::replies::Replies;
use super::server::{ConnectionContext, RequestHandler};
use super::stream::{SocketOutput, receive_requests};
use super::surplus::ConnectionClass;
use super::time_slice;
use common::audit::HeldLogin;
use common::metrics::CountedConnection;
use common::quota::ClientPace;
use transport::messages;
use transport::tls::{Output, Stream, StreamInput};
use transport::wire::deadline;
use transport::wire::frame_input::FrameInput;
use transport::wire::header::{COMMAND_CLIENT_ID, HeaderError, PEER_KEYS, is_quorum_api};
use transport::wire::node_identity::NodeIdentity;
use transport::wire::response_stream::StreamHandler;
use transport::wire::{ClientInfo, Outgoing, RequestFrame, RequestHeader};

/// The APIs that can wait before they read their result. A later request would otherwise return an older state in a
/// later response, such as an end offset below the high watermark of a Fetch.
const WAITING_READS: [i16; 11] = [
    messages::FetchRequest::KEY,
    messages::ShareFetchRequest::KEY,
    messages::OffsetFetchRequest::KEY,
    messages::DescribeShareGroupOffsetsRequest::KEY,
    messages::ListGroupsRequest::KEY,
    messages::DescribeGroupsRequest::KEY,
    messages::ConsumerGroupDescribeRequest::KEY,
    messages::ShareGroupDescribeRequest::KEY,
    messages::StreamsGroupDescribeRequest::KEY,
    messages::ListTransactionsRequest::KEY,
    messages::DescribeTransactionsRequest::KEY,
];
/// Further APIs whose response is all that a client wants from them. A topic that a Metadata request would have created
/// automatically is created by the next one.
const OTHER_READS: [i16; 6] = [
    messages::MetadataRequest::KEY,
    messages::ListOffsetsRequest::KEY,
    messages::DescribeConfigsRequest::KEY,
    messages::DescribeLogDirsRequest::KEY,
    messages::DescribeProducersRequest::KEY,
    messages::DescribeTopicPartitionsRequest::KEY,
];

const FETCHES: [i16; 2] = [messages::FetchRequest::KEY, messages::ShareFetchRequest::KEY];

/// Serves a connection until it closes. Dropping the slot then frees its place under the connection limits.
pub(super) fn run(
    accepted: AcceptedClient,
    service: Arc<dyn RequestHandler>,
    shared: Arc<ConnectionContext>,
) -> impl Future<Output = ()> {
    let opening = Box::pin(open::open(accepted, service.clone(), shared));
    async move {
        let Some(mut opened) = opening.await else { return };
        let peer = opened.connection.peer.clone();
        let shared = opened.connection.shared.clone();
        let reason = loop {
            if opened.reader.release_if_empty()
                && let Err(reason) = poll_fn(|cx| opened.poll_readable(cx)).await
            {
                break reason;
            }
            if let Err(reason) = Box::pin(opened.serve_request(&*service, &shared.budgets, &peer.pace)).await
            {
                break reason;
            }
            if let Some(handler) = opened.connection.stream_handler.take() {
                let received = opened.reader.into_received();
                break Box::pin(opened.connection.serve_stream(opened.stream, received, &*handler)).await;
            }
        };
        let reason = match reason {
            CloseReason::Read(ReceiveError::ForPeers(key)) => {
                CloseReason::NoNode { key, principal: peer.principal() }
            }
            other => other,
        };
        log_close(&shared, peer.remote, &peer.listener, &reason);
    }
}

/// Whether the sender looks for its leaders again after a disconnection. Nodes send no client id.
fn is_of_client(header: &RequestHeader) -> bool {
    match header.client_id.as_deref() {
        None => false,
        Some(COMMAND_CLIENT_ID) => FETCHES.contains(&header.api_key),
        Some(_) => true,
    }
}

fn log_close(shared: &ConnectionContext, remote: SocketAddr, listener: &str, reason: &CloseReason) {
    if reason.is_fault() {
        shared.warnings.warn(format_args!("closing {remote} ({listener}): {reason}"));
    } else {
        debug!("closing {remote} ({listener}): {reason}");
    }
}

/// The socket is dropped first, and then its place under the limits.
struct OpenConnection {
    stream: Stream,
    reader: FrameReader,
    connection: Connection,
    _counted: Option<CountedConnection>,
}

/// The receiving side of a connection, with the limits for its requests. It borrows them, because all connections would
/// change the same counter with a clone for each request.
struct Source<'a> {
    reader: &'a mut FrameReader,
    input: StreamInput<'a>,
    budgets: &'a MemoryBudgets,
    pace: &'a ClientPace,
}

/// A request after [`Connection::begin_request`].
struct BegunRequest {
    /// The bytes of the group, if it consists of Produce requests.
    produced: usize,
    /// Its frame, if it was not handled.
    waiting: Option<RequestFrame>,
}

struct Connection {
    replies: Replies,
    idle: IdleTimer,
    disconnect: DisconnectDetector,
    slot: ConnectionSlot,
    class: ConnectionClass,
    listener: ListenerTerms,
    /// Set until the client has identified itself.
    pending_login: Option<PendingLogin>,
    /// Set until the first request of a client that may act as a node. An administrator can have the same principal.
    held_login: Option<HeldLogin>,
    /// Set by a request that turns the connection into a stream.
    stream_handler: Option<Box<dyn StreamHandler>>,
    peer: Arc<ClientInfo>,
    shared: Arc<ConnectionContext>,
}

impl OpenConnection {
    fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        let (input, half) = self.stream.split();
        self.connection.poll_receive(cx, half.output(), &mut false, |cx| {
            input.poll_readable(cx).map_err(ReceiveError::Io)
        })
    }

    /// Serves a request, and waits until the client may send the next one.
    async fn serve_request(
        &mut self,
        service: &dyn RequestHandler,
        budgets: &MemoryBudgets,
        pace: &ClientPace,
    ) -> Result<(), CloseReason> {
        let (input, half) = self.stream.split();
        let output = half.output();
        let mut source = Source { reader: &mut self.reader, input, budgets, pace };
        match self.connection.one_request(&mut source, output, service).await {
            Err(reason @ CloseReason::Service { .. }) => {
                return Err(self.connection.close(reason, output).await);
            }
            served => served?,
        }
        if self.connection.stream_handler.is_some() {
            return Ok(());
        }
        if pace.is_limited() {
            self.connection.wait_out_pause(output).await?;
        }
        if self.connection.peer.disk_share.is_waiting() {
            self.connection.wait_for_disk(output).await?;
        }
        Ok(())
    }
}

impl Connection {
    /// Leaves all further requests to `handler`. `received` are the first bytes of them.
    async fn serve_stream(
        &mut self,
        stream: Stream,
        received: Vec<u8>,
        handler: &dyn StreamHandler,
    ) -> CloseReason {
        let (input, socket) = stream.into_split();
        let input = FrameInput::new(input, &received, 1..=handler.max_request_len());
        let replies = std::mem::take(&mut self.replies).for_stream();
        let output = SocketOutput { socket, replies, peer: self.peer.clone() };
        let responding = handler.respond(Box::new(output));
        tokio::select! {
            biased;
            Err(reason) = receive_requests(input, handler, &self.peer, &mut self.idle) => reason,
            error = responding => CloseReason::Send(error),
            () = self.slot.control.stopping() => CloseReason::Stopped,
        }
    }

    /// Lifts the limits for clients that have not identified themselves.
    fn admit(&mut self, reader: &mut FrameReader, service: &dyn RequestHandler) {
        self.pending_login = None;
        self.held_login = self.peer.take_login().filter(|_| service.is_node(&self.peer));
        self.set_limits(reader);
    }

    fn set_limits(&self, reader: &mut FrameReader) {
        reader.admit(self.shared.settings.max_request_bytes, self.listener.is_node(&self.peer));
    }

    async fn one_request(
        &mut self,
        source: &mut Source<'_>,
        output: Output<'_>,
        service: &dyn RequestHandler,
    ) -> Result<(), CloseReason> {
        if self.replies.has_waiting_read() {
            Box::pin(self.wait_behind_read(source, output)).await?;
        }
        let (bytes, charge) = self.next_frame(source, output).await?;
        // A client with an endless stream of requests must not block the thread for others.
        if time_slice::is_used_up() {
            poll_fn(|cx| Poll::Ready(self.send(cx, output))).await?;
            yield_now().await;
        }
        let BegunRequest { produced, waiting } = self.begin_request(source.reader, bytes, service)?;
        if let Some(frame) = waiting.filter(|frame| !self.is_abandoned(&frame.header, output)) {
            if is_quorum_api(frame.header.api_key) && self.pending_login.is_none() {
                // The client may have gained or lost the permission.
                self.set_limits(source.reader);
            }
            self.finish_request(frame, charge, output, service).await?;
            if self.pending_login.is_some() && self.peer.is_identified() {
                self.idle = IdleTimer::new(self.shared.settings.max_idle);
                self.admit(source.reader, service);
            }
        }
        self.replies.count_produced(produced, self.idle.last_active);
        Ok(())
    }

    /// Whether to skip a request that changes nothing. A client that has closed only its own side still waits for the
    /// response, so a node that keeps up serves it.
    fn is_abandoned(&self, RequestHeader { api_key, .. }: &RequestHeader, output: Output<'_>) -> bool {
        // ShareFetch carries acknowledgements.
        let changes_nothing = || {
            *api_key != messages::ShareFetchRequest::KEY
                && (WAITING_READS.contains(api_key) || OTHER_READS.contains(api_key))
        };
        self.shared.load.is_overloaded() && changes_nothing() && output.has_hung_up()
    }

    /// Handles a request unless its handler may wait.
    fn begin_request(
        &mut self,
        reader: &mut FrameReader,
        bytes: Bytes,
        service: &dyn RequestHandler,
    ) -> Result<BegunRequest, CloseReason> {
        let addressee = NodeIdentity::in_request(&bytes).inspect(|_| self.peer.traffic.mark_as_node());
        let deadline = addressee.as_ref().and_then(|_| deadline::in_request(&bytes));
        let frame = self.read_group(reader, bytes)?;
        if self.held_login.is_some() {
            let is_node = addressee.is_some() || PEER_KEYS.contains(&frame.header.api_key);
            self.held_login.take().filter(|_| is_node).into_iter().for_each(HeldLogin::record_once);
        }
        self.class.check(&self.peer, &frame.header, service)?;
        if let Some(addressee) = addressee
            && self.peer.is_identified()
            && let Some(me) = service.identity().filter(|me| !me.matches(&addressee))
        {
            // The sender closes the connection. A reset from this side could discard the refusal.
            self.replies.push(me.refusal(frame.header.correlation_id));
            return Ok(BegunRequest { produced: 0, waiting: None });
        }
        let group = std::iter::once(&frame).chain(&frame.following);
        if let Some(deadline) = deadline
            && let age = self.peer.connected_at.elapsed()
            && age >= deadline
        {
            group.for_each(|late| self.replies.push(deadline::refusal(late.header.correlation_id, age)));
            return Ok(BegunRequest { produced: 0, waiting: None });
        }
        let produced =
            group.filter(|it| it.header.api_key == ApiKey::Produce as i16).map(|it| it.body.len()).sum();
        let Some(outgoing) = service.call_at_once(&self.peer, &frame) else {
            return Ok(BegunRequest { produced, waiting: Some(frame) });
        };
        self.queue(outgoing).map_err(refusal_of(&frame.header))?;
        Ok(BegunRequest { produced, waiting: None })
    }

    /// Reads the header of a request, and takes the requests that belong to its group.
    fn read_group(&mut self, reader: &mut FrameReader, bytes: Bytes) -> Result<RequestFrame, HeaderError> {
        let received = Instant::now();
        // Each request of a limited client is counted, and its response has a throttle time of its own.
        let group = if self.peer.pace.is_limited() { vec![] } else { reader.take_group(&bytes) };
        let size = bytes.len() + group.iter().map(Bytes::len).sum::<usize>();
        let mut frame = if self.peer.expects_bare_token() {
            RequestFrame::bare_token(bytes, received)
        } else {
            RequestFrame::read(bytes, received)?
        };
        for bytes in group {
            frame.following.push(RequestFrame::read(bytes, received)?);
        }
        self.peer.traffic.received(1 + frame.following.len(), size, frame.header.client_id.as_deref());
        if is_of_client(&frame.header) {
            self.slot.control.mark_as_client();
        }
        if self.pending_login.is_none() {
            self.idle.last_active = received;
        }
        Ok(frame)
    }

    /// Runs the handler of a request. The frame is charged until it returns. Parked responses to clients keep no
    /// request bytes; those to nodes keep the charge.
    async fn finish_request(
        &mut self,
        mut frame: RequestFrame,
        charge: Charge,
        output: Output<'_>,
        service: &dyn RequestHandler,
    ) -> Result<(), CloseReason> {
        let mut charge = Some(charge);
        if PEER_KEYS.contains(&frame.header.api_key) {
            frame.hold = charge.take().and_then(Charge::hold);
        }
        let refusal = refusal_of(&frame.header);
        let is_read = self.is_read_of_client(&frame.header, service);
        match self.outcome(service.call(self.peer.clone(), frame), output).await? {
            Outgoing::Later(reply) if is_read => self.replies.park_read(reply),
            outgoing => self.queue(outgoing).map_err(refusal)?,
        }
        Ok(())
    }

    /// Nodes are exempt, because unrelated tasks share their connections. They send no client id.
    fn is_read_of_client(&self, header: &RequestHeader, service: &dyn RequestHandler) -> bool {
        WAITING_READS.contains(&header.api_key)
            && (header.client_id.is_some() || !service.is_node(&self.peer))
    }

    /// Queues the responses to a request or a group. Fails if the connection must close.
    fn queue(&mut self, outgoing: Outgoing) -> Result<(), &'static str> {
        match outgoing {
            Outgoing::Now(reply) => self.replies.push(reply),
            Outgoing::Later(reply) => self.replies.park(reply),
            Outgoing::Nothing => {}
            Outgoing::Close(reason) => return Err(reason),
            Outgoing::Group(all) => all.into_iter().try_for_each(|outgoing| self.queue(outgoing))?,
            Outgoing::Stream(reply, handler) => {
                self.replies.push(reply);
                self.stream_handler = Some(handler);
            }
        }
        Ok(())
    }

    /// Receives the next frame and sends responses meanwhile. A buffered frame goes first, so that small responses are
    /// sent together.
    async fn next_frame(
        &mut self,
        source: &mut Source<'_>,
        output: Output<'_>,
    ) -> Result<(Bytes, Charge), CloseReason> {
        if !self.replies.should_send()
            && !self.replies.is_full()
            && !self.peer.pace.is_limited()
            && let Some(frame) = source.reader.buffered()?
        {
            return Ok((frame, Charge::default()));
        }
        let Source { reader, input, budgets, pace } = source;
        let mut next = pin!(reader.next(input, budgets, pace));
        let mut has_begun = false;
        poll_fn(|cx| self.poll_receive(cx, output, &mut has_begun, |cx| next.as_mut().poll(cx))).await
    }

    /// Sends responses, and polls `receive` if the connection may read. A frame that has begun occupies memory for
    /// which others may wait, so that it must be completed or time out.
    fn poll_receive<T>(
        &mut self,
        cx: &mut Context<'_>,
        output: Output<'_>,
        has_begun: &mut bool,
        receive: impl FnOnce(&mut Context<'_>) -> Poll<Result<T, ReceiveError>>,
    ) -> Poll<Result<T, CloseReason>> {
        let phase = self.slot.control.poll_phase(cx);
        if phase == ShutdownPhase::Closing || self.send(cx, output)? && phase == ShutdownPhase::Draining {
            return Poll::Ready(Err(CloseReason::Stopped));
        }
        if self.replies.is_full() && !*has_begun {
            if self.disconnect.poll(cx, output).is_ready() {
                return Poll::Ready(Err(CloseReason::Read(ReceiveError::Eof)));
            }
        } else if phase == ShutdownPhase::Serving {
            *has_begun = true;
            if let Poll::Ready(received) = receive(cx) {
                return Poll::Ready(received.map_err(CloseReason::Read));
            }
        }
        self.poll_idle(cx).map(Err)
    }

    /// Ready once the connection has been idle for too long.
    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        ready!(self.idle.poll(cx));
        if !self.replies.is_blocked() && self.peer.is_in_use() {
            self.idle.last_active = Instant::now();
            ready!(self.idle.poll(cx));
        }
        Poll::Ready(if self.replies.is_blocked() { CloseReason::Stalled } else { CloseReason::Idle })
    }

    /// Runs a handler, and sends earlier responses while it waits.
    async fn outcome(
        &mut self,
        mut handler: BoxFuture<'_, Outgoing>,
        output: Output<'_>,
    ) -> Result<Outgoing, CloseReason> {
        poll_fn(|cx| {
            if let Poll::Ready(outgoing) = handler.as_mut().poll(cx) {
                return Poll::Ready(Ok(outgoing));
            }
            if self.slot.control.poll_phase(cx) == ShutdownPhase::Closing {
                return Poll::Ready(Err(CloseReason::Stopped));
            }
            self.send(cx, output)?;
            Poll::Pending
        })
        .await
    }

    /// Sends responses that are ready. Returns whether the queue is empty.
    fn send(&mut self, cx: &mut Context<'_>, output: Output<'_>) -> Result<bool, CloseReason> {
        let sent = self.replies.poll(cx, output).map_err(CloseReason::Send);
        let bytes = self.replies.take_sent();
        if bytes > 0 {
            self.peer.traffic.sent(bytes);
            self.idle.last_active = Instant::now();
        }
        match sent {
            Poll::Ready(done) => done.map(|()| true),
            Poll::Pending => Ok(false),
        }
    }

    /// Makes one attempt to send earlier responses before the connection closes.
    async fn close(&mut self, reason: CloseReason, output: Output<'_>) -> CloseReason {
        poll_fn(|cx| Poll::Ready(self.send(cx, output))).await.err().unwrap_or(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_future<A, B, C, F: Future>(_: impl Fn(A, B, C) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn an_idle_connection_keeps_no_memory_for_the_steps_of_a_request() {
        let bytes = size_of_future(run) + size_of::<OpenConnection>();
        assert!(bytes <= 1024, "{bytes} bytes");
    }
}
