//! The share coordinator (KIP-932): the progress of share groups, in one state machine for each partition of
//! `__share_group_state`. Its records are those of Kafka.
//!
//! ```text
//!   initialize ──► Snapshot ──► read, write: Update, Update … ──► Snapshot ──► Update … ──► delete: tombstone
//! ```
//! The last snapshot of a share partition and the updates after it are its state. The topic is not compacted: records
//! before the oldest of these snapshots are deleted.

mod batches;
pub mod config;
pub mod coordinator;
pub mod counts;
pub mod history;
pub mod machine;
pub mod record;

#[cfg(test)]
mod tests;
