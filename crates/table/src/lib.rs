//! Topics as Apache Iceberg tables in the object store, and the REST catalog that serves them.
//!
//! ```text
//!   tables/<topic>-<table id>/data/<version>-<random>.parquet
//!                            /metadata/<version>-<random>.avro     manifests and manifest lists
//!                            /metadata/v<version>.metadata.json    its creation is the commit
//!                            /metadata/version-hint.text
//! ```
//! One broker is a table's *committer*. In each *round*, it has the leaders convert new records, and commits their
//! files together with the offsets that they reach. These rules keep each record in exactly one row, even while two
//! brokers take themselves for the committer:
//!
//! 1. Only the metadata file records progress. A version is created once, from the one before it.
//! 2. The hint only rises, and only versions below it are deleted. A deleted name can be created again, so a version
//!    counts only if the hint is not above it afterwards.
//! 3. A file's name has the version for which it was written. Each snapshot has a *floor*: no later one adds a file
//!    that was written for a version below it.
//! 4. A file is deleted only if it is below the floor of a snapshot that does not reference it.
//! 5. Replicas release only offsets that a version has, and only as far as their own leader epochs agree.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod broker;
mod catalog;
mod columns;
mod committer;
mod error;
mod iceberg;
mod jobs;
mod problems;
mod reports;

pub use broker::{SchemaCatchUp, TABLE_STEP_CALL, TableServices, TableStep, perform_step};
pub use catalog::{CatalogError, CatalogUser, respond};
pub use jobs::run;
pub use problems::problems;
pub use reports::{NamedTable, ObservedTable, named_tables, observe, report_tables};
