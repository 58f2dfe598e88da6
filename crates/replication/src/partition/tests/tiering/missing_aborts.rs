//! Indexes and objects that lack aborted transactions, as release 0.7.0 could leave them.

use super::compaction::table;
use super::*;
use storage::log::MarkerCheck;
use storage::testing::forget_aborts;
use tiered::HeadWriter;

const KEEP_LOCAL: &str = "local.retention.bytes=-1 local.retention.ms=-1";

/// A leader whose first object has a committed value of key 1, and then a record that is aborted in a later one.
async fn with_wrong_object(store: &Arc<RemoteStore>, settings: &str) -> Node {
    let leader = Node::of(1, store.clone(), led_by(1, 0, &format!("{settings} internal.segment.bytes=1000")));
    leader.put((1, Some(1)), None);
    let marker = leader.begin_put((1, Some(2)), 0);
    let (log, reader) = (leader.replica.attach_store(store).log.clone(), leader.replica.reader());
    let writer = HeadWriter::claim(&log, None, LeaderEpoch(0), &reader.view()).await.unwrap();
    // The task would replace the object of an untiered copy anyway.
    let writer = writer.end_copy(&reader.view()).await.unwrap();
    let uploaded = log.upload(reader, 0..2, writer.head(), &|| Ok(())).await.unwrap();
    writer.update(Some(uploaded), &reader.view()).await.unwrap();
    leader.replica.change_for_repair(&mut |log| log.seal_older_than(-1, NOW)).unwrap();
    leader.replica.append_marker(marker, None, NOW).unwrap();
    leader
}

#[tokio::test(start_paused = true)]
async fn an_upload_lists_an_abort_that_the_index_lacks() {
    let (_, mut leader, _) = pair().await;
    leader.put((1, Some(1)), Some((0, false)));
    forget_aborts(leader.replica.reader());
    assert_eq!(leader.entries().await, [(1, Some(1))]);
    leader.task.step().await.unwrap();
    leader.put((2, Some(2)), None);
    leader.task.step().await.unwrap();
    leader.life.table.repairs().add_missing_aborts(&leader.replica).unwrap();
    assert_eq!(leader.life.table.repairs().added_aborts_since(Wall::default()), [("orders".into(), 0)]);
    assert_eq!(leader.tier().await, Ok(3));
    assert_eq!(leader.entries().await, [(2, Some(2))]);
}

#[tokio::test(start_paused = true)]
async fn an_object_that_lacks_an_abort_is_replaced_before_its_segment_leaves_the_disk() {
    for is_index_wrong_too in [false, true] {
        let mut leader = with_wrong_object(&store(&MemoryBucket::default(), Uuid::max()).await, "").await;
        if is_index_wrong_too {
            forget_aborts(leader.replica.reader());
        }
        for _ in 0..2 {
            leader.tier().await.unwrap();
        }
        assert_eq!(leader.replica.local_log_start(), 3);
        assert_eq!(leader.entries().await, [(1, Some(1))]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_is_replaced_as_soon_as_the_index_has_gained_an_abort() {
    let store = store(&MemoryBucket::default(), Uuid::max()).await;
    let mut leader = with_wrong_object(&store, KEEP_LOCAL).await;
    forget_aborts(leader.replica.reader());
    let (log, reader) = (leader.replica.attach_store(&store).log.clone(), leader.replica.reader().clone());
    MarkerCheck::run(&reader, 0..3).unwrap();
    let lacks_aborts = async || {
        let (head, _) = log.load_head().await.unwrap().unwrap();
        log.lacks_aborts(&head.segments[0], reader.clone()).await.unwrap()
    };
    assert!(lacks_aborts().await);
    leader.life.table.repairs().add_missing_aborts(&leader.replica).unwrap();
    leader.task.step().await.unwrap();
    assert!(!lacks_aborts().await);
}

#[tokio::test(start_paused = true)]
async fn compaction_in_the_store_keeps_the_committed_value() {
    let compacted = "cleanup.policy=compact min.cleanable.dirty.ratio=0";
    let store = store(&MemoryBucket::default(), Uuid::max()).await;
    let mut leader = with_wrong_object(&store, &format!("{compacted} {KEEP_LOCAL}")).await;
    leader.replica.change_for_repair(&mut |log| log.seal_older_than(-1, NOW)).unwrap();
    leader.steps(20).await;
    assert_eq!(leader.life.table.repairs().added_aborts_since(Wall::default()), [("orders".into(), 0)]);
    leader.learn(1, 0, compacted);
    assert_eq!(leader.tier().await, Ok(3));
    assert_eq!(table(&leader.entries().await), [(1, 1)].into());
}
