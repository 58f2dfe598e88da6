//! Checks the expectations of the other areas against Apache Kafka. No Drave broker runs here.

mod compression;
mod consumer_protocol;
mod recordings;
mod share_groups;
mod streams;
