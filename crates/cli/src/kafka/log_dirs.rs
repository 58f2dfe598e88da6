//! `kafka-log-dirs.sh`

use super::{ConnectionOptions, ToolOptions};
use crate::terminal::error::CommandError;
use crate::terminal::output::{object, stdout};
use clap::Parser;
use client::LogDirReplica;
use serde_json::Value;
use std::io::Write;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-log-dirs.sh", about = "Shows the replicas and their sizes in each log directory")]
pub(crate) struct LogDirsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(long, required = true)]
    describe: bool,
    #[arg(long, value_name = "topics", value_delimiter = ',')]
    topic_list: Vec<String>,
    #[arg(long, value_name = "broker ids", value_delimiter = ',')]
    broker_list: Vec<i32>,
}

impl ToolOptions for LogDirsOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.connection.connect().await?;
        let known: Vec<i32> = cluster.brokers.keys().copied().collect();
        let text = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let unknown: Vec<i32> = self.broker_list.iter().filter(|id| !known.contains(id)).copied().collect();
        if !unknown.is_empty() {
            return Err(CommandError::NotFound(format!(
                "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
                text(&unknown),
                text(&known)
            )));
        }
        let asked = if self.broker_list.is_empty() { known } else { self.broker_list };
        writeln!(stdout(), "Querying brokers for log directories information")?;
        let mut brokers = vec![];
        for broker in &asked {
            let mut dirs = vec![];
            for dir in cluster.log_dirs(*broker).await? {
                let wanted = |topic: &str| {
                    self.topic_list.is_empty() || self.topic_list.iter().any(|name| name == topic)
                };
                let replicas = dir.replicas.iter().filter(|replica| wanted(&replica.place.0));
                let replicas = replicas.map(replica_json).collect::<Vec<_>>().join(",");
                let error = Value::from(dir.error.map(|code| code.to_string()));
                let path = Value::from(dir.path);
                dirs.push(format!("{{\"partitions\":[{replicas}],\"error\":{error},\"logDir\":{path}}}"));
            }
            brokers.push(format!("{{\"broker\":{broker},\"logDirs\":[{}]}}", dirs.join(",")));
        }
        let mut out = stdout();
        writeln!(out, "Received log directory information from brokers {}", text(&asked))?;
        Ok(writeln!(out, "{{\"brokers\":[{}],\"version\":1}}", brokers.join(","))?)
    }
}

fn replica_json(replica: &LogDirReplica) -> String {
    let name = format!("{}-{}", replica.place.0, replica.place.1);
    let values = [name.into(), replica.size.into(), replica.lag.into(), replica.is_future.into()];
    object(&["partition", "size", "offsetLag", "isFuture"], &values)
}
