//! The progress of the deliveries, as control records in the log of the schedule topic.

use super::record::DueRecord;
use super::state::Delivered;
use common::types::{Offset, TopicPartition, Wall};
use serde::{Deserialize, Serialize};
use storage::batch::{BatchBuilder, BuildError, CursorEntry, Prepared, RawBatch, Record, UnreadableBatch};
use storage::compress::Compression;

/// Version 0 and type 17490 of a control record, each an i16. Kafka's types are small numbers. Consumers skip the types
/// that they do not know.
const KEY: [u8; 4] = [0, 0, b'D', b'R'];

/// The state of a schedule before a batch is sent, or after the last one. Logs have it: other fields would need another
/// type of control record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleProgress {
    /// No record before this offset waits.
    pub needed_from: Offset,
    /// The leader had applied the log up to here. A cancellation from here on is too late for `pending`.
    pub applied: Offset,
    pub delivered: Delivered,
    /// Earlier values that include more, because the clock was set back since.
    pub ahead: Vec<Delivered>,
    pub pending: Option<PendingBatch>,
    /// The last copies in the log count from here on. The copied records are before `needed_from`, or are listed
    /// behind this progress.
    pub has_copies: bool,
}

/// A batch for the target, which may have it or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingBatch {
    pub to: TopicPartition,
    pub producer_id: i64,
    pub sequence: i32,
    /// The number of records.
    pub count: i32,
    /// The state once the target has it.
    pub after: Delivered,
}

impl ScheduleProgress {
    pub fn batch(&self, now: Wall) -> Result<Prepared, BuildError> {
        self.batch_replacing(&[], now)
    }

    /// Also lists records that no longer count.
    pub(super) fn batch_replacing(&self, replaced: &[DueRecord], now: Wall) -> Result<Prepared, BuildError> {
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        let mut value = postcard::to_vec(self).expect("a vector has room");
        if !replaced.is_empty() {
            value.extend(postcard::to_vec(replaced).expect("a vector has room"));
        }
        batch.push(now.unix_ms(), Some(&KEY), Some(&value), &[]);
        batch.finish()
    }

    /// The progress in a single batch, if it has one and is readable.
    pub fn of(batch: &RawBatch) -> Option<ScheduleProgress> {
        ScheduleProgress::in_entry(&CursorEntry::of(batch.clone())).ok()?
    }

    /// The last readable progress. An earlier one can repeat deliveries, but loses none.
    pub fn last_in(entries: &[CursorEntry], report: impl Fn(&UnreadableBatch)) -> Option<ScheduleProgress> {
        entries.iter().rev().find_map(|entry| ScheduleProgress::in_entry(entry).inspect_err(&report).ok()?)
    }

    fn in_entry(entry: &CursorEntry) -> Result<Option<ScheduleProgress>, UnreadableBatch> {
        match entry {
            CursorEntry::Control(batch) => {
                let mut progress = None;
                batch.visit_while(|first| {
                    progress = ScheduleProgress::parse(first);
                    false
                })?;
                Ok(progress)
            }
            // Producers cannot write progress.
            CursorEntry::Records(_) | CursorEntry::Aborted(_) | CursorEntry::Marker(..) => Ok(None),
            CursorEntry::Unreadable(batch) => Err(batch.clone()),
        }
    }

    /// The progress in a control record, if it has one.
    pub fn parse(record: &Record<'_>) -> Option<ScheduleProgress> {
        postcard::from_bytes(record.value.filter(|_| record.key == Some(&KEY[..]))?).ok()
    }

    /// The list of [`Self::batch_replacing`] in a progress record.
    pub(super) fn replaced_by(record: &Record<'_>) -> Vec<DueRecord> {
        let parsed = postcard::from_bytes::<(ScheduleProgress, _)>(record.value.unwrap_or_default());
        parsed.map_or(vec![], |(_, replaced)| replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::DueRecord;
    use crate::state::Admission;
    use common::types::Uuid;

    #[test]
    fn progress_keeps_its_bytes() {
        let delivered = |due| Delivered {
            due: DueRecord { due, offset: 3 },
            admitted: Admission { position: 5, offset: 4 },
        };
        let pending = PendingBatch {
            to: TopicPartition { topic: Uuid::from_u128(0xa1), partition: 2 },
            producer_id: 70_000,
            sequence: 6,
            count: 7,
            after: delivered(300),
        };
        let progress = ScheduleProgress {
            needed_from: 1,
            applied: 9,
            delivered: delivered(-1),
            ahead: vec![delivered(300)],
            pending: Some(pending),
            has_copies: true,
        };
        let value = postcard::to_vec(&progress).unwrap();
        let id = [&[16_u8][..], &[0; 15], &[0xa1]].concat();
        let expected = [
            &[2_u8, 18, 1, 6, 10, 8, 1, 0xd8, 4, 6, 10, 8, 1][..],
            &id,
            &[4, 0xe0, 0xc5, 8, 12, 14, 0xd8, 4, 6, 10, 8, 1],
        ];
        assert_eq!(value, expected.concat());
        let batch = progress.batch(Wall::from_unix_ms(1)).unwrap().to_bytes();
        let batch = RawBatch::first(&batch).unwrap();
        assert_eq!(ScheduleProgress::of(&batch), Some(progress));
    }
}
