//! The groups move to another cluster in the middle of their backlog: in even seeds by the restore of a backup, and in
//! odd ones by the promotion of a mirror. A key may go back, but it must skip no job from there on.

use super::history::Nature::Good;
use super::history::{JobHistory, Moment};
use super::{GROUPS, HOT_KEY, MAX_BATCH, ORDERED, Run, TIMEOUT, TOPIC, draw_jobs};
use crate::client::Client;
use crate::client::command::{backup_job, bootstrap};
use crate::scenario::mirroring::{await_standby, start_standby};
use crate::scenario::{Outcome, tiering};
use futures_util::future::try_join_all;
use transport::wire::backup::{BackupOperation, RestoreOptions};

/// The batches of each partition before the move.
const BACKLOG: usize = 3;

pub fn run(seed: u64) -> Outcome {
    let restores = seed.is_multiple_of(2);
    let mut run = Run::start(seed, if restores { &tiering::SETTINGS[..] } else { &[] });
    run.configure(if restores { "-c remote.storage.enable=true" } else { "" });
    run.fill(BACKLOG);
    let moment = if restores { run.restore(seed) } else { run.promote(seed) };
    await_standby(&mut run.world);
    run.judge(|history| history.disorder(ORDERED));
    run.history.lock().move_groups(moment);
    run.fill(1);
    run.start_workers();
    run.drain();
    run.check(false);
    run.detect_skipped_job();
    run.outcome()
}

impl Run {
    fn fill(&mut self, batches: usize) {
        for partition in 0..self.partitions {
            for _ in 0..batches {
                let jobs = draw_jobs(&mut self.rng, MAX_BATCH);
                self.produce(partition, &jobs);
            }
        }
    }

    /// Lets the workers run until the ordered group has received up to two thirds of the jobs.
    fn work_on_backlog(&mut self) {
        let jobs = self.history.lock().jobs.len();
        let enough = jobs / 6 + self.rng.below(jobs / 2);
        self.start_workers();
        let has_begun = |history: &JobHistory| history.groups[ORDERED].attempts.len() > enough;
        assert!(self.wait_until(TIMEOUT, has_begun), "the ordered group receives too few jobs");
    }

    fn stop_workers(&mut self) {
        self.history.lock().shift += 1;
        self.world.complete(try_join_all(self.workers.drain(..))).expect("no worker panics");
    }

    fn start_standby(&mut self, seed: u64) -> Client {
        let setup = self.world.setup.clone();
        start_standby(seed, &mut self.world, &self.client, setup)
    }

    /// The workers run during the backup. Returns the moment of its end.
    fn restore(&mut self, seed: u64) -> Moment {
        self.work_on_backlog();
        let client = &self.client;
        let mut report =
            self.world.complete(client.until_done(|| backup_job(client, BackupOperation::Create)));
        let moment = self.history.lock().now();
        self.stop_workers();
        (0..self.world.places.len()).for_each(|at| self.world.kill(at));
        self.client = self.start_standby(seed);
        let summary = report.backups.remove(0);
        let backup = Some(summary.details.number);
        let options = RestoreOptions { from: Some(summary.store_id), backup, ..RestoreOptions::default() };
        let restored = self.world.complete(backup_job(&self.client, BackupOperation::Restore(options)));
        restored.expect("the restore succeeds");
        moment
    }

    /// Returns the moment at which the workers had stopped.
    fn promote(&mut self, seed: u64) -> Moment {
        let mirror = self.start_standby(seed);
        let source = std::mem::replace(&mut self.client, mirror.clone());
        self.command(&format!("mirror create m --from-bootstrap {}", bootstrap(&source)));
        self.client = source;
        self.work_on_backlog();
        self.stop_workers();
        let moment = self.history.lock().now();
        self.client = mirror;
        self.command("mirror promote m");
        (0..self.world.places.len()).for_each(|at| self.world.kill(at));
        moment
    }

    /// A seek does what a faulty move would do. The check of order must notice it.
    fn detect_skipped_job(&mut self) {
        self.stop_workers();
        self.produce(0, &[(Some(HOT_KEY), Good)]);
        for group in GROUPS {
            self.command(&format!("group seek {group} --topic {TOPIC} --to end"));
        }
        let next = self.produce(0, &[(Some(HOT_KEY), Good)])[0];
        self.start_workers();
        let is_delivered = |history: &JobHistory| !history.attempts(ORDERED, next).is_empty();
        assert!(self.wait_until(TIMEOUT, is_delivered), "{next:?} is not delivered after a seek");
        assert!(!self.history.lock().disorder(ORDERED).is_empty(), "a skipped job goes unnoticed");
    }
}
