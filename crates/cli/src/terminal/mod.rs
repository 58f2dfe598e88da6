//! The lowest layer: text in and out, questions, progress, signals and exit codes.

pub mod arguments;
pub mod duration;
pub mod error;
pub mod interruption;
pub mod java_type;
pub mod layout;
pub mod local_time;
pub mod output;
pub mod progress;
pub mod record_format;
pub mod record_lines;
pub mod screen;
pub mod setting;
pub mod stop_signals;
pub mod suggestion;
