//! Lets an operator start a stopped member without the entries that damage has taken from its log.
//!
//! A single rename decides, so after a crash the member either still waits, or has accepted the loss.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use storage::disk::{Disk, replace_file};

use super::mark::{self, Slot};
use super::recover;
use super::secrets::create_private;
use super::startup::{DAMAGED_SUFFIX, LOST_ENTRIES, REPAIR_GUARD, check_coverage, has_guard};
use super::wal::path;
use crate::codec::malformed;
use crate::damage::{ReadFrom, finding, read_file};
use crate::snapshot;

/// Describes the loss that keeps a stopped member from starting or from voting, and accepts it if `is_confirmed`.
/// `None` if there is none. Fails for damage that this cannot resolve, or that the member repairs without a loss.
pub fn accept_loss(disk: &dyn Disk, dir: &Path, is_confirmed: bool) -> io::Result<Option<String>> {
    let Some((file, description)) = find_loss(disk, dir)? else { return Ok(None) };
    if is_confirmed {
        if file == mark::FILE {
            copy_last_segment(disk, dir)?;
        }
        replace_file(disk, &dir.join(LOST_ENTRIES), b"")?;
        disk.rename(&dir.join(file), &damaged_path(&dir.join(file)))?;
        disk.sync_dir(dir)?;
    }
    Ok(Some(description))
}

/// The file that remembers the loss, and its description.
pub(super) fn find_loss(disk: &dyn Disk, dir: &Path) -> io::Result<Option<(&'static str, String)>> {
    let mark = Slot::read(disk, dir, ReadFrom::PageCache)?.map(|slot| slot.mark);
    let is_guarded = has_guard(disk, dir)?;
    let can_fetch = mark.is_some_and(|mark| mark.has_other_voters || is_guarded);
    let refusal = |error: io::Error| {
        let remedy = if can_fetch {
            "start the node, which fetches its log from the other voters"
        } else {
            "more than the latest changes is lost, so restore the node from a backup"
        };
        let damage = finding(error).map(|it| format!("{}: {}", dir.join(it.file).display(), it.cause));
        damage.map_or_else(
            |other| other,
            |damage| malformed(format!("{damage}; {remedy}; no file was modified")),
        )
    };
    let snapshot = snapshot::read_newest(disk, dir, ReadFrom::PageCache).map_err(refusal)?;
    let log = recover::read(disk, dir, None, ReadFrom::PageCache).map_err(refusal)?;
    check_coverage(dir, &log, snapshot.as_ref()).map_err(refusal)?;
    let frames = log.layout.frames;
    Ok(match log.check_end(dir) {
        // Without any frame, the member would form a new cluster.
        Err(error) if can_fetch || frames == 0 => return Err(refusal(error)),
        Err(_) => {
            let flushed = mark.map_or(0, |mark| mark.frame);
            let loss = format!(
                "This node is the only voter. Its metadata log ends with write {frames} of {flushed}, so the cluster \
                 returns to its state after that write."
            );
            Some((mark::FILE, loss))
        }
        Ok(()) => is_guarded.then(|| {
            let loss = "This node has discarded its damaged metadata log, and will vote without the changes that it \
                        had acknowledged. Those that no running voter has are lost, so start all intact voters first.";
            (REPAIR_GUARD, loss.to_owned())
        }),
    })
}

/// The next startup takes the rest of the last file for a torn write, and cuts it off.
fn copy_last_segment(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let Some(number) = recover::segment_numbers(disk, dir)?.pop() else { return Ok(()) };
    let original = path(dir, number);
    let bytes = read_file(disk, &original, ReadFrom::PageCache)?;
    let copy = create_private(disk, &damaged_path(&original))?;
    copy.write_at(&[IoSlice::new(&bytes)], 0)?;
    copy.set_len(bytes.len() as u64)?;
    copy.sync()?;
    disk.sync_dir(dir)
}

fn damaged_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(DAMAGED_SUFFIX);
    name.into()
}
