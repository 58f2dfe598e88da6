//! The lag of groups.

pub(crate) mod abandoned_groups;
pub mod group_lag;
pub mod partition_ends;
pub(crate) mod slow_groups;
pub(crate) mod stuck_groups;
