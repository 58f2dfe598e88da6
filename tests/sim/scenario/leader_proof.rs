//! Producers with `acks=1` write to a leader that has lost the controller, its followers, or both. It goes on
//! acknowledging only while nobody can have replaced it.

use super::timing::{PRODUCE, connect, create, pass, producing};
use super::{Outcome, cut_off, place_of, wait_until_healthy};
use crate::client::Client;
use crate::disk::Speed;
use crate::net::Machine;
use crate::setup::Setup;
use crate::world::World;
use common::types::ErrorCode;

const VOTERS: [Machine; 3] = [1, 2, 3];
/// The nodes without the controller role.
const LEADER: Machine = 4;
const FOLLOWER: Machine = 5;
/// From a cut to the last acknowledgement, and to the first refusal, ms.
const LAST_ACKNOWLEDGEMENT: u64 = 3_000;
const FIRST_REFUSAL: u64 = 5_500;
/// The pause between two records, ms.
const INTERVAL: u64 = 100;

const CHECKS: &[fn(&mut World, &Client)] = &[
    a_healthy_leader_waits_for_no_disk,
    a_broker_that_is_cut_off_stops_acknowledging,
    a_controller_that_is_cut_off_stops_acknowledging,
    a_controller_without_a_majority_is_no_proof,
    followers_are_proof_without_a_quorum,
    a_leader_that_reaches_no_follower_stops_acknowledging,
];

pub fn run(seed: u64) -> Outcome {
    let mut world = World::new(seed, |_| Setup::plain(5, true));
    (0..world.places.len()).for_each(|at| world.start(at));
    let (_phase, client) = super::client(seed, &world);
    world.start_clients(std::iter::empty());
    for check in CHECKS {
        wait_until_healthy(&mut world);
        check(&mut world, &client);
    }
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

fn a_healthy_leader_waits_for_no_disk(world: &mut World, client: &Client) {
    create(world, client, "healthy", &[LEADER, FOLLOWER]);
    let disk = world.places[place_of(FOLLOWER)].hardware.data.clone();
    disk.set(Speed::Slow(5 * INTERVAL));
    let responses = produce(world, client, LEADER, "healthy");
    let is_prompt = |[before, next]: &[(u64, i16); 2]| next.1 == 0 && next.0 - before.0 < 2 * INTERVAL;
    assert!(responses.array_windows().all(is_prompt), "{responses:?}");
    disk.set(Speed::Fast);
}

fn a_broker_that_is_cut_off_stops_acknowledging(world: &mut World, client: &Client) {
    create(world, client, "cut", &[LEADER, FOLLOWER, 1]);
    create(world, client, "alone", &[LEADER]);
    cut_off(world, place_of(LEADER), true);
    assert_stops(world, client, LEADER, "cut");
    assert_acknowledges(world, client, LEADER, "alone");
    cut_off(world, place_of(LEADER), false);
}

fn a_controller_that_is_cut_off_stops_acknowledging(world: &mut World, client: &Client) {
    let controller = controller(world);
    create(world, client, "controller", &[controller, LEADER, FOLLOWER]);
    cut_off(world, place_of(controller), true);
    assert_stops(world, client, controller, "controller");
    cut_off(world, place_of(controller), false);
}

/// The leader still reaches the old controller, which is one of its followers. The other follower is elected.
fn a_controller_without_a_majority_is_no_proof(world: &mut World, client: &Client) {
    let minority = [controller(world), LEADER];
    create(world, client, "minority", &[LEADER, minority[0], FOLLOWER]);
    let majority = Vec::from_iter(world.setup.machines().filter(|id| !minority.contains(id)));
    split(world, &minority, &majority, true);
    assert_stops(world, client, LEADER, "minority");
    split(world, &minority, &majority, false);
}

fn followers_are_proof_without_a_quorum(world: &mut World, client: &Client) {
    create(world, client, "followed", &[LEADER, FOLLOWER]);
    VOTERS.into_iter().for_each(|voter| world.kill(place_of(voter)));
    assert_acknowledges(world, client, LEADER, "followed");
    world.kill(place_of(FOLLOWER));
    assert_stops(world, client, LEADER, "followed");
    VOTERS.into_iter().chain([FOLLOWER]).for_each(|node| world.start(place_of(node)));
}

fn a_leader_that_reaches_no_follower_stops_acknowledging(world: &mut World, client: &Client) {
    create(world, client, "unserved", &[LEADER, FOLLOWER]);
    split(world, &[LEADER], &[FOLLOWER], true);
    assert_stops(world, client, LEADER, "unserved");
    split(world, &[LEADER], &[FOLLOWER], false);
}

pub(super) fn controller(world: &World) -> Machine {
    world.places[world.controller().expect("an active controller")].hardware.id
}

pub(super) fn split(world: &World, some: &[Machine], others: &[Machine], is_cut: bool) {
    let pairs = some.iter().flat_map(|one| others.iter().map(|other| (*one, *other)));
    for (from, to) in pairs.flat_map(|(one, other)| [(one, other), (other, one)]) {
        if is_cut { world.net.hold(from, to) } else { world.net.release(from, to) }
    }
}

/// Sends single records until the first refusal is due. Returns the time and the error code of each response.
fn produce(world: &mut World, client: &Client, leader: Machine, topic: &str) -> Vec<(u64, i16)> {
    let (mut wire, begun, mut responses) = (connect(world, client, leader), world.now(), vec![]);
    while world.now() - begun <= FIRST_REFUSAL {
        pass(world, INTERVAL);
        let request = producing(world, topic).with_acks(1).with_timeout_ms(30_000);
        let response = world.complete(wire.call(PRODUCE, &request)).unwrap();
        responses.push((world.now() - begun, response.responses[0].partition_responses[0].error_code));
    }
    responses
}

#[track_caller]
fn assert_acknowledges(world: &mut World, client: &Client, leader: Machine, topic: &str) {
    let responses = produce(world, client, leader, topic);
    assert!(responses.iter().all(|(_, code)| *code == 0), "{topic}: {responses:?}");
}

#[track_caller]
fn assert_stops(world: &mut World, client: &Client, leader: Machine, topic: &str) {
    let responses = produce(world, client, leader, topic);
    let is_late = |(at, code): &(u64, i16)| *code == 0 && *at > LAST_ACKNOWLEDGEMENT;
    assert!(!responses.iter().any(is_late), "{topic}: {responses:?}");
    let is_early_refusal = |(at, code): &(u64, i16)| *code != 0 && *at <= FIRST_REFUSAL;
    assert!(responses.iter().any(is_early_refusal), "{topic}: {responses:?}");
    let last = responses.last().map(|(_, code)| *code);
    assert_eq!(last, Some(ErrorCode::NotLeaderOrFollower.code()), "{topic}: {responses:?}");
}
