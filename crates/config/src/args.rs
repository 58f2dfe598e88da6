//! The command line.

use std::path::PathBuf;

use clap::Parser;

use super::HostPort;

/// Follows the options of the server.
pub const AFTER_HELP: &str = "\
Settings take precedence in this order: --override, environment variables, the configuration file, defaults.
The environment variable for log.retention.ms is KAFKA_LOG_RETENTION_MS: write a dot as _, an underscore as __
and a hyphen as ___. The bitnami/kafka form, KAFKA_CFG_LOG_RETENTION_MS, is also accepted.
By default, Drave runs a single node on localhost:9092 and stores its data in ./drave-data (log.dirs).";

/// A Kafka-compatible message broker.
#[derive(Clone, Debug, Default, Parser)]
#[command(name = "drave", version, about, after_help = AFTER_HELP)]
pub struct Args {
    /// A Java properties file with Kafka broker settings
    #[arg(value_name = "server.properties")]
    pub file: Option<PathBuf>,
    /// Runs a health check: exits with 0 if the node is serving clients, and with 1 otherwise
    #[arg(long, value_name = "host:port", conflicts_with_all = ["file", "overrides"], value_parser = address)]
    pub probe: Option<HostPort>,
    /// Overrides one setting; can be repeated
    #[arg(long = "override", value_name = "key=value", value_parser = assignment)]
    pub overrides: Vec<(String, String)>,
}

fn address(text: &str) -> Result<HostPort, String> {
    HostPort::parse_bootstrap(text).ok_or_else(|| "expected host:port".into())
}

fn assignment(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().into(), value.trim().into())),
        _ => Err("expected key=value".into()),
    }
}
