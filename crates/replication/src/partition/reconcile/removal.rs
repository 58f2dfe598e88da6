//! Removal of partition directories that the image does not place here: deleted if the metadata log says so, else kept
//! as `-stray`. Those of deleted topics that can be restored may return (`stray`).

use super::moves::{InterruptedMoves, placed_dir};
use super::stray::{awaits_restore, is_expired, stray_dir};
use super::{BATCH_SIZE, PendingDeletion, Reconciler, Role, RoleChange};
use crate::partition::deletion::DeletionReason;
use crate::partition::deletion::directories::Removal;
use crate::partition::replica::Replica;
use crate::partition::table::{OfflinePartition, PartitionSlot};
use common::types::{Mono, Now, TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::image::{TopicImage, TopicsImage};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use storage::checkpoint::read_topic_id;
use storage::dirs::{DirHandle, DirKind, PartitionName};

/// A partition that has left the table, while its directory still has its name.
pub(super) struct RemovedPartition {
    pub topic: Uuid,
    pub slot: PartitionSlot,
    pub removal: Removal,
}

impl RemovedPartition {
    pub(crate) fn open_log(&self) -> Option<&Arc<Replica>> {
        match &self.slot {
            PartitionSlot::Open(replica) => Some(replica),
            PartitionSlot::Offline(_) => None,
        }
    }
}

impl Reconciler {
    /// Removes the partitions of a topic that is not in the image any more.
    pub(super) fn remove_topic(&mut self, topic: &TopicImage, image: &MetadataImage, now: Now) {
        for partition in topic.partitions() {
            let id = TopicPartition { topic: topic.id, partition: partition.index };
            self.disk_work.opens.remove(&id);
            if let Some(slot) = self.parts.table.slot(id) {
                self.abandon_copy(&slot, None, now);
                let removal = self.removal_from(slot.dir(), id, &image.topics);
                self.remove_partition(id, slot, removal);
            }
        }
    }

    /// Removes the partitions of a topic that the image places on other brokers or in other log directories, except
    /// replicas that switch to a copy there.
    pub(super) fn remove_moved(
        &mut self,
        topic: &TopicImage,
        last: &MetadataImage,
        image: &MetadataImage,
        now: Now,
    ) {
        let me = self.parts.me;
        for partition in topic.partitions() {
            let id = TopicPartition { topic: topic.id, partition: partition.index };
            let Some(slot) = self.parts.table.slot(id) else { continue };
            let dir = slot.dir();
            let placed = partition.replica_on(me).map(|replica| replica.directory);
            if placed == Some(dir) || self.switch_to_copy(&slot, partition, now) {
                continue;
            }
            self.abandon_copy(&slot, placed, now);
            let is_empty =
                matches!(&slot, PartitionSlot::Open(replica) if replica.published_offsets().log_end == 0);
            let removal = self.removal_from(dir, id, &image.topics);
            let removal = if is_empty {
                removal
            } else {
                removal.unless_outdated(id, me, &image.topics, last.last_entry)
            };
            self.remove_partition(id, slot, removal);
        }
    }

    fn remove_partition(&mut self, id: TopicPartition, slot: PartitionSlot, removal: Removal) {
        self.parts.table.remove(id);
        if let PartitionSlot::Open(replica) = &slot {
            replica.step_down();
            self.publish(RoleChange::of(replica, Role::Gone));
        }
        self.disk_work.removals.push_back(RemovedPartition { topic: id.topic, slot, removal });
    }

    /// Renames the directories of a batch of removed partitions.
    pub(super) fn remove_batch(&mut self, now: Now) {
        let removals = &mut self.disk_work.removals;
        let batch: Vec<RemovedPartition> = removals.drain(..removals.len().min(BATCH_SIZE)).collect();
        self.close_restorable(&batch);
        let mut renamed = vec![];
        for RemovedPartition { topic, slot, removal } in batch {
            renamed.extend(match slot {
                PartitionSlot::Open(replica) => {
                    self.mark_rows_stale(replica.dir().id(), replica.partition_name());
                    self.rename_open(&replica, removal)
                }
                PartitionSlot::Offline(offline) => {
                    // The rows of a stray directory belong to another topic, if there are any.
                    if removal != Removal::Expiry {
                        self.mark_rows_stale(offline.dir, offline.name.clone());
                    }
                    self.rename_offline(&offline, topic, removal)
                }
            });
        }
        self.finish_renames(renamed, now);
    }

    fn rename_open(&mut self, replica: &Replica, removal: Removal) -> Option<RenamedDir> {
        let fate = Fate::of(removal, replica.delete_delay());
        let target =
            RenamedDir::new(&replica.dir(), &replica.partition_name(), Some(replica.id().topic), fate);
        if removal == Removal::Unknown {
            // The journal does not keep the entries of a retired log. The replica handles a failure.
            _ = replica.sync();
        }
        let renamed = replica.retire(&target.path);
        self.check_renamed(target, renamed)
    }

    /// Only if the log directory is online, and the partition directory has the id of this topic.
    fn rename_offline(
        &mut self,
        offline: &OfflinePartition,
        topic: Uuid,
        removal: Removal,
    ) -> Option<RenamedDir> {
        let Some(dir) = self.parts.dirs.by_id(offline.dir).filter(|dir| dir.is_online()).cloned() else {
            let may_hold_data = self.may_hold_data_offline(offline.dir);
            self.confirmation.not_removed.extend(may_hold_data.then_some(topic));
            return None;
        };
        let path = match removal {
            Removal::Expiry => stray_dir(&dir, &offline.name, topic),
            _ => dir.path().join(offline.name.to_string()),
        };
        match read_topic_id(&*self.parts.env.disk, &path) {
            Ok(Some(id)) if id == topic => {
                if removal == Removal::RestorableStray {
                    self.keep_offsets(&dir, &path, offline.checkpointed);
                }
                self.rename_dir(&dir, &path, &offline.name, Some(id), removal)
            }
            Ok(_) => None,
            Err(_) => {
                self.confirmation.not_removed.insert(topic);
                None
            }
        }
    }

    pub(super) fn schedule_deletion(&self, dir: &Arc<DirHandle>, path: PathBuf, due: Mono) {
        // The receiver is gone only while the broker stops. The next start finds the directory by its suffix.
        let _ = self.parts.deletions.send(PendingDeletion { dir: dir.clone(), path, due });
    }

    /// When a directory renamed at `now` may be deleted.
    fn deletion_due(&self, topic: &str, now: Now) -> Mono {
        now.mono.plus(self.configs.settings(topic).delete_delay())
    }

    /// Renames directories found at startup that the first image does not place where they are.
    pub(super) fn sort_inventory(&mut self, image: &MetadataImage, now: Now) {
        let mut found = self.inventory.take_found();
        self.identify(image, &mut found);
        let interrupted = InterruptedMoves::of(&found);
        self.sort_rows_without_log(image, &found);
        let mut renamed = vec![];
        for found in found {
            let id = found.topic;
            let placed = placed_dir(image, self.parts.me, id, &found.name);
            let is_copy = interrupted.is_copy(&found.dir, &found.name, placed);
            match found.kind {
                DirKind::Delete => {
                    let due = self.deletion_due(&found.name.topic, now);
                    self.schedule_deletion(&found.dir, found.path.clone(), due);
                }
                DirKind::Current if found.is_unidentified => {
                    let removal = Removal::deletion_if(is_copy, DeletionReason::MoveAbandoned);
                    renamed.extend(self.rename_dir(&found.dir, &found.path, &found.name, None, removal));
                }
                DirKind::Current if placed != Some(found.dir.id()) => {
                    let at = id.map(|topic| TopicPartition { topic, partition: found.name.partition });
                    let removal = at.map(|at| self.removal_at_startup(&found.dir, at, &image.topics));
                    let removal = if is_copy {
                        Removal::Deletion(DeletionReason::MoveAbandoned)
                    } else {
                        removal.unwrap_or(Removal::Unknown)
                    };
                    if removal == Removal::RestorableStray {
                        let checkpointed = self.inventory.checkpointed(&found.dir, &found.name);
                        self.keep_offsets(&found.dir, &found.path, checkpointed.marked);
                    }
                    renamed.extend(self.rename_dir(&found.dir, &found.path, &found.name, id, removal));
                    self.mark_rows_stale(found.dir.id(), found.name);
                }
                DirKind::Future if is_copy || placed == Some(found.dir.id()) => {
                    // An interrupted move starts over.
                    if is_copy {
                        self.parts.table.moves().wish(found.name.clone(), &found.dir);
                    }
                    let removal = Removal::Deletion(DeletionReason::MoveAbandoned);
                    renamed.extend(self.rename_dir(&found.dir, &found.path, &found.name, id, removal));
                }
                DirKind::Stray if id.is_some_and(|id| is_expired(&found, id, &image.topics)) => {
                    let removal = Removal::Expiry;
                    renamed.extend(self.rename_dir(&found.dir, &found.path, &found.name, id, removal));
                }
                DirKind::Stray if !id.is_some_and(|id| awaits_restore(&found, id, &image.topics)) => {
                    self.parts.table.strays().add(found.path.clone());
                }
                DirKind::Current | DirKind::Future | DirKind::Stray => {}
            }
        }
        self.finish_renames(renamed, now);
    }

    fn removal_at_startup(&self, dir: &DirHandle, at: TopicPartition, topics: &TopicsImage) -> Removal {
        // A broker epoch is an index of the metadata log.
        let last_used = dir.previous_broker_epoch().unwrap_or(0).max(0) as u64;
        self.removal_from(dir.id(), at, topics).unless_outdated(at, self.parts.me, topics, last_used)
    }

    /// The checkpoint rows of `name` belong to a removed log.
    pub(super) fn mark_rows_stale(&mut self, dir: Uuid, name: PartitionName) {
        self.inventory.remove_rows(dir, &name);
        self.parts.table.dirs_with_removals.lock().insert(dir);
        self.disk_work.stale_rows.entry(dir).or_default().insert(name);
    }

    /// Renames a directory without an open log.
    fn rename_dir(
        &mut self,
        dir: &Arc<DirHandle>,
        path: &Path,
        name: &PartitionName,
        topic: Option<Uuid>,
        removal: Removal,
    ) -> Option<RenamedDir> {
        let fate = Fate::of(removal, self.configs.settings(&name.topic).delete_delay());
        let target = RenamedDir::new(dir, name, topic, fate);
        let renamed = dir.run(|disk| disk.rename(path, &target.path));
        self.check_renamed(target, renamed)
    }

    /// Makes the new names durable, with one sync for each log directory. Nothing is deleted or confirmed before that.
    fn finish_renames(&mut self, mut renamed: Vec<RenamedDir>, now: Now) {
        for dir in self.parts.dirs.clone().all() {
            let own: Vec<RenamedDir> = renamed.extract_if(.., |target| target.dir.id() == dir.id()).collect();
            if own.is_empty() {
                continue;
            }
            let synced = self.with_free_descriptors(|| dir.run(|disk| disk.sync_dir(dir.path())));
            for target in own {
                if let Some(target) = self.check_renamed(target, synced.as_ref().copied()) {
                    self.finish_rename(target, now);
                }
            }
        }
    }

    /// `None` on an error: then the topic is not confirmed as deleted.
    fn check_renamed<E: Display>(&mut self, target: RenamedDir, done: Result<(), E>) -> Option<RenamedDir> {
        let Err(error) = done else { return Some(target) };
        tracing::error!(path = %target.path.display(), %error, "partition directory could not be renamed for removal");
        self.confirmation.not_removed.extend(target.topic);
        None
    }

    fn finish_rename(&self, target: RenamedDir, now: Now) {
        match target.fate {
            Fate::Deleted { reason, delay } => {
                reason.count();
                self.schedule_deletion(&target.dir, target.path, now.mono.plus(delay));
            }
            Fate::RestorableStray => {
                let path = target.path.display();
                tracing::info!(%path, "directory of a deleted partition is kept in case its topic is restored")
            }
            Fate::UnknownStray => {
                let path = target.path.display();
                tracing::warn!(%path, "partition is not assigned to this broker; its directory is kept as stray");
                self.parts.table.strays().add(target.path.clone());
            }
        }
    }
}

/// A partition directory under its new name.
struct RenamedDir {
    dir: Arc<DirHandle>,
    path: PathBuf,
    /// The id of its topic, if known.
    topic: Option<Uuid>,
    fate: Fate,
}

/// Whether a renamed directory is deleted.
#[derive(Clone, Copy)]
enum Fate {
    /// `delay` is the topic's `file.delete.delay.ms`.
    Deleted {
        reason: DeletionReason,
        delay: Duration,
    },
    RestorableStray,
    UnknownStray,
}

impl Fate {
    fn of(removal: Removal, delay: Duration) -> Fate {
        match removal {
            Removal::Deletion(reason) => Fate::Deleted { reason, delay },
            // Nobody has read these files for a long time.
            Removal::Expiry => Fate::Deleted { reason: DeletionReason::TopicDeleted, delay: Duration::ZERO },
            Removal::RestorableStray => Fate::RestorableStray,
            Removal::Unknown => Fate::UnknownStray,
        }
    }
}

impl RenamedDir {
    fn new(dir: &Arc<DirHandle>, name: &PartitionName, topic: Option<Uuid>, fate: Fate) -> RenamedDir {
        let path = match (fate, topic) {
            (Fate::RestorableStray, Some(topic)) => stray_dir(dir, name, topic),
            (Fate::Deleted { .. }, _) => dir.path().join(name.suffixed(DirKind::Delete, Uuid::new_v4())),
            _ => dir.path().join(name.suffixed(DirKind::Stray, Uuid::new_v4())),
        };
        RenamedDir { dir: dir.clone(), path, topic, fate }
    }
}
