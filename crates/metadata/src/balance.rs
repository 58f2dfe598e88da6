//! Moves leadership back to the preferred leaders at intervals (`auto.leader.rebalance.enable`).

use super::Metadata;
use super::controller::RebalanceLeaders;
use std::time::Duration;
use tokio::time::sleep;

/// Runs until this node's quorum stops, and acts while this node leads it. Failures are retried at the next interval.
pub async fn rebalance_leaders(metadata: Metadata, interval: Duration) {
    let status = metadata.status();
    while status.has_changed().is_ok() {
        sleep(interval).await;
        let is_leader = || status.borrow().leader_ready;
        while is_leader() && metadata.submit(RebalanceLeaders).await == Ok(true) {}
    }
}
