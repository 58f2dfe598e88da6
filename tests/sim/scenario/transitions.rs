//! Two clusters take turns to serve the same applications, while nodes crash during the commands that switch them.
//!
//! The applications (`usage`, `worker`) note in a `ledger` what a single cluster would show them. After each command of
//! the `operator`, an `observation` by clients must agree with that ledger. The mirror's own comparison only supplies
//! the excuses: the differences that a plan has listed.

mod ledger;
mod observation;
mod operator;
mod requests;
mod usage;
mod worker;

use super::combined::plan::SHARE_SETTINGS;
use super::mirroring::{separate, standby, start_standby};
use super::{Outcome, client, schemas, wait_until_healthy};
use crate::client::{Client, command};
use crate::history::Counts;
use crate::invariants::logs;
use crate::random::choose;
use crate::setup::{REPLICAS, Setup};
use crate::violations::Violations;
use crate::world::World;
use common::mirror::MirrorReport;
use common::seam::Clock;
use ledger::{Fact, Ledger};
use observation::Observation;
use operator::Transition;
use storage::disk::fault::Rng;

/// Each round consists of two transitions. A promotion follows the last one.
const ROUNDS: usize = 2;
/// Times in ms. This one exceeds the 60 s for which a transition awaits a source broker that has lost power.
const TIMEOUT: u64 = 150_000;
const LOOK_INTERVAL: u64 = 500;
/// The time in which all nodes apply a change, ms.
const PROPAGATION: u64 = 50;

struct Run {
    world: World,
    rng: Rng,
    /// The clients of the cluster that the applications use, and of the other one.
    serving: Client,
    other: Client,
    /// The name of the newest mirror.
    mirror: String,
    ledger: Ledger,
    /// The last number that names a record, a schema, a member or a mirror.
    serial: u64,
    counts: Counts,
    violations: Violations,
}

pub fn run(seed: u64) -> Outcome {
    let mut rng = Rng::new(!seed);
    let mut run = Run::start(seed, rng.one_in(2));
    run.create_applications();
    run.perform(Transition::Create);
    for _ in 0..ROUNDS {
        // A seed keeps its rounds when a change of the broker alters the course of an earlier one.
        run.rng = Rng::new(rng.next_u64());
        run.use_cluster();
        run.catch_up();
        choose(&mut rng, &[Run::move_and_fail_back, Run::lose_and_fail_back, Run::drill])(&mut run);
    }
    run.catch_up();
    run.promote();
    run.finish_work();
    run.compare_replicas();
    run.detect_deliberate_faults();
    run.violations.assert_none();
    Outcome { counts: run.counts, trace: run.world.trace.sum(), simulated_ms: run.world.now() }
}

impl Run {
    fn start(seed: u64, syncs: bool) -> Run {
        let overrides = [&SHARE_SETTINGS[..], &[schemas::LISTENER]].concat();
        let setup = Setup { is_secured: true, overrides, ..Setup::plain(REPLICAS, syncs) };
        let mut world = World::new(seed, |_| setup.clone());
        (0..REPLICAS).for_each(|at| world.start(at));
        world.start_clients(std::iter::empty());
        let (_, serving) = client(seed, &world);
        let other = Client { user: serving.user, ..start_standby(seed, &mut world, &serving, setup) };
        wait_until_healthy(&mut world);
        let (mirror, ledger, counts) = ("first".to_owned(), Ledger::default(), world.history.counts());
        let violations = Violations::default();
        Run { world, rng: Rng::new(seed), serving, other, mirror, ledger, serial: 0, counts, violations }
    }

    fn move_and_fail_back(&mut self) {
        self.promote();
        self.use_cluster();
        self.fail_back();
    }

    fn lose_and_fail_back(&mut self) {
        self.use_with_lag();
        let lost = self.serving.clone();
        (0..REPLICAS).for_each(|at| self.cluster(&lost).kill(at));
        self.fail_over();
        self.use_cluster();
        (0..REPLICAS).for_each(|at| self.cluster(&lost).start(at));
        self.await_health(&lost);
        self.fail_back();
    }

    /// Both clusters serve for a while. No record or offset of the standby may outlast the drill.
    fn drill(&mut self) {
        self.use_with_lag();
        let real = self.ledger.clone();
        self.fail_over();
        self.use_cluster();
        self.swap_clusters();
        self.ledger = real;
        self.use_cluster();
        self.ledger.settle();
        let plan = self.follow_again(Transition::Rejoin);
        self.undo_local_changes(&plan);
    }

    /// A rejoin keeps the settings and ACLs that were changed in the standby. The operator undoes those in its plan.
    fn undo_local_changes(&mut self, plan: &MirrorReport) {
        let seen = self.observe(&self.other.clone());
        let mut listed = self.ledger.changed(&seen);
        listed.retain(|fact| plan.differences.iter().any(|it| fact.is_listed_by(it)));
        let lines = listed.into_iter().filter_map(|fact| usage::command_for(fact, self.ledger.has(fact)));
        for line in Vec::from_iter(lines) {
            self.world.note(&format!("in the mirror: drave {line}"));
            self.world.complete(command::run(&self.other, &line)).expect("a healthy cluster");
        }
    }

    /// The mirror loses its link to some of the source's nodes, so that its partitions lag by different amounts.
    fn use_with_lag(&mut self) {
        let mut unreachable = self.serving.clone();
        unreachable.brokers.retain(|_| self.rng.one_in(2));
        self.world.note(&format!("the mirror cannot reach {:?}", unreachable.brokers));
        separate(&self.world, &unreachable, &self.other, true);
        self.use_cluster();
        // The mirror may have the time for another pass.
        let pause = choose(&mut self.rng, &[0, 4_000]);
        self.wait(pause);
    }

    fn promote(&mut self) {
        self.use_cluster();
        self.end_import();
        self.pause_or_resume_schedule();
        self.ledger.settle();
        self.switch(Transition::Promote);
        self.pause_or_resume_schedule();
    }

    fn fail_over(&mut self) {
        let copied = self.observe(&self.other.clone());
        self.ledger.settle_records(&copied);
        self.switch(Transition::Failover);
        separate(&self.world, &self.other, &self.serving, false);
    }

    /// Moves the applications to the mirror.
    fn switch(&mut self, transition: Transition) {
        let plan = self.perform(transition);
        self.swap_clusters();
        let seen = self.observe_stable();
        if transition == Transition::Failover {
            self.ledger.allow_for_failover(self.now(), &seen);
        }
        let unlisted = self.ledger.unlisted(&seen, &plan.differences);
        self.violations.require(unlisted.is_empty(), || {
            format!("after the {transition:?}: {unlisted:#?}\nthe plan: {plan:?}")
        });
        self.ledger.adopt(seen, &plan);
    }

    fn fail_back(&mut self) {
        if self.rng.one_in(2) {
            self.command(&format!("mirror delete {}", self.mirror));
        }
        self.mirror = format!("back-{}", self.next_serial());
        self.follow_again(Transition::Failback);
    }

    /// The plan must count the records that only the follower has.
    fn follow_again(&mut self, transition: Transition) -> MirrorReport {
        let before = self.observe(&self.other.clone());
        let plan = self.perform(transition);
        for (topic, own) in self.ledger.unknown_records(&before) {
            let counted = plan.plan.iter().filter(|it| it.topic == topic).map(|it| it.to_discard).max();
            self.violations.require(counted >= Some(own), || {
                format!("the {transition:?} discards {own} records of {topic}: {plan:?}")
            });
        }
        plan
    }

    /// Waits until clients see the same in the mirror, and `verify` reports no lag. It must not fail.
    fn catch_up(&mut self) {
        self.world.note("the mirror catches up");
        self.end_import();
        self.ledger.settle();
        let mirror = self.other.clone();
        self.eventually("the mirror does not catch up", |run| {
            let seen = run.observe(&mirror);
            run.ledger.settle_reminders(&seen);
            run.ledger.unlisted(&seen, &[])
        });
        self.eventually("verify reports lag for ever", Run::verify);
    }

    fn finish_work(&mut self) {
        self.bill(true);
        self.work();
        self.redrive();
        self.drain_queue();
        self.ledger.settle();
        self.eventually("the work remains unfinished", |run| {
            let seen = run.observe_stable();
            [run.ledger.unlisted(&seen, &[]), seen.unfinished()].concat()
        });
    }

    fn compare_replicas(&mut self) {
        for client in [self.serving.clone(), self.other.clone()] {
            let replicas = self.cluster(&client).replicas();
            self.violations.extend(replicas.values().filter_map(|replicas| logs::compare(replicas)));
        }
    }

    /// Does behind the ledger's back what a faulty transition would do. The checks must notice each fault.
    fn detect_deliberate_faults(&mut self) {
        self.order();
        self.enqueue();
        self.ledger.settle();
        self.command(&format!("topic empty {}", usage::ORDERS));
        self.command(&format!("acl add User:revoked --operation read --topic {}", usage::ORDERS));
        self.command(&format!("group seek {} --topic {} --to end", usage::WORKERS, usage::JOBS));
        let seen = self.observe_stable();
        let changed = self.ledger.changed(&seen);
        assert!(changed.iter().any(|it| matches!(it, Fact::Record { .. })), "lost records go unnoticed");
        assert!(changed.contains(&&Fact::Acl("User:revoked".into())), "an added ACL goes unnoticed");
        assert!(!self.receive_jobs(false).is_empty(), "skipped jobs go unnoticed");
    }

    /// Repeats `check` until it has no complaints.
    fn eventually(&mut self, failure: &str, mut check: impl FnMut(&mut Run) -> Vec<String>) {
        let deadline = self.world.now() + TIMEOUT;
        loop {
            let complaints = check(self);
            if complaints.is_empty() {
                return;
            }
            tracing::debug!(?complaints, "waiting");
            assert!(self.world.now() < deadline, "{failure}: {complaints:#?}");
            self.wait(LOOK_INTERVAL);
        }
    }

    fn observe(&mut self, client: &Client) -> Observation {
        let mut seen = Observation::default();
        self.eventually("clients cannot use a cluster", |run| {
            let outcome = run.world.complete(Observation::of(client)).map(|found| seen = found);
            Vec::from_iter(outcome.err().map(|error| error.to_string()))
        });
        seen
    }

    /// Observes the serving cluster once no transaction is open there.
    fn observe_stable(&mut self) -> Observation {
        let (client, mut seen) = (self.serving.clone(), Observation::default());
        self.eventually("transactions stay open", |run| {
            seen = run.observe(&client);
            seen.unstable.clone()
        });
        seen
    }

    fn swap_clusters(&mut self) {
        std::mem::swap(&mut self.serving, &mut self.other);
    }

    fn cluster(&mut self, client: &Client) -> &mut World {
        if client.brokers.contains(&self.world.setup.first) {
            &mut self.world
        } else {
            standby(&mut self.world)
        }
    }

    fn await_health(&mut self, client: &Client) {
        self.eventually("a cluster does not become healthy", |run| {
            let cluster = run.cluster(client);
            Vec::from_iter((!cluster.is_healthy()).then(|| cluster.state()))
        });
    }

    /// Repeats a command in the serving cluster until it succeeds.
    fn command(&mut self, line: &str) {
        self.world.note(&format!("drave {line}"));
        self.eventually(line, |run| {
            let outcome = run.world.complete(command::run(&run.serving, line));
            Vec::from_iter(outcome.err().map(|error| error.to_string()))
        });
        self.wait(PROPAGATION);
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn wait(&mut self, ms: u64) {
        self.world.run_until(ms, |_| false);
    }

    /// Unix ms.
    fn now(&self) -> i64 {
        self.world.as_client(|| Clock::wall().unix_ms())
    }
}
