//! The steps in which workers, nodes or operators fail.

use super::{PROPAGATION, Run};
use crate::client::admin;
use crate::invariants::jobs::{Conduct, JobId, Status, TOPICS};
use crate::scenario::found_directory::stray;
use crate::scenario::wait_until_healthy;
use crate::setup::RECORD_LOCK_MS;
use std::collections::BTreeSet;

/// Enough failures to open a circuit breaker.
const OUTAGE_JOBS: usize = 20;
/// The time in which running workers get to a new job, ms.
const WORK_TIME: u64 = 500;
/// The time in which a queue deletes finished jobs, ms.
const DELETION_TIME: u64 = 1_200;
/// The jobs that only the old leader has in an unclean election.
const UNREPLICATED_JOBS: usize = 6;

impl Run {
    /// The workers of a group release all jobs for a while.
    pub(super) fn outage(&mut self) {
        let (group, partition) = (self.any_group(), self.any_partition());
        self.release_jobs(group, partition);
    }

    pub(super) fn release_jobs(&mut self, group: usize, partition: (usize, i32)) {
        self.set_conduct(group, Conduct::Releasing);
        self.produce_to(partition, OUTAGE_JOBS);
        self.wait(WORK_TIME);
        self.set_conduct(group, Conduct::Mixed);
    }

    /// The workers of a group acknowledge nothing for as long as all deliveries of a job would take.
    pub(super) fn stick(&mut self) {
        let group = self.any_group();
        let plan = &self.plan.groups[group];
        if !plan.has_short_locks {
            return;
        }
        let time = RECORD_LOCK_MS * plan.rules.delivery_limit as u64;
        self.set_conduct(group, Conduct::Stuck);
        self.wait(WORK_TIME);
        self.produce();
        self.wait(time + WORK_TIME);
        let locked_since = self.now() - RECORD_LOCK_MS as i64;
        self.set_conduct(group, Conduct::Stopped);
        // A connection that ends during a lock counts as an attempt: the job may have crashed its worker.
        for account in &mut self.ledger.lock().groups[group].accounts {
            account.has_failed |= account.last_unseen.take() > Some(locked_since);
        }
        self.set_conduct(group, Conduct::Mixed);
    }

    /// Kills a node while workers hold jobs.
    pub(super) fn restart(&mut self) {
        let (at, delay) = (self.rng.below(self.plan.nodes), self.rng.below(30));
        self.produce();
        self.wait(delay as u64);
        self.world.kill(at);
        self.world.start(at);
        wait_until_healthy(&mut self.world);
    }

    /// Deletes a topic and restores it. Meanwhile one replica may lose its directories.
    pub(super) fn restore(&mut self) {
        let partition @ (topic, _) = self.any_partition();
        let (leader, _) = self.leader(partition);
        let name = TOPICS[topic];
        self.command(&format!("topic delete {name}"));
        if self.plan.nodes > 1 && self.rng.one_in(2) {
            for path in
                stray(&self.world.places[leader].hardware.disk).iter().filter(|path| path.contains(name))
            {
                self.world.note(&format!("the leader loses {path}"));
                self.world.wipe(leader, path);
                self.world.places[leader].may_be_damaged = true;
            }
        }
        self.world.complete(admin::try_restore(&self.client, name)).expect("a restored topic");
        self.wait(PROPAGATION);
        wait_until_healthy(&mut self.world);
    }

    /// Deletes a topic for good, and creates another one with its name.
    pub(super) fn recreate(&mut self) {
        let topic = self.rng.below(TOPICS.len());
        self.without_consumers(|run| {
            run.command(&format!("topic delete {} --now", TOPICS[topic]));
            run.write_off(topic, &BTreeSet::new());
            run.create_topic(topic);
            for group in &mut run.ledger.lock().groups {
                group.started.retain(|(started, _)| *started != topic);
            }
        });
    }

    /// Elects a replica that lacks jobs which the groups have finished. New jobs take their offsets.
    pub(super) fn elect_uncleanly(&mut self) {
        if !self.plan.allows_unclean_elections {
            return;
        }
        // As in Kafka, a transaction that loses its marker stays open.
        self.end_transaction();
        self.set_all(Conduct::Mixed);
        let partition = self.any_partition();
        let (leader, follower) = self.leader_and_follower(partition);
        let mut kept = self.replicated_jobs();
        self.world.kill(follower);
        self.produce_to(partition, UNREPLICATED_JOBS);
        self.wait(2 * WORK_TIME);
        let absent = self.rng.one_in(2).then(|| self.any_group());
        if let Some(group) = absent {
            self.set_conduct(group, Conduct::Stopped);
        }
        self.world.note("the last in-sync replica fails");
        self.world.kill(leader);
        self.world.start(follower);
        self.leader(partition);
        self.world.start(leader);
        wait_until_healthy(&mut self.world);
        for topic in 0..TOPICS.len() {
            kept.extend(self.stored(topic));
            self.write_off(topic, &kept);
        }
        self.produce_to(partition, 2 * UNREPLICATED_JOBS);
        if absent.is_some() {
            self.wait(DELETION_TIME);
        }
    }

    fn leader_and_follower(&mut self, partition: (usize, i32)) -> (usize, usize) {
        let (leader, replica) = self.leader(partition);
        let has_replica =
            |at| self.world.view(at).is_some_and(|view| view.replicas.get(replica.id()).is_ok());
        (leader, (0..self.plan.nodes).find(|at| *at != leader && has_replica(*at)).expect("two replicas"))
    }

    /// The jobs that have reached all replicas of their topic, provided that these are in sync.
    fn replicated_jobs(&mut self) -> BTreeSet<JobId> {
        self.check_logs();
        let jobs = &self.ledger.lock().jobs;
        (0..jobs.len()).filter(|job| jobs[*job].place.is_some()).collect()
    }

    /// Nobody can expect the jobs of a topic any more, except for these and the ones that are not due. Jobs of an open
    /// transaction still count: its commit has to fail.
    fn write_off(&mut self, topic: usize, kept: &BTreeSet<JobId>) {
        let now = self.now();
        for (id, job) in self.ledger.lock().jobs.iter_mut().enumerate() {
            let is_affected = job.topic == topic && job.due.is_none_or(|due| due <= now);
            if is_affected && job.status == Status::Acknowledged && !kept.contains(&id) {
                job.status = Status::Removed;
            }
        }
    }
}
