//! `drave queue list`

use super::activity::{GroupInQueue, QueueActivity};
use crate::operations::groups::given_up::dead_letter_topic;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use client::{ClusterClient, ConfigOwner};
use config::QUEUE_GROUPS;

/// A row for each group of each queue topic whose settings the user may describe.
pub(super) async fn list(cluster: &mut ClusterClient) -> Result<Table, CommandError> {
    let names = Vec::from_iter(cluster.all_topics().await?.into_iter().map(|topic| topic.name));
    let mut table = Table::new(&["topic", "group", "workers", "lag", "dead_letter_topic"]);
    let activity = QueueActivity::read(cluster).await;
    let described = cluster.optional().each_config(ConfigOwner::Topic, &names).await?;
    for (topic, configs) in described {
        let groups = configs.into_iter().flatten().find(|config| config.name == QUEUE_GROUPS);
        let groups = groups.and_then(|config| config.value).unwrap_or_default();
        for group in groups.split(',').map(str::trim).filter(|group| !group.is_empty()) {
            let state = GroupInQueue::read(cluster, &activity, &topic, group).await?;
            table.push([
                topic.as_str().into(),
                group.into(),
                state.as_ref().map(|state| state.members + state.sqs_workers).into(),
                state.and_then(|state| state.lag).into(),
                dead_letter_topic(&mut cluster.optional(), group).await.ok().into(),
            ]);
        }
    }
    Ok(table)
}
