//! Tiered storage and backups.

mod backup_choice;
mod backups;
mod first_lease;
mod instants;
mod restore_points;
mod streams_backups;
mod tiered_storage;
mod untiered_backups;
