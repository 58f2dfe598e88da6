//! Work for the partitions that this broker leads, and calls to the leaders of other partitions.

pub mod events;
pub mod internal_producer;
pub(super) mod leader_tasks;
pub mod producer_append;
