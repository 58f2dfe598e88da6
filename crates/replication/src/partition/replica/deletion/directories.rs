//! Deletes whole directories. That of a log needs proof in the metadata, and is first renamed to `-delete`, at which
//! point it counts as deleted.

use super::DeletionReason;
use common::seam::PLEASE_REPORT;
use common::types::{BrokerId, TopicPartition, Uuid};
use metadata::image::TopicsImage;
use std::io;
use std::path::Path;
use storage::dirs::{DirKind, PartitionName};
use storage::disk::Disk;
use storage::log::{CopyState, TruncatedRange};

/// The reason to remove a partition directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) enum Removal {
    /// The metadata log says that the topic was deleted, or that the replica is elsewhere.
    Deletion(DeletionReason),
    /// The topic was deleted, and can be restored.
    RestorableStray,
    /// The topic cannot be restored any more. Its directory waits under another name.
    Expiry,
    /// The directory has no place in the image.
    Unknown,
}

impl Removal {
    /// For a partition in the log directory `dir` of broker `me`, where the image does not place it.
    pub fn of(
        at: TopicPartition,
        me: BrokerId,
        dir: Uuid,
        topics: &TopicsImage,
        is_offline: &dyn Fn(Uuid) -> bool,
    ) -> Removal {
        if topics.is_deleted(at.topic) {
            return Removal::Deletion(DeletionReason::TopicDeleted);
        }
        let deleted = topics.restorable_by_id(at.topic);
        let deleted = deleted.and_then(|deleted| deleted.topic.partition(at.partition));
        let Some(partition) = deleted.or_else(|| topics.partition(at)) else { return Removal::Unknown };
        let placed = partition.replica_on(me).map(|replica| replica.directory);
        if deleted.is_some() && placed == Some(dir) {
            return Removal::RestorableStray;
        }
        // While the new directory is offline, this may be the last copy of the log.
        let is_needed = placed.is_some_and(is_offline);
        Removal::deletion_if(partition.is_released(me, dir) && !is_needed, DeletionReason::ReplicaMoved)
    }

    /// A broker may learn of a release long after it. The other copies must still be there: in the ISR, and not
    /// replaced by an unclean election after the index `since`.
    pub(crate) fn unless_outdated(
        self,
        at: TopicPartition,
        me: BrokerId,
        topics: &TopicsImage,
        since: u64,
    ) -> Removal {
        let Some((topic, partition)) = topics.by_id(at.topic).zip(topics.partition(at)) else { return self };
        let may_be_lost = partition.isr.is_empty() || topic.last_unclean_election() > Some(since);
        if may_be_lost && partition.replica_on(me).is_none() { Removal::Unknown } else { self }
    }

    pub(crate) fn deletion_if(is_proven: bool, reason: DeletionReason) -> Removal {
        if is_proven { Removal::Deletion(reason) } else { Removal::Unknown }
    }
}

/// Removes a `-delete` directory, or the `-future` directory of a move that has ended. Blocks.
pub(crate) fn remove_marked(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match path.file_name().and_then(|name| PartitionName::parse(name.to_str()?)) {
        Some((_, DirKind::Delete | DirKind::Future)) => disk.remove(path),
        Some((_, DirKind::Current | DirKind::Stray)) | None => {
            let reason = format!("the directory is not marked for deletion: this is a bug; {PLEASE_REPORT}");
            Err(io::Error::other(reason))
        }
    }
}

/// Removes a directory that the caller has just created, and in which no log was opened. Blocks.
pub(crate) fn undo_creation(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.remove(path)
}

/// Removes the expired or replaced copy of truncated records. Blocks.
pub(crate) fn remove_truncated(disk: &dyn Disk, range: &TruncatedRange) -> io::Result<()> {
    disk.remove(&range.path)?;
    if range.state != CopyState::Missing {
        DeletionReason::TruncatedCopy.count();
    }
    Ok(())
}

/// Frees the space of such a copy on a nearly full disk. Its range is still reported. Blocks.
pub(crate) fn empty_truncated(disk: &dyn Disk, range: &mut TruncatedRange) -> io::Result<()> {
    range.delete_batches(disk).inspect(|()| DeletionReason::TruncatedCopy.count())
}
