//! Share groups with a certain setting, for warnings. A user who may not read their settings gets none.

use client::{ClusterClient, ConfigOwner};
use config::{ORDER_BY_KEY, SHARE_ORDER};

/// The ordered groups among `groups`.
pub(crate) async fn ordered_among(cluster: &mut ClusterClient, groups: &[String]) -> Vec<String> {
    cluster.groups_with_setting(groups, SHARE_ORDER, ORDER_BY_KEY).await
}

/// The ordered groups that have offsets in a topic.
pub(crate) async fn ordered_readers(cluster: &mut ClusterClient, topic: &str) -> Vec<String> {
    let configured = cluster.optional().configured(ConfigOwner::Group).await.unwrap_or_default();
    let mut readers = vec![];
    for group in ordered_among(cluster, &configured).await {
        let offsets = cluster.optional().shared_offsets(&group).await.unwrap_or_default();
        if offsets.keys().any(|(name, _)| name == topic) {
            readers.push(group);
        }
    }
    readers
}
