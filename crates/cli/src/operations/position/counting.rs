//! Counts records by reading them: transaction markers and compaction leave gaps between their offsets.

use client::{ClientError, ClusterClient, NamedPartition, OffsetAt};
use common::types::ErrorCode;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A quota causes empty responses for a while.
const MAX_STALL: Duration = Duration::from_secs(60);

/// Moves offsets by a number of records, backwards if it is negative, within the bounds of each partition. `committed`
/// counts only what a `read_committed` consumer sees. Partitions that `from` lacks start at their end.
pub async fn shift(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    from: &BTreeMap<NamedPartition, i64>,
    records: i64,
    committed: bool,
) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
    let starts = cluster.offsets(partitions, OffsetAt::Start).await?;
    let end = if committed { OffsetAt::StableEnd } else { OffsetAt::End };
    let ends = cluster.offsets(partitions, end).await?;
    let count = async |lane: &mut ClusterClient, (place, leader): (NamedPartition, i32)| {
        let end = ends[&place];
        let start = starts.get(&place).copied().unwrap_or(0).min(end);
        let from = from.get(&place).copied().unwrap_or(end);
        Counter { cluster: lane, place: &place, leader, committed }.shift(start..end, from, records).await
    };
    let known = partitions.iter().filter(|(place, _)| ends.contains_key(place));
    Ok(BTreeMap::from_iter(cluster.in_lanes(known.cloned().collect(), count).await?))
}

struct Counter<'a> {
    cluster: &'a mut ClusterClient,
    place: &'a NamedPartition,
    leader: i32,
    committed: bool,
}

impl Counter<'_> {
    async fn shift(
        mut self,
        log: Range<i64>,
        from: i64,
        records: i64,
    ) -> Result<(NamedPartition, i64), ClientError> {
        let Range { start, end } = log;
        let estimate = from.saturating_add(records).clamp(start, end);
        let counted = match records {
            _ if estimate == start || estimate == end => Ok(estimate),
            ..0 => self.backwards(start..from.min(end), (from.min(end) - estimate) as usize).await,
            _ => self.forwards(from.max(start)..end, (estimate - from.max(start)) as usize).await,
        };
        let offset = match counted {
            // A group must be able to skip a corrupt batch.
            Err(ClientError::Malformed { .. }) => estimate,
            Err(error)
                if matches!(error.code(), Some(ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError)) =>
            {
                estimate
            }
            // Retention has overtaken the count.
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => estimate,
            counted => counted?,
        };
        Ok((self.place.clone(), offset))
    }

    /// The offset after the first `count` records of the range.
    async fn forwards(&mut self, mut range: Range<i64>, mut count: usize) -> Result<i64, ClientError> {
        while count > 0 && !range.is_empty() {
            let offsets = self.read(&mut range).await?;
            if let Some(last) = offsets.get(count - 1) {
                return Ok(last + 1);
            }
            count -= offsets.len();
        }
        Ok(range.start)
    }

    /// The offset at which the last `count` records of the range begin.
    async fn backwards(&mut self, mut range: Range<i64>, mut count: usize) -> Result<i64, ClientError> {
        let mut width = count as i64;
        while count > 0 && !range.is_empty() {
            let mut window = (range.end - width).max(range.start)..range.end;
            range.end = window.start;
            let mut last = VecDeque::new();
            while !window.is_empty() {
                last.extend(self.read(&mut window).await?);
                last.drain(..last.len().saturating_sub(count));
            }
            if last.len() == count {
                return Ok(last[0]);
            }
            count -= last.len();
            width = width.saturating_mul(2);
        }
        Ok(range.end)
    }

    /// Returns the offsets of the next records, and removes them from the range.
    async fn read(&mut self, range: &mut Range<i64>) -> Result<Vec<i64>, ClientError> {
        let mut position = BTreeMap::from_iter([(self.place.clone(), range.start)]);
        let begun = Instant::now();
        while begun.elapsed() < MAX_STALL {
            match self.cluster.fetch(self.leader, &mut position, FETCH_WAIT, self.committed).await {
                Ok(_) if position[self.place] == range.start => {}
                Ok(records) => {
                    range.start = position[self.place].min(range.end);
                    let offsets = records.iter().map(|record| record.offset);
                    return Ok(offsets.filter(|offset| *offset < range.end).collect());
                }
                Err(error) if error.is_transient() => self.leader = self.cluster.leader(self.place).await?,
                Err(error) => return Err(error),
            }
        }
        Err(ClientError::Refused {
            subject: format!("partition {}-{}", self.place.0, self.place.1),
            code: ErrorCode::RequestTimedOut,
            why: "timed out while counting records, possibly because of a quota: use an offset".into(),
        })
    }
}
