//! Classic groups, consumer groups and streams groups.

pub mod consumer_protocol;
mod coordinator;
pub mod streams_groups;
