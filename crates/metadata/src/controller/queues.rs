//! Keeps the [records of queues](crate::queue_records). Brokers check the permissions for the commands here.

mod adoption;
mod names;

pub(super) use adoption::adopt_existing;

use super::configs::{differences, values_of};
use super::draft::Draft;
use super::{ApiError, Command, CreateTopics, Decision, Inputs, ItemResult, Policy};
use crate::change::{AclResourceType, Change, ConfigRemoved, ConfigSet, Operation};
use crate::features::records_queues;
use crate::image::{AclVerdict, ConfigResource, MetadataImage, ResourceKind};
use crate::principals::{PresentUser, copy_target};
use crate::queue_records::{OWNERS, PartOwner, SAVED};
use common::types::{ErrorCode, Uuid};
use config::{Overrides, RedrivePolicy};
use serde::{Deserialize, Serialize};

/// Creates topics, of which some belong to queues.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateQueueParts {
    pub create: CreateTopics,
    pub owners: Vec<(String, PartOwner)>,
}

impl Command for CreateQueueParts {
    type Answer = <CreateTopics as Command>::Answer;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let (mut changes, answers) = self.create.decide(image, inputs)?;
        for (topic, owner) in &self.owners {
            if !self.create.validate_only && answers.iter().any(|(name, it)| name == topic && it.is_ok()) {
                changes.push(change(topic, OWNERS, owner.to_string()));
            }
        }
        Ok((changes, answers))
    }
}

/// Changes a record of an existing topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EditQueueRecord {
    pub topic: Uuid,
    pub edit: QueueRecordEdit,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum QueueRecordEdit {
    /// A further group or queue shares a dead-letter topic.
    AddOwner(PartOwner),
    /// Sets [`SAVED`].
    Save(String),
    /// Gives a group without values those that it had, with its principals, and removes [`SAVED`].
    RestoreGroup { name: String, values: Overrides },
}

impl Command for EditQueueRecord {
    type Answer = ItemResult<()>;

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<ItemResult<()>> {
        let topic = &image.topics.by_id(self.topic).ok_or(ErrorCode::UnknownTopicId)?.name;
        let mut draft = Draft::new(image);
        match &self.edit {
            QueueRecordEdit::AddOwner(owner) => add_item(&mut draft, topic, OWNERS, &owner.to_string()),
            QueueRecordEdit::Save(saved) => draft.add(vec![change(topic, SAVED, saved.clone())]),
            QueueRecordEdit::RestoreGroup { name, values } => {
                let group = ConfigResource::group(name);
                if image.configs.of(&group).is_some_and(|present| **present != *values) {
                    let refusal = ApiError::new(ErrorCode::InvalidRequest, "A group of that name is in use.");
                    return Ok((vec![], Err(refusal)));
                }
                draft.add(differences(&group, &Overrides::new(), values));
                draft.add(vec![change(topic, SAVED, String::new())]);
            }
        }
        Ok((draft.into_changes(), Ok(())))
    }
}

/// Updates the records after `draft` has changed the values of a resource.
pub(super) fn follow(
    resource: &ConfigResource,
    before: &MetadataImage,
    user: AclUser<'_>,
    draft: &mut Draft,
) {
    if !records_queues(before) {
        return;
    }
    let name = resource.name.as_str();
    let [old, new] = [before, draft.image()].map(|image| values_of(image, resource));
    let old_target = copy_target(&old).filter(|old| copy_target(&new) != Some(old));
    match resource.kind {
        ResourceKind::Topic => {
            if old_target.is_some() {
                retain_owners(draft, name, |owner| owner.group.is_some());
            }
            names::keep_polled_group(name, before, draft);
            names::follow_list(name, before, user, draft);
        }
        ResourceKind::Group => {
            // The earlier dead letters stay with the queue if it gets a redrive policy, or has lost the group.
            let is_listed = before.configs.queues_listing(name).next().is_some();
            let is_moved = RedrivePolicy::of(&new).is_none() && (is_listed || copy_target(&new).is_some());
            if let Some(topic) = old_target.filter(|_| is_moved) {
                retain_owners(draft, topic, |owner| owner.group.as_deref() != Some(name));
            }
            before
                .configs
                .queues_listing(name)
                .for_each(|queue| names::keep_polled_group(queue, before, draft));
        }
        ResourceKind::Broker | ResourceKind::ClientMetrics => {}
    }
}

/// The user who makes a change. The controller asks for permissions only to decide what it records.
#[derive(Clone, Copy)]
pub(super) struct AclUser<'a> {
    /// `None` for the broker itself.
    pub requester: Option<&'a PresentUser>,
    pub policy: &'a Policy,
}

impl AclUser<'_> {
    fn may(self, image: &MetadataImage, operation: Operation, kind: AclResourceType, name: &str) -> bool {
        let Some(user) = self.requester else { return true };
        let verdict = image.acls.check(kind, name, user.asking(operation));
        let is_exempt = match &self.policy.config.security.authorizer {
            Some(settings) => {
                settings.super_users.contains(&user.principal)
                    || settings.allows_without_acl && verdict == AclVerdict::NoAcls
            }
            // The brokers may have an authorizer nevertheless.
            None => image.acls.iter().next().is_none(),
        };
        is_exempt || verdict == AclVerdict::Allowed
    }
}

/// An empty value removes the key.
fn change(topic: &str, key: &str, value: String) -> Change {
    let (resource, key) = (ConfigResource::topic(topic), key.to_owned());
    if value.is_empty() {
        Change::ConfigRemoved(ConfigRemoved { resource, key })
    } else {
        Change::ConfigSet(ConfigSet { resource, key, value })
    }
}

fn set_items(draft: &mut Draft, topic: &str, key: &str, items: &[String]) {
    if !draft.image().configs.listed(topic, key).eq(items) {
        draft.add(vec![change(topic, key, items.join(","))]);
    }
}

fn add_item(draft: &mut Draft, topic: &str, key: &str, item: &str) {
    let mut items = Vec::from_iter(draft.image().configs.listed(topic, key).map(str::to_owned));
    if items.iter().all(|known| known != item) {
        items.push(item.to_owned());
    }
    set_items(draft, topic, key, &items);
}

fn retain_owners(draft: &mut Draft, part: &str, stays: impl Fn(&PartOwner) -> bool) {
    let kept = draft.image().configs.part_owners(part).into_iter().filter(stays);
    set_items(draft, part, OWNERS, &Vec::from_iter(kept.map(|owner| owner.to_string())));
}
