//! Followers that lag while compaction removes tombstones and transaction markers.

use super::fetch::{Follower, act, ask};
use super::*;
use crate::partition::truncated::sweep;
use storage::batch::{EndTxn, Outcome, batches, records};
use storage::log::{LogCopy, OffsetMap, TruncatedRange};
use storage::producers::AppendOrigin;

/// Three brokers, of which only the leader is in sync.
struct Brokers {
    disks: [Arc<FaultDisk>; 3],
    lives: Vec<BrokerProcess>,
    leader: i32,
    epoch: i32,
    /// Further changes of each image.
    changes: Vec<Change>,
}

impl Brokers {
    fn new() -> Brokers {
        let disks = [1, 2, 3].map(|seed| Arc::new(FaultDisk::new(seed)));
        let mut brokers = Brokers { disks, lives: vec![], leader: 0, epoch: 0, changes: vec![] };
        brokers.restart_with_leader(1);
        brokers
    }

    fn restart_with_leader(&mut self, leader: i32) {
        self.lives.drain(..).for_each(|life| close(&life));
        (self.leader, self.epoch) = (leader, self.epoch + 1);
        self.lives =
            (1..).zip(&self.disks).map(|(id, disk)| BrokerProcess::of(id, disk, &["/data"], || {})).collect();
        self.assign(None);
    }

    fn elect(&mut self, leader: i32) {
        (self.leader, self.epoch) = (leader, self.epoch + 1);
        self.assign(None);
    }

    fn make_blank(&mut self, id: i32) {
        self.change_partition(|partition| partition.blank = vec![BrokerId(id)]);
    }

    fn change_partition(&mut self, change: impl FnOnce(&mut PartitionImage)) {
        let image = self.image(None);
        let mut partition = PartitionImage::clone(image.topics.by_id(TOPIC).unwrap().partition(0).unwrap());
        change(&mut partition);
        partition.partition_epoch = partition.partition_epoch.next();
        self.changes.push(Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition }));
        self.assign(None);
    }

    /// Appends one transaction of each producer, with all records before the first marker.
    fn transact(&self, producers: &[i64], outcome: Outcome) {
        let (epoch, end) = (LeaderEpoch(self.epoch), EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) });
        let written = self.replica(self.leader).change_for_repair(&mut |log| {
            for &id in producers {
                let producer = ProducerFields { id, epoch: 0, base_sequence: 0 };
                let mut batch = BatchBuilder::new(Compression::NONE).producer(producer).transactional();
                batch.push(NOW.wall.unix_ms(), Some(b"gone"), Some(b"value"), &[]);
                batch.push(NOW.wall.unix_ms(), Some(id.to_string().as_bytes()), Some(b"value"), &[]);
                log.append(&mut batch.finish().unwrap(), AppendOrigin::Client, epoch, NOW).unwrap();
            }
            for &id in producers {
                log.append_marker((id, 0), end, false, epoch, NOW).unwrap();
                // The emptied last batch of a producer would keep its marker.
                log.append_marker((id, 1), end, false, epoch, NOW).unwrap();
            }
            Ok(())
        });
        written.unwrap();
    }

    fn assign(&mut self, fenced: Option<i32>) {
        let image = self.image(fenced);
        self.lives.iter_mut().for_each(|life| _ = life.reconciler.reconcile(image.clone(), NOW));
    }

    fn image(&self, fenced: Option<i32>) -> Arc<MetadataImage> {
        let mut image = (*pair::truth(self.leader, self.epoch, &[self.leader]).image(0)).clone();
        let mut changes = vec![
            set("cleanup.policy", "compact"),
            set("internal.segment.bytes", "100"),
            set("min.cleanable.dirty.ratio", "0"),
            set("delete.retention.ms", "0"),
            set("min.insync.replicas", "1"),
        ];
        changes.extend(self.changes.iter().cloned());
        for broker in image.brokers.iter() {
            let mut broker = image::BrokerRegistration::clone(broker);
            broker.fenced = fenced == Some(broker.id.0);
            changes.push(Change::BrokerRegistered(broker));
        }
        image.apply_all(&changes).unwrap();
        Arc::new(image)
    }

    fn replica(&self, id: i32) -> Arc<Replica> {
        self.lives[id as usize - 1].replica(TOPIC)
    }

    fn put(&self, key: &str, value: Option<&[u8]>) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(NOW.wall.unix_ms(), Some(key.as_bytes()), value, &[]);
        let records = batch.finish().unwrap().to_bytes();
        self.replica(self.leader).append(LeaderAppend { records, acks: Acks::Leader }, NOW).unwrap();
    }

    /// Enough rounds to remove a marker.
    fn compact(&mut self) {
        self.compact_on(&[self.leader]);
    }

    fn compact_on(&mut self, ids: &[i32]) {
        for _ in 0..4 {
            self.put("tick", Some(b""));
            for id in ids {
                if *id != self.leader {
                    self.catch_up(*id);
                }
                let replica = self.replica(*id);
                let segments = replica.compactable(NOW).unwrap().unwrap();
                let compacted = segments.compact(
                    &replica.compaction_rules(NOW),
                    &mut OffsetMap::new(1 << 12, 0),
                    &mut |_| true,
                );
                assert!(replica.install_compacted(compacted.unwrap()).unwrap());
            }
        }
    }

    /// A follower that has to copy the log again becomes blank first, as it does after its report to the controller.
    fn fetch(&mut self, id: i32) -> Offset {
        let fetched = self.try_fetch(id);
        if fetched != Err(ErrorCode::PositionOutOfRange) {
            return fetched.unwrap();
        }
        let mut image = MetadataImage::clone(&self.image(None));
        let mut partition = PartitionImage::clone(image.topics.by_id(TOPIC).unwrap().partition(0).unwrap());
        partition.blank = vec![BrokerId(id)];
        image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
        self.lives[id as usize - 1].reconciler.reconcile(Arc::new(image), NOW);
        self.try_fetch(id).unwrap()
    }

    /// Returns the follower's log end.
    fn try_fetch(&self, id: i32) -> Result<Offset, ErrorCode> {
        let (table, replica) = (&*self.lives[id as usize - 1].table, &self.replica(id));
        let follower = Follower { id: BrokerId(id), broker_epoch: BrokerEpoch(id.into()), table, replica };
        let (answer, _) =
            ask(follower, &self.replica(self.leader), LeaderEpoch(self.epoch), NOW.mono).unwrap();
        act(table, replica, answer, NOW).unwrap()
    }

    fn catch_up(&mut self, id: i32) {
        let end = self.replica(self.leader).published_offsets().log_end;
        assert!((0..30).any(|_| self.fetch(id) == end), "the copy does not end");
    }

    /// The number of kept logs after a sweep. None of them is reported.
    fn kept_logs(&self, id: i32) -> usize {
        let life = &self.lives[id as usize - 1];
        sweep(&life.table, &life.dirs.all()[0], &self.image(None), NOW.wall).unwrap();
        assert_eq!(life.table.truncated().all(), []);
        TruncatedRange::list(&*self.disks[id as usize - 1], "/data".as_ref()).unwrap().len()
    }

    /// For each record with the key `gone`, whether it has a value.
    fn history(&self, id: i32) -> Vec<bool> {
        let (mut from, mut found) = (0, vec![]);
        while let Some(slice) = self.replica(id).read_as_coordinator(from, Offset::MAX, 1).unwrap() {
            let batch = batches(&slice.read().unwrap().into()).next().unwrap().unwrap();
            from = batch.header.next_offset();
            let records = records(&batch, 1000).unwrap();
            let gone = records.iter().map(Result::unwrap).filter(|record| record.key == Some(b"gone"));
            found.extend(gone.map(|record| record.value.is_some()));
        }
        found
    }
}

/// Broker 3 has the value of a key, but not its tombstone.
fn lagging(fenced: Option<i32>) -> Brokers {
    let mut brokers = Brokers::new();
    brokers.put("gone", Some(b"value"));
    assert_eq!(brokers.fetch(3), 1);
    brokers.put("gone", None);
    brokers.assign(fenced);
    brokers.compact();
    brokers
}

#[test]
fn tombstones_wait_for_a_throttled_follower() {
    let mut brokers = lagging(None);
    brokers.catch_up(3);
    assert_eq!(brokers.history(3), [true, false]);
}

#[test]
fn a_follower_that_has_missed_a_tombstone_copies_the_log_again_from_any_leader() {
    for next_leader in [None, Some(1), Some(2)] {
        let mut brokers = lagging(Some(3));
        assert!(brokers.history(1).is_empty(), "a dead replica holds nothing back");
        brokers.catch_up(2);
        next_leader.into_iter().for_each(|leader| brokers.restart_with_leader(leader));
        brokers.catch_up(3);
        assert!(brokers.history(3).is_empty(), "{next_leader:?}");
        assert!(brokers.lives[2].table.data_losses().all().is_empty());
    }
}

#[test]
fn a_follower_keeps_its_log_until_it_cannot_be_elected() {
    let mut brokers = lagging(Some(3));
    brokers.assign(None);
    assert_eq!((brokers.try_fetch(3), brokers.history(3)), (Err(ErrorCode::PositionOutOfRange), vec![true]));
    let image = brokers.image(None);
    assert!(brokers.lives[2].reconciler.is_waiting());
    assert_eq!(brokers.lives[2].reconciler.reconcile(image, NOW).missing.len(), 1);
    brokers.make_blank(3);
    brokers.catch_up(3);
    assert!(brokers.history(3).is_empty());
}

#[test]
fn the_old_log_is_kept_without_a_report_until_the_replica_is_in_sync() {
    let mut brokers = lagging(Some(3));
    assert_eq!((brokers.fetch(3), brokers.kept_logs(3)), (0, 1));
    brokers.restart_with_leader(1);
    brokers.catch_up(3);
    assert_eq!(brokers.kept_logs(3), 1);
    brokers.change_partition(|partition| partition.isr.push(BrokerId(3)));
    assert_eq!(brokers.kept_logs(3), 0);
}

#[test]
fn an_outdated_isr_does_not_delete_the_old_log() {
    let mut brokers = lagging(Some(3));
    assert_eq!(brokers.fetch(3), 0);
    brokers.change_partition(|partition| partition.isr.push(BrokerId(3)));
    assert_eq!(brokers.kept_logs(3), 1);
}

#[test]
fn a_missed_tombstone_still_counts_after_tiering_is_enabled() {
    let mut brokers = lagging(Some(3));
    brokers.changes.push(set("remote.storage.enable", "true"));
    brokers.assign(None);
    assert!(brokers.replica(1).tiering().is_tiered());
    brokers.catch_up(3);
    assert!(brokers.history(3).is_empty());
}

#[test]
fn an_epoch_that_compaction_has_emptied_is_no_data_loss() {
    let mut brokers = Brokers::new();
    for key in ["kept", "gone"] {
        brokers.put(key, Some(b"value"));
        brokers.catch_up(3);
        brokers.restart_with_leader(1);
    }
    brokers.put("gone", None);
    brokers.compact();
    brokers.catch_up(2);
    brokers.restart_with_leader(2);
    brokers.catch_up(3);
    assert!(brokers.history(3).is_empty() && brokers.lives[2].table.data_losses().all().is_empty());
}

#[test]
fn a_follower_that_has_missed_only_values_continues() {
    let mut brokers = Brokers::new();
    (0..3).for_each(|_| brokers.put("gone", Some(b"value")));
    brokers.fetch(3);
    brokers.compact();
    brokers.restart_with_leader(1);
    assert!(brokers.fetch(3) > 1);
}

#[test]
fn a_follower_that_has_missed_a_marker_copies_the_log_again() {
    let mut brokers = Brokers::new();
    brokers.transact(&[7], Outcome::Abort);
    assert_eq!(brokers.fetch(3), 2);
    brokers.assign(Some(3));
    brokers.compact();
    brokers.catch_up(3);
    assert!(brokers.history(3).is_empty() && brokers.replica(3).open_transactions().is_empty());
}

#[test]
fn a_copy_in_another_log_directory_has_the_purged_end() {
    let brokers = lagging(Some(3));
    let disk: Arc<dyn Disk> = brokers.disks[0].clone();
    let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), 100)), disk };
    let mut copy = LogCopy::begin(env.clone(), "/more/orders-0".into()).unwrap();
    copy.step(brokers.replica(1).reader(), u64::MAX).unwrap();
    let start = storage::log::LogCheckpoint { recovery_point: copy.end(), ..Default::default() };
    let log = storage::log::LogWriter::open(env, copy.path(), Default::default(), start, NOW).unwrap();
    assert_eq!(log.purged_end(), 2);
}

/// Broker 1 has purged a tombstone after the records of `fill`, and broker 2 has copied the result.
fn purged_after(fill: impl Fn(&Brokers)) -> Brokers {
    let mut brokers = Brokers::new();
    fill(&brokers);
    brokers.put("other", None);
    brokers.compact();
    brokers.catch_up(2);
    brokers
}

#[test]
fn a_copy_starts_again_under_a_new_leader_and_then_finishes() {
    let mut brokers = purged_after(|it| ["a", "b", "c", "d"].iter().for_each(|key| it.put(key, Some(b""))));
    assert_eq!([brokers.fetch(3), brokers.fetch(3)], [1, 2]);
    brokers.elect(2);
    assert_eq!([brokers.fetch(3), brokers.fetch(3)], [0, 1]);
    brokers.catch_up(3);
}

#[test]
fn a_copy_starts_again_if_the_new_leader_has_purged_a_tombstone_that_it_needs() {
    let mut brokers = purged_after(|it| it.put("gone", Some(b"value")));
    assert_eq!(brokers.fetch(3), 1);
    brokers.elect(2);
    brokers.put("gone", None);
    brokers.compact();
    brokers.catch_up(3);
    assert!(brokers.history(3).is_empty());
}

#[test]
fn a_copy_starts_again_if_an_unclean_election_has_replaced_the_compacted_records() {
    let mut brokers = Brokers::new();
    brokers.put("gone", Some(b"value"));
    brokers.catch_up(2);
    brokers.compact();
    assert_eq!(brokers.fetch(3), 1);
    brokers.elect(2);
    brokers.put("gone", None);
    brokers.compact();
    assert_eq!(brokers.fetch(3), 0);
}

#[test]
fn a_copy_that_ends_within_transactions_leaves_none_open() {
    // The batches are at offsets 1 and 3, and the first marker at 5.
    for end in [3, 5, 6] {
        let mut brokers = purged_after(|it| {
            it.put("kept", Some(b"value"));
            it.transact(&[7, 8], Outcome::Commit);
        });
        assert!((0..9).any(|_| brokers.fetch(3) == end));
        brokers.elect(2);
        brokers.catch_up(3);
        assert!(brokers.replica(3).open_transactions().is_empty());
        assert!(brokers.lives[2].table.data_losses().all().is_empty());
    }
}

#[test]
fn all_replicas_keep_their_tombstones_during_a_copy_to_a_live_broker() {
    let mut brokers = Brokers::new();
    brokers.make_blank(3);
    brokers.put("gone", None);
    for (fenced, kept) in [(None, 1), (Some(3), 0)] {
        brokers.assign(fenced);
        brokers.compact_on(&[2, 1]);
        assert_eq!([1, 2].map(|id| brokers.history(id).len()), [kept; 2]);
    }
}

/// Broker 2 has only the first value of `gone`. Broker 1 has replaced it, and has compacted its log.
fn replaced_on_the_leader() -> Brokers {
    let mut brokers = Brokers::new();
    brokers.put("gone", Some(b"old"));
    brokers.put("kept", Some(b"value"));
    brokers.catch_up(2);
    brokers.put("gone", Some(b"new"));
    brokers.compact();
    brokers
}

#[test]
fn a_log_that_diverges_below_its_cleaner_end_is_copied_again() {
    for restarts in [false, true] {
        let mut brokers = replaced_on_the_leader();
        if restarts {
            brokers.restart_with_leader(2)
        } else {
            brokers.elect(2)
        }
        assert_eq!(brokers.fetch(1), 0);
        brokers.catch_up(1);
        assert_eq!(brokers.history(1), [true]);
        let losses = brokers.lives[0].table.data_losses().all();
        assert_eq!(Vec::from_iter(losses.into_iter().map(|loss| loss.offsets)), vec![2..7; 1]);
    }
}

#[test]
fn a_truncation_of_uncommitted_records_copies_nothing_again() {
    let mut brokers = replaced_on_the_leader();
    brokers.catch_up(2);
    brokers.change_partition(|partition| partition.isr.push(BrokerId(2)));
    // Each of them begins a segment.
    (0..3).for_each(|_| brokers.put("uncommitted", Some(b"value")));
    brokers.changes.clear();
    brokers.elect(2);
    assert_eq!(brokers.fetch(1), 7);
}

#[test]
fn a_copy_starts_again_if_an_unclean_election_has_lost_the_records_that_it_awaits() {
    let mut brokers = replaced_on_the_leader();
    assert!((0..9).any(|_| brokers.fetch(3) == 2));
    let election = metadata::change::UncleanElection { topic: TOPIC, index: 1 };
    brokers.changes.push(Change::UncleanElection(election));
    brokers.elect(2);
    brokers.put("other", Some(b"value"));
    brokers.catch_up(3);
    assert_eq!(brokers.history(3), [true]);
}

#[test]
fn an_unfinished_copy_is_not_kept() {
    let mut brokers = purged_after(|it| ["a", "b", "c", "d"].iter().for_each(|key| it.put(key, Some(b""))));
    for leader in [2, 1, 2] {
        assert_eq!([brokers.fetch(3), brokers.fetch(3)], [1, 2]);
        brokers.restart_with_leader(leader);
        assert_eq!((brokers.fetch(3), brokers.kept_logs(3)), (0, 0));
    }
}

#[test]
fn a_copy_ends_when_its_replica_is_elected() {
    let mut brokers = replaced_on_the_leader();
    assert_eq!(brokers.fetch(3), 2);
    let election = metadata::change::UncleanElection { topic: TOPIC, index: 1 };
    brokers.changes.push(Change::UncleanElection(election));
    brokers.elect(3);
    brokers.restart_with_leader(2);
    assert_eq!(brokers.fetch(3), 2);
}
