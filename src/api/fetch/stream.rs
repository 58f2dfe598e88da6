//! Serves replication streams (`transport::wire::replica_stream`), which followers use instead of Fetch.

use crate::api::context::BrokerContext;
use common::metrics::{RequestKind, RequestTimer};
use replication::replica::LeaderStream;
use std::sync::Arc;
use storage::sync::Mutex;
use transport::wire::replica_fetch;
use transport::wire::replica_stream::{
    StreamAcknowledgement, StreamRequest, StreamStart, encode_end, encode_parts,
};
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

const MALFORMED: &str = "a malformed request of a replication stream";

/// The stream of a connection, from its start on.
type ConnectionStream = Mutex<Option<Arc<LeaderStream>>>;

/// Serves a request of a follower, which has the right to act as a broker now.
pub fn serve_stream(node: &Arc<BrokerContext>, follower: &Arc<ClientInfo>, frame: &RequestFrame) -> Outgoing {
    match StreamRequest::decode(&frame.body) {
        Some(StreamRequest::Start(start)) => begin(node, follower, &start, frame.header.correlation_id),
        Some(StreamRequest::Acknowledge(ends)) => {
            continue_stream(node.clone(), follower.clone(), &ends, frame)
        }
        None => Outgoing::Close(MALFORMED),
    }
}

fn begin(node: &BrokerContext, follower: &ClientInfo, start: &StreamStart, id: i32) -> Outgoing {
    let Some(slot) = follower.state::<ConnectionStream>() else { return Outgoing::Close(MALFORMED) };
    let stream = LeaderStream::start(start, &node.replicas, &node.isr, node.clock.mono());
    if stream.is_some() {
        node.follower_sessions.end(start.session_id);
    }
    let response = if stream.is_some() { encode_parts(id, vec![]) } else { encode_end(id) };
    *slot.lock() = stream.map(Arc::new);
    Outgoing::Now(response)
}

/// Records acknowledgements. The response waits for records.
fn continue_stream(
    node: Arc<BrokerContext>,
    follower: Arc<ClientInfo>,
    ends: &[StreamAcknowledgement],
    frame: &RequestFrame,
) -> Outgoing {
    let stream = follower.state::<ConnectionStream>().and_then(|slot| slot.lock().clone());
    let Some(stream) = stream else { return Outgoing::Close(MALFORMED) };
    stream.acknowledge(ends, &node.isr, node.clock.mono());
    let id = frame.header.correlation_id;
    let mut timer = RequestTimer::begin(replica_fetch::KEY, replica_fetch::VERSION, frame.received);
    timer.kind = RequestKind::FollowerFetch;
    let timer = timer.park();
    Outgoing::Later(Box::pin(async move {
        let parts = stream.next_frame(node.clock).await;
        timer.answered();
        // The follower may have lost its rights since.
        let is_permitted = node.is_broker(&follower) && follower.permits_requests();
        parts.filter(|_| is_permitted).map_or_else(|| encode_end(id), |parts| encode_parts(id, parts))
    }))
}
