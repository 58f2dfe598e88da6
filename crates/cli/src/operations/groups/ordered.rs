//! Share groups with `drave.share.order=key`, for warnings. A user who may not read their settings gets none.

use client::{ClusterClient, ConfigOwner, DescribedConfig};
use config::{ORDER_BY_KEY, SHARE_ORDER};

/// The ordered groups among `groups`.
pub async fn ordered_among(cluster: &mut ClusterClient, groups: &[String]) -> Vec<String> {
    let is_order = |config: &DescribedConfig| {
        config.name == SHARE_ORDER && config.value.as_deref() == Some(ORDER_BY_KEY)
    };
    let described = cluster.each_config(ConfigOwner::Group, groups).await.unwrap_or_default();
    let ordered = described.into_iter().filter(|(_, configs)| configs.iter().flatten().any(is_order));
    ordered.map(|(group, _)| group).collect()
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
