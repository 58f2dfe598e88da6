//! The interface of the group coordinator for request handlers.

use super::backup::SavedOffset;
use super::census::{ChosenGroup, GroupCensus, GroupCounts, UnusedGroup};
use super::command::*;
use super::config::GroupConfig;
use super::hash;
use super::machine::{GroupMachine, GroupOutput, MetadataSource};
use super::memory::MemoryRefusals;
use super::share::command::{ShareStateOutcome, ShareStateWork};
use crate::log::ShardLog;
use crate::machine::{StepOutput, Ticket};
use crate::mirrored::StoredPosition;
use crate::runtime::CoordinatorRuntime;
use common::problems::Problem;
use common::seam::Clock;
use common::types::{ErrorCode, LeaderEpoch, Mono, Now, Uuid};
use metadata::MetadataImage;
use metadata::image::TopicImage;
use replication::partition::replica::TransactionMarker;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

/// All groups whose partition of `__consumer_offsets` this broker leads.
///
/// Each method returns once the outcome is committed. Join and sync wait for other members, up to the rebalance
/// timeout. Their futures may be dropped when the client disconnects.
pub struct GroupCoordinator {
    shards: CoordinatorRuntime<GroupMachine>,
    partitions: AtomicI32,
    refusals: Arc<MemoryRefusals>,
    /// See [`Cleanup::is_crowded`](super::cleanup::Cleanup::is_crowded).
    is_crowded: Arc<AtomicBool>,
    clock: Clock,
}

impl GroupCoordinator {
    /// `metadata` returns the newest metadata.
    pub fn new(
        config: GroupConfig,
        clock: Clock,
        metadata: impl Fn() -> Arc<MetadataImage> + Send + std::marker::Sync + 'static,
    ) -> Self {
        let partitions = AtomicI32::new(config.offsets.topic_partitions);
        let commit_timeout = config.offsets.commit_timeout;
        let config = Arc::new(config);
        let metadata: MetadataSource = Arc::new(metadata);
        let refusals = Arc::<MemoryRefusals>::default();
        let is_crowded = Arc::<AtomicBool>::default();
        let shared = (refusals.clone(), is_crowded.clone());
        let machine = move || {
            let mut machine = GroupMachine::new(config.clone(), metadata.clone());
            (machine.refusals, machine.cleanup.is_crowded) = shared.clone();
            machine
        };
        let shards = CoordinatorRuntime::new(machine, clock, commit_timeout);
        GroupCoordinator { shards, partitions, refusals, is_crowded, clock }
    }

    /// Whether the memory limit has refused a member of the group since this time.
    pub fn has_reached_memory_limit(&self, group: &str, since: Mono) -> bool {
        self.refusals.has_refused(group, since)
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.refusals.problems(self.clock.mono())
    }

    /// Sets the partition count of the existing `__consumer_offsets` topic, which may differ from the configuration.
    pub fn set_partitions(&self, count: i32) {
        self.partitions.store(count, Ordering::Relaxed);
    }

    /// The partition of `__consumer_offsets` whose leader coordinates `group`.
    pub fn partition_of(&self, group: &str) -> i32 {
        hash::partition_of(group, self.partitions.load(Ordering::Relaxed))
    }

    /// See [`CoordinatorRuntime::elected`].
    pub fn elected(&self, partition: i32, epoch: LeaderEpoch, log: Arc<dyn ShardLog>) {
        self.shards.elected(partition, epoch, log);
    }

    /// See [`CoordinatorRuntime::resigned`].
    pub fn resigned(&self, partition: i32, epoch: LeaderEpoch) {
        self.shards.resigned(partition, epoch);
    }

    /// See [`CoordinatorRuntime::wait_until_active`].
    pub async fn wait_until_active(&self, partition: i32, epoch: LeaderEpoch) -> bool {
        self.shards.wait_until_active(partition, epoch).await
    }

    /// Fails all pending requests with `NotCoordinator`, so that clients look for the next coordinator.
    pub fn close(&self) {
        self.shards.close();
    }

    /// The partitions whose last attempt to load failed.
    pub fn failed_partitions(&self) -> Vec<i32> {
        self.shards.failed_partitions()
    }

    /// See [`CoordinatorRuntime::wait_until_loaded`].
    pub async fn wait_until_loaded(&self, group: &str, timeout: Duration) {
        self.shards.wait_until_loaded(self.partition_of(group), timeout).await;
    }

    /// Runs an operation of the group's machine. Returns once its outcome is committed.
    pub async fn execute<R: Send + 'static>(
        &self,
        group: &str,
        operation: impl FnOnce(&mut GroupMachine, Ticket<R>, Now) -> GroupOutput,
    ) -> Result<R, ErrorCode> {
        self.shards.execute(self.partition_of(group), operation).await
    }

    /// Like [`GroupCoordinator::execute`], but refuses an empty group id.
    pub async fn execute_with_id<R: Send + 'static>(
        &self,
        group: &str,
        operation: impl FnOnce(&mut GroupMachine, Ticket<R>, Now) -> GroupOutput,
    ) -> Result<R, ErrorCode> {
        if group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.execute(group, operation).await
    }

    /// Reads from the group's machine.
    pub async fn query<R: Send + 'static>(
        &self,
        group: &str,
        query: impl FnOnce(&GroupMachine) -> R,
    ) -> Result<R, ErrorCode> {
        self.execute(group, |machine, ticket, _| StepOutput::reply(ticket, query(machine))).await
    }

    pub async fn join(&self, join: JoinGroup) -> JoinReply {
        let prefix = join.instance.as_deref().unwrap_or(&join.client_id);
        let new_member = format!("{prefix}-{}", Uuid::new_v4());
        let group = join.group.clone();
        self.execute_with_id(&group, |machine, ticket, now| machine.join(join, new_member, ticket, now))
            .await?
    }

    /// Returns `RebalanceInProgress` while the group loads: Java consumers fail on `CoordinatorLoadInProgress` here.
    pub async fn sync(&self, sync: SyncGroup) -> SyncReply {
        let group = sync.group.clone();
        match self.execute_with_id(&group, |machine, ticket, now| machine.sync(sync, ticket, now)).await {
            Err(ErrorCode::CoordinatorLoadInProgress) => Err(ErrorCode::RebalanceInProgress),
            reply => reply.flatten(),
        }
    }

    /// Succeeds while the group loads, so that the member does not rejoin. If loading fails, returns `NotCoordinator`,
    /// so that the member looks for another coordinator.
    pub async fn heartbeat(&self, heartbeat: Heartbeat) -> HeartbeatReply {
        let beat = |machine: &mut GroupMachine, ticket, now| {
            StepOutput::reply(ticket, machine.heartbeat(&heartbeat, now))
        };
        match self.execute_with_id(&heartbeat.group, beat).await {
            Err(ErrorCode::CoordinatorLoadInProgress) => Ok(()),
            reply => reply.flatten(),
        }
    }

    /// See [`GroupMachine::renew_consumer_session`].
    pub fn renew_session(&self, renewal: &SessionRenewal<'_>, image: &MetadataImage) -> Option<Duration> {
        let renew = |machine: &mut GroupMachine, now| machine.renew_consumer_session(renewal, image, now);
        self.shards.execute_at_once(self.partition_of(renewal.group), renew)
    }

    /// OffsetCommit.
    pub async fn commit(&self, commit: CommitOffsets) -> CommitReply {
        let group = commit.group.clone();
        self.execute(&group, |machine, ticket, now| machine.commit(commit, None, ticket, now)).await?
    }

    /// Ends a producer's transaction in a partition of `__consumer_offsets`.
    pub async fn end_transaction(&self, partition: i32, marker: TransactionMarker) -> Result<(), ErrorCode> {
        self.shards.execute(partition, |machine, ticket, _| machine.end_transaction(marker, ticket)).await
    }

    /// Returns `NotCoordinator` instead of `CoordinatorNotAvailable`, which old clients do not support here.
    pub async fn fetch(&self, fetch: FetchOffsets) -> FetchOffsetsReply {
        self.fetch_each(&[fetch]).await?.remove(0)
    }

    /// Like [`GroupCoordinator::fetch`], for groups of one shard.
    pub async fn fetch_each(&self, fetches: &[FetchOffsets]) -> Result<Vec<FetchOffsetsReply>, ErrorCode> {
        let Some(first) = fetches.first() else { return Ok(vec![]) };
        let read =
            |machine: &GroupMachine| fetches.iter().map(|fetch| machine.fetch(fetch.clone())).collect();
        match self.query(&first.group, read).await {
            Err(ErrorCode::CoordinatorNotAvailable) => Err(ErrorCode::NotCoordinator),
            replies => replies,
        }
    }

    /// The groups of all shards on this broker. Fails with `CoordinatorLoadInProgress` while a shard is loading.
    pub async fn list(&self, list: ListGroups) -> ListReply {
        self.shards.check_complete()?;
        self.shards.collect_all(|machine, _| machine.list(&list)).await
    }

    /// Counts the groups of this broker, and chooses those with metrics. `limit` is `drave.metrics.max.partitions`.
    /// Fails with `CoordinatorLoadInProgress` while a shard is loading.
    pub async fn census(&self, limit: usize) -> Result<(GroupCounts, Vec<ChosenGroup>), ErrorCode> {
        let mut census = GroupCensus::new(limit);
        let visit = |machine: &GroupMachine, now: Now| {
            machine.usages().for_each(|usage| census.add(&usage, now.wall));
        };
        self.shards.query_all(visit).await?;
        let (counts, chosen) = census.finish();
        self.is_crowded.store(counts.unused.is_many(), Ordering::Relaxed);
        Ok((counts, chosen))
    }

    /// Some groups of this broker with their committed offsets. Fails like [`GroupCoordinator::census`].
    pub async fn summaries_where(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<GroupSummary>, ErrorCode> {
        self.shards.collect_all(move |machine, _| machine.summaries_where(&is_wanted)).await
    }

    /// The groups of this broker that can be pruned. Fails like [`GroupCoordinator::list`].
    pub async fn unused(&self) -> Result<Vec<UnusedGroup>, ErrorCode> {
        self.shards.check_complete()?;
        let unused = |machine: &GroupMachine, now| {
            let now = self.clock.for_expiry(now).wall;
            machine.usages().filter_map(|usage| usage.unused(now)).collect()
        };
        self.shards.collect_all(unused).await
    }

    /// With `unused_for`, fails with `NonEmptyGroup` unless the group can be pruned and was not used within that time.
    pub async fn delete(&self, group: &str, unused_for: Option<Duration>) -> DeleteGroupReply {
        let delete = |machine: &mut GroupMachine, ticket, now| match unused_for {
            Some(time) => machine.prune(group, self.clock.for_expiry(now).wall.minus(time), ticket, now),
            None => machine.delete_group(group, ticket, now),
        };
        self.execute(group, delete).await?
    }

    /// The groups of this broker whose members subscribe to `topic`.
    pub async fn subscribers(&self, topic: &str) -> Result<BTreeSet<String>, ErrorCode> {
        self.shards.collect_all(|machine, _| machine.subscribers(topic)).await.map(BTreeSet::from_iter)
    }

    /// See [`GroupMachine::await_share_work`].
    pub async fn share_work(&self, partition: i32) -> Result<Vec<ShareStateWork>, ErrorCode> {
        let next = |machine: &mut GroupMachine, ticket, now| machine.await_share_work(ticket, now);
        self.shards.execute_without_timeout(partition, next).await
    }

    /// Reports the outcome of work for the share coordinators.
    pub async fn share_work_done(&self, partition: i32, outcome: ShareStateOutcome) -> Result<(), ErrorCode> {
        let report = |machine: &mut GroupMachine, ticket, now| machine.share_work_done(outcome, ticket, now);
        self.shards.execute(partition, report).await
    }

    /// Schedules the deletion of the offsets of deleted topics.
    pub fn topics_deleted(&self, deleted: TopicsDeleted) {
        self.shards.notify_all(move |machine, _| machine.topics_deleted(deleted));
    }

    /// `grown` has each topic with its previous partition count.
    pub fn topics_grown(&self, grown: Vec<(Arc<TopicImage>, i32)>) {
        self.shards.notify_all(move |machine, _| machine.topics_grown(&grown));
    }

    /// The committed offsets in one partition of `__consumer_offsets`, by group.
    pub async fn saved_offsets(&self, partition: i32) -> Result<Vec<(String, Vec<SavedOffset>)>, ErrorCode> {
        self.shards
            .execute(partition, |machine, ticket, _| StepOutput::reply(ticket, machine.saved_offsets()))
            .await
    }

    /// The same, only in these topics.
    pub async fn stored_positions_in(
        &self,
        partition: i32,
        topics: &BTreeSet<Uuid>,
    ) -> Result<Vec<StoredPosition>, ErrorCode> {
        let read = |machine: &mut GroupMachine, ticket, _| {
            StepOutput::reply(ticket, machine.stored_positions_where(|topic| topics.contains(&topic)))
        };
        self.shards.execute(partition, read).await
    }
}
