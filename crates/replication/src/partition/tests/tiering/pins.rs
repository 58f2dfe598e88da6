//! Backups that own their records, and heads after a takeover.

mod erasure;
mod restore_points;
mod untiered;

use super::*;
use crate::partition::replica::PinRequest;
use common::backup_catalog::{BackupCatalog, BackupErasure, BackupEvent, BackupRecord, RunningBackup};
use common::testing::BucketRequest;
use futures_util::TryStreamExt;
use tiered::{IntactManifests, KeptManifest, ManifestRef, RemoteLog, StoreComparison};

/// A leader, and the cluster's side of its backups.
struct BackedUp {
    bucket: MemoryBucket,
    leader: Node,
    other: Node,
    catalog: Arc<storage::sync::Mutex<BackupCatalog>>,
    intact: IntactManifests,
    is_pinned: bool,
}

impl BackedUp {
    async fn start() -> BackedUp {
        let (bucket, leader, other) = pair().await;
        let catalog = Arc::new(storage::sync::Mutex::new(BackupCatalog::default()));
        for node in [&leader, &other] {
            let catalog = catalog.clone();
            node.replica
                .tiering()
                .remote_log()
                .unwrap()
                .store
                .set_catalog(move || Some(Arc::new(catalog.lock().clone())));
        }
        BackedUp { bucket, leader, other, catalog, intact: IntactManifests::default(), is_pinned: true }
    }

    fn log(&self) -> Arc<RemoteLog> {
        self.leader.replica.tiering().remote_log().unwrap().clone()
    }

    fn record(&self, event: BackupEvent) {
        self.catalog.lock().apply(event);
    }

    fn begin(&self, number: u64) {
        self.record(BackupEvent::Begun(RunningBackup {
            number,
            broker: BrokerId(1),
            is_pinned: self.is_pinned,
        }));
        self.leader.replica.reserve_for_backup(number).unwrap();
    }

    async fn pin(&mut self, number: u64, repairs: bool) -> ManifestRef {
        let replica = self.leader.replica.clone();
        let request = PinRequest { number, repairs, epoch: replica.published_offsets().leader_epoch };
        let [goal, _] = replica.tiering().request_upload(None).unwrap();
        assert_eq!(replica.request_pin(request, goal.end), Ok(None));
        self.leader.task.step().await.unwrap();
        replica.request_pin(request, goal.end).unwrap().unwrap().manifest
    }

    async fn back_up(&mut self, number: u64) -> ManifestRef {
        self.begin(number);
        let manifest = self.pin(number, false).await;
        let record = BackupRecord { is_pinned: self.is_pinned, ..BackupRecord::default() };
        self.record(BackupEvent::Sealed { number, record, untiered: vec![] });
        manifest
    }

    fn expire(&self, number: u64) {
        self.record(BackupEvent::Removed(number));
        self.record(BackupEvent::Released(vec![number]));
    }

    /// Lets the deletion delay pass. Returns the number of segments in the store.
    async fn sweep(&mut self) -> usize {
        self.leader.task.step().await.unwrap();
        sleep(HOUR).await;
        self.leader.task.step().await.unwrap();
        segments(&self.bucket).iter().filter(|name| !name.contains("manifest")).count()
    }

    async fn saved(&self, manifest: ManifestRef) -> PartitionHead {
        self.log().store.load_manifest(self.leader.replica.id(), &manifest).await.unwrap()
    }

    async fn records(&self, manifest: ManifestRef) -> String {
        self.read(&self.saved(manifest).await).await
    }

    async fn read(&self, head: &PartitionHead) -> String {
        let (log, mut text) = (self.log(), String::new());
        for segment in &head.segments {
            for batch in log.download(*segment).await.unwrap().try_concat().await.unwrap() {
                let kept = values(&batch.bytes).into_iter().filter(|(offset, _)| *offset >= head.log_start);
                text.extend(kept.map(|(_, value)| value));
            }
        }
        text
    }

    async fn continued(&self, manifest: ManifestRef) -> Option<String> {
        let (live, _) = self.log().load_head().await.unwrap().unwrap();
        Some(self.read(&live.continuing(&manifest, &self.saved(manifest).await)?).await)
    }

    fn kept(&self, manifest: ManifestRef) -> KeptManifest {
        KeptManifest { at: self.leader.replica.id(), manifest, from: 0 }
    }

    async fn compare(&mut self, manifest: ManifestRef) -> StoreComparison {
        self.log().store.compare(&[self.kept(manifest)], &mut self.intact, &|_| {}).await.unwrap()
    }

    async fn lose(&self, part_of_name: &str) {
        for name in self.bucket.objects().keys().filter(|name| name.contains(part_of_name)) {
            self.bucket.delete(name).await.unwrap();
        }
    }

    fn elect_other(&mut self, epoch: i32) {
        std::mem::swap(&mut self.leader, &mut self.other);
        let id = self.leader.id;
        self.leader.learn(id, epoch, "");
        self.other.learn(id, epoch, "");
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_records_remain_until_they_are_erased_or_their_backup_expires() {
    let mut cluster = BackedUp::start().await;
    cluster.leader.produce("abcd");
    let manifest = cluster.back_up(1).await;
    cluster.leader.replica.delete_records(4).unwrap();
    assert_eq!((cluster.sweep().await, cluster.records(manifest).await), (2, "abcd".into()));
    let topic = cluster.leader.replica.id().topic;
    cluster.record(BackupEvent::Erased(vec![BackupErasure { topic, through: 1, before: 3 }]));
    assert_eq!(cluster.sweep().await, 1);
    cluster.expire(1);
    assert_eq!((cluster.sweep().await, cluster.bucket.objects().len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn an_unpinned_backup_keeps_no_deleted_record() {
    let mut cluster = BackedUp { is_pinned: false, ..BackedUp::start().await };
    cluster.leader.produce("abcd");
    cluster.back_up(1).await;
    cluster.leader.replica.delete_records(4).unwrap();
    assert_eq!(cluster.sweep().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_backup_has_the_records_that_are_deleted_before_their_upload() {
    let mut cluster = BackedUp::start().await;
    cluster.leader.produce("abcde");
    cluster.leader.replica.delete_records(1).unwrap();
    cluster.begin(1);
    cluster.leader.replica.delete_records(4).unwrap();
    cluster.leader.retain();
    let manifest = cluster.pin(1, false).await;
    assert_eq!(cluster.records(manifest).await, "bcde");
    assert_eq!(cluster.leader.consume().await.unwrap(), "e");
    cluster.record(BackupEvent::Abandoned(1));
    assert_eq!(cluster.sweep().await, 1);
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_costs_no_request_for_a_backup_its_verification_or_its_expiry() {
    let mut cluster = BackedUp::start().await;
    cluster.leader.produce("abc");
    let manifest = cluster.back_up(1).await;
    cluster.compare(manifest).await;
    let (requests, reads) = (cluster.bucket.requests(), cluster.bucket.requests_of(BucketRequest::Get));
    assert_eq!(cluster.back_up(2).await, manifest);
    cluster.expire(1);
    assert_eq!((cluster.sweep().await, cluster.bucket.requests()), (2, requests));
    cluster.compare(manifest).await;
    let segments = cluster.bucket.objects().keys().filter(|name| name.contains("/00000")).count() as u64;
    assert_eq!(
        cluster.bucket.requests_of(BucketRequest::Get),
        reads + 1 + segments,
        "the announcement and the probes for archiving"
    );
}

#[tokio::test(start_paused = true)]
async fn lost_objects_are_found_and_uploaded_again() {
    for lost in ["/00000000000000000000-", "manifest", "head", "topics"] {
        let mut cluster = BackedUp::start().await;
        cluster.leader.produce("abc");
        cluster.begin(1);
        let first = cluster.pin(1, false).await;
        let intact = cluster.compare(first).await;
        cluster.lose(lost).await;
        assert_ne!(cluster.compare(first).await, intact, "{lost}");
        let second = cluster.pin(1, true).await;
        assert_eq!((cluster.compare(second).await, cluster.records(second).await), (intact, "abc".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_lost_head_nor_a_lost_manifest_releases_segments() {
    for lost in ["head", "manifest"] {
        let mut cluster = BackedUp::start().await;
        cluster.leader.produce("abcd");
        cluster.back_up(1).await;
        cluster.lose(lost).await;
        cluster.leader.replica.delete_records(4).unwrap();
        cluster.leader.learn(1, 1, "");
        assert_eq!(cluster.sweep().await, 2, "{lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn later_uploads_continue_a_manifest_unless_records_are_missing_or_replaced() {
    for is_unclean in [false, true] {
        let mut cluster = BackedUp::start().await;
        cluster.leader.produce("abc");
        let manifest = cluster.back_up(1).await;
        cluster.leader.produce("de");
        cluster.leader.replica.delete_records(2).unwrap();
        cluster.back_up(2).await;
        assert_eq!(cluster.continued(manifest).await.unwrap(), "abcde");
        if is_unclean {
            cluster.elect_other(1);
            cluster.leader.produce("vwxyz");
        } else {
            cluster.leader.replica.delete_records(4).unwrap();
        }
        cluster.sweep().await;
        assert_eq!(
            (cluster.continued(manifest).await, cluster.records(manifest).await),
            (None, "abc".into())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_keeps_only_its_backed_up_objects() {
    let mut cluster = BackedUp::start().await;
    cluster.leader.produce("ab");
    let manifest = cluster.back_up(1).await;
    cluster.leader.produce("cd");
    cluster.back_up(2).await;
    let kept = cluster.kept(manifest);
    cluster.log().store.prune_marked_topic(kept.at.topic, &[kept].into()).await.unwrap();
    assert_eq!((cluster.bucket.objects().len(), cluster.records(manifest).await), (2, "ab".into()));
}

#[tokio::test(start_paused = true)]
async fn a_takeover_keeps_the_local_records_and_the_unknown_backups() {
    let mut original = BackedUp::start().await;
    let mut copy = Node::start(1, &original.bucket).await;
    copy.produce("abxy");
    original.leader.produce("abcd");
    original.leader.learn(1, 5, "");
    let manifest = original.back_up(1).await;
    original.leader.replica.delete_records(4).unwrap();
    original.sweep().await;
    copy.replica.tiering().remote_log().unwrap().store.set_takeovers(&[Uuid::max()]);
    for _ in 0..2 {
        assert_eq!((copy.tier().await, copy.consume().await.unwrap()), (Ok(4), "abxy".into()));
        sleep(HOUR).await;
    }
    assert_eq!(original.records(manifest).await, "abcd");
}

#[tokio::test(start_paused = true)]
async fn each_retained_backup_keeps_its_records_and_nothing_else_remains() {
    for seed in 0..6 {
        let (mut cluster, mut rng) = (BackedUp::start().await, storage::disk::fault::Rng::new(seed));
        let mut retained: Vec<(u64, ManifestRef, String)> = vec![];
        for step in 1..50_u64 {
            let end = cluster.leader.replica.published_offsets().log_end;
            match rng.below(9) {
                0 => {
                    _ = cluster.leader.replica.delete_records(rng.below(end as usize + 1) as Offset).unwrap()
                }
                1 | 2 => {
                    let manifest = cluster.back_up(step).await;
                    retained.push((step, manifest, cluster.leader.consume().await.unwrap()));
                }
                3 => {
                    cluster.begin(step);
                    cluster.pin(step, rng.below(2) == 0).await;
                    cluster.record(BackupEvent::Abandoned(step));
                }
                4 if !retained.is_empty() => cluster.expire(retained.remove(rng.below(retained.len())).0),
                5 => {
                    cluster.other.catch_up(&cluster.leader).await;
                    cluster.elect_other(step as i32);
                }
                _ => cluster.leader.produce(&(step * 37).to_string()),
            }
            cluster.sweep().await;
            for (number, manifest, records) in &retained {
                assert_eq!(
                    cluster.records(*manifest).await,
                    *records,
                    "seed {seed}, step {step}, backup {number}"
                );
            }
        }
        retained.iter().for_each(|(number, ..)| cluster.expire(*number));
        let left = cluster.sweep().await;
        let (live, _) = cluster.log().load_head().await.unwrap().unwrap();
        assert!(left <= live.segments.len() + live.detached.len(), "seed {seed}");
    }
}
