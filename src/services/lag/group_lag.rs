//! The lag of the groups that this broker coordinates, for metrics.
//!
//! Every few seconds the coordinator [chooses groups](coordinator::group::census), and asks the leaders for the ends of
//! the partitions for which these have committed offsets, and for the time of the first unread records. The groups that
//! are reported only by topic take turns.

use super::partition_ends::{EndsRequest, PartitionEnds, find_ends};
use super::stuck_groups::{LagPass, Standstills};
use crate::services::Services;
use common::types::{ErrorCode, Offset, Wall};
use coordinator::group::census::ChosenGroup;
use coordinator::group::command::{GroupSummary, SummarizedOffset};
use metadata::MetadataImage;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);
/// A pass measures the groups that are reported only by topic until it has read so many of their offsets.
const OFFSETS_PER_TURN: usize = 10_000;

/// A group and its lag at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLag {
    pub group: String,
    /// As in DescribeGroups.
    pub state: &'static str,
    pub members: usize,
    /// Empty if the group is reported only by topic.
    pub partitions: Vec<PartitionLag>,
    pub(crate) topics: Vec<LagInTopic>,
    pub(crate) has_history: bool,
    /// The number of the pass that has measured `topics`, and the group's last use at that time.
    measured: Option<(u64, Wall)>,
    /// The topics with old unread records to which the members subscribe.
    pub(crate) overdue: Vec<String>,
    pub(super) max_poll_interval: Duration,
    pub(super) left_at: Option<Wall>,
    pub(super) standstills: Standstills,
}

/// The lag of a group in one partition with a committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    pub committed: Offset,
    /// The number of unread records. `None` if the leader did not respond.
    pub records: Option<u64>,
    /// The time of the first unread record in milliseconds since the epoch. `None` if there is none, or if it is
    /// unknown.
    pub unread_since: Option<i64>,
}

/// The sums over the partitions of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LagInTopic {
    pub topic: String,
    pub committed: Offset,
    /// The partitions whose leader has responded. The other fields cover only these.
    pub known: u32,
    is_complete: bool,
    pub consumed: Offset,
    pub records: i64,
    pub unread_since: Option<i64>,
}

/// The groups of this broker that have metrics, by name.
pub type GroupLags = Arc<Vec<GroupLag>>;

/// The groups that a pass measures, each with its last lag.
type DueGroups<'a> = BTreeMap<&'a str, (&'a ChosenGroup, Option<&'a GroupLag>)>;

impl GroupLag {
    /// The partitions of each topic must be adjacent.
    pub(crate) fn new(group: String, state: &'static str, partitions: Vec<PartitionLag>) -> GroupLag {
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(LagInTopic::of).collect();
        GroupLag { group, state, partitions, topics, has_history: true, ..GroupLag::default() }
    }

    pub(crate) fn find<'a>(lags: &'a [GroupLag], group: &str) -> Option<&'a GroupLag> {
        lags.binary_search_by(|lag| lag.group.as_str().cmp(group)).ok().map(|at| &lags[at])
    }
}

impl LagInTopic {
    fn of(partitions: &[PartitionLag]) -> LagInTopic {
        let mut sum = LagInTopic { topic: partitions[0].topic.clone(), ..LagInTopic::default() };
        for PartitionLag { committed, records, .. } in partitions {
            sum.committed = sum.committed.saturating_add(*committed);
            let Some(records) = records else { continue };
            sum.known += 1;
            sum.consumed = sum.consumed.saturating_add(*committed);
            sum.records = sum.records.saturating_add_unsigned(*records);
        }
        let unread_since = partitions.iter().filter_map(|partition| partition.unread_since).min();
        LagInTopic { is_complete: sum.known as usize == partitions.len(), unread_since, ..sum }
    }
}

/// Keeps [`Services::group_lags`] and [`Services::group_counts`] up to date.
pub async fn run(services: Arc<Services>) {
    let (mut ends, mut last) = (PartitionEnds::default(), services.broker.clock.mono());
    for pass in 0..u64::MAX {
        // While a shard is loading, the last known lag stands.
        let now = services.broker.clock.mono();
        let _ = update(&services, pass, now.since(std::mem::replace(&mut last, now)), &mut ends).await;
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
    }
}

async fn update(
    services: &Arc<Services>,
    pass: u64,
    elapsed: Duration,
    ends: &mut PartitionEnds,
) -> Result<(), ErrorCode> {
    let (counts, chosen) = services.groups.census(services.broker.config.monitoring.max_partitions).await?;
    let previous = services.group_lags.borrow().clone();
    let due = due_groups(&chosen, &previous);
    let mut groups = services.groups.summaries_where(|group| due.contains_key(group)).await?;
    remove_deleted(&mut groups, &services.broker.metadata.image());
    *ends = find_ends(services, ends_request(&groups, &due), ends).await;
    let mut offsets = BTreeMap::from_iter(groups.into_iter().map(|it| (it.group, it.offsets)));
    let lag = |group: &ChosenGroup| {
        let last = GroupLag::find(&previous, &group.group);
        let lag = match offsets.remove(&group.group) {
            Some(offsets) => measure(group, last, offsets, ends, pass),
            None => carry_over(group, last),
        };
        let ChosenGroup { members, has_history, max_poll_interval, left_at, .. } = *group;
        GroupLag { members, has_history, max_poll_interval, left_at, ..lag }
    };
    let mut lags = Vec::from_iter(chosen.iter().map(lag));
    lags.sort_by(|a, b| a.group.cmp(&b.group));
    super::slow_groups::find_overdue(services, &mut lags).await;
    let (now, none) = (services.broker.clock.now().wall, GroupLag::default());
    for lag in &mut lags {
        let last = GroupLag::find(&previous, &lag.group).unwrap_or(&none);
        lag.standstills = LagPass { lag, now, elapsed }.standstills(last);
    }
    services.group_lags.send_replace(lags.into());
    services.group_counts.send_replace(counts);
    Ok(())
}

/// All groups that are reported by partition, and those of the others that have waited longest.
fn due_groups<'a>(chosen: &'a [ChosenGroup], previous: &'a [GroupLag]) -> DueGroups<'a> {
    let all = chosen.iter().map(|group| (group, GroupLag::find(previous, &group.group)));
    let (detailed, mut waiting): (Vec<_>, Vec<_>) = all.partition(|(group, _)| group.has_partitions);
    waiting.sort_by_key(|(_, last)| last.and_then(|last| last.measured).map(|(pass, _)| pass));
    let mut offsets = 0;
    let turn = waiting.into_iter().take_while(|(group, _)| {
        offsets += group.offsets;
        offsets - group.offsets < OFFSETS_PER_TURN
    });
    detailed.into_iter().chain(turn).map(|due| (due.0.group.as_str(), due)).collect()
}

/// Removes the offsets of deleted topics. Groups keep them as long as the topic can be restored.
fn remove_deleted(groups: &mut [GroupSummary], image: &MetadataImage) {
    let exists = |offset: &SummarizedOffset| image.topics.by_name(&offset.topic).is_some();
    groups.iter_mut().for_each(|group| group.offsets.retain(exists));
}

/// The time of a topic's oldest unread record stands until the group commits again. Finding it again would take a read
/// of each partition.
fn known_time(group: &ChosenGroup, last: Option<&GroupLag>, topic: &str) -> Option<i64> {
    let is_unchanged = |last: &&GroupLag| last.measured.is_some_and(|(_, at)| at == group.used_at());
    let topics = &last.filter(|_| !group.has_partitions).filter(is_unchanged)?.topics;
    let found = &topics[topics.binary_search_by(|it| it.topic.as_str().cmp(topic)).ok()?];
    found.unread_since.filter(|_| found.is_complete)
}

/// Asks for the times of the first unread records.
fn ends_request(groups: &[GroupSummary], due: &DueGroups<'_>) -> EndsRequest {
    let mut request = EndsRequest::new();
    for summary in groups {
        let Some(&(group, last)) = due.get(summary.group.as_str()) else { continue };
        for SummarizedOffset { topic, partition, offset } in &summary.offsets {
            let wanted = request.entry((topic.clone(), *partition)).or_default();
            wanted.extend(known_time(group, last, topic).is_none().then_some(*offset));
        }
    }
    request
}

fn measure(
    group: &ChosenGroup,
    last: Option<&GroupLag>,
    offsets: Vec<SummarizedOffset>,
    ends: &PartitionEnds,
    pass: u64,
) -> GroupLag {
    let partitions = offsets.into_iter().map(|committed| partition_lag(committed, ends)).collect();
    let mut lag = GroupLag::new(group.group.clone(), group.state, partitions);
    for topic in lag.topics.iter_mut().filter(|topic| topic.records > 0) {
        topic.unread_since = known_time(group, last, &topic.topic).or(topic.unread_since);
    }
    if !group.has_partitions {
        lag.partitions = vec![];
    }
    GroupLag { measured: Some((pass, group.used_at())), ..lag }
}

/// The lag of a group that waits for its turn.
fn carry_over(group: &ChosenGroup, last: Option<&GroupLag>) -> GroupLag {
    let (topics, measured) = last.map(|last| (last.topics.clone(), last.measured)).unwrap_or_default();
    GroupLag { topics, measured, ..GroupLag::new(group.group.clone(), group.state, vec![]) }
}

fn partition_lag(committed: SummarizedOffset, ends: &PartitionEnds) -> PartitionLag {
    let SummarizedOffset { topic, partition, offset } = committed;
    let key = (topic, partition);
    let found = ends.get(&key);
    PartitionLag {
        committed: offset,
        records: found.map(|found| (found.end - offset).max(0) as u64),
        unread_since: found.and_then(|found| found.times.get(&offset).copied()),
        topic: key.0,
        partition,
    }
}

#[cfg(test)]
mod tests {
    use super::super::partition_ends::PartitionEnd;
    use super::*;

    const PARTITIONS: usize = 1_000;

    fn by_topic(number: usize) -> ChosenGroup {
        let mut group = ChosenGroup::default();
        (group.group, group.offsets) = (format!("{number:04}"), PARTITIONS);
        group
    }

    #[test]
    fn a_pass_reads_as_many_offsets_among_ten_times_the_groups_and_each_gets_its_turn() {
        for count in [20, 200] {
            let chosen = Vec::from_iter((0..count).map(by_topic));
            let mut lags = Vec::from_iter(chosen.iter().map(|group| carry_over(group, None)));
            let passes = (count * PARTITIONS / OFFSETS_PER_TURN) as u64;
            for pass in 0..2 * passes {
                let due =
                    Vec::from_iter(due_groups(&chosen, &lags).keys().map(|it| it.parse::<usize>().unwrap()));
                assert_eq!(due.len() * PARTITIONS, OFFSETS_PER_TURN);
                due.into_iter().for_each(|at| lags[at].measured = Some((pass, Wall::default())));
            }
            assert!(lags.iter().all(|lag| lag.measured.is_some_and(|(pass, _)| pass >= passes)));
        }
    }

    #[test]
    fn the_oldest_unread_record_of_an_unused_group_is_read_once() {
        let chosen = [by_topic(0)];
        let offsets = || vec![SummarizedOffset { topic: "t".into(), partition: 0, offset: 3 }];
        let summary = [GroupSummary { group: "0000".into(), state: "Empty", members: 0, offsets: offsets() }];
        let mut lags = vec![];
        for (end, wanted_times) in [(5, 1), (9, 0)] {
            let wanted = ends_request(&summary, &due_groups(&chosen, &lags)).pop_first().unwrap();
            assert_eq!(wanted.1.len(), wanted_times);
            let times = wanted.1.into_iter().map(|offset| (offset, 77)).collect();
            let ends = [(wanted.0, PartitionEnd { end, times })].into();
            lags = vec![measure(&chosen[0], lags.first(), offsets(), &ends, 0)];
            assert_eq!((lags[0].topics[0].records, lags[0].topics[0].unread_since), (end - 3, Some(77)));
            assert!(lags[0].partitions.is_empty());
        }
    }
}
