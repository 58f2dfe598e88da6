//! Coordinators: state machines whose state is the replay of one log partition, and the runtime that drives them.
//!
//! ```text
//!   command ──► Shard ──► Machine::step ──► events ──► ShardLog::append ──► Machine::apply
//!                 ▲                          replies ─────────────────────────┐
//!                 └── deadline (timer)       wait: high watermark ≥ log end ◄─┘ ──► caller
//! ```
//! If the log refuses the append, the durable state is unchanged and the replies of that step fail.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod codec;
pub mod connection_order;
pub mod group;
pub mod log;
pub mod machine;
pub mod mirrored;
pub mod replica_log;
pub mod runtime;
mod shard;
pub mod share;
#[cfg(test)]
mod tests;
pub mod transaction;
