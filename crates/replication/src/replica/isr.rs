//! Proposes ISR changes to the controller: in batches, and repeated until each one is decided.

use super::isr_log::IsrLog;
use super::stalled_leaders::StalledLeaders;
use crate::partition::changes::BackgroundTask;
use crate::partition::replica::Replica;
use crate::partition::state::{IsrChange, LagLimits};
use crate::partition::table::PartitionTable;
use common::seam::Clock;
use common::types::{ErrorCode, PartitionEpoch, TopicPartition};
use futures_util::FutureExt;
use metadata::controller::FailedLog;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior};

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A check that is later than this means that the process was suspended. It is delayed as long again, so that fetches
/// that arrived meanwhile are processed first.
const MAX_CHECK_DELAY: Duration = Duration::from_millis(100);

/// Timeout for the partitions to apply the image that contains a response. Only a slow disk delays them this long.
/// Other proposals go on, and this one is repeated.
const IMAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The controller's decision on each change, in the order of the request.
pub type IsrResults = Vec<Result<PartitionEpoch, ErrorCode>>;

/// Decisions of the controller. `min.insync.replicas` may have changed with the ISR, and determines which records are
/// acknowledged: so the decisions take effect after the partitions have applied the image.
#[derive(Clone, Debug)]
pub struct IsrResponse {
    pub answers: IsrResults,
    /// Index of an image that contains the decisions.
    pub image_index: u64,
}

/// The controller's decisions on the ISR.
pub trait AlterIsr: Send + 'static {
    /// An error leaves open whether the changes were accepted.
    fn alter(
        &self,
        changes: Vec<(TopicPartition, IsrChange)>,
    ) -> impl Future<Output = Result<IsrResponse, ErrorCode>> + Send;

    /// Asks for other leaders. Does not wait for the metadata here, which may be on the same disk as the logs.
    fn hand_over(&self, logs: Vec<FailedLog>) -> impl Future<Output = Result<(), ErrorCode>> + Send;
}

/// Sends the proposals of leaders to the [`IsrManager`].
#[derive(Clone, Debug)]
pub struct IsrProposals(mpsc::UnboundedSender<Proposal>);

/// The receiver of [`IsrProposals`].
#[derive(Debug)]
pub struct ProposalReceiver(mpsc::UnboundedReceiver<Proposal>);

#[derive(Debug)]
struct Proposal {
    replica: Arc<Replica>,
    change: IsrChange,
}

impl IsrProposals {
    pub fn channel() -> (IsrProposals, ProposalReceiver) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (IsrProposals(sender), ProposalReceiver(receiver))
    }

    pub fn propose(&self, replica: Arc<Replica>, change: IsrChange) {
        // Fails only while the broker stops.
        let _ = self.0.send(Proposal { replica, change });
    }
}

/// Maintains the ISRs of the partitions that this broker leads.
pub struct IsrManager<A> {
    controller: A,
    inbox: ProposalReceiver,
    table: Arc<PartitionTable>,
    clock: Clock,
    limits: LagLimits,
    /// Proposals without a decision.
    pending: Vec<Proposal>,
    stalled: StalledLeaders,
}

impl<A: AlterIsr> IsrManager<A> {
    pub fn new(
        controller: A,
        inbox: ProposalReceiver,
        table: Arc<PartitionTable>,
        clock: Clock,
        limits: LagLimits,
    ) -> Self {
        IsrManager {
            controller,
            inbox,
            table,
            clock,
            limits,
            pending: vec![],
            stalled: StalledLeaders::default(),
        }
    }

    /// Runs until all [`IsrProposals`] are dropped.
    pub async fn run(mut self) {
        let period = self.limits.check_interval();
        let mut checks = tokio::time::interval_at(self.clock.next_tick(period), period);
        checks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while self.collect(&mut checks).await {
            self.propose().await;
        }
    }

    /// Waits for proposals, or for the next retry of pending ones. Returns false after the last one.
    async fn collect(&mut self, checks: &mut Interval) -> bool {
        if !self.pending.is_empty() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        loop {
            if let Some(due) = checks.tick().now_or_never() {
                self.check_lag(due).await;
            }
            while let Ok(proposal) = self.inbox.0.try_recv() {
                self.pending.push(proposal);
            }
            if !self.pending.is_empty() {
                return true;
            }
            tokio::select! {
                proposal = self.inbox.0.recv() => match proposal {
                    Some(proposal) => self.pending.push(proposal),
                    None => return false,
                },
                due = checks.tick() => self.check_lag(due).await,
            }
        }
    }

    /// Proposes to remove followers that have lagged for too long, and logs the ISR changes. Only partitions with a
    /// lagging follower or such a change are dirty.
    async fn check_lag(&mut self, mut due: Instant) {
        while due.elapsed() > MAX_CHECK_DELAY {
            due = Instant::now() + MAX_CHECK_DELAY;
            tokio::time::sleep_until(due).await;
        }
        let now = self.clock.mono();
        let mut log = IsrLog::default();
        for replica in self.table.take_dirty(BackgroundTask::IsrCheck) {
            for (follower, reason) in replica.take_isr_events() {
                log.add(replica.name(), follower, reason);
            }
            let limits = replica.limits_for_disk(now, self.limits);
            if let Some(change) = replica.isr_tick(now, limits) {
                self.pending.push(Proposal { replica, change });
            }
        }
        log.write();
        self.hand_over_stalled().await;
    }

    /// After an error, the next check finds the partitions again.
    async fn hand_over_stalled(&mut self) {
        let stalled = self.stalled.check(&self.table);
        let Some((first, _)) = stalled.first() else { return };
        let logs = stalled.iter().map(|(replica, offsets)| {
            let TopicPartition { topic, partition } = replica.id();
            FailedLog { topic, partition, leader_epoch: offsets.leader_epoch, waits: true }
        });
        if self.controller.hand_over(logs.collect()).await.is_err() {
            return;
        }
        tracing::warn!(dir = %first.dir().path().display(), partitions = stalled.len(),
            "the disk does not complete its syncs; followers with working disks now lead");
        stalled.iter().for_each(|(replica, offsets)| replica.note_handover(offsets));
    }

    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<IsrResults, ErrorCode> {
        let IsrResponse { answers, image_index } = self.controller.alter(changes).await?;
        let applied = tokio::time::timeout(IMAGE_TIMEOUT, self.table.roles_assigned(image_index)).await;
        applied.map(|()| answers).map_err(|_| ErrorCode::RequestTimedOut)
    }

    async fn propose(&mut self) {
        let mut pending = std::mem::take(&mut self.pending);
        pending.retain(|proposal| proposal.replica.is_isr_pending(&proposal.change));
        if pending.is_empty() {
            return;
        }
        let changes = pending.iter().map(|proposal| (proposal.replica.id(), proposal.change.clone()));
        let results = self.alter(changes.collect()).await;
        let missing = *results.as_ref().err().unwrap_or(&ErrorCode::UnknownServerError);
        let results = results.unwrap_or_default().into_iter().chain(std::iter::repeat(Err(missing)));
        for (Proposal { replica, change }, result) in pending.into_iter().zip(results) {
            tracing::debug!(partition = %replica.name(), ?change, ?result, "the controller decided on an ISR change");
            if let Some(change) = replica.isr_answered(&change, result) {
                self.pending.push(Proposal { replica, change });
            }
        }
    }
}
