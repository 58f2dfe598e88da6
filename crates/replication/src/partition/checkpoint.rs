//! The offset checkpoints of the log directories. Each directory has one writer at a time, and a cache of what its
//! files contain.
//!
//! A row names its log only by topic and partition. So the rows of a removed log are dropped before a new log gets its
//! name.

use super::replica::{CheckpointValues, Replica};
use super::table::{OfflinePartition, PartitionTable};
use common::types::{Offset, Uuid};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use storage::checkpoint::{
    CheckpointError, OffsetFile, Offsets, TOPIC_ID_FILE, read_topic_id, write_topic_id,
};
use storage::dirs::{DirHandle, PartitionName};
use storage::log::Finding;

/// The checkpoints of each directory.
pub const ALL: &[OffsetFile] =
    &[OffsetFile::RecoveryPoint, OffsetFile::HighWatermark, OffsetFile::LogStart, OffsetFile::Cleaner];

/// A directory's checkpoints, by file name.
#[derive(Debug, Default)]
pub(crate) struct CachedCheckpoints {
    /// As last read or written.
    contents: HashMap<&'static str, Offsets>,
    /// Files to rewrite even if their rows do not change.
    damaged: BTreeSet<&'static str>,
}

impl CachedCheckpoints {
    /// The rows on disk. A damaged file counts as empty.
    pub fn read(&mut self, dir: &DirHandle, file: OffsetFile) -> io::Result<Offsets> {
        if let Some(offsets) = self.contents.get(file.name()) {
            return Ok(offsets.clone());
        }
        let offsets = match dir.read_offsets(file) {
            Ok(offsets) => offsets,
            Err(CheckpointError::Io(error)) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "checkpoint is damaged; rebuilding it from the logs");
                self.damaged.insert(file.name());
                Offsets::new()
            }
        };
        self.contents.insert(file.name(), offsets.clone());
        Ok(offsets)
    }

    /// Whether the file is known to have no row for any of `names`.
    fn lacks(&self, file: OffsetFile, names: &BTreeSet<PartitionName>) -> bool {
        let known = self.contents.get(file.name()).filter(|_| !self.damaged.contains(file.name()));
        known.is_some_and(|offsets| !names.iter().any(|name| offsets.contains_key(name)))
    }

    /// Writes `offsets` unless the file has them already. After a failed write, the contents are read again.
    fn replace(
        &mut self,
        table: &PartitionTable,
        dir: &DirHandle,
        file: OffsetFile,
        offsets: Offsets,
    ) -> io::Result<()> {
        if self.read(dir, file)? == offsets && !self.damaged.contains(file.name()) {
            return Ok(());
        }
        self.contents.remove(file.name());
        dir.write_offsets(file, &offsets)?;
        self.contents.insert(file.name(), offsets);
        if self.damaged.remove(file.name()) {
            table.repairs().count_rebuilt_file();
        }
        Ok(())
    }

    /// Rewrites the file if it differs from the cache.
    fn check(&mut self, dir: &DirHandle, file: OffsetFile) -> io::Result<Option<Finding>> {
        let expected = self.read(dir, file)?;
        let cause = match dir.read_offsets(file) {
            Ok(found) if found == expected => return Ok(None),
            Ok(_) => "file is missing or outdated".to_owned(),
            Err(CheckpointError::Io(error)) => return Err(error),
            Err(error) => error.to_string(),
        };
        self.damaged.insert(file.name());
        dir.write_offsets(file, &expected)?;
        self.damaged.remove(file.name());
        Ok(Some(Finding { file: file.name().to_owned(), offsets: None, cause }))
    }
}

/// Rewrites the damaged offset checkpoints and `partition.metadata` files of `dir`. Returns them with paths relative to
/// `dir`. Blocks.
pub fn check(table: &PartitionTable, dir: &DirHandle) -> io::Result<Vec<Finding>> {
    let cached = table.checkpoints(dir.id());
    let replicas = table.all().into_iter().filter(|replica| replica.dir().id() == dir.id());
    let checkpoints = ALL.iter().map(|file| cached.lock().check(dir, *file));
    let mut findings = vec![];
    for checked in checkpoints.chain(replicas.map(|replica| check_topic_id(table, dir, &replica))) {
        let Some(finding) = checked? else { continue };
        let path = dir.path().join(&finding.file);
        tracing::warn!(path = %path.display(), cause = %finding.cause, "rewrote a damaged file");
        table.repairs().count_rebuilt_file();
        findings.push(finding);
    }
    Ok(findings)
}

fn check_topic_id(table: &PartitionTable, dir: &DirHandle, replica: &Replica) -> io::Result<Option<Finding>> {
    let (id, name) = (replica.id(), replica.partition_name());
    let path = dir.path().join(name.to_string());
    let cause = dir.run(|disk| match read_topic_id(disk, &path) {
        Ok(Some(found)) => Ok((found != id.topic).then(|| "topic id is wrong".to_owned())),
        Ok(None) => Ok(Some("file is missing".to_owned())),
        Err(error) if error.is_damage() => Ok(Some(error.to_string())),
        Err(error) => Err(io::Error::other(error)),
    })?;
    let Some(cause) = cause else { return Ok(None) };
    // Another log takes this name only after `remove_rows`, which needs the lock.
    let cached = table.checkpoints(dir.id());
    let _keeps_name = cached.lock();
    if !table.get(id).is_ok_and(|current| current.dir().id() == dir.id()) {
        return Ok(None);
    }
    match dir.run(|disk| write_topic_id(disk, &path, id.topic)) {
        Ok(()) => Ok(Some(Finding { file: format!("{name}/{TOPIC_ID_FILE}"), offsets: None, cause })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes the current offsets of all logs in `dir` to `files`, and returns the first error. Blocks.
pub fn write(table: &PartitionTable, dir: &DirHandle, files: &[OffsetFile]) -> io::Result<()> {
    let cached = table.checkpoints(dir.id());
    let mut cached = cached.lock();
    // Once for all files: reading 10,000 logs takes longer than writing their rows.
    let logs = logs_in(table, dir);
    // A nearly full disk may have room for a short file after it has refused a long one.
    let results: Vec<_> =
        files.iter().map(|file| cached.replace(table, dir, *file, rows(*file, &logs))).collect();
    results.into_iter().collect()
}

/// Makes the log start offsets of these replicas durable. Only durable ones are reported to leaders. Blocks.
pub(crate) fn write_starts(table: &PartitionTable, replicas: &[Arc<Replica>]) {
    let start = |replica: &Arc<Replica>| (replica.clone(), replica.published_offsets().log_start);
    let mut starts: Vec<_> = replicas.iter().map(start).collect();
    let dirs = replicas.iter().flat_map(|replica| table.moves().dirs_of(replica));
    let dirs: HashMap<Uuid, Arc<DirHandle>> = dirs.map(|dir| (dir.id(), dir)).collect();
    for (id, dir) in dirs {
        if let Err(error) = write(table, &dir, &[OffsetFile::LogStart]) {
            dir.handle_error(&error);
            starts.retain(|(replica, _)| table.moves().dirs_of(replica).iter().all(|dir| dir.id() != id));
        }
    }
    starts.iter().for_each(|(replica, start)| replica.log_start_checkpointed(*start));
}

/// Removes the rows of `names` from all checkpoints of `dir`. Their logs have left the table. Blocks.
pub(super) fn remove_rows(
    table: &PartitionTable,
    dir: &DirHandle,
    names: &BTreeSet<PartitionName>,
) -> io::Result<()> {
    let cached = table.checkpoints(dir.id());
    let mut cached = cached.lock();
    let copies = copies_in(table, dir);
    for file in ALL {
        if cached.lacks(*file, names) {
            continue;
        }
        let mut offsets = cached.read(dir, *file)?;
        offsets.retain(|name, _| !names.contains(name));
        offsets.extend(rows(*file, &copies));
        cached.replace(table, dir, *file, offsets)?;
    }
    Ok(())
}

/// Adds the rows of `logs`, which are about to return to `dir`. Blocks.
pub(super) fn add_rows(
    table: &PartitionTable,
    dir: &DirHandle,
    logs: &[&OfflinePartition],
) -> io::Result<()> {
    let cached = table.checkpoints(dir.id());
    let mut cached = cached.lock();
    let logs: Vec<_> = logs.iter().map(|log| (log.name.clone(), log.checkpointed)).collect();
    for file in ALL {
        let mut offsets = cached.read(dir, *file)?;
        offsets.extend(rows(*file, &logs));
        cached.replace(table, dir, *file, offsets)?;
    }
    Ok(())
}

/// All partitions in `dir`. Offline partitions keep their last known offsets.
fn logs_in(table: &PartitionTable, dir: &DirHandle) -> Vec<(PartitionName, CheckpointValues)> {
    // Copies first: a replica that switches to its copy here in the meantime is found in one of both lists.
    let copies = copies_in(table, dir);
    let open = table.all().into_iter().filter(|replica| replica.dir().id() == dir.id());
    let open = open.map(|replica| (replica.partition_name(), replica.marked()));
    let offline =
        table.offline().into_iter().map(|(_, offline)| offline).filter(|offline| offline.dir == dir.id());
    let offline = offline.map(|offline| (offline.name, offline.checkpointed));
    copies.into_iter().chain(open).chain(offline).collect()
}

/// The copies in `dir` to which their replicas may switch at any time.
fn copies_in(table: &PartitionTable, dir: &DirHandle) -> Vec<(PartitionName, CheckpointValues)> {
    let arriving = table.moves().arriving(dir.id()).into_iter();
    let copies = arriving.filter_map(|replica| {
        let mut values = replica.copy_checkpoint_values()?;
        // A copy ends at its recovery point. After a crash, a high watermark beyond it would indicate damage.
        values.high_watermark = values.high_watermark.min(values.recovery_point);
        Some((replica.partition_name(), values))
    });
    copies.collect()
}

/// Of two logs with the same name, the later one counts.
fn rows(file: OffsetFile, logs: &[(PartitionName, CheckpointValues)]) -> Offsets {
    logs.iter().filter_map(|(name, values)| row(file, *values).map(|offset| (name.clone(), offset))).collect()
}

fn row(file: OffsetFile, marked: CheckpointValues) -> Option<Offset> {
    match file {
        OffsetFile::RecoveryPoint => Some(marked.recovery_point),
        OffsetFile::HighWatermark => Some(marked.high_watermark),
        OffsetFile::LogStart => (marked.log_start > 0).then_some(marked.log_start),
        OffsetFile::Cleaner => (marked.compacted_end > 0).then_some(marked.compacted_end),
    }
}
