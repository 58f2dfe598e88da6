//! Gives the share groups of queues an offset in every partition, so that they have a lag and their jobs expire even
//! without workers. The group's coordinator does that.
//!
//! `drave.queue.groups` does not state the type of a group, and a share group would keep consumers from using its name.
//! So a missing group is created only if it has settings of a share group, and only at the time when it gets those or
//! a queue. A deleted group therefore stays deleted.

use super::{CONCURRENT_PARTITIONS, INTERVAL};
use crate::services::Services;
use crate::services::topics::auto_create;
use common::types::{ErrorCode, SharePartitionKey, TopicPartition, Uuid};
use config::{QUEUE_GROUPS, has_share_settings};
use coordinator::group::share::command::AlterShareOffsets;
use coordinator::group::share::states::ShareGroupStates;
use futures_util::future::{join_all, try_join_all};
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use metadata::features::has_share_groups;
use metadata::image::{ConfigResource, TopicImage};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::sleep_until;

/// The queues of each group.
type ListedGroups = BTreeMap<String, Vec<Arc<TopicImage>>>;

/// Runs until the broker stops.
pub async fn start_listed_groups(services: Arc<Services>) {
    let metadata = &services.broker.metadata;
    let mut known = configured(&metadata.image(), &listed_groups(&metadata.image()));
    let mut new = BTreeSet::new();
    loop {
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
        let started = std::mem::take(&mut *services.queues.started.lock());
        let image = metadata.image();
        let listed = listed_groups(&image);
        let earlier = std::mem::replace(&mut known, configured(&image, &listed));
        new.extend(known.difference(&earlier).map(|(group, _)| group.clone()));
        new.retain(|group| listed.contains_key(group) && !started.contains(group));
        if !new.is_empty() {
            auto_create::for_broker(&services.broker, OFFSETS_TOPIC).await;
        }
        for groups in Vec::from_iter(&listed).chunks(CONCURRENT_PARTITIONS) {
            let starts =
                groups.iter().map(|(group, queues)| start(&services, group, queues, new.contains(*group)));
            for ((group, _), outcome) in groups.iter().zip(join_all(starts).await) {
                match outcome {
                    Ok(()) | Err(ErrorCode::GroupIdNotFound) => _ = new.remove(*group),
                    Err(code) => tracing::debug!(group, %code, "the offsets in a queue will be set later"),
                }
            }
        }
    }
}

/// A mirror sets the offsets in its topics itself.
fn listed_groups(image: &MetadataImage) -> ListedGroups {
    let mut listed = ListedGroups::new();
    for (topic, own) in image.queues().filter(|(topic, _)| has_share_groups(image) && !topic.is_read_only()) {
        for group in own.get(QUEUE_GROUPS).into_iter().flat_map(|groups| groups.split(',')) {
            listed.entry(group.trim().to_owned()).or_default().push(topic.clone());
        }
    }
    listed
}

/// The groups with settings of a share group, each with one of its queues.
fn configured(image: &MetadataImage, listed: &ListedGroups) -> BTreeSet<(String, Uuid)> {
    let mut found = BTreeSet::new();
    for (group, queues) in listed {
        if image.configs.of(&ConfigResource::group(group)).is_some_and(|own| has_share_settings(own)) {
            found.extend(queues.iter().map(|queue| (group.clone(), queue.id)));
        }
    }
    found
}

/// Does nothing if another broker coordinates the group.
async fn start(
    services: &Services,
    group: &str,
    queues: &[Arc<TopicImage>],
    may_create: bool,
) -> Result<(), ErrorCode> {
    let coordinator = services.broker.metadata.image().topics.coordinator_of(OFFSETS_TOPIC, group);
    if coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)? != services.broker.id {
        return Ok(());
    }
    let Some(states) = states_of(services, group).await?.or_else(|| may_create.then(Arc::default)) else {
        return Ok(());
    };
    // A user needs no permission on a group to list it, and must not make it write dead letters of a further topic. A
    // restore sets the offsets of its topics later.
    let is_open = services.broker.config.security.authorizer.is_none();
    for queue in queues {
        let has_begun = states.initialized.contains_key(&queue.id);
        if has_begun || is_open && queue.origin.is_none() && !states.deleting.contains_key(&queue.id) {
            add_offsets(services, group, &states, queue).await?;
        }
    }
    Ok(())
}

/// Whether a topic that lists a share group is its queue in the sense of [`start`], on any broker. A topic with the
/// group's name is one even before the group has begun, because CreateQueue makes the two one after the other.
pub(crate) async fn is_queue_of(services: &Services, topic: &str, group: &str) -> Result<bool, ErrorCode> {
    if services.broker.config.security.authorizer.is_none() || topic == group {
        return Ok(true);
    }
    let image = services.broker.metadata.image();
    let Some(queue) =
        image.topics.by_name(topic).filter(|_| image.topics.by_name(SHARE_STATE_TOPIC).is_some())
    else {
        return Ok(false);
    };
    for partition in queue.partition_ids() {
        let key = SharePartitionKey { group: group.to_owned(), partition };
        if services.share_state.summary(key).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Starts a share group at the oldest record of each partition of its queue in which it has no offset. Creates the
/// group if it does not exist. Fails unless this broker is its coordinator.
pub async fn start_in_queue(services: &Services, group: &str, queue: &TopicImage) -> Result<(), ErrorCode> {
    add_offsets(services, group, &states_of(services, group).await?.unwrap_or_default(), queue).await?;
    services.queues.started.lock().insert(group.to_owned());
    Ok(())
}

async fn states_of(services: &Services, group: &str) -> Result<Option<Arc<ShareGroupStates>>, ErrorCode> {
    services.groups.query(group, |machine| machine.share_states_if_any(group)).await.flatten()
}

async fn add_offsets(
    services: &Services,
    group: &str,
    states: &ShareGroupStates,
    queue: &TopicImage,
) -> Result<(), ErrorCode> {
    let mut start_offsets = BTreeMap::new();
    for partitions in states.missing(queue).chunks(CONCURRENT_PARTITIONS) {
        let starts = partitions.iter().map(async |partition| {
            let at = TopicPartition { topic: queue.id, partition: *partition };
            let key = SharePartitionKey { group: group.to_owned(), partition: at };
            let bounds = services.share_state.bounds(key, None).await;
            bounds.map(|(start, _)| (at, Some(start))).map_err(|_| ErrorCode::CoordinatorLoadInProgress)
        });
        start_offsets.extend(try_join_all(starts).await?);
    }
    if start_offsets.is_empty() {
        return Ok(());
    }
    let alter = AlterShareOffsets { group: group.to_owned(), start_offsets };
    let added =
        services.groups.execute(group, |machine, ticket, now| machine.add_share_offsets(alter, ticket, now));
    added.await.flatten()
}
