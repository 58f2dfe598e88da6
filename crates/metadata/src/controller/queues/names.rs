//! Keeps the meaning of the names under which SQS clients reach a queue and its groups.

use super::{AclUser, add_item, change, set_items};
use crate::change::{AclResourceType, Operation};
use crate::controller::draft::Draft;
use crate::controller::{CLUSTER_NAME, topic_name_error};
use crate::image::{ConfigResource, MetadataImage};
use crate::queue_records::{NAMES, RESERVED_NAMES};
use config::{GroupSetting, TopicSetting};
use std::collections::BTreeSet;

const POLLED_GROUP: &str = TopicSetting::QUEUE_SQS_GROUP.name;
/// The attributes for sending, as settings of a group and of a topic.
const FOR_SENDING: [(&str, &str); 2] = [
    (GroupSetting::SQS_DELAY_MS.name, TopicSetting::QUEUE_SQS_DELAY_MS.name),
    (GroupSetting::SQS_MAX_MESSAGE_BYTES.name, TopicSetting::QUEUE_SQS_MAX_MESSAGE_BYTES.name),
];

/// The workers that poll a queue's name must not pass to another group, nor must its attributes leave with theirs.
pub(super) fn keep_polled_group(queue: &str, before: &MetadataImage, draft: &mut Draft) {
    let (Some(group), after, topic) =
        (before.configs.polled_group(queue), draft.image(), ConfigResource::topic(queue))
    else {
        return;
    };
    // A mirror copies these settings from its source.
    if after.configs.queue_groups(queue).next().is_none()
        || after.topics.by_name(queue).is_none_or(|it| it.is_read_only())
    {
        return;
    }
    let has_left = before.configs.is_queue_of(queue, group) && !after.configs.is_queue_of(queue, group);
    let is_replaced = has_left || after.configs.polled_group(queue).is_some_and(|first| first != group);
    let is_chosen = [before, after].iter().any(|image| image.configs.get(&topic, POLLED_GROUP).is_some());
    let mut kept = Vec::from_iter((is_replaced && !is_chosen).then_some((POLLED_GROUP, group)));
    for (of_group, of_topic) in FOR_SENDING {
        if has_left && after.configs.get(&topic, of_topic).is_none() {
            kept.extend(before.configs.get(&ConfigResource::group(group), of_group).map(|it| (of_topic, it)));
        }
    }
    draft.add(kept.into_iter().map(|(key, value)| change(queue, key, value.to_owned())).collect());
}

/// A queue holds the names of the groups that it lists, unless another one was first.
pub(super) fn follow_list(queue: &str, before: &MetadataImage, user: AclUser<'_>, draft: &mut Draft) {
    let [old, new] = [before, draft.image()]
        .map(|image| BTreeSet::from_iter(image.configs.queue_groups(queue).map(str::to_owned)));
    for key in [NAMES, RESERVED_NAMES] {
        let kept =
            draft.image().configs.listed(queue, key).filter(|group| new.contains(*group)).map(str::to_owned);
        let kept = Vec::from_iter(kept);
        set_items(draft, queue, key, &kept);
    }
    for group in new.difference(&old) {
        // Such a queue has no record if it came from an earlier release by a restore or a mirror.
        let may_read = |other: &&str| user.may(before, Operation::Read, AclResourceType::Topic, other);
        match Vec::from_iter(before.configs.queues_listing(group).filter(may_read).take(2))[..] {
            [] => claim(queue, group, user, draft),
            [earlier] => claim(earlier, group, user, draft),
            _ => {}
        }
    }
}

/// Anybody can list any group, so only a user with permissions on a name gets it.
pub(super) fn claim(queue: &str, group: &str, user: AclUser<'_>, draft: &mut Draft) {
    let image = draft.image();
    let may = |operation, kind, name| user.may(image, operation, kind, name);
    if queue == group
        || topic_name_error(group).is_some()
        || image.configs.named_queue(group).is_some()
        || !may(Operation::AlterConfigs, AclResourceType::Group, group)
    {
        return;
    }
    let may_create = may(Operation::Create, AclResourceType::Topic, group)
        || may(Operation::Create, AclResourceType::Cluster, CLUSTER_NAME);
    let is_taken = image.topics.by_name(group).is_some()
        || image.topics.restorable().any(|deleted| deleted.topic.name == group);
    add_item(draft, queue, NAMES, group);
    if may_create && !is_taken {
        add_item(draft, queue, RESERVED_NAMES, group);
    }
}
