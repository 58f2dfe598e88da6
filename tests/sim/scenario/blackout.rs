//! All machines of a cluster with default settings fail at once, under load from every kind of client.
//!
//! Two machines return before the third, so that its records cannot hide a loss on theirs.

use super::{Cluster, Outcome, partitions, wait_until_healthy};
use crate::disk::Speed;
use crate::setup::{REPLICAS, Setup};
use crate::world::World;

/// The time within which `acks=all` resumes on two nodes, ms.
const RESUME_TIMEOUT: u64 = 15_000;
/// The longest sync of a slow disk, ms: long enough to leave records unsynced, and too short to count as a hang.
const SLOW_SYNC: u64 = 60;
/// The longest time under load before a failure, ms.
const MAX_LOAD: usize = 1_500;
/// The time in which the disks stop, each in the middle of a write, ms.
const BROWNOUT: u64 = 20;

pub fn run(seed: u64) -> Outcome {
    let setup = Setup {
        has_share_group: true,
        has_dead_letters: true,
        has_queue: true,
        reminders: Some(0),
        has_little_memory: seed % 2 == 1,
        ..Setup::plain(REPLICAS, true)
    };
    let mut cluster = Cluster::start(seed, |_| setup, |_| vec![]);
    let world = &mut cluster.world;
    let failures: [fn(&mut World, &[usize]); 3] = [lose_power, kill_and_remount, lose_power_during_replay];
    for fail in failures {
        wait_until_healthy(world);
        let last = world.rng.below(REPLICAS);
        let first: Vec<usize> = (0..REPLICAS).filter(|at| *at != last).collect();
        first.iter().for_each(|at| world.places[*at].hardware.data.set(Speed::Slow(SLOW_SYNC)));
        let load = 300 + world.rng.below(MAX_LOAD) as u64;
        world.run_until(load, |_| false);
        fail(world, &first);
        world.start(last);
    }
    cluster.finish(|_| {})
}

/// A torn write leaves a replica in doubt, so a partition may have to wait for the third node.
fn lose_power(world: &mut World, first: &[usize]) {
    cut_all_power(world);
    start(world, first);
    resumes(world);
}

/// The mounts are new, as in containers that were created again.
fn kill_and_remount(world: &mut World, first: &[usize]) {
    world.note("all nodes are killed");
    for at in 0..REPLICAS {
        world.kill(at);
        world.places[at].hardware.boots += 1;
    }
    start(world, first);
    assert!(resumes(world), "acks=all does not resume on two nodes\n{}", world.state());
}

fn lose_power_during_replay(world: &mut World, first: &[usize]) {
    cut_all_power(world);
    start(world, first);
    lose_power(world, first);
}

fn cut_all_power(world: &mut World) {
    world.note("all machines lose power");
    for at in 0..REPLICAS {
        let changes = world.rng.below(40) as u64;
        world.places[at].hardware.disk.power_off_after(changes);
    }
    world.run_until(BROWNOUT, |_| false);
    (0..REPLICAS).for_each(|at| world.cut_power(at));
}

fn start(world: &mut World, places: &[usize]) {
    for at in places {
        world.places[*at].hardware.data.set(Speed::Fast);
        world.start(*at);
    }
}

/// Whether every partition takes records again in time.
fn resumes(world: &mut World) -> bool {
    let ends = |world: &World| -> Vec<i64> {
        partitions().map(|(topic, partition)| world.history.known_end(&topic, partition)).collect()
    };
    // Responses that were sent before the failure still arrive.
    world.run_until(BROWNOUT, |_| false);
    let before = ends(world);
    world.run_until(RESUME_TIMEOUT, |world| ends(world).iter().zip(&before).all(|(now, before)| now > before))
}
