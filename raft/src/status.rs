//! The state of the quorum, as one member knows it.

use std::collections::BTreeMap;

use crate::machine::LogPosition;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    pub state: QuorumState,
    pub node_id: u64,
    pub term: u64,
    /// The leader of `term`, if known.
    pub leader: Option<u64>,
    /// This member leads and has applied all entries of earlier terms: it may decide on commands.
    pub leader_ready: bool,
    /// The last applied entry, which may be one of openraft's own.
    pub applied: Option<LogPosition>,
    /// The membership is joint: `voters` has the old and the new ones, and both sets need a majority.
    pub is_changing: bool,
    /// Member id and address.
    pub voters: BTreeMap<u64, String>,
    pub learners: BTreeMap<u64, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum QuorumState {
    #[default]
    Running,
    /// No more entries are acknowledged or applied. The process should end, with this message.
    Failed(String),
    Stopped,
}

impl QuorumStatus {
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.node_id) && self.state == QuorumState::Running
    }

    /// The address in the membership.
    pub fn address(&self, member: u64) -> Option<&String> {
        self.voters.get(&member).or_else(|| self.learners.get(&member))
    }

    /// `None` for a short time after the leader was removed.
    pub fn leader_address(&self) -> Option<&String> {
        self.address(self.leader?)
    }
}
