//! Gives up deleted topics that could still be restored, the oldest first, while a disk of this broker is nearly full.

use common::seam::Clock;
use common::types::{BrokerId, Uuid};
use metadata::Metadata;
use metadata::controller::FinishDeletions;
use metadata::image::{ReplicaPlacement, RestorableTopic, TopicsImage};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirHandle, LogDirs};
use tokio::time::{Instant, sleep_until, timeout};

/// Between two looks at the disks. The files of the last topic are gone by then, and the free space is measured again.
const INTERVAL: Duration = Duration::from_secs(5);
/// The longest wait until all directories of a topic are renamed.
const RENAME_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn make_room(dirs: Arc<LogDirs>, metadata: Metadata, id: BrokerId, clock: Clock) {
    let mut images = metadata.watch();
    let mut next_look = Instant::now() + INTERVAL;
    loop {
        sleep_until(next_look).await;
        let low = dirs.all().iter().filter(|dir| dir.is_online() && dir.space().is_low());
        let topics: BTreeSet<Uuid> =
            low.filter_map(|dir| oldest(&metadata.image().topics, id, dir)).collect();
        if topics.is_empty() {
            next_look = clock.next_tick(INTERVAL);
            continue;
        }
        let command = FinishDeletions { topics: topics.into_iter().collect() };
        if metadata.submit(command).await.is_ok() {
            let is_done = images.wait_for(|image| image.topics.deletions_of(id).next().is_none());
            // After a timeout, another topic may help.
            let _ = timeout(RENAME_TIMEOUT, is_done).await;
        }
        next_look = Instant::now() + INTERVAL;
    }
}

/// The topic with a replica in `dir` that was deleted first.
fn oldest(topics: &TopicsImage, broker: BrokerId, dir: &DirHandle) -> Option<Uuid> {
    let replica = ReplicaPlacement { broker, directory: dir.id() };
    let found = first_deleted(topics, replica)?;
    let name = &found.topic.name;
    tracing::warn!(
        "{}: the disk is nearly full: deleted topic {name} can no longer be restored",
        dir.path().display()
    );
    Some(found.topic.id)
}

fn first_deleted(topics: &TopicsImage, replica: ReplicaPlacement) -> Option<&Arc<RestorableTopic>> {
    let is_here = |deleted: &&Arc<RestorableTopic>| {
        deleted.topic.partitions().any(|partition| partition.replicas.contains(&replica))
    };
    topics.restorable().filter(is_here).min_by_key(|deleted| deleted.deleted_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{LeaderEpoch, PartitionEpoch};
    use metadata::MetadataImage;
    use metadata::change::{Change, DeletionBegun, PartitionChanged, TopicCreated};
    use metadata::image::PartitionImage;

    /// A topic with a replica in the log directory of this number, deleted at this time.
    fn deleted(id: u128, directory: u128, at: i64) -> Vec<Change> {
        let id = Uuid::from_u128(id);
        let partition = PartitionImage {
            index: 0,
            replicas: vec![ReplicaPlacement { broker: BrokerId(1), directory: Uuid::from_u128(directory) }],
            isr: vec![BrokerId(1)],
            elr: vec![],
            leader: Some(BrokerId(1)),
            last_known_leader: None,
            recovery: Default::default(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
        };
        vec![
            Change::TopicCreated(TopicCreated { id, name: "t".into() }),
            Change::PartitionChanged(PartitionChanged { topic: id, partition }),
            Change::DeletionBegun(DeletionBegun { id, at }),
        ]
    }

    #[test]
    fn the_topic_that_was_deleted_first_makes_room() {
        let mut image = MetadataImage::default();
        let changes = [deleted(1, 7, 30), deleted(2, 7, 20), deleted(3, 8, 10)].concat();
        image.apply_all(&changes).unwrap();
        let found = |directory: u128| {
            let replica = ReplicaPlacement { broker: BrokerId(1), directory: Uuid::from_u128(directory) };
            first_deleted(&image.topics, replica).map(|deleted| deleted.topic.id.as_u128())
        };
        assert_eq!([7, 8, 9].map(found), [Some(2), Some(3), None]);
    }
}
