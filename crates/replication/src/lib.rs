//! The replicas on this broker (`partition`), and their replication: fetching from leaders and changes of the ISR
//! (`replica`).

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod partition;
pub mod replica;
