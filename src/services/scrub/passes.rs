//! The scrubber of one log directory.
//!
//! Each pass has half of `drave.scrub.interval.ms`. Two checks of a record are then at most one interval apart, even if
//! it comes first in one pass and last in the next.

use super::progress::ScrubProgress;
use super::walk::LogWalk;
use super::{DirStatus, check_checkpoints};
use crate::services::Services;
use common::problems::Problem;
use common::seam::{self, Clock};
use futures_util::future::join;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::dirs::DirHandle;
use tokio::time::{Instant, sleep};

/// Leaves the disk to replicas that catch up after a restart.
const STARTUP_DELAY: Duration = Duration::from_secs(60);
/// Less than a full step, so that a burst in a large log is one read.
pub(crate) const BURST_COST: u64 = 512 << 10;
/// The longest pause within a log. The check may keep the files of a deleted topic open.
const MAX_OPEN_PAUSE: Duration = Duration::from_secs(10);
/// Limits the syncs for the progress file.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(10);
const CONSEQUENCE: &str = "damage in records that nobody reads stays undetected for longer";

struct DirScrubber {
    services: Arc<Services>,
    dir: Arc<DirHandle>,
    progress: ScrubProgress,
    /// The last write of the progress file by this process.
    saved: Option<(Instant, ScrubProgress)>,
    /// The current pass could not read something.
    has_failed: bool,
}

/// Runs until the directory is offline. The first pass follows `upgrade_check`, with which it shares the rate limit.
pub async fn run(services: Arc<Services>, dir: Arc<DirHandle>, upgrade_check: impl Future<Output = ()>) {
    let interval = services.broker.config.scrub.interval;
    let (handle, now) = (dir.clone(), Clock::wall());
    let stored = seam::run_blocking(move || ScrubProgress::read(&handle, now)).await;
    let ended = stored.filter(|progress| progress.next.is_none());
    let rest = ended.map(|progress| (interval / 2).saturating_sub(now.since(progress.began)));
    let progress = stored.unwrap_or(ScrubProgress { began: now, last_pass: None, next: None });
    let mut scrubber = DirScrubber { services, dir, progress, saved: None, has_failed: false };
    scrubber.update(|status| status.last_pass = progress.last_pass);
    join(upgrade_check, sleep(STARTUP_DELAY.min(interval).max(rest.unwrap_or_default()))).await;
    while let Some(rest) = scrubber.pass().await {
        scrubber.save_and_sleep(rest).await;
    }
    scrubber.services.scrubber.dirs.lock().remove(scrubber.dir.path());
}

impl DirScrubber {
    /// Begins or resumes a pass. Returns the time from its end to the next one, or `None` if there can be none.
    async fn pass(&mut self) -> Option<Duration> {
        let services = self.services.clone();
        let settings = &services.broker.config.scrub;
        if self.progress.next.is_none() {
            self.progress.began = Clock::wall();
        }
        let time = (settings.interval / 2).saturating_sub(Clock::wall().since(self.progress.began));
        let started = Instant::now();
        self.has_failed = false;
        if let Err(error) = check_checkpoints(services.broker.replicas.clone(), self.dir.clone()).await {
            self.fail(None, &format!("the checkpoints: {error}"));
        }
        let (mut walk, is_too_large) = self.plan();
        loop {
            let burst_began = Instant::now();
            let (rest, burst) = walk.advance(BURST_COST).await.filter(|_| self.dir.is_online())?;
            walk = rest;
            services.scrubber.checked_bytes.fetch_add(burst.bytes, Ordering::Relaxed);
            for log in burst.finished {
                if let Err(error) = log.outcome {
                    self.fail(Some(&log.name.topic), &format!("partition {}: {error}", log.name));
                }
            }
            self.progress.next = walk.position();
            let is_slow = is_too_large || started.elapsed() > settings.interval;
            // Only the end of a pass shows that the scrubber is fast enough again.
            if is_slow || self.progress.next.is_none() {
                self.update(|status| status.slow = is_slow.then(|| self.slow_problem()));
            }
            let time_left = time.saturating_sub(burst_began - started);
            let even = share(time_left, burst.cost, walk.cost_left());
            let even = if walk.has_open_log() { even.min(MAX_OPEN_PAUSE) } else { even };
            let pause = even.max(least_time(&services, burst.bytes)).saturating_sub(burst_began.elapsed());
            if self.progress.next.is_none() {
                self.finish();
                return Some(pause);
            }
            self.save_and_sleep(pause).await;
        }
    }

    /// The rest of the pass, and whether the rate limit makes a whole one longer than the interval.
    fn plan(&self) -> (LogWalk, bool) {
        let broker = &self.services.broker;
        let mut replicas = broker.replicas.all();
        replicas.retain(|replica| replica.dir().id() == self.dir.id());
        let needed = least_time(&self.services, replicas.iter().map(|replica| replica.size()).sum());
        (
            LogWalk::new(broker.replicas.clone(), &replicas, self.progress.next),
            needed > broker.config.scrub.interval,
        )
    }

    fn finish(&mut self) {
        if !self.has_failed {
            self.progress.last_pass = Some(Clock::wall());
            self.update(|status| (status.last_pass, status.failure) = (self.progress.last_pass, None));
        }
    }

    async fn save_and_sleep(&mut self, pause: Duration) {
        let (began, progress) = (Instant::now(), self.progress);
        if self.saved.is_none_or(|(at, saved)| saved != progress && at.elapsed() + pause >= SAVE_INTERVAL) {
            self.saved = Some((began, progress));
            let dir = self.dir.clone();
            if let Err(error) = seam::run_blocking(move || progress.write(&dir)).await {
                // Full and failed disks are reported by others. A restart repeats some work.
                tracing::debug!(%error, "failed to save the progress of the scrubber");
            }
        }
        sleep(pause.saturating_sub(began.elapsed())).await;
    }

    fn fail(&mut self, topic: Option<&str>, what: &str) {
        self.has_failed = true;
        note_failure(&self.services, &self.dir, topic, what);
    }

    fn slow_problem(&self) -> Problem {
        let (node, path) = (self.services.broker.id, self.dir.path().display());
        let summary =
            format!("the scrubber cannot read {path} on node {node} within drave.scrub.interval.ms");
        let remedy =
            "raise drave.scrub.max.bytes.per.second or drave.scrub.interval.ms, and restart the node";
        Problem::new(summary, CONSEQUENCE, remedy).warning().key(format!("slow {path}"))
    }

    fn update(&self, change: impl FnOnce(&mut DirStatus)) {
        self.services.scrubber.update(&self.dir, change);
    }
}

/// The time for `bytes` at the rate limit.
pub(crate) fn least_time(services: &Services, bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / services.broker.config.scrub.max_bytes_per_second as f64)
}

pub(crate) fn note_failure(services: &Services, dir: &DirHandle, topic: Option<&str>, what: &str) {
    let (node, path) = (services.broker.id, dir.path().display());
    let summary = format!("the scrubber of {path} on node {node} could not check {what}");
    let remedy = format!(
        "fix the cause, and verify the files with `drave check --node {node}`; the warning ends with the \
         scrubber's next complete pass"
    );
    let problem = Problem::new(summary, CONSEQUENCE, remedy).warning().key(format!("failed {path}"));
    services
        .scrubber
        .update(dir, |status| status.failure = Some(topic.into_iter().fold(problem, Problem::topic)));
}

/// The part of `time` that belongs to work of this `cost`, if `cost_left` follows it.
fn share(time: Duration, cost: u64, cost_left: u64) -> Duration {
    if cost_left == 0 { time } else { time.mul_f64(cost as f64 / (cost + cost_left) as f64) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bursts_are_spread_evenly_and_an_empty_directory_sleeps() {
        let whole = Duration::from_secs(1_000);
        let mut time = whole;
        for bursts_left in (0..100).rev() {
            let pause = share(time, BURST_COST, bursts_left * BURST_COST);
            assert!(pause.abs_diff(whole / 100) < Duration::from_millis(1), "{pause:?}");
            time -= pause;
        }
        assert_eq!(time, Duration::ZERO);
        assert_eq!(share(whole, 0, 0), whole);
    }
}
