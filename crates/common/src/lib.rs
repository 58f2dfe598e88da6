//! The ground that all higher packages stand on: types, the interface to the system, counters and limits.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod backup_catalog;
pub mod metrics;
pub mod mirror;
pub mod problems;
pub mod quota;
pub mod seam;
pub mod store_lease;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timing;
pub mod types;

// A released path.
pub use config;
