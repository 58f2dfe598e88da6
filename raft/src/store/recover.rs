//! Opens a log after a clean stop or a crash.
//!
//! A crash can leave a torn frame at the end, a last file without a complete frame, and deleted files that are back.
//! All of these are repaired. Anything else means that synced bytes were lost or changed. Then the error names the
//! file, and nothing is modified.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use storage::disk::{Disk, Open};

use super::record::{WalFrame, WalRecord, contains_later_frame};
use super::state::WalState;
use super::wal::{Wal, WalFile, path};
use crate::codec::malformed;
use crate::settings::QuorumSettings;

struct Scanned {
    frames: Vec<WalFrame>,
    /// Bytes of complete frames. The rest of the file is torn.
    end: u64,
    /// Bytes of the file.
    len: u64,
}

/// Opens or creates the log in `settings.dir`. The returned state is durable.
pub(crate) fn open(disk: Arc<dyn Disk>, settings: &QuorumSettings) -> io::Result<(Wal, WalState)> {
    create_dir(&*disk, &settings.dir)?;
    let mut numbers = segment_numbers(&*disk, settings)?;
    let deleted = split_deleted(&mut numbers);
    let mut wal = Wal::empty(disk, settings);
    let mut state = WalState::default();
    let mut last = None;
    for (i, number) in numbers.iter().enumerate() {
        last = replay(&mut wal, &mut state, *number, i + 1 == numbers.len())
            .map_err(|e| in_file(&path(&settings.dir, *number), e))?
            .or(last);
    }
    state.check_whole()?;
    make_durable(&mut wal, last)?;
    for number in deleted {
        wal.disk.remove(&path(&settings.dir, number))?;
    }
    Ok((wal, state))
}

/// Creates the directory with a durable name. If it exists, its creator may have crashed before it synced the name.
fn create_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let above: Vec<&Path> = dir.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty()).collect();
    let missing = above.iter().take_while(|dir| disk.list(dir).is_err()).count();
    disk.create_dir(dir)?;
    above.into_iter().take(missing + 1).try_for_each(|dir| disk.sync_dir(dir))
}

fn segment_numbers(disk: &dyn Disk, settings: &QuorumSettings) -> io::Result<Vec<u64>> {
    let entries = disk.list(&settings.dir)?;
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

/// Applies one file to `state`. Returns the position of its last frame.
fn replay(wal: &mut Wal, state: &mut WalState, number: u64, is_last: bool) -> io::Result<Option<LastFrame>> {
    let file = path(&wal.dir, number);
    let scanned = scan(wal, &file)?;
    if scanned.end < scanned.len {
        check_torn(wal, &file, &scanned, is_last)?;
    }
    let Some(last) = scanned.frames.last() else {
        // The first frame was never synced. The file does not count, and its number is used again.
        return if is_last {
            wal.disk.remove(&file).map(|()| None)
        } else {
            Err(malformed("the file is empty"))
        };
    };
    let last = LastFrame { number, at: scanned.end - last.len as u64, end: scanned.end, len: scanned.len };
    wal.segments.push_back(WalFile { number, max_index: None });
    for frame in &scanned.frames {
        apply_frame(wal, state, frame)?;
    }
    Ok(Some(last))
}

/// The end of the log.
struct LastFrame {
    number: u64,
    at: u64,
    end: u64,
    /// Bytes of the file, with the torn ones.
    len: u64,
}

fn scan(wal: &Wal, file: &Path) -> io::Result<Scanned> {
    let bytes = read(wal, file)?;
    let mut frames = Vec::new();
    let mut at = 0;
    while let Some(frame) = WalFrame::parse(&bytes.slice(at..)) {
        at += frame.len;
        frames.push(frame);
    }
    Ok(Scanned { frames, end: at as u64, len: bytes.len() as u64 })
}

fn read(wal: &Wal, file: &Path) -> io::Result<Bytes> {
    let file = wal.disk.open(file, Open::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.into())
}

/// Only the last frame of the last file can be torn, so no later frame can exist.
fn check_torn(wal: &Wal, file: &Path, scanned: &Scanned, is_last: bool) -> io::Result<()> {
    let number = scanned.frames.last().map_or(wal.frames, |frame| frame.number);
    let rest = read(wal, file)?.slice(scanned.end as usize..);
    if !is_last || contains_later_frame(&rest, number) {
        return Err(malformed(format!("flushed data is corrupt at position {}", scanned.end)));
    }
    let at = scanned.end;
    let bytes = rest.len();
    tracing::warn!(file = %file.display(), at, bytes, "truncating a torn write at the end of the log");
    Ok(())
}

fn apply_frame(wal: &mut Wal, state: &mut WalState, frame: &WalFrame) -> io::Result<()> {
    let follows = wal.frames == 0 || frame.number == wal.frames + 1;
    if !follows {
        return Err(malformed(format!("frame {} follows frame {}", frame.number, wal.frames)));
    }
    wal.frames = frame.number;
    let node_id = wal.head.node_id;
    for record in frame.records()? {
        if let WalRecord::Head(head) = &record
            && head.node_id != node_id
        {
            return Err(malformed(format!("belongs to node {}, but this is node {node_id}", head.node_id)));
        }
        wal.note(&record);
        state.apply(record);
    }
    Ok(())
}

/// The last frame may not be on disk: its writer may have crashed, or its fsync failed, after which the kernel counts
/// the pages as clean. So it is written and synced again.
fn make_durable(wal: &mut Wal, last: Option<LastFrame>) -> io::Result<()> {
    let Some(last) = last else { return Ok(()) };
    let file = wal.disk.open(&path(&wal.dir, last.number), Open::Write)?;
    if last.end < last.len {
        file.set_len(last.end)?;
    }
    let mut bytes = vec![0; (last.end - last.at) as usize];
    file.read_exact_at(&mut bytes, last.at)?;
    file.write_at(&[io::IoSlice::new(&bytes)], last.at)?;
    file.sync()?;
    wal.disk.sync_dir(&wal.dir)?;
    wal.file = Some(file);
    wal.end = last.end;
    Ok(())
}

fn in_file(file: &Path, e: io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{}: {e}", file.display()))
}
