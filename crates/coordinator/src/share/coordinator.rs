//! The interface of the share coordinator for the rest of the broker.

use super::config::ShareStateConfig;
use super::counts::{AwaitingRedrive, ShareCounts};
use super::machine::{ShareStateMachine, ShareStateStep};
use crate::group::hash;
use crate::log::ShardLog;
use crate::machine::{StepOutput, Ticket};
use crate::mirrored::{LastCopy, StoredPosition};
use crate::runtime::CoordinatorRuntime;
use common::seam::Clock;
use common::types::{
    ErrorCode, GivenUpRange, LeaderEpoch, LoadedShareState, Now, Offset, QueueProgress, ShareLeases,
    ShareOutcomes, SharePartitionKey, ShareStateChange, ShareStateSummary, TopicPartition, Wall,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

/// All share partitions whose partition of `__share_group_state` this broker leads.
///
/// Each method returns once the outcome is committed. After errors that its description does not name, the outcome is
/// unknown, and the request may be repeated.
pub struct ShareCoordinator {
    shards: CoordinatorRuntime<ShareStateMachine>,
    partitions: AtomicI32,
}

impl ShareCoordinator {
    pub fn new(config: ShareStateConfig, clock: Clock) -> Self {
        let partitions = AtomicI32::new(config.partitions);
        let commit_timeout = config.commit_timeout;
        let shards = CoordinatorRuntime::new(move || ShareStateMachine::new(&config), clock, commit_timeout);
        ShareCoordinator { shards, partitions }
    }

    /// Sets the partition count of the existing `__share_group_state` topic, which may differ from the configuration.
    pub fn set_partitions(&self, count: i32) {
        self.partitions.store(count, Ordering::Relaxed);
    }

    /// The partition of `__share_group_state` whose leader coordinates the share partition.
    pub fn partition_of(&self, key: &SharePartitionKey) -> i32 {
        hash::partition_of(&key.to_string(), self.partitions.load(Ordering::Relaxed))
    }

    /// See [`CoordinatorRuntime::elected`].
    pub fn elected(&self, partition: i32, epoch: LeaderEpoch, log: Arc<dyn ShardLog>) {
        self.shards.elected(partition, epoch, log);
    }

    /// See [`CoordinatorRuntime::resigned`].
    pub fn resigned(&self, partition: i32, epoch: LeaderEpoch) {
        self.shards.resigned(partition, epoch);
    }

    /// Whether this broker coordinates the partition in `epoch`.
    pub fn coordinates(&self, partition: i32, epoch: LeaderEpoch) -> bool {
        self.shards.epoch(partition) == Some(epoch)
    }

    /// Fails all pending requests with `NotCoordinator`, so that they are sent to the next coordinator.
    pub fn close(&self) {
        self.shards.close();
    }

    /// The partitions whose last attempt to load failed.
    pub fn failed_partitions(&self) -> Vec<i32> {
        self.shards.failed_partitions()
    }

    /// See [`CoordinatorRuntime::wait_until_loaded`].
    pub async fn wait_until_loaded(&self, key: &SharePartitionKey, timeout: Duration) {
        self.shards.wait_until_loaded(self.partition_of(key), timeout).await;
    }

    /// InitializeShareGroupState (API 83 in Kafka): sets state epoch and start offset, and drops all batches. Without a
    /// start offset, the first ShareFetch chooses it. To set another one, the state epoch must be higher than before: a
    /// request with the present one is taken for a repeated one, and changes nothing.
    ///
    /// Fails with `FencedStateEpoch` if the state has a later epoch, and with `InvalidRequest` if the key is invalid.
    pub async fn initialize(
        &self,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
        seek_epoch: Option<LeaderEpoch>,
    ) -> Result<(), ErrorCode> {
        self.run(key, |machine, key, now| machine.initialize(key, state_epoch, start_offset, seek_epoch, now))
            .await
    }

    /// ReadShareGroupState (84): fences older leaders and returns the state.
    ///
    /// Fails with `FencedLeaderEpoch` if a later leader has read it, and with `InvalidRequest` if it was never
    /// initialised.
    pub async fn read(
        &self,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<LoadedShareState, ErrorCode> {
        self.run(key, |machine, key, now| machine.read(key, leader_epoch, now)).await
    }

    /// WriteShareGroupState (85): adds the batches to those of the state, and moves the start offset on. `change` has
    /// the epochs that [`ShareCoordinator::read`] returned.
    ///
    /// Fails with `FencedLeaderEpoch` if another leader has read the state since, with `FencedStateEpoch` if it was
    /// initialised since, and with `InvalidRequest` if it was deleted or a batch is invalid. Nothing is written then. A
    /// leader that still leads has to read the state again.
    pub async fn write(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
    ) -> Result<(), ErrorCode> {
        self.run(key, |machine, key, now| machine.write(key, change, outcomes, now)).await
    }

    /// The same, with the leases of the records in the batches.
    pub async fn write_leased(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> Result<(), ErrorCode> {
        self.run(key, |machine, key, now| machine.write_leased(key, change, outcomes, leases, now)).await
    }

    pub async fn leases(&self, key: SharePartitionKey) -> Result<ShareLeases, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.leases(&key), vec![]))).await
    }

    /// DeleteShareGroupState (86). Succeeds if there is no state.
    pub async fn delete(&self, key: SharePartitionKey) -> Result<(), ErrorCode> {
        self.run(key, |machine, key, now| machine.delete(key, now)).await
    }

    /// ReadShareGroupStateSummary (87), for the APIs that describe offsets. `None`: never initialised.
    pub async fn summary(&self, key: SharePartitionKey) -> Result<Option<ShareStateSummary>, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.summary(&key), vec![]))).await
    }

    /// The progress of a group in a queue that begins at `log_start`. `None` if it has no start offset yet.
    pub async fn progress(
        &self,
        key: SharePartitionKey,
        log_start: Offset,
    ) -> Result<Option<QueueProgress>, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.progress(&key, log_start), vec![]))).await
    }

    /// The share partitions with a state in a partition of `__share_group_state`. A task deletes the states of deleted
    /// topics, because they would keep their part of the log.
    pub async fn keys(&self, partition: i32) -> Result<Vec<SharePartitionKey>, ErrorCode> {
        self.query(partition, ShareStateMachine::keys).await
    }

    /// All states in one partition of `__share_group_state`, for a backup.
    pub async fn states(
        &self,
        partition: i32,
    ) -> Result<Vec<(SharePartitionKey, LoadedShareState)>, ErrorCode> {
        self.query(partition, ShareStateMachine::states).await
    }

    /// Only their start offsets, with the last copies of mirrors.
    pub async fn stored_positions(&self, partition: i32) -> Result<Vec<StoredPosition>, ErrorCode> {
        self.query(partition, ShareStateMachine::stored_positions).await
    }

    /// Stores a mirror's last copy. Succeeds if there is no state.
    pub async fn remember_copy(
        &self,
        key: SharePartitionKey,
        last_copy: Option<LastCopy>,
    ) -> Result<(), ErrorCode> {
        self.run(key, |machine, key, now| machine.remember_copy(key, last_copy, now)).await
    }

    /// See [`ShareStateMachine::given_up`].
    pub async fn given_up(&self, key: SharePartitionKey) -> Result<Option<Vec<GivenUpRange>>, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.given_up(&key), vec![]))).await
    }

    /// See [`ShareStateMachine::dead_lettered`]. Fails while a shard is loading.
    pub async fn dead_lettered(
        &self,
        letters_start: impl Fn(TopicPartition) -> Offset,
    ) -> Result<Vec<(SharePartitionKey, AwaitingRedrive)>, ErrorCode> {
        Ok(self.shards.query_all(|machine, _| machine.dead_lettered(&letters_start)).await?.concat())
    }

    /// See [`ShareStateMachine::awaiting_redrive`]. Fails while a shard is loading.
    pub async fn awaiting_redrive(
        &self,
        letters_start: impl Fn(TopicPartition) -> Offset,
    ) -> Result<Vec<(SharePartitionKey, i64)>, ErrorCode> {
        self.shards.collect_all(|machine, _| machine.awaiting_redrive(&letters_start)).await
    }

    /// For a partition whose log begins at `log_start`.
    pub async fn counts(&self, key: SharePartitionKey, log_start: Offset) -> Result<ShareCounts, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.counts(&key, log_start), vec![]))).await
    }

    /// `None` if no leader has written any.
    pub async fn outcomes(&self, key: SharePartitionKey) -> Result<Option<ShareOutcomes>, ErrorCode> {
        self.run(key, |machine, key, _| Ok((machine.outcomes(&key), vec![]))).await
    }

    /// The outcomes of all share partitions that this broker coordinates.
    pub async fn all_outcomes(&self) -> Result<Vec<(SharePartitionKey, ShareOutcomes)>, ErrorCode> {
        self.shards.collect_all(|machine, _| machine.all_outcomes()).await
    }

    /// The lowest offset of a log partition that any key still needs. A task deletes the records below it.
    pub async fn needed_from(&self, partition: i32) -> Result<Offset, ErrorCode> {
        self.query(partition, ShareStateMachine::needed_from).await
    }

    async fn run<R: Send + 'static>(
        &self,
        key: SharePartitionKey,
        step: impl FnOnce(&ShareStateMachine, SharePartitionKey, Wall) -> ShareStateStep<R>,
    ) -> Result<R, ErrorCode> {
        let partition = self.partition_of(&key);
        let operation =
            |machine: &mut ShareStateMachine, ticket: Ticket<Result<R, ErrorCode>>, now: Now| match step(
                machine, key, now.wall,
            ) {
                Ok((reply, events)) => StepOutput { events, ..StepOutput::reply(ticket, Ok(reply)) },
                Err(error) => StepOutput::reply(ticket, Err(error)),
            };
        self.shards.execute(partition, operation).await?
    }

    async fn query<R: Send + 'static>(
        &self,
        partition: i32,
        query: impl FnOnce(&ShareStateMachine) -> R,
    ) -> Result<R, ErrorCode> {
        let operation =
            |machine: &mut ShareStateMachine, ticket, _| StepOutput::reply(ticket, query(machine));
        self.shards.execute(partition, operation).await
    }
}
