//! The positions and the lag of many groups, with few requests.

use client::{ClusterClient, ClusterTopic, CoordinatedGroup, NamedPartition, OffsetAt};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// The groups of one coordinator that are described at the same time.
const PAGE: usize = 1000;

/// `None` for a partition whose leader is missing or does not answer. The partitions of deleted topics are absent.
pub(crate) type EndOffsets = BTreeMap<NamedPartition, Option<i64>>;

/// The members and the position of a group.
#[derive(Debug, Default)]
pub(crate) struct ListedPosition {
    pub members: usize,
    committed: BTreeMap<NamedPartition, i64>,
    /// The lag in each partition of a share group.
    shared: BTreeMap<NamedPartition, Option<i64>>,
}

/// Omits the groups that cannot be described, and tells whether the time was enough. Groups with members come first.
pub(crate) async fn positions(
    cluster: &ClusterClient,
    groups: &[CoordinatedGroup],
    patience: Duration,
) -> (BTreeMap<String, ListedPosition>, bool) {
    let (unused, active): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.state == "Empty");
    // A coordinator that hangs must not hold up the others.
    let mut by_coordinator = BTreeMap::<i32, Vec<_>>::new();
    active
        .into_iter()
        .chain(unused)
        .for_each(|group| by_coordinator.entry(group.coordinator).or_default().push(group));
    let describe = async |own: &Vec<&CoordinatedGroup>| {
        let (mut cluster, mut found) = (cluster.fork(), vec![]);
        let all = async {
            for page in own.chunks(PAGE) {
                found.extend(ListedPosition::of_each(&mut cluster, page).await);
            }
        };
        let is_complete = timeout(patience, all).await.is_ok();
        (found, is_complete)
    };
    let parts = join_all(by_coordinator.values().map(describe)).await;
    let is_complete = parts.iter().all(|(_, is_complete)| *is_complete);
    (parts.into_iter().flat_map(|(found, _)| found).collect(), is_complete)
}

pub(crate) async fn end_offsets(
    cluster: &mut ClusterClient,
    positions: impl Iterator<Item = &ListedPosition>,
    patience: Duration,
) -> Option<EndOffsets> {
    let wanted = BTreeSet::from_iter(positions.flat_map(|position| position.committed.keys()));
    let topics = if wanted.is_empty() { vec![] } else { cluster.all_topics().await.ok()? };
    let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
    for (place, leader) in topics.iter().flat_map(ClusterTopic::known_leaders) {
        by_leader.entry(leader).or_default().extend(wanted.contains(&place).then_some((place, leader)));
    }
    let ask = async |led: &Vec<_>| timeout(patience, cluster.fork().offsets(led, OffsetAt::End)).await;
    let answers = join_all(by_leader.values().filter(|led| !led.is_empty()).map(ask)).await;
    let places =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
    let mut ends = BTreeMap::from_iter(places.map(|place| (place, None)));
    ends.extend(answers.into_iter().flatten().flatten().flatten().map(|(place, end)| (place, Some(end))));
    Some(ends)
}

impl ListedPosition {
    /// Omits the groups that cannot be described.
    async fn of_each(
        cluster: &mut ClusterClient,
        groups: &[&CoordinatedGroup],
    ) -> Vec<(String, ListedPosition)> {
        let names = |is_share| {
            Vec::from_iter(groups.iter().filter(|it| it.is_share() == is_share).map(|it| it.group.clone()))
        };
        let mut positions = vec![];
        for (group, found) in cluster.describe_groups(&names(false)).await {
            let Ok(found) = found else { continue };
            positions.push((
                group,
                ListedPosition {
                    members: found.members.len(),
                    committed: found.committed,
                    shared: BTreeMap::new(),
                },
            ));
        }
        let mut offsets = cluster.shared_offsets_of(&names(true)).await;
        for (group, found) in cluster.describe_share_groups(&names(true)).await {
            let (Ok(found), Some(Ok(offsets))) = (found, offsets.remove(&group)) else { continue };
            let (members, shared) = (
                found.map_or(0, |it| it.members.len()),
                offsets.into_iter().map(|(place, it)| (place, it.lag)).collect(),
            );
            positions.push((group, ListedPosition { members, shared, ..ListedPosition::default() }));
        }
        positions
    }

    /// `None` if the group has no offsets, or the lag of one is unknown: a part of the sum would look like less lag.
    pub fn lag(&self, ends: &Option<EndOffsets>) -> Option<i64> {
        let lags = self.lags(ends.as_ref()?).map(|(_, lag)| lag);
        lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
    }

    /// The lag in each partition in which the group has an offset.
    pub fn lags(&self, ends: &EndOffsets) -> impl Iterator<Item = (&NamedPartition, Option<i64>)> {
        let committed = self
            .committed
            .iter()
            .filter_map(|(place, offset)| Some((place, ends.get(place)?.map(|end| (end - offset).max(0)))));
        committed.chain(self.shared.iter().map(|(place, lag)| (place, *lag)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_unknown_if_that_of_an_existing_partition_is() {
        let place = |topic: &str| (topic.to_owned(), 0);
        let ends = Some([(place("a"), Some(9)), (place("b"), Some(3)), (place("offline"), None)].into());
        let lag = |topics: &[&str]| {
            let committed = topics.iter().map(|topic| (place(topic), 4)).collect();
            ListedPosition { committed, ..ListedPosition::default() }.lag(&ends)
        };
        assert_eq!([lag(&["a", "b", "deleted"]), lag(&["a", "offline"]), lag(&[])], [Some(5), None, None]);
    }
}
