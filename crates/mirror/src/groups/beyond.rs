//! The progress of share groups beyond their start offsets: finished records, and the failed deliveries of others.

use super::Copies;
use super::plan::{GroupPosition, LocalPositions, PositionChange, PositionKey, SourceProgress};
use crate::supervisor::SyncFindings;
use crate::{Mirror, MirrorResult, item_error};
use client::ClusterClient;
use common::mirror::MirrorState;
use common::types::{
    ErrorCode, PortableProgress, SharePartitionKey, ShareStateBatch, StoredDeliveryState, TopicPartition,
};
use futures_util::future::try_join;
use futures_util::future::try_join_all;
use host::steps::{StepResult, retry_during_failover};
use std::collections::BTreeSet;

const PARALLEL_READS: usize = 16;

/// Replaces the start offsets in `progress` by the whole progress, where the source reports it. A group for which
/// that fails is left out of the pass, because its start offset alone would erase the earlier copy.
pub(super) async fn read_source(
    source: &mut ClusterClient,
    progress: &mut SourceProgress,
    (copies, state): (&Copies, MirrorState),
    findings: &mut SyncFindings,
) -> MirrorResult<()> {
    let topics = BTreeSet::from_iter(copies.keys().map(String::as_str));
    let shared = progress.positions.keys().filter(|key| key.is_share);
    for group in BTreeSet::from_iter(shared.map(|key| key.group.clone())) {
        let found = match source.share_progress(&group, &topics).await {
            Ok(found) => found,
            Err(error) if state == MirrorState::Promoting => {
                return Err(error.code().unwrap_or(ErrorCode::CoordinatorNotAvailable).into());
            }
            Err(error) => {
                findings.group_failed(&group, item_error(&error, "Describe"));
                progress.positions.retain(|key, _| !key.is_share || key.group != group);
                progress.complete.remove(&(group, true));
                continue;
            }
        };
        for ((topic, partition), (whole, _)) in found {
            let at = TopicPartition { topic: copies[&topic].id, partition };
            let key = PositionKey { group: group.clone(), is_share: true, at };
            if let Some(position) = progress.positions.get_mut(&key) {
                *position = GroupPosition::of_share(&whole, 0);
                progress.whole.insert(key);
            }
        }
    }
    Ok(())
}

/// Adds this cluster's progress beyond the `wanted` start offsets.
pub(super) async fn read_local(
    mirror: &Mirror,
    local: &mut LocalPositions,
    is_wanted: impl Fn(&PositionKey) -> bool,
) -> StepResult<()> {
    let states = &mirror.services.steps.share_state;
    let wanted = local.iter_mut().filter(|(key, _)| key.is_share && is_wanted(key));
    for some in Vec::from_iter(wanted).chunks_mut(PARALLEL_READS) {
        let keys = Vec::from_iter(
            some.iter().map(|(key, _)| SharePartitionKey { group: key.group.clone(), partition: key.at }),
        );
        let mut reads = vec![];
        for key in &keys {
            reads.push(retry_during_failover(|| {
                try_join(states.peek(key.clone()), states.leases(key.clone()))
            }));
        }
        for ((_, own), (stored, leases)) in some.iter_mut().zip(try_join_all(reads).await?) {
            let Some(state) = stored.map(|it| it.state) else { continue };
            own.beyond = GroupPosition::of_share(&PortableProgress::of(&state), 0).beyond;
            own.has_leases = leases.records.range_count() > 0;
            own.has_own_outcomes = state.batches.iter().any(was_finished_here);
        }
    }
    Ok(())
}

/// Follows the step that has set the start offsets, and with them a new state epoch for the partitions' leaders.
pub(super) async fn write(
    mirror: &Mirror,
    group: &str,
    changes: &[(TopicPartition, &PositionChange)],
) -> StepResult<()> {
    let states = &mirror.services.steps.share_state;
    for (partition, change) in changes {
        let (PositionChange::Copy(position) | PositionChange::Move(position)) = change else { continue };
        let Some(beyond) = &position.beyond else { continue };
        let key = SharePartitionKey { group: group.into(), partition: *partition };
        retry_during_failover(|| states.replace(key.clone(), |it| beyond.apply_to(&mut it.state))).await?;
    }
    Ok(())
}

/// See [`PortableProgress::apply_to`].
fn was_finished_here(batch: &ShareStateBatch) -> bool {
    batch.state != StoredDeliveryState::Available && batch.delivery_count > 0
}
