//! The clients of the features that `Setup` does not cover.

use super::plan::Feature::*;
use super::plan::Plan;
use crate::client::producer::Producer;
use crate::client::quiet::{QuietPartition, QuietTopic};
use crate::client::{
    Client, Phase, admin, command, consumer, copier, expiring_offsets, lossy, profiles, queue, reminders,
    restorer, share_group,
};
use crate::invariants::jobs;
use crate::nemesis::kinds::FaultKind;
use crate::scenario::{COPIERS, Cluster, TOPICS, combined, partitions, tiering};
use crate::world::World;

/// A topic whose records expire during the absence of a node.
const EXPIRING: &str = "readings";
/// Less than the producers write, in bytes per second.
const THROTTLE: usize = 10_000;
/// The longest time for which a throttle or a pause is on or off, ms.
const MAX_SWITCH_TIME: usize = 5_000;

pub fn start(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    start_applications(cluster, client, plan);
    start_lossy_topics(cluster, client, plan);
    start_quiet_topics(cluster, client, plan);
    if plan.has(TopicFsync) {
        cluster.world.complete(sync_checked_topics(client, plan));
    }
    cluster.world.as_client(|| start_administrators(client, plan));
    start_switches(&mut cluster.world, client, plan);
    if plan.has(AddedPartitions) {
        cluster.world.start_commands(add_partitions(client.clone()));
    }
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

/// Internal topics ignore write caching.
async fn sync_checked_topics(client: &Client, plan: &Plan) {
    let others: [(bool, &[&'static str]); 4] = [
        (plan.has(Schedules), &[reminders::SCHEDULE, reminders::TARGET]),
        (plan.has(ShareGroups) && plan.has(DeadLetters), &[share_group::DEAD_LETTERS]),
        (plan.has(ShareOptions), &[jobs::TOPICS[0], jobs::TOPICS[1], combined::plan::DEAD_LETTERS]),
        (plan.has(TopicDeletion), &[restorer::TOPIC]),
    ];
    if plan.has(TopicDeletion) {
        admin::create(client, restorer::TOPIC, 1, -1, &[]).await;
    }
    for topic in topics(plan).chain(others.iter().filter(|it| it.0).flat_map(|it| it.1).copied()) {
        command::perform(client, &format!("topic set {topic} drave.write.caching=false")).await;
    }
}

fn start_lossy_topics(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    if plan.has(TopicFsync) {
        cluster.world.complete(admin::create(client, lossy::UNSYNCED, 1, -1, &[]));
        cluster.add_client(lossy::run(client.clone(), lossy::UNSYNCED));
    }
    if plan.faults.contains(&FaultKind::UncleanElection) {
        let settings = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
        cluster.world.complete(admin::create(client, lossy::UNCLEAN, 1, 2, &settings));
        if plan.has(Tiering) {
            cluster.world.complete(tiering::enable(client.clone(), lossy::UNCLEAN));
        }
        cluster.add_client(lossy::run(client.clone(), lossy::UNCLEAN));
    }
}

fn start_quiet_topics(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    // A mirror rightly stops at records that its source has lost.
    let has_unclean_elections = plan.faults.contains(&FaultKind::UncleanElection) && !plan.has(Mirror);
    let topics = [
        (QuietTopic::Plain, plan.has(QuietPartitions)),
        (QuietTopic::Emptied, plan.has(QuietPartitions)),
        (QuietTopic::Compacted, plan.has(QuietCompaction)),
        (QuietTopic::Transactional, plan.has(QuietCompaction) && plan.has(Transactions)),
        (QuietTopic::Unclean, plan.has(QuietCompaction) && has_unclean_elections),
    ];
    for (topic, _) in topics.into_iter().filter(|(_, is_used)| *is_used) {
        let mut settings = topic.settings();
        settings.extend(plan.has(TopicFsync).then_some(("drave.write.caching", "false")));
        // The nemesis leaves a stale replica of one partition with two.
        let (partitions, replicas) = if topic == QuietTopic::Unclean { (1, 2) } else { (3, -1) };
        cluster.world.complete(admin::create(client, topic.name(), partitions, replicas, &settings));
        (0..partitions).for_each(|index| cluster.add_client(QuietPartition::new(client, topic, index).run()));
    }
}

fn start_applications(cluster: &mut Cluster, client: &Client, plan: &Plan) {
    if plan.has(ShortLivedProducers) {
        let topic = if plan.has(Queue) { queue::TOPIC } else { TOPICS[0].0 };
        cluster.add_client(Producer::run_short_lived(client.clone(), topic, 0));
    }
    if plan.has(Transactions) && plan.has(SharedEpochs) {
        cluster.add_client(copier::run_with_shared_epochs(client.clone(), COPIERS));
    }
    if plan.has(Tombstones) {
        cluster.add_client(profiles::run(client.clone()));
    }
    if plan.has(ExpiringOffsets) {
        cluster.add_client(expiring_offsets::run(client.clone(), TOPICS[0].0, plan.has_right_clocks()));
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
    let job_topics = jobs::TOPICS.into_iter().filter(|_| plan.has(ShareOptions));
    for topic in topics(plan).chain(job_topics).filter(|_| plan.has(Moves)) {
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

async fn add_partitions(client: Client) {
    let (topic, first, _) = TOPICS[1];
    for count in (first + 1..).take_while(|_| client.phase() == Phase::Work) {
        // The request may be refused or time out.
        let _ = command::run(&client, &format!("topic set {topic} --partitions {count}")).await;
        client.pause(2 * MAX_SWITCH_TIME).await;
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
