//! Writes copied records to a topic, with their keys, headers and times.

use crate::operations::consume::RecordSink;
use crate::operations::topic_identity::TopicIdentity;
use crate::operations::topic_limits::{RecordExtent, TopicLimits};
use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use crate::terminal::progress::Progress;
use client::{
    BatchWriter, ClientError, ClusterClient, ConsumedRecord, NamedPartition, NewRecord, WriteEvent,
    WriterOptions, partition_of,
};
use common::timing::max_encoded_size;
use common::types::counted;
use futures_util::future::try_join3;
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use storage::batch::Header;
use storage::compress::Codec;
use storage::schema_id::RecordPart;

/// The partition and the offset of a record in the source.
type SourceMark = (i32, i64);

pub(super) struct TopicWriter {
    pub cluster: ClusterClient,
    source: String,
    /// With their leaders at the start.
    pub partitions: Vec<(NamedPartition, i32)>,
    batches: BatchWriter<SourceMark>,
    /// The first failure of a partition.
    failure: Option<ClientError>,
    /// Records keep the number of their partition. Otherwise the key chooses it, as in Java clients.
    pub keeps_partitions: bool,
    pub codec: Codec,
    pub progress: Progress,
    pub written: usize,
    /// The target is in another cluster, and no record with a schema id has been seen yet.
    pub warns_of_schema_ids: bool,
    pub identity: TopicIdentity,
    pub limits: TopicLimits,
    pub extent: RecordExtent,
}

impl TopicWriter {
    pub async fn open(
        mut cluster: ClusterClient,
        [source, target]: [&String; 2],
        codec: Codec,
    ) -> Result<TopicWriter, ClientError> {
        let (mut for_limits, mut for_id) = (cluster.lane(), cluster.lane());
        let found = cluster.retry_for_new_topic(async |client| {
            let topics = client.topics(std::slice::from_ref(target)).await?;
            Ok((topics[0].leaders()?, TopicIdentity::of(&topics)))
        });
        let ((partitions, identity), limits, producer) =
            try_join3(found, TopicLimits::of(&mut for_limits, target), for_id.new_producer()).await?;
        let options = WriterOptions { codec, batch_bytes: limits.batch_budget(), ..WriterOptions::default() };
        let mut batches = BatchWriter::new(options).with_ids(identity.ids());
        for (place, leader) in &partitions {
            batches.add_partition(place.clone(), *leader, producer);
        }
        Ok(TopicWriter {
            cluster,
            source: source.clone(),
            keeps_partitions: false,
            partitions,
            batches,
            failure: None,
            codec,
            progress: Progress::without_hint(),
            written: 0,
            warns_of_schema_ids: false,
            identity,
            limits,
            extent: RecordExtent::default(),
        })
    }

    pub fn target_of(&self, record: &ConsumedRecord) -> usize {
        match &record.key {
            Some(key) if !self.keeps_partitions => partition_of(key, self.partitions.len()),
            _ => record.partition as usize % self.partitions.len(),
        }
    }

    pub fn has_unwritten(&self) -> bool {
        self.batches.unwritten().next().is_some()
    }

    /// Buffers each record for the partition with this index.
    pub fn push_to(&mut self, records: &[(usize, &ConsumedRecord)]) -> Result<(), ClientError> {
        let (budget, mut headers) = (self.limits.batch_budget(), vec![]);
        for &(at, record) in records {
            headers.clear();
            headers.extend(record.raw_headers());
            let (new, mark) = (new_record(record, &headers), (record.partition, record.offset));
            if encoded_size(record) > budget {
                self.batches.push_batch(at, self.limits.fitting_batch(self.codec, new)?, vec![mark])?;
            } else {
                self.batches.push(at, new, mark)?;
            }
            self.extent.add_time(record.timestamp);
        }
        Ok(())
    }

    async fn advance<T>(&mut self, other: impl Future<Output = T>) -> Result<Option<T>, CommandError> {
        let (outcome, before) = (self.batches.advance(&mut self.cluster, other).await, self.written);
        for event in self.batches.take_events() {
            match event {
                WriteEvent::Written { marks, .. } => self.written += marks.len(),
                WriteEvent::Delayed { .. } => {}
                WriteEvent::Failed { error, .. } => {
                    self.batches.close_all();
                    self.failure.get_or_insert(error);
                }
            }
        }
        if self.written > before {
            self.progress.show_line(&counted(self.written, "record"))?;
        }
        Ok(outcome)
    }
}

pub(super) fn encoded_size(record: &ConsumedRecord) -> usize {
    max_encoded_size(record.key.as_deref(), record.value.as_deref(), record.raw_headers())
}

pub(super) fn new_record<'a>(record: &'a ConsumedRecord, headers: &'a [Header<'a>]) -> NewRecord<'a> {
    NewRecord {
        timestamp: record.timestamp,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers,
    }
}

impl RecordSink for TopicWriter {
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError> {
        let has_id = |it: &&ConsumedRecord| {
            it.value.iter().any(|value| RecordPart::Value.split(value, it.raw_headers()).is_some())
        };
        if self.warns_of_schema_ids && records.iter().any(has_id) {
            self.warns_of_schema_ids = false;
            warn(
                "warning: the records seem to contain schema ids, which another registry would misread; if the \
                 target's registry is empty, fill it with drave schema export and import; if it has other ids, add \
                 the schemas there, and instead of a copy, pipe drave consume --decode --output json into drave \
                 produce --encode",
            );
        }
        let placed: Vec<_> = records.iter().map(|record| (self.target_of(record), *record)).collect();
        Ok(self.push_to(&placed)?)
    }

    async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, CommandError> {
        while self.failure.is_none() && !self.batches.has_room() {
            self.advance(pending::<()>()).await?;
        }
        let mut work = pin!(work);
        loop {
            if let Some(error) = &self.failure {
                return Err(error.clone().into());
            }
            if let Some(outcome) = self.advance(&mut work).await? {
                return Ok(outcome);
            }
        }
    }

    async fn flush(&mut self) -> Result<(), CommandError> {
        self.batches.seal_all()?;
        let was_busy = !self.batches.is_idle();
        while !self.batches.is_idle() {
            self.advance(pending::<()>()).await?;
        }
        let is_checked = was_busy && !self.batches.has_sent_names();
        self.identity.verify_writes(&mut self.cluster, is_checked, self.failure.as_ref()).await?;
        self.failure.clone().map_or(Ok(()), |error| Err(error.into()))
    }

    fn buffered(&self) -> BTreeMap<NamedPartition, i64> {
        let mut first = BTreeMap::new();
        for ((partition, offset), _) in self.batches.unwritten() {
            let known = first.entry(partition).or_insert(offset);
            *known = offset.min(*known);
        }
        first.into_iter().map(|(partition, offset)| ((self.source.clone(), partition), offset)).collect()
    }
}
