//! The network stands still, and a node pauses again and again. Neither is a failure: a stall that all nodes share
//! fences nobody, and pauses fence their node at most twice. Nodes that then really fail are still replaced in time.

use super::{Cluster, Outcome, wait_until_healthy};
use crate::net::Machine;
use crate::setup::Setup;
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The lengths of the stalls, of a pause, and of the calm time after each, ms.
const STALLS: [u64; 5] = [250, 500, 1_000, 2_000, 3_000];
const PAUSE: u64 = 600;
const CALM: u64 = 2_500;
const PAUSES: usize = 6;
/// The time until a node without pauses is fenced: its session or an election, and a commit, ms.
const FAST_FAILOVER: u64 = 900;
/// The limit for any node, ms.
const SLOWEST_FAILOVER: u64 = 9_000;

pub fn run(seed: u64) -> Outcome {
    // Two of five nodes have no vote.
    let nodes = if seed.is_multiple_of(2) { 3 } else { 5 };
    let mut cluster = Cluster::start(seed, |_| Setup::plain(nodes, false), |_| vec![]);
    let world = &mut cluster.world;
    for length in STALLS {
        wait_until_healthy(world);
        let before = leader_epochs(world);
        assert_eq!(stall(world, length), BTreeSet::new(), "fenced by a stall of {length} ms");
        let after = leader_epochs(world);
        assert!(
            before.iter().all(|(id, epoch)| after[id] == *epoch),
            "a stall of {length} ms moved a leader"
        );
    }
    let restless = world.rng.below(nodes);
    let fencings: usize = (0..PAUSES).map(|_| pause(world, restless).len()).sum();
    assert!(fencings <= 2, "{fencings} fencings after {PAUSES} pauses");
    let calm = (restless + 1 + world.rng.below(nodes - 1)) % nodes;
    fail(world, &[calm], FAST_FAILOVER);
    fail(world, &[restless], SLOWEST_FAILOVER);
    if nodes == 5 {
        // Most brokers, but only one voter.
        let voter = world.rng.below(3);
        // The controller hands over first. If it is that voter, an election precedes.
        fail(world, &[voter, 3, 4], 2 * SLOWEST_FAILOVER + FAST_FAILOVER);
    }
    cluster.finish(|_| {})
}

fn leader_epochs(world: &World) -> BTreeMap<TopicPartition, Option<i32>> {
    world.replicas().into_keys().map(|id| (id, world.leader(id).map(|(_, epoch)| epoch))).collect()
}

fn stall(world: &mut World, length: u64) -> BTreeSet<Machine> {
    let machines = Vec::from_iter(world.setup.machines());
    let links = || machines.iter().flat_map(|from| machines.iter().map(move |to| (*from, *to)));
    let links = || links().filter(|(from, to)| from != to);
    world.note(&format!("all links stand still for {length} ms"));
    links().for_each(|(from, to)| world.net.hold(from, to));
    let mut fenced = fenced_within(world, length);
    links().for_each(|(from, to)| world.net.release(from, to));
    fenced.extend(fenced_within(world, CALM));
    fenced
}

fn pause(world: &mut World, at: usize) -> BTreeSet<Machine> {
    wait_until_healthy(world);
    world.note(&format!("the node at place {at} pauses"));
    let now = world.now();
    world.places[at].pause = Some((now, now + PAUSE));
    fenced_within(world, PAUSE + CALM)
}

/// The nodes freeze, so that no connection closes.
fn fail(world: &mut World, places: &[usize], limit: u64) {
    wait_until_healthy(world);
    world.note(&format!("the nodes at places {places:?} freeze"));
    let now = world.now();
    places.iter().for_each(|at| world.places[*at].pause = Some((now, now + limit + CALM)));
    let frozen: BTreeSet<Machine> = places.iter().map(|at| world.places[*at].hardware.id).collect();
    assert_eq!(fenced_within(world, limit), frozen, "within {limit} ms\n{}", world.state());
    world.run_until(2 * CALM, |_| false);
}

/// The brokers that are fenced at some time in the metadata of some node.
fn fenced_within(world: &mut World, ms: u64) -> BTreeSet<Machine> {
    let mut fenced = BTreeSet::new();
    world.run_until(ms, |world| {
        for image in world.views().iter().map(|(_, view)| view.metadata.image()) {
            fenced
                .extend(world.setup.machines().filter(|id| !image.brokers.is_alive(BrokerId((*id).into()))));
        }
        false
    });
    fenced
}
