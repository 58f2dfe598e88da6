//! A leader and a follower. One of them is under test, and the test plays the other.

use super::trio::DecidedPartition;
use super::*;
use crate::partition::deletion::DeletionReason;
use crate::partition::replica::{FetchedAt, FollowerRead, FollowerReadResult, LeaderOffsets};
use crate::partition::truncation;
use metadata::change::BrokerFencingChanged;
use metadata::image::BrokerRegistration;

/// Broker 1 with a partition whose ISR is `leader` alone.
fn begin(disk: &Arc<FaultDisk>, leader: i32, configs: &[(&str, &str)]) -> BrokerProcess {
    let mut life = BrokerProcess::begin(disk);
    life.reconciler.reconcile(led_by(leader, 0, configs), NOW);
    life
}

pub(super) fn truth(leader: i32, epoch: i32, isr: &[i32]) -> DecidedPartition {
    let brokers = DecidedPartition::unfenced([1, 2, 3]);
    let leader = Some(BrokerId(leader));
    DecidedPartition {
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: vec![],
        brokers,
        caches_writes: false,
    }
}

fn led_by(leader: i32, epoch: i32, configs: &[(&str, &str)]) -> Arc<MetadataImage> {
    let mut image = (*truth(leader, epoch, &[leader]).image(epoch as usize)).clone();
    image.apply_all(&configs.iter().map(|(key, value)| set(key, value)).collect::<Vec<_>>()).unwrap();
    Arc::new(image)
}

/// A batch from the leader of epoch 0.
pub(super) fn batch_at(offset: Offset) -> Bytes {
    batch_with_value(offset, b"a")
}

fn batch_with_value(offset: Offset, value: &[u8]) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(value), &[]);
    let mut batch = batch.finish().unwrap();
    batch.assign(offset, LeaderEpoch(0));
    batch.to_bytes()
}

#[test]
fn a_follower_joins_the_isr_even_if_its_read_fails() {
    let disk = Arc::new(FaultDisk::new(20));
    let life = begin(&disk, 1, &[]);
    let replica = life.replica(TOPIC);
    for value in ["a", "b", "c"] {
        replica.append(LeaderAppend { records: record(value), acks: Acks::Leader }, NOW).unwrap();
    }
    disk.inject(fault(Op::Read, "/data", Errno::IO));
    let FollowerReadResult { found, isr_change } = replica.read_as_follower(first_read(), NOW.mono);
    assert_eq!(found.unwrap_err(), ErrorCode::KafkaStorageError);
    assert_eq!(isr_change.unwrap().isr, [(1, 1), (2, 2)].map(registered));
}

/// The low watermark guarantees that no replica brings deleted records back.
#[test]
fn a_follower_reports_its_log_start_only_when_durable() {
    let disk = Arc::new(FaultDisk::new(21));
    let life = begin(&disk, 2, &[]);
    let replica = life.replica(TOPIC);
    assert_eq!(log_start_after_fetch(&replica, 0), (0, true));
    assert_eq!(log_start_after_fetch(&replica, 2), (0, false));
    assert_eq!(replica.start_reason(2), Some(DeletionReason::LeaderStart));
    replica.sync().unwrap();
    checkpoint::write_starts(&life.table, std::slice::from_ref(&replica));
    let position = replica.position(LeaderEpoch(0)).unwrap();
    assert_eq!((position.log_start, position.is_log_start_checkpointed), (2, true));
    drop((replica, life));
    disk.crash();
    assert_eq!(begin(&disk, 2, &[]).replica(TOPIC).published_offsets().log_start, 2);
}

/// Appends a record from a leader with the log start `leader_start`. Returns the log start that the follower reports
/// next, and whether the newest one is checkpointed.
fn log_start_after_fetch(replica: &Arc<Replica>, leader_start: Offset) -> (Offset, bool) {
    let asked = FetchedAt { epoch: LeaderEpoch(0), offset: replica.published_offsets().log_end };
    let marks = LeaderOffsets { high_watermark: asked.offset + 1, log_start: leader_start };
    replica.append_fetched(asked, &batch_at(asked.offset), marks, NOW).unwrap();
    let position = replica.position(LeaderEpoch(0)).unwrap();
    (position.log_start, position.is_log_start_checkpointed)
}

#[test]
fn pending_records_are_committed_after_write_caching_ends() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(20)));
    life.reconciler.reconcile(DecidedPartition { caches_writes: true, ..truth(1, 0, &[1, 2]) }.image(0), NOW);
    let replica = life.replica(TOPIC);
    life.pace(CommitPace::Held);
    append(&replica, "a").unwrap();
    life.reconciler.reconcile(truth(1, 0, &[1, 2]).image(1), NOW);
    replica.read_as_follower(read_at(2, 1), NOW.mono).found.unwrap();
    assert_eq!(replica.published_offsets().high_watermark, 0);
    life.commit();
    assert_eq!(replica.published_offsets().high_watermark, 1);
}

/// The follower may have truncated records that it acknowledged in another epoch.
#[test]
fn fetches_with_another_leader_epoch_are_rejected() {
    let mut life = begin(&Arc::new(FaultDisk::new(20)), 1, &[]);
    life.reconciler.reconcile(led_by(1, 1, &[]), NOW);
    let replica = life.replica(TOPIC);
    replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    let fenced = ErrorCode::FencedLeaderEpoch;
    let unknown = ErrorCode::UnknownLeaderEpoch;
    for (current_epoch, expected) in [(-1, Err(fenced)), (0, Err(fenced)), (2, Err(unknown)), (1, Ok(1))] {
        let read = FollowerRead {
            from: BrokerId(2),
            broker_epoch: BrokerEpoch(2),
            wanted: ReadPosition {
                offset: 1,
                current_epoch: LeaderEpoch(current_epoch),
                last_epoch: LeaderEpoch(1),
            },
            log_start: 0,
            max_bytes: 100,
            at_least_one: true,
            is_throttled: false,
        };
        let FollowerReadResult { found, isr_change } = replica.read_as_follower(read, NOW.mono);
        assert_eq!(found.map(|found| found.seen.log_end), expected, "{current_epoch}");
        assert_eq!(isr_change.is_some(), expected.is_ok(), "{current_epoch}");
    }
}

/// The log end is the same as at the time of the request: only the epoch shows that the response is late.
#[test]
fn responses_from_an_older_leader_epoch_are_ignored() {
    let mut life = begin(&Arc::new(FaultDisk::new(22)), 2, &[]);
    let replica = life.replica(TOPIC);
    let marks = LeaderOffsets { high_watermark: 0, log_start: 0 };
    let append = |asked: FetchedAt| replica.append_fetched(asked, &batch_at(asked.offset), marks, NOW);
    assert_eq!(append(FetchedAt { epoch: LeaderEpoch(0), offset: 0 }), Ok(1));
    life.reconciler.reconcile(led_by(3, 1, &[]), NOW);
    let late = FetchedAt { epoch: LeaderEpoch(0), offset: 1 };
    let fenced = Err(ErrorCode::FencedLeaderEpoch);
    assert_eq!(append(late), fenced);
    assert_eq!(truncation::truncate_by_epoch(&life.table, &replica, late, LeaderEpoch::NONE, 0, NOW), fenced);
    assert_eq!(truncation::restart_at(&life.table, &replica, late, 7, NOW), fenced);
    assert_eq!((replica.published_offsets().log_start, replica.published_offsets().log_end), (0, 1));
    assert_eq!(append(FetchedAt { epoch: LeaderEpoch(1), offset: 1 }), Ok(2));
}

/// A checkpointed log start above the truncation offset would hide the records appended there next.
#[test]
fn records_appended_after_truncating_below_the_log_start_survive_a_crash() {
    let disk = Arc::new(FaultDisk::new(31));
    let mut life = begin(&disk, 2, &[]);
    let replica = life.replica(TOPIC);
    let append = |offset, high_watermark, log_start| {
        let epoch = replica.published_offsets().leader_epoch;
        let marks = LeaderOffsets { high_watermark, log_start };
        replica.append_fetched(FetchedAt { epoch, offset }, &batch_at(offset), marks, NOW).unwrap();
    };
    append(0, 1, 0);
    append(1, 2, 2);
    checkpoint::write(&life.table, &life.dirs.all()[0], checkpoint::ALL).unwrap();
    checkpoint::write_starts(&life.table, std::slice::from_ref(&replica));
    life.reconciler.reconcile(led_by(2, 1, &[]), NOW);
    let asked = FetchedAt { epoch: LeaderEpoch(1), offset: 2 };
    assert_eq!(truncation::truncate_by_epoch(&life.table, &replica, asked, LeaderEpoch(0), 1, NOW), Ok(1));
    assert_eq!(replica.start_reason(1), None);
    append(1, 1, 1);
    append(2, 2, 2);
    let position = replica.position(LeaderEpoch(1)).unwrap();
    assert_eq!((position.log_start, position.is_log_start_checkpointed), (1, false));
    drop((replica, life));
    let marks = begin(&disk, 2, &[]).replica(TOPIC).published_offsets();
    assert_eq!((marks.log_start, marks.high_watermark, marks.log_end), (1, 1, 3));
}

/// The leader has no epochs to compare below its log start: a follower could keep records there that no other log has.
#[test]
fn followers_below_the_leaders_first_epoch_restart_at_its_log_start() {
    let mut life = begin(&Arc::new(FaultDisk::new(22)), 2, &[]);
    let replica = life.replica(TOPIC);
    truncation::restart_at(&life.table, &replica, FetchedAt { epoch: LeaderEpoch(0), offset: 0 }, 95, NOW)
        .unwrap();
    assert_eq!(replica.start_reason(95), Some(DeletionReason::BehindLeader));
    life.reconciler.reconcile(led_by(1, 4, &[]), NOW);
    replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    let diverging = |offset, last_epoch| {
        let wanted = ReadPosition { offset, current_epoch: LeaderEpoch(4), last_epoch };
        let found = replica.read_as_follower(FollowerRead { wanted, ..first_read() }, NOW.mono).found;
        found.map(|found| found.diverging_epoch)
    };
    assert_eq!(diverging(96, LeaderEpoch(3)), Ok(Some((LeaderEpoch(3), 95))));
    assert_eq!(diverging(95, LeaderEpoch(3)), Err(ErrorCode::OffsetOutOfRange), "it has to restart there");
    assert_eq!(diverging(94, LeaderEpoch(3)), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(diverging(95, LeaderEpoch::NONE), Ok(None));
    assert_eq!(diverging(96, LeaderEpoch(4)), Ok(None));
}

/// After an unclean election, the old high watermark would show records of the new leader before they are committed.
#[test]
fn a_restart_does_not_restore_a_high_watermark_from_before_a_truncation() {
    let disk = Arc::new(FaultDisk::new(24));
    let mut life = begin(&disk, 2, &[]);
    let replica = life.replica(TOPIC);
    let fetched = |offset, high_watermark| {
        let epoch = replica.published_offsets().leader_epoch;
        let marks = LeaderOffsets { high_watermark, log_start: 0 };
        replica.append_fetched(FetchedAt { epoch, offset }, &batch_at(offset), marks, NOW).unwrap()
    };
    assert_eq!((fetched(0, 1), fetched(1, 2)), (1, 2));
    checkpoint::write(&life.table, &replica.dir(), checkpoint::ALL).unwrap();
    life.reconciler.reconcile(led_by(2, 1, &[]), NOW);
    truncation::truncate_by_epoch(
        &life.table,
        &replica,
        FetchedAt { epoch: LeaderEpoch(1), offset: 2 },
        LeaderEpoch(0),
        1,
        NOW,
    )
    .unwrap();
    fetched(1, 1);
    drop((replica, life));
    assert_eq!(begin(&disk, 2, &[]).replica(TOPIC).published_offsets().high_watermark, 1);
}

#[test]
fn a_follower_fetches_on_after_a_partial_append() {
    let disk = Arc::new(FaultDisk::new(21));
    let life = begin(&disk, 2, &[("segment.bytes", "1048576")]);
    let replica = life.replica(TOPIC);
    let sent = |offset| batch_with_value(offset, &[0; 700_000]);
    let marks = LeaderOffsets { high_watermark: 0, log_start: 0 };
    let append = |offset, records: &Bytes| {
        replica.append_fetched(FetchedAt { epoch: LeaderEpoch(0), offset }, records, marks, NOW)
    };
    disk.inject(fault(Op::Open, "/data", Errno::MFILE));
    append(0, &[sent(0), sent(1)].concat().into()).unwrap_err();
    disk.heal();
    assert_eq!(replica.position(LeaderEpoch(0)).unwrap().offset, 1);
    assert_eq!(append(1, &sent(1)), Ok(2));
}

/// A replica in the ELR may have the records, and may still be elected.
#[test]
fn records_are_not_deleted_while_the_isr_is_too_small() {
    let life = begin(&Arc::new(FaultDisk::new(32)), 1, &[("min.insync.replicas", "2")]);
    assert_eq!(life.replica(TOPIC).delete_records(-1), Err(ErrorCode::NotEnoughReplicas));
}

#[test]
fn a_leader_that_shuts_down_still_proposes_isr_changes() {
    let mut life = begin(&Arc::new(FaultDisk::new(23)), 1, &[]);
    let mut image = (*led_by(1, 1, &[])).clone();
    let shuts_down = |broker| BrokerFencingChanged { broker, fenced: false, shutting_down: true };
    image.apply_all(&[Change::BrokerFencingChanged(shuts_down(BrokerId(1)))]).unwrap();
    life.reconciler.reconcile(Arc::new(image), NOW);
    let read = FollowerRead {
        from: BrokerId(2),
        broker_epoch: BrokerEpoch(2),
        wanted: ReadPosition { offset: 0, current_epoch: LeaderEpoch(1), last_epoch: LeaderEpoch::NONE },
        log_start: 0,
        max_bytes: 100,
        at_least_one: true,
        is_throttled: false,
    };
    let isr_change = life.replica(TOPIC).read_as_follower(read, NOW.mono).isr_change;
    assert_eq!(isr_change.map(|change| change.isr), Some([(1, 1), (2, 2)].map(registered).into()));
}

/// The high watermark waits for caught-up followers outside the ISR, but only if they can join it.
#[test]
fn the_high_watermark_ignores_a_follower_with_a_failed_log_directory() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(25)));
    life.reconciler.reconcile(truth(1, 0, &[1, 2, 3]).image(0), NOW);
    let replica = life.replica(TOPIC);
    let fetch = |from, offset| replica.read_as_follower(read_at(from, offset), NOW.mono);
    assert!([2, 3].map(|from| fetch(from, 0)).iter().all(|fetched| fetched.isr_change.is_none()));
    replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    assert_eq!(fetch(2, 1).isr_change, None);
    assert_eq!(replica.published_offsets().high_watermark, 0);
    let shrunk = DecidedPartition { partition_epoch: PartitionEpoch(1), ..truth(1, 0, &[1, 2]) };
    let mut image = (*shrunk.image(1)).clone();
    let mut broker = BrokerRegistration::clone(image.brokers.get(BrokerId(3)).unwrap());
    broker.failed.append(&mut broker.directories);
    image.apply_all(&[Change::BrokerRegistered(broker)]).unwrap();
    life.reconciler.reconcile(Arc::new(image), NOW);
    assert_eq!(replica.published_offsets().high_watermark, 1);
    assert_eq!(fetch(3, 1).isr_change, None, "it does not join the ISR either");
}

/// A fetch in leader epoch 0.
pub(super) fn read_at(from: i32, offset: Offset) -> FollowerRead {
    let wanted = ReadPosition { offset, ..first_read().wanted };
    FollowerRead { from: BrokerId(from), broker_epoch: BrokerEpoch(from.into()), wanted, ..first_read() }
}

#[test]
fn a_log_that_failed_in_a_working_directory_is_reopened() {
    let disk = Arc::new(FaultDisk::new(24));
    let mut life = begin(&disk, 2, &[]);
    let replica = life.replica(TOPIC);
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(b"a"), &[]);
    let records = batch.finish().unwrap().to_bytes();
    let marks = LeaderOffsets { high_watermark: 0, log_start: 0 };
    assert_eq!(
        replica.append_fetched(FetchedAt { epoch: LeaderEpoch(0), offset: 0 }, &records, marks, NOW),
        Ok(1)
    );
    life.reconciler.reconcile(led_by(2, 1, &[]), NOW);
    disk.inject(fault(Op::Open, "/data", Errno::MFILE));
    let asked = FetchedAt { epoch: LeaderEpoch(1), offset: 1 };
    truncation::truncate_by_epoch(&life.table, &replica, asked, LeaderEpoch::NONE, 0, NOW).unwrap_err();
    assert!(replica.position(LeaderEpoch(1)).is_err() && life.dirs.all()[0].is_online());
    assert!(life.reconciler.is_waiting());
    disk.heal();
    while life.roles.try_recv().is_ok() {}
    life.reconciler.reconcile(led_by(2, 1, &[]), NOW);
    assert!(matches!(life.roles.try_recv().unwrap().role, Role::Gone));
    assert!(matches!(life.roles.try_recv().unwrap().role, Role::Follows { .. }));
    assert!(!life.reconciler.is_waiting());
    let offset = life.replica(TOPIC).position(LeaderEpoch(1)).unwrap().offset;
    let asked = FetchedAt { epoch: LeaderEpoch(1), offset };
    assert_eq!(
        truncation::truncate_by_epoch(&life.table, &life.replica(TOPIC), asked, LeaderEpoch::NONE, 0, NOW),
        Ok(0)
    );
    assert_eq!(
        life.replica(TOPIC).append_fetched(
            FetchedAt { epoch: LeaderEpoch(1), offset: 0 },
            &records,
            marks,
            NOW
        ),
        Ok(1)
    );
}

#[test]
fn a_deleted_topic_keeps_its_own_file_delete_delay() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(25)));
    let delayed = [created(TOPIC, 0), vec![set("file.delete.delay.ms", "5")]].concat();
    life.reconciler.reconcile(image(1, &delayed), NOW);
    life.reconciler.reconcile(image(2, &[created(TOPIC, 0), vec![deleted(TOPIC)]].concat()), NOW);
    assert_eq!(life.deletions.try_recv().unwrap().due, NOW.mono.plus(Duration::from_millis(5)));
}

/// The high watermark also waits for followers that are caught up and not yet in the ISR.
#[test]
fn throttled_followers_get_records_only_if_the_high_watermark_needs_them() {
    let keys = [("leader.replication.throttled.replicas", "0:1"), ("min.insync.replicas", "1")];
    let life = begin(&Arc::new(FaultDisk::new(27)), 1, &keys);
    let replica = life.replica(TOPIC);
    assert!(replica.is_throttled_leader() && !replica.is_throttled_follower());
    let add = |value| {
        replica.append(LeaderAppend { records: record(value), acks: Acks::Leader }, NOW).unwrap();
        replica.published_offsets().high_watermark
    };
    let fetch = |offset, is_throttled| {
        let read = FollowerRead { max_bytes: 1000, is_throttled, ..read_at(2, offset) };
        let FollowerReadResult { found, isr_change } = replica.read_as_follower(read, NOW.mono);
        (found.unwrap().slices.len(), isr_change)
    };
    assert_eq!(add("a"), 1);
    assert_eq!(fetch(0, true), (0, None), "it lags");
    assert_eq!(fetch(0, false).0, 1);
    assert_eq!(add("b"), 2);
    assert_eq!(fetch(1, true), (1, None), "it is caught up");
    assert_eq!(add("c"), 2);
    let (slices, isr_change) = fetch(2, true);
    assert_eq!(slices, 1, "it is proposed for the ISR");
    assert!(
        replica
            .isr_answered(&isr_change.expect("it has all committed records"), Ok(PartitionEpoch(1)))
            .is_none()
    );
    assert_eq!(fetch(2, true).0, 1, "it is in sync");
    fetch(3, true);
    assert_eq!(replica.published_offsets().high_watermark, 3);
}

#[test]
fn a_log_gets_its_role_after_a_failed_write_of_the_checkpoints() {
    let disk = Arc::new(FaultDisk::new(28));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &[]), NOW);
    let with_topic = image(2, &created(TOPIC, 0));
    disk.set_max_open(0);
    life.reconciler.reconcile(with_topic.clone(), NOW);
    disk.heal();
    disk.inject(fault(Op::Open, "/data/recovery-point-offset-checkpoint.tmp", Errno::MFILE));
    life.reconciler.reconcile(with_topic.clone(), NOW);
    assert_eq!(append(&life.replica(TOPIC), "early"), Err(ErrorCode::NotLeaderOrFollower));
    disk.heal();
    life.reconciler.reconcile(with_topic.clone(), NOW);
    assert_eq!(append(&life.replica(TOPIC), "a"), Ok(0));
}

/// Another broker may lead by now, without the records that only this one has.
#[test]
fn a_lower_min_insync_commits_records_only_on_the_current_leader() {
    let before = ("min.insync.replicas", "2");
    let after = ("min.insync.replicas", "1");
    for (leader, epoch, committed) in [(2, 1, 0), (1, 1, 1), (1, 0, 1)] {
        let mut life = begin(&Arc::new(FaultDisk::new(29)), 1, &[before]);
        let replica = life.replica(TOPIC);
        replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
        assert_eq!(replica.published_offsets().high_watermark, 0);
        life.reconciler.reconcile(led_by(leader, epoch, &[after]), NOW);
        assert_eq!(replica.published_offsets().high_watermark, committed, "{leader} leads in epoch {epoch}");
    }
}

/// The shrunk ISR and the higher `min.insync.replicas` arrive in one image.
#[test]
fn a_higher_min_insync_applies_before_a_smaller_isr() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(30)));
    let alone = |image: Arc<MetadataImage>| {
        let mut image = (*image).clone();
        image.apply_all(&[set("min.insync.replicas", "1")]).unwrap();
        Arc::new(image)
    };
    life.reconciler.reconcile(alone(truth(1, 0, &[1, 2]).image(0)), NOW);
    let replica = life.replica(TOPIC);
    replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    let shrunk = DecidedPartition { partition_epoch: PartitionEpoch(1), ..truth(1, 0, &[1]) };
    life.reconciler.reconcile(shrunk.image(1), NOW);
    assert_eq!(replica.published_offsets().high_watermark, 0);
}
