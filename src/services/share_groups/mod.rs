//! Share groups (KIP-932): their state, offsets, dead letters and statistics.

pub(crate) mod dead_letters;
pub(crate) mod kept_defaults;
pub mod share_offsets;
pub mod share_outcomes;
pub mod share_state;
pub mod share_stats;
pub(super) mod share_work;
