//! `drave dev`: a disposable cluster for tests.
//!
//! This process only supervises. The nodes are its children, because the log and the metrics are global to a process,
//! and because tests kill them. It owns their ports and their directory.

mod children;
mod cluster;
mod command;
mod directory;
pub mod node;
mod processes;
mod settings;

use crate::signals::Signals;
use children::for_each_line;
use cluster::DevCluster;
use rustix::process::{Signal, getppid};
use std::ffi::OsString;
use std::io::{self, Write};
use std::sync::Once;
use std::time::Duration;
use tokio::sync::mpsc;

/// `PR_SET_PDEATHSIG` would fire when the thread that started this process ends, and some sandboxes lack pidfds.
const PARENT_INTERVAL: Duration = Duration::from_millis(100);

pub struct DevOptions {
    pub nodes: u8,
    /// Each is `name` or `name:partitions`.
    pub topics: Vec<String>,
    /// Each is `key=value`.
    pub overrides: Vec<String>,
    pub reads_stdin: bool,
    pub is_verbose: bool,
    pub command: Vec<OsString>,
}

#[derive(Debug, thiserror::Error)]
pub enum DevError {
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Failed(String),
    #[error("cannot run {}: {}", .0.display(), .1)]
    Command(OsString, io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl DevError {
    /// The codes for a command are those of a shell.
    pub fn exit_code(&self) -> u8 {
        match self {
            DevError::Usage(_) => 2,
            DevError::Failed(_) | DevError::Io(_) => 1,
            DevError::Command(_, error) if error.kind() == io::ErrorKind::NotFound => 127,
            DevError::Command(..) => 126,
        }
    }
}

/// Returns the exit code. Must run on the main thread: the children end with the thread that started them.
pub fn run(options: &DevOptions) -> Result<u8, DevError> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(supervise(options))
}

async fn supervise(options: &DevOptions) -> Result<u8, DevError> {
    let mut ending = Ending { parent: getppid(), signals: Signals::new()? };
    if processes::is_adopted() {
        return Err(DevError::Failed(
            "the parent process has exited, and drave dev ends with it; for a lasting server, use drave serve".into(),
        ));
    }
    let mut cluster = DevCluster::new(options)?;
    tokio::select! {
        formed = cluster.form() => formed?,
        cause = ending.next() => return Ok(exit_code_for(cause.unwrap_or(Signal::TERM).as_raw())),
    }
    if let Some((program, arguments)) = options.command.split_first() {
        return command::run(program, arguments, &mut cluster, &mut ending).await;
    }
    print_line(&cluster.describe())?;
    let serve = async {
        if options.reads_stdin {
            return obey_stdin(&mut cluster).await;
        }
        while cluster.is_running() {
            cluster.report_next_exit().await;
        }
        Err(DevError::Failed("all nodes have exited".into()))
    };
    tokio::select! {
        served = serve => served.map(|()| 0),
        _ = ending.next() => Ok(0),
    }
}

/// The events that end the cluster.
struct Ending {
    parent: Option<rustix::process::Pid>,
    signals: Signals,
}

impl Ending {
    /// Returns the next signal, or `None` once the parent has exited.
    async fn next(&mut self) -> Option<Signal> {
        while getppid() == self.parent {
            if let Ok(signal) = tokio::time::timeout(PARENT_INTERVAL, self.signals.recv()).await {
                return Some(signal);
            }
        }
        None
    }
}

/// As a shell reports a process that a signal has ended.
fn exit_code_for(signal: i32) -> u8 {
    128 + signal as u8
}

/// Answers each line with one line: the state of the cluster, or an error.
async fn obey_stdin(cluster: &mut DevCluster<'_>) -> Result<(), DevError> {
    let (sender, mut lines) = mpsc::channel(1);
    for_each_line(io::stdin(), move |line| drop(sender.blocking_send(line)))?;
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            () = cluster.report_next_exit() => continue,
        };
        let Some(line) = line else { return Ok(()) };
        print_line(&match cluster.obey(&line).await {
            Ok(()) => cluster.describe(),
            Err(error) => serde_json::json!({ "error": error.to_string() }),
        })?;
    }
}

fn print_line(value: &serde_json::Value) -> Result<(), DevError> {
    let written = io::stdout().write_all(format!("{value}\n").as_bytes());
    written.map_err(|error| DevError::Failed(format!("cannot write to standard output: {error}")))
}

fn warn(text: &str) {
    log(&format!("drave: {text}"));
}

/// The log begins with the release, but stays empty if there is nothing to report.
fn log(line: &str) {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(|| crate::logging::write(format!("drave: release {}\n", crate::release()).as_bytes()));
    crate::logging::write(format!("{line}\n").as_bytes());
}
