//! Gives the queues of the previous release their records, in the entry that raises `drave.version`.

use super::{AclUser, add_item, names};
use crate::change::{AclResourceType, Operation};
use crate::controller::Policy;
use crate::controller::configs::values_of;
use crate::controller::draft::Draft;
use crate::image::{ConfigResource, MetadataImage};
use crate::principals::{self, ConfigRequester, copy_target};
use crate::queue_records::{OWNERS, PartOwner};
use config::{Overrides, RedrivePolicy, dead_letter_name, sqs_dead_letter_name, sqs_schedule_name};

/// `image` is the state before `draft`. A mirror gets the records of its source.
pub(in crate::controller) fn adopt_existing(image: &MetadataImage, policy: &Policy, draft: &mut Draft) {
    for (topic, _) in image.queues().filter(|(topic, _)| !topic.is_read_only()) {
        let queue = topic.name.as_str();
        let owner = |group: Option<&str>| {
            PartOwner { queue: queue.to_owned(), group: group.map(str::to_owned), is_adopted: true }
                .to_string()
        };
        let delay = sqs_schedule_name(queue);
        let values = values_of(image, &ConfigResource::topic(&delay));
        if copy_target(&values) == Some(queue) && may_copy(image, policy, &values, &delay, queue) {
            add_item(draft, &delay, OWNERS, &owner(None));
        }
        for group in image.configs.queue_groups(queue) {
            let values = values_of(image, &ConfigResource::group(group));
            let letters =
                copy_target(&values).filter(|letters| may_copy(image, policy, &values, queue, letters));
            let (Some(letters), Some(creator)) = (letters, principals::stored(&values).next()) else {
                continue;
            };
            if RedrivePolicy::of(&values).is_none() && is_for_group(image, letters, group) {
                add_item(draft, letters, OWNERS, &owner(Some(group)));
            }
            if image.configs.queues_listing(group).count() == 1 {
                names::claim(queue, group, AclUser { requester: Some(&creator.into()), policy }, draft);
            }
        }
    }
}

/// Whether the values have principals that may make the copy.
fn may_copy(image: &MetadataImage, policy: &Policy, values: &Overrides, source: &str, target: &str) -> bool {
    let has_rights = |principal: ConfigRequester| {
        let user = AclUser { requester: Some(&principal.into()), policy };
        user.may(image, Operation::Read, AclResourceType::Topic, source)
            && user.may(image, Operation::Write, AclResourceType::Topic, target)
    };
    !principals::is_missing(values)
        && !principals::is_unknown(values)
        && principals::stored(values).all(has_rights)
}

/// Whether a dead-letter topic was made for a queue of this group, and is none that several teams share.
fn is_for_group(image: &MetadataImage, letters: &str, group: &str) -> bool {
    let is_default = |queue| letters == dead_letter_name(queue) || letters == sqs_dead_letter_name(queue);
    image.topics.by_name(letters).is_some()
        && (image.configs.queues_listing(group).any(is_default)
            || image.configs.writers_of(letters).count() == 1)
}
