//! The existence and the settings of topics, as this broker sees them.

pub mod auto_create;
pub mod configs;
pub mod metadata_wait;
