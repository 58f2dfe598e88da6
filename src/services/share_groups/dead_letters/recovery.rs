//! Recovers the failed records of a merged range from their dead letters, so that a queue can delete the range.
//!
//! The index does not know the places of these dead letters, and a client could have forged one. So a dead letter
//! replaces its record only if it has the same contents.

use super::copy::record_hash;
use super::search::LetterCollector;
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, GivenUpIndex, LeaderEpoch, Offset, RedriveSource};
use replication::partition::replica::{BatchSelection, Isolation};
use share::leader::ShareLog;
use share::{FoundLetter, OffsetRange, RecoveredRecords};
use std::sync::Arc;
use storage::batch::{BatchCursor, CursorEntry, Record};

/// Bytes per read of the log.
const READ_BYTES: usize = 1 << 20;

/// Compares the records of a merged range with their dead letters.
pub struct LetterComparison {
    letters: LetterCollector,
    recovered: RecoveredRecords,
}

impl LetterComparison {
    /// `None` unless the searched partition still has the dead letters from the first record on. Otherwise a record
    /// without one may have failed too, and the log may have its only copy.
    pub fn new(letters: LetterCollector) -> Option<LetterComparison> {
        let mut failed = GivenUpIndex::default();
        for record in letters.letters.keys() {
            failed.apply(OffsetRange::single(*record).with_source(Some(RedriveSource::Retained)));
        }
        letters.reaches_back.then_some(LetterComparison {
            recovered: RecoveredRecords { failed, last: letters.search.records.last },
            letters,
        })
    }

    pub async fn run(
        mut self,
        log: Arc<dyn ShareLog>,
        epoch: LeaderEpoch,
    ) -> Result<RecoveredRecords, ErrorCode> {
        let (mut first, mut downloads) = (self.letters.search.records.first, log.downloads());
        while first <= self.recovered.last {
            let (last, isolation, log) = (self.recovered.last, Isolation::ReadUncommitted, log.clone());
            let wanted = BatchSelection { epoch, first, last, max_bytes: READ_BYTES, isolation };
            let read = move || {
                let slice = log.read(&wanted)?.slice.filter(|slice| slice.len > 0);
                slice.ok_or(ErrorCode::OffsetNotAvailable)?.read().map_err(|_| ErrorCode::KafkaStorageError)
            };
            match (seam::run_blocking(read).await, &mut downloads) {
                (Err(ErrorCode::OffsetMovedToTieredStorage), Some(downloads)) => downloads.progress().await,
                (read, _) => {
                    let read = Bytes::from(read?);
                    let added = seam::run_blocking(move || self.add(&read, first).map(|next| (self, next)));
                    (self, first) = added.await?;
                }
            }
        }
        Ok(self.recovered)
    }

    /// Adds batches of the log from the offset `from` on, and returns the offset after them.
    fn add(&mut self, batches: &Bytes, from: Offset) -> Result<Offset, ErrorCode> {
        let mut cursor = BatchCursor::new(batches, from);
        for entry in &mut cursor {
            if let CursorEntry::Records(batch) | CursorEntry::Aborted(batch) =
                entry.map_err(|_| ErrorCode::CorruptMessage)?
            {
                // The failed records of an unreadable batch stay retained.
                let _ = batch.visit(|record| self.compare(record));
            }
        }
        Some(cursor.position()).filter(|next| *next > from).ok_or(ErrorCode::CorruptMessage)
    }

    fn compare(&mut self, record: &Record<'_>) {
        let LetterCollector { letters, hasher, search, .. } = &self.letters;
        if let Some(own) = letters.get(&record.offset)
            && hasher.as_ref().is_some_and(|hasher| own.content == Some(record_hash(hasher, record)))
        {
            let FoundLetter { record, letter, epoch } = own.found;
            let source = RedriveSource::Copy { at: search.at, shift: letter - record, epoch };
            self.recovered.failed.apply(OffsetRange::single(record).with_source(Some(source)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::search::LetterOrigin;
    use super::super::search::tests::{batch, key, search};
    use super::*;
    use std::hash::RandomState;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;

    /// The failed ones among the records 10 to 14, with whether they are copied, and the last recovered record.
    fn recovered(letters_start: Offset, letters: &[&str]) -> Option<(Vec<(Offset, bool)>, Offset)> {
        let mut search = search(OffsetRange { first: 10, last: 14 }, 100);
        search.letters.first = letters_start;
        let origin = LetterOrigin::Topic("jobs".into(), key().partition.topic);
        let mut collector = LetterCollector::new(&key(), origin, search);
        collector.hasher = Some(RandomState::new());
        collector.add(&batch(4, letters), 100).unwrap();
        let mut log = BatchBuilder::new(Compression::NONE);
        ["a", "b", "c", "d", "e"].iter().for_each(|value| log.push(7, None, Some(value.as_bytes()), &[]));
        let mut log = log.finish().unwrap();
        log.assign(10, LeaderEpoch(0));
        let mut comparison = LetterComparison::new(collector)?;
        assert_eq!(comparison.add(&log.to_bytes(), 10), Ok(15));
        let RecoveredRecords { failed, last } = comparison.recovered;
        Some((failed.within(0, last).map(|range| (range.first, range.is_copied())).collect(), last))
    }

    #[test]
    fn a_dead_letter_replaces_its_record_only_if_it_has_the_same_contents() {
        let letters = ["g 1 0 10 a", "g 2 0 11 b", "g 1 0 12 forged", "g 1 0 14"];
        assert_eq!(recovered(0, &letters), Some((vec![(10, true), (12, false), (14, false)], 14)));
    }

    #[test]
    fn records_without_a_dead_letter_are_released_only_if_that_is_explained() {
        assert_eq!(recovered(0, &["g 1 0 14 e"]), None, "the earlier dead letters went elsewhere");
        assert_eq!(recovered(0, &["g 1 0 9 z", "g 1 0 14 e"]), Some((vec![(14, true)], 14)));
        assert_eq!(recovered(100, &["g 1 0 14 e"]), None, "the earlier dead letters are deleted");
    }
}
