//! Logs that a starting broker finds where the metadata does not expect them.

use super::*;
use crate::partition::reconcile::{Adoption, adoptions, unexpected_logs};
use metadata::change::BrokerRegistration;
use storage::checkpoint::write_topic_id;

const AT: TopicPartition = TopicPartition { topic: TOPIC, partition: 0 };

/// A disk on which the log with the offsets 4..8 was moved from the first log directory to `to`.
fn moved(to: &str) -> Arc<FaultDisk> {
    let disk = Arc::new(FaultDisk::new(5));
    drop(begin(&disk));
    drop(half_deleted(&disk));
    disk.rename("/data/orders-0".as_ref(), to.as_ref()).unwrap();
    disk
}

fn begin(disk: &Arc<FaultDisk>) -> BrokerProcess {
    BrokerProcess::begin_in(disk, &["/data", "/more", "/third"])
}

fn dir(life: &BrokerProcess, nth: usize) -> Uuid {
    life.dirs.all()[nth].id()
}

fn edited(mut changes: Vec<Change>, edit: impl FnOnce(&mut PartitionImage)) -> Arc<MetadataImage> {
    let Some(Change::PartitionChanged(changed)) = changes.last_mut() else { panic!("no partition") };
    edit(&mut changed.partition);
    image(2, &changes)
}

fn recovering(partition: &mut PartitionImage) {
    (partition.leader, partition.isr) = (None, vec![]);
    partition.recovery.restored = partition.replica_brokers().collect();
}

#[test]
fn an_adopted_log_keeps_its_log_start_offset_also_after_a_crash() {
    for crashes in [false, true] {
        let disk = moved("/more/orders-0");
        let mut life = begin(&disk);
        let (from, to) = (Uuid::from_u128(1), dir(&life, 1));
        let adopted = adoptions(&mut life.reconciler, &image(2, &created(TOPIC, 1))).unwrap();
        assert_eq!(adopted, [Adoption { at: AT, from, to }]);
        if crashes {
            drop(life);
            life = begin(&disk);
        }
        life.reconciler.reconcile(edited(created(TOPIC, 1), |it| it.replicas[0].directory = to), NOW);
        let offsets = life.replica(TOPIC).published_offsets();
        assert_eq!((offsets.log_start, offsets.log_end, life.names()), (4, 8, vec![]));
    }
}

#[test]
fn an_adopted_log_keeps_its_log_start_offset_without_its_row() {
    let disk = moved("/more/orders-0");
    disk.remove("/data/log-start-offset-checkpoint".as_ref()).unwrap();
    let mut life = begin(&disk);
    let to = adoptions(&mut life.reconciler, &image(2, &created(TOPIC, 1))).unwrap()[0].to;
    life.reconciler.reconcile(edited(created(TOPIC, 1), |it| it.replicas[0].directory = to), NOW);
    assert_eq!(life.replica(TOPIC).published_offsets().log_start, 4);
}

#[test]
fn the_empty_log_that_stands_in_for_a_missing_one_is_missing_after_another_restore() {
    let disk = moved("/more/elsewhere");
    let missing = || {
        let report = unexpected_logs(&begin(&disk).reconciler, &edited(created(TOPIC, 1), recovering));
        report.is_some_and(|report| report.missing == [AT])
    };
    let without_log = |partition: &mut PartitionImage| {
        recovering(partition);
        partition.blank = vec![BrokerId(ME)];
    };
    begin(&disk).reconciler.reconcile(edited(created(TOPIC, 1), without_log), NOW);
    assert!(missing());
    let mut life = begin(&disk);
    life.reconciler.reconcile(image(3, &created(TOPIC, 2)), NOW);
    append(&life.replica(TOPIC), "new").unwrap();
    drop(life);
    assert!(!missing());
}

#[test]
fn a_stray_a_remnant_of_a_move_or_a_second_log_is_not_adopted() {
    const ID: &str = "0123456789abcdef0123456789abcdef";
    let count = |disk: Arc<FaultDisk>, is_released: bool| {
        let mut life = begin(&disk);
        let released = image::ReplicaPlacement { broker: BrokerId(ME), directory: dir(&life, 1) };
        let image = edited(created(TOPIC, 1), |it| it.released.extend(is_released.then_some(released)));
        adoptions(&mut life.reconciler, &image)
            .map(|adopted| adopted.len())
            .map_err(|error| error.to_string())
    };
    let beside = |path: &str| {
        let disk = moved("/more/orders-0");
        disk.create_dir(path.as_ref()).unwrap();
        write_topic_id(&*disk, path.as_ref(), TOPIC).unwrap();
        disk
    };
    assert_eq!(count(moved(&format!("/more/orders-0.{ID}-stray")), false), Ok(0));
    assert_eq!(count(moved("/more/orders-0"), true), Ok(0));
    assert_eq!(count(beside(&format!("/more/orders-0.{ID}-future")), false), Ok(0));
    assert_eq!(count(beside("/data/orders-0"), false), Ok(0));
    assert!(
        count(beside("/third/orders-0"), false).unwrap_err().contains("/more/orders-0 and /third/orders-0")
    );
}

#[test]
fn outdated_metadata_is_told_of_missing_and_unlisted_logs() {
    let disk = moved("/more/elsewhere");
    let report = unexpected_logs(&begin(&disk).reconciler, &edited(created(TOPIC, 1), recovering)).unwrap();
    assert_eq!((report.missing, report.unexpected), (vec![AT], vec![]));

    let life = begin(&moved("/more/orders-0"));
    assert_eq!(unexpected_logs(&life.reconciler, &edited(created(TOPIC, 1), recovering)), None);
    let on_another_broker = |partition: &mut PartitionImage| {
        partition.replicas[0].broker = BrokerId(2);
        recovering(partition);
    };
    let report = unexpected_logs(&life.reconciler, &edited(created(TOPIC, 1), on_another_broker)).unwrap();
    assert_eq!((report.missing, report.unexpected), (vec![], vec![(AT, dir(&life, 1))]));
    let registered = [vec![Change::BrokerRegistered(BrokerRegistration::example(ME))], created(TOPIC, 1)];
    assert_eq!(unexpected_logs(&life.reconciler, &edited(registered.concat(), on_another_broker)), None);
}

#[test]
fn a_topic_that_was_deleted_after_the_backup_returns_with_its_records() {
    let mut life = begin(&moved(&format!("/data/orders-0.{}-stray", TOPIC.simple())));
    let image = edited(created(TOPIC, 1), recovering);
    assert_eq!(unexpected_logs(&life.reconciler, &image), None);
    life.reconciler.reconcile(image, NOW);
    assert_eq!(life.replica(TOPIC).published_offsets().log_end, 8);
    assert!(life.table.strays().all().is_empty());
}

#[test]
fn the_log_of_an_unknown_topic_is_reported_at_each_start() {
    let disk = moved("/more/orders-0");
    for _ in 0..2 {
        let mut life = begin(&disk);
        life.reconciler.reconcile(image(2, &[]), NOW);
        assert_eq!(life.table.strays().all().len(), 1);
    }
}

#[test]
fn with_write_caching_a_blank_replica_syncs_its_copy_once_before_it_can_join_the_isr() {
    let disk = Arc::new(FaultDisk::new(5));
    let mut leader = BrokerProcess::begin(&Arc::new(FaultDisk::new(6)));
    leader.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append(&leader.replica(TOPIC), "old").unwrap();
    let records = read_all(&leader.replica(TOPIC));
    let mut life = BrokerProcess::begin(&disk);
    let copying = |partition: &mut PartitionImage| {
        partition.replicas.push(image::ReplicaPlacement { broker: BrokerId(2), directory: Uuid::nil() });
        (partition.leader, partition.isr) = (Some(BrokerId(2)), vec![BrokerId(2)]);
        (partition.adding, partition.blank) = (vec![BrokerId(ME)], vec![BrokerId(ME)]);
    };
    let mut copying = edited(created(TOPIC, 0), copying);
    Arc::make_mut(&mut copying).apply_all(&[set("drave.write.caching", "true")]).unwrap();
    life.reconciler.reconcile(copying, NOW);
    life.pace(CommitPace::Held);
    let replica = life.replica(TOPIC);
    let may_acknowledge = |offset, records: &Bytes, high_watermark| {
        let fetched_at = crate::partition::replica::FetchedAt { epoch: LeaderEpoch(0), offset };
        let leader = crate::partition::replica::LeaderOffsets { high_watermark, log_start: 0 };
        replica.append_fetched(fetched_at, records, leader, NOW).unwrap();
        replica.position(LeaderEpoch(0)).unwrap().may_acknowledge
    };
    assert!(may_acknowledge(0, &records, 2), "the leader has more");
    life.commit();
    assert!(!may_acknowledge(1, &Bytes::new(), 1));
    life.commit();
    assert!(may_acknowledge(1, &Bytes::new(), 1));
}

#[test]
fn a_released_log_is_kept_if_the_other_replicas_have_failed_since() {
    let unclean = Change::UncleanElection(metadata::change::UncleanElection { topic: TOPIC, index: 9 });
    for (isr, later, is_kept) in [(true, None, false), (false, None, true), (true, Some(unclean), true)] {
        for restarts in [false, true] {
            let disk = Arc::new(FaultDisk::new(5));
            let mut life = half_deleted(&disk);
            if restarts {
                drop(life);
                life = BrokerProcess::begin(&disk);
            }
            let mut image = edited(created(TOPIC, 1), |partition| {
                partition.released = partition.replicas.clone();
                partition.replicas[0].broker = BrokerId(2);
                partition.leader = isr.then_some(BrokerId(2));
                partition.isr = Vec::from_iter(partition.leader);
            });
            Arc::make_mut(&mut image).apply_all(later.as_slice()).unwrap();
            life.reconciler.reconcile(image, NOW);
            assert_eq!(life.names()[0].ends_with("-stray"), is_kept, "{isr} {later:?} {restarts}");
        }
    }
}
