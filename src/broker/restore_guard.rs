//! Detects that the metadata log is a copy, as after a restore from a backup.
//!
//! The guard file has the identity of the directory's lock file, which a copy does not preserve. `drave node mark`
//! renames the guard file to let a restored controller lead without the missing voters.
//!
//! A copy at another address than its original also gets a marker file, until its log has no more addresses of the
//! original's nodes. That can take longer than the guard lasts.

use common::seam;
use peer::RestoredCopy;
use raft::{DIVERGED, LOST_ENTRIES, Quorum};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::dirs::{LIFTED_GUARD, LOCK, RESTORE_GUARD, read_text};
use storage::disk::{Disk, is_same_file, remove_durably, replace_file};

const MOVED_COPY: &str = "moved-copy";

pub struct RestoreGuard {
    path: PathBuf,
    identity: u128,
    stored: Option<String>,
    is_lifted: bool,
    /// The leader has contradicted this log, or an operator has given up entries.
    has_lost_entries: bool,
}

impl RestoreGuard {
    /// `dir` is the locked directory of the metadata log.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<RestoreGuard> {
        let path = dir.join(RESTORE_GUARD);
        let identity = disk.identity(&dir.join(LOCK))?;
        let exists = |name| read_text(disk, &dir.join(name)).map(|text| text.is_some());
        let (is_lifted, has_lost_entries) =
            (exists(LIFTED_GUARD)?, exists(DIVERGED)? || exists(LOST_ENTRIES)?);
        Ok(RestoreGuard { stored: read_text(disk, &path)?, path, identity, is_lifted, has_lost_entries })
    }

    /// Whether the log may lack entries that were committed with its help.
    pub fn is_in_doubt(&self) -> bool {
        self.is_restored() || self.is_lifted || self.has_lost_entries
    }

    /// A backup can have entries that the quorum has given up long ago.
    pub(crate) fn knows_of_lost_entries(&self) -> bool {
        self.has_lost_entries && !self.is_restored()
    }

    pub fn is_restored(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| !is_same_file(stored, self.identity))
    }

    /// The condition for the election of a controller, as text for the log.
    pub(crate) fn election_requirement(&self, is_repairing: bool) -> String {
        let dir = self.path.parent().and_then(Path::parent).unwrap_or(&self.path).display();
        if is_repairing {
            return format!(
                "this node's metadata log was damaged, so a majority of the voters must be up without it. If too \
                 few are intact, stop this node and run `drave node mark metadata-lost {dir}`, which can lose the \
                 latest metadata changes"
            );
        }
        if !self.is_restored() {
            return "a majority of the voters must be up".into();
        }
        format!(
            "this node was restored from a backup, and another node may have newer metadata: start all \
             controllers. If a controller is permanently lost, stop the others, run \
             `drave node mark controller-lost {dir}` on each, and start them"
        )
    }

    /// Call this only once the log has caught up with a leader: a crash before that must not hide the restore.
    pub fn renew(&self, disk: &dyn Disk) {
        let markers = [(LOST_ENTRIES, self.has_lost_entries), (LIFTED_GUARD, self.is_lifted)];
        for (name, _) in markers.into_iter().filter(|(_, exists)| *exists) {
            if let Err(error) = remove_durably(disk, &self.path.with_file_name(name)) {
                tracing::warn!(%error, "failed to remove {name}; retrying at the next startup");
            }
        }
        let identity = format!("{:x}\n", self.identity);
        if self.stored.as_ref() != Some(&identity)
            && let Err(error) = replace_file(disk, &self.path, identity.as_bytes())
        {
            tracing::warn!(%error, "failed to write {}; retrying at the next startup", self.path.display());
        }
    }
}

/// The marker file of a copy that has moved.
#[derive(Clone)]
pub struct CopyMarker {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The content of the file: the index of the last log entry of the original.
    copied_through: Option<u64>,
    /// The guard file was renamed. The copy may not have started since its move.
    is_lifted: bool,
}

impl CopyMarker {
    /// `dir` is the locked directory of the metadata log.
    pub fn read(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<CopyMarker> {
        let path = dir.join(MOVED_COPY);
        // If the index is unreadable, every entry may be one of the original.
        let parse = |text: String| text.trim().parse().unwrap_or(i64::MAX as u64);
        let is_lifted = read_text(&*disk, &dir.join(LIFTED_GUARD))?.is_some();
        Ok(CopyMarker { copied_through: read_text(&*disk, &path)?.map(parse), disk, path, is_lifted })
    }

    pub(crate) fn may_have_moved(&self) -> bool {
        self.copied_through.is_some() || self.is_lifted
    }

    /// Keeps the marker for as long as `copy` restricts this node's calls. Must precede the node's first response
    /// from a metadata log.
    pub(crate) fn keep_during(self, copy: RestoredCopy, quorum: Quorum) -> io::Result<()> {
        let CopyMarker { disk, path, mut copied_through, is_lifted } = self;
        if copy.has_moved(&quorum) {
            let index = quorum.last_index().unwrap_or(0);
            replace_file(&*disk, &path, format!("{index}\n").as_bytes())?;
            copied_through = Some(index);
        }
        if is_lifted && copied_through.is_none() {
            // The lost controller may be the only configured one, so that no other address would be confirmed.
            copy.end_restriction();
            return Ok(());
        }
        seam::spawn(async move {
            if copy.run(quorum, copied_through).await
                && copied_through.is_some()
                && let Ok(Err(error)) = seam::blocking(move || disk.remove(&path)).await
            {
                tracing::warn!(%error, "failed to remove {MOVED_COPY}; retrying at the next startup");
            }
        });
        Ok(())
    }
}
