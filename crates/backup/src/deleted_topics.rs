//! Deletes the objects of deleted topics, as far as no backup needs them. They have no leader that could sweep.

use super::contents::ClusterBackup;
use super::{BackupContext, BackupServices, catalog};
use common::backup_catalog::{BackupCatalog, BackupStage};
use common::types::{Offset, Uuid};
use host::metadata_wait::catch_up;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::sync::Mutex;
use tiered::{KeptManifest, RemoteStore, TierError};

/// The results of earlier prunings, so that the backups are read again only after a change.
#[derive(Default)]
pub(super) struct PrunedTopics(Mutex<BTreeMap<Uuid, PrunedTopic>>);

#[derive(Clone, Default)]
struct PrunedTopic {
    /// No later backup contains the topic.
    last_number: u64,
    /// The retaining backups at the last pruning.
    retaining: RetainingBackups,
    bytes: u64,
    /// The feature level of that time has let erasures split objects.
    could_split: bool,
}

/// The backups that may keep records of a topic, each with the offset below which they are erased.
type RetainingBackups = BTreeMap<u64, Offset>;

impl PrunedTopics {
    pub fn bytes(&self) -> u64 {
        self.0.lock().values().map(|topic| topic.bytes).sum()
    }

    /// The marked topics that have to be pruned.
    fn due(
        &self,
        marked: &BTreeSet<Uuid>,
        catalog: &BackupCatalog,
        can_split: bool,
    ) -> BTreeMap<Uuid, RetainingBackups> {
        let (mut known, mut due) = (self.0.lock(), BTreeMap::new());
        known.retain(|topic, _| marked.contains(topic));
        for &topic in marked {
            let new = PrunedTopic { last_number: catalog.last_number, ..PrunedTopic::default() };
            let pruned = known.entry(topic).or_insert(new);
            let retaining = retaining_backups(catalog, topic, pruned.last_number);
            // The manifests of unfinished and removed backups are unknown.
            let are_stored =
                retaining.keys().all(|number| catalog.stage(*number) == Some(BackupStage::Stored));
            if are_stored
                && (pruned.bytes == 0 || pruned.retaining != retaining || pruned.could_split != can_split)
            {
                due.insert(topic, retaining);
            }
        }
        due
    }
}

fn retaining_backups(catalog: &BackupCatalog, topic: Uuid, last_number: u64) -> RetainingBackups {
    let pinned =
        catalog.backups.iter().filter(|(_, (_, record))| record.is_pinned).map(|(number, _)| *number);
    let running = catalog.running.filter(|running| running.is_pinned).map(|running| running.number);
    let all = pinned.chain(running).map(|number| (number, catalog.erased_end(topic, number)));
    all.filter(|(number, from)| *number <= last_number && *from < Offset::MAX).collect()
}

pub(super) async fn prune(services: BackupServices<'_>, store: &Arc<RemoteStore>) -> Result<(), TierError> {
    let (metadata, pruned) = (&services.broker.metadata, &services.backups.deleted_topics);
    let mut marked = BTreeSet::from_iter(store.marked_topics().await?);
    if marked.is_empty() {
        return Ok(());
    }
    catch_up(metadata).await.map_err(TierError::Controller)?;
    catalog::store_erasures(BackupContext { services, store }).await?;
    let image = metadata.image();
    let catalog = image.known_backups().ok_or(TierError::Unchecked)?;
    marked.retain(|topic| !image.topics.is_kept(*topic));
    let could_split = store.allows_remainders();
    let mut due = pruned.due(&marked, &catalog, could_split);
    let numbers = BTreeSet::from_iter(due.values().flat_map(|retaining| retaining.keys().copied()));
    let (mut kept, mut outcome) = (BTreeMap::<Uuid, BTreeSet<KeptManifest>>::new(), Ok(()));
    for number in numbers {
        match ClusterBackup::load(store, number).await {
            Ok(backup) => {
                let manifests = backup.kept_manifests(|topic, number| catalog.erased_end(topic, number));
                for manifest in manifests.into_iter().filter(|manifest| due.contains_key(&manifest.at.topic))
                {
                    kept.entry(manifest.at.topic).or_default().insert(manifest);
                }
            }
            Err(error) if error.is_lost_object() => {
                due.retain(|_, retaining| !retaining.contains_key(&number));
                outcome = Err(error);
            }
            Err(error) => return Err(error),
        }
    }
    for (topic, retaining) in due {
        match store.prune_marked_topic(topic, &kept.remove(&topic).unwrap_or_default()).await {
            Ok(bytes) => {
                _ = pruned
                    .0
                    .lock()
                    .entry(topic)
                    .and_modify(|known| *known = PrunedTopic { retaining, bytes, could_split, ..*known })
            }
            Err(error) if error.is_lost_object() => outcome = Err(error),
            Err(error) => return Err(error),
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::backup_catalog::{BackupErasure, BackupEvent, RunningBackup};
    use common::types::BrokerId;

    #[test]
    fn a_deleted_topic_waits_for_the_running_backup_unless_it_is_unpinned_later_or_erased() {
        let (topic, mut catalog) = (Uuid::max(), BackupCatalog::default());
        let begun =
            |number, is_pinned| BackupEvent::Begun(RunningBackup { number, broker: BrokerId(1), is_pinned });
        let is_due = |pruned: &PrunedTopics, catalog: &BackupCatalog| {
            !pruned.due(&[topic].into(), catalog, true).is_empty()
        };
        let (early, late) = (PrunedTopics::default(), PrunedTopics::default());
        catalog.apply(begun(1, false));
        assert!(is_due(&early, &catalog));
        catalog.apply(begun(2, true));
        assert!(is_due(&early, &catalog) && !is_due(&late, &catalog));
        catalog.apply(BackupEvent::Erased(vec![BackupErasure { topic, through: 2, before: Offset::MAX }]));
        assert!(is_due(&late, &catalog));
    }
}
