//! Snapshots of the state machine on disk. A snapshot is one file, complete or absent.
//!
//! ```text
//! "DSNP" (4) | version (2) | meta length (4) | meta | crc32c of all before (4) | data | crc32c of data (4) | data length (8)
//! ```
//!
//! The file is written under a temporary name, synced and renamed, and the directory is synced. Only then does it
//! count, and older snapshots are deleted.

use std::io::{self, IoSlice, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;
use storage::disk::{Disk, File, FileSlice, Open, at_path};
use storage::log::Finding;
use tokio::sync::watch;

use crate::codec::{Coded, decode, malformed};
use crate::damage::{ReadFrom, damaged, finding, read_error, read_file};
use crate::store::create_private;
use crate::types::SnapshotMeta;

const MAGIC: &[u8; 4] = b"DSNP";
const VERSION: u16 = 1;
const HEADER: usize = 10;
const TRAILER: usize = 12;
pub(crate) const SUFFIX: &str = ".snapshot";
const TEMPORARY: &str = ".snapshot.tmp";
/// Bytes that are written at a time.
const CHUNK: usize = 64 << 10;
const CORRUPT_DATA: &str = "the snapshot data is corrupt";

/// The data of a snapshot, on disk or received from a peer.
#[derive(Clone, Debug)]
pub(crate) enum Data {
    Stored { slice: FileSlice, crc: u32 },
    Received(Bytes),
}

impl Data {
    /// Fails if the file is damaged.
    pub fn read(&self) -> io::Result<Bytes> {
        match self {
            Data::Stored { slice, crc } => {
                let bytes = slice.read()?;
                if crc32c::crc32c(&bytes) == *crc { Ok(bytes.into()) } else { Err(malformed(CORRUPT_DATA)) }
            }
            Data::Received(bytes) => Ok(bytes.clone()),
        }
    }
}

/// A durable snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub meta: SnapshotMeta,
    pub data: Data,
    /// The name of the file.
    name: String,
}

/// The snapshots in one directory.
#[derive(Debug)]
pub(crate) struct Snapshots {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Never locked during disk work, because openraft's main task uses it.
    newest: Mutex<Option<Stored>>,
    /// Locked during a write. The newest snapshot wins, in whatever order they start.
    writing: Mutex<()>,
    /// The newest snapshot is damaged, so one of the same state may replace it.
    is_damaged: watch::Sender<bool>,
}

impl Snapshots {
    /// Deletes temporary files, and all snapshots but `newest`. Blocks on the disk.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, newest: Option<Stored>) -> io::Result<Snapshots> {
        let kept = newest.as_ref().map(|newest| newest.name.clone());
        let is_damaged = watch::Sender::new(false);
        let snapshots = Snapshots {
            disk,
            dir: dir.into(),
            newest: Mutex::new(newest),
            writing: Mutex::new(()),
            is_damaged,
        };
        snapshots.remove_others(kept.as_ref())?;
        Ok(snapshots)
    }

    /// Finds damage of the newest snapshot. Blocks on the disk.
    pub fn check(&self) -> io::Result<Option<Finding>> {
        let _writing = self.writing.lock();
        let Some(newest) = self.newest() else { return Ok(None) };
        let path = self.dir.join(&newest.name);
        let error = match load(&*self.disk, &self.dir, &newest.name, ReadFrom::Device) {
            Ok(found) if found.meta != newest.meta => Some(damaged(&path, "the snapshot is stale")),
            // Peers get the bytes of the open file, through the page cache.
            Ok(_) => newest.data.read().err(),
            Err(error) => Some(error),
        };
        // This release has written or read the file, so an unknown version is damage too.
        let describe = |error| finding(error).or_else(|error| finding(read_error(&path, error)));
        let found = error.map(describe).transpose()?;
        self.is_damaged.send_replace(found.is_some());
        Ok(found)
    }

    /// Returns once no damage of the newest snapshot is known.
    pub async fn repaired(&self) {
        let mut is_damaged = self.is_damaged.subscribe();
        // Cannot fail, because `self` has the sender.
        let _ = is_damaged.wait_for(|is_damaged| !*is_damaged).await;
    }

    pub fn newest(&self) -> Option<Stored> {
        self.newest.lock().clone()
    }

    /// Writes the output of `fill` and makes it durable. If there is a newer snapshot, returns that one. Blocks on the
    /// disk.
    pub fn write(
        &self,
        meta: SnapshotMeta,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Stored> {
        let _writing = self.writing.lock();
        let is_intact = !*self.is_damaged.borrow();
        let stays = |old: &Stored| {
            old.meta.last_log_id > meta.last_log_id || is_intact && old.meta.last_log_id == meta.last_log_id
        };
        if let Some(newer) = self.newest().filter(stays) {
            return Ok(newer);
        }
        let name = name(&meta);
        let temporary = self.dir.join(format!("{name}{TEMPORARY}"));
        let final_name = format!("{name}{SUFFIX}");
        let stored = store(create_private(&*self.disk, &temporary)?, &meta, fill);
        let data = stored.inspect_err(|_| {
            // Frees the space of a full disk. The first error is the one to report.
            let _ = self.disk.remove(&temporary);
        })?;
        self.disk.rename(&temporary, &self.dir.join(&final_name))?;
        self.disk.sync_dir(&self.dir)?;
        let stored = Stored { meta, data, name: final_name.clone() };
        *self.newest.lock() = Some(stored.clone());
        self.is_damaged.send_replace(false);
        self.remove_others(Some(&final_name))?;
        Ok(stored)
    }

    fn remove_others(&self, kept: Option<&String>) -> io::Result<()> {
        for entry in self.disk.list(&self.dir)? {
            let ours = entry.name.ends_with(SUFFIX) || entry.name.ends_with(TEMPORARY);
            if ours && Some(&entry.name) != kept {
                self.disk.remove(&self.dir.join(&entry.name))?;
            }
        }
        Ok(())
    }
}

/// Names sort by the last index.
fn name(meta: &SnapshotMeta) -> String {
    let (index, term) = meta.last_log_id.map_or((0, 0), |id| (id.index, id.leader_id.term));
    format!("{index:020}-{term:020}")
}

fn header(meta: &SnapshotMeta) -> Vec<u8> {
    let mut body = Vec::new();
    meta.put(&mut body);
    let mut out = Vec::with_capacity(HEADER + body.len() + 4);
    out.put_slice(MAGIC);
    out.put_u16(VERSION);
    Bytes::from(body).put(&mut out);
    out.put_u32(crc32c::crc32c(&out));
    out
}

fn store(
    file: Arc<dyn File>,
    meta: &SnapshotMeta,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<Data> {
    file.set_len(0)?;
    let header = header(meta);
    file.write_at(&[IoSlice::new(&header)], 0)?;
    let start = header.len() as u64;
    let mut sink = io::BufWriter::with_capacity(CHUNK, Sink { file: &*file, at: start, crc: 0 });
    fill(&mut sink)?;
    let Sink { at, crc, .. } = sink.into_inner().map_err(io::IntoInnerError::into_error)?;
    let len = at - start;
    file.write_at(&[IoSlice::new(&crc.to_be_bytes()), IoSlice::new(&len.to_be_bytes())], at)?;
    file.sync()?;
    Ok(Data::Stored { slice: FileSlice { file, at: start, len: len as usize }, crc })
}

/// Appends to a file and computes the checksum.
struct Sink<'a> {
    file: &'a dyn File,
    at: u64,
    crc: u32,
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(&[IoSlice::new(bytes)], self.at)?;
        self.at += bytes.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Checks the newest snapshot in `dir`, and modifies nothing.
pub(crate) fn read_newest(disk: &dyn Disk, dir: &Path, source: ReadFrom) -> io::Result<Option<Stored>> {
    let names = disk.list(dir)?.into_iter().map(|entry| entry.name);
    let newest = names.filter(|name| name.ends_with(SUFFIX)).max();
    newest.map(|name| load(disk, dir, &name, source)).transpose()
}

fn load(disk: &dyn Disk, dir: &Path, name: &str, source: ReadFrom) -> io::Result<Stored> {
    let path = dir.join(name);
    let bytes = read_file(disk, &path, source)?;
    let start = check_header(&path, &bytes)?;
    let meta = decode(bytes.slice(HEADER..start - 4)).map_err(|e| at_path(&path, e))?;
    let len = bytes.len().checked_sub(start + TRAILER);
    let len = len.ok_or_else(|| damaged(&path, "the snapshot is truncated"))?;
    let (data, mut trailer) = bytes[start..].split_at(len);
    let crc = crc32c::crc32c(data);
    if (trailer.get_u32(), trailer.get_u64()) != (crc, len as u64) {
        return Err(damaged(&path, CORRUPT_DATA));
    }
    let slice = FileSlice { file: disk.open(&path, Open::Read)?, at: start as u64, len };
    Ok(Stored { meta, data: Data::Stored { slice, crc }, name: name.to_owned() })
}

/// Returns the position of the data.
fn check_header(path: &Path, bytes: &[u8]) -> io::Result<usize> {
    if bytes.len() < HEADER || !bytes.starts_with(MAGIC) {
        return Err(damaged(path, "not a snapshot"));
    }
    let mut rest = &bytes[4..];
    let version = rest.get_u16();
    let end = HEADER + rest.get_u32() as usize;
    // The checksum with this release's version tells a damaged version from a newer one.
    let has_own_checksum = bytes.get(end..end + 4).is_some_and(|mut crc| {
        let header = [&MAGIC[..], &VERSION.to_be_bytes()[..], &bytes[6..end]].concat();
        crc.get_u32() == crc32c::crc32c(&header)
    });
    if version == VERSION && has_own_checksum {
        Ok(end + 4)
    } else if version > VERSION && !has_own_checksum {
        Err(at_path(path, malformed(format!("snapshot version {version} was written by a newer release"))))
    } else {
        Err(damaged(path, "the snapshot header is corrupt"))
    }
}
