//! The command line: reads the configuration and runs one node until a signal or a failure.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod dev;
mod logging;
mod signals;
mod systemd;

use cli::{
    CommandError, DevArgs, KafkaTool, Program, ProgramCommand, fitted_message, kafka_tool,
    print_parser_answer, unknown_word,
};
use common::audit;
use common::seam::PLEASE_REPORT;
use config::{Args, BrokerConfig, Loaded};
use dev::DevOptions;
use dev::node::DevNodeTask;
use drave::broker::{Broker, BrokerError};
use drave::log_filter;
use drave::monitoring::Monitoring;
use replication::partition::committer::COMMITTER_THREADS;
use signals::Signals;
use std::backtrace::Backtrace;
use std::ffi::OsString;
use std::io::Write;
use std::io::{IsTerminal, stderr};
use std::os::unix::process::CommandExt;
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;
use tracing::Level;
use tracing_subscriber::fmt::format;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// Only a release build calls its macro.
use commit as _;

#[cfg(not(debug_assertions))]
const HEAD: &str = commit::head!();
/// A debug build has no commit: each new one would link the program again.
#[cfg(debug_assertions)]
const HEAD: &str = "";

/// Threads for syncs and reads from disk, besides those that commit or validate batches.
const DISK_THREADS: usize = 56;
/// The idle threads take turns. With tokio's 10 s, periodic work would keep all those of a burst of syncs alive.
const IDLE_THREAD_TIME: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    // mimalloc's feature `no_thp` keeps it from asking for huge pages, but the kernel may use them unasked.
    storage::disk::limit_huge_pages();
    // RUST_BACKTRACE would collect a backtrace for every error, even for a malformed request.
    // SAFETY: no other thread runs yet.
    unsafe { std::env::set_var("RUST_LIB_BACKTRACE", "0") };
    if let Some(file) = config::kerberos_file().filter(|_| std::env::var_os("KRB5_CONFIG").is_none()) {
        // SAFETY: as above.
        unsafe { std::env::set_var("KRB5_CONFIG", file) };
    }
    if let Err(error) = logging::start() {
        let _ = writeln!(std::io::stderr(), "drave: cannot start a thread: {error}");
        return ExitCode::FAILURE;
    }
    common::seam::end_process_on_panic(report_bug);
    let code = match arguments_of_tool() {
        Some((tool, args)) => tool(args).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS),
        None => run_program(),
    };
    logging::finish();
    code
}

/// The tool of Kafka whose name the process has, with its arguments.
fn arguments_of_tool() -> Option<(KafkaTool, Vec<OsString>)> {
    let args: Vec<OsString> = std::env::args_os().collect();
    Some((kafka_tool(Path::new(args.first()?))?, args))
}

fn run_program() -> ExitCode {
    Program::set_commit(option_env!("DRAVE_COMMIT").unwrap_or(HEAD));
    Program::set_metadata_loss(raft::accept_loss);
    cli::complete();
    match Program::from_words(std::env::args_os().collect()) {
        Ok(Program { command: None, server }) => match server.file.as_deref().and_then(unknown_word) {
            Some(error) => command_failed(&error),
            None => serve(&server),
        },
        Ok(Program { command: Some(ProgramCommand::Serve(server)), .. }) => serve(&server),
        Ok(Program { command: Some(ProgramCommand::Dev(args)), .. }) => run_dev(args),
        Ok(Program { command: Some(command), .. }) => run_command(command),
        Err(answer) if answer.use_stderr() => {
            let first = std::env::args_os().nth(1).map(PathBuf::from);
            match first.as_deref().and_then(unknown_word) {
                Some(error) => command_failed(&error),
                None => report_usage_error(&answer),
            }
        }
        // Help and version go to stdout, which may be a pager.
        Err(answer) => print_answer(&answer),
    }
}

fn run_command(command: ProgramCommand) -> ExitCode {
    match command.run(drave::check_metadata_dir, drave::decode_group_record) {
        Err(error) => command_failed(&error),
        Ok(()) => ExitCode::SUCCESS,
    }
}

fn run_dev(args: DevArgs) -> ExitCode {
    let DevArgs { nodes, topics, overrides, stdin, verbose, as_node, command } = args;
    let options = DevOptions { nodes, topics, overrides, reads_stdin: stdin, is_verbose: verbose, command };
    let outcome = if as_node {
        DevNodeTask::load(&options).map(|(loaded, task)| run_node(loaded, Some(task)))
    } else {
        dev::run(&options).map(ExitCode::from)
    };
    outcome.unwrap_or_else(|error| {
        report(&error);
        ExitCode::from(error.exit_code())
    })
}

fn command_failed(error: &CommandError) -> ExitCode {
    if !matches!(error, CommandError::Reported) {
        report(&error.message());
    }
    ExitCode::from(error.exit_code())
}

fn serve(args: &Args) -> ExitCode {
    if let Some(at) = &args.probe {
        return probe(at);
    }
    match config::load(args, std::env::vars_os()) {
        Ok(loaded) => run_node(loaded, None),
        Err(error) => failed(&error),
    }
}

fn run_node(loaded: Loaded, dev_task: Option<DevNodeTask>) -> ExitCode {
    signals::reap_orphans();
    start_log();
    tracing::info!(node = loaded.config.node_id.0, "starting Drave {}", release());
    let committing = COMMITTER_THREADS * loaded.config.log_dirs.len();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(DISK_THREADS + committing + drave::validation_threads())
        .thread_keep_alive(IDLE_THREAD_TIME)
        .thread_name("drave")
        .on_thread_unpark(common::seam::workers::begin_turn)
        .on_thread_park(common::seam::workers::end_turn)
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error),
    };
    audit::set_node(loaded.config.node_id.0);
    runtime.spawn(async {
        loop {
            tokio::time::sleep(audit::REPEAT_PERIOD).await;
            audit::write_repeats();
        }
    });
    let outcome = runtime.block_on(run(loaded, dev_task));
    // Does not wait for a disk that is not responding.
    runtime.shutdown_background();
    audit::write_repeats();
    match outcome {
        Ok(Exit::Stopped) => ExitCode::SUCCESS,
        Ok(Exit::Restart) => restart(),
        Err(line) => failed(&line),
    }
}

/// The end of a node that has not failed.
enum Exit {
    Stopped,
    Restart,
}

impl Exit {
    fn after(error: BrokerError) -> Result<Exit, String> {
        if !error.needs_restart() {
            return Err(error.to_string());
        }
        tracing::warn!("{error}");
        Ok(Exit::Restart)
    }
}

/// Replaces this program by a new one with the same process id, which needs no service manager. Returns only after an
/// error.
fn restart() -> ExitCode {
    logging::finish();
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(args).exec(),
        Err(error) => error,
    };
    let _ = writeln!(
        stderr(),
        "drave: cannot restart after the restore of the controllers: {error}; start this node again"
    );
    ExitCode::FAILURE
}

fn release() -> &'static str {
    Program::release()
}

fn start_log() {
    let log = tracing_subscriber::fmt()
        .with_env_filter(log_filter::from_env())
        .with_writer(logging::Events::default())
        .with_ansi(has_colours())
        .fmt_fields(logging::EscapedFields)
        .event_format(systemd::WithJournalLevel(format()))
        .with_filter_reloading();
    log_filter::allow_changes(log_filter::from_env(), log.reload_handle());
    log.finish().with(systemd::StartStatus).init();
}

/// Colours only for a terminal, and without `NO_COLOR`.
fn has_colours() -> bool {
    stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Reports a panic before the process ends.
fn report_bug(panic: &PanicHookInfo) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    write_error(&format!("thread '{name}' {panic}\n"));
    if std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0") {
        write_error(&format!("{}\n", Backtrace::force_capture()));
    }
    write_error(&format!("drave: exiting because of a bug; {PLEASE_REPORT}\n"));
    logging::finish();
}

/// The journal needs a level before each line.
fn report_usage_error(answer: &clap::Error) -> ExitCode {
    if stderr().is_terminal() {
        return print_answer(answer);
    }
    write_error(&answer.render().to_string());
    ExitCode::from(answer.exit_code() as u8)
}

fn print_answer(answer: &clap::Error) -> ExitCode {
    print_parser_answer(answer);
    ExitCode::from(answer.exit_code() as u8)
}

/// Succeeds if the node at `at` responds to ApiVersions, which it does once it serves clients.
fn probe(at: &config::HostPort) -> ExitCode {
    match drave::probe::probe(at) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => failed(&format!("{at} is not ready: {error}")),
    }
}

fn failed(line: &dyn std::fmt::Display) -> ExitCode {
    report(line);
    ExitCode::FAILURE
}

fn report(line: &dyn std::fmt::Display) {
    write_error(&fitted_message(&format!("drave: {line}\n")));
}

fn write_error(text: &str) {
    logging::write(systemd::with_level(Level::ERROR, text).as_bytes());
}

/// A relative or mistyped path would otherwise look like the loss of all data.
fn log_directories(config: &BrokerConfig) {
    let own = Some(&config.metadata_log_dir).filter(|dir| !config.log_dirs.contains(dir));
    for dir in config.log_dirs.iter().chain(own) {
        let has_data = std::fs::read_dir(dir).is_ok_and(|mut entries| {
            entries.any(|entry| entry.is_ok_and(|entry| entry.file_name() != "lost+found"))
        });
        tracing::info!("data directory {} ({})", dir.display(), if has_data { "existing" } else { "new" });
    }
}

async fn run(loaded: Loaded, dev_task: Option<DevNodeTask>) -> Result<Exit, String> {
    let started_at = tokio::time::Instant::now();
    loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let id = loaded.config.node_id;
    let ready_message = loaded.config.monitoring.ready_message.clone();
    let monitoring = Monitoring::start(&loaded.config, logging::recent).map_err(|error| error.to_string())?;
    monitoring.offer_filtered_log(logging::recent_without_user_actions);
    let mut signals = Signals::new().map_err(|error| error.to_string())?;
    let is_disposable = dev_task.is_some();
    // In a task of its own, because it may block on the disk.
    let broker = tokio::select! {
        started = tokio::spawn(async move {
            log_directories(&loaded.config);
            if is_disposable { Broker::start_disposable(loaded).await } else { Broker::start(loaded).await }
        }) => match started {
            Ok(Ok(started)) => started,
            Ok(Err(error)) => return Exit::after(error),
            Err(error) => return Err(error.to_string()),
        },
        _ = signals.recv() => {
            tracing::info!("stopped before startup completed; recovery will resume at the next startup");
            return Ok(Exit::Stopped);
        }
    };
    // First, so that no client reads an empty problem registry.
    monitoring.serving(broker.node());
    broker.admit_clients();
    let listeners = broker.addresses();
    systemd::ready(&format!("serving on {}", listeners.join(", ")));
    tracing::info!(node = id.0, "ready on {} after {:.0?}", listeners.join(", "), started_at.elapsed());
    if let Some(message) = ready_message {
        tracing::info!("{message}");
    }
    let reported = async { Some(dev_task?.report(&broker, &monitoring).await) };
    let outcome = tokio::select! {
        _ = signals.recv() => Ok(Exit::Stopped),
        Some(Err(why)) = reported => Err(why),
        failure = broker.failure() => Exit::after(failure),
    };
    // systemd would wait for the end of the process.
    if !matches!(outcome, Ok(Exit::Restart)) {
        systemd::stopping();
    }
    tracing::info!("stopping");
    monitoring.stopping();
    broker.stop().await;
    tracing::info!("stopped");
    outcome
}
