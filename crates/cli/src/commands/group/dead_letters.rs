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
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::kafka_uuid;

/// Scripts rely on these.
const COLUMNS: &[&str] = &["topic", "partition", "offset", "deliveries", "reason", "key", "value"];
const COLUMNS_WITH_STATE: &[&str] =
    &["topic", "partition", "offset", "deliveries", "reason", "key", "value", "time", "state"];
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// The key and the value of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RecordContent {
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl RecordContent {
    fn of(record: &ConsumedRecord) -> RecordContent {
        RecordContent { key: record.key.clone(), value: record.value.clone() }
    }

    /// Copies the start of each part, so that the response with the whole batch can be freed.
    fn cut(&self, max_bytes: usize) -> RecordContent {
        let start = |bytes: &Bytes| Bytes::copy_from_slice(&bytes[..bytes.len().min(max_bytes)]);
        RecordContent { key: self.key.as_ref().map(start), value: self.value.as_ref().map(start) }
    }
}

/// A record that the group has given up, as the headers of its dead letter describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub place: NamedPartition,
    pub offset: i64,
    /// The time at which the group gave it up, in milliseconds since the epoch.
    pub time: i64,
    deliveries: Option<i16>,
    reason: Option<String>,
    /// Dead letters that releases up to 0.3.0 wrote have neither this nor the timestamp of the record.
    topic_id: Option<Uuid>,
    timestamp: Option<i64>,
    /// `None` if the dead letter only names the record.
    copy: Option<RecordContent>,
}

impl DeadLetter {
    /// `None` if another group has given up the record, or if the headers name no record.
    fn of(group: &str, letter: &ConsumedRecord) -> Option<DeadLetter> {
        if header(letter, "group")? != group {
            return None;
        }
        let topic = header(letter, "topic")?;
        let partition = header(letter, "partition")?.parse().ok()?;
        let offset = header(letter, "offset")?.parse().ok()?;
        if !(0..i64::MAX).contains(&offset) {
            return None;
        }
        // Only the header shows the copy of a record that has neither a key nor a value.
        let has_copy = letter.key.is_some() || letter.value.is_some() || header(letter, "copy").is_some();
        Some(DeadLetter {
            place: (topic.to_owned(), partition),
            offset,
            time: letter.timestamp,
            deliveries: header(letter, "delivery.count").and_then(|count| count.parse().ok()),
            reason: header(letter, "message").map(str::to_owned),
            topic_id: header(letter, "topic.id").and_then(kafka_uuid::decode),
            timestamp: header(letter, "timestamp").and_then(|time| time.parse().ok()),
            copy: has_copy.then(|| RecordContent::of(letter)),
        })
    }

    /// Whether its topic is the one with this id, and not an earlier one of the same name.
    pub(crate) fn is_of(&self, topic: Option<Uuid>) -> bool {
        let Some(topic) = topic else { return false };
        self.topic_id.is_none_or(|own| kafka_uuid::are_related(own, topic))
    }
}

/// The text of a header that the broker has added to a dead letter.
fn header<'a>(letter: &'a ConsumedRecord, name: &str) -> Option<&'a str> {
    let (_, value) = letter.headers.iter().find(|(key, _)| key.strip_prefix(HEADERS) == Some(name))?;
    std::str::from_utf8(value.as_deref()?).ok()
}

/// The dead letters in a table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShownLetters {
    /// The newest ones from each partition of their topic.
    count: u32,
    /// Bytes of a key or value.
    max_bytes: usize,
    /// Records of topics that the user may not read appear without their content, instead of failing the command.
    omits_forbidden: bool,
    /// The table has the [`COLUMNS_WITH_STATE`].
    has_state: bool,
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
    /// One for each partition. `from` returns the first offset to read, for a partition and its end.
    pub async fn of_topic(
        cluster: &mut ClusterClient,
        topic: &str,
        from: impl Fn(&NamedPartition, i64) -> i64,
    ) -> Result<Vec<DeadLetterReader>, CommandError> {
        let partitions = leaders(cluster, &[PartitionChoice::whole(topic)]).await?;
        let [starts, ends] = cluster.offsets_at(&partitions, [OffsetAt::Start, OffsetAt::StableEnd]).await?;
        let reader = |(place, leader): (NamedPartition, i32)| {
            let end = ends[&place];
            let first = from(&place, end).max(starts[&place]);
            DeadLetterReader { leader, end, position: BTreeMap::from([(place, first)]) }
        };
        Ok(partitions.into_iter().map(reader).collect())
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
        for next in self.position.values_mut() {
            *next = self.end.min(*next);
        }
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
    let letters = newest_letters(cluster, group, shown).await?;
    let originals = read_originals(cluster, &letters, shown).await?;
    let states = if shown.has_state { LetterStates::read(cluster, group).await } else { None };
    let mut table = Table::new(if shown.has_state { COLUMNS_WITH_STATE } else { COLUMNS });
    for letter in &letters {
        let original = originals.get(&letter.place).and_then(|partition| partition.content_of(letter));
        let content = letter.copy.as_ref().or(original);
        let mut row = cells(letter, content);
        if shown.has_state {
            row.push(letter.time.into());
            row.push(states.as_ref().map(|states| states.of(letter)).into());
        }
        table.push(row);
    }
    Ok(table)
}

/// The cells of the [`COLUMNS`].
fn cells(letter: &DeadLetter, content: Option<&RecordContent>) -> Vec<Value> {
    let (topic, partition) = &letter.place;
    let RecordContent { key, value } = content.cloned().unwrap_or_default();
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    vec![
        topic.as_str().into(),
        (*partition).into(),
        letter.offset.into(),
        letter.deliveries.into(),
        letter.reason.as_deref().into(),
        key.map(text).into(),
        value.map(text).into(),
    ]
}

async fn newest_letters(
    cluster: &mut ClusterClient,
    group: &str,
    shown: ShownLetters,
) -> Result<Vec<DeadLetter>, CommandError> {
    let topic = dead_letter_topic(cluster, group).await?;
    let readers = DeadLetterReader::of_topic(cluster, &topic, |_, end| end - i64::from(shown.count)).await?;
    let read_all = async |lane: &mut ClusterClient, mut reader: DeadLetterReader| {
        let mut letters = vec![];
        while let Some(read) = reader.next(lane, group).await? {
            for mut letter in read {
                letter.copy = letter.copy.map(|copy| copy.cut(shown.max_bytes));
                letters.push(letter);
            }
        }
        Ok::<_, CommandError>(letters)
    };
    Ok(cluster.in_lanes(readers, read_all).await?.concat())
}

/// Reads the records of the dead letters that contain no copy.
async fn read_originals(
    cluster: &mut ClusterClient,
    letters: &[DeadLetter],
    shown: ShownLetters,
) -> Result<BTreeMap<NamedPartition, OriginalRecords>, CommandError> {
    let mut wanted: BTreeMap<&NamedPartition, BTreeSet<i64>> = BTreeMap::new();
    for letter in letters.iter().filter(|letter| letter.copy.is_none()) {
        wanted.entry(&letter.place).or_default().insert(letter.offset);
    }
    let mut originals = BTreeMap::new();
    for (place, offsets) in wanted {
        let mut cluster = cluster.optional_if(shown.omits_forbidden);
        match OriginalRecords::read(&mut cluster, place, &offsets, shown.max_bytes).await {
            Ok(Some(records)) => {
                originals.insert(place.clone(), records);
            }
            Ok(None) => {}
            Err(error) if shown.omits_forbidden && is_forbidden(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(originals)
}

fn is_forbidden(error: &CommandError) -> bool {
    let CommandError::Client(error) = error else { return false };
    error.code() == Some(ErrorCode::TopicAuthorizationFailed)
}

/// The records of one partition at the offsets that dead letters name.
struct OriginalRecords {
    topic_id: Uuid,
    by_offset: BTreeMap<i64, OriginalRecord>,
}

struct OriginalRecord {
    timestamp: i64,
    content: RecordContent,
}

impl OriginalRecords {
    /// Omits deleted records. `None` if the partition does not exist.
    async fn read(
        cluster: &mut ClusterClient,
        place: &NamedPartition,
        offsets: &BTreeSet<i64>,
        max_bytes: usize,
    ) -> Result<Option<OriginalRecords>, CommandError> {
        let Some(topic_id) = topic_id(cluster, place).await? else { return Ok(None) };
        let (_, leader) = leaders(cluster, &[PartitionChoice::single(place)]).await?[0];
        let mut by_offset = BTreeMap::new();
        for offset in offsets {
            // The fetch for an earlier offset has returned this record too.
            if by_offset.contains_key(offset) {
                continue;
            }
            let mut position = BTreeMap::from([(place.clone(), *offset)]);
            let records = match cluster.fetch(leader, &mut position, Duration::ZERO, false).await {
                Ok(records) => records,
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => continue,
                Err(error) => return Err(error.into()),
            };
            for record in records.iter().filter(|record| offsets.contains(&record.offset)) {
                let content = RecordContent::of(record).cut(max_bytes);
                by_offset.insert(record.offset, OriginalRecord { timestamp: record.timestamp, content });
            }
        }
        Ok(Some(OriginalRecords { topic_id, by_offset }))
    }

    /// `None` if the record of a dead letter is gone. After an unclean election, or in a new topic of the same name,
    /// another record can have its offset.
    fn content_of(&self, letter: &DeadLetter) -> Option<&RecordContent> {
        let record = self.by_offset.get(&letter.offset)?;
        let is_same = match letter.timestamp {
            // A mirrored dead letter has the topic id of the source, so only its timestamp identifies the record.
            Some(timestamp) => timestamp == record.timestamp,
            None => letter.is_of(Some(self.topic_id)),
        };
        is_same.then_some(&record.content)
    }
}

/// A group's own account of the records that it has given up.
struct LetterStates {
    waiting: GivenUpByPartition,
    times: StateTimes,
}

impl LetterStates {
    /// `None` if the records cannot be listed.
    async fn read(cluster: &mut ClusterClient, group: &str) -> Option<LetterStates> {
        let waiting = list_given_up(&mut cluster.optional(), group, false).await.ok()?;
        let times = StateTimes::of(cluster, group).await;
        Some(LetterStates { waiting, times })
    }

    fn of(&self, letter: &DeadLetter) -> &'static str {
        let Some((_, list)) = self.waiting.get(&letter.place) else { return "unknown" };
        let Some(is_waiting) = list.contains(letter.offset) else { return "unknown" };
        if is_waiting {
            "awaits a redrive"
        } else if self.times.has_forgotten(&letter.place, letter.time) {
            "unknown"
        } else {
            "redriven or discarded"
        }
    }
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
