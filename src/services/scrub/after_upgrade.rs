//! Checks each log of a directory once after an upgrade, because release 0.7.0 could leave stale indexes. It is a pass
//! of the scrubber at its rate limit, in the order in which an index is likely to lack aborted transactions.

use super::passes::{BURST_COST, SAVE_INTERVAL, least_time, note_failure};
use super::upgrade_progress::{PHASES, UpgradeProgress};
use super::walk::{LogPart, LogWalk};
use crate::services::Services;
use common::problems::Problem;
use common::seam;
use common::types::{Offset, TopicPartition};
use replication::partition::replica::Replica;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::dirs::DirHandle;
use tokio::time::{Instant, sleep_until};

struct UpgradeCheck {
    services: Arc<Services>,
    dir: Arc<DirHandle>,
    /// It stops before the first log that could not be checked, so that the next start repeats that one.
    progress: UpgradeProgress,
    has_failed: bool,
    saved_at: Instant,
}

/// Returns when the check has ended, or the directory is offline.
pub async fn run(services: Arc<Services>, dir: Arc<DirHandle>) {
    let handle = dir.clone();
    let stored = seam::run_blocking(move || UpgradeProgress::load(&handle)).await;
    let is_resumed = stored.is_some();
    let progress = stored.unwrap_or_default();
    let mut check = UpgradeCheck { services, dir, progress, has_failed: false, saved_at: Instant::now() };
    if !check.progress.is_done() {
        check.check_logs(is_resumed).await;
        check.services.scrubber.update(&check.dir, |status| status.upgrade = None);
    }
    if check.progress.is_done() {
        check.services.broker.replicas.repairs().set_checked(check.dir.id());
    }
}

impl UpgradeCheck {
    async fn check_logs(&mut self, is_resumed: bool) -> Option<()> {
        let replicas = self.replicas_with_records().await;
        if !is_resumed {
            let all = replicas.clone();
            let transactional =
                move || all.iter().filter(|it| it.has_transactions()).map(|it| it.id()).collect();
            self.progress.transactional = seam::run_blocking(transactional).await;
        }
        let cost_from = |check: &UpgradeCheck, first| -> u64 {
            (first..PHASES.len()).map(|phase| check.walk(phase, &replicas).cost_left()).sum()
        };
        let whole = |phase| self.walk_from(phase, &replicas, None).cost_left();
        let total = (0..PHASES.len()).map(whole).sum();
        for phase in self.progress.phase..PHASES.len() {
            self.check_phase(phase, self.walk(phase, &replicas), cost_from(self, phase + 1), total).await?;
        }
        self.save().await;
        // An earlier leader may have uploaded segments with an incomplete index of its own.
        replicas.iter().for_each(|replica| replica.tiering().compare_aborts());
        if !replicas.is_empty() && !self.has_failed {
            tracing::info!(dir = %self.dir.path().display(), "checked all logs after the upgrade");
        }
        Some(())
    }

    async fn replicas_with_records(&self) -> Vec<Arc<Replica>> {
        let broker = &self.services.broker;
        let index = broker.metadata.image().applied.index;
        broker.replicas.caught_up(index).await;
        let mut replicas = broker.replicas.all();
        replicas.retain(|replica| replica.dir().id() == self.dir.id() && replica.size() > 0);
        replicas
    }

    /// The rest of a phase.
    fn walk(&self, phase: usize, replicas: &[Arc<Replica>]) -> LogWalk {
        self.walk_from(phase, replicas, self.progress.next.filter(|_| phase == self.progress.phase))
    }

    fn walk_from(
        &self,
        phase: usize,
        replicas: &[Arc<Replica>],
        from: Option<(TopicPartition, Offset)>,
    ) -> LogWalk {
        let (is_transactional, part) = PHASES[phase];
        let is_due = |replica: &&Arc<Replica>| {
            self.progress.transactional.contains(&replica.id()) == is_transactional
                && (part != LogPart::Sealed || replica.log_view().segment_count() > 1)
        };
        let replicas: Vec<_> = replicas.iter().filter(is_due).cloned().collect();
        LogWalk::of_part(self.services.broker.replicas.clone(), &replicas, from, part)
    }

    /// `later_cost` is that of the following phases. `None` if the directory is offline, or the node stops.
    async fn check_phase(
        &mut self,
        phase: usize,
        mut walk: LogWalk,
        later_cost: u64,
        total: u64,
    ) -> Option<()> {
        while walk.position().is_some() {
            self.report(walk.cost_left() + later_cost, total);
            let began = Instant::now();
            let (rest, burst) = walk.advance(BURST_COST).await.filter(|_| self.dir.is_online())?;
            walk = rest;
            self.services.scrubber.checked_bytes.fetch_add(burst.bytes, Ordering::Relaxed);
            for log in burst.finished {
                if let Err(error) = log.outcome {
                    self.has_failed = true;
                    let what = format!("partition {}: {error}", log.name);
                    note_failure(&self.services, &self.dir, Some(&log.name.topic), &what);
                }
            }
            self.advance(phase, &walk);
            // By the cost, so that thousands of small logs do not take a core from a node that has just started.
            let next_burst = began + least_time(&self.services, burst.cost);
            if next_burst >= self.saved_at + SAVE_INTERVAL {
                self.save().await;
            }
            sleep_until(next_burst).await;
        }
        self.advance(phase, &walk);
        Some(())
    }

    fn advance(&mut self, phase: usize, walk: &LogWalk) {
        // A walk skips offline logs, which `drave status` reports anyway.
        self.has_failed |=
            self.services.broker.replicas.offline().iter().any(|(_, log)| log.dir == self.dir.id());
        if !self.has_failed {
            self.progress.next = walk.position();
            self.progress.phase = phase + usize::from(self.progress.next.is_none());
        }
    }

    fn report(&self, cost_left: u64, total: u64) {
        let (node, path) = (self.services.broker.id, self.dir.path().display());
        let percent = 100 * total.saturating_sub(cost_left) / total.max(1);
        let minutes = least_time(&self.services, cost_left).as_secs() / 60 + 1;
        let time = if minutes < 120 { format!("{minutes} min") } else { format!("{} h", minutes / 60) };
        let problem = Problem::new(
            format!(
                "node {node} is checking the logs in {path} after an upgrade: {percent}% done, about {time} left"
            ),
            "if release 0.7.0 has left the index of a log incomplete, read_committed consumers can receive its aborted \
             records until then",
            "wait, or check an urgent topic at once with `drave check TOPIC`",
        );
        let problem = problem.warning().key(path.to_string());
        self.services.scrubber.update(&self.dir, |status| status.upgrade = Some(problem));
    }

    async fn save(&mut self) {
        self.saved_at = Instant::now();
        let progress = self.progress.clone();
        let dir = self.dir.clone();
        seam::run_blocking(move || progress.save(&dir)).await;
    }
}
