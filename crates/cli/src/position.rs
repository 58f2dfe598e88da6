//! Places in a partition: the start, the end, an offset or a time.

use super::duration::parse_duration;
use super::local_time::parse_local_time;
use crate::client::{ClientError, ClusterClient, OffsetAt, PartitionPlace};
use common::seam::Clock;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// The forms of [`Position`], for help texts.
pub const POSITIONS: &str = "start, end, an offset, -10 for the last 10 records, 2h for the last 2 hours, a local time such as 2026-12-21 or \"yesterday 14:00\", or @1700000000000 for a time in ms";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Start,
    End,
    Offset(i64),
    /// This number of records before the end of each partition.
    Last(i64),
    /// The first record that is not older.
    Ago(Duration),
    /// The first record from this time on, in milliseconds since the epoch.
    Time(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        let number = |text: &str| text.parse().ok().filter(|number: &i64| *number >= 0);
        let parsed = match (text, text.chars().next()) {
            ("start", _) => Some(Position::Start),
            ("end", _) => Some(Position::End),
            (_, Some('-')) => number(&text[1..]).map(Position::Last),
            (_, Some('@')) => number(&text[1..]).map(Position::Time),
            _ => number(text)
                .map(Position::Offset)
                .or_else(|| parse_duration(text).ok().map(Position::Ago))
                .or_else(|| parse_local_time(text).map(Position::Time)),
        };
        parsed.ok_or_else(|| format!("expected {POSITIONS}"))
    }
}

impl Position {
    /// The offset in each partition. Offsets outside of a partition become its start or end.
    pub async fn resolve(
        self,
        cluster: &mut ClusterClient,
        partitions: &[(PartitionPlace, i32)],
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let time = match self {
            Position::Start => return cluster.offsets(partitions, OffsetAt::Start).await,
            Position::End => return cluster.offsets(partitions, OffsetAt::End).await,
            Position::Time(ms) => Some(ms),
            Position::Ago(age) => Some(Clock::wall().minus(age).unix_ms()),
            Position::Offset(_) | Position::Last(_) => None,
        };
        if let Some(ms) = time {
            return cluster.offsets(partitions, OffsetAt::Time(ms)).await;
        }
        let wanted = |_: &PartitionPlace, end: i64| match self {
            Position::Offset(offset) => offset,
            Position::Last(count) => end - count,
            _ => end,
        };
        Position::clamp(cluster, partitions, wanted).await
    }

    /// The wanted offsets, which may depend on the end of the partition. Offsets outside of a partition become its
    /// start or end.
    pub async fn clamp(
        cluster: &mut ClusterClient,
        partitions: &[(PartitionPlace, i32)],
        wanted: impl Fn(&PartitionPlace, i64) -> i64,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let starts = cluster.offsets(partitions, OffsetAt::Start).await?;
        let mut offsets = cluster.offsets(partitions, OffsetAt::End).await?;
        for (partition, end) in &mut offsets {
            let start = starts.get(partition).copied().unwrap_or(0).min(*end);
            *end = wanted(partition, *end).clamp(start, *end);
        }
        Ok(offsets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_have_short_forms() {
        for (text, expected) in [
            ("start", Some(Position::Start)),
            ("17", Some(Position::Offset(17))),
            ("-10", Some(Position::Last(10))),
            ("5m", Some(Position::Ago(Duration::from_secs(300)))),
            ("@1700000000000", Some(Position::Time(1_700_000_000_000))),
            ("--1", None),
            ("tomorrow", None),
            ("", None),
        ] {
            assert_eq!(text.parse().ok(), expected, "{text}");
        }
    }
}
