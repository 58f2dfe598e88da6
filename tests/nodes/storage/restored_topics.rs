//! Topics that were deleted by mistake come back.

use crate::fixtures::admin::place;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::Wire;

#[test]
fn a_deleted_topic_comes_back_although_its_leader_is_gone() {
    let mut cluster = Cluster::of_brokers(3, &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders --config retention.ms=7d").ok();
    let lines: String = (0..100).map(|number| format!("{number}\n")).collect();
    user.run("drave", &["produce", "orders"], &lines).ok();
    user.drave("group seek readers --topic orders --to 40 --yes").ok();
    cluster.until_whole();
    let leader = cluster.metadata(1, "orders").topics[0].partitions[0].leader_id.0;

    user.drave("topic delete orders --yes").ok();
    cluster.node(leader).kill9();
    wait_until("the topic is there again", || {
        // An earlier attempt may have succeeded without a response.
        user.drave("topic restore orders");
        user.drave("topic list").out.starts_with("orders\t")
    });
    wait_until("all records are there", || user.drave("consume orders --from start --exit").out == lines);
    wait_until("the group has its offset", || {
        user.drave("group show readers").out.starts_with("orders\t0\t40\t100\t60\t")
    });
    let settings = user.drave("config show topic orders").ok();
    assert!(settings.contains("retention.ms\t604800000\t"), "{settings}");

    cluster.node(leader).restart();
    cluster.until_whole();
}

#[test]
fn a_topic_that_was_created_again_is_replaced_on_request() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let create = |lines: &str, read: i64| {
        user.drave("topic create orders").ok();
        user.run("drave", &["produce", "orders"], lines).ok();
        user.drave(&format!("group seek readers --topic orders --to {read} --yes")).ok();
    };
    create("a\nb\nc\n", 1);
    user.drave("topic delete orders --yes").ok();
    create("x\ny\nz\n", 2);
    let refused = user.drave("topic restore orders").failed();
    assert!(refused.contains("--replace"), "{refused}");

    // The second restore brings back the newer topic.
    for unread in ["b\nc\n", "z\n"] {
        user.drave("topic restore orders --replace").ok();
        assert_eq!(user.drave("consume orders --group readers --exit").ok(), unread);
    }

    // The existing topic, and the one that was deleted before.
    for _ in 0..2 {
        user.drave("topic delete orders --now --yes").ok();
    }
    let gone = user.drave("topic restore orders");
    assert_eq!(gone.status.code(), Some(3), "{gone}");
}

#[test]
fn the_only_replica_with_a_directory_leads_a_restored_topic() {
    let mut cluster = Cluster::steady(3, &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders").ok();
    user.run("drave", &["produce", "orders"], "a\nb\n").ok();
    cluster.until_whole();
    let replicas = cluster.metadata(1, "orders").topics[0].partitions[0].replica_nodes.clone();
    user.drave("topic delete orders --yes").ok();
    for node in &replicas[..2] {
        let data = cluster.node(node.0).data();
        wait_until("the directory is removed", || {
            let mut paths = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
            paths.any(|path| {
                path.to_string_lossy().ends_with("-stray") && std::fs::remove_dir_all(path).is_ok()
            })
        });
    }
    user.drave("topic restore orders").ok();
    cluster.until_whole();
    assert_eq!(user.drave("consume orders --from start --exit").ok(), "a\nb\n");
}

#[test]
fn a_restore_completes_a_commit_whose_marker_was_missing() {
    let mut cluster = Cluster::of(&[BOTH], &[("transaction.state.log.num.partitions", "1")]);
    let address = cluster.node(1).address();
    let (user, mut wire) = (User::of(&address), Wire::connect(&address));
    let mut producer = Producer::start(&mut wire, "shop");
    let leader = cluster.join("broker");
    user.wait_for("ready --nodes 2");
    place(&cluster.node(leader).address(), "orders", &[leader], &[]);
    assert_eq!(producer.add(3, "orders"), 0);
    let mut to_leader = Wire::connect(&cluster.node(leader).address());
    assert_eq!(Producer::restore(&mut to_leader, "shop", producer.producer).produce(9, "orders", 0), 0);

    cluster.node(leader).terminate();
    assert_eq!(producer.end_loaded(3, true), 0);
    user.drave("topic delete orders --yes").ok();
    wait_until("the coordinator has ended the transaction", || producer.init(60_000) == 0);
    cluster.node(leader).restart();
    user.drave("topic restore orders").ok();
    wait_until("the record is committed", || {
        user.drave("consume orders --from start --exit --committed --format %o").out == "0"
    });
}
