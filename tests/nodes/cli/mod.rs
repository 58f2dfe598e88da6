//! The `drave` command: its subcommands, and the settings and log output of the server.

mod command_guards;
pub mod command_line;
mod copied_records;
mod dev;
mod edited_exports;
mod exit_status;
mod guides;
mod large_batches;
mod log_content;
mod log_levels;
mod log_output;
mod record_commands;
mod reference_pages;
mod settings;
mod status;
mod status_remedies;
mod three_nodes;
mod tombstones;
mod transfers;
pub mod troubleshooting_page;
mod two_clusters;
