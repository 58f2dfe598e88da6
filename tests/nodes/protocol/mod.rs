//! Requests and responses of the Kafka protocol, limits for clients, and real clients.

mod answers;
pub mod clients;
pub mod compression;
mod every_version;
mod fetch_sessions;
mod full_answers;
mod grouped_requests;
mod hostile;
mod hostile_contents;
mod kafka_4_4;
mod kafka_schemas;
mod lenient_requests;
mod open_file_limit;
mod parked_fetch;
pub mod quotas;
mod refused;
