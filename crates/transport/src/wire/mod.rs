//! Frames, headers, and the codec that converts messages to bytes and back.

pub mod backup;
pub mod bare_heartbeat;
mod bounded_body;
pub mod client_info;
pub mod client_traffic;
pub mod codec;
pub mod deadline;
pub mod deduplication;
pub mod fetch_response;
pub mod frame;
pub mod frame_input;
pub mod header;
pub mod integrity;
pub mod leases;
pub mod node_identity;
pub mod otlp;
pub mod produce_group;
pub mod queues;
pub mod replica_fetch;
pub mod replica_stream;
pub mod response;
pub mod response_stream;
pub mod sasl_login;
pub mod single_produce;
pub(crate) mod sink;
pub mod tables;
pub mod tagged;
#[cfg(test)]
mod tests;
mod text;
pub mod txn_markers;
pub(crate) mod varint;

pub use client_info::ClientInfo;
pub use codec::{BadRequest, decode, encode_response, text};
pub use frame::RequestFrame;
pub use header::RequestHeader;
pub use response::{Outgoing, RecordChunks, ResponseChunk, ResponseFrame};
