//! The bytes that recovery truncates. After a power failure, a wrong byte looks like a torn write, so the batches
//! after it may be acknowledged. They are kept, and the log remembers that it may be behind the other replicas.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use uuid::Uuid;

use super::Load;
use crate::log::offset_mark::OffsetMark;
use crate::log::truncated::{CopyKind, LogTail, TailPart};
use crate::log::{LogWriter, Offset};
use crate::segment::Segment;
use crate::segment::directory::Directory;
use crate::segment::inspect::{Found, Inspection};
use crate::segment::verify::{Cursor, Expected, IndexUse};
use crate::segment::window::ReadPath;

/// The partition of a log, and its checkpointed high watermark.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaCheckpoint {
    pub topic: Uuid,
    pub partition: i32,
    pub high_watermark: Offset,
}

impl LogWriter {
    /// Whether recovery found intact batches beyond the log end, at this start or an earlier one.
    pub fn has_cut_intact_batches(&self) -> bool {
        self.intact_cut >= Some(self.log_end_offset)
    }

    /// Whether recovery has found damage, or a torn write, from which damage in the last batch cannot be told.
    pub fn was_found_faulty(&self) -> bool {
        self.was_cut || self.has_cut_intact_batches() || self.view().needs_repair()
    }
}

/// A mark without a valid offset applies to the present end of the log.
pub(super) fn read_intact_cut(dir: &Directory, log_end: Offset) -> io::Result<Option<Offset>> {
    let offset = OffsetMark::INTACT_CUT.read(dir)?;
    if offset != Some(Offset::MAX) {
        return Ok(offset);
    }
    OffsetMark::INTACT_CUT.write(dir, log_end)?;
    Ok(Some(log_end))
}

impl Load<'_> {
    /// Call this before the log is cut at the offset `end`, which is at byte `at` of the segment `base`.
    pub(super) fn keep_cut(&mut self, base: Offset, at: u64, end: Offset) -> io::Result<()> {
        self.was_cut = true;
        let Some((replica, time)) = self.replica else { return Ok(()) };
        let (mut parts, mut intact_end) = (vec![], end);
        for (segment, len) in self.listing.segments().into_iter().filter(|(segment, _)| *segment >= base) {
            let bytes = if segment == base { at.min(len)..len } else { 0..len };
            intact_end = intact_end.max(self.split(segment, bytes, segment.max(end), &mut parts)?);
        }
        if intact_end > end {
            OffsetMark::INTACT_CUT.write(&self.dir, end)?;
            self.has_offset_marks = true;
        }
        let offsets = end..intact_end.max(replica.high_watermark);
        LogTail { dir: self.dir.clone(), offsets, parts }.keep(
            replica.topic,
            replica.partition,
            time,
            CopyKind::Reported,
        )
    }

    /// Begins a new part after each damage, at which readers of a file stop. Returns the offset after the last intact
    /// batch, or 0.
    fn split(
        &self,
        base: Offset,
        bytes: Range<u64>,
        first: Offset,
        parts: &mut Vec<TailPart>,
    ) -> io::Result<Offset> {
        let segment = Arc::new(Segment::new(self.dir.clone(), base, bytes.end));
        let epochs = self.stored_epochs.clone();
        let expected = Expected { epochs_end: 0, ..Expected::new(&segment, bytes.end, Offset::MAX, epochs) };
        let mut inspection = Inspection::new(&segment, expected, ReadPath::Buffered, IndexUse::None);
        inspection.seek(Cursor::new(bytes.start, Some(first)));
        let mut rest = TailPart { segment: base, first, bytes, is_removed_whole: false };
        let mut intact_end = 0;
        while let Some(found) = inspection.advance()? {
            match found {
                Found::Batch { batch, .. } => intact_end = batch.header.next_offset(),
                Found::Damage { damage, .. } if damage.offsets.end > rest.first => {
                    parts.push(TailPart { bytes: rest.bytes.start..damage.bytes.end, ..rest });
                    (rest.first, rest.bytes.start) = (damage.offsets.end, damage.bytes.end);
                }
                Found::Damage { .. } => {}
            }
        }
        parts.push(rest);
        Ok(intact_end)
    }
}
