//! `drave dev -- COMMAND`.

use super::children::TiedChild;
use super::cluster::DevCluster;
use super::processes::{ProcessTree, is_in_foreground};
use super::{DevError, Ending, exit_code_for};
use rustix::process::Signal;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

/// Returns the exit code of the command. The cluster serves until then, also after a signal: tests clean up.
pub(super) async fn run(
    program: &OsStr,
    arguments: &[OsString],
    cluster: &mut DevCluster<'_>,
    ending: &mut Ending,
) -> Result<u8, DevError> {
    let mut command = Command::new(program);
    command.args(arguments);
    command.env("DRAVE_BOOTSTRAP", cluster.bootstrap_servers());
    command.env("KAFKA_BOOTSTRAP_SERVERS", cluster.bootstrap_servers());
    command.env("SCHEMA_REGISTRY_URL", cluster.schema_registry_url());
    command.env_remove("DRAVE_SQS_URL").envs(cluster.sqs_url().map(|url| ("DRAVE_SQS_URL", url)));
    // A context takes precedence over DRAVE_BOOTSTRAP, and would direct the test's commands to a real cluster.
    command.env_remove("DRAVE_CONTEXT");
    // SIGTERM lets a wrapper, such as npm, stop its own children.
    let spawned = TiedChild::spawn(&mut command, Signal::TERM);
    let mut child = spawned.map_err(|error| DevError::Command(program.to_owned(), error))?;
    // Empty unless the command is interrupted: it may mean to leave a daemon behind, as Gradle does.
    let mut interrupted = ProcessTree::default();
    let status = loop {
        tokio::select! {
            status = child.exit() => break status?,
            () = cluster.report_next_exit() => {}
            cause = ending.next() => match cause {
                // Ctrl-C has reached the command already, and a second interrupt would abort its cleanup.
                Some(Signal::INT) if is_in_foreground() => {}
                Some(signal) => {
                    interrupted.add(child.child.id());
                    child.signal(signal);
                }
                None => {
                    interrupted.add(child.child.id());
                    interrupted.end().await;
                    child.signal(Signal::KILL);
                    break child.exit().await?;
                }
            },
        }
    };
    interrupted.end().await;
    Ok(status.signal().map_or_else(|| status.code().unwrap_or(1) as u8, exit_code_for))
}
