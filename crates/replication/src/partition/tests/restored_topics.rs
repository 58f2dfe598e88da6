//! Deleted topics that are restored, or deleted for good.

use super::*;
use metadata::change::{DeletionBegun, TopicRestored};

const NEWER: Uuid = Uuid::from_u128(78);

/// The metadata after the topic was created and deleted. It can be restored.
pub(super) fn deleted_for_now() -> Vec<Change> {
    let begun = Change::DeletionBegun(DeletionBegun { id: TOPIC, at: 0 });
    [created(TOPIC, 0), vec![begun]].concat()
}

/// The restore of the topic in leader epoch 1.
pub(super) fn restored() -> Vec<Change> {
    let restored = Change::TopicRestored(TopicRestored { id: TOPIC, leader_epochs: vec![LeaderEpoch(1)] });
    [vec![restored], created(TOPIC, 1).split_off(1)].concat()
}

/// The times at which a broker restarts after a power failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    Never,
    AfterDeletion,
    /// It learns of the deletion only then.
    BeforeDeletion,
}

fn restarted(life: BrokerProcess, disk: &Arc<FaultDisk>) -> BrokerProcess {
    drop(life);
    disk.crash();
    BrokerProcess::begin(disk)
}

#[test]
fn a_restored_topic_has_its_records_and_no_deleted_ones() {
    for restart in [Restart::Never, Restart::AfterDeletion, Restart::BeforeDeletion] {
        for has_newer in [false, true] {
            let disk = Arc::new(FaultDisk::new(51));
            let mut life = half_deleted(&disk);
            let before = read_from(&life.replica(TOPIC), 4);
            if restart == Restart::BeforeDeletion {
                life = restarted(life, &disk);
            }
            let newer = if has_newer { created(NEWER, 0) } else { vec![] };
            let deleted_once = [deleted_for_now(), newer].concat();
            life.reconciler.reconcile(image(2, &deleted_once), NOW);
            if has_newer {
                assert_eq!(append(&life.replica(NEWER), "new"), Ok(0), "{restart:?}");
            }
            assert_eq!(life.names().iter().filter(|name| name.ends_with("-stray")).count(), 1);
            if restart == Restart::AfterDeletion {
                life = restarted(life, &disk);
                life.reconciler.reconcile(image(2, &deleted_once), NOW);
            }
            let gone = if has_newer { vec![deleted(NEWER)] } else { vec![] };
            life.reconciler.reconcile(image(3, &[deleted_once, gone, restored()].concat()), NOW);
            let replica = life.replica(TOPIC);
            let offsets = replica.published_offsets();
            let found = (offsets.log_start, offsets.high_watermark, offsets.log_end);
            assert_eq!(found, (4, 8, 8), "{restart:?}, {has_newer}");
            assert_eq!(read_from(&replica, 4), before);
            assert_eq!(append(&replica, "more"), Ok(8));
        }
    }
}

#[test]
fn a_deletion_rewrites_the_checkpoints_only_once_its_name_is_needed() {
    let disk = Arc::new(FaultDisk::new(50));
    let mut life = half_deleted(&disk);
    let rows = |life: &BrokerProcess| {
        let rows = checkpoint::ALL.iter().map(|file| life.dirs.all()[0].read_offsets(*file).unwrap().len());
        rows.sum::<usize>()
    };
    life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
    assert_eq!((rows(&life), life.reconciler.is_waiting()), (3, false));
    life.reconciler.reconcile(image(3, &[deleted_for_now(), created(NEWER, 0)].concat()), NOW);
    assert_eq!(rows(&life), 0);
}

#[test]
fn a_topic_that_is_deleted_for_good_leaves_no_directory() {
    for restarts in [false, true] {
        let disk = Arc::new(FaultDisk::new(52));
        let mut life = half_deleted(&disk);
        let confirmed = life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
        assert!(confirmed.topics.is_empty(), "it can be restored");
        assert!(life.deletions.try_recv().is_err());
        if restarts {
            life = restarted(life, &disk);
        }
        let changes = [deleted_for_now(), vec![deleted(TOPIC)], created(NEWER, 0)].concat();
        assert_eq!(life.reconciler.reconcile(image(3, &changes), NOW).topics, [TOPIC]);
        assert_eq!(life.deletions.try_recv().unwrap().due, NOW.mono);
        assert_eq!(append(&life.replica(NEWER), "new"), Ok(0));
        assert!(!life.names().iter().any(|name| name.ends_with("-stray")), "{:?}", life.names());
    }
}

/// An empty log in the place of the restored one could replace those of other replicas.
#[test]
fn a_restored_log_waits_until_its_directory_can_be_renamed() {
    let disk = Arc::new(FaultDisk::new(53));
    let mut life = half_deleted(&disk);
    life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
    disk.inject(fault(Op::Rename, "/data", Errno::MFILE));
    let changes = [deleted_for_now(), restored()].concat();
    life.reconciler.reconcile(image(3, &changes), NOW);
    let at = TopicPartition { topic: TOPIC, partition: 0 };
    assert_eq!(life.table.get(at).err(), Some(ErrorCode::KafkaStorageError));
    assert!(life.reconciler.is_waiting());
    disk.heal();
    life.reconciler.reconcile(image(3, &changes), NOW);
    assert_eq!(append(&life.replica(TOPIC), "more"), Ok(8));
}

/// Removes the directory of the deleted topic, or only its files whose names end with `suffix`.
fn remove_kept(life: &BrokerProcess, suffix: Option<&str>) {
    let dir = life.dirs.all()[0].partitions().unwrap().remove(0).path;
    if let Some(suffix) = suffix {
        let files = life.disk.list(&dir).unwrap().into_iter().filter(|file| file.name.ends_with(suffix));
        files.for_each(|file| life.disk.remove(&dir.join(file.name)).unwrap());
        life.disk.sync_dir(&dir).unwrap();
    } else {
        life.disk.remove(&dir).unwrap();
        life.disk.sync_dir(dir.parent().unwrap()).unwrap();
    }
}

#[test]
fn a_missing_log_is_not_replaced_until_its_replica_is_blank() {
    let at = TopicPartition { topic: TOPIC, partition: 0 };
    for suffix in [None, Some(""), Some(".log")] {
        let disk = Arc::new(FaultDisk::new(54));
        let mut life = half_deleted(&disk);
        life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
        remove_kept(&life, suffix);
        let mut changes = [deleted_for_now(), restored()].concat();
        for restarts in [false, true] {
            if restarts {
                life = restarted(life, &disk);
            }
            assert_eq!(life.reconciler.reconcile(image(3, &changes), NOW).missing.len(), 1, "{suffix:?}");
            assert_eq!(life.table.get(at).err(), Some(ErrorCode::KafkaStorageError));
        }
        let Some(Change::PartitionChanged(PartitionChanged { partition, .. })) = changes.last_mut() else {
            unreachable!()
        };
        (partition.leader, partition.isr, partition.blank) = (None, vec![], vec![BrokerId(ME)]);
        assert_eq!(life.reconciler.reconcile(image(4, &changes), NOW).missing, []);
        let offsets = life.replica(TOPIC).published_offsets();
        assert_eq!(offsets.log_start, offsets.log_end);
        assert_eq!(life.names(), ["orders-0"]);
    }
}

#[test]
fn a_directory_without_a_topic_id_does_not_replace_a_restored_log() {
    let disk = Arc::new(FaultDisk::new(55));
    let mut life = half_deleted(&disk);
    life.reconciler.reconcile(image(2, &deleted_for_now()), NOW);
    disk.create_dir("/data/orders-0".as_ref()).unwrap();
    life.reconciler.reconcile(image(3, &[deleted_for_now(), restored()].concat()), NOW);
    assert_eq!(append(&life.replica(TOPIC), "more"), Ok(8));
}
