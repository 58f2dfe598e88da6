//! Consumer groups and their committed offsets: one state machine for each partition of `__consumer_offsets`.
//!
//! Supports groups of the classic and of the consumer protocol (KIP-848), share groups (KIP-932), streams groups
//! (KIP-1071), and groups that only commit offsets.

mod admin;
mod any;
pub mod backup;
pub mod census;
mod classic;
mod cleanup;
pub mod command;
mod committed;
pub mod config;
pub mod consumer;
mod fields;
pub mod groups;
pub mod hash;
pub mod history;
pub mod machine;
mod membership;
mod memory;
mod mirrored;
mod offsets;
mod reading_start;
pub mod records;
pub mod share;
mod step;
pub mod streams;
mod subscribed;
mod subscription;
mod timers;

pub use offsets::displaced_name;
pub use subscribed::TopicNames;

#[cfg(test)]
mod tests;
