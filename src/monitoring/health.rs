//! Health checks for orchestrators.
//!
//! - *Live*: the runtime that serves clients responds. Peers and disks do not count: an orchestrator would restart a
//!   cluster without a majority over and over.
//! - *Ready*: the node serves clients, its replicas have been in sync at least once, and it has its vote. So a rolling
//!   restart waits for each node before it stops the next one. Conditions that waiting cannot mend do not count.

use super::{BrokerState, Monitoring};
use crate::api::Node;
use common::types::TopicPartition;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The runtime answers within microseconds, unless all its threads hang.
const LIVE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Readiness {
    begun: Instant,
    had_vote: AtomicBool,
    /// The replicas that had no leader to catch up from when all others were in sync. `None` before that.
    deferred: Mutex<Option<BTreeSet<TopicPartition>>>,
}

impl Default for Readiness {
    fn default() -> Readiness {
        Readiness { begun: Instant::now(), had_vote: AtomicBool::new(false), deferred: Mutex::default() }
    }
}

impl Readiness {
    fn check(&self, node: &Node) -> Result<(), &'static str> {
        if node.config.monitoring.ready_timeout.is_some_and(|limit| self.begun.elapsed() > limit) {
            Ok(())
        } else if !self.is_in_sync(node) {
            Err("replicas on this node are catching up")
        } else if self.awaits_vote(node) {
            Err("this controller is joining the voters of the metadata quorum")
        } else {
            Ok(())
        }
    }

    /// Without auto-join, no vote comes from waiting.
    fn awaits_vote(&self, node: &Node) -> bool {
        self.had_vote.fetch_or(peer::has_settled_vote(&node.metadata.status().borrow()), Ordering::Relaxed);
        node.config.roles.controller
            && node.config.controllers.auto_join
            && !self.had_vote.load(Ordering::Relaxed)
    }

    fn is_in_sync(&self, node: &Node) -> bool {
        let mut deferred = self.deferred.lock();
        if deferred.as_ref().is_some_and(BTreeSet::is_empty) {
            return true;
        }
        let (image, me) = (node.metadata.image(), node.config.node_id);
        let mut offline = BTreeSet::new();
        for (topic, partition) in image.topics.hosted_by(me) {
            let at = TopicPartition { topic: topic.id, partition: partition.index };
            // A reassignment can take hours, and the partition does not depend on its new replica yet.
            let is_behind = !partition.isr.contains(&me) && !partition.adding.contains(&me);
            if is_behind && deferred.as_ref().is_none_or(|deferred| deferred.contains(&at)) {
                if partition.leader.is_some() {
                    return false;
                }
                offline.insert(at);
            }
        }
        *deferred = Some(offline);
        true
    }
}

impl Monitoring {
    /// The error says why the process should be restarted.
    pub(super) async fn live(&self) -> Result<(), &'static str> {
        match timeout(LIVE_TIMEOUT, self.0.runtime.spawn(async {})).await {
            Ok(Ok(())) => Ok(()),
            _ => Err("the request handler threads are not responding"),
        }
    }

    /// The error says why the node should get no clients now.
    pub(super) fn ready(&self) -> Result<(), &'static str> {
        match (self.state(), self.0.node.get()) {
            (BrokerState::ShuttingDown, _) => Err("the node is shutting down"),
            (_, None) => Err("the node is starting"),
            (_, Some(node)) => self.0.readiness.check(node),
        }
    }
}
