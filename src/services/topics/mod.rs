//! The topics that a broker creates by itself.

pub mod auto_create;
