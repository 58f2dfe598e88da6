//! Changes to the files of a node that the node did not make.

pub mod backup;
pub mod harm;
pub mod partition;

/// Age of stale files, and minimum age of the damaged records of a running node, ms. Newer records are served from the
/// page cache without a check.
pub const AGE: u64 = 2_000;
/// Random choices of damage after which a target is left intact.
pub const ATTEMPTS: usize = 30;
