//! Lets committed offsets, the start offsets of share groups, and group settings follow the source.

use super::report::gather;
use super::supervisor::SyncFindings;
use super::topics::SourceTopics;
use super::{Mirror, MirrorResult, item_error};
use crate::services::backup::error::{BackupError, BackupResult, patiently};
use crate::services::backup::steps::BackupStep;
use crate::services::topics::configs;
use client::{ClusterClient, ConfigOwner, SourceGroup};
use common::mirror::MirrorState;
use common::types::{LoadedShareState, Offset, SharePartitionKey, TopicPartition, Uuid};
use config::{Scope, validate};
use coordinator::group::backup::SavedOffset;
use futures_util::future::{join_all, try_join_all};
use metadata::change::{AclResourceType, Operation};
use metadata::controller::{
    AlterConfigs, ConfigOperation, KeyChange, OFFSETS_TOPIC, ResourceChanges, SHARE_STATE_TOPIC,
};
use metadata::image::ConfigResource;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const PARALLEL_GROUPS: usize = 16;
/// With the longest metadata, they still fit into one batch.
const OFFSETS_PER_COMMIT: usize = 100;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PositionKey {
    group: String,
    is_share: bool,
    at: TopicPartition,
}

/// Each offset with its metadata.
pub(super) type GroupPositions = BTreeMap<PositionKey, (Offset, String)>;

impl Mirror {
    /// Copies the offsets in the topics of this `state`. `earlier` are the written ones from before `groups` were read.
    pub(super) async fn sync_groups(
        &self,
        groups: &[SourceGroup],
        topics: &SourceTopics,
        earlier: &GroupPositions,
        state: MirrorState,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let mut written = self.services.mirrors.written.lock().await;
        let mut wanted = self.wanted_positions(groups, topics, state, findings).await?;
        if wanted.is_empty() {
            return Ok(());
        }
        let (local, mut changes) = (self.local_positions().await?, wanted.clone());
        let offset = |all: &GroupPositions, key: &PositionKey| all.get(key).map(|(offset, _)| *offset);
        changes.retain(|key, new| {
            local.get(key) != Some(new)
                && replaces(new.0, offset(&local, key), offset(earlier, key).or(offset(&written, key)))
        });
        let failed = self.write_positions(&changes).await;
        let is_kept =
            |key: &&PositionKey| !changes.contains_key(key) && offset(&local, key) != offset(&wanted, key);
        let mut kept = BTreeSet::from_iter(wanted.keys().filter(is_kept).map(|key| key.group.clone()));
        wanted.retain(|key, _| !failed.contains_key(&key.group));
        for (group, error) in failed {
            match error {
                BackupError::Refused(_) if state == MirrorState::Promoting => findings.group_failed(
                    &group,
                    "it is in use here, so its final offsets cannot be stored; stop its members here".into(),
                ),
                BackupError::Refused(_) => _ = kept.insert(group),
                error => findings.group_failed(&group, format!("its offsets cannot be stored: {error}")),
            }
        }
        for group in kept {
            findings.note(
                "it is in use here, and keeps its own offsets; compare them with drave group show".into(),
                &format!("group {group}"),
            );
        }
        let image = self.image();
        written.extend(wanted);
        written.retain(|key, _| image.topics.by_id(key.at.topic).is_some_and(|topic| topic.is_read_only()));
        Ok(())
    }

    /// Stays within the copied records: outside the log, `auto.offset.reset` would skip or repeat records.
    async fn wanted_positions(
        &self,
        groups: &[SourceGroup],
        topics: &SourceTopics,
        state: MirrorState,
        findings: &mut SyncFindings,
    ) -> MirrorResult<GroupPositions> {
        let mut copies = gather(&self.services, Some(&self.name)).await;
        copies.retain(|it| {
            it.link.state == state
                && topics.get(&it.name).is_some_and(|found| !it.link.is_replaced_by(found.id))
        });
        let copies = BTreeMap::from_iter(copies.iter().map(|topic| (&topic.name, topic)));
        let (definition, mut wanted) = (self.definition()?, GroupPositions::new());
        for SourceGroup { listed, offsets } in groups {
            let position = |((topic, partition), (offset, metadata)): (&(String, i32), &(Offset, String))| {
                let copy =
                    copies.get(topic).filter(|it| it.link.partition(*partition).diverged_at.is_none())?;
                let (log, at) = (
                    copy.positions.get(partition)?,
                    TopicPartition { topic: copy.id, partition: *partition },
                );
                let key = PositionKey { group: listed.group.clone(), is_share: listed.is_share(), at };
                Some((key, (log.end.min(*offset).max(log.start), metadata.clone())))
            };
            let positions = Vec::from_iter(offsets.iter().flatten().filter_map(position));
            if positions.is_empty() && offsets.is_ok() {
                continue;
            }
            match (
                offsets,
                self.authorize(&definition.owner, &[Operation::Read], AclResourceType::Group, &listed.group),
            ) {
                (Err(error), _) => findings.group_failed(&listed.group, item_error(error, "Describe")),
                (_, Err(why)) => findings.group_failed(&listed.group, why),
                _ => wanted.extend(positions),
            }
        }
        Ok(wanted)
    }

    /// Moves the local groups into these ranges. With `resets_shares`, share groups also forget their deliveries.
    pub(super) async fn clamp_groups(
        &self,
        ranges: &BTreeMap<TopicPartition, Range<Offset>>,
        resets_shares: bool,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let _writing = self.services.mirrors.written.lock().await;
        let mut changes = self.local_positions().await?;
        changes.retain(|key, (offset, _)| {
            let Some(range) = ranges.get(&key.at) else { return false };
            let clamped = range.end.min(*offset).max(range.start);
            std::mem::replace(offset, clamped) != clamped || key.is_share && resets_shares
        });
        for (group, error) in self.write_positions(&changes).await {
            findings.group_failed(&group, format!("its offsets cannot be moved into the log: {error}"));
        }
        Ok(())
    }

    /// Lets the source overwrite the present offsets in these topics.
    pub(super) async fn adopt_groups(&self, topics: &BTreeSet<Uuid>) -> MirrorResult<()> {
        let local = self.local_positions().await?;
        self.services
            .mirrors
            .written
            .lock()
            .await
            .extend(local.into_iter().filter(|(key, _)| topics.contains(&key.at.topic)));
        Ok(())
    }

    async fn local_positions(&self) -> BackupResult<GroupPositions> {
        let mut found = GroupPositions::new();
        let committed = self.read_all::<(String, Vec<SavedOffset>)>(OFFSETS_TOPIC, |partition| {
            BackupStep::ReadOffsets { partition }
        });
        for (group, offsets) in committed.await? {
            let key = |at| PositionKey { group: group.clone(), is_share: false, at };
            found.extend(offsets.into_iter().map(|saved| (key(saved.at), (saved.offset, saved.metadata))));
        }
        let shared = self.read_all(SHARE_STATE_TOPIC, |partition| BackupStep::ReadShareStates { partition });
        for (SharePartitionKey { group, partition: at }, LoadedShareState { state, .. }) in shared.await? {
            found.extend(
                state
                    .finished_end()
                    .map(|start| (PositionKey { group, is_share: true, at }, (start, String::new()))),
            );
        }
        Ok(found)
    }

    async fn read_all<T: DeserializeOwned>(
        &self,
        topic: &str,
        step: fn(i32) -> BackupStep,
    ) -> BackupResult<Vec<T>> {
        let count = self.image().topics.by_name(topic).map_or(0, |found| found.partition_count());
        let reads = (0..count).map(|index| {
            patiently(move || {
                step(index).send::<Vec<T>>(&self.services, move |image| {
                    image.topics.by_name(topic)?.partition(index)?.leader
                })
            })
        });
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

    /// Returns the errors by group. A group with members is `Refused`.
    async fn write_positions(&self, positions: &GroupPositions) -> BTreeMap<String, BackupError> {
        let (mut groups, mut failed) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (PositionKey { group, is_share, at }, (offset, metadata)) in positions.clone() {
            groups.entry((group, is_share)).or_default().push(SavedOffset { at, offset, metadata });
        }
        for some in Vec::from_iter(groups).chunks(PARALLEL_GROUPS) {
            let writes = Vec::from_iter(
                some.iter().map(|((group, is_share), offsets)| self.write_group(group, *is_share, offsets)),
            );
            let outcomes = some.iter().zip(join_all(writes).await);
            failed.extend(
                outcomes.filter_map(|(((group, _), _), outcome)| Some((group.clone(), outcome.err()?))),
            );
        }
        failed
    }

    async fn write_group(&self, group: &str, is_share: bool, offsets: &[SavedOffset]) -> BackupResult<()> {
        for some in offsets.chunks(OFFSETS_PER_COMMIT) {
            let step = if is_share {
                BackupStep::CreateShareStates {
                    group: group.into(),
                    starts: some.iter().map(|it| (it.at, Some(it.offset))).collect(),
                }
            } else {
                BackupStep::SetOffsets { group: group.into(), offsets: some.to_vec() }
            };
            step.ask_coordinator::<()>(&self.services, group).await?;
        }
        Ok(())
    }

    /// For share groups, streams groups and the groups of queues, whose settings decide what happens to records.
    pub(super) async fn sync_group_settings(
        &self,
        source: &mut ClusterClient,
        groups: &[SourceGroup],
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (image, owner, mut resources) = (self.image(), self.definition()?.owner.clone(), vec![]);
        for (name, described) in
            source.each_config(ConfigOwner::Group, &self.configured_groups(groups)?).await?
        {
            let resource = ConfigResource::group(&name);
            let (present, mut changes) = (configs::overrides(&image, &resource), vec![]);
            let described = described
                .inspect_err(|error| findings.group_failed(&name, item_error(error, "DescribeConfigs")));
            for config in
                described.into_iter().flatten().filter(|it| it.source.is_own(ConfigOwner::Group, false))
            {
                let (key, value) = (config.name, config.value.unwrap_or_default());
                if validate(Scope::Group, &key, &value).is_err() {
                    findings.note(format!("{key}={value} is not copied"), &format!("group {name}"));
                } else if present.get(&key) != Some(&value) {
                    changes.push(KeyChange { key, operation: ConfigOperation::Set, value: Some(value) });
                }
            }
            match self.authorize(&owner, &[Operation::AlterConfigs], AclResourceType::Group, &name) {
                _ if changes.is_empty() => {}
                Ok(()) => resources.push(ResourceChanges { resource, changes }),
                Err(why) => findings.group_failed(&name, why),
            }
        }
        if !resources.is_empty() {
            let command = AlterConfigs { resources, validate_only: false, requester: Some(owner) };
            for (resource, outcome) in self.services.broker.metadata.submit(command).await? {
                outcome.unwrap_or_else(|error| findings.group_failed(&resource.name, error.message));
            }
        }
        Ok(())
    }

    fn configured_groups(&self, groups: &[SourceGroup]) -> MirrorResult<Vec<String>> {
        let (image, selected) = (self.image(), self.definition()?.options.groups.compile()?);
        let topics =
            image.topics.mirrored_by(&self.name).into_iter().filter(|(topic, _)| topic.is_read_only());
        let topics = BTreeMap::from_iter(
            topics.map(|(topic, link)| (&topic.name, link.settings.get(config::QUEUE_GROUPS))),
        );
        let mut names =
            BTreeSet::from_iter(topics.values().flatten().flat_map(|list| list.split(',')).map(str::trim));
        for SourceGroup { listed, offsets } in groups.iter().filter(|it| !it.listed.is_of_consumers()) {
            let is_mirrored = offsets.iter().flatten().any(|((topic, _), _)| topics.contains_key(topic));
            names.extend(is_mirrored.then_some(listed.group.as_str()));
        }
        Ok(names
            .into_iter()
            .filter(|name| !name.is_empty() && selected.matches(name))
            .map(String::from)
            .collect())
    }
}

/// A group that has moved here already must keep its progress, also while its members restart.
fn replaces(source: Offset, local: Option<Offset>, written: Option<Offset>) -> bool {
    local.is_none() || local == written || Some(source) > local && Some(source) != written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mirrors_own_offsets_are_moved_back() {
        assert!(replaces(5, None, Some(5)), "expired here");
        assert!(replaces(3, Some(5), Some(5)), "reset at the source");
        assert!(replaces(9, Some(5), None), "after a restart");
        assert!(!replaces(5, Some(9), Some(5)) && !replaces(5, Some(9), None), "consumed here");
        assert!(!replaces(5, Some(0), Some(5)), "reset here");
    }
}
