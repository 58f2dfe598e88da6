//! A leader contradicts the records that a follower knows to be committed.

use crate::fixtures::admin::place;
use crate::fixtures::user::User;
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::sample::{Sample, section};
use std::fs;

const PAGE: &str = include_str!("../../../docs/operate/troubleshooting.md");
const RESOLVE: &str = "partition resolve-conflict orders 0 --yes";

#[test]
fn the_follower_keeps_its_records_and_the_command_of_the_status_elects_it() {
    let mut cluster = Cluster::steady(3, &[("auto.leader.rebalance.enable", "false")]);
    let user = User::of(&cluster.node(1).address());
    user.wait_for("ready --nodes 3");
    place(&cluster.node(1).address(), "orders", &[2, 3], &[("min.insync.replicas", "2")]);
    // The second record tells the follower that the first one is committed.
    user.types("echo first | drave produce orders; echo second | drave produce orders");
    user.refused(RESOLVE, "no running follower");
    for id in [3, 2] {
        assert!(cluster.node(id).terminate().success());
    }
    let data = cluster.node(2).data();
    fs::remove_dir_all(data.join("orders-0")).unwrap();
    for checkpoint in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        fs::remove_file(data.join(checkpoint)).unwrap();
    }
    cluster.node(2).restart();
    cluster.until_all(1, "node 2 leads", |partitions| partitions.iter().any(|it| it.leader_id.0 == 2));
    cluster.node(3).restart();

    let mut samples = Sample::all(section(PAGE, "A follower refuses to truncate")).into_iter();
    user.await_sample(samples.next().unwrap().ignoring(&["unhealthy: 2 problems"]));
    let election = samples.next().unwrap().ignoring(&["node1:9092 (context prod, the current one)"]);
    election.check(&user.types(&election.command));
    cluster.until_whole();
    wait_until("both records are served", || {
        user.drave("consume orders --from start --exit").out == "first\nsecond\n"
    });
    wait_until("the status has no problem", || user.drave("status").status.success());
}
