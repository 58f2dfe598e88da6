//! Replicas whose cluster may only read the store.

use super::*;
use crate::partition::replica::FetchedAt;
use metadata::change::TopicOrigin;

async fn forbid_writes(node: &Node) {
    node.replica.tiering().remote_log().unwrap().store.forbid_writes();
}

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_although_no_leader_can_claim_the_head() {
    let (_, mut leader, mut follower) = pair().await;
    leader.produce("a");
    follower.catch_up(&leader).await;
    leader.produce("bcd");
    assert_eq!(leader.tier().await, Ok(4));
    for node in [&mut leader, &mut follower] {
        forbid_writes(node).await;
        node.learn(1, 1, "");
    }
    leader.produce("e");
    follower.replica.tiering().remote_log().unwrap().failure.record(&Err(TierError::Unclaimed));
    sleep(HOUR).await;
    follower.catch_up(&leader).await;
    assert_eq!(follower.consume().await.unwrap(), "abcde");
}

#[tokio::test(start_paused = true)]
async fn a_copy_reports_the_remote_records_that_the_original_has_deleted() {
    let (_, mut original, mut copy) = pair().await;
    original.produce("abcd");
    assert_eq!(original.tier().await, Ok(4));
    original.produce("e");
    copy.catch_up(&original).await;
    original.replica.delete_records(2).unwrap();
    original.tier().await.unwrap();
    forbid_writes(&copy).await;
    copy.learn(2, 1, "");
    assert_eq!(copy.task.step().await, Err(TierError::Gap(0..2)));
    copy.replica.delete_records(2).unwrap();
    assert_eq!(copy.consume().await.unwrap(), "cde");
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_a_copy_keeps_the_records_that_the_original_has_deleted() {
    let (_, mut original, mut follower) = pair().await;
    original.produce("ab");
    follower.catch_up(&original).await;
    original.produce("cdef");
    original.replica.delete_records(2).unwrap();
    original.tier().await.unwrap();
    forbid_writes(&follower).await;
    follower.replica.tiering().remote_log().unwrap().failure.record(&Err(TierError::Unclaimed));
    sleep(HOUR).await;
    follower.replica.tiering().skip_remote_records(FetchedAt { epoch: LeaderEpoch(0), offset: 2 }, 4);
    assert_eq!(
        (follower.task.step().await, follower.replica.local_log_start()),
        (Err(TierError::Unclaimed), 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_a_copy_keeps_the_records_that_differ_in_the_store() {
    let (bucket, copy, mut follower) = pair().await;
    copy.produce("xy");
    follower.catch_up(&copy).await;
    let mut original = Node::start(1, &bucket).await;
    original.produce("abcd");
    original.tier().await.unwrap();
    forbid_writes(&follower).await;
    follower.replica.tiering().remote_log().unwrap().failure.record(&Err(TierError::Unclaimed));
    sleep(HOUR).await;
    follower.replica.tiering().skip_remote_records(FetchedAt { epoch: LeaderEpoch(0), offset: 2 }, 4);
    assert!(matches!(follower.task.step().await, Err(TierError::Diverged(_))));
    assert_eq!(follower.replica.local_log_start(), 0);
}

async fn take_over(node: &mut Node, ids: &[u128]) {
    let store = node.replica.tiering().remote_log().unwrap().store.clone();
    store.set_takeovers(&Vec::from_iter(ids.iter().copied().map(Uuid::from_u128)));
    store.allow_writes(Duration::MAX);
    store.set_shared(true);
    node.tier().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn clusters_that_take_the_store_in_turn_serve_only_their_own_records() {
    let bucket = MemoryBucket::default();
    let (mut original, mut copy) = (Node::start(1, &bucket).await, Node::start(1, &bucket).await);
    original.produce("abcd");
    assert_eq!(original.tier().await, Ok(4));
    copy.produce("abxy");
    take_over(&mut copy, &[1]).await;

    forbid_writes(&original).await;
    original.learn(1, 1, "");
    let outcome = original.task.step().await;
    assert_eq!(outcome, Err(TierError::Replaced(0)));
    original.replica.tiering().remote_log().unwrap().failure.record(&outcome);
    sleep(HOUR).await;
    assert_eq!(original.consume().await, Err(ErrorCode::KafkaStorageError));

    take_over(&mut original, &[2]).await;
    assert_eq!(original.consume().await.unwrap(), "abcd");
    take_over(&mut copy, &[1, 3, 4]).await;
    assert_eq!(copy.consume().await.unwrap(), "abxy");
}

#[tokio::test(start_paused = true)]
async fn unclean_elections_after_a_takeover_bring_back_no_records_of_the_original() {
    let (bucket, mut copy, mut lagging) = pair().await;
    let mut original = Node::start(1, &bucket).await;
    original.produce("abcd");
    assert_eq!(original.tier().await, Ok(4));
    copy.produce("ab");
    lagging.catch_up(&copy).await;
    copy.produce("xy");
    take_over(&mut copy, &[1]).await;

    lagging.learn(2, 1, "");
    take_over(&mut lagging, &[1]).await;
    copy.learn(1, 2, "");
    assert_eq!((copy.tier().await, copy.consume().await), (Ok(4), Ok("abxy".into())));
}

#[test]
fn a_restored_log_knows_its_offsets_without_a_checkpoint_or_a_claim() {
    let disk = Arc::new(FaultDisk::new(1));
    // The first process gets only as far as the start of the restored records.
    for end in [2, 5, 5] {
        let (mut image, offsets) = (MetadataImage::clone(&led_by(1, 5, "")), 2..end);
        let origin =
            TopicOrigin { topic: TOPIC, source: Uuid::max(), backup_time: 0, offsets: vec![offsets] };
        image.apply_all(&[Change::TopicOriginSet(origin)]).unwrap();
        let mut life = BrokerProcess::of(1, &disk, &["/data"], || {});
        life.reconciler.reconcile(Arc::new(image), NOW);
        let found = life.replica(TOPIC).published_offsets();
        assert_eq!((found.log_start, found.log_end), (2, end));
    }
}
