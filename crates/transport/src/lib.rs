//! Connections with clients and other nodes: the messages of the Kafka protocol (`messages`), their frames (`wire`),
//! TLS (`tls`), logins (`sasl`), and opening a connection with all of them (`dialer`).

pub mod dialer;
pub mod messages;
mod resolver;
pub mod sasl;
pub mod tls;
pub mod wire;
