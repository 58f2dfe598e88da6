//! The arguments of `drave dev`. The server runs this command.

use std::ffi::OsString;

const EXAMPLES: &str = "\
Examples:
  drave dev --topic orders:6
  drave dev --nodes 3 -- npm test";

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct DevArgs {
    /// The number of nodes
    #[arg(long, value_name = "count", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: u8,
    /// Creates a topic; can be repeated
    #[arg(long = "topic", value_name = "name[:partitions]")]
    pub topics: Vec<String>,
    /// Overrides one setting on all nodes; can be repeated
    #[arg(long = "override", value_name = "key=value")]
    pub overrides: Vec<String>,
    /// Reads the commands kill, stop and start from standard input, and exits at its end
    #[arg(long, conflicts_with = "command")]
    pub stdin: bool,
    /// Prints the whole log of the nodes to standard error, instead of only warnings and errors
    #[arg(long)]
    pub verbose: bool,
    /// Runs one node for the `drave dev` process that is its parent
    #[arg(long, hide = true)]
    pub as_node: bool,
    /// Runs this command with the cluster's addresses in its environment, and exits with its exit code
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}
