//! Work on a cluster that several commands, or a command and one of Kafka's tools, have in common.

pub mod balance;
pub mod format;
pub mod position;
pub mod search;
pub mod target;
pub mod topic_identity;
pub mod topic_limits;
