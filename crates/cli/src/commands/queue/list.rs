//! `drave queue list`

use super::activity::{GroupInQueue, QueueActivity};
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use client::{ClusterClient, ConfigOwner};
use config::{DEAD_LETTER_TOPIC, QUEUE_GROUPS};
use std::collections::{BTreeMap, BTreeSet};

/// A row for each group of each queue topic whose settings the user may describe.
pub(super) async fn list(cluster: &mut ClusterClient) -> Result<Table, CommandError> {
    let names = Vec::from_iter(cluster.all_topics().await?.into_iter().map(|topic| topic.name));
    let mut table = Table::new(&["topic", "group", "workers", "lag", "dead_letter_topic"]);
    let activity = QueueActivity::read(cluster).await;
    let mut listed = vec![];
    for (topic, configs) in cluster.optional().each_config(ConfigOwner::Topic, &names).await? {
        let groups = configs.into_iter().flatten().find(|config| config.name == QUEUE_GROUPS);
        let groups = groups.and_then(|config| config.value).unwrap_or_default();
        let groups = groups.split(',').map(str::trim).filter(|group| !group.is_empty());
        listed.extend(groups.map(|group| (topic.clone(), group.to_owned())));
    }
    let states = GroupInQueue::read(cluster, &activity, &listed).await?;
    let groups = Vec::from_iter(BTreeSet::from_iter(listed.iter().map(|(_, group)| group.clone())));
    let mut dead_letter_topics = BTreeMap::new();
    for (topic, writers) in cluster.groups_by_setting(&groups, DEAD_LETTER_TOPIC).await {
        dead_letter_topics.extend(writers.into_iter().map(|group| (group, topic.clone())));
    }
    for pair @ (topic, group) in &listed {
        let state = states.get(pair);
        table.push([
            topic.as_str().into(),
            group.as_str().into(),
            state.map(|state| state.members + state.sqs_workers).into(),
            state.and_then(|state| state.lag).into(),
            dead_letter_topics.get(group).filter(|topic| !topic.is_empty()).cloned().into(),
        ]);
    }
    Ok(table)
}
