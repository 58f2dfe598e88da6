//! Backups keep their instant while leaders change.

use crate::fixtures::object_store::{MANUAL_BACKUPS, settings};
use crate::fixtures::user::User;
use crate::support::cluster::{Cluster, DEFAULT_DURABILITY};
use crate::support::process::Running;
use crate::support::python::client_command;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const BACKUPS: usize = 50;
/// The length of a fault, not a wait for a condition.
const PAUSE: Duration = Duration::from_secs(2);

/// One fault, from which the cluster recovers.
fn disturb(cluster: &mut Cluster, user: &User, turn: i32) {
    let node = cluster.node(1 + turn % 3);
    match turn % 4 {
        0 => {
            assert!(node.terminate().success());
            node.restart();
        }
        1 => {
            node.kill9();
            node.restart();
        }
        2 => {
            node.pause();
            std::thread::sleep(PAUSE);
            node.resume();
        }
        _ => _ = user.drave("partition elect --yes"),
    }
    cluster.until_whole();
}

/// Returns the numbers of the backups that claim their instant. A command whose broker stops takes no backup.
fn take_backups(user: &User) -> Vec<u64> {
    let mut taken = vec![];
    while taken.len() < BACKUPS {
        taken.extend(user.drave("backup create -o json").out.parse::<Value>());
    }
    taken.iter().filter(|it| it["one_instant"] == true).map(|it| it["number"].as_u64().unwrap()).collect()
}

#[test]
#[ignore = "slow, needs Python clients"]
fn backups_during_restarts_elections_kills_and_pauses_have_whole_transactions() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let mut cluster =
        Cluster::start(3, &[&settings(&url, "")[..], &[MANUAL_BACKUPS], &DEFAULT_DURABILITY].concat());
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders --partitions 3 --config cleanup.policy=compact --config segment.ms=2000")
        .ok();
    user.drave("queue create jobs --group shippers --partitions 3").ok();
    let shop =
        Running::start(client_command("shop.py").arg(&user.address), &user.home.path().join("shop.log"));
    user.await_text("consume jobs --from start --count 1", "\n");
    let (whole, faults) = std::thread::scope(|scope| {
        let (backups, mut faults) = (scope.spawn(|| take_backups(&user)), 0);
        while !backups.is_finished() {
            disturb(&mut cluster, &user, faults);
            faults += 1;
        }
        (backups.join().unwrap(), faults)
    });
    drop(shop);
    println!("{} of {BACKUPS} backups have their instant, during {faults} faults", whole.len());
    assert!(whole.len() >= 45 && faults >= 4);
    for backup in whole {
        let [orders, jobs] = ["orders", "jobs"].map(|topic| {
            let copy = format!("{topic}-{backup}");
            user.await_success(&format!(
                "backup restore --backup {backup} --topic {topic} --as {copy} --replicas 1 --yes"
            ));
            BTreeSet::from_iter(user.values(&copy).split(' ').map(str::to_owned))
        });
        assert_eq!(orders, jobs, "backup {backup}");
    }
}
