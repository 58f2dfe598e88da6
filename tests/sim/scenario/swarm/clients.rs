//! The clients of the features that `Setup` does not cover.

use super::plan::Feature::*;
use super::plan::Plan;
use crate::client::producer::Producer;
use crate::client::{Client, Phase, admin, command, consumer, copier, profiles, queue, restorer};
use crate::scenario::{Cluster, TOPICS, partitions, tiering};
use crate::world::World;

/// A topic whose records expire during the absence of a node.
const EXPIRING: &str = "readings";
/// Less than the producers write, in bytes per second.
const THROTTLE: usize = 10_000;
/// The longest time for which a throttle or a pause is on or off, ms.
const MAX_SWITCH_TIME: usize = 5_000;

pub fn start(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    start_applications(cluster, client, plan);
    cluster.world.as_client(|| start_administrators(client, plan));
    start_switches(&mut cluster.world, client, plan);
    for topic in topics(plan) {
        if plan.has(Tiering) {
            cluster.world.complete(tiering::enable(client.clone(), topic));
        }
        let mut set = |setting: &str| {
            cluster.world.complete(command::perform(client, &format!("topic set {topic} {setting}")))
        };
        if plan.has(Throttles) {
            set("leader.replication.throttled.replicas=* follower.replication.throttled.replicas=*");
        }
        if plan.has(SyncedTransactions) && topic == copier::COPIES {
            set("flush.messages=1");
        }
    }
}

/// The topics that are moved, throttled and tiered.
fn topics(plan: &Plan) -> impl Iterator<Item = &'static str> {
    let optional = [
        (Transactions, copier::COPIES),
        (Queue, queue::TOPIC),
        (Tombstones, profiles::TOPIC),
        (ShortRetention, EXPIRING),
    ];
    let optional = optional.into_iter().filter(|(feature, _)| plan.has(*feature)).map(|(_, topic)| topic);
    TOPICS.iter().map(|topic| topic.0).chain(optional)
}

fn start_applications(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    if plan.has(ShortLivedProducers) {
        let topic = if plan.has(Queue) { queue::TOPIC } else { TOPICS[0].0 };
        cluster.add_client(Producer::run_short_lived(client.clone(), topic, 0));
    }
    if plan.has(Tombstones) {
        cluster.add_client(profiles::run(client.clone()));
    }
    if plan.has(ShortRetention) {
        let settings = [("retention.ms", "2000"), ("segment.ms", "500")];
        cluster.world.complete(admin::create(client, EXPIRING, 1, -1, &settings));
        // A small step of a clock lets any record expire.
        client.history.deleting(EXPIRING, 0, i64::MAX);
        cluster.add_client(Producer::run(client.clone(), EXPIRING.to_owned(), 0, 1));
        cluster.world.as_client(|| drop(tokio::spawn(consumer::run(client.clone(), EXPIRING.to_owned(), 0))));
        cluster.added_readers += 1;
    }
}

fn start_administrators(client: &Client, plan: &Plan) {
    if plan.has(RecordDeletion) {
        tokio::spawn(admin::delete_records_sometimes(client.clone(), partitions().collect()));
    }
    if plan.has(TopicDeletion) {
        tokio::spawn(admin::create_and_delete_topics(client.clone()));
        tokio::spawn(restorer::run(client.clone()));
    }
    if plan.has(PreferredElections) {
        tokio::spawn(admin::elect(client.clone()));
    }
    for topic in topics(plan).filter(|_| plan.has(Moves)) {
        tokio::spawn(admin::reassign(client.clone(), vec![(topic.to_owned(), 0)]));
    }
}

fn start_switches(world: &mut World, client: &Client, plan: &Plan) {
    if plan.has(Throttles) {
        let side = ["leader", "follower"][client.below(2)];
        let key = format!("{side}.replication.throttled.rate");
        let lines = [format!("{key}={THROTTLE}"), format!("--reset {key}")];
        world.start_commands(switch(
            client.clone(),
            lines.map(|line| format!("config set node default {line}")),
        ));
    }
    if plan.has(Balancer) {
        world
            .start_commands(switch(client.clone(), ["balancer pause", "balancer resume"].map(str::to_owned)));
    }
}

/// Alternates between two commands, and ends with the second one.
async fn switch(client: Client, [on, off]: [String; 2]) {
    let mut phase = client.phase.clone();
    for line in [&on, &off].into_iter().cycle() {
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase != Phase::Work) => break,
            () = client.pause(MAX_SWITCH_TIME) => {}
        }
        command::perform(&client, line).await;
    }
    // An earlier attempt of the first command can take effect late.
    while !client.is_healthy() {
        command::perform(&client, &off).await;
        client.pause(MAX_SWITCH_TIME).await;
    }
}
