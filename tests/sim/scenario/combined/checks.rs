//! Compares the ledger with the logs, and lets the groups prove that outstanding jobs can be delivered.

use super::Run;
use super::plan::DEAD_LETTERS;
use crate::client::command::column;
use crate::invariants::jobs::{Conduct, End, JobId, TOPICS, TopicKind, job_id, jobs_in};
use crate::invariants::logs::between;
use crate::world::World;
use common::types::TopicPartition;
use replication::partition::replica::Replica;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The longest wait for progress, ms: more than a record lock with the default duration.
const TIMEOUT: u64 = 35_000;
/// The time between two looks at the progress, ms.
const INTERVAL: u64 = 100;
/// The time in which workers get the jobs of a redrive, ms.
const REDRIVE_TIME: u64 = 500;
/// `drave group dead-letters` reads this many of the newest dead letters.
const SHOWN_LETTERS: usize = 100;

impl Run {
    /// Waits for a leader, and returns its place and its replica.
    pub(super) fn leader(&mut self, (topic, partition): (usize, i32)) -> (usize, Arc<Replica>) {
        let find = |world: &World| {
            let image = world.views().first()?.1.metadata.image();
            let id = TopicPartition { topic: image.topics.by_name(TOPICS[topic])?.id, partition };
            let (at, _) = world.leader(id)?;
            Some((at, world.view(at)?.replicas.get(id).ok()?))
        };
        self.world.run_until(TIMEOUT, |world| find(world).is_some());
        find(&self.world).unwrap_or_else(|| panic!("a partition has no leader\n{}", self.world.state()))
    }

    /// The jobs in the logs of a topic.
    pub(super) fn stored(&mut self, topic: usize) -> BTreeSet<JobId> {
        let mut stored = BTreeSet::new();
        for partition in 0..self.plan.topics[topic].partitions {
            let (_, replica) = self.leader((topic, partition));
            let offsets = replica.published_offsets();
            let batches = between(&replica, offsets.log_start, offsets.log_end).expect("a readable log");
            for (offset, job) in
                batches.iter().flat_map(jobs_in).filter(|(offset, _)| *offset >= offsets.log_start)
            {
                assert!(stored.insert(job), "stored twice: {}", self.ledger.lock().describe(0, job));
                if offset < offsets.high_watermark {
                    self.ledger.lock().jobs[job].place.get_or_insert((partition, offset));
                }
            }
        }
        stored
    }

    /// A queue has all jobs that a group has yet to get. Other topics have the finished ones too.
    pub(super) fn check_logs(&mut self) {
        // The other ones may still be in the schedule.
        let has_arrived: Vec<_> =
            self.ledger.lock().jobs.iter().map(|job| job.due.is_none() || job.place.is_some()).collect();
        let stored: BTreeSet<_> = (0..TOPICS.len()).flat_map(|topic| self.stored(topic)).collect();
        let ledger = self.ledger.lock();
        let is_retained =
            |job: &JobId| ledger.topics[ledger.jobs[*job].topic] != TopicKind::Queue && ledger.is_live(*job);
        let retained = (0..ledger.jobs.len()).filter(is_retained).map(|job| (0, job));
        let mut outstanding = ledger.outstanding(self.now());
        outstanding.retain(|(group, job)| !ledger.groups[*group].accounts[*job].is_redriven);
        for (group, job) in retained.chain(outstanding) {
            assert!(
                stored.contains(&job) || !has_arrived[job],
                "missing from the log: {}",
                ledger.describe(group, job)
            );
        }
    }

    /// The jobs whose last outcome in a group is a confirmed rejection.
    pub(super) fn rejected(&self, group: usize) -> Vec<JobId> {
        let ledger = self.ledger.lock();
        let is_rejected = |job: &JobId| {
            let account = ledger.groups[group].accounts[*job];
            account.end == Some(End::Rejected) && !account.is_exempt && ledger.is_live(*job)
        };
        (0..ledger.jobs.len()).filter(is_rejected).collect()
    }

    /// Lets all groups work until no job is outstanding.
    pub(super) fn catch_up(&mut self) {
        self.end_transaction();
        self.set_all(Conduct::Accepting);
        self.await_deliveries("never delivered", |run| run.wait(INTERVAL));
        self.set_all(Conduct::Mixed);
    }

    fn await_deliveries(&mut self, complaint: &str, proceed: impl Fn(&mut Run)) {
        let end = self.world.now() + TIMEOUT;
        loop {
            proceed(self);
            let ledger = self.ledger.lock();
            let Some(&(group, job)) = ledger.outstanding(self.now()).first() else { return };
            assert!(self.world.now() < end, "{complaint}: {}", ledger.describe(group, job));
        }
    }

    pub(super) fn check_end(&mut self) {
        self.world.note("the groups finish all jobs");
        self.catch_up();
        self.set_all(Conduct::Accepting);
        self.check_dead_letters();
        self.recover();
        for partition in self.partitions() {
            let end = self.world.now() + TIMEOUT;
            while !self.produce_to(partition, 1) {
                assert!(
                    self.world.now() < end,
                    "a finished queue stays full: {partition:?}\n{}",
                    self.world.state()
                );
                self.wait(INTERVAL);
            }
        }
        self.await_deliveries("never delivered", |run| run.wait(INTERVAL));
        self.set_all(Conduct::Stopped);
    }

    /// `drave group dead-letters` shows the value of each rejected job.
    fn check_dead_letters(&mut self) {
        let (mut letters, mut hidden) = (0, vec![]);
        self.wait(REDRIVE_TIME);
        for group in 0..self.plan.groups.len() {
            if self.plan.groups[group].rules.has_dead_letters {
                let output = self.command(&format!("group dead-letters {}", self.name(group)));
                let shown: Vec<_> =
                    column(&output, "value").iter().map(|value| job_id(value.as_bytes())).collect();
                letters += shown.len();
                let missing = self.rejected(group).into_iter().find(|job| !shown.contains(&Some(*job)));
                hidden.extend(missing.map(|job| self.ledger.lock().describe(group, job)));
            }
        }
        assert!(hidden.is_empty() || letters >= SHOWN_LETTERS, "not shown as a dead letter: {hidden:?}");
    }

    /// Without TTLs, a redrive brings back every job that a group with a dead-letter topic has given up.
    fn recover(&mut self) {
        self.ledger.lock().is_recovering = true;
        for (topic, name) in TOPICS.iter().enumerate() {
            if std::mem::take(&mut self.plan.topics[topic].has_record_ttl) {
                self.command(&format!("topic set {name} --reset drave.record.ttl.enable"));
            }
        }
        for group in 0..self.plan.groups.len() {
            if self.ledger.lock().groups[group].was_rewound {
                self.command(&format!(
                    "group seek {}.redrive --topic {DEAD_LETTERS} --to start",
                    self.name(group)
                ));
            }
            if self.plan.groups[group].rules.has_ttl {
                self.command(&format!("config set group {} --reset drave.share.ttl.ms", self.name(group)));
            }
        }
        self.await_deliveries("not recovered by a redrive", |run| {
            (0..run.plan.groups.len()).for_each(|group| run.redrive_with(group, ""));
            run.wait(REDRIVE_TIME);
        });
    }
}
