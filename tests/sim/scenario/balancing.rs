//! The balancer replaces a lost node, and fills it again during the faults and manual reassignments of `trouble`.
//! Afterwards, balancing must end.

use super::{Cluster, Outcome, TOPICS, partitions};
use crate::client::{Client, admin, command};
use crate::nemesis::Nemesis;
use crate::setup::{REPLICAS, Setup};
use crate::world::World;
use common::types::BrokerId;
use futures_util::future::FutureExt;
use metadata::MetadataImage;
use storage::disk::fault::Rng;

/// Times in ms.
const DURATION: u64 = 15_000;
const TIMEOUT: u64 = 90_000;
/// Twice the time for which the balancer tolerates an uneven load.
const STILL_TIME: u64 = 4_000;
const NODES: usize = 5;
pub const SETTINGS: [(&str, &str); 5] = [
    ("drave.balancer.enable", "true"),
    ("drave.balancer.interval.ms", "200"),
    ("drave.balancer.node.timeout.ms", "2000"),
    ("drave.balancer.max.moves", "2"),
    ("drave.balancer.max.bytes.per.second", "65536"),
];

pub fn run(seed: u64) -> Outcome {
    let setup = |rng: &mut Rng| Setup {
        nodes: NODES,
        is_secured: false,
        takes_votes: false,
        overrides: SETTINGS.into(),
        ..Setup::draw(rng)
    };
    let mut operator = None;
    let mut cluster = Cluster::start(seed, setup, |client| {
        let manual = partitions().filter(|(topic, _)| topic == TOPICS[0].0).collect();
        vec![admin::reassign(operator.insert(client.clone()).clone(), manual).boxed()]
    });
    let (world, lost) = (&mut cluster.world, seed as usize % NODES);
    world.kill(lost);
    let is_replaced = world.run_until(TIMEOUT, |world| {
        world
            .newest_image()
            .topics
            .hosted_by(BrokerId(lost as i32 + 1))
            .all(|(topic, _)| topic.name == TOPICS[0].0)
    });
    assert!(is_replaced, "the lost node keeps replicas\n{}", world.state());
    world.start(lost);
    let (end, mut nemesis) = (world.now() + DURATION, Nemesis::new(world));
    while world.now() < end {
        nemesis.step(world);
        world.tick();
        assert!(world.newest_image().balancer.moves.len() <= 2, "too many moves");
    }
    nemesis.heal(world);
    cluster.recover(|world| nemesis.restart_ended(world));
    await_stillness(&mut cluster.world, &operator.expect("the clients have started"));
    cluster.verify()
}

fn assignment(image: &MetadataImage) -> Vec<Vec<BrokerId>> {
    image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions())
        .map(|it| it.replica_brokers().collect())
        .collect()
}

fn await_stillness(world: &mut World, client: &Client) {
    let (mut last, mut since) = (vec![], 0);
    let is_still = world.run_until(TIMEOUT, |world| {
        let current = assignment(&world.newest_image());
        if current != last || current.iter().any(|replicas| replicas.len() != REPLICAS) {
            (last, since) = (current, world.now());
        }
        world.now() >= since + STILL_TIME
    });
    assert!(is_still, "balancing does not end\n{}", world.state());
    for topic in world.newest_image().topics.iter() {
        let count = |id| topic.partitions().filter(|it| it.replica_on(BrokerId(id)).is_some()).count();
        let counts = Vec::from_iter((1..=NODES as i32).map(count));
        assert!(
            counts.iter().all(|a| counts.iter().all(|b| a.abs_diff(*b) <= 1)),
            "{}: {counts:?}",
            topic.name
        );
    }
    world.complete(async {
        let status = command::run(client, "balancer status").await.expect("a healthy cluster");
        assert_eq!(command::column(&status, "state"), ["balanced"], "{status}");
    });
}
