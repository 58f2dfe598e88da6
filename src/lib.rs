//! The server: the handlers of the Kafka protocol, background tasks, and the order of start and stop.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod api;
pub mod broker;
mod console;
mod http;
pub mod log_filter;
pub mod monitoring;
pub mod probe;
mod services;

pub use console::decode_group_record;
pub use services::leaders::producer_append::validation_threads;
pub use services::scrub::identity::check_metadata_dir;
