//! The steps that producers and operators take on purpose.

use super::Run;
use super::plan::{LONG_BACKOFF, QUEUE_LIMIT, TopicPlan};
use crate::client::job_producer::SCHEDULE;
use crate::invariants::jobs::{Account, Conduct, End, Job, TOPICS, TopicKind};
use crate::random::choose;
use storage::disk::fault::Rng;

pub const MAX_BATCH: usize = 8;
/// Few enough for compaction to remove many jobs.
const KEYS: usize = 12;
/// The longest delay of a scheduled job, and the longest TTL of a single one, ms.
const MAX_DELAY: usize = 2_000;

pub fn draw_jobs(
    rng: &mut Rng,
    topics: &[TopicPlan],
    (topic, partition): (usize, i32),
    count: usize,
    now: i64,
) -> Vec<Job> {
    let has_ttl = topics[topic].has_record_ttl;
    let job = |_| Job {
        topic,
        partition,
        key: rng.below(KEYS).to_string(),
        is_mail: !rng.one_in(3),
        is_old: rng.one_in(10),
        is_large: rng.one_in(15),
        expires: (has_ttl && rng.one_in(5)).then(|| now + rng.below(MAX_DELAY) as i64),
        ..Job::default()
    };
    (0..count).map(job).collect()
}

impl Run {
    pub(super) fn any_group(&mut self) -> usize {
        self.rng.below(self.plan.groups.len())
    }

    pub(super) fn any_partition(&mut self) -> (usize, i32) {
        let partitions = self.partitions();
        choose(&mut self.rng, &partitions)
    }

    fn draw_jobs(&mut self, partition: (usize, i32), count: usize) -> Vec<Job> {
        let now = self.now();
        draw_jobs(&mut self.rng, &self.plan.topics, partition, count, now)
    }

    fn draw_scheduled_jobs(&mut self) -> Vec<Job> {
        let now = self.now();
        let job = |number| Job {
            key: format!("{now}-{number}"),
            is_mail: !self.rng.one_in(3),
            due: Some(now + self.rng.below(MAX_DELAY) as i64),
            ..Job::default()
        };
        (0..MAX_BATCH).map(job).collect()
    }

    pub(super) fn produce(&mut self) {
        let (partition, count) = (self.any_partition(), 1 + self.rng.below(MAX_BATCH));
        self.produce_to(partition, count);
    }

    /// Returns whether the jobs are acknowledged. A full queue refuses them.
    pub(super) fn produce_to(&mut self, partition: (usize, i32), count: usize) -> bool {
        let jobs = self.draw_jobs(partition, count);
        self.world.complete(self.producer.send(&jobs)).is_ok()
    }

    /// Schedules jobs and cancels some. The schedule may be paused afterwards.
    pub(super) fn schedule(&mut self) {
        let jobs = self.draw_scheduled_jobs();
        for job in self.world.complete(self.producer.send(&jobs)).unwrap_or_default() {
            if self.rng.one_in(4) {
                self.world.complete(self.producer.cancel(job));
            }
        }
        if self.rng.one_in(3) {
            self.command(&format!(
                "topic set {SCHEDULE} cleanup.policy=delete --reset drave.schedule.target"
            ));
            self.command(&format!("topic set {SCHEDULE} drave.schedule.target={}", TOPICS[0]));
        }
    }

    /// Writes a transaction to all topics. It may stay open during the next steps.
    pub(super) fn transact(&mut self) {
        self.end_transaction();
        let count = choose(&mut self.rng, &[2, 2, QUEUE_LIMIT]);
        let mut batches = vec![self.draw_jobs((0, 0), count), self.draw_jobs((1, 0), count)];
        if self.rng.one_in(3) {
            batches.push(self.draw_scheduled_jobs());
        }
        self.transaction = Some(self.world.complete(self.producer.begin(&batches)));
        if self.rng.one_in(3) {
            self.end_transaction();
        }
    }

    pub(super) fn end_transaction(&mut self) {
        if let Some(open) = self.transaction.take() {
            self.world.complete(self.producer.end(open, self.rng.one_in(2)));
        }
    }

    pub(super) fn start_group(&mut self) {
        let group = self.any_group();
        self.set_conduct(group, Conduct::Mixed);
    }

    pub(super) fn stop_group(&mut self) {
        let group = self.any_group();
        self.set_conduct(group, Conduct::Stopped);
    }

    /// A group that is added to a queue gets all jobs that the queue still has.
    pub(super) fn name_in_queues(&mut self, group: usize) {
        if std::mem::replace(&mut self.ledger.lock().groups[group].is_named, true) {
            return;
        }
        for (topic, name) in TOPICS.iter().enumerate() {
            if self.plan.topics[topic].kind == TopicKind::Queue {
                self.command(&format!("topic set {name} drave.queue.groups={}", self.named_groups()));
                self.owe_stored_jobs(group, topic);
            }
        }
    }

    fn owe_stored_jobs(&mut self, group: usize, topic: usize) {
        for job in self.stored(topic) {
            self.ledger.lock().groups[group].accounts[job] = Account::default();
        }
    }

    pub(super) fn seek(&mut self) {
        let (group, partition @ (topic, _)) = (self.any_group(), self.any_partition());
        let backs_off = self.plan.groups[group].has_long_backoff;
        if backs_off {
            self.release_jobs(group, partition);
        }
        // The command would create a consumer group with this name.
        if self.ledger.lock().groups[group].started.is_empty() {
            return;
        }
        self.set_conduct(group, Conduct::Stopped);
        let seek = format!("group seek {} --topic {}", self.name(group), TOPICS[topic]);
        if self.rng.one_in(2) {
            self.command(&format!("{seek} --to start"));
            self.ledger.lock().groups[group].was_rewound = true;
            self.owe_stored_jobs(group, topic);
        } else {
            self.command(&format!("{seek} --to end"));
            let now = self.now();
            let ledger = &mut *self.ledger.lock();
            for (job, account) in ledger.jobs.iter().zip(&mut ledger.groups[group].accounts) {
                if job.topic == topic && job.due.is_none_or(|due| due <= now) {
                    account.is_exempt = true;
                    account.end = account.end.or((account.deliveries > 0).then_some(End::Skipped));
                }
            }
        }
        self.set_conduct(group, Conduct::Mixed);
        if backs_off {
            // The acknowledgement of a new job would tell the leader of the seek.
            self.wait(LONG_BACKOFF);
        }
    }

    /// Returns one rejected job to a group, or all its dead letters.
    pub(super) fn redrive(&mut self) {
        let group = self.any_group();
        let job = self.rejected(group).pop().filter(|_| self.rng.one_in(2));
        let option = job.and_then(|job| {
            let job = &self.ledger.lock().jobs[job];
            job.place
                .map(|(partition, offset)| format!("--record {}:{partition}:{offset}", TOPICS[job.topic]))
        });
        self.redrive_with(group, &option.unwrap_or_default());
    }

    pub(super) fn redrive_with(&mut self, group: usize, options: &str) {
        if !self.plan.groups[group].rules.has_dead_letters {
            return;
        }
        self.ledger.lock().is_redriving = true;
        self.command(&format!("group redrive {} {options}", self.name(group)));
        let mut ledger = self.ledger.lock();
        ledger.is_redriving = false;
        for account in &mut ledger.groups[group].accounts {
            account.end.take_if(|end| *end != End::Accepted);
        }
    }

    pub(super) fn add_partition(&mut self) {
        let topic = self.rng.below(TOPICS.len());
        self.without_consumers(|run| {
            let added = run.plan.topics[topic].partitions;
            run.plan.topics[topic].partitions += 1;
            run.command(&format!("topic set {} --partitions {}", TOPICS[topic], added + 1));
            run.produce_to((topic, added), MAX_BATCH);
        });
    }
}
