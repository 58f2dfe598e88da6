//! Load generators, which cost little CPU themselves.

pub mod batch;
pub mod classic_member;
pub mod closed;
pub mod cluster;
pub mod consume;
pub mod group;
pub mod large_group;
pub mod many;
pub mod members;
pub mod open;
pub mod retrying;
pub mod sasl;
pub mod share;
pub mod shell;
pub mod spread;
pub mod sqs;
pub mod tls;
pub mod topics;
pub mod wire;
