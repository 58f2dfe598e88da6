//! Notifications, and the races between a partition that changes and its readers.

use super::*;
use common::types::{ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch, TopicPartition, Uuid};
use futures_util::FutureExt;
use std::sync::Arc;

const PARTITION: TopicPartition = TopicPartition { topic: Uuid::from_u128(1), partition: 7 };
const TASK: BackgroundTask = BackgroundTask::LogMaintenance;
const APPENDED: Interest = Interest { appended: true, committed: false, other: false, once: false };

fn offsets(epoch: i32, high_watermark: Offset) -> PartitionOffsets {
    PartitionOffsets {
        leads: true,
        follows: false,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(0),
        log_start: 0,
        log_end: 100,
        promised_end: 100,
        acknowledged_end: 100,
        high_watermark,
        last_stable: high_watermark,
        low_watermark: 0,
        is_in_sync: true,
        lacks_spare_replica: false,
        has_handed_over: false,
    }
}

fn published() -> Arc<PublishedOffsets> {
    Arc::new(PublishedOffsets::new(offsets(1, 5)))
}

fn log_end(log_end: Offset) -> PartitionOffsets {
    PartitionOffsets { log_end, ..offsets(1, 5) }
}

fn publish(published: &PublishedOffsets, offsets: PartitionOffsets) -> WakeUps {
    let mut wake_ups = WakeUps::default();
    published.publish(offsets, &mut wake_ups);
    wake_ups
}

/// The partitions that the reader is woken for; `None` if it is not woken.
fn notified(notifier: &ChangeNotifier) -> Option<Vec<usize>> {
    notifier.changed().now_or_never().map(|()| Vec::from_iter(notifier.take_dirty()))
}

#[test]
fn a_change_during_a_take_is_in_the_next_set() {
    let sets = Arc::<DirtyByTask>::default();
    let marker = DirtyMarker::new(PARTITION, sets.clone());
    let take = || Vec::from_iter(sets.of(TASK).take_dirty());
    marker.mark_dirty(TASK);
    assert_eq!(take(), [PARTITION]);
    // The task has not read the partition yet, and will read this change.
    marker.mark_dirty(TASK);
    assert_eq!(take(), []);
    marker.taken(TASK);
    // From here on the task reads the partition, and may miss this change.
    marker.mark_dirty(TASK);
    assert_eq!(take(), [PARTITION]);
}

#[test]
fn a_follower_is_woken_for_a_high_watermark_only_if_the_isr_has_no_spare_replica() {
    let (published, notifier) = (published(), Arc::<ChangeNotifier>::default());
    let _subscription =
        published.subscribe(&published.current(), Interest { other: true, ..APPENDED }, &notifier, 3);
    let wakes = |(high_watermark, lacks_spare_replica)| {
        publish(&published, PartitionOffsets { lacks_spare_replica, ..offsets(1, high_watermark) });
        notified(&notifier).is_some()
    };
    assert_eq!([(6, false), (6, true), (6, true), (7, true)].map(wakes), [false, true, false, true]);
}

#[test]
fn a_change_during_a_read_notifies_the_reader_again() {
    let published = published();
    let notifier = Arc::<ChangeNotifier>::default();
    let _subscription = published.subscribe(&published.current(), APPENDED, &notifier, 3);
    publish(&published, log_end(101));
    assert_eq!(notified(&notifier), Some(vec![3]));
    let read = published.current().log_end;
    publish(&published, log_end(102));
    assert_eq!((read, notified(&notifier)), (101, Some(vec![3])));
    assert_eq!(notified(&notifier), None);
}

#[test]
fn a_late_subscriber_is_notified_of_changes_since_its_read() {
    let published = published();
    let notifier = Arc::<ChangeNotifier>::default();
    let seen = published.current();
    publish(&published, log_end(101));
    let _subscription = published.subscribe(&seen, APPENDED, &notifier, 3);
    assert_eq!(notified(&notifier), Some(vec![3]));
    let _up_to_date = published.subscribe(&published.current(), APPENDED, &notifier, 4);
    assert_eq!(notified(&notifier), None);
}

#[test]
fn a_dropped_subscriber_is_not_notified() {
    let published = published();
    let notifier = Arc::<ChangeNotifier>::default();
    let subscribe = |number| published.subscribe(&published.current(), APPENDED, &notifier, number);
    let dropped = subscribe(3);
    let _kept = subscribe(4);
    drop(dropped);
    publish(&published, log_end(101));
    assert_eq!(notified(&notifier), Some(vec![4]));
}

#[test]
fn a_partition_is_dirty_once_for_each_task() {
    let sets = Arc::<DirtyByTask>::default();
    let marker = DirtyMarker::new(PARTITION, sets.clone());
    marker.mark_dirty(TASK);
    marker.mark_dirty(TASK);
    assert_eq!(sets.of(BackgroundTask::IsrCheck).peek(), []);
    assert_eq!(sets.of(TASK).peek(), [PARTITION]);
}

#[test]
fn notifications_before_a_take_are_merged() {
    let notifier = ChangeNotifier::default();
    assert_eq!(notified(&notifier), None);
    [7, 3, 7].into_iter().for_each(|number| notifier.notify(number));
    assert_eq!(notified(&notifier), Some(vec![3, 7]));
    assert_eq!(notified(&notifier), None);
}

#[test]
fn readers_are_woken_when_the_wake_ups_are_dropped() {
    let published = published();
    let notifier = Arc::<ChangeNotifier>::default();
    let _subscription = published.subscribe(&published.current(), APPENDED, &notifier, 3);
    let mut reader = Box::pin(notifier.changed());
    assert!(reader.as_mut().now_or_never().is_none());
    let wake_ups = publish(&published, log_end(101));
    assert!(reader.as_mut().now_or_never().is_none());
    drop(wake_ups);
    assert!(reader.now_or_never().is_some());
}

#[test]
fn a_dirty_partition_does_not_wake_the_reader() {
    let notifier = ChangeNotifier::default();
    notifier.mark_dirty(5);
    assert_eq!(notified(&notifier), None);
    notifier.notify(7);
    assert_eq!(notified(&notifier), Some(vec![5, 7]));
    notifier.mark_dirty(5);
    assert_eq!(Vec::from_iter(notifier.take_dirty()), [5]);
}

#[test]
fn subscribers_are_notified_of_their_interest_only() {
    let published = published();
    let notifier = Arc::<ChangeNotifier>::default();
    let subscribe = |number, appended, committed| {
        let interest = Interest { appended, committed, other: false, once: false };
        published.subscribe(&offsets(1, 5), interest, &notifier, number)
    };
    let _consumer = subscribe(1, false, true);
    let _follower = subscribe(2, true, false);
    assert_eq!(notified(&notifier), None);
    publish(&published, log_end(101));
    assert_eq!(notified(&notifier), Some(vec![2]));
    publish(&published, PartitionOffsets { log_end: 101, ..offsets(1, 6) });
    assert_eq!(notified(&notifier), Some(vec![1]));
    publish(&published, PartitionOffsets { log_end: 101, ..offsets(2, 6) });
    assert_eq!(notified(&notifier), Some(vec![1, 2]), "a new leader epoch");
}

#[tokio::test]
async fn a_wait_ends_when_the_high_watermark_reaches_it() {
    let published = published();
    let mut wait = Box::pin(published.clone().wait_for_commit(7, LeaderEpoch(1)));
    assert!(wait.as_mut().now_or_never().is_none());
    publish(&published, offsets(1, 6));
    assert!(wait.as_mut().now_or_never().is_none());
    publish(&published, offsets(1, 7));
    assert_eq!(wait.await, Ok(()));
}

#[tokio::test]
async fn a_wait_fails_in_a_new_leader_epoch() {
    let published = published();
    let mut wait = Box::pin(published.clone().wait_for_commit(7, LeaderEpoch(1)));
    assert!(wait.as_mut().now_or_never().is_none());
    publish(&published, offsets(2, 9));
    assert_eq!(wait.await, Err(ErrorCode::NotLeaderOrFollower));
}

#[tokio::test]
async fn a_wait_ends_only_for_its_own_offset() {
    let published = published();
    let mut consumer = Box::pin(published.clone().wait_for_commit(7, LeaderEpoch(1)));
    let mut producer =
        Box::pin(published.clone().wait_for(AwaitedOffset::AcknowledgedEnd, 101, LeaderEpoch(1)));
    let mut deletion = Box::pin(published.clone().wait_for(AwaitedOffset::LowWatermark, 3, LeaderEpoch(1)));
    assert!(producer.as_mut().now_or_never().is_none());
    publish(&published, PartitionOffsets { acknowledged_end: 101, ..offsets(1, 5) });
    assert!(consumer.as_mut().now_or_never().is_none());
    assert!(deletion.as_mut().now_or_never().is_none());
    assert_eq!(producer.as_mut().now_or_never(), Some(Ok(())));
    publish(&published, PartitionOffsets { acknowledged_end: 101, low_watermark: 3, ..offsets(1, 7) });
    assert_eq!((consumer.await, deletion.await), (Ok(()), Ok(())));
}

#[tokio::test]
async fn a_dropped_wait_is_removed() {
    let published = published();
    let mut wait = Box::pin(published.clone().wait_for_commit(7, LeaderEpoch(1)));
    assert!(wait.as_mut().now_or_never().is_none());
    drop(wait);
    assert_eq!(published.waiters(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_leader_in_doubt_gives_up_an_acknowledgement_after_two_seconds() {
    let (certainty, now) = (LeaderCertainty::default(), Mono::from_ms(1_000));
    certainty.renew(now);
    let began = tokio::time::Instant::now();
    let wait = published().wait_for_commit_or(certainty.doubt(now), (10, LeaderEpoch(1)));
    assert_eq!((wait.await, began.elapsed().as_secs()), (Err(ErrorCode::NotLeaderOrFollower), 2));
}

#[tokio::test(start_paused = true)]
async fn a_leader_in_doubt_acknowledges_after_the_commit_or_a_confirmation_unless_it_was_replaced() {
    let (certainty, now) = (LeaderCertainty::default(), Mono::from_ms(1_000));
    assert!(certainty.doubt(now).is_none());
    let outcome_after = |event: &dyn Fn(&PublishedOffsets)| {
        certainty.renew(now);
        let published = published();
        let mut wait = published.clone().wait_for_commit_or(certainty.doubt(now), (10, LeaderEpoch(1)));
        assert_eq!((&mut wait).now_or_never(), None);
        event(&published);
        let outcome = wait.now_or_never();
        assert_eq!(published.waiters(), 0);
        outcome
    };
    let confirm = |_: &PublishedOffsets| certainty.renew(Mono::from_ms(1_001));
    assert_eq!(outcome_after(&|published| drop(publish(published, offsets(1, 9)))), None);
    assert_eq!(outcome_after(&|published| drop(publish(published, offsets(1, 10)))), Some(Ok(())));
    let replace = |published: &PublishedOffsets| {
        publish(published, offsets(2, 5));
        confirm(published);
    };
    assert_eq!(outcome_after(&replace), Some(Err(ErrorCode::NotLeaderOrFollower)));
    assert_eq!(outcome_after(&confirm), Some(Ok(())));
    assert!(certainty.doubt(now).is_none());
}
