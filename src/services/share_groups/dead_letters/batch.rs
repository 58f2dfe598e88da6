//! The batches in which dead letters are written.

use bytes::Bytes;
use client::letter_headers::{COPY, OWN, TIMESTAMP, escaped};
use common::types::{
    ErrorCode, GivenUpRange, LeaderEpoch, Offset, RedriveSource, SharePartitionKey, TopicPartition, Wall,
};
use replication::partition::replica::{BatchSelection, Isolation};
use share::leader::GivenUpRecords;
use share::{DeadLetterReason, DeadLetters, OffsetRange};
use storage::batch::{BatchBuilder, BatchCursor, CursorEntry, HEADER_LEN, Header, Record};
use storage::compress::{Codec, Compression};
use storage::kafka_uuid;

/// Bytes per read of the log.
const READ_BYTES: usize = 1 << 20;
/// The bytes of a batch that has no room for another dead letter. A single one may have more.
const BATCH_BYTES: usize = 1 << 20;
/// Every topic accepts a batch that decompresses to this size, even one that inspects its records.
const MAX_COMPRESSED_LETTER_BYTES: usize = 32 << 20;
/// More bytes than a record has beside its key, its value and its headers.
const RECORD_OVERHEAD: usize = 40;
/// More bytes than a header has beside its name and its value.
const HEADER_OVERHEAD: usize = 10;

/// Collects dead letters for one batch.
pub struct LetterBatch {
    /// The share partition, and the name of its topic.
    key: SharePartitionKey,
    topic: String,
    /// Whether dead letters contain their records.
    copies_records: bool,
    /// The most bytes of all records.
    max_bytes: usize,
    /// The topic for dead letters stores batches with the codec of their producer.
    pub keeps_codec: bool,
    now: Wall,
    records: BatchBuilder,
    contents: LetterContents,
}

#[derive(Default)]
pub struct LetterContents {
    /// For each dead letter of a batch: the offset of its record, and whether it contains it.
    letters: Vec<(Offset, bool)>,
    /// The records exist only in earlier dead letters.
    are_restored: bool,
}

/// The record at an offset. `None` if it cannot be decoded.
type Original<'a> = (Offset, Option<&'a Record<'a>>);

impl LetterContents {
    /// The sources for a redrive, once the batch is in `at`.
    pub fn sources(&self, at: TopicPartition, epoch: LeaderEpoch, base_offset: Offset) -> Vec<GivenUpRange> {
        let (mut sources, mut letter) = (vec![], base_offset);
        for run in self.letters.chunk_by(|a, b| (a.0 + 1, a.1) == *b) {
            let ((first, is_copied), count) = (run[0], run.len() as i64);
            let source = if is_copied {
                RedriveSource::Copy { at, shift: letter - first, epoch }
            } else {
                RedriveSource::Retained
            };
            if is_copied || !self.are_restored {
                sources.push(GivenUpRange { first, last: first + count - 1, source: Some(source) });
            }
            letter += count;
        }
        sources
    }
}

impl LetterBatch {
    /// `topic` is the name of the original records' topic, `max_bytes` the `max.message.bytes` of the one for dead
    /// letters.
    pub fn new(
        key: &SharePartitionKey,
        topic: &str,
        copies_records: bool,
        max_bytes: usize,
        now: Wall,
    ) -> LetterBatch {
        LetterBatch {
            key: key.clone(),
            topic: topic.to_owned(),
            copies_records,
            max_bytes: max_bytes.saturating_sub(HEADER_LEN),
            keeps_codec: false,
            now,
            records: BatchBuilder::new(Compression::NONE),
            contents: LetterContents::default(),
        }
    }

    /// The name of the original records' topic, if their dead letters contain them.
    pub fn copied(&self) -> Option<String> {
        self.copies_records.then(|| self.topic.clone())
    }

    /// Adds a dead letter for each record, as long as there is room. Returns the records that are done. The log may
    /// lack some of them, which need no dead letter. `restored` are the first records if they are in dead letters.
    pub fn fill(
        &mut self,
        given_up: &GivenUpRecords,
        restored: &[Bytes],
    ) -> Result<Vec<DeadLetters>, ErrorCode> {
        let GivenUpRecords { log, epoch, letters, .. } = given_up;
        if let Some(copies) = &given_up.copies {
            (self.copies_records, self.contents.are_restored) = (true, true);
            for batch in restored {
                if let Some(without_room) = self.add_all(&mut BatchCursor::new(batch, 0), letters)? {
                    return Ok(below(letters, without_room));
                }
            }
            let end = copies.offsets[restored.len().saturating_sub(1)].0 + 1;
            return Ok(below(letters, end));
        }
        // Retention may have deleted the first ones.
        let mut next = log.published().current().log_start;
        for OffsetRange { first, last } in letters.iter().map(|letters| letters.offsets) {
            next = next.max(first);
            while next <= last {
                let isolation = Isolation::ReadUncommitted;
                let wanted =
                    BatchSelection { epoch: *epoch, first: next, last, max_bytes: READ_BYTES, isolation };
                let found = log.read(&wanted)?.slice;
                let Some(slice) = found.filter(|slice| slice.len > 0) else { break };
                let bytes = Bytes::from(slice.read().map_err(|_| ErrorCode::KafkaStorageError)?);
                let mut cursor = BatchCursor::new(&bytes, next);
                if let Some(without_room) = self.add_all(&mut cursor, letters)? {
                    return Ok(below(letters, without_room));
                }
                next = cursor.position();
            }
        }
        Ok(letters.clone())
    }

    /// The encoded batch. `None` if there are no dead letters.
    pub fn finish(self) -> Result<Option<(Bytes, LetterContents)>, ErrorCode> {
        if self.records.is_empty() {
            return Ok(None);
        }
        let batch = self.records.finish().map_err(|_| ErrorCode::RecordListTooLarge)?;
        Ok(Some((batch.to_bytes(), self.contents)))
    }

    /// Adds dead letters for the records that are among `letters`. Returns the first offset without room.
    fn add_all(
        &mut self,
        cursor: &mut BatchCursor,
        letters: &[DeadLetters],
    ) -> Result<Option<Offset>, ErrorCode> {
        for entry in cursor {
            if let Some(without_room) = self.add(entry.map_err(|_| ErrorCode::CorruptMessage)?, letters) {
                return Ok(Some(without_room));
            }
        }
        Ok(None)
    }

    fn add(&mut self, entry: CursorEntry, letters: &[DeadLetters]) -> Option<Offset> {
        let header = *entry.header();
        let codec = header.attributes.codec().unwrap_or_default();
        let (mut next, mut without_room) = (header.base_offset, None);
        let visited = match entry {
            // A group that reads uncommitted records can give up on aborted ones.
            CursorEntry::Records(batch) | CursorEntry::Aborted(batch) => batch.visit_while(|record| {
                next = record.offset + 1;
                if let Some(letters) = find(letters, record.offset)
                    && !self.push(letters, (record.offset, Some(record)), codec)
                {
                    without_room = Some(record.offset);
                }
                without_room.is_none()
            }),
            // No worker has seen them.
            CursorEntry::Marker(..) | CursorEntry::Control(_) => return None,
            CursorEntry::Unreadable(batch) => Err(batch),
        };
        let Err(error) = visited else { return without_room };
        // Consumers cannot read these records either, and the group must be able to get past them.
        tracing::warn!(
            group = %self.key.group, topic = %self.topic, partition = self.key.partition.partition, %error,
            "dead letters for unreadable records have no content"
        );
        let unread = OffsetRange { first: next, last: header.last_offset() };
        letters.iter().find_map(|letters| {
            let OffsetRange { first, last } = letters.offsets.overlap(unread)?;
            (first..=last).find(|offset| !self.push(letters, (*offset, None), codec))
        })
    }

    /// Returns false if the batch has no room for the dead letter.
    fn push(&mut self, letters: &DeadLetters, (offset, record): Original<'_>, codec: Codec) -> bool {
        let texts = [
            ("topic", self.topic.clone()),
            ("partition", self.key.partition.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", self.key.group.clone()),
            ("delivery.count", letters.delivery_count.to_string()),
            ("message", message(letters.reason).to_owned()),
            ("topic.id", kafka_uuid::encode(self.key.partition.topic)),
            (TIMESTAMP, record.map_or(-1, |record| record.timestamp).to_string()),
            (COPY, "true".to_owned()),
        ];
        let own = texts.iter().map(|(name, text)| ([OWN, name].concat().into_bytes(), Some(text.as_bytes())));
        let copy = record.filter(|_| self.copies_records);
        let copied = copy.into_iter().flat_map(|record| record.headers);
        let headers = own.chain(copied.map(|(name, value)| (escaped(name), value)));
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let bytes = RECORD_OVERHEAD
            + headers.clone().map(|(name, value)| HEADER_OVERHEAD + name.len() + len(value)).sum::<usize>()
            + copy.map_or(0, |record| len(record.key) + len(record.value));
        if !self.records.is_empty() && self.records.len() + bytes > self.max_bytes.min(BATCH_BYTES) {
            return false;
        }
        let may_compress = self.keeps_codec && codec != Codec::None && bytes <= MAX_COMPRESSED_LETTER_BYTES;
        let copy = copy.filter(|_| bytes <= self.max_bytes || may_compress);
        let own_count = texts.len() - 1;
        let headers: Vec<_> = headers.take(if copy.is_some() { usize::MAX } else { own_count }).collect();
        let headers: Vec<_> = headers.iter().map(|(name, value)| (&name[..], *value)).collect();
        let is_copied = match copy {
            Some(record) if bytes <= self.max_bytes => {
                self.records.push(self.now.unix_ms(), record.key, record.value, &headers);
                true
            }
            Some(record) => self.begin_compressed(record, &headers, codec),
            None => false,
        };
        // The log keeps a record that is too large for the topic.
        if !is_copied {
            self.records.push(self.now.unix_ms(), None, None, &headers[..own_count]);
        }
        self.contents.letters.push((offset, is_copied));
        true
    }

    /// Makes the record the only dead letter of this empty batch, if it fits with the codec of its producer.
    fn begin_compressed(&mut self, record: &Record<'_>, headers: &[Header<'_>], codec: Codec) -> bool {
        let mut alone = BatchBuilder::new(codec.into());
        alone.push(self.now.unix_ms(), record.key, record.value, headers);
        let fits = alone.clone().finish().is_ok_and(|batch| batch.body.len() <= self.max_bytes);
        if fits {
            (self.records, self.max_bytes) = (alone, 0);
        }
        fits
    }
}

fn message(reason: DeadLetterReason) -> &'static str {
    match reason {
        DeadLetterReason::Rejected => "a consumer has rejected the record",
        DeadLetterReason::Expired => "no consumer has acknowledged the record in its time to live",
        DeadLetterReason::DeliveryLimit => {
            "each delivery of the record ended with a release or an expired lock"
        }
    }
}

/// The entry for a record. The entries are in ascending order.
fn find(letters: &[DeadLetters], offset: Offset) -> Option<&DeadLetters> {
    let found = letters.get(letters.partition_point(|letters| letters.offsets.last < offset))?;
    (found.offsets.first <= offset).then_some(found)
}

/// The records below an offset.
fn below(letters: &[DeadLetters], end: Offset) -> Vec<DeadLetters> {
    let wanted = OffsetRange { first: 0, last: end - 1 };
    let part =
        |letters: &DeadLetters| Some(DeadLetters { offsets: letters.offsets.overlap(wanted)?, ..*letters });
    letters.iter().filter_map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::super::copy::restore;
    use super::*;
    use common::types::Uuid;
    use storage::batch::{RawBatch, records};

    const ROOM: usize = 1 << 20;

    /// A batch of the log whose first record is at offset 10.
    fn original(values: &[&[u8]]) -> RawBatch {
        let headers: [Header<'_>; 3] =
            [(b"own", None), (b"drave.ttl.ms", Some(b"5")), (b"__dlq.errors.offset", None)];
        let mut batch = BatchBuilder::new(Compression::NONE);
        values.iter().for_each(|value| batch.push(1, Some(b"key"), Some(value), &headers));
        let mut batch = batch.finish().unwrap();
        batch.assign(10, LeaderEpoch(1));
        RawBatch::first(&batch.to_bytes()).unwrap()
    }

    fn entry(batch: &RawBatch) -> CursorEntry {
        CursorEntry::of(batch.clone())
    }

    fn given_up(first: Offset, last: Offset, reason: DeadLetterReason) -> DeadLetters {
        DeadLetters { offsets: OffsetRange { first, last }, delivery_count: 5, reason }
    }

    fn empty(copies_records: bool, max_bytes: usize) -> LetterBatch {
        let partition = TopicPartition { topic: Uuid::nil(), partition: 3 };
        let key = SharePartitionKey { group: "workers".into(), partition };
        LetterBatch::new(&key, "jobs", copies_records, max_bytes, Wall::from_unix_ms(7))
    }

    /// Each dead letter as `name=value … | key=value`.
    fn show(batch: LetterBatch) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let batch = RawBatch::first(&batch.finish().unwrap().expect("dead letters").0).unwrap();
        let decoded = records(&batch, ROOM).unwrap();
        let mut shown = vec![];
        for record in &decoded {
            let record = record.unwrap();
            let headers = record.headers.map(|(name, value)| {
                format!(
                    "{}={}",
                    text(name).trim_start_matches("__dlq.errors."),
                    text(value.unwrap_or_default())
                )
            });
            let [key, value] = [record.key, record.value].map(|bytes| bytes.map_or("-".to_owned(), text));
            shown.push(format!("{} | {key}={value}", headers.collect::<Vec<_>>().join(" ")));
        }
        shown
    }

    #[test]
    fn a_dead_letter_names_its_record_and_the_reason() {
        let letters =
            [given_up(10, 10, DeadLetterReason::Rejected), given_up(12, 14, DeadLetterReason::DeliveryLimit)];
        let mut batch = empty(false, ROOM);
        assert_eq!(batch.add(entry(&original(&[b"a", b"b", b"c", b"d"])), &letters), None);
        let [rejected, undelivered] = letters.map(|letters| message(letters.reason));
        let expected = [(10, rejected), (12, undelivered), (13, undelivered)].map(|(offset, message)| {
            let source = format!("topic=jobs partition=3 offset={offset} group=workers");
            format!("{source} delivery.count=5 message={message} topic.id=AAAAAAAAAAAAAAAAAAAAAA timestamp=1 | -=-")
        });
        assert_eq!(show(batch), expected);
    }

    #[test]
    fn an_unreadable_record_gets_a_dead_letter_without_content() {
        let mut damaged = original(&[b"a", b"b"]);
        damaged.bytes.truncate(damaged.bytes.len() - 1);
        let mut batch = empty(true, ROOM);
        assert_eq!(batch.add(entry(&damaged), &[given_up(10, 12, DeadLetterReason::Rejected)]), None);
        assert_eq!(batch.contents.letters, [(10, true), (11, false)]);
    }

    #[test]
    fn keys_and_values_are_copied_if_they_fit() {
        let large = [b'b'; 2_000];
        let original = original(&[b"a", &large, b"c"]);
        let letters = [given_up(10, 12, DeadLetterReason::Rejected)];
        let content = |batch| -> Vec<String> {
            show(batch).iter().map(|shown| shown.rsplit(' ').next().unwrap().to_owned()).collect()
        };
        let mut first = empty(true, 1_000);
        assert_eq!(first.add(entry(&original), &letters), Some(11));
        assert_eq!(content(first), ["key=a"]);
        assert_eq!(below(&letters, 11), [given_up(10, 10, DeadLetterReason::Rejected)]);
        let mut second = empty(true, 1_500);
        assert_eq!(second.add(entry(&original), &[given_up(11, 12, DeadLetterReason::Rejected)]), None);
        let at = second.key.partition;
        let epoch = LeaderEpoch(4);
        let sources = [(11, RedriveSource::Retained), (12, RedriveSource::Copy { at, shift: 89, epoch })];
        let sources = sources.map(|(offset, source)| OffsetRange::single(offset).with_source(Some(source)));
        assert_eq!(second.contents.sources(at, epoch, 100), sources);
        assert_eq!(content(second), ["-=-", "key=c"]);
    }

    #[test]
    fn a_record_that_fits_only_with_its_compression_is_copied() {
        let mut original = BatchBuilder::new(Codec::Zstd.into());
        (0..2).for_each(|_| original.push(1, None, Some(&[b'b'; 9_000]), &[]));
        let original = RawBatch::first(&original.finish().unwrap().to_bytes()).unwrap();
        for (keeps_codec, max_bytes, is_copied) in
            [(true, 1_000, true), (false, 1_000, false), (true, 99, false)]
        {
            let mut batch = LetterBatch { keeps_codec, ..empty(true, max_bytes) };
            assert_eq!(batch.add(entry(&original), &[given_up(0, 1, DeadLetterReason::Rejected)]), Some(1));
            assert_eq!(batch.contents.letters, [(0, is_copied)]);
            assert_eq!(show(batch)[0].ends_with(&"b".repeat(9_000)), is_copied);
        }
    }

    #[test]
    fn a_record_is_restored_unchanged_and_only_from_its_own_dead_letter() {
        let original = original(&[b"a", b"b"]);
        let mut batch = empty(true, ROOM);
        batch.add(entry(&original), &[given_up(10, 11, DeadLetterReason::Rejected)]);
        let key = batch.key.clone();
        let letters = batch.finish().unwrap().unwrap().0;
        let restored = restore(&key, &letters, LeaderEpoch(0), &[(11, 1), (12, 2)]).unwrap();
        assert_eq!(restored.len(), 1);
        let [restored, original] =
            [RawBatch::first(&restored[0]).unwrap(), original].map(|batch| records(&batch, ROOM).unwrap());
        assert_eq!(restored.iter().next().unwrap().unwrap(), original.iter().nth(1).unwrap().unwrap());
        assert_eq!(restore(&key, &letters, LeaderEpoch(0), &[(11, 0)]), Some(vec![]));
        assert_eq!(
            restore(
                &SharePartitionKey { group: "others".into(), ..key },
                &letters,
                LeaderEpoch(0),
                &[(11, 1)]
            ),
            Some(vec![])
        );
    }

    #[test]
    fn a_forgery_at_the_offset_of_a_truncated_dead_letter_is_not_restored() {
        let restored = [4, 5].map(|written_in| {
            let mut batch = empty(true, ROOM);
            batch.add(entry(&original(&[b"a"])), &[given_up(10, 10, DeadLetterReason::Rejected)]);
            let mut letters = batch.records.finish().unwrap();
            letters.assign(100, LeaderEpoch(written_in));
            restore(&batch.key, &letters.to_bytes(), LeaderEpoch(4), &[(10, 100)]).unwrap().len()
        });
        assert_eq!(restored, [1, 0]);
    }
}
