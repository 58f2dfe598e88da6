//! `kafka-delete-records.sh`

use super::{ConnectionOptions, ToolOptions, check_unique, check_version, json_version, read_json};
use crate::operations::tables::table_warnings;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, warn};
use clap::Parser;
use common::types::counted;
use serde::Deserialize;
use std::io::Write;
use std::path::PathBuf;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-delete-records.sh", about = "Advances the log start offset of partitions")]
pub(crate) struct DeleteOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// {"partitions": [{"topic": "orders", "partition": 1, "offset": 1}], "version": 1}
    #[arg(long, value_name = "file")]
    offset_json_file: PathBuf,
}

#[derive(Deserialize)]
struct OffsetsFile {
    #[serde(default = "json_version")]
    version: i32,
    partitions: Vec<OffsetEntry>,
}

#[derive(Deserialize)]
struct OffsetEntry {
    topic: String,
    partition: i32,
    offset: i64,
}

impl OffsetsFile {
    /// Refuses a file that could delete other records than its author wants.
    fn check(&self) -> Result<(), CommandError> {
        check_version(self.version)?;
        let names = self.partitions.iter().map(|entry| format!("{}-{}", entry.topic, entry.partition));
        check_unique("Offset json file contains duplicate topic partitions", names)
    }
}

impl ToolOptions for DeleteOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        let file: OffsetsFile = read_json(&self.offset_json_file)?;
        file.check()?;
        let mut cluster = self.connection.connect().await?;
        let topics = Vec::from_iter(file.partitions.iter().map(|entry| entry.topic.clone()));
        table_warnings(&mut cluster, &topics).await.iter().for_each(|it| warn(it));
        let mut out = stdout();
        writeln!(out, "Executing records delete operation")?;
        let mut results = String::new();
        let mut failed = 0;
        let before =
            file.partitions.iter().map(|entry| ((entry.topic.clone(), entry.partition), entry.offset));
        let mut starts = cluster.delete_records_of_each(&before.collect()).await?;
        for OffsetEntry { topic, partition, .. } in file.partitions {
            let start = starts.remove(&(topic.clone(), partition)).transpose();
            failed += usize::from(!matches!(start, Ok(Some(_))));
            let outcome = match start {
                Ok(Some(start)) => format!("low_watermark: {start}"),
                Ok(None) => "error: the topic has no such partition".into(),
                Err(error) => format!("error: {error}"),
            };
            results += &format!("partition: {topic}-{partition}\t{outcome}\n");
        }
        write!(out, "Records delete operation completed:\n{results}")?;
        match failed {
            0 => Ok(()),
            _ => Err(CommandError::Refused(format!(
                "the records of {} were not deleted",
                counted(failed, "partition")
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_two_offsets_for_a_partition_is_refused() {
        let entry = |partition: i32| format!(r#"{{"topic":"t","partition":{partition},"offset":1}}"#);
        let is_valid = |partitions: &[i32], version| {
            let entries = partitions.iter().copied().map(entry).collect::<Vec<_>>().join(",");
            let file = format!(r#"{{"partitions":[{entries}]{version}}}"#);
            serde_json::from_str::<OffsetsFile>(&file).unwrap().check().is_ok()
        };
        assert!(is_valid(&[0, 1], "") && is_valid(&[0], r#","version":1"#));
        assert!(!is_valid(&[0, 1, 0], "") && !is_valid(&[0], r#","version":2"#));
    }
}
