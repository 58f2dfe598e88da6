//! The copies of logs that stay on disk.

use super::super::compaction::{Entry, table};
use super::*;
use crate::partition::replica::{BackupCopy, ReplicaSettings};
use storage::batch::records;
use storage::disk::fault::Rng;
use storage::log::OffsetMap;

const COMPACTED: &str = "cleanup.policy=compact min.cleanable.dirty.ratio=0 delete.retention.ms=0";

impl BackedUp {
    async fn untiered(settings: &str) -> BackedUp {
        let cluster = BackedUp::start().await;
        cluster.configure(settings, BackupCopy::Maintained);
        cluster
    }

    fn configure(&self, settings: &str, backup_copy: BackupCopy) {
        let all = format!("internal.segment.bytes=160 retention.ms=-1 {settings}");
        let pairs = all.split(' ').filter_map(|pair| pair.split_once('='));
        let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let topic = config::TopicConfig::resolve(&BrokerConfig::default(), &own);
        self.leader
            .replica
            .configure(Arc::new(ReplicaSettings { backup_copy, ..ReplicaSettings::of(&topic, HOUR) }));
    }

    fn clean(&self) {
        let replica = &self.leader.replica;
        replica.sync().unwrap();
        if let Some(segments) = replica.compactable(NOW).unwrap() {
            let compacted = segments.compact(
                &replica.compaction_rules(NOW),
                &mut OffsetMap::new(1 << 12, 0),
                &mut |_| true,
            );
            assert!(replica.install_compacted(compacted.unwrap()).unwrap());
        }
    }

    async fn entries(&self, manifest: ManifestRef) -> Vec<Entry> {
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
    let topic = cluster.leader.replica.id().topic;
    cluster.record(BackupEvent::Erased(vec![BackupErasure { topic, through: 2, before: Offset::MAX }]));
    let replaced = cluster.back_up(3).await;
    assert!(!cluster.entries(replaced).await.contains(&(0, Some(1))));
    assert_eq!(cluster.back_up(4).await, replaced);
}
