//! The faults of `trouble` and those of an object store, while topics keep only their newest records on disk.

use super::{Cluster, Outcome, TOPICS, client, start, trouble, wait_until_healthy};
use crate::client::command::perform;
use crate::client::{Client, copier, queue};
use crate::invariants::tiers::{Tiers, check_history, head_of};
use crate::machine::BUCKET;
use crate::nemesis::Nemesis;
use crate::setup::Setup;
use crate::world::World;
use common::testing::BucketFault::{self, *};
use common::types::TopicPartition;
use storage::disk::fault::Rng;

/// Times in ms.
const DURATION: u64 = 20_000;
const CHECK_INTERVAL: u64 = 9;
const FAULT_INTERVAL: u64 = 2_000;

pub const SETTINGS: [(&str, &str); 5] = [
    ("drave.backup.interval.ms", "2000"),
    ("drave.remote.storage.url", "s3://simulated"),
    ("drave.remote.storage.delete.delay.ms", "1000"),
    ("remote.log.manager.task.interval.ms", "300"),
    ("log.retention.check.interval.ms", "1000"),
];
/// Faults, and the number of requests for each one that suffers any.
const FAULTS: [(&[BucketFault], u32); 5] = [
    (&[], 1),
    (&[Rejected], 1),
    (&[Stalled], 50),
    (&[LostResponse, LateWrite], 3),
    (&[Rejected, Throttled, FlippedBit, Truncated, Hidden, Stale], 3),
];

pub fn run(seed: u64) -> Outcome {
    let setup = |rng: &mut Rng| Setup {
        is_secured: false,
        has_queue: true,
        overrides: SETTINGS.into(),
        ..Setup::draw(rng)
    };
    let mut admin = None;
    let mut cluster = Cluster::start(seed, setup, |client| trouble::administer(admin.insert(client.clone())));
    for topic in [TOPICS[0].0, TOPICS[1].0, copier::COPIES, queue::TOPIC] {
        cluster.world.complete(enable(admin.clone().expect("the clients have started"), topic));
    }
    let (world, bucket, mut tiers) = (&mut cluster.world, BUCKET.with(Clone::clone), Tiers::default());
    let is_used = world.run_until(DURATION, |world| {
        tiers.check(world, &bucket);
        tiers.was_used
    });
    assert!(is_used, "no segment leaves a disk\n{}", world.state());
    let (end, mut nemesis) = (world.now() + DURATION, Nemesis::new(world));
    while world.now() < end {
        vary_store_faults(world);
        check(world, &mut tiers);
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    heal_store();
    cluster.finish(|world| {
        nemesis.restart_ended(world);
        check(world, &mut tiers);
    })
}

/// Call this in each step.
pub fn vary_store_faults(world: &mut World) {
    if world.now().is_multiple_of(FAULT_INTERVAL) {
        let (faults, one_in) = FAULTS[world.rng.below(FAULTS.len())];
        BUCKET.with(|bucket| {
            bucket.set_faults(faults, one_in);
            // Their modification times must come from a simulated clock.
            world.as_client(|| bucket.deliver_late_writes());
        });
    }
}

pub fn heal_store() {
    BUCKET.with(|bucket| bucket.heal());
}

/// Call this in each step.
pub fn check(world: &World, tiers: &mut Tiers) {
    if world.now().is_multiple_of(CHECK_INTERVAL) {
        BUCKET.with(|bucket| tiers.check(world, bucket));
    }
}

/// A replica that lacks uploaded records is elected, and new records take their offsets.
pub fn run_unclean(seed: u64) -> Outcome {
    let mut world = start(seed, |_| Setup { overrides: SETTINGS.into(), ..Setup::plain(3, false) });
    world.start_clients(std::iter::empty());
    wait_until_healthy(&mut world);
    let ((_phase, client), bucket) = (client(seed, &world), BUCKET.with(Clone::clone));
    let command = |world: &mut World, line: &str| world.complete(perform(&client, line));
    let create =
        "topic create t --partitions 1 --replicas 2 -c min.insync.replicas=1 -c remote.storage.enable=true";
    command(
        &mut world,
        &format!("{create} -c unclean.leader.election.enable=true -c local.retention.bytes={}", seed % 2),
    );
    let upload = |world: &mut World, records: usize| {
        (0..records).for_each(|_| command(world, "produce t"));
        let is_uploaded = world.run_until(DURATION, |world| {
            let (id, replicas) = world.replicas().pop_first().expect("one partition");
            let (_, head) = head_of(&bucket.objects(), id);
            check_history(&head, &replicas);
            let mut offsets = replicas.iter().map(|(_, replica)| replica.published_offsets());
            offsets.all(|own| (own.leader_epoch, own.log_end) == (head.leader_epoch, head.end()))
        });
        assert!(is_uploaded, "the records are not uploaded\n{}", world.state());
    };
    for _ in 0..2 {
        upload(&mut world, 2);
        wait_until_healthy(&mut world);
        let (id, _) = world.replicas().pop_first().expect("one partition");
        let (leader, follower) = leader_and_follower(&world, id);
        world.kill(follower);
        upload(&mut world, 3);
        world.kill(leader);
        world.start(follower);
        upload(&mut world, 1 + seed as usize % 5);
        world.start(leader);
        wait_until_healthy(&mut world);
    }
    world.compare_logs();
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

/// The places of a partition with two replicas on three nodes.
pub fn leader_and_follower(world: &World, id: TopicPartition) -> (usize, usize) {
    let (leader, _) = world.leader(id).expect("a leader");
    let has_replica = |at| world.view(at).is_some_and(|view| view.replicas.get(id).is_ok());
    let follower = (0..3).find(|at| *at != leader && has_replica(*at)).expect("two replicas");
    (leader, follower)
}

/// With a local retention of 0 bytes, even the active segment leaves the disk.
pub async fn enable(client: Client, topic: &str) {
    let line =
        format!("topic set {topic} remote.storage.enable=true local.retention.bytes={}", client.below(2));
    perform(&client, &line).await;
}
