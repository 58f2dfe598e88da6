//! Restores the producer state from the newest valid snapshot and the batches after it.
//!
//! Compacted batches do not determine the state: the marker that ended a transaction may be gone. After a gap, the
//! replay therefore continues from the next snapshot that it reaches.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{BatchHeader, EndTxn, RawBatch};
use crate::disk::Open;
use crate::log::Offset;
use crate::log::append::marker_of;
use crate::log::error::LogError;
use crate::producers::{Expired, Obsolete, Producers};
use crate::segment::Segment;
use crate::segment::directory::Directory;
use crate::segment::health::AbortedIndex;
use crate::segment::names::{SNAPSHOT, file_name, parse_name};
use crate::segment::scan::{Scan, ScanError, read_batch};
use crate::segment::verify::{Expected, Verifier};

#[derive(Debug)]
pub struct ReplayedProducers {
    pub producers: Producers,
    /// No damage lies between the snapshot and the end.
    pub is_complete: bool,
}

/// The producer state at `end`. Starts from the newest readable snapshot of `snapshots` (ascending) at or below
/// `newest`. Aborted transactions found on the way are added to the indexes in memory.
pub fn replay(
    dir: &Directory,
    snapshots: &[Offset],
    segments: &[Arc<Segment>],
    newest: Offset,
    end: Offset,
    obsolete: Obsolete,
) -> Result<ReplayedProducers, LogError> {
    let first = segments.first().map_or(end, |s| s.base_offset());
    let mut usable = snapshots.iter().rev().filter(|offset| **offset <= newest);
    let producers =
        usable.find_map(|offset| load(dir, *offset)).unwrap_or_else(|| Producers::starting_at(first));
    replay_onto(producers, dir, snapshots, segments, end, obsolete)
}

/// Like [`replay`], from a known state.
pub(crate) fn replay_onto(
    producers: Producers,
    dir: &Directory,
    snapshots: &[Offset],
    segments: &[Arc<Segment>],
    end: Offset,
    obsolete: Obsolete,
) -> Result<ReplayedProducers, LogError> {
    let from = producers.end();
    let state = ReplayedProducers { producers, is_complete: true };
    let mut replay = Replay { state, dir, snapshots, obsolete, has_gap: false };
    let skipped = segments.partition_point(|s| s.base_offset() <= from).saturating_sub(1);
    for (nth, segment) in segments.iter().enumerate().skip(skipped) {
        let base = segment.base_offset();
        if !replay.state.is_complete
            && snapshots.contains(&base)
            && let Some(producers) = load(dir, base)
        {
            (replay.state, replay.has_gap) = (ReplayedProducers { producers, is_complete: true }, false);
        }
        replay.add_segment(
            segment,
            from.max(base),
            segments.get(nth + 1).map_or(end, |next| next.base_offset()),
        )?;
        if !replay.state.is_complete && segment.aborted.in_memory(|_| ()).is_some() {
            segment.health.lock().traits.aborted = AbortedIndex::Invalid;
        }
    }
    replay.advance_to(end);
    if let Expired::Known(expiry) = obsolete.producers {
        replay.state.producers.forget(expiry);
    }
    Ok(replay.state)
}

/// Whether the producer state at the start of the last segment is known.
pub(crate) fn can_replay(dir: &Directory, segments: &[Arc<Segment>]) -> io::Result<bool> {
    let is_damaged = |pair: &[Arc<Segment>]| pair[0].lacks_records() || pair[0].traits().is_suspect;
    let Some(damaged) = segments.windows(2).rposition(is_damaged) else { return Ok(true) };
    let later = segments[damaged + 1].base_offset()..=segments[segments.len() - 1].base_offset();
    Ok(snapshots_in(dir)?.into_iter().any(|at| later.contains(&at) && read_snapshot(dir, at).is_ok()))
}

/// The offsets of the producer snapshots, ascending.
pub(crate) fn snapshots_in(dir: &Directory) -> io::Result<Vec<Offset>> {
    let entries = dir.list()?;
    let found = entries.iter().filter_map(|entry| parse_name(&entry.name));
    let mut found: Vec<Offset> = found.filter(|(_, kind)| *kind == SNAPSHOT).map(|(at, _)| at).collect();
    found.sort_unstable();
    Ok(found)
}

/// Loads a snapshot. Returns `None` if it is unusable.
fn load(dir: &Directory, offset: Offset) -> Option<Producers> {
    let read = read_snapshot(dir, offset);
    read.inspect_err(
        |why| tracing::warn!(offset, %why, "producer snapshot is unreadable: using an older one"),
    )
    .ok()
}

pub fn read_snapshot(dir: &Directory, offset: Offset) -> io::Result<Producers> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let file = dir.open_file(&file_name(offset, SNAPSHOT), Open::Read)?;
    let len = file.len()?;
    // A damaged length must not be allocated.
    let mut head = [0; Producers::SNAPSHOT_HEAD_LEN];
    file.read_exact_at(&mut head[..len.min(Producers::SNAPSHOT_HEAD_LEN as u64) as usize], 0)?;
    if !Producers::snapshot_lens(head).contains(&len) {
        return Err(invalid(format!("snapshot of {len} bytes does not match its number of entries")));
    }
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Producers::decode_snapshot(&bytes, offset).map_err(|why| invalid(why.to_string()))
}

/// Only a control batch is loaded.
pub(crate) fn next_with_marker(
    batches: &mut Verifier,
) -> Result<Option<(BatchHeader, Option<EndTxn>)>, ScanError> {
    if batches.peek().is_ok_and(|next| next.is_some_and(|header| header.attributes.is_control())) {
        return Ok(batches.next_batch()?.map(|batch| (batch.header, marker_of(&batch))));
    }
    Ok(batches.next_header()?.map(|header| (header, None)))
}

struct Replay<'a> {
    state: ReplayedProducers,
    dir: &'a Directory,
    /// Their offsets, ascending.
    snapshots: &'a [Offset],
    obsolete: Obsolete,
    /// Records are missing since the last snapshot.
    has_gap: bool,
}

impl Replay<'_> {
    fn add_segment(&mut self, segment: &Arc<Segment>, mut from: Offset, end: Offset) -> Result<(), LogError> {
        while from < end {
            match self.add_intact(segment, from, end) {
                Err(error) if error.is_damage() => segment.note_error(&error),
                added => return Ok(added?),
            }
            self.state.is_complete = false;
            let health = segment.health.lock();
            from = health
                .damage
                .iter()
                .map(|damage| damage.offsets.end)
                .find(|next| *next > from)
                .unwrap_or(end);
        }
        Ok(())
    }

    /// Adds the batches up to the next damage.
    fn add_intact(&mut self, segment: &Arc<Segment>, from: Offset, end: Offset) -> Result<(), ScanError> {
        let len = segment.len();
        if !segment.is_trusted(0..len) {
            let mut batches = Verifier::at(segment, from, Expected::new(segment, len, end, Arc::default()))?;
            while let Some((header, marker)) = next_with_marker(&mut batches)? {
                self.add(segment, &header, marker);
            }
            return Ok(());
        }
        let file = segment.file()?;
        for found in Scan::new(file.clone(), segment.find(from, len)?.unwrap_or(len), len) {
            let found = found?;
            let marker = if found.header.attributes.is_control() {
                marker_of(&RawBatch { header: found.header, bytes: Bytes::from(read_batch(&*file, &found)?) })
            } else {
                None
            };
            self.add(segment, &found.header, marker);
        }
        Ok(())
    }

    fn add(&mut self, segment: &Segment, header: &BatchHeader, marker: Option<EndTxn>) {
        self.advance_to(header.base_offset);
        self.has_gap |= header.count <= header.last_offset_delta;
        if let Some(aborted) = self.state.producers.replay(header, marker, self.obsolete) {
            segment.add_aborted(aborted);
        }
    }

    /// The log has no further batch below `offset`.
    fn advance_to(&mut self, offset: Offset) {
        let end = self.state.producers.end();
        self.has_gap |= offset > end;
        if self.has_gap && self.state.is_complete {
            let reached = &self.snapshots[..self.snapshots.partition_point(|at| *at <= offset)];
            if let Some(mut saved) =
                reached.last().filter(|at| **at >= end).and_then(|at| load(self.dir, *at))
            {
                saved.keep_unreplicated(&self.state.producers);
                self.has_gap = saved.end() < offset;
                self.state.producers = saved;
            }
        }
        self.state.producers.advance_to(offset);
    }
}
