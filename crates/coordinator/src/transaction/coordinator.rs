//! The interface of the transaction coordinator for request handlers.

use super::command::*;
use super::config::TransactionConfig;
use super::machine::TransactionMachine;
use super::record::{TransactionRecord, TransactionStatus};
use crate::group::hash;
use crate::group::machine::MetadataSource;
use crate::log::ShardLog;
use crate::machine::StepOutput;
use crate::runtime::CoordinatorRuntime;
use common::seam::Clock;
use common::types::{ErrorCode, LeaderEpoch, Now, ProducerIdAndEpoch, Wall};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

/// All transactional ids whose partition of `__transaction_state` this broker leads. Each method returns once the
/// outcome is committed.
pub struct TransactionCoordinator {
    shards: CoordinatorRuntime<TransactionMachine>,
    partitions: AtomicI32,
}

impl TransactionCoordinator {
    /// `metadata` returns the newest metadata.
    pub fn new(config: TransactionConfig, clock: Clock, metadata: MetadataSource) -> Self {
        let partitions = AtomicI32::new(config.partitions);
        let commit_timeout = config.commit_timeout;
        let config = Arc::new(config);
        let machine = move || TransactionMachine::new(config.clone(), metadata.clone());
        let shards = CoordinatorRuntime::new(machine, clock, commit_timeout);
        TransactionCoordinator { shards, partitions }
    }

    /// Sets the partition count of the existing `__transaction_state` topic, which may differ from the configuration.
    pub fn set_partitions(&self, count: i32) {
        self.partitions.store(count, Ordering::Relaxed);
    }

    /// The partition of `__transaction_state` whose leader coordinates the transactional id.
    pub fn partition_of(&self, id: &str) -> i32 {
        hash::partition_of(id, self.partitions.load(Ordering::Relaxed))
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

    /// Fails all pending requests with `NotCoordinator`, so that clients look for the next coordinator.
    pub fn close(&self) {
        self.shards.close();
    }

    /// The partitions whose last attempt to load failed.
    pub fn failed_partitions(&self) -> Vec<i32> {
        self.shards.failed_partitions()
    }

    /// See [`CoordinatorRuntime::wait_until_loaded`].
    pub async fn wait_until_loaded(&self, id: &str, timeout: Duration) {
        self.shards.wait_until_loaded(self.partition_of(id), timeout).await;
    }

    pub async fn request(&self, request: TransactionRequest) -> TransactionOutcome {
        let partition = self.partition_of(&request.id);
        let outcome =
            self.shards.execute(partition, |machine, ticket, now| machine.request(request, ticket, now));
        outcome.await.unwrap_or_else(TransactionOutcome::Refused)
    }

    pub async fn describe(&self, id: String) -> Result<DescribedTransaction, ErrorCode> {
        let partition = self.partition_of(&id);
        let describe =
            |machine: &mut TransactionMachine, ticket, _| StepOutput::reply(ticket, machine.describe(&id));
        self.shards.execute(partition, describe).await
    }

    /// Reads the state of a transactional id at once, even if it is not committed yet.
    pub fn peek<R>(
        &self,
        id: &str,
        read: impl FnOnce(&TransactionRecord) -> Option<R>,
    ) -> Result<Option<R>, ErrorCode> {
        self.shards.peek(self.partition_of(id), |machine| machine.record(id).and_then(read))
    }

    /// The transactional ids of these producers in a partition that this broker coordinates in `epoch`.
    pub async fn find_producers(
        &self,
        partition: i32,
        epoch: LeaderEpoch,
        producers: &BTreeSet<i64>,
    ) -> Result<Vec<(String, TransactionRecord)>, ErrorCode> {
        if !self.coordinates(partition, epoch) {
            return Err(ErrorCode::NotCoordinator);
        }
        self.shards
            .execute(partition, |machine, ticket, _| {
                StepOutput::reply(ticket, machine.find_producers(producers))
            })
            .await
    }

    /// Ensures that `producer` can commit nothing more in its epoch.
    pub async fn fence(&self, id: String, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        let partition = self.partition_of(&id);
        self.shards
            .execute(partition, |machine, ticket, now| machine.fence(id, producer, ticket, now.wall))
            .await?
    }

    /// The transactions of all shards on this broker. Fails with `CoordinatorLoadInProgress` while a shard is loading.
    pub async fn list(&self, list: ListTransactions) -> Result<Vec<ListedTransaction>, ErrorCode> {
        self.shards.check_complete()?;
        self.shards.collect_all(|machine, now| machine.list(&list, now.wall)).await
    }

    /// The committed transactions that still lack markers: each transactional id with the time of its commit.
    pub async fn committing(&self, partition: i32) -> Result<BTreeSet<(String, Wall)>, ErrorCode> {
        let list =
            ListTransactions { statuses: [TransactionStatus::PrepareCommit].into(), ..Default::default() };
        let find = |machine: &mut TransactionMachine, ticket, now: Now| {
            let listed = machine.list(&list, now.wall).into_iter();
            let found =
                listed.filter_map(|it| machine.record(&it.id).map(|record| (it.id.clone(), record.updated)));
            StepOutput::reply(ticket, BTreeSet::from_iter(found))
        };
        self.shards.execute(partition, find).await
    }

    /// Holds back the commits of a shard for at most a second. Returns whether the earlier ones have their markers.
    pub async fn hold_commits(&self, partition: i32, id: u64) -> Result<bool, ErrorCode> {
        self.shards
            .execute(partition, |machine, ticket, now| machine.hold_commits(id, ticket, now.mono))
            .await
    }

    /// Ends the hold with this id. Returns whether no commit has passed it.
    pub async fn release_commits(&self, partition: i32, id: u64) -> Result<bool, ErrorCode> {
        self.shards.execute(partition, |machine, ticket, _| machine.release_commits(id, ticket)).await
    }

    /// See [`TransactionMachine::await_ending`].
    pub async fn ending(&self, partition: i32, again: bool) -> Result<Vec<EndingTransaction>, ErrorCode> {
        let ending = |machine: &mut TransactionMachine, ticket, _| machine.await_ending(again, ticket);
        self.shards.execute_without_timeout(partition, ending).await
    }

    /// Records that partitions have their markers.
    pub async fn marked(&self, partition: i32, marked: Vec<MarkedPartitions>) -> Result<(), ErrorCode> {
        self.shards.execute(partition, |machine, ticket, now| machine.marked(marked, ticket, now.wall)).await
    }
}
