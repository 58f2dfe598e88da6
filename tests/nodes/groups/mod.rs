//! Classic groups, consumer groups and streams groups.

mod abandoned;
pub mod consumer_protocol;
mod coordinator;
pub mod streams_groups;
