//! The outcome of a decision is unknown.
//!
//! ```text
//!   controller   entry 7 upon 6 ── no majority answers ── in doubt ── a majority does ── next entry, upon 7 or not at all
//!   leader       "let 3 join" ─────────► joined             killed ✕
//!                        answer lost ✕ ──┘  ▲                        3 may lead: nothing was acknowledged without it
//! ```

use super::{Cluster, Outcome, Work, wait_until_healthy};
use crate::client::{Client, admin};
use crate::disk::Speed;
use crate::setup::{CONTROLLERS, Setup};
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use futures_util::future::FutureExt;
use metadata::image::PartitionImage;
use std::sync::Arc;
use storage::disk::fault::Rng;

const ROUNDS: usize = 3;
/// Clients that create and delete the same topics.
const ADMINISTRATORS: usize = 3;
/// Longer than the controller's timeout for an entry, and the maximum extra time, ms.
const PROPOSAL_TIMEOUT: u64 = 6_000;
const MAX_EXTRA: usize = 2_000;
/// Maximum extra delay of packets after the stall, and its duration, ms.
const MAX_PACKET_DELAY: u64 = 300;
const RECOVERY: u64 = 3_000;
/// Longer than a failover or a change of the ISR takes, ms.
const CHANGE_TIMEOUT: u64 = 20_000;
/// Maximum time for which a leader continues without an answer, ms.
const MAX_ALONE: usize = 600;

pub fn run(seed: u64) -> Outcome {
    let mut world = super::start(seed, setup);
    // Topics created while brokers are missing would have no replicas on them.
    wait_until_healthy(&mut world);
    let mut cluster = Cluster::with_clients(seed, world, administer);
    let mut lost = 0;
    for _ in 0..ROUNDS {
        wait_until_healthy(&mut cluster.world);
        lose_entry(&mut cluster.world);
        wait_until_healthy(&mut cluster.world);
        lost += usize::from(lose_response(&mut cluster.world));
    }
    assert!(lost > 0, "no response was lost\n{}", cluster.world.state());
    cluster.finish(|_| {})
}

/// Five brokers and three replicas: the controller need not have a replica.
fn setup(rng: &mut Rng) -> Setup {
    Setup::plain(5, rng.one_in(2))
}

fn administer(client: &Client) -> Work {
    (0..ADMINISTRATORS).map(|_| admin::create_and_delete_topics(client.clone()).boxed()).collect()
}

/// Stalls the metadata disks of the other controllers until the active one abandons its entry. Afterwards
/// responses overtake each other, so that a majority may answer before the entry takes effect.
fn lose_entry(world: &mut World) {
    let at = world.controller().expect("a calm cluster has a controller");
    let others: Vec<usize> = (0..CONTROLLERS.len()).filter(|other| *other != at).collect();
    let duration = PROPOSAL_TIMEOUT + world.rng.below(MAX_EXTRA) as u64;
    world.note(&format!("the metadata disks of all controllers except place {at} stall for {duration} ms"));
    others.iter().for_each(|other| world.places[*other].hardware.metadata.set(Speed::Stalled));
    world.run_until(duration, |_| false);
    slow(world, at, &others, MAX_PACKET_DELAY);
    others.iter().for_each(|other| world.places[*other].hardware.metadata.set(Speed::Fast));
    world.run_until(RECOVERY, |_| false);
    slow(world, at, &others, 0);
}

fn slow(world: &World, at: usize, others: &[usize], delay: u64) {
    let id = |at: usize| world.places[at].hardware.id;
    for other in others {
        world.net.slow(id(at), id(*other), delay);
        world.net.slow(id(*other), id(at), delay);
    }
}

/// A follower joins the ISR, but its leader does not learn of it and can send it nothing more. Then all other
/// replicas fail. Returns false if no partition is suitable or the follower does not join.
fn lose_response(world: &mut World) -> bool {
    let Some((partition, [leader, member, third])) = choose(world) else { return false };
    let controller = world.controller().expect("the cluster is healthy");
    let id = |at: usize| world.places[at].hardware.id;
    let leader_id = id(leader);
    let member_id = id(member);
    let controller_id = id(controller);
    world.note(&format!("{member_id} leaves the ISR of {partition:?}, which {leader_id} leads"));
    world.kill(member);
    let is_member =
        |world: &World| isr(world, partition).is_some_and(|isr| isr.contains(&BrokerId(member_id.into())));
    world.run_until(CHANGE_TIMEOUT, |world| !is_member(world));
    world.start(member);
    if !world.run_until(CHANGE_TIMEOUT, |world| is_member(world)) {
        return false;
    }
    world.note("the follower has joined the ISR, but its leader does not learn of it");
    world.net.hold(leader_id, member_id);
    world.net.hold(controller_id, leader_id);
    let alone = 1 + world.rng.below(MAX_ALONE) as u64;
    world.run_until(alone, |_| false);
    let epoch = world.leader(partition).map(|(_, epoch)| epoch);
    // The controller keeps running.
    let fall = if third == controller { vec![leader] } else { vec![leader, third] };
    fall.iter().for_each(|at| world.kill(*at));
    // Without them there may be no majority of controllers.
    world.run_until(MAX_ALONE as u64, |_| false);
    fall.iter().rev().for_each(|at| world.start(*at));
    // Held packets must not arrive before another replica leads.
    world.run_until(CHANGE_TIMEOUT, |world| world.leader(partition).map(|(_, epoch)| epoch) > epoch);
    world.net.release(leader_id, member_id);
    world.net.release(controller_id, leader_id);
    true
}

/// A random partition, with the places of its leader and its two followers. Partitions without a replica on
/// the controller are preferred; otherwise the controller comes last.
fn choose(world: &mut World) -> Option<(TopicPartition, [usize; 3])> {
    let controller = world.controller()?;
    let image = world.view(controller)?.metadata.image();
    let mut found = vec![];
    for (topic, index) in super::partitions() {
        let Some(topic) = image.topics.by_name(&topic) else { continue };
        let places = topic.partition(index).and_then(|partition| places(world, partition, controller));
        found.extend(places.map(|places| (TopicPartition { topic: topic.id, partition: index }, places)));
    }
    if found.iter().any(|(_, places)| !places.contains(&controller)) {
        found.retain(|(_, places)| !places.contains(&controller));
    }
    (!found.is_empty()).then(|| found.swap_remove(world.rng.below(found.len())))
}

/// `None` if the controller is the leader.
fn places(world: &World, partition: &Arc<PartitionImage>, controller: usize) -> Option<[usize; 3]> {
    let place = |id: BrokerId| world.places.iter().position(|place| BrokerId(place.hardware.id.into()) == id);
    let leader = place(partition.leader?).filter(|leader| *leader != controller)?;
    let others = partition.replica_brokers().filter_map(place).filter(|other| *other != leader);
    let mut others: Vec<usize> = others.collect();
    others.sort_by_key(|other| *other == controller);
    Some([leader, *others.first()?, *others.get(1)?])
}

/// ISR in the controller's image.
fn isr(world: &World, TopicPartition { topic, partition }: TopicPartition) -> Option<Vec<BrokerId>> {
    let image = world.view(world.controller()?)?.metadata.image();
    Some(image.topics.by_id(topic)?.partition(partition)?.isr.clone())
}
