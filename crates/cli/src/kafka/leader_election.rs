//! `kafka-leader-election.sh`

use super::{ConnectionOptions, ToolOptions, check_unique, read_json};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::{ArgGroup, Parser};
use client::{ElectionKind, NamedPartition};
use common::types::ErrorCode;
use serde::Deserialize;
use std::io::Write;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-leader-election.sh", about = "Starts preferred or unclean leader elections")]
#[command(group(ArgGroup::new("partitions").required(true)))]
pub(crate) struct ElectionOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(long, ignore_case = true)]
    election_type: ElectionKind,
    #[arg(long, group = "partitions", requires = "partition")]
    topic: Option<String>,
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    #[arg(long, group = "partitions")]
    all_topic_partitions: bool,
    /// {"partitions": [{"topic": "orders", "partition": 1}]}
    #[arg(long, group = "partitions", value_name = "file")]
    path_to_json_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct PartitionsFile {
    partitions: Vec<PartitionEntry>,
}

#[derive(Deserialize)]
struct PartitionEntry {
    topic: String,
    partition: i32,
}

impl ToolOptions for ElectionOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        let places = match (self.topic, self.partition, self.path_to_json_file) {
            (Some(topic), Some(partition), _) => Some(vec![(topic, partition)]),
            (_, _, Some(path)) => Some(read(&path)?),
            _ => None,
        };
        let kind = format!("{:?}", self.election_type).to_uppercase();
        let results =
            self.connection.connect().await?.elect_leaders(self.election_type, places.as_deref()).await?;
        let with = |wanted: &[Option<ErrorCode>]| {
            let found = results.iter().filter(|(_, error)| wanted.contains(error));
            found.map(|((topic, index), _)| format!("{topic}-{index}")).collect::<Vec<_>>().join(", ")
        };
        let elected = with(&[None]);
        let kept = with(&[Some(ErrorCode::ElectionNotNeeded)]);
        let mut out = stdout();
        if !elected.is_empty() {
            writeln!(out, "Successfully completed leader election ({kind}) for partitions {elected}")?;
        }
        if !kept.is_empty() {
            writeln!(out, "Valid replica already elected for partitions {kept}")?;
        }
        let mut failed = 0;
        for ((topic, index), error) in &results {
            if let Some(error) = error.filter(|error| *error != ErrorCode::ElectionNotNeeded) {
                failed += 1;
                writeln!(
                    out,
                    "Error completing leader election ({kind}) for partition: {topic}-{index}: {error}"
                )?;
            }
        }
        match failed {
            0 => Ok(()),
            _ => Err(CommandError::Refused(format!("{failed} replica(s) could not be elected"))),
        }
    }
}

fn read(path: &Path) -> Result<Vec<NamedPartition>, CommandError> {
    let file: PartitionsFile = read_json(path)?;
    let names = file.partitions.iter().map(|entry| format!("{}-{}", entry.topic, entry.partition));
    check_unique("Replica election data contains duplicate partitions", names)?;
    Ok(file.partitions.into_iter().map(|entry| (entry.topic, entry.partition)).collect())
}
