//! Replicas whose cluster may only read the store.

use super::*;
use metadata::change::TopicOrigin;

async fn forbid_writes(node: &Node) {
    node.replica.remote_log().unwrap().store.check(&[BrokerId(9)]).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_although_no_leader_can_claim_the_head() {
    let (_, mut leader, mut follower) = pair().await;
    leader.produce("abcd");
    assert_eq!(leader.tier().await, Ok(4));
    for node in [&mut leader, &mut follower] {
        forbid_writes(node).await;
        node.learn(1, 1, "");
    }
    leader.produce("e");
    follower.replica.remote_log().unwrap().failure.record(&Err(TierError::Unclaimed));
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

#[test]
fn a_restored_log_knows_its_start_without_a_checkpoint_or_a_claim() {
    let (disk, offsets) = (Arc::new(FaultDisk::new(1)), 2..5);
    let mut image = MetadataImage::clone(&led_by(1, 5, ""));
    let origin = TopicOrigin { topic: TOPIC, source: Uuid::max(), backup_time: 0, offsets: vec![offsets] };
    image.apply_all(&[Change::TopicOriginSet(origin)]).unwrap();
    for _ in 0..2 {
        let mut life = BrokerProcess::of(1, &disk, &["/data"], || {});
        life.reconciler.reconcile(Arc::new(image.clone()), NOW);
        assert_eq!(life.replica(TOPIC).published_offsets().log_start, 2);
    }
}
