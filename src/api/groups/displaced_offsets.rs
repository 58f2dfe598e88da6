//! Offsets that a group has committed for a topic before it was deleted and restored. Commits for another topic of the
//! same name may have displaced them meanwhile.

use super::leadership::read_as_coordinator;
use crate::api::context::BrokerContext;
use common::types::{ErrorCode, Uuid};
use coordinator::group::command::{FetchOffsets, FetchOffsetsReply, FetchedOffset, FetchedTopic};
use coordinator::group::displaced_name;
use std::collections::HashMap;

/// Adds the displaced offsets of partitions without a newer one. If the client asks for all offsets, partitions without
/// any are left out.
pub(super) async fn with_displaced(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    reply: FetchOffsetsReply,
) -> FetchOffsetsReply {
    let image = node.metadata.image();
    let mut topics = reply?;
    for topic in topics.iter_mut().filter(|topic| topic.partitions.iter().any(is_missing)) {
        let restored = image.topics.by_name(&topic.name).filter(|found| found.was_restored());
        if let Some(restored) = restored {
            Box::pin(add(node, fetch, topic, restored.id)).await?;
        }
    }
    if fetch.topics.is_none() {
        topics.iter_mut().for_each(|topic| topic.partitions.retain(|offset| !is_missing(offset)));
        topics.retain(|topic| !topic.partitions.is_empty());
    }
    Ok(topics)
}

async fn add(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    topic: &mut FetchedTopic,
    id: Uuid,
) -> Result<(), ErrorCode> {
    let mut missing: Vec<&mut FetchedOffset> =
        topic.partitions.iter_mut().filter(|offset| is_missing(offset)).collect();
    let partitions = missing.iter().map(|offset| offset.partition).collect();
    let displaced = FetchOffsets {
        group: fetch.group.clone(),
        member: None,
        topics: Some(vec![(displaced_name(&topic.name, id), partitions)]),
        require_stable: fetch.require_stable,
    };
    let found = read_as_coordinator(node, &fetch.group, node.services.groups.fetch(displaced)).await?;
    let found = found.into_iter().flat_map(|topic| topic.partitions);
    let mut found: HashMap<i32, FetchedOffset> = found.map(|offset| (offset.partition, offset)).collect();
    for offset in &mut missing {
        if let Some(displaced) = found.remove(&offset.partition) {
            **offset = displaced;
        }
    }
    Ok(())
}

fn is_missing(offset: &FetchedOffset) -> bool {
    offset.offset < 0 && offset.error.is_none()
}
