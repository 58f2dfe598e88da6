//! Forgets a stopped controller before its time as an observer ends (KIP-1312).

use super::{ALIVE_WITHIN, AdminRequest, QuorumAdmin, QuorumError, REQUEST_TIMEOUT};
use crate::member_address::MemberAddress;
use common::types::{BrokerId, ErrorCode};
use raft::MemberProgress;

impl QuorumAdmin {
    /// The controller joins again if it starts. After REQUEST_TIMED_OUT the change may still happen.
    pub async fn unregister_controller(&self, node: BrokerId) -> Result<(), QuorumError> {
        self.ask(&AdminRequest::Unregister(node), 2 * REQUEST_TIMEOUT).await
    }

    pub(super) async fn handle_unregister(&self, node: BrokerId) -> Result<(), QuorumError> {
        let progress = self.quorum.progress().ok_or(ErrorCode::NotLeaderOrFollower)?;
        for member in stopped_observers(&progress.members, node)? {
            if let Err(error) = self.quorum.remove_learner(member).await {
                return Err(QuorumError::new(
                    ErrorCode::RequestTimedOut,
                    format!("controller {node}: {error}"),
                ));
            }
        }
        Ok(())
    }
}

/// The controller has one member for each metadata directory that it has joined with.
fn stopped_observers(members: &[MemberProgress], node: BrokerId) -> Result<Vec<u64>, QuorumError> {
    let is_own = |member: &&MemberProgress| {
        MemberAddress::parse(&member.address)
            .is_some_and(|address| address.node == node && address.is_controller)
    };
    let own = Vec::from_iter(members.iter().filter(is_own));
    let refuse = |code, why| Err(QuorumError::new(code, format!("controller {node} {why}")));
    if own.is_empty() {
        refuse(ErrorCode::ControllerIdNotRegistered, "is not registered")
    } else if own.iter().any(|member| member.is_voter) {
        refuse(ErrorCode::InvalidRequest, "is a voter: run kafka-metadata-quorum.sh remove-controller first")
    } else if own.iter().any(|member| member.since_response.is_some_and(|ago| ago < ALIVE_WITHIN)) {
        refuse(ErrorCode::InvalidRequest, "has responded in the last seconds: stop it, and try again")
    } else {
        Ok(own.iter().map(|member| member.id).collect())
    }
}
