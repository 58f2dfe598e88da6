//! Kafka's tools, Connect and Streams, the range of clients, and migration from Apache Kafka.

mod client_matrix;
mod clients_page;
mod commands_with_kafka;
mod from_kafka_page;
mod java_clients;
mod kafka_connect;
mod kafka_local;
mod kafka_recovery;
mod kafka_tools;
mod migration;
mod mirror_from_kafka;
mod secured_migration;
mod setting_sources;
pub mod streams_applications;
mod tool_links;
