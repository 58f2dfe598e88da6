//! The partition directories and checkpoints that the process found when it started.

use crate::partition::replica::CheckpointValues;
use crate::partition::table::PartitionTable;
use common::types::{BrokerEpoch, Offset};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use storage::checkpoint::{CheckpointError, OffsetFile, Offsets};
use storage::dirs::{DirHandle, DirKind, LogDirs, PartitionDir, PartitionName};
use uuid::Uuid;

/// A partition directory found at startup.
pub(super) struct FoundPartition {
    pub dir: Arc<DirHandle>,
    pub path: PathBuf,
    pub name: PartitionName,
    pub kind: DirKind,
    /// The id of its topic, once it has been read.
    pub topic: Option<Uuid>,
    /// Its `partition.metadata` is damaged, and its records may belong to any topic.
    pub is_unidentified: bool,
}

impl FoundPartition {
    fn new(dir: &Arc<DirHandle>, found: PartitionDir) -> FoundPartition {
        let PartitionDir { path, partition, kind } = found;
        FoundPartition { dir: dir.clone(), path, name: partition, kind, topic: None, is_unidentified: false }
    }
}

/// The checkpointed offsets of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CheckpointedOffsets {
    pub marked: CheckpointValues,
    /// The directory was cleanly shut down.
    pub clean: bool,
    /// See [`storage::log::LogCheckpoint::written_end`].
    pub written_end: Option<Offset>,
}

/// The writes that are known to have outlasted the last process.
pub(super) enum Crash {
    /// All since the logs were last recovered.
    KeptAllWrites,
    /// The confirmed writes, except in these topics.
    KeptSyncedWrites { caching: BTreeSet<Uuid> },
}

#[derive(Default)]
struct Checkpoints {
    /// Broker epoch of the last clean shutdown, if the directory was not used since.
    clean_epoch: Option<BrokerEpoch>,
    /// `None` if any log may have lost its end, unless the shutdown was clean.
    crash: Option<Crash>,
    recovery_points: Offsets,
    high_watermarks: Offsets,
    log_starts: Offsets,
    compacted_ends: Offsets,
}

impl Checkpoints {
    fn all(&self) -> [&Offsets; 4] {
        [&self.recovery_points, &self.high_watermarks, &self.log_starts, &self.compacted_ends]
    }
}

/// All log directories as found at startup.
pub(super) struct DiskInventory {
    checkpoints: HashMap<Uuid, Checkpoints>,
    found: Vec<FoundPartition>,
}

impl DiskInventory {
    /// Lists partition directories and reads the checkpoints. Removes the clean-shutdown marks.
    pub fn take(dirs: &LogDirs, table: &PartitionTable) -> io::Result<DiskInventory> {
        let mut inventory = DiskInventory { checkpoints: HashMap::new(), found: vec![] };
        for dir in dirs.all() {
            inventory.checkpoints.insert(dir.id(), read_checkpoints(dir, table));
            match dir.partitions() {
                Ok(partitions) => {
                    let found = partitions.into_iter().map(|partition| FoundPartition::new(dir, partition));
                    inventory.found.extend(found);
                }
                // The directory failed and is offline. The others serve without it.
                Err(_) if !dir.is_online() && dirs.any_online() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(inventory)
    }

    /// Broker epoch in which the directory was cleanly shut down, if it was.
    pub(crate) fn clean_epoch(&self, dir: &DirHandle) -> Option<BrokerEpoch> {
        self.checkpoints.get(&dir.id())?.clean_epoch
    }

    pub(super) fn note_crash(&mut self, dir: &DirHandle, crash: Crash) {
        self.checkpoints.entry(dir.id()).or_default().crash = Some(crash);
    }

    pub(super) fn crash(&self, dir: &DirHandle) -> Option<&Crash> {
        self.checkpoints.get(&dir.id()).filter(|found| found.clean_epoch.is_none())?.crash.as_ref()
    }

    pub fn checkpointed(&self, dir: &DirHandle, name: &PartitionName) -> CheckpointedOffsets {
        let Some(checkpoints) = self.checkpoints.get(&dir.id()) else {
            return CheckpointedOffsets::default();
        };
        let offset = |offsets: &Offsets| offsets.get(name).copied().unwrap_or(0);
        let marked = CheckpointValues {
            recovery_point: offset(&checkpoints.recovery_points),
            high_watermark: offset(&checkpoints.high_watermarks),
            log_start: offset(&checkpoints.log_starts),
            compacted_end: offset(&checkpoints.compacted_ends),
        };
        let clean = checkpoints.clean_epoch.is_some();
        let written_end =
            matches!(self.crash(dir), Some(Crash::KeptAllWrites)).then_some(marked.high_watermark);
        CheckpointedOffsets { marked, clean, written_end }
    }

    pub fn found(&self) -> &[FoundPartition] {
        &self.found
    }

    /// Replaces the checkpointed offsets of `name`: its log was moved to `dir`.
    pub(crate) fn set_rows(&mut self, dir: Uuid, name: &PartitionName, marked: CheckpointValues) {
        let checkpoints = self.checkpoints.entry(dir).or_default();
        checkpoints.recovery_points.insert(name.clone(), marked.recovery_point);
        checkpoints.high_watermarks.insert(name.clone(), marked.high_watermark);
        checkpoints.log_starts.insert(name.clone(), marked.log_start);
        checkpoints.compacted_ends.insert(name.clone(), marked.compacted_end);
    }

    /// The partition directories. Empty on later calls.
    pub(crate) fn take_found(&mut self) -> Vec<FoundPartition> {
        std::mem::take(&mut self.found)
    }

    /// Checkpoint rows without a log in `found`.
    pub(crate) fn rows_without_log(&self, found: &[FoundPartition]) -> BTreeSet<(Uuid, PartitionName)> {
        let current = found.iter().filter(|found| found.kind == DirKind::Current && !found.is_unidentified);
        let current: HashSet<(Uuid, &PartitionName)> =
            current.map(|found| (found.dir.id(), &found.name)).collect();
        let rows = self.checkpoints.iter().flat_map(|(dir, checkpoints)| {
            checkpoints.all().into_iter().flat_map(|offsets| offsets.keys().map(|name| (*dir, name)))
        });
        rows.filter(|row| !current.contains(row)).map(|(dir, name)| (dir, name.clone())).collect()
    }

    /// Drops the checkpointed offsets of `name`: its log was removed.
    pub(crate) fn remove_rows(&mut self, dir: Uuid, name: &PartitionName) {
        if let Some(checkpoints) = self.checkpoints.get_mut(&dir) {
            let Checkpoints { recovery_points, high_watermarks, log_starts, compacted_ends, .. } =
                checkpoints;
            for offsets in [recovery_points, high_watermarks, log_starts, compacted_ends] {
                offsets.remove(name);
            }
        }
    }

    /// Logs opened from now on are new: the checkpoints found at startup do not apply to them.
    pub(crate) fn discard_checkpoints(&mut self) {
        self.checkpoints.clear();
    }
}

/// An unreadable checkpoint counts as empty: recovery then checks the whole log.
fn read_checkpoints(dir: &DirHandle, table: &PartitionTable) -> Checkpoints {
    let cached = table.checkpoints(dir.id());
    let offsets =
        |file: OffsetFile| or_default(dir, cached.lock().read(dir, file).map_err(CheckpointError::Io));
    Checkpoints {
        crash: None,
        recovery_points: offsets(OffsetFile::RecoveryPoint),
        high_watermarks: offsets(OffsetFile::HighWatermark),
        log_starts: offsets(OffsetFile::LogStart),
        compacted_ends: offsets(OffsetFile::Cleaner),
        clean_epoch: or_default(dir, dir.take_clean_shutdown()).map(|mark| BrokerEpoch(mark.broker_epoch)),
    }
}

fn or_default<T: Default>(dir: &DirHandle, read: Result<T, CheckpointError>) -> T {
    read.unwrap_or_else(|error| {
        tracing::warn!(dir = %dir.path().display(), %error, "checkpoint could not be read; recovering its logs without it");
        T::default()
    })
}
