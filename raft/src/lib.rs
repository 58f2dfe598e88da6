//! A quorum that orders opaque commands. It knows neither Kafka nor the meaning of a command.
//!
//! ```text
//!            propose                      apply, in order, the same on every member
//!               |                                   ^
//!               v                                   |
//!   Quorum -> openraft ------- committed -----> StateMachine --- freeze ---> snapshot file
//!               |   ^                               ^                            |
//!        append |   | durable                       +---------- restore ---------+
//!               v   |
//!             Store: one log of segment files, one writer, one fdatasync for all pending writes
//!               |
//!         storage::disk::Disk
//! ```
//!
//! The public interface has no type of openraft. `raft/histogram` replaces a dependency of openraft.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod applier;
mod candidates;
mod codec;
mod damage;
mod elections;
mod eraser;
mod gaps;
#[cfg(test)]
mod golden;
mod heartbeats;
mod keep_alive;
mod leader_contact;
mod machine;
mod message;
mod network;
mod quorum;
mod reachability;
mod receiver;
mod resumption;
mod round_trips;
mod scrubber;
mod settings;
mod snapshot;
mod status;
mod store;
mod supervisor;
mod timers;
mod transport;
mod types;
mod voters;

pub use gaps::{MAX_RESUME_TIME, MAX_TIMEOUT, MIN_RESUME_TIME, MessageGaps, PeerGaps};
pub use heartbeats::LeaderHeartbeats;
pub use machine::{CommandFilter, FrozenState, LogPosition, RestoreError, StateMachine};
pub use quorum::{Committed, InitializeError, MAX_COMMAND, ProposeError, Quorum, StartError};
pub use resumption::LeaderLog;
pub use settings::{DiskExecutor, DiskPace, QuorumSettings};
pub use status::{QuorumState, QuorumStatus};
pub use store::{DIVERGED, LOST_ENTRIES, REPAIR_GUARD, accept_loss, check_files, log_owner};
pub use transport::{NoPeers, PeerMember, Transport, Unreachable};
pub use voters::{MemberProgress, QuorumProgress, VotersError};
