//! A single node whose only disk is full, or nearly.

use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::wait_until;
use crate::support::small_disk::SmallDisk;
use crate::support::wire::{PRODUCE_BY_NAME, Wire, batch_of, producing, text};
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use storage::testing::skipped;

const KAFKA_STORAGE_ERROR: i16 = 56;

/// The error of an attempt to produce, 0 if it succeeded.
fn produce(wire: &mut Wire, topic: &str) -> i16 {
    produce_bytes(wire, topic, 1000)
}

fn produce_bytes(wire: &mut Wire, topic: &str, count: usize) -> i16 {
    let response = wire.call(PRODUCE_BY_NAME, &producing(topic, 0, batch_of(&vec![7; count])));
    response.responses[0].partition_responses[0].error_code
}

#[test]
fn a_node_on_a_full_disk_serves_reads_and_deletions_and_recovers_by_itself() {
    let folder = tempfile::tempdir().unwrap();
    let disk = match SmallDisk::mount(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a small disk: {error}")),
    };
    let data = folder.path().join("disk/data").display().to_string();
    let mut node = Broker::start(&[("log.dirs", &data)]);
    let mut wire = Wire::connect(&node.address());
    let kept = wire.create_topic("kept", 1);
    wire.create_topic("large", 1);
    (0..100).for_each(|_| _ = wire.produce("large", 0, batch_of(&[7; 100_000])).unwrap());
    wire.produce("kept", 0, batch_of(b"value")).unwrap();
    disk.fill();
    for start in ["running", "restarted after a crash", "restarted"] {
        match start {
            "running" => {}
            "restarted" => assert!(node.terminate().success()),
            _ => node.kill9(),
        }
        if start != "running" {
            node.restart();
        }
        wire = Wire::connect(&node.address());
        wait_until("records are refused", || produce(&mut wire, "kept") == KAFKA_STORAGE_ERROR);
        assert!(!wire.fetch(kept, 0, 0).unwrap().is_empty(), "{start}");
        node.await_log("no space left");
    }
    let large = vec![TopicName(text("large"))];
    let deleted =
        wire.call(5, &DeleteTopicsRequest::default().with_topic_names(large).with_timeout_ms(30_000));
    assert_eq!(deleted.responses[0].error_code, 0);
    wait_until("records are accepted again", || produce(&mut wire, "kept") == 0);
}

#[test]
#[ignore = "slow"]
fn clients_leave_half_of_the_disk_free_and_the_largest_topic_is_found() {
    const HALF: usize = 64 << 20;
    let folder = tempfile::tempdir().unwrap();
    let _disk = match SmallDisk::mount(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a small disk: {error}")),
    };
    let data = folder.path().join("disk/data").display().to_string();
    let node = Broker::start(&[("log.dirs", &data), ("drave.log.dirs.min.free.bytes", &HALF.to_string())]);
    let user = User::of(&node.address());
    let mut wire = Wire::connect(&node.address());
    wire.create_topic("large", 1);
    wire.create_topic("kept", 1);
    assert_eq!(produce(&mut wire, "kept"), 0);
    let written = (0..).take_while(|_| produce_bytes(&mut wire, "large", 1 << 19) == 0).count() << 19;
    assert!((HALF / 2..HALF).contains(&written), "{written} bytes");
    assert_eq!(produce(&mut wire, "kept"), KAFKA_STORAGE_ERROR);

    user.drave("group seek readers --topic kept --to start --yes").ok();
    assert_eq!(user.drave("consume kept --group readers --exit --format %o").ok(), "0");
    let shown = user.drave("disk -o table").ok();
    // The file system may need less for the records than it has reserved.
    assert!(shown.contains("67.1 MB"), "{shown}");
    assert!(user.drave("disk --count 1").ok().starts_with("large\t"));
    user.drave("topic delete large --yes").ok();
    wait_until("records are accepted again", || produce(&mut wire, "kept") == 0);
}

#[test]
fn the_topic_that_was_deleted_first_makes_room_on_a_nearly_full_disk() {
    const RESERVE: u64 = 64 << 20;
    let folder = tempfile::tempdir().unwrap();
    let disk = match SmallDisk::mount(folder.path().join("disk")) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount a small disk: {error}")),
    };
    let data = folder.path().join("disk/data").display().to_string();
    let reserve = RESERVE.to_string();
    let node = Broker::start(&[("log.dirs", &data), ("drave.log.dirs.min.free.bytes", &reserve)]);
    let user = User::of(&node.address());
    let mut wire = Wire::connect(&node.address());
    wire.create_topic("kept", 1);
    for topic in ["first", "second"] {
        wire.create_topic(topic, 1);
        (0..20).for_each(|_| assert_eq!(produce_bytes(&mut wire, topic, 1 << 19), 0));
        user.drave(&format!("topic delete {topic} --yes")).ok();
    }
    disk.fill_except(RESERVE - (4 << 20));
    let given_up = "deleted topic first can no longer be restored";
    node.await_log(given_up);
    wait_until("records are accepted again", || produce(&mut wire, "kept") == 0);
    assert_eq!(user.drave("topic restore first").status.code(), Some(3));
    user.drave("topic restore second").ok();
    assert_eq!(user.drave("consume second --from start --exit --format %o\\n").ok().lines().count(), 20);
}
