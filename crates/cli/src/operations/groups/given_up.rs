//! The records that a share group has dead-lettered, and that a redrive would return.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, ConfigOwner, GivenUpList, NamedPartition};
use common::types::{ErrorCode, Uuid};
pub use config::DEAD_LETTER_TOPIC;
use std::collections::BTreeMap;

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

/// The dead-lettered records of a group that a redrive would return. 0 if the user may not list them.
pub async fn awaiting_redrive(cluster: &mut ClusterClient, group: &str) -> i64 {
    let listed = list_given_up(&mut cluster.optional(), group, false).await.unwrap_or_default();
    listed.values().map(|(_, list)| list.record_count()).sum()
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
    for (place, offsets) in offsets {
        let (Some(_), Some(topic)) = (offsets.start, topic_id(cluster, &place).await?) else { continue };
        let mut listed = cluster.optional_if(!needs_all).list_given_up(group, topic, &place).await;
        if !needs_all
            && listed.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::GroupAuthorizationFailed))
        {
            // This denial fails the command, so it belongs in the audit log.
            listed = cluster.list_given_up(group, topic, &place).await;
        }
        match listed {
            // The user could not return these records.
            Err(error) if !needs_all && error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            listed => found.extend(listed?.map(|list| (place, (topic, list)))),
        }
    }
    Ok(found)
}

/// The id of a partition's topic. `None` if the partition does not exist.
pub async fn topic_id(
    cluster: &mut ClusterClient,
    (topic, partition): &NamedPartition,
) -> Result<Option<Uuid>, ClientError> {
    let topics = match cluster.topics(std::slice::from_ref(topic)).await {
        Err(error)
            if matches!(
                error.code(),
                Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException)
            ) =>
        {
            return Ok(None);
        }
        topics => topics?,
    };
    Ok(topics
        .first()
        .filter(|topic| (0..topic.partitions.len() as i32).contains(partition))
        .map(|topic| topic.id))
}
