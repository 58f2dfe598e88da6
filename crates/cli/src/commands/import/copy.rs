//! Appends the records of a directory to the partitions in the cluster, to many at a time.

use super::compare::MissingRecords;
use super::partition_files::{PartitionFiles, StoredBatches, produced};
use crate::operations::produce::BATCH_RECORDS;
use client::{BatchWriter, ClientError, ClusterClient, NamedPartition, WriteEvent, WriterOptions};
use common::types::ErrorCode;
use std::collections::VecDeque;
use std::future::pending;
use storage::batch::{ProducerFields, RawBatch};
use storage::compress::Codec;
use thiserror::Error;

/// Each has a file open.
const PARALLEL_PARTITIONS: usize = 128;
/// A compressed batch up to this size is worth being compressed again with its neighbours.
const SMALL_BATCH_BYTES: usize = 4 << 10;

#[derive(Debug, Error)]
pub(crate) enum PartitionCopyError {
    #[error(transparent)]
    Cluster(ClientError),
    #[error("{0}")]
    Directory(String),
    #[error("offset {offset} in the directory: {why}{}", remedy(why))]
    Refused { offset: i64, why: ClientError },
    #[error(
        "other producers are writing to the partition: from offset {0}, their records are interleaved \
         with the imported ones"
    )]
    Mixed(i64),
}

impl PartitionCopyError {
    /// Whether no other partition can be copied either.
    pub(crate) fn is_lost_cluster(&self) -> bool {
        let (PartitionCopyError::Cluster(error) | PartitionCopyError::Refused { why: error, .. }) = self
        else {
            return false;
        };
        error.is_outage() || matches!(error, ClientError::Login { .. })
    }
}

/// The setting or the action that lets the cluster accept the record.
fn remedy(error: &ClientError) -> &'static str {
    match error.code() {
        Some(ErrorCode::MessageTooLarge) => "; increase the topic's max.message.bytes",
        Some(ErrorCode::RecordListTooLarge) => "; increase the topic's segment.bytes",
        Some(ErrorCode::InvalidTimestamp) => {
            "; increase the topic's message.timestamp.after.max.ms and message.timestamp.before.max.ms"
        }
        Some(ErrorCode::InvalidRecord) => {
            "; a topic whose cleanup.policy includes compact requires record keys"
        }
        Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch) => {
            "; another import is writing to the partition"
        }
        _ => "",
    }
}

/// The stored batches of which a sent one consists.
#[derive(Clone, Copy, Debug)]
struct StoredRun {
    first_offset: i64,
    records: i64,
    bytes: u64,
}

/// The state of one partition's copy.
pub(crate) struct PartitionCopy<'a> {
    pub place: NamedPartition,
    pub files: &'a PartitionFiles,
    /// `end` moves on with each acknowledged batch.
    missing: MissingRecords,
    /// Small batches are merged up to this size.
    budget: usize,
    /// `None` before and after the reading.
    batches: Option<StoredBatches>,
    /// The batch that did not fit into the last run.
    held: Option<RawBatch>,
    /// The damage in the files, once they are read to their end.
    pub damage: Option<String>,
    pub error: Option<PartitionCopyError>,
    is_read: bool,
    unacknowledged: usize,
    pub copied_bytes: u64,
}

pub(crate) struct DirectoryCopy<'a> {
    writer: BatchWriter<StoredRun>,
    /// By the index in the writer.
    pub partitions: Vec<PartitionCopy<'a>>,
    /// The partitions that are not read to their end. The first ones take turns.
    unread: VecDeque<usize>,
}

impl<'a> DirectoryCopy<'a> {
    pub fn new() -> DirectoryCopy<'a> {
        DirectoryCopy {
            writer: BatchWriter::new(WriterOptions::default()),
            partitions: vec![],
            unread: VecDeque::new(),
        }
    }

    /// `producer` serves unless an interrupted import has left its own.
    pub fn add(
        &mut self,
        (place, leader): (NamedPartition, i32),
        (files, missing): (&'a PartitionFiles, MissingRecords),
        producer: ProducerFields,
        budget: usize,
    ) {
        self.unread.push_back(self.writer.add_partition(
            place.clone(),
            leader,
            missing.producer.unwrap_or(producer),
        ));
        self.partitions.push(PartitionCopy {
            place,
            files,
            missing,
            budget,
            batches: None,
            held: None,
            damage: None,
            error: None,
            is_read: false,
            unacknowledged: 0,
            copied_bytes: 0,
        });
    }

    pub fn is_finished(&self) -> bool {
        self.unread.is_empty() && self.writer.is_idle()
    }

    /// Reads as much as the writer takes, and waits for a response. A partition that fails does not stop the others.
    pub async fn advance(&mut self, cluster: &mut ClusterClient) {
        while self.writer.has_room() && self.read_round() {}
        if !self.writer.is_idle() {
            self.writer.advance(cluster, pending::<()>()).await;
        }
        for event in self.writer.take_events() {
            match event {
                WriteEvent::Written { partition, first_offset, marks } => {
                    let copy = &mut self.partitions[partition];
                    let end = copy.missing.end;
                    copy.missing.end += marks.iter().map(|run| run.records).sum::<i64>();
                    copy.copied_bytes += marks.iter().map(|run| run.bytes).sum::<u64>();
                    copy.unacknowledged -= marks.len();
                    if first_offset != end {
                        self.fail(partition, PartitionCopyError::Mixed(end));
                    }
                }
                WriteEvent::Delayed { .. } => {}
                WriteEvent::Failed { partition, error, first } => {
                    self.fail(
                        partition,
                        PartitionCopyError::Refused { offset: first.first_offset, why: error },
                    );
                }
            }
        }
    }

    /// Gives a batch to each partition that wants one. Returns whether any did.
    fn read_round(&mut self) -> bool {
        let mut has_read = false;
        for &index in self.unread.iter().take(PARALLEL_PARTITIONS) {
            if self.writer.wants_batches(index) && self.writer.has_room() {
                has_read = true;
                let copy = &mut self.partitions[index];
                // The batches before the unreadable one are still written.
                copy.error = copy.push_next(&mut self.writer, index).err();
            }
        }
        self.forget_ended();
        has_read
    }

    fn fail(&mut self, index: usize, error: PartitionCopyError) {
        if let PartitionCopyError::Refused { why, .. } = &error
            && error.is_lost_cluster()
        {
            self.writer.close_all();
            for copy in self.partitions.iter_mut().filter(|copy| !copy.is_complete()) {
                copy.error.get_or_insert_with(|| PartitionCopyError::Cluster(why.clone()));
            }
        }
        self.writer.close(index);
        let first = &mut self.partitions[index].error;
        if !matches!(first, Some(PartitionCopyError::Mixed(_))) {
            *first = Some(error);
        }
        self.forget_ended();
    }

    fn forget_ended(&mut self) {
        self.unread.retain(|index| {
            let copy = &mut self.partitions[*index];
            let is_unread = !copy.is_read && copy.error.is_none();
            if !is_unread {
                (copy.batches, copy.held) = (None, None);
            }
            is_unread
        });
    }
}

impl PartitionCopy<'_> {
    pub fn is_complete(&self) -> bool {
        self.is_read && self.unacknowledged == 0
    }

    fn push_next(
        &mut self,
        writer: &mut BatchWriter<StoredRun>,
        index: usize,
    ) -> Result<(), PartitionCopyError> {
        let run = self.next_run().map_err(PartitionCopyError::Directory)?;
        let Some(batch) = produced(&run, self.missing.from).map_err(PartitionCopyError::Directory)? else {
            return Ok(());
        };
        let mark = StoredRun {
            first_offset: run[0].header.base_offset,
            records: batch.header.count.into(),
            bytes: run.iter().map(|stored| stored.bytes.len() as u64).sum(),
        };
        self.unacknowledged += 1;
        writer.push_batch(index, batch, vec![mark]).map_err(PartitionCopyError::Cluster)
    }

    /// The next stored batch, with the small ones that follow it. The result depends only on where it begins, so an
    /// import that continues repeats exactly the batches that an interrupted one had in flight.
    fn next_run(&mut self) -> Result<Vec<RawBatch>, String> {
        let batches = self.batches.get_or_insert_with(|| self.files.batches());
        let (mut run, mut bytes, mut records) = (Vec::<RawBatch>::new(), 0, 0);
        loop {
            let next = match self.held.take() {
                Some(held) => Some(held),
                None => self.files.next_committed(batches, self.missing.from)?,
            };
            let Some(next) = next else {
                (self.is_read, self.damage) = (true, batches.damage.take());
                return Ok(run);
            };
            (bytes, records) = (bytes + next.bytes.len(), records + next.header.count as u32);
            let fits = bytes <= self.budget && records <= BATCH_RECORDS;
            if run.first().is_some_and(|first| !fits || !can_merge(first, &next)) {
                self.held = Some(next);
                return Ok(run);
            }
            run.push(next);
        }
    }
}

fn can_merge(first: &RawBatch, next: &RawBatch) -> bool {
    let codec = first.header.attributes.codec();
    let is_cheap = |batch: &RawBatch| codec == Some(Codec::None) || batch.bytes.len() <= SMALL_BATCH_BYTES;
    next.header.attributes.codec() == codec && is_cheap(first) && is_cheap(next)
}
