//! The log waits for its table, but not until a disk rejects producers.

use super::Warehouse;
use super::access::Secured;
use crate::fixtures::object_store::await_problem;
use crate::support::process::wait_until;
use crate::support::small_disk::SmallDisk;
use storage::testing::skipped;

const SHORT_RETENTION: &str = "-c retention.ms=1 -c segment.bytes=1048576 -c file.delete.delay.ms=0";

/// Retention has run for topic `t` too once it has emptied a topic that was written later.
fn await_retention(house: &Warehouse) {
    house.sh(&format!("drave topic create clock --if-missing {SHORT_RETENTION}"));
    for _ in 0..2 {
        let before = house.first_offset("clock");
        house.sh("echo tick | drave produce clock");
        wait_until("retention runs", || house.first_offset("clock") > before);
    }
}

#[test]
fn retention_waits_for_a_table_whose_store_is_down_until_it_is_turned_off() {
    let house = Warehouse::start(1, &[]);
    house.sh(&format!(
        "drave topic create t {SHORT_RETENTION}; drave table create t; seq 5 | drave produce t"
    ));
    wait_until("retention follows the table", || house.first_offset("t") == 5);
    let broken = house.break_store();
    house.sh("seq 3 | drave produce t");
    await_retention(&house);
    assert_eq!((house.first_offset("t"), house.rows("snapshots.t")), (5, 5));
    house.sh("drave topic set t drave.table.value=none");
    wait_until("the log is released", || house.first_offset("t") == 8);
    drop(broken);
    house.sh("drave table create t; echo 9 | drave produce t");
    assert_eq!(house.rows("topics.t"), 6);
    await_problem(&house.user, "offsets 5 to 7 of partition 0 were removed by retention");
    let problem = house.user.drave("status").out;
    let remedy = problem.split('`').find(|part| part.contains("acknowledged.at")).unwrap();
    house.sh(remedy);
    house.user.await_success("status");
}

#[test]
fn the_table_of_a_compacted_topic_has_every_change() {
    let mut house = Warehouse::start(1, &[("log.cleaner.backoff.ms", "100")]);
    let compacted = "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0";
    house.sh(&format!("drave topic create t control {compacted}; drave table create t"));
    let broken = house.break_store();
    let count = |house: &Warehouse, topic| {
        house.sh(&format!("drave consume {topic} --from start --exit")).lines().count()
    };
    house.sh("for topic in t control; do for n in 1 2 3 4; do echo k:$n | drave produce $topic --separator :; done; done");
    wait_until("the other topic is compacted", || count(&house, "control") == 2);
    assert_eq!(count(&house, "t"), 4);
    assert!(house.cluster.node(1).terminate().success());
    drop(broken);
    house.cluster.node(1).restart();
    assert_eq!(house.rows("topics.t"), 4);
    wait_until("compaction follows the table", || count(&house, "t") == 2);
    house.user.await_success("status");
}

#[test]
#[ignore = "slow"]
fn retention_wins_over_a_stopped_table_before_the_disk_rejects_producers() {
    let folder = tempfile::tempdir().unwrap();
    let _disk = match SmallDisk::mount(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a small disk: {error}")),
    };
    let secured = Secured::start(&[("log.dirs", &folder.path().join("disk/data").display().to_string())]);
    let house = &secured.house;
    house.sh(&format!("drave topic create t {SHORT_RETENTION}; drave acl add User:bob -a read -t t"));
    secured.run_as("ann", "table create t").ok();
    for cause in ["the object store failed", "User:ann, who configured it, has no Read permission"] {
        let broken = cause.contains("store").then(|| house.break_store());
        if broken.is_none() {
            house.sh("drave acl add User:ann --deny -a read -t t");
        }
        let (start, produce) = (house.first_offset("t"), "seq -f %01000g 1000 | drave produce t");
        house.sh(produce);
        await_problem(&house.user, &format!("the table of topic t has stopped: {cause}"));
        let (status, message) = house.rows_for("bob:bob", "topics.t").unwrap_err();
        assert!(
            status == 409 && message.contains("lags 1000 offsets") && message.contains(cause),
            "{message}"
        );
        assert_eq!(house.first_offset("t"), start);
        // The disk has 128 MiB.
        (0..150).for_each(|_| _ = house.sh(produce));
        await_problem(&house.user, "were removed by retention before the table had them");
        drop(broken);
        house.sh("drave topic set t drave.table.value=text drave.data.loss.acknowledged.at=9000000000000");
        wait_until("the table has caught up", || house.rows_for("bob:bob", "topics.t").is_ok());
        wait_until("retention follows", || house.first_offset("t") == start + 151_000);
        assert!(house.user.drave("table show t").err.contains("Gap: offsets"));
        house.sh("drave topic set t --reset drave.data.loss.acknowledged.at");
        secured.run_as("ann", "topic set t drave.table.value=text");
    }
    let mut cluster = secured.house.cluster;
    assert!(!cluster.node(1).log().contains("Produce requests are rejected"));
}
