//! Invariants: one module each.

pub mod acknowledged;
pub mod committed;
pub mod dead_letters;
pub mod deleted;
pub mod epochs;
pub mod false_alarms;
pub mod images;
pub mod jobs;
pub mod leaders;
pub mod logs;
pub mod progress;
pub mod quiet;
pub mod reminders;
pub mod replicas;
pub mod restore_points;
pub mod share_states;
pub mod shares;
pub mod shown;
pub mod terms;
pub mod tiers;
pub mod transactions;
pub mod truncations;
pub mod watermark;
