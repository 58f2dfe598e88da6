//! The ground that all higher packages stand on: types, the interface to the system, counters and limits.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod audit;
pub mod backup_catalog;
pub mod fetch_session;
pub mod metrics;
pub mod mirror;
pub mod private_file;
pub mod problems;
pub mod quota;
pub mod retries;
pub mod seam;
pub mod store_lease;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timing;
pub mod types;

/// The `name` of log events about a user's change or denied request. They contain that user's resources and settings,
/// so only administrators get them in a report.
pub const USER_ACTION: &str = "user action";

/// The `name` of log events that contain a secret for the operator. They go only to the node's standard error.
pub const SECRET_EVENT: &str = "secret";
