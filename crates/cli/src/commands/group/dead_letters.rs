//! `drave group dead-letters`: the records that a share group has given up (KIP-1191).
//!
//! Dead letters name the records, but need not contain them. The keys and values of the others come from their own
//! topics, as long as these have them.

use crate::operations::groups::given_up::{
    GivenUpByPartition, StateTimes, dead_letter_topic, list_given_up, topic_id,
};
use crate::operations::partitions::{PartitionChoice, leaders};
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use bytes::Bytes;
use client::letter_headers::OWN as HEADERS;
use client::{ClientError, ClusterClient, ConsumedRecord, NamedPartition, OffsetAt};
use common::types::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::kafka_uuid;

const COLUMNS: &[&str] =
    &["topic", "partition", "offset", "deliveries", "reason", "key", "value", "time", "state"];
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// A record that the group has given up, as the headers of its dead letter describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub place: NamedPartition,
    pub offset: i64,
    /// The time at which the group gave it up, in milliseconds since the epoch.
    pub time: i64,
    deliveries: Option<i16>,
    reason: Option<String>,
    /// Releases up to 0.3.0 wrote neither this nor the timestamp of the record.
    topic_id: Option<Uuid>,
    timestamp: Option<i64>,
    /// The key and value, if the dead letter contains them.
    copy: Option<[Option<Bytes>; 2]>,
}

impl DeadLetter {
    fn state(&self, waiting: &GivenUpByPartition, times: &StateTimes) -> &'static str {
        match waiting.get(&self.place).and_then(|(_, list)| list.contains(self.offset)) {
            Some(true) => "awaits a redrive",
            Some(false) if !times.has_forgotten(&self.place, self.time) => "redriven or discarded",
            _ => "unknown",
        }
    }

    /// `None` if another group has given up the record.
    fn of(group: &str, letter: &ConsumedRecord) -> Option<DeadLetter> {
        let header = |name: &str| {
            let found = letter.headers.iter().find(|(key, _)| key.strip_prefix(HEADERS) == Some(name));
            std::str::from_utf8(found?.1.as_deref()?).ok()
        };
        let letter = DeadLetter {
            place: (header("topic")?.to_owned(), header("partition")?.parse().ok()?),
            offset: header("offset")?.parse().ok().filter(|offset| (0..i64::MAX).contains(offset))?,
            time: letter.timestamp,
            deliveries: header("delivery.count").and_then(|count| count.parse().ok()),
            reason: header("message").map(str::to_owned),
            topic_id: header("topic.id").and_then(kafka_uuid::decode),
            timestamp: header("timestamp").and_then(|time| time.parse().ok()),
            copy: (letter.key.is_some() || letter.value.is_some() || header("copy").is_some())
                .then(|| [letter.key.clone(), letter.value.clone()]),
        };
        (header("group")? == group).then_some(letter)
    }

    /// Whether its topic is the one with this id, and not an earlier one of the same name.
    pub fn is_of(&self, topic: Option<Uuid>) -> bool {
        topic.is_some_and(|topic| self.topic_id.is_none_or(|own| kafka_uuid::are_related(own, topic)))
    }
}

/// The dead letters in a table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShownLetters {
    /// The newest ones from each partition of their topic.
    pub count: u32,
    /// Bytes of a key or value.
    pub max_bytes: usize,
    /// Records of topics that the user may not read appear without their content, instead of failing the command.
    pub omits_forbidden: bool,
    /// Scripts get the columns of earlier releases.
    pub has_state: bool,
}

impl ShownLetters {
    pub fn on(screen: &Screen, count: u32) -> ShownLetters {
        match screen {
            Screen::Terminal(_) => {
                ShownLetters { count, max_bytes: usize::MAX, omits_forbidden: false, has_state: false }
            }
            // The broker holds them in memory.
            Screen::Page(_) => ShownLetters {
                count: count.min(100),
                max_bytes: 1_000,
                omits_forbidden: true,
                has_state: true,
            },
        }
    }
}

/// Reads a partition of a dead-letter topic, up to its current end.
pub(crate) struct DeadLetterReader {
    leader: i32,
    end: i64,
    /// The next offset.
    pub position: BTreeMap<NamedPartition, i64>,
}

impl DeadLetterReader {
    /// `from` returns the first offset to read for the end of the partition.
    pub async fn open(
        cluster: &mut ClusterClient,
        partition: (NamedPartition, i32),
        from: impl FnOnce(i64) -> i64,
    ) -> Result<DeadLetterReader, ClientError> {
        let start = cluster.offsets(std::slice::from_ref(&partition), OffsetAt::Start).await?;
        let end = cluster.offsets(std::slice::from_ref(&partition), OffsetAt::StableEnd).await?;
        let (place, leader) = partition;
        let (start, end) = (start[&place], end[&place]);
        Ok(DeadLetterReader { leader, end, position: BTreeMap::from_iter([(place, start.max(from(end)))]) })
    }

    /// The next dead letters of a group, perhaps none. `None` at the end.
    pub async fn next(
        &mut self,
        cluster: &mut ClusterClient,
        group: &str,
    ) -> Result<Option<Vec<DeadLetter>>, ClientError> {
        if self.position.values().all(|next| *next >= self.end) {
            return Ok(None);
        }
        let read = cluster.fetch(self.leader, &mut self.position, FETCH_WAIT, true).await?;
        Ok(Some(self.before_end(&read, group)))
    }

    /// Leaves the dead letters that have arrived since the reader was opened for the next one.
    fn before_end(&mut self, read: &[ConsumedRecord], group: &str) -> Vec<DeadLetter> {
        self.position.values_mut().for_each(|next| *next = self.end.min(*next));
        let wanted = read.iter().filter(|letter| letter.offset < self.end);
        wanted.filter_map(|letter| DeadLetter::of(group, letter)).collect()
    }
}

/// The newest dead letters of a group, with the records that they stand for.
pub(crate) async fn dead_letters(
    cluster: &mut ClusterClient,
    group: &str,
    shown: ShownLetters,
) -> Result<Table, CommandError> {
    let topic = dead_letter_topic(cluster, group).await?;
    let mut letters = vec![];
    for partition in leaders(cluster, &[PartitionChoice::whole(&topic)]).await? {
        let mut newest =
            DeadLetterReader::open(cluster, partition, |end| end - i64::from(shown.count)).await?;
        while let Some(read) = newest.next(cluster, group).await? {
            letters.extend(read.into_iter().map(|letter| DeadLetter {
                copy: letter.copy.map(|copy| cut(copy, shown.max_bytes)),
                ..letter
            }));
        }
    }
    let mut places: BTreeMap<&NamedPartition, BTreeSet<i64>> = BTreeMap::new();
    for letter in letters.iter().filter(|letter| letter.copy.is_none()) {
        places.entry(&letter.place).or_default().insert(letter.offset);
    }
    let mut originals = BTreeMap::new();
    for (place, offsets) in places {
        let read = async {
            let cluster = &mut *cluster.optional_if(shown.omits_forbidden);
            let Some(id) = topic_id(cluster, place).await? else { return Ok(None) };
            Ok(Some((place.clone(), (id, records_at(cluster, place, &offsets, shown.max_bytes).await?))))
        };
        match read.await {
            Err(CommandError::Client(error))
                if shown.omits_forbidden && error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            read => originals.extend(read?),
        }
    }
    let columns = if shown.has_state { COLUMNS } else { &COLUMNS[..COLUMNS.len() - 2] };
    let mut table = Table::new(columns);
    let states = if shown.has_state {
        let listed = list_given_up(&mut cluster.optional(), group, false).await;
        listed.ok().zip(Some(StateTimes::of(cluster, group).await))
    } else {
        None
    };
    for letter in letters {
        let state = states.as_ref().map(|(waiting, times)| letter.state(waiting, times));
        // A mirrored dead letter has the topic id of the source, so only its timestamp identifies the record.
        let records = originals
            .get(&letter.place)
            .filter(|(id, _)| letter.is_of(Some(*id)) || letter.timestamp.is_some());
        // After an unclean election, another record can have the offset.
        let original = records
            .and_then(|(_, records)| records.get(&letter.offset))
            .filter(|record| letter.timestamp.is_none_or(|time| time == record.timestamp));
        let content =
            letter.copy.or_else(|| original.map(|record| [record.key.clone(), record.value.clone()]));
        let [key, value] =
            content.unwrap_or_default().map(|bytes| Some(String::from_utf8_lossy(&bytes?).into_owned()));
        let cells = [
            letter.place.0.into(),
            letter.place.1.into(),
            letter.offset.into(),
            letter.deliveries.into(),
            letter.reason.into(),
            key.into(),
            value.into(),
            letter.time.into(),
            state.into(),
        ];
        table.push(cells.into_iter().take(columns.len()));
    }
    Ok(table)
}

fn cut(content: [Option<Bytes>; 2], max_bytes: usize) -> [Option<Bytes>; 2] {
    content.map(|bytes| bytes.map(|bytes| Bytes::copy_from_slice(&bytes[..bytes.len().min(max_bytes)])))
}

/// The records with these offsets, without those that are deleted. Keys and values are cut.
async fn records_at(
    cluster: &mut ClusterClient,
    place: &NamedPartition,
    offsets: &BTreeSet<i64>,
    max_bytes: usize,
) -> Result<BTreeMap<i64, ConsumedRecord>, CommandError> {
    let partition = leaders(cluster, &[PartitionChoice::single(place)]).await?;
    let mut found = BTreeMap::new();
    for offset in offsets {
        if found.contains_key(offset) {
            continue;
        }
        let mut position = BTreeMap::from_iter([(place.clone(), *offset)]);
        match cluster.fetch(partition[0].1, &mut position, Duration::ZERO, false).await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {}
            read => {
                let wanted = read?.into_iter().filter(|record| offsets.contains(&record.offset));
                found.extend(wanted.map(|record| {
                    let [key, value] = cut([record.key, record.value], max_bytes);
                    (record.offset, ConsumedRecord { key, value, ..record })
                }));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::TimestampType;

    fn letter_at(offset: i64) -> ConsumedRecord {
        let headers = ["topic=jobs", "partition=3", "offset=17", "group=workers", "delivery.count=5"];
        let header = |header: &str| {
            let (name, value) = header.split_once('=').unwrap();
            (format!("{HEADERS}{name}"), Some(value.to_owned().into()))
        };
        ConsumedRecord {
            topic: "dlq.jobs".into(),
            partition: 0,
            offset,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: headers.map(header).into(),
            deliveries: None,
            is_transactional: false,
        }
    }

    #[test]
    fn a_record_that_fails_again_during_a_redrive_is_left_for_the_next_one() {
        let position = BTreeMap::from([(("dlq.jobs".to_owned(), 0), 2)]);
        let mut reader = DeadLetterReader { leader: 1, end: 1, position };
        assert_eq!(reader.before_end(&[0, 1].map(letter_at), "workers").len(), 1);
        assert_eq!(Vec::from_iter(reader.position.into_values()), [1]);
    }

    #[test]
    fn a_dead_letter_names_its_record() {
        let letter = letter_at(0);
        let expected = DeadLetter {
            time: 0,
            place: ("jobs".into(), 3),
            offset: 17,
            deliveries: Some(5),
            reason: None,
            topic_id: None,
            timestamp: None,
            copy: None,
        };
        let [old, new] = [1, 2].map(|id| Some(Uuid::from_u128(id)));
        let with_id = DeadLetter { topic_id: old, ..expected.clone() };
        assert_eq!([old, new, None].map(|topic| with_id.is_of(topic)), [true, false, false]);
        assert_eq!(DeadLetter::of("workers", &letter), Some(expected));
        assert_eq!(DeadLetter::of("others", &letter), None);
    }
}
