//! The cluster's metadata: the records of its log (`change`), the resulting state (`image`), the decisions on commands
//! (`controller`), and the handle for all other modules (`metadata`).
//!
//! ```text
//!  Command ──► controller (pure) ──► MetadataEntry ──► raft ──► MetadataImage ──► readers, reconcilers
//!      ▲           ▲                                                 │
//!      │           └───────────── the newest image ◄─────────────────┘
//!      └── other nodes forward their commands to the leader of the quorum
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod balance;
pub mod broker_sessions;
pub mod change;
pub mod controller;
mod controller_env;
mod controller_task;
mod decision_batch;
mod default_replicas;
mod deleted_topics;
pub mod features;
mod forward;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod growth;
pub mod image;
mod machine;
pub mod merge;
mod metadata;
pub mod principals;
pub mod queue_records;
mod secrets;
#[cfg(test)]
mod tests;

pub use balance::rebalance_leaders;
pub use change::{Change, MetadataEntry};
pub use controller_env::ControllerEnv;
pub use default_replicas::{default_replication_factor, expected_brokers};
pub use deleted_topics::finish_deletions;
pub use forward::{ControllerChannel, NotSent, SingleController};
pub use image::MetadataImage;
pub use machine::{MetadataMachine, PublishedImages};
pub use metadata::Metadata;
