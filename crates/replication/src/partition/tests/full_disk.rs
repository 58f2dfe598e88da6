//! A full disk: records are refused, everything else goes on, and deletions make room.

use super::*;
use metadata::controller::OFFSETS_TOPIC;

/// A broker with some records on a disk without a free byte.
fn on_a_full_disk(seed: u64) -> (Arc<FaultDisk>, BrokerProcess) {
    let disk = Arc::new(FaultDisk::new(seed));
    let mut life = BrokerProcess::begin(&disk);
    life.disk.refill();
    life.reconciler.reconcile(image(1, &both_topics(0)), NOW);
    append(&life.replica(TOPIC), "fits").unwrap();
    disk.set_capacity(disk.used());
    (disk, life)
}

fn both_topics(epoch: i32) -> Vec<Change> {
    [created(TOPIC, epoch), placed(OTHER, "others", 1, epoch)].concat()
}

/// Appends until a record is refused. The first ones may use the reserve.
fn append_until_full(replica: &Arc<Replica>) -> Offset {
    (0..20).find(|_| append(replica, "more").is_err()).expect("the disk is full")
}

#[test]
fn a_full_disk_refuses_records_and_serves_the_others() {
    let (disk, life) = on_a_full_disk(4);
    let replica = life.replica(TOPIC);
    let kept = 1 + append_until_full(&replica);
    assert!(life.dirs.all()[0].is_online());
    assert_eq!(append(&life.replica(OTHER), "nor this"), Err(ErrorCode::KafkaStorageError));
    assert_eq!(replica.published_offsets().log_end, kept);
    assert!(!read_all(&replica).is_empty());
    life.disk.refill();
    assert_eq!(append(&replica, "still full"), Err(ErrorCode::KafkaStorageError));
    disk.heal();
    life.disk.refill();
    assert_eq!(append(&replica, "fits again"), Ok(kept));
}

#[test]
fn a_deleted_topic_makes_room_on_a_full_disk() {
    let disk = Arc::new(FaultDisk::new(5));
    let mut life = BrokerProcess::begin(&disk);
    life.disk.refill();
    life.reconciler.reconcile(image(1, &both_topics(0)), NOW);
    let large = "x".repeat(100_000);
    (0..30).for_each(|_| _ = append(&life.replica(OTHER), &large).unwrap());
    disk.set_capacity(disk.used());
    append_until_full(&life.replica(TOPIC));
    let deleted = [both_topics(0), vec![deleted(OTHER)]].concat();
    life.reconciler.reconcile(image(2, &deleted), NOW);
    let deletion = life.deletions.try_recv().expect("the directory was renamed");
    disk.remove(&deletion.path).unwrap();
    life.disk.refill();
    append(&life.replica(TOPIC), "fits").unwrap();
}

#[test]
fn a_broker_starts_on_a_full_disk_after_a_crash() {
    let (disk, life) = on_a_full_disk(6);
    let end = life.replica(TOPIC).published_offsets().log_end;
    drop(life);
    let mut life = BrokerProcess::begin(&disk);
    assert!(life.dirs.all()[0].has_boot_record());
    life.reconciler.reconcile(image(2, &both_topics(1)), NOW);
    assert_eq!(life.replica(TOPIC).published_offsets().log_end, end);
    assert!(!read_all(&life.replica(TOPIC)).is_empty());
    assert!(life.dirs.all()[0].space().is_full());
}

/// Consumers could not commit offsets if all brokers had full disks, and no follower remained in the ISR.
#[test]
fn replicas_of_coordinators_use_half_of_the_reserve() {
    let disk = Arc::new(FaultDisk::new(8));
    let mut life = BrokerProcess::begin(&disk);
    life.disk.refill();
    let topics = [created(TOPIC, 0), placed(OTHER, OFFSETS_TOPIC, 1, 0)];
    life.reconciler.reconcile(image(1, &topics.concat()), NOW);
    disk.set_capacity(disk.used());
    append_until_full(&life.replica(TOPIC));
    assert!(!life.replica(TOPIC).has_space() && life.replica(OTHER).has_space());
    let dir = &life.dirs.all()[0];
    for nth in 0..12 {
        dir.run(|disk| replace_file(disk, &dir.path().join(format!("{nth}")), &[1; 60_000])).unwrap();
    }
    assert!(!life.replica(OTHER).has_space());
}

/// Otherwise a disk would be full before anybody could react.
#[test]
fn only_records_of_clients_leave_space_free() {
    let disk = Arc::new(FaultDisk::new(9));
    disk.set_capacity(1 << 30);
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let replica = life.replica(TOPIC);
    life.disk.measure(Some(1 << 30));
    assert_eq!(append(&replica, "refused"), Err(ErrorCode::KafkaStorageError));
    assert!(replica.has_space(), "as a follower");
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(b"offset"), &[]);
    assert_eq!(replica.append_as_coordinator(batch.finish().unwrap(), None, LeaderEpoch(0), NOW), Ok(1));
    life.disk.measure(Some(0));
    assert_eq!(append(&replica, "accepted"), Ok(1));
}

/// Another replica that is in sync takes over. Without one, this broker remains the leader for reads.
#[test]
fn a_leader_on_a_full_disk_asks_for_another_one() {
    let (_disk, mut life) = on_a_full_disk(7);
    append_until_full(&life.replica(TOPIC));
    assert_eq!(failed_with_isr(&mut life, 2, &[ME]), []);
    let expected = FailedLog { topic: TOPIC, partition: 0, leader_epoch: LeaderEpoch(0), waits: true };
    assert_eq!(failed_with_isr(&mut life, 3, &[ME, 2]), [expected]);
    assert!(life.reconciler.is_waiting(), "the report is repeated");
}

/// Applies an image with this ISR. Returns the logs that are reported as failed.
fn failed_with_isr(life: &mut BrokerProcess, index: u64, isr: &[i32]) -> Vec<FailedLog> {
    let mut changes = both_topics(0);
    changes.push(Change::PartitionChanged(PartitionChanged {
        topic: TOPIC,
        partition: PartitionImage {
            isr: isr.iter().copied().map(BrokerId).collect(),
            ..partition_of(&changes, TOPIC)
        },
    }));
    life.reconciler.reconcile(image(index, &changes), NOW).failed
}

fn partition_of(changes: &[Change], topic: Uuid) -> PartitionImage {
    let at = TopicPartition { topic, partition: 0 };
    PartitionImage::clone(image(1, changes).topics.partition(at).unwrap())
}
