//! Checks the log and the snapshot at startup, and replaces them by an empty log if they are damaged, or if they have
//! committed entries that the quorum has lost.
//!
//! ```text
//!   damage ─► write the guard ─► rename the files ─► new log with the last vote ─► catch up ─► delete the guard
//! ```
//!
//! The member keeps its id and its last vote, so it neither follows a deposed leader nor votes twice in a term, and it
//! does not count as empty. It has forgotten entries that it acknowledged, so it takes no part in elections while the
//! guard exists. After a crash between the steps, the mark shows that the log is incomplete, and they are repeated.

use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::disk::{Disk, at_path, replace_file};
use storage::log::Finding;

use super::Store;
use super::loss::find_loss;
use super::mark::{Mark, MarkFile, Slot};
use super::record::{Head, WalRecord, intact_frames};
use super::recover::{self, ReplayedWal};
use super::secrets::remove_with_suffix;
use super::wal::{Layout, REPLACEMENT, Wal, path};
use crate::codec::malformed;
use crate::damage::{ReadFrom, damaged, finding, read_file};
use crate::settings::QuorumSettings;
use crate::snapshot::{self, Snapshots, Stored};
use crate::types::{LogId, Vote};

/// The file that keeps a member out of elections until it has fetched its log again.
pub const REPAIR_GUARD: &str = "repair.guard";
/// The file of a member that knows that the quorum may lack committed entries. The member's user deletes it.
pub const LOST_ENTRIES: &str = "lost-entries";
/// The file of a log that the leader has contradicted. It becomes [`LOST_ENTRIES`] once the log is set aside.
pub const DIVERGED: &str = "diverged";
/// The suffix of the files that the last repair has replaced.
pub(super) const DAMAGED_SUFFIX: &str = ".damaged";

/// Opens or creates the log and the snapshots. Blocks on the disk.
pub(crate) fn open(disk: Arc<dyn Disk>, settings: &QuorumSettings) -> io::Result<(Store, Snapshots)> {
    let dir = &settings.dir;
    recover::create_dir(&*disk, dir)?;
    if has_file(&*disk, dir, DIVERGED)? {
        reset(&disk, settings, &format!("{}: the quorum has lost entries of this log", dir.display()))?;
        tracing::warn!("the metadata log has entries that the quorum has lost; fetching the quorum's log");
        disk.rename(&dir.join(DIVERGED), &dir.join(LOST_ENTRIES))?;
        disk.sync_dir(dir)?;
    }
    let (log, snapshot) = match read(&*disk, settings) {
        Ok(intact) => intact,
        Err(error) => {
            let found = finding(error)?;
            let damage = format!("{}: {}", dir.join(&found.file).display(), found.cause);
            reset(&disk, settings, &damage)?;
            tracing::error!(%damage, "the metadata log is damaged; fetching it from the quorum");
            read(&*disk, settings)?
        }
    };
    // An interrupted rewrite leaves a copy of the commands.
    remove_with_suffix(&*disk, dir, REPLACEMENT)?;
    let store = Store::start(disk.clone(), settings, log, has_guard(&*disk, dir)?)?;
    Ok((store, Snapshots::open(disk, dir, snapshot)?))
}

/// Finds damage in the log and the snapshot of a stopped member. Modifies nothing.
pub fn check_files(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Finding>> {
    let log = recover::read(disk, dir, None, ReadFrom::Device);
    let errors = match (log, snapshot::read_newest(disk, dir, ReadFrom::Device)) {
        (Ok(log), Ok(snapshot)) => {
            [log.check_end(dir).err(), check_coverage(dir, &log, snapshot.as_ref()).err()]
        }
        (log, snapshot) => [log.err(), snapshot.err()],
    };
    let unfinished = has_guard(disk, dir)?
        .then(|| damaged(&dir.join(REPAIR_GUARD), "the log has not been fetched from the quorum yet"));
    errors.into_iter().flatten().chain(unfinished).map(finding).collect()
}

/// The id of the member that wrote the log. `None` if there is no log, or if damage hides the id.
pub fn log_owner(disk: &dyn Disk, dir: &Path) -> io::Result<Option<u64>> {
    if let Some(slot) = Slot::read(disk, dir, ReadFrom::PageCache)?.filter(|slot| slot.mark.frame > 0) {
        return Ok(Some(slot.mark.node_id));
    }
    match recover::read(disk, dir, None, ReadFrom::PageCache) {
        Ok(log) => Ok((log.layout.frames > 0).then_some(log.layout.head.node_id)),
        Err(error) => finding(error).map(|_| None),
    }
}

fn read(disk: &dyn Disk, settings: &QuorumSettings) -> io::Result<(ReplayedWal, Option<Stored>)> {
    let dir = &settings.dir;
    // First, so that damage of the log does not hide a snapshot of a newer release.
    let snapshot = snapshot::read_newest(disk, dir, ReadFrom::PageCache)?;
    let log = recover::read(disk, dir, Some(settings.node_id), ReadFrom::PageCache)?;
    // A backup of a running member may have copied the mark later than the log.
    if !settings.is_restored || log.layout.frames == 0 {
        log.check_end(dir)?;
    }
    check_coverage(dir, &log, snapshot.as_ref())?;
    Ok((log, snapshot))
}

/// Fails unless each committed entry is in the snapshot or in the log.
pub(super) fn check_coverage(dir: &Path, log: &ReplayedWal, snapshot: Option<&Stored>) -> io::Result<()> {
    let end = |last: Option<LogId>| last.map_or(0, |id| id.index + 1);
    let in_snapshot = end(snapshot.and_then(|snapshot| snapshot.meta.last_log_id));
    let in_either = in_snapshot.max(end(log.state.last()));
    if in_snapshot < end(log.state.purged) {
        Err(damaged(&dir.join("*.snapshot"), format!("the snapshot with entry {in_snapshot} is missing")))
    } else if in_either < end(log.state.committed) {
        Err(damaged(&dir.join("*.wal"), format!("entry {in_either} is missing")))
    } else {
        Ok(())
    }
}

pub(super) fn has_guard(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    has_file(disk, dir, REPAIR_GUARD)
}

fn has_file(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<bool> {
    Ok(disk.list(dir)?.iter().any(|entry| entry.name == name))
}

/// Replaces the files by a log without entries. Modifies nothing unless another voter can send the entries.
fn reset(disk: &Arc<dyn Disk>, settings: &QuorumSettings, damage: &str) -> io::Result<()> {
    let (dir, node_id) = (&settings.dir, settings.node_id);
    let votes = intact_votes(&**disk, settings)?;
    let is_repeated = has_guard(&**disk, dir)?;
    let mark = Slot::read(&**disk, dir, ReadFrom::PageCache)?.map(|slot| slot.mark);
    let mark = match mark.filter(|mark| mark.node_id == node_id) {
        Some(mark) if mark.has_other_voters || is_repeated => mark,
        mark => return Err(refusal(&**disk, dir, damage, mark.is_some())),
    };
    let last = votes.into_iter().chain(mark.vote).map(|vote| vote.leader_id).max_by_key(|id| id.term);
    // Not committed: this member may have been the leader.
    let vote = last.map_or(Vote::new(0, node_id), |id| Vote::new(id.term, id.voted_for));
    if !is_repeated {
        remove_with_suffix(&**disk, dir, DAMAGED_SUFFIX)?;
    }
    replace_file(&**disk, &dir.join(REPAIR_GUARD), format!("{damage}\n").as_bytes())?;
    let mark_file = MarkFile::create(&**disk, dir, Mark { vote: Some(vote), ..mark })?;
    rename_damaged_files(&**disk, dir)?;
    let head = Head { node_id, ..Head::default() };
    let layout = Layout { head, frames: mark.frame, ..Layout::default() };
    Wal::new(disk.clone(), settings, layout, None, mark_file).write(&[WalRecord::Vote(vote)])
}

fn refusal(disk: &dyn Disk, dir: &Path, damage: &str, is_sole_voter: bool) -> io::Error {
    let alternative = if is_sole_voter && matches!(find_loss(disk, dir), Ok(Some(_))) {
        let parent = dir.parent().unwrap_or(dir).display();
        format!(", or give up its latest changes with `drave node mark metadata-lost {parent}`")
    } else {
        String::new()
    };
    let remedy = if is_sole_voter {
        "this node is the only voter, so restore it from a backup"
    } else {
        "wal.mark is missing or damaged too, so restore this node from a backup or, if a majority of the voters is \
         intact, replace it like a lost machine"
    };
    malformed(format!(
        "{damage}; {remedy}{alternative} (see \"A damaged metadata log\" in docs/operate/repair.md); no file was \
         modified"
    ))
}

/// The votes in all intact frames, because an earlier release may have voted since the mark was written. Fails for a
/// frame of a newer release or of another member.
fn intact_votes(disk: &dyn Disk, settings: &QuorumSettings) -> io::Result<Vec<Vote>> {
    let mut votes = Vec::new();
    for number in recover::segment_numbers(disk, &settings.dir)? {
        let path = path(&settings.dir, number);
        let bytes = read_file(disk, &path, ReadFrom::PageCache);
        let bytes = bytes.or_else(|error| finding(error).map(|_| bytes::Bytes::new()))?;
        for frame in intact_frames(&bytes) {
            let records = recover::own_records(&frame, Some(settings.node_id));
            for record in records.map_err(|error| at_path(&path, error))? {
                match record {
                    WalRecord::Head(head) => votes.extend(head.vote),
                    WalRecord::Vote(vote) => votes.push(vote),
                    _ => {}
                }
            }
        }
    }
    Ok(votes)
}

fn rename_damaged_files(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for entry in disk.list(dir)? {
        if entry.name.ends_with(".wal") || entry.name.ends_with(snapshot::SUFFIX) {
            disk.rename(&dir.join(&entry.name), &dir.join(format!("{}{DAMAGED_SUFFIX}", entry.name)))?;
        }
    }
    disk.sync_dir(dir)
}
