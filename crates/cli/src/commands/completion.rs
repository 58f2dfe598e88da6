//! Completion in a shell: of commands and options, and of the names of topics and groups in the cluster.

use crate::Program;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::CommandFactory;
use clap_complete::engine::CompletionCandidate;
use clap_complete::env::{CompleteEnv, Shells};
use client::{ClientError, ClusterClient};
use std::ffi::OsStr;
use std::time::Duration;
use tokio::time::timeout;

/// The variable by which the script of a shell asks for candidates.
const VARIABLE: &str = "DRAVE_COMPLETE";
const NAME: &str = "drave";
/// The longest time that the user waits for names.
const TIMEOUT: Duration = Duration::from_millis(300);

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

fn names(shells: &Shells<'_>) -> Vec<&'static str> {
    shells.names().collect()
}

pub(crate) fn topic_names(prefix: &OsStr) -> Vec<CompletionCandidate> {
    candidates(prefix, async |cluster| {
        Ok(cluster.all_topics().await?.into_iter().map(|topic| topic.name).collect())
    })
}

pub(crate) fn group_names(prefix: &OsStr) -> Vec<CompletionCandidate> {
    candidates(prefix, async |cluster| {
        Ok(cluster.groups().await?.into_iter().map(|group| group.group).collect())
    })
}

/// The names that begin with `prefix`. None if the cluster does not respond in time.
fn candidates(
    prefix: &OsStr,
    names: impl AsyncFn(&mut ClusterClient) -> Result<Vec<String>, ClientError>,
) -> Vec<CompletionCandidate> {
    let Some(prefix) = prefix.to_str() else { return vec![] };
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return vec![];
    };
    let line: Vec<String> = std::env::args_os().filter_map(|word| word.into_string().ok()).collect();
    let found = async {
        let mut cluster = ClusterArgs::in_line(&line).connect().await?;
        Ok::<_, CommandError>(names(&mut cluster).await?)
    };
    let found = runtime.block_on(async { timeout(TIMEOUT, found).await });
    runtime.shutdown_background();
    let names = found.ok().and_then(Result::ok).unwrap_or_default();
    names.into_iter().filter(|name| name.starts_with(prefix)).map(CompletionCandidate::new).collect()
}
