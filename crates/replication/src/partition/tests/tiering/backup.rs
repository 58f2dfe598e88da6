//! Uploads from the active segment, and restores.

use super::*;
use metadata::change::TopicOrigin;
use tiered::{PartitionRestore, RemoteLog};

const LARGE_SEGMENTS: &str = "internal.segment.bytes=99000000 local.retention.bytes=-2";

impl Node {
    async fn back_up(&mut self) {
        self.replica.tiering().request_upload(None).unwrap();
        self.task.step().await.unwrap();
    }

    /// Brokers 1 and 2 of a new cluster, in leader epoch 5.
    pub(super) async fn restored(&self, bucket: &MemoryBucket) -> (Node, Node) {
        let source = self.replica.tiering().remote_log().unwrap();
        let (head, _) = source.load_head().await.unwrap().unwrap();
        let (plan, store_id) =
            (PartitionRestore::plan(source.clone(), &head, &[]).await.unwrap(), Uuid::from_u128(1));
        let target = RemoteLog::new(
            store(bucket, store_id).await,
            self.replica.id(),
            self.life.table.traffic().of("t"),
        );
        target.add_restored_head(plan.copy_to(&target, &|_| {}).await.unwrap()).await.unwrap();
        let mut image = MetadataImage::clone(&led_by(1, 5, ""));
        let origin = TopicOrigin {
            topic: self.replica.id().topic,
            source: Uuid::max(),
            backup_time: 0,
            offsets: vec![plan.offsets()],
        };
        image.apply_all(&[Change::TopicOriginSet(origin)]).unwrap();
        let start = async |id| Node::of(id, store(bucket, store_id).await, Arc::new(image.clone()));
        (start(1).await, start(2).await)
    }
}

#[tokio::test(start_paused = true)]
async fn backups_upload_the_active_segment_in_few_objects_that_become_one() {
    let (bucket, mut leader, _) = pair().await;
    leader.learn(1, 0, LARGE_SEGMENTS);
    for end in 1..100 {
        leader.produce("a");
        leader.back_up().await;
        assert!(head(&bucket).end() == end && head(&bucket).segments.len() <= 7);
    }
    leader.produce("b");
    leader.learn(1, 0, "");
    assert_eq!(leader.tier().await, Ok(100));
    sleep(HOUR).await;
    leader.tier().await.unwrap();
    assert_eq!((segments(&bucket).len(), leader.consume().await.unwrap()), (1, "a".repeat(99) + "b"));
}

#[tokio::test(start_paused = true)]
async fn a_restored_log_keeps_its_offsets_even_after_an_unclean_election() {
    let (bucket, mut original, _) = pair().await;
    original.produce("abcde");
    original.replica.delete_records(1).unwrap();
    original.back_up().await;
    original.produce("x");
    let before = bucket.objects();
    let (mut leader, mut follower) = original.restored(&bucket).await;
    leader.produce("f");
    assert_eq!((leader.tier().await, leader.consume().await.unwrap()), (Ok(6), "bcdef".into()));
    follower.learn(2, 6, "");
    follower.produce("g");
    assert_eq!((follower.tier().await, follower.consume().await.unwrap()), (Ok(6), "bcdeg".into()));
    assert!(before.iter().all(|(name, bytes)| bucket.objects().get(name) == Some(bytes)));
}

#[tokio::test(start_paused = true)]
async fn a_restore_aborts_a_transaction_whose_marker_is_not_uploaded() {
    let (bucket, mut original, _) = pair().await;
    let commit = TransactionMarker { committed: true, ..original.begin_transaction() };
    original.produce("abc");
    original.replica.append_marker(commit, None, NOW).unwrap();
    original.task.step().await.unwrap();
    let (mut leader, _) = original.restored(&bucket).await;
    leader.task.step().await.unwrap();
    assert_eq!(leader.read(0).await.unwrap().aborted, Some(vec![(7, 0)]));
    let last = leader.read(4).await.unwrap().slices[0].read().unwrap().into();
    let marker = storage::log::marker_of(&storage::batch::RawBatch::first(&last).unwrap()).unwrap();
    assert_eq!(
        (marker.outcome, leader.replica.published_offsets().last_stable),
        (storage::batch::Outcome::Abort, 5)
    );
}

#[tokio::test(start_paused = true)]
async fn a_repeated_copy_adds_only_the_missing_segments() {
    let (bucket, mut original, _) = pair().await;
    let counters = original.life.table.traffic().of("t");
    let target = RemoteLog::new(store(&bucket, Uuid::from_u128(1)).await, original.replica.id(), counters);
    let mut copies = vec![];
    for records in ["abc", "def"] {
        original.produce(records);
        original.back_up().await;
        let source = original.replica.tiering().remote_log().unwrap();
        let (head, _) = source.load_head().await.unwrap().unwrap();
        let (plan, replaced) =
            (PartitionRestore::plan(source.clone(), &head, &[]).await.unwrap(), bucket.replaced());
        copies.push(plan.copy_to(&target, &|_| {}).await.unwrap());
        assert_eq!(bucket.replaced(), replaced);
    }
    assert_eq!((copies[1].segments[0], copies[1].end()), (copies[0].segments[0], 6));
}

#[tokio::test(start_paused = true)]
async fn a_restored_log_that_stays_on_disk_is_downloaded_by_every_replica() {
    let (bucket, mut original, _) = pair().await;
    original.produce("abcde");
    original.back_up().await;
    let (mut leader, mut follower) = original.restored(&bucket).await;
    let tiered = [("remote.storage.enable", "true"), ("retention.ms", "-1"), ("local.retention.bytes", "0")];
    let overrides = tiered.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let topic = config::TopicConfig::resolve(&BrokerConfig::default(), &overrides);
    let mut settings = crate::partition::replica::ReplicaSettings::of(&topic, HOUR);
    settings.keep_on_disk();
    for node in [&mut follower, &mut leader] {
        node.replica.configure(Arc::new(settings.clone()));
        assert_eq!((node.tier().await, node.tier().await), (Ok(0), Ok(0)));
        let requests = bucket.requests();
        assert_eq!((node.consume().await.unwrap().as_str(), bucket.requests()), ("abcde", requests));
    }
}
