//! Serves the reports of followers that are receiving a long response.

use crate::api::context::BrokerContext;
use replication::partition::session_changes::FollowerProcess;
use transport::wire::{Outgoing, RequestFrame};

/// The sender has the right to act as a broker.
pub fn serve_progress(node: &BrokerContext, frame: &RequestFrame) -> Outgoing {
    peer::serve_fetch_progress(frame, |progress| {
        let follower = FollowerProcess { id: progress.follower, broker_epoch: progress.broker_epoch };
        let now = node.clock.mono();
        for replica in progress.partitions().filter_map(|at| node.replicas.get(at).ok()) {
            replica.follower_receives(follower, now);
        }
    })
}
