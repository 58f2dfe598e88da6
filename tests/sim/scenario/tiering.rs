//! The faults of `trouble` and those of an object store, while topics keep only their newest records on disk.

use super::{Cluster, Outcome, TOPICS, trouble};
use crate::client::{Client, command, copier, queue};
use crate::invariants::tiers::Tiers;
use crate::machine::BUCKET;
use crate::nemesis::Nemesis;
use crate::setup::Setup;
use common::testing::BucketFault::{self, *};
use std::io;
use storage::disk::fault::Rng;

/// Times in ms.
const DURATION: u64 = 20_000;
const CHECK_INTERVAL: u64 = 9;
const FAULT_INTERVAL: u64 = 2_000;

const SETTINGS: [(&str, &str); 4] = [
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
    (&[Rejected, FlippedBit, Truncated, Hidden, Stale], 3),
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
    for topic in [TOPICS[0].0, copier::COPIES, queue::TOPIC] {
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
        if world.now().is_multiple_of(FAULT_INTERVAL) {
            let (faults, one_in) = FAULTS[world.rng.below(FAULTS.len())];
            bucket.set_faults(faults, one_in);
            bucket.deliver_late_writes();
        }
        if world.now().is_multiple_of(CHECK_INTERVAL) {
            tiers.check(world, &bucket);
        }
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    bucket.heal();
    cluster.finish(|world| {
        nemesis.restart_ended(world);
        if world.now().is_multiple_of(CHECK_INTERVAL) {
            tiers.check(world, &bucket);
        }
    })
}

/// With a local retention of 0 bytes, even the active segment leaves the disk.
async fn enable(client: Client, topic: &str) {
    let line =
        format!("topic set {topic} remote.storage.enable=true local.retention.bytes={}", client.below(2));
    let attempt =
        || async { command::run(&client, &line).await.map_err(|error| io::Error::other(error.to_string())) };
    client.until_done(attempt).await;
}
