//! The shards of a coordinator on this broker, and the calls into them.

use super::log::ShardLog;
use super::machine::{CoordinatorMachine, StepOutput, Ticket};
use super::shard::{AnyReply, MachineFactory, PendingReply, Shard};
use common::seam::{self, Clock};
use common::types::{ErrorCode, LeaderEpoch, Mono, Now};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Notify;

/// All shards of one kind of coordinator on this broker: one for each log partition that it leads.
pub(crate) struct CoordinatorRuntime<M: CoordinatorMachine> {
    shards: Mutex<BTreeMap<i32, Arc<Shard<M>>>>,
    machine: MachineFactory<M>,
    clock: Clock,
    /// Timeout of a reply that waits for its log end offset to be committed.
    commit_timeout: Duration,
    /// Notified after each attempt of a shard to load, and by [`CoordinatorRuntime::close`].
    load_finished: Arc<Notify>,
    /// The broker stops. Unlike before an election, a missing shard will not be loaded.
    is_closed: AtomicBool,
}

impl<M: CoordinatorMachine> CoordinatorRuntime<M> {
    /// `machine` returns an empty machine for each shard.
    pub fn new(
        machine: impl Fn() -> M + Send + Sync + 'static,
        clock: Clock,
        commit_timeout: Duration,
    ) -> Self {
        let shards = Mutex::default();
        let load_finished = Arc::default();
        CoordinatorRuntime {
            shards,
            machine: Arc::new(machine),
            clock,
            commit_timeout,
            load_finished,
            is_closed: AtomicBool::new(false),
        }
    }

    /// Starts the shard of `partition`, which this broker leads from `epoch` on, and loads it in the background. Must
    /// run in a tokio runtime. Does nothing if the shard exists in this or a later epoch.
    pub fn elected(&self, partition: i32, epoch: LeaderEpoch, log: Arc<dyn ShardLog>) {
        let shard = {
            let mut shards = self.shards.lock();
            if shards.get(&partition).is_some_and(|shard| shard.epoch >= epoch) {
                return;
            }
            let shard = Arc::new(Shard::new(partition, epoch, log, self.clock, self.machine.clone()));
            if let Some(previous) = shards.insert(partition, shard.clone()) {
                previous.close();
            }
            shard
        };
        seam::spawn(shard.run(self.load_finished.clone()));
    }

    /// Drops the shard of `partition`, which this broker no longer leads as of `epoch`. Pending requests fail.
    pub fn resigned(&self, partition: i32, epoch: LeaderEpoch) {
        let mut shards = self.shards.lock();
        if shards.get(&partition).is_some_and(|shard| shard.epoch <= epoch)
            && let Some(shard) = shards.remove(&partition)
        {
            shard.close();
        }
    }

    /// The partitions whose last attempt to load failed.
    pub fn failed_partitions(&self) -> Vec<i32> {
        let shards = self.shards.lock();
        shards
            .values()
            .filter(|shard| shard.cannot_load.load(Ordering::Relaxed))
            .map(|shard| shard.partition)
            .collect()
    }

    /// Drops all shards. Pending requests fail.
    pub fn close(&self) {
        std::mem::take(&mut *self.shards.lock()).values().for_each(|shard| shard.close());
        self.is_closed.store(true, Ordering::SeqCst);
        self.load_finished.notify_waiters();
    }

    /// Waits until the shard of `partition` has loaded or failed to load, at most for `timeout`. A request must not
    /// delay the stop of the broker, so the wait also ends once the coordinator is closed.
    pub async fn wait_until_loaded(&self, partition: i32, timeout: Duration) {
        let loaded = async {
            loop {
                let notified = self.load_finished.notified();
                let is_loaded = self.shard(partition).is_some_and(|shard| shard.has_finished_loading());
                if is_loaded || self.is_closed.load(Ordering::SeqCst) {
                    return;
                }
                notified.await;
            }
        };
        // After a timeout the next request fails with the reason.
        let _ = tokio::time::timeout(timeout, loaded).await;
    }

    /// Waits until the shard of `partition` accepts commands in `epoch`. Returns `false` once that epoch is over.
    pub async fn wait_until_active(&self, partition: i32, epoch: LeaderEpoch) -> bool {
        loop {
            // A shard that is closed while it loads finishes the attempt.
            let notified = self.load_finished.notified();
            let shard = self.shard(partition).filter(|shard| shard.epoch == epoch);
            match shard.and_then(|shard| shard.is_active()) {
                None => return false,
                Some(true) => return true,
                Some(false) => notified.await,
            }
        }
    }

    /// Runs an operation of the machine of `partition` and waits until the outcome is committed. Dropping the future
    /// abandons only the reply: the operation still takes effect.
    pub async fn execute<R: Send + 'static>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut M, Ticket<R>, Now) -> StepOutput<M::Event>,
    ) -> Result<R, ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        let reply = shard.submit(operation)?;
        self.committed(&shard, reply).await.map(typed)
    }

    /// Like [`CoordinatorRuntime::execute`], for an operation that waits for an event.
    pub(crate) async fn execute_without_timeout<R: Send + 'static>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut M, Ticket<R>, Now) -> StepOutput<M::Event>,
    ) -> Result<R, ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        let (reply, end) = shard.submit(operation)?.received().await?;
        shard.log.committed(end, shard.epoch).await.map_err(coordinator_error)?;
        Ok(typed(reply))
    }

    /// Runs an operation that has no events and only postpones deadlines. `None` if the caller would have to wait, or
    /// would get an error: [`CoordinatorRuntime::execute`] handles both.
    pub(crate) fn execute_at_once<R>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut M, Mono) -> Option<R>,
    ) -> Option<R> {
        self.shard(partition)?.run_at_once(operation)
    }

    /// Reads from the machine of `partition` without waiting until its state is committed.
    pub fn peek<R>(&self, partition: i32, read: impl FnOnce(&M) -> R) -> Result<R, ErrorCode> {
        self.shard(partition).ok_or(ErrorCode::NotCoordinator)?.peek(read)
    }

    /// The leader epoch in which this broker coordinates the partition.
    pub fn epoch(&self, partition: i32) -> Option<LeaderEpoch> {
        self.shard(partition).map(|shard| shard.epoch)
    }

    /// Reads from the machine of every shard. Skips shards that this broker lost or cannot load.
    pub(crate) async fn query_all<R: Send + 'static>(
        &self,
        mut query: impl FnMut(&M, Now) -> R,
    ) -> Result<Vec<R>, ErrorCode> {
        let shards: Vec<_> = self.shards.lock().values().cloned().collect();
        let mut replies = Vec::with_capacity(shards.len());
        for shard in shards {
            let reply =
                match shard.submit(|machine, ticket, now| StepOutput::reply(ticket, query(machine, now))) {
                    Ok(reply) => self.committed(&shard, reply).await,
                    Err(error) => Err(error),
                };
            match reply {
                Ok(reply) => replies.push(typed(reply)),
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(replies)
    }

    /// Joins the lists of all shards without copying their items.
    pub(crate) async fn collect_all<T: Send + 'static>(
        &self,
        query: impl Fn(&M, Now) -> Vec<T>,
    ) -> Result<Vec<T>, ErrorCode> {
        let lists = self.query_all(query).await?;
        let mut all = Vec::with_capacity(lists.iter().map(Vec::len).sum());
        lists.into_iter().for_each(|list| all.extend(list));
        Ok(all)
    }

    /// Fails if a shard cannot load, so that a list would be incomplete.
    pub(crate) fn check_complete(&self) -> Result<(), ErrorCode> {
        if self.failed_partitions().is_empty() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
    }

    /// Notifies the machine of every shard. Shards that are loading run the notification afterwards.
    pub fn notify_all(&self, notification: impl FnOnce(&mut M, Now) + Clone + Send + 'static) {
        let shards: Vec<_> = self.shards.lock().values().cloned().collect();
        shards.iter().for_each(|shard| shard.notify(notification.clone()));
    }

    fn shard(&self, partition: i32) -> Option<Arc<Shard<M>>> {
        self.shards.lock().get(&partition).cloned()
    }

    async fn committed(&self, shard: &Shard<M>, reply: PendingReply) -> Result<AnyReply, ErrorCode> {
        let (reply, end) = reply.received().await?;
        let committed = shard.log.committed(end, shard.epoch);
        match tokio::time::timeout(self.commit_timeout, committed).await {
            Ok(Ok(())) => Ok(reply),
            Ok(Err(error)) => Err(coordinator_error(error)),
            Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}

fn typed<R: 'static>(reply: AnyReply) -> R {
    *reply.downcast().expect("a reply has the type of its ticket")
}

/// Maps an error of the log to the error that the coordinator's client gets.
pub(crate) fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::KafkaStorageError => {
            ErrorCode::NotCoordinator
        }
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}
