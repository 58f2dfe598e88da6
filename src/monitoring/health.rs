//! Health checks for orchestrators.
//!
//! - *Live*: the runtime that serves clients responds. Peers and disks do not count: an orchestrator would restart a
//!   cluster without a majority over and over.
//! - *Ready*: the node serves clients, and its replicas have been in sync at least once. So a rolling restart waits for
//!   each node to catch up before it stops the next one.

use super::{BrokerState, Monitoring};
use crate::api::Node;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The runtime answers within microseconds, unless all its threads hang.
const LIVE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Readiness {
    begun: Instant,
    was_in_sync: AtomicBool,
}

impl Default for Readiness {
    fn default() -> Readiness {
        Readiness { begun: Instant::now(), was_in_sync: AtomicBool::new(false) }
    }
}

impl Readiness {
    fn is_in_sync(&self, node: &Node) -> bool {
        let is_in_sync = || {
            let image = node.metadata.image();
            let me = node.config.node_id;
            // A reassignment can take hours, and the partition does not depend on its new replica yet.
            image
                .topics
                .hosted_by(me)
                .all(|(_, partition)| partition.isr.contains(&me) || partition.adding.contains(&me))
        };
        let is_in_sync = self.was_in_sync.load(Ordering::Relaxed)
            || is_in_sync()
            || node.config.monitoring.ready_timeout.is_some_and(|limit| self.begun.elapsed() > limit);
        self.was_in_sync.store(is_in_sync, Ordering::Relaxed);
        is_in_sync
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
            (_, Some(node)) if !self.0.readiness.is_in_sync(node) => {
                Err("replicas on this node are catching up")
            }
            _ => Ok(()),
        }
    }
}
