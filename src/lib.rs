//! The server: listeners, the handlers of the Kafka protocol, background tasks, and the order of start and stop.

pub mod api;
pub mod broker;
mod console;
mod http_client;
pub mod monitoring;
mod net;
pub mod probe;
mod services;
