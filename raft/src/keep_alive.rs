//! Keep-alives replace most heartbeats of a leader whose members all respond.
//!
//! A heartbeat has two purposes: it shows that the leader is alive, and it renews the leases. The first needs a message
//! in every interval, the second only a few in each lease. A keep-alive serves only the first purpose. It has no
//! effect on the state of Raft, and bypasses openraft on both sides. That saves a third of the CPU time.

use std::time::Duration;

use futures_util::future::join_all;
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;

use crate::applier::Applier;
use crate::network::PeerNetwork;
use crate::settings::QuorumSettings;
use crate::transport::PeerMember;
use crate::types::{Types, Vote};
use crate::voters::last_response;

type Raft = openraft::Raft<Types, Applier>;

/// A member gets at least this many heartbeats in each lease.
const HEARTBEATS_PER_LEASE: u32 = 3;

/// A keep-alive for all other members.
pub(crate) struct KeepAlive {
    vote: Vote,
    members: Vec<PeerMember>,
}

impl KeepAlive {
    /// `None` if a heartbeat is needed. Keep-alives follow only recent responses to openraft's own requests: so they
    /// end if openraft hangs, or hands over the leadership.
    pub(crate) fn instead_of_heartbeat(
        raft: &Raft,
        network: &PeerNetwork,
        settings: &QuorumSettings,
    ) -> Option<KeepAlive> {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let max_age = settings.election_max / HEARTBEATS_PER_LEASE;
        let others = metrics.membership_config.membership().nodes().filter(|(id, _)| **id != metrics.id);
        let members = others.map(|(id, member)| {
            let is_recent = last_response(&metrics, *id).is_some_and(|at| at.elapsed() < max_age);
            let is_enough = is_recent && network.transport.accepts_keep_alives(*id);
            is_enough.then(|| PeerMember { id: *id, address: member.addr.clone() })
        });
        Some(KeepAlive { vote: metrics.vote, members: members.collect::<Option<_>>()? })
    }

    /// Failures need no reaction, because the next heartbeat follows in time.
    pub async fn send(self, network: PeerNetwork, interval: Duration) {
        let vote = self.vote;
        let sent = self.members.into_iter().map(|member| network.link(member).keep_alive(vote, interval));
        join_all(sent).await;
    }
}
