//! The list of a partition's remote segments, without I/O.

use crate::disk_copy::{CleanerProgress, DiskCopy};
use crate::encoding::{StoredFields, VersionedObject};
use crate::fork::OwnerFork;
use crate::object::{ObjectId, PART_BYTES, Section};
use crate::pins::HeadPins;
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset, Uuid, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Range;
use storage::epochs::{EpochCache, EpochEntry};
use storage::log::SegmentExtent;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSegment {
    pub(crate) id: ObjectId,
    /// After an unclean election, the object may contain later batches, which no longer belong to the log.
    pub end: Offset,
    /// The size of its batches.
    pub bytes: u64,
    pub(crate) max_timestamp: i64,
    /// In milliseconds since the epoch.
    pub(crate) uploaded_at: i64,
    pub(crate) footer: Section,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionHead {
    /// The epoch of the last writer.
    pub leader_epoch: LeaderEpoch,
    /// Makes the content of each write unique, and with it the ETag.
    pub(crate) nonce: u64,
    pub log_start: Offset,
    /// Contiguous, from the one that contains `log_start`.
    pub segments: Vec<RemoteSegment>,
    /// Segments that an unclean election removed from the log. They may be the last copy of acknowledged records, so
    /// their objects remain until the log start offset passes them.
    pub detached: Vec<RemoteSegment>,
    epochs: Vec<EpochEntry>,
    /// The records below this offset are compacted.
    pub compacted_end: Offset,
    #[serde(skip)]
    pub(crate) extension: HeadExtension,
    /// Release 0.7.0 or a later one has finished a round of compaction. This field and the next follow all others,
    /// unless they have their defaults. Earlier releases ignore them, and omit them when they write the head.
    #[serde(skip)]
    pub(crate) has_recent_round: bool,
    /// `None` for a tiered log, and if an earlier release has written the head.
    #[serde(skip)]
    pub(crate) copy: Option<DiskCopy>,
    /// For the copy of a compacted log: no record from here on had made the cleaner remove another at any upload. It
    /// follows `copy`. Release 0.8.0 omits it.
    #[serde(skip)]
    pub(crate) cleaner_end: Option<Offset>,
}

/// Follows the other fields in format 2. Only takeovers and backups from `drave.version` 7 fill it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeadExtension {
    /// See [`crate::RemoteStore::owner`].
    pub owner: Option<Uuid>,
    /// The objects of later leader epochs that a previous owner has written, as opposed to a later leader.
    pub foreign: BTreeSet<ObjectId>,
    pub pins: HeadPins,
    pub forks: Vec<OwnerFork>,
}

impl VersionedObject for PartitionHead {
    fn to_stored(&self) -> Bytes {
        let last = (self.has_recent_round, &self.copy);
        match self.cleaner_end {
            Some(end) => self.stored_with((last, end)),
            None if last == (false, &None) => self.stored_with(()),
            None => self.stored_with(last),
        }
    }

    fn from_stored(mut fields: StoredFields<'_>) -> Option<PartitionHead> {
        let base: PartitionHead = fields.take()?;
        let extension = match fields.version {
            1 => HeadExtension::default(),
            2 => fields.take()?,
            _ => return None,
        };
        let (has_recent_round, copy) = fields.take().unwrap_or_default();
        Some(PartitionHead { extension, has_recent_round, copy, cleaner_end: fields.take(), ..base })
    }
}

impl RemoteSegment {
    pub fn offsets(&self) -> Range<Offset> {
        self.id.start..self.end
    }

    /// The name of its object, beside the head.
    pub fn name(&self) -> String {
        self.id.to_string()
    }

    pub(crate) fn object_bytes(&self) -> u64 {
        self.footer.at.saturating_add(self.footer.len.into())
    }

    /// Replaces the system clock's time of the upload, from which records without timestamps age.
    pub fn with_upload_time(self, time: Wall) -> RemoteSegment {
        RemoteSegment { uploaded_at: time.unix_ms(), ..self }
    }

    /// The time from which its age runs, in milliseconds since the epoch.
    pub(crate) fn newest(&self) -> i64 {
        if self.max_timestamp < 0 { self.uploaded_at } else { self.max_timestamp }
    }

    pub fn extent(&self) -> SegmentExtent {
        SegmentExtent { offsets: self.offsets(), bytes: self.bytes, newest: Some(self.newest()) }
    }
}

impl PartitionHead {
    fn stored_with(&self, last: impl Serialize) -> Bytes {
        if self.extension == HeadExtension::default() {
            StoredFields::encode(1, &(self, last))
        } else {
            StoredFields::encode(2, &(self, &self.extension, last))
        }
    }

    pub fn encode(&self) -> Bytes {
        self.to_stored()
    }

    pub fn decode(bytes: &[u8]) -> Option<PartitionHead> {
        let mut head = PartitionHead::from_stored(StoredFields::of(bytes)?)?;
        head.segments.shrink_to_fit();
        let is_valid = head.log_start >= 0
            && head.segments.first().is_none_or(|first| first.offsets().contains(&head.log_start))
            && head.segments.is_sorted_by(|a, b| a.end == b.id.start && a.end < b.end)
            && EpochCache::from_entries(head.epochs.clone()).is_ok();
        is_valid.then_some(head)
    }

    pub fn owner(&self) -> Option<Uuid> {
        self.extension.owner
    }

    /// Whether it is only the copy of an untiered log, on which no replica may rely.
    pub fn is_disk_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// The segments whose objects may not list all their aborted transactions. Only a log on disk can serve them.
    pub fn unstable_segments(&self) -> Vec<RemoteSegment> {
        let is_unstable = |id| self.copy.as_ref().is_some_and(|copy| copy.unstable.contains(&id));
        self.segments.iter().copied().filter(|segment| is_unstable(segment.id)).collect()
    }

    /// How far the cleaner had come in the log that this head copies. `None` if that is unknown.
    pub fn cleaner_progress(&self) -> Option<CleanerProgress> {
        self.copy.as_ref()?.cleaner
    }

    /// No record from this offset on has replaced one that the segments would have otherwise.
    pub fn replacing_end(&self) -> Offset {
        let of_copy = self.cleaner_end.or(self.cleaner_progress().map(|cleaner| cleaner.seen_end));
        self.compacted_end.max(of_copy.unwrap_or(0))
    }

    /// The leader epoch in which the record at this offset was written.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs().epoch_at(offset)
    }

    /// Whether it copies a compacted log, and may lack records that have replaced earlier ones.
    pub(crate) fn is_unfinished_copy(&self) -> bool {
        self.cleaner_progress().is_some_and(|cleaner| self.end() < cleaner.seen_end)
    }

    /// The first offset that is not uploaded.
    pub fn end(&self) -> Offset {
        self.segments.last().map_or(self.log_start, |last| last.end)
    }

    /// The segments with offsets in the range.
    pub fn within(&self, offsets: Range<Offset>) -> &[RemoteSegment] {
        let later = &self.segments[self.segments.partition_point(|segment| segment.end <= offsets.start)..];
        &later[..later.partition_point(|segment| segment.id.start.max(offsets.start) < offsets.end)]
    }

    pub(crate) fn epochs(&self) -> EpochCache {
        EpochCache::from_entries(self.epochs.clone()).unwrap_or_default()
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = ObjectId> {
        self.segments.iter().chain(&self.detached).map(|segment| segment.id)
    }

    /// The offset up to which a log has the same records. Logs that agree in the epoch of one offset agree in all
    /// earlier records (KIP-279).
    pub fn matching_end(&self, own: &EpochCache, log_end: Offset) -> Offset {
        let (remote, end) = (self.epochs(), self.end());
        let shared_end = |entry: &EpochEntry| {
            let (_, remote_end) = remote.end_offset_for(entry.epoch, end)?;
            let last = remote_end.min(own.end_offset_for(entry.epoch, log_end)?.1) - 1;
            (last >= entry.start_offset && own.epoch_at(last) == Some(entry.epoch)).then_some(last + 1)
        };
        // After a restore, or if it was rebuilt from local batches, a history cannot contradict the earliest records.
        let history_start = own.entries().first().map_or(log_end, |first| first.start_offset);
        self.epochs.iter().rev().find_map(shared_end).unwrap_or(history_start.min(end))
    }

    /// Removes the records from `end` on. Uploads continue there, or at `local_start` if that is below all segments.
    pub(crate) fn detach_from(&mut self, end: Offset, local_start: Offset) {
        self.extension.pins.diverge_from(end);
        let kept = self.within(self.log_start..end).len();
        self.detached.extend(self.segments.drain(kept..));
        if let Some(last) = self.segments.last_mut().filter(|last| last.end > end) {
            // An upload or a compaction may replace the part that remains.
            self.detached.push(*last);
            last.end = end;
        }
        if end < self.log_start {
            self.log_start = self.log_start.min(local_start);
        }
        let end = end.min(self.end());
        self.epochs.retain(|entry| entry.start_offset < end);
        self.compacted_end = self.compacted_end.min(end);
    }

    /// The head without the records from `end` on, if it has the one before, from an epoch up to `epoch`.
    pub fn cut_at(&self, end: Offset, epoch: LeaderEpoch) -> Option<PartitionHead> {
        let mut cut = self.clone();
        cut.detach_from(end, self.log_start);
        let is_earlier = cut.epochs.last().is_some_and(|last| last.epoch <= epoch);
        (is_earlier && cut.log_start < end && cut.end() == end).then_some(cut)
    }

    /// Makes the log end with a segment that starts at or below its end. [`PartitionHead::follow`] adds the epochs.
    pub(crate) fn attach(&mut self, segment: RemoteSegment) {
        self.detach_from(segment.id.start.max(self.log_start), self.log_start);
        self.detached.retain(|other| other.id != segment.id || other.end > segment.end);
        self.segments.push(segment);
    }

    /// Adds the next segment, or replaces those with its offsets.
    pub(crate) fn insert(&mut self, added: RemoteSegment) {
        if (1..=self.log_start).contains(&added.id.start) {
            self.extension.pins.diverge_within(added.offsets());
        }
        let first = self.segments.partition_point(|segment| segment.end <= added.id.start);
        let count = self.within(added.offsets()).len();
        self.segments.splice(first..first + count, [added]);
    }

    /// Replaces the first segment by its remainder.
    pub(crate) fn replace_first(&mut self, remainder: RemoteSegment) {
        if let (Some(copy), Some(first)) = (&mut self.copy, self.segments.first())
            && copy.unstable.remove(&first.id)
        {
            copy.unstable.insert(remainder.id);
        }
        self.insert(remainder);
    }

    /// The head with contiguous uploads in place of all segments from their start on.
    pub fn ending_with(&self, tail: &[RemoteSegment]) -> PartitionHead {
        let start = tail.first().map_or(Offset::MAX, |first| first.id.start);
        let mut next = self.clone();
        next.segments.retain(|segment| segment.end <= start);
        next.segments.extend(tail);
        // The new segments may lack the tombstones for the values in any manifest.
        next.extension.pins.diverge_from(0);
        next.compacted_end = next.compacted_end.min(start);
        next
    }

    /// The start of the next upload from a local segment.
    ///
    /// Each backup uploads a part of the active segment. An upload replaces the small parts before it unless they are
    /// much longer, so that their number, and the number of uploads of each record, grow only logarithmically.
    pub fn upload_start(&self, local: &Range<Offset>, is_sealed: bool) -> Offset {
        let start = |part: &RemoteSegment| part.id.start.max(self.log_start);
        let is_replaced = |part: &&RemoteSegment| {
            start(part) >= local.start.max(self.compacted_end)
                && part.bytes < PART_BYTES as u64
                && (is_sealed || part.end - start(part) < 2 * (local.end - part.end))
        };
        self.segments.iter().rev().take_while(is_replaced).last().map_or(self.end(), start)
    }

    /// Removes all records. Uploads continue at `start`.
    pub(crate) fn clear(&mut self, start: Offset) {
        self.extension.pins.diverge_from(0);
        (self.segments, self.epochs) = Default::default();
        (self.log_start, self.compacted_end, self.cleaner_end) = (start, 0, None);
        self.copy = self.copy.as_ref().map(|_| DiskCopy::default());
    }

    /// Whether a segment has an upload time up to this one, in milliseconds since the epoch.
    pub fn has_upload_until(&self, time: i64) -> bool {
        self.segments.iter().any(|segment| segment.uploaded_at <= time)
    }

    /// Removes the records below `start`. The end stays.
    pub(crate) fn raise_start(&mut self, start: Offset) {
        self.follow(start.min(self.end()), &EpochCache::default());
    }

    /// Adopts the log start offset and the newer epochs of the leader's log.
    pub(crate) fn follow(&mut self, log_start: Offset, own: &EpochCache) {
        self.log_start = self.log_start.max(log_start);
        self.segments.retain(|segment| segment.end > self.log_start);
        self.detached.retain(|segment| segment.end > self.log_start);
        let mut epochs = self.epochs();
        for entry in own.entries().iter().filter(|entry| entry.start_offset < self.end()) {
            if epochs.latest().is_none_or(|latest| latest.epoch < entry.epoch) {
                epochs.assign(entry.epoch, entry.start_offset);
            }
        }
        epochs.truncate_from_start(self.log_start);
        self.epochs = epochs.entries().to_vec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The history of a log whose records have these epochs.
    fn history(records: &[i32]) -> EpochCache {
        let mut epochs = EpochCache::default();
        records.iter().zip(0..).for_each(|(epoch, offset)| epochs.assign(LeaderEpoch(*epoch), offset));
        epochs
    }

    /// Segments of three records.
    fn head(records: &[i32]) -> PartitionHead {
        let segment = |start: Offset| RemoteSegment {
            id: ObjectId { start, epoch: LeaderEpoch(1), random: 7 },
            end: (start + 3).min(records.len() as Offset),
            bytes: 300,
            max_timestamp: 5,
            uploaded_at: 6,
            footer: Section { at: 300, len: 20, crc: 9 },
        };
        let segments = (0..records.len() as Offset).step_by(3).map(segment).collect();
        let mut head = PartitionHead { segments, ..PartitionHead::default() };
        head.follow(0, &history(records));
        head
    }

    fn epochs(choices: &'static [i32]) -> impl Strategy<Value = Vec<i32>> {
        prop::collection::vec(prop::sample::select(choices), 0..8).prop_map(|mut epochs| {
            epochs.sort_unstable();
            epochs
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_new_leader_keeps_exactly_the_shared_records(
            shared in epochs(&[0, 1, 2]), remote in epochs(&[2, 4, 6]), own in epochs(&[3, 5, 7]),
        ) {
            let (mut head, own) = (head(&[shared.clone(), remote].concat()), [shared.clone(), own].concat());
            let objects = BTreeSet::from_iter(head.objects());
            head.detach_from(head.matching_end(&history(&own), own.len() as Offset), 0);
            prop_assert_eq!((head.end(), BTreeSet::from_iter(head.objects())), (shared.len() as Offset, objects));
            prop_assert_eq!(PartitionHead::decode(&head.encode()), Some(head));
        }

        #[test]
        fn arbitrary_fields_with_a_valid_crc_cause_no_panic(fields in prop::array::uniform32(0..4_u8)) {
            if let Some(head) = PartitionHead::decode(&crate::encoding::encode(&fields)) {
                prop_assert!(head.within(0..head.matching_end(&history(&[0, 1]), 2)).len() <= head.segments.len());
            }
        }
    }

    #[test]
    fn a_history_that_was_rebuilt_from_local_batches_matches() {
        for local_start in [4, 6] {
            let own = EpochCache::from_entries(vec![EpochEntry {
                epoch: LeaderEpoch(2),
                start_offset: local_start,
            }]);
            assert_eq!(head(&[1, 1, 1, 2, 2, 2]).matching_end(&own.unwrap(), 9), 6);
        }
    }

    #[test]
    fn the_stored_form_is_stable_and_reveals_every_flipped_bit() {
        let bytes = head(&[1, 2]).encode();
        assert_eq!(
            bytes[..bytes.len() - 4],
            [1, 0, 0, 0, 1, 0, 2, 7, 4, 172, 2, 10, 12, 172, 2, 20, 9, 0, 2, 2, 0, 4, 2, 0]
        );
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                (PartitionHead::decode(&flipped), PartitionHead::decode(&bytes[..bit / 8])),
                (None, None)
            );
        }
    }

    #[test]
    fn the_state_of_a_copy_follows_the_fields_that_earlier_releases_read() {
        let plain = head(&[1, 2]);
        let cleaner = Some(CleanerProgress { compacted_end: 1, seen_end: 2 });
        let copy = Some(DiskCopy { unstable: plain.objects().collect(), cleaner });
        let (head, earlier) = (PartitionHead { copy, ..plain.clone() }, plain.encode());
        assert!(head.encode().starts_with(&earlier[..earlier.len() - 4]));
        assert_eq!(PartitionHead::decode(&head.encode()), Some(head));
    }

    #[test]
    fn a_segment_takes_little_memory() {
        assert!(size_of::<RemoteSegment>() <= 72);
    }
}
