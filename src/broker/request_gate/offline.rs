//! Reports partitions that stay offline because their log directory is missing.

use crate::api::BrokerContext;
use common::types::{BrokerId, Uuid, counted};
use metadata::MetadataImage;
use std::collections::BTreeMap;
use storage::kafka_uuid;

/// Partitions that the warning names. The others are counted.
const MAX_NAMED: usize = 10;

/// Must be called when the partitions match the metadata.
pub fn warn(context: &BrokerContext) {
    let missing =
        offline_partitions(&context.metadata.image(), context.id, |id| context.dirs.by_id(id).is_some());
    for (directory, partitions) in missing {
        tracing::warn!(
            "{} on this broker are offline: log.dirs contains no working directory with directory.id={} (in \
             its meta.properties). Add that directory back to log.dirs and restart; if it is lost, \
             `drave status` shows how to continue with other replicas or a backup",
            format_partitions(&partitions),
            kafka_uuid::encode(directory)
        );
    }
}

/// The partitions of `broker` in directories that it does not have, by directory. A replica without a directory is not
/// placed yet.
fn offline_partitions(
    image: &MetadataImage,
    broker: BrokerId,
    has_directory: impl Fn(Uuid) -> bool,
) -> BTreeMap<Uuid, Vec<String>> {
    let mut missing: BTreeMap<Uuid, Vec<String>> = BTreeMap::new();
    for (topic, partition) in image.topics.hosted_by(broker) {
        let replica = partition
            .replica_on(broker)
            .filter(|replica| !replica.directory.is_nil() && !has_directory(replica.directory));
        if let Some(replica) = replica {
            missing.entry(replica.directory).or_default().push(format!("{}-{}", topic.name, partition.index));
        }
    }
    missing
}

fn format_partitions(partitions: &[String]) -> String {
    let named = partitions.iter().take(MAX_NAMED).cloned().collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(MAX_NAMED) {
        0 => format!("partitions {named}"),
        others => format!("partitions {named} and {}", counted(others, "other")),
    }
}
