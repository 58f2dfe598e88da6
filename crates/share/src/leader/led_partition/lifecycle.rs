//! The stages of a share partition on its leader, and of its check for a seek.

use crate::SharePartition;
use common::types::ErrorCode;

pub(super) enum LoadState {
    /// The task reads the state from the share coordinator: at first, and again after a seek.
    Loading,
    Loaded(Box<SharePartition>),
    /// The leader has given the partition up. Requests fail with this error, and the next ShareFetch loads it anew.
    Ended(ErrorCode),
}

/// A seek needs a group without members, but back-offs and the sessions of former members keep the state loaded. So the
/// task asks the share coordinator whether the state is still valid when a session joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SeekCheck {
    Idle,
    /// The task is to ask. Deliveries continue meanwhile.
    Requested,
    /// The task is to ask. The group had no session, so deliveries wait.
    Required,
    /// The task has asked, and deliveries wait for the answer.
    Awaited,
}

impl LoadState {
    pub fn loaded(&self) -> Option<&SharePartition> {
        if let LoadState::Loaded(state) = self { Some(state) } else { None }
    }

    pub(crate) fn loaded_mut(&mut self) -> Option<&mut SharePartition> {
        if let LoadState::Loaded(state) = self { Some(state) } else { None }
    }

    pub fn ended(&self) -> Option<ErrorCode> {
        if let LoadState::Ended(code) = self { Some(*code) } else { None }
    }
}

impl SeekCheck {
    pub(crate) fn blocks_deliveries(self) -> bool {
        matches!(self, SeekCheck::Required | SeekCheck::Awaited)
    }

    /// The answer to an earlier question may precede the seek, so it no longer counts.
    pub fn request(&mut self, blocks: bool) {
        *self = if blocks || self.blocks_deliveries() { SeekCheck::Required } else { SeekCheck::Requested };
    }

    /// Returns whether the task has to ask now.
    pub fn begin(&mut self) -> bool {
        let is_due = matches!(self, SeekCheck::Requested | SeekCheck::Required);
        *self = if self.blocks_deliveries() { SeekCheck::Awaited } else { SeekCheck::Idle };
        is_due
    }

    pub fn answered(&mut self) {
        if *self == SeekCheck::Awaited {
            *self = SeekCheck::Idle;
        }
    }

    /// A reload drops the pending question.
    pub fn reloaded(&mut self) {
        if *self == SeekCheck::Awaited {
            *self = SeekCheck::Required;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deliveries_wait_for_the_answer_to_the_last_request() {
        let mut check = SeekCheck::Idle;
        check.request(true);
        assert!(check.begin() && !check.begin());
        check.request(false);
        check.answered();
        assert!(check.blocks_deliveries() && check.begin());
        check.reloaded();
        assert!(check.blocks_deliveries() && check.begin());
        check.answered();
        assert_eq!(check, SeekCheck::Idle);
    }

    #[test]
    fn a_further_member_delays_no_delivery() {
        let mut check = SeekCheck::Idle;
        check.request(false);
        assert!(!check.blocks_deliveries() && check.begin());
        assert_eq!(check, SeekCheck::Idle);
    }
}
