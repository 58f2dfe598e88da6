//! Automatic balancing, and the change of a replication factor.

use crate::fixtures::balancer::{FAST, SLOW, fill};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BROKER, Cluster};
use crate::support::process::wait_until;
use crate::support::small_disk::SmallDisk;
use crate::support::survivors::Survivors;
use storage::testing::skipped;

pub const SETTINGS: [(&str, &str); 3] = [
    ("drave.balancer.enable", "true"),
    ("drave.balancer.interval.ms", "200"),
    ("offsets.topic.num.partitions", "4"),
];

fn replicas(user: &User, topic: &str) -> Vec<String> {
    let described = user.drave(&format!("topic show {topic}")).out;
    described.lines().map(|line| line.split('\t').nth(3).unwrap().into()).collect()
}

fn hosted(user: &User, topic: &str, node: i32) -> usize {
    replicas(user, topic).iter().filter(|ids| ids.contains(&node.to_string())).count()
}

fn records(user: &User, topic: &str) -> usize {
    user.drave(&format!("consume {topic} --from start --exit")).ok().lines().count()
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn three_nodes_grow_to_five_and_shrink_again_under_load() {
    let mut cluster = Cluster::start(3, &SETTINGS);
    let user = User::of(&cluster.bootstrap());
    fill(&user, "skewed", 3, &[8, 4, 1, 1, 0]);
    let clients = Survivors::start(&cluster.bootstrap());
    clients.endure("growth", || {
        cluster.join(BROKER);
        cluster.join(BROKER);
        wait_until("each node hosts its share", || (1..=5).all(|node| hosted(&user, "skewed", node) == 3));
    });
    for node in [5, 4] {
        clients.endure("drain", || _ = user.drave(&format!("node drain {node} --yes")).ok());
        cluster.node(node).terminate();
        user.drave(&format!("node remove {node}")).ok();
    }
    clients.end();
    assert_eq!(records(&user, "skewed"), 140);
    assert!(user.drave("node drain 3 --yes").failed().contains("only 2 nodes would remain"));
}

#[test]
fn moves_are_throttled_cancelled_and_continued_by_another_node() {
    let mut cluster = Cluster::of_brokers(3, &SETTINGS);
    let user = User::of(&cluster.bootstrap());
    // The developer's disk may be fuller than the default limit.
    user.drave("config set node default drave.balancer.disk.max.percent=95").ok();
    // Three throttled copies of this size take six minutes, which is more than the limit for a hanging test.
    fill(&user, "orders", 3, &[8; 4]);
    user.drave("topic create fixed -p 4 -c drave.balancer.exclude=true").ok();
    user.drave(SLOW).ok();
    let new = cluster.join(BROKER);
    user.await_text("balancer status", "moving\t3\t");
    assert!(user.drave("balancer moves").ok().contains("topic spread"));
    user.drave("balancer cancel").ok();
    wait_until("the copies are removed", || hosted(&user, "orders", new) == 0);
    user.await_text("status", "the balancer is paused");
    user.drave("balancer resume").ok();
    user.await_text("balancer status", "moving\t3\t");

    cluster.node(1).kill9();
    user.await_text("node list", "fenced");
    user.await_text("balancer status", "moving\t3\t");
    user.drave(FAST).ok();
    user.drave("config set node default drave.balancer.node.timeout.ms=1000").ok();
    user.await_text("balancer status", "blocked");
    assert_eq!((hosted(&user, "orders", 1), hosted(&user, "fixed", new)), (0, 0));
    user.await_text("status", "is excluded by drave.balancer.exclude");
    user.drave("topic set fixed drave.balancer.exclude=false").ok();
    user.await_text("balancer status", "balanced");
    user.drave("node remove 1").ok();
    assert_eq!(records(&user, "orders"), 320);
}

#[test]
#[ignore = "slow"]
fn a_paused_drain_holds_up_no_other_command() {
    let cluster = Cluster::start(2, &SETTINGS);
    let user = User::of(&cluster.bootstrap());
    fill(&user, "orders", 1, &[3; 4]);
    user.drave("topic create deleted -p 2 -r 1").ok();
    user.drave("topic delete deleted --yes").ok();
    user.drave(SLOW).ok();
    user.drave("balancer pause").ok();
    let error = user.drave("node drain 2 --yes").failed();
    assert!(error.contains("topic deleted cannot be restored") && error.contains("stays marked"), "{error}");
    user.await_text("node list", "draining");
    user.drave("balancer resume").ok();
    user.await_text("balancer status", "moving\t2\t");
    user.drave("balancer pause").ok();
    user.wait_for("ready --in-sync");
    user.drave("topic empty orders --yes").ok();
    let moving = user.drave("partition moving").ok();
    let command = format!("partition move orders {} --to 1", moving.split('\t').nth(1).unwrap());
    let moved = user.drave(&command);
    assert!(moved.status.success() && !moved.err.contains("replication factor"), "{moved}");
}

#[test]
#[ignore = "slow"]
fn a_filling_disk_is_relieved() {
    let dir = tempfile::tempdir().unwrap();
    let disks = ["1", "2"].map(|node| SmallDisk::mount(dir.path().join(node)));
    let [Ok(first), Ok(_)] = &disks else { return skipped("mounting a disk needs root") };
    let dirs = format!("{}/{{id}}/data", dir.path().display());
    let cluster = Cluster::start(2, &[&SETTINGS[..], &[("log.dirs", &dirs)]].concat());
    let user = User::of(&cluster.bootstrap());
    fill(&user, "orders", 1, &[2, 2]);
    first.fill_except(4 << 20);
    wait_until("the replica leaves", || hosted(&user, "orders", 1) == 0);
    user.await_text("status", "cannot bring the disks of these nodes below 80 %: 1");
    assert_eq!(records(&user, "orders"), 40);
}

#[test]
#[ignore = "slow"]
fn a_new_log_directory_fills_by_the_command_and_by_the_balancer() {
    for command in ["partition balance --yes", "config set node default drave.balancer.enable=true"] {
        let mut broker = Broker::start(&[]);
        let (user, new) = (User::of(&broker.address()), broker.scratch().join("new"));
        fill(&user, "orders", 1, &[20, 20]);
        broker.set("log.dirs", &format!("{},{}", broker.data().display(), new.display()));
        broker.restart();
        user.drave(command).ok();
        wait_until(command, || new.join("orders-0").is_dir() != new.join("orders-1").is_dir());
        wait_until("the balance", || user.drave("partition balance --dry-run").ok().is_empty());
        assert_eq!(records(&user, "orders"), 400);
    }
}

#[test]
fn one_command_changes_the_replication_factor() {
    let cluster = Cluster::steady(3, &[]);
    let user = User::of(&cluster.bootstrap());
    fill(&user, "orders", 1, &[1, 0, 0]);
    user.drave("topic set orders --replicas 3").ok();
    user.drave("topic set orders min.insync.replicas=2").ok();
    for (factor, refusal) in [(4, "available nodes, 3"), (1, "below min.insync.replicas=2"), (2, "--yes")] {
        let error = user.drave(&format!("topic set orders --replicas {factor}")).failed();
        assert!(error.contains(refusal), "{error}");
    }
    user.drave("topic set orders --replicas 2 --yes").ok();
    wait_until("two replicas each", || replicas(&user, "orders").iter().all(|ids| ids.len() == 3));
    assert_eq!(records(&user, "orders"), 10);
}

#[test]
fn steering_the_balancer_requires_the_permission_to_reassign() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let user = User::of(&broker.address());
    user.drave("acl add User:ANONYMOUS --operation describe,alter-configs --on-cluster").ok();
    user.drave("balancer status").ok();
    for command in ["balancer pause", "config set node default drave.balancer.enable=true"] {
        let error = user.drave(command).failed();
        assert!(error.contains("Alter permission"), "{error}");
    }
}

#[test]
#[ignore = "slow"]
fn a_drain_rebuilds_what_it_can_and_names_the_offline_partitions() {
    for has_balancer in [true, false] {
        let mut cluster = Cluster::start(3, &[("drave.balancer.interval.ms", "200")]);
        let user = User::of(&cluster.node(1).address());
        user.wait_for("ready --nodes 3");
        user.drave("topic create orders -p 3 -r 2 -c min.insync.replicas=1").ok();
        user.drave("topic create scratch -p 1 -r 1").ok();
        user.drave("partition move scratch 0 --to 3 --yes").ok();
        user.wait_for("ready --in-sync");
        cluster.node(3).terminate();
        user.await_text("node list", "fenced");
        user.drave(&format!("config set node default drave.balancer.enable={has_balancer}")).ok();
        let error = user.drave("node drain 3 --yes").failed();
        assert!(error.contains("offline partitions cannot be moved: scratch-0;"), "{error}");
        wait_until("the other replicas have left", || hosted(&user, "orders", 3) == 0);
        assert_eq!(replicas(&user, "scratch"), ["3"]);
    }
}
