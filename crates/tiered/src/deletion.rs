//! Every deletion of an object. `clippy.toml` bans `Bucket::delete` everywhere else.

use crate::backups::{BACKUPS, ERASURES};
use crate::cluster::{CHECKS, CLUSTERS, TOPICS, topic_prefix};
use crate::error::TierError;
use crate::head::PartitionHead;
use crate::hold::HOLDS;
use crate::manifest::{KeptManifest, ManifestId};
use crate::object::ObjectId;
use crate::pinned_objects::{PinnedObjects, UnusedNames};
use crate::remainder::{RemainderPointer, split_erased};
use crate::remote_log::RemoteLog;
use crate::requests::{Retries, TimeLimit};
use crate::store::{RemoteStore, if_found};
use crate::table_files::TABLES;
use crate::topic_copy::RESTORES;
use bytes::Bytes;
use common::metrics::TopicCount;
use common::seam::bucket::PutCondition;
use common::types::Uuid;
use futures_util::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::kafka_uuid;

const DELETED: &str = "deleted";
const PARALLEL_DELETES: usize = 8;
/// Deletions must not delay uploads for long.
const MAX_DELETES_PER_PASS: usize = 200;

common::counted_reasons! {
    /// The reason to delete an object.
    ObjectDeletion {
        /// No head can name the segment again, and no backup needs it.
        UnusedSegment = "unused_segment",
        TopicDeleted = "topic_deleted",
        /// A backup that has expired or was deleted, its manifests, and its erasures.
        OldBackup = "old_backup",
        /// The state of a copy that has become a topic, or is abandoned.
        RestoreEnded = "restore_ended",
        /// A restore has finished reading a backup, or has stopped renewing its hold.
        HoldEnded = "hold_ended",
        /// The head of an untiered log is corrupt or archived. The leader's disk has all that the next one needs.
        UnreadableHead = "unreadable_head",
        /// A user has given up the directory of another cluster.
        ClusterDeleted = "cluster_deleted",
        /// The object with which a broker has tested conditional writes.
        StoreCheck = "store_check",
        /// No recent version of an Iceberg table references the file.
        UnusedTableFile = "unused_table_file",
        TableDropped = "table_dropped",
    }
}

impl ObjectDeletion {
    fn needs_lease(self) -> bool {
        !matches!(self, ObjectDeletion::StoreCheck | ObjectDeletion::HoldEnded)
    }
}

impl RemoteStore {
    pub(crate) async fn delete(&self, reason: ObjectDeletion, name: &str) -> Result<(), TierError> {
        self.delete_at(reason, name, &self.path(name)?).await
    }

    /// `name` is `path` without the cluster's directory, if the object is in it.
    #[expect(clippy::disallowed_methods, reason = "deletes objects for all other code")]
    pub(crate) async fn delete_at(
        &self,
        reason: ObjectDeletion,
        name: &str,
        path: &str,
    ) -> Result<(), TierError> {
        let mut retries = Retries::default();
        loop {
            // The right to delete can end between two attempts.
            self.check_guards(reason, name)?;
            let request = self.unless_expired(reason.needs_lease(), self.bucket.delete(path));
            match if_found(self.requests.attempt(TimeLimit::Total(0), request).await) {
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
            ObjectDeletion::UnusedSegment => is_in(TOPICS) && is_segment_or_pointer(name),
            ObjectDeletion::TopicDeleted => is_in(TOPICS) || is_in(DELETED),
            ObjectDeletion::OldBackup => {
                is_in(BACKUPS) || is_in(ERASURES) || ManifestId::parse(name).is_some()
            }
            ObjectDeletion::UnreadableHead => is_in(TOPICS) && name.ends_with("/head"),
            ObjectDeletion::HoldEnded => is_in(HOLDS),
            ObjectDeletion::RestoreEnded => is_in(RESTORES),
            ObjectDeletion::StoreCheck => is_in(CHECKS),
            ObjectDeletion::UnusedTableFile | ObjectDeletion::TableDropped => is_in(TABLES),
            ObjectDeletion::ClusterDeleted => !name.starts_with(TOPICS) && !name.contains(self.root()?),
        };
        is_covered.then_some(()).ok_or_else(|| TierError::NotDeletable(name.to_owned()))
    }

    /// Deletes all objects of another cluster: its backups first, so that none seems intact without its records, and
    /// its announcement last, so that an interrupted deletion stays listed. `on_progress` receives the remaining count.
    pub async fn delete_cluster(
        &self,
        id: Uuid,
        on_progress: &(dyn Fn(usize) + Sync),
    ) -> Result<(), TierError> {
        let root = kafka_uuid::encode(id);
        let mut paths = Vec::from_iter(self.list_at(&root).await?.into_iter().map(|object| object.name));
        paths.sort_by_key(|path| path.split('/').nth(1) != Some(BACKUPS));
        let delete = async |path: &String| self.delete_at(ObjectDeletion::ClusterDeleted, path, path).await;
        for (nth, some) in paths.chunks(PARALLEL_DELETES).enumerate() {
            on_progress(paths.len() - nth * PARALLEL_DELETES);
            try_join_all(some.iter().map(&delete)).await?;
        }
        if_found(self.call(TimeLimit::Total(0), || self.bucket.remove_empty_directory(&root)).await)?;
        delete(&format!("{CLUSTERS}/{root}")).await
    }

    /// Only topics with this mark are deleted. One that is merely unknown may be missing from restored metadata.
    pub async fn mark_deleted(&self, topic: Uuid) -> Result<(), TierError> {
        self.check_writable()?;
        let id = kafka_uuid::encode(topic);
        self.put(&format!("{DELETED}/{id}"), Bytes::from(id), PutCondition::Always).await
    }

    pub async fn marked_topics(&self) -> Result<Vec<Uuid>, TierError> {
        let marks = self.list(DELETED).await?;
        Ok(marks.iter().filter_map(|mark| kafka_uuid::decode(mark.rsplit('/').next()?)).collect())
    }

    /// Deletes the objects of a marked topic that these manifests do not need, and returns the size of the others.
    /// The mark remains until a later call finds no object, in case of late uploads.
    pub async fn prune_marked_topic(
        self: &Arc<Self>,
        topic: Uuid,
        kept: &BTreeSet<KeptManifest>,
    ) -> Result<u64, TierError> {
        split_erased(self, kept).await?;
        let mut needed = BTreeMap::<String, u64>::new();
        for manifest in kept {
            needed.insert(manifest.manifest.id.name(manifest.at), manifest.manifest.len.into());
            needed.extend(self.segments_of(manifest).await?);
        }
        let mut names = self.list(&topic_prefix(topic)).await?;
        if names.is_empty() && kept.is_empty() {
            self.delete(ObjectDeletion::TopicDeleted, &format!("{DELETED}/{}", kafka_uuid::encode(topic)))
                .await?;
        }
        names.retain(|name| !needed.contains_key(name));
        for some in names.chunks(PARALLEL_DELETES) {
            try_join_all(some.iter().map(|name| self.delete(ObjectDeletion::TopicDeleted, name))).await?;
        }
        Ok(needed.values().sum())
    }
}

fn is_segment_or_pointer(name: &str) -> bool {
    ObjectId::parse(name).is_some() || RemainderPointer::parse(name).is_some()
}

/// The objects of a partition that only pins can keep: its manifests, and the segments that no head can name again.
#[derive(Default)]
pub struct UnusedObjects {
    pub(crate) found: UnusedNames,
    pinned: PinnedObjects,
}

impl UnusedObjects {
    /// The size of the segments that only backups keep, as of the last sweep.
    pub fn pinned_bytes(&self) -> u64 {
        self.found.keys().filter_map(|name| self.pinned.segment_bytes(name)).sum()
    }

    /// The delay lets readers with an older head finish.
    pub(crate) async fn delete_due(
        &mut self,
        log: &RemoteLog,
        head: &PartitionHead,
    ) -> Result<(), TierError> {
        let (store, counters, unused, pinned) =
            (&log.store, &log.counters, &mut self.found, &mut self.pinned);
        pinned.update(log, &head.extension.pins);
        if unused.keys().any(|name| is_segment_or_pointer(name)) {
            let outcome = pinned.resolve(log, head, unused).await;
            log.manifest_failure.record(&outcome);
        }
        let due = unused
            .iter()
            .filter(|(name, since)| since.elapsed() >= store.settings.delete_delay && !pinned.contains(name));
        let due: Vec<String> = due.take(MAX_DELETES_PER_PASS).map(|(name, _)| name.clone()).collect();
        for name in due {
            counters.add(TopicCount::RemoteDeleteRequests, 1);
            let reason =
                ManifestId::parse(&name).map_or(ObjectDeletion::UnusedSegment, |_| ObjectDeletion::OldBackup);
            if !store.try_delete(reason, &name).await? {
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

    #[tokio::test(start_paused = true)]
    async fn a_head_is_deleted_only_with_its_topic() {
        use ObjectDeletion::*;
        let (bucket, head) = (MemoryBucket::default(), "topics/t/0/head");
        let store = RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        store.allow_writes(std::time::Duration::MAX);
        store.put(head, "head".into(), PutCondition::Always).await.unwrap();
        for reason in [UnusedSegment, OldBackup, RestoreEnded, HoldEnded, StoreCheck] {
            assert_eq!(store.delete(reason, head).await, Err(TierError::NotDeletable(head.into())));
        }
        let before = ObjectDeletion::counts()["topic_deleted"];
        store.delete(TopicDeleted, head).await.unwrap();
        assert!(bucket.objects().is_empty() && ObjectDeletion::counts()["topic_deleted"] > before);
    }
}
