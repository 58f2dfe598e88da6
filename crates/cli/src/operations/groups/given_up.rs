//! The records that a share group has dead-lettered, and that a redrive would return.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, ConfigOwner, GivenUpList, IdentifiedPartitions, NamedPartition};
use common::types::{ErrorCode, Uuid};
pub use config::DEAD_LETTER_TOPIC;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

/// With the ids of their topics.
pub(crate) type GivenUpByPartition = BTreeMap<NamedPartition, (Uuid, GivenUpList)>;

pub async fn dead_letter_topic(cluster: &mut ClusterClient, group: &str) -> Result<String, CommandError> {
    let configs = match cluster.configs(ConfigOwner::Group, &[group.to_owned()]).await {
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            let advice = "finding the dead-letter topic requires the permission DescribeConfigs on the group";
            return Err(CommandError::from(error).with_advice(advice.into()));
        }
        described => described?,
    };
    let topic =
        configs.into_iter().flat_map(|(_, configs)| configs).find(|config| config.name == DEAD_LETTER_TOPIC);
    let topic = topic.and_then(|topic| topic.value).filter(|topic| !topic.is_empty());
    topic.ok_or_else(|| {
        CommandError::NotFound(format!(
            "group {group} has no dead-letter topic: {DEAD_LETTER_TOPIC} is not set"
        ))
    })
}

/// The dead-lettered records of each group that a redrive would return. Omits the groups that cannot be described.
pub async fn awaiting_redrive(cluster: &mut ClusterClient, groups: &[String]) -> BTreeMap<String, i64> {
    let counts = cluster.optional().given_up_counts(groups).await.into_iter();
    let counts = Vec::from_iter(counts.filter_map(|(group, count)| Some((group, count.ok()?))));
    // The coordinator also counts the records that are deleted together with their dead letters.
    let correct = async |lane: &mut ClusterClient, (group, mut count): (String, i64)| {
        if count > 0
            && let Ok(listed) = list_given_up(&mut lane.optional(), &group, false).await
        {
            count = listed.values().map(|(_, list)| list.record_count()).sum();
        }
        Ok::<_, Infallible>((group, count))
    };
    let Ok(counts) = cluster.in_lanes(counts, correct).await;
    BTreeMap::from_iter(counts)
}

/// The times since which a group has its states, for the partitions in which it has finished a record. `None` if they
/// are unknown.
pub(crate) struct StateTimes(Option<BTreeMap<NamedPartition, i64>>);

impl StateTimes {
    pub async fn of(cluster: &mut ClusterClient, group: &str) -> StateTimes {
        let states = cluster.complete_shared_offsets(group).await.ok();
        StateTimes(states.map(|states| {
            states.into_iter().filter_map(|(place, state)| Some((place, state.outcomes?.since))).collect()
        }))
    }

    /// Whether the group's state is newer than a dead letter of this time, and so says nothing about it.
    pub fn has_forgotten(&self, place: &NamedPartition, time: i64) -> bool {
        self.0.as_ref().is_some_and(|times| times.get(place).is_none_or(|since| time < *since))
    }
}

/// With `needs_all`, a partition that cannot be listed is an error.
pub async fn list_given_up(
    cluster: &mut ClusterClient,
    group: &str,
    needs_all: bool,
) -> Result<GivenUpByPartition, CommandError> {
    let mut found = GivenUpByPartition::new();
    let offsets = if needs_all {
        cluster.complete_shared_offsets(group).await?
    } else {
        cluster.shared_offsets(group).await?
    };
    let started = offsets.into_iter().filter(|(_, offsets)| offsets.start.is_some()).map(|(place, _)| place);
    let partitions = topic_ids(cluster, started.collect()).await?;
    let mut lists = cluster.optional_if(!needs_all).list_given_up(group, &partitions).await;
    if !needs_all && lists.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::GroupAuthorizationFailed)) {
        // This denial fails the command, so it belongs in the audit log.
        lists = cluster.list_given_up(group, &partitions).await;
    }
    for (place, list) in lists? {
        match list {
            // The user could not return these records.
            Err(error) if !needs_all && error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            list => _ = found.insert(place.clone(), (partitions[&place], list?)),
        }
    }
    Ok(found)
}

/// The id of a partition's topic. `None` if the partition does not exist.
pub async fn topic_id(
    cluster: &mut ClusterClient,
    place: &NamedPartition,
) -> Result<Option<Uuid>, ClientError> {
    Ok(topic_ids(cluster, vec![place.clone()]).await?.remove(place))
}

/// Omits the partitions that do not exist.
pub async fn topic_ids(
    cluster: &mut ClusterClient,
    places: Vec<NamedPartition>,
) -> Result<IdentifiedPartitions, ClientError> {
    let names = BTreeSet::from_iter(places.iter().map(|(topic, _)| topic.clone()));
    let mut topics = BTreeMap::new();
    for topic in cluster.each_topic(&Vec::from_iter(names)).await? {
        match topic.as_ref().map_err(ClientError::code) {
            Err(Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException)) => {}
            _ => topics.extend([topic.map(|it| (it.name, (it.id, 0..it.partitions.len() as i32)))?]),
        }
    }
    let with_id = |place: NamedPartition| {
        let (id, _) = topics.get(&place.0).filter(|(_, indexes)| indexes.contains(&place.1))?;
        Some((place, *id))
    };
    Ok(places.into_iter().filter_map(with_id).collect())
}
