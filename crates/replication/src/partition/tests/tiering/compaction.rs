//! Compaction in the object store.

use super::*;
use std::collections::BTreeMap;
use storage::batch::{batches, records};
use storage::disk::fault::Rng;
use storage::log::OffsetMap;

const COMPACTED: &str = "cleanup.policy=compact min.cleanable.dirty.ratio=0 delete.retention.ms=0";

pub(super) type Entry = (u8, Option<u8>);

impl Node {
    /// `transaction` is the epoch of its producer, and whether it commits.
    pub(super) fn put(&self, entry: Entry, transaction: Option<(i16, bool)>) {
        let Some((epoch, committed)) = transaction else { return self.append_entry(entry, None) };
        let marker = TransactionMarker { committed, ..self.begin_put(entry, epoch) };
        self.replica.append_marker(marker, None, NOW).unwrap();
    }

    /// Returns the marker that aborts the transaction.
    pub(super) fn begin_put(&self, entry: Entry, epoch: i16) -> TransactionMarker {
        let producer = ProducerIdAndEpoch { id: 7, epoch };
        self.append_entry(entry, Some(producer));
        TransactionMarker {
            producer,
            committed: false,
            coordinator_epoch: LeaderEpoch(0),
            bumps_epoch: false,
            tag: None,
        }
    }

    fn append_entry(&self, (key, value): Entry, producer: Option<ProducerIdAndEpoch>) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        if let Some(ProducerIdAndEpoch { id, epoch }) = producer {
            batch = batch.producer(ProducerFields { id, epoch, base_sequence: 0 }).transactional();
        }
        batch.push(NOW.wall.unix_ms(), Some(&[key]), value.as_ref().map(std::slice::from_ref), &[]);
        let append = LeaderAppend { records: batch.finish().unwrap().to_bytes(), acks: Acks::All };
        let guard = producer.and_then(|producer| self.replica.begin_verification(producer, 0).unwrap());
        assert!(self.replica.append_verified(&append, guard, NOW, &mut Default::default()).is_ok());
    }

    /// Reads as a client with `read_committed` does.
    pub(super) async fn entries(&self) -> Vec<Entry> {
        let (mut offset, mut found) = (0, vec![]);
        while offset < self.replica.published_offsets().log_end {
            let read = self.read(offset).await.unwrap();
            let (mut aborted, mut is_aborted) = (read.aborted.unwrap(), false);
            for batch in batches(&read.slices[0].read().unwrap().into()).map(Result::unwrap) {
                offset = batch.header.next_offset();
                is_aborted |= aborted.extract_if(.., |(_, first)| *first < offset).count() > 0;
                if batch.header.attributes.is_control() {
                    is_aborted &= batch.header.count == 0;
                } else if !(is_aborted && batch.header.attributes.is_transactional()) {
                    for record in records(&batch, 1 << 20).unwrap().iter().map(Result::unwrap) {
                        found.push((record.key.unwrap()[0], record.value.map(|value| value[0])));
                    }
                }
            }
        }
        found
    }

    /// Enough rounds in the store to remove all that can be removed.
    async fn compact_remotely(&mut self) {
        for _ in 0..4 {
            self.put((9, Some(9)), None);
            self.tier().await.unwrap();
            self.steps(40).await;
        }
    }

    fn compact_locally(&self) {
        for _ in 0..3 {
            (0..3).for_each(|_| self.put((9, Some(9)), None));
            self.replica.sync().unwrap();
            let (segments, rules) =
                (self.replica.compactable(NOW).unwrap().unwrap(), self.replica.compaction_rules(NOW));
            let compacted = segments.compact(&rules, &mut OffsetMap::new(1 << 12, 0), &mut |_| true);
            assert!(self.replica.install_compacted(compacted.unwrap()).unwrap());
        }
    }

    pub(super) async fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.task.step().await.unwrap();
        }
    }
}

pub(super) fn table(entries: &[Entry]) -> BTreeMap<u8, u8> {
    let last: BTreeMap<_, _> = entries.iter().copied().collect();
    last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

#[tokio::test(start_paused = true)]
async fn every_key_keeps_its_last_value_while_rounds_are_interrupted() {
    for seed in 0..8 {
        let ((bucket, mut leader, mut follower), mut rng, mut written) =
            (pair().await, Rng::new(seed), vec![]);
        let (settings, mut epoch) = (format!("{COMPACTED} internal.segment.bytes={}", 160 << (seed % 4)), 0);
        leader.learn(1, 0, &settings);
        if seed >= 4 {
            // Room for a few keys.
            leader.life.table.cleaner_config().send_modify(|cleaner| cleaner.dedupe_buffer_bytes = 100);
        }
        for nth in 0..60 {
            let entry = (rng.below(6) as u8, (!rng.one_in(4)).then_some(nth));
            let transaction = rng.one_in(2).then(|| (nth.into(), rng.one_in(2)));
            leader.put(entry, transaction);
            written.extend(transaction.is_none_or(|(_, commits)| commits).then_some(entry));
            match rng.below(8) {
                0 => {
                    follower.catch_up(&leader).await;
                    (leader, follower, epoch) = (follower, leader, epoch + 1);
                    follower.learn(leader.id, epoch, &settings);
                    leader.learn(leader.id, epoch, &settings);
                }
                1 => {
                    bucket.set_faults(&[BucketFault::LostResponse, BucketFault::LateWrite], 2);
                    let _ = leader.tier().await;
                    bucket.heal();
                    sleep(HOUR).await;
                }
                2 => _ = leader.replica.tiering().request_upload(None).unwrap(),
                3 => _ = leader.tier().await.unwrap(),
                _ => {}
            }
            leader.steps(1 + rng.below(4)).await;
            assert_eq!(table(&leader.entries().await), table(&written), "seed {seed}, record {nth}");
        }
        for _ in 0..3 {
            leader.put((9, Some(9)), None);
            leader.tier().await.unwrap();
            leader.steps(400).await;
        }
        let entries = leader.entries().await;
        assert_eq!(entries.len(), table(&written).len() + 1, "seed {seed}: {entries:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_a_restore_would_abort_replaces_no_value() {
    let (bucket, mut original, _) = pair().await;
    original.learn(1, 0, COMPACTED);
    original.put((1, Some(1)), None);
    original.put((1, Some(2)), Some((0, true)));
    original.steps(9).await;
    let (mut restored, _) = original.restored(&bucket).await;
    restored.steps(1).await;
    assert_eq!(restored.entries().await, [(1, Some(1))]);
}

/// Release 0.4.0 counted such a batch as clean without reading it.
#[tokio::test(start_paused = true)]
async fn a_deletion_applies_to_a_large_batch_that_counts_as_clean() {
    let (_bucket, mut leader, _) = pair().await;
    leader.learn(1, 0, "internal.segment.bytes=50000");
    let mut large = BatchBuilder::new(storage::compress::Codec::Zstd.into());
    large.push(NOW.wall.unix_ms(), Some(&[1]), Some(&vec![0; 33 << 20]), &[]);
    let records = large.finish().unwrap().to_bytes();
    leader.replica.append(LeaderAppend { records, acks: Acks::All }, NOW).unwrap();
    leader.put((1, None), None);
    assert_eq!(leader.tier().await, Ok(2));
    let (log, local) = (leader.replica.tiering().remote_log().unwrap(), leader.replica.reader().view());
    let writer = tiered::HeadWriter::claim(log, log.load_head().await.unwrap(), LeaderEpoch(0), &local).await;
    writer.unwrap().update_compacted(None, 2, &local).await.unwrap();
    leader.learn(1, 1, COMPACTED);
    for _ in 0..2 {
        leader.put((9, Some(9)), None);
        leader.tier().await.unwrap();
        leader.steps(20).await;
    }
    assert_eq!(leader.entries().await, [(9, Some(9))]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_log_is_compacted_before_the_previous_one_again() {
    let store = store(&MemoryBucket::default(), Uuid::max()).await;
    let mut node = Node::of(1, store.clone(), led_by(1, 0, COMPACTED));
    let other_log = store.compactions.try_acquire().unwrap();
    (0..9).for_each(|value| node.put((1, Some(value)), None));
    node.steps(2).await;
    tokio::spawn(node.task.run());
    sleep(Duration::from_millis(10)).await;
    drop(other_log);
    assert!(store.compactions.try_acquire().is_err(), "the waiting log has the turn");
    assert!(tokio::time::timeout(Duration::from_secs(1), store.compactions.acquire()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_deleted_without_tiering_stays_deleted() {
    let (_bucket, mut leader, _) = pair().await;
    leader.learn(1, 0, COMPACTED);
    (1..=3).for_each(|key| leader.put((key, Some(key)), None));
    leader.steps(9).await;
    leader.learn(1, 0, &format!("{COMPACTED} remote.storage.enable=false"));
    leader.put((1, None), None);
    leader.compact_locally();
    assert!(leader.entries().await.iter().all(|(key, _)| *key != 1));
    leader.learn(1, 0, COMPACTED);
    assert_eq!(leader.tier().await, Ok(13));
    assert_eq!(table(&leader.entries().await), BTreeMap::from([(2, 2), (3, 3), (9, 9)]));
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_while_a_follower_has_its_value_on_disk() {
    let (_bucket, mut leader, mut follower) = pair().await;
    leader.learn(1, 0, COMPACTED);
    leader.follower.0.get_or_init(|| follower.replica.clone());
    leader.put((1, Some(1)), None);
    leader.put((1, None), None);
    follower.catch_up(&leader).await;
    leader.compact_remotely().await;
    assert_eq!(leader.entries().await, [(1, None), (9, Some(9))]);
    follower.catch_up(&leader).await;
    leader.compact_remotely().await;
    assert_eq!(leader.entries().await, [(9, Some(9))]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_serves_no_deleted_value_from_an_old_head() {
    let (_bucket, mut leader, mut follower) = pair().await;
    leader.learn(1, 0, COMPACTED);
    follower.learn(1, 0, COMPACTED);
    leader.put((1, Some(1)), None);
    leader.put((1, None), None);
    leader.tier().await.unwrap();
    follower.catch_up(&leader).await;
    leader.compact_remotely().await;
    sleep(HOUR).await;
    assert_eq!(follower.read(0).await.err(), Some(ErrorCode::RequestTimedOut), "it waits for its task");
    follower.catch_up(&leader).await;
    assert_eq!(follower.entries().await, [(9, Some(9))]);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_an_earlier_release_has_compacted_gets_one_more_round() {
    let (bucket, mut leader, _) = pair().await;
    leader.learn(1, 0, COMPACTED);
    leader.put((1, Some(1)), None);
    leader.compact_remotely().await;
    let policy = leader.replica.tiering().remote_compaction().unwrap();
    let due = |head: &PartitionHead| policy.due(head, Offset::MAX, false, NOW.wall);
    let own = head(&bucket);
    // The fields that earlier releases write.
    let earlier = PartitionHead::decode(&tiered::StoredFields::encode(1, &own)).unwrap();
    assert_eq!((due(&own), due(&earlier)), (None, Some(own.compacted_end..own.compacted_end)));
}
