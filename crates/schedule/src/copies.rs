//! Batches with copies of records: for the target, or for the end of the schedule's own log.

use super::pending::PendingRecord;
use super::record::{DueRecord, KeyHash};
use common::timing::TargetRules;
use common::types::Wall;
use storage::batch::{
    BatchBuilder, BuildError, HEADER_LEN, MAX_DECOMPRESSED_BYTES, Prepared, ProducerFields,
};
use storage::compress::Compression;

/// The size of a batch with more than one record.
pub const MAX_COPY_BYTES: usize = 1 << 20;

pub(crate) struct RecordCopies {
    /// The waiting records that are done with this batch. The log may lack some of them.
    pub covered: usize,
    /// The latest due time of the records.
    pub last_due: i64,
    /// The records with a key.
    pub keys: Vec<(KeyHash, DueRecord)>,
    batch: BatchBuilder,
    /// `batch` before its first record.
    empty: BatchBuilder,
    count: i32,
}

/// A waiting record with its content, unless the log lacks it.
pub(super) type LoadedRecord<'a> = (DueRecord, Option<&'a PendingRecord>);

impl RecordCopies {
    /// Takes the first due records that the target accepts in one batch. Without `rules` it takes all.
    pub fn for_target(due: &[LoadedRecord<'_>], rules: Option<&TargetRules>, now: Wall) -> RecordCopies {
        let codec = first(due).map(|record| record.codec).unwrap_or_default();
        let batch = BatchBuilder::new(rules.map_or(codec.into(), |rules| rules.compression(codec)));
        let max_bytes =
            rules.map_or(usize::MAX, |rules| rules.validation.max_message_bytes.min(MAX_COPY_BYTES));
        RecordCopies::new(due, max_bytes, batch, |batch, _, record| {
            if rules.is_some_and(|rules| rejection(rules, record).is_some()) {
                return false;
            }
            let content = record.content();
            // Retention in the target counts from the delivery.
            batch.push(now.unix_ms(), content.key, content.value, &content.headers);
            true
        })
    }

    /// Takes the first records for which `stored` returns something, as control records, which consumers skip.
    pub(crate) fn for_log(
        records: &[LoadedRecord<'_>],
        now: Wall,
        stored: impl Fn(DueRecord, &PendingRecord) -> Option<PendingRecord>,
    ) -> RecordCopies {
        // Without its compression, a large record might fit neither into a segment nor into the target.
        let large = first(records).filter(|record| record.size() > MAX_COPY_BYTES / 2);
        let batch =
            BatchBuilder::new(large.map_or(Compression::NONE, |record| record.codec.into())).control();
        RecordCopies::new(records, MAX_COPY_BYTES / 2, batch, |batch, at, record| {
            stored(at, record).inspect(|copy| copy.content().copy_to(batch, now.unix_ms())).is_some()
        })
    }

    /// Ends at the first record that `add` declines, or that does not fit. The size of the first one does not matter.
    fn new(
        waiting: &[LoadedRecord<'_>],
        max_bytes: usize,
        batch: BatchBuilder,
        add: impl Fn(&mut BatchBuilder, DueRecord, &PendingRecord) -> bool,
    ) -> RecordCopies {
        let mut copies = RecordCopies {
            covered: 0,
            last_due: i64::MIN,
            keys: vec![],
            empty: batch.clone(),
            batch,
            count: 0,
        };
        for (at, record) in waiting {
            if let Some(record) = record {
                let fits = copies.count == 0 || HEADER_LEN + copies.batch.len() + record.size() <= max_bytes;
                if !fits || !add(&mut copies.batch, *at, record) {
                    break;
                }
                copies.keys.extend(record.key.as_ref().map(|key| (KeyHash::of(key), *at)));
                copies.last_due = copies.last_due.max(at.due);
                copies.count += 1;
            }
            copies.covered += 1;
        }
        copies
    }

    /// The number of records.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// The bytes of the records, uncompressed.
    pub fn size(&self) -> usize {
        self.batch.len()
    }

    /// The batch of a producer.
    pub fn produced(&self, producer_id: i64, sequence: i32) -> Result<Prepared, BuildError> {
        self.batch.clone().producer(producer(producer_id, sequence)).finish()
    }

    /// The result of [`RecordCopies::produced`] with another timestamp. Its size and sequence numbers stay the same.
    pub(crate) fn restamped(&self, produced: &Prepared, now: Wall) -> Option<Prepared> {
        let header = produced.header;
        let mut batch = self.empty.clone().producer(producer(header.producer_id, header.base_sequence));
        for record in &produced.clone().records(MAX_DECOMPRESSED_BYTES).ok()? {
            let record = record.ok()?;
            batch.push(now.unix_ms(), record.key, record.value, &record.headers.collect::<Vec<_>>());
        }
        batch.finish().ok()
    }

    pub fn finish(&self) -> Result<Prepared, BuildError> {
        self.batch.clone().finish()
    }
}

/// The reason why the target would reject a record.
pub fn rejection(rules: &TargetRules, record: &PendingRecord) -> Option<String> {
    let checked = rules.check(record.key.as_deref(), record.value.as_deref(), record.headers(), record.codec);
    checked.err().map(|fault| fault.to_string())
}

fn producer(id: i64, base_sequence: i32) -> ProducerFields {
    ProducerFields { id, epoch: 0, base_sequence }
}

fn first<'a>(records: &[LoadedRecord<'a>]) -> Option<&'a PendingRecord> {
    records.iter().find_map(|(_, record)| *record)
}
