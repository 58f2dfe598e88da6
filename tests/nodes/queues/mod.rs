//! Share groups, queues, dead letters and schedules.

mod account;
mod create;
mod delete;
mod exec;
mod full_queue;
mod listed_groups;
mod ordered;
mod ordered_clients;
mod queues_page;
mod schedules;
pub mod share;
mod share_clients;
pub mod share_commands;
mod share_dead_letters;
pub mod share_groups;
mod share_state;
pub mod sqs;
mod workers;
