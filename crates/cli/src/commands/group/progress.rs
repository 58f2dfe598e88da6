//! The lines above the table of `drave group show`: whether the group keeps up, and why not.

use crate::operations::groups::GroupLagRow;
use crate::terminal::duration::duration_text;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, ConsumerGroup, GroupConsumer, NamedPartition, OffsetAt};
use common::seam::Clock;
use common::types::{ErrorCode, LagTrend, counted};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// The time over which new records are counted.
const WINDOW: Duration = Duration::from_secs(60);
/// The two rates cover different periods, so only a clear difference contradicts a verdict.
const MIN_READ_SHARE: f64 = 0.8;

/// The progress of a group in all its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct GroupProgress {
    /// Records after the committed offsets.
    lag: i64,
    /// The time since the oldest of them was written.
    unread_ms: Option<u64>,
    /// Records in a second.
    written: f64,
    /// `None` if it is unknown: Kafka does not tell it, and Drave only after the second commit.
    read: Option<f64>,
    /// The growth of the lag in a minute.
    growth: Option<f64>,
    has_members: bool,
}

/// Describes the group in a line for each fact.
pub(crate) async fn add_summary(
    cluster: &mut ClusterClient,
    name: &str,
    group: &ConsumerGroup,
    rows: &[GroupLagRow],
    table: &mut Table,
) -> Result<(), ClientError> {
    let now = Clock::wall();
    let leaders: Vec<_> = rows.iter().filter_map(|row| Some((row.place.clone(), row.leader?))).collect();
    let begun = unless_damaged(cluster.offsets(&leaders, OffsetAt::Time(now.minus(WINDOW).unix_ms())).await)?;
    let times = unless_damaged(cluster.record_times(&leaders, &group.committed).await)?.unwrap_or_default();
    let oldest = rows.iter().filter(|row| row.lag() > Some(0)).filter_map(|row| times.get(&row.place)).min();
    let progress = GroupProgress {
        lag: rows.iter().filter_map(GroupLagRow::lag).sum(),
        unread_ms: oldest.map(|time| now.unix_ms().saturating_sub(*time).max(0) as u64),
        written: begun.as_ref().map_or(0, |begun| written(rows, begun)) as f64 / WINDOW.as_secs_f64(),
        read: read(group),
        growth: cluster.lag_growth(name).await,
        has_members: !group.members.is_empty(),
    };
    let state = state_text(&group.state, group.members.len());
    let rebalances = group.rebalances.iter();
    let rebalances = rebalances
        .map(|rebalance| format!("rebalance {} ago: {}", duration_text(rebalance.age_ms), rebalance.reason));
    let rates = begun
        .map_or("rates: unknown, because records cannot be read; see drave status".into(), |_| {
            progress.rate_text()
        });
    let activity: Vec<String> = [rates].into_iter().chain(rebalances).collect();
    table.add_fact("activity", activity.clone().into());
    let stuck = stuck_records(group);
    let stuck_lines = stuck.iter().filter_map(|record| Some(record["text"].as_str()?.to_owned()));
    let lines = [state, lag_line(&progress, rows)].into_iter().chain(stuck_lines).chain(activity);
    lines.for_each(|line| table.add_heading(line));
    table.add_fact("stuck", stuck.into());
    Ok(())
}

/// The records at which consumers are stuck, with their places for the console's links.
fn stuck_records(group: &ConsumerGroup) -> Vec<Value> {
    let record = |(place @ (topic, partition), ms): (&NamedPartition, &u64)| {
        let (offset, time) = (group.committed.get(place)?, duration_text(*ms));
        let text = format!("stuck: partition {partition} of {topic} has stood at offset {offset} for {time}");
        Some(json!({ "text": text, "topic": topic, "partition": partition, "offset": offset.to_string() }))
    };
    group.stuck_ms.iter().filter_map(record).collect()
}

/// A group that is stuck at damaged records must still be shown.
fn unless_damaged<T>(outcome: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match outcome {
        Err(error) if error.code() == Some(ErrorCode::KafkaStorageError) => Ok(None),
        outcome => outcome.map(Some),
    }
}

pub(crate) fn state_text(state: &str, members: usize) -> String {
    format!("{state}, {}", counted(members, "member"))
}

/// Names the members that appear in no row. Formats without a heading get these lines on standard error.
pub(crate) fn name_idle_members(
    screen: &mut Screen,
    table: &mut Table,
    members: &[GroupConsumer],
) -> io::Result<()> {
    let has_heading = screen.prints_tables() || matches!(screen, Screen::Page(_));
    for member in members.iter().filter(|member| member.partitions.is_empty()) {
        let client = member.client_id.escape_debug();
        let line = format!("member with no assigned partitions: {client} on {}", member.host);
        if has_heading {
            table.add_heading(line);
        } else {
            screen.tell(line)?;
        }
    }
    Ok(())
}

/// The lag of a partition is unknown if it is offline, or has records but no committed offset.
fn lag_line(progress: &GroupProgress, rows: &[GroupLagRow]) -> String {
    if rows.iter().all(|row| row.lag().is_none()) {
        return "lag: unknown".into();
    }
    match rows.iter().filter(|row| row.lag().is_none() && row.end != Some(0)).count() {
        0 => progress.lag_text(),
        unknown => format!("{}; partitions with unknown lag: {unknown}", progress.lag_text()),
    }
}

/// The records that were written since these offsets.
fn written(rows: &[GroupLagRow], begun: &BTreeMap<NamedPartition, i64>) -> i64 {
    rows.iter().filter_map(|row| Some((row.end? - begun.get(&row.place)?).max(0))).sum()
}

/// The rate at which the committed offsets advance.
fn read(group: &ConsumerGroup) -> Option<f64> {
    let moving = group.earlier.iter().filter(|(place, _)| !group.stuck_ms.contains_key(*place));
    let rates = moving.filter_map(|(place, earlier)| {
        let records = (group.committed.get(place)? - earlier.offset).max(0);
        Some(records as f64 * 1e3 / earlier.age_ms.max(1) as f64)
    });
    (!group.earlier.is_empty()).then(|| rates.fold(0.0, |sum, rate| sum + rate))
}

impl GroupProgress {
    fn lag_text(&self) -> String {
        let lag = format!("lag: {}", counted(self.lag, "record"));
        self.unread_ms.map_or(lag.clone(), |age| format!("{lag}, the oldest is {} old", duration_text(age)))
    }

    fn rate_text(&self) -> String {
        let written = format!("produced: {:.1} records/s", self.written);
        let Some(read) = self.read else { return written };
        let rates = format!("{written}, consumed: {read:.1} records/s");
        match LagTrend::of(
            self.has_members,
            Some(self.lag),
            self.unread_ms.map(|age| age as i64),
            self.growth,
        ) {
            LagTrend::KeepingUp if read < MIN_READ_SHARE * self.written => rates,
            LagTrend::KeepingUp => format!("{rates}; keeping up"),
            LagTrend::Growing if self.written < MIN_READ_SHARE * read => rates,
            LagTrend::Growing => format!("{rates}; the lag is growing"),
            LagTrend::Shrinking => {
                let minutes =
                    self.lag as f64 / (60.0 * (read - self.written)).max(-self.growth.unwrap_or_default());
                format!("{rates}; expected to catch up in {}", duration_text((minutes * 60e3) as u64))
            }
            LagTrend::Steady | LagTrend::Unknown => rates,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_unknown_without_a_committed_offset() {
        let row = |committed| GroupLagRow {
            place: ("t".into(), 0),
            leader: Some(1),
            committed,
            end: Some(5),
            owner: None,
        };
        let line = |rows: &[GroupLagRow]| lag_line(&GroupProgress::default(), rows);
        assert_eq!(line(&[row(None)]), "lag: unknown");
        assert_eq!(line(&[row(None), row(Some(5))]), "lag: 0 records; partitions with unknown lag: 1");
    }

    #[test]
    fn the_verdict_follows_the_lag_and_tolerates_the_delay_of_commits() {
        let behind = GroupProgress {
            lag: 1200,
            unread_ms: Some(180_000),
            written: 80.0,
            read: Some(79.0),
            growth: Some(60.0),
            has_members: true,
        };
        assert_eq!(behind.lag_text(), "lag: 1200 records, the oldest is 3m old");
        let slow = GroupProgress { unread_ms: Some(60_000), read: Some(3.4), ..behind };
        assert_eq!(slow.rate_text(), "produced: 80.0 records/s, consumed: 3.4 records/s");
        for (progress, verdict) in [
            (behind, "; the lag is growing"),
            (GroupProgress { unread_ms: Some(60_000), ..behind }, "; keeping up"),
            (GroupProgress { unread_ms: Some(60_000), has_members: false, ..behind }, "; the lag is growing"),
            (GroupProgress { lag: 0, unread_ms: None, ..behind }, "; keeping up"),
            (GroupProgress { growth: Some(-1200.0), ..behind }, "; expected to catch up in 60s"),
            (GroupProgress { growth: Some(0.1), ..behind }, ""),
            (GroupProgress { growth: None, ..behind }, ""),
        ] {
            assert_eq!(
                progress.rate_text(),
                format!("produced: 80.0 records/s, consumed: 79.0 records/s{verdict}")
            );
        }
    }
}
