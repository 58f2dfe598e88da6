//! `kafka-get-offsets.sh`

use super::{ConnectionOptions, ToolOptions, topic_pattern};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::Parser;
use client::OffsetAt;
use regex::Regex;
use std::io::Write;
use std::ops::Range;
use std::str::FromStr;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-get-offsets.sh", about = "Prints the offsets of partitions")]
pub(crate) struct OffsetsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// A regular expression for the topics
    #[arg(long)]
    topic: Option<String>,
    /// The partitions, separated by commas
    #[arg(long, value_delimiter = ',')]
    partitions: Vec<i32>,
    /// Comma-separated partitions such as orders:0, or ranges such as orders:0-3 (end exclusive). Topics may be
    /// patterns
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Vec<PartitionPattern>,
    /// earliest, latest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload, or a timestamp in
    /// milliseconds. Partitions with no matching record are omitted
    #[arg(long, default_value = "latest", value_parser = time, allow_hyphen_values = true)]
    time: OffsetAt,
    /// Omits internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Some partitions of the topics with matching names.
#[derive(Clone, Debug)]
struct PartitionPattern {
    topic: Regex,
    partitions: Range<i32>,
}

impl PartitionPattern {
    fn contains(&self, topic: &str, partition: i32) -> bool {
        self.topic.is_match(topic) && self.partitions.contains(&partition)
    }
}

impl FromStr for PartitionPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<PartitionPattern, String> {
        let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
        let number = |text: &str, default: i32| match text {
            "" => Ok(default),
            _ => text.parse().map_err(|_| format!("{text}: expected a partition")),
        };
        let partitions = match partitions.split_once('-') {
            Some((from, to)) => number(from, 0)?..number(to, i32::MAX)?,
            None if partitions.is_empty() => 0..i32::MAX,
            None => number(partitions, 0).map(|only| only..only.saturating_add(1))?,
        };
        let topic = topic_pattern(if topic.is_empty() { ".*" } else { topic });
        Ok(PartitionPattern { topic: topic.map_err(|error| error.to_string())?, partitions })
    }
}

fn time(text: &str) -> Result<OffsetAt, String> {
    match text {
        "latest" | "-1" => Ok(OffsetAt::End),
        "earliest" | "-2" => Ok(OffsetAt::Start),
        "max-timestamp" | "-3" => Ok(OffsetAt::Newest),
        "earliest-local" | "-4" => Ok(OffsetAt::LocalStart),
        "latest-tiered" | "-5" => Ok(OffsetAt::TieredEnd),
        "earliest-pending-upload" | "-6" => Ok(OffsetAt::PendingUpload),
        _ => match text.parse() {
            Ok(ms) if ms >= 0 => Ok(OffsetAt::Time(ms)),
            _ => {
                Err("expected earliest, latest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload or a timestamp in milliseconds"
                    .into())
            },
        },
    }
}

impl ToolOptions for OffsetsOptions {
    const FAILURE: &'static str = "Error occurred: ";

    async fn run(self) -> Result<(), CommandError> {
        let pattern = topic_pattern(self.topic.as_deref().unwrap_or(".*"))?;
        let mut cluster = self.connection.connect().await?;
        let mut partitions = vec![];
        for topic in cluster.all_topics().await? {
            if pattern.is_match(&topic.name) && !(self.exclude_internal_topics && topic.is_internal) {
                partitions.extend(topic.leaders()?);
            }
        }
        partitions.retain(|((topic, index), _)| {
            let is_chosen = |pattern: &PartitionPattern| pattern.contains(topic, *index);
            (self.partitions.is_empty() || self.partitions.contains(index))
                && (self.topic_partitions.is_empty() || self.topic_partitions.iter().any(is_chosen))
        });
        if partitions.is_empty() {
            return Err(CommandError::NotFound(
                "Could not match any topic-partitions with the specified filters".into(),
            ));
        }
        let offsets = cluster.existing_offsets(&partitions, self.time).await?;
        let mut out = stdout();
        Ok(offsets
            .iter()
            .try_for_each(|((topic, index), offset)| writeln!(out, "{topic}:{index}:{offset}"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_choose_partitions() {
        for (text, expected) in [
            ("orders", vec![0, 1, 2, 3]),
            ("ord.*:1", vec![1]),
            (":1-3", vec![1, 2]),
            ("orders:-2", vec![0, 1]),
            ("orders:2-", vec![2, 3]),
            ("clicks", vec![]),
        ] {
            let pattern: PartitionPattern = text.parse().unwrap();
            let chosen = (0..4).filter(|partition| pattern.contains("orders", *partition));
            assert_eq!(chosen.collect::<Vec<_>>(), expected, "{text}");
        }
        assert!("orders:x".parse::<PartitionPattern>().is_err());
    }
}
