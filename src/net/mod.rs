//! Listeners and connections: read request frames and write responses. This module does not know the APIs.

mod accept;
pub mod budget;
mod close;
mod connection;
mod disconnect;
mod idle;
pub mod listener;
mod login;
mod memory;
mod reader;
mod registry;
mod replies;
mod send;
pub mod server;
mod stream;
#[cfg(test)]
mod tests;

pub use listener::{BindError, BoundListener, NodeCheck};
pub use server::{ConnectionSettings, Server};
