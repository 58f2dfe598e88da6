//! One log directory: its checkpoint files, its partitions, and its failure.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use crate::sync::Mutex;
use uuid::Uuid;

use super::{DirKind, DirsError, LOCK, PartitionName, kafka, same_cluster};
use crate::checkpoint::{CheckpointError, CleanShutdown, MetaProperties, OffsetFile, Offsets};
use crate::disk::{Disk, DiskErrorKind, Open, Space, classify_error, is_same_file, replace_file};
use crate::segment::directory::if_exists;

/// Called once when a directory fails, on the thread that noticed it. Must not block or use the directory.
pub type OnFailure = Arc<dyn Fn(&DirHandle) + Send + Sync>;

/// The file with the mount and the broker epoch in which the directory was last used, and the identity of the
/// directory's lock file: `mount:MOUNT EPOCH IDENTITY`. Releases up to 0.8.0 write the boot id instead of the first
/// word, and take any other for a reboot.
pub const BOOT_FILE: &str = "boot.id";
const MOUNT_PREFIX: &str = "mount:";
/// An empty file: all logs were recovered on the mount that the boot file names, and the directory has not failed
/// since. It needs no sync, because it counts only on that mount.
const RECOVERED_FILE: &str = "drave-recovered";
/// Size limit for reading that file.
const BOOT_FILE_MAX_BYTES: u64 = 256;

/// A partition directory found in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDir {
    pub path: PathBuf,
    pub partition: PartitionName,
    pub kind: DirKind,
}

/// A locked log directory. After a failure it stays offline until the next start.
pub struct DirHandle {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    id: Uuid,
    /// Held while a checkpoint file is replaced, because each has one writer at a time.
    meta: Mutex<MetaProperties>,
    failure: OnceLock<String>,
    on_failure: OnFailure,
    previous_broker_epoch: OnceLock<Option<i64>>,
    has_boot_record: AtomicBool,
    space: Arc<Space>,
    _lock: Box<dyn Send + Sync>,
}

impl fmt::Debug for DirHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirHandle")
            .field("path", &self.path)
            .field("failure", &self.failure)
            .finish_non_exhaustive()
    }
}

impl DirHandle {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        meta: MetaProperties,
        lock: Box<dyn Send + Sync>,
        on_failure: OnFailure,
    ) -> DirHandle {
        let id = meta.directory_id.unwrap_or_default();
        let (failure, previous_broker_epoch) = Default::default();
        let space = disk.space(&path);
        DirHandle {
            disk,
            path,
            id,
            meta: Mutex::new(meta),
            failure,
            on_failure,
            previous_broker_epoch,
            has_boot_record: AtomicBool::new(false),
            space,
            _lock: lock,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `directory.id` (KIP-858).
    pub fn id(&self) -> Uuid {
        self.id
    }

    pub fn is_online(&self) -> bool {
        self.failure.get().is_none()
    }

    /// The space for records. A full directory still serves reads and deletions.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// The reason why the directory is offline.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Takes the directory offline. Only the first failure is recorded and reported.
    pub fn fail(&self, why: &io::Error) {
        if self.failure.set(why.to_string()).is_err() {
            return;
        }
        tracing::error!(dir = %self.path.display(), error = %why, "log directory failed and is now offline");
        // A file system that refuses this has to be mounted again.
        let _ = self.disk.remove(&self.path.join(RECOVERED_FILE));
        (self.on_failure)(self);
    }

    /// Classifies `error`, and takes the directory offline if it has failed.
    pub fn handle_error(&self, error: &io::Error) -> DiskErrorKind {
        let verdict = classify_error(error);
        if verdict == DiskErrorKind::Broken {
            self.fail(error);
        } else if error.kind() == io::ErrorKind::NotFound && self.fail_if_deleted() {
            return DiskErrorKind::Broken;
        }
        verdict
    }

    /// Takes the directory offline if it was deleted, emptied or renamed, and returns whether it was. Writes to its
    /// open files still succeed then. A sound directory in use has both of these files, and damage may take one.
    pub fn fail_if_deleted(&self) -> bool {
        let is_missing = |name: &str| {
            self.disk
                .identity(&self.path.join(name))
                .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        let is_deleted = is_missing(MetaProperties::NAME) && is_missing(BOOT_FILE);
        if is_deleted {
            self.fail(&io::Error::other("the directory was deleted, emptied or renamed"));
        }
        is_deleted
    }

    /// Runs `action` unless the directory is offline, and handles its error.
    pub fn run<T>(&self, action: impl FnOnce(&dyn Disk) -> io::Result<T>) -> io::Result<T> {
        if let Some(why) = self.failure() {
            return Err(io::Error::other(format!("log directory is offline: {why}")));
        }
        action(&*self.disk).inspect_err(|e| {
            self.handle_error(e);
        })
    }

    /// Lists the partition directories. Other entries are ignored.
    pub fn partitions(&self) -> io::Result<Vec<PartitionDir>> {
        let mut entries = self.run(|disk| disk.list(&self.path))?;
        entries.retain(|entry| entry.is_dir && entry.name != kafka::METADATA_LOG);
        let found = entries.iter().filter_map(|entry| {
            let (partition, kind) = PartitionName::parse(&entry.name)?;
            Some(PartitionDir { path: self.path.join(&entry.name), partition, kind })
        });
        Ok(found.collect())
    }

    pub fn read_offsets(&self, file: OffsetFile) -> Result<Offsets, CheckpointError> {
        self.checked(|disk| file.read(disk, &self.path))
    }

    /// Replaces a checkpoint file. `offsets` must contain all partitions of this directory.
    pub fn write_offsets(&self, file: OffsetFile, offsets: &Offsets) -> io::Result<()> {
        let _one_writer = self.meta.lock();
        self.run(|disk| file.write(disk, &self.path, offsets))
    }

    /// Removes the marker of a clean shutdown durably and returns it. Must be called before any log is written.
    pub fn take_clean_shutdown(&self) -> Result<Option<CleanShutdown>, CheckpointError> {
        let _one_writer = self.meta.lock();
        self.checked(|disk| CleanShutdown::take(disk, &self.path))
    }

    /// Marks a clean shutdown. All logs must be synced and closed, and their recovery points written.
    pub fn mark_clean_shutdown(&self, broker_epoch: i64) -> io::Result<()> {
        let _one_writer = self.meta.lock();
        self.run(|disk| CleanShutdown { broker_epoch }.write(disk, &self.path))
    }

    /// The broker epoch in which the directory was last used, if that was on `mount` and the directory has not failed.
    /// A crash of that process lost no written data. An empty `mount` is unknown, and never matches.
    pub fn epoch_on_mount(&self, mount: &str) -> io::Result<Option<i64>> {
        let is_recovered =
            self.run(|disk| if_exists(disk.identity(&self.path.join(RECOVERED_FILE))))?.is_some();
        let is_same = |(last, _): &(String, i64)| is_recovered && !mount.is_empty() && last == mount;
        Ok(self.last_use()?.filter(is_same).map(|(_, epoch)| epoch))
    }

    /// The mount and the broker epoch in which a release with a journal last used this very directory.
    ///
    /// A copy of the directory contains the same boot file, but its lock file has another identity. Tools that restore
    /// files in place keep the lock file. The controller therefore also compares the epoch with the last one that it
    /// registered.
    pub fn last_use(&self) -> io::Result<Option<(String, i64)>> {
        let Some(text) = self.run(|disk| read_text(disk, &self.path.join(BOOT_FILE)))? else {
            return Ok(None);
        };
        let own = self.without_own_identity(&text)?.and_then(|text| text.strip_prefix(MOUNT_PREFIX));
        let fields = own.and_then(|text| text.rsplit_once(' '));
        Ok(fields.and_then(|(mount, epoch)| Some((mount.to_owned(), epoch.parse().ok()?))))
    }

    /// All logs are recovered, and the controller knows which of them may lack records. Without this mark, the next
    /// start recovers as after a power failure.
    pub fn mark_recovered(&self) {
        let _ = self.run(|disk| disk.open(&self.path.join(RECOVERED_FILE), Open::Create));
    }

    /// Must precede [`Self::record_boot`] with another mount.
    pub fn unmark_recovered(&self) -> io::Result<()> {
        self.run(|disk| if_exists(disk.remove(&self.path.join(RECOVERED_FILE)))).map(drop)
    }

    /// Whether the directory was copied since its last use, as in a restore from a backup.
    pub fn is_copy(&self) -> io::Result<bool> {
        let text = self.run(|disk| read_text(disk, &self.path.join(BOOT_FILE)))?;
        text.map_or(Ok(false), |text| Ok(self.without_own_identity(&text)?.is_none()))
    }

    /// Records that the broker uses the directory on this mount, with this epoch. This discards the evidence of earlier
    /// losses, so the controller must know of them first. If it fails, there is no record: the next start after a crash
    /// counts as one after a power failure.
    pub fn record_boot(&self, mount: &str, broker_epoch: i64) -> io::Result<()> {
        let _one_writer = self.meta.lock();
        let path = self.path.join(BOOT_FILE);
        // An offline directory fails here, and keeps the file that its journal needs.
        let text = format!("{MOUNT_PREFIX}{mount} {broker_epoch}{}", self.identity_suffix()?);
        let last = read_text(&*self.disk, &path).ok().flatten();
        let previous = last.and_then(|text| text.rsplit(' ').nth(1)?.parse().ok());
        self.previous_broker_epoch.get_or_init(|| previous);
        let written = self.run(|disk| replace_file(disk, &path, text.as_bytes()));
        self.has_boot_record.store(written.is_ok(), Ordering::Relaxed);
        written.inspect_err(|_| _ = self.disk.remove(&path))
    }

    /// Whether [`Self::record_boot`] has succeeded. Only then would the next start replay a journal.
    pub fn has_boot_record(&self) -> bool {
        self.has_boot_record.load(Ordering::Relaxed)
    }

    /// The broker epoch in which the last process used the directory. `None` if it is unknown, and before
    /// [`Self::record_boot`].
    pub fn previous_broker_epoch(&self) -> Option<i64> {
        *self.previous_broker_epoch.get()?
    }

    /// The end of the boot file, which identifies this directory and no copy.
    fn identity_suffix(&self) -> io::Result<String> {
        self.run(|disk| Ok(format!(" {:x}\n", disk.identity(&self.path.join(LOCK))?)))
    }

    /// The rest of a boot file, unless it was written in another directory.
    fn without_own_identity<'a>(&self, text: &'a str) -> io::Result<Option<&'a str>> {
        let identity = self.run(|disk| disk.identity(&self.path.join(LOCK)))?;
        Ok(text.rsplit_once(' ').filter(|(_, stored)| is_same_file(stored, identity)).map(|(rest, _)| rest))
    }

    pub(super) fn cluster_id(&self) -> Option<String> {
        self.meta.lock().cluster_id.clone()
    }

    pub(super) fn set_cluster_id(&self, id: &str) -> Result<(), DirsError> {
        let mut meta = self.meta.lock();
        if let Some(found) = &meta.cluster_id {
            return same_cluster(&self.path, found, id);
        }
        let known = MetaProperties { cluster_id: Some(id.to_owned()), ..meta.clone() };
        self.run(|disk| known.write(disk, &self.path))?;
        *meta = known;
        Ok(())
    }

    fn checked<T>(
        &self,
        read: impl FnOnce(&dyn Disk) -> Result<T, CheckpointError>,
    ) -> Result<T, CheckpointError> {
        let result = self.run(|disk| Ok(read(disk)))?;
        if let Err(CheckpointError::Io(e)) = &result {
            self.handle_error(e);
        }
        result
    }
}

/// Whether a journal in the log directory `dir` still fits its logs. It does not if an earlier release, which ignores
/// it, has used them since.
pub fn is_journal_current(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    Ok(read_text(disk, &dir.join(BOOT_FILE))?.is_some_and(|text| text.starts_with(MOUNT_PREFIX)))
}

/// Reads the beginning of a small file. Returns `None` if it does not exist.
pub fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    let file = match disk.open(path, Open::Read) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let mut found = vec![0; file.len()?.min(BOOT_FILE_MAX_BYTES) as usize];
    file.read_exact_at(&mut found, 0)?;
    Ok(Some(String::from_utf8_lossy(&found).into_owned()))
}
