//! Logs, their files and their directories, tested through the public interface.
//!
//! Two test programs need their own process: `batches` replaces the allocator, and `disk_conformance` tests file locks,
//! which the child processes of `dump_log` would briefly inherit.

mod checkpoints;
mod disk_faults;
mod dump_log;
mod files;
mod golden;
mod indexes;
mod journal;
mod log;
mod log_crash;
mod log_dirs;
mod producers;
mod reserve;
