//! Three nodes in processes of their own: acknowledged records survive the failure of any of them.

use crate::support::cluster::{Cluster, DEFAULT_LAG, DEFAULT_TIMEOUTS};
use crate::support::process::{poll, wait_until};
use crate::support::small_disk::SmallDisk;
use crate::support::survivors::Survivors;
use crate::support::wire::{PRODUCE_BY_NAME, Wire, batch_of, producing};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{BrokerId, FetchRequest, MetadataResponse};
use std::io;
use std::time::Duration;
use storage::testing::skipped;
use tempfile::TempDir;

const TOPIC: &str = "orders";

fn partition(metadata: &MetadataResponse) -> Option<(i32, Vec<i32>)> {
    let partition = metadata.topics.first()?.partitions.first()?;
    Some((partition.leader_id.0, partition.isr_nodes.iter().map(|id| id.0).collect()))
}

/// Another of the three nodes.
fn other(node: i32) -> i32 {
    node % 3 + 1
}

fn leader(cluster: &Cluster, ask: i32, not: i32) -> i32 {
    cluster.until(ask, TOPIC, "a leader", |metadata| {
        partition(metadata).map(|(leader, _)| leader).filter(|leader| *leader > 0 && *leader != not)
    })
}

fn controller(cluster: &Cluster, ask: i32, not: i32) -> i32 {
    cluster.until(ask, TOPIC, "a controller", |metadata| {
        Some(metadata.controller_id.0).filter(|id| *id > 0 && *id != not)
    })
}

fn await_full_isr(cluster: &Cluster, ask: i32) {
    cluster.until(ask, TOPIC, "a full ISR", |metadata| {
        partition(metadata).filter(|(_, isr)| isr.len() == 3).map(drop)
    });
}

#[test]
fn every_node_accepts_commands_and_shows_their_results() {
    let mut cluster = Cluster::start(3, &[]);
    for node in 1..=3 {
        let topic = format!("made-by-{node}");
        Wire::connect(&cluster.node(node).address()).create_topic(&topic, 3);
        for shown_by in 1..=3 {
            cluster.until(shown_by, &topic, "the new topic", |metadata| {
                (metadata.topics.first()?.partitions.len() == 3).then_some(())
            });
        }
        let brokers = cluster.metadata(node, &topic).brokers.len();
        assert_eq!(brokers, 3);
    }
}

/// First versions whose responses name the current leader (KIP-951).
const FETCH_WITH_LEADER: i16 = 16;
const PRODUCE_WITH_LEADER: i16 = 10;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const FENCED_LEADER_EPOCH: i16 = 74;

#[test]
fn a_wrong_broker_or_an_old_epoch_returns_the_current_leader() {
    // One of the three brokers has no replica.
    let mut cluster = Cluster::start(3, &[("default.replication.factor", "2")]);
    let topic = Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let leads = leader(&cluster, 1, 0);
    check_leader_hint(&mut cluster, other(leads), leads, 0);
    check_leader_hint(&mut cluster, other(other(leads)), leads, 0);
    cluster.node(leads).kill9();
    let leads = leader(&cluster, other(leads), leads);
    let another = (1..=3).find(|node| *node != leads && cluster.node(*node).pid().is_some()).unwrap();
    check_leader_hint(&mut cluster, another, leads, 1);
    for (asked, epoch, expected) in [(another, -1, NOT_LEADER_OR_FOLLOWER), (leads, 0, FENCED_LEADER_EPOCH)] {
        let partition = FetchPartition::default().with_current_leader_epoch(epoch);
        let asked_for = FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(1).with_topics(vec![asked_for]);
        let hinted = poll(|| {
            let mut wire = Wire::connect(&cluster.node(asked).address());
            let answer = wire.call(FETCH_WITH_LEADER, &request);
            let partition = &answer.responses[0].partitions[0];
            let hint = (partition.error_code, partition.current_leader.leader_id);
            let reported = (hint == (expected, BrokerId(leads))).then(|| answer.node_endpoints.clone());
            reported.filter(|_| partition.current_leader.leader_epoch > 0)
        });
        let endpoints = hinted.expect("a hint");
        let address = format!("{}:{}", endpoints[0].host.as_str(), endpoints[0].port);
        assert_eq!((endpoints.len(), address), (1, cluster.node(leads).address()));
    }
}

/// Waits until `asked` names the current leader, in an epoch of at least `epoch`, with its address.
fn check_leader_hint(cluster: &mut Cluster, asked: i32, leads: i32, epoch: i32) {
    let address = cluster.node(asked).address();
    for version in PRODUCE_WITH_LEADER..=PRODUCE_BY_NAME {
        let endpoints = poll(|| {
            let answer =
                Wire::connect(&address).call(version, &producing(TOPIC, 0, batch_of(b"for another leader")));
            let partition = &answer.responses[0].partition_responses[0];
            let hint = (partition.error_code, partition.current_leader.leader_id);
            let is_new = partition.current_leader.leader_epoch >= epoch;
            (hint == (NOT_LEADER_OR_FOLLOWER, BrokerId(leads)) && is_new).then_some(answer.node_endpoints)
        });
        let endpoints =
            endpoints.unwrap_or_else(|| panic!("node {asked} does not name {leads} as the leader"));
        let reported: Vec<_> =
            endpoints.iter().map(|node| (node.node_id, node.host.as_str(), node.port)).collect();
        let port = i32::from(cluster.node(leads).port());
        assert_eq!(reported, [(BrokerId(leads), "127.0.0.1", port)], "version {version}");
    }
}

#[test]
fn acknowledged_records_survive_their_leader_and_the_controller() {
    let mut cluster = Cluster::start(3, &DEFAULT_TIMEOUTS);
    let mut wire = Wire::connect(&cluster.node(1).address());
    wire.create_topic(TOPIC, 1);
    wire.create_topic("beside", 12);
    let mut next = 0;
    for round in 0..4 {
        let killed = if round % 2 == 0 { leader(&cluster, 1, 0) } else { controller(&cluster, 1, 0) };
        let witness = other(killed);
        for _ in 0..10 {
            next = produce_acknowledged(&mut cluster, witness, 0, next);
        }
        cluster.node(killed).kill9();
        controller(&cluster, witness, if round % 2 == 0 { 0 } else { killed });
        next = produce_acknowledged(&mut cluster, witness, killed, next);
        cluster.until_all(witness, "an ISR without the killed node", |all| {
            all.iter().all(|partition| !in_sync(partition, killed))
        });
        cluster.node(killed).restart();
        cluster.until_whole();
    }
}

/// Produces to the current leader until a record is acknowledged. Returns the next offset.
fn produce_acknowledged(cluster: &mut Cluster, witness: i32, dead: i32, next: i64) -> i64 {
    let offset = poll(|| {
        let leads = leader(cluster, witness, dead);
        // A newly elected leader may not know of its election yet.
        Wire::reach(&cluster.node(leads).address()).ok()?.produce(TOPIC, 0, batch_of(b"value")).ok()
    });
    let offset = offset.expect("an acknowledged record");
    assert!(offset >= next, "offset {offset}, expected {next} or more");
    offset + 1
}

const REQUEST_TIMED_OUT: i16 = 7;

/// Produces with acks=all and a timeout; returns the error code.
fn produce_error(wire: &mut Wire, patience: Duration) -> i16 {
    let request = producing(TOPIC, 0, batch_of(b"refused")).with_timeout_ms(patience.as_millis() as i32);
    let answer = wire.call(PRODUCE_BY_NAME, &request);
    answer.responses[0].partition_responses[0].error_code
}

#[test]
fn too_few_in_sync_replicas_acknowledge_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let leads = leader(&cluster, 1, 0);
    let first = other(leads);
    let second = other(other(leads));
    assert_eq!(produce_acknowledged(&mut cluster, leads, 0, 0), 1);
    let mut wire = Wire::connect(&cluster.node(leads).address());
    cluster.node(first).kill9();
    cluster.until(leads, TOPIC, "two in-sync replicas", |metadata| {
        partition(metadata).filter(|(_, isr)| isr.len() == 2).map(drop)
    });
    assert_eq!(wire.produce(TOPIC, 0, batch_of(b"value")).unwrap(), 1);
    cluster.node(second).kill9();
    // No majority is left to shrink the ISR.
    assert_eq!(
        produce_error(&mut wire, Duration::from_millis(500)),
        REQUEST_TIMED_OUT,
        "one replica is too few"
    );
    cluster.node(first).restart();
    cluster.node(second).restart();
    await_full_isr(&cluster, leads);
}

#[test]
fn a_node_that_lost_its_disks_replicates_its_partitions_again() {
    let mut cluster = Cluster::start(3, &[]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let wiped = leader(&cluster, 1, 0);
    let witness = other(wiped);
    let mut next = 0;
    for _ in 0..10 {
        next = produce_acknowledged(&mut cluster, witness, 0, next);
    }
    cluster.wipe(wiped, witness);
    leader(&cluster, witness, wiped);
    cluster.node(wiped).restart();
    await_full_isr(&cluster, witness);
    // Acknowledged by the whole ISR: from here on the logs are equal.
    produce_acknowledged(&mut cluster, witness, 0, next);
    let mut copy = |node| {
        let log = format!("{TOPIC}-0/00000000000000000000.log");
        std::fs::read(cluster.node(node).data().join(log)).unwrap()
    };
    let copied = copy(wiped);
    assert!(copied.len() > 10 && copied == copy(witness), "the logs differ");
}

#[test]
#[ignore = "needs Kafka tools, Python clients"]
fn clients_lose_duplicate_and_reorder_nothing_while_nodes_fail() {
    let mut cluster = Cluster::start(3, &DEFAULT_TIMEOUTS);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let survivors = Survivors::start(&cluster.bootstrap());
    for (name, fault) in FAULTS {
        survivors.endure(name, || fault(&mut cluster));
    }
    survivors.end();
}

type Fault = (&'static str, fn(&mut Cluster));

const FAULTS: &[Fault] = &[
    ("a leader is killed", |cluster| {
        let leads = leader(cluster, 1, 0);
        cluster.node(leads).kill9();
        leader(cluster, other(leads), leads);
        cluster.node(leads).restart();
        await_full_isr(cluster, leads);
    }),
    ("the controller is killed", |cluster| {
        let decides = controller(cluster, 1, 0);
        cluster.node(decides).kill9();
        controller(cluster, other(decides), decides);
        cluster.node(decides).restart();
        await_full_isr(cluster, decides);
    }),
    ("a leader is paused until it is replaced", |cluster| {
        let leads = leader(cluster, 1, 0);
        cluster.node(leads).pause();
        leader(cluster, other(leads), leads);
        cluster.node(leads).resume();
        await_full_isr(cluster, other(leads));
    }),
    ("rolling restart", |cluster| {
        for node in 1..=3 {
            assert!(cluster.node(node).terminate().success());
            cluster.node(node).restart();
            await_full_isr(cluster, node);
        }
    }),
    ("two nodes are killed at once", |cluster| {
        [1, 2].into_iter().for_each(|node| cluster.node(node).kill9());
        [1, 2].into_iter().for_each(|node| cluster.node(node).begin());
        [1, 2].into_iter().for_each(|node| cluster.node(node).await_ready());
        await_full_isr(cluster, 3);
    }),
    ("all nodes are killed at once", |cluster| {
        (1..=3).for_each(|node| cluster.node(node).kill9());
        (1..=3).for_each(|node| cluster.node(node).begin());
        (1..=3).for_each(|node| cluster.node(node).await_ready());
    }),
];

const KAFKA_STORAGE_ERROR: i16 = 56;
/// Less than the 5 % of a small disk that clients leave free, but enough for everything else.
const RESERVED: u64 = 4 << 20;

/// Two log directories for each node, each on a disk of its own. The first also holds the metadata.
struct Disks {
    first: Vec<SmallDisk>,
    second: Vec<SmallDisk>,
    folder: TempDir,
}

impl Disks {
    fn mount() -> io::Result<Disks> {
        let folder = tempfile::tempdir()?;
        let mount = |name: &str| -> io::Result<Vec<SmallDisk>> {
            (1..=3).map(|id| SmallDisk::mount(folder.path().join(format!("{id}/{name}")))).collect()
        };
        Ok(Disks { first: mount("first")?, second: mount("second")?, folder })
    }

    /// Value of `log.dirs`.
    fn dirs(&self) -> String {
        let dir = |name| format!("{}/{{id}}/{name}/data", self.folder.path().display());
        [dir("first"), dir("second")].join(",")
    }

    fn first(&self, node: i32) -> &SmallDisk {
        &self.first[node as usize - 1]
    }

    fn second(&self, node: i32) -> &SmallDisk {
        &self.second[node as usize - 1]
    }
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn clients_lose_duplicate_and_reorder_nothing_while_disks_are_full() {
    let disks = match Disks::mount() {
        Ok(disks) => disks,
        Err(error) => return skipped(format!("cannot mount small disks: {error}")),
    };
    let mut cluster = Cluster::start(3, &[("log.dirs", &disks.dirs()), DEFAULT_LAG]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let full = leader(&cluster, 1, 0);
    let survivors = Survivors::start(&cluster.bootstrap());
    survivors.endure("nothing", || cluster.until_whole());
    survivors.endure("all disks are nearly full", || {
        let all = || disks.first.iter().chain(&disks.second);
        all().for_each(|disk| disk.fill_except(RESERVED));
        let leader = leader(&cluster, 1, 0);
        let mut wire = Wire::connect(&cluster.node(leader).address());
        let refused = format!("error code {KAFKA_STORAGE_ERROR}");
        wait_until("records are refused", || {
            wire.produce(TOPIC, 0, batch_of(b"value")).is_err_and(|error| error.to_string() == refused)
        });
        all().for_each(SmallDisk::make_room);
    });
    survivors.endure("one of two disks is full", || {
        disks.second(full).fill();
        cluster.until_all(other(full), "partitions that have left the full disk", |all| {
            all.iter().any(|partition| !is_used(partition, full))
                && all.iter().any(|partition| in_sync(partition, full))
        });
    });
    survivors.endure("the disk has room again", || {
        disks.second(full).make_room();
        cluster.until_whole();
    });
    survivors.endure("both disks are full", || {
        disks.first(full).fill();
        disks.second(full).fill();
        until_clients_leave(&cluster, other(full), full);
    });
    survivors.endure("the node crashes and starts with full disks", || {
        cluster.node(full).restart();
        until_clients_leave(&cluster, full, full);
    });
    survivors.endure("both disks have room again", || {
        disks.first(full).make_room();
        disks.second(full).make_room();
        cluster.until_whole();
    });
    survivors.end();
}

fn in_sync(partition: &MetadataResponsePartition, node: i32) -> bool {
    partition.isr_nodes.contains(&BrokerId(node))
}

/// Waits until `observer` shows other leaders than `full` for the topics of clients. Coordinators stay: the log
/// directories have a reserve for their records.
fn until_clients_leave(cluster: &Cluster, observer: i32, full: i32) {
    let has_left = || {
        let seen = cluster.metadata_of(observer, None);
        let of_clients = seen.topics.iter().filter(|topic| !topic.is_internal);
        of_clients.flat_map(|topic| &topic.partitions).all(|partition| !is_led_by(partition, full))
    };
    wait_until("other leaders", has_left);
}

fn is_led_by(partition: &MetadataResponsePartition, node: i32) -> bool {
    partition.leader_id == BrokerId(node)
}

/// Whether clients wait for the replica on `node`.
fn is_used(partition: &MetadataResponsePartition, node: i32) -> bool {
    is_led_by(partition, node) || in_sync(partition, node)
}
