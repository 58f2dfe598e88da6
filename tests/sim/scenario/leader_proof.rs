//! Producers with `acks=1` write to a leader that has lost the controller, its followers, or both. It goes on
//! acknowledging only while nobody can have replaced it.

use super::timing::{PRODUCE, connect, create, pass, producing};
use super::{Outcome, cut_off, place_of, wait_until_healthy};
use crate::client::wire::{Wire, text};
use crate::client::{Client, PORT, admin};
use crate::disk::Speed;
use crate::net::{Filter, Machine};
use crate::setup::{CONTROLLER_PORT, Setup};
use crate::world::World;
use common::types::ErrorCode;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};

const VOTERS: [Machine; 3] = [1, 2, 3];
/// The nodes without the controller role.
const LEADER: Machine = 4;
const FOLLOWER: Machine = 5;
/// From a cut to the last acknowledgement, and to the first refusal, ms.
const LAST_ACKNOWLEDGEMENT: u64 = 3_000;
const FIRST_REFUSAL: u64 = 5_500;
/// From a cut to the end of the second redirection, ms.
const REDIRECTION: u64 = 13_000;
/// The pause between two records, ms.
const INTERVAL: u64 = 100;

const CHECKS: &[fn(&mut World, &Client)] = &[
    a_healthy_leader_waits_for_no_disk,
    a_broker_that_is_cut_off_stops_acknowledging,
    a_controller_that_is_cut_off_stops_acknowledging,
    a_controller_without_a_majority_is_no_proof,
    followers_are_proof_without_a_quorum,
    a_leader_that_reaches_no_follower_stops_acknowledging,
    a_leader_that_serves_none_of_two_followers_hands_over_without_a_minimum,
    the_first_record_after_a_cut_is_not_acknowledged,
    a_broker_that_is_cut_off_redirects_its_clients_and_serves_in_between,
    a_broker_whose_followers_fetch_keeps_its_clients_without_a_quorum,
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

fn a_leader_that_serves_none_of_two_followers_hands_over_without_a_minimum(
    world: &mut World,
    client: &Client,
) {
    let followers = [FOLLOWER, other_voter(world)];
    let replicas = [LEADER, followers[0], followers[1]];
    world.complete(admin::create_spread(client, "lax", 1, &replicas, &[("min.insync.replicas", "1")]));
    pass(world, 2_000);
    followers.iter().for_each(|follower| world.net.filter(*follower, LEADER, Filter::Port(PORT)));
    assert_stops(world, client, LEADER, "lax");
    assert_ne!(named_leader(world, client, FOLLOWER, "lax"), Some(LEADER.into()));
    world.net.remove_filters();
}

/// No check has visited the idle partition, and its followers are about to report their failing fetches.
fn the_first_record_after_a_cut_is_not_acknowledged(world: &mut World, client: &Client) {
    create(world, client, "idle", &[LEADER, FOLLOWER]);
    pass(world, 5_000);
    world.net.filter(FOLLOWER, LEADER, Filter::Port(PORT));
    pass(world, LAST_ACKNOWLEDGEMENT);
    let responses = produce(world, client, LEADER, "idle");
    assert!(responses.iter().all(|(_, code)| *code != 0), "{responses:?}");
    world.net.remove_filters();
}

fn a_broker_that_is_cut_off_redirects_its_clients_and_serves_in_between(world: &mut World, client: &Client) {
    create(world, client, "redirected", &[LEADER, FOLLOWER, 1]);
    cut_off(world, place_of(LEADER), true);
    let answers = watch_leader(world, client, "redirected");
    let count = |answer| answers.iter().filter(|it| **it == answer).count();
    assert!(count(None) >= 2, "it keeps its clients: {answers:?}");
    assert!(count(Some(-1)) >= 10, "it names itself throughout: {answers:?}");
    assert!(count(Some(LEADER.into())) * 3 >= answers.len() * 2, "it hardly serves: {answers:?}");
    cut_off(world, place_of(LEADER), false);
}

fn a_broker_whose_followers_fetch_keeps_its_clients_without_a_quorum(world: &mut World, client: &Client) {
    create(world, client, "kept", &[LEADER, FOLLOWER]);
    let brokers = [LEADER, FOLLOWER];
    let ports = brokers.into_iter().flat_map(|broker| VOTERS.map(|voter| (broker, voter)));
    VOTERS.into_iter().for_each(|voter| world.net.filter(voter, voter % 3 + 1, Filter::Packets));
    ports.for_each(|(broker, voter)| world.net.filter(broker, voter, Filter::Port(CONTROLLER_PORT)));
    let answers = watch_leader(world, client, "kept");
    assert!(answers.iter().all(|answer| *answer == Some(LEADER.into())), "{answers:?}");
    world.net.remove_filters();
}

/// The leaders that [`LEADER`] names during [`REDIRECTION`]. `None` for a connection that it has closed.
fn watch_leader(world: &mut World, client: &Client, topic: &str) -> Vec<Option<i32>> {
    let (mut wire, begun, mut answers) = (connect(world, client, LEADER), world.now(), vec![]);
    while world.now() - begun < REDIRECTION {
        pass(world, INTERVAL);
        let answer = ask_for_leader(world, &mut wire, topic);
        if answer.is_none() {
            wire = connect(world, client, LEADER);
        }
        answers.push(answer);
    }
    answers
}

fn named_leader(world: &mut World, client: &Client, node: Machine, topic: &str) -> Option<i32> {
    let mut wire = connect(world, client, node);
    ask_for_leader(world, &mut wire, topic)
}

fn ask_for_leader(world: &mut World, wire: &mut Wire, topic: &str) -> Option<i32> {
    let topics = vec![MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))))];
    let response =
        world.complete(wire.call(9, &MetadataRequest::default().with_topics(Some(topics)))).ok()?;
    Some(response.topics[0].partitions[0].leader_id.0)
}

fn other_voter(world: &World) -> Machine {
    controller(world) % 3 + 1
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
        let Ok(response) = world.complete(wire.call(PRODUCE, &request)) else {
            // The leader has redirected its clients.
            wire = connect(world, client, leader);
            continue;
        };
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
