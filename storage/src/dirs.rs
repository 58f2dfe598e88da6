//! Log directories: their identity, their partitions, and their failures.
//!
//! All directories are checked before any is changed, so that a refused start has no effect.

mod handle;
mod kafka;
mod name;
mod private;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;
use uuid::Uuid;

use crate::checkpoint::{CheckpointError, MetaProperties};
use crate::disk::{Disk, DiskErrorKind, classify_error, create_dir_durably};

pub use handle::{BOOT_FILE, DirHandle, OnFailure, PartitionDir, is_journal_current, read_text};
pub use kafka::{FormattedUser, formatted_users, write_bootstrap};
pub use name::{DirKind, PartitionName};
pub use private::close_to_others;

/// The file that a running node locks in each of its directories.
pub const LOCK: &str = ".lock";
/// The file by which a controller recognises a copy of its metadata log.
pub const RESTORE_GUARD: &str = "restore.guard";
/// The name that `drave node mark controller-lost` gives that file. The next start deletes it.
pub const LIFTED_GUARD: &str = "restore.guard.lifted";

/// The log directories cannot be used.
#[derive(Debug, Error)]
pub enum DirsError {
    #[error("{}: another process is using this log directory", .0.display())]
    InUse(PathBuf),
    #[error("{}: log directory is configured twice", .0.display())]
    Twice(PathBuf),
    #[error("{}: log directory contains Apache Kafka data ({}), which cannot be migrated yet; nothing was \
     changed", .0.display(), kafka::METADATA_LOG)]
    KafkaNode(PathBuf),
    #[error("{}: log directory was formatted for Apache Kafka with {found}, which cannot be migrated yet; format it without this metadata or choose another log directory; nothing was changed", path.display())]
    KafkaMetadata { path: PathBuf, found: String },
    #[error("{}: Apache Kafka checkpoint is unreadable: {why}; format the log directory again; nothing was changed", path.display())]
    KafkaCheckpoint { path: PathBuf, why: String },
    #[error("{}: log directory has partitions but no meta.properties, so it is not formatted; restore the file or choose another log directory", .0.display())]
    Unformatted(PathBuf),
    #[error("{}: log directory belongs to node.id {found}, but node.id {configured} is configured; correct node.id or log.dirs", path.display())]
    NodeId { path: PathBuf, found: i32, configured: i32 },
    #[error("{}: log directory belongs to node.id {found}, but node.id {configured} is configured; it never joined a cluster, so if {configured} is correct, delete the directory and restart", path.display())]
    UnusedWithOtherNodeId { path: PathBuf, found: i32, configured: i32 },
    #[error("{}: log directory belongs to cluster {found}, not to cluster {expected}", path.display())]
    ClusterId { path: PathBuf, found: String, expected: String },
    #[error("{} and {}: log directories have the same directory.id {id}, because one is a copy of the other; configure only one of them", first.display(), second.display())]
    SameId { first: PathBuf, second: PathBuf, id: String },
    #[error("no log directory is usable: {0}")]
    AllBroken(String),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl DirsError {
    /// Whether the error concerns a single failed directory, so that the others can be used without it.
    fn is_broken(&self) -> bool {
        match self {
            DirsError::Io(e) | DirsError::Checkpoint(CheckpointError::Io(e)) => {
                matches!(classify_error(e), DiskErrorKind::Broken | DiskErrorKind::Full)
            }
            _ => false,
        }
    }
}

/// The log directories of this node. Each stays locked until its handle is dropped.
#[derive(Debug)]
pub struct LogDirs {
    dirs: Vec<Arc<DirHandle>>,
    broken: Vec<(PathBuf, String)>,
}

/// A directory that is locked and checked, but not changed otherwise.
struct LockedDir {
    path: PathBuf,
    lock: Box<dyn Send + Sync>,
    /// `None` if the directory must be formatted.
    meta: Option<MetaProperties>,
    has_partitions: bool,
}

impl LogDirs {
    /// Opens `paths` for `node_id`. Formats empty ones with directory ids from `new_id`. Skips a failed directory as
    /// long as another one works. `on_failure` is called once for each directory that fails later.
    pub fn open(
        disk: &Arc<dyn Disk>,
        paths: &[PathBuf],
        node_id: i32,
        new_id: &mut dyn FnMut() -> Uuid,
        on_failure: OnFailure,
    ) -> Result<LogDirs, DirsError> {
        check_unchanged(&**disk, paths)?;
        let mut broken = Vec::new();
        let mut locked =
            skip_broken(paths.iter().map(|path| (path.clone(), lock_and_check(&**disk, path))), &mut broken)?;
        let cluster_id = verify(&locked, node_id)?;
        let opened = locked.drain(..).map(|LockedDir { path, lock, meta, .. }| {
            let meta = format(&**disk, &path, meta, node_id, cluster_id.clone(), new_id);
            let open =
                |meta| Arc::new(DirHandle::new(disk.clone(), path.clone(), meta, lock, on_failure.clone()));
            (path.clone(), meta.map(open))
        });
        let dirs = skip_broken(opened, &mut broken)?;
        if dirs.is_empty() {
            let reasons: Vec<String> = broken.into_iter().map(|(_, why)| why).collect();
            return Err(DirsError::AllBroken(reasons.join("; ")));
        }
        Ok(LogDirs { dirs, broken })
    }

    /// The directories that were online at startup, in the configured order.
    pub fn all(&self) -> &[Arc<DirHandle>] {
        &self.dirs
    }

    /// The paths that failed at startup, and the reasons.
    pub fn broken_at_start(&self) -> &[(PathBuf, String)] {
        &self.broken
    }

    /// Whether any directory is online.
    pub fn any_online(&self) -> bool {
        self.dirs.iter().any(|dir| dir.is_online())
    }

    pub fn by_id(&self, id: Uuid) -> Option<&Arc<DirHandle>> {
        self.dirs.iter().find(|dir| dir.id() == id)
    }

    /// The cluster id of the directories, if known.
    pub fn cluster_id(&self) -> Option<String> {
        self.dirs.iter().find_map(|dir| dir.cluster_id())
    }

    /// Writes the cluster id into each directory that has none. Refuses a different id. A directory that fails
    /// meanwhile goes offline. Afterwards Kafka cannot start on a directory that it has formatted.
    pub fn set_cluster_id(&self, id: &str) -> Result<(), DirsError> {
        let replace_metadata_log =
            |dir: &DirHandle| Ok(dir.run(|disk| kafka::replace_metadata_log(disk, dir.path()))?);
        let set = |dir: &Arc<DirHandle>| match dir.set_cluster_id(id).and_then(|()| replace_metadata_log(dir))
        {
            Err(e) if e.is_broken() => Ok(()),
            other => other,
        };
        self.dirs.iter().filter(|dir| dir.is_online()).try_for_each(set)
    }
}

/// Returns the successful results. Failed directories are added to `broken`. Any other error refuses the start.
fn skip_broken<T>(
    results: impl Iterator<Item = (PathBuf, Result<T, DirsError>)>,
    broken: &mut Vec<(PathBuf, String)>,
) -> Result<Vec<T>, DirsError> {
    let mut good = Vec::new();
    for (path, result) in results {
        match result {
            Err(e) if e.is_broken() => {
                tracing::error!(dir = %path.display(), error = %e, "log directory failed at startup and stays offline");
                broken.push((path, e.to_string()));
            }
            other => good.push(other?),
        }
    }
    Ok(good)
}

/// Checks that do not change anything.
fn check_unchanged(disk: &dyn Disk, paths: &[PathBuf]) -> Result<(), DirsError> {
    for (i, path) in paths.iter().enumerate() {
        if paths[..i].contains(path) {
            return Err(DirsError::Twice(path.clone()));
        }
        match kafka::check(disk, path) {
            // `lock_and_check` skips this directory.
            Err(error) if error.is_broken() => {}
            checked => checked?,
        }
    }
    Ok(())
}

fn lock_and_check(disk: &dyn Disk, path: &Path) -> Result<LockedDir, DirsError> {
    create_dir_durably(disk, path)?;
    // A killed process may have created partitions whose names are not durable yet.
    disk.sync_dir(path)?;
    let lock = disk.lock(&path.join(LOCK)).map_err(|e| match e.kind() {
        io::ErrorKind::WouldBlock => DirsError::InUse(path.to_owned()),
        _ => e.into(),
    })?;
    let meta = MetaProperties::read(disk, path)?;
    let used =
        disk.list(path)?.iter().any(|entry| entry.is_dir && PartitionName::parse(&entry.name).is_some());
    if used && meta.is_none() {
        return Err(DirsError::Unformatted(path.to_owned()));
    }
    Ok(LockedDir { path: path.to_owned(), lock, meta, has_partitions: used })
}

/// Checks that all directories belong to this node and to one cluster, and that none is a copy of another. Returns the
/// cluster id.
fn verify(locked: &[LockedDir], node_id: i32) -> Result<Option<String>, DirsError> {
    let mut cluster_id: Option<&String> = None;
    let mut ids = BTreeMap::new();
    for (path, meta) in locked.iter().filter_map(|dir| Some((&dir.path, dir.meta.as_ref()?))) {
        if meta.node_id != node_id {
            let (path, found, configured) = (path.clone(), meta.node_id, node_id);
            return Err(if meta.cluster_id.is_none() && locked.iter().all(|dir| !dir.has_partitions) {
                DirsError::UnusedWithOtherNodeId { path, found, configured }
            } else {
                DirsError::NodeId { path, found, configured }
            });
        }
        if let Some(first) = meta.directory_id.and_then(|id| ids.insert(id, path)) {
            let id = meta.directory_id.map(crate::kafka_uuid::encode).unwrap_or_default();
            return Err(DirsError::SameId { first: first.clone(), second: path.clone(), id });
        }
        if let Some(found) = &meta.cluster_id {
            let expected = cluster_id.get_or_insert(found);
            same_cluster(path, found, expected)?;
        }
    }
    Ok(cluster_id.cloned())
}

fn same_cluster(path: &Path, found: &str, expected: &str) -> Result<(), DirsError> {
    let error = || DirsError::ClusterId { path: path.into(), found: found.into(), expected: expected.into() };
    if found == expected { Ok(()) } else { Err(error()) }
}

/// Adds missing fields to a directory's identity. Existing fields are kept.
fn format(
    disk: &dyn Disk,
    path: &Path,
    found: Option<MetaProperties>,
    node_id: i32,
    cluster_id: Option<String>,
    new_id: &mut dyn FnMut() -> Uuid,
) -> Result<MetaProperties, DirsError> {
    let old = found.clone().unwrap_or(MetaProperties { node_id, directory_id: None, cluster_id: None });
    let directory_id = Some(old.directory_id.unwrap_or_else(new_id));
    let meta = MetaProperties { node_id, directory_id, cluster_id: old.cluster_id.or(cluster_id) };
    if found.as_ref() != Some(&meta) {
        meta.write(disk, path)?;
    }
    Ok(meta)
}
