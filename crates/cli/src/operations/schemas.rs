//! Schema registries, and the records that are encoded with their schemas.

pub mod decoder;
pub mod encoder;
pub mod registry;
