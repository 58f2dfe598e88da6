//! The responses of a broker that sends its clients to other brokers, because it may have been replaced.
//! `broker::redirection` decides when.

use super::context::Context;
use common::types::{ErrorCode, TopicPartition};
use replication::partition::replica::Replica;
use std::sync::atomic::Ordering;
use transport::wire::header::COMMAND_CLIENT_ID;

/// The reason for closing a connection. On an open one, the client would ask this broker again.
pub(super) const REDIRECTED: &str =
    "this broker may have been replaced, so the client should ask another one";

/// Nodes, which send no client id, are not redirected. The `drave` commands show what this broker knows.
pub(super) fn is_redirected(cx: &Context) -> bool {
    cx.node.is_redirecting.load(Ordering::Relaxed)
        && cx.peer.traffic.client_id().is_some_and(|id| id != COMMAND_CLIENT_ID)
}

/// Whether a response must not name this broker as the leader of the partition.
pub(super) fn hides_leader(cx: &Context, partition: TopicPartition) -> bool {
    is_redirected(cx) && cx.node.replicas.get(partition).is_ok_and(|it| it.may_have_successor(cx.now().mono))
}

/// Refuses a consumer's read, because librdkafka may otherwise reconnect without asking for metadata.
pub(super) fn check_read(cx: &Context, replica: &Replica) -> Result<(), ErrorCode> {
    if is_redirected(cx) && (!replica.published_offsets().leads || replica.may_have_successor(cx.now().mono))
    {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(())
}
