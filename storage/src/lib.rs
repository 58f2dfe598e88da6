//! Partition logs on disk in Apache Kafka's format, and the checkpoint files beside them.
//!
//! Everything here is synchronous, takes the time as an argument, and accesses the disk only through [`disk::Disk`].
//! The same code therefore runs on a real file system and on a simulated one that crashes, tears writes and fills up.
//! The content of records, such as offset commits or metadata changes, is not interpreted here.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod batch;
pub mod checkpoint;
pub mod compress;
pub mod dirs;
pub mod disk;
pub mod epochs;
pub mod files;
pub mod index;
pub mod journal;
pub mod kafka_releases;
pub mod kafka_uuid;
pub mod log;
mod newtype;
pub mod producers;
pub mod schema_id;
mod segment;
pub mod sync;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod time;
pub mod validate;
pub mod varint;

pub use batch::BatchCursor;
