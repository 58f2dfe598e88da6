//! Share groups, queues, dead letters and schedules.

mod full_queue;
mod queues_page;
mod schedules;
pub mod share;
mod share_clients;
pub mod share_commands;
mod share_dead_letters;
pub mod share_groups;
mod share_state;
