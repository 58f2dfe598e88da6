//! Gives a queue its own topics, and saves and restores its group. The controller [records](metadata::queue_records)
//! what this module has authorized.

mod saved;

pub(super) use saved::{saved_queue, serve};

use super::authorizer::Resource;
use super::context::{Context, ServingNode};
use bytes::Bytes;
use common::types::ErrorCode;
use config::{SCHEDULE_TARGET, TopicSetting, dead_letter_name, sqs_dead_letter_name, sqs_schedule_name};
use host::configs;
use host::metadata_wait::catch_up;
use metadata::MetadataImage;
use metadata::change::Operation::{self, AlterConfigs, Create, Read, Write};
use metadata::controller::{EditQueueRecord, NewTopic, QueueRecordEdit, topic_name_error};
use metadata::features::records_queues;
use metadata::image::AclVerdict;
use metadata::queue_records::PartOwner;
use std::collections::BTreeMap;
use transport::wire::queues::PartClaim;
use transport::wire::tagged;

/// The owner that a request claims for a topic, if the client may make that claim.
pub(super) fn claimed_owner<N: ServingNode>(
    cx: &Context<N>,
    image: &MetadataImage,
    topic: &str,
    fields: &BTreeMap<i32, Bytes>,
) -> Option<PartOwner> {
    let PartClaim { queue, group } = serde_json::from_slice(fields.get(&tagged::OWNER)?).ok()?;
    let (owner, rights) = (PartOwner { queue, group, is_adopted: false }, ClientRights { cx, image });
    let is_valid = records_queues(image) && topic_name_error(&owner.queue).is_none() && topic != owner.queue;
    let may_have_topic = match image.topics.by_name(topic) {
        Some(_) => rights.may_share(topic, &owner),
        None => rights.may_take_name(topic, &owner),
    };
    (is_valid && may_have_topic && rights.may_set_up(&owner) && !rights.is_denied(Write, topic))
        .then_some(owner)
}

struct ClientRights<'a, N> {
    cx: &'a Context<N>,
    image: &'a MetadataImage,
}

impl<N: ServingNode> ClientRights<'_, N> {
    fn may(&self, operation: Operation, topic: &str) -> bool {
        self.cx.may(self.image, operation, Resource::Topic(topic))
    }

    fn may_create(&self, topic: &str) -> bool {
        self.may(Create, topic) || self.cx.may(self.image, Create, Resource::Cluster)
    }

    fn is_denied(&self, operation: Operation, topic: &str) -> bool {
        let node = self.cx.node.controller();
        node.refusal(self.image, &self.cx.peer, operation, Resource::Topic(topic)) == Some(AclVerdict::Denied)
    }

    /// Whether the client could itself make the copies that the owner allows.
    fn may_set_up(&self, PartOwner { queue, group, .. }: &PartOwner) -> bool {
        let Some(group) = group else {
            return self.image.configs.queue_groups(queue).next().is_some() && self.may(Write, queue);
        };
        let on_group = |operation| self.cx.may(self.image, operation, Resource::Group(group));
        let is_listable = !group.is_empty() && group == group.trim() && !group.contains(',');
        let has_queue = self.may(Read, queue) && (self.may_create(queue) || self.may(AlterConfigs, queue));
        is_listable && has_queue && on_group(Read) && on_group(AlterConfigs)
    }

    fn may_take_name(&self, topic: &str, PartOwner { queue, group, .. }: &PartOwner) -> bool {
        let is_free = match group {
            None => topic == sqs_schedule_name(queue),
            Some(_) => {
                [dead_letter_name(queue), sqs_dead_letter_name(queue)].iter().any(|name| name == topic)
                    || topic.strip_prefix(&dead_letter_name("")).is_some_and(|rest| self.may_create(rest))
                    || self.may_create(topic) && self.may(Write, topic)
            }
        };
        is_free && !self.is_denied(Create, topic)
    }

    /// An existing topic must have been created for queues of this client.
    fn may_share(&self, topic: &str, new: &PartOwner) -> bool {
        let owners = self.image.configs.part_owners(topic);
        let admits = |owner: &PartOwner| match (&owner.group, &new.group) {
            _ if owner.is_adopted => false,
            (Some(_), Some(_)) => owner.queue == new.queue || self.may(AlterConfigs, &owner.queue),
            _ => owner == new,
        };
        !owners.is_empty() && owners.iter().all(admits)
    }
}

/// A sender may cause the creation of the delay topic, but chooses nothing about it.
pub(super) fn delay_topic(cx: &Context, image: &MetadataImage, queue: &str) -> Option<NewTopic> {
    let target = image.topics.by_name(queue)?;
    let bytes =
        configs::of_topic(&configs::effective(&cx.node.config, image), image, queue).max_message_bytes;
    let settings =
        [(SCHEDULE_TARGET, queue.to_owned()), (TopicSetting::MAX_MESSAGE_BYTES.name, bytes.to_string())];
    Some(NewTopic {
        name: sqs_schedule_name(queue),
        partitions: target.partition_count(),
        // A reassignment adds replicas for a while.
        replication_factor: target.partitions().map(|partition| partition.replicas.len() as i16).min()?,
        assignments: vec![],
        configs: settings.map(|(key, value)| (key.to_owned(), Some(value))).into(),
    })
}

/// Adds the claimed group to the owners of an existing dead-letter topic. Returns whether the claim is valid, which
/// includes a topic that is yet to be created.
pub(super) async fn share_dead_letters<N: ServingNode>(
    cx: &Context<N>,
    (group, topic): (&str, &str),
    fields: &BTreeMap<i32, Bytes>,
    validate_only: bool,
) -> Result<bool, ErrorCode> {
    let metadata = &cx.node.controller().metadata;
    // The topic may just have been created through another broker.
    catch_up(metadata).await?;
    let image = metadata.image();
    let owner =
        claimed_owner(cx, &image, topic, fields).filter(|owner| owner.group.as_deref() == Some(group));
    let Some(owner) = owner else { return Ok(false) };
    if let Some(found) = image.topics.by_name(topic)
        && !validate_only
        && !image.configs.is_part_of(topic, &owner.queue, Some(group))
    {
        let command = EditQueueRecord { topic: found.id, edit: QueueRecordEdit::AddOwner(owner) };
        metadata.submit(command).await?.map_err(|refusal| refusal.code)?;
    }
    Ok(true)
}
