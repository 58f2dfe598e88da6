//! Clusters and their copies, which share a bucket.

use super::*;
use crate::deletion::ObjectDeletion;
use common::seam::bucket::Bucket;
use common::testing::{BucketFault, MemoryBucket};
use config::BrokerConfig;
use std::collections::BTreeMap;
use storage::sync::Mutex;
use tokio::time::sleep;

/// Enough for the longest wait.
const ROUNDS: usize = 15;

#[derive(Default)]
struct Cluster {
    bucket: MemoryBucket,
    lease: Mutex<StoreLease>,
    registered: Mutex<BTreeMap<BrokerId, Uuid>>,
}

struct Node<'a> {
    cluster: &'a Cluster,
    identity: (BrokerId, Uuid),
    store: Arc<RemoteStore>,
}

impl Cluster {
    fn snapshot(&self) -> Cluster {
        Cluster {
            bucket: self.bucket.clone(),
            lease: Mutex::new(self.lease.lock().clone()),
            registered: Mutex::default(),
        }
    }

    fn start(&self, id: i32) -> Node<'_> {
        self.start_with(id, &self.bucket)
    }

    fn start_with(&self, id: i32, bucket: &MemoryBucket) -> Node<'_> {
        let identity = (BrokerId(id), Uuid::new_v4());
        self.registered.lock().insert(identity.0, identity.1);
        let store = RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        Node { cluster: self, identity, store }
    }

    fn start_from_copied_files(&self, id: i32) -> Node<'_> {
        self.lease.lock().register(BrokerId(id), false);
        self.start(id)
    }

    async fn start_holder(&self) -> Node<'_> {
        let node = self.start(1);
        node.keeper().step().await.unwrap();
        node
    }
}

impl LeaseMetadata for Node<'_> {
    fn identity(&self) -> (BrokerId, Uuid) {
        self.identity
    }

    fn lease(&self) -> Arc<StoreLease> {
        Arc::new(self.cluster.lease.lock().clone())
    }

    fn running_broker(&self, incarnation: Uuid) -> Option<BrokerId> {
        self.cluster.registered.lock().iter().find(|(_, known)| **known == incarnation).map(|(id, _)| *id)
    }

    async fn record(&self, event: LeaseEvent) -> Result<(), TierError> {
        self.cluster.lease.lock().apply(event, &self.cluster.registered.lock());
        Ok(())
    }
}

impl Node<'_> {
    fn keeper(&self) -> LeaseKeeper<'_, Self> {
        LeaseKeeper {
            store: &self.store,
            unqueued: self.store.with_own_queue(),
            metadata: self,
            seen: None,
            quiet: None,
            has_checked_store: true,
        }
    }

    fn writes(&self) -> bool {
        self.store.check_writable().is_ok()
    }
}

/// Returns the last outcome of each node.
async fn run(nodes: &[&Node<'_>], invariant: impl Fn() -> bool) -> Vec<Result<(), TierError>> {
    let (mut keepers, mut outcomes) = (Vec::from_iter(nodes.iter().map(|node| node.keeper())), vec![]);
    for round in 0..ROUNDS {
        outcomes.clear();
        for keeper in &mut keepers {
            outcomes.push(keeper.step().await);
            assert!(invariant(), "round {round}: {outcomes:?}");
        }
        sleep(MAX_INTERVAL).await;
    }
    outcomes
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_a_running_cluster_never_writes_even_if_the_owner_object_is_deleted() {
    for deletes_owner in [false, true] {
        let cluster = Cluster::default();
        let (original, snapshot) = (cluster.start_holder().await, cluster.snapshot());
        let copy = snapshot.start(1);
        if deletes_owner {
            cluster.bucket.delete(&original.store.path(OWNER).unwrap()).await.unwrap();
        }
        run(&[&copy, &original], || original.writes() && !copy.writes()).await;
        let alone = run(&[&copy], || !copy.writes()).await;
        assert!(matches!(alone[..], [Err(TierError::OtherCluster(_))]));
        let deleted = copy.store.delete(ObjectDeletion::TopicDeleted, "topics/t/0/head").await;
        assert_eq!((deleted, copy.store.allows_local_removal()), (Err(TierError::Unchecked), false));
    }
}

#[tokio::test(start_paused = true)]
async fn a_crashed_cluster_resumes_after_the_term_of_its_last_process() {
    let cluster = Cluster::default();
    let (crashed, restarted) = (cluster.start_holder().await, cluster.start(1));
    assert_eq!(run(&[&restarted], || !(crashed.writes() && restarted.writes())).await, [Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn after_a_clean_stop_the_original_resumes_at_once_and_copied_files_do_not() {
    let cluster = Cluster::default();
    let stopped = cluster.start_holder().await;
    stopped.store.release(&stopped).await.unwrap();
    let snapshot = cluster.snapshot();
    let copy = snapshot.start_from_copied_files(1);
    assert_eq!(run(&[&copy], || !copy.writes()).await, [Err(TierError::CopiedDirectories)]);
    assert!(cluster.start_holder().await.writes());
}

#[tokio::test(start_paused = true)]
async fn a_takeover_waits_until_a_paused_original_has_stopped_writing() {
    let cluster = Cluster::default();
    let (original, snapshot) = (cluster.start_holder().await, cluster.snapshot());
    let copy = snapshot.start_from_copied_files(1);
    copy.store.take_over(&copy).await.unwrap();
    assert_eq!(run(&[&copy], || !(original.writes() && copy.writes())).await, [Ok(())]);
    assert!(matches!(original.keeper().step().await, Err(TierError::OtherCluster(_))));
    assert_ne!(original.lease().takeovers, copy.lease().takeovers);
}

#[tokio::test(start_paused = true)]
async fn a_moved_node_of_a_live_cluster_writes_at_once_and_outlasts_the_others() {
    let cluster = Cluster::default();
    let (first, moved) = (cluster.start_holder().await, cluster.start_from_copied_files(2));
    first.record(LeaseEvent::Admitted { by: first.identity.1 }).await.unwrap();
    run(&[&moved, &first], || first.writes() && moved.writes()).await;
    assert!(first.lease().reached_serial() <= ROUNDS as u64 + 2, "one renewal per interval");
    run(&[&moved], || moved.writes()).await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_with_another_store_does_not_acquire_the_lease_there() {
    let (cluster, other) = (Cluster::default(), MemoryBucket::default());
    let (astray, first) = (cluster.start_with(2, &other), cluster.start_holder().await);
    for has_access in [true, false] {
        first.record(LeaseEvent::Access { broker: BrokerId(1), has_access }).await.unwrap();
        assert_eq!(
            run(&[&astray], || other.objects().is_empty()).await,
            [Err(TierError::NotShared(BrokerId(1)))]
        );
    }
    cluster.start_with(1, &other);
    assert_eq!(run(&[&astray], || true).await, [Ok(())], "all brokers have changed their store");
}

#[tokio::test(start_paused = true)]
async fn faults_of_the_store_are_not_mistaken_for_another_cluster() {
    use BucketFault::*;
    let cluster = Cluster::default();
    let (second, first) = (cluster.start(2), cluster.start_holder().await);
    for fault in [Rejected, LostResponse, LateWrite, DroppedWrite, Hidden, Stale] {
        cluster.bucket.set_faults(&[fault], 2);
        run(&[&first, &second], || !first.lease().is_lost).await;
        cluster.bucket.deliver_late_writes();
    }
    cluster.bucket.heal();
    assert_eq!(run(&[&first, &second], || !first.lease().is_lost).await, [Ok(()), Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_renewal_is_reported_while_its_retries_continue() {
    let cluster = Cluster::default();
    let holder = cluster.start_holder().await;
    cluster.bucket.set_faults(&[BucketFault::Throttled], 1);
    assert!(tokio::time::timeout(MAX_INTERVAL, holder.keeper().step()).await.is_err());
    assert!(holder.store.any_outage().is_some());
    cluster.bucket.heal();
    holder.keeper().step().await.unwrap();
    assert_eq!(holder.store.any_outage(), None);
}
