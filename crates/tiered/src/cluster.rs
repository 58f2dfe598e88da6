//! The objects that concern the whole cluster: its announcement and its brokers.

use crate::deletion::ObjectDeletion;
use crate::encoding::encode;
use crate::error::TierError;
use crate::lease::OWNER;
use crate::store::{RemoteStore, random};
use bytes::Bytes;
use common::seam::bucket::{BucketError, PutCondition};
use common::types::{BrokerId, TopicPartition, Uuid};
use futures_util::future::join;
use std::time::Duration;
use storage::kafka_uuid;

pub(crate) const CLUSTERS: &str = "clusters";
const NODES: &str = "nodes";
pub(crate) const CHECKS: &str = "checks";
pub(crate) const TOPICS: &str = "topics";

pub(crate) fn partition_prefix(id: TopicPartition) -> String {
    format!("{}/{}", topic_prefix(id.topic), id.partition)
}

pub(crate) fn topic_prefix(topic: Uuid) -> String {
    format!("{TOPICS}/{}", kafka_uuid::encode(topic))
}

impl RemoteStore {
    /// Tests conditional writes, and announces the cluster.
    pub async fn register(&self, me: BrokerId) -> Result<(), TierError> {
        let name = format!("{CHECKS}/{me}-{:016x}", random());
        let tested = self.test_conditions(&name).await;
        self.try_delete(ObjectDeletion::StoreCheck, &name).await?;
        tested?;
        self.announce().await
    }

    /// Lets restores find this cluster.
    pub async fn announce(&self) -> Result<(), TierError> {
        let root = self.root()?;
        self.put_at(&format!("{CLUSTERS}/{root}"), root.to_owned().into(), PutCondition::Always).await
    }

    /// The store ids of all clusters that have used this URL.
    pub async fn clusters(&self) -> Result<Vec<Uuid>, TierError> {
        let objects = self.list_at(CLUSTERS).await?;
        Ok(objects.iter().filter_map(|object| kafka_uuid::decode(object.name.rsplit('/').next()?)).collect())
    }

    /// The time since another cluster has last written an object, by the clock of the
    /// store, and whether it has a lease. `None` if it has no objects.
    pub async fn silence_of(&self, id: Uuid) -> Result<Option<(Duration, bool)>, TierError> {
        self.announce().await?;
        let (root, announcements) = (kafka_uuid::encode(id), self.list_at(CLUSTERS).await?);
        let announced =
            |root: &str| announcements.iter().find(|it| it.name.ends_with(root)).map(|it| it.modified);
        let now = announced(self.root()?).ok_or_else(|| BucketError::NotFound(CLUSTERS.into()))?;
        let objects = self.list_at(&root).await?;
        let last = objects.iter().map(|object| object.modified).chain(announced(&root)).max();
        let has_lease = objects.iter().any(|object| object.name == format!("{root}/{OWNER}"));
        Ok(last.map(|last| (now.since(last), has_lease)))
    }

    /// Replaces this broker's token. `next` returns its successor, or `None` if the metadata does not know it.
    ///
    /// Of two clusters that were started from the same disks, only the one that does this first can repeat it.
    pub async fn renew_token<F>(
        &self,
        me: BrokerId,
        next: impl FnOnce(Option<Uuid>) -> F,
    ) -> Result<(), TierError>
    where
        F: Future<Output = Result<Option<Uuid>, TierError>>,
    {
        let name = format!("{NODES}/{me}");
        let (stored, version) = self.get_decoded(&name).await?.unzip();
        let Some(token) = next(stored).await? else {
            self.forbid_writes();
            return Err(TierError::OtherCluster(self.path(&name)?));
        };
        self.put(&name, encode(&token), version.map_or(PutCondition::IfAbsent, PutCondition::IfUnchanged))
            .await
    }

    /// Replaces this broker's token by one that no metadata knows. The cluster must have the lease.
    pub async fn revoke_token(&self, me: BrokerId) -> Result<(), TierError> {
        self.check_writable()?;
        self.put(&format!("{NODES}/{me}"), encode(&Uuid::new_v4()), PutCondition::Always).await
    }

    /// Fails if the store has none of these partitions, whose first records are remote: the URL is probably wrong.
    pub async fn check_has_any(&self, partitions: &[TopicPartition]) -> Result<(), TierError> {
        for partition in partitions {
            if self.get(&format!("{}/head", partition_prefix(*partition))).await?.is_some() {
                return Ok(());
            }
        }
        if partitions.is_empty() { Ok(()) } else { Err(TierError::OtherStore) }
    }

    async fn test_conditions(&self, name: &str) -> Result<(), TierError> {
        self.put(name, Bytes::from_static(b"first"), PutCondition::IfAbsent).await?;
        let (_, version) = self.get(name).await?.ok_or_else(|| BucketError::NotFound(name.into()))?;
        let replace = |text| self.try_put(name, text, PutCondition::IfUnchanged(version.clone()));
        let (one, other) = join(replace("one"), replace("other")).await;
        if (one? & other?) || self.try_put(name, "again", PutCondition::IfAbsent).await? {
            return Err(TierError::IgnoresConditions);
        }
        Ok(())
    }

    /// Returns whether the condition was met.
    async fn try_put(&self, name: &str, text: &str, condition: PutCondition) -> Result<bool, TierError> {
        match self.put(name, Bytes::from(text.to_owned()), condition).await {
            Err(TierError::Bucket(BucketError::Conflict(_))) => Ok(false),
            written => written.map(|()| true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::{BucketFault, MemoryBucket};
    use config::BrokerConfig;
    use std::sync::Arc;

    fn store(bucket: &MemoryBucket) -> Arc<RemoteStore> {
        RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage)
            .of_cluster(Uuid::max())
    }

    async fn renew(store: &RemoteStore, broker: i32, next: Option<Uuid>) -> Result<(), TierError> {
        store.renew_token(BrokerId(broker), |_| async { Ok(next) }).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_ignores_conditions_is_refused() {
        let bucket = MemoryBucket::default();
        bucket.set_faults(&[BucketFault::IgnoredCondition], 1);
        assert_eq!(store(&bucket).register(BrokerId(1)).await, Err(TierError::IgnoresConditions));
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_with_an_unknown_token_stops_writing() {
        let bucket = MemoryBucket::default();
        let store = store(&bucket);
        renew(&store, 1, Some(Uuid::max())).await.unwrap();
        store.allow_writes(Duration::MAX);
        let before = bucket.objects();
        assert!(matches!(renew(&store, 1, None).await, Err(TierError::OtherCluster(_))));
        assert_eq!((bucket.objects(), store.check_writable()), (before, Err(TierError::Unchecked)));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_holder_of_the_lease_revokes_a_token() {
        let bucket = MemoryBucket::default();
        let store = store(&bucket);
        renew(&store, 1, Some(Uuid::max())).await.unwrap();
        let before = bucket.objects();
        assert_eq!(store.revoke_token(BrokerId(1)).await, Err(TierError::Unchecked));
        assert_eq!(bucket.objects(), before);

        store.allow_writes(Duration::MAX);
        store.revoke_token(BrokerId(1)).await.unwrap();
        let (stored, _) = store.get_decoded::<Uuid>("nodes/1").await.unwrap().unwrap();
        assert_ne!(stored, Uuid::max());
    }

    #[tokio::test(start_paused = true)]
    async fn pruning_a_marked_topic_leaves_the_others() {
        let bucket = MemoryBucket::default();
        let (store, topics) = (store(&bucket), [1, 2, 3].map(Uuid::from_u128));
        let heads = topics.map(|topic| format!("{}/0/head", topic_prefix(topic)));
        store.allow_writes(Duration::MAX);
        for head in &heads {
            store.put(head, Bytes::new(), PutCondition::Always).await.unwrap();
        }
        for topic in &topics[1..] {
            store.mark_deleted(*topic).await.unwrap();
        }
        assert_eq!(store.marked_topics().await.unwrap(), topics[1..]);
        store.prune_marked_topic(topics[2], &Default::default()).await.unwrap();
        assert_eq!(
            heads.map(|head| bucket.objects().contains_key(&store.path(&head).unwrap())),
            [true, true, false]
        );
    }
}
