//! The steps of backups, restores and mirrors that run on coordinators and partition leaders: reading and writing the
//! progress of groups, and uploading logs. A group coordinator also has leaders release records. They travel as JSON.

use crate::LocalBroker;
use crate::private_call::{Encoded, PrivateCall};
use bytes::Bytes;
use common::retries::RetryBackoff;
use common::types::{
    BrokerId, ErrorCode, GivenUpRange, LeaderEpoch, Offset, SharePartitionKey, TopicPartition, Uuid,
};
use coordinator::group::backup::SavedOffset;
use coordinator::mirrored::LastCopy;
use coordinator::share::counts::ShareCounts;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{self, StreamExt};
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use peer::{LeaderCallError, LeaderClient, LeaderRoute, ShareStateClient};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tiered::{PinnedLog, TierError};
use tokio::time::{Instant, timeout_at};
use transport::wire::tagged;

pub const STEP_CALL: PrivateCall<BackupStep, Encoded> = PrivateCall::new(tagged::BACKUP_STEP);
pub const INSTANT_CALL: PrivateCall<InstantStep, Encoded> = PrivateCall::new(tagged::BACKUP_INSTANT);
/// The time within which a step is answered.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Covers an election, and the time in which a coordinator loads its state.
pub const FAILOVER_TIME: Duration = Duration::from_secs(15);
/// Between two looks at the progress of a job.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A broker usually learns of a change in the metadata within this time.
pub const FIRST_RETRY: Duration = Duration::from_millis(10);
const CONCURRENT_REQUESTS: usize = 32;

/// Sends each step to the broker that can perform it, which may be this one.
pub struct Steps {
    pub broker: LocalBroker,
    pub leaders: LeaderClient,
    /// The share coordinators of all brokers.
    pub share_state: Arc<ShareStateClient>,
    pub local: Box<dyn StepHandler>,
}

/// The coordinators and leaders of this broker.
pub trait StepHandler: Send + Sync {
    /// The response is JSON.
    fn perform(&self, step: BackupStep) -> BoxFuture<'_, Result<Bytes, ErrorCode>>;

    /// The response is JSON: a result for each partition.
    fn perform_for_instant(&self, step: InstantStep) -> BoxFuture<'_, Result<Bytes, ErrorCode>>;

    /// Creates `__consumer_offsets` unless it exists.
    fn create_offsets_topic(&self) -> BoxFuture<'_, ()>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    #[error(transparent)]
    Call(#[from] LeaderCallError),
    #[error("{0}")]
    Cluster(ErrorCode),
    /// The progress of a group can be set only while it has no members.
    #[error("it has members: stop them, and run the command again")]
    HasMembers,
}

pub type StepResult<T> = Result<T, StepError>;

/// An error of an operation that [`retry_during_failover`] repeats.
pub trait MayPass {
    /// Whether a later attempt can succeed without an administrator.
    fn may_pass(&self) -> bool;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    ReadOffsets {
        partition: i32,
    },
    ReadShareStates {
        partition: i32,
    },
    /// Like `Pin`, without a manifest. Only 0.8.0 sends it, for a backup that began before its cluster was lifted.
    Upload(Vec<(TopicPartition, Option<Range<Offset>>)>),
    /// Returns the offset from which each log is reserved.
    Reserve {
        number: u64,
        partitions: Vec<TopicPartition>,
    },
    /// Each partition comes with the goal of the previous response, if any.
    Pin {
        number: u64,
        repairs: bool,
        partitions: Vec<(TopicPartition, LeaderEpoch, Option<Range<Offset>>)>,
    },
    /// For a partition of `__transaction_state`.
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
    Mirror(MirrorStep),
    /// For a broker that leads partitions of the group.
    ReleaseRecords {
        group: String,
        members: Vec<String>,
    },
}

/// A step with which a backup chooses its instant, for the partitions that a broker leads in these epochs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InstantStep {
    pub action: InstantAction,
    pub partitions: Vec<(TopicPartition, LeaderEpoch)>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstantAction {
    /// For `__transaction_state`, with the id of the hold. Returns whether the earlier commits have their markers.
    Hold(u64),
    /// Returns whether the hold was unbroken.
    Release(u64),
    /// With the number of the backup. Returns a `LeaderCut`.
    Cut(u64),
}

/// The requests of both private calls.
enum AnyStep {
    Backup(BackupStep),
    Instant(InstantStep),
}

impl From<BackupStep> for AnyStep {
    fn from(step: BackupStep) -> AnyStep {
        AnyStep::Backup(step)
    }
}

/// The steps for the progress of groups in mirrored topics.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorStep {
    ReadOffsets { partition: i32, topics: BTreeSet<Uuid> },
    ReadShareStarts { partition: i32 },
    CopyOffsets { group: String, offsets: Vec<SavedOffset> },
    RemoveOffsets { group: String, partitions: Vec<TopicPartition> },
    RememberOffsets { group: String, copies: Vec<(TopicPartition, Option<LastCopy>)> },
    RememberShareStart { key: SharePartitionKey, last_copy: Option<LastCopy> },
    CountShareRecords { key: SharePartitionKey, log_start: Offset },
    ReadGivenUp { key: SharePartitionKey },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadProgress {
    pub goal: Range<Offset>,
    pub remote: Range<Offset>,
    /// The reason why waiting will not help soon.
    pub failure: Option<String>,
    pub awaits_commit: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<PinnedLog>,
}

impl From<ErrorCode> for StepError {
    fn from(code: ErrorCode) -> StepError {
        match code {
            ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => StepError::HasMembers,
            code => StepError::Cluster(code),
        }
    }
}

impl MayPass for StepError {
    fn may_pass(&self) -> bool {
        *self != StepError::HasMembers
    }
}

impl MayPass for ErrorCode {
    fn may_pass(&self) -> bool {
        StepError::from(*self).may_pass()
    }
}

impl MayPass for TierError {
    fn may_pass(&self) -> bool {
        true
    }
}

/// Retries an idempotent operation for the duration of a failover.
pub async fn retry_during_failover<T, E: MayPass, F: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    let deadline = Instant::now() + FAILOVER_TIME;
    let backoff = RetryBackoff::new(FIRST_RETRY);
    loop {
        match attempt().await {
            Err(error) if error.may_pass() && Instant::now() < deadline => {}
            outcome => return outcome,
        }
        let _ = timeout_at(deadline, backoff.wait()).await;
    }
}

impl Steps {
    /// Makes one attempt on the broker that `leader_of` finds.
    async fn send<T: DeserializeOwned>(
        &self,
        step: impl Into<AnyStep>,
        leader_of: impl Fn(&MetadataImage) -> Option<BrokerId>,
    ) -> StepResult<T> {
        let response =
            match (self.leaders.route(leader_of).ok_or(ErrorCode::LeaderNotAvailable)?, step.into()) {
                (LeaderRoute::Local, AnyStep::Backup(step)) => self.perform(step).await?,
                (LeaderRoute::Local, AnyStep::Instant(step)) => self.local.perform_for_instant(step).await?,
                (LeaderRoute::Remote(to), AnyStep::Backup(step)) => {
                    STEP_CALL.send(&to, &step, TIMEOUT).await??.0
                }
                (LeaderRoute::Remote(to), AnyStep::Instant(step)) => {
                    INSTANT_CALL.send(&to, &step, TIMEOUT).await??.0
                }
            };
        Ok(serde_json::from_slice(&response)
            .map_err(|error| LeaderCallError::Malformed(error.to_string()))?)
    }

    pub async fn ask_coordinator<T: DeserializeOwned>(&self, group: &str, step: BackupStep) -> StepResult<T> {
        retry_during_failover(|| async {
            self.local.create_offsets_topic().await;
            self.send(step.clone(), |image| image.topics.coordinator_of(OFFSETS_TOPIC, group)).await
        })
        .await
    }

    pub async fn has_members(&self, group: &str) -> StepResult<bool> {
        self.ask_coordinator(group, BackupStep::HasMembers { group: group.into() }).await
    }

    /// Makes one attempt.
    pub async fn ask_share_coordinator<T: DeserializeOwned>(
        &self,
        key: &SharePartitionKey,
        step: MirrorStep,
    ) -> StepResult<T> {
        let key = key.to_string();
        self.send(BackupStep::Mirror(step), |image| image.topics.coordinator_of(SHARE_STATE_TOPIC, &key))
            .await
    }

    /// Omits the partitions whose leader or share coordinator does not respond.
    pub async fn share_counts(
        &self,
        group: &str,
        partitions: Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, ShareCounts> {
        let found = stream::iter(partitions).map(async |partition| {
            let key = SharePartitionKey { group: group.to_owned(), partition };
            let (log_start, _) = self.share_state.bounds(key.clone(), None).await.ok()?;
            let step = MirrorStep::CountShareRecords { key: key.clone(), log_start };
            Some((partition, self.ask_share_coordinator::<ShareCounts>(&key, step).await.ok()?))
        });
        found.buffer_unordered(CONCURRENT_REQUESTS).filter_map(ready).collect().await
    }

    /// The records that a share group has given up. Omits the partitions for which they are not recorded.
    pub async fn given_up(
        &self,
        group: &str,
        partitions: Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, StepResult<Vec<GivenUpRange>>> {
        let found = stream::iter(partitions).map(async |partition| {
            let key = SharePartitionKey { group: group.to_owned(), partition };
            let step = MirrorStep::ReadGivenUp { key: key.clone() };
            Some((partition, self.ask_share_coordinator::<Option<_>>(&key, step).await.transpose()?))
        });
        found.buffer_unordered(CONCURRENT_REQUESTS).filter_map(ready).collect().await
    }

    /// Has one broker release the records of these members of a share group.
    pub async fn release_records(&self, leader: BrokerId, group: &str, members: &[String]) -> StepResult<()> {
        let step = BackupStep::ReleaseRecords { group: group.into(), members: members.to_vec() };
        retry_during_failover(|| self.send(step.clone(), |_| Some(leader))).await
    }

    /// Asks the leader of each partition of a coordinator's topic. Returns the results by partition.
    pub async fn ask_all_coordinators<T: DeserializeOwned>(
        &self,
        topic: &str,
        step: impl Fn(i32) -> BackupStep + Copy,
    ) -> Vec<StepResult<T>> {
        self.ask_coordinators(topic, Vec::from_iter(0..self.partition_count(topic)), step).await
    }

    /// 0 until a coordinator's topic exists.
    pub fn partition_count(&self, topic: &str) -> i32 {
        self.broker.metadata.image().topics.by_name(topic).map_or(0, |it| it.partition_count())
    }

    /// Like [`Steps::ask_all_coordinators`], for some of the partitions.
    pub async fn ask_coordinators<T: DeserializeOwned>(
        &self,
        topic: &str,
        partitions: Vec<i32>,
        step: impl Fn(i32) -> BackupStep + Copy,
    ) -> Vec<StepResult<T>> {
        let ask = |partition: i32| {
            let leader =
                move |image: &MetadataImage| image.topics.by_name(topic)?.partition(partition)?.leader;
            retry_during_failover(move || self.send(step(partition), leader))
        };
        join_all(partitions.into_iter().map(ask)).await
    }

    /// Sends one step to each leader. `step` receives that broker's partitions with their leader epochs.
    pub async fn ask_leaders<T: DeserializeOwned + Clone>(
        &self,
        partitions: Vec<TopicPartition>,
        step: impl Fn(Vec<(TopicPartition, LeaderEpoch)>) -> BackupStep,
    ) -> Vec<(TopicPartition, StepResult<T>)> {
        self.ask_leaders_in(&self.broker.metadata.image(), partitions, |led| step(led).into()).await
    }

    /// Like [`Steps::ask_leaders`], with the leader epochs of `image`.
    pub async fn ask_for_instant<T: DeserializeOwned + Clone>(
        &self,
        image: &MetadataImage,
        partitions: Vec<TopicPartition>,
        action: InstantAction,
    ) -> Vec<(TopicPartition, StepResult<T>)> {
        self.ask_leaders_in(image, partitions, |partitions| {
            AnyStep::Instant(InstantStep { action, partitions })
        })
        .await
    }

    async fn ask_leaders_in<T: DeserializeOwned + Clone>(
        &self,
        image: &MetadataImage,
        partitions: Vec<TopicPartition>,
        step: impl Fn(Vec<(TopicPartition, LeaderEpoch)>) -> AnyStep,
    ) -> Vec<(TopicPartition, StepResult<T>)> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for at in partitions {
            let (leader, epoch) = image
                .topics
                .partition(at)
                .map_or((None, LeaderEpoch::NONE), |known| (known.leader, known.leader_epoch));
            by_leader.entry(leader).or_default().push((at, epoch));
        }
        let mut calls = vec![];
        for led in by_leader.into_values() {
            calls.push(self.ask_leader::<T>(step(led.clone()), led));
        }
        join_all(calls).await.concat()
    }

    async fn ask_leader<T: DeserializeOwned + Clone>(
        &self,
        step: AnyStep,
        led: Vec<(TopicPartition, LeaderEpoch)>,
    ) -> Vec<(TopicPartition, StepResult<T>)> {
        let first = led[0].0;
        let outcomes: StepResult<Vec<Result<T, ErrorCode>>> =
            self.send(step, |image| image.topics.partition(first)?.leader).await;
        let outcome = |nth: usize| -> StepResult<T> {
            let all = outcomes.as_ref().map_err(StepError::clone)?;
            Ok(all.get(nth).cloned().ok_or(ErrorCode::UnknownServerError)??)
        };
        led.iter().enumerate().map(|(nth, (at, _))| (*at, outcome(nth))).collect()
    }

    /// Performs the step on this broker.
    pub async fn perform(&self, step: BackupStep) -> Result<Bytes, ErrorCode> {
        self.local.perform(step).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_errors_that_may_pass_are_retried() {
        for (code, waited) in
            [(ErrorCode::NotCoordinator, FAILOVER_TIME), (ErrorCode::NonEmptyGroup, Duration::ZERO)]
        {
            let start = Instant::now();
            let outcome = retry_during_failover(|| ready(StepResult::<()>::Err(code.into()))).await;
            assert_eq!((outcome, start.elapsed()), (Err(code.into()), waited));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_fails_once_is_delayed_by_milliseconds() {
        let (start, failure) = (Instant::now(), std::cell::Cell::new(Some(ErrorCode::NotCoordinator)));
        assert_eq!(retry_during_failover(|| ready(failure.take().map_or(Ok(()), Err))).await, Ok(()));
        assert!(start.elapsed() <= 2 * FIRST_RETRY, "{:?}", start.elapsed());
    }
}
