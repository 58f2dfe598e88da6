//! The task that repairs the replicas of this broker. It sleeps while none is damaged.

use super::attempt::Attempt;
use super::source::Peers;
use super::{RepairState, Requests};
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::{BrokerEpoch, BrokerId, TopicPartition, Uuid};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use metadata::Metadata;
use metadata::controller::{FailedLog, LogsFailed};
use peer::{BrokerConnector, RepairRefusal, RepairRequest, RepairResponse};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout};

/// Each attempt needs disk space for a segment.
const MAX_RUNNING_ATTEMPTS: usize = 4;
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// An attempt that fails for lack of space may have written most of a segment.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);
/// A quicker repair disturbs clients less than a new leader does.
const HAND_OVER_DELAY: Duration = Duration::from_millis(300);
/// Keeps the leadership from circling among damaged replicas.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(10);
/// A log directory goes offline after this many segments with unreadable blocks within [`UNREADABLE_PERIOD`].
const MAX_UNREADABLE_SEGMENTS: usize = 10;
const UNREADABLE_PERIOD: Duration = Duration::from_secs(3600);

pub struct RepairContext {
    pub me: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub table: Arc<PartitionTable>,
    pub metadata: Metadata,
    /// Not shared with other APIs, whose responses would wait behind large ones.
    pub brokers: BrokerConnector,
    pub clock: Clock,
}

/// Can be cancelled at any time.
pub async fn run(context: RepairContext) {
    Arc::new(context).serve_requests().await;
}

impl Peers for RepairContext {
    fn read(&self, from: BrokerId, request: RepairRequest) -> BoxFuture<'_, RepairResponse> {
        Box::pin(async move {
            let mut images = self.metadata.watch();
            tokio::select! {
                biased;
                _ = images.wait_for(|image| !image.brokers.is_alive(from)) => Err(RepairRefusal::Offline),
                response = self.brokers.read_for_repair(from, &request) => response,
            }
        })
    }
}

impl RepairContext {
    async fn serve_requests(self: &Arc<Self>) {
        self.table.caught_up(1).await;
        let (repairs, turns) = (self.table.repairs(), Semaphore::new(MAX_RUNNING_ATTEMPTS));
        // Ends the backoff of each running repair.
        let mut wakers: BTreeMap<TopicPartition, Arc<Notify>> = BTreeMap::new();
        let mut running = FuturesUnordered::new();
        let mut recently_unreadable = vec![];
        loop {
            let Requests { attempts, unreadable, rejected } =
                std::mem::take(&mut repairs.state.lock().requests);
            for replica in unreadable.into_iter().filter_map(|id| self.table.get(id).ok()) {
                count_unreadable(&mut recently_unreadable, &replica);
            }
            running.extend(rejected.into_iter().map(|id| self.warn_leader(id).map(|_| None).boxed()));
            for id in attempts {
                wakers.entry(id).and_modify(|waker| waker.notify_one()).or_insert_with(|| {
                    let waker = Arc::<Notify>::default();
                    running.push(self.repair(id, waker.clone(), &turns).map(move |()| Some(id)).boxed());
                    waker
                });
            }
            tokio::select! {
                biased;
                Some(ended) = running.next() => drop(ended.map(|id| wakers.remove(&id))),
                () = repairs.has_requests.notified() => {}
            }
        }
    }

    async fn repair(self: &Arc<Self>, id: TopicPartition, waker: Arc<Notify>, turns: &Semaphore) {
        tokio::select! {
            biased;
            () = self.repeat_attempts(id, &waker, turns) => {}
            () = self.hand_over_when_needed(id) => {}
        }
        let mut state = self.table.repairs().state.lock();
        state.damaged.remove(&id);
        state.accepted.remove(&id);
    }

    async fn repeat_attempts(self: &Arc<Self>, id: TopicPartition, waker: &Notify, turns: &Semaphore) {
        let mut state = RepairState::Repairing;
        let mut logged = vec![];
        let mut backoff = None;
        while let Some(replica) =
            self.table.get(id).ok().filter(|own| own.needs_repair() && own.dir().is_online())
        {
            self.table.repairs().publish(&replica, state.clone());
            if let Some(backoff) = &mut backoff {
                pause(&state, backoff, waker).await;
            }
            let _turn = turns.acquire().await;
            state = self.attempt(replica).run(&mut logged).await;
            backoff.get_or_insert_with(|| RetryBackoff::between(MIN_BACKOFF, MAX_BACKOFF));
        }
    }

    fn attempt(self: &Arc<Self>, replica: Arc<Replica>) -> Attempt {
        let image = self.metadata.image();
        let mut others = vec![];
        if let Some(partition) = image.topics.partition(replica.id()) {
            others.extend(partition.replica_brokers().filter(|id| *id != self.me));
            others.sort_by_key(|id| !partition.isr.contains(id));
        }
        Attempt { replica, table: self.table.clone(), peers: self.clone(), clock: self.clock, others }
    }

    async fn hand_over_when_needed(&self, id: TopicPartition) {
        loop {
            sleep(HAND_OVER_DELAY).await;
            let Some(log) = self.blocked_leadership(id) else { continue };
            let command = LogsFailed { broker: self.me, broker_epoch: self.broker_epoch, logs: vec![log] };
            if self.metadata.submit(command).await.is_ok() {
                sleep(HAND_OVER_INTERVAL).await;
            }
        }
    }

    /// `Some` if clients wait for this leader's repair, and another replica may be able to serve them.
    fn blocked_leadership(&self, id: TopicPartition) -> Option<FailedLog> {
        let image = self.metadata.image();
        let partition =
            image.topics.partition(id).filter(|led| led.leader == Some(self.me) && led.isr.len() > 1)?;
        let state = self.table.repairs().state.lock().damaged.get(&id)?.state.clone();
        let replica = self.table.get(id).ok()?;
        // Under another leader, this replica truncates records that nobody else has.
        let high_watermark = replica.published_offsets().high_watermark;
        let is_uncommitted = replica.damaged_ranges().iter().any(|range| range.end > high_watermark);
        let can_help = is_uncommitted
            || !matches!(state, RepairState::Lost | RepairState::Waiting(_) | RepairState::Unverified(_));
        let log = FailedLog {
            topic: id.topic,
            partition: id.partition,
            leader_epoch: partition.leader_epoch,
            waits: true,
        };
        (replica.take_blocked_client() && can_help).then_some(log)
    }

    /// A replica verifies everything that it reads for a repair, even bytes that it has written itself.
    async fn warn_leader(&self, id: TopicPartition) -> Option<()> {
        let image = self.metadata.image();
        let leader = image.topics.partition(id)?.leader?;
        let from = self.table.get(id).ok()?.published_offsets().log_end;
        let read = |from| self.read(leader, RepairRequest { partition: id, offsets: from..i64::MAX });
        // Two reads cover the default size of a fetch.
        read(read(from).await.ok()?.end).await.ok().map(drop)
    }
}

/// Waits for the attempt after one that has ended in `state`. `waker` shortens the wait.
async fn pause(state: &RepairState, backoff: &mut RetryBackoff, waker: &Notify) {
    if matches!(state, RepairState::Failed(_)) {
        sleep(MIN_BACKOFF).await;
        // A timeout is the normal end of the wait.
        let _ = timeout(FAILURE_BACKOFF, waker.notified()).await;
    } else {
        backoff.wait_unless(waker.notified()).await;
    }
}

/// One bad sector is damage. A disk that keeps producing them has failed.
pub(super) fn count_unreadable(recent: &mut Vec<(Uuid, Instant)>, replica: &Replica) {
    let dir = replica.dir();
    recent.retain(|(_, time)| time.elapsed() < UNREADABLE_PERIOD);
    recent.push((dir.id(), Instant::now()));
    if recent.iter().filter(|(id, _)| *id == dir.id()).count() >= MAX_UNREADABLE_SEGMENTS {
        dir.fail(&io::Error::other(format!(
            "{MAX_UNREADABLE_SEGMENTS} segments had unreadable blocks within an hour"
        )));
    }
}
