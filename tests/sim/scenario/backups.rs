//! After two backups, each topic loses its records in another way, while nodes crash and the object store fails.
//! Each seed tiers other topics.

use super::{Outcome, client, start, tiering, wait_until_healthy};
use crate::client::command::perform;
use crate::client::producer::{producer_id, send_until_acknowledged};
use crate::client::{Client, admin};
use crate::invariants::restore_points::{BackedUpTopic, back_up, read};
use crate::machine::BUCKET;
use crate::nemesis::kinds::FaultKind::{self, Isolation, Kill, KillAll, Pause, Reset, Stop};
use crate::nemesis::{Nemesis, Promises};
use crate::setup::Setup;
use crate::world::World;
use common::seam::Clock;
use common::seam::bucket::Bucket;
use std::collections::BTreeSet;
use std::ops::Range;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use storage::kafka_uuid;
use tiered::PartitionHead;

/// Times in ms.
const DURATION: u64 = 10_000;
/// Several times the deletion delay.
const SWEEP_TIME: u64 = 5_000;

const EMPTIED: &str = "emptied";
const EXPIRED: &str = "expired";
const COMPACTED: &str = "compacted";
const DELETED: &str = "deleted";
const UNTIERED: &str = "untiered";
const TRUNCATED: &str = "truncated";
/// It is never tiered, and loses no records.
const ON_DISK: &str = "on-disk";
const TOPICS: [&str; 6] = [EMPTIED, EXPIRED, COMPACTED, DELETED, UNTIERED, TRUNCATED];
const FAULTS: [FaultKind; 6] = [Kill, KillAll, Stop, Pause, Isolation, Reset];
const SETTINGS: [(&str, &str); 2] = [("drave.topic.restore.ms", "500"), ("log.initial.task.delay.ms", "0")];

pub fn run(seed: u64) -> Outcome {
    let overrides = [&tiering::SETTINGS[..], &SETTINGS].concat();
    let world = &mut start(seed, |_| Setup { overrides, ..Setup::plain(3, true) });
    world.start_clients(std::iter::empty());
    wait_until_healthy(world);
    let (_phase, client) = client(seed, world);
    TOPICS.iter().for_each(|topic| world.complete(create(&client, topic)));
    world.complete(admin::create(&client, ON_DISK, 1, -1, &[("flush.messages", "1")]));
    world.complete(write(&client, ON_DISK, 0..5));
    let mut saved = back_up(world, &client, &TOPICS);
    saved.extend(back_up_before_unclean_election(world, &client));

    TOPICS.into_iter().for_each(|topic| world.start_commands(lose_records(client.clone(), topic)));
    disturb(world);
    for topic in saved[TOPICS.len()..].iter().filter(|topic| topic.name != DELETED) {
        world.complete(topic.await_loss(&client));
    }
    // A complete backup shows that the leaders use the store again.
    back_up(world, &client, &[]);
    world.run_until(SWEEP_TIME, |_| false);
    saved.iter().for_each(|topic| topic.check(world, &client));

    sweep_despite_pins(world);
    // The copy of an untiered compacted topic can still have the objects of its first backups.
    for topic in saved.iter().filter(|topic| [EMPTIED, EXPIRED, DELETED].contains(&topic.name)) {
        assert!(topic.violation(world, &client).is_some(), "{} is restored without its pins", topic.name);
    }
    outlast_the_store(world, &client);
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

/// Adds a topic whose records only a backup keeps, for other scenarios.
pub fn add_emptied_topic(world: &mut World, client: &Client) -> BackedUpTopic {
    world.complete(create(client, EMPTIED));
    let saved = back_up(world, client, &[EMPTIED]).remove(0);
    world.start_commands(lose_records(client.clone(), EMPTIED));
    saved
}

async fn create(client: &Client, topic: &str) {
    let is_tiered = topic == UNTIERED || client.below(2) == 0;
    let mut configs =
        vec![("remote.storage.enable", if is_tiered { "true" } else { "false" }), ("flush.messages", "1")];
    match topic {
        COMPACTED => configs.extend([
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
            ("segment.ms", "1"),
        ]),
        TRUNCATED => {
            configs.extend([("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")])
        }
        _ => {}
    }
    if is_tiered && ([COMPACTED, UNTIERED].contains(&topic) || client.below(2) == 0) {
        configs.push(("local.retention.bytes", "0"));
    }
    admin::create(client, topic, 1, if topic == TRUNCATED { 2 } else { -1 }, &configs).await;
    write(client, topic, 0..5).await;
}

/// Writes one batch, whose values differ from all earlier ones.
async fn write(client: &Client, topic: &str, keys: Range<u64>) {
    let id = client.until_done(|| producer_id(client)).await;
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch: 0, base_sequence: 0 });
    for key in keys {
        batch.push(Clock::wall().unix_ms(), Some(&key.to_be_bytes()), Some(&id.to_be_bytes()), &[]);
    }
    send_until_acknowledged(client, topic, 0, batch.finish().expect("a batch").to_bytes()).await;
}

/// The backup includes records that the next leader lacks. New ones take their offsets.
fn back_up_before_unclean_election(world: &mut World, client: &Client) -> Vec<BackedUpTopic> {
    wait_until_healthy(world);
    let found = world.replicas().into_iter().find(|(_, replicas)| &**replicas[0].1.topic() == TRUNCATED);
    let id = found.expect("the topic exists").0;
    let (leader, follower) = tiering::leader_and_follower(world, id);
    world.kill(follower);
    TOPICS.iter().for_each(|topic| world.complete(write(client, topic, 5..10)));
    let saved = back_up(world, client, &TOPICS);
    world.kill(leader);
    world.start(follower);
    world.complete(write(client, TRUNCATED, 10..12));
    world.start(leader);
    wait_until_healthy(world);
    saved
}

async fn lose_records(client: Client, topic: &str) {
    client.pause(DURATION as usize / 2).await;
    match topic {
        EMPTIED => perform(&client, &format!("topic empty {topic}")).await,
        EXPIRED => perform(&client, &format!("topic set {topic} retention.ms=1")).await,
        DELETED => client.until_done(|| admin::try_delete(&client, topic)).await,
        UNTIERED => {
            let settings = "remote.storage.enable=false remote.log.delete.on.disable=true";
            perform(&client, &format!("topic set {topic} {settings}")).await;
        }
        // The second batch closes the segment of the first.
        COMPACTED => {
            for keys in [0..10, 0..1] {
                client.pause(100).await;
                write(&client, topic, keys).await;
            }
        }
        _ => write(&client, topic, 0..10).await,
    }
}

fn disturb(world: &mut World) {
    let (end, mut nemesis) =
        (world.now() + DURATION, Nemesis::with_faults(world, &FAULTS, Promises::default()));
    while world.now() < end {
        tiering::vary_store_faults(world);
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    tiering::heal_store();
    world.run_until(SWEEP_TIME, |world| {
        nemesis.restart_ended(world);
        false
    });
    wait_until_healthy(world);
}

/// The store vanishes at any point of a backup. Neither that nor a restart changes what an untiered topic serves.
fn outlast_the_store(world: &mut World, client: &Client) {
    world.complete(write(client, ON_DISK, 5..10));
    let before = world.complete(client.until_done(|| read(client, ON_DISK)));
    let (bucket, time) = (BUCKET.with(Clone::clone), world.rng.below(SWEEP_TIME as usize) as u64);
    world.run_until(time, |_| false);
    for path in bucket.objects().keys() {
        world.complete(bucket.delete(path)).expect("a healthy store");
    }
    for at in 0..3 {
        world.kill(at);
        world.start(at);
        world.run_until(SWEEP_TIME, |_| false);
        assert_eq!(world.complete(client.until_done(|| read(client, ON_DISK))), before);
    }
    assert_eq!(before.1.len(), 10);
}

/// A deliberate fault that the invariant must detect: deletes each segment that its head no longer names.
fn sweep_despite_pins(world: &mut World) {
    let bucket = BUCKET.with(Clone::clone);
    let objects = bucket.objects();
    let existing = BTreeSet::from_iter(world.replicas().keys().map(|id| kafka_uuid::encode(id.topic)));
    // If all brokers restart before one has marked a deleted topic in the store, its heads remain.
    let is_forgotten = |topic: &str| {
        let mark = format!("/deleted/{topic}");
        !existing.contains(topic) && !objects.keys().any(|path| path.ends_with(&mark))
    };
    for path in objects.keys().filter(|path| path.contains("/topics/")) {
        let (prefix, name) = path.rsplit_once('/').expect("a directory");
        let topic = prefix.rsplit('/').nth(1).expect("a parent directory");
        let head = objects
            .get(&format!("{prefix}/head"))
            .filter(|_| !is_forgotten(topic))
            .map(|bytes| PartitionHead::decode(bytes).expect("a valid head"));
        let is_live = head.is_some_and(|head| head.segments.iter().any(|segment| segment.name() == name));
        if !is_live && name.starts_with(|first: char| first.is_ascii_digit()) {
            world.complete(bucket.delete(path)).expect("a healthy store");
        }
    }
}
