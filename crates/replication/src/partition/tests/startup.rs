//! Damaged checkpoints and topic ids, and missing partition directories.

use super::*;
use storage::checkpoint::{read_topic_id, write_topic_id};

const PARTITION: &str = "/data/orders-0";
const TOPIC_ID: &str = "/data/orders-0/partition.metadata";

/// A disk with the offsets 4..8.
fn stopped() -> Arc<FaultDisk> {
    let disk = Arc::new(FaultDisk::new(5));
    drop(half_deleted(&disk));
    disk
}

fn booted(disk: &Arc<FaultDisk>, mount: &str) -> BrokerProcess {
    BrokerProcess::on_mount(disk, &["/data"], mount).0
}

fn started(disk: &Arc<FaultDisk>, changes: &[Change]) -> BrokerProcess {
    let mut life = booted(disk, "mount");
    life.reconciler.reconcile(image(2, changes), NOW);
    life
}

fn damage(disk: &FaultDisk, path: &str) {
    replace_file(disk, path.as_ref(), b"damaged").unwrap();
}

#[test]
fn a_missing_partition_directory_stays_a_lost_tail_across_restarts() {
    let disk = stopped();
    disk.remove(PARTITION.as_ref()).unwrap();
    for epoch in 1..3 {
        assert_eq!(started(&disk, &created(TOPIC, epoch)).replica(TOPIC).lost_tail(), Some(4..8));
        disk.crash();
    }
}

#[test]
fn a_recreated_topic_does_not_inherit_a_lost_tail() {
    let disk = stopped();
    disk.remove(PARTITION.as_ref()).unwrap();
    recreate_topic(BrokerProcess::begin(&disk), &disk);
}

#[test]
fn a_damaged_topic_id_is_rewritten() {
    for is_malformed in [false, true] {
        let disk = stopped();
        write_topic_id(&*disk, PARTITION.as_ref(), Uuid::from_u128(TOPIC.as_u128() ^ 1)).unwrap();
        if is_malformed {
            damage(&disk, TOPIC_ID);
        }
        let life = started(&disk, &created(TOPIC, 1));
        assert!(!read_from(&life.replica(TOPIC), 4).is_empty());
        assert_eq!(read_topic_id(&*disk, PARTITION.as_ref()).unwrap(), Some(TOPIC));
    }
}

#[test]
fn a_directory_that_may_belong_to_a_deleted_topic_is_kept_as_stray() {
    let disk = stopped();
    damage(&disk, TOPIC_ID);
    let life = started(&disk, &[created(OTHER, 0), vec![deleted(OTHER)], created(TOPIC, 1)].concat());
    assert_eq!(life.replica(TOPIC).lost_tail(), Some(4..8));
    assert!(life.names().iter().any(|name| name.ends_with("-stray")), "{:?}", life.names());
}

#[test]
fn damaged_files_are_rewritten_at_startup_and_by_a_check() {
    let disk = stopped();
    damage(&disk, "/data/cleaner-offset-checkpoint");
    let life = started(&disk, &created(TOPIC, 1));
    let dir = &life.dirs.all()[0];
    damage(&disk, TOPIC_ID);
    let under = "/data/log-start-offset-checkpoint".into();
    disk.inject(Fault { op: Op::Read, under, when: When::Nth(1), errno: Errno::IO });
    assert_eq!(checkpoint::check(&life.table, dir).unwrap().len(), 2);
    assert!(checkpoint::check(&life.table, dir).unwrap().is_empty());
    assert!(dir.read_offsets(OffsetFile::LogStart).unwrap().into_values().eq([4]));
    assert_eq!(life.table.repairs().totals().repaired, 3);
}

#[test]
fn a_log_must_reach_its_high_watermark_only_after_a_complete_recovery_on_this_mount() {
    for (last_mount, lost) in [("mount", Some(8..10)), ("earlier mount", None)] {
        let disk = stopped();
        let mut life = booted(&disk, last_mount);
        life.reconciler.reconcile(image(2, &created(TOPIC, 0)), NOW);
        drop(life);
        replace_file(&*disk, "/data/replication-offset-checkpoint".as_ref(), b"0\n1\norders 0 10\n").unwrap();
        drop(booted(&disk, "mount"));
        assert_eq!(started(&disk, &created(TOPIC, 1)).replica(TOPIC).lost_tail(), lost);
    }
}
