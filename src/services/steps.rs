//! Performs the steps of backups, restores and mirrors on this broker's coordinators and partition leaders.

use crate::services::share_groups::share_state::LocalShareCoordinator;
use crate::services::topics::auto_create;
use bytes::Bytes;
use common::types::{ErrorCode, Offset};
use coordinator::group::command::CommitReply;
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::machine::GroupMachine;
use coordinator::group::share::command::AlterShareOffsets;
use coordinator::transaction::coordinator::TransactionCoordinator;
use futures_util::future::join_all;
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::private_call::to_json;
use host::steps::{
    BackupStep, InstantAction, InstantStep, MirrorStep, POLL_INTERVAL, StepHandler, TIMEOUT, UploadProgress,
};
use metadata::controller::OFFSETS_TOPIC;
use replication::partition::replica::{BackupCopy, PinRequest, Replica};
use share::leader::{SessionMember, ShareLeader};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

pub(super) struct LocalSteps {
    pub broker: LocalBroker,
    pub groups: Arc<GroupCoordinator>,
    pub share_coordinator: Arc<LocalShareCoordinator>,
    pub share_leader: Arc<ShareLeader>,
    pub transactions: Arc<TransactionCoordinator>,
}

impl StepHandler for LocalSteps {
    fn perform(&self, step: BackupStep) -> BoxFuture<'_, Result<Bytes, ErrorCode>> {
        self.perform_step(step).boxed()
    }

    fn perform_for_instant(
        &self,
        InstantStep { action, partitions }: InstantStep,
    ) -> BoxFuture<'_, Result<Bytes, ErrorCode>> {
        let (transactions, replicas, led) =
            (&self.transactions, &self.broker.replicas, partitions.into_iter());
        Box::pin(async move {
            Ok(match action {
                InstantAction::Hold(id) => {
                    to_json(join_all(led.map(|(at, _)| transactions.hold_commits(at.partition, id))).await)
                }
                InstantAction::Release(id) => {
                    to_json(join_all(led.map(|(at, _)| transactions.release_commits(at.partition, id))).await)
                }
                InstantAction::Cut(number) => to_json(Vec::from_iter(
                    led.map(|(at, epoch)| replicas.get(at)?.cut_for_backup(number, epoch)),
                )),
            })
        })
    }

    fn create_offsets_topic(&self) -> BoxFuture<'_, ()> {
        auto_create::for_broker(&self.broker, OFFSETS_TOPIC).boxed()
    }
}

impl LocalSteps {
    async fn perform_step(&self, step: BackupStep) -> Result<Bytes, ErrorCode> {
        let (groups, replicas) = (&self.groups, &self.broker.replicas);
        match step {
            BackupStep::ReadOffsets { partition } => groups.saved_offsets(partition).await.map(to_json),
            BackupStep::ReadShareStates { partition } => {
                self.share_coordinator.states(partition).await.map(to_json)
            }
            BackupStep::Upload(partitions) => Ok(to_json(Vec::from_iter(
                partitions.into_iter().map(|(at, goal)| upload(&*replicas.get(at)?, goal)),
            ))),
            BackupStep::Reserve { number, partitions } => {
                let reserve = |at| replicas.get(at)?.reserve_for_backup(number);
                Ok(to_json(Vec::from_iter(partitions.into_iter().map(reserve))))
            }
            BackupStep::Pin { number, repairs, partitions } => {
                let pin =
                    |(at, epoch, goal)| pin(&*replicas.get(at)?, goal, PinRequest { number, repairs, epoch });
                Ok(to_json(Vec::from_iter(partitions.into_iter().map(pin))))
            }
            BackupStep::AwaitMarkers { partition } => {
                await_markers(|| self.transactions.committing(partition)).await.map(to_json)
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
                let image = self.broker.metadata.image();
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
            BackupStep::ReleaseRecords { group, members } => {
                let release = |member: &String| {
                    self.share_leader.release_member(SessionMember { group: &group, member })
                };
                members.iter().for_each(release);
                Ok(to_json(()))
            }
            BackupStep::Mirror(step) => self.perform_for_mirror(step).await,
        }
    }

    async fn perform_for_mirror(&self, step: MirrorStep) -> Result<Bytes, ErrorCode> {
        let (groups, shares) = (&self.groups, &self.share_coordinator);
        match step {
            MirrorStep::ReadOffsets { partition, topics } => {
                groups.stored_positions_in(partition, &topics).await.map(to_json)
            }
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
            MirrorStep::ReadGivenUp { key } => shares.given_up(key).await.map(to_json),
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
        sleep(POLL_INTERVAL).await;
        let current = committing().await?;
        awaited.retain(|transaction| current.contains(transaction));
    }
    Ok(())
}

fn check_committed(reply: CommitReply) -> Result<(), ErrorCode> {
    reply?.into_iter().flat_map(|topic| topic.partitions).find_map(|(_, error)| error).map_or(Ok(()), Err)
}

fn upload(replica: &Replica, goal: Option<Range<Offset>>) -> Result<UploadProgress, ErrorCode> {
    let tiering = replica.tiering();
    let [goal, remote] = tiering.request_upload(goal)?;
    let failure = if tiering.backup_copy() == BackupCopy::Maintained {
        tiering.remote_log().and_then(|log| log.failure.lasting()).map(|(error, _)| error.to_string())
    } else {
        Some(format!("its leader has another value of {}", config::BACKUP_ALL_TOPICS))
    };
    let limit = tiering.upload_limit();
    let awaits_commit = limit <= remote.end && limit < goal.end;
    Ok(UploadProgress { goal, remote, failure, awaits_commit, pinned: None })
}

fn pin(
    replica: &Replica,
    goal: Option<Range<Offset>>,
    request: PinRequest,
) -> Result<UploadProgress, ErrorCode> {
    let progress = upload(replica, goal)?;
    Ok(UploadProgress { pinned: replica.request_pin(request, progress.goal.end)?, ..progress })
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
