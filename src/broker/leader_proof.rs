//! Keeps track of whether the controller still lets this broker lead its partitions.
//!
//! ```text
//!   certain ── a tick is late, or the controller is silent ──► in doubt ── 2 s ──► overdue
//!      ▲                                                          │                   │
//!      └───────── a heartbeat is accepted, then the metadata is current ◄─────────────┘
//! ```
//! In doubt, `acks=1` waits for the commit of its records. Once the proof is overdue, the followers of each partition
//! decide, and clients are [redirected](super::redirection). The task runs on the thread of the heartbeats, so it is
//! late whenever they are.

use super::pauses::Pauses;
use super::registration::RETRY_INTERVAL;
use crate::api::BrokerContext;
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::Mono;
use host::metadata_wait::catch_up;
use peer::{DesiredState, HeartbeatSender};
use raft::LeaderHeartbeats;
use replication::partition::state::LagLimits;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The default session timeout. The controller's own setting counts, so a longer one here proves nothing.
const MAX_SESSION: Duration = Duration::from_millis(350);
/// Longer than an election of the controller.
const MAX_DOUBT: Duration = Duration::from_secs(2);

pub struct ProofWatch {
    pub node: Arc<BrokerContext>,
    pub heartbeats: HeartbeatSender,
    pub is_overdue: watch::Sender<bool>,
    pub pauses: Arc<Pauses>,
}

impl ProofWatch {
    /// Runs until `desired` is [`DesiredState::Stopped`].
    pub async fn run(mut self, mut desired: watch::Receiver<DesiredState>) {
        let node = self.node.clone();
        tokio::select! {
            _ = self.watch() => {}
            _ = desired.wait_for(|desired| *desired == DesiredState::Stopped) => {}
        }
        node.replicas.certainty().renew(Mono::MAX);
        self.is_overdue.send_replace(false);
    }

    async fn watch(&mut self) -> Infallible {
        let node = self.node.clone();
        // Nobody can replace the only broker, whose idle node then need not wake up.
        let _ = node.metadata.watch().wait_for(|image| image.brokers.iter().nth(1).is_some()).await;
        let certainty = node.replicas.certainty();
        certainty.set_follower_timeout(LagLimits::of(&node.config).unserved);
        let ticks = Ticks::new(&node, self.heartbeats.quorum.heartbeats().clone(), self.pauses.clone());
        let is_overdue = self.is_overdue.clone();
        loop {
            let renew = |until| {
                let is_heard = self.heartbeats.is_heard();
                if is_heard {
                    certainty.renew(until);
                }
                is_heard
            };
            ticks.until_pause(renew).await;
            let overdue = async {
                sleep(MAX_DOUBT).await;
                certainty.rely_on_followers();
                is_overdue.send_replace(true);
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = self.resolve_doubt(&ticks) => {}
                () = overdue => {}
            }
            is_overdue.send_if_modified(std::mem::take);
        }
    }

    /// Begins anew after another pause, which outdates what it has found out.
    async fn resolve_doubt(&mut self, ticks: &Ticks) {
        loop {
            tokio::select! {
                biased;
                () = ticks.until_pause(|_| true) => {}
                () = self.confirm() => return,
            }
        }
    }

    /// Returns once the replicas have their current roles. After the heartbeat, the controller decides on no fencing
    /// for this silence. An earlier decision is committed before it answers a command, for which it needs a majority.
    async fn confirm(&mut self) {
        let metadata = self.node.metadata.clone();
        let term = || metadata.status().borrow().term;
        let backoff = RetryBackoff::new(RETRY_INTERVAL);
        loop {
            let before = term();
            let is_suspended = *self.heartbeats.is_suspended.borrow();
            let is_accepted = !is_suspended && self.heartbeats.send().await && self.heartbeats.is_heard();
            if is_accepted && catch_up(&metadata).await.is_ok() && term() == before {
                return self.node.replicas.roles_assigned(metadata.image().applied.index).await;
            }
            backoff.wait().await;
        }
    }
}

/// Shows that this process runs.
struct Ticks {
    clock: Clock,
    heartbeats: LeaderHeartbeats,
    /// A longer time between two ticks is a pause.
    span: Duration,
    pauses: Arc<Pauses>,
}

impl Ticks {
    fn new(node: &BrokerContext, heartbeats: LeaderHeartbeats, pauses: Arc<Pauses>) -> Ticks {
        let session = Duration::from_millis(node.config.heartbeats.session_timeout_ms.max(10) as u64);
        // The last heartbeat may be older than the last tick.
        let span = session.min(MAX_SESSION) * 5 / 7;
        Ticks { clock: node.clock, heartbeats, span, pauses }
    }

    /// Calls `on_tick` with the time by which the next tick is due. Returns when one is late, or `on_tick` returns
    /// false.
    async fn until_pause(&self, on_tick: impl Fn(Mono) -> bool) {
        let mut last = self.clock.mono();
        while on_tick(last.plus(self.span)) {
            self.heartbeats.within(self.span * 3 / 5).await;
            let now = self.clock.mono();
            if now.since(last) >= self.span {
                return self.pauses.note(now.since(last));
            }
            last = now;
        }
    }
}
