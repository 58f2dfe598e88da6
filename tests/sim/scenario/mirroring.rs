//! A standby follows a cluster with the faults of `trouble`, while its own nodes crash. It loses its source and fails
//! over. Then the old cluster fails back, and is promoted again.

use super::{Cluster, Outcome, TOPICS, client, wait_until_healthy};
use crate::client::command::{self, bootstrap};
use crate::client::quiet::QuietTopic;
use crate::client::{Client, copier, reminders};
use crate::invariants::logs::{between, map_records};
use crate::nemesis::Nemesis;
use crate::setup::Setup;
use crate::world::World;
use replication::partition::replica::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::disk::fault::Rng;

/// Times in ms.
const DURATION: u64 = 12_000;
const CRASH_INTERVAL: u64 = 3_000;
const TIMEOUT: u64 = 60_000;

pub fn run(seed: u64) -> Outcome {
    let setup = |rng: &mut Rng| Setup { nodes: 3, is_secured: false, takes_votes: false, ..Setup::draw(rng) };
    let mut cluster = Cluster::start(seed, setup, |_| vec![]);
    let world = &mut cluster.world;
    let (_phase, old) = client(seed, world);
    let new = start_standby(seed, world, &old, world.setup.clone());
    run_command(world, &new, &format!("mirror create m --from-bootstrap {}", bootstrap(&old)));
    let (end, mut nemesis) = (world.now() + DURATION, Nemesis::new(world));
    while world.now() < end {
        nemesis.step(world);
        world.tick();
        crash_standby_sometimes(world);
    }
    separate(world, &old, &new, true);
    nemesis.heal(world);
    cluster.recover(|world| nemesis.restart_ended(world));
    let outcome = cluster.verify();
    fail_over_and_back(&mut cluster.world, &old, &new);
    outcome
}

/// Returns a client of the standby, which must have no users.
pub fn start_standby(seed: u64, world: &mut World, old: &Client, setup: Setup) -> Client {
    world.add_standby(seed, Setup { first: 11, ..setup });
    let new = Client { brokers: standby(world).setup.machines().collect(), user: None, ..old.clone() };
    await_standby(world);
    new
}

/// Call this in each step.
pub fn crash_standby_sometimes(world: &mut World) {
    if world.now().is_multiple_of(CRASH_INTERVAL) && standby(world).is_healthy() {
        crash(standby(world));
    }
}

pub fn fail_over_and_back(world: &mut World, old: &Client, new: &Client) {
    world.start_clients(std::iter::empty());
    await_standby(world);
    let copied = compare(world);
    assert!(copied > 0, "the mirror has copied nothing");
    run_command(world, new, "mirror failover m");
    for replica in replicas(standby(world)).into_iter().filter(|it| it.published_offsets().leads) {
        let is_stable =
            |_: &mut World| replica.published_offsets().last_stable == replica.published_offsets().log_end;
        assert!(world.run_until(TIMEOUT, is_stable), "a transaction stays open in {}", replica.name());
    }
    (0..4)
        .for_each(|nth| run_command(world, new, &format!("produce {} --partition {}", TOPICS[0].0, nth % 2)));
    separate(world, old, new, false);
    fail_back(world, old, new);
    assert!(compare(world) > copied, "the standby's records have not returned");
    run_command(world, old, &format!("produce {}", TOPICS[0].0));
}

fn fail_back(world: &mut World, old: &Client, new: &Client) {
    let absent = world.rng.below(world.places.len());
    world.kill(absent);
    run_command(world, old, &format!("mirror create back --failback --from-bootstrap {}", bootstrap(new)));
    world.start(absent);
    wait_until_healthy(world);
    crash(world);
    if world.setup.reminders.is_some() {
        run_command(world, new, &format!("topic set {} drave.schedule.paused=true", reminders::SCHEDULE));
    }
    run_command(world, old, "mirror promote back");
    wait_until_healthy(world);
    let ends = |world: &World| {
        Vec::from_iter(replicas(world).iter().map(|it| (it.name(), it.published_offsets().high_watermark)))
    };
    let has_arrived = world.run_until(TIMEOUT, |world| ends(world) == ends(standby(world)));
    assert!(
        has_arrived,
        "the clusters end at different offsets\n{}\n{}",
        world.state(),
        standby(world).state()
    );
}

pub fn standby(world: &mut World) -> &mut World {
    world.standby.as_mut().expect("the standby has started")
}

pub fn await_standby(world: &mut World) {
    assert!(world.run_until(TIMEOUT, |world| standby(world).is_healthy()), "{}", standby(world).state());
}

fn crash(cluster: &mut World) {
    let at = cluster.rng.below(cluster.places.len());
    if cluster.rng.one_in(2) {
        cluster.cut_power(at)
    } else {
        cluster.kill(at)
    }
    cluster.start(at);
}

pub fn separate(world: &World, old: &Client, new: &Client, is_cut: bool) {
    for (from, to) in old.brokers.iter().flat_map(|from| new.brokers.iter().map(move |to| (*from, *to))) {
        if is_cut { world.net.hold(from, to) } else { world.net.release(from, to) }
    }
}

/// Repeats a command until it succeeds, as an operator would.
fn run_command(world: &mut World, client: &Client, line: &str) {
    let deadline = world.now() + TIMEOUT;
    world.note(line);
    while let Err(error) = world.complete(command::run(client, line)) {
        assert!(world.now() < deadline, "{line}: {error}");
        world.run_until(1_000, |_| false);
    }
}

/// By name. Compaction removes no record from these topics.
fn replicas(world: &World) -> Vec<Arc<Replica>> {
    let mut all = Vec::from_iter(world.replicas().into_values().flatten().map(|(_, replica)| replica));
    all.retain(|replica| [TOPICS[0].0, TOPICS[1].0, copier::COPIES].contains(&&**replica.topic()));
    all.sort_by_key(|replica| replica.name());
    all
}

/// Asserts that the committed records of the standby's replicas are those of the other cluster. Returns their number.
fn compare(world: &mut World) -> usize {
    let records = |replica: &Replica, start: i64, end: i64| {
        let batches = between(replica, start.min(end), end).expect("a readable log");
        let mut records = BTreeMap::from_iter(batches.iter().flat_map(|batch| {
            let producer = batch.header.producer_id;
            map_records(batch, move |it| {
                (it.offset, (producer, it.timestamp, [it.key, it.value].map(|part| part.map(<[u8]>::to_vec))))
            })
        }));
        records.split_off(&start)
    };
    let images = standby(world).views().into_iter().map(|(_, view)| view.metadata.image());
    for topic in images.flat_map(|image| Vec::from_iter(image.topics.iter().cloned())) {
        let Some(link) = &topic.mirror else { continue };
        // The source may delete these records before the mirror has copied them.
        let may_lose = *topic.name == *QuietTopic::Emptied.name();
        let is_calm =
            link.partitions.values().all(|it| it.diverged_at.is_none() && (may_lose || it.lost.is_none()));
        assert!(is_calm, "a false alarm in {}: {link:?}", topic.name);
    }
    let (originals, mut count) = (replicas(world), 0);
    for copy in replicas(standby(world)) {
        let end = copy.published_offsets().high_watermark;
        for original in originals.iter().filter(|it| it.name() == copy.name()) {
            // Earlier records are only in the object store.
            let start = original.local_log_start().max(copy.local_log_start());
            let is_equal = records(original, start, end) == records(&copy, start, end);
            assert!(is_equal, "{} differs between the clusters", copy.name());
        }
        count += records(&copy, copy.local_log_start(), end).len();
    }
    count
}
