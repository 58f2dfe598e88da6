//! Serves replication streams (`transport::wire::replica_stream`), which followers use instead of Fetch.

use crate::api::context::BrokerContext;
use common::metrics::{RequestKind, RequestTimer};
use futures_util::future::BoxFuture;
use replication::replica::{FollowerConnection, FrameConfirmation, LeaderStream, UnsentFrames};
use std::io;
use std::sync::Arc;
use transport::wire::replica_fetch;
use transport::wire::replica_stream::{FrameEncoder, KEY, StreamRequest};
use transport::wire::response_stream::{FrameOutput, StreamHandler};
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

const MALFORMED: &str = "malformed request on a replication stream";

/// The stream of a connection, from its start on.
struct ServedStream {
    follower: Follower,
    stream: Arc<LeaderStream>,
    max_request_len: usize,
}

#[derive(Clone)]
struct Follower {
    node: Arc<BrokerContext>,
    client: Arc<ClientInfo>,
}

/// Starts the stream of a follower, which has the right to act as a broker now.
pub fn serve_stream(node: Arc<BrokerContext>, client: Arc<ClientInfo>, frame: &RequestFrame) -> Outgoing {
    let Some(StreamRequest::Start(start)) = StreamRequest::decode(&frame.body) else {
        return Outgoing::Close(MALFORMED);
    };
    let id = frame.header.correlation_id;
    let (serves_consumers, now) = (node.config.fetch.redirects_to_nearest_replica(), node.clock.mono());
    let Some(stream) = LeaderStream::start(&start, serves_consumers, &node.replicas, &node.isr, now) else {
        return Outgoing::Now(FrameEncoder::default().end(id).into());
    };
    node.follower_sessions.end(start.session_id);
    let follower = Follower { node, client };
    let served = ServedStream { follower, stream, max_request_len: start.max_request_len() };
    Outgoing::Stream(FrameEncoder::default().window_offer(id).into(), Box::new(served))
}

impl Follower {
    /// It may have lost its rights since the start.
    fn is_permitted(&self) -> bool {
        self.node.is_broker(&self.client) && self.client.permits_requests()
    }
}

impl StreamHandler for ServedStream {
    fn max_request_len(&self) -> usize {
        self.max_request_len
    }

    fn receive(&self, frame: &RequestFrame) -> Result<(), &'static str> {
        let (KEY, Some(StreamRequest::Confirm { frames, ends })) =
            (frame.header.api_key, StreamRequest::decode(&frame.body))
        else {
            return Err(MALFORMED);
        };
        if !self.follower.is_permitted() {
            return Err(
                "the follower is no longer authorized to act as a broker, or its session has expired",
            );
        }
        let mut timer = RequestTimer::begin(replica_fetch::KEY, replica_fetch::VERSION, frame.received);
        timer.kind = RequestKind::FollowerFetch;
        let confirmation =
            FrameConfirmation { correlation_id: frame.header.correlation_id, timer: timer.park(), frames };
        let node = &self.follower.node;
        let accepted =
            self.stream.acknowledge(&ends, confirmation, &node.isr, node.clock.mono_at(frame.received));
        accepted.map_err(
            |UnsentFrames| "the follower has confirmed more frames of a replication stream than it was sent",
        )
    }

    fn respond(&self, output: Box<dyn FrameOutput>) -> BoxFuture<'_, io::Error> {
        let follower = self.follower.clone();
        let connection =
            FollowerConnection { output, is_permitted: Box::new(move || follower.is_permitted()) };
        Box::pin(self.stream.send_frames(connection, self.follower.node.clock))
    }
}
