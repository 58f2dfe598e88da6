//! Finds the records of a directory that a partition in the cluster lacks.
//!
//! ```text
//!   directory            a b c d e f
//!   cluster              a b c            d is the next record to copy
//!   cluster              a b c d e f x    complete: others have written since
//!   cluster        x y z                  other records: nothing can be added in the right order
//! ```
//! The records themselves show how far an import came, so that no note of its progress can be wrong after a crash.

use super::partition_files::{PartitionFiles, StoredBatches};
use client::{ClientError, ClusterClient, ConsumedRecord, NamedPartition, OffsetAt, read_batch};
use std::collections::VecDeque;
use storage::batch::{ProducerFields, RawBatch, TimestampType, next_sequence};

/// The part of a partition that the cluster lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MissingRecords {
    /// The offset of the first one in the directory.
    pub from: i64,
    /// The offset that it will have in the cluster.
    pub end: i64,
    /// The producer that wrote the records before it, with its next sequence number. A request of an interrupted
    /// import that is still being processed then counts as the same batch.
    pub producer: Option<ProducerFields>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Missing(MissingRecords),
    Complete,
    /// The cluster has records that are not in the directory, and lacks some that are.
    Different,
    /// The cluster had at least as many records as the directory, and has deleted them: nothing is left to compare.
    Deleted,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CompareError {
    #[error(transparent)]
    Cluster(#[from] ClientError),
    #[error("{0}")]
    Directory(String),
}

impl From<String> for CompareError {
    fn from(why: String) -> CompareError {
        CompareError::Directory(why)
    }
}

/// The committed records of a partition directory, one after the other.
struct StoredRecords<'a> {
    place: &'a NamedPartition,
    files: &'a PartitionFiles,
    batches: StoredBatches,
    read: VecDeque<ConsumedRecord>,
}

impl<'a> StoredRecords<'a> {
    fn new(place: &'a NamedPartition, files: &'a PartitionFiles) -> StoredRecords<'a> {
        StoredRecords { place, files, batches: files.batches(), read: VecDeque::new() }
    }

    fn peek(&mut self) -> Result<Option<&ConsumedRecord>, String> {
        while self.read.is_empty() {
            let mut position = self.files.start;
            let Some(batch) = self.files.next_committed(&mut self.batches, position)? else { break };
            let mut read = vec![];
            read_batch(self.place, &batch, &mut position, &mut read)?;
            self.read = read.into();
        }
        Ok(self.read.front())
    }

    fn skip(&mut self, count: i64) -> Result<(), String> {
        for _ in 0..count {
            if self.peek()?.is_none() {
                break;
            }
            self.read.pop_front();
        }
        Ok(())
    }
}

/// Compares the batches of a partition in the cluster with a directory, in order.
struct Matcher<'a> {
    stored: StoredRecords<'a>,
    /// The end of the batches that were compared.
    end: i64,
    has_match: bool,
    producer: Option<ProducerFields>,
}

impl<'a> Matcher<'a> {
    fn new(place: &'a NamedPartition, files: &'a PartitionFiles) -> Matcher<'a> {
        Matcher { stored: StoredRecords::new(place, files), end: 0, has_match: false, producer: None }
    }

    /// Whether an import wrote `first`, the first record that is left in the partition: its offset is then the number
    /// of records before it.
    fn begins_with(&mut self, first: &ConsumedRecord) -> Result<bool, String> {
        self.skip_to(first.offset)?;
        self.has_match = self.stored.peek()?.is_some_and(|stored| has_same_content(stored, first));
        Ok(self.has_match)
    }

    /// Skips the records that compaction or retention has removed from the cluster.
    fn skip_to(&mut self, offset: i64) -> Result<(), String> {
        self.stored.skip(offset - self.end)?;
        self.end = offset;
        Ok(())
    }

    /// Compares the next batch. Returns the outcome as soon as it is certain.
    fn add(&mut self, batch: &RawBatch) -> Result<Option<Comparison>, String> {
        let header = &batch.header;
        let has_own_times = header.attributes.timestamp_type() == TimestampType::CreateTime;
        let mut position = header.base_offset;
        let mut found = vec![];
        read_batch(self.stored.place, batch, &mut position, &mut found)?;
        for record in &found {
            if self.has_match {
                self.skip_to(record.offset)?;
            }
            let Some(stored) = self.stored.peek()? else { return Ok(Some(Comparison::Complete)) };
            if has_same_content(stored, record) && (!has_own_times || stored.timestamp == record.timestamp) {
                self.has_match = true;
                self.stored.skip(1)?;
                self.end = record.offset + 1;
            } else if self.has_match {
                return Ok(Some(Comparison::Different));
            }
        }
        if self.has_match {
            // An import writes no transactions.
            if header.attributes.is_control() && self.stored.peek()?.is_some() {
                return Ok(Some(Comparison::Different));
            }
            self.skip_to(header.next_offset())?;
        }
        self.producer = header.has_producer_id().then(|| ProducerFields {
            id: header.producer_id,
            epoch: header.producer_epoch,
            base_sequence: next_sequence(header.last_sequence()),
        });
        Ok(None)
    }

    /// The outcome at `end`, the end of the partition.
    fn finish(&mut self, end: i64) -> Result<Comparison, String> {
        if !self.has_match {
            return Ok(Comparison::Different);
        }
        self.skip_to(end)?;
        let producer = self.producer;
        let missing = |next: &ConsumedRecord| MissingRecords { from: next.offset, end, producer };
        Ok(self.stored.peek()?.map_or(Comparison::Complete, |next| Comparison::Missing(missing(next))))
    }
}

fn has_same_content(stored: &ConsumedRecord, record: &ConsumedRecord) -> bool {
    stored.key == record.key && stored.value == record.value && stored.headers == record.headers
}

/// The outcome for a partition, and the damage in the part of its files that was read.
#[derive(Debug)]
pub(crate) struct ComparedPartition {
    pub outcome: Comparison,
    pub damage: Option<String>,
}

impl ComparedPartition {
    /// A partition that the cluster does not have yet, or that is empty there.
    pub fn new_partition(files: &PartitionFiles) -> ComparedPartition {
        let missing = MissingRecords { from: files.start, end: 0, producer: None };
        ComparedPartition { outcome: Comparison::Missing(missing), damage: None }
    }
}

/// Compares a partition in the cluster with its directory.
pub async fn compare(
    cluster: &mut ClusterClient,
    place: &NamedPartition,
    files: &PartitionFiles,
) -> Result<ComparedPartition, CompareError> {
    let leader = cluster.leader(place).await?;
    let mut partition = ClusterPartitionReader { cluster, place, leader };
    let end = partition.offset(OffsetAt::End).await?;
    if end == 0 {
        return Ok(ComparedPartition::new_partition(files));
    }
    let mut matcher = Matcher::new(place, files);
    let start = partition.offset(OffsetAt::Start).await?;
    let mut position = start;
    let first = first_record(place, &partition.read(position).await?)?;
    if !first.map_or(Ok(false), |first| matcher.begins_with(&first))? {
        // The cluster may have older records, from a replica that kept more. Then the first common record is near its
        // timestamp.
        matcher = Matcher::new(place, files);
        if let Some(time) = matcher.stored.peek()?.map(|stored| stored.timestamp) {
            position = partition.offset(OffsetAt::Time(time)).await?;
        }
    }
    let mut outcome = partition.follow(&mut matcher, position, end).await?;
    if outcome == Comparison::Different && start > 0 && has_at_most(start, place, files)? {
        outcome = Comparison::Deleted;
    }
    Ok(ComparedPartition { outcome, damage: matcher.stored.batches.damage })
}

/// Whether the directory has at most `count` committed records.
fn has_at_most(count: i64, place: &NamedPartition, files: &PartitionFiles) -> Result<bool, String> {
    let mut stored = StoredRecords::new(place, files);
    stored.skip(count)?;
    Ok(stored.peek()?.is_none())
}

/// Reads a partition in the cluster.
struct ClusterPartitionReader<'a> {
    cluster: &'a mut ClusterClient,
    place: &'a NamedPartition,
    leader: i32,
}

impl ClusterPartitionReader<'_> {
    async fn offset(&mut self, at: OffsetAt) -> Result<i64, ClientError> {
        let found = self.cluster.offsets(&[(self.place.clone(), self.leader)], at).await?;
        Ok(found.get(self.place).copied().unwrap_or(0))
    }

    async fn read(&mut self, position: i64) -> Result<Vec<RawBatch>, ClientError> {
        self.cluster.fetch_batches(self.leader, self.place, position).await
    }

    /// Compares the batches from `position` on, up to the end, which may still move.
    async fn follow(
        &mut self,
        matcher: &mut Matcher<'_>,
        mut position: i64,
        mut end: i64,
    ) -> Result<Comparison, CompareError> {
        while position < end {
            let batches = self.read(position).await?;
            for batch in &batches {
                if let Some(outcome) = matcher.add(batch)? {
                    return Ok(outcome);
                }
                position = batch.header.next_offset();
            }
            if !matcher.has_match || batches.is_empty() {
                break;
            }
            end = self.offset(OffsetAt::End).await?;
        }
        Ok(matcher.finish(end)?)
    }
}

fn first_record(place: &NamedPartition, batches: &[RawBatch]) -> Result<Option<ConsumedRecord>, String> {
    let mut found = vec![];
    for batch in batches {
        read_batch(place, batch, &mut 0, &mut found)?;
        if !found.is_empty() {
            break;
        }
    }
    Ok(found.into_iter().next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use Comparison::{Complete, Different};
    use common::types::LeaderEpoch;
    use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared};
    use storage::compress::Compression;

    const PRODUCER: ProducerFields = ProducerFields { id: 5, epoch: 0, base_sequence: 0 };

    /// A batch with a record for each letter, from `offset` on. `_` stands for a record that compaction has removed.
    fn batch(letters: &str, offset: i64) -> RawBatch {
        let mut all = BatchBuilder::new(Compression::NONE);
        letters.bytes().for_each(|letter| all.push(letter.into(), None, Some(&[letter]), &[]));
        let all = placed(all.producer(PRODUCER).finish().unwrap(), 0);
        let mut left = BatchBuilder::new(Compression::NONE);
        for record in &storage::batch::records(&all, 1 << 20).unwrap() {
            let record = record.unwrap();
            if record.value != Some(b"_") {
                left.keep(&record, 0);
            }
        }
        placed(left.finish_as(&all.header).unwrap(), offset)
    }

    fn placed(mut batch: Prepared, offset: i64) -> RawBatch {
        batch.assign(offset, LeaderEpoch(0));
        RawBatch::first(&batch.to_bytes()).unwrap()
    }

    /// The directory `abcdef`.
    fn directory() -> (tempfile::TempDir, PartitionFiles) {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("00000000000000000010.log"), batch("abcdef", 10).bytes).unwrap();
        let files =
            PartitionFiles::open(std::sync::Arc::new(storage::disk::RealDisk), dir.path(), 0).unwrap();
        (dir, files)
    }

    #[test]
    fn a_cluster_that_has_deleted_fewer_records_never_had_all() {
        let (_dir, files) = directory();
        let place = ("t".to_owned(), 0);
        assert!(has_at_most(6, &place, &files).unwrap());
        assert!(!has_at_most(5, &place, &files).unwrap());
    }

    /// Compares the directory `abcdef` with these batches.
    fn outcome(cluster: &[RawBatch]) -> Comparison {
        let (_dir, files) = directory();
        let place = ("t".to_owned(), 0);
        let mut matcher = Matcher::new(&place, &files);
        let first = first_record(&place, cluster).unwrap().unwrap();
        if !matcher.begins_with(&first).unwrap() {
            matcher = Matcher::new(&place, &files);
        }
        let early = cluster.iter().find_map(|batch| matcher.add(batch).unwrap());
        early.unwrap_or_else(|| matcher.finish(cluster.last().unwrap().header.next_offset()).unwrap())
    }

    fn missing(from: i64, end: i64) -> Comparison {
        let producer = Some(ProducerFields { base_sequence: 3, ..PRODUCER });
        Comparison::Missing(MissingRecords { from, end, producer })
    }

    #[test]
    fn the_next_record_follows_from_those_in_the_cluster() {
        let marker =
            EndTxn { outcome: Outcome::Commit, coordinator_epoch: LeaderEpoch(0) }.batch(5, 0, 1).unwrap();
        for (name, cluster, expected) in [
            ("interrupted", vec![batch("abc", 0)], missing(13, 3)),
            ("in two batches", vec![batch("a", 0), batch("bcd", 1)], missing(14, 4)),
            ("compacted since", vec![batch("_b_", 0)], missing(13, 3)),
            ("its first records deleted since", vec![batch("bcd", 1)], missing(14, 4)),
            ("older records of another replica", vec![batch("xya", 0)], missing(11, 3)),
            ("complete", vec![batch("abcdef", 0)], Complete),
            ("complete, and written since", vec![batch("abcdefx", 0)], Complete),
            ("written before the import", vec![batch("xyz", 0)], Different),
            ("written during the import", vec![batch("abx", 0)], Different),
            ("a transaction", vec![batch("abc", 0), placed(marker, 3)], Different),
        ] {
            assert_eq!(outcome(&cluster), expected, "{name}");
        }
    }
}
