//! The replicas on this broker.
//!
//! ```text
//!   images ─► driver ─► reconcile ─► table ─► replica ─► log
//!                       (only writer)           ├─ state    pure: role, high watermark, ISR
//!                                               └─ changes  publishes offsets, notifies readers
//! ```
//! - `features`: the state and the checks of queues, FIFO queues, schedules, schema validation, tiering and backups
//! - `deletion`: every deletion from a log, with its reason and its guards
//! - `truncation`: drops records that a follower's leader does not have
//! - `truncated`: expires the copies of committed records that were truncated
//! - `strays`: the directories that the metadata does not know
//! - `log_maintenance`: once a second, retention, checkpoints and deletions
//! - `committer`: makes appends durable, in the journal or in place
//! - `synced_logs`: the evidence that a crash has lost no confirmed record
//! - `sync_lane`: the periodic syncs, which advance the recovery points
//! - `eraser`: rewrites a first segment without its deleted records
//! - `cleaner`: compacts logs by key
//! - `repair`: replaces damaged records by those of other replicas
//! - `tiering`: uploads segments to the object store, and lets followers skip them
//! - `moves`: replicas on their way to another log directory

pub(crate) mod backlog_meter;
pub mod changes;
pub mod checkpoint;
pub mod cleaner;
pub mod committer;
pub mod data_loss;
pub mod driver;
mod durability;
mod eraser;
mod faults;
pub mod features;
pub mod log_maintenance;
pub mod moves;
mod parallel;
pub mod reconcile;
mod recopies;
pub mod repair;
pub mod replica;
mod retained;
pub mod session_changes;
pub mod state;
pub mod strays;
mod sync_lane;
pub mod synced_logs;
pub mod table;
pub mod tiering;
pub mod topic_replicas;
pub mod truncated;
pub mod truncation;

pub use replica::deletion;

#[cfg(test)]
pub(crate) mod tests;
