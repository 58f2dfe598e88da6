//! Replicas that switch to another log directory: the image places them there, and the copy there is complete.

use super::disk_inventory::FoundPartition;
use super::removal::RemovedPartition;
use super::{Reconciler, Role, RoleChange};
use crate::partition::deletion::DeletionReason;
use crate::partition::deletion::directories::Removal;
use crate::partition::replica::CheckpointValues;
use crate::partition::table::{OfflinePartition, PartitionSlot};
use common::types::{BrokerId, Now, TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::image::PartitionImage;
use std::collections::HashSet;
use storage::dirs::{DirHandle, DirKind, PartitionName};

impl Reconciler {
    /// Switches a replica to its copy in the log directory where the image places it. False if there is no complete
    /// copy: the log has to be opened there.
    pub(super) fn switch_to_copy(&mut self, slot: &PartitionSlot, placed: &PartitionImage, now: Now) -> bool {
        let PartitionSlot::Open(replica) = slot else { return false };
        let Some(running) = self.parts.table.moves().of(replica) else { return false };
        let directory = placed.replica_on(self.parts.me).map(|replica| replica.directory);
        if directory != Some(running.to.id()) {
            return false;
        }
        let Some(copy) = running.take_published() else { return false };
        let old = replica.dir();
        if !old.is_online() {
            return false;
        }
        if let Err(error) = replica.switch_dir(self.parts.table.committer(&running.to), copy, now) {
            tracing::error!(partition = %replica.name(), %error, "log could not switch to its copy; reopening it in the new directory");
            return false;
        }
        let dir = old.id();
        let name = replica.partition_name();
        let checkpointed = CheckpointValues::default();
        // The checkpoint rows in the new directory are those of this log from now on.
        let stale_rows = self.disk_work.stale_rows.get_mut(&running.to.id());
        stale_rows.into_iter().for_each(|names| _ = names.remove(&name));
        let slot = PartitionSlot::Offline(OfflinePartition { dir, name, checkpointed, is_retryable: false });
        let removal =
            Removal::deletion_if(placed.is_released(self.parts.me, dir), DeletionReason::ReplicaMoved);
        self.disk_work.removals.push_back(RemovedPartition { topic: replica.id().topic, slot, removal });
        if placed.leader.is_some_and(|leader| leader != self.parts.me) {
            // Each log directory has its own fetchers.
            let role = Role::follower(replica, placed);
            self.publish(RoleChange { epoch: placed.leader_epoch, ..RoleChange::of(replica, role) });
        }
        true
    }

    /// Removes the copy of a replica that leaves the table, unless the image places the replica in its directory.
    pub(super) fn abandon_copy(&self, slot: &PartitionSlot, placed: Option<Uuid>, now: Now) {
        let PartitionSlot::Open(replica) = slot else { return };
        let Some(running) =
            self.parts.table.moves().of(replica).filter(|running| Some(running.to.id()) != placed)
        else {
            return;
        };
        match running.rename_copy_to_delete() {
            Ok(path) => path.into_iter().for_each(|path| self.schedule_deletion(&running.to, path, now.mono)),
            Err(error) => {
                tracing::warn!(partition = %replica.name(), %error, "copy of a log could not be removed");
            }
        }
    }
}

/// Moves that the last process did not finish.
pub(super) struct InterruptedMoves {
    /// Partitions with a `-future` directory, by log directory.
    targets: HashSet<(Uuid, PartitionName)>,
    current: HashSet<(Uuid, PartitionName)>,
}

impl InterruptedMoves {
    pub fn of(found: &[FoundPartition]) -> InterruptedMoves {
        let names = |kind: DirKind| {
            let of_kind = found.iter().filter(move |found| found.kind == kind);
            of_kind.map(|found| (found.dir.id(), found.name.clone())).collect()
        };
        InterruptedMoves { targets: names(DirKind::Future), current: names(DirKind::Current) }
    }

    /// Whether a directory is a complete or partial copy of a log in another log directory, where the image places it.
    pub fn is_copy(&self, dir: &DirHandle, name: &PartitionName, placed: Option<Uuid>) -> bool {
        let at = |dir: Uuid| (dir, name.clone());
        let has_log = |placed: Uuid| placed != dir.id() && self.current.contains(&at(placed));
        self.targets.contains(&at(dir.id())) && placed.is_some_and(has_log)
    }
}

/// The log directory in which `image` places a partition on broker `me`. None if its topic has another id than `id`.
pub(super) fn placed_dir(
    image: &MetadataImage,
    me: BrokerId,
    id: Option<Uuid>,
    name: &PartitionName,
) -> Option<Uuid> {
    let topic = image.topics.by_name(&name.topic).filter(|topic| id.is_none_or(|id| id == topic.id))?;
    let at = TopicPartition { topic: topic.id, partition: name.partition };
    Some(image.topics.partition(at)?.replica_on(me)?.directory)
}
