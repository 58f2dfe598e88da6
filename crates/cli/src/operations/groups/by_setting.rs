//! Share groups with a certain setting, for warnings. A user who may not read their settings gets none.

use client::{ClusterClient, ConfigOwner, DescribedConfig};
use config::{ORDER_BY_KEY, SHARE_ORDER};

/// The ordered groups among `groups`.
pub async fn ordered_among(cluster: &mut ClusterClient, groups: &[String]) -> Vec<String> {
    with_setting(cluster, groups, SHARE_ORDER, ORDER_BY_KEY).await
}

/// The groups that have this dead-letter topic.
pub async fn dead_letter_writers(cluster: &mut ClusterClient, topic: &str) -> Vec<String> {
    let configured = cluster.configured(ConfigOwner::Group).await.unwrap_or_default();
    with_setting(cluster, &configured, "errors.deadletterqueue.topic.name", topic).await
}

async fn with_setting(cluster: &mut ClusterClient, groups: &[String], key: &str, value: &str) -> Vec<String> {
    let is_wanted = |config: &DescribedConfig| config.name == key && config.value.as_deref() == Some(value);
    let described = cluster.each_config(ConfigOwner::Group, groups).await.unwrap_or_default();
    let found = described.into_iter().filter(|(_, configs)| configs.iter().flatten().any(is_wanted));
    found.map(|(group, _)| group).collect()
}

/// The ordered groups that have offsets in a topic.
pub async fn ordered_readers(cluster: &mut ClusterClient, topic: &str) -> Vec<String> {
    let configured = cluster.configured(ConfigOwner::Group).await.unwrap_or_default();
    let mut readers = vec![];
    for group in ordered_among(cluster, &configured).await {
        let offsets = cluster.shared_offsets(&group).await.unwrap_or_default();
        if offsets.keys().any(|(name, _)| name == topic) {
            readers.push(group);
        }
    }
    readers
}
