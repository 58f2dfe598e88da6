//! A node's disks are restored from a backup. Records acknowledged since the backup must survive.

use crate::fixtures::user::User;
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::poll;
use crate::support::wire::{Wire, batch_of};
use std::fs;
use std::path::Path;

const TOPIC: &str = "orders";
const RESTORED: i32 = 2;
const OTHERS: [i32; 2] = [1, 3];

/// Produces a record with acks=all to the current leader. Returns its offset.
fn append(cluster: &mut Cluster) -> i64 {
    let appended = poll(|| {
        let leader = cluster.metadata(RESTORED, TOPIC).topics.first()?.partitions.first()?.leader_id.0;
        let address = cluster.node(if leader > 0 { leader } else { return None }).address();
        Wire::reach(&address).ok()?.produce(TOPIC, 0, batch_of(b"order")).ok()
    });
    appended.expect("no record is acknowledged")
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to)
        } else if let Err(error) = fs::copy(entry.path(), to) {
            // A running node renames its temporary files.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
        }
    }
}

#[test]
fn a_restored_node_serves_again_and_loses_no_record() {
    for is_copied_while_it_runs in [false, true] {
        let mut cluster = Cluster::start(3, &[]);
        Wire::connect(&cluster.node(RESTORED).address()).create_topic(TOPIC, 1);
        assert_eq!(append(&mut cluster), 0);
        cluster.until_whole();
        let data = cluster.node(RESTORED).data();
        let backup = cluster.node(RESTORED).scratch().join("backup");
        if is_copied_while_it_runs {
            copy(&data, &backup);
        } else {
            assert!(cluster.node(RESTORED).terminate().success());
            copy(&data, &backup);
            cluster.node(RESTORED).restart();
            cluster.until_whole();
        }
        assert_eq!((append(&mut cluster), append(&mut cluster)), (1, 2));
        [RESTORED].iter().chain(&OTHERS).for_each(|id| cluster.node(*id).kill9());
        fs::remove_dir_all(&data).unwrap();
        copy(&backup, &data);
        for id in [RESTORED].iter().chain(&OTHERS) {
            cluster.node(*id).begin();
        }
        [RESTORED].iter().chain(&OTHERS).for_each(|id| cluster.node(*id).await_ready());
        cluster.until_whole();
        assert_eq!(append(&mut cluster), 3, "acknowledged records are gone");
    }
}

/// A stopped cluster in which node N was restored from a backup with N records.
fn restored_cluster() -> Cluster {
    let mut cluster = Cluster::start(3, &[]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    for id in 1..=3 {
        cluster.until_whole();
        append(&mut cluster);
        cluster.until_whole();
        let node = cluster.node(id);
        assert!(node.terminate().success());
        copy(&node.data(), &node.scratch().join("backup"));
        node.restart();
    }
    for id in 1..=3 {
        let node = cluster.node(id);
        node.kill9();
        fs::remove_dir_all(node.data()).unwrap();
        copy(&node.scratch().join("backup"), &node.data());
    }
    cluster
}

#[test]
#[ignore = "slow"]
fn the_newest_backup_leads_although_it_starts_late() {
    let mut cluster = restored_cluster();
    (1..=2).for_each(|id| cluster.node(id).begin());
    cluster.node(2).await_log("this node was restored from a backup");
    cluster.node(3).begin();
    (1..=3).for_each(|id| cluster.node(id).await_ready());
    cluster.until_whole();
    assert_eq!(append(&mut cluster), 3);
}

#[test]
#[ignore = "slow"]
fn an_administrator_continues_without_a_lost_backup() {
    let mut cluster = restored_cluster();
    for id in 1..=2 {
        let mark = format!("node mark controller-lost {}", cluster.node(id).data().display());
        User::of("").drave(&mark).ok();
        cluster.node(id).begin();
    }
    (1..=2).for_each(|id| cluster.node(id).await_ready());
    let user = User::of(&cluster.node(1).address());
    let is_reported = || user.drave("status").out.contains("are waiting for the logs on node 3");
    poll(|| is_reported().then_some(())).expect("status names the missing replica");
    user.drave("partition elect --unclean --topic orders --yes").ok();
    assert_eq!(append(&mut cluster), 2);
    fs::remove_dir_all(cluster.node(3).data()).unwrap();
    cluster.node(3).restart();
    cluster.until_whole();
}

#[test]
fn running_brokers_restart_after_a_restore_of_their_controller_and_keep_a_moved_partition() {
    let mut cluster = Cluster::of(&[CONTROLLER, BROKER, BROKER], &[]);
    let user = User::of(&cluster.node(2).address());
    user.drave("topic create orders -p 1 -r 1").ok();
    user.drave("partition move orders 0 --to 2 --yes").ok();
    let (data, backup) = (cluster.node(1).data(), cluster.node(1).scratch().join("backup"));
    copy(&data, &backup);
    user.drave("partition move orders 0 --to 3 --yes").ok();
    user.drave("topic create later -p 1 -r 2").ok();
    assert_eq!(append(&mut cluster), 0);
    cluster.node(1).kill9();
    fs::remove_dir_all(&data).unwrap();
    copy(&backup, &data);
    cluster.node(1).restart();
    (2..=3).for_each(|id| cluster.node(id).await_log("have resumed from a backup"));
    user.await_text("status", "/later-0.");
    assert_eq!(append(&mut cluster), 1);
}
