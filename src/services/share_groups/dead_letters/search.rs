//! Finds the records that dead letters name, for the spans in the index of failed records.

use super::copy::{content_hash, named_record, own_header};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, GivenUpRange, LeaderEpoch, Offset, SharePartitionKey, TopicPartition, Uuid};
use peer::ShareStateClient;
use share::{FoundLetter, FoundLetters, LetterSearch, OffsetRange};
use std::collections::BTreeMap;
use std::hash::RandomState;
use storage::batch::{BatchCursor, CursorEntry, Record};
use storage::kafka_uuid;

/// The topic whose dead letters are wanted. Several topics of a group can share a partition for dead letters.
#[derive(Clone)]
pub enum LetterOrigin {
    Any,
    /// The topic id in the headers, which is that of the cluster in which the record failed.
    Id(Option<Uuid>),
    /// A local topic. A mirror keeps its name, and a restore a part of its id.
    Topic(String, Uuid),
}

pub struct CollectedLetter {
    pub found: FoundLetter,
    topic: Option<Uuid>,
    /// The hash of the record in it, if it has one and the collector has a hasher.
    pub content: Option<u64>,
}

/// Keeps the last dead letter of each of the first records that a search asks for.
pub struct LetterCollector {
    key: SharePartitionKey,
    origin: LetterOrigin,
    /// Its last record moves down when there are too many.
    pub search: LetterSearch,
    pub hasher: Option<RandomState>,
    /// By the offset of the record.
    pub letters: BTreeMap<Offset, CollectedLetter>,
    /// A dead letter names the first wanted record, or an earlier one.
    pub reaches_back: bool,
}

impl LetterCollector {
    pub fn new(key: &SharePartitionKey, origin: LetterOrigin, search: LetterSearch) -> LetterCollector {
        let letters = BTreeMap::new();
        LetterCollector { key: key.clone(), origin, search, hasher: None, letters, reaches_back: false }
    }

    /// Reads all dead letters of the search. Fails if one of them is deleted meanwhile.
    pub async fn read(mut self, leaders: &ShareStateClient) -> Result<LetterCollector, ErrorCode> {
        let OffsetRange { first: mut next, last } = self.search.letters;
        while next <= last {
            let read = Bytes::from(leaders.dead_letters(letters_key(self.search.at), next, last).await?);
            let added = seam::run_blocking(move || self.add(&read, next).map(|next| (self, next)));
            (self, next) = added.await?;
        }
        Ok(self)
    }

    /// Adds batches from the offset `from` on, and returns the offset after them.
    pub fn add(&mut self, batches: &Bytes, from: Offset) -> Result<Offset, ErrorCode> {
        let mut cursor = BatchCursor::new(batches, from);
        for entry in &mut cursor {
            match entry.map_err(|_| ErrorCode::CorruptMessage)? {
                // The broker writes dead letters as ordinary records, outside of transactions.
                CursorEntry::Records(batch) if !batch.header().attributes.is_transactional() => {
                    let epoch = batch.header().partition_leader_epoch;
                    batch.visit(|letter| self.visit(letter, epoch)).map_err(|_| ErrorCode::CorruptMessage)?;
                }
                // A missing dead letter counts as deleted, so the read must fail instead.
                CursorEntry::Unreadable(_) => return Err(ErrorCode::CorruptMessage),
                _ => {}
            }
        }
        Some(cursor.position()).filter(|next| *next > from).ok_or(ErrorCode::OffsetOutOfRange)
    }

    fn visit(&mut self, letter: &Record<'_>, epoch: LeaderEpoch) {
        let LetterSearch { letters, records, limit, .. } = self.search;
        if epoch > self.search.epoch || !(letters.first..=letters.last).contains(&letter.offset) {
            return;
        }
        let Some(record) = named_record(&self.key, letter).filter(|record| *record <= records.last) else {
            return;
        };
        let topic = own_header(letter, "topic.id").and_then(kafka_uuid::decode);
        let is_own = match &self.origin {
            LetterOrigin::Any => true,
            LetterOrigin::Id(id) => topic == *id,
            LetterOrigin::Topic(name, id) => {
                own_header(letter, "topic") == Some(name)
                    || topic.is_some_and(|topic| kafka_uuid::are_related(topic, *id))
            }
        };
        self.reaches_back |= is_own && record <= records.first;
        if !is_own || record < records.first {
            return;
        }
        let content = self.hasher.as_ref().and_then(|hasher| content_hash(hasher, letter));
        let found = FoundLetter { record, letter: letter.offset, epoch };
        self.letters.insert(record, CollectedLetter { found, topic, content });
        if self.letters.len() > limit
            && let Some((dropped, _)) = self.letters.pop_last()
        {
            self.search.records.last = dropped - 1;
        }
    }

    fn finish(self) -> FoundLetters {
        let letters = self.letters.into_values().map(|letter| letter.found).collect();
        FoundLetters { letters, last: self.search.records.last }
    }
}

/// The key for requests to the leader of a partition for dead letters.
pub(crate) fn letters_key(at: TopicPartition) -> SharePartitionKey {
    SharePartitionKey { group: String::new(), partition: at }
}

/// Omits the dead letters that are deleted.
pub async fn find(
    leaders: &ShareStateClient,
    key: &SharePartitionKey,
    search: LetterSearch,
) -> Result<FoundLetters, ErrorCode> {
    let (start, end) = leaders.bounds(letters_key(search.at), Some(search.epoch)).await?;
    let collect = |origin, letters, records| {
        LetterCollector::new(key, origin, LetterSearch { letters, records, ..search })
    };
    let any = OffsetRange { first: 0, last: Offset::MAX };
    let kept = search.letters.overlap(OffsetRange { first: start, last: end - 1 });
    // The outermost dead letters are known to be the leader's own, so either shows the topic id.
    let outermost = [search.letters.first, search.letters.last].map(OffsetRange::single);
    for (kept, known) in outermost.into_iter().filter_map(|known| kept.zip(kept?.overlap(known))) {
        if let Some((_, own)) =
            collect(LetterOrigin::Any, known, any).read(leaders).await?.letters.pop_first()
        {
            return Ok(collect(LetterOrigin::Id(own.topic), kept, search.records)
                .read(leaders)
                .await?
                .finish());
        }
    }
    Ok(FoundLetters { letters: vec![], last: search.records.last })
}

/// The number of records in a span whose dead letters still exist. `None` if they cannot be read.
pub(crate) async fn count_span(
    leaders: &ShareStateClient,
    key: &SharePartitionKey,
    span: GivenUpRange,
) -> Option<i64> {
    Some(find(leaders, key, LetterSearch::of(span)?).await.ok()?.letters.len() as i64)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use client::letter_headers::OWN;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;

    pub const ALL: OffsetRange = OffsetRange { first: 0, last: 999 };

    pub fn key() -> SharePartitionKey {
        SharePartitionKey {
            group: "g".into(),
            partition: TopicPartition { topic: Uuid::from_u128(1), partition: 0 },
        }
    }

    pub fn search(records: OffsetRange, limit: usize) -> LetterSearch {
        LetterSearch { at: key().partition, epoch: LeaderEpoch(4), letters: ALL, records, limit }
    }

    /// A batch at offset 100 with a dead letter for each `group topic partition offset [value]`.
    pub fn batch(epoch: i32, letters: &[&str]) -> Bytes {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for letter in letters {
            let words = Vec::from_iter(letter.split(' '));
            let id = kafka_uuid::encode(Uuid::from_u128(words[1].parse().unwrap()));
            let names = ["group", "topic.id", "partition", "offset", "timestamp", "copy"];
            let names = names.map(|name| [OWN, name].concat());
            let values = [words[0], &id, words[2], words[3], "7", "true"];
            let headers =
                names.iter().zip(values).map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let headers = Vec::from_iter(headers.take(words.len() + 1));
            batch.push(9, None, words.get(4).map(|value| value.as_bytes()), &headers);
        }
        let mut batch = batch.finish().unwrap();
        batch.assign(100, LeaderEpoch(epoch));
        batch.to_bytes()
    }

    fn found(search: LetterSearch, batch: &Bytes) -> (Vec<(Offset, Offset)>, Offset) {
        let mut collector =
            LetterCollector::new(&key(), LetterOrigin::Id(Some(key().partition.topic)), search);
        collector.add(batch, 100).unwrap();
        let FoundLetters { letters, last } = collector.finish();
        (letters.iter().map(|found| (found.record, found.letter)).collect(), last)
    }

    #[test]
    fn only_the_last_dead_letters_of_the_share_partition_are_found() {
        let letters =
            ["g 1 0 8", "h 1 0 5", "g 2 0 6", "g 1 1 7", "g 1 0 3", "g 1 0 8", "g 1 0 1", "g 1 0 20"];
        let search = search(OffsetRange { first: 2, last: 19 }, 10);
        assert_eq!(found(search, &batch(4, &letters)), (vec![(3, 104), (8, 105)], 19));
        assert_eq!(found(search, &batch(5, &letters)), (vec![], 19), "they replace truncated ones");
        let earlier = LetterSearch { letters: OffsetRange { first: 0, last: 103 }, ..search };
        assert_eq!(found(earlier, &batch(4, &letters)), (vec![(8, 100)], 19));
    }

    #[test]
    fn a_search_keeps_the_first_records_however_many_there_are() {
        for count in [50, 500] {
            let letters = Vec::from_iter((0..count).rev().map(|offset| format!("g 1 0 {}", 2 * offset)));
            let letters = batch(4, &Vec::from_iter(letters.iter().map(String::as_str)));
            assert_eq!(found(search(ALL, 2), &letters), (vec![(0, 99 + count), (2, 98 + count)], 3));
        }
    }
}
