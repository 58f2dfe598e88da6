//! Commands for any Kafka cluster. They run without the server, in a runtime of one thread.
//!
//! A module imports only from the rows below its own:
//!
//! | modules | responsibility |
//! |---|---|
//! | `program`, `console` | run a command, from the command line or from a page of the console |
//! | `commands`, `kafka` | one module for each command of `drave`, and for each of Kafka's tools |
//! | `operations` | the work that several of them share |
//! | `terminal` | text in and out, prompts, progress, signals and exit codes |

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod commands;
mod console;
mod kafka;
mod operations;
mod program;
mod terminal;

pub use commands::check::MetadataLogCheck;
pub use console::ConsoleCommand;
pub use kafka::{KafkaTool, ToolFailed, kafka_tool};
pub use operations::log_dir::MetadataLoss;
pub use operations::reassignment::elect_when_moved;
pub use operations::schemas::decoder::{ContentOrigin, GroupRecordDecoder, RecordDecoder, searchable};
pub use operations::schemas::registry::registry_client;
pub use operations::search::RecordFilter;
pub use program::completion::complete;
pub use program::dev::DevArgs;
pub use program::unknown_word::unknown_word;
pub use program::{Program, ProgramCommand};
pub use terminal::error::CommandError;
pub use terminal::output::{fitted_message, print_parser_answer};
