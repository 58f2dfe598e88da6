//! Three nodes, one of them with a disk that does not respond although the process runs.

use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster, DEFAULT_LAG};
use crate::support::process::{poll, wait_until};
use crate::support::small_disk::SmallDisk;
use crate::support::wire::{PRODUCE_BY_NAME, Wire, batch, producing};
use std::path::Path;
use storage::checkpoint::CleanShutdown;
use storage::testing::skipped;

const TOPIC: &str = "orders";
/// The replicas of each partition, with its leader first.
const REPLICAS: &str = "1:2:3,2:3:1,3:1:2";
const PARTITIONS: std::ops::Range<i32> = 0..3;
const HANGING: i32 = 3;
/// Connections that write to the hanging disk. More than a small machine has request threads.
const PRODUCERS: usize = 16;

/// The node that leads a partition, as node 1 sees it.
fn leader(cluster: &Cluster, partition: i32) -> Option<i32> {
    let metadata = cluster.metadata(1, TOPIC);
    let partitions = &metadata.topics.first()?.partitions;
    let found = partitions.iter().find(|found| found.partition_index == partition)?;
    Some(found.leader_id.0).filter(|id| *id > 0)
}

/// Produces a record with acks=all.
fn append(cluster: &mut Cluster, partition: i32) {
    let appended = poll(|| {
        let leader = leader(cluster, partition)?;
        let address = cluster.node(leader).address();
        Wire::reach(&address).ok()?.produce(TOPIC, partition, batch()).ok()
    });
    assert!(appended.is_some(), "partition {partition} accepts no record");
}

fn create(user: &User, topic: &str, replicas: &str) {
    let create = ["--bootstrap-server", &user.address, "--create", "--topic", topic];
    user.run("kafka-topics", &[&create[..], &["--replica-assignment", replicas]].concat(), "").ok();
}

#[test]
#[ignore = "needs root, mkfs.ext4"]
fn a_hanging_disk_loses_no_record_and_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let disk = match SmallDisk::mount_ext4(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a disk that can hang: {error}")),
    };
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[DEFAULT_LAG]);
    let node = cluster.node(HANGING);
    let metadata = node.scratch().join("metadata").display().to_string();
    node.set("metadata.log.dir", &metadata);
    node.set("log.dirs", &folder.path().join("disk/data").display().to_string());
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    create(&user, TOPIC, REPLICAS);
    cluster.until_whole();
    PARTITIONS.for_each(|partition| append(&mut cluster, partition));

    let hang = disk.hang().unwrap();
    // The leader is another node, which continues without this follower.
    append(&mut cluster, 0);
    let named = format!("node {HANGING} ");
    wait_until("the node is named", || user.drave("status").out.contains(&named));
    wait_until("other nodes lead", || {
        let mut leaders = PARTITIONS.map(|partition| leader(&cluster, partition));
        leaders.all(|leader| leader.is_some_and(|id| id != HANGING))
    });
    PARTITIONS.for_each(|partition| append(&mut cluster, partition));

    drop(hang);
    cluster.until_whole();
    let records = user.drave("consume orders --from start --exit").ok();
    assert!(records.lines().count() >= 7, "acknowledged records are missing: {records}");
}

#[test]
#[ignore = "slow, needs root, mkfs.ext4"]
fn a_hanging_disk_takes_only_its_log_directory_offline() {
    let folder = tempfile::tempdir().unwrap();
    let disk = match SmallDisk::mount_ext4(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a disk that can hang: {error}")),
    };
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[DEFAULT_LAG]);
    let node = cluster.node(HANGING);
    let (address, healthy_dir, hanging_dir) = (node.address(), node.data(), folder.path().join("disk/data"));
    node.set("log.dirs", &format!("{},{}", healthy_dir.display(), hanging_dir.display()));
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    create(&user, TOPIC, "3:1:2,3:1:2");
    cluster.until_whole();
    (0..2).for_each(|partition| append(&mut cluster, partition));
    let partition_in = |dir: &Path| (0..2).find(|index| dir.join(format!("{TOPIC}-{index}")).exists());
    let (healthy, hanging) = (partition_in(&healthy_dir).unwrap(), partition_in(&hanging_dir).unwrap());

    // This follower acknowledges a record only after a write to the hanging disk has locked its partition.
    let mut wire = Wire::connect(&address);
    cluster.node(2).pause();
    wire.call(PRODUCE_BY_NAME, &producing(TOPIC, hanging, batch()).with_acks(1));
    let hang = disk.hang().unwrap();
    let mut waiting: Vec<_> = (0..PRODUCERS).map(|_| Wire::connect(&address)).collect();
    for wire in &mut waiting {
        wire.send(PRODUCE_BY_NAME, &producing(TOPIC, hanging, batch())).unwrap();
    }
    cluster.node(2).resume();
    let mut acknowledged = 2;
    wait_until("another node leads the partition of the hanging disk", || {
        wire.produce(TOPIC, healthy, batch()).expect("the healthy directory accepts every record");
        acknowledged += 1;
        leader(&cluster, hanging).is_some_and(|id| id != HANGING)
    });
    assert!(waiting.iter_mut().all(|wire| wire.receive().is_ok()), "a request has no response");
    append(&mut cluster, hanging);
    let records = user.drave("consume orders --from start --exit").ok();
    assert!(records.lines().count() > acknowledged, "acknowledged records are missing");
    let named = hanging_dir.display().to_string();
    wait_until("the directory is named", || user.drave("status").out.contains(&named));
    create(&user, "later", "3:1:2");
    wait_until("the node leads a new topic", || wire.produce("later", 0, batch()).is_ok());
    wire.produce(TOPIC, healthy, batch()).unwrap();
    let node = cluster.node(HANGING);
    assert!(!node.log().contains("other brokers take over leadership"), "the broker was fenced");
    node.begin_stop();
    wait_until("the healthy directory is closed", || healthy_dir.join(CleanShutdown::NAME).exists());

    // The kernel keeps the process until its writes return.
    drop(hang);
    assert!(node.await_end().success());
    node.restart();
    cluster.until_whole();
}
