//! The timers for heartbeats and elections.
//!
//! Keep-alives do not renew openraft's lease, so its election timer runs only while a member misses the leader:
//!
//! | this member | heartbeats | openraft's election timer |
//! |---|---|---|
//! | leads | sent by [`Timers`], partly as [keep-alives](crate::keep_alive) | stopped |
//! | has heard the leader | none | stopped |
//! | misses the leader | none | runs, and starts an election after its timeout |
//! | has a damaged log | none | stopped |
//! | is the only member | none | stopped; `supervisor` starts the election |

use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::spawn;

use crate::applier::Applier;
use crate::keep_alive::KeepAlive;
use crate::network::PeerNetwork;
use crate::receiver::Incoming;
use crate::settings::QuorumSettings;
use crate::types::{Membership, Types};

/// These change less often than the other metrics.
type Metrics = openraft::metrics::RaftServerMetrics<Types>;

pub(crate) struct Timers {
    pub raft: openraft::Raft<Types, Applier>,
    pub incoming: Arc<Incoming>,
    pub network: PeerNetwork,
    pub settings: QuorumSettings,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    OnlyMember,
    /// A follower, a candidate or a learner.
    Other,
}

impl Role {
    fn of(metrics: &Metrics) -> Role {
        if is_only_member(metrics.membership_config.membership(), metrics.id) {
            Role::OnlyMember
        } else if metrics.state == ServerState::Leader {
            Role::Leader
        } else {
            Role::Other
        }
    }
}

/// Whether `member` is the only voter, and there is no learner.
pub(crate) fn is_only_member(membership: &Membership, member: u64) -> bool {
    membership.voter_ids().eq([member]) && membership.non_write_voter_ids().next().is_none()
}

impl Timers {
    /// Runs until openraft has stopped.
    pub async fn run(self) {
        let (mut metrics, mut elects) = (self.raft.server_metrics(), false);
        loop {
            let role = Role::of(&metrics.borrow_watched());
            // A member that was cut off waits no longer here: the others refuse its pre-vote if they hear a leader.
            let until_silent = {
                let leader = self.incoming.leader.lock();
                leader.timeout().saturating_sub(leader.silence())
            };
            let misses_leader = role == Role::Other && until_silent.is_zero();
            let may_elect = misses_leader && !self.incoming.store.is_repairing();
            // Each call wakes openraft up.
            if std::mem::replace(&mut elects, may_elect) != may_elect {
                self.raft.runtime_config().elect(may_elect);
            }
            if role == Role::Leader {
                if let Some(keep_alive) =
                    KeepAlive::instead_of_heartbeat(&self.raft, &self.network, &self.settings)
                {
                    spawn(keep_alive.send(self.network.clone(), self.settings.heartbeat));
                } else if self.raft.trigger().heartbeat().await.is_err() {
                    return;
                }
                self.incoming.heartbeats.note();
            }
            let pause =
                if role == Role::Other && !misses_leader { until_silent } else { self.settings.heartbeat };
            tokio::select! {
                biased;
                turn = metrics.wait_until(|metrics| Role::of(metrics) != role) => if turn.is_err() { return },
                () = self.incoming.heartbeats.within(pause), if role != Role::OnlyMember => {}
            }
        }
    }
}
