//! The parts of a broker on which its services and the packages of features build: its identity, settings, metadata and
//! replicas, the permission check, and calls to other brokers.
//!
//! Nothing here runs on its own, and nothing knows a request handler.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod acls;
mod broker;
pub mod configs;
pub mod copy_permission;
pub mod lasting_work;
pub mod leader_calls;
pub mod metadata_wait;
pub mod private_call;
pub mod queue_rights;
pub mod steps;
#[cfg(test)]
mod testing;

pub use broker::{DEFAULT_BACKUP_RETENTION, LocalBroker, backup_broker, lowest_broker};
