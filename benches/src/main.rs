//! Runs Drave, Apache Kafka and the floor through the same work. See `docs/performance.md`.

mod checks;
mod floor;
mod load;
mod measure;
mod record;
mod report;
mod run;
mod system;
mod work;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use std::path::PathBuf;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares Drave with Apache Kafka and with a minimal program on the same kernel.
#[derive(Parser)]
#[command(name = "drave-bench", version)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: Options,
}

#[derive(Subcommand)]
enum Command {
    /// Run as the floor. The harness starts it itself.
    #[command(hide = true)]
    Floor(floor::Options),
    /// Measure ACL checks and SCRAM logins without a network.
    Checks,
    /// Write tables and plots from the raw figures of a run.
    Report(report::Options),
}

#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Do a short run to check that everything works. Its figures mean little.
    #[arg(long)]
    quick: bool,
    /// Run only work whose name begins with one of these, separated by commas. An unknown name lists all
    /// names.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Keep the raw figures of other work, if they come from this machine and these versions.
    #[arg(long, requires = "only")]
    keep: bool,
    /// Binary of Drave. It is built if this is missing.
    #[arg(long)]
    drave: Option<PathBuf>,
    /// Binary of an earlier build of Drave, which takes turns with the others. May be repeated.
    #[arg(long)]
    earlier: Vec<PathBuf>,
    /// Directory of Apache Kafka. Default: DRAVE_KAFKA_HOME. Without either, Kafka is left out.
    #[arg(long)]
    kafka: Option<PathBuf>,
    /// A running broker, as NAME=HOST:PORT. Its CPU and memory are not measured.
    #[arg(long, value_parser = other)]
    also: Vec<(String, String)>,
    /// Number of rounds for each work.
    #[arg(long)]
    rounds: Option<usize>,
    /// Directory for the data of the measured systems.
    #[arg(long, default_value = "target")]
    scratch: PathBuf,
    /// File for the raw figures. Default: target/benchmark.json, or target/benchmark-quick.json after a quick
    /// run.
    #[arg(long)]
    out: Option<PathBuf>,
}

impl Options {
    /// A quick run must not replace the figures of a full one.
    fn out(&self) -> PathBuf {
        let own = if self.quick { "target/benchmark-quick.json" } else { "target/benchmark.json" };
        self.out.clone().unwrap_or_else(|| own.into())
    }
}

fn other(text: &str) -> Result<(String, String), String> {
    let (name, address) = text.split_once('=').ok_or("not NAME=HOST:PORT")?;
    Ok((name.into(), address.into()))
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    match arguments.command {
        Some(Command::Floor(options)) => floor::run(options).context("the floor"),
        Some(Command::Checks) => checks::run(),
        Some(Command::Report(options)) => report::run(&options),
        None => run::run(&arguments.run),
    }
}
