//! The records that a restore or a verification finds for a backup.

use super::*;
use tiered::{
    FoundRecords, ObjectCheck, PartitionRestore, RestoreCaveat, RestoreExtent, RestoreLoss, RestorePoint,
};

impl BackedUp {
    /// Each segment has two records.
    async fn with(records: &str) -> (BackedUp, RestorePoint) {
        let mut cluster = BackedUp::start().await;
        cluster.leader.produce(records);
        let manifest = cluster.back_up(1).await;
        (
            cluster,
            RestorePoint {
                manifest: Some(manifest),
                end: manifest.end,
                is_pinned: true,
                ..RestorePoint::default()
            },
        )
    }

    async fn find(&self, point: &RestorePoint, extent: RestoreExtent) -> FoundRecords {
        let point = RestorePoint { extent, ..point.clone() };
        point.find(&self.log(), &ObjectCheck::default()).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn the_extent_decides_about_later_uploads_and_deletions() {
    let (mut cluster, point) = BackedUp::with("abcd").await;
    cluster.leader.produce("ef");
    cluster.leader.replica.delete_records(2).unwrap();
    cluster.back_up(2).await;
    for (extent, records, is_complete) in [
        (RestoreExtent::Exact, "abcd", true),
        (RestoreExtent::Continued, "abcdef", true),
        (RestoreExtent::Live, "cdef", false),
    ] {
        let found = cluster.find(&point, extent).await;
        assert_eq!((cluster.read(&found.head).await.as_str(), found.is_complete()), (records, is_complete));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_records_are_lost_unless_they_are_erased() {
    let (mut cluster, point) = BackedUp::with("abcd").await;
    let first = head(&cluster.bucket).segments[0].name();
    cluster.leader.replica.delete_records(2).unwrap();
    cluster.back_up(2).await;
    cluster.lose(&first).await;
    assert_eq!(cluster.find(&point, RestoreExtent::Continued).await.losses.len(), 1);
    for (point, losses, caveat) in [
        (RestorePoint { erased_end: 3, ..point.clone() }, vec![], RestoreCaveat::Erased(3)),
        (
            RestorePoint { is_pinned: false, ..point },
            vec![RestoreLoss::Unpinned],
            RestoreCaveat::Deleted(0..2),
        ),
    ] {
        let found = cluster.find(&point, RestoreExtent::Continued).await;
        assert_eq!((found.losses, found.caveats), (losses, vec![caveat]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_around_a_lost_segment_keep_their_offsets() {
    let (cluster, point) = BackedUp::with("abcdefghij").await;
    for nth in [0, 2, 4] {
        cluster.lose(&head(&cluster.bucket).segments[nth].name()).await;
    }
    let found = cluster.find(&point, RestoreExtent::Exact).await;
    let plan = PartitionRestore::plan(cluster.log(), &found.head, &found.lost).await.unwrap();
    let copy = plan.copy_to(&cluster.log(), &|_| {}).await.unwrap();
    assert_eq!((plan.offsets(), cluster.read(&copy).await), (2..8, "cdgh".into()));
    assert!(PartitionHead::decode(&copy.encode()).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_deep_check_finds_a_changed_byte_and_the_next_backup_replaces_the_object() {
    let (mut cluster, point) = BackedUp::with("abcd").await;
    let first = head(&cluster.bucket).segments[0].name();
    let (name, bytes) =
        cluster.bucket.objects().into_iter().find(|(name, _)| name.ends_with(&first)).unwrap();
    let mut changed = bytes.to_vec();
    changed[30] ^= 1;
    cluster.bucket.put(&name, changed.into(), common::seam::bucket::PutCondition::Always).await.unwrap();
    assert!(cluster.compare(point.manifest.unwrap()).await.faults.is_empty());

    let deep = ObjectCheck::new(true, [].into());
    assert_eq!(point.find(&cluster.log(), &deep).await.unwrap().losses.len(), 1);
    cluster.record(deep.to_event());
    assert_eq!(cluster.compare(point.manifest.unwrap()).await.faults.len(), 1);
    cluster.begin(2);
    let repaired = cluster.pin(2, true).await;
    assert_eq!(cluster.records(repaired).await, "abcd");
}
