//! Logs that a starting broker finds where the metadata does not expect them. A log belongs to the directory in which
//! it is found, so the broker has the metadata corrected before the reconciler would set the log aside.

use super::Reconciler;
use super::disk_inventory::FoundPartition;
use super::stray::stray_dir;
use crate::partition::checkpoint;
use crate::partition::replica::CheckpointValues;
use crate::partition::table::OfflinePartition;
use common::types::{BrokerId, Offset, TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::controller::ReportLogs;
use metadata::image::PartitionImage;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use storage::checkpoint::{read_epochs, read_topic_id};
use storage::dirs::{DirHandle, DirKind, PartitionName};
use storage::disk::{DirEntry, Disk, Open, replace_file};

/// An empty file in a partition directory: see [`mark_placeholder`].
const PLACEHOLDER: &str = "placeholder";

/// A log that somebody has moved to another log directory of the stopped broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Adoption {
    pub at: TopicPartition,
    pub from: Uuid,
    pub to: Uuid,
}

/// The differences between the disks and outdated metadata. `None` if there are none, or the controller expects no
/// report. Blocks.
pub fn unexpected_logs(reconciler: &Reconciler, image: &MetadataImage) -> Option<ReportLogs> {
    let (broker, dirs) = (reconciler.parts.me, &reconciler.parts.dirs);
    if image.brokers.get(broker).is_some_and(|registration| !registration.is_revoked()) {
        return None;
    }
    let (mut held, mut unexpected) = (BTreeSet::new(), vec![]);
    for found in reconciler.inventory.found() {
        let Some(at) = identify(reconciler, image, found) else { continue };
        if is_placeholder(&*reconciler.parts.env.disk, &found.path) {
            continue;
        }
        let is_in_use = found.kind == DirKind::Current;
        held.extend((is_in_use || found.path == stray_dir(&found.dir, &found.name, at.topic)).then_some(at));
        let is_unlisted = |it: &PartitionImage| it.is_recovering() && it.replica_on(broker).is_none();
        if is_in_use
            && image.topics.partition(at).map_or(image.topics.is_kept(at.topic), |it| is_unlisted(it))
        {
            unexpected.push((at, found.dir.id()));
        }
    }
    // The absence of a log proves nothing in a backup, or beside a directory that cannot be read.
    let is_complete = dirs.broken_at_start().is_empty() && dirs.all().iter().all(|dir| dir.is_online());
    let originals = dirs.all().iter().filter(|dir| is_complete && matches!(dir.is_copy(), Ok(false)));
    let originals = Vec::from_iter(originals.map(|dir| dir.id()));
    let missing = image.topics.hosted_by(broker).filter_map(|(topic, partition)| {
        let at = TopicPartition { topic: topic.id, partition: partition.index };
        let is_gone = originals.contains(&partition.replica_on(broker)?.directory) && !held.contains(&at);
        (is_gone && partition.is_recovering()).then_some(at)
    });
    let report = ReportLogs { broker, unexpected, missing: missing.collect() };
    (!report.unexpected.is_empty() || !report.missing.is_empty()).then_some(report)
}

/// Marks the empty log of a replica whose log was reported as missing. It is needed to take part in the election, but
/// must not pass for the missing log after another restore.
pub(super) fn mark_placeholder(
    disk: &dyn Disk,
    partition_dir: &Path,
    partition: &PartitionImage,
    me: BrokerId,
) -> io::Result<()> {
    if partition.is_recovering() && partition.blank.contains(&me) && partition.recovery.restored.contains(&me)
    {
        replace_file(disk, &partition_dir.join(PLACEHOLDER), &[])?;
    }
    Ok(())
}

/// The mark means nothing once the log has had records.
fn is_placeholder(disk: &dyn Disk, partition_dir: &Path) -> bool {
    let files = disk.list(partition_dir).unwrap_or_default();
    let is_unused = |file: &DirEntry| segment_base(file).is_none_or(|base| base == 0 && file.len == 0);
    files.iter().any(|file| file.name == PLACEHOLDER) && files.iter().all(is_unused)
}

fn segment_base(file: &DirEntry) -> Option<Offset> {
    file.name.strip_suffix(".log")?.parse().ok()
}

/// A directory with a damaged topic id counts for the topic with its name, if the replica is placed there.
fn identify(
    reconciler: &Reconciler,
    image: &MetadataImage,
    found: &FoundPartition,
) -> Option<TopicPartition> {
    let placed = || Some(reconciler.topic_with_log_in(image, &found.dir, &found.name)?.id);
    let topic = read_topic_id(&*reconciler.parts.env.disk, &found.path).unwrap_or_else(|_| placed())?;
    Some(TopicPartition { topic, partition: found.name.partition })
}

/// The logs to adopt. Their new directories have their checkpoint rows afterwards. Fails if a partition has several
/// such logs. Blocks.
pub fn adoptions(reconciler: &mut Reconciler, image: &MetadataImage) -> io::Result<Vec<Adoption>> {
    let mut by_name: BTreeMap<&PartitionName, Vec<&FoundPartition>> = BTreeMap::new();
    reconciler.inventory.found().iter().for_each(|found| by_name.entry(&found.name).or_default().push(found));
    let (mut adoptions, mut rows) = (vec![], vec![]);
    for (name, found) in by_name {
        let Some((adoption, log)) = moved_log(reconciler, image, name, &found)? else { continue };
        tracing::warn!(partition = %name, dir = %log.dir.path().display(),
            "the log was moved to another log directory; adopting it there");
        let mut checkpointed = highest_rows(reconciler, name, [adoption.from, adoption.to]);
        if checkpointed.log_start == 0 {
            checkpointed.log_start = start_in_epochs(&*reconciler.parts.env.disk, &log.path).unwrap_or(0);
        }
        rows.push(OfflinePartition {
            dir: adoption.to,
            name: name.clone(),
            checkpointed,
            is_retryable: true,
        });
        adoptions.push(adoption);
    }
    for dir in reconciler.parts.dirs.all() {
        let here = Vec::from_iter(rows.iter().filter(|log| log.dir == dir.id()));
        if !here.is_empty() {
            checkpoint::add_rows(&reconciler.parts.table, dir, &here)?;
        }
    }
    rows.iter().for_each(|log| reconciler.inventory.set_rows(log.dir, &log.name, log.checkpointed));
    Ok(adoptions)
}

/// `found` are the directories with this name in all log directories.
fn moved_log<'a>(
    reconciler: &Reconciler,
    image: &MetadataImage,
    name: &PartitionName,
    found: &[&'a FoundPartition],
) -> io::Result<Option<(Adoption, &'a FoundPartition)>> {
    let (me, disk) = (reconciler.parts.me, &*reconciler.parts.env.disk);
    let Some(topic) = image.topics.by_name(&name.topic) else { return Ok(None) };
    let Some(partition) = topic.partition(name.partition) else { return Ok(None) };
    let Some(from) = partition.replica_on(me).map(|replica| replica.directory) else { return Ok(None) };
    let in_use = found.iter().copied().filter(|found| found.kind == DirKind::Current);
    let (placed, mut moved): (Vec<_>, Vec<_>) = in_use.partition(|found| found.dir.id() == from);
    let is_remnant = |dir: &DirHandle| {
        partition.is_released(me, dir.id())
            || found.iter().any(|other| other.kind == DirKind::Future && other.dir.id() == dir.id())
    };
    moved.retain(|log| {
        !is_remnant(&log.dir) && matches!(read_topic_id(disk, &log.path), Ok(Some(id)) if id == topic.id)
    });
    let may_be_own = |log: &&FoundPartition| match read_topic_id(disk, &log.path) {
        Ok(Some(id)) => id == topic.id,
        _ => disk.list(&log.path).map_or(true, |files| files.iter().any(|file| file.name.ends_with(".log"))),
    };
    if moved.is_empty() || placed.iter().any(may_be_own) || reconciler.may_hold_data_offline(from) {
        return Ok(None);
    }
    let [log] = moved[..] else {
        let paths = Vec::from_iter(moved.iter().map(|log| log.path.display().to_string())).join(" and ");
        let why = format!(
            "{paths} are logs of the same partition; move all but the most recent one out of log.dirs"
        );
        return Err(io::Error::other(why));
    };
    let at = TopicPartition { topic: topic.id, partition: name.partition };
    Ok(Some((Adoption { at, from, to: log.dir.id() }, log)))
}

/// The rows may or may not have been moved with the log.
fn highest_rows(reconciler: &Reconciler, name: &PartitionName, dirs: [Uuid; 2]) -> CheckpointValues {
    let dirs = dirs.into_iter().filter_map(|id| reconciler.parts.dirs.by_id(id));
    let rows = dirs.map(|dir| reconciler.inventory.checkpointed(dir, name).marked);
    rows.fold(CheckpointValues::default(), |one, other| CheckpointValues {
        recovery_point: one.recovery_point.max(other.recovery_point),
        high_watermark: one.high_watermark.max(other.high_watermark),
        log_start: one.log_start.max(other.log_start),
        compacted_end: one.compacted_end.max(other.compacted_end),
    })
}

/// The log start offset of a log whose row is gone with its former directory, or was spoiled by an editor. The leader
/// epochs begin at the last deleted record. If that is the first one, nothing tells it from a log without deletions.
fn start_in_epochs(disk: &dyn Disk, partition_dir: &Path) -> Option<Offset> {
    let last_deleted = read_epochs(disk, partition_dir).ok()?.first()?.start_offset;
    let files = disk.list(partition_dir).ok()?;
    let segments =
        files.iter().filter(|file| file.len > 0).filter_map(|it| Some((segment_base(it)?, &it.name)));
    let mut base_offset = [0; 8];
    let oldest = disk.open(&partition_dir.join(segments.min()?.1), Open::Read).ok()?;
    oldest.read_exact_at(&mut base_offset, 0).ok()?;
    (Offset::from_be_bytes(base_offset) < last_deleted).then_some(last_deleted + 1)
}
