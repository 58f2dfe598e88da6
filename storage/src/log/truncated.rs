//! Copies of the batches that a truncation removes, if they may be committed.
//!
//! ```text
//!   LOG_DIR/drave-truncated/NAME/truncated.NAME-0/*.log      NAME: topic id.partition.first offset.end offset.time
//! ```
//! `NAME` has the layout of a log directory, so that it can be imported. It is outside the partition directory, and so
//! outlasts a move of the replica. If the disk has no space for the batches, the empty directory records the range.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::Offset;
use super::copy::copy_bytes;
use crate::disk::{Disk, DiskErrorKind, Open, classify_error, create_dir_durably, parent};
use crate::kafka_uuid;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{LOG, file_name};
use crate::time::Wall;

const ROOT: &str = "drave-truncated";
/// The directory of the batches until all are durable.
const PARTIAL: &str = "partial";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// The batches are committed, or follow damage.
    Reported,
    /// They are above the checkpointed high watermark, like the uncommitted batches of any crash, or a user has
    /// discarded them.
    Precaution,
    /// They are a compacted log that the replica copies again, and are needed only until it is in sync.
    Recopy,
}

impl CopyKind {
    /// The end of the directory's name. Release 0.5.0 reports every copy that does not end in `.precaution`.
    fn suffix(self) -> &'static str {
        match self {
            CopyKind::Reported => "",
            CopyKind::Precaution => ".precaution",
            CopyKind::Recopy => ".recopy.precaution",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The copy is under way or was interrupted, so the truncation has not followed.
    Partial,
    Complete,
    /// The disk had no space for the batches, or has failed.
    Missing,
}

/// One truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedRange {
    pub path: PathBuf,
    pub topic: Uuid,
    pub partition: i32,
    pub offsets: Range<Offset>,
    pub time: Wall,
    pub state: CopyState,
    pub kind: CopyKind,
}

impl TruncatedRange {
    /// The truncations in a log directory, the oldest first. Blocks.
    pub fn list(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<TruncatedRange>> {
        let root = log_dir.join(ROOT);
        let entries = if_exists(disk.list(&root))?.unwrap_or_default();
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let mut found: Vec<_> = dirs.filter_map(|entry| Self::parse(disk, &root, &entry.name)).collect();
        found.sort_by(|a, b| (a.time, &a.path).cmp(&(b.time, &b.path)));
        Ok(found)
    }

    fn parse(disk: &dyn Disk, root: &Path, name: &str) -> Option<TruncatedRange> {
        let (path, mut fields) = (root.join(name), name.split('.'));
        let (topic, partition) = (kafka_uuid::decode(fields.next()?)?, fields.next()?.parse().ok()?);
        let mut number = || fields.next()?.parse::<i64>().ok();
        let (offsets, time) = (number()?..number()?, Wall::from_unix_ms(number()?));
        let state = match [path.join(PARTIAL), batches_dir(&path)].map(|dir| disk.has_dir(&dir)) {
            [_, true] => CopyState::Complete,
            [true, _] => CopyState::Partial,
            _ => CopyState::Missing,
        };
        let kinds = [CopyKind::Recopy, CopyKind::Precaution, CopyKind::Reported];
        let kind = kinds.into_iter().find(|kind| name.ends_with(kind.suffix()))?;
        Some(TruncatedRange { path, topic, partition, offsets, time, state, kind })
    }

    /// The topic that an import of `path` creates.
    pub fn imported_topic(&self) -> String {
        imported_topic(&self.path)
    }

    /// Frees the space. The range remains listed. Blocks.
    pub fn delete_batches(&mut self, disk: &dyn Disk) -> io::Result<()> {
        if_exists(disk.remove(&self.path.join(PARTIAL)))?;
        if_exists(disk.remove(&batches_dir(&self.path)))?;
        self.state = CopyState::Missing;
        Ok(())
    }
}

fn imported_topic(path: &Path) -> String {
    format!("truncated.{}", path.file_name().unwrap_or_default().display())
}

fn batches_dir(path: &Path) -> PathBuf {
    path.join(format!("{}-0", imported_topic(path)))
}

/// The end of a log, before it is truncated.
#[derive(Debug)]
pub struct LogTail {
    pub(super) dir: Arc<Directory>,
    pub(super) offsets: Range<Offset>,
    pub(super) parts: Vec<TailPart>,
}

/// Bytes of one segment, which become one file.
#[derive(Debug)]
pub(super) struct TailPart {
    pub segment: Offset,
    pub first: Offset,
    pub bytes: Range<u64>,
    /// The truncation leaves the content of the file unchanged, so a hard link can replace the copy.
    pub is_removed_whole: bool,
}

impl TailPart {
    pub fn whole(segment: Offset, len: u64) -> TailPart {
        TailPart { segment, first: segment, bytes: 0..len, is_removed_whole: true }
    }
}

impl LogTail {
    /// Copies the batches durably. Fails only for lack of file descriptors or memory: a full disk or an unreadable
    /// block must not keep the replica out of sync for ever. Blocks, but needs no lock.
    pub fn keep(mut self, topic: Uuid, partition: i32, time: Wall, kind: CopyKind) -> io::Result<()> {
        self.parts.retain(|part| !part.bytes.is_empty());
        if self.parts.is_empty() || self.offsets.is_empty() {
            return Ok(());
        }
        let (Range { start, end }, suffix) = (self.offsets.clone(), kind.suffix());
        let name =
            format!("{}.{partition}.{start}.{end}.{}{suffix}", kafka_uuid::encode(topic), time.unix_ms());
        let log = self.dir.path();
        let path = parent(&log).join(ROOT).join(name);
        let Err(error) = self.dir.files().with_free_descriptors(|| self.write(&path)) else {
            let (dir, copy) = (log.display(), path.display());
            if kind == CopyKind::Reported {
                tracing::warn!(%dir, start, end, %copy, "kept a copy of truncated records");
            } else {
                tracing::info!(%dir, start, end, %copy, "kept a copy of truncated records as a precaution");
            }
            return Ok(());
        };
        let is_retried = classify_error(&error) == DiskErrorKind::Process;
        // After another error, the files expire with the range.
        _ = self.dir.disk().remove(&if is_retried { path } else { path.join(PARTIAL) });
        if is_retried {
            return Err(error);
        }
        tracing::warn!(dir = %log.display(), start, end, %error, "truncated records could not be kept");
        Ok(())
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let (disk, partial) = (self.dir.disk(), path.join(PARTIAL));
        // An earlier attempt may have left links, through which a copy would overwrite the log.
        if_exists(disk.remove(path))?;
        create_dir_durably(disk, &partial)?;
        for part in &self.parts {
            self.write_part(part, &partial.join(file_name(part.first, LOG)))?;
        }
        disk.sync_dir(&partial)?;
        disk.rename(&partial, &batches_dir(path))?;
        disk.sync_dir(path)
    }

    fn write_part(&self, part: &TailPart, to: &Path) -> io::Result<()> {
        let (disk, name) = (self.dir.disk(), file_name(part.segment, LOG));
        // Retention may have deleted the segment meanwhile.
        let Some(source) = if_exists(self.dir.open_file(&name, Open::Read))? else { return Ok(()) };
        if part.is_removed_whole && disk.link(&self.dir.join(&name), to).is_ok() {
            return disk.open(to, Open::Write)?.sync();
        }
        let (log, end) = (self.dir.path(), part.bytes.end.min(source.len()?));
        // At startup, the space is not measured yet.
        let left = disk.space(parent(&log)).left().min(disk.volume(parent(&log))?.free);
        if end.saturating_sub(part.bytes.start) > left / 2 {
            return Err(io::Error::other("the disk has too little free space"));
        }
        let target = disk.open(to, Open::CreateNew)?;
        Ok(copy_bytes(&*source, part.bytes.start..end, &*target, 0)?)
    }
}
