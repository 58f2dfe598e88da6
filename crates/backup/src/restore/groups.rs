//! Restores the settings of groups, and their progress within the restored offsets.

use super::Restore;
use crate::error::{BackupError, BackupResult};
use common::types::{
    GivenUpRange, LetterSpan, LoadedShareState, Offset, SharePartitionKey, ShareStateChange, TopicPartition,
    Uuid,
};
use coordinator::group::backup::SavedOffset;
use futures_util::future::join_all;
use host::steps::BackupStep;
use host::steps::retry_during_failover;
use metadata::controller::OFFSETS_TOPIC;
use metadata::image::{ConfigResource, ResourceKind};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tiered::PartitionRestore;

const PARALLEL_GROUPS: usize = 16;
/// With the longest metadata, they still fit into one batch.
const OFFSETS_PER_COMMIT: usize = 100;

#[derive(Default)]
struct Progress {
    offsets: Vec<SavedOffset>,
    share_states: Vec<(TopicPartition, ShareStateChange)>,
}

impl Restore<'_> {
    /// A member would start in a new topic without its offsets, and its commits would take their place.
    pub(super) async fn check_no_members(&self) -> BackupResult<()> {
        if self.metadata().image().topics.by_name(OFFSETS_TOPIC).is_none() {
            return Ok(());
        }
        let is_new = |at: TopicPartition| self.is_chosen(at) && self.restored(at.topic).is_none();
        let consumers = self
            .backup
            .offsets
            .iter()
            .flatten()
            .filter(|(_, offsets)| offsets.iter().any(|saved| is_new(saved.at)));
        let shared = self.backup.share_states.iter().flatten().filter(|(key, _)| is_new(key.partition));
        let groups: BTreeSet<_> =
            consumers.map(|(group, _)| group).chain(shared.map(|(key, _)| &key.group)).collect();
        let mut active = vec![];
        for group in groups {
            if self.cx.services.steps.has_members(group).await? {
                active.push(group.clone());
            }
        }
        if active.is_empty() {
            return Ok(());
        }
        Err(BackupError::ActiveGroups(active))
    }

    /// Names the groups whose saved progress lies below the restored records.
    pub(super) fn warn_of_skipped_offsets(&self, source: Uuid, name: &str, plans: &[PartitionRestore]) {
        if self.options.new_name.is_some() {
            return;
        }
        let consumers =
            self.backup.offsets.iter().flatten().flat_map(|(group, offsets)| {
                offsets.iter().map(move |saved| (group, saved.at, saved.offset))
            });
        let shared = self
            .backup
            .share_states
            .iter()
            .flatten()
            .filter_map(|(key, saved)| Some((&key.group, key.partition, saved.state.finished_end()?)));
        for (group, at, offset) in consumers.chain(shared).filter(|(_, at, _)| at.topic == source) {
            let start = plans.get(at.partition as usize).map_or(0, |plan| plan.offsets().start);
            if (0..start).contains(&offset) {
                self.job.warn(format!(
                    "group {group} skips offsets {offset} to {} of {name}-{}, which are not restored",
                    start - 1,
                    at.partition
                ));
            }
        }
    }

    fn is_chosen(&self, at: TopicPartition) -> bool {
        let topic = self.backup.topics.get(&at.topic);
        self.parts.contains(&at.topic)
            || topic
                .is_some_and(|topic| self.options.topic.as_ref().is_none_or(|chosen| *chosen == topic.name))
    }

    fn report_kept(&self, group: &str, at: TopicPartition, own: Offset, saved: Offset) {
        if let Some(topic) = self.metadata().image().topics.by_id(at.topic).filter(|_| own != saved) {
            self.job.warn(format!(
                "group {group} keeps offset {own} in {}-{}, although the backup has {saved}; if it started before its \
                 offsets were restored, correct that with `drave group seek`",
                topic.name, at.partition
            ));
        }
    }

    pub(super) async fn restore_groups(&self) {
        let groups = self.progress();
        let mut configs = BTreeMap::from_iter(self.backup.configs.clone());
        for (group, progress) in &groups {
            if !progress.share_states.is_empty() {
                let own = configs.entry(ConfigResource::group(group)).or_default();
                let limit = self.defaults.for_share_group(own);
                own.extend(limit);
                own.append(
                    &mut self
                        .defaults
                        .share_defaults()
                        .to_keep(own, self.metadata().image().share_defaults()),
                );
            }
        }
        configs.retain(|_, values| !values.is_empty());
        for (resource, values) in &configs {
            if resource.kind == ResourceKind::Group
                && (self.options.topic.is_none() || groups.contains_key(&resource.name))
            {
                self.job.check(
                    &format!("settings of group {}", resource.name),
                    self.restore_group_settings(resource, values).await,
                );
            }
        }
        for some in Vec::from_iter(groups).chunks(PARALLEL_GROUPS) {
            let outcomes =
                join_all(some.iter().map(|(group, progress)| self.restore_group(group, progress))).await;
            for ((group, _), outcome) in some.iter().zip(outcomes) {
                self.job.check(&format!("group {group}"), outcome);
            }
        }
    }

    /// The restored partition and its restored offsets.
    fn counterpart(&self, saved: TopicPartition) -> Option<(TopicPartition, Range<Offset>)> {
        let topic = self.restored(saved.topic)?;
        Some((
            TopicPartition { topic: topic.id, ..saved },
            topic.origin.as_ref()?.offsets_of(saved.partition)?.clone(),
        ))
    }

    fn progress(&self) -> BTreeMap<String, Progress> {
        let chosen = |saved| self.counterpart(saved).filter(|_| self.is_chosen(saved));
        let mut groups = BTreeMap::<_, Progress>::new();
        for (group, offsets) in self.backup.offsets.iter().flatten() {
            for saved in offsets {
                let Some((at, range)) = chosen(saved.at) else { continue };
                // Outside the log, `auto.offset.reset` could skip records.
                let offset = saved.offset.min(range.end).max(range.start);
                groups.entry(group.clone()).or_default().offsets.push(SavedOffset {
                    at,
                    offset,
                    ..saved.clone()
                });
            }
        }
        for (key, LoadedShareState { state, history }) in self.backup.share_states.iter().flatten() {
            let Some((at, range)) = chosen(key.partition) else { continue };
            let mut state = state.clone();
            state.truncate(range.end);
            let given_up = history.iter().flat_map(|history| history.given_up.within(0, range.end - 1));
            let given_up = given_up.map(|range| self.with_restored_source(range)).collect();
            let change = ShareStateChange { state, replaces: true, given_up };
            groups.entry(key.group.clone()).or_default().share_states.push((at, change));
        }
        groups
    }

    /// The dead letters may have been restored too, or have stayed in this cluster.
    fn with_restored_source(&self, range: GivenUpRange) -> GivenUpRange {
        let Some(LetterSpan { at, epoch, last, .. }) = range.letters() else { return range };
        let restored = self.counterpart(at);
        if restored.is_none() && self.metadata().image().topics.is_kept(at.topic) {
            return range;
        }
        let letters = restored.filter(|(_, offsets)| last < offsets.end);
        range.with_letters_in(letters.map(|(at, _)| {
            // Batches that return to disk are appended in the epochs of the restored partition.
            let image = self.metadata().image();
            let restored = image.topics.by_id(at.topic).and_then(|topic| topic.partition(at.partition));
            (at, restored.map_or(epoch, |it| it.leader_epoch.max(epoch)))
        }))
    }

    async fn restore_group(&self, group: &str, progress: &Progress) -> BackupResult<()> {
        for some in progress.offsets.chunks(OFFSETS_PER_COMMIT) {
            let step = BackupStep::RestoreOffsets { group: group.into(), offsets: some.to_vec() };
            for (saved, own) in some
                .iter()
                .zip(self.cx.services.steps.ask_coordinator::<Vec<Option<Offset>>>(group, step).await?)
            {
                self.report_kept(group, saved.at, own.unwrap_or(saved.offset), saved.offset);
            }
        }
        let (key, mut missing) = (|partition| SharePartitionKey { group: group.into(), partition }, vec![]);
        for (at, change) in &progress.share_states {
            let summary =
                retry_during_failover(|| self.cx.services.steps.share_state.summary(key(*at))).await?;
            // A state that no leader has read is left from an interrupted restore.
            if summary.is_none_or(|found| {
                found.leader_epoch.known().is_none() && found.start_offset == change.state.start_offset
            }) {
                missing.push((*at, change));
            } else if let Some((own, saved)) =
                summary.and_then(|found| found.start_offset).zip(change.state.start_offset)
            {
                self.report_kept(group, *at, own, saved);
            }
        }
        if !missing.is_empty() {
            let starts = missing.iter().map(|(at, change)| (*at, change.state.start_offset)).collect();
            self.cx
                .services
                .steps
                .ask_coordinator::<()>(group, BackupStep::CreateShareStates { group: group.into(), starts })
                .await?;
        }
        for (at, change) in missing {
            let states = &self.cx.services.steps.share_state;
            retry_during_failover(|| states.replace(key(at), |it| it.clone_from(change))).await?;
        }
        Ok(())
    }
}
