//! Two of three controllers lose their metadata at once. No decision is made, no second cluster is formed,
//! and each node logs the reason. With the metadata of one of them restored the cluster recovers.

use super::{Cluster, Outcome};
use crate::lines;
use crate::machine::Stage;
use crate::setup::{DIR, METADATA_DIR, OTHER_DIR, Setup};
use crate::world::World;
use std::path::Path;
use storage::disk::Disk;
use storage::disk::fault::Rng;

/// Time for which clients work before the loss, ms.
const WRITE_TIME: u64 = 2_000;
/// Maximum delay between the starts of two nodes, ms.
const MAX_START_DELAY: usize = 3_000;
/// Duration of each observation, ms.
const OBSERVATION: u64 = 12_000;
/// Keeps the lost metadata until it is restored.
const SAVED_DIR: &str = "/aside";
/// Log message of a node that forms a cluster, and of every node that knows why no decision is made.
const BEGINS: &str = "forming a new cluster";
const WHY: &str = "2 of 3 voters have lost their metadata";

/// Places by role.
struct Roles {
    /// Its controller keeps its metadata.
    third: usize,
    /// All its disks are lost.
    wiped: usize,
    /// Its metadata is lost, and restored later.
    restored: usize,
}

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, setup, |_| vec![]);
    let world = &mut cluster.world;
    world.run_until(WRITE_TIME, |_| false);
    let roles = roles(world, seed);
    // In half of the seeds the third, if it is the leader, still has its lease when the others ask it.
    let are_apart = seed % 4 < 2;
    cut_off(world, &roles, are_apart);
    lose(world, &roles, if are_apart { MAX_START_DELAY } else { 1 });
    expect_no_decisions(world, &roles);
    if are_apart {
        let missing = format!("no response from 10.0.0.{}:9093", world.places[roles.third].hardware.id);
        assert!(
            [roles.wiped, roles.restored].iter().all(|at| logged(world, *at, &missing)),
            "the log does not name the third node"
        );
        cut_off(world, &roles, false);
        expect_no_decisions(world, &roles);
    }
    assert!((0..3).all(|at| logged(world, at, WHY)), "a node does not log the reason");
    lines::forget();
    world.kill(roles.third);
    world.start(roles.third);
    expect_no_decisions(world, &roles);
    assert!(logged(world, roles.third, WHY), "the restarted node does not log the reason");
    restore(world, &roles);
    cluster.finish(|_| {})
}

fn setup(_: &mut Rng) -> Setup {
    Setup::plain(3, true)
}

/// The third leads the quorum with even seeds and follows with odd ones.
fn roles(world: &World, seed: u64) -> Roles {
    let leader = world.controller().expect("an active controller");
    let third = if seed.is_multiple_of(2) { leader } else { (leader + 1) % 3 };
    Roles { third, wiped: (third + 1) % 3, restored: (third + 2) % 3 }
}

fn lose(world: &mut World, roles: &Roles, latest: usize) {
    let Roles { wiped, restored, .. } = *roles;
    world.note(&format!("all disks of place {wiped}, and the metadata of place {restored}, are lost"));
    lines::forget();
    world.kill(wiped);
    world.kill(restored);
    let id = world.places[wiped].hardware.id;
    assert!(world.votes.lose(id.into()), "the operator has not described the quorum yet");
    [DIR, OTHER_DIR].iter().for_each(|dir| world.wipe(wiped, dir));
    rename(world, restored, METADATA_DIR, SAVED_DIR);
    for at in [wiped, restored] {
        let late = world.rng.below(latest) as u64;
        world.run_until(late, |_| false);
        world.start(at);
    }
}

/// The directory that it used meanwhile never became a voter.
fn restore(world: &mut World, roles: &Roles) {
    world.note(&format!("the metadata of place {} is restored", roles.restored));
    world.kill(roles.restored);
    world.wipe(roles.restored, METADATA_DIR);
    rename(world, roles.restored, SAVED_DIR, METADATA_DIR);
    world.start(roles.restored);
}

fn rename(world: &World, at: usize, from: &str, to: &str) {
    let renamed = world.places[at].hardware.disk.rename(Path::new(from), Path::new(to));
    renamed.expect("a directory");
}

fn cut_off(world: &mut World, roles: &Roles, is_cut: bool) {
    let id = |at: usize| world.places[at].hardware.id;
    let third = id(roles.third);
    let others = [id(roles.wiped), id(roles.restored)];
    for (from, to) in others.into_iter().flat_map(|other| [(third, other), (other, third)]) {
        if is_cut { world.net.hold(from, to) } else { world.net.release(from, to) }
    }
}

/// For a while no decision may be made and no cluster may be formed.
fn expect_no_decisions(world: &mut World, roles: &Roles) {
    let Roles { third, wiped, restored } = *roles;
    let applied = |world: &World| world.view(third).map(|view| view.metadata.image().applied);
    let before = applied(world);
    world.run_until(OBSERVATION, |world| {
        assert_eq!(applied(world), before, "a decision was made");
        for at in [wiped, restored] {
            assert_eq!(world.stage(at), Some(Stage::Starting), "a node without a cluster must keep starting");
        }
        false
    });
    let begins = (0..3).find(|at| logged(world, *at, BEGINS));
    assert_eq!(begins, None, "a node forms a second cluster");
}

fn logged(world: &World, at: usize, what: &str) -> bool {
    lines::of(world.places[at].hardware.id).iter().any(|line| line.contains(what))
}
