//! The records of a part of a log, reduced to hashes, and the differences between two such parts.

use crate::MirrorResult;
use common::mirror::{DifferenceEffect, DifferenceKind};
use common::types::Offset;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use storage::batch::{BatchCursor, CursorEntry, Record};

/// No further batch is decompressed after so many bytes.
const MAX_BYTES: usize = 16 << 20;
const MAX_RECORDS: usize = if cfg!(test) { 100 } else { 200_000 };

pub(super) struct LogDigest {
    records: Vec<RecordDigest>,
    /// The log has no other records below this offset.
    pub end: Offset,
}

struct RecordDigest {
    offset: Offset,
    timestamp: i64,
    key: u64,
    value: u64,
    headers: u64,
    is_aborted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mismatch {
    Missing,
    Extra,
    AbortedHere,
    AbortedAtSource,
    /// In the named part of the records.
    Differs(&'static str),
}

/// The number of records with each mismatch, and the offsets that span them.
pub(super) type Mismatches = BTreeMap<Mismatch, (u64, Range<Offset>)>;

/// The clusters whose cleaners may have removed records.
#[derive(Clone, Copy)]
pub(super) struct CompactedLogs {
    pub source: bool,
    pub local: bool,
}

impl LogDigest {
    /// Reads from the position of `cursor` up to `end`. A read without batches has found a gap up to there. Blocks.
    pub fn of(mut cursor: BatchCursor, end: Offset) -> MirrorResult<LogDigest> {
        let (from, mut bytes, mut records) = (cursor.position(), 0, Vec::<RecordDigest>::new());
        while bytes < MAX_BYTES
            && let Some(entry) = cursor.next()
        {
            let (batch, is_aborted) = match entry? {
                CursorEntry::Records(batch) => (batch, false),
                CursorEntry::Aborted(batch) if !batch.header().attributes.is_control() => (batch, true),
                CursorEntry::Aborted(_) | CursorEntry::Marker(..) | CursorEntry::Control(_) => continue,
                CursorEntry::Unreadable(batch) => return Err(batch.into()),
            };
            let visited = batch.visit_while(|record| {
                records.extend((record.offset >= from).then(|| RecordDigest::of(record, is_aborted)));
                records.len() < MAX_RECORDS
            });
            bytes += visited?;
            if let Some(last) = records.get(MAX_RECORDS - 1) {
                return Ok(LogDigest { end: end.min(last.offset + 1), records });
            }
        }
        Ok(LogDigest {
            records,
            end: if cursor.position() > from { end.min(cursor.position()) } else { end },
        })
    }
}

impl RecordDigest {
    fn of(record: &Record<'_>, is_aborted: bool) -> RecordDigest {
        let Record { offset, timestamp, key, value, headers } = *record;
        RecordDigest {
            offset,
            timestamp,
            key: hash([key]),
            value: hash([value]),
            headers: hash(headers),
            is_aborted,
        }
    }

    fn mismatch(&self, local: &RecordDigest) -> Option<Mismatch> {
        [
            (self.is_aborted && !local.is_aborted, Mismatch::AbortedAtSource),
            (!self.is_aborted && local.is_aborted, Mismatch::AbortedHere),
            (self.key != local.key, Mismatch::Differs("keys")),
            (self.value != local.value, Mismatch::Differs("values")),
            (self.headers != local.headers, Mismatch::Differs("headers")),
            (self.timestamp != local.timestamp, Mismatch::Differs("timestamps")),
        ]
        .into_iter()
        .find_map(|(applies, mismatch)| applies.then_some(mismatch))
    }
}

fn hash(parts: impl IntoIterator<Item: Hash>) -> u64 {
    let mut hasher = DefaultHasher::new();
    parts.into_iter().for_each(|part| part.hash(&mut hasher));
    hasher.finish()
}

/// Compares two digests that begin at the same offset. Returns the offset at which the comparison continues.
pub(super) fn compare(
    source: &LogDigest,
    local: &LogDigest,
    compacted: CompactedLogs,
    found: &mut Mismatches,
) -> Offset {
    let end = source.end.min(local.end);
    let [mut theirs, mut own] = [source, local].map(|log| log.records.iter().peekable());
    while let Some(offset) =
        [theirs.peek(), own.peek()].into_iter().flatten().map(|it| it.offset).min().filter(|it| *it < end)
    {
        let mismatch = match (theirs.next_if(|it| it.offset == offset), own.next_if(|it| it.offset == offset))
        {
            (Some(theirs), Some(own)) => theirs.mismatch(own),
            // The mirror may have copied from a replica that had compacted further.
            (Some(_), None) => (!compacted.local && !compacted.source).then_some(Mismatch::Missing),
            (None, _) => (!compacted.source).then_some(Mismatch::Extra),
        };
        if let Some(mismatch) = mismatch {
            let (count, offsets) = found.entry(mismatch).or_insert((0, offset..offset));
            (*count, offsets.end) = (*count + 1, offset + 1);
        }
    }
    end
}

impl Mismatch {
    pub fn describe(self) -> (DifferenceEffect, DifferenceKind, String) {
        use DifferenceEffect::{ExposesRecords, LosesRecords};
        use DifferenceKind::{Records, Transaction};
        match self {
            Mismatch::Missing => (LosesRecords, Records, "records exist only at the source".into()),
            Mismatch::Extra => (ExposesRecords, Records, "records exist only at the target".into()),
            Mismatch::AbortedHere => (
                LosesRecords,
                Transaction,
                "records are aborted at the target and committed at the source".into(),
            ),
            Mismatch::AbortedAtSource => (
                ExposesRecords,
                Transaction,
                "records are committed at the target and aborted at the source".into(),
            ),
            Mismatch::Differs(part) => {
                (LosesRecords, Records, format!("records have other {part} at the target"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::{BatchBuilder, RawBatch};
    use storage::compress::Compression;

    /// Each word is a record at its own offset: timestamp, key, value and header. `-` is a gap, and `!` an abort.
    fn digest(log: &str) -> LogDigest {
        let (mut batches, mut aborted) = (vec![], vec![]);
        for (offset, word) in (0..).zip(log.split(' ')).filter(|(_, word)| *word != "-") {
            let (word, mut batch) = (word.as_bytes(), BatchBuilder::new(Compression::NONE));
            batch.push(word[0].into(), Some(&word[1..2]), Some(&word[2..3]), &[(&word[3..4], None)]);
            let mut batch = batch.finish().unwrap();
            batch.header.base_offset = offset;
            batches.push(RawBatch::first(&batch.to_bytes()).unwrap());
            aborted.extend(word.ends_with(b"!").then_some(offset));
        }
        LogDigest::of(BatchCursor::over(batches, 0).with_aborted(aborted), 10).unwrap()
    }

    #[test]
    fn each_difference_that_a_consumer_sees_is_found_unless_compaction_explains_it() {
        use Mismatch::*;
        for (source, local, (is_source_compacted, is_local_compacted), expected) in [
            ("1kvh 1kvh", "1kvh 1kvh 2kvh", (false, false), None),
            ("1kvh 1kvh", "2kvh 1kvh", (true, true), Some(Differs("timestamps"))),
            ("1kvh 1kvh", "1Kvh 1kvh", (true, true), Some(Differs("keys"))),
            ("1kvh 1kvh", "1kVh 1kvh", (true, true), Some(Differs("values"))),
            ("1kvh 1kvh", "1kvH 1kvh", (true, true), Some(Differs("headers"))),
            ("1kvh! 1kvh", "1kvh 1kvh", (true, true), Some(AbortedAtSource)),
            ("1kvh 1kvh!", "1kvh! 1kvh!", (true, true), Some(AbortedHere)),
            ("1kvh 1kvh", "- 1kvh", (false, false), Some(Missing)),
            ("1kvh 1kvh", "- 1kvh", (false, true), None),
            ("- 1kvh", "1kvh 1kvh", (false, true), Some(Extra)),
            ("- 1kvh", "1kvh 1kvh", (true, false), None),
        ] {
            let compacted = CompactedLogs { source: is_source_compacted, local: is_local_compacted };
            let mut found = Mismatches::new();
            assert_eq!(compare(&digest(source), &digest(local), compacted, &mut found), 2);
            assert_eq!(found, Mismatches::from_iter(expected.map(|it| (it, (1, 0..1)))), "{source}, {local}");
        }
    }

    #[test]
    fn a_batch_of_many_records_is_compared_in_parts() {
        let mut batch = BatchBuilder::new(Compression::NONE);
        (0..150).for_each(|_| batch.push(1, None, None, &[]));
        let bytes = batch.finish().unwrap().to_bytes();
        let part = |from| LogDigest::of(BatchCursor::new(&bytes, from), 200).unwrap();
        assert_eq!([0, 100].map(part).map(|it| (it.records.len(), it.end)), [(100, 100), (50, 150)]);
    }
}
