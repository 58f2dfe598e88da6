//! Delayed and scheduled delivery: the records of a schedule topic are copied to its target when they are due.
//!
//! ```text
//!   schedule topic ──► Schedule: waiting, in the order of their due times ──► one batch after another ──► target
//!      ▲                                                                        │
//!      └──────────────── ScheduleProgress, before each batch ◄──────────────────┘
//! ```
//! The log of the schedule topic has everything: the records, their cancellations, and the progress of the deliveries,
//! as control records that consumers skip. So the progress is replicated, lost and restored together with the records,
//! and a leader that was replaced can no longer write it.
//!
//! **Once.** The leader commits its progress before it sends a batch, with the producer id and sequence number of the
//! batch. After a failure, the next leader sends the same batch again. The target takes it for a repetition if it has
//! it. The target remembers these producers beyond `producer.id.expiration.ms` (`LONG_LIVED_PRODUCER`).
//!
//! **Not too early.** Only the clock of the leader counts, even if that of the previous one was ahead. A cancellation
//! that is confirmed before the due time is certain: the leader reads the committed records after it has looked at the
//! clock.
//!
//! **Jumps.** While the leader ignores a jump of its clock, a record that was stamped after the jump is due by the new
//! time. It is then replaced by a copy that is due by the old one.
//!
//! **Transactions.** A record counts from the marker that commits it. An open transaction does not delay others.
//!
//! **Old records.** The log is deleted up to the first record that waits. A few that wait for months would keep all
//! others, so the leader copies them to the end of the log. Then it commits that the copies count instead.
//!
//! **Rejected records.** A record that the target does not accept is replaced in the same way, by a copy that is never
//! due ([`SetAsideRecord`]).

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod content;
mod copies;
mod deliveries;
mod host;
mod pending;
mod progress;
mod read_ahead;
mod reads;
mod record;
mod state;
#[cfg(test)]
mod tests;
mod window;

pub use content::RecordContent;
pub use deliveries::deliver;
pub use host::{ScheduleHost, ScheduleMode, ScheduleStats, ScheduleTarget, TargetError};
pub use pending::{PendingRecord, SetAsideRecord};
pub use progress::{PendingBatch, ScheduleProgress};
pub use read_ahead::ReadAheadBudget;
pub use record::DueRecord;
pub use state::Schedule;
