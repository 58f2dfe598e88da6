//! Finds out whether lost offsets contained the markers of the transactions that were open before them.
//!
//! Without a replacement for a lost marker, the outcome of the producer's next transaction would apply to the earlier
//! records too. A marker where none was lost would split a transaction.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::append::marker_of;
use super::error::LogError;
use super::reader::LogReader;
use super::recover::{can_replay, replay, snapshots_in};
use super::{LogView, Offset};
use crate::batch::{BatchHeader, HEADER_LEN, Outcome, RawBatch};
use crate::producers::{Obsolete, Producers};

/// The size of a batch with a transaction marker.
const MARKER_BYTES: usize = HEADER_LEN + 17;
/// Limits the search for a producer's next marker.
const MAX_SEARCHED_BYTES: usize = 256 << 20;

/// The conclusion about a transaction whose marker may be among lost offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LostMarker {
    Known(Outcome),
    /// The transaction is aborted, because its records must not become visible by mistake.
    Unknown,
    /// The transaction may still be open, so its coordinator decides.
    Undecided,
}

/// The batches of a producer after lost offsets, up to its next marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sequel {
    Nothing,
    /// Records of the same producer epoch.
    Records,
    /// A marker, which `is_own` if it cannot belong to a later transaction.
    Marker {
        outcome: Outcome,
        offset: Offset,
        is_own: bool,
    },
    /// A later producer epoch, more damage, or the limit of the search.
    Inconclusive,
}

impl LogReader {
    /// The transactions with intact records that may be aborted if the damaged ranges become gaps: the producer id and
    /// the offsets of each. `open` is as for [`super::SegmentRewrite::skip_lost`]. Blocks.
    pub fn transactions_in_doubt(
        &self,
        open: &[(i64, Offset)],
    ) -> Result<Vec<(i64, Range<Offset>)>, LogError> {
        let (view, dir, mut found) = (self.view(), &self.shared().dir, vec![]);
        for lost in view.damaged_ranges().into_iter().map(|damaged| damaged.offsets) {
            let (earlier, later) = view.segments.split_at(view.segment_of(lost.start));
            if view.had_only_data(&lost) || later.iter().all(|segment| segment.aborted_txns().is_ok()) {
                continue;
            }
            let mut at = later[0].base_offset();
            let mut producers = replay(dir, &snapshots_in(dir)?, earlier, at, at, Obsolete::ALL)?.producers;
            while at < lost.start {
                let stored = self.read_stored(at..lost.start).map_err(io::Error::other)?;
                for batch in stored.batches.iter().flatten() {
                    producers.replay(&batch.header, marker_of(batch), Obsolete::ALL);
                }
                at = stored.end;
            }
            let markers = self.lost_markers(&producers, &lost, open)?.into_iter();
            let in_doubt = markers.filter(|(_, marker)| !matches!(marker, LostMarker::Known(_)));
            found.extend(
                in_doubt.filter_map(|(id, _)| Some((id, producers.get(id)?.txn_first_offset?..lost.start))),
            );
        }
        Ok(found)
    }

    /// The markers that `lost` may have contained, by producer id. `producers` is the state at its start. Blocks.
    pub(super) fn lost_markers(
        &self,
        producers: &Producers,
        lost: &Range<Offset>,
        open: &[(i64, Offset)],
    ) -> io::Result<Vec<(i64, LostMarker)>> {
        let view = self.view();
        if view.had_only_data(lost) {
            return Ok(vec![]);
        }
        let (aborted, mut markers, mut epochs) = (view.known_aborted(lost), vec![], BTreeMap::new());
        for (id, state) in producers.in_transaction() {
            match aborted.iter().find(|txn| txn.producer_id == id && txn.first_offset < lost.start) {
                Some(txn) if txn.last_offset < lost.end => {
                    markers.push((id, LostMarker::Known(Outcome::Abort)))
                }
                Some(_) => {}
                None if open.iter().any(|(other, first)| *other == id && *first < lost.start) => {}
                None => _ = epochs.insert(id, state.epoch),
            }
        }
        let is_indexed = |offset| view.segments[view.segment_of(offset)].aborted_txns().is_ok();
        let knows_open = can_replay(&self.shared().dir, &view.segments)?;
        for (id, sequel) in self.sequels(epochs, lost)? {
            let marker = match sequel {
                Sequel::Nothing if !knows_open => LostMarker::Undecided,
                Sequel::Marker { outcome: Outcome::Commit, is_own: true, .. } => continue,
                Sequel::Marker { outcome: Outcome::Abort, offset, .. } if !is_indexed(offset) => {
                    LostMarker::Unknown
                }
                // An intact index would list an abort.
                _ if is_indexed(lost.start) => LostMarker::Known(Outcome::Commit),
                _ => LostMarker::Unknown,
            };
            markers.push((id, marker));
        }
        Ok(markers)
    }

    /// Reads the log after `lost`. `epochs` has the epoch of each wanted producer's transaction.
    fn sequels(
        &self,
        mut epochs: BTreeMap<i64, i16>,
        lost: &Range<Offset>,
    ) -> io::Result<BTreeMap<i64, Sequel>> {
        let mut sequels: BTreeMap<_, _> = epochs.keys().map(|id| (*id, Sequel::Nothing)).collect();
        let (view, mut at, mut bytes) = (self.view(), lost.end, 0);
        while at < view.log_end_offset && !epochs.is_empty() {
            let stored = self.read_stored(at..view.log_end_offset).map_err(io::Error::other)?;
            let may_hide_markers = stored.batches.is_none() && !view.had_only_data(&(at..stored.end));
            if may_hide_markers || bytes > MAX_SEARCHED_BYTES {
                sequels.extend(epochs.keys().map(|id| (*id, Sequel::Inconclusive)));
                break;
            }
            for batch in stored.batches.iter().flatten() {
                let id = batch.header.producer_id;
                bytes += batch.bytes.len();
                let Some((epoch, sequel)) = epochs.get(&id).zip(sequels.get_mut(&id)) else { continue };
                *sequel = sequel.followed_by(batch, *epoch, lost);
                if *sequel != Sequel::Records {
                    epochs.remove(&id);
                }
            }
            at = stored.end;
        }
        Ok(sequels)
    }
}

impl Sequel {
    fn followed_by(self, batch: &RawBatch, epoch: i16, lost: &Range<Offset>) -> Sequel {
        let header = &batch.header;
        match (marker_of(batch), i32::from(header.producer_epoch) - i32::from(epoch)) {
            (None, 0) if !header.attributes.is_control() => Sequel::Records,
            (Some(marker), raised @ (0 | 1)) => {
                // Under KIP-890 an epoch has one transaction, and the marker has the next epoch. Otherwise a second
                // transaction needs offsets for the marker of the first one, and for a record.
                let is_own = raised == 1 || (self == Sequel::Nothing && lost.end - lost.start == 1);
                Sequel::Marker { outcome: marker.outcome, offset: header.base_offset, is_own }
            }
            _ => Sequel::Inconclusive,
        }
    }
}

impl LogView {
    /// Whether the damaged bytes still show batches without a marker, which add up to the lost size and offsets.
    fn had_only_data(&self, lost: &Range<Offset>) -> bool {
        let segment = &self.segments[self.segment_of(lost.start)];
        let bytes = segment.health.lock().damage_at(lost.start).map(|damage| damage.bytes.clone());
        let (Some(mut bytes), Ok(file)) = (bytes, segment.file()) else { return false };
        let (mut offset, mut head) = (lost.start, [0; HEADER_LEN]);
        while !bytes.is_empty() {
            let read = file.read_exact_at(&mut head, bytes.start);
            // A rewrite of the segment invalidates the magic byte of the damage that it keeps.
            head[16] = 2;
            let header = read.ok().and_then(|()| BatchHeader::parse(&head).ok());
            let Some(header) = header.filter(|header| header.base_offset == offset) else { return false };
            // No checksum confirms the attributes.
            if header.attributes.is_control() || (header.size() == MARKER_BYTES && header.has_producer_id()) {
                return false;
            }
            (offset, bytes.start) = (header.next_offset(), bytes.start + header.size() as u64);
        }
        (offset, bytes.start) == (lost.end, bytes.end)
    }
}
