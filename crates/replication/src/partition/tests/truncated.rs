//! Truncations of records that may be committed: their copies, and the election afterwards.

use super::pair::{batch_at, truth};
use super::*;
use crate::partition::replica::{FetchedAt, LeaderOffsets};
use crate::partition::truncated::{RETENTION, sweep};
use crate::partition::truncation::truncate_by_epoch;
use metadata::change::{DRAVE_VERSION, LogEnd, UncleanElection};
use metadata::controller::ElectionWait;
use std::io::IoSlice;
use storage::disk::Open;
use storage::log::{CopyState, TruncatedRange};

fn following() -> Arc<MetadataImage> {
    truth(2, 0, &[2]).image(0)
}

/// A follower with five records, of which three are committed.
fn follower(disk: &Arc<FaultDisk>) -> BrokerProcess {
    let mut life = BrokerProcess::begin(disk);
    life.reconciler.reconcile(following(), NOW);
    for offset in 0..5 {
        let asked = FetchedAt { epoch: LeaderEpoch(0), offset };
        let leader = LeaderOffsets { high_watermark: 3, log_start: 0 };
        life.replica(TOPIC).append_fetched(asked, &batch_at(offset), leader, NOW).unwrap();
    }
    life.replica(TOPIC).sync().unwrap();
    life
}

/// The leader of the next epoch lacks the records from `to` on.
fn truncate(life: &mut BrokerProcess, to: Offset) {
    let replica = life.replica(TOPIC);
    let epoch = replica.published_offsets().leader_epoch.next();
    life.reconciler.reconcile(truth(2, epoch.0, &[2]).image(epoch.0 as usize), NOW);
    let asked = FetchedAt { epoch, offset: replica.published_offsets().log_end };
    assert_eq!(truncate_by_epoch(&life.table, &replica, asked, LeaderEpoch(0), to, NOW), Ok(to));
}

fn swept(life: &BrokerProcess, image: &MetadataImage, now: Wall) -> Vec<TruncatedRange> {
    sweep(&life.table, &life.dirs.all()[0], image, now).unwrap();
    life.table.truncated().all()
}

fn kept_file(disk: &FaultDisk, range: &TruncatedRange, first: Offset) -> Vec<u8> {
    let path = range.path.join(format!("{}-0/{first:020}.log", range.imported_topic()));
    let file = disk.open(&path, Open::Read).unwrap();
    storage::disk::FileSlice { at: 0, len: file.len().unwrap() as usize, file }.read().unwrap()
}

#[test]
fn committed_records_are_kept_until_they_expire_or_their_topic_is_deleted() {
    for (image, time) in [(following(), NOW.wall.plus(RETENTION)), (Arc::default(), NOW.wall)] {
        let disk = Arc::new(FaultDisk::new(1));
        let mut life = follower(&disk);
        truncate(&mut life, 3);
        assert_eq!(swept(&life, &following(), NOW.wall), []);
        truncate(&mut life, 1);
        drop(life);
        disk.crash();
        let life = BrokerProcess::begin(&disk);
        let range = swept(&life, &following(), NOW.wall).remove(0);
        assert_eq!(range.offsets, 1..3);
        assert_eq!(kept_file(&disk, &range, 1), [batch_at(1), batch_at(2)].concat());
        assert_eq!(swept(&life, &image, time), []);
        assert!(!disk.has_dir(&range.path));
    }
}

#[test]
fn records_above_the_checkpointed_high_watermark_are_kept_and_reported_after_an_unclean_election() {
    let disk = Arc::new(FaultDisk::new(1));
    drop(follower(&disk));
    disk.crash();
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(following(), NOW);
    truncate(&mut life, 2);
    // This record is newer than the crash, and not committed.
    let asked = FetchedAt { epoch: LeaderEpoch(1), offset: 2 };
    let leader = LeaderOffsets { high_watermark: 2, log_start: 0 };
    life.replica(TOPIC).append_fetched(asked, &batch_at(2), leader, NOW).unwrap();
    truncate(&mut life, 2);
    assert!(swept(&life, &following(), NOW.wall).is_empty() && life.table.data_losses().all().is_empty());
    let [range] = &TruncatedRange::list(&*disk, "/data".as_ref()).unwrap()[..] else {
        panic!("not one copy")
    };
    assert_eq!(kept_file(&disk, range, 2), [2, 3, 4].map(batch_at).concat());
    let mut unclean = (*following()).clone();
    unclean.apply_all(&[Change::UncleanElection(UncleanElection { topic: TOPIC, index: 1 })]).unwrap();
    assert_eq!([&*following(), &unclean].map(|image| life.table.truncated().reportable(image).len()), [0, 1]);
    let expiry = NOW.wall.plus(RETENTION);
    let needs_sweep = |now| life.table.truncated().needs_sweep(&life.dirs.all()[0], &following(), now);
    assert_eq!([NOW.wall, expiry].map(needs_sweep), [false, true]);
    swept(&life, &following(), expiry);
    assert!(!disk.has_dir(&range.path));
}

#[test]
fn kept_records_give_way_on_a_nearly_full_disk() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = follower(&disk);
    truncate(&mut life, 2);
    disk.set_capacity(1 << 29);
    life.disk.measure(Some(1 << 30));
    truncate(&mut life, 1);
    let ranges = swept(&life, &following(), NOW.wall);
    assert_eq!(Vec::from_iter(ranges.iter().map(|range| range.state)), [CopyState::Missing; 2]);
    assert!(ranges.iter().all(|range| disk.list(&range.path).unwrap().is_empty()));
}

/// This broker is the last leader, and no replica is eligible.
fn leaderless() -> Arc<MetadataImage> {
    let mut image = (*truth(ME, 1, &[]).image(1)).clone();
    let mut partition = PartitionImage::clone(image.topics.by_id(TOPIC).unwrap().partition(0).unwrap());
    partition.last_known_leader = partition.leader.take();
    let changed = Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition });
    image.apply_all(&[changed, Change::feature_level(DRAVE_VERSION, 10)]).unwrap();
    Arc::new(image)
}

#[test]
fn a_damaged_epoch_in_the_last_batch_is_truncated_before_an_election() {
    let disk = Arc::new(FaultDisk::new(1));
    follower(&disk).expire_journal();
    let file = disk.open(format!("/data/orders-0/{:020}.log", 0).as_ref(), Open::Write).unwrap();
    file.write_at(&[IoSlice::new(&[1])], 4 * batch_at(0).len() as u64 + 13).unwrap();
    file.sync().unwrap();
    disk.crash();
    let reported = BrokerProcess::begin(&disk).reconciler.reconcile(leaderless(), NOW).log_ends;
    assert_eq!(reported[0].end, LogEnd { last_epoch: Some(LeaderEpoch(0)), offset: 4 });
    assert_eq!(TruncatedRange::list(&*disk, "/data".as_ref()).unwrap()[0].offsets, 4..5);
}

#[test]
fn the_last_leader_ends_the_wait_unless_it_has_truncated_intact_batches() {
    for (damaged, is_torn) in [(4, true), (2, false)] {
        let disk = Arc::new(FaultDisk::new(1));
        follower(&disk).expire_journal();
        let file = disk.open(format!("/data/orders-0/{:020}.log", 0).as_ref(), Open::Write).unwrap();
        file.write_at(&[IoSlice::new(b"X")], (damaged + 1) * batch_at(0).len() as u64 - 2).unwrap();
        file.sync().unwrap();
        // The second start finds nothing to truncate.
        for _ in 0..2 {
            disk.crash();
            let mut life = BrokerProcess::begin(&disk);
            let first = life.reconciler.reconcile(leaderless(), NOW);
            assert_eq!((first.log_ends[0].end.offset, first.overdue.len()), (damaged as Offset, 0));
            let soon = life.reconciler.reconcile(leaderless(), NOW.plus(Duration::from_secs(2)));
            assert_eq!(soon.overdue[0].2, ElectionWait::Reports);
            let later = life.reconciler.reconcile(leaderless(), NOW.plus(Duration::from_secs(10)));
            assert_eq!(later.overdue[0].2 == ElectionWait::AbsentReplicas, is_torn);
            let kept = swept(&life, &leaderless(), NOW.wall).pop();
            let kept = kept.map(|range| (kept_file(&disk, &range, 3), range.offsets));
            assert_eq!(kept, (!is_torn).then(|| ([batch_at(3), batch_at(4)].concat(), 2..5)));
        }
    }
}

#[test]
fn a_later_epoch_within_the_log_of_the_last_leader_has_diverged() {
    let mut life = follower(&Arc::new(FaultDisk::new(1)));
    life.reconciler.reconcile(truth(ME, 1, &[1, 2]).image(1), NOW);
    let replica = life.replica(TOPIC);
    append(&replica, "never committed").unwrap();
    let end = |offset| LogEnd { last_epoch: Some(LeaderEpoch(0)), offset };
    assert_eq!([4, 5, 6].map(|offset| replica.divergence_from(end(offset))), [None, None, Some(end(5))]);
}

#[test]
fn a_truncation_for_an_earlier_leader_waits_for_the_running_one() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = follower(&disk);
    life.reconciler.reconcile(truth(2, 1, &[2]).image(1), NOW);
    let replica = life.replica(TOPIC);
    let begin = |epoch, to| {
        let (table, replica) = (life.table.clone(), replica.clone());
        let asked = FetchedAt { epoch: LeaderEpoch(epoch), offset: 5 };
        std::thread::spawn(move || truncate_by_epoch(&table, &replica, asked, LeaderEpoch(0), to, NOW))
    };
    let checkpoints = life.table.checkpoints(replica.dir().id());
    let slow_checkpoint = checkpoints.lock();
    let running = begin(1, 3);
    while replica.marked().recovery_point > 3 && !running.is_finished() {
        std::thread::yield_now();
    }
    assert!(replica.truncating.try_lock().is_none(), "another truncation could raise the recovery point");
    let outdated = begin(0, 4);
    drop(slow_checkpoint);
    assert_eq!(running.join().unwrap(), Ok(3));
    assert!(outdated.join().unwrap().is_err());
}

#[test]
fn a_leader_that_has_accepted_a_log_cannot_make_it_diverge() {
    let mut life = follower(&Arc::new(FaultDisk::new(1)));
    let replica = life.replica(TOPIC);
    let asked = FetchedAt { epoch: LeaderEpoch(0), offset: 5 };
    let refused = truncate_by_epoch(&life.table, &replica, asked, LeaderEpoch(0), 4, NOW);
    assert_eq!((refused, replica.conflict()), (Err(ErrorCode::PolicyViolation), Some(4)));
    truncate(&mut life, 4);
    assert_eq!(replica.conflict(), None);
}
