//! The replicas that can still be elected after a crash: the tables in `reconcile::crash` and `synced_logs`.

use super::*;

const ORDERS: TopicPartition = TopicPartition { topic: TOPIC, partition: 0 };
const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";
const SYNCED_FILE: &str = "/data/drave-synced";

/// The logs that may lack records, as the controller learns it.
#[derive(Debug, PartialEq, Eq)]
enum Suspect {
    All,
    Logs(Vec<TopicPartition>),
}

const NONE: Suspect = Suspect::Logs(vec![]);

fn with_other(changes: &[Change]) -> Arc<MetadataImage> {
    image(1, &[changes, &placed(OTHER, "others", 1, 0)].concat())
}

/// Starts a process up to its unfencing.
fn start(disk: &Arc<FaultDisk>, mount: &str, changes: &[Change]) -> (BrokerProcess, Suspect) {
    let (mut life, intact) = BrokerProcess::on_mount(disk, &["/data"], mount);
    life.reconciler.reconcile(with_other(changes), NOW);
    let crashed = life.vouch();
    (life, if intact.is_empty() { Suspect::All } else { Suspect::Logs(crashed) })
}

/// A process with two synced records in the first of two topics.
fn running(changes: &[Change]) -> (Arc<FaultDisk>, BrokerProcess) {
    let disk = Arc::new(FaultDisk::new(1));
    let (life, _) = start(&disk, "first", changes);
    (0..2).for_each(|_| _ = append(&life.replica(TOPIC), "value").unwrap());
    life.replica(TOPIC).sync().unwrap();
    (disk, life)
}

fn after_power_failure(disk: &Arc<FaultDisk>, life: BrokerProcess) -> Suspect {
    drop(life);
    disk.crash();
    start(disk, "second", &created(TOPIC, 1)).1
}

#[test]
fn synced_logs_stay_electable_after_each_power_failure() {
    let (disk, life) = running(&created(TOPIC, 0));
    assert_eq!(after_power_failure(&disk, life), NONE);
    disk.crash();
    assert_eq!(start(&disk, "third", &created(TOPIC, 2)).1, NONE);
}

#[test]
fn a_log_with_write_caching_is_whole_only_on_the_same_mount_or_after_a_clean_stop() {
    let crashed = || Suspect::Logs(vec![ORDERS]);
    let cases = [
        ("first", false, NONE),
        ("second", true, NONE),
        ("second", false, crashed()),
        ("", false, crashed()),
    ];
    for (mount, is_clean, expected) in cases {
        let (disk, life) = running(&cached(0));
        if is_clean {
            close(&life);
        }
        drop(life);
        assert_eq!(start(&disk, mount, &cached(1)).1, expected, "{mount:?}");
    }
}

#[test]
fn the_same_mount_proves_nothing_after_its_directory_has_failed() {
    let (disk, life) = running(&cached(0));
    life.dirs.all()[0].fail(&std::io::Error::other("broken"));
    drop(life);
    assert_eq!(start(&disk, "first", &cached(1)).1, Suspect::Logs(vec![ORDERS]));
}

#[test]
fn a_topic_is_noted_when_it_gets_write_caching() {
    for exists in [true, false] {
        let disk = Arc::new(FaultDisk::new(1));
        let (mut life, _) = start(&disk, "first", &if exists { created(TOPIC, 0) } else { vec![] });
        life.reconciler.reconcile(with_other(&cached(0)), NOW);
        assert_eq!(after_power_failure(&disk, life), Suspect::Logs(vec![ORDERS]), "{exists}");
    }
}

#[test]
fn a_directory_that_cannot_note_write_caching_vouches_for_nothing() {
    let (disk, mut life) = running(&created(TOPIC, 0));
    disk.inject(fault(Op::Open, SYNCED_FILE, Errno::MFILE));
    life.reconciler.reconcile(with_other(&cached(0)), NOW);
    disk.heal();
    assert!(life.dirs.all()[0].is_online());
    assert_eq!(after_power_failure(&disk, life), Suspect::All);
}

#[test]
fn a_log_is_suspect_if_its_recovery_finds_a_fault() {
    let faults: [fn(&FaultDisk); 3] = [
        |disk| disk.damage(SEGMENT.as_ref(), |bytes| bytes.extend(b"torn")),
        |disk| {
            replace_file(disk, "/data/replication-offset-checkpoint".as_ref(), b"0\n1\norders 0 3\n").unwrap()
        },
        |disk| disk.inject(fault(Op::Open, "/data/orders-0/partition.metadata", Errno::BUSY)),
    ];
    for (nth, fault) in faults.into_iter().enumerate() {
        let (disk, life) = running(&created(TOPIC, 0));
        fault(&disk);
        assert_eq!(after_power_failure(&disk, life), Suspect::Logs(vec![ORDERS]), "fault {nth}");
    }
}

#[test]
fn the_logs_in_a_damaged_journal_are_suspect() {
    let (disk, life) = running(&created(TOPIC, 0));
    disk.damage("/data/drave-journal.0".as_ref(), |bytes| bytes[8] ^= 1);
    assert_eq!(after_power_failure(&disk, life), Suspect::Logs(vec![ORDERS]));
}

/// The first recovery has cut the damage, and the process ends before the controller knows.
#[test]
fn an_interrupted_start_leaves_no_evidence() {
    let (disk, life) = running(&created(TOPIC, 0));
    drop(life);
    disk.damage(SEGMENT.as_ref(), |bytes| bytes.extend(b"torn"));
    let (mut life, _) = BrokerProcess::on_mount(&disk, &["/data"], "second");
    life.reconciler.reconcile(with_other(&created(TOPIC, 1)), NOW);
    drop(life);
    assert_eq!(start(&disk, "second", &created(TOPIC, 1)).1, Suspect::All);
}

#[test]
fn a_controlled_shutdown_withdraws_the_evidence_for_good() {
    let (disk, life) = running(&created(TOPIC, 0));
    assert!(life.table.synced_logs().withdraw());
    life.vouch();
    assert_eq!(after_power_failure(&disk, life), Suspect::All);
}

#[test]
fn a_failing_disk_does_not_withdraw_the_evidence() {
    for op in [Op::Remove, Op::SyncDir] {
        let (disk, life) = running(&created(TOPIC, 0));
        disk.inject(fault(op, "/data", Errno::IO));
        assert!(!life.table.synced_logs().withdraw(), "{op:?}");
    }
}

#[test]
fn damaged_evidence_counts_as_none() {
    let (disk, life) = running(&cached(0));
    disk.damage(SYNCED_FILE.as_ref(), |bytes| bytes.truncate(5));
    assert_eq!(after_power_failure(&disk, life), Suspect::All);
}

#[test]
fn a_restorable_topic_with_write_caching_makes_its_directory_suspect() {
    for (changes, intact) in [(cached(0), 0), (created(TOPIC, 0), 1)] {
        let (disk, life) = running(&changes);
        drop(life);
        let mut life = BrokerProcess::unregistered(ME, &disk, &["/data"], JOURNAL_FILE_BYTES, || {});
        let deleted = at_newest_level(&restored_topics::deleted_for_now());
        assert_eq!(life.reconciler.intact_dirs(&deleted, |_| "second".into()).len(), intact);
    }
}

#[test]
fn below_the_newest_level_write_caching_makes_its_directory_suspect() {
    for (changes, intact) in [(cached(0), 0), (created(TOPIC, 0), 1)] {
        let (disk, life) = running(&changes);
        drop(life);
        let mut life = BrokerProcess::unregistered(ME, &disk, &["/data"], JOURNAL_FILE_BYTES, || {});
        assert_eq!(life.reconciler.intact_dirs(&image(2, &changes), |_| "second".into()).len(), intact);
    }
}
