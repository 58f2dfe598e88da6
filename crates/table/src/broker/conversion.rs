//! Reads spans of this broker's partitions into one Parquet file, a few megabytes at a time.

use super::Schemas;
use crate::columns::{FileStats, FileWriter, PushError, TableColumns, ValueKind};
use crate::error::{TableError, TableResult};
use crate::iceberg::{Span, TablePosition, WrittenFile};
use bytes::Bytes;
use common::seam::YIELD_BYTES;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use replication::partition::replica::{BatchSelection, Isolation, Replica};
use replication::partition::table::PartitionTable;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{BatchCursor, CursorEntry, StoredBatch};
use storage::schema_id::SchemaId;

/// Other tables get the thread after so many bytes of records.
pub(super) const STEP_BYTES: u64 = 8 << 20;
const READ_BYTES: Range<u64> = 16 << 10..1 << 20;

#[derive(Serialize, Deserialize)]
pub(crate) struct ConvertRequest {
    pub table: Uuid,
    /// The version for which the file is written.
    pub version: u64,
    pub kind: ValueKind,
    pub columns: Arc<TableColumns>,
    pub spans: Vec<LedSpan>,
    /// The decompressed size that the committer expects.
    pub expected_bytes: u64,
    /// A merge needs all of its spans. Other files end at a size limit.
    pub is_merge: bool,
}

/// Stable offsets of a partition that the broker must lead in this epoch.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LedSpan(pub Span, pub LeaderEpoch);

#[derive(Serialize, Deserialize)]
pub(crate) struct Converted {
    /// `None` if the spans have no committed record.
    pub file: Option<WrittenFile>,
    pub spans: Vec<ConvertedSpan>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ConvertedSpan {
    pub wanted: Span,
    /// The file has the records up to here.
    pub end: TablePosition,
    pub stop: Option<SpanStop>,
    pub unreadable: Vec<Range<Offset>>,
    /// Compaction may have removed records below this offset before they were read.
    pub compacted_below: Offset,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum SpanStop {
    /// The table lacks columns for the schema of the next record.
    NewSchema(SchemaId),
    Failed(TableError),
}

pub(super) enum StepEnd {
    Paused,
    /// All remaining spans wait for the object store.
    AwaitsDownload,
    Done,
}

pub(super) struct Conversion {
    writer: FileWriter,
    waiting: VecDeque<Cursor>,
    ended: Vec<ConvertedSpan>,
    input_bytes: u64,
    max_bytes: u64,
    is_merge: bool,
    /// The partitions take turns, each with this size.
    read_bytes: usize,
}

struct Cursor {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
    span: ConvertedSpan,
}

impl Conversion {
    pub fn new(
        request: ConvertRequest,
        (replicas, topic): (&PartitionTable, Uuid),
        mut schemas: Schemas,
        max_bytes: u64,
    ) -> TableResult<Conversion> {
        let mut waiting = VecDeque::new();
        for LedSpan(wanted, epoch) in request.spans {
            let (partition, end) = (wanted.partition, TablePosition::at(wanted.offsets.start));
            let replica = replicas.get(TopicPartition { topic, partition });
            let replica = replica.map_err(|code| TableError::of_partition(partition, code))?;
            let span = ConvertedSpan { wanted, end, stop: None, unreadable: vec![], compacted_below: 0 };
            waiting.push_back(Cursor { replica, epoch, span });
        }
        // If each round ends at its limit, no partition is always the last.
        waiting.rotate_left(request.version as usize % waiting.len().max(1));
        Ok(Conversion {
            writer: FileWriter::new(request.columns, request.kind, Box::new(move |id| schemas.parse(id)))?,
            read_bytes: (max_bytes / waiting.len().max(1) as u64).clamp(READ_BYTES.start, READ_BYTES.end)
                as usize,
            waiting,
            ended: vec![],
            input_bytes: 0,
            max_bytes,
            is_merge: request.is_merge,
        })
    }

    /// Blocks.
    pub fn step(&mut self) -> TableResult<StepEnd> {
        let (pause_at, mut downloading) = (self.input_bytes + STEP_BYTES, 0);
        while let Some(mut cursor) = self.waiting.pop_front() {
            let is_read = self.advance(&mut cursor)?;
            downloading = if is_read { 0 } else { downloading + 1 };
            if cursor.span.stop.is_some() || cursor.span.end.0 >= cursor.span.wanted.offsets.end {
                self.ended.push(cursor.into_span());
            } else {
                self.waiting.push_back(cursor);
            }
            if self.waiting.is_empty() || self.is_full() {
                break;
            }
            if downloading >= self.waiting.len() {
                return Ok(StepEnd::AwaitsDownload);
            }
            if self.input_bytes >= pause_at {
                return Ok(StepEnd::Paused);
            }
        }
        Ok(StepEnd::Done)
    }

    fn is_full(&self) -> bool {
        !self.is_merge && (self.input_bytes >= self.max_bytes || self.writer.is_full())
    }

    /// The part of the file that the steps have produced since the last call.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.writer.take_output()
    }

    /// Also returns the rest of the file. Blocks.
    pub fn finish(self, name: String) -> TableResult<(Converted, Vec<u8>)> {
        let Conversion { writer, waiting, ended: mut spans, input_bytes, .. } = self;
        spans.extend(waiting.into_iter().map(Cursor::into_span));
        let (rest, stats): (_, FileStats) = writer.finish()?;
        let read = |ConvertedSpan { wanted, end, .. }: &ConvertedSpan| Span {
            partition: wanted.partition,
            offsets: wanted.offsets.start..end.0,
        };
        let covered = spans.iter().map(read).filter(|span| !span.offsets.is_empty()).collect();
        let file = (stats.rows > 0).then_some(WrittenFile { name, stats, input_bytes, spans: covered });
        Ok((Converted { file, spans }, rest))
    }

    /// Converts one read. Returns `false` while its records are downloaded. An error spoils the file.
    fn advance(&mut self, cursor: &mut Cursor) -> TableResult<bool> {
        let (partition, limit) = (cursor.span.wanted.partition, cursor.span.wanted.offsets.end);
        let entries = match cursor.read(self.read_bytes) {
            Ok(entries) => entries,
            Err(ErrorCode::OffsetMovedToTieredStorage) => return Ok(false),
            Err(code) => {
                cursor.span.stop = Some(SpanStop::Failed(TableError::of_partition(partition, code)));
                return Ok(true);
            }
        };
        // Compaction can have left no batch.
        let mut end = if entries.is_empty() { limit } else { cursor.span.end.0 };
        for entry in entries {
            let (offsets, before) = (end..entry.header().next_offset().min(limit), self.input_bytes);
            end = match &entry {
                CursorEntry::Records(batch) => self.add_rows(batch, offsets, &mut cursor.span)?,
                CursorEntry::Aborted(_) | CursorEntry::Marker(..) | CursorEntry::Control(_) => offsets.end,
                // Only a control batch is found unreadable here.
                CursorEntry::Unreadable(_) => offsets.end,
            };
            if before / YIELD_BYTES as u64 != self.input_bytes / YIELD_BYTES as u64 {
                std::thread::yield_now();
            }
            if cursor.span.stop.is_some() || self.is_full() {
                break;
            }
        }
        cursor.span.end = TablePosition(end, cursor.replica.table().epoch_before(end));
        // A replica that no longer leads may have truncated the log that it has just read.
        cursor
            .replica
            .check_leader(cursor.epoch)
            .map_err(|code| TableError::of_partition(partition, code))?;
        Ok(true)
    }

    /// Returns the offset at which the span continues.
    fn add_rows(
        &mut self,
        batch: &StoredBatch,
        offsets: Range<Offset>,
        span: &mut ConvertedSpan,
    ) -> TableResult<Offset> {
        let (mut next, mut failure) = (offsets.start, None);
        let visited = batch.visit_while(|record| {
            if offsets.contains(&record.offset) {
                failure = self.writer.push(span.wanted.partition, record).err();
                next = record.offset + Offset::from(failure.is_none());
            }
            failure.is_none()
        });
        match visited {
            Ok(bytes) => self.input_bytes += bytes as u64,
            Err(_) => span.unreadable.push(next.max(batch.header().base_offset)..offsets.end),
        }
        match failure {
            None => Ok(offsets.end),
            Some(PushError::MissingColumns(id)) => {
                span.stop = Some(SpanStop::NewSchema(id));
                Ok(next)
            }
            Some(PushError::Parquet(error)) => Err(error.into()),
        }
    }
}

impl Cursor {
    fn read(&self, max_bytes: usize) -> Result<Vec<CursorEntry>, ErrorCode> {
        let (first, last) = (self.span.end.0, self.span.wanted.offsets.end - 1);
        let isolation = Isolation::ReadCommitted;
        let read = self.replica.read_batches(&BatchSelection {
            epoch: self.epoch,
            first,
            last,
            max_bytes,
            isolation,
        })?;
        let Some(slice) = read.slice else { return Ok(vec![]) };
        let bytes = slice.in_memory().map_or_else(|| slice.read().map(Bytes::from), Ok);
        let aborted = read.batches.iter().filter(|batch| batch.is_aborted).map(|batch| batch.first).collect();
        let entries =
            BatchCursor::new(&bytes.map_err(|_| ErrorCode::KafkaStorageError)?, first).with_aborted(aborted);
        entries.collect::<Result<_, _>>().map_err(|_| ErrorCode::CorruptMessage)
    }

    fn into_span(self) -> ConvertedSpan {
        let compacted_below = if self.replica.is_compacted() { self.replica.compacted_below() } else { 0 };
        ConvertedSpan { compacted_below, ..self.span }
    }
}
