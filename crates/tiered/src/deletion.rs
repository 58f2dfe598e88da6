//! Every deletion of an object. `clippy.toml` bans `Bucket::delete` everywhere else.

use crate::backups::BACKUPS;
use crate::cluster::{CHECKS, TOPICS, topic_prefix};
use crate::error::TierError;
use crate::object::ObjectId;
use crate::remote_log::RemoteLog;
use crate::requests::Retries;
use crate::store::{RemoteStore, if_found};
use crate::topic_copy::RESTORES;
use bytes::Bytes;
use common::metrics::TopicCount;
use common::seam::bucket::PutCondition;
use common::types::Uuid;
use futures_util::future::try_join_all;
use std::collections::BTreeMap;
use storage::kafka_uuid;
use tokio::time::Instant;

const DELETED: &str = "deleted";
const PARALLEL_DELETES: usize = 8;
/// Deletions must not delay uploads for long.
const MAX_DELETES_PER_PASS: usize = 200;

common::counted_reasons! {
    /// The reason to delete an object.
    ObjectDeletion {
        /// No head can name the segment again.
        UnusedSegment = "unused_segment",
        TopicDeleted = "topic_deleted",
        /// Enough newer backups have been read back.
        OldBackup = "old_backup",
        /// The state of a copy that has become a topic, or is abandoned.
        RestoreEnded = "restore_ended",
        /// The object with which a broker has tested conditional writes.
        StoreCheck = "store_check",
    }
}

impl ObjectDeletion {
    fn needs_lease(self) -> bool {
        !matches!(self, ObjectDeletion::StoreCheck)
    }
}

impl RemoteStore {
    #[expect(clippy::disallowed_methods, reason = "deletes objects for all other code")]
    pub(crate) async fn delete(&self, reason: ObjectDeletion, name: &str) -> Result<(), TierError> {
        let (path, mut retries) = (self.path(name)?, Retries::default());
        loop {
            // The right to delete can end between two attempts.
            self.check_guards(reason, name)?;
            let request = self.unless_expired(reason.needs_lease(), self.bucket.delete(&path));
            match if_found(self.requests.attempt(0, request).await) {
                Ok(Some(())) => break,
                Ok(None) => return Ok(()),
                Err(error) => retries.after(error).await?,
            }
        }
        reason.count();
        Ok(())
    }

    /// Returns whether the object is gone. A failure of the store is only a warning, and fails no other work.
    pub(crate) async fn try_delete(&self, reason: ObjectDeletion, name: &str) -> Result<bool, TierError> {
        match self.delete(reason, name).await {
            outcome @ (Ok(()) | Err(TierError::Bucket(_) | TierError::Timeout(_))) => {
                self.deletion_failure.record(&outcome);
                Ok(outcome.is_ok())
            }
            Err(refusal) => Err(refusal),
        }
    }

    /// Each reason covers only its own kind of object.
    fn check_guards(&self, reason: ObjectDeletion, name: &str) -> Result<(), TierError> {
        if reason.needs_lease() {
            self.check_writable()?;
        }
        let is_in = |directory| name.split('/').next() == Some(directory);
        let is_covered = match reason {
            ObjectDeletion::UnusedSegment => is_in(TOPICS) && ObjectId::parse(name).is_some(),
            ObjectDeletion::TopicDeleted => is_in(TOPICS) || is_in(DELETED),
            ObjectDeletion::OldBackup => is_in(BACKUPS),
            ObjectDeletion::RestoreEnded => is_in(RESTORES),
            ObjectDeletion::StoreCheck => is_in(CHECKS),
        };
        is_covered.then_some(()).ok_or_else(|| TierError::NotDeletable(name.to_owned()))
    }

    /// Only topics with this mark are deleted. One that is merely unknown may be missing from restored metadata.
    pub async fn mark_deleted(&self, topic: Uuid) -> Result<(), TierError> {
        self.check_writable()?;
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
                try_join_all(some.iter().map(|name| self.delete(ObjectDeletion::TopicDeleted, name))).await?;
            }
            if names.is_empty() {
                self.delete(ObjectDeletion::TopicDeleted, &mark).await?;
            }
        }
        Ok(())
    }
}

/// The objects that no head can name again, with the time at which they were found.
#[derive(Default)]
pub struct UnusedObjects(pub(crate) BTreeMap<String, Instant>);

impl UnusedObjects {
    /// The delay lets readers with an older head finish.
    pub(crate) async fn delete_due(&mut self, log: &RemoteLog) -> Result<(), TierError> {
        let (store, counters, unused) = (&log.store, &log.counters, &mut self.0);
        let due = unused.iter().filter(|(_, since)| since.elapsed() >= store.settings.delete_delay);
        let due: Vec<String> = due.take(MAX_DELETES_PER_PASS).map(|(name, _)| name.clone()).collect();
        for name in due {
            counters.add(TopicCount::RemoteDeleteRequests, 1);
            if !store.try_delete(ObjectDeletion::UnusedSegment, &name).await? {
                counters.add(TopicCount::RemoteDeleteErrors, 1);
                break;
            }
            unused.remove(&name);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::MemoryBucket;
    use config::BrokerConfig;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn a_head_is_deleted_only_with_its_topic() {
        use ObjectDeletion::*;
        let (bucket, head) = (MemoryBucket::default(), "topics/t/0/head");
        let store = RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        store.check(&[]).await.unwrap();
        store.put(head, "head".into(), PutCondition::Always).await.unwrap();
        for reason in [UnusedSegment, OldBackup, RestoreEnded, StoreCheck] {
            assert_eq!(store.delete(reason, head).await, Err(TierError::NotDeletable(head.into())));
        }
        let before = ObjectDeletion::counts()["topic_deleted"];
        store.delete(TopicDeleted, head).await.unwrap();
        assert!(bucket.objects().is_empty() && ObjectDeletion::counts()["topic_deleted"] > before);
    }
}
