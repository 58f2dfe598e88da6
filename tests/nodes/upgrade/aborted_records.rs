//! The check after an upgrade, which adds the aborted transactions that release 0.7.0 has left out of an index.

use crate::fixtures::releases::releases;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::{Broker, this_build};
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::{Wire, batch_of};
use std::fs;
use storage::log::SEGMENT_LIST;

const SETTINGS: [(&str, &str); 2] =
    [("transaction.state.log.num.partitions", "1"), ("drave.scrub.enable", "false")];
const PROGRESS_FILE: &str = "drave-upgrade-check";
const CHECKED: &str = "checked all logs after the upgrade";
const FOUND: &str = "found aborted transactions that counted as committed partition=payments-0";
const CONSUME: &str = "consume payments --from start --committed --exit";

/// Commits one record and aborts another.
fn pay(broker: &Broker) {
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("payments", 1);
    let mut job = Producer::start(&mut wire, "job");
    for committed in [true, false] {
        assert_eq!([job.produce(12, "payments", 0), job.end(5, committed)], [0, 0]);
    }
    wait_until("the markers are written", || wire.end("payments") == Some(4));
}

/// Leaves the files as a crash and a restart of release 0.7.0 could.
fn stop_without_aborts(broker: &mut Broker) {
    assert!(broker.terminate().success());
    for name in ["00000000000000000000.txnindex", SEGMENT_LIST] {
        fs::remove_file(broker.data().join("payments-0").join(name)).unwrap();
    }
}

#[test]
fn transactional_logs_heal_first_and_the_check_resumes_after_a_restart() {
    let mut broker = Broker::start(&SETTINGS);
    let (user, mut wire) = (User::of(&broker.address()), Wire::connect(&broker.address()));
    let progress_file = broker.data().join(PROGRESS_FILE);
    wait_until("a new directory counts as checked", || progress_file.exists());
    wire.create_topic("large", 1);
    wire.produce("large", 0, batch_of(&[0; 900_000])).unwrap();
    pay(&broker);
    stop_without_aborts(&mut broker);
    fs::remove_file(&progress_file).unwrap();

    // The pause after the first log lasts a minute.
    broker.set("drave.scrub.max.bytes.per.second", "1024");
    broker.restart();
    broker.await_log(FOUND);
    assert_eq!(user.drave(CONSUME).ok(), "value\n");
    let status = user.drave("status").ok();
    assert!(status.contains("after an upgrade: ") && status.contains("index of payments-0"), "{status}");
    assert!(!status.contains("disk may be failing"), "{status}");
    wait_until("the progress is saved", || progress_file.exists());

    broker.set("drave.scrub.max.bytes.per.second", "100000000");
    broker.restart();
    broker.await_log(CHECKED);
    let size = |log: &str| broker.data().join(log).join("00000000000000000000.log").metadata().unwrap().len();
    let checked = format!("drave_scrub_bytes_total {}\n", size("large-0") + size("__transaction_state-0"));
    assert!(Wire::connect(&broker.address()).metrics().contains(&checked), "the first log is read again");
    wait_until("the warning ends", || !user.drave("status").ok().contains("after an upgrade"));
    assert_eq!((user.drave(CONSUME).ok().as_str(), broker.log().matches(FOUND).count()), ("value\n", 1));
}

#[test]
#[ignore = "needs earlier releases"]
fn the_check_runs_once_for_data_of_release_0_7() {
    let mut cluster = Cluster::running(&releases()[6], &[BOTH], &SETTINGS);
    let broker = cluster.node(1);
    pay(broker);
    expose_aborted_record(broker);
    upgrade_with_checks(broker, 1);
}

#[test]
#[ignore = "needs earlier releases"]
fn the_check_of_release_0_8_counts_unless_a_downgrade_has_followed() {
    for downgrades in [false, true] {
        let mut cluster = Cluster::running(&releases()[6], &[BOTH], &SETTINGS);
        let broker = cluster.node(1);
        pay(broker);
        stop_without_aborts(broker);
        broker.install(&releases()[7]);
        broker.restart();
        broker.await_log(CHECKED);
        if downgrades {
            expose_aborted_record(broker);
        }
        upgrade_with_checks(broker, if downgrades { 2 } else { 1 });
    }
}

/// Restarts the node with release 0.7.0 and an incomplete index.
fn expose_aborted_record(broker: &mut Broker) {
    stop_without_aborts(broker);
    broker.install(&releases()[6]);
    broker.restart();
    assert_eq!(User::of(&broker.address()).drave(CONSUME).ok(), "value\nvalue\n");
}

/// Starts this build twice. The node's log then has this number of `checks`, with those of other releases.
fn upgrade_with_checks(broker: &mut Broker, checks: usize) {
    let progress_file = broker.data().join(PROGRESS_FILE);
    let is_done = || fs::read_to_string(&progress_file).is_ok_and(|text| text.ends_with("\n- 4\n"));
    assert!(broker.terminate().success());
    broker.install(this_build());
    for _ in 0..2 {
        broker.restart();
        wait_until("the progress is saved", is_done);
        wait_until("the check has ended", || broker.log().matches(CHECKED).count() >= checks);
        assert_eq!(User::of(&broker.address()).drave(CONSUME).ok(), "value\n");
        assert!(broker.terminate().success());
    }
    assert_eq!(broker.log().matches(CHECKED).count(), checks);
}
