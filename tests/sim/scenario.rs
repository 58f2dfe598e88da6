//! Scenarios. Each starts a cluster with clients, causes one kind of trouble, and checks that the cluster
//! recovers.

mod backed_up_changes;
mod backups;
mod balancing;
mod blackout;
mod combined;
mod cuts;
mod damaged_files;
mod deaf_controller;
mod failing_jobs;
mod fifo;
mod firewall;
mod found_directory;
mod full_restart;
mod held_stream;
mod hiccups;
mod in_doubt;
mod late_requests;
mod leader_proof;
mod lost_log;
mod lost_rack;
mod lost_vote;
mod mirroring;
mod operator;
mod own_tail;
mod quiet;
mod refusals;
mod restored_disks;
mod schemas;
mod silent_broker;
mod slow_links;
mod stalled_disk;
mod stops;
mod sustained_load;
mod swarm;
mod tiering;
mod timing;
mod transfers;
mod transitions;
mod trouble;
mod two_stops;
mod wiped_voters;

use crate::client::producer::Producer;
use crate::client::quiet::QuietTopic;
use crate::client::{
    Client, Phase, access, admin, committed_reader, committer, consumer, copier, member, profiles, queue,
    reminders, share_group, streams_thread, voters,
};
use crate::history::Counts;
use crate::invariants::dead_letters;
use crate::invariants::progress::{self, Expected};
use crate::net::Machine;
use crate::setup::Setup;
use crate::world::World;
use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use storage::disk::fault::Rng;
use tokio::sync::watch;

/// Maximum time until all nodes serve, ms.
const START_TIMEOUT: u64 = 10_000;
/// Maximum delay between the starts of two nodes, ms.
const MAX_START_DELAY: usize = 3_000;

/// Topic settings and their values.
type Configs = &'static [(&'static str, &'static str)];

/// Partitions that clients write to and read. `events` is compacted: all keys are different, so that its segments are
/// rewritten and merged without losing a record.
const TOPICS: [(&str, i32, Configs); 2] = [("orders", 2, &[]), ("events", 1, COMPACTED)];
/// The busy and the quiet topics that are compacted.
pub const COMPACTED_TOPICS: [&str; 5] =
    ["events", profiles::TOPIC, "_schemas", "__consumer_offsets", "__transaction_state"];
pub const QUIET_COMPACTED_TOPICS: [&str; 3] =
    [QuietTopic::Compacted.name(), QuietTopic::Transactional.name(), QuietTopic::Unclean.name()];
const COMPACTED: Configs = &[("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0")];
const COMMITTERS: usize = 2;
/// Transactional clients.
const COPIERS: u8 = 2;
/// Clients that add and remove voters.
const OPERATORS: usize = 1;
/// Members of the consumer group.
const MEMBERS: usize = 3;

/// Result of a run.
pub struct Outcome {
    pub counts: Counts,
    /// Number of events and their hash.
    pub trace: (u64, u64),
    pub simulated_ms: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { counts, trace: (events, sum), simulated_ms } = self;
        write!(f, "{simulated_ms} ms, {events} events, {counts}, trace {sum:016x}")
    }
}

/// Name and function.
pub type Scenario = (&'static str, fn(u64) -> Outcome);

/// All scenarios by name. `DRAVE_SIM_STORY` selects one.
pub const SCENARIOS: [Scenario; 44] = [
    ("trouble", trouble::run),
    ("swarm", swarm::run),
    ("quiet", quiet::run),
    ("combined", combined::run),
    ("failing_jobs", failing_jobs::run),
    ("rewinds", failing_jobs::rewinds::run),
    ("fifo", fifo::run),
    ("blackout", blackout::run),
    ("stalled_disk", stalled_disk::run),
    ("wiped_voters", wiped_voters::run),
    ("deaf_controller", deaf_controller::run),
    ("cuts", cuts::run),
    ("lost_vote", lost_vote::run),
    ("in_doubt", in_doubt::run),
    ("held_stream", held_stream::run),
    ("own_tail", own_tail::run),
    ("found_directory", found_directory::run),
    ("stops", stops::run),
    ("two_stops", two_stops::run),
    ("full_restart", full_restart::run),
    ("late_requests", late_requests::run),
    ("refusals", refusals::run),
    ("leader_proof", leader_proof::run),
    ("lost_log", lost_log::run),
    ("restored_disks", restored_disks::run),
    ("damaged_files", damaged_files::run),
    ("tiering", tiering::run),
    ("unclean_tiering", tiering::run_unclean),
    ("backups", backups::run),
    ("backed_up_changes", backed_up_changes::run),
    ("transfers", transfers::run),
    ("balancing", balancing::run),
    ("operator", operator::run),
    ("schemas", schemas::run),
    ("mirroring", mirroring::run),
    ("transitions", transitions::run),
    ("slow_links", slow_links::run),
    ("timing", timing::run),
    ("controllers", timing::run_controllers),
    ("firewall", firewall::run),
    ("lost_rack", lost_rack::run),
    ("silent_broker", silent_broker::run),
    ("hiccups", hiccups::run),
    ("sustained_load", sustained_load::run),
];

type Work = Vec<BoxFuture<'static, ()>>;

/// A cluster with clients at work.
struct Cluster {
    world: World,
    /// Followed by the clients.
    phase: watch::Sender<Phase>,
    /// Clients added by the scenario that have work to finish.
    added_clients: usize,
    /// Consumers added by the scenario that read everything once more.
    added_readers: usize,
}

impl Cluster {
    /// Starts all nodes and clients, with those of `more`, and waits until all nodes serve.
    fn start(
        seed: u64,
        setup: impl FnOnce(&mut Rng) -> Setup,
        more: impl FnOnce(&Client) -> Work,
    ) -> Cluster {
        Cluster::with_clients(seed, start(seed, setup), more)
    }

    /// Starts the clients of a running cluster.
    fn with_clients(seed: u64, mut world: World, more: impl FnOnce(&Client) -> Work) -> Cluster {
        let (phase, client) = client(seed, &world);
        let operator = voters::run(client.clone(), world.votes.clone(), world.setup.takes_votes).boxed();
        let has_dead_letters = world.setup.has_dead_letters;
        let sharing = || share_group::run(client.clone(), has_dead_letters).boxed();
        let sharing = world.setup.has_share_group.then(sharing);
        let scheduling = world.setup.reminders.map(|clock_error| schedule(&client, clock_error));
        let threads = if world.setup.has_share_group { streams_thread::THREADS } else { 0 };
        let thread = |number| streams_thread::run(client.clone(), number, TOPICS[0].0.to_owned()).boxed();
        let more = more(&client).into_iter().chain(sharing).chain(scheduling.into_iter().flatten());
        let queueing = if world.setup.has_queue { fill_queue(&client) } else { vec![] };
        let more = more.chain((0..threads).map(thread)).chain(queueing);
        world.start_clients(work(&client, &world.setup).into_iter().chain(more).chain([operator]));
        let begun = world.run_until(START_TIMEOUT, |world| {
            world.is_healthy() && world.history.counts().acknowledged > 0 && dead_letters::are_ready(world)
        });
        assert!(begun, "the cluster does not start\n{}", world.state());
        Cluster { world, phase, added_clients: 0, added_readers: 0 }
    }

    /// Starts a client that has work to finish.
    fn add_client(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.world.as_client(|| drop(tokio::spawn(work)));
        self.added_clients += 1;
    }

    /// All faults have ended: the cluster must recover. `tend` runs in each step meanwhile, for example to
    /// restart nodes.
    fn finish(mut self, tend: impl FnMut(&mut World)) -> Outcome {
        self.recover(tend);
        self.verify()
    }

    fn recover(&mut self, tend: impl FnMut(&mut World)) {
        let partitions = partitions().count();
        let world = &mut self.world;
        let sharing = usize::from(world.setup.has_share_group);
        let scheduling = world.setup.reminders.map_or(0, |_| reminders::PARTITIONS as usize);
        let queueing = usize::from(world.setup.has_queue);
        let committing = usize::from(world.setup.has_consumer_groups);
        let copying = usize::from(world.setup.has_transactions);
        let clients = partitions * 2 + committing * COMMITTERS + copying * usize::from(COPIERS) + OPERATORS;
        let clients = clients + scheduling + queueing + self.added_clients;
        let readers =
            partitions + copying * 2 * copier::PARTITIONS as usize + sharing + scheduling + queueing;
        let expected = Expected { clients, readers: readers + self.added_readers };
        progress::check(world, &self.phase, &expected, tend);
    }

    fn verify(&mut self) -> Outcome {
        let world = &mut self.world;
        dead_letters::check(world);
        world.compare_logs();
        world.history.check_end();
        let wrong = world.history.violations();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
    }
}

/// The state that all clients share, and the sender of their phase.
fn client(seed: u64, world: &World) -> (watch::Sender<Phase>, Client) {
    let (phase, phases) = watch::channel(Phase::Work);
    let client = Client {
        brokers: world.setup.brokers().collect(),
        history: world.history.clone(),
        rng: Arc::new(Mutex::new(Rng::new(seed ^ 0x636c_6900))),
        phase: phases,
        user: world.setup.is_secured.then_some(access::CLIENT),
    };
    (phase, client)
}

/// Starts all nodes with random delays.
fn start(seed: u64, setup: impl FnOnce(&mut Rng) -> Setup) -> World {
    start_with(seed, World::new(seed, setup))
}

fn start_with(seed: u64, mut world: World) -> World {
    world.note(&format!("seed {seed}: {:?}", world.setup));
    for at in 0..world.places.len() {
        let late = world.rng.below(MAX_START_DELAY) as u64;
        world.run_until(late, |_| false);
        world.start(at);
    }
    world
}

/// Waits until all replicas are in sync and there is an active controller.
fn wait_until_healthy(world: &mut World) {
    let is_healthy = world.run_until(60_000, |world| world.is_healthy() && world.controller().is_some());
    assert!(is_healthy, "the cluster does not become healthy\n{}", world.state());
}

/// Holds or releases all packets between one place and the others.
fn cut_off(world: &World, at: usize, is_cut: bool) {
    let id = world.places[at].hardware.id;
    for other in world.setup.machines().filter(|other| *other != id) {
        for (from, to) in [(id, other), (other, id)] {
            if is_cut { world.net.hold(from, to) } else { world.net.release(from, to) }
        }
    }
}

fn place_of(broker: Machine) -> usize {
    usize::from(broker - 1)
}

fn partitions() -> impl Iterator<Item = (String, i32)> {
    TOPICS.iter().flat_map(|(topic, count, _)| (0..*count).map(|partition| ((*topic).to_owned(), partition)))
}

/// The clients of a schedule topic, and the consumers of its target.
fn schedule(client: &Client, clock_error: i64) -> Work {
    let clients = |partition| {
        [
            reminders::run(client.clone(), partition, clock_error).boxed(),
            consumer::run(client.clone(), reminders::TARGET.to_owned(), partition).boxed(),
        ]
    };
    (0..reminders::PARTITIONS).flat_map(clients).collect()
}

/// The producer, the group and another consumer of a queue with a limit.
fn fill_queue(client: &Client) -> Work {
    vec![
        queue::run(client.clone()).boxed(),
        Producer::run(client.clone(), queue::TOPIC.to_owned(), 0, 1).boxed(),
        consumer::run(client.clone(), queue::TOPIC.to_owned(), 0).boxed(),
    ]
}

/// Clients of every scenario.
fn work(client: &Client, setup: &Setup) -> Work {
    let mut work = vec![];
    for (topic, count, configs) in TOPICS {
        let client = client.clone();
        work.push(async move { admin::create(&client, topic, count, -1, configs).await }.boxed());
    }
    for (topic, partition) in partitions() {
        for window in [1, 5] {
            work.push(Producer::run(client.clone(), topic.clone(), partition, window).boxed());
        }
        work.push(consumer::run(client.clone(), topic, partition).boxed());
    }
    for number in (0..COMMITTERS).filter(|_| setup.has_consumer_groups) {
        work.push(committer::run(client.clone(), number, TOPICS[0].0.to_owned()).boxed());
    }
    if setup.has_transactions {
        work.extend((0..COPIERS).map(|number| copier::run(client.clone(), number).boxed()));
        for partition in 0..copier::PARTITIONS {
            work.push(consumer::run(client.clone(), copier::COPIES.to_owned(), partition).boxed());
            work.push(committed_reader::run(client.clone(), partition).boxed());
        }
    }
    if client.user.is_some() {
        work.push(access::intrude(client.clone()).boxed());
        work.push(access::change_rights(client.clone()).boxed());
    }
    for _ in (0..MEMBERS).filter(|_| setup.has_consumer_groups) {
        work.push(member::run(client.clone(), "members".to_owned(), TOPICS[0].0.to_owned()).boxed());
    }
    work
}
