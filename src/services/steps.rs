//! The steps of backups, restores and mirrors that run on coordinators and partition leaders. They travel as JSON.

use super::error::{BackupError, BackupResult, RETRY_INTERVAL, patiently};
use crate::services::Services;
use crate::services::private_call::{self, to_json};
use crate::services::topics::auto_create;
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, SharePartitionKey, TopicPartition};
use coordinator::group::backup::SavedOffset;
use coordinator::group::command::CommitReply;
use coordinator::group::machine::GroupMachine;
use coordinator::group::share::command::AlterShareOffsets;
use coordinator::mirrored::LastCopy;
use futures_util::future::join_all;
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use peer::{LeaderCallError, LeaderRoute};
use replication::partition::replica::PinRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tiered::PinnedLog;
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    ReadOffsets {
        partition: i32,
    },
    ReadShareStates {
        partition: i32,
    },
    /// Each partition with the goal of the previous response, if any.
    Upload(Vec<(TopicPartition, Option<Range<Offset>>)>),
    /// From `drave.version` 7. Returns the offset from which each log is reserved.
    Reserve {
        number: u64,
        partitions: Vec<TopicPartition>,
    },
    /// Replaces `Upload` from `drave.version` 7.
    Pin {
        number: u64,
        repairs: bool,
        partitions: Vec<(TopicPartition, LeaderEpoch, Option<Range<Offset>>)>,
    },
    /// From `drave.version` 7. For a partition of `__transaction_state`.
    AwaitMarkers {
        partition: i32,
    },
    HasMembers {
        group: String,
    },
    /// Returns the offsets that the group had already.
    RestoreOffsets {
        group: String,
        offsets: Vec<SavedOffset>,
    },
    SetOffsets {
        group: String,
        offsets: Vec<SavedOffset>,
    },
    CreateShareStates {
        group: String,
        starts: Vec<(TopicPartition, Option<Offset>)>,
    },
    /// From `drave.version` 7.
    Mirror(MirrorStep),
}

/// The steps for the progress of groups in mirrored topics.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorStep {
    ReadOffsets { partition: i32 },
    ReadShareStarts { partition: i32 },
    CopyOffsets { group: String, offsets: Vec<SavedOffset> },
    RemoveOffsets { group: String, partitions: Vec<TopicPartition> },
    RememberOffsets { group: String, copies: Vec<(TopicPartition, Option<LastCopy>)> },
    RememberShareStart { key: SharePartitionKey, last_copy: Option<LastCopy> },
    CountShareRecords { key: SharePartitionKey, log_start: Offset },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UploadProgress {
    pub goal: Range<Offset>,
    pub remote: Range<Offset>,
    /// The reason why waiting will not help soon.
    pub failure: Option<String>,
    pub awaits_commit: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<PinnedLog>,
}

impl BackupStep {
    /// Makes one attempt on the broker that `leader_of` finds.
    pub async fn send<T: DeserializeOwned>(
        self,
        services: &Services,
        leader_of: impl Fn(&MetadataImage) -> Option<BrokerId>,
    ) -> BackupResult<T> {
        let response = match services.leaders.route(leader_of).ok_or(ErrorCode::LeaderNotAvailable)? {
            LeaderRoute::Local => self.perform(services).await?,
            LeaderRoute::Remote(leader) => private_call::send(&leader, &self, TIMEOUT).await??.0,
        };
        Ok(serde_json::from_slice(&response)
            .map_err(|error| LeaderCallError::Malformed(error.to_string()))?)
    }

    pub async fn ask_coordinator<T: DeserializeOwned>(
        &self,
        services: &Services,
        group: &str,
    ) -> BackupResult<T> {
        patiently::<_, BackupError, _>(|| async {
            auto_create::for_broker(&services.broker, OFFSETS_TOPIC).await;
            self.clone().send(services, |image| image.topics.coordinator_of(OFFSETS_TOPIC, group)).await
        })
        .await
    }

    /// Makes one attempt.
    pub async fn ask_share_coordinator<T: DeserializeOwned>(
        self,
        services: &Services,
        key: &SharePartitionKey,
    ) -> BackupResult<T> {
        let key = key.to_string();
        self.send(services, |image| image.topics.coordinator_of(SHARE_STATE_TOPIC, &key)).await
    }

    pub async fn perform(self, services: &Services) -> Result<Bytes, ErrorCode> {
        let groups = &services.groups;
        match self {
            BackupStep::ReadOffsets { partition } => groups.saved_offsets(partition).await.map(to_json),
            BackupStep::ReadShareStates { partition } => {
                services.share_coordinator.states(partition).await.map(to_json)
            }
            BackupStep::Upload(partitions) => Ok(to_json(Vec::from_iter(
                partitions.into_iter().map(|(at, goal)| upload(services, at, goal)),
            ))),
            BackupStep::Reserve { number, partitions } => {
                let reserve = |at| services.broker.replicas.get(at)?.reserve_for_backup(number);
                Ok(to_json(Vec::from_iter(partitions.into_iter().map(reserve))))
            }
            BackupStep::Pin { number, repairs, partitions } => {
                let pin = |(at, epoch, goal)| pin(services, at, goal, PinRequest { number, repairs, epoch });
                Ok(to_json(Vec::from_iter(partitions.into_iter().map(pin))))
            }
            BackupStep::AwaitMarkers { partition } => {
                await_markers(|| services.transactions.committing(partition)).await.map(to_json)
            }
            BackupStep::HasMembers { group } => {
                groups.query(&group, |machine| machine.has_members(&group)).await.map(to_json)
            }
            BackupStep::RestoreOffsets { group, offsets } => {
                let own = |machine: &GroupMachine| {
                    Vec::from_iter(offsets.iter().map(|saved| machine.committed_in(&group, saved.at)))
                };
                let own = groups.query(&group, own).await?;
                let topics = groups.execute(&group, |machine, ticket, now| {
                    machine.restore_offsets(&group, offsets, ticket, now)
                });
                check_committed(topics.await?).map(|()| to_json(own))
            }
            BackupStep::SetOffsets { group, offsets } => {
                let topics = groups.execute(&group, |machine, ticket, now| {
                    machine.commit_saved(&group, offsets, ticket, now)
                });
                check_committed(topics.await?).map(to_json)
            }
            BackupStep::CreateShareStates { group, starts } => {
                let image = services.broker.metadata.image();
                if starts.iter().any(|(at, _)| image.topics.partition(*at).is_none()) {
                    return Err(ErrorCode::UnknownTopicId);
                }
                let alter =
                    AlterShareOffsets { group: group.clone(), start_offsets: starts.into_iter().collect() };
                groups
                    .execute(&group, |machine, ticket, now| machine.alter_share_offsets(alter, ticket, now))
                    .await?
                    .map(to_json)
            }
            BackupStep::Mirror(step) => step.perform(services).await,
        }
    }
}

impl MirrorStep {
    async fn perform(self, services: &Services) -> Result<Bytes, ErrorCode> {
        let (groups, shares) = (&services.groups, &services.share_coordinator);
        match self {
            MirrorStep::ReadOffsets { partition } => groups.stored_positions(partition).await.map(to_json),
            MirrorStep::ReadShareStarts { partition } => {
                shares.stored_positions(partition).await.map(to_json)
            }
            MirrorStep::CopyOffsets { group, offsets } => {
                let topics = groups.execute(&group, |machine, ticket, now| {
                    machine.copy_offsets(&group, offsets, ticket, now)
                });
                check_committed(topics.await?).map(to_json)
            }
            MirrorStep::RemoveOffsets { group, partitions } => groups
                .execute(&group, |machine, ticket, _| machine.remove_copies(&group, partitions, ticket))
                .await?
                .map(to_json),
            MirrorStep::RememberOffsets { group, copies } => groups
                .execute(&group, |machine, ticket, _| machine.remember_copies(&group, copies, ticket))
                .await
                .map(to_json),
            MirrorStep::RememberShareStart { key, last_copy } => {
                shares.remember_copy(key, last_copy).await.map(to_json)
            }
            MirrorStep::CountShareRecords { key, log_start } => {
                shares.counts(key, log_start).await.map(to_json)
            }
        }
    }
}

/// Waits only for the transactions that are committing now.
async fn await_markers<T: Ord, F: Future<Output = Result<BTreeSet<T>, ErrorCode>>>(
    committing: impl Fn() -> F,
) -> Result<(), ErrorCode> {
    let deadline = Instant::now() + TIMEOUT / 2;
    let mut awaited = committing().await?;
    while !awaited.is_empty() {
        if Instant::now() >= deadline {
            return Err(ErrorCode::RequestTimedOut);
        }
        sleep(RETRY_INTERVAL).await;
        let current = committing().await?;
        awaited.retain(|transaction| current.contains(transaction));
    }
    Ok(())
}

fn check_committed(reply: CommitReply) -> Result<(), ErrorCode> {
    reply?.into_iter().flat_map(|topic| topic.partitions).find_map(|(_, error)| error).map_or(Ok(()), Err)
}

fn upload(
    services: &Services,
    at: TopicPartition,
    goal: Option<Range<Offset>>,
) -> Result<UploadProgress, ErrorCode> {
    let replica = services.broker.replicas.get(at)?;
    let [goal, remote] = replica.tiering().request_upload(goal)?;
    let failure = replica
        .tiering()
        .remote_log()
        .and_then(|log| log.failure.lasting())
        .map(|(error, _)| error.to_string());
    let awaits_commit = replica.published_offsets().last_stable <= remote.end && remote.end < goal.end;
    Ok(UploadProgress { goal, remote, failure, awaits_commit, pinned: None })
}

fn pin(
    services: &Services,
    at: TopicPartition,
    goal: Option<Range<Offset>>,
    request: PinRequest,
) -> Result<UploadProgress, ErrorCode> {
    let progress = upload(services, at, goal)?;
    let pinned = services.broker.replicas.get(at)?.request_pin(request, progress.goal.end)?;
    Ok(UploadProgress { pinned, ..progress })
}

/// Sends one step to each leader. `step` receives that broker's partitions with their leader epochs.
pub(super) async fn ask_leaders<T: DeserializeOwned + Clone>(
    services: &Services,
    partitions: Vec<TopicPartition>,
    step: impl Fn(Vec<(TopicPartition, LeaderEpoch)>) -> BackupStep,
) -> Vec<(TopicPartition, BackupResult<T>)> {
    let (image, mut by_leader) = (services.broker.metadata.image(), BTreeMap::<_, Vec<_>>::new());
    for at in partitions {
        let (leader, epoch) = image
            .topics
            .partition(at)
            .map_or((None, LeaderEpoch::NONE), |known| (known.leader, known.leader_epoch));
        by_leader.entry(leader).or_default().push((at, epoch));
    }
    let mut calls = vec![];
    for led in by_leader.into_values() {
        calls.push(ask_leader::<T>(services, step(led.clone()), led));
    }
    join_all(calls).await.concat()
}

async fn ask_leader<T: DeserializeOwned + Clone>(
    services: &Services,
    step: BackupStep,
    led: Vec<(TopicPartition, LeaderEpoch)>,
) -> Vec<(TopicPartition, BackupResult<T>)> {
    let first = led[0].0;
    let outcomes: BackupResult<Vec<Result<T, ErrorCode>>> =
        step.send(services, |image| image.topics.partition(first)?.leader).await;
    let outcome = |nth: usize| -> BackupResult<T> {
        let all = outcomes.as_ref().map_err(BackupError::clone)?;
        Ok(all.get(nth).cloned().ok_or(ErrorCode::UnknownServerError)??)
    };
    led.iter().enumerate().map(|(nth, (at, _))| (*at, outcome(nth))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;

    #[tokio::test(start_paused = true)]
    async fn a_backup_waits_for_the_markers_of_earlier_commits_only() {
        let start = Instant::now();
        let one_per_second = || ready(Ok(BTreeSet::from([start.elapsed().as_secs()])));
        assert_eq!((await_markers(one_per_second).await, start.elapsed().as_secs()), (Ok(()), 1));
        let stuck = || ready(Ok(BTreeSet::from([0])));
        assert_eq!(await_markers(stuck).await, Err(ErrorCode::RequestTimedOut));
    }
}
