//! A cluster of 24 brokers loses and regains a rack. The controller stays, no other broker is fenced, and the survivors
//! share the leaders.

use super::{Cluster, Outcome, wait_until_healthy};
use crate::client::{Client, admin};
use crate::setup::Setup;
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use futures_util::future::FutureExt;
use metadata::MetadataImage;
use std::collections::BTreeMap;
use std::sync::Arc;

const NODES: usize = 24;
const RACKS: usize = 3;
const TOPICS: usize = 12;
/// Time in which the leaders of the rack must have moved, ms.
const FAILOVER: u64 = 2_000;

pub fn run(seed: u64) -> Outcome {
    let setup = |_: &mut _| Setup { racks: RACKS, ..Setup::plain(NODES, false) };
    let mut cluster = Cluster::start(seed, setup, |client| vec![create_topics(client.clone()).boxed()]);
    let world = &mut cluster.world;
    wait_until_healthy(world);
    let controller = world.controller().expect("a calm cluster has a controller");
    let has_topics = |world: &mut World| image(world, controller).topics.by_name(&name(TOPICS - 1)).is_some();
    assert!(world.run_until(30_000, has_topics), "the topics are not created\n{}", world.state());
    wait_until_healthy(world);
    let (before, term) = (image(world, controller), image(world, controller).applied.term);
    let is_lost = |at: &usize| at % RACKS == (controller + 1) % RACKS;
    let (lost, kept): (Vec<_>, Vec<_>) = (0..NODES).partition(is_lost);
    let id = |at: &usize| BrokerId(*at as i32 + 1);
    let assert_stable = |world: &mut World| {
        let image = image(world, controller);
        assert_eq!((world.controller(), image.applied.term), (Some(controller), term), "an election");
        assert!(kept.iter().all(|at| image.brokers.is_alive(id(at))), "a survivor was fenced");
    };
    world.note("a rack loses power");
    lost.iter().for_each(|at| world.cut_power(*at));
    world.run_until(FAILOVER, |world| {
        assert_stable(world);
        false
    });
    let (orphans, mut heirs) = (led_by(&before, &Vec::from_iter(lost.iter().map(id))), BTreeMap::new());
    for at in &orphans {
        let leader = image(world, controller).topics.partition(*at).and_then(|partition| partition.leader);
        *heirs.entry(leader.expect("a leader in another rack")).or_insert(0) += 1;
    }
    assert!(
        heirs.iter().all(|(heir, count)| count * 4 <= orphans.len() && kept.iter().any(|at| id(at) == *heir))
    );
    lost.iter().for_each(|at| world.start(*at));
    cluster.finish(assert_stable)
}

fn name(number: usize) -> String {
    format!("wide-{number}")
}

async fn create_topics(client: Client) {
    for number in 0..TOPICS {
        admin::create(&client, &name(number), NODES as i32, -1, &[]).await;
    }
}

fn image(world: &World, at: usize) -> Arc<MetadataImage> {
    world.view(at).expect("the controller serves").metadata.image()
}

fn led_by(image: &MetadataImage, brokers: &[BrokerId]) -> Vec<TopicPartition> {
    let leader = |at: &TopicPartition| image.topics.partition(*at)?.leader;
    let all = image.topics.iter().flat_map(|topic| topic.partition_ids());
    all.filter(|at| leader(at).is_some_and(|leader| brokers.contains(&leader))).collect()
}
