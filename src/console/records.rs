//! The records of a topic: the newest ones, or those from an offset or time on.
//!
//! Each partition is read in small parts, so that large records and long logs cost little. A response ends after a
//! number of records or a time, and says where the next one continues.

use super::error::ConsoleError;
use super::record_rows::{MAX_BATCH_BYTES, ReadOrder, RecordRow, RowReader};
use super::schemas::SchemaCache;
use cli::{ConsoleClient, OffsetAt, PartitionPlace, RecordFilter};
use common::types::Offset;
use hyper::StatusCode;
use hyper::body::Bytes;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::batch::{RawBatch, records};
use tokio::time::Instant;

/// The records in a response.
const COUNT: usize = 50;
/// The time for a response. The partitions share it.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Offsets as texts, by partition.
type PageOffsets = BTreeMap<i32, String>;

/// The records that a page wants.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RecordQuery {
    topic: String,
    /// Options of `drave consume` that select records, such as `--key=k1`.
    filter: Vec<String>,
    /// `None` for all partitions.
    partition: Option<i32>,
    start: RecordStart,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
enum RecordStart {
    /// The newest records.
    #[default]
    Newest,
    /// The newest records before this time, in milliseconds since the epoch.
    Before(i64),
    /// The newest records below these offsets. Other partitions are left out.
    Below(PageOffsets),
    /// The oldest records from this offset of each partition on.
    Offset(String),
    /// The oldest records from this time on.
    Time(i64),
    /// The oldest records from these offsets on. Other partitions are left out.
    From(PageOffsets),
}

/// A record whose whole key or value a page wants.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct WantedContent {
    topic: String,
    partition: i32,
    offset: String,
    is_key: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordPage {
    /// The first one in the order of the query comes first.
    records: Vec<RecordRow>,
    /// Partitions that could not be read, with the reason.
    unread: Vec<UnreadPartition>,
    /// The offsets below which a search for older records continues.
    older: PageOffsets,
    /// The offsets from which on newer records are, or will be.
    newer: PageOffsets,
    /// There are more records in the order of the query.
    has_more: bool,
    /// The number of values that a field search could not read.
    not_json: u64,
}

#[derive(Serialize)]
struct UnreadPartition {
    partition: i32,
    reason: String,
}

/// The log of a partition, as far as it is committed.
struct PartitionLog {
    place: PartitionPlace,
    leader: i32,
    start: Offset,
    end: Offset,
    /// The search began here, and continues at `position`: below these offsets, or from them on.
    begun: Offset,
    position: Offset,
}

/// By the number of the partition.
type PartitionLogs = BTreeMap<i32, PartitionLog>;

/// A search for records in the partitions of a topic.
struct RecordSearch<'a> {
    filter: RecordFilter,
    order: ReadOrder,
    schemas: &'a SchemaCache,
}

impl RecordStart {
    fn order(&self) -> ReadOrder {
        match self {
            RecordStart::Newest | RecordStart::Before(_) | RecordStart::Below(_) => ReadOrder::NewestFirst,
            RecordStart::Offset(_) | RecordStart::Time(_) | RecordStart::From(_) => ReadOrder::OldestFirst,
        }
    }

    /// The logs of these partitions, each with its leader.
    async fn logs(
        &self,
        cluster: &mut ConsoleClient,
        partitions: Vec<(PartitionPlace, i32)>,
    ) -> Result<PartitionLogs, ConsoleError> {
        let starts = cluster.offsets(&partitions, OffsetAt::Start).await?;
        let ends = cluster.offsets(&partitions, OffsetAt::End).await?;
        let (mut given, mut found) = (BTreeMap::new(), BTreeMap::new());
        match self {
            RecordStart::Newest => found = ends.clone(),
            RecordStart::Before(time) | RecordStart::Time(time) => {
                found = cluster.offsets(&partitions, OffsetAt::Time(*time)).await?;
            }
            RecordStart::Offset(offset) => {
                let offset = parse(offset)?;
                found = ends.keys().map(|place| (place.clone(), offset)).collect();
            }
            RecordStart::Below(offsets) | RecordStart::From(offsets) => {
                for (partition, offset) in offsets {
                    given.insert(*partition, parse(offset)?);
                }
            }
        }
        let log = |(place, leader): (PartitionPlace, i32)| {
            let (index, start, end) = (place.1, *starts.get(&place)?, *ends.get(&place)?);
            let begun = found.get(&place).or(given.get(&index))?;
            let begun = (*begun).clamp(start, end.max(start));
            Some((index, PartitionLog { place, leader, start, end, begun, position: begun }))
        };
        Ok(partitions.into_iter().filter_map(log).collect())
    }
}

fn parse(offset: &str) -> Result<Offset, ConsoleError> {
    offset.parse().ok().filter(|offset| *offset >= 0).ok_or(ConsoleError::Malformed)
}

/// Finds the records that a page wants.
pub async fn find(
    cluster: &mut ConsoleClient,
    schemas: &SchemaCache,
    query: RecordQuery,
) -> Result<RecordPage, ConsoleError> {
    let RecordQuery { topic, filter, partition, start } = query;
    let search = RecordSearch { filter: RecordFilter::parse(&filter)?, order: start.order(), schemas };
    let topics = cluster.topics(&[topic]).await?;
    let is_wanted = |index: i32| partition.is_none_or(|wanted| wanted == index);
    let mut unread = vec![];
    for offline in topics.iter().flat_map(|topic| &topic.partitions).filter(|found| found.leader.is_none()) {
        if is_wanted(offline.index) {
            unread.push(UnreadPartition { partition: offline.index, reason: "it has no leader".into() });
        }
    }
    let led = topics.iter().flat_map(|topic| topic.known_leaders());
    let led = led.filter(|((_, index), _)| is_wanted(*index)).collect();
    let mut logs = start.logs(cluster, led).await?;
    let deadline = Instant::now() + TIMEOUT;
    let mut rows = vec![];
    let mut left = logs.len() as u32;
    for index in logs.keys().copied().collect::<Vec<_>>() {
        let until = Instant::now() + deadline.saturating_duration_since(Instant::now()) / left;
        left -= 1;
        let Some(log) = logs.get_mut(&index) else { continue };
        match search.read(cluster, log, until).await {
            Ok(found) => rows.extend(found),
            Err(denied) if denied.status() == StatusCode::FORBIDDEN => return Err(denied),
            Err(error) => unread.push(UnreadPartition { partition: index, reason: error.to_string() }),
        }
        search.keep_first(&mut rows, &mut logs);
    }
    Ok(search.page(rows, unread, &logs))
}

impl RecordSearch<'_> {
    /// Reads up to [`COUNT`] records of a partition, and moves its position behind them.
    async fn read(
        &self,
        cluster: &mut ConsoleClient,
        log: &mut PartitionLog,
        until: Instant,
    ) -> Result<Vec<RecordRow>, ConsoleError> {
        let partition = log.place.1;
        let reader = RowReader { partition, filter: &self.filter, schemas: self.schemas, order: self.order };
        match self.order {
            ReadOrder::NewestFirst => self.read_backwards(cluster, log, &reader, until).await,
            ReadOrder::OldestFirst => self.read_forwards(cluster, log, &reader, until).await,
        }
    }

    async fn read_backwards(
        &self,
        cluster: &mut ConsoleClient,
        log: &mut PartitionLog,
        reader: &RowReader<'_>,
        until: Instant,
    ) -> Result<Vec<RecordRow>, ConsoleError> {
        let mut rows: Vec<RecordRow> = vec![];
        let mut window = COUNT as Offset;
        while log.position > log.start && rows.len() < COUNT {
            let range = (log.position - window).max(log.start)..log.position;
            let batches = cluster.fetch_batches(log.leader, &log.place, range.start).await?;
            if batches.last().is_none_or(|last| last.header.next_offset() >= range.end) {
                self.learn_schemas(&batches).await;
                for batch in batches.iter().rev().filter(|batch| batch.header.base_offset < range.end) {
                    reader.read_into(&mut rows, batch, &range, COUNT)?;
                }
                log.position = range.start;
                window = window.saturating_mul(2);
            } else {
                // A single batch always fits.
                window = (window / 4).max(1);
            }
            if Instant::now() >= until {
                break;
            }
        }
        if let Some(last) = rows.last().filter(|_| rows.len() >= COUNT) {
            log.position = last.offset;
        }
        Ok(rows)
    }

    async fn read_forwards(
        &self,
        cluster: &mut ConsoleClient,
        log: &mut PartitionLog,
        reader: &RowReader<'_>,
        until: Instant,
    ) -> Result<Vec<RecordRow>, ConsoleError> {
        let mut rows: Vec<RecordRow> = vec![];
        while log.position < log.end && rows.len() < COUNT {
            let range = log.position..log.end;
            let batches = cluster.fetch_batches(log.leader, &log.place, range.start).await?;
            let Some(last) = batches.last() else { break };
            self.learn_schemas(&batches).await;
            for batch in &batches {
                reader.read_into(&mut rows, batch, &range, COUNT)?;
            }
            log.position = last.header.next_offset().min(log.end);
            if Instant::now() >= until {
                break;
            }
        }
        if let Some(last) = rows.last().filter(|_| rows.len() >= COUNT) {
            log.position = last.offset + 1;
        }
        Ok(rows)
    }

    async fn learn_schemas(&self, batches: &[RawBatch]) {
        if !self.schemas.has_registry() {
            return;
        }
        for all in batches.iter().filter_map(|batch| records(batch, MAX_BATCH_BYTES).ok()) {
            let contents = all.iter().flatten().flat_map(|record| [record.key, record.value]);
            self.schemas.learn(contents.flatten()).await;
        }
    }

    /// Removes the records for which the response has no room. The next one continues with them.
    fn keep_first(&self, rows: &mut Vec<RecordRow>, logs: &mut PartitionLogs) {
        let time = |row: &RecordRow| (row.timestamp, row.partition, row.offset);
        match self.order {
            ReadOrder::NewestFirst => rows.sort_by_key(|row| Reverse(time(row))),
            ReadOrder::OldestFirst => rows.sort_by_key(time),
        }
        for removed in rows.drain(COUNT.min(rows.len())..) {
            let Some(log) = logs.get_mut(&removed.partition) else { continue };
            log.position = match self.order {
                ReadOrder::NewestFirst => log.position.max(removed.offset + 1),
                ReadOrder::OldestFirst => log.position.min(removed.offset),
            };
        }
    }

    fn page(&self, rows: Vec<RecordRow>, unread: Vec<UnreadPartition>, logs: &PartitionLogs) -> RecordPage {
        let offsets = |offset: fn(&PartitionLog) -> Offset| -> PageOffsets {
            logs.iter().map(|(index, log)| (*index, offset(log).to_string())).collect()
        };
        let (older, newer) = match self.order {
            ReadOrder::NewestFirst => (offsets(|log| log.position), offsets(|log| log.begun)),
            ReadOrder::OldestFirst => (offsets(|log| log.begun), offsets(|log| log.position)),
        };
        let has_more = |log: &PartitionLog| match self.order {
            ReadOrder::NewestFirst => log.position > log.start,
            ReadOrder::OldestFirst => log.position < log.end,
        };
        RecordPage {
            records: rows,
            unread,
            older,
            newer,
            has_more: logs.values().any(has_more),
            not_json: self.filter.take_unreadable(),
        }
    }
}

/// The whole key or value of a record.
pub async fn content(cluster: &mut ConsoleClient, wanted: WantedContent) -> Result<Bytes, ConsoleError> {
    let offset = parse(&wanted.offset)?;
    let topics = cluster.topics(&[wanted.topic]).await?;
    let mut led = topics.iter().flat_map(|topic| topic.known_leaders());
    let (place, leader) =
        led.find(|((_, index), _)| *index == wanted.partition).ok_or(ConsoleError::NotFound)?;
    for batch in cluster.fetch_batches(leader, &place, offset).await? {
        let all = records(&batch, MAX_BATCH_BYTES);
        let all = all.map_err(|error| ConsoleError::Unreadable(error.to_string()))?;
        if let Some(found) = all.iter().flatten().find(|record| record.offset == offset) {
            let content = if wanted.is_key { found.key } else { found.value };
            return Ok(Bytes::copy_from_slice(content.unwrap_or_default()));
        }
    }
    Err(ConsoleError::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(partition: i32, position: Offset) -> (i32, PartitionLog) {
        let place = ("orders".to_owned(), partition);
        (partition, PartitionLog { place, leader: 1, start: 0, end: 99, begun: position, position })
    }

    #[test]
    fn records_without_room_come_in_the_next_response() {
        for (order, kept, position) in
            [(ReadOrder::NewestFirst, 2..52, 2), (ReadOrder::OldestFirst, 0..50, 50)]
        {
            let schemas = SchemaCache::default();
            let search = RecordSearch { filter: RecordFilter::default(), order, schemas: &schemas };
            let mut rows: Vec<RecordRow> =
                (0..COUNT as i64 + 2).map(|offset| RecordRow::at(0, offset)).collect();
            let mut logs =
                PartitionLogs::from([log(0, if order == ReadOrder::NewestFirst { 0 } else { 52 })]);
            search.keep_first(&mut rows, &mut logs);
            let mut offsets: Vec<i64> = rows.iter().map(|row| row.offset).collect();
            offsets.sort_unstable();
            assert_eq!(offsets, kept.collect::<Vec<_>>());
            let page = search.page(rows, vec![], &logs);
            let next = if order == ReadOrder::NewestFirst { page.older } else { page.newer };
            assert_eq!((next[&0].as_str(), page.has_more), (&*position.to_string(), true));
        }
    }

    #[test]
    fn pages_name_offsets_as_texts() {
        let parse = |text: &str| serde_json::from_str::<RecordQuery>(text);
        let query = parse(r#"{"topic": "t", "start": {"below": {"3": "9223372036854775807"}}}"#).unwrap();
        assert!(matches!(query.start, RecordStart::Below(offsets) if offsets[&3] == i64::MAX.to_string()));
        assert!(matches!(parse(r#"{"start": "newest"}"#).unwrap().start, RecordStart::Newest));
        assert!(parse(r#"{"start": {"file": "/etc/passwd"}}"#).is_err());
        assert!(super::parse("-1").is_err() && super::parse("x").is_err());
    }
}
