//! Tells the leader which records other replicas still serve from their disks, where they are not compacted.

use common::types::{BrokerId, Offset, TopicPartition};
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use metadata::Metadata;
use peer::{BrokerConnector, RepairRequest};
use std::sync::Arc;

pub trait FollowerDisks: Send + Sync {
    /// The lowest local log start offset among the followers. 0 if one is unavailable: it may return with any record.
    fn first_offset(&self, partition: TopicPartition) -> BoxFuture<'_, Offset>;
}

/// Asks the other brokers.
pub struct PeerDisks {
    pub me: BrokerId,
    pub metadata: Metadata,
    pub brokers: Arc<BrokerConnector>,
}

impl PeerDisks {
    fn followers(&self, partition: TopicPartition) -> Option<Vec<BrokerId>> {
        let image = self.metadata.image();
        let mut followers: Vec<_> = image.topics.partition(partition)?.replica_brokers().collect();
        followers.retain(|id| *id != self.me);
        followers.iter().all(|id| image.brokers.is_alive(*id)).then_some(followers)
    }

    async fn local_start(&self, follower: BrokerId, partition: TopicPartition) -> Offset {
        // A read that begins below the local log ends at its start, without records.
        let request = RepairRequest { partition, offsets: -1..Offset::MAX };
        self.brokers.read_for_repair(follower, &request).await.map_or(0, |range| range.end)
    }
}

impl FollowerDisks for PeerDisks {
    fn first_offset(&self, partition: TopicPartition) -> BoxFuture<'_, Offset> {
        Box::pin(async move {
            let Some(followers) = self.followers(partition) else { return 0 };
            let starts = join_all(followers.into_iter().map(|id| self.local_start(id, partition))).await;
            starts.into_iter().min().unwrap_or(Offset::MAX)
        })
    }
}
