//! Completion of commands and options in a shell.

use super::Program;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::CommandFactory;
use clap_complete::env::{CompleteEnv, Shells};

/// The variable by which the script of a shell asks for candidates.
const VARIABLE: &str = "DRAVE_COMPLETE";
const NAME: &str = "drave";

/// Responds to the script of a shell and ends the process, if the script has started it.
pub fn complete() {
    CompleteEnv::with_factory(Program::command).var(VARIABLE).complete();
}

/// Prints the script for a shell.
pub(crate) fn print_script(shell: &str) -> Result<(), CommandError> {
    let shells = Shells::builtins();
    let shell = shells
        .completer(shell)
        .ok_or_else(|| CommandError::Usage(format!("{shell}: expected {}", names(&shells).join(", "))))?;
    Ok(shell.write_registration(VARIABLE, NAME, NAME, NAME, &mut stdout())?)
}

pub fn names(shells: &Shells<'_>) -> Vec<&'static str> {
    shells.names().collect()
}
