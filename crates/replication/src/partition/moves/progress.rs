//! The state machine of a move. Pure: no I/O, no clock.
//!
//! ```text
//!   copying ──► shadowed ──► published ──► placed there by the controller
//!      │           │             │ cancelled: the controller is asked to keep it in the old directory
//!      └───────────┴─────────────┴──► the copy is dropped
//! ```
//! Once the controller is asked, only its answer decides where the replica is. Until then the copy follows the log.

/// The stage of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The copy grows.
    #[default]
    Copying,
    /// A record is acknowledged only once the copy has it too.
    Shadowed,
    /// The copy has the directory name of the log: the next process opens it if the metadata places the replica there.
    Published,
}

/// The next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Copy,
    Shadow,
    Publish,
    /// Ask the controller to place the replica in the new directory, or to keep it in the old one.
    Ask {
        in_new_dir: bool,
    },
    /// Wait until the reconciler has applied the image.
    Await,
    /// The move is over. A copy that is left is removed.
    End,
}

/// Conditions of a move that other components change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MoveConditions {
    /// The replica is still in the partition table.
    pub is_current: bool,
    /// It has switched to the new directory.
    pub has_moved: bool,
    /// The metadata places it in the new directory.
    pub is_placed_there: bool,
    /// The new directory is online, and no other one was requested since.
    pub is_wanted: bool,
    /// The log can be copied.
    pub is_readable: bool,
}

/// One move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MoveProgress {
    stage: Stage,
    /// While copying: the copy lacks little of the log. While shadowed: it has every acknowledged record.
    is_caught_up: bool,
    has_failed: bool,
    /// A request to the controller is in flight: the replica may be placed in the new directory at any time.
    has_request: bool,
}

impl MoveProgress {
    pub fn next(&self, conditions: MoveConditions) -> NextStep {
        let is_active = conditions.is_wanted && !self.has_failed;
        match self.stage {
            _ if conditions.has_moved || !conditions.is_current => NextStep::End,
            Stage::Published if conditions.is_placed_there => NextStep::Await,
            Stage::Published if is_active || self.has_request => NextStep::Ask { in_new_dir: is_active },
            _ if !is_active || !conditions.is_readable => NextStep::End,
            Stage::Copying | Stage::Shadowed if !self.is_caught_up => NextStep::Copy,
            Stage::Copying => NextStep::Shadow,
            Stage::Shadowed | Stage::Published => NextStep::Publish,
        }
    }

    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// A part of the log was copied.
    pub fn copied(&mut self, is_caught_up: bool) {
        self.is_caught_up = is_caught_up;
    }

    /// The next stage has begun.
    pub fn advance(&mut self) {
        self.is_caught_up = false;
        self.stage = match self.stage {
            Stage::Copying => Stage::Shadowed,
            Stage::Shadowed | Stage::Published => Stage::Published,
        };
    }

    /// The copy cannot be completed.
    pub fn fail(&mut self) {
        self.has_failed = true;
    }

    pub(crate) fn request_sent(&mut self) {
        self.has_request = true;
    }

    /// The controller has answered. The newest image contains its decision.
    pub fn answered(&mut self) {
        self.has_request = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NORMAL: MoveConditions = MoveConditions {
        is_current: true,
        has_moved: false,
        is_placed_there: false,
        is_wanted: true,
        is_readable: true,
    };
    const UNWANTED: MoveConditions = MoveConditions { is_wanted: false, ..NORMAL };

    /// A move at the point where the controller is asked.
    fn published() -> MoveProgress {
        let mut progress = MoveProgress::default();
        check_next(&progress, NextStep::Copy);
        progress.copied(true);
        check_next(&progress, NextStep::Shadow);
        progress.advance();
        check_next(&progress, NextStep::Copy);
        progress.copied(true);
        check_next(&progress, NextStep::Publish);
        progress.advance();
        progress
    }

    /// Checks the next step of a move that can be cancelled without the controller.
    fn check_next(progress: &MoveProgress, next: NextStep) {
        assert_eq!(progress.next(NORMAL), next);
        assert_eq!(progress.next(UNWANTED), NextStep::End, "the controller was not asked before {next:?}");
    }

    #[test]
    fn the_controller_is_asked_once_the_copy_is_complete() {
        let mut progress = published();
        assert_eq!(progress.next(NORMAL), NextStep::Ask { in_new_dir: true });
        progress.request_sent();
        assert_eq!(progress.next(NORMAL), NextStep::Ask { in_new_dir: true }, "the request timed out");
        assert_eq!(progress.next(MoveConditions { is_placed_there: true, ..NORMAL }), NextStep::Await);
        assert_eq!(
            progress.next(MoveConditions { is_placed_there: true, has_moved: true, ..NORMAL }),
            NextStep::End
        );
    }

    #[test]
    fn a_cancelled_move_keeps_its_copy_until_the_controller_answers() {
        let mut progress = published();
        assert_eq!(progress.next(UNWANTED), NextStep::End, "the controller was not asked");
        progress.request_sent();
        assert_eq!(progress.next(UNWANTED), NextStep::Ask { in_new_dir: false });
        progress.fail();
        assert_eq!(progress.next(NORMAL), NextStep::Ask { in_new_dir: false });
        assert_eq!(
            progress.next(MoveConditions { is_placed_there: true, ..UNWANTED }),
            NextStep::Await,
            "it moves back from in_new_dir"
        );
        progress.answered();
        assert_eq!(progress.next(UNWANTED), NextStep::End);
    }

    #[test]
    fn an_unreadable_log_moves_only_if_its_copy_is_complete() {
        let unreadable = MoveConditions { is_readable: false, ..NORMAL };
        assert_eq!(MoveProgress::default().next(unreadable), NextStep::End);
        assert_eq!(published().next(unreadable), NextStep::Ask { in_new_dir: true });
    }

    #[test]
    fn the_move_of_a_removed_replica_ends() {
        let mut progress = published();
        progress.request_sent();
        assert_eq!(progress.next(MoveConditions { is_current: false, ..NORMAL }), NextStep::End);
    }
}
