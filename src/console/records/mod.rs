//! The records of a topic: the newest ones, or those from an offset or time on.
//!
//! A response ends after a number of records or a time, and says where the next one continues. It contains every
//! matching record between the two positions.

mod rows;
mod scan;

use super::error::ConsoleError;
use super::schemas::ConsoleSchemas;
use cli::RecordFilter;
use client::{BatchTransaction, ClusterClient, ClusterTopic, NamedPartition, OffsetAt};
use common::types::Offset;
use hyper::StatusCode;
use hyper::body::Bytes;
use rows::{MAX_BATCH_BYTES, ReadOrder, RecordRow, RowLimits, RowReader};
use scan::PartitionScan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::batch::{RawBatch, records};
use tokio::time::{Instant, timeout_at};

/// The records in a response.
const COUNT: usize = 50;
/// The time for a response. The partitions share it.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// A partition that has not been read by then is reported as unread.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Offsets as texts, by partition.
type PageOffsets = BTreeMap<i32, String>;

/// The records that a page wants.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RecordQuery {
    topic: String,
    /// That of the previous response, to which the offsets belong.
    #[serde(rename = "topicId")]
    topic_id: Option<String>,
    /// Options of `drave consume` that select records, such as `--key=k1`.
    filter: Vec<String>,
    /// `None` for all partitions.
    partition: Option<i32>,
    start: RecordStart,
    /// Bounds for the timestamp of each record. Timestamps need not rise with offsets.
    since: Option<i64>,
    before: Option<i64>,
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

/// A record that a page wants in full.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct WantedContent {
    topic: String,
    topic_id: Option<String>,
    partition: i32,
    offset: String,
    #[serde(default)]
    is_key: bool,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordPage {
    topic_id: String,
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
    /// The number of keys and values with a schema id that the search could not decode.
    undecoded: u64,
    /// The numbers of offsets that this response covers, and that are left.
    scanned: u64,
    remaining: Offset,
    /// The partition count of the topic.
    partitions: usize,
    /// Sentences about requested offsets that do not exist.
    gaps: Vec<String>,
}

#[derive(Serialize)]
struct UnreadPartition {
    partition: i32,
    reason: String,
}

/// A page that is being filled, one partition after another.
struct RecordSearch {
    order: ReadOrder,
    scans: BTreeMap<i32, PartitionScan>,
    /// The first records so far, each with its rank in the order of the query.
    rows: Vec<(i128, RecordRow)>,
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
        cluster: &mut ClusterClient,
        partitions: Vec<(NamedPartition, i32)>,
        gaps: &mut Vec<String>,
    ) -> Result<BTreeMap<i32, PartitionScan>, ConsoleError> {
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
        let log = |(place, leader): (NamedPartition, i32)| {
            let (index, start, end) = (place.1, *starts.get(&place)?, *ends.get(&place)?);
            let begun = found.get(&place).or(given.get(&index))?;
            if *begun < start {
                gaps.push(format!("Partition {index}: records were deleted before they could be read."));
            } else if *begun > end && matches!(self, RecordStart::From(_)) {
                gaps.push(format!("Partition {index} was truncated: search again to see all records."));
            }
            let begun = (*begun).clamp(start, end.max(start));
            Some((index, PartitionScan { place, leader, start, end, begun, position: begun }))
        };
        Ok(partitions.into_iter().filter_map(log).collect())
    }
}

fn parse(offset: &str) -> Result<Offset, ConsoleError> {
    offset.parse().ok().filter(|offset| *offset >= 0).ok_or(ConsoleError::Malformed)
}

async fn describe(
    cluster: &mut ClusterClient,
    name: &str,
    id: Option<&str>,
) -> Result<ClusterTopic, ConsoleError> {
    let topic = cluster.topics(&[name.to_owned()]).await?.pop().ok_or(ConsoleError::NotFound)?;
    if id.is_some_and(|id| id != topic.id.to_string()) {
        return Err(ConsoleError::Missing("the topic was deleted and recreated: search again".into()));
    }
    Ok(topic)
}

/// Finds the records that a page wants.
pub async fn find(
    cluster: &mut ClusterClient,
    schemas: &ConsoleSchemas,
    query: RecordQuery,
) -> Result<RecordPage, ConsoleError> {
    let RecordQuery { topic, topic_id, filter, partition, start, since, before } = query;
    let (order, filter) = (start.order(), RecordFilter::parse(&filter)?);
    let timestamps = since.unwrap_or(i64::MIN)..=before.map_or(i64::MAX, |before| before.saturating_sub(1));
    let decoder = schemas.decoder(&topic);
    let mut reader = RowReader { filter, timestamps, order, ..RowReader::new(&decoder) };
    let topic = describe(cluster, &topic, topic_id.as_deref()).await?;
    let mut page = RecordPage {
        topic_id: topic.id.to_string(),
        partitions: topic.partitions.len(),
        ..RecordPage::default()
    };
    if let Some(wanted) = partition.filter(|wanted| !(0..page.partitions as i32).contains(wanted)) {
        return Err(ConsoleError::Missing(format!("partition {wanted} does not exist")));
    }
    let mut led = vec![];
    for found in topic.partitions.iter().filter(|found| partition.is_none_or(|wanted| wanted == found.index))
    {
        match found.leader {
            Some(leader) => led.push(((topic.name.clone(), found.index), leader)),
            None => page
                .unread
                .push(UnreadPartition { partition: found.index, reason: "it has no leader".into() }),
        }
    }
    let mut unscanned = start.logs(cluster, led, &mut page.gaps).await?;
    let mut search = RecordSearch { order, scans: BTreeMap::new(), rows: vec![] };
    let begun = Instant::now();
    while let Some((index, mut scan)) = unscanned.pop_first() {
        let until = Instant::now() + SCAN_TIME.saturating_sub(begun.elapsed()) / (unscanned.len() as u32 + 1);
        let mut rows = vec![];
        reader.partition = index;
        let read = timeout_at(begun + TIMEOUT, scan.read(cluster, &reader, &mut rows, until)).await;
        match read.unwrap_or(Err(ConsoleError::Slow)) {
            Ok(()) => {}
            Err(denied) if denied.status() == StatusCode::FORBIDDEN => return Err(denied),
            Err(error) => page.unread.push(UnreadPartition { partition: index, reason: error.to_string() }),
        }
        search.add(scan, rows);
    }
    Ok(search.finish(RecordPage {
        not_json: reader.filter.take_unreadable(),
        undecoded: reader.undecoded.get(),
        ..page
    }))
}

impl RecordSearch {
    /// Merges the rows of a partition by timestamp, but keeps their order. The rows that fit are therefore always the
    /// first ones of each partition, and the next response continues with the others.
    fn add(&mut self, scan: PartitionScan, rows: Vec<RecordRow>) {
        let sign = if self.order == ReadOrder::NewestFirst { -1 } else { 1 };
        let (first, mut rank) = (self.rows.len(), i128::MAX);
        // One late record must not hold back those behind it.
        for row in rows.into_iter().rev() {
            rank = rank.min(sign * i128::from(row.timestamp));
            self.rows.push((rank, row));
        }
        self.rows[first..].reverse();
        self.rows.sort_by_key(|(rank, _)| *rank);
        self.scans.insert(scan.place.1, scan);
        for (_, removed) in self.rows.drain(COUNT.min(self.rows.len())..) {
            let Some(scan) = self.scans.get_mut(&removed.partition) else { continue };
            scan.position = match self.order {
                ReadOrder::NewestFirst => scan.position.max(removed.offset + 1),
                ReadOrder::OldestFirst => scan.position.min(removed.offset),
            };
        }
    }

    fn finish(self, mut page: RecordPage) -> RecordPage {
        for (index, scan) in &self.scans {
            page.older.insert(*index, scan.position.min(scan.begun).to_string());
            page.newer.insert(*index, scan.position.max(scan.begun).to_string());
            page.scanned += scan.position.abs_diff(scan.begun);
            page.remaining += scan.remaining(self.order);
        }
        let records = self.rows.into_iter().map(|(_, row)| row).collect();
        RecordPage { records, has_more: page.remaining > 0, ..page }
    }
}

impl WantedContent {
    /// The offset of the record, and the batch that contains it unless it was compacted away.
    async fn batch(
        &self,
        cluster: &mut ClusterClient,
    ) -> Result<(Offset, RawBatch, Option<BatchTransaction>), ConsoleError> {
        let offset = parse(&self.offset)?;
        let topic = describe(cluster, &self.topic, self.topic_id.as_deref()).await?;
        let mut led = topic.known_leaders();
        let (place, leader) =
            led.find(|((_, index), _)| *index == self.partition).ok_or_else(|| self.missing())?;
        let first = cluster.fetch_marked(leader, &place, offset).await?.into_iter().next();
        first.map(|(batch, transaction)| (offset, batch, transaction)).ok_or_else(|| self.missing())
    }

    fn missing(&self) -> ConsoleError {
        ConsoleError::Missing(format!(
            "the record at offset {} was deleted, or its partition is offline",
            self.offset
        ))
    }
}

pub async fn whole(
    cluster: &mut ClusterClient,
    schemas: &ConsoleSchemas,
    wanted: WantedContent,
) -> Result<RecordRow, ConsoleError> {
    let (offset, batch, transaction) = wanted.batch(cluster).await?;
    let decoder = schemas.decoder(&wanted.topic);
    let reader =
        RowReader { partition: wanted.partition, limits: RowLimits::WHOLE, ..RowReader::new(&decoder) };
    let range = offset..offset.saturating_add(1);
    reader.learn_schemas(cluster, &batch, &range).await;
    reader.read(&batch, transaction, &range, 1)?.pop().ok_or_else(|| wanted.missing())
}

/// The whole key or value of a record.
pub async fn content(cluster: &mut ClusterClient, wanted: WantedContent) -> Result<Bytes, ConsoleError> {
    let (offset, batch, _) = wanted.batch(cluster).await?;
    let all =
        records(&batch, MAX_BATCH_BYTES).map_err(|error| ConsoleError::Unreadable(error.to_string()))?;
    let found =
        all.iter().flatten().find(|record| record.offset == offset).ok_or_else(|| wanted.missing())?;
    Ok(Bytes::copy_from_slice(if wanted.is_key { found.key } else { found.value }.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// One page of partitions with these timestamps. Advances the positions.
    fn next_page(order: ReadOrder, logs: &[Vec<i64>], positions: &mut [Offset]) -> RecordPage {
        let mut search = RecordSearch { order, scans: BTreeMap::new(), rows: vec![] };
        for ((index, log), &begun) in (0..).zip(logs).zip(&*positions) {
            let end = log.len() as Offset;
            let (offsets, sign): (Vec<Offset>, _) = match order {
                ReadOrder::NewestFirst => ((0..begun).rev().take(COUNT).collect(), -1),
                ReadOrder::OldestFirst => ((begun..end).take(COUNT).collect(), 1),
            };
            let position = begun + sign * offsets.len() as Offset;
            let rows = offsets.iter().map(|offset| RecordRow::at(index, *offset, log[*offset as usize]));
            search.add(
                PartitionScan { place: ("t".into(), index), leader: 1, start: 0, end, begun, position },
                rows.collect(),
            );
        }
        let page = search.finish(RecordPage::default());
        let next = if order == ReadOrder::NewestFirst { &page.older } else { &page.newer };
        next.iter().for_each(|(index, offset)| positions[*index as usize] = offset.parse().unwrap());
        page
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn pages_are_full_and_show_each_record_once_whatever_the_timestamps(
            logs in prop::collection::vec(prop::collection::vec(-1..50_i64, 1..120), 1..5),
            is_forward: bool,
        ) {
            let order = if is_forward { ReadOrder::OldestFirst } else { ReadOrder::NewestFirst };
            let mut positions: Vec<_> = logs.iter().map(|log| if is_forward { 0 } else { log.len() as i64 }).collect();
            let (total, mut seen) = (logs.concat().len(), std::collections::BTreeSet::new());
            for _ in 0..total.div_ceil(COUNT) {
                let page = next_page(order, &logs, &mut positions);
                prop_assert!(page.records.iter().all(|row| seen.insert((row.partition, row.offset))));
                prop_assert_eq!(page.has_more, seen.len() < total);
            }
            prop_assert_eq!(seen.len(), total);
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
