//! The log directories of one machine after the other stall, but not their metadata: no leadership may move.
//!
//! Heartbeats and elections must not wait for the data disk.

use super::{Cluster, Outcome, partitions, wait_until_healthy};
use crate::disk::Speed;
use crate::setup::Setup;
use crate::world::World;
use common::types::{BrokerId, LeaderEpoch, TopicPartition};
use std::collections::BTreeMap;
use storage::disk::fault::Rng;

/// Time for clients to find the leaders and to read the existing records, ms.
const CLIENTS_RECONNECTED: u64 = 500;
/// Time for the requests in flight to arrive, ms.
const IN_FLIGHT: u64 = 100;

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, setup, |_| vec![]);
    let world = &mut cluster.world;
    let session = world.setup.node(1).config.heartbeats.session_timeout_ms as u64;
    let mut stalled_partitions = 0;
    for stall in [session - 1, 3 * session] {
        for at in 0..world.places.len() {
            stalled_partitions += stall_data(world, at, stall);
        }
    }
    assert!(stalled_partitions > 0, "no stalled broker led a partition that clients write to");
    cluster.finish(|_| {})
}

/// Acknowledgements must wait for the disk; writes to the page cache would not notice the stall.
fn setup(_: &mut Rng) -> Setup {
    Setup::plain(3, true)
}

/// Returns the number of partitions that could not be written to during the stall.
fn stall_data(world: &mut World, at: usize, ms: u64) -> usize {
    wait_until_healthy(world);
    world.run_until(CLIENTS_RECONNECTED, |_| false);
    let id = world.places[at].hardware.id;
    // Partitions created during the stall have no earlier leader to compare.
    let before = leaders(world);
    world.note(&format!("the data disk of {id} stalls for {ms} ms"));
    let end = world.now() + ms;
    world.places[at].hardware.data.set(Speed::Stalled);
    world.run_until(IN_FLIGHT, |_| false);
    let waiting = led_by(world, BrokerId(id.into()));
    let ends = known_ends(world, &waiting);
    while world.now() < end {
        world.tick();
        let (now, mut led) = leaders(world);
        led.retain(|partition, _| before.1.contains_key(partition));
        assert_eq!((now, led), before, "leadership moved while the data disk of {id} stalled");
    }
    let now = known_ends(world, &waiting);
    assert_eq!(now, ends, "{id} acknowledged records while its data disk stalled: {waiting:?}");
    world.places[at].hardware.data.set(Speed::Fast);
    waiting.len()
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
