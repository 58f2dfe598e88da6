//! Enumerates the cuts between three nodes, which are brokers and controllers, and their client. A seed selects a kind
//! of cut by its multiple of 64, and the affected directions by its six low bits.

use super::leader_proof::controller;
use super::timing::{PRODUCE, pass};
use super::{Outcome, wait_until_healthy};
use crate::client::wire::text;
use crate::client::{Client, PORT, admin};
use crate::net::{Filter, Machine, address};
use crate::setup::{CONTROLLER_PORT, Setup};
use crate::world::{CLIENT_MACHINE, World};
use bytes::Bytes;
use common::seam::Clock;
use common::types::{LeaderEpoch, TopicPartition};
use futures_util::future::FutureExt;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use tokio::time::{Instant, sleep};

const TOPIC: &str = "orders";
/// The leaders of the partitions 0 to 2, which receive records.
const NODES: [Machine; 3] = [1, 2, 3];
/// With so many partitions, a handover needs large packets too.
const MANY_PARTITIONS: i32 = 60;
const RECORD_BYTES: usize = 2_000;
const RECORD_INTERVAL: Duration = Duration::from_millis(400);
/// From the cut to the last acknowledgement of a record that may be lost.
const LAST_LOSS: Duration = Duration::from_secs(3);
/// The time for the cluster to serve again, and the time for which its leaders must then stay, ms.
const SETTLING: u64 = 20_000;
const SETTLED: u64 = 12_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A node's packets to another one are lost, so connections fail whichever side has opened them.
    Packets,
    LargePackets,
    /// The connections that a node opens to these ports of another one fail.
    Ports(&'static [u16]),
    /// The packets between the client and a node are lost.
    Client,
}

const KINDS: [Kind; 6] = [
    Kind::Packets,
    Kind::LargePackets,
    Kind::Ports(&[PORT]),
    Kind::Ports(&[CONTROLLER_PORT]),
    Kind::Ports(&[PORT, CONTROLLER_PORT]),
    Kind::Client,
];

#[derive(Debug)]
struct Cut {
    kind: Kind,
    /// From and to.
    directions: Vec<(Machine, Machine)>,
    /// The active one before the cut.
    controller: Machine,
}

#[derive(Default)]
struct Acknowledged {
    /// With `acks=all`, by partition.
    served: BTreeSet<i32>,
    /// With `acks=1` after [`LAST_LOSS`]: the partition and the value.
    kept: Vec<(i32, String)>,
}

pub fn run(seed: u64) -> Outcome {
    let mut world = World::new(seed, |_| Setup::plain(NODES.len(), true));
    (0..NODES.len()).for_each(|at| world.start(at));
    let (_phase, client) = super::client(seed, &world);
    world.start_clients(std::iter::empty());
    wait_until_healthy(&mut world);
    let cut = Cut::of(seed, controller(&world));
    let partitions = if cut.kind == Kind::LargePackets { MANY_PARTITIONS } else { NODES.len() as i32 };
    world.complete(admin::create_spread(&client, TOPIC, partitions, &NODES, &[]));
    pass(&mut world, 3_000);
    let before = leaders(&world);

    world.note(&format!("{cut:?}"));
    cut.apply(&world);
    let acknowledged = start_producers(&mut world, &client);
    let mut exposed = watch_isrs(&mut world, SETTLING);
    let settled = leaders(&world);
    acknowledged.lock().served.clear();
    exposed.append(&mut watch_isrs(&mut world, SETTLED));
    let state = world.state();
    assert!(leaders(&world) == settled || !cut.leaves_majority(), "leadership circles: {cut:?}\n{state}");
    for (partition, leader) in (0..).zip(NODES) {
        let is_served = acknowledged.lock().served.contains(&partition);
        assert!(
            is_served || !cut.lets_serve(leader),
            "partition {partition} is not served: {cut:?}\n{state}"
        );
        let stays = settled[partition as usize] == before[partition as usize];
        assert!(
            stays || !cut.lets_stay(leader),
            "partition {partition} has lost its leader: {cut:?}\n{state}"
        );
    }

    world.start_clients(std::iter::empty());
    world.net.remove_filters();
    pass(&mut world, 1_000);
    wait_until_healthy(&mut world);
    let mut kept = std::mem::take(&mut acknowledged.lock().kept);
    kept.retain(|(partition, _)| !exposed.contains(partition));
    check_kept(&mut world, &client, &kept, &cut);
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

impl Cut {
    fn of(seed: u64, controller: Machine) -> Cut {
        let kind = KINDS[(seed / 64) as usize % KINDS.len()];
        let [a, b, c] = [0, 1, 2].map(|nth| NODES[(usize::from(controller) - 1 + nth) % NODES.len()]);
        let pairs = if kind == Kind::Client {
            NODES.map(|id| (CLIENT_MACHINE, id))
        } else {
            [(a, b), (a, c), (b, c)]
        };
        let all = pairs.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]);
        let directions = all.enumerate().filter(|(bit, _)| seed >> bit & 1 == 1).map(|(_, it)| it).collect();
        Cut { kind, directions, controller }
    }

    fn apply(&self, world: &World) {
        for &(from, to) in &self.directions {
            match self.kind {
                Kind::Packets | Kind::Client => world.net.filter(from, to, Filter::Packets),
                Kind::LargePackets => world.net.filter(from, to, Filter::LargePackets),
                Kind::Ports(ports) => {
                    ports.iter().for_each(|port| world.net.filter(from, to, Filter::Port(*port)))
                }
            }
        }
    }

    /// Whether the cut leaves the connections of both machines to this port of the other one alone.
    fn connects(&self, one: Machine, other: Machine, port: u16) -> bool {
        let is_other_port = matches!(self.kind, Kind::Ports(ports) if !ports.contains(&port));
        is_other_port || !self.directions.contains(&(one, other)) && !self.directions.contains(&(other, one))
    }

    fn leaves_majority(&self) -> bool {
        let are_connected = |(a, b)| self.connects(a, b, PORT) && self.connects(a, b, CONTROLLER_PORT);
        [(1, 2), (1, 3), (2, 3)].into_iter().any(are_connected)
    }

    /// Whether a connected majority could serve the partition of this leader. The nodes cannot know whom the client
    /// reaches.
    fn lets_serve(&self, leader: Machine) -> bool {
        self.leaves_majority() && self.connects(CLIENT_MACHINE, leader, PORT)
    }

    /// Whether the controller keeps this leader and one follower that can fetch from it.
    fn lets_stay(&self, leader: Machine) -> bool {
        let is_heard = |node| self.connects(node, self.controller, CONTROLLER_PORT);
        let follows = |node| node != leader && is_heard(node) && self.connects(node, leader, PORT);
        is_heard(leader) && NODES.into_iter().any(follows)
    }
}

/// The leader epochs of the partitions that receive records.
fn leaders(world: &World) -> Vec<LeaderEpoch> {
    let image = world.newest_image();
    let topic = image.topics.by_name(TOPIC).expect("the topic exists");
    topic.partitions().take(NODES.len()).map(|partition| partition.leader_epoch).collect()
}

/// Runs for `ms`. Returns the partitions whose leader was alone in the ISR, where `acks=1` relies on that one copy.
fn watch_isrs(world: &mut World, ms: u64) -> BTreeSet<i32> {
    let mut alone = BTreeSet::new();
    for _ in 0..ms / 100 {
        pass(world, 100);
        let image = world.newest_image();
        let partitions = image.topics.by_name(TOPIC).expect("the topic exists").partitions();
        alone
            .extend(partitions.filter(|partition| partition.isr.len() == 1).map(|partition| partition.index));
    }
    alone
}

/// For each partition, one producer with `acks=all` for each node, and one with `acks=1` that stays with the leader.
fn start_producers(world: &mut World, client: &Client) -> Arc<Mutex<Acknowledged>> {
    let (acknowledged, mut producers) = (Arc::<Mutex<Acknowledged>>::default(), vec![]);
    for (partition, leader) in (0..).zip(NODES) {
        for (node, acks) in NODES.map(|node| (node, -1)).into_iter().chain([(leader, 1)]) {
            producers.push(produce(client.clone(), node, partition, acks, acknowledged.clone()).boxed());
        }
    }
    world.start_clients(producers.into_iter());
    acknowledged
}

async fn produce(
    client: Client,
    node: Machine,
    partition: i32,
    acks: i16,
    results: Arc<Mutex<Acknowledged>>,
) {
    let begun = Instant::now();
    loop {
        let value = format!("<acks {acks} at {:?}>", begun.elapsed());
        if send(&client, node, partition, acks, &value).await.is_ok_and(|code| code == 0) {
            if acks == -1 {
                results.lock().served.insert(partition);
            } else if begun.elapsed() > LAST_LOSS {
                results.lock().kept.push((partition, value));
            }
        }
        sleep(RECORD_INTERVAL).await;
    }
}

/// Returns the error code.
async fn send(client: &Client, node: Machine, partition: i32, acks: i16, value: &str) -> io::Result<i16> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(Clock::wall().unix_ms(), None, Some(format!("{value:RECORD_BYTES$}").as_bytes()), &[]);
    let records = Some(batch.finish().unwrap().to_bytes());
    let data = vec![PartitionProduceData::default().with_index(partition).with_records(records)];
    let data = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(data);
    let request =
        ProduceRequest::default().with_acks(acks).with_timeout_ms(2_000).with_topic_data(vec![data]);
    let response = client.connect(address(node, PORT)).await?.call(PRODUCE, &request).await?;
    Ok(response.responses[0].partition_responses[0].error_code)
}

fn check_kept(world: &mut World, client: &Client, kept: &[(i32, String)], cut: &Cut) {
    pass(world, 2_000);
    let topic = world.newest_image().topics.by_name(TOPIC).expect("the topic exists").id;
    for partition in 0..NODES.len() as i32 {
        let (at, _) = world.leader(TopicPartition { topic, partition }).expect("a leader");
        let log = world.complete(read(client, NODES[at], partition)).unwrap();
        let log = String::from_utf8_lossy(&log);
        let lost = Vec::from_iter(kept.iter().filter(|(of, value)| *of == partition && !log.contains(value)));
        assert!(lost.is_empty(), "acknowledged and lost: {lost:?}\n{cut:?}");
    }
}

/// All batches of a partition.
async fn read(client: &Client, leader: Machine, partition: i32) -> io::Result<Vec<u8>> {
    let (mut wire, mut log, mut offset) = (client.connect(address(leader, PORT)).await?, vec![], 0);
    loop {
        let wanted = FetchPartition::default().with_partition(partition).with_fetch_offset(offset);
        let wanted = vec![wanted.with_partition_max_bytes(1)];
        let wanted = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(wanted);
        let mut response = wire.call(12, &FetchRequest::default().with_topics(vec![wanted])).await?;
        let batch: Bytes = response.responses.remove(0).partitions.remove(0).records.unwrap_or_default();
        if batch.is_empty() {
            return Ok(log);
        }
        log.extend_from_slice(&batch);
        offset += 1;
    }
}
