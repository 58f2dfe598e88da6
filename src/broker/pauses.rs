//! Notices that this process has stood still, and finds out whether it still leads its partitions.
//!
//! ```text
//!   running ── a tick is late ──► in doubt ── a heartbeat is accepted, then the metadata is current ──► running
//!                                    └─────── or 2 s without an outcome ─────────────────────────────►
//! ```
//! In doubt, `acks=1` waits for the commit of its records. The task runs on the thread of the heartbeats, so it is late
//! whenever they are.

use super::registration::RETRY_INTERVAL;
use crate::api::BrokerContext;
use common::retries::RetryBackoff;
use common::types::Mono;
use host::metadata_wait::catch_up;
use peer::{DesiredState, HeartbeatSender};
use raft::LeaderHeartbeats;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The default session timeout. The controller's own setting counts, so a longer one here proves nothing.
const MAX_SESSION: Duration = Duration::from_millis(350);
/// Without a quorum there is no outcome, but no other leader either.
const MAX_DOUBT: Duration = Duration::from_secs(2);

pub struct PauseWatch {
    pub node: Arc<BrokerContext>,
    pub heartbeats: HeartbeatSender,
}

impl PauseWatch {
    /// Runs until `desired` is [`DesiredState::Stopped`].
    pub async fn run(mut self, mut desired: watch::Receiver<DesiredState>) {
        let node = self.node.clone();
        tokio::select! {
            _ = self.watch() => {}
            _ = desired.wait_for(|desired| *desired == DesiredState::Stopped) => {}
        }
        node.certainty.renew(Mono::MAX);
    }

    async fn watch(&mut self) -> Infallible {
        let (node, ticks) = (self.node.clone(), self.heartbeats.quorum.heartbeats().clone());
        let session = Duration::from_millis(node.config.heartbeats.session_timeout_ms.max(10) as u64);
        // The last heartbeat may be older than the last tick.
        let span = session.min(MAX_SESSION) * 5 / 7;
        // Nobody can replace the only broker, whose idle node then need not wake up.
        let _ = node.metadata.watch().wait_for(|image| image.brokers.iter().nth(1).is_some()).await;
        loop {
            tick_until_pause(&node, &ticks, span, |until| node.certainty.renew(until)).await;
            self.resolve_doubt(&ticks, span).await;
        }
    }

    /// Begins anew after another pause, which outdates what it has found out.
    async fn resolve_doubt(&mut self, ticks: &LeaderHeartbeats, span: Duration) {
        let node = self.node.clone();
        loop {
            tokio::select! {
                biased;
                () = tick_until_pause(&node, ticks, span, |_| ()) => {}
                _ = timeout(MAX_DOUBT, self.confirm()) => return,
            }
        }
    }

    /// Returns once the replicas have their current roles. After the heartbeat, the controller decides on no fencing
    /// for this pause. An earlier decision is committed before it answers a command, for which it needs a majority.
    async fn confirm(&mut self) {
        let metadata = self.node.metadata.clone();
        let term = || metadata.status().borrow().term;
        let backoff = RetryBackoff::new(RETRY_INTERVAL);
        loop {
            let before = term();
            if self.heartbeats.send().await && catch_up(&metadata).await.is_ok() && term() == before {
                return self.node.replicas.roles_assigned(metadata.image().applied.index).await;
            }
            backoff.wait().await;
        }
    }
}

/// Calls `on_tick` with the time by which the next tick is due, and returns when one is late.
async fn tick_until_pause(
    node: &BrokerContext,
    ticks: &LeaderHeartbeats,
    span: Duration,
    on_tick: impl Fn(Mono),
) {
    let mut now = node.clock.mono();
    loop {
        let due = now.plus(span);
        on_tick(due);
        ticks.within(span * 3 / 5).await;
        now = node.clock.mono();
        if now >= due {
            return;
        }
    }
}
