//! Deleted and erased records leave the objects that they share with other records.

use super::*;
use tiered::{ObjectCheck, RestoreExtent, RestorePoint};

/// One segment holds all records.
const LARGE: &str = "internal.segment.bytes=9999";

impl Node {
    /// The new task knows nothing about the store.
    fn restart_task(&mut self) {
        let (store, table) = (&self.replica.tiering().remote_log().unwrap().store, self.life.table.clone());
        self.task =
            TieringTask::new(self.replica.clone(), store, table, self.follower.clone(), Clock::start());
    }
}

impl BackedUp {
    pub(super) fn erase(&self, through: u64, before: Offset) {
        let topic = self.leader.replica.id().topic;
        self.record(BackupEvent::Erased(vec![BackupErasure { topic, through, before }]));
    }

    /// One batch, with a record for each letter.
    fn produce_batch(&self, letters: &str) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for letter in letters.chars() {
            batch.push(NOW.wall.unix_ms(), None, Some(format!("<{letter}>").as_bytes()), &[]);
        }
        let append = LeaderAppend { records: batch.finish().unwrap().to_bytes(), acks: Acks::All };
        assert!(self.leader.replica.append(append, NOW).is_ok());
    }

    /// The letters that any object has after the deletion delay.
    async fn stored_letters(&mut self) -> String {
        self.sweep().await;
        self.letters_in_store()
    }

    fn letters_in_store(&self) -> String {
        let all = Vec::from_iter(self.bucket.objects().into_values()).concat();
        ('a'..='z').filter(|letter| String::from_utf8_lossy(&all).contains(&format!("<{letter}>"))).collect()
    }

    /// The letters of an intact backup.
    async fn restored(&mut self, number: u64, manifest: ManifestRef, extent: RestoreExtent) -> String {
        let erased_end = self.catalog.lock().erased_end(self.leader.replica.id().topic, number);
        let (log, kept) = (self.log(), KeptManifest { from: erased_end, ..self.kept(manifest) });
        assert!(log.store.compare(&[kept], &mut self.intact, &|_| {}).await.unwrap().faults.is_empty());
        let point = RestorePoint {
            manifest: Some(manifest),
            head: None,
            end: manifest.end,
            is_pinned: true,
            erased_end,
            extent,
        };
        let found = point.find(&log, &ObjectCheck::new(true, [].into())).await.unwrap();
        assert_eq!(found.losses, []);
        assert!(PartitionHead::decode(&found.head.encode()).is_some());
        self.read(&found.head).await.replace(['<', '>'], "")
    }

    fn let_deletions_age(&self) {
        [0, 12]
            .into_iter()
            .for_each(|hour| _ = self.leader.replica.note_log_start(NOW.wall.plus(HOUR * hour)));
    }

    /// The first backup has one object with the records a to f, and the log has deleted a to c.
    async fn with_split_object() -> (BackedUp, ManifestRef) {
        let mut cluster = BackedUp::untiered(LARGE).await;
        ["ab", "cd", "ef"].into_iter().for_each(|letters| cluster.produce_batch(letters));
        let manifest = cluster.back_up(1).await;
        cluster.leader.replica.delete_records(3).unwrap();
        (cluster, manifest)
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_uploads_only_the_rest_of_a_split_batch() {
    let mut cluster = BackedUp::untiered(LARGE).await;
    cluster.produce_batch("abc");
    cluster.leader.replica.delete_records(2).unwrap();
    cluster.back_up(1).await;
    assert_eq!(cluster.stored_letters().await, "c");
}

#[tokio::test(start_paused = true)]
async fn deleted_records_leave_the_first_object_of_a_tiered_log_once_they_are_overdue() {
    let mut cluster = BackedUp::start().await;
    cluster.produce_batch("abc");
    assert_eq!(cluster.leader.tier().await, Ok(3));
    cluster.leader.replica.delete_records(2).unwrap();
    assert_eq!(cluster.stored_letters().await, "abc");
    cluster.let_deletions_age();
    assert_eq!(cluster.stored_letters().await, "c");
    let requests = cluster.bucket.requests();
    cluster.sweep().await;
    assert_eq!((cluster.bucket.requests(), cluster.leader.consume().await), (requests, Ok("<c>".into())));
}

#[tokio::test(start_paused = true)]
async fn a_lost_first_object_delays_no_upload() {
    let mut cluster = BackedUp::start().await;
    cluster.produce_batch("abc");
    cluster.leader.tier().await.unwrap();
    cluster.lose("/00000").await;
    cluster.leader.replica.delete_records(2).unwrap();
    cluster.let_deletions_age();
    cluster.produce_batch("d");
    assert_eq!(cluster.leader.tier().await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_backup_keeps_its_deleted_records_until_it_expires() {
    let (mut cluster, manifest) = BackedUp::with_split_object().await;
    cluster.log().store.allow_remainders();
    cluster.let_deletions_age();
    cluster.produce_batch("ghijklmn");
    cluster.back_up(2).await;
    cluster.sweep().await;
    assert_eq!(cluster.restored(1, manifest, RestoreExtent::Continued).await, "abcdefghijklmn");
    cluster.expire(1);
    assert_eq!(cluster.stored_letters().await, "defghijklmn");
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_not_continued_from_within_a_batch_that_has_lost_records() {
    let mut cluster = BackedUp::untiered(LARGE).await;
    cluster.produce_batch("ab");
    let manifest = cluster.back_up(1).await;
    cluster.produce_batch("cdef");
    cluster.back_up(2).await;
    cluster.leader.replica.delete_records(1).unwrap();
    cluster.let_deletions_age();
    cluster.sweep().await;
    assert_eq!(cluster.restored(1, manifest, RestoreExtent::Continued).await, "ab");
}

#[tokio::test(start_paused = true)]
async fn the_backup_after_an_erasure_pins_no_deleted_record() {
    let (mut cluster, _) = BackedUp::with_split_object().await;
    cluster.back_up(2).await;
    cluster.erase(2, Offset::MAX);
    let manifest = cluster.back_up(3).await;
    assert_eq!(cluster.stored_letters().await, "def");
    assert_eq!(cluster.restored(3, manifest, RestoreExtent::OwnObjects).await, "def");
}

#[tokio::test(start_paused = true)]
async fn a_partly_erased_backup_keeps_exactly_its_other_records() {
    let (mut cluster, manifest) = BackedUp::with_split_object().await;
    cluster.erase(1, 3);
    cluster.leader.replica.delete_records(6).unwrap();
    assert_eq!(cluster.stored_letters().await, "abcdef", "the previous release needs the old object");
    cluster.log().store.allow_remainders();
    for (before, rest) in [(3, "def"), (3, "def"), (5, "f")] {
        cluster.leader.restart_task();
        cluster.erase(1, before);
        assert_eq!(cluster.stored_letters().await, rest);
        assert_eq!(cluster.restored(1, manifest, RestoreExtent::OwnObjects).await, rest);
    }
    cluster.expire(1);
    assert_eq!((cluster.sweep().await, cluster.bucket.objects().len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn an_object_stays_whole_for_a_backup_to_which_the_erasure_does_not_apply() {
    let mut cluster = BackedUp::untiered(LARGE).await;
    cluster.log().store.allow_remainders();
    cluster.produce_batch("abcd");
    let erased = cluster.back_up(1).await;
    cluster.erase(1, 2);
    let later = cluster.back_up(2).await;
    cluster.leader.replica.delete_records(4).unwrap();
    assert_eq!(cluster.stored_letters().await, "abcd");
    assert_eq!(cluster.restored(2, later, RestoreExtent::OwnObjects).await, "abcd");
    cluster.expire(2);
    assert_eq!(cluster.stored_letters().await, "cd");
    assert_eq!(cluster.restored(1, erased, RestoreExtent::OwnObjects).await, "cd");
}

#[tokio::test(start_paused = true)]
async fn no_fault_of_the_store_costs_the_rest_of_an_erased_backup() {
    use BucketFault::*;
    for fault in
        [Rejected, Stalled, LostResponse, LateWrite, DroppedWrite, FlippedBit, Truncated, Hidden, Stale]
    {
        for one_in in 1..6 {
            let (mut cluster, manifest) = BackedUp::with_split_object().await;
            cluster.leader.replica.delete_records(6).unwrap();
            cluster.sweep().await;
            cluster.log().store.allow_remainders();
            cluster.erase(1, 3);
            cluster.bucket.set_faults(&[fault], one_in);
            for round in 0..9 {
                if round % 3 == 2 {
                    cluster.leader.restart_task();
                }
                _ = cluster.leader.task.step().await;
                sleep(HOUR).await;
            }
            cluster.bucket.heal();
            // A listing may have been incomplete, and the head may have been discarded.
            cluster.leader.restart_task();
            cluster.back_up(2).await;
            assert_eq!(cluster.stored_letters().await, "def", "{fault:?} {one_in}");
            assert_eq!(cluster.restored(1, manifest, RestoreExtent::OwnObjects).await, "def");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_keeps_only_the_remainder_for_its_backup() {
    let (mut cluster, manifest) = BackedUp::with_split_object().await;
    let store = cluster.log().store.clone();
    for (before, rest) in [(3, "abcdef"), (3, "def"), (3, "def"), (5, "f")] {
        cluster.erase(1, before);
        let kept = KeptManifest { from: before, ..cluster.kept(manifest) };
        store.prune_marked_topic(kept.at.topic, &[kept].into()).await.unwrap();
        assert_eq!(cluster.letters_in_store(), rest);
        assert_eq!(
            cluster.restored(1, manifest, RestoreExtent::OwnObjects).await,
            "abcdef"[before as usize..]
        );
        store.allow_remainders();
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_removes_the_deleted_values_of_a_tiered_log_from_the_disk_and_the_next_backup() {
    let tiered = "remote.storage.enable=true cleanup.policy=compact min.cleanable.dirty.ratio=1";
    let mut cluster = BackedUp::untiered(&format!("{tiered} {LARGE}")).await;
    (0..20).for_each(|key| cluster.leader.put((key, Some(1)), None));
    cluster.back_up(1).await;
    cluster.leader.put((0, None), None);
    cluster.erase(1, Offset::MAX);
    assert!(!cluster.try_back_up(2, 100).await);
    assert_eq!(cluster.leader.tier().await, Ok(21));
    cluster.leader.steps(5).await;
    let request = PinRequest { number: 2, repairs: false, epoch: LeaderEpoch(0) };
    let manifest = cluster.leader.replica.request_pin(request, 21).unwrap().unwrap().manifest;
    let entries = cluster.entries(manifest).await;
    assert_eq!((entries.len(), entries.contains(&(0, Some(1)))), (20, false));
}
