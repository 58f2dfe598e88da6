//! Tests of all APIs in all versions, with valid, random and hostile bytes.

mod bare_heartbeat;
mod fetch;
mod header;
mod hostile;
mod malformed_text;
mod random;
mod replica_stream;
mod round_trip;
mod single_produce;
