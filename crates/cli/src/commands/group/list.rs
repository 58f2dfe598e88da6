//! `drave group list`

use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClusterClient, ClusterTopic, CoordinatedGroup, NamedPartition, OffsetAt};
use common::types::counted;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const COLUMNS: &[&str] = &["group", "state", "coordinator", "protocol", "members", "lag"];
/// The groups of one coordinator that are described at the same time.
const PAGE: usize = 1000;
/// For the groups and again for the end offsets, unless the user has asked for the lag.
const PATIENCE: Duration = Duration::from_secs(3);

/// The members and the position of a group.
#[derive(Debug, Default)]
struct GroupPosition {
    members: usize,
    committed: BTreeMap<NamedPartition, i64>,
    /// The lag in each partition of a share group.
    shared: Vec<Option<i64>>,
}

pub async fn list(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    wants_lag: bool,
) -> Result<(), CommandError> {
    let groups = cluster.groups().await?;
    let cells = |it: &CoordinatedGroup| {
        [it.group.clone().into(), it.state.clone().into(), it.coordinator.into(), it.protocol.clone().into()]
    };
    if wants_lag || screen.prints_tables() {
        let patience = if wants_lag { Duration::MAX } else { PATIENCE };
        let (positions, is_complete) = positions(&cluster.optional(), &groups, patience).await;
        let ends = end_offsets(&mut cluster.optional(), positions.values(), patience).await;
        let mut table = Table::new(COLUMNS);
        for group in &groups {
            let position = positions.get(&*group.group);
            let figures =
                [position.map(|it| it.members).into(), position.and_then(|it| it.lag(&ends)).into()];
            table.push(cells(group).into_iter().chain(figures));
        }
        screen.show(table)?;
        if !is_complete {
            let skipped = counted(groups.len() - positions.len(), "group was|groups were");
            screen.warn(format!("warning: {skipped} not measured in time; to wait for all, add --lag"))?;
        }
    } else {
        let mut table = Table::new(&COLUMNS[..4]);
        groups.iter().for_each(|group| table.push(cells(group)));
        screen.show(table)?;
    }
    // The topic may not exist yet, and listing groups needs no permission for it.
    let offsets_topic =
        cluster.optional().topics(&["__consumer_offsets".to_owned()]).await.unwrap_or_default();
    match offsets_topic.iter().find_map(|topic| topic.leaders().err()) {
        Some(error) => screen.incomplete(format!("groups may be missing: {error}; see drave status")),
        None => Ok(()),
    }
}

/// Omits the groups that cannot be described, and tells whether the time was enough. Groups with members come first.
async fn positions(
    cluster: &ClusterClient,
    groups: &[CoordinatedGroup],
    patience: Duration,
) -> (BTreeMap<String, GroupPosition>, bool) {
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
                found.extend(GroupPosition::of_each(&mut cluster, page).await);
            }
        };
        let is_complete = timeout(patience, all).await.is_ok();
        (found, is_complete)
    };
    let parts = join_all(by_coordinator.values().map(describe)).await;
    let is_complete = parts.iter().all(|(_, is_complete)| *is_complete);
    (parts.into_iter().flat_map(|(found, _)| found).collect(), is_complete)
}

/// `None` for a partition whose leader is missing or does not answer. The partitions of deleted topics are absent.
async fn end_offsets(
    cluster: &mut ClusterClient,
    positions: impl Iterator<Item = &GroupPosition>,
    patience: Duration,
) -> Option<BTreeMap<NamedPartition, Option<i64>>> {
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

impl GroupPosition {
    /// Omits the groups that cannot be described.
    async fn of_each(
        cluster: &mut ClusterClient,
        groups: &[&CoordinatedGroup],
    ) -> Vec<(String, GroupPosition)> {
        let names = |is_share| {
            Vec::from_iter(groups.iter().filter(|it| it.is_share() == is_share).map(|it| it.group.clone()))
        };
        let mut positions = vec![];
        for (group, found) in cluster.describe_groups(&names(false)).await {
            let Ok(found) = found else { continue };
            positions.push((
                group,
                GroupPosition { members: found.members.len(), committed: found.committed, shared: vec![] },
            ));
        }
        let mut offsets = cluster.shared_offsets_of(&names(true)).await;
        for (group, found) in cluster.describe_share_groups(&names(true)).await {
            let (Ok(found), Some(Ok(offsets))) = (found, offsets.remove(&group)) else { continue };
            let (members, shared) =
                (found.map_or(0, |it| it.members.len()), offsets.values().map(|it| it.lag).collect());
            positions.push((group, GroupPosition { members, shared, ..GroupPosition::default() }));
        }
        positions
    }

    /// `None` if the group has no offsets, or the lag of one is unknown: a part of the sum would look like less lag.
    fn lag(&self, ends: &Option<BTreeMap<NamedPartition, Option<i64>>>) -> Option<i64> {
        let ends = ends.as_ref()?;
        let behind = |(place, offset): (_, &i64)| Some(ends.get(place)?.map(|end| (end - offset).max(0)));
        let lags = self.committed.iter().filter_map(behind).chain(self.shared.iter().copied());
        lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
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
            GroupPosition { committed, ..GroupPosition::default() }.lag(&ends)
        };
        assert_eq!([lag(&["a", "b", "deleted"]), lag(&["a", "offline"]), lag(&[])], [Some(5), None, None]);
    }
}
