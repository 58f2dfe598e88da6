//! Places in a partition: the start, the end, an offset or a time.

mod counting;

pub use counting::shift;

use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::local_time::parse_local_time;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt};
use common::seam::Clock;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// The forms of [`Position`], for help texts.
pub(crate) const POSITIONS: &str = "start or earliest, end or latest, an offset, -10 for the last 10 records, 2h for the last 2 hours, a local time such as 2026-12-21 or \"yesterday 14:00\", a time with a zone such as 2026-12-21T14:00Z, or @1700000000000 for a timestamp in ms";

/// An offset further than this beyond the end is taken for a mistake.
const MAX_OVERSHOOT: i64 = 1_000;
/// Numbers from here on can be dates, such as 20261221, or times since the epoch.
pub(crate) const SMALLEST_DATE: i64 = 19_700_101;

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
        let parsed = match (text.to_ascii_lowercase().as_str(), text.chars().next()) {
            ("start" | "earliest", _) => Some(Position::Start),
            ("end" | "latest", _) => Some(Position::End),
            (_, Some('-')) => number(&text[1..]).map(Position::Last),
            (_, Some('@')) => number(&text[1..]).map(Position::Time),
            _ => number(text)
                .map(Position::Offset)
                .or_else(|| parse_duration(text).ok().map(Position::Ago))
                .or_else(|| parse_local_time(text).map(Position::Time)),
        };
        // As milliseconds, these would be in early 1970 or thousands of years ahead.
        if text.starts_with('@')
            && matches!(parsed, Some(Position::Time(SMALLEST_DATE..10_000_000_000 | 1_000_000_000_000_000..)))
        {
            return Err(
                "@ expects Unix time in milliseconds (13 digits); append 000 to a value in seconds".into()
            );
        }
        parsed.ok_or_else(|| format!("expected {POSITIONS}"))
    }
}

impl Position {
    /// Milliseconds since the epoch, if the position is a time.
    pub fn time(self) -> Option<i64> {
        match self {
            Position::Time(ms) => Some(ms),
            Position::Ago(age) => Some(Clock::wall().minus(age).unix_ms()),
            _ => None,
        }
    }

    /// Refuses an offset that is far beyond the end of all these partitions.
    pub async fn check(
        self,
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<(), CommandError> {
        let Position::Offset(offset @ MAX_OVERSHOOT..) = self else { return Ok(()) };
        let end = cluster.offsets(partitions, OffsetAt::End).await?.into_values().max().unwrap_or(offset);
        if offset - end <= MAX_OVERSHOOT {
            return Ok(());
        }
        let time = match offset.ilog10() + 1 {
            10 => format!("@{offset}000"),
            13 => format!("@{offset}"),
            _ => "2026-12-21 or 14:00".into(),
        };
        Err(CommandError::Usage(format!(
            "offset {offset} is far beyond the end offset {end}: if you meant a time, write it as {time}; \
             for the latest offset, use end"
        )))
    }

    /// The offset in each partition. Offsets outside of a partition become its start or end.
    pub async fn resolve(
        self,
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let at = match self {
            Position::Offset(offset) => return Position::clamp(cluster, partitions, |_, _| offset).await,
            Position::Last(count) => {
                return shift(cluster, partitions, &BTreeMap::new(), -count, false).await;
            }
            Position::Start => OffsetAt::Start,
            Position::End | Position::Time(_) | Position::Ago(_) => {
                self.time().map_or(OffsetAt::End, OffsetAt::Time)
            }
        };
        cluster.offsets(partitions, at).await
    }

    /// The wanted offsets, which may depend on the end of the partition. Offsets outside of a partition become its
    /// start or end.
    pub async fn clamp(
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
        wanted: impl Fn(&NamedPartition, i64) -> i64,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let [starts, mut offsets] = cluster.offsets_at(partitions, [OffsetAt::Start, OffsetAt::End]).await?;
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
            ("PT5M", Some(Position::Ago(Duration::from_secs(300)))),
            ("14.30", None),
            ("@1700000000000", Some(Position::Time(1_700_000_000_000))),
            ("earliest", Some(Position::Start)),
            ("LATEST", Some(Position::End)),
            ("@0", Some(Position::Time(0))),
            ("@1700000000", None),
            ("@1700000000000000", None),
            ("--1", None),
            ("tomorrow", None),
            ("", None),
        ] {
            assert_eq!(text.parse().ok(), expected, "{text}");
        }
    }
}
