//! The lag of consumer groups, and the targets of offset resets.

mod by_setting;
pub mod given_up;
mod overshoot;
pub mod positions;

pub(crate) use by_setting::{ordered_among, ordered_readers};
pub(crate) use overshoot::beyond_end;

use super::position::Position;
use crate::terminal::error::CommandError;
use client::{
    ClientError, ClusterClient, ClusterTopic, ConsumerGroup, GroupConsumer, NamedPartition, OffsetAt,
};
use common::types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// How far a group has read a partition.
#[derive(Clone, Debug)]
pub(crate) struct GroupLagRow {
    pub place: NamedPartition,
    pub leader: Option<i32>,
    pub committed: Option<i64>,
    /// `None` if the topic was deleted or the partition is offline.
    pub end: Option<i64>,
    /// The member to which the partition is assigned.
    pub owner: Option<GroupConsumer>,
}

impl GroupLagRow {
    pub fn lag(&self) -> Option<i64> {
        self.committed.zip(self.end).map(|(committed, end)| (end - committed).max(0))
    }
}

/// A row for each partition that the group has read, or that is assigned to a member.
pub async fn lag(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<(ConsumerGroup, Vec<GroupLagRow>), ClientError> {
    let group = cluster.group(group).await?;
    let rows = lag_of_each(cluster, &[&group]).await?.remove(0);
    Ok((group, rows))
}

/// The rows of [`lag`] for each group.
pub async fn lag_of_each(
    cluster: &mut ClusterClient,
    groups: &[&ConsumerGroup],
) -> Result<Vec<Vec<GroupLagRow>>, ClientError> {
    let owners = Vec::from_iter(groups.iter().map(|group| owners_in(group)));
    let leaders =
        leaders_of(cluster, &BTreeSet::from_iter(owners.iter().flat_map(BTreeMap::keys).copied())).await?;
    let ends = cluster.offsets(&leaders, OffsetAt::End).await?;
    let leaders: BTreeMap<NamedPartition, i32> = leaders.into_iter().collect();
    let mut all = vec![];
    for (group, owners) in groups.iter().zip(owners) {
        all.push(Vec::from_iter(owners.into_iter().map(|(place, owner)| GroupLagRow {
            place: place.clone(),
            leader: leaders.get(place).copied(),
            committed: group.committed.get(place).copied(),
            end: ends.get(place).copied(),
            owner: owner.cloned(),
        })));
    }
    Ok(all)
}

fn owners_in(group: &ConsumerGroup) -> BTreeMap<&NamedPartition, Option<&GroupConsumer>> {
    let mut owners = BTreeMap::from_iter(group.committed.keys().map(|place| (place, None)));
    for member in &group.members {
        owners.extend(member.partitions.iter().map(|place| (place, Some(member))));
    }
    owners
}

/// The leaders of these partitions. Deleted and forbidden topics and offline partitions have none.
pub async fn leaders_of(
    cluster: &mut ClusterClient,
    partitions: &BTreeSet<&NamedPartition>,
) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
    let names = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic.clone()));
    let topics = cluster.visible_topics(Vec::from_iter(names)).await?;
    let leaders = topics.iter().flat_map(ClusterTopic::known_leaders);
    Ok(leaders.filter(|(place, _)| partitions.contains(place)).collect())
}

/// The new offsets of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SeekTarget {
    To(Position),
    /// This number of records after the committed offset, or before it if it is negative.
    By(i64),
    /// The committed offsets, and the end of partitions without one.
    Committed,
}

impl SeekTarget {
    pub async fn resolve(
        self,
        cluster: &mut ClusterClient,
        committed: &BTreeMap<NamedPartition, i64>,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<BTreeMap<NamedPartition, i64>, CommandError> {
        let records = match self {
            SeekTarget::To(position) => return Ok(position.resolve(cluster, partitions).await?),
            SeekTarget::By(records) => records,
            SeekTarget::Committed => 0,
        };
        let without = partitions.iter().find(|(place, _)| !committed.contains_key(place));
        if let Some(((topic, partition), _)) = without.filter(|_| self != SeekTarget::Committed) {
            let why = format!("the group has no committed offset for partition {topic}-{partition}");
            return Err(CommandError::Refused(why));
        }
        let wanted = |place: &NamedPartition, end| {
            committed.get(place).map_or(end, |offset| offset.saturating_add(records))
        };
        Ok(Position::clamp(cluster, partitions, wanted).await?)
    }
}

/// A group without members, which may not exist yet. Members would not notice a change of their offsets.
pub(crate) async fn inactive_group(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<ConsumerGroup, CommandError> {
    let group = match cluster.group(name).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => ConsumerGroup::default(),
        known => known?,
    };
    refuse_members(name, &group.members)?;
    Ok(group)
}

/// Fails if there are members.
pub(crate) fn refuse_members(group: &str, members: &[GroupConsumer]) -> Result<(), CommandError> {
    if members.is_empty() {
        return Ok(());
    }
    let names: BTreeSet<&str> = members.iter().map(|member| member.client_id.as_str()).collect();
    let names = names.into_iter().collect::<Vec<_>>().join(", ");
    Err(CommandError::Refused(format!("group {group} has active members: stop {names} first")))
}
