//! Share groups with a certain setting, for warnings. A user who may not read their settings gets none.

use client::{ClusterClient, ConfigOwner};
use config::{ORDER_BY_KEY, SHARE_ORDER};

/// The ordered groups among `groups`.
pub(crate) async fn ordered_among(cluster: &mut ClusterClient, groups: &[String]) -> Vec<String> {
    cluster.groups_by_setting(groups, SHARE_ORDER).await.remove(ORDER_BY_KEY).unwrap_or_default()
}

/// The ordered groups that have offsets in a topic.
pub(crate) async fn ordered_readers(cluster: &mut ClusterClient, topic: &str) -> Vec<String> {
    let configured = cluster.optional().configured(ConfigOwner::Group).await.unwrap_or_default();
    let ordered = ordered_among(cluster, &configured).await;
    let mut offsets = cluster.optional().shared_offsets_of(&ordered).await;
    offsets.retain(|_, offsets| offsets.iter().flatten().any(|((name, _), _)| name == topic));
    offsets.into_keys().collect()
}
