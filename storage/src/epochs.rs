//! The start offset of each leader epoch in a log (KIP-101, KIP-279). Followers use it to truncate after a leader
//! change.

use std::ops::Range;

use thiserror::Error;

use crate::batch::BatchHeader;

crate::integer_newtype! {
    /// Increases with each change of a partition's leader. A coordinator epoch is the leader epoch of the coordinator's
    /// partition.
    LeaderEpoch(i32)
}

impl LeaderEpoch {
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// An epoch and the offset of its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start_offset: i64,
}

/// Consecutive batches with the same leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EpochRun {
    pub epoch: LeaderEpoch,
    pub offsets: Range<i64>,
}

impl EpochRun {
    pub fn of(header: &BatchHeader) -> EpochRun {
        EpochRun { epoch: header.partition_leader_epoch, offsets: header.base_offset..header.next_offset() }
    }

    /// Adds the next batch of a log to its `runs`.
    pub fn extend(runs: &mut Vec<EpochRun>, header: &BatchHeader) {
        match runs.last_mut().filter(|last| last.epoch == header.partition_leader_epoch) {
            Some(last) => last.offsets.end = header.next_offset(),
            None => runs.push(EpochRun::of(header)),
        }
    }
}

/// An invalid entry in the checkpoint file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("leader epoch {0:?} is negative or out of order")]
pub struct EpochError(pub EpochEntry);

/// The epochs of one log. Epochs and start offsets are both strictly increasing.
#[derive(Clone, Debug, Default)]
pub struct EpochCache {
    entries: Vec<EpochEntry>,
}

impl EpochCache {
    /// Creates the cache from the entries of `leader-epoch-checkpoint`.
    pub fn from_entries(entries: Vec<EpochEntry>) -> Result<Self, EpochError> {
        let negative = entries.iter().find(|e| e.epoch.known().is_none() || e.start_offset < 0);
        let disorder = entries
            .windows(2)
            .find(|pair| pair[0].epoch >= pair[1].epoch || pair[0].start_offset >= pair[1].start_offset);
        match negative.or(disorder.map(|pair| &pair[1])) {
            Some(entry) => Err(EpochError(*entry)),
            None => Ok(Self { entries }),
        }
    }

    /// The entries for the checkpoint file.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// The entries of the epochs that start below `end`.
    pub(crate) fn entries_below(&self, end: i64) -> &[EpochEntry] {
        &self.entries[..self.entries.partition_point(|e| e.start_offset < end)]
    }

    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    pub fn earliest(&self) -> Option<EpochEntry> {
        self.entries.first().copied()
    }

    /// Records that `epoch` starts at `start_offset`. Removes entries that contradict it, because the batches in the
    /// log are authoritative.
    pub fn assign(&mut self, epoch: LeaderEpoch, start_offset: i64) {
        if epoch.known().is_none()
            || start_offset < 0
            || self.latest().is_some_and(|last| last.epoch == epoch)
        {
            return;
        }
        // A leader that wrote nothing left an entry at the log end offset. The older epoch before it is still valid,
        // and may continue.
        self.entries.retain(|e| e.epoch <= epoch && e.start_offset < start_offset);
        if self.latest().is_none_or(|last| last.epoch != epoch) {
            self.entries.push(EpochEntry { epoch, start_offset });
        }
    }

    /// Adds an epoch that a repaired batch reveals, or lowers its start. Other entries are never contradicted.
    pub fn restore(&mut self, entry: EpochEntry) {
        let at = self.entries.partition_point(|e| e.epoch < entry.epoch);
        let next = self.entries.get(at);
        let fits = self.entries[..at].last().is_none_or(|e| e.start_offset < entry.start_offset)
            && next.is_none_or(|e| entry.start_offset < e.start_offset);
        if fits && entry.epoch.known().is_some() {
            let replaced = usize::from(next.is_some_and(|e| e.epoch == entry.epoch));
            self.entries.splice(at..at + replaced, [entry]);
        }
    }

    /// Whether the history gives these batches another epoch, although theirs fits before the later entries.
    pub(crate) fn is_refuted_by(&self, EpochRun { epoch, offsets }: &EpochRun) -> bool {
        let differs = |offset| self.epoch_at(offset).is_some_and(|known| known != *epoch);
        let next = self.entries.get(self.entries_below(offsets.end).len());
        epoch.known().is_some()
            && (differs(offsets.start) || differs(offsets.end - 1))
            && next.is_none_or(|next| *epoch <= next.epoch)
    }

    /// Gives these batches their epoch, and keeps every entry that they do not contradict: compaction may have removed
    /// all batches of an epoch. A later epoch that started among the batches starts after them.
    pub(crate) fn overrule(&mut self, &EpochRun { epoch, offsets: Range { start, end } }: &EpochRun) {
        if epoch.known().is_none() || [start, end - 1].map(|at| self.epoch_at(at)) == [Some(epoch); 2] {
            return;
        }
        let later = self.entries.split_off(self.entries.partition_point(|e| e.epoch <= epoch));
        // The first batches of the epoch may be gone. A later start would hide that a follower has diverged.
        let known = self.entries.pop_if(|last| last.epoch == epoch);
        self.assign(epoch, known.map_or(start, |known| known.start_offset.min(start)));
        later.iter().for_each(|entry| self.assign(entry.epoch, entry.start_offset.max(end)));
    }

    /// The largest known epoch up to `epoch`, and its end offset: the start of the next epoch, or the log end offset.
    /// `None` if the epoch is undefined.
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: i64) -> Option<(LeaderEpoch, i64)> {
        let latest = self.latest().filter(|_| epoch.known().is_some())?;
        if epoch == latest.epoch {
            return Some((epoch, log_end));
        }
        let above = self.entries.partition_point(|e| e.epoch <= epoch);
        let end = self.entries.get(above)?.start_offset;
        match above.checked_sub(1) {
            Some(at) => Some((self.entries[at].epoch, end)),
            // The epoch is older than all entries: the follower's records end where the log begins.
            None => Some((epoch, end)),
        }
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: i64) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|e| e.start_offset <= offset);
        self.entries[..above].last().map(|e| e.epoch)
    }

    /// Removes epochs that start at or above `end_offset`.
    pub fn truncate_from_end(&mut self, end_offset: i64) {
        let keep = self.entries_below(end_offset).len();
        self.entries.truncate(keep);
    }

    /// Removes epochs below `start_offset`, but keeps the epoch of the last deleted record. A follower whose log ends
    /// with another epoch there has diverged.
    pub fn truncate_from_start(&mut self, start_offset: i64) {
        let last_deleted = start_offset - 1;
        let above = self.entries.partition_point(|e| e.start_offset <= last_deleted);
        let Some(at) = above.checked_sub(1) else { return };
        if at == 0 && self.entries[0].start_offset == last_deleted {
            return;
        }
        self.entries.drain(..at);
        self.entries[0].start_offset = last_deleted;
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::default();
        entries.iter().for_each(|(epoch, start_offset)| cache.assign(LeaderEpoch(*epoch), *start_offset));
        cache
    }

    #[test]
    fn replacing_an_empty_epoch_keeps_older_epochs() {
        let mut cache = cache(&[(1, 0), (3, 5), (4, 8)]);
        cache.assign(LeaderEpoch(3), 8);
        let left: Vec<_> = cache.entries().iter().map(|e| (e.epoch.0, e.start_offset)).collect();
        assert_eq!(left, [(1, 0), (3, 5)]);
    }

    #[test]
    fn batches_overrule_only_the_entries_that_they_contradict() {
        type Entries = &'static [(i32, i64)];
        let cases: [(&str, Entries, i32, Range<i64>, Entries); 5] = [
            ("a leader wrote nothing", &[(1, 0), (2, 4), (5, 6)], 1, 0..6, &[(1, 0), (5, 6)]),
            ("an epoch starts too early", &[(1, 0), (2, 4)], 1, 2..6, &[(1, 0), (2, 6)]),
            ("an epoch starts too late", &[(1, 0), (2, 4)], 2, 3..6, &[(1, 0), (2, 3)]),
            ("an epoch is missing", &[(1, 0), (5, 9)], 3, 4..9, &[(1, 0), (3, 4), (5, 9)]),
            ("compaction has removed batches", &[(1, 0), (2, 4), (3, 6)], 3, 8..9, &[(1, 0), (2, 4), (3, 6)]),
        ];
        for (name, before, epoch, offsets, after) in cases {
            let (mut history, run) = (cache(before), EpochRun { epoch: LeaderEpoch(epoch), offsets });
            assert_eq!(history.is_refuted_by(&run), before != after, "{name}");
            history.overrule(&run);
            assert_eq!(history.entries(), cache(after).entries(), "{name}");
        }
    }

    #[test]
    fn deleted_epochs_differ_from_unknown_epochs() {
        let mut within = cache(&[(1, 0), (4, 90)]);
        within.truncate_from_start(95);
        assert_eq!(within.end_offset_for(LeaderEpoch(3), 200), Some((LeaderEpoch(3), 94)));
        let mut between = cache(&[(1, 0), (3, 80), (4, 95)]);
        between.truncate_from_start(95);
        assert_eq!(between.end_offset_for(LeaderEpoch(3), 200), Some((LeaderEpoch(3), 95)));
    }
}
