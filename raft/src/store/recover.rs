//! Opens a log after a clean stop or a crash.
//!
//! A crash can leave a torn frame at the end, a last file without a complete frame, and deleted files that are back.
//! All of these are repaired. Anything else means that synced bytes were lost or changed. Then the error names the
//! file, and nothing is modified.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use storage::disk::{Disk, File, Open, at_path};

use super::mark::{self, Mark, MarkFile, Slot};
use super::record::{WalFrame, WalRecord, intact_frames};
use super::state::WalState;
use super::wal::{Layout, Wal, path};
use crate::codec::malformed;
use crate::damage::{ReadFrom, damaged, read_file};
use crate::settings::QuorumSettings;

/// The contents of the files.
#[derive(Default)]
pub(super) struct ReplayedWal {
    pub layout: Layout,
    pub state: WalState,
    mark: Option<Slot>,
    /// Bytes of the last frame.
    last_frame: usize,
    /// A last file whose first frame was never synced. It does not count, and its number is used again.
    unused: Option<u64>,
    /// Deleted files that are back.
    deleted: Vec<u64>,
}

/// Reads the log, and modifies nothing. Without `node_id`, it may be that of any member.
pub(super) fn read(
    disk: &dyn Disk,
    dir: &Path,
    node_id: Option<u64>,
    source: ReadFrom,
) -> io::Result<ReplayedWal> {
    let mark = Slot::read(disk, dir, source)?;
    if let Some(slot) = mark.filter(|slot| slot.mark.frame > 0) {
        check_owner(slot.mark.node_id, node_id).map_err(|e| at_path(&dir.join(mark::FILE), e))?;
    }
    let mut numbers = segment_numbers(disk, dir)?;
    let mut log = ReplayedWal { mark, deleted: split_deleted(&mut numbers), ..ReplayedWal::default() };
    for &number in &numbers {
        let file = path(dir, number);
        let bytes = read_file(disk, &file, source)?;
        log.layout.add_file(number);
        log.replay(&file, &bytes, node_id)?;
        let end = log.layout.end() as usize;
        // Only the last frame of the last file can be torn, so no later frame can exist.
        let rest = bytes.slice(end..);
        let is_last = numbers.last() == Some(&number);
        let is_incomplete = end == 0 || !rest.is_empty();
        if is_incomplete && (!is_last || intact_frames(&rest).any(|frame| frame.number > log.layout.frames)) {
            return Err(damaged(&file, format!("flushed data is corrupt at position {end}")));
        }
        if end == 0 {
            log.layout.segments.pop_back();
            log.unused = Some(number);
        }
    }
    log.state.check_whole().map_err(|e| damaged(&dir.join("*.wal"), e.to_string()))?;
    Ok(log)
}

impl ReplayedWal {
    /// Applies the complete frames at the start of a file.
    fn replay(&mut self, file: &Path, bytes: &Bytes, node_id: Option<u64>) -> io::Result<()> {
        let mut rest = bytes.clone();
        while let Some(frame) = WalFrame::parse(&rest) {
            let records = own_records(&frame, node_id).map_err(|e| at_path(file, e))?;
            let before = self.layout.frames;
            if before != 0 && frame.number != before + 1 {
                return Err(damaged(file, format!("frame {} follows frame {before}", frame.number)));
            }
            self.layout.add_frame(frame.number, &rest.split_to(frame.len), &records);
            self.last_frame = frame.len;
            records.into_iter().for_each(|record| self.state.apply(record));
        }
        Ok(())
    }

    /// Fails if the log ends before a frame that is known to have been durable.
    pub fn check_end(&self, dir: &Path) -> io::Result<()> {
        let found = self.layout.frames;
        let flushed = self.mark.map_or(0, |slot| slot.mark.frame);
        if found >= flushed {
            return Ok(());
        }
        let last = self.unused.or(self.layout.segments.back().map(|last| last.number));
        let file = last.map_or_else(|| dir.join("*.wal"), |number| path(dir, number));
        Err(damaged(&file, format!("the log ends with frame {found}, but frame {flushed} was flushed")))
    }

    /// Removes the traces of a crash. The returned state is durable.
    pub fn open(mut self, disk: Arc<dyn Disk>, settings: &QuorumSettings) -> io::Result<(Wal, WalState)> {
        let (dir, node_id) = (&settings.dir, settings.node_id);
        self.layout.head.node_id = node_id;
        if let Some(number) = self.unused {
            disk.remove(&path(dir, number))?;
        }
        let file = self.make_durable(&*disk, dir)?;
        for &number in &self.deleted {
            disk.remove(&path(dir, number))?;
        }
        let is_valid = |slot: &Slot| slot.mark.node_id == node_id && slot.mark.frame <= self.layout.frames;
        let mark = match self.mark.filter(is_valid) {
            Some(slot) => MarkFile::open(&*disk, dir, slot)?,
            None => MarkFile::create(&*disk, dir, Mark { node_id, ..Mark::default() })?,
        };
        let mut wal = Wal::new(disk, settings, self.layout, file, mark);
        wal.update_mark()?;
        Ok((wal, self.state))
    }

    /// The last frame may not be on disk: its writer may have crashed, or its fsync failed, after which the kernel
    /// counts the pages as clean. So it is written and synced again. Returns its file.
    fn make_durable(&self, disk: &dyn Disk, dir: &Path) -> io::Result<Option<Arc<dyn File>>> {
        let Some(last) = self.layout.segments.back() else { return Ok(None) };
        let path = path(dir, last.number);
        let file = disk.open(&path, Open::Write)?;
        let torn = file.len()?.saturating_sub(last.len);
        if torn > 0 {
            let at = last.len;
            tracing::warn!(file = %path.display(), at, bytes = torn, "truncating a torn write at the end of the log");
            file.set_len(at)?;
        }
        let at = last.len - self.last_frame as u64;
        let mut bytes = vec![0; self.last_frame];
        file.read_exact_at(&mut bytes, at)?;
        file.write_at(&[io::IoSlice::new(&bytes)], at)?;
        file.sync()?;
        disk.sync_dir(dir)?;
        Ok(Some(file))
    }
}

/// Creates the directory with a durable name. If it exists, its creator may have crashed before it synced the name.
pub(super) fn create_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let above: Vec<&Path> = dir.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty()).collect();
    let missing = above.iter().take_while(|dir| disk.list(dir).is_err()).count();
    disk.create_dir(dir)?;
    above.into_iter().take(missing + 1).try_for_each(|dir| disk.sync_dir(dir))
}

pub(super) fn segment_numbers(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<u64>> {
    let entries = disk.list(dir)?;
    let mut numbers: Vec<u64> =
        entries.iter().filter_map(|entry| entry.name.strip_suffix(".wal")?.parse().ok()).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Old files are deleted first, but a crash may bring some of them back. Only the last run of numbers without a gap
/// counts. [`WalState::check_whole`] detects a missing entry.
fn split_deleted(numbers: &mut Vec<u64>) -> Vec<u64> {
    let gap = (1..numbers.len()).rev().find(|&i| numbers[i - 1] + 1 != numbers[i]).unwrap_or(0);
    let kept = numbers.split_off(gap);
    std::mem::replace(numbers, kept)
}

/// Fails for a frame of a newer release or of another member.
pub(super) fn own_records(frame: &WalFrame, node_id: Option<u64>) -> io::Result<Vec<WalRecord>> {
    let records = frame.records()?;
    if let Some(WalRecord::Head(head)) = records.first() {
        check_owner(head.node_id, node_id)?;
    }
    Ok(records)
}

fn check_owner(owner: u64, node_id: Option<u64>) -> io::Result<()> {
    match node_id {
        Some(own) if own != owner => {
            Err(malformed(format!("belongs to node {owner}, but this is node {own}")))
        }
        _ => Ok(()),
    }
}
