//! The partitions that this broker leads, as share groups read them.
//!
//! ```text
//!   ShareFetch ────────► ShareSession ──► LedPartition ──► ShareLog: reads, new records
//!   ShareAcknowledge ──►                    │      ▲
//!                                  changes  ▼      │  outcome
//!                                     its task ──► ShareStateStore: the share coordinator
//!                                            └──► DeadLetterTopics: the topic for records that the group gives up
//! ```
//! - `ShareLeader`: all sessions and share partitions of this broker
//! - `LedPartition`: the owner of one [`SharePartition`](crate::SharePartition). The first ShareFetch loads it. It
//!   lasts until no session includes it and no dead letter or back-off is left, or another broker leads the
//!   partition.
//! - `turns`: the order of partitions in a ShareFetch, by `drave.share.priority`
//! - `poll_size`: the number of records in a ShareFetch of a queue, by the pace of its member
//! - `ShareFetch`: takes records from several partitions, and waits for them
//! - `LeasedPartition`: a partition as a request without a session uses it

mod active_partitions;
mod dead_letters;
mod expiry;
mod fetch;
mod keyed_reads;
mod led_partition;
mod log;
mod oldest_records;
mod poll_size;
mod rebuilt;
mod session;
mod session_memory;
mod share_leader;
mod store;
#[cfg(test)]
mod tests;
mod turns;
mod withheld;

pub use dead_letters::{DeadLetterTopics, GivenUpRecords};
pub use fetch::{FetchResult, ShareFetch};
pub use led_partition::PendingHandout;
pub use led_partition::{
    DeliveredBatches, DeliveredRecords, FailureCounts, FetchRoom, LeasedPartition, LedPartition,
    ShareProblem, WriteOutcome,
};
pub use log::ShareLog;
pub use session::{FINAL_EPOCH, FetchTurn, INITIAL_EPOCH, MAX_PARTITIONS, ShareSession};
pub use share_leader::{ConnectionSessions, SessionMember, ShareLeader};
pub use store::ShareStateStore;
