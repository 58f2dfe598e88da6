//! The check of a stopped node's log directory. It only reads.

use super::{MetadataLogCheck, NO_NODE};
use crate::operations::log_dir::lock;
use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use crate::terminal::progress::Progress;
use config::METADATA_DIR;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use storage::checkpoint::{
    CheckpointError, CleanShutdown, MetaProperties, OffsetFile, Offsets, TOPIC_ID_FILE, read_topic_id,
};
use storage::dirs::{DirKind, PartitionName};
use storage::disk::{Disk, RealDisk, is_damaged};
use storage::log::{LogCheckpoint, ReplayedDir, check_partition_dir};
use transport::wire::integrity::{CheckReport, CheckRow, CheckState};

/// The bytes between two updates of the progress line.
const PROGRESS_BYTES: u64 = 16 << 20;

struct Checkpoints {
    recovery_points: Offsets,
    high_watermarks: Offsets,
    log_starts: Offsets,
    is_clean: bool,
}

pub fn check(
    dir: &Path,
    topic: Option<&str>,
    check_metadata_log: MetadataLogCheck,
) -> Result<CheckReport, CommandError> {
    let metadata_dir = dir.join(METADATA_DIR);
    let _locks = (lock(dir)?, lock(&metadata_dir)?);
    let entries = RealDisk.list(dir)?.into_iter().filter(|entry| entry.is_dir);
    let found: Vec<_> = entries.filter_map(|entry| PartitionName::parse(&entry.name)).collect();
    if found.is_empty() && !metadata_dir.is_dir() && !dir.join(MetaProperties::NAME).exists() {
        let why =
            format!("{} is not a log directory: pass one from log.dirs or metadata.log.dir", dir.display());
        return Err(CommandError::NotFound(why));
    }
    let mut report = CheckReport { node: NO_NODE, is_done: true, ..CheckReport::default() };
    match MetaProperties::read(&RealDisk, dir) {
        Ok(Some(meta)) => report.node = meta.node_id,
        other => report.rows.push(bad_file(&dir.join(MetaProperties::NAME), other.err())),
    }
    let checkpoints = Checkpoints::read(dir, &mut report.rows);
    let mut names = checkpoints.expected_partitions(&found);
    names.retain(|name| topic.is_none_or(|topic| name.topic == topic));
    match topic {
        Some(topic) if names.is_empty() => {
            return Err(CommandError::NotFound(format!(
                "{} has no partition of topic {topic}",
                dir.display()
            )));
        }
        None if metadata_dir.is_dir() => {
            let outcome = check_metadata_log(&RealDisk, &metadata_dir).map_err(|error| error.to_string());
            report.rows.extend(CheckRow::of_outcome(&metadata_dir, outcome, CheckState::Damaged));
        }
        _ => {}
    }
    if !names.is_empty() {
        let recovery_points = dir.join(OffsetFile::RecoveryPoint.name());
        if !checkpoints.is_clean {
            warn(
                "the node did not stop cleanly: at the end of a log, damage and unfinished writes look alike",
            );
        } else if !recovery_points.exists() {
            report.rows.push(bad_file(&recovery_points, None));
        }
    }
    let replayed = read_journal(dir, &mut report.rows);
    check_partitions(dir, &replayed, &names, &checkpoints, &mut report)?;
    Ok(report)
}

/// Adds a row if the journal is damaged or unreadable.
fn read_journal(dir: &Path, rows: &mut Vec<CheckRow>) -> ReplayedDir {
    let replayed = ReplayedDir::read(Arc::new(RealDisk), dir).unwrap_or_else(|error| {
        let state = if is_damaged(&error) { CheckState::Damaged } else { CheckState::Unchecked };
        rows.push(CheckRow::new(state, format!("the journal cannot be read: {error}")).at(dir));
        ReplayedDir::unchanged(Arc::new(RealDisk))
    });
    if let Some(damage) = replayed.damage {
        rows.push(CheckRow::new(CheckState::Damaged, format!("the journal is damaged: {damage}")).at(dir));
    }
    replayed
}

impl Checkpoints {
    /// Adds a row for each unreadable file.
    fn read(dir: &Path, rows: &mut Vec<CheckRow>) -> Checkpoints {
        let mut read = |file: OffsetFile| {
            file.read(&RealDisk, dir).unwrap_or_else(|error| {
                rows.push(bad_file(&dir.join(file.name()), Some(error)));
                Offsets::new()
            })
        };
        read(OffsetFile::Cleaner);
        Checkpoints {
            recovery_points: read(OffsetFile::RecoveryPoint),
            high_watermarks: read(OffsetFile::HighWatermark),
            log_starts: read(OffsetFile::LogStart),
            is_clean: dir.join(CleanShutdown::NAME).exists(),
        }
    }

    /// The partitions in use, and those that only the checkpoints name.
    fn expected_partitions(&self, found: &[(PartitionName, DirKind)]) -> BTreeSet<PartitionName> {
        let mut names: BTreeSet<_> =
            self.recovery_points.keys().chain(self.high_watermarks.keys()).cloned().collect();
        // During a deletion or a move, the checkpoints also name directories with a suffix.
        for (name, _) in found {
            names.remove(name);
        }
        names
            .extend(found.iter().filter(|(_, kind)| *kind == DirKind::Current).map(|(name, _)| name.clone()));
        // Kafka's metadata log is no partition of the broker.
        names.retain(|name| name.topic != "__cluster_metadata");
        names
    }

    fn of(&self, name: &PartitionName) -> LogCheckpoint {
        let offset = |offsets: &Offsets| offsets.get(name).copied().unwrap_or(0);
        LogCheckpoint {
            recovery_point: offset(&self.recovery_points),
            log_start_offset: offset(&self.log_starts),
            clean: self.is_clean,
            // Stricter than recovery: committed records that a power failure has destroyed are reported too.
            written_end: (!self.is_clean).then(|| offset(&self.high_watermarks)),
        }
    }
}

fn check_partitions(
    dir: &Path,
    replayed: &ReplayedDir,
    names: &BTreeSet<PartitionName>,
    checkpoints: &Checkpoints,
    report: &mut CheckReport,
) -> Result<(), CommandError> {
    let files =
        names.iter().flat_map(|name| replayed.disk.list(&dir.join(name.to_string())).unwrap_or_default());
    let total: u64 = files.filter(|file| file.name.ends_with(".log")).map(|file| file.len).sum();
    let mut progress = Progress::without_hint();
    let (mut checked, mut shown) = (0, 0);
    let mut count = |bytes: u64| {
        checked += bytes;
        if checked >= shown + PROGRESS_BYTES {
            shown = checked;
            // The check continues even if its progress cannot be printed.
            let _ = progress.show("checking", total.saturating_sub(checked));
        }
    };
    for name in names {
        let rows = check_partition(replayed, &dir.join(name.to_string()), checkpoints.of(name), &mut count);
        report.checked_replicas += u64::from(rows.iter().all(|row| row.state != CheckState::Unchecked));
        report.rows.extend(rows.into_iter().map(|row| row.in_partition(name)));
    }
    report.checked_bytes = checked;
    Ok(progress.end()?)
}

fn check_partition(
    replayed: &ReplayedDir,
    path: &Path,
    start: LogCheckpoint,
    count: &mut dyn FnMut(u64),
) -> Vec<CheckRow> {
    let stored = start.log_start_offset..start.durable_end();
    if !path.is_dir() {
        let row = CheckRow::new(CheckState::Damaged, "the partition directory is missing".into()).at(path);
        return vec![CheckRow { offsets: Some(stored).filter(|stored| !stored.is_empty()), ..row }];
    }
    let outcome =
        check_partition_dir(replayed.disk.clone(), path, start, count).map_err(|error| error.to_string());
    let mut rows = CheckRow::of_outcome(path, outcome, CheckState::Damaged);
    if replayed.damage.is_none() && replayed.incomplete.contains(path) {
        let why = "records are missing before those in the journal";
        rows.push(CheckRow::new(CheckState::Damaged, why.into()).at(path));
    }
    match read_topic_id(&RealDisk, path) {
        Ok(Some(_)) => {}
        // A crash has interrupted the creation of the partition.
        Ok(None) if !start.clean && stored.end == 0 => {}
        other => rows.push(bad_file(&path.join(TOPIC_ID_FILE), other.err())),
    }
    rows
}

/// Without an error, the file is missing.
fn bad_file(path: &Path, error: Option<CheckpointError>) -> CheckRow {
    let is_denied =
        matches!(&error, Some(CheckpointError::Io(error)) if error.kind() == ErrorKind::PermissionDenied);
    let state = if is_denied { CheckState::Unchecked } else { CheckState::Damaged };
    CheckRow::new(state, error.map_or("the file is missing".into(), |error| error.to_string())).at(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::testing::CrashedDir;

    #[test]
    fn records_in_the_journal_are_not_missing_unless_it_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, name) = (folder.path(), PartitionName { topic: "orders".into(), partition: 0 });
        let crashed = CrashedDir::create(dir);
        OffsetFile::HighWatermark.write(&RealDisk, dir, &Offsets::from([(name, 4)])).unwrap();
        let findings = || {
            let rows = check(dir, None, |_, _| Ok(vec![])).unwrap().rows.into_iter();
            let of_logs = rows.filter(|row| !row.path.as_ref().unwrap().ends_with(MetaProperties::NAME));
            Vec::from_iter(of_logs.map(|row| (row.offsets, row.detail)))
        };
        assert_eq!(findings(), []);
        crashed.damage_journal();
        let found = findings();
        assert_eq!(found[0], (None, "the journal is damaged: record 1 is damaged or missing".into()));
        assert_eq!(found[1].0, Some(2..4));
    }
}
