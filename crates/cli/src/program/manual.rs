//! `drave manual`

use super::Program;
use crate::terminal::error::CommandError;
use clap::CommandFactory;
use std::fs::create_dir_all;
use std::path::Path;

/// Writes `drave.1`, `drave-topic.1`, `drave-topic-create.1` and so on.
pub(crate) fn write_pages(folder: &Path) -> Result<(), CommandError> {
    create_dir_all(folder)?;
    Ok(clap_mangen::generate_to(Program::command(), folder)?)
}
