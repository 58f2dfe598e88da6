//! The state machine that the quorum replicates.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

/// The position of an entry in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    pub term: u64,
    pub index: u64,
}

/// A frozen view of a state machine, to be written to a snapshot on another thread.
pub type FrozenState = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// Selects commands, on another thread.
pub type CommandFilter = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// A deterministic state machine: the same commands at the same positions give the same state and results on every
/// member and in every release.
///
/// Indexes rise from call to call, with gaps: openraft has entries of its own in the log.
pub trait StateMachine: Send + 'static {
    /// Applies a committed command. The result goes to the caller of [`crate::Quorum::propose`] on this member.
    fn apply(&mut self, at: LogPosition, command: &[u8]) -> Bytes;

    /// A view of the state after the last `apply`. It must be cheap, as it is taken between two commands.
    fn freeze(&self) -> FrozenState;

    /// Replaces the state by that of a snapshot, whose last command has a position of at most `at`.
    fn restore(&mut self, at: LogPosition, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Whether the last `apply` or `restore` left a secret in a command or a snapshot that the state does not have. The
    /// member then erases both from its files.
    fn has_dropped_secret(&self) -> bool {
        false
    }

    /// Selects the commands with a secret that the present state does not have. `None` if commands have no secrets.
    fn dropped_secrets(&self) -> Option<CommandFilter> {
        None
    }
}

/// This release cannot read the snapshot. The node stops.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RestoreError(pub String);
