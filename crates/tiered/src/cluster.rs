//! The objects that concern the whole cluster: its claim to the prefix, its brokers, and deleted topics.

use crate::error::TierError;
use crate::store::{RemoteStore, random, with_retries};
use bytes::Bytes;
use common::seam::bucket::{BucketError, PutCondition};
use common::types::{BrokerId, TopicPartition, Uuid};
use futures_util::future::{join, try_join_all};
use std::sync::atomic::Ordering;
use storage::kafka_uuid;

const OWNER: &str = "cluster";
const NODES: &str = "nodes";
const DELETED: &str = "deleted";
const PARALLEL_DELETES: usize = 8;

pub(crate) fn partition_prefix(id: TopicPartition) -> String {
    format!("{}/{}", topic_prefix(id.topic), id.partition)
}

fn topic_prefix(topic: Uuid) -> String {
    format!("topics/{}", kafka_uuid::encode(topic))
}

impl RemoteStore {
    /// Claims the prefix, tests conditional writes, and announces this broker.
    pub async fn register(&self, cluster_id: &str, me: BrokerId) -> Result<(), TierError> {
        if self.get(OWNER).await?.is_none() {
            self.try_put(OWNER, cluster_id, PutCondition::IfAbsent).await?;
        }
        let (owner, _) = self.get(OWNER).await?.ok_or(BucketError::NotFound(OWNER.into()))?;
        if owner != cluster_id {
            return Err(TierError::OtherCluster(String::from_utf8_lossy(&owner).chars().take(64).collect()));
        }
        let name = format!("checks/{me}-{:016x}", random());
        let tested = self.test_conditions(&name).await;
        tested.and(with_retries(|| self.delete(&name)).await)?;
        self.put(&format!("{NODES}/{me}"), Bytes::from(cluster_id.to_owned()), PutCondition::Always).await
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
        with_retries(|| async {
            match self.put(name, Bytes::from(text.to_owned()), condition.clone()).await {
                Err(TierError::Bucket(BucketError::Conflict(_))) => Ok(false),
                written => written.map(|()| true),
            }
        })
        .await
    }

    /// Allows writes if all these brokers have registered. Any other could not read the uploaded records.
    pub async fn check(&self, brokers: &[BrokerId]) -> Result<(), TierError> {
        let registered = self.list(NODES).await?;
        let missing = brokers.iter().find(|id| !registered.contains(&format!("{NODES}/{id}")));
        self.is_writable.store(missing.is_none(), Ordering::Relaxed);
        missing.map_or(Ok(()), |id| Err(TierError::NotShared(*id)))
    }

    pub fn check_writable(&self) -> Result<(), TierError> {
        self.is_writable.load(Ordering::Relaxed).then_some(()).ok_or(TierError::Unchecked)
    }

    /// Only topics with this mark are deleted. One that is merely unknown may be missing from restored metadata.
    pub async fn mark_deleted(&self, topic: Uuid) -> Result<(), TierError> {
        let id = kafka_uuid::encode(topic);
        self.put(&format!("{DELETED}/{id}"), Bytes::from(id), PutCondition::Always).await
    }

    /// Deletes the objects of the marked topics. A mark remains until a later call finds none, in case of late uploads.
    pub async fn delete_marked_topics(&self, is_kept: impl Fn(Uuid) -> bool) -> Result<(), TierError> {
        for mark in self.list(DELETED).await? {
            let topic = mark.rsplit('/').next().and_then(kafka_uuid::decode);
            let Some(topic) = topic.filter(|topic| !is_kept(*topic)) else { continue };
            let names = self.list(&topic_prefix(topic)).await?;
            for some in names.chunks(PARALLEL_DELETES) {
                try_join_all(some.iter().map(|name| self.delete(name))).await?;
            }
            if names.is_empty() {
                self.delete(&mark).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::config::BrokerConfig;
    use common::testing::{BucketFault, MemoryBucket};
    use std::sync::Arc;

    fn store(bucket: &MemoryBucket) -> Arc<RemoteStore> {
        RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage)
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_ignores_conditions_is_refused() {
        let bucket = MemoryBucket::default();
        bucket.set_faults(&[BucketFault::IgnoredCondition], 1);
        assert_eq!(store(&bucket).register("a", BrokerId(1)).await, Err(TierError::IgnoresConditions));
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_cluster_writes_nothing() {
        let bucket = MemoryBucket::default();
        store(&bucket).register("a", BrokerId(1)).await.unwrap();
        let before = bucket.objects();
        assert_eq!(store(&bucket).register("b", BrokerId(2)).await, Err(TierError::OtherCluster("a".into())));
        assert_eq!(bucket.objects(), before);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_until_all_brokers_use_the_store() {
        let (store, brokers) = (store(&MemoryBucket::default()), [1, 2].map(BrokerId));
        store.register("a", brokers[0]).await.unwrap();
        assert_eq!(store.check(&brokers).await, Err(TierError::NotShared(brokers[1])));
        assert!(store.check_writable().is_err());
        store.register("a", brokers[1]).await.unwrap();
        assert_eq!(store.check(&brokers).await.and(store.check_writable()), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn only_marked_topics_that_the_cluster_lacks_are_deleted() {
        let bucket = MemoryBucket::default();
        let (store, topics) = (store(&bucket), [1, 2, 3].map(Uuid::from_u128));
        let heads = topics.map(|topic| format!("{}/0/head", topic_prefix(topic)));
        for head in &heads {
            store.put(head, Bytes::new(), PutCondition::Always).await.unwrap();
        }
        for topic in &topics[1..] {
            store.mark_deleted(*topic).await.unwrap();
        }
        store.delete_marked_topics(|topic| topic == topics[1]).await.unwrap();
        assert_eq!(heads.map(|head| bucket.objects().contains_key(&head)), [true, true, false]);
    }
}
