//! Amazon SQS's JSON protocol, translated to Kafka requests of the calling user.
//!
//! ```text
//!   server ──► signature ──► request ──┬─► send, fifo ───────┐
//!                                      ├─► receive ─► watch ─┼─► caller ──► the leaders: Produce, leases
//!                                      ├─► acknowledge ──────┘
//!                                      ├─► moves ──► receive, send, acknowledge
//!                                      └─► manage, fan_out, attributes, redrive, tags ──► ClusterClient
//! ```
//! The handlers of those requests apply ACLs, quotas and validation, and write the audit log. This package keeps only
//! connections and producer ids, so any broker can answer any request.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acknowledge;
mod attributes;
mod audit;
mod batch;
mod call;
mod caller;
mod dead_letters;
mod error;
mod fan_out;
mod fifo;
mod host;
mod manage;
mod message;
pub mod metrics;
mod moves;
mod producer;
mod queue;
mod receipt;
mod receive;
mod recent;
mod redrive;
mod request;
mod send;
mod server;
mod signature;
mod tags;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod watch;

pub use fan_out::queue_names;
pub use host::{SqsBroker, SqsUser};
pub use server::{SqsServer, SqsServerSettings};
