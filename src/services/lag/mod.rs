//! The lag of groups.

pub mod group_lag;
pub mod partition_ends;
