//! The type of an unused field of `PartitionReply`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactedRecords {}
