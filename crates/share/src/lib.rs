//! The delivery states of one partition's records for one share group (KIP-932), on the leader of the partition.
//!
//! ```text
//!   next_read ──► the log ──► acquire ──► locked ──► acknowledge, expire, release_member
//!      ▲                                                          │
//!      │ available                                                ▼
//!      └──────── write_committed, write_failed ◄── share coordinator ◄── next_write
//! ```
//! [`SharePartition`] does no I/O and reads no clock. Methods that take the time first end the locks whose time is
//! over. After any of them, the caller starts the next write and the next dead letters, and waits for the next
//! deadline. The module [`leader`] does that.
//!
//! One write is in flight at a time. Changes that are made meanwhile form the next one, so that single acknowledgements
//! cost little.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod breaker;
mod budget;
mod delivery;
mod failures;
mod key_index;
pub mod leader;
mod leases;
mod limits;
mod lock_holders;
mod offsets;
mod paged_map;
mod partition;
mod ranges;
mod silent_members;
#[cfg(test)]
mod tests;

pub use delivery::DeadLetterReason;
pub use failures::{FoundLetter, FoundLetters, LetterSearch, MergedRecords, RecoveredRecords};
pub use key_index::LookAheadUsage;
pub use limits::ShareLimits;
pub use offsets::OffsetRange;
pub use partition::{
    Acknowledgement, AcquireMode, AcquiredRange, Acquisition, CopiedRecords, DeadLetters, Redrive,
    RedriveCounts, RedriveReply, SharePartition, ShareStats, ShareWrite, Stall, WriteNumber, WrittenLetters,
};
