//! Tiered storage and backups.

mod backups;
mod tiered_storage;
