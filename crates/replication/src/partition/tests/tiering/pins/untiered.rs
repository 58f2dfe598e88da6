//! The copies of logs that stay on disk.

use super::super::compaction::{Entry, table};
use super::*;
use crate::partition::replica::{BackupCopy, ReplicaSettings};
use storage::batch::records;
use storage::disk::fault::Rng;
use storage::log::OffsetMap;
use tiered::PartitionRestore;
use tokio::time::timeout;

const COMPACTED: &str = "cleanup.policy=compact min.cleanable.dirty.ratio=0 delete.retention.ms=0";
const TIERED: &str = "remote.storage.enable=true local.retention.bytes=0";

impl BackedUp {
    pub(super) async fn untiered(settings: &str) -> BackedUp {
        let cluster = BackedUp::start().await;
        cluster.configure(settings, BackupCopy::Maintained);
        cluster
    }

    fn configure(&self, settings: &str, backup_copy: BackupCopy) {
        let all = format!("internal.segment.bytes=160 retention.ms=-1 min.insync.replicas=1 {settings}");
        let pairs = all.split(' ').filter_map(|pair| pair.split_once('='));
        let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let topic = config::TopicConfig::resolve(&BrokerConfig::default(), &own);
        let mut settings = ReplicaSettings::of(&topic, HOUR);
        settings.backup_copy = backup_copy;
        for node in [&self.leader, &self.other] {
            node.replica.configure(Arc::new(settings.clone()));
        }
    }

    /// The follower has the first value of six keys. The leader has replaced five of them, and has compacted its log.
    async fn with_outdated_follower() -> BackedUp {
        let mut cluster = BackedUp::untiered(COMPACTED).await;
        (0..6).for_each(|key| cluster.leader.put((key, Some(1)), None));
        cluster.other.catch_up(&cluster.leader).await;
        (1..9).for_each(|key| cluster.leader.put((key, Some(2)), None));
        cluster.clean();
        cluster
    }

    /// Gives the leader the time of so many requests for a backup. Returns whether it has pinned its log.
    pub(super) async fn try_back_up(&mut self, number: u64, requests: u32) -> bool {
        self.begin(number);
        let replica = self.leader.replica.clone();
        let offsets = replica.published_offsets();
        let request = PinRequest { number, repairs: false, epoch: offsets.leader_epoch };
        replica.request_pin(request, offsets.log_end).unwrap();
        _ = timeout(requests * MemoryBucket::LATENCY, self.leader.task.step()).await;
        replica.request_pin(request, offsets.log_end).unwrap().is_some()
    }

    async fn live_segments(&self) -> Vec<tiered::RemoteSegment> {
        self.log().load_head().await.unwrap().unwrap_or_default().0.segments.clone()
    }

    async fn plan(&self, manifest: ManifestRef) -> PartitionRestore {
        PartitionRestore::plan(self.log(), &self.saved(manifest).await, &[]).await.unwrap()
    }

    fn clean(&self) {
        self.clean_at(NOW);
    }

    fn clean_at(&self, now: Now) {
        let replica = &self.leader.replica;
        replica.sync().unwrap();
        if let Some(segments) = replica.compactable(now).unwrap() {
            let compacted = segments.compact(
                &replica.compaction_rules(now),
                &mut OffsetMap::new(1 << 12, 0),
                &mut |_| true,
            );
            assert!(replica.install_compacted(compacted.unwrap()).unwrap());
        }
    }

    pub(super) async fn entries(&self, manifest: ManifestRef) -> Vec<Entry> {
        let (log, mut found) = (self.log(), vec![]);
        for segment in self.saved(manifest).await.segments {
            for batch in log.download(segment).await.unwrap().try_concat().await.unwrap() {
                for record in records(&batch, 1 << 20).unwrap().iter().map(Result::unwrap) {
                    found.push((record.key.unwrap()[0], record.value.map(|value| value[0])));
                }
            }
        }
        found
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_backup_uploads_and_an_idle_log_costs_no_request() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("abcde");
    assert_eq!(cluster.sweep().await, 0);
    let first = cluster.back_up(1).await;
    let requests = cluster.bucket.requests();
    assert_eq!(cluster.back_up(2).await, first);
    cluster.sweep().await;
    assert_eq!(cluster.bucket.requests(), requests);

    let writes = cluster.bucket.requests_of(BucketRequest::Put);
    cluster.leader.produce("f");
    let third = cluster.back_up(3).await;
    assert_eq!(cluster.bucket.requests_of(BucketRequest::Put) - writes, 3, "segment, manifest and head");
    assert_eq!([cluster.records(first).await, cluster.records(third).await], ["abcde", "abcdef"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_store_changes_nothing_and_the_next_backup_fills_it_again() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("abcde");
    cluster.back_up(1).await;
    cluster.lose("topics").await;
    assert_eq!(
        (cluster.leader.tier().await, cluster.leader.consume().await.unwrap()),
        (Ok(0), "abcde".into())
    );
    cluster.begin(2);
    let manifest = cluster.pin(2, true).await;
    assert_eq!(cluster.records(manifest).await, "abcde");
}

#[tokio::test(start_paused = true)]
async fn an_archived_head_is_replaced() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("abcde");
    let first = cluster.back_up(1).await;
    cluster.bucket.archive(cluster.bucket.objects().keys().find(|name| name.ends_with("head")).unwrap());
    cluster.leader.learn(1, 1, "");
    let second = cluster.back_up(2).await;
    cluster.sweep().await;
    assert_eq!([cluster.records(first).await, cluster.records(second).await], ["abcde", "abcde"]);
}

#[tokio::test(start_paused = true)]
async fn an_archived_segment_is_found_although_the_oldest_one_is_readable() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("abcde");
    let manifest = cluster.back_up(1).await;
    cluster.bucket.archive(cluster.bucket.objects().keys().rfind(|name| name.contains("/00000")).unwrap());
    let found = cluster.compare(manifest).await;
    assert_eq!((found.archived.len(), found.faults.len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_jobs_that_a_queue_finishes_during_a_backup_are_in_it_and_earlier_ones_are_not() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("ab");
    cluster.back_up(1).await;
    cluster.leader.produce("cdefg");
    cluster.leader.replica.delete_records(5).unwrap();
    cluster.leader.tier().await.unwrap();
    cluster.begin(2);
    cluster.leader.replica.delete_records(7).unwrap();
    cluster.leader.retain();
    let manifest = cluster.pin(2, false).await;
    assert_eq!(cluster.records(manifest).await, "fg");
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_topic_that_opts_out_ends_with_its_backups() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.produce("abc");
    let manifest = cluster.back_up(1).await;
    cluster.configure("", BackupCopy::Discarded);
    assert_eq!((cluster.sweep().await, cluster.records(manifest).await), (2, "abc".into()));
    cluster.expire(1);
    assert_eq!((cluster.sweep().await, cluster.leader.consume().await.unwrap()), (0, "abc".into()));
}

#[tokio::test(start_paused = true)]
async fn each_backup_has_the_last_value_of_each_key_whenever_the_cleaner_runs() {
    for seed in 0..8 {
        let (mut cluster, mut rng) = (BackedUp::untiered(COMPACTED).await, Rng::new(seed));
        let (mut written, mut backups) = (vec![], vec![]);
        for nth in 1..80 {
            written.push((rng.below(6) as u8, (!rng.one_in(4)).then_some(nth)));
            cluster.leader.put(written[written.len() - 1], None);
            match rng.below(6) {
                0 => backups.push((cluster.back_up(nth.into()).await, table(&written))),
                1 | 2 => cluster.clean(),
                _ => {}
            }
        }
        for (manifest, expected) in backups {
            assert_eq!(table(&cluster.entries(manifest).await), expected, "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_uploads_of_a_compacted_log_grow_with_its_changes_not_with_its_size() {
    let mut cluster = BackedUp::untiered(COMPACTED).await;
    (0..100).for_each(|key| cluster.leader.put((key, Some(0)), None));
    let size = cluster.back_up(1).await.bytes;
    for nth in 2..=200 {
        cluster.leader.put((0, Some(nth)), None);
        cluster.clean();
        assert!(cluster.back_up(nth.into()).await.bytes <= 2 * size + 500);
    }
    // No backup has expired, so the store has every upload.
    let uploaded = cluster.bucket.objects().into_iter().filter(|(name, _)| !name.contains("manifest"));
    let uploaded: usize = uploaded.map(|(_, bytes)| bytes.len()).sum();
    assert!(uploaded as u64 <= 12 * size, "{uploaded} bytes for a log of {size}");
}

#[tokio::test(start_paused = true)]
async fn the_backup_after_an_erasure_lacks_the_values_that_the_cleaner_has_removed() {
    let mut cluster = BackedUp::untiered(COMPACTED).await;
    (0..20).for_each(|key| cluster.leader.put((key, Some(1)), None));
    cluster.back_up(1).await;
    (0..3).for_each(|_| cluster.leader.put((0, Some(2)), None));
    cluster.clean();
    let appended = cluster.back_up(2).await;
    assert!(cluster.entries(appended).await.contains(&(0, Some(1))));
    cluster.erase(2, Offset::MAX);
    cluster.leader.task.step().await.unwrap();
    cluster.clean();
    let replaced = cluster.back_up(3).await;
    assert!(!cluster.entries(replaced).await.contains(&(0, Some(1))));
    assert_eq!(cluster.back_up(4).await, replaced);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_forces_a_round_of_compaction_for_which_the_next_backup_waits() {
    let mut cluster = BackedUp::untiered("cleanup.policy=compact internal.segment.bytes=9999").await;
    (0..20).for_each(|key| cluster.leader.put((key, Some(1)), None));
    cluster.back_up(1).await;
    cluster.leader.put((0, None), None);
    cluster.erase(1, Offset::MAX);
    assert!(!cluster.try_back_up(2, 100).await);
    let replica = cluster.leader.replica.clone();
    replica.cut_for_backup(2, LeaderEpoch(0)).unwrap();
    cluster.leader.put((1, Some(2)), None);
    cluster.clean();
    let manifest = cluster.pin(2, false).await;
    assert!(!cluster.entries(manifest).await.contains(&(0, Some(1))));
    cluster.leader.put((2, None), None);
    assert!(replica.compactable(NOW).unwrap().is_none(), "one round suffices");
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_compacted_log_begins_again_after_an_unclean_election() {
    let mut cluster = BackedUp::with_outdated_follower().await;
    let (earlier, replaced) = (cluster.back_up(1).await, table(&cluster.leader.entries().await));
    cluster.elect_other(1);
    let later = cluster.back_up(2).await;
    cluster.sweep().await;
    assert_eq!(table(&cluster.entries(later).await), (0..6).map(|key| (key, 1)).collect());
    assert_eq!(table(&cluster.entries(earlier).await), replaced);
}

#[tokio::test(start_paused = true)]
async fn only_the_same_leader_continues_an_unfinished_copy_of_a_compacted_log() {
    for (requests, is_replaced) in (1..30).flat_map(|requests| [(requests, false), (requests, true)]) {
        let mut cluster = BackedUp::with_outdated_follower().await;
        cluster.try_back_up(1, requests).await;
        let begun = cluster.live_segments().await;
        if is_replaced {
            cluster.elect_other(1);
        }
        cluster.leader.put((0, Some(3)), None);
        let manifest = cluster.back_up(2).await;
        assert_eq!(
            table(&cluster.entries(manifest).await),
            table(&cluster.leader.entries().await),
            "{requests}"
        );
        assert!(is_replaced || cluster.live_segments().await.starts_with(&begun[..begun.len().min(1)]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_copy_stays_in_the_head_of_a_tiered_log_until_it_is_replaced() {
    let mut cluster = BackedUp::with_outdated_follower().await;
    cluster.back_up(1).await;
    cluster.configure(&format!("{COMPACTED} {TIERED}"), BackupCopy::Maintained);
    cluster.elect_other(1);
    assert_eq!(cluster.leader.tier().await, Ok(6));
    assert_eq!(table(&cluster.leader.entries().await), (0..6).map(|key| (key, 1)).collect());
    assert!(!cluster.log().load_head().await.unwrap().unwrap().0.detached.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_compacted_copy_of_unknown_history_is_renewed_once() {
    // The head of a tiered log has only the fields of release 0.6.0.
    let mut cluster = BackedUp::start().await;
    (0..6).for_each(|key| cluster.leader.put((key, Some(1)), None));
    let (earlier, objects) = (cluster.back_up(1).await, cluster.live_segments().await);
    cluster.configure(COMPACTED, BackupCopy::Maintained);
    cluster.leader.learn(1, 1, "");
    let renewed = cluster.back_up(2).await;
    assert!(cluster.live_segments().await.iter().all(|segment| !objects.contains(segment)));
    cluster.leader.learn(1, 2, "");
    cluster.sweep().await;
    assert!(cluster.try_back_up(3, 100).await);
    assert_eq!(cluster.live_segments().await, cluster.saved(renewed).await.segments);
    assert_eq!(cluster.entries(earlier).await, cluster.entries(renewed).await);
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_delays_no_backup_and_is_aborted_until_one_has_its_marker() {
    let mut cluster = BackedUp::untiered("").await;
    let commit = TransactionMarker { committed: true, ..cluster.leader.begin_transaction() };
    for number in 1..=3 {
        cluster.leader.produce("abc");
        let manifest = cluster.back_up(number).await;
        let plan = cluster.plan(manifest).await;
        assert_eq!((manifest.end, plan.aborted.len()), (1 + 3 * number as Offset, 1));
        assert!(!plan.can_be_copied());
    }
    cluster.leader.replica.append_marker(commit, None, NOW).unwrap();
    let manifest = cluster.back_up(4).await;
    assert_eq!((manifest.end, cluster.plan(manifest).await.aborted), (11, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_lost_object_with_an_open_transaction_is_uploaded_again() {
    let mut cluster = BackedUp::untiered("").await;
    cluster.leader.begin_transaction();
    cluster.leader.produce("abc");
    cluster.back_up(1).await;
    cluster.lose("/00000").await;
    cluster.begin(2);
    let manifest = cluster.pin(2, true).await;
    assert_eq!(cluster.records(manifest).await, "tabc");
    assert_eq!(cluster.saved(manifest).await.unstable_segments().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_tiered_log_serves_no_object_that_was_uploaded_before_its_abort() {
    let mut cluster = BackedUp::untiered("").await;
    let abort = cluster.leader.begin_transaction();
    cluster.leader.produce("abc");
    let manifest = cluster.back_up(1).await;
    cluster.configure(TIERED, BackupCopy::Maintained);
    assert_eq!(cluster.leader.tier().await, Ok(0));
    cluster.leader.replica.append_marker(abort, None, NOW).unwrap();
    cluster.other.catch_up(&cluster.leader).await;
    assert_eq!(cluster.other.tier().await, Ok(0), "the follower waits for the new objects");
    for node in [&mut cluster.leader, &mut cluster.other] {
        assert_eq!((node.tier().await, node.read(0).await.unwrap().aborted), (Ok(5), Some(vec![(7, 0)])));
    }
    cluster.sweep().await;
    assert_eq!(cluster.records(manifest).await, "tabc");
}

#[tokio::test(start_paused = true)]
async fn with_a_compaction_lag_a_deleted_value_leaves_the_copy_once_no_backup_precedes_that() {
    let mut cluster = BackedUp::untiered("cleanup.policy=compact max.compaction.lag.ms=1000").await;
    (0..20).for_each(|key| cluster.leader.put((key, Some(1)), None));
    cluster.back_up(1).await;
    for (key, number, is_renewed) in [(0, 2, true), (1, 3, false)] {
        // No later record closes the segment of the tombstone.
        cluster.leader.put((key, None), None);
        cluster.clean_at(Now { wall: NOW.wall.plus(HOUR * number as u32), ..NOW });
        let manifest = cluster.back_up(number).await;
        assert_eq!(cluster.entries(manifest).await.contains(&(key, Some(1))), !is_renewed);
    }
    cluster.expire(1);
    let renewed = cluster.back_up(4).await;
    assert!(!cluster.entries(renewed).await.contains(&(1, Some(1))));
    [2, 3].into_iter().for_each(|number| cluster.expire(number));
    assert_eq!(cluster.back_up(5).await, renewed);
    assert_eq!(cluster.sweep().await, cluster.saved(renewed).await.segments.len());
}
