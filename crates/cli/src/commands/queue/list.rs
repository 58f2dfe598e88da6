//! `drave queue list`

use crate::operations::groups::given_up::dead_letter_topic;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use client::{ClusterClient, ConfigOwner};
use common::types::ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
use config::QUEUE_GROUPS;

/// A row for each group of each queue topic whose settings the user may describe.
pub(super) async fn list(cluster: &mut ClusterClient) -> Result<Table, CommandError> {
    let names = Vec::from_iter(cluster.all_topics().await?.into_iter().map(|topic| topic.name));
    let mut table = Table::new(&["topic", "group", "workers", "lag", "dead_letter_topic"]);
    for (topic, configs) in cluster.each_config(ConfigOwner::Topic, &names).await? {
        let groups = configs.into_iter().flatten().find(|config| config.name == QUEUE_GROUPS);
        let groups = groups.and_then(|config| config.value).unwrap_or_default();
        for group in groups.split(',').map(str::trim).filter(|group| !group.is_empty()) {
            // A listed group can be a consumer group, or one that the user may not describe.
            let shared = match cluster.share_group(group).await {
                Err(error)
                    if matches!(error.code(), Some(GroupAuthorizationFailed | TopicAuthorizationFailed)) =>
                {
                    None
                }
                found => found?,
            };
            let offsets =
                if shared.is_some() { cluster.shared_offsets(group).await? } else { Default::default() };
            let lags =
                offsets.iter().filter(|(place, _)| place.0 == topic).filter_map(|(_, offsets)| offsets.lag);
            table.push([
                topic.as_str().into(),
                group.into(),
                shared.map(|shared| shared.members.len()).into(),
                lags.reduce(i64::saturating_add).into(),
                dead_letter_topic(cluster, group).await.ok().into(),
            ]);
        }
    }
    Ok(table)
}
