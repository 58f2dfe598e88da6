//! The edits by which settings and ACLs follow a mirror's source. Each stores the last copy in the same entry as the
//! change, so that an interruption never looks like a change that was made here.

use super::configs::{differences, values_of};
use super::mirrors::{EditOutcome, MirrorEditor, as_values};
use super::{Command, CreateAcls, Inputs, ItemResult, ReplaceConfigs, ResourceValues};
use crate::change::{AclBinding, Change, GroupCopy, MirrorFact, TopicMirrorSet};
use crate::features::records_queues;
use crate::image::ConfigResource;
use crate::merge::merge_settings;
use crate::principals::{is_principal_key, mirrored_principals, only_principals, without_principals};
use crate::queue_records::is_record;
use common::mirror::{MirrorState, TopicMirror};
use common::types::Uuid;
use config::Overrides;

impl MirrorEditor<'_> {
    pub(super) fn configure(&self, id: Uuid, settings: &Overrides, inputs: &mut Inputs<'_>) -> EditOutcome {
        let (topic, link) = self.topic(id, &[MirrorState::Following, MirrorState::Promoting])?;
        let mut changes =
            self.follow(ConfigResource::topic(&topic.name), settings, &link.settings, inputs)?;
        let link = Some(TopicMirror { settings: settings.clone(), ..link.clone() });
        changes.push(Change::TopicMirrorSet(TopicMirrorSet { topic: id, link }));
        Ok(changes)
    }

    pub(super) fn configure_group(
        &self,
        group: &str,
        source: &Overrides,
        inputs: &mut Inputs<'_>,
    ) -> EditOutcome {
        let known = self.image.mirror_memory(self.name).and_then(|memory| memory.groups.get(group));
        let last = known.map(|copy| copy.settings.clone()).unwrap_or_default();
        let mut changes = self.follow(ConfigResource::group(group), source, &last, inputs)?;
        changes
            .extend(self.remember_group(group, GroupCopy { settings: source.clone(), is_adopted: false })?);
        Ok(changes)
    }

    pub(super) fn adopt_group(&self, group: &str) -> EditOutcome {
        let settings = values_of(self.image, &ConfigResource::group(group));
        self.remember_group(group, GroupCopy { settings, is_adopted: true })
    }

    fn remember_group(&self, group: &str, copy: GroupCopy) -> EditOutcome {
        self.remember(MirrorFact::Group(group.into(), Some(copy).filter(|copy| !copy.settings.is_empty())))
    }

    fn follow(
        &self,
        resource: ConfigResource,
        source: &Overrides,
        last: &Overrides,
        inputs: &mut Inputs<'_>,
    ) -> EditOutcome {
        let local = values_of(self.image, &resource);
        let merged = without_principals(&merge_settings(source, &local, last));
        let replace = ReplaceConfigs {
            resources: vec![ResourceValues { resource: resource.clone(), values: as_values(merged.clone()) }],
            validate_only: false,
            requester: Some(self.definition()?.owner.clone().into()),
        };
        let (mut changes, mut answers) = replace.decide(self.image, inputs)?;
        answers.remove(0).1?;
        self.replace_principals(&resource, &mirrored_principals(source, &local, last, &merged), &mut changes);
        Ok(changes)
    }

    /// `changes` name the mirror's owner as the principal, because it is their requester.
    pub(super) fn replace_principals(
        &self,
        resource: &ConfigResource,
        principals: &Overrides,
        changes: &mut Vec<Change>,
    ) {
        changes.retain(|change| match change {
            Change::ConfigSet(set) => !is_principal_key(&set.key),
            Change::ConfigRemoved(removed) => !is_principal_key(&removed.key),
            _ => true,
        });
        let stored = only_principals(&values_of(self.image, resource));
        let mut principals = principals.clone();
        principals.retain(|key, _| !is_record(key) || records_queues(self.image));
        changes.extend(differences(resource, &stored, &principals));
    }

    pub(super) fn add_acls(&self, create: &CreateAcls, inputs: &mut Inputs<'_>) -> EditOutcome {
        let (mut changes, answers) = create.decide(self.image, inputs)?;
        answers.into_iter().collect::<ItemResult<()>>()?;
        changes.extend(self.redefine(|it| it.copied_acls.extend(create.acls.iter().cloned()))?);
        Ok(changes)
    }

    pub(super) fn remove_acls(&self, acls: &[AclBinding]) -> EditOutcome {
        let mut changes = self.redefine(|it| acls.iter().for_each(|acl| _ = it.copied_acls.remove(acl)))?;
        let present = acls.iter().filter(|acl| self.image.acls.contains(acl));
        changes.extend(present.cloned().map(Change::AclRemoved));
        Ok(changes)
    }
}

#[cfg(test)]
mod tests;
