//! Disks are slow or hang. Only a disk that hangs alone costs its broker the partitions that clients write to.
//!
//! Heartbeats and elections must not wait for the data disk.

use super::{Cluster, Outcome, partitions, wait_until_healthy};
use crate::disk::Speed;
use crate::setup::{REPLICAS, Setup};
use crate::world::World;
use common::types::{BrokerId, LeaderEpoch, TopicPartition};
use std::collections::BTreeMap;

/// Time for clients to find the leaders and to read the existing records, ms.
const CLIENTS_RECONNECTED: u64 = 500;
/// Time for the requests in flight to arrive, ms.
const IN_FLIGHT: u64 = 100;
/// Longer than a broker's session, and too short to count as a hang, ms.
const HICCUP: u64 = 1_200;
/// The longest time for which one hanging disk may stall producers, ms.
const MAX_STALL: u64 = 3_000;
/// The time for which all disks are slow, ms.
const SLOW_TIME: u64 = 8_000;

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, |_| Setup::plain(REPLICAS, true), |_| vec![]);
    let world = &mut cluster.world;
    let stalled_partitions: usize = (0..REPLICAS).map(|at| hiccup(world, at)).sum();
    assert!(stalled_partitions > 0, "no stalled broker led a partition that clients write to");
    for speed in [Speed::Slow(400), Speed::Stalled] {
        slow_down_all(world, speed);
    }
    for at in 0..REPLICAS {
        let has_one_disk = world.rng.one_in(2);
        hang(world, at, has_one_disk);
    }
    stop_on_hanging_disk(world, seed as usize % REPLICAS);
    cluster.finish(|_| {})
}

/// Returns the number of partitions that could not be written to during the stall.
fn hiccup(world: &mut World, at: usize) -> usize {
    settle(world);
    let id = world.places[at].hardware.id;
    world.note(&format!("the data disk of {id} stalls"));
    world.places[at].hardware.data.set(Speed::Stalled);
    keep_leaders(world, IN_FLIGHT);
    let waiting = led_by(world, BrokerId(id.into()));
    let ends = known_ends(world, &waiting);
    keep_leaders(world, HICCUP - IN_FLIGHT);
    let now = known_ends(world, &waiting);
    assert_eq!(now, ends, "{id} acknowledged records while its data disk stalled: {waiting:?}");
    world.places[at].hardware.data.set(Speed::Fast);
    waiting.len()
}

fn slow_down_all(world: &mut World, speed: Speed) {
    settle(world);
    world.note(&format!("all data disks are {speed:?}"));
    world.places.iter().for_each(|place| place.hardware.data.set(speed));
    keep_leaders(world, SLOW_TIME);
    world.places.iter().for_each(|place| place.hardware.data.set(Speed::Fast));
    keep_leaders(world, CLIENTS_RECONNECTED);
}

/// With one disk, the metadata log hangs too.
fn hang(world: &mut World, at: usize, has_one_disk: bool) {
    settle(world);
    let hardware = &world.places[at].hardware;
    let (id, disks) = (hardware.id, [hardware.data.clone(), hardware.metadata.clone()]);
    let disks = &disks[..if has_one_disk { 2 } else { 1 }];
    world.note(&format!("{} disks of {id} hang", disks.len()));
    disks.iter().for_each(|disk| disk.set(Speed::Stalled));
    world.run_until(IN_FLIGHT, |_| false);
    let all: Vec<_> = partitions().collect();
    let before = known_ends(world, &all);
    let have_resumed =
        |world: &mut World| known_ends(world, &all).iter().zip(&before).all(|(now, before)| now > before);
    assert!(world.run_until(MAX_STALL, have_resumed), "producers wait for {id}\n{}", world.state());
    disks.iter().for_each(|disk| disk.set(Speed::Fast));
}

/// The disk keeps its evidence of synced logs, so the next leaders must not commit records that it has not synced.
fn stop_on_hanging_disk(world: &mut World, at: usize) {
    settle(world);
    let id = BrokerId(world.places[at].hardware.id.into());
    world.note(&format!("{id} stops while its data disk hangs"));
    world.places[at].hardware.data.set(Speed::Stalled);
    let running = world.places[at].running.as_ref().expect("the node runs");
    let _ = running.node.stop.lock().take().expect("the first stop request").send(());
    world.run_until(MAX_STALL, |world| !world.newest_image().brokers.is_active(id));
    let image = world.newest_image();
    let broker = image.brokers.get(id).expect("a registration");
    assert!(broker.fenced && !broker.shutting_down, "{broker:?}");
    world.kill(at);
    world.places[at].hardware.data.set(Speed::Fast);
    world.start(at);
}

fn settle(world: &mut World) {
    wait_until_healthy(world);
    world.run_until(CLIENTS_RECONNECTED, |_| false);
}

fn keep_leaders(world: &mut World, ms: u64) {
    // Partitions created meanwhile have no earlier leader to compare.
    let before = leaders(world);
    for _ in 0..ms {
        world.tick();
        let (term, mut led) = leaders(world);
        led.retain(|partition, _| before.1.contains_key(partition));
        assert_eq!((term, led), before, "leadership has moved");
    }
}

/// The quorum's term and the leader of each partition in the newest image.
fn leaders(world: &World) -> (u64, BTreeMap<TopicPartition, (Option<BrokerId>, LeaderEpoch)>) {
    let views = world.views();
    let newest = views.iter().max_by_key(|(_, view)| view.metadata.image().applied.index);
    let (_, view) = newest.expect("a node that serves");
    let image = view.metadata.image();
    let leaders = image.topics.iter().flat_map(|topic| {
        topic.partitions().map(move |partition| {
            let id = TopicPartition { topic: topic.id, partition: partition.index };
            (id, (partition.leader, partition.leader_epoch))
        })
    });
    let term = view.metadata.status().borrow().term;
    (term, leaders.collect())
}

/// Partitions led by `broker` that clients write to.
fn led_by(world: &World, broker: BrokerId) -> Vec<(String, i32)> {
    let (_, view) = &world.views()[0];
    let image = view.metadata.image();
    let leads = |(topic, partition): &(String, i32)| {
        let found = image.topics.by_name(topic).and_then(|topic| topic.partition(*partition).cloned());
        found.is_some_and(|partition| partition.leader == Some(broker))
    };
    partitions().filter(leads).collect()
}

fn known_ends(world: &World, partitions: &[(String, i32)]) -> Vec<i64> {
    partitions.iter().map(|(topic, partition)| world.history.known_end(topic, *partition)).collect()
}
