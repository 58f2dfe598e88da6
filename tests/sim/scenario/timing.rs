//! Behaviour that depends on short waits of a node. In real time, a busy machine could exceed any of them. The cluster
//! has no other clients, and each check starts when it is healthy.

use super::{Outcome, place_of, stops, wait_until_healthy};
use crate::client::access::{self, CLIENT, GUEST};
use crate::client::wire::{Wire, text};
use crate::client::{Client, PORT, admin, command, holder};
use crate::lines;
use crate::net::{Machine, address};
use crate::setup::{ONLY_CONTROLLERS, Setup};
use crate::world::World;
use bytes::Bytes;
use common::seam::Clock;
use common::types::{ErrorCode, TopicPartition};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use replication::partition::replica::Isolation;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use transport::wire::replica_stream::{self, PerPartition, StreamFrame, StreamRequest, StreamStart};

const CONTROLLERS: [Machine; 3] = [1, 2, 3];
/// The nodes without the controller role.
const BROKER: Machine = 4;
const OTHER_BROKER: Machine = 5;
pub(super) const PRODUCE: i16 = 12;

const CHECKS: &[fn(&mut World, &Client)] = &[
    join_group_fails_at_once_without_an_offsets_topic,
    a_stream_ends_when_the_follower_loses_its_rights,
    records_sent_before_the_leader_knows_its_new_topic_are_accepted,
    the_follower_shows_what_the_stopped_leader_has_acknowledged,
    a_follower_that_was_stopped_before_its_leader_may_return_first,
    a_broker_that_stopped_recently_stays_in_the_metadata,
    errors_distinguish_too_few_replicas_before_and_after_the_append,
    a_killed_node_is_in_sync_soon_after_its_start,
    a_delivery_does_not_wait_for_a_frozen_leader_that_has_a_successor,
    the_active_controller_hands_over_before_it_stops,
    a_rolling_restart_aborts_no_transaction,
    a_topic_is_created_soon_over_slow_links,
    a_login_ends_unless_the_client_logs_in_again,
];

pub fn run(seed: u64) -> Outcome {
    let mut world = World::new(seed, |_| Setup { is_secured: true, ..Setup::plain(5, false) });
    (0..world.places.len()).for_each(|at| world.start(at));
    let (_phase, client) = super::client(seed, &world);
    let client = Client { brokers: CONTROLLERS.into(), ..client };
    world.start_clients(std::iter::empty());
    for check in CHECKS {
        wait_until_healthy(&mut world);
        check(&mut world, &client);
    }
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

/// A node without the broker role stops without the delays of a broker, and must still hand over first.
pub fn run_controllers(seed: u64) -> Outcome {
    let mut world =
        World::new(seed, |_| Setup { overrides: vec![ONLY_CONTROLLERS], ..Setup::plain(3, false) });
    (0..world.places.len()).for_each(|at| world.start(at));
    within(&mut world, 10_000, "all controllers serve", |world| world.views().len() == CONTROLLERS.len());
    pass(&mut world, 2_000);
    check_handover(&mut world);
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

/// A request that waits for an election waits for a second.
fn join_group_fails_at_once_without_an_offsets_topic(world: &mut World, client: &Client) {
    let mut wire = connect(world, client, BROKER);
    let join = JoinGroupRequest::default().with_group_id(GroupId(text("g"))).with_session_timeout_ms(10_000);
    let begun = world.now();
    assert_eq!(world.complete(wire.call(0, &join)).unwrap().error_code, ErrorCode::NotCoordinator.code());
    assert!(world.now() - begun < 100, "the response took {} ms", world.now() - begun);
}

/// The follower asks for no partitions, so that it need not be a replica.
fn a_stream_ends_when_the_follower_loses_its_rights(world: &mut World, client: &Client) {
    let right = format!("User:{GUEST} --operation cluster-action --on-cluster");
    world.complete(command::perform(client, &format!("acl add {right}")));
    pass(world, 100);
    let mut follower = connect(world, &Client { user: Some(GUEST), ..client.clone() }, BROKER);
    let mut ask = async |request: StreamRequest| {
        let response =
            follower.call_private(replica_stream::KEY, replica_stream::VERSION, &request.encode()).await;
        response.map(|body| StreamFrame::decode(body).expect("a frame")).map_err(|error| error.kind())
    };
    let start = StreamStart {
        replica: 9,
        broker_epoch: 1,
        session_id: 0,
        max_wait_ms: 3_000,
        max_bytes: 1,
        partitions: vec![],
    };
    assert_eq!(world.complete(ask(StreamRequest::Start(start))), Ok(StreamFrame::Parts(PerPartition::new())));
    let confirm = |frames| StreamRequest::Confirm { frames, ends: PerPartition::new() };
    let operator = client.clone();
    // The next frame is due a whole `max_wait_ms` after this one.
    assert_eq!(world.complete(ask(confirm(0))), Ok(StreamFrame::Parts(PerPartition::new())));
    world.start_commands(async move { command::perform(&operator, &format!("acl delete {right}")).await });
    assert_eq!(world.complete(ask(confirm(1))), Ok(StreamFrame::End));
    assert_eq!(world.complete(ask(confirm(1))), Err(std::io::ErrorKind::UnexpectedEof));
}

/// Otherwise the next batch of an idempotent producer could be accepted first, and this one never.
fn records_sent_before_the_leader_knows_its_new_topic_are_accepted(world: &mut World, client: &Client) {
    let (mut early, operator) = (connect(world, client, BROKER), client.clone());
    CONTROLLERS.into_iter().for_each(|from| world.net.hold(from, BROKER));
    world.start_commands(async move { admin::create_on(&operator, "new", 1, &[BROKER, 1]).await });
    within(world, 1_000, "another broker knows the topic", |world| find(world, 1, "new").is_some());
    let request = producing(world, "new");
    world.complete(early.send(PRODUCE, &request)).unwrap();
    pass(world, 100);
    assert!(find(world, BROKER, "new").is_none(), "the leader was not cut off");
    CONTROLLERS.into_iter().for_each(|from| world.net.release(from, BROKER));
    assert_eq!(offset(&world.complete(early.receive::<ProduceRequest>(PRODUCE)).unwrap()), 0);
    assert_eq!(produce(world, client, BROKER, "new"), 1);
}

/// With `min.insync.replicas=2`, the replica that is left cannot commit the record itself.
fn the_follower_shows_what_the_stopped_leader_has_acknowledged(world: &mut World, client: &Client) {
    create(world, client, "leader-first", &[BROKER, OTHER_BROKER]);
    produce(world, client, BROKER, "leader-first");
    stop(world, place_of(BROKER));
    assert_eq!(first_shown_end(world, "leader-first"), 1);
    world.start(place_of(BROKER));
}

fn a_follower_that_was_stopped_before_its_leader_may_return_first(world: &mut World, client: &Client) {
    create(world, client, "follower-first", &[BROKER, OTHER_BROKER]);
    produce(world, client, BROKER, "follower-first");
    stop(world, place_of(OTHER_BROKER));
    stop(world, place_of(BROKER));
    world.start(place_of(OTHER_BROKER));
    assert_eq!(first_shown_end(world, "follower-first"), 1);
    world.start(place_of(BROKER));
}

/// librdkafka stops sending for up to a second if a broker that it still uses disappears from the metadata.
fn a_broker_that_stopped_recently_stays_in_the_metadata(world: &mut World, client: &Client) {
    let mut wire = connect(world, client, 1);
    stop(world, place_of(BROKER));
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let described = world.complete(wire.call(2, &request)).unwrap();
    assert!(described.brokers.iter().any(|broker| broker.is_fenced));
    let metadata = world.complete(wire.call(12, &MetadataRequest::default())).unwrap();
    assert_eq!(metadata.brokers.len(), world.places.len());
    world.start(place_of(BROKER));
}

/// The first request arrives before the frozen follower leaves the ISR, and times out afterwards.
fn errors_distinguish_too_few_replicas_before_and_after_the_append(world: &mut World, client: &Client) {
    create(world, client, "pair", &[BROKER, OTHER_BROKER]);
    produce(world, client, BROKER, "pair");
    let (mut wire, request, frozen) = (connect(world, client, BROKER), producing(world, "pair"), world.now());
    world.places[place_of(OTHER_BROKER)].pause = Some((frozen, u64::MAX));
    for expected in [ErrorCode::NotEnoughReplicasAfterAppend, ErrorCode::NotEnoughReplicas] {
        let response = world.complete(wire.call(PRODUCE, &request)).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code());
    }
    assert_eq!(shown_end(world, "pair"), Some(1), "unacknowledged records must not be readable");
    world.places[place_of(OTHER_BROKER)].pause = Some((frozen, world.now()));
    wait_until_healthy(world);
    assert_eq!(produce(world, client, BROKER, "pair"), 2, "one of the two batches was appended");
}

fn a_killed_node_is_in_sync_soon_after_its_start(world: &mut World, client: &Client) {
    let killed = world.controller().expect("a healthy cluster has a controller");
    let replicas = [world.places[killed].hardware.id, BROKER, OTHER_BROKER];
    create(world, client, "missed", &replicas);
    let partition = find(world, BROKER, "missed").unwrap();
    world.kill(killed);
    within(world, 10_000, "another replica leads", |world| world.leader(partition).is_some());
    let leader = world.places[world.leader(partition).unwrap().0].hardware.id;
    produce(world, client, leader, "missed");
    world.start(killed);
    within(world, 10_000, "the node serves", |world| world.view(killed).is_some());
    within(world, 2_000, "the node is in sync", World::is_healthy);
}

/// A broker waits ten seconds for a response.
fn a_delivery_does_not_wait_for_a_frozen_leader_that_has_a_successor(world: &mut World, client: &Client) {
    create(world, client, "due", &[BROKER, OTHER_BROKER, 2]);
    create(world, client, "later", &CONTROLLERS);
    world.complete(command::perform(client, "config set topic later drave.schedule.target=due"));
    produce(world, client, 1, "later");
    within(world, 10_000, "the first record arrives", |world| shown_end(world, "due") == Some(1));
    let frozen = world.now();
    world.places[place_of(BROKER)].pause = Some((frozen, u64::MAX));
    produce(world, client, 1, "later");
    within(world, 5_000, "the second record arrives", |world| shown_end(world, "due") == Some(2));
    world.places[place_of(BROKER)].pause = Some((frozen, world.now()));
}

fn the_active_controller_hands_over_before_it_stops(world: &mut World, _: &Client) {
    let stopped = check_handover(world);
    world.start(stopped);
}

/// Stops the active controller, and returns its place.
fn check_handover(world: &mut World) -> usize {
    let term = |world: &World| Some(world.view(world.controller()?)?.metadata.status().borrow().term);
    let (stopped, before) = (world.controller().unwrap(), term(world).unwrap());
    lines::forget();
    stop(world, stopped);
    assert_eq!(term(world), Some(before + 1));
    let mut logged = CONTROLLERS.into_iter().flat_map(lines::of);
    assert_eq!(logged.find(|line| line.contains("the active controller has failed")), None);
    stopped
}

/// The nodes have run for longer than the timeout, which must not count as the age of a transaction.
fn a_rolling_restart_aborts_no_transaction(world: &mut World, client: &Client) {
    const TIMEOUT_MS: i32 = 3_000;
    let (mut producer, mut epoch) = world.complete(client.until_done(|| holder::init(client, TIMEOUT_MS)));
    pass(world, TIMEOUT_MS as u64);
    for at in 0..world.places.len() {
        world.complete(client.until_done(|| holder::begin(client, producer, epoch)));
        stop(world, at);
        let committed = world.complete(client.until_done(|| holder::commit(client, producer, epoch)));
        (producer, epoch) = committed.expect("the transaction is still open");
        world.start(at);
        wait_until_healthy(world);
    }
}

fn a_login_ends_unless_the_client_logs_in_again(world: &mut World, client: &Client) {
    world.setup.overrides.push(("connections.max.reauth.ms", "1500"));
    stop(world, place_of(BROKER));
    world.start(place_of(BROKER));
    wait_until_healthy(world);
    let mut wires = [(); 2].map(|()| connect(world, client, BROKER));
    pass(world, 1_100);
    world.complete(wires[0].log_in(&access::plain(CLIENT))).unwrap();
    for expected in [[true, true], [true, false], [false, false]] {
        let is_served = |wire: &mut Wire| world.complete(wire.call(12, &MetadataRequest::default())).is_ok();
        assert_eq!(wires.each_mut().map(is_served), expected);
        pass(world, 800);
    }
}

/// Stops a node cleanly, and removes its process, whose last state would still be visible.
fn stop(world: &mut World, at: usize) {
    stops::stop(world, at);
    world.kill(at);
}

pub(super) fn pass(world: &mut World, ms: u64) {
    world.run_until(ms, |_| false);
}

fn a_topic_is_created_soon_over_slow_links(world: &mut World, client: &Client) {
    let delay = |world: &World, ms| {
        for from in world.setup.machines() {
            world.setup.machines().filter(|to| *to != from).for_each(|to| world.net.slow(from, to, ms));
        }
    };
    delay(world, 50);
    let begun = world.now();
    world.complete(admin::create_on(client, "distant", 3, &CONTROLLERS));
    assert!(world.now() - begun < 3_000, "it took {} ms", world.now() - begun);
    delay(world, 0);
}

#[track_caller]
fn within(world: &mut World, ms: u64, what: &str, is_done: impl Fn(&World) -> bool) {
    assert!(world.run_until(ms, |world| is_done(world)), "not within {ms} ms: {what}\n{}", world.state());
}

pub(super) fn connect(world: &mut World, client: &Client, to: Machine) -> Wire {
    world.complete(client.connect(address(to, PORT))).unwrap()
}

/// Creates a topic with one partition, and waits until its first replica leads.
pub(super) fn create(world: &mut World, client: &Client, topic: &str, replicas: &[Machine]) {
    world.complete(admin::create_on(client, topic, 1, replicas));
    assert_eq!(first_shown_end(world, topic), 0);
}

/// The partition of a topic, if this node knows it.
fn find(world: &World, node: Machine, topic: &str) -> Option<TopicPartition> {
    let image = world.view(place_of(node))?.metadata.image();
    Some(TopicPartition { topic: image.topics.by_name(topic)?.id, partition: 0 })
}

/// The end offset that the leader shows to consumers.
fn shown_end(world: &World, topic: &str) -> Option<i64> {
    let partition = find(world, 1, topic)?;
    let replica = world.view(world.leader(partition)?.0)?.replicas.get(partition).ok()?;
    Some(replica.latest(Isolation::ReadUncommitted).ok()?.offset)
}

#[track_caller]
fn first_shown_end(world: &mut World, topic: &str) -> i64 {
    within(world, 10_000, "a leader shows its end offset", |world| shown_end(world, topic).is_some());
    shown_end(world, topic).unwrap()
}

/// A request with one record and acks=all.
pub(super) fn producing(world: &World, topic: &str) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(world.as_client(Clock::wall).unix_ms(), None, Some(b"value"), &[]);
    let records: Bytes = batch.finish().unwrap().to_bytes();
    let data = vec![PartitionProduceData::default().with_records(Some(records))];
    let data = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(data);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(5_000).with_topic_data(vec![data])
}

/// Produces a record at the first attempt, and returns its offset.
#[track_caller]
fn produce(world: &mut World, client: &Client, leader: Machine, topic: &str) -> i64 {
    let (mut wire, request) = (connect(world, client, leader), producing(world, topic));
    offset(&world.complete(wire.call(PRODUCE, &request)).unwrap())
}

#[track_caller]
fn offset(response: &ProduceResponse) -> i64 {
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}
