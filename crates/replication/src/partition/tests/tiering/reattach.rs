//! A second unclean election returns a partition to a replica whose uploaded records were detached.

use super::*;
use common::seam::bucket::PutCondition;

/// The first node has "abcdef", only in the store. The second one leads with the first `shared` records, and `added`.
async fn diverged(shared: usize, added: &str) -> (MemoryBucket, Node, Node) {
    let (bucket, mut first, mut second) = pair().await;
    first.produce(&"abcdef"[..shared]);
    second.catch_up(&first).await;
    first.produce(&"abcdef"[shared..]);
    assert_eq!(first.tier().await, Ok(6));
    second.learn(2, 1, "");
    second.produce(added);
    second.tier().await.unwrap();
    sleep(HOUR).await;
    second.tier().await.unwrap();
    (bucket, first, second)
}

/// Elects `leader`, which appends "g". Returns the offsets that it reports as lost.
async fn elect(leader: &mut Node, follower: &mut Node, expected: &str) -> Vec<(Offset, Offset)> {
    follower.learn(leader.id, 9, "");
    leader.learn(leader.id, 9, "");
    leader.tier().await.unwrap();
    follower.catch_up(leader).await;
    leader.produce("g");
    follower.catch_up(leader).await;
    sleep(HOUR).await;
    let end = leader.replica.published_offsets().log_end;
    for node in [&mut *leader, follower] {
        assert_eq!((node.tier().await, node.consume().await), (Ok(end), Ok(expected.into())));
    }
    leader.life.table.data_losses().all().iter().map(|loss| (loss.offsets.start, loss.offsets.end)).collect()
}

/// Release 0.4.0 does not list a shortened segment as detached.
async fn unlist_shortened(bucket: &MemoryBucket, at: Offset) {
    let (mut head, name) = (head(bucket), bucket.objects().pop_last().unwrap().0);
    head.detached.retain(|segment| segment.offsets().start >= at);
    bucket.put(&name, head.encode(), PutCondition::Always).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_returning_leader_gets_all_its_records_back() {
    for shared in 0..6 {
        for added in ["", "x", "tuvwxyz"] {
            let (_, mut first, mut second) = diverged(shared, added).await;
            assert_eq!(elect(&mut first, &mut second, "abcdefg").await, []);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_third_election_brings_back_the_other_records() {
    let (_, mut first, mut second) = diverged(3, "wxyz").await;
    first.learn(1, 2, "");
    first.tier().await.unwrap();
    assert_eq!(elect(&mut second, &mut first, "abcwxyzg").await, []);
}

#[tokio::test(start_paused = true)]
async fn records_that_the_other_leader_has_deleted_stay_deleted() {
    let (_, mut first, mut second) = diverged(1, "wxyz").await;
    second.replica.delete_records(3).unwrap();
    second.tier().await.unwrap();
    assert_eq!(elect(&mut first, &mut second, "defg").await, []);
}

#[tokio::test(start_paused = true)]
async fn only_offsets_without_an_object_are_skipped_and_reported() {
    for (shared, added, expected, lost) in
        [(3, "", "abcdefg", vec![]), (3, "x", "abcefg", vec![(3, 4)]), (5, "x", "abcdeg", vec![(5, 6)])]
    {
        let (bucket, mut first, mut second) = diverged(shared, added).await;
        unlist_shortened(&bucket, shared as Offset).await;
        assert_eq!(elect(&mut first, &mut second, expected).await, lost);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_detached_object_is_awaited() {
    let (bucket, mut first, mut second) = diverged(4, "").await;
    let (name, bytes) = bucket.objects().into_iter().nth(2).unwrap();
    bucket.delete(&name).await.unwrap();
    first.learn(1, 2, "");
    assert_eq!(first.tier().await, Err(TierError::Gap(4..6)));
    bucket.put(&name, bytes, PutCondition::Always).await.unwrap();
    assert_eq!(elect(&mut first, &mut second, "abcdefg").await, []);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_store_is_no_proof_of_a_loss() {
    let (bucket, _, mut leader) = diverged(3, "x").await;
    let (name, outdated) = bucket.objects().pop_last().unwrap();
    leader.produce("yz");
    leader.tier().await.unwrap();
    bucket.put(&name, outdated, PutCondition::Always).await.unwrap();
    leader.learn(2, 2, "");
    assert_eq!(leader.tier().await, Err(TierError::Gap(4..6)));
}
