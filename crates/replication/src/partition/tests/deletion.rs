//! The guards of deletions, and the reasons for log start offsets.

use super::*;
use crate::partition::deletion::DeletionReason::{self, *};
use crate::partition::deletion::directories::remove_marked;

fn leader(disk: &Arc<FaultDisk>, epoch: i32, settings: &[Change]) -> (BrokerProcess, Arc<Replica>) {
    let mut life = BrokerProcess::begin(disk);
    life.table.start_reasons().load(&**disk, &life.dirs.all()[0]);
    life.reconciler.reconcile(image(1, &[&created(TOPIC, epoch), settings].concat()), NOW);
    let replica = life.replica(TOPIC);
    (life, replica)
}

fn append_four(replica: &Arc<Replica>) {
    (0..4).for_each(|_| _ = append(replica, "a").unwrap());
    replica.sync().unwrap();
}

fn start(replica: &Replica) -> (Offset, Option<DeletionReason>) {
    let start = replica.published_offsets().log_start;
    (start, replica.start_reason(start))
}

#[test]
fn a_deletion_needs_the_epoch_role_and_offset_of_its_reason() {
    let (_life, replica) = leader(&Arc::new(FaultDisk::new(1)), 1, &[]);
    append_four(&replica);
    for reason in DeletionReason::ALL {
        assert!(replica.delete_before(*reason, LeaderEpoch(0), 2).is_err(), "{reason:?}");
    }
    for (reason, offset, error) in [
        (QueueConsumed, -1, ErrorCode::OffsetOutOfRange),
        (ScheduleDelivered, 5, ErrorCode::OffsetOutOfRange),
        (MirrorSource, 2, ErrorCode::NotLeaderOrFollower),
        (LeaderStart, 2, ErrorCode::FencedLeaderEpoch),
        (Compaction, 2, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(replica.delete_before(reason, LeaderEpoch(1), offset), Err(error), "{reason:?}");
    }
    assert_eq!(start(&replica), (0, None));
    assert_eq!(replica.delete_before(QueueConsumed, LeaderEpoch(1), 2), Ok(2));
    assert_eq!(replica.delete_records(2), Ok(2));
    assert_eq!(start(&replica), (2, Some(QueueConsumed)));
    assert!(DeletionReason::counts()["queue_consumed"] > 0);
}

#[test]
fn retention_is_the_reason_only_if_it_raises_the_log_start() {
    let three_batches = (3 * record("a").len()).to_string();
    let settings = [set("internal.segment.bytes", "100"), set("retention.bytes", &three_batches)];
    let (_life, replica) = leader(&Arc::new(FaultDisk::new(1)), 0, &settings);
    append_four(&replica);
    let retain = |now| (replica.retain(now).unwrap().segments, start(&replica));
    assert_eq!(retain(NOW), (1, (1, Some(RetentionSize))));
    replica.delete_records(2).unwrap();
    assert_eq!(retain(NOW), (1, (2, Some(DeleteRecords))));
    assert_eq!(retain(NOW.plus(Duration::from_hours(365 * 24))), (2, (4, Some(RetentionTime))));
}

#[test]
fn a_stored_reason_applies_only_to_its_offset() {
    let disk = Arc::new(FaultDisk::new(1));
    close(&half_deleted(&disk));
    let (life, replica) = leader(&disk, 1, &[]);
    assert_eq!(start(&replica), (4, Some(DeleteRecords)));
    replica.delete_before(QueueConsumed, LeaderEpoch(1), 5).unwrap();
    checkpoint::write_starts(&life.table, &[replica]);
    drop(life);
    assert_eq!(start(&leader(&disk, 2, &[]).1), (5, None));
}

/// Runs a retention pass at this hour, and the erasures that it finds due.
async fn maintain(life: &BrokerProcess, hour: u64) {
    let mut maintenance = maintenance_of(life);
    maintenance.round(NOW.plus(Duration::from_hours(hour)));
    maintenance.erase_due().await;
}

#[tokio::test]
async fn deleted_records_leave_the_active_segment_after_twelve_hours_despite_restarts() {
    let disk = Arc::new(FaultDisk::new(1));
    close(&half_deleted(&disk));
    for (hour, segments, has_deleted) in
        [(0, 1, true), (5, 1, true), (6, 2, true), (12, 2, false), (13, 2, false)]
    {
        let (life, replica) = leader(&disk, 1 + hour as i32, &[]);
        maintain(&life, hour).await;
        let found =
            (replica.reader().view().segment_count(), replica.reader().stores_records_below(4).unwrap());
        assert_eq!(found, (segments, has_deleted), "at hour {hour}");
        assert_eq!(read_from(&replica, 4).len(), 4 * record("old").len());
        close(&life);
    }
}

#[tokio::test]
async fn a_log_that_is_trimmed_all_the_time_is_never_rewritten() {
    let (life, replica) = leader(&Arc::new(FaultDisk::new(1)), 0, &[]);
    for hour in 0..48 {
        append_four(&replica);
        replica.delete_records(replica.published_offsets().log_end - 3).unwrap();
        maintain(&life, hour).await;
        let (view, end) = (replica.reader().view(), replica.published_offsets().log_end);
        let first = view.sealed_segments().first().map_or(view.active_base_offset(), |first| first.start);
        assert_eq!(view.size(), (end - first) as u64 * record("a").len() as u64, "all batches are whole");
        assert!(end - first <= 4 * 8, "a segment is left from hour {}", first / 4);
    }
}

#[test]
fn the_directory_of_a_current_log_is_not_removed() {
    let disk = Arc::new(FaultDisk::new(1));
    let path = leader(&disk, 0, &[]).1.path();
    assert!(remove_marked(&*disk, &path).is_err() && disk.has_dir(&path));
}
