//! Listeners and connections: read request frames and write responses. This crate does not know the APIs.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod accept;
pub mod budget;
mod close;
mod connection;
mod descriptors;
mod disconnect;
mod foreign;
mod idle;
pub mod listener;
mod load;
mod login;
mod produce_window;
mod reader;
mod registry;
mod replies;
mod send;
pub mod server;
mod stream;
mod surplus;
#[cfg(test)]
mod tests;
pub mod time_slice;

pub use descriptors::{ConnectionUsage, DescriptorBudget, raise_descriptor_limit};
pub use foreign::{ForeignConnection, ForeignProtocol};
pub use listener::{BindError, BoundListener, NodeCheck};
pub use load::{Overload, RequestLoad};
pub use server::{ConnectionSettings, Server};
