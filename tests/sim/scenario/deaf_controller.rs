//! The active one of three dedicated controllers hears no broker. If the fault is its own, another controller takes
//! over, and nobody is fenced. If the brokers have failed, its successor fences them.

use super::leader_proof::{controller, split};
use super::stops::stop;
use super::{Outcome, place_of, wait_until_healthy};
use crate::net::Machine;
use crate::setup::{ONLY_CONTROLLERS, Setup};
use crate::world::World;
use common::types::BrokerId;

const CONTROLLERS: [Machine; 3] = [1, 2, 3];
const BROKERS: [Machine; 3] = [4, 5, 6];
/// The longest time for which one controller waits for silent brokers, ms.
const GRACE: u64 = 9_000;
/// The session timeout, a grace period and a commit, ms.
const FENCING: u64 = 600;
/// The time for all controllers to try the ports of the brokers, ms.
const CALM: u64 = 3_000;

/// One for each seed, in turn.
const CHECKS: &[fn(&mut World)] = &[
    a_controller_behind_a_firewall_hands_over,
    one_that_takes_over_from_a_stopped_controller_hands_over_too,
    frozen_brokers_are_fenced_by_the_successor,
    crashed_brokers_are_fenced_at_once,
];

pub fn run(seed: u64) -> Outcome {
    let setup = Setup { overrides: vec![ONLY_CONTROLLERS], ..Setup::plain(6, false) };
    let mut world = World::new(seed, |_| setup);
    (0..world.places.len()).for_each(|at| world.start(at));
    wait_until_healthy(&mut world);
    world.run_until(CALM, |_| false);
    CHECKS[seed as usize % CHECKS.len()](&mut world);
    wait_until_healthy(&mut world);
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

fn a_controller_behind_a_firewall_hands_over(world: &mut World) {
    let (deaf, before) = (controller(world), term(world));
    split(world, &[deaf], &BROKERS, true);
    assert!(!world.run_until(3 * GRACE, |world| fenced(world) > 0), "{}", world.state());
    assert_eq!(term(world), before + 1);
    assert_ne!(controller(world), deaf);
    split(world, &[deaf], &BROKERS, false);
}

fn one_that_takes_over_from_a_stopped_controller_hands_over_too(world: &mut World) {
    let stopped = controller(world);
    let others = Vec::from_iter(CONTROLLERS.into_iter().filter(|id| *id != stopped));
    split(world, &others, &BROKERS, true);
    stop(world, place_of(stopped));
    world.kill(place_of(stopped));
    world.start(place_of(stopped));
    let deaf = controller(world);
    others.iter().filter(|id| **id != deaf).for_each(|id| split(world, &[*id], &BROKERS, false));
    assert!(!world.run_until(3 * GRACE, |world| fenced(world) > 0), "{}", world.state());
    assert_ne!(controller(world), deaf);
    split(world, &[deaf], &BROKERS, false);
}

fn frozen_brokers_are_fenced_by_the_successor(world: &mut World) {
    let (now, before) = (world.now(), term(world));
    BROKERS[1..].iter().for_each(|id| world.places[place_of(*id)].pause = Some((now, now + 3 * GRACE)));
    assert!(world.run_until(GRACE, |world| term(world) > before), "{}", world.state());
    assert!(world.run_until(GRACE, |world| fenced(world) == 2), "{}", world.state());
    assert_eq!(term(world), before + 1);
    world.run_until(2 * GRACE, |_| false);
}

fn crashed_brokers_are_fenced_at_once(world: &mut World) {
    let before = term(world);
    BROKERS[1..].iter().for_each(|id| world.kill(place_of(*id)));
    assert!(world.run_until(FENCING, |world| fenced(world) == 2), "{}", world.state());
    assert_eq!(term(world), before);
    BROKERS[1..].iter().for_each(|id| world.start(place_of(*id)));
}

fn term(world: &World) -> u64 {
    let views = CONTROLLERS.into_iter().filter_map(|id| world.view(place_of(id)));
    views.map(|view| view.metadata.status().borrow().term).max().expect("a controller runs")
}

fn fenced(world: &World) -> usize {
    let image = world.newest_image();
    BROKERS.into_iter().filter(|id| !image.brokers.is_alive(BrokerId((*id).into()))).count()
}
