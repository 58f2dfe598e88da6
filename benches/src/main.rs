//! Runs Drave, Apache Kafka and the floor through the same workloads. See `docs/contribute/benchmarking.md`.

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
use std::path::{Path, PathBuf};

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
    /// Run the floor, a minimal baseline server. The harness starts it automatically.
    #[command(hide = true)]
    Floor(floor::Options),
    /// Measure ACL checks and SCRAM authentication without a network.
    Checks,
    /// Write tables and plots from the raw results of a run.
    Report(report::Options),
    /// Rewrite the figures of the README and the manual from benches/results. Run it in the repository's root.
    Publish,
}

#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Do a short run to check that everything works. The results are not representative.
    #[arg(long)]
    quick: bool,
    /// Run the workloads and rounds that the manual publishes, and write the results to benches/results.
    #[arg(long, conflicts_with_all = ["quick", "rounds", "slow_rounds", "earlier", "also", "systems"])]
    published: bool,
    /// Run only the workloads whose names start with one of these comma-separated prefixes. An unknown
    /// prefix lists all workloads.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Keep the raw results of other workloads, if they come from this machine and these versions.
    #[arg(long, requires = "only")]
    keep: bool,
    /// Path to the Drave binary. Default: build it from source.
    #[arg(long)]
    drave: Option<PathBuf>,
    /// Path to an earlier Drave binary, measured in turn with the other systems. May be repeated.
    #[arg(long)]
    earlier: Vec<PathBuf>,
    /// Apache Kafka installation directory. Default: DRAVE_KAFKA_HOME. Without either, Kafka is skipped.
    #[arg(long)]
    kafka: Option<PathBuf>,
    /// Also measure a running broker, given as NAME=HOST:PORT. Its CPU and memory are not measured.
    #[arg(long, value_parser = other)]
    also: Vec<(String, String)>,
    /// Measure only these comma-separated systems. Default: all.
    #[arg(long, value_delimiter = ',', conflicts_with = "keep")]
    systems: Vec<Choice>,
    /// Keep the brokers' logs in this directory, with a subdirectory for each cluster.
    #[arg(long)]
    logs: Option<PathBuf>,
    /// Number of rounds per workload.
    #[arg(long)]
    rounds: Option<usize>,
    /// Overrides --rounds for the slow workloads that start a new broker in each round.
    #[arg(long)]
    slow_rounds: Option<usize>,
    /// Directory for the data of the measured systems.
    #[arg(long, default_value = "target")]
    scratch: PathBuf,
    /// File for the raw results. Default: target/benchmark.json, or target/benchmark-quick.json after a quick
    /// run, or benches/results/benchmark.json with --published.
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Floor,
    Drave,
    CachingDrave,
    Earlier,
    Kafka,
    TunedKafka,
    Also,
}

impl Options {
    /// A quick run must not replace the results of a full one.
    fn out(&self) -> PathBuf {
        let full = if self.published { report::manual::RESULTS } else { "target/benchmark.json" };
        let own = if self.quick { "target/benchmark-quick.json" } else { full };
        self.out.clone().unwrap_or_else(|| own.into())
    }
}

fn other(text: &str) -> Result<(String, String), String> {
    let (name, address) = text.split_once('=').ok_or("expected NAME=HOST:PORT")?;
    Ok((name.into(), address.into()))
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    match arguments.command {
        Some(Command::Floor(options)) => floor::run(options).context("the floor"),
        Some(Command::Checks) => checks::run(),
        Some(Command::Report(options)) => report::run(&options),
        Some(Command::Publish) => report::manual::publish(Path::new(".")),
        None => run::run(&arguments.run),
    }
}
