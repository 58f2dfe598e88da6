//! Frames and acknowledgements of a replication stream arrive late: after a sync, a new leader epoch or a restart.
//!
//! ```text
//!   leader     ── frame ──►            ┌─ epoch 5 ─────────────────► the acknowledgement must not count
//!   follower      append ── ack ─ ─ ─ ─ ─ held ─ ─ ─ ─ ─ ─ ─ ─ ─ ┘
//! ```
//! The replicas are on brokers without a vote, so that the quorum is not disturbed.

use super::{Cluster, Outcome, TOPICS, place_of};
use crate::client::{Client, admin};
use crate::disk::Speed;
use crate::net::Machine;
use crate::setup::{CONTROLLERS, Setup};
use crate::world::World;
use common::types::TopicPartition;
use futures_util::future::FutureExt;
use replication::partition::changes::PartitionOffsets;
use replication::partition::replica::Replica;
use std::sync::Arc;
use storage::disk::fault::Rng;
use tokio::sync::watch;

const TOPIC: &str = TOPICS[0].0;
const LEADER: Machine = 4;
const SUCCESSOR: Machine = 5;
const FOLLOWER: Machine = 6;
/// Longer than a follower waits before it asks for a stream, ms.
const STREAM_START: u64 = 1_500;
/// Shorter than a follower may lag, ms.
const DELAY: u64 = 300;
/// Longer than a sync and a packet take, ms.
const IN_FLIGHT: u64 = 50;
/// Longer than a broker's session and than a follower waits for a frame, ms.
const PAUSE: u64 = 2_000;
/// Longer than a move of the partition or a failover takes, ms.
const CHANGE_TIMEOUT: u64 = 30_000;

/// The replicas that the partition should have, with its leader first.
type Placement = watch::Sender<[Machine; 3]>;

pub fn run(seed: u64) -> Outcome {
    let (placement, wanted) = watch::channel([LEADER, SUCCESSOR, FOLLOWER]);
    let mut cluster = Cluster::start(seed, setup, |client| vec![place(client.clone(), wanted).boxed()]);
    let steps: [fn(&mut World, &Placement); 5] =
        [hold_frames, stall_syncs, acknowledge_to_next_epoch, acknowledge_after_restart, hide_new_leader];
    for step in steps {
        await_leader(&mut cluster.world, &placement, World::is_healthy);
        cluster.world.run_until(STREAM_START, |_| false);
        step(&mut cluster.world, &placement);
    }
    cluster.finish(|_| {})
}

/// Followers sync records before they acknowledge them.
fn setup(_: &mut Rng) -> Setup {
    Setup::plain(FOLLOWER.into(), true)
}

async fn place(client: Client, mut wanted: watch::Receiver<[Machine; 3]>) {
    while wanted.changed().await.is_ok() {
        let replicas = *wanted.borrow_and_update();
        admin::try_reassign(&client, TOPIC, 0, &replicas).await;
        admin::try_elect(&client).await;
    }
}

/// Elects [`LEADER`] as soon as it is in sync, and waits until `is_ready` too.
fn await_leader(world: &mut World, placement: &Placement, is_ready: fn(&World) -> bool) {
    let is_done = |world: &mut World| {
        if world.now().is_multiple_of(DELAY) {
            placement.send_replace([LEADER, SUCCESSOR, FOLLOWER]);
        }
        let has_role = |broker| replica(world, broker).is_some_and(|replica| replica.has_role());
        [LEADER, SUCCESSOR, FOLLOWER].into_iter().all(has_role)
            && offsets(world, LEADER).leads
            && is_ready(world)
    };
    assert!(world.run_until(CHANGE_TIMEOUT, is_done), "broker {LEADER} does not lead\n{}", world.state());
}

fn hold_frames(world: &mut World, _: &Placement) {
    world.note("frames are sent, but do not arrive");
    world.net.hold(LEADER, FOLLOWER);
    check_nothing_passes_follower(world);
    world.net.release(LEADER, FOLLOWER);
}

fn stall_syncs(world: &mut World, _: &Placement) {
    world.note("frames arrive, but are not synced");
    world.places[place_of(FOLLOWER)].hardware.data.set(Speed::Stalled);
    check_nothing_passes_follower(world);
    world.places[place_of(FOLLOWER)].hardware.data.set(Speed::Fast);
}

fn check_nothing_passes_follower(world: &mut World) {
    world.run_until(DELAY, |_| false);
    let leader = offsets(world, LEADER);
    let synced = offsets(world, FOLLOWER).promised_end;
    assert!(leader.log_end > synced, "no record waits for the follower");
    assert!(leader.high_watermark <= synced, "the follower has records only below {synced}: {leader:?}");
}

fn acknowledge_to_next_epoch(world: &mut World, placement: &Placement) {
    hold_acknowledgements(world);
    let epoch = offsets(world, LEADER).leader_epoch;
    world.note("the leader is paused, replaced and elected again");
    world.places[place_of(LEADER)].pause = Some((world.now(), world.now() + PAUSE));
    let follows = world.run_until(CHANGE_TIMEOUT, |world| offsets(world, LEADER).leader_epoch > epoch);
    assert!(follows, "the leader is not replaced\n{}", world.state());
    await_leader(world, placement, |_| true);
    check_held_acknowledgements_do_not_count(world);
}

fn acknowledge_after_restart(world: &mut World, _: &Placement) {
    hold_acknowledgements(world);
    world.note("the follower is killed and restarted");
    world.kill(place_of(FOLLOWER));
    world.start(place_of(FOLLOWER));
    let is_back = |world: &mut World| world.view(place_of(FOLLOWER)).is_some() && awaits_follower(world);
    assert!(world.run_until(CHANGE_TIMEOUT, is_back), "the follower does not return\n{}", world.state());
    check_held_acknowledgements_do_not_count(world);
}

/// Cuts the follower off from the leader while acknowledgements are on their way.
fn hold_acknowledgements(world: &mut World) {
    world.note("acknowledgements are held");
    world.net.hold(FOLLOWER, LEADER);
    let is_ahead =
        |world: &mut World| offsets(world, FOLLOWER).log_end > offsets(world, LEADER).high_watermark;
    assert!(world.run_until(DELAY, is_ahead), "the follower gets no records");
    world.run_until(IN_FLIGHT, |_| false);
    world.net.hold(LEADER, FOLLOWER);
}

/// The follower cannot open a new connection as long as no packet of the leader reaches it.
fn check_held_acknowledgements_do_not_count(world: &mut World) {
    world.note("the held acknowledgements arrive");
    world.net.release(FOLLOWER, LEADER);
    world.run_until(IN_FLIGHT, |_| false);
    assert!(awaits_follower(world), "an outdated acknowledgement counts: {:?}", offsets(world, LEADER));
    world.net.release(LEADER, FOLLOWER);
}

/// The leader has no low watermark until each live follower has acknowledged something.
fn awaits_follower(world: &World) -> bool {
    offsets(world, LEADER).low_watermark < 0
}

fn hide_new_leader(world: &mut World, placement: &Placement) {
    world.note("another broker leads, but the follower does not learn of it");
    let epoch = offsets(world, FOLLOWER).leader_epoch;
    let controllers = CONTROLLERS.map(|id| id as Machine);
    controllers.iter().for_each(|controller| world.net.hold(*controller, FOLLOWER));
    // A request to the follower has no effect.
    let is_replaced = |world: &mut World| {
        if world.now().is_multiple_of(DELAY) {
            placement.send_replace([SUCCESSOR, LEADER, FOLLOWER]);
        }
        offsets(world, LEADER).leader_epoch > epoch
    };
    placement.send_replace([SUCCESSOR, LEADER, FOLLOWER]);
    assert!(world.run_until(CHANGE_TIMEOUT, is_replaced), "the leader stays\n{}", world.state());
    world.run_until(PAUSE, |_| false);
    let epoch_end = replica(world, FOLLOWER).and_then(|replica| replica.epoch_end(epoch)).map(|(_, end)| end);
    let log_end = offsets(world, FOLLOWER).log_end;
    assert_eq!(
        epoch_end,
        Some(log_end),
        "the stream of leader epoch {epoch} has sent records of a later one"
    );
    controllers.iter().for_each(|controller| world.net.release(*controller, FOLLOWER));
}

fn replica(world: &World, broker: Machine) -> Option<Arc<Replica>> {
    let view = world.view(place_of(broker))?;
    let topic = view.metadata.image().topics.by_name(TOPIC)?.id;
    view.replicas.get(TopicPartition { topic, partition: 0 }).ok()
}

fn offsets(world: &World, broker: Machine) -> PartitionOffsets {
    replica(world, broker).expect("the broker has the replica").published_offsets()
}
