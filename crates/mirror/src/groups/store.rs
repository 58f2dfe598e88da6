//! Reads and writes the progress of groups at this cluster's coordinators.

use super::plan::{
    GroupPosition, LocalPosition, LocalPositions, PositionChange, PositionChanges, PositionKey,
};
use super::slice::GroupSlice;
use crate::Mirror;
use common::types::{SharePartitionKey, TopicPartition, Uuid};
use coordinator::group::backup::SavedOffset;
use coordinator::mirrored::{LastCopy, StoredPosition};
use futures_util::future::{join_all, try_join_all};
use host::steps::{BackupStep, MirrorStep, StepError, StepResult, retry_during_failover};
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::{BTreeMap, BTreeSet};

const PARALLEL_GROUPS: usize = 16;
/// With the longest metadata, they still fit into one batch.
const OFFSETS_PER_COMMIT: usize = 100;

type GroupChanges<'a> = [(TopicPartition, &'a PositionChange)];

impl PositionChange {
    fn last_copy(&self) -> Option<LastCopy> {
        match self {
            PositionChange::Copy(position) => Some(LastCopy::Copied(position.offset)),
            PositionChange::Remember(last_copy) => *last_copy,
            PositionChange::Move(_) | PositionChange::Remove => None,
        }
    }
}

impl Mirror {
    /// Slices for the offsets in these topics, and for so many `groups` of the source. Groups spread evenly over the
    /// partitions of `__consumer_offsets`, so the first partition stands for all.
    pub(super) async fn slices(&self, topics: &BTreeSet<Uuid>, groups: usize) -> StepResult<Vec<GroupSlice>> {
        let (partitions, mut sample) = (self.services.steps.partition_count(OFFSETS_TOPIC), 0);
        if partitions > 0 {
            let step = |partition| read_offsets(partition, topics);
            sample = self.read_partitions::<IgnoredAny>(OFFSETS_TOPIC, vec![0], step).await?.concat().len();
        }
        Ok(GroupSlice::divide(partitions, groups, sample * partitions as usize))
    }

    /// Has the positions of the slice's groups, at least in these topics.
    pub(super) async fn stored_positions(
        &self,
        topics: &BTreeSet<Uuid>,
        slice: GroupSlice,
    ) -> StepResult<LocalPositions> {
        let steps = &self.services.steps;
        let of_offsets = slice.offsets_partitions(steps.partition_count(OFFSETS_TOPIC));
        let of_shares = Vec::from_iter(
            (0..steps.partition_count(SHARE_STATE_TOPIC)).filter(|_| slice.has_share_groups()),
        );
        let offsets_step = |partition| read_offsets(partition, topics);
        let starts_step = |partition| BackupStep::Mirror(MirrorStep::ReadShareStarts { partition });
        let offsets = self.read_partitions(OFFSETS_TOPIC, of_offsets, offsets_step).await?;
        let starts = self.read_partitions(SHARE_STATE_TOPIC, of_shares, starts_step).await?;
        let keyed = |is_share| {
            move |StoredPosition { group, at, offset, metadata, last_copy, changed_at }| {
                (
                    PositionKey { group, is_share, at },
                    LocalPosition { offset, metadata, last_copy, changed_at, ..LocalPosition::default() },
                )
            }
        };
        // Each coordinator's list is freed as the map grows.
        let offsets = offsets.into_iter().flatten().map(keyed(false));
        let all = offsets.chain(starts.into_iter().flatten().map(keyed(true)));
        Ok(all.filter(|(key, _)| slice.contains(&key.group, key.is_share)).collect())
    }

    async fn read_partitions<T: DeserializeOwned>(
        &self,
        topic: &str,
        partitions: Vec<i32>,
        step: impl Fn(i32) -> BackupStep + Copy,
    ) -> StepResult<Vec<Vec<T>>> {
        self.services.steps.ask_coordinators(topic, partitions, step).await.into_iter().collect()
    }

    /// Returns the errors by group.
    pub(super) async fn write_changes(&self, changes: &PositionChanges) -> BTreeMap<String, StepError> {
        let (mut groups, mut failed) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (key, change) in changes {
            groups.entry((key.group.as_str(), key.is_share)).or_default().push((key.at, change));
        }
        let groups = Vec::from_iter(groups);
        for some in groups.chunks(PARALLEL_GROUPS) {
            let mut writes = vec![];
            for ((group, is_share), changes) in some {
                writes.push(self.write_group(group, *is_share, changes));
            }
            for (((group, _), _), outcome) in some.iter().zip(join_all(writes).await) {
                failed.extend(outcome.err().map(|error| (group.to_string(), error)));
            }
        }
        failed
    }

    async fn write_group(&self, group: &str, is_share: bool, changes: &GroupChanges<'_>) -> StepResult<()> {
        for some in changes.chunks(OFFSETS_PER_COMMIT) {
            let steps = if is_share { share_steps(group, some) } else { offset_steps(group, some) };
            for step in steps {
                self.services.steps.ask_coordinator::<()>(group, step).await?;
            }
            if is_share {
                super::beyond::write(self, group, some).await?;
                self.remember_share_starts(group, some).await?;
            }
        }
        Ok(())
    }

    /// After a crash before this step, the start offset still follows forwards, and the next pass repairs the copy.
    async fn remember_share_starts(&self, group: &str, changes: &GroupChanges<'_>) -> StepResult<()> {
        let mut writes = vec![];
        for (at, change) in changes {
            if matches!(change, PositionChange::Copy(_) | PositionChange::Remember(_)) {
                let key = SharePartitionKey { group: group.into(), partition: *at };
                writes.push(self.remember_share_start(key, change.last_copy()));
            }
        }
        try_join_all(writes).await.map(drop)
    }

    async fn remember_share_start(
        &self,
        key: SharePartitionKey,
        last_copy: Option<LastCopy>,
    ) -> StepResult<()> {
        let step = MirrorStep::RememberShareStart { key: key.clone(), last_copy };
        retry_during_failover(|| self.services.steps.ask_share_coordinator(&key, step.clone())).await
    }
}

fn read_offsets(partition: i32, topics: &BTreeSet<Uuid>) -> BackupStep {
    BackupStep::Mirror(MirrorStep::ReadOffsets { partition, topics: topics.clone() })
}

/// A share partition without a start offset applies `share.auto.offset.reset`, like one without a state.
fn share_steps(group: &str, changes: &GroupChanges<'_>) -> Vec<BackupStep> {
    let starts = Vec::from_iter(changes.iter().filter_map(|(at, change)| match change {
        PositionChange::Copy(position) | PositionChange::Move(position) => Some((*at, Some(position.offset))),
        PositionChange::Remove => Some((*at, None)),
        PositionChange::Remember(_) => None,
    }));
    Vec::from_iter(
        (!starts.is_empty()).then(|| BackupStep::CreateShareStates { group: group.into(), starts }),
    )
}

/// The last copies come first, because only they can change while the group has members.
fn offset_steps(group: &str, changes: &GroupChanges<'_>) -> Vec<BackupStep> {
    let (mut copies, mut copied, mut moved, mut partitions) = (vec![], vec![], vec![], vec![]);
    for (at, change) in changes {
        let saved = |position: &GroupPosition| SavedOffset {
            at: *at,
            offset: position.offset,
            metadata: position.metadata.clone(),
        };
        match change {
            PositionChange::Copy(position) => copied.push(saved(position)),
            PositionChange::Move(position) => moved.push(saved(position)),
            PositionChange::Remember(last_copy) => copies.push((*at, *last_copy)),
            PositionChange::Remove => partitions.push(*at),
        }
    }
    let group = || group.to_owned();
    let steps = [
        (!copies.is_empty()).then(|| MirrorStep::RememberOffsets { group: group(), copies }),
        (!copied.is_empty()).then(|| MirrorStep::CopyOffsets { group: group(), offsets: copied }),
        (!partitions.is_empty()).then(|| MirrorStep::RemoveOffsets { group: group(), partitions }),
    ];
    let plain = (!moved.is_empty()).then(|| BackupStep::SetOffsets { group: group(), offsets: moved });
    steps.into_iter().flatten().map(BackupStep::Mirror).chain(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use PositionChange::*;

    fn step_name(step: &BackupStep) -> &'static str {
        match step {
            BackupStep::Mirror(MirrorStep::RememberOffsets { .. }) => "remember",
            BackupStep::Mirror(MirrorStep::CopyOffsets { .. }) => "copy",
            BackupStep::Mirror(MirrorStep::RemoveOffsets { .. }) => "remove",
            BackupStep::SetOffsets { .. } => "set",
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_last_copies_are_written_before_the_offsets() {
        let position = || GroupPosition { offset: 7, ..Default::default() };
        let at = TopicPartition { topic: Default::default(), partition: 0 };
        let changes = [Move(position()), Remove, Copy(position()), Remember(None)];
        let steps = offset_steps("g", &Vec::from_iter(changes.iter().map(|it| (at, it))));
        assert_eq!(Vec::from_iter(steps.iter().map(step_name)), ["remember", "copy", "remove", "set"]);
    }
}
