//! Queues, schedules, share groups and their options in random combinations.
//!
//! A seed determines the settings (`plan`) and a sequence of steps: actions of users (`actions`) and accidents
//! (`accidents`). Workers run meanwhile. After each step and in the end, every acknowledged record must be accounted
//! for (`checks`, and `invariants::jobs`).

mod accidents;
mod actions;
pub mod background;
mod checks;
pub mod plan;

use super::{Outcome, client, wait_until_healthy};
use crate::client::job_producer::{JobProducer, LARGE_BYTES, OpenTransaction, SCHEDULE};
use crate::client::job_worker::Worker;
use crate::client::{Client, command, job_consumer};
use crate::history::Counts;
use crate::invariants::jobs::{Conduct, GroupLedger, Ledger, SharedLedger, Status, TOPICS};
use crate::random::choose;
use crate::world::World;
use cli::CommandError;
use common::seam::Clock;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use plan::{DEAD_LETTERS, DefaultPolicy, Plan};
use serde_json::Value;
use std::sync::Arc;
use storage::disk::fault::Rng;
use tokio::task::JoinHandle;

const STEPS_PER_RUN: usize = 16;
/// The longest time between two steps, ms.
const MAX_PAUSE: usize = 200;
/// The time in which all nodes apply a change, ms.
const PROPAGATION: u64 = 50;

/// A name and its action, which does nothing if the plan lacks the feature.
type Step = (&'static str, fn(&mut Run));

const STEPS: &[Step] = &[
    ("start a group", Run::start_group),
    ("stop a group", Run::stop_group),
    ("schedule", Run::schedule),
    ("transaction", Run::transact),
    ("seek", Run::seek),
    ("redrive", Run::redrive),
    ("add a partition", Run::add_partition),
    ("catch up", Run::catch_up),
    ("outage", Run::outage),
    ("stuck workers", Run::stick),
    ("restart", Run::restart),
    ("restore", Run::restore),
    ("recreate", Run::recreate),
    ("unclean election", Run::elect_uncleanly),
];

struct Run<W = World> {
    world: W,
    plan: Plan,
    /// For the current step.
    rng: Rng,
    client: Client,
    ledger: SharedLedger,
    producer: JobProducer,
    transaction: Option<OpenTransaction>,
    /// The running workers of each group.
    workers: Vec<Vec<JoinHandle<()>>>,
}

pub fn run(seed: u64) -> Outcome {
    let mut rng = Rng::new(seed);
    let mut run = Run::new(seed, Plan::draw(&mut rng));
    run.configure();
    run.produce();
    run.start_group();
    for _ in 0..STEPS_PER_RUN {
        let (name, step) = choose(&mut rng, STEPS);
        // A seed keeps its steps when a change of the broker alters the course of an earlier one.
        run.rng = Rng::new(rng.next_u64());
        run.produce();
        run.wait(rng.below(MAX_PAUSE) as u64);
        run.world.note(&format!("step: {name}"));
        step(&mut run);
        run.check_logs();
    }
    run.check_end();
    run.outcome()
}

impl Run {
    fn new(seed: u64, plan: Plan) -> Run {
        let mut world = World::new(seed, |_| plan.setup());
        world.note(&format!("seed {seed}: {plan:?}"));
        (0..plan.nodes).for_each(|at| world.start(at));
        world.start_clients(std::iter::empty());
        wait_until_healthy(&mut world);
        let (_, client) = client(seed, &world);
        Run::within(seed, world, client, plan)
    }

    fn within(seed: u64, world: World, client: Client, plan: Plan) -> Run {
        let groups = plan.groups.iter().map(|group| GroupLedger {
            rules: group.rules,
            is_named: !group.is_late,
            ..GroupLedger::default()
        });
        let ledger = Arc::new(Mutex::new(Ledger {
            history: world.history.clone(),
            topics: plan.topics.map(|topic| topic.kind),
            groups: groups.collect(),
            jobs: vec![],
            is_redriving: false,
            is_recovering: false,
            has_stale_leaders: false,
        }));
        let producer = JobProducer { client: client.clone(), ledger: ledger.clone() };
        let workers = plan.groups.iter().map(|_| vec![]).collect();
        Run { world, plan, rng: Rng::new(!seed), client, ledger, producer, transaction: None, workers }
    }

    fn configure(&mut self) {
        let compact = "config set node default log.cleanup.policy=compact";
        if self.plan.default_policy == DefaultPolicy::CompactBeforeTopics {
            self.command(compact);
        }
        (0..TOPICS.len()).for_each(|topic| self.create_topic(topic));
        self.create(&format!("{SCHEDULE} -c drave.schedule.target={}", TOPICS[0]));
        let enabled = "-c errors.deadletterqueue.group.enable=true -c cleanup.policy=delete";
        self.create(&format!("{DEAD_LETTERS} {enabled} -c max.message.bytes={LARGE_BYTES}"));
        for group in 0..self.plan.groups.len() {
            let settings = self.plan.groups[group].settings.join(" ");
            if !settings.is_empty() {
                self.command(&format!("config set group {} {settings}", self.name(group)));
            }
        }
        if self.plan.default_policy == DefaultPolicy::CompactAfterTopics {
            // A refusal protects the queues too.
            let _ = self.try_command(compact);
        }
    }

    fn create_topic(&mut self, topic: usize) {
        self.create(&format!("{} {}", TOPICS[topic], self.plan.topic_options(topic, &self.named_groups())));
    }

    /// The cluster may refuse a topic that would inherit compaction.
    fn create(&mut self, arguments: &str) {
        if let Err(error) = self.try_command(&format!("topic create {arguments}")) {
            assert_ne!(self.plan.default_policy, DefaultPolicy::Delete, "{arguments}: {error}");
            self.command(&format!("topic create {arguments} -c cleanup.policy=delete"));
        }
    }

    fn name(&self, group: usize) -> &'static str {
        self.plan.groups[group].rules.name
    }

    /// The value of `drave.queue.groups`.
    fn named_groups(&self) -> String {
        let groups = &self.ledger.lock().groups;
        groups
            .iter()
            .filter(|group| group.is_named)
            .map(|group| group.rules.name)
            .collect::<Vec<_>>()
            .join(",")
    }

    fn try_command(&mut self, line: &str) -> Result<Value, CommandError> {
        self.world.note(&format!("drave {line}"));
        let output = self.world.complete(command::run(&self.client, line));
        tracing::debug!("{:?}", output.as_ref().map(ToString::to_string));
        self.wait(PROPAGATION);
        output
    }

    fn command(&mut self, line: &str) -> Value {
        self.try_command(line).unwrap_or_else(|error| panic!("drave {line}: {error}"))
    }

    fn wait(&mut self, ms: u64) {
        self.world.run_until(ms, |_| false);
    }

    /// Unix ms.
    fn now(&self) -> i64 {
        self.world.as_client(|| Clock::wall().unix_ms())
    }

    /// Starts or stops the workers of a group as needed. Returns their previous conduct.
    fn set_conduct(&mut self, group: usize, conduct: Conduct) -> Conduct {
        self.world.note(&format!("{} are {conduct:?}", self.name(group)));
        let before = std::mem::replace(&mut self.ledger.lock().groups[group].conduct, conduct);
        if conduct == Conduct::Stopped {
            self.world.complete(try_join_all(self.workers[group].drain(..))).expect("no worker panics");
        } else if before == Conduct::Stopped {
            self.name_in_queues(group);
            self.workers[group] = self.world.as_client(|| self.spawn_workers(group));
        }
        before
    }

    fn set_all(&mut self, conduct: Conduct) {
        (0..self.plan.groups.len()).for_each(|group| _ = self.set_conduct(group, conduct));
    }

    fn spawn_workers(&self, group: usize) -> Vec<JoinHandle<()>> {
        let worker = || Worker { client: self.client.clone(), ledger: self.ledger.clone(), group };
        let plan = &self.plan.groups[group];
        if plan.rules.is_share_group {
            let members =
                (0..plan.workers).map(|number| format!("{}-{}-{number}", plan.rules.name, self.world.now()));
            members.map(|member| tokio::spawn(worker().run_in_share_group(member))).collect()
        } else {
            let consume = |(topic, partition)| tokio::spawn(job_consumer::run(worker(), topic, partition));
            self.partitions().into_iter().map(consume).collect()
        }
    }

    /// Stops the consumer group during a change of partitions: its consumers know them only by name and number.
    fn without_consumers(&mut self, change: impl FnOnce(&mut Run)) {
        let Some(group) = self.plan.groups.iter().position(|group| !group.rules.is_share_group) else {
            return change(self);
        };
        let before = self.set_conduct(group, Conduct::Stopped);
        change(self);
        self.set_conduct(group, before);
    }

    fn partitions(&self) -> Vec<(usize, i32)> {
        let topics = self.plan.topics.iter().enumerate();
        topics
            .flat_map(|(topic, plan)| (0..plan.partitions).map(move |partition| (topic, partition)))
            .collect()
    }

    fn outcome(&self) -> Outcome {
        let ledger = self.ledger.lock();
        let counts = Counts {
            acknowledged: ledger.jobs.iter().filter(|job| job.status == Status::Acknowledged).count(),
            deliveries: ledger
                .groups
                .iter()
                .flat_map(|group| &group.accounts)
                .map(|account| account.deliveries)
                .sum(),
            ..self.world.history.counts()
        };
        Outcome { counts, trace: self.world.trace.sum(), simulated_ms: self.world.now() }
    }
}
