//! An ordered and an unordered share group read the same jobs, some of which make their workers fail.
//!
//! The `clients` note their events in a `history`, and the `checks` judge the groups by that alone. In `rewinds`, the
//! groups move to another cluster.

mod checks;
mod clients;
mod history;
pub mod rewinds;

use super::combined::plan::{DEAD_LETTERS, SHARE_SETTINGS};
use super::{Outcome, client, wait_until_healthy};
use crate::client::{Client, command};
use crate::history::Counts;
use crate::invariants::shares::{ACCEPT, RELEASE};
use crate::nemesis::{MAX_CLOCK_ERROR, Nemesis};
use crate::random::choose;
use crate::setup::{RECORD_LOCK_MS, REPLICAS, Setup};
use crate::violations::Violations;
use crate::world::World;
use clients::{GroupClient, NewJob, produce};
use common::types::TopicPartition;
use futures_util::future::try_join_all;
use history::Nature::{Crashing, Expired, Failing, Good, Invalid, Malformed, Slow};
use history::{JobHistory, Place, SharedHistory};
use parking_lot::Mutex;
use std::sync::Arc;
use storage::disk::fault::Rng;
use tokio::task::JoinHandle;

const TOPIC: &str = "jobs";
const ORDERED: &str = "ordered";
const UNORDERED: &str = "unordered";
const GROUPS: [&str; 2] = [ORDERED, UNORDERED];
/// No wrong clock makes a new job expire.
const TTL_MS: i64 = 4 * MAX_CLOCK_ERROR;
/// A third of the jobs have the hot key.
const HOT_KEY: u8 = 1;
const KEYS: usize = 8;
const BAD_ONE_IN: u32 = 12;
const MAX_BATCH: usize = 10;
/// The lowest value of `share.partition.max.record.locks` and of `drave.share.order.lookahead`.
const WINDOW: usize = 100;
/// Times in ms.
const DURATION: u64 = 7_000;
const MAX_PAUSE: usize = 1_000;
const TIMEOUT: u64 = 60_000;
/// The time in which a healthy cluster gets good jobs accepted.
const MAX_DELAY: u64 = 2_000;
/// The time in which the last pause or shutdown shows.
const CALM: u64 = 700;
/// The time in which all nodes apply a change.
const PROPAGATION: u64 = 50;

struct Run {
    world: World,
    rng: Rng,
    client: Client,
    history: SharedHistory,
    partitions: i32,
    workers: Vec<JoinHandle<()>>,
    violations: Violations,
}

/// One seed in four has no faults of nodes or the network, which would excuse the loss of a last attempt.
pub fn run(seed: u64) -> Outcome {
    let has_faults = seed % 4 != 3;
    let mut run = Run::start(seed, &[]);
    run.configure("");
    run.start_workers();
    let producers = run.start_producers();
    if has_faults {
        run.disturb();
    }
    run.world.complete(try_join_all(producers)).expect("no producer panics");
    run.drain();
    run.check(has_faults);
    run.judge(|history| GROUPS.map(|group| history.undercounts(group)).concat());
    run.keep_failing();
    run.block_hot_key();
    run.detect_deliberate_faults();
    run.outcome()
}

fn draw_jobs(rng: &mut Rng, count: usize) -> Vec<NewJob> {
    let draw = |_| {
        let any = Some(rng.below(KEYS) as u8);
        let key = choose(rng, &[Some(HOT_KEY), Some(HOT_KEY), any, any, any, None]);
        let bad = choose(rng, &[Malformed, Malformed, Crashing, Crashing, Slow, Invalid, Expired]);
        (key, if rng.one_in(BAD_ONE_IN) { bad } else { Good })
    };
    (0..count).map(draw).collect()
}

impl Run {
    fn start(seed: u64, settings: &[(&'static str, &'static str)]) -> Run {
        let mut rng = Rng::new(!seed);
        let overrides = [&SHARE_SETTINGS[..], &[("offsets.topic.num.partitions", "1")], settings].concat();
        // No controller loses its metadata, as no operator would replace its vote.
        let setup = Setup { overrides, takes_votes: true, ..Setup::plain(REPLICAS, rng.one_in(2)) };
        let mut world = World::new(seed, |_| setup);
        (0..REPLICAS).for_each(|at| world.start(at));
        world.start_clients(std::iter::empty());
        wait_until_healthy(&mut world);
        let (_, client) = client(seed, &world);
        let history = Arc::new(Mutex::new(JobHistory::new(&GROUPS, choose(&mut rng, &[2, 3, 5]))));
        // With four partitions, one broker leads several.
        let partitions = choose(&mut rng, &[2, 4, 4]);
        Run { world, rng, client, history, partitions, workers: vec![], violations: Violations::default() }
    }

    /// `options` apply to all topics.
    fn configure(&mut self, options: &str) {
        let queue = format!("-c drave.queue.groups={}", GROUPS.join(","));
        let kind = choose(&mut self.rng, &["", queue.as_str()]);
        self.history.lock().is_queue = !kind.is_empty();
        self.command(&format!("topic create {TOPIC} --partitions {} {kind} {options}", self.partitions));
        let enabled = "-c errors.deadletterqueue.group.enable=true";
        self.command(&format!("topic create {DEAD_LETTERS} --partitions 1 {enabled} {options}"));
        let limit = self.history.lock().delivery_limit;
        for (group, order) in [(ORDERED, "key"), (UNORDERED, "none")] {
            let mut settings = vec![
                format!("drave.share.order={order} share.auto.offset.reset=earliest"),
                format!("share.delivery.count.limit={limit} share.record.lock.duration.ms={RECORD_LOCK_MS}"),
                format!("share.partition.max.record.locks={WINDOW} drave.share.ttl.ms={TTL_MS}"),
                format!("drave.share.backoff.ms={}", choose(&mut self.rng, &[0, 20, 150])),
                format!("drave.share.breaker.ms={}", choose(&mut self.rng, &[0, 0, 0, 100])),
                format!(
                    "drave.share.backoff.max.ms=300 drave.share.record.limit.enable={}",
                    self.rng.one_in(3)
                ),
            ];
            if !self.rng.one_in(3) {
                settings.push(format!("errors.deadletterqueue.topic.name={DEAD_LETTERS}"));
            }
            self.command(&format!("config set group {group} {}", settings.join(" ")));
        }
    }

    fn group_client(&self, group: &'static str) -> GroupClient {
        let shift = self.history.lock().shift;
        GroupClient { client: self.client.clone(), history: self.history.clone(), group, shift }
    }

    fn start_workers(&mut self) {
        for group in GROUPS {
            let client = self.group_client(group);
            for number in 0..2 + self.rng.below(2) {
                let work = client.clone().work(format!("{group}-{}-{number}", client.shift));
                self.workers.push(self.world.as_client(|| tokio::spawn(work)));
            }
            self.world.start_commands(client.watch_counters());
        }
    }

    fn start_producers(&mut self) -> Vec<JoinHandle<()>> {
        let mut producers = vec![];
        for partition in 0..self.partitions {
            let (client, history) = (self.client.clone(), self.history.clone());
            let mut rng = Rng::new(self.rng.next_u64());
            let work = async move {
                for _ in 0..DURATION as usize / MAX_PAUSE {
                    let count = 1 + rng.below(MAX_BATCH);
                    let jobs = draw_jobs(&mut rng, count);
                    client.pause(MAX_PAUSE).await;
                    produce(&client, &history, partition, &jobs).await;
                }
            };
            producers.push(self.world.as_client(|| tokio::spawn(work)));
        }
        producers
    }

    /// Causes the faults of `trouble`, and waits until the cluster has healed.
    fn disturb(&mut self) {
        let (world, history, partitions) = (&mut self.world, &self.history, self.partitions);
        // The groups begin in a healthy cluster.
        world.run_until(TIMEOUT, |_| history.lock().groups.values().all(|it| !it.attempts.is_empty()));
        let mut nemesis = Nemesis::new(world);
        world.run_until(DURATION, |world| {
            note_leaders(world, history, partitions);
            nemesis.step(world);
            false
        });
        nemesis.heal(world);
        let mut last_trouble = world.now();
        let has_healed = world.run_until(TIMEOUT, |world| {
            note_leaders(world, history, partitions);
            nemesis.restart_ended(world);
            if !world.is_healthy() {
                last_trouble = world.now();
            }
            world.now() > last_trouble + CALM
        });
        assert!(has_healed, "the cluster does not heal\n{}", world.state());
        history.lock().leaders.clear();
    }

    /// Waits until the groups report no lag. As in Kafka, the stored start offset can stay behind by one write.
    fn drain(&mut self) {
        self.world.note("the groups finish all jobs");
        let deadline = self.world.now() + TIMEOUT;
        for group in GROUPS {
            let operator = self.group_client(group);
            loop {
                let reports = self.world.complete(operator.read_reports()).unwrap_or_default();
                if reports.values().filter(|it| it.lag == Some(0)).count() == self.partitions as usize {
                    self.history.lock().group_mut(group).final_reports = reports;
                    break;
                }
                let waiting = || self.history.lock().neglected(group, true).join("\n");
                assert!(self.world.now() < deadline, "{group} stays at {reports:?}\n{}", waiting());
                self.world.run_until(10 * PROPAGATION, |_| false);
            }
        }
    }

    fn check(&mut self, had_faults: bool) {
        self.judge(|history| {
            let of_group =
                |group| [history.wrong_deliveries(group), history.neglected(group, had_faults)].concat();
            [history.disorder(ORDERED), of_group(ORDERED), of_group(UNORDERED)].concat()
        });
    }

    /// More jobs than a group may lock fail again and again, faster than the workers retry them. Jobs that succeed,
    /// between and behind them, must not wait for that.
    fn keep_failing(&mut self) {
        for group in GROUPS {
            let breaker = choose(&mut self.rng, &[0, TIMEOUT]);
            self.command(&format!(
                "config set group {group} drave.share.retry.ms=1h drave.share.backoff.ms=20 \
                 drave.share.backoff.max.ms={TIMEOUT} drave.share.breaker.ms={breaker} \
                 --reset share.delivery.count.limit"
            ));
        }
        let failing = [(None, Failing); WINDOW];
        let mut places = self.produce(1, &[&failing[..], &[(Some(0), Good)], &failing].concat());
        let is_tried = |history: &JobHistory| {
            GROUPS.iter().all(|it| places.iter().all(|at| !history.attempts(it, *at).is_empty()))
        };
        assert!(self.wait_until(TIMEOUT / 4, is_tried), "failing jobs keep others from their first attempt");
        places = vec![places[WINDOW]];
        for _ in 0..3 {
            places.extend(self.produce(1, &[(Some(0), Good), (None, Good)]));
            for group in GROUPS {
                let delayed = self.delayed(group, &places);
                self.violations
                    .extend(delayed.map(|job| format!("a good job waits for failing ones: {job}")));
            }
        }
    }

    /// A job of the hot key waits in a long back-off, followed by more jobs than a group may lock. Only these may wait
    /// for it, and only in the ordered group.
    fn block_hot_key(&mut self) {
        let backoff = format!("drave.share.backoff.ms={TIMEOUT} drave.share.backoff.max.ms={TIMEOUT}");
        for group in GROUPS {
            self.command(&format!("config set group {group} {backoff} drave.share.breaker.ms=0"));
        }
        let bad = self.produce(0, &[(Some(HOT_KEY), Malformed)])[0];
        let is_released =
            |history: &JobHistory| GROUPS.iter().all(|it| history.is_confirmed(it, bad, RELEASE));
        assert!(self.wait_until(TIMEOUT, is_released), "{bad:?} is not delivered");
        let mut hot = vec![];
        for _ in 0..3 {
            hot.extend(self.produce(0, &[(Some(HOT_KEY), Good); WINDOW / 2]));
        }
        let others = self.produce(0, &[(Some(0), Good), (None, Good), (Some(2), Good), (Some(0), Good)]);
        for (group, places) in [(ORDERED, others.clone()), (UNORDERED, [hot, others].concat())] {
            let delayed = self.delayed(group, &places);
            self.violations.extend(delayed.map(|job| format!("a good job waits for a bad one: {job}")));
        }
        self.judge(|history| history.disorder(ORDERED));
    }

    /// Describes the first of these jobs that is not accepted in time.
    fn delayed(&mut self, group: &str, places: &[Place]) -> Option<String> {
        let first = |history: &JobHistory| {
            places.iter().copied().find(|it| !history.is_confirmed(group, *it, ACCEPT))
        };
        self.wait_until(MAX_DELAY, |history| first(history).is_none());
        let history = self.history.lock();
        first(&history).map(|place| history.describe(group, place))
    }

    /// Settings make the groups behave as a faulty broker would. The checks must notice each fault.
    fn detect_deliberate_faults(&mut self) {
        assert!(!self.history.lock().disorder(UNORDERED).is_empty(), "ignored keys go unnoticed");
        self.command(&format!("config set group {ORDERED} drave.share.order.lookahead={WINDOW}"));
        self.command(&format!("config set group {UNORDERED} drave.share.filter=header.type=none"));
        let good = self.produce(0, &[(Some(2), Good)]);
        assert!(self.delayed(ORDERED, &good).is_some(), "a key that blocks all others goes unnoticed");
        let history = self.history.lock();
        let discarded = history.describe(UNORDERED, good[0]);
        let is_noticed = history.neglected(UNORDERED, true).iter().any(|it| it.ends_with(&discarded));
        assert!(is_noticed, "a discarded job goes unnoticed");
    }

    fn produce(&mut self, partition: i32, jobs: &[NewJob]) -> Vec<Place> {
        self.world.complete(produce(&self.client, &self.history, partition, jobs))
    }

    fn wait_until(&mut self, limit: u64, is_done: impl Fn(&JobHistory) -> bool) -> bool {
        self.world.run_until(limit, |_| is_done(&self.history.lock()))
    }

    fn judge(&mut self, check: impl FnOnce(&JobHistory) -> Vec<String>) {
        self.violations.extend(check(&self.history.lock()));
    }

    /// Repeats a command until it succeeds.
    fn command(&mut self, line: &str) {
        self.world.note(&format!("drave {line}"));
        let deadline = self.world.now() + TIMEOUT / 4;
        while let Err(error) = self.world.complete(command::run(&self.client, line)) {
            assert!(self.world.now() < deadline, "drave {line}: {error}");
            self.world.run_until(10 * PROPAGATION, |_| false);
        }
        self.world.run_until(PROPAGATION, |_| false);
    }

    fn outcome(&self) -> Outcome {
        self.violations.assert_none();
        let history = self.history.lock();
        let deliveries = history.groups.values().flat_map(|it| it.attempts.values()).map(Vec::len).sum();
        let counts = Counts { acknowledged: history.jobs.len(), deliveries, ..self.world.history.counts() };
        Outcome { counts, trace: self.world.trace.sum(), simulated_ms: self.world.now() }
    }
}

fn note_leaders(world: &World, history: &SharedHistory, partitions: i32) {
    let find = |(_, view): &(_, drave::broker::View)| Some(view.metadata.image().topics.by_name(TOPIC)?.id);
    let Some(topic) = world.views().iter().find_map(find) else { return };
    for partition in 0..partitions {
        if let Some((at, epoch)) = world.leader(TopicPartition { topic, partition }) {
            let (mut history, leader) = (history.lock(), (epoch, world.places[at].hardware.id));
            let known = history.leaders.entry(partition).or_insert(leader);
            *known = leader.max(*known);
        }
    }
}
