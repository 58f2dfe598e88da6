//! Lets committed offsets, and the progress and failed records of share groups, follow the source.
//!
//! ```text
//!   read the offsets ─► read the source's ends ─► wait for these records ─► merge with the local offsets ─► write
//! ```
//! An offset vouches for the output of the records before it, in any topic. So it never arrives before that output.
//! A pass takes these steps for one slice of the groups after another.

mod arrival;
mod beyond;
mod compare;
mod failures;
mod plan;
mod slice;
mod state;
mod store;

pub(super) use arrival::WaitingCheckpoints;
pub(super) use slice::GROUPS_PER_SLICE;
pub(super) use state::ProgressState;

use super::report::gather;
use super::supervisor::SyncFindings;
use super::topics::SourceTopics;
use super::{Mirror, MirrorError, MirrorResult, Patterns, item_error};
use client::{ClusterClient, CoordinatedGroup, SourceGroup};
use common::mirror::{MirrorState, MirroredTopic};
use common::types::{Offset, TopicPartition, Uuid};
use failures::FailuresByGroup;
use host::steps::StepError;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use plan::{
    GroupPosition, LocalPositions, LogRanges, Plan, PositionChange, PositionChanges, PositionKey,
    SafeOffsets, SourceProgress,
};
use slice::GroupSlice;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The topics of one mirror, by name.
type Copies = BTreeMap<String, MirroredTopic>;

/// The part of a pass that copies one slice of the groups.
struct SlicePass<'a> {
    slice: GroupSlice,
    /// The source's topics whose settings have just followed.
    all: &'a SourceTopics,
    state: MirrorState,
    copies: &'a Copies,
    logs: &'a LogRanges,
}

impl Mirror {
    /// Copies the progress in the topics of this `state`. `all` are the topics whose settings have just followed.
    pub(super) async fn follow_progress(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        state: MirrorState,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let listed = source.groups_matching(&self.definition()?.options.groups.matcher()?).await?;
        let copies = self.copies().await;
        let logs = followed_logs(&copies, all, state);
        let slices = match self.slices(&topics_of(&logs), listed.len()).await {
            Err(_) if listed.is_empty() => return Ok(()),
            slices => self.progress.lock().await.keep_division(slices?),
        };
        for slice in slices {
            let pass = SlicePass { slice, all, state, copies: &copies, logs: &logs };
            match self.follow_slice(source, slice.select(&listed), &pass, findings).await {
                Err(MirrorError::Local(_)) if listed.is_empty() => break,
                outcome => outcome?,
            }
        }
        Ok(())
    }

    async fn follow_slice(
        &self,
        source: &mut ClusterClient,
        listed: Vec<CoordinatedGroup>,
        pass: &SlicePass<'_>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let SlicePass { slice, all, state, copies, logs } = *pass;
        let names = self.definition()?.options.groups.matcher()?;
        let mut groups = source.read_groups(listed, state == MirrorState::Promoting).await?;
        let mut local = self.stored_positions(&topics_of(logs), slice).await?;
        // A listing omits the groups of an offline coordinator, and those that the user may not describe.
        for (group, is_share) in unlisted(&groups, &local, logs).into_iter().filter(|it| names.matches(&it.0))
        {
            groups.push(source.unlisted_group(&group, is_share).await);
        }
        let mut progress = self.source_progress(groups, copies, logs, findings)?;
        beyond::read_source(source, &mut progress, (copies, state), findings).await?;
        beyond::read_local(self, &mut local, |key| progress.whole.contains(key)).await?;
        arrival::note_stopped(copies, &progress, findings);
        let failures = failures::read(source, &progress, copies, state, findings).await?;
        let Plan { changes, kept } = Plan::new(&progress, &progress.positions, &local, logs);
        drop(local);
        if changes.is_empty() {
            self.progress.lock().await.forget(slice);
            note_kept(kept, findings);
            return self.follow_failures((&failures, &progress), all, pass).await;
        }
        // A topic can be new since `all`, or deleted with its offsets.
        let listed = source.source_topics(None).await?;
        let checkpoint = self.checkpoint(source, &listed, progress.positions.clone()).await?;
        let safe = match state {
            MirrorState::Promoting => self.final_offsets(checkpoint, all, findings).await,
            _ => self.safe_offsets(checkpoint, &changes, pass, findings).await,
        };
        if !progress.whole.is_empty() {
            // A failed job must be retained before it counts as finished.
            self.follow_failures((&failures, &progress), &listed, pass).await?;
        }
        self.merge_progress(&progress, &safe, &listed, pass, findings).await?;
        self.follow_failures((&failures, &progress), &listed, pass).await
    }

    async fn follow_failures(
        &self,
        (found, progress): (&FailuresByGroup, &SourceProgress),
        topics: &SourceTopics,
        pass: &SlicePass<'_>,
    ) -> MirrorResult<()> {
        if found.is_empty() {
            return Ok(());
        }
        // As in `merge_progress`, the states are read under the lock.
        let _progress = self.progress.lock().await;
        let copies = self.copies().await;
        let logs = followed_logs(&copies, topics, pass.state);
        let local = self.stored_positions(&topics_of(&logs), pass.slice).await?;
        failures::store(self, (found, &progress.whole), &local, (&logs, &copies)).await
    }

    async fn copies(&self) -> Copies {
        gather(&self.services, Some(&self.name)).await.into_iter().map(|it| (it.name.clone(), it)).collect()
    }

    fn source_progress(
        &self,
        groups: Vec<SourceGroup>,
        copies: &Copies,
        logs: &LogRanges,
        findings: &mut SyncFindings,
    ) -> MirrorResult<SourceProgress> {
        let (definition, partitions) = (self.definition()?, BTreeSet::from_iter(logs.keys().copied()));
        let mut progress = SourceProgress { partitions, ..SourceProgress::default() };
        for SourceGroup { listed, offsets } in groups {
            let (group, is_share) = (&listed.group, listed.is_share());
            let offsets = match offsets {
                Ok(offsets) => offsets,
                Err(error) => {
                    findings.group_failed(group, item_error(&error, "Describe"));
                    continue;
                }
            };
            let positions =
                Vec::from_iter(offsets.iter().filter_map(|((topic, partition), (offset, metadata))| {
                    let at = TopicPartition { topic: copies.get(topic)?.id, partition: *partition };
                    let position =
                        GroupPosition { offset: *offset, metadata: metadata.clone(), beyond: None };
                    logs.contains_key(&at)
                        .then(|| (PositionKey { group: group.clone(), is_share, at }, position))
                }));
            if !positions.is_empty()
                && let Err(why) =
                    self.authorize(&definition.owner, &[Operation::Read], AclResourceType::Group, group)
            {
                findings.group_failed(group, why.to_string());
                continue;
            }
            progress.positions.extend(positions);
            progress.complete.insert((group.clone(), is_share));
        }
        Ok(progress)
    }

    async fn merge_progress(
        &self,
        progress: &SourceProgress,
        safe: &SafeOffsets,
        topics: &SourceTopics,
        &SlicePass { slice, state, .. }: &SlicePass<'_>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let _progress = self.progress.lock().await;
        // The states are read under the lock, so that an older pass cannot undo that of a promotion.
        let logs = followed_logs(&self.copies().await, topics, state);
        let mut local = self.stored_positions(&topics_of(&logs), slice).await?;
        beyond::read_local(self, &mut local, |key| progress.whole.contains(key)).await?;
        let Plan { mut changes, mut kept } = Plan::new(progress, safe, &local, &logs);
        self.check_removals(&mut changes)?;
        for (group, error) in self.write_changes(&changes).await {
            match error {
                StepError::HasMembers if state == MirrorState::Promoting && copies_any(&changes, &group) => {
                    let why = "it is in use at the target, so its final offsets cannot be stored; stop its members there";
                    findings.group_failed(&group, why.into());
                }
                StepError::HasMembers => _ = kept.insert(group),
                error => findings.group_failed(&group, format!("its offsets cannot be stored: {error}")),
            }
        }
        // The members here keep the offsets that the source has deleted.
        changes.retain(|key, change| *change == PositionChange::Remove && kept.contains(&key.group));
        changes.values_mut().for_each(|change| *change = PositionChange::Remember(None));
        for (group, error) in self.write_changes(&changes).await {
            findings.group_failed(&group, format!("its offsets cannot be stored: {error}"));
        }
        note_kept(kept, findings);
        Ok(())
    }

    /// An offset that cannot be removed becomes the group's own, and the comparison lists it.
    fn check_removals(&self, changes: &mut PositionChanges) -> MirrorResult<()> {
        let definition = self.definition()?;
        for (key, change) in changes.iter_mut().filter(|(_, change)| **change == PositionChange::Remove) {
            let owner = &definition.owner;
            if self.authorize(owner, &[Operation::Delete], AclResourceType::Group, &key.group).is_err() {
                *change = PositionChange::Remember(None);
            }
        }
        Ok(())
    }

    /// Moves the local groups into these ranges. With `resets_shares`, share groups also forget their deliveries.
    /// Without it, as in a failover, superseded progress returns to its safe offset.
    pub(super) async fn clamp_groups(
        &self,
        ranges: &LogRanges,
        resets_shares: bool,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let _progress = self.progress.lock().await;
        let topics = topics_of(ranges);
        for slice in self.slices(&topics, 0).await? {
            let mut stored = self.stored_positions(&topics, slice).await?;
            beyond::read_local(self, &mut stored, |key| ranges.contains_key(&key.at)).await?;
            let changes = plan::clamped(stored, ranges, resets_shares);
            for (group, error) in self.write_changes(&changes).await {
                findings.group_failed(&group, format!("its offsets cannot be moved into the log: {error}"));
            }
        }
        Ok(())
    }

    /// The time at which this mirror promoted the partition. A failback has none.
    fn promoted_at(&self, image: &MetadataImage, at: TopicPartition) -> Option<i64> {
        let link = image.topics.by_id(at.topic)?.mirror.as_ref()?;
        let is_promoted = link.partitions.values().any(|it| it.promotion.is_some());
        (is_promoted && link.mirror == self.name).then_some(link.since)
    }

    /// Lets the source's progress replace the present one in these topics.
    pub(super) async fn adopt_groups(&self, topics: &BTreeSet<Uuid>) -> MirrorResult<()> {
        let mut waiting = self.progress.lock().await;
        let (image, names) = (self.image(), self.definition()?.options.groups.matcher()?);
        *waiting = WaitingCheckpoints::default();
        let mut failed = BTreeMap::new();
        for slice in self.slices(topics, 0).await? {
            let mut changes = PositionChanges::new();
            for (key, local) in self.stored_positions(topics, slice).await? {
                if topics.contains(&key.at.topic) && names.matches(&key.group) {
                    let last_copy = local.superseded(self.promoted_at(&image, key.at));
                    changes.insert(key, PositionChange::Remember(Some(last_copy)));
                }
            }
            failed.extend(self.write_changes(&changes).await);
        }
        failed.pop_first().map_or(Ok(()), |(group, cause)| Err(MirrorError::OffsetsKept { group, cause }))
    }
}

/// The offsets of the logs that are copies of these topics.
fn followed_logs(copies: &Copies, topics: &SourceTopics, state: MirrorState) -> LogRanges {
    let mut logs = LogRanges::new();
    for MirroredTopic { name, id, link, positions, .. } in copies.values() {
        let is_copy = topics.get(name).is_some_and(|it| it.error.is_none() && !link.is_replaced_by(it.id));
        if is_copy && link.state == state {
            let intact = positions.iter().filter(|(index, _)| link.partition(**index).diverged_at.is_none());
            logs.extend(
                intact.map(|(index, log)| {
                    (TopicPartition { topic: *id, partition: *index }, log.start..log.end)
                }),
            );
        }
    }
    logs
}

fn topics_of(logs: &LogRanges) -> BTreeSet<Uuid> {
    logs.keys().map(|at| at.topic).collect()
}

/// The groups with a last copy that are not among `listed`, each with whether it is a share group.
fn unlisted(listed: &[SourceGroup], local: &LocalPositions, logs: &LogRanges) -> BTreeSet<(String, bool)> {
    let listed = BTreeSet::from_iter(listed.iter().map(|it| (&it.listed.group, it.listed.is_share())));
    let copied = local.iter().filter(|(key, it)| it.last_copy.is_some() && logs.contains_key(&key.at));
    copied
        .filter(|(key, _)| !listed.contains(&(&key.group, key.is_share)))
        .map(|(key, _)| (key.group.clone(), key.is_share))
        .collect()
}

fn copies_any(changes: &PositionChanges, group: &str) -> bool {
    changes.iter().any(|(key, change)| key.group == group && matches!(change, PositionChange::Copy(_)))
}

fn note_kept(groups: BTreeSet<String>, findings: &mut SyncFindings) {
    for group in groups {
        findings.note(
            "it is in use at the target, and keeps its own offsets; compare them with drave group show"
                .into(),
            &format!("group {group}"),
        );
    }
}

/// Outside the log, `auto.offset.reset` would skip or repeat records.
fn within(offset: Offset, log: &Range<Offset>) -> Offset {
    offset.min(log.end).max(log.start)
}
