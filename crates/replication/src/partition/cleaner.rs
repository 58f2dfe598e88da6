//! Compacts the logs of topics with `cleanup.policy=compact`, the dirtiest first.
//!
//! Each round runs on a thread of its own with a low priority, up to `log.cleaner.threads` at a time. Producers and
//! consumers continue meanwhile.
//!
//! Retention voids a round by deleting one of its segments, which could happen to every round of a large log. So the
//! two take turns: after a voided round, retention waits for the next one.

use super::changes::BackgroundTask;
use super::replica::{LogFault, Replica};
use super::table::PartitionTable;
use common::quota::{Throttle, disk_turn};
use common::seam::{self, Clock, PLEASE_REPORT};
use common::types::{Mono, Now, TopicPartition};
use config::{CleanerSettings, is_coordinator_topic};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::time::Duration;
use storage::disk::{DiskShare, MeasuredSpace, WritePriority};
use storage::log::{Compacted, CompactionError, OffsetMap};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};

/// The longest wait for the throttle before its rate is read again.
const MAX_THROTTLE_WAIT: Duration = Duration::from_secs(1);
/// The shortest pause when no log needs compaction.
const MIN_BACKOFF: Duration = Duration::from_millis(1);
/// Compaction is urgent once clients can write less than this part of a disk.
const URGENT_SPACE_DIVISOR: u64 = 5;

/// The task that starts the rounds.
pub struct LogCleaner {
    context: RoundContext,
    /// Logs with the cleanup policy `compact`. The others, often nearly all, are never visited.
    compacted: BTreeSet<TopicPartition>,
    /// The logs that were due at `ranked_at`, the dirtiest last.
    ranked: Vec<TopicPartition>,
    ranked_at: Mono,
    /// Logs in a running round.
    running: HashSet<TopicPartition>,
    /// Logs whose last round failed, with the time of the next one. `Mono::MAX` for logs that cannot be read.
    skipped: HashMap<TopicPartition, Mono>,
    /// Logs whose next round pauses retention.
    voided: HashSet<TopicPartition>,
}

/// The parts of the broker that a round uses.
#[derive(Clone)]
struct RoundContext {
    table: Arc<PartitionTable>,
    clock: Clock,
    throttle: Arc<Throttle>,
    stopping: watch::Receiver<bool>,
}

/// One compaction of a log.
struct Round {
    context: RoundContext,
    replica: Arc<Replica>,
    map_bytes: usize,
}

/// The end of a round.
enum RoundEnd {
    Finished,
    /// The log has changed its segments.
    Voided,
    /// The disk is full or fails.
    Failed,
    /// A batch cannot be read.
    Unreadable,
}

type Rounds = JoinSet<(Arc<Replica>, Result<RoundEnd, JoinError>)>;

impl LogCleaner {
    pub fn new(table: Arc<PartitionTable>, clock: Clock, stopping: watch::Receiver<bool>) -> LogCleaner {
        let context = RoundContext { table, clock, throttle: Arc::default(), stopping };
        let (compacted, ranked, ranked_at, running, skipped, voided) = Default::default();
        LogCleaner { context, compacted, ranked, ranked_at, running, skipped, voided }
    }

    /// Runs until the broker stops, and lets running rounds end.
    pub async fn run(mut self) {
        self.context.table.caught_up(1).await;
        let mut config = self.context.table.cleaner_config().subscribe();
        let mut stopping = self.context.stopping.clone();
        let mut rounds = Rounds::new();
        while !*stopping.borrow() {
            let current = config.borrow_and_update().clone();
            self.start_rounds(&mut rounds, &current).await;
            let backoff = current.backoff.max(MIN_BACKOFF);
            tokio::select! {
                Some(Ok((replica, end))) = rounds.join_next() => self.round_ended(&replica, end, backoff),
                _ = config.changed() => {}
                _ = stopping.changed() => {}
                () = sleep(backoff) => {}
            }
        }
        while rounds.join_next().await.is_some() {}
    }

    /// Starts rounds of the dirtiest logs on the free threads.
    async fn start_rounds(&mut self, rounds: &mut Rounds, config: &CleanerSettings) {
        self.context.throttle.set_rate(config.max_bytes_per_second as i64, self.context.clock.mono());
        while config.enabled && rounds.len() < config.threads {
            let Some(replica) = self.dirtiest(config.backoff).await else { return };
            self.running.insert(replica.id());
            let context = self.context.clone();
            let map_bytes = config.map_bytes();
            replica.pause_retention(self.voided.contains(&replica.id()));
            let round = Round { context, replica: replica.clone(), map_bytes };
            let running = seam::background(move || round.run());
            rounds.spawn(async move { (replica, running.await) });
        }
    }

    /// A ranking lasts for one pass, or for `max_age`: a busy log must not wait for a pass that takes hours.
    async fn dirtiest(&mut self, max_age: Duration) -> Option<Arc<Replica>> {
        let now = self.context.clock.for_expiry(self.context.clock.now());
        if now.mono.since(self.ranked_at) < max_age
            && let Some(replica) = self.next_ranked()
        {
            return Some(replica);
        }
        self.skipped.retain(|_, until| *until > now.mono);
        let mut replicas = self.compacted_logs();
        replicas.retain(|replica| {
            let is_held = self.context.clock.holds_all() && !config::is_coordinator_topic(replica.topic());
            !is_held && !self.running.contains(&replica.id()) && !self.skipped.contains_key(&replica.id())
        });
        (self.ranked, self.ranked_at) = (seam::run_blocking(move || rank(&replicas, now)).await, now.mono);
        self.next_ranked()
    }

    fn next_ranked(&mut self) -> Option<Arc<Replica>> {
        let mut open = std::iter::from_fn(|| self.ranked.pop()).flat_map(|at| self.context.table.get(at));
        // A round first needs space for its copy.
        open.find(|replica| !replica.dir().space().is_full())
    }

    fn compacted_logs(&mut self) -> Vec<Arc<Replica>> {
        let table = &self.context.table;
        self.compacted.extend(table.take_dirty(BackgroundTask::Cleaner).iter().map(|replica| replica.id()));
        let open = self.compacted.iter().filter_map(|id| table.get(*id).ok());
        let replicas: Vec<_> = open.filter(|replica| replica.is_compacted()).collect();
        if replicas.len() < self.compacted.len() {
            self.compacted = replicas.iter().map(|replica| replica.id()).collect();
            self.voided.retain(|id| self.compacted.contains(id));
        }
        replicas
    }

    fn round_ended(&mut self, replica: &Replica, end: Result<RoundEnd, JoinError>, backoff: Duration) {
        let end = end.unwrap_or_else(|error| {
            tracing::error!(%error, "log compaction panicked: this is a bug; {PLEASE_REPORT}");
            replica.set_fault(LogFault::Compaction, Some(error.to_string()));
            RoundEnd::Unreadable
        });
        let id = replica.id();
        self.running.remove(&id);
        replica.pause_retention(false);
        let has_paused_retention = self.voided.remove(&id);
        let next = match end {
            RoundEnd::Finished => return,
            RoundEnd::Voided if !has_paused_retention => {
                self.voided.insert(id);
                self.ranked.push(id);
                return;
            }
            // The log is still the dirtiest, and would keep the others waiting.
            RoundEnd::Voided | RoundEnd::Failed => self.context.clock.mono().plus(backoff),
            RoundEnd::Unreadable => Mono::MAX,
        };
        self.skipped.insert(id, next);
    }
}

/// The logs that are due, the dirtiest last. Blocks.
fn rank(replicas: &[Arc<Replica>], now: Now) -> Vec<TopicPartition> {
    // An unreadable index is reported by the readers of the log.
    let ratio = |replica: &Arc<Replica>| Some((replica.compactable(now).ok()??.dirty_ratio(), replica.id()));
    let mut due = Vec::from_iter(replicas.iter().filter_map(ratio));
    due.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    due.into_iter().map(|(_, id)| id).collect()
}

/// Whether a log must not grow further: it could fill the disk, or delay the failover of a coordinator.
fn is_urgent(topic: &str, space: Option<MeasuredSpace>) -> bool {
    let is_filling = |MeasuredSpace { volume, min_free }: MeasuredSpace| {
        volume.free.saturating_sub(min_free) < volume.total / URGENT_SPACE_DIVISOR
    };
    is_coordinator_topic(topic) || space.is_some_and(is_filling)
}

impl Round {
    fn run(self) -> RoundEnd {
        let partition = self.replica.name();
        let outcome = self.compact();
        let error = outcome.as_ref().err().map(ToString::to_string);
        let end = match outcome {
            Ok(()) | Err(CompactionError::Stopped) => RoundEnd::Finished,
            Err(CompactionError::Outdated) => RoundEnd::Voided,
            Err(CompactionError::Io(error)) => {
                tracing::warn!(%partition, %error, "log could not be compacted; compaction will be retried");
                self.replica.dir().handle_error(&error);
                RoundEnd::Failed
            }
            Err(error) => {
                tracing::error!(
                    %partition, %error,
                    "log cannot be compacted; skipping it until the node restarts"
                );
                RoundEnd::Unreadable
            }
        };
        let has_failed = matches!(end, RoundEnd::Failed | RoundEnd::Unreadable);
        self.replica.set_fault(LogFault::Compaction, error.filter(|_| has_failed));
        end
    }

    fn compact(&self) -> Result<(), CompactionError> {
        let Round { context, replica, map_bytes } = self;
        let start = context.clock.for_expiry(context.clock.now());
        // Only a synced log is compacted in steps. The replica handles a failure.
        _ = replica.sync();
        // Retention may have run between the choice of this log and the pause.
        let segments = replica.compactable(start).ok().flatten().ok_or(CompactionError::Outdated)?;
        let mut map = OffsetMap::new(*map_bytes, RandomState::new().build_hasher().finish());
        let rules = replica.compaction_rules(start).with_horizons_from(context.clock.now().wall);
        let (mut since_yield, share) = (0, DiskShare::default());
        let mut pace = |bytes| {
            since_yield += bytes;
            if since_yield >= seam::YIELD_BYTES as u64 {
                self.share_disk(&share, since_yield);
                since_yield = 0;
                std::thread::yield_now();
            }
            context.proceed(bytes)
        };
        let (mut before, mut after, mut end) = (0, 0, 0);
        segments.compact_in_steps(&rules, &mut map, &mut pace, &mut |step| {
            let (old, new) = step.sizes();
            (before, after, end) = (before + old, after + new, step.end());
            self.install(step)
        })?;
        let ms = context.clock.mono().since(start.mono).as_millis() as u64;
        tracing::debug!(partition = %replica.name(), end, before, after, ms, "compacted a log");
        Ok(())
    }

    /// Charges `bytes`, and blocks until the round's next turn at the disk, or until the broker stops.
    fn share_disk(&self, share: &DiskShare, bytes: u64) {
        let dir = self.replica.dir();
        // Even an urgent round leaves the room for bursts to producers.
        let competes = dir.space().write_back().is_rationed(WritePriority::Producer)
            && is_urgent(self.replica.topic(), dir.space().measured());
        let priority = if competes { WritePriority::Producer } else { WritePriority::Background };
        self.replica.charge(share, priority, bytes as usize);
        if seam::can_block() && share.is_waiting() {
            let mut stopping = self.context.stopping.clone();
            Handle::current().block_on(async {
                tokio::select! {
                    () = disk_turn(share) => {}
                    _ = stopping.wait_for(|stop| *stop) => {}
                }
            });
        }
    }

    /// Log maintenance checkpoints the steps of all logs together.
    fn install(&self, step: Compacted) -> Result<(), CompactionError> {
        // An error was logged, and has taken the log offline.
        self.replica.install_compacted(step).unwrap_or(false).then_some(()).ok_or(CompactionError::Outdated)
    }
}

impl RoundContext {
    /// Counts bytes that a round has read or written, and waits for the throttle. Returns `false` if the broker stops.
    fn proceed(&self, bytes: u64) -> bool {
        self.throttle.take(bytes as usize, self.clock.mono());
        loop {
            if *self.stopping.borrow() {
                return false;
            }
            let wait = self.throttle.wait(self.clock.mono(), MAX_THROTTLE_WAIT);
            if wait.is_zero() {
                return true;
            }
            let mut stopping = self.stopping.clone();
            // A timeout is the normal end of the wait.
            _ = Handle::current().block_on(timeout(wait, stopping.wait_for(|stop| *stop)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::disk::Volume;

    #[test]
    fn compaction_is_urgent_on_a_filling_disk_and_for_coordinators() {
        let space = |free| Some(MeasuredSpace { volume: Volume { total: 100, free }, min_free: 5 });
        assert_eq!([25, 24, 0].map(|free| is_urgent("prices", space(free))), [false, true, true]);
        assert!(!is_urgent("prices", None));
        assert!(is_urgent("__consumer_offsets", space(90)));
    }
}
