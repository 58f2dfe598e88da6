//! `drave produce`

use super::completion::topic_names;
use super::error::CommandError;
use super::group::{PartitionChoice, leaders};
use super::record_lines::{InputRecord, LineFormat, line_end, skip_mark};
use super::redrive::RecordPlace;
use super::screen::Screen;
use super::target::ClusterArgs;
use super::topic::assignment;
use super::waiting::{ScheduleRole, schedule_role};
use crate::client::{ClientError, ClusterClient, PartitionPlace, partition_of};
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::engine::ArgValueCompleter;
use common::seam::Clock;
use common::timing::is_cancellation;
use std::collections::BTreeMap;
use std::io::{BufReader, Read, stdin};
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::{Codec, Compression};

/// A batch is sent at this size, or when no more input is ready.
const BATCH_BYTES: usize = 256 << 10;
/// A share group hands a whole batch to one worker. This is the default of `max.poll.records`.
const BATCH_RECORDS: u32 = 500;

#[derive(Clone, Debug, Args)]
pub struct ProduceArgs {
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: String,
    /// The key of all records
    #[arg(short, long, conflicts_with = "separator")]
    key: Option<String>,
    /// Each line has a key, this text, and a value
    #[arg(short, long, value_name = "text", value_parser = NonEmptyStringValueParser::new())]
    separator: Option<String>,
    /// This text stands for an absent key or value. A record without a value is a tombstone
    #[arg(long, value_name = "text")]
    null: Option<String>,
    /// A header of all records; may be repeated
    #[arg(short = 'H', long = "header", value_name = "name=value", value_parser = assignment)]
    headers: Vec<(String, String)>,
    /// Only to this partition. By default a key chooses the partition as in Java clients
    #[arg(short, long)]
    partition: Option<i32>,
    /// Writes a copy of this record, with its key, value and headers, instead of lines
    #[arg(
        long,
        value_name = "topic:partition:offset",
        conflicts_with_all = ["key", "separator", "null", "headers"]
    )]
    again: Option<RecordPlace>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "codec", default_value = "none", value_parser = codec)]
    compression: Codec,
    /// The most records in a batch. A worker of a share group gets whole batches
    #[arg(long, value_name = "records", default_value_t = BATCH_RECORDS, value_parser = clap::value_parser!(u32).range(1..))]
    batch_records: u32,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Distributes records over the partitions of a topic.
struct Sender {
    /// The partitions that can get records, with their leaders.
    leaders: Vec<(PartitionPlace, i32)>,
    codec: Codec,
    batch_records: u32,
    /// Chooses the partition for records without a key.
    turn: usize,
    /// Unknown until the first record that could be a cancellation.
    is_schedule: Option<bool>,
}

pub(super) fn codec(text: &str) -> Result<Codec, String> {
    Codec::from_name(text).ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".into())
}

impl ProduceArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect_after_start().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        if let Some(place) = self.again {
            let record = existing(cluster, &place).await?;
            screen.announce(&format!("Write a copy of record {place} to topic {}?", self.topic))?;
            // A copy in the same topic goes to the same partition.
            let own = Some(place.place.1).filter(|_| place.place.0 == self.topic);
            let targets = targets(cluster, &self.topic, self.partition.or(own)).await?;
            return Ok(Sender::new(targets, self.compression, 1).send(cluster, vec![record]).await?);
        }
        let headers =
            self.headers.into_iter().map(|(name, value)| (name.into_bytes(), Some(value.into_bytes())));
        let format = LineFormat {
            key: self.key,
            separator: self.separator,
            headers: headers.collect(),
            null: self.null,
            ..LineFormat::default()
        };
        let mut typed = None;
        if let Screen::Page(page) = screen {
            let input = typed.insert(std::mem::take(&mut page.input));
            screen.announce(&format!("Write {} records to topic {}?", input.lines().count(), self.topic))?;
        }
        let leaders = targets(cluster, &self.topic, self.partition).await?;
        let sender = Sender::new(leaders, self.compression, self.batch_records);
        match typed {
            Some(input) => write_lines(cluster, sender, &format, input.as_bytes()).await,
            None => write_lines(cluster, sender, &format, stdin()).await,
        }
    }
}

/// Reads a record that a command names.
async fn existing(cluster: &mut ClusterClient, at: &RecordPlace) -> Result<InputRecord, CommandError> {
    let RecordPlace { place, offset } = at;
    let partition = leaders(cluster, &[PartitionChoice::single(place)]).await?;
    let mut position = BTreeMap::from([(place.clone(), *offset)]);
    let read = cluster.fetch(partition[0].1, &mut position, Duration::ZERO, false).await?;
    let Some(found) = read.into_iter().find(|record| record.offset == *offset) else {
        return Err(CommandError::NotFound(format!("record {at} does not exist")));
    };
    let copy = |bytes: Bytes| bytes.to_vec();
    let headers = found.headers.into_iter().map(|(name, value)| (name.into_bytes(), value.map(copy)));
    Ok(InputRecord { key: found.key.map(copy), value: found.value.map(copy), headers: headers.collect() })
}

/// Writes the lines of standard input to a topic.
pub(super) async fn produce(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
    codec: Codec,
    format: &LineFormat,
) -> Result<(), CommandError> {
    let leaders = targets(cluster, topic, partition).await?;
    write_lines(cluster, Sender::new(leaders, codec, BATCH_RECORDS), format, stdin()).await
}

/// The partitions that can get records, with their leaders.
async fn targets(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<Vec<(PartitionPlace, i32)>, CommandError> {
    let topics = [topic.to_owned()];
    cluster.create_by_use(&topics).await?;
    let found = cluster.topics(&topics).await?;
    let mut leaders = found.iter().map(|topic| topic.leaders()).collect::<Result<Vec<_>, _>>()?.concat();
    leaders.retain(|((_, index), _)| partition.is_none_or(|wanted| wanted == *index));
    if leaders.is_empty() {
        return Err(CommandError::NotFound(format!("{topic} does not have this partition")));
    }
    Ok(leaders)
}

async fn write_lines(
    cluster: &mut ClusterClient,
    mut sender: Sender,
    format: &LineFormat,
    input: impl Read,
) -> Result<(), CommandError> {
    let mut input = BufReader::with_capacity(BATCH_BYTES, input);
    skip_mark(&mut input)?;
    let format = &LineFormat { line_end: line_end(&mut input)?, ..format.clone() };
    let mut records = vec![];
    let mut bytes = 0;
    let outcome = loop {
        match format.read(&mut input) {
            Ok(Some(record)) => {
                bytes += record.key.as_ref().map_or(0, Vec::len) + record.value.as_ref().map_or(0, Vec::len);
                records.push(record);
            }
            end => break end.map(drop),
        }
        if bytes >= BATCH_BYTES || !format.has_next(input.buffer()) {
            sender.send(cluster, std::mem::take(&mut records)).await?;
            bytes = 0;
        }
    };
    // Also if the next line is malformed.
    sender.send(cluster, records).await?;
    outcome
}

impl Sender {
    fn new(leaders: Vec<(PartitionPlace, i32)>, codec: Codec, batch_records: u32) -> Sender {
        Sender { leaders, codec, batch_records, turn: 0, is_schedule: None }
    }

    /// Records without a key of one call go to the same partition.
    async fn send(
        &mut self,
        cluster: &mut ClusterClient,
        records: Vec<InputRecord>,
    ) -> Result<(), ClientError> {
        self.turn += 1;
        let (now, partitions) = (Clock::wall().unix_ms(), self.leaders.len());
        let mut open: BTreeMap<usize, (BatchBuilder, u32)> = BTreeMap::new();
        for InputRecord { key, value, headers } in &records {
            let (key, value) = (key.as_deref(), value.as_deref());
            let headers: Vec<_> = headers.iter().map(|(name, value)| (&**name, value.as_deref())).collect();
            let own = key.map_or(self.turn % partitions, |key| partition_of(key, partitions));
            // The records with this key may have had another partitioner, or fewer partitions to choose from.
            let is_for_all = partitions > 1
                && is_cancellation(key, value, headers.iter().copied())
                && self.is_schedule(cluster).await?;
            for at in if is_for_all { 0..partitions } else { own..own + 1 } {
                let (batch, count) =
                    open.entry(at).or_insert_with(|| (BatchBuilder::new(Compression::from(self.codec)), 0));
                batch.push(now, key, value, &headers);
                *count += 1;
                if (*count == self.batch_records || batch.len() >= BATCH_BYTES)
                    && let Some((full, _)) = open.remove(&at)
                {
                    self.append(cluster, at, full).await?;
                }
            }
        }
        for (at, (batch, _)) in open {
            self.append(cluster, at, batch).await?;
        }
        Ok(())
    }

    async fn is_schedule(&mut self, cluster: &mut ClusterClient) -> Result<bool, ClientError> {
        if self.is_schedule.is_none() {
            self.is_schedule = Some(schedule_role(cluster, &self.leaders[..1]).await? != ScheduleRole::None);
        }
        Ok(self.is_schedule == Some(true))
    }

    async fn append(
        &self,
        cluster: &mut ClusterClient,
        at: usize,
        batch: BatchBuilder,
    ) -> Result<(), ClientError> {
        let (place, leader) = &self.leaders[at];
        let batch = batch.finish().map_err(ClientError::unwritable)?;
        cluster.produce(place, *leader, batch.to_bytes()).await.map(drop)
    }
}
