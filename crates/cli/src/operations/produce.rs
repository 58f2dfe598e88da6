//! Writes lines of input to a topic.

mod exported;
mod import_warnings;
pub mod input;
pub mod sender;
pub mod tombstones;
mod written_lines;

use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::record_lines::LineFormat;
use client::{ClusterClient, ClusterTopic, NamedPartition};
use input::InputFormat;
use sender::{LineProducer, SendOptions};
use std::io::stdin;
use storage::compress::Codec;

/// A share group hands a whole batch to one worker. This is the default of `max.poll.records`.
pub const BATCH_RECORDS: u32 = 500;

/// Writes the lines of standard input to a topic.
pub async fn produce(
    cluster: &mut ClusterClient,
    topic: &str,
    codec: Codec,
    format: LineFormat,
) -> Result<(), CommandError> {
    let mut producer = LineProducer::open(cluster, topic, SendOptions::new(codec)).await?;
    producer.stop = Interruption::listen()?;
    producer.write_lines(format, Some(InputFormat::Lines), Box::new(stdin())).await
}

/// The partitions that can get records, with their leaders.
pub fn targets(
    topic: &ClusterTopic,
    partition: Option<i32>,
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    let leaders = topic.leaders_of(|index| partition.is_none_or(|wanted| wanted == index))?;
    if leaders.is_empty() {
        return Err(CommandError::NotFound(format!(
            "the requested partition does not exist in {}",
            topic.name
        )));
    }
    Ok(leaders)
}
