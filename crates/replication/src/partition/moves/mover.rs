//! Runs moves: copies logs, and asks the controller to place replicas in the directories of their copies.

use super::progress::{MoveConditions, MoveProgress, NextStep, Stage};
use super::{Move, Moves};
use crate::partition::backlog_meter::BacklogMeter;
use crate::partition::changes::{ChangeNotifier, Interest};
use crate::partition::table::PartitionTable;
use common::quota::disk_turn;
use common::seam::{self, Clock};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, PartitionEpoch, Uuid};
use metadata::Metadata;
use metadata::controller::AssignDirectory;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::{DiskErrorKind, DiskShare, WritePriority, classify_error};
use storage::log::{CopyError, LogEnv};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Bytes copied in one step. Once the copy lacks no more than a step, acknowledgements wait for it.
const MAX_STEP_BYTES: u64 = 4 << 20;
const MIN_STEP_BYTES: u64 = 64 << 10;
/// Time until a failed attempt is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of the broker that moves use.
pub struct MoverContext {
    pub me: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub env: LogEnv,
    pub table: Arc<PartitionTable>,
    pub metadata: Metadata,
    pub clock: Clock,
    /// Maximum number of concurrent moves.
    pub at_once: usize,
}

/// One running move.
struct MoveTask {
    context: Arc<MoverContext>,
    replica_move: Arc<Move>,
    progress: MoveProgress,
    stop: watch::Receiver<bool>,
    backlog: BacklogMeter,
    /// Only of the new directory's disk: a move may be the remedy for a saturated one.
    disk_share: DiskShare,
}

/// Runs moves until `stop` is set. The next process restarts unfinished ones.
pub async fn run(context: MoverContext, mut stop: watch::Receiver<bool>) {
    let context = Arc::new(context);
    let mut running = JoinSet::new();
    while !is_stopping(&stop) {
        while running.len() < context.at_once
            && let Some(replica_move) = context.moves().next()
        {
            let context = context.clone();
            let progress = MoveProgress::default();
            let stop = stop.clone();
            running.spawn(
                MoveTask {
                    context,
                    replica_move,
                    progress,
                    stop,
                    backlog: BacklogMeter::default(),
                    disk_share: DiskShare::default(),
                }
                .run(),
            );
        }
        tokio::select! {
            () = context.moves().requested.notified() => {}
            Some(_) = running.join_next() => {}
            () = stopped(&mut stop) => {}
        }
    }
    while running.join_next().await.is_some() {}
}

/// A broker whose start fails drops the sender without setting it.
fn is_stopping(stop: &watch::Receiver<bool>) -> bool {
    *stop.borrow() || stop.has_changed().is_err()
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the sender is gone: the process is ending.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// The first and the last step of a move do not wait for the throttle, so a step has only one second of its `rate`.
fn step_bytes(rate: Option<f64>) -> u64 {
    rate.map_or(MAX_STEP_BYTES, |rate| (rate as u64).clamp(MIN_STEP_BYTES, MAX_STEP_BYTES))
}

impl MoverContext {
    fn moves(&self) -> &Moves {
        self.table.moves()
    }

    /// The directory where the metadata places the replica, and the partition epoch.
    fn placed(&self, replica_move: &Move) -> Option<(Uuid, PartitionEpoch)> {
        let image = self.metadata.image();
        let partition = image.topics.partition(replica_move.replica.id())?;
        Some((partition.replica_on(self.me)?.directory, partition.partition_epoch))
    }

    fn assignment(
        &self,
        replica_move: &Move,
        partition_epoch: PartitionEpoch,
        directory: Uuid,
    ) -> AssignDirectory {
        let at = replica_move.replica.id();
        let broker = self.me;
        let broker_epoch = self.broker_epoch;
        let topic = at.topic;
        let partition = at.partition;
        AssignDirectory { broker, broker_epoch, topic, partition, partition_epoch, directory }
    }

    /// Asks the controller to place the replica in the new directory, or in the old one. True if the controller has
    /// decided.
    async fn ask(self: Arc<Self>, replica_move: Arc<Move>, in_new_dir: bool) -> bool {
        let Some((_, partition_epoch)) = self.placed(&replica_move) else {
            // The reconciler is about to remove the replica.
            sleep(RETRY_INTERVAL).await;
            return true;
        };
        let directory = if in_new_dir { replica_move.to.id() } else { replica_move.replica.dir().id() };
        let answer = self.metadata.submit(self.assignment(&replica_move, partition_epoch, directory)).await;
        match answer {
            Ok(Ok(())) => true,
            // The partition has changed: ask again with its new epoch.
            Ok(Err(ErrorCode::InvalidUpdateVersion)) => true,
            Ok(Err(_)) => {
                sleep(RETRY_INTERVAL).await;
                true
            }
            Err(code) => {
                tracing::debug!(
                    partition = %replica_move.name(), ?code,
                    "controller did not respond to a log directory assignment; retrying"
                );
                sleep(RETRY_INTERVAL).await;
                false
            }
        }
    }
}

impl MoveTask {
    async fn run(mut self) {
        let partition = self.replica_move.name();
        let to = self.replica_move.to.path().display().to_string();
        tracing::info!(%partition, to, "started moving a replica to another log directory");
        while self.step().await {
            if is_stopping(&self.stop) {
                return;
            }
        }
        let has_moved = self.conditions().has_moved;
        let was_unwanted = !self.replica_move.is_wanted();
        tracing::info!(%partition, to, has_moved, "replica move ended");
        self.blocking(|context, replica_move| {
            if let Err(error) = replica_move.drop_copy(&context.env, &context.table) {
                tracing::warn!(partition = %replica_move.name(), %error, "copy of a log could not be removed");
            }
            replica_move.remove_markers();
        })
        .await;
        let conditions = self.conditions();
        self.context.moves().ended(&self.replica_move, was_unwanted);
        if !conditions.is_current && !conditions.has_moved {
            self.context.moves().continue_with_new_replica(&self.replica_move, &self.context.table);
        }
    }

    /// Takes the next step. False at the end.
    async fn step(&mut self) -> bool {
        match self.progress.next(self.conditions()) {
            NextStep::Copy if self.progress.stage() == Stage::Copying => self.copy().await,
            NextStep::Copy => self.shadow().await,
            NextStep::Shadow => {
                self.replica_move.replica.begin_shadow(&self.replica_move.copy);
                self.progress.advance();
            }
            NextStep::Publish => {
                let publish =
                    self.blocking(|context, replica_move| replica_move.publish(&context.env, &context.table));
                match publish.await {
                    Ok(()) => self.progress.advance(),
                    Err(error) => self.failed(&CopyError::Target(error)).await,
                }
            }
            NextStep::Ask { in_new_dir } => {
                self.progress.request_sent();
                let asked = self.context.clone().ask(self.replica_move.clone(), in_new_dir);
                if self.while_shadowing(asked).await == Some(true) {
                    self.progress.answered();
                }
            }
            NextStep::Await => {
                let context = self.context.clone();
                let index = self.context.metadata.image().applied.index;
                self.while_shadowing(context.table.caught_up(index)).await;
            }
            NextStep::End => return false,
        }
        true
    }

    fn conditions(&self) -> MoveConditions {
        let context = &self.context;
        let replica_move = &self.replica_move;
        let Move { replica, to, .. } = &**replica_move;
        let current = context.table.get(replica.id());
        MoveConditions {
            is_current: current.is_ok_and(|current| Arc::ptr_eq(&current, replica)),
            has_moved: replica.dir().id() == to.id(),
            is_placed_there: context.placed(replica_move).is_some_and(|(directory, _)| directory == to.id()),
            is_wanted: replica_move.is_wanted() && to.is_online(),
            is_readable: replica.dir().is_online() && !replica.reader().has_failed(),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&MoverContext, &Move) -> T + Send + 'static,
    ) -> T {
        let context = self.context.clone();
        let replica_move = self.replica_move.clone();
        seam::run_blocking(move || work(&context, &replica_move)).await
    }

    /// Waits, unless the broker stops.
    async fn wait(&mut self, time: Duration) {
        tokio::select! {
            () = sleep(time) => {}
            () = stopped(&mut self.stop) => {}
        }
    }

    /// Copies the next part of the log, throttled by `replica.alter.log.dirs.io.max.bytes.per.second`.
    async fn copy(&mut self) {
        tokio::select! {
            biased;
            () = disk_turn(&self.disk_share) => {}
            () = stopped(&mut self.stop) => return,
        }
        let (now, is_automatic) = (self.context.clock.mono(), self.replica_move.replica.is_balancer_copy());
        let mut wait = self.context.moves().throttle.wait(now, RETRY_INTERVAL);
        if is_automatic {
            wait = wait.max(self.context.table.throttles().balancer.wait(now, RETRY_INTERVAL));
        }
        if !wait.is_zero() {
            return self.wait(wait).await;
        }
        let limit = step_bytes(self.context.moves().throttle.rate());
        match self.blocking(move |context, replica_move| replica_move.copy_some(&context.env, limit)).await {
            Ok(step) => {
                let is_caught_up = step.left <= limit;
                // The last step is paid in advance: it runs while producers wait.
                let due = step.copied + if is_caught_up { step.left } else { 0 };
                self.context.moves().throttle.take(due as usize, self.context.clock.mono());
                let charge = self.backlog.charge(step.copied as usize, step.copied, step.left);
                let disk = self.replica_move.to.space().write_back();
                self.disk_share.charge(disk, WritePriority::Background, charge);
                if is_automatic {
                    self.context.table.throttles().balancer.take(charge, now);
                }
                self.progress.copied(is_caught_up);
            }
            Err(error) => self.failed(&error).await,
        }
    }

    /// Copies newly appended records. Producers wait for this, so it is not throttled.
    async fn shadow(&mut self) {
        match self.blocking(|_, replica_move| replica_move.replica.complete_copy()).await {
            Ok(is_complete) => self.progress.copied(is_complete),
            Err(error) => self.failed(&error).await,
        }
    }

    /// Waits for `event`, and copies newly appended records in the meantime. `None` if the broker stops.
    async fn while_shadowing<T>(&mut self, event: impl Future<Output = T>) -> Option<T> {
        let interest = Interest { appended: true, committed: false, other: false, once: false };
        let notifier = Arc::<ChangeNotifier>::default();
        let published = self.replica_move.replica.published().clone();
        let _subscription = published.subscribe(&published.current(), interest, &notifier, 0);
        let mut stop = self.stop.clone();
        let mut event = pin!(event);
        self.shadow().await;
        loop {
            tokio::select! {
                done = &mut event => return Some(done),
                () = stopped(&mut stop) => return None,
                () = notifier.changed() => {}
            }
            notifier.take_dirty();
            self.shadow().await;
        }
    }

    /// Out of descriptors or memory, the move continues later. Any other error ends it. A disk error takes the
    /// directory offline, but a full disk does not.
    async fn failed(&mut self, error: &CopyError) {
        let (dir, cause) = match error {
            CopyError::Damaged => {
                tracing::error!(partition = %self.replica_move.name(), %error, "replica could not be moved; move it again after the repair");
                return self.progress.fail();
            }
            CopyError::Source(cause) => (self.replica_move.replica.dir(), cause),
            CopyError::Target(cause) => (self.replica_move.to.clone(), cause),
        };
        if classify_error(cause) == DiskErrorKind::Process {
            return self.wait(RETRY_INTERVAL).await;
        }
        tracing::error!(partition = %self.replica_move.name(), to = %self.replica_move.to.path().display(), %error,
            "replica could not be moved to another log directory");
        dir.handle_error(cause);
        self.progress.fail();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_has_one_second_of_the_throttle() {
        let steps = [None, Some(1e9), Some(1e6), Some(1.0)].map(step_bytes);
        assert_eq!(steps, [MAX_STEP_BYTES, MAX_STEP_BYTES, 1_000_000, MIN_STEP_BYTES]);
    }
}
