//! Deletes topics for good once the time to restore them is over (`drave.topic.restore.ms`).

use super::Metadata;
use super::controller::FinishDeletions;
use super::image::{RestorableTopic, TopicsImage};
use common::seam::Clock;
use common::types::{Uuid, Wall};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

/// Between two looks at the deleted topics.
const INTERVAL: Duration = Duration::from_secs(1);
/// The most deleted topics that can be restored, so that programs that create and delete topics all the time do not
/// fill the metadata.
const MAX_RESTORABLE: usize = 1000;

/// Runs until this node's quorum stops, and acts while this node leads it. Failures are retried at the next interval.
pub async fn finish_deletions(metadata: Metadata, restore_time: Duration, clock: Clock) {
    let status = metadata.status();
    while status.has_changed().is_ok() {
        sleep_until(clock.next_tick(INTERVAL)).await;
        let now = clock.for_expiry(clock.now()).wall;
        let is_leader = status.borrow().leader_ready;
        let topics = if is_leader { due(&metadata.image().topics, restore_time, now) } else { vec![] };
        if !topics.is_empty() {
            let early = still_restorable(&metadata.image().topics, &topics, restore_time, now);
            if metadata.submit(FinishDeletions { topics }).await.is_ok() {
                for name in early {
                    tracing::info!(
                        "deleted topic {name} was purged before drave.topic.restore.ms had passed: only the \
                         last {MAX_RESTORABLE} deleted topics can be restored"
                    );
                }
            }
        }
    }
}

/// The topics whose time is over, and the oldest ones if there are too many.
fn due(topics: &TopicsImage, restore_time: Duration, now: Wall) -> Vec<Uuid> {
    let mut deleted: Vec<&Arc<RestorableTopic>> = topics.restorable().collect();
    deleted.sort_by_key(|deleted| Reverse(deleted.deleted_at));
    let due = deleted
        .iter()
        .enumerate()
        .filter(|(place, deleted)| *place >= MAX_RESTORABLE || is_over(deleted, restore_time, now));
    due.map(|(_, deleted)| deleted.topic.id).collect()
}

fn is_over(deleted: &RestorableTopic, restore_time: Duration, now: Wall) -> bool {
    now >= Wall::from_unix_ms(deleted.deleted_at).plus(restore_time)
}

/// The names of the `due` topics whose time is not over.
fn still_restorable(topics: &TopicsImage, due: &[Uuid], restore_time: Duration, now: Wall) -> Vec<String> {
    let due = BTreeSet::from_iter(due);
    let early =
        topics.restorable().filter(|it| due.contains(&it.topic.id) && !is_over(it, restore_time, now));
    early.map(|deleted| deleted.topic.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MetadataImage;
    use crate::change::{Change, DeletionBegun, TopicCreated};

    /// Topics of one name, deleted at these times.
    fn deleted_at(times: impl Iterator<Item = i64>) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (number, at) in (1..).zip(times) {
            let id = Uuid::from_u128(number);
            let created = Change::TopicCreated(TopicCreated { id, name: "t".into() });
            image.apply_all(&[created, Change::DeletionBegun(DeletionBegun { id, at })]).unwrap();
        }
        image
    }

    #[test]
    fn a_topic_can_be_restored_for_the_configured_time() {
        let image = deleted_at([0, 500].into_iter());
        let due = |now| due(&image.topics, Duration::from_millis(1000), Wall::from_unix_ms(now)).len();
        assert_eq!([999, 1000, 1499, 1500].map(due), [0, 1, 1, 2]);
    }

    #[test]
    fn the_oldest_deleted_topics_make_room_for_others() {
        let image = deleted_at(0..MAX_RESTORABLE as i64 + 2);
        let due = due(&image.topics, Duration::MAX, Wall::default());
        assert_eq!(due, [2, 1].map(Uuid::from_u128));
        let early = still_restorable(&image.topics, &due, Duration::from_millis(5), Wall::from_unix_ms(5));
        assert_eq!(early, ["t"], "the time of the other one is over");
    }
}
