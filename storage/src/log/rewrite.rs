//! Replaces a sealed segment by new files with the batches that a repair has collected or an erasure has left,
//! or adds the remote records of a tiered log before its first segment.
//!
//! ```text
//!   write and sync the new files ─► under the lock: remove the old indexes, rename the log file, rename the indexes
//! ```
//! A log file without indexes gets new ones in recovery, so a crash leaves either the old or the new segment.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::append::marker_of;
use super::erase::{ErasureDue, SegmentErasure, has_records_below};
use super::error::LogError;
use super::lost_markers::LostMarker;
use super::reader::LogReader;
use super::recover::{ReplayedProducers, replay, snapshots_in};
use super::writer::LogWriter;
use super::{LogConfig, LogView, Offset};
use crate::batch::{BatchBuilder, BatchHeader, BuildError, EndTxn, HEADER_LEN, Outcome, Prepared, RawBatch};
use crate::compress::Compression;
use crate::disk::FileSlice;
use crate::epochs::{EpochEntry, EpochRun, LeaderEpoch};
use crate::index::AbortedTxn;
use crate::producers::{Obsolete, Producers};
use crate::segment::Segment;
use crate::segment::builder::SegmentBuilder;
use crate::segment::directory::if_exists;
use crate::segment::health::AbortedIndex;
use crate::segment::names::{ERASED, LOG, OFFSET_INDEX, REPAIRED, TIME_INDEX, TXN_INDEX, file_name};
use crate::time::{Now, Wall};

/// Damaged bytes up to this length are kept for an administrator until their loss is accepted.
const MAX_KEPT_BYTES: u64 = 16 << 20;

/// Receives the content of the segment in the order of its offsets. If the following segments were missing, the result
/// may be several segments.
#[derive(Debug)]
pub struct SegmentRewrite {
    reader: LogReader,
    view: Arc<LogView>,
    /// The segment that the new ones replace or precede.
    pub(super) source: Arc<Segment>,
    /// Ends the names of the new files.
    suffix: &'static str,
    /// The directory of the new files. The log may move to another one meanwhile.
    path: PathBuf,
    config: LogConfig,
    /// The offsets that are not written yet.
    rest: Range<Offset>,
    /// The first offset of the damage that the last written bytes stand for.
    damaged_from: Option<Offset>,
    state: ReplayedProducers,
    /// The verified transaction index of the source. After remaining damage, the batches no longer determine it.
    known_aborted: Option<Vec<AbortedTxn>>,
    epochs: Vec<EpochRun>,
    current: Option<SegmentBuilder>,
    done: Vec<Arc<Segment>>,
    /// The base offsets of all files that were created.
    created: Vec<Offset>,
}

impl LogReader {
    /// `None` if the log no longer has a sealed segment with these offsets. Blocks.
    pub fn rewrite(
        &self,
        offsets: Range<Offset>,
        config: LogConfig,
    ) -> Result<Option<SegmentRewrite>, LogError> {
        let view = self.view();
        let Some(nth) = view.sealed_segments().iter().position(|own| *own == offsets) else {
            return Ok(None);
        };
        let dir = &self.shared().dir;
        let (earlier, start) = (&view.segments[..nth], offsets.start);
        let state = replay(dir, &snapshots_in(dir)?, earlier, start, start, Obsolete::ALL)?;
        let source = view.segments[nth].clone();
        let is_verified = matches!(source.traits().aborted, AbortedIndex::Crc(_));
        let known_aborted = source.aborted_txns().ok().filter(|_| is_verified);
        Ok(Some(SegmentRewrite { known_aborted, ..self.new_rewrite(view, source, offsets, state, config) }))
    }

    /// Whether the files of the first segment have records below `offset`. Blocks.
    pub fn stores_records_below(&self, offset: Offset) -> Result<bool, LogError> {
        has_records_below(&self.view(), offset)
    }

    /// Begins to write the first segment without its records below `start`. `None` unless it is sealed and intact, and
    /// the log starts within it, at or above that offset. Blocks.
    pub fn erase(&self, start: Offset, config: LogConfig) -> Result<Option<SegmentErasure>, LogError> {
        let view = self.view();
        let offsets = view.segments[0].base_offset()..view.end_offset_of(0);
        if !(start..offsets.end).contains(&view.log_start_offset) || view.segments[0].needs_repair() {
            return Ok(None);
        }
        // A batch can grow when it is compressed again, but only a single new segment replaces the old one atomically.
        let config = LogConfig { segment_bytes: u32::MAX, ..config };
        let Some(rewrite) = self.rewrite(offsets.clone(), config)? else { return Ok(None) };
        let batches = rewrite.view.batches(rewrite.view.segment_of(offsets.start), offsets.start)?;
        let rewrite = SegmentRewrite { suffix: ERASED, ..rewrite };
        Ok(Some(SegmentErasure { shared: self.shared().clone(), batches, start, rewrite }))
    }

    /// Receives the records that `view` has only in object storage, for [`LogWriter::prepend`].
    pub fn rewrite_remote(&self, view: Arc<LogView>, config: LogConfig) -> SegmentRewrite {
        let offsets = view.log_start_offset..view.local_log_start_offset();
        let state = ReplayedProducers { producers: Producers::starting_at(offsets.start), is_complete: true };
        let first = view.segments[0].clone();
        self.new_rewrite(view, first, offsets, state, config)
    }

    fn new_rewrite(
        &self,
        view: Arc<LogView>,
        source: Arc<Segment>,
        offsets: Range<Offset>,
        state: ReplayedProducers,
        config: LogConfig,
    ) -> SegmentRewrite {
        SegmentRewrite {
            known_aborted: None,
            suffix: REPAIRED,
            source,
            reader: self.clone(),
            view,
            path: self.shared().dir.path(),
            config,
            rest: offsets,
            damaged_from: None,
            state,
            epochs: vec![],
            current: None,
            done: vec![],
            created: vec![],
        }
    }
}

impl SegmentRewrite {
    /// Adds a verified batch. It may begin within the preceding damage, because a peer's log can start within a batch.
    pub fn push(&mut self, batch: &RawBatch) -> io::Result<()> {
        let header = &batch.header;
        if self.created.is_empty() && Arc::ptr_eq(&self.source, &self.view.segments[0]) {
            // A missing first segment is named after the log start offset, which may be within a batch.
            self.rest.start = self.rest.start.min(header.base_offset);
        }
        if header.base_offset < self.damaged_from.unwrap_or(self.rest.start) {
            let overlap =
                || io::Error::other(format!("the batch at offset {} overlaps another", header.base_offset));
            return if header.count == 0 { Ok(()) } else { Err(overlap()) };
        }
        if self.damaged_from.is_some() && header.base_offset > self.rest.start {
            self.push_empty(self.rest.start)?;
        }
        if self.damaged_from.is_none() && self.is_full(header) {
            self.finish_segment()?;
        }
        let aborted = self.state.producers.replay(header, marker_of(batch), Obsolete::ALL);
        self.builder()?.push(header, &batch.bytes)?;
        self.index_aborted(header.base_offset..header.next_offset(), aborted)?;
        EpochRun::extend(&mut self.epochs, header);
        (self.rest.start, self.damaged_from) = (header.next_offset(), None);
        Ok(())
    }

    /// Indexes the transactions whose abort markers have these offsets. `found` comes from the producer state.
    fn index_aborted(&mut self, offsets: Range<Offset>, found: Option<AbortedTxn>) -> io::Result<()> {
        let mut aborted = Vec::from_iter(found);
        if let Some(known) = self.known_aborted.as_ref().filter(|_| !self.state.is_complete) {
            let position = |offset| known.partition_point(|txn| txn.last_offset < offset);
            aborted = known[position(offsets.start)..position(offsets.end)].to_vec();
            if found.is_some_and(|found| !aborted.iter().any(|txn| txn.first_offset <= found.first_offset)) {
                self.known_aborted = None;
            }
        }
        let builder = self.builder()?;
        aborted.into_iter().for_each(|txn| builder.segment.add_aborted(txn));
        Ok(())
    }

    fn is_full(&self, next: &BatchHeader) -> bool {
        let limit = self.source.len().max(self.config.segment_bytes.into());
        self.current.as_ref().is_some_and(|SegmentBuilder { segment, .. }| {
            segment.len() + next.size() as u64 > limit
                || next.last_offset() - segment.base_offset() > i32::MAX.into()
        })
    }

    /// Leaves a range damaged. No reader of the file takes its bytes for a gap.
    pub fn keep_damaged(&mut self, offsets: Range<Offset>) -> io::Result<()> {
        self.close_gap(offsets.start)?;
        self.state.is_complete = false;
        self.index_aborted(offsets.clone(), None)?;
        if self.damaged_from.is_some() {
            self.rest.start = offsets.end;
            return Ok(());
        }
        let damage = self.source.health.lock().damage_at(offsets.start).map(|damage| damage.bytes.clone());
        let kept = damage.filter(|bytes| bytes.end - bytes.start <= MAX_KEPT_BYTES).and_then(|bytes| {
            let len = (bytes.end - bytes.start) as usize;
            FileSlice { file: self.source.file().ok()?, at: bytes.start, len }.read().ok()
        });
        let mut bytes = kept.unwrap_or_default();
        bytes.resize(bytes.len().max(HEADER_LEN), 0);
        if BatchHeader::parse(&bytes).is_ok() {
            // An invalid magic byte, in case only its neighbours had shown the batch to be wrong.
            bytes[16] = u8::MAX;
        }
        let builder = self.builder()?;
        builder.push_bytes(&bytes)?;
        builder.segment.health.lock().traits.is_suspect = true;
        (self.rest.start, self.damaged_from) = (offsets.end, Some(offsets.start));
        Ok(())
    }

    /// Turns a damaged range into a gap, and replaces the markers that it contained. `open` has the producer id and
    /// first offset of each transaction that has not ended yet.
    pub fn skip_lost(&mut self, offsets: Range<Offset>, open: &[(i64, Offset)]) -> io::Result<()> {
        // Without the producer state, the new markers may not match the index.
        self.known_aborted.take_if(|_| !self.state.is_complete);
        let lost = self.reader.lost_markers(&self.state.producers, &offsets, open)?;
        let replacement = |(id, lost)| {
            let state = self.state.producers.get(id)?;
            let outcome = match lost {
                LostMarker::Known(outcome) => outcome,
                LostMarker::Unknown => Outcome::Abort,
                LostMarker::Undecided => return None,
            };
            let marker = EndTxn { outcome, coordinator_epoch: state.coordinator_epoch };
            Some((outcome == Outcome::Commit, marker.batch(id, state.epoch, state.last_timestamp)))
        };
        let mut markers: Vec<_> = lost.into_iter().filter_map(replacement).collect();
        // Aborts first, in case there are too few offsets.
        markers.sort_by_key(|(is_commit, _)| *is_commit);
        offsets.zip(markers).try_for_each(|(offset, (_, marker))| self.push_new(marker, offset))
    }

    /// Ends a gap with a batch without records, which distinguishes it from missing batches.
    fn close_gap(&mut self, end: Offset) -> io::Result<()> {
        if self.rest.start < end { self.push_empty(end - 1) } else { Ok(()) }
    }

    fn push_empty(&mut self, offset: Offset) -> io::Result<()> {
        let builder = || BatchBuilder::new(Compression::NONE);
        let header = builder().finish().map(|empty| BatchHeader { last_offset_delta: 0, ..empty.header });
        self.push_new(header.and_then(|header| builder().finish_as(&header)), offset)
    }

    fn push_new(&mut self, batch: Result<Prepared, BuildError>, offset: Offset) -> io::Result<()> {
        let mut batch = batch.map_err(io::Error::other)?;
        batch.assign(offset, self.view.epochs.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
        self.push(&RawBatch { header: batch.header, bytes: batch.to_bytes() })
    }

    fn builder(&mut self) -> io::Result<&mut SegmentBuilder> {
        let builder = match self.current.take() {
            Some(builder) => builder,
            None => {
                self.created.push(self.rest.start);
                SegmentBuilder::create(self.source.dir(), self.rest.start, self.suffix, &self.config)?
            }
        };
        Ok(self.current.insert(builder))
    }

    fn finish_segment(&mut self) -> io::Result<()> {
        let Some(builder) = self.current.take() else { return Ok(()) };
        if !self.state.is_complete && self.known_aborted.is_none() {
            builder.segment.health.lock().traits.aborted = AbortedIndex::Invalid;
        }
        // The records of a missing segment are younger than the file before it.
        let modified = self.source.modified().ok().filter(|_| self.done.is_empty());
        self.done.push(builder.finish(modified)?);
        Ok(())
    }

    /// Makes the new files durable. Blocks.
    pub fn finish(&mut self) -> io::Result<()> {
        self.close_gap(self.rest.end)?;
        self.finish_segment()
    }

    /// Removes the new files that were not installed. Blocks.
    pub fn discard(&self) {
        for base in &self.created {
            for kind in [LOG, OFFSET_INDEX, TIME_INDEX, TXN_INDEX] {
                // The next start removes any that remain.
                let _ = self.source.dir().remove_file(&(file_name(*base, kind) + self.suffix));
            }
        }
    }
}

impl LogWriter {
    /// Installs a finished rewrite. Returns `false` if retention, compaction, a truncation or a move has replaced the
    /// segment meanwhile: its deleted records would return.
    pub fn install_rewrite(&mut self, rewrite: &SegmentRewrite) -> Result<bool, LogError> {
        let is_source = |pair: &[Arc<Segment>]| {
            Arc::ptr_eq(&pair[0], &rewrite.source) && pair[1].base_offset() == rewrite.rest.end
        };
        let nth = self.segments.windows(2).position(is_source);
        let Some(nth) = nth.filter(|_| self.dir() == rewrite.path) else { return Ok(false) };
        self.change_files(|log| {
            rewrite.source.mark_removed();
            // The first one last, because it replaces the source.
            rewrite.done.iter().rev().try_for_each(|segment| move_into_place(segment, rewrite.suffix))?;
            if !rewrite.created.contains(&rewrite.source.base_offset()) {
                for name in rewrite.source.file_names() {
                    if_exists(log.shared.dir.remove_file(&name))?;
                }
            }
            Arc::make_mut(&mut log.segments).splice(nth..=nth, rewrite.done.iter().cloned());
            log.pending.names_changed();
            log.restore_epochs(rewrite)
        })?;
        Ok(true)
    }

    /// Notes the time at which the log start offset is first seen. Returns whether the first segment may have to be
    /// sealed or erased.
    pub fn note_log_start(&mut self, now: Wall) -> bool {
        self.deletion_times.note(&self.shared.dir, self.log_start_offset, now);
        let ErasureDue { seal_below, erase_below } = self.deletion_times.due;
        self.segments[0].erased_end.load(Relaxed)
            < if self.segments.len() == 1 { seal_below } else { erase_below }
    }

    /// As of the last [`Self::note_log_start`].
    pub fn erasure_due(&self) -> ErasureDue {
        self.deletion_times.due
    }

    /// Rolls the active segment if it has batches below `offset`.
    pub fn seal_below(&mut self, offset: Offset, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        let is_due = self.active.len() > 0 && self.active.segment.base_offset() < offset;
        if is_due { self.roll(now) } else { Ok(()) }
    }

    /// Like [`Self::install_rewrite`], after the last step of an erasure.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn install_erasure(&mut self, erasure: &SegmentErasure) -> Result<bool, LogError> {
        // A truncation may have lowered the start.
        if self.log_start_offset < erasure.start {
            return Ok(false);
        }
        erasure.rewrite.done.iter().for_each(|segment| segment.erased_end.store(erasure.start, Relaxed));
        self.install_rewrite(&erasure.rewrite)
    }

    /// Installs the finished result of [`LogReader::rewrite_remote`] durably. Returns `false` if it does not fit the
    /// start of the log any more. A crash leaves the last of the new segments, or none.
    pub fn prepend(&mut self, rewrite: &SegmentRewrite) -> Result<bool, LogError> {
        let end = self.segments[0].base_offset();
        let fits = Arc::ptr_eq(&self.segments[0], &rewrite.source) && rewrite.rest.start == end;
        if !fits || self.log_start_offset >= end || self.dir() != rewrite.path {
            return Ok(false);
        }
        // Compaction in the store may have removed tombstones.
        self.raise_purged_end(end)?;
        self.change_files(|log| {
            for segment in rewrite.done.iter().rev() {
                move_into_place(segment, rewrite.suffix)?;
                log.shared.dir.sync()?;
            }
            Arc::make_mut(&mut log.segments).splice(..0, rewrite.done.iter().cloned());
            log.pending.names_changed();
            log.restore_epochs(rewrite)
        })?;
        Ok(true)
    }

    /// The batches were verified here, or by the replica that has sent them.
    fn restore_epochs(&mut self, rewrite: &SegmentRewrite) -> Result<(), LogError> {
        for run in &rewrite.epochs {
            let entry = EpochEntry { epoch: run.epoch, start_offset: run.offsets.start };
            Arc::make_mut(&mut self.epochs).restore(entry);
            self.overrule_epochs(run);
        }
        Arc::make_mut(&mut self.epochs).truncate_from_start(self.log_start_offset);
        self.store_epochs(self.log_end_offset)
    }
}

fn move_into_place(segment: &Segment, suffix: &str) -> io::Result<()> {
    let (dir, base) = (segment.dir(), segment.base_offset());
    for kind in [OFFSET_INDEX, TIME_INDEX, TXN_INDEX] {
        if_exists(dir.remove_file(&file_name(base, kind)))?;
    }
    for kind in [LOG, TXN_INDEX, TIME_INDEX, OFFSET_INDEX] {
        let name = file_name(base, kind);
        let renamed = dir.rename_file(&format!("{name}{suffix}"), &name);
        if kind == TXN_INDEX { _ = if_exists(renamed)? } else { renamed? }
    }
    Ok(())
}
