//! The inspection of one segment and its indexes.

use std::io;
use std::sync::Arc;

use super::Finding;
use super::indexes::IndexCheck;
use crate::disk::{Open, evict};
use crate::epochs::{EpochCache, EpochRun};
use crate::log::{DamageEvent, LogView, MarkerCheck, Offset, WrongEpochs};
use crate::segment::Segment;
use crate::segment::directory::if_exists;
use crate::segment::health::Damage;
use crate::segment::inspect::{Found, Inspection};
use crate::segment::names::{LOG, file_name};
use crate::segment::scan::ScanError;
use crate::segment::verify::Expected;
use crate::segment::window::ReadPath;

#[derive(Debug)]
pub(super) struct SegmentCheck {
    segment: Arc<Segment>,
    end_offset: Offset,
    /// A reader's suspicion that arises later may concern bytes that were inspected before.
    was_suspect: bool,
    inspection: Inspection,
    indexes: IndexCheck,
    /// The log file is intact only through its open descriptor, if at all.
    is_replaced: bool,
    damage: Vec<Damage>,
    history: Arc<EpochCache>,
    runs: Vec<EpochRun>,
    pub markers: MarkerCheck,
}

impl SegmentCheck {
    pub fn begin(view: &LogView, nth: usize) -> io::Result<SegmentCheck> {
        let segment = &view.segments[nth];
        let indexes = IndexCheck::load(segment, nth + 1 < view.segments.len())?;
        SegmentCheck::new(segment, view.expected(nth), indexes)
    }

    pub fn new(segment: &Arc<Segment>, expected: Expected, indexes: IndexCheck) -> io::Result<SegmentCheck> {
        let (dir, was_suspect) = (segment.dir(), segment.traits().is_suspect);
        let path = dir.join(&file_name(segment.base_offset(), LOG));
        let file = if_exists(dir.files().with_free_descriptors(|| dir.disk().open(&path, Open::Read)))?;
        if was_suspect && let Some(file) = &file {
            // The reader may have found damage that is only in the page cache.
            evict(&**file, 0, 0);
        }
        Ok(SegmentCheck {
            segment: segment.clone(),
            end_offset: expected.max_end,
            was_suspect,
            is_replaced: file.map(|file| file.len()).transpose()? < Some(expected.len),
            history: expected.epochs.clone(),
            runs: vec![],
            markers: MarkerCheck::default(),
            inspection: Inspection::new(segment, expected, ReadPath::Direct, indexes.index_use()),
            indexes,
            damage: vec![],
        })
    }

    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Inspects one buffer. Returns its bytes, and whether it was the last.
    pub fn step(&mut self) -> io::Result<(u64, bool)> {
        let start = self.inspection.position();
        let is_complete = loop {
            match self.inspection.advance()? {
                Some(Found::Batch { at, batch }) => {
                    self.indexes.add_batch(at, &batch);
                    self.markers.add(&batch);
                    EpochRun::extend(&mut self.runs, &batch.header);
                }
                Some(Found::Damage { damage, .. }) => {
                    self.indexes.skip(&damage);
                    self.markers.skip_damage();
                    self.damage.push(damage);
                }
                None => break true,
            }
            if self.inspection.has_used_buffer() {
                break false;
            }
        };
        self.inspection.release_buffer();
        Ok((self.inspection.position() - start, is_complete))
    }

    /// Records the result in the segment, and requests the repair. Also returns the transactions that continue in the
    /// next segment.
    pub fn conclude(
        mut self,
        wrong_epochs: &mut WrongEpochs,
    ) -> Result<(Vec<Finding>, MarkerCheck), ScanError> {
        let segment = &self.segment;
        self.runs.into_iter().for_each(|run| wrong_epochs.add(segment, run, &self.history));
        let mut health = segment.health.lock();
        health.faulty_files = self.indexes.conclude(&mut health.traits);
        if self.is_replaced && self.damage.is_empty() {
            let name = file_name(segment.base_offset(), LOG);
            health.faulty_files.push(Finding::of_file(&name, "the file was deleted or replaced"));
        }
        let tail = self.damage.last().filter(|damage| damage.offsets.end == self.end_offset);
        let traits = &mut health.traits;
        traits.may_lack_successor =
            tail.is_some_and(|tail| tail.bytes.is_empty() || traits.may_lack_successor);
        traits.is_suspect &= !self.was_suspect;
        let is_new = health.damage != self.damage;
        health.damage = self.damage;
        drop(health);
        let noted = segment.note_aborts_quietly(&self.markers.take_aborted());
        // Before the repair is requested, which clears them.
        let findings = segment.findings();
        if is_new && self.inspection.unreadable_blocks > 0 {
            segment.dir().report(DamageEvent::Unreadable);
        }
        if segment.needs_repair() {
            segment.health.lock().distrust(0..segment.len());
            segment.dir().report(DamageEvent::NeedsRepair);
        }
        match noted {
            // The repair derives a damaged index from the markers.
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok((findings, self.markers)),
        }
    }
}

impl Segment {
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let health = self.health.lock();
        let in_log = health.damage.iter().map(|damage| Finding {
            file: file_name(self.base_offset(), LOG),
            offsets: Some(damage.offsets.clone()).filter(|offsets| !offsets.is_empty()),
            cause: damage.cause.clone(),
        });
        let missing = health.missing_aborts.first().map(|first| {
            let (count, offset) = (health.missing_aborts.len(), first.first_offset);
            let cause = format!("the index lacks aborted transactions: {count}, from offset {offset} on");
            Finding::of_file(self.aborted.name(), cause)
        });
        in_log.chain(health.faulty_files.iter().cloned()).chain(missing).collect()
    }
}
