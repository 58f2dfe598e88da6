//! All kinds of faults at random, several at a time.

use super::{Cluster, Outcome, Work, partitions};
use crate::client::{Client, admin, restorer};
use crate::nemesis::Nemesis;
use crate::setup::Setup;
use futures_util::future::FutureExt;

/// Minimum duration of the faults, and the maximum extra time, ms.
const MIN_DURATION: u64 = 10_000;
const MAX_EXTRA: usize = 20_000;

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, Setup::draw, administer);
    let world = &mut cluster.world;
    let end = world.now() + MIN_DURATION + world.rng.below(MAX_EXTRA) as u64;
    let mut nemesis = Nemesis::new(world);
    while world.now() < end {
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    cluster.finish(|world| nemesis.restart_ended(world))
}

/// Moves leaders and replicas, deletes records, and creates, deletes and restores topics.
pub fn administer(client: &Client) -> Work {
    vec![
        admin::create_and_delete_topics(client.clone()).boxed(),
        restorer::run(client.clone()).boxed(),
        admin::reassign(client.clone(), partitions().collect()).boxed(),
        admin::elect(client.clone()).boxed(),
        admin::delete_records_sometimes(client.clone(), partitions().collect()).boxed(),
    ]
}
