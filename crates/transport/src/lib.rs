//! Connections with clients and other nodes: the messages of the Kafka protocol (`messages`), their frames (`wire`),
//! TLS (`tls`), logins (`sasl`), and opening a connection with all of them (`dialer`). `http` is the client for other
//! servers, and `oauth` gets tokens from identity providers with it.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod dialer;
pub mod http;
pub mod messages;
pub mod oauth;
mod resolver;
pub mod tls;
pub mod wire;
pub mod wrong_addresses;

pub use credentials::sasl;
