//! `drave topic copy`

mod pending;

use super::completion::{group_names, topic_names};
use super::consume::{RecordSelection, RecordSink, consume};
use super::error::CommandError;
use super::position::{POSITIONS, Position};
use super::produce::codec;
use super::progress::Progress;
use super::search::SearchArgs;
use super::target::ClusterArgs;
use super::topic::{creatable, create};
use super::waiting::{ScheduleRole, schedule_role};
use crate::client::{ClientError, ClusterClient, ClusterTopic, ConsumedRecord, PartitionPlace, partition_of};
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use common::timing::max_encoded_size;
use common::types::ErrorCode;
use std::collections::BTreeMap;
use std::io::{Write, stderr};
use storage::batch::{BatchBuilder, ProducerFields, next_sequence};
use storage::compress::{Codec, Compression};

/// A batch does not grow beyond this size.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: String,
    /// The topic for the copy. It is created if it does not exist, with the same number of partitions
    to: String,
    #[arg(long, value_name = "position", default_value = "start", help = format!("The first record: {POSITIONS}"), allow_hyphen_values = true)]
    from: Position,
    /// A consumer group that notes how far the copy is, so that the same command continues there
    #[arg(short, long, conflicts_with = "partition", add = ArgValueCompleter::new(group_names))]
    group: Option<String>,
    /// Addresses of another cluster for the copy
    #[arg(long, value_name = "host:port,…")]
    to_bootstrap: Option<String>,
    /// The context of another cluster for the copy
    #[arg(long, value_name = "name")]
    to_context: Option<String>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "codec", default_value = "lz4", value_parser = codec)]
    compression: Codec,
    /// Copies what a consumer reads from a schedule topic, instead of its pending records
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    search: SearchArgs,
}

impl CopyArgs {
    /// Copies records from `cluster`, which `source` describes.
    pub async fn run(self, cluster: &mut ClusterClient, source: &ClusterArgs) -> Result<(), CommandError> {
        let other = ClusterArgs {
            bootstrap: self.to_bootstrap.clone(),
            context: self.to_context.clone(),
            ..ClusterArgs::default()
        };
        let is_other = other.bootstrap.is_some() || other.context.is_some();
        let target = if is_other { other.connect().await? } else { source.connect().await? };
        if self.topic == self.to && cluster.cluster_id == target.cluster_id {
            return Err(CommandError::Usage("a topic cannot be copied to itself".into()));
        }
        let topics = [self.topic.clone()];
        let found = cluster.topics(&topics).await?;
        let partitions: usize = found.iter().map(|topic| topic.partitions.len()).sum();
        let mut sources: Vec<_> = found.iter().flat_map(ClusterTopic::known_leaders).collect();
        sources.retain(|((_, index), _)| self.search.partition.is_none_or(|wanted| wanted == *index));
        if !self.raw && sources.len() < self.search.partition.map_or(partitions, |_| 1) {
            // Fails for the partition without a leader.
            found.iter().try_for_each(|topic| topic.leaders().map(drop))?;
        }
        let role = if self.raw { ScheduleRole::None } else { schedule_role(cluster, &sources).await? };
        let is_schedule = role != ScheduleRole::None;
        let configs = if is_schedule { self.prepare_schedule(cluster, &target).await? } else { vec![] };
        let hint = match self.group {
            _ if is_schedule => "after an interruption, delete the copy and start again",
            Some(_) => "after an interruption, the same command continues",
            None => "with --group, the command can continue after an interruption",
        };
        let progress = Progress::begin(hint)?;
        let mut writer =
            TopicWriter::open(target, self.to.clone(), partitions, &configs, self.compression, progress)
                .await?;
        let selection = RecordSelection {
            topics: &topics,
            partition: self.search.partition,
            from: self.from,
            until: Some(self.search.until.unwrap_or(Position::End)),
            filter: self.search.filter.clone(),
            count: self.search.count,
            max_silence: None,
            group: self.group.as_deref(),
            commits: true,
            committed: true,
        };
        let copied = if is_schedule {
            self.copy_pending(cluster, &sources, &role, &mut writer).await
        } else {
            consume(cluster, &selection, &mut writer).await
        };
        writer.progress.end()?;
        Ok(writeln!(stderr(), "records copied: {}", copied?)?)
    }
}

/// Writes records to a topic, with their keys, headers and times.
struct TopicWriter {
    cluster: ClusterClient,
    partitions: Vec<TargetPartition>,
    /// Records keep the number of their partition. Otherwise the key chooses it, as in Java clients.
    keeps_partitions: bool,
    compression: Compression,
    progress: Progress,
    written: usize,
    batch_bytes: usize,
}

struct TargetPartition {
    place: PartitionPlace,
    leader: i32,
    producer: ProducerFields,
}

impl TopicWriter {
    /// Creates the topic with this number of partitions and these settings, if it is missing.
    async fn open(
        mut cluster: ClusterClient,
        topic: String,
        partitions: usize,
        configs: &[(String, String)],
        codec: Codec,
        progress: Progress,
    ) -> Result<TopicWriter, ClientError> {
        let names = [topic];
        match cluster.topics(&names).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let missing = creatable(&names[0], Some(partitions as i32), None, configs);
                create(&mut cluster, vec![missing], true).await?;
            }
            found => drop(found?),
        }
        let leaders = cluster.retry_for_new_topic(async |client| {
            let topics = client.topics(&names).await?;
            Ok(topics.iter().map(ClusterTopic::leaders).collect::<Result<Vec<_>, _>>()?.concat())
        });
        let leaders = leaders.await?;
        let producer = cluster.new_producer().await?;
        let partition = |(place, leader)| TargetPartition { place, leader, producer };
        Ok(TopicWriter {
            cluster,
            keeps_partitions: leaders.len() == partitions,
            partitions: leaders.into_iter().map(partition).collect(),
            compression: Compression::from(codec),
            progress,
            written: 0,
            batch_bytes: BATCH_BYTES,
        })
    }

    fn target_of(&self, record: &ConsumedRecord) -> usize {
        match &record.key {
            Some(key) if !self.keeps_partitions => partition_of(key, self.partitions.len()),
            _ => record.partition as usize % self.partitions.len(),
        }
    }

    async fn send(&mut self, at: usize, batch: BatchBuilder) -> Result<(), ClientError> {
        let TargetPartition { place, leader, producer } = &mut self.partitions[at];
        let batch = batch.finish().map_err(ClientError::unwritable)?;
        self.cluster.append_once(place, leader, batch.to_bytes()).await?;
        producer.base_sequence = next_sequence(batch.header.last_sequence());
        Ok(())
    }

    /// Writes each record to the partition with this index.
    async fn write_to(&mut self, records: &[(usize, &ConsumedRecord)]) -> Result<(), CommandError> {
        let mut open: BTreeMap<usize, BatchBuilder> = BTreeMap::new();
        for &(at, record) in records {
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let headers: Vec<_> =
                record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
            let bytes = max_encoded_size(key, value, headers.iter().copied());
            if open.get(&at).is_some_and(|batch| batch.len() + bytes > self.batch_bytes)
                && let Some(full) = open.remove(&at)
            {
                self.send(at, full).await?;
            }
            let producer = self.partitions[at].producer;
            let batch =
                open.entry(at).or_insert_with(|| BatchBuilder::new(self.compression).producer(producer));
            batch.push(record.timestamp, key, value, &headers);
        }
        for (at, batch) in open {
            self.send(at, batch).await?;
        }
        self.written += records.len();
        Ok(self.progress.show_line(&format!("{} records", self.written))?)
    }
}

impl RecordSink for TopicWriter {
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError> {
        let placed: Vec<_> = records.iter().map(|record| (self.target_of(record), *record)).collect();
        self.write_to(&placed).await
    }
}
