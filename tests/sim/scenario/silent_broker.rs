//! Most heartbeats of brokers are responses to the quorum. They must keep a broker alive exactly as long as its own
//! requests would: a broker is fenced in time if it falls silent, and never because its metadata disk is slow.

use super::{Cluster, Outcome, wait_until_healthy};
use crate::client::{Client, admin};
use crate::disk::Speed;
use crate::net::Machine;
use crate::setup::Setup;
use crate::world::World;
use common::types::BrokerId;
use futures_util::future::FutureExt;
use tokio::sync::oneshot;

/// The fourth node has no vote.
const NODES: usize = 4;
/// The brokers that send heartbeats: all but the leader of the quorum.
const SENDERS: u64 = NODES as u64 - 1;
/// Time in which the requests of the brokers are counted, ms.
const CALM: u64 = 3_000;
/// Maximum number of heartbeat requests of a broker in that time. Without piggybacking it would send 30.
const MAX_REQUESTS: u64 = 8;
/// The API key of these requests.
const HEARTBEAT: i16 = 20_003;
/// Time beyond the session timeout until a silent broker is fenced, ms: round trips, the grace period and a commit.
const FENCING: u64 = 100;

#[derive(Clone, Copy, Debug)]
enum Silence {
    HeldToController,
    HeldFromController,
    PowerCut,
}

pub fn run(seed: u64) -> Outcome {
    let (change, wanted) = oneshot::channel();
    let clients = |client: &Client| vec![change_metadata(client.clone(), wanted).boxed()];
    let mut cluster = Cluster::start(seed, |_| Setup::plain(NODES, false), clients);
    let world = &mut cluster.world;
    wait_until_healthy(world);
    let requests = count_requests(world);
    assert!((SENDERS..=SENDERS * MAX_REQUESTS).contains(&requests), "{requests} requests in {CALM} ms");
    let at = draw_broker(world);
    stall_metadata(world, at, change);
    let silences = [Silence::HeldToController, Silence::HeldFromController, Silence::PowerCut];
    let at = draw_broker(world);
    fall_silent(world, at, silences[seed as usize % silences.len()]);
    cluster.finish(|_| {})
}

async fn change_metadata(client: Client, wanted: oneshot::Receiver<()>) {
    if wanted.await.is_ok() {
        admin::create(&client, "late", 1, -1, &[]).await;
    }
}

/// The heartbeat requests of all brokers within [`CALM`].
fn count_requests(world: &mut World) -> u64 {
    let before = world.net.requests(HEARTBEAT);
    assert_all_stay_alive(world, CALM);
    world.net.requests(HEARTBEAT) - before
}

/// The place of a node that does not lead the quorum, at any time between two of its requests.
fn draw_broker(world: &mut World) -> usize {
    let phase = world.rng.below(1_000) as u64;
    assert_all_stay_alive(world, phase);
    let controller = world.controller().expect("a calm cluster has a controller");
    (controller + 1 + world.rng.below(NODES - 1)) % NODES
}

/// The node's response to a change of the metadata waits for its disk, but its heartbeats go on.
fn stall_metadata(world: &mut World, at: usize, change: oneshot::Sender<()>) {
    world.note(&format!("the metadata disk at place {at} stalls"));
    world.places[at].hardware.metadata.set(Speed::Stalled);
    change.send(()).expect("the client waits");
    assert_all_stay_alive(world, CALM);
    assert!(world.newest_image().topics.by_name("late").is_some(), "the metadata has not changed");
    world.places[at].hardware.metadata.set(Speed::Fast);
}

fn fall_silent(world: &mut World, at: usize, silence: Silence) {
    let broker = world.places[at].hardware.id;
    let leader = world.controller().expect("a calm cluster has a controller");
    let controller = world.places[leader].hardware.id;
    world.note(&format!("broker {broker} falls silent: {silence:?}"));
    match silence {
        Silence::HeldToController => world.net.hold(broker, controller),
        Silence::HeldFromController => world.net.hold(controller, broker),
        Silence::PowerCut => world.cut_power(at),
    }
    let heartbeats = world.setup.node(broker).config.heartbeats;
    // A broker that hears nothing sends one more request.
    let last_request = heartbeats.interval_ms as u64 * 5 / 4;
    let unanswered = if matches!(silence, Silence::HeldFromController) { last_request } else { 0 };
    let limit = unanswered + heartbeats.session_timeout_ms as u64 + FENCING;
    let is_fenced = world.run_until(limit, |world| !is_alive(world, leader, broker));
    assert!(is_fenced, "broker {broker} is not fenced within {limit} ms\n{}", world.state());
    match silence {
        Silence::HeldToController => world.net.release(broker, controller),
        Silence::HeldFromController => world.net.release(controller, broker),
        Silence::PowerCut => world.start(at),
    }
}

fn assert_all_stay_alive(world: &mut World, ms: u64) {
    let leader = world.controller().expect("a calm cluster has a controller");
    let has_fenced =
        world.run_until(ms, |world| !world.setup.machines().all(|broker| is_alive(world, leader, broker)));
    assert!(!has_fenced, "a broker was fenced by mistake\n{}", world.state());
}

/// Whether the node at the place `viewer` takes the broker to be alive.
fn is_alive(world: &World, viewer: usize, broker: Machine) -> bool {
    world
        .view(viewer)
        .expect("the controller serves")
        .metadata
        .image()
        .brokers
        .is_alive(BrokerId(broker.into()))
}
