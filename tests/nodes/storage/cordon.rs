//! Cordoned log directories (KIP-1066).

use super::log_dir_moves::move_to;
use crate::fixtures::balancer::fill;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BROKER, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use serde_json::json;
use transport::messages::DescribeLogDirsRequest;

const INVALID_REPLICA_ASSIGNMENT: i16 = 39;

/// For each log directory: whether it is cordoned, and its number of replicas.
fn usage(address: &str) -> Vec<(bool, usize)> {
    let dirs = Wire::connect(address).call(5, &DescribeLogDirsRequest::default().with_topics(None)).results;
    dirs.iter()
        .map(|dir| (dir.is_cordoned, dir.topics.iter().map(|topic| topic.partitions.len()).sum()))
        .collect()
}

#[test]
fn a_cordoned_directory_receives_no_replica() {
    let mut broker = Broker::start(&[("log.dirs", "one,two"), ("cordoned.log.dirs", "two")]);
    let (address, user) = (broker.address(), User::of(&broker.address()));
    user.drave("topic create first -p 2").ok();
    assert_eq!(usage(&address), [(false, 2), (true, 0)]);
    let dirs = Wire::connect(&address).call(5, &DescribeLogDirsRequest::default()).results;
    for topic in ["first", "absent"] {
        assert_eq!(
            move_to(&mut Wire::connect(&address), topic, 0, &dirs[1].log_dir),
            INVALID_REPLICA_ASSIGNMENT
        );
    }

    user.refused("config set node 1 cordoned.log.dirs=three", "three is not in log.dirs");
    user.drave("config set node 1 cordoned.log.dirs=one").ok();
    user.drave("topic create second -p 6").ok();
    assert_eq!(usage(&address), [(true, 2), (false, 6)]);
    assert!(user.drave("disk --output table").ok().contains("one (cordoned): "));

    user.drave("config set node 1 cordoned.log.dirs=*").ok();
    broker.restart();
    user.refused("topic create third -p 1", "cordoned");
    user.write("first", 0..1);
    user.drave("config set node 1 --reset cordoned.log.dirs").ok();
    user.drave("topic create third -p 1").ok();
    assert_eq!(usage(&address), [(false, 3), (true, 6)]);
}

#[test]
fn a_move_out_of_a_cordoned_directory_can_be_cancelled() {
    let broker = Broker::start(&[("log.dirs", "one,two"), ("cordoned.log.dirs", "two")]);
    let (address, user) = (broker.address(), User::of(&broker.address()));
    fill(&user, "orders", 1, &[4]);
    let dirs = Wire::connect(&address).call(5, &DescribeLogDirsRequest::default()).results;
    let file = user.home.path().join("move.json");
    let target =
        json!({"topic": "orders", "partition": 0, "replicas": [1], "log_dirs": [dirs[1].log_dir.as_str()]});
    std::fs::write(&file, json!({"version": 1, "partitions": [target]}).to_string()).unwrap();
    let reassign = |action| {
        let args =
            ["--bootstrap-server", &address, "--reassignment-json-file", file.to_str().unwrap(), action];
        user.run("kafka-reassign-partitions", &args, "")
    };
    let said = reassign("--execute").err;
    assert!(said.contains("Cannot move orders-0 to a cordoned directory of broker 1"), "{said}");

    user.drave("config set node 1 cordoned.log.dirs=one replica.alter.log.dirs.io.max.bytes.per.second=1")
        .ok();
    reassign("--execute").ok();
    assert_eq!(usage(&address), [(true, 1), (false, 1)]);
    reassign("--cancel").ok();
    assert_eq!(usage(&address), [(true, 1), (false, 0)]);
}

#[test]
fn status_warns_of_internal_topics_that_a_cordon_prevents() {
    let broker = Broker::start(&[("cordoned.log.dirs", "*")]);
    let user = User::of(&broker.address());
    user.await_text("status", "__consumer_offsets cannot be created: it requires 1 of the 1 brokers");
    user.drave("config set node 1 cordoned.log.dirs=").ok();
    user.await_text("status", "no problems");
}

#[test]
#[ignore = "slow"]
fn the_balancer_fills_only_directories_that_are_not_cordoned() {
    let mut cluster = Cluster::start(1, &[]);
    let user = User::of(&cluster.node(1).address());
    fill(&user, "orders", 1, &[1; 4]);
    let joined = cluster.join(BROKER);
    user.wait_for("ready --nodes 2");
    user.drave(&format!("config set node {joined} cordoned.log.dirs=*")).ok();
    user.refused("topic create wide -p 1 --replicas 2", "cordoned");
    user.drave("partition balance --yes").ok();
    user.drave("config set node default drave.balancer.enable=true").ok();
    user.drave("balancer plan").ok();
    let address = cluster.node(joined).address();
    assert_eq!(usage(&address), [(true, 0)]);
    user.drave(&format!("config set node {joined} --reset cordoned.log.dirs")).ok();
    wait_until("the balancer uses the directory", || usage(&address) == [(false, 2)]);
}
