//! The mapping from a group id to its partition of `__consumer_offsets`.

pub use common::types::coordinator_partition as partition_of;
