//! The records of one partition that wait, without I/O or a clock.

use super::content::RecordContent;
use super::pending::NEVER;
use super::progress::ScheduleProgress;
use super::record::{DueRecord, KeyHash, ScheduledRecord};
use common::types::Offset;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use storage::batch::{
    BatchHeader, CursorEntry, Outcome, RawBatch, Record, RecordError, StoredBatch, UnreadableBatch,
};

/// The place at which a record counts: its own, or that of the marker that commits its transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Admission {
    pub position: Offset,
    pub offset: Offset,
}

/// The records that need no delivery any more: all that were admitted before `admitted`, and are due up to `due`.
///
/// Records are delivered in the order of their due times. Those that were due before the last delivered one when they
/// were admitted follow first, in the order of their admission. So both values never decrease while the clock does not,
/// and are enough to tell whether any record was delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    pub due: DueRecord,
    pub admitted: Admission,
}

/// The records that wait for their delivery. An unkeyed record takes about 25 bytes, and another one about 75.
#[derive(Debug)]
pub struct Schedule {
    delivered: Delivered,
    /// Earlier values of `delivered` that include more: the clock was set back since.
    ahead: Vec<Delivered>,
    /// Every batch before this offset is applied.
    applied: Offset,
    /// Due after `delivered.due`.
    waiting: BTreeSet<DueRecord>,
    /// Due earlier, but admitted later.
    late: BTreeMap<Admission, DueRecord>,
    /// The records of both with a key.
    keys: BTreeSet<(KeyHash, DueRecord)>,
    /// The records in `waiting` that are set aside.
    set_aside: BTreeMap<Offset, ScheduledRecord>,
    /// The records of open transactions, by producer id.
    transactions: HashMap<i64, Vec<ScheduledRecord>>,
    /// The last copies of old records. They do not count yet.
    copies: Vec<ScheduledRecord>,
    /// Timestamps from here on come from a clock that has jumped ahead.
    jumped_from: Option<i64>,
    jump_ms: i64,
    /// The records that were admitted with such a timestamp. Some may no longer wait.
    after_jump: BTreeSet<DueRecord>,
}

impl Delivered {
    fn contains(&self, record: DueRecord, admission: Admission) -> bool {
        admission < self.admitted && record <= self.due
    }
}

impl Schedule {
    /// Continues after the last progress in a log, without its pending batch.
    pub fn new(progress: &ScheduleProgress, log_start: Offset) -> Schedule {
        Schedule {
            delivered: progress.delivered,
            ahead: progress.ahead.clone(),
            applied: progress.needed_from.max(log_start),
            waiting: BTreeSet::new(),
            late: BTreeMap::new(),
            keys: BTreeSet::new(),
            set_aside: BTreeMap::new(),
            transactions: HashMap::new(),
            copies: vec![],
            jumped_from: None,
            jump_ms: 0,
            after_jump: BTreeSet::new(),
        }
    }

    /// [`Schedule::replay`] for a single batch.
    pub fn apply(&mut self, batch: &RawBatch) -> Result<Vec<Offset>, RecordError> {
        self.replay(CursorEntry::of(batch.clone())).map_err(|unreadable| unreadable.error)
    }

    /// Applies the next batch of the log, as far as it is readable. Returns the records with a malformed time.
    pub fn replay(&mut self, entry: CursorEntry) -> Result<Vec<Offset>, UnreadableBatch> {
        let start = std::mem::replace(&mut self.applied, entry.header().next_offset());
        match entry {
            // The records of a transaction are held until its marker.
            CursorEntry::Records(batch) | CursorEntry::Aborted(batch) => {
                return self.apply_records(&batch, start);
            }
            CursorEntry::Marker(header, outcome) => {
                let records = self.transactions.remove(&header.producer_id).unwrap_or_default();
                if outcome == Outcome::Commit {
                    records.iter().for_each(|record| self.admit(record, header.base_offset));
                }
            }
            CursorEntry::Control(batch) => self.apply_control(&batch, start)?,
            CursorEntry::Unreadable(batch) => return Err(batch),
        }
        Ok(vec![])
    }

    fn apply_records(&mut self, batch: &StoredBatch, start: Offset) -> Result<Vec<Offset>, UnreadableBatch> {
        let (header, mut malformed) = (batch.header(), vec![]);
        batch.visit(|record| {
            let Some(scheduled) = scheduled_from(start, header, record) else { return };
            if scheduled.is_malformed {
                malformed.push(record.offset);
            }
            if header.attributes.is_transactional() {
                self.transactions.entry(header.producer_id).or_default().push(scheduled);
            } else {
                self.admit(&scheduled, record.offset);
            }
        })?;
        Ok(malformed)
    }

    /// Applies progress or copies.
    fn apply_control(&mut self, batch: &StoredBatch, start: Offset) -> Result<(), UnreadableBatch> {
        let mut copies = vec![];
        batch.visit(|record| match ScheduleProgress::parse(record) {
            Some(progress) => {
                ScheduleProgress::replaced_by(record).into_iter().for_each(|replaced| self.remove(replaced));
                let held = std::mem::take(&mut self.copies);
                held.iter().filter(|_| progress.has_copies).for_each(|copy| self.admit(copy, record.offset));
            }
            None => copies.extend(scheduled_from(start, batch.header(), record)),
        })?;
        if !copies.is_empty() {
            self.copies = copies;
        }
        Ok(())
    }

    /// Applies the next record of the log, which must be a progress without copies.
    pub(super) fn skip_progress(&mut self) {
        self.applied += 1;
        self.copies = vec![];
    }

    fn admit(&mut self, record: &ScheduledRecord, position: Offset) {
        if record.is_cancellation {
            return self.cancel(record);
        }
        let admission = Admission { position, offset: record.at.offset };
        if self.ahead.iter().chain([&self.delivered]).any(|known| known.contains(record.at, admission)) {
            return;
        }
        if record.at > self.delivered.due {
            self.waiting.insert(record.at);
        } else {
            self.late.insert(admission, record.at);
        }
        self.keys.extend(record.keys().map(|key| (key, record.at)));
        if self.jumped_from.is_some_and(|from| record.timestamp >= from) {
            self.after_jump.insert(record.at);
        }
        if record.is_set_aside {
            self.set_aside.insert(record.at.offset, *record);
        }
    }

    fn remove(&mut self, record: DueRecord) {
        if !self.waiting.remove(&record) {
            self.late.retain(|_, late| *late != record);
        }
        if let Some(aside) = self.set_aside.remove(&record.offset) {
            aside.keys().for_each(|key| _ = self.keys.remove(&(key, record)));
        }
    }

    /// Removes the records that were deleted from the log.
    pub(crate) fn forget_before(&mut self, log_start: Offset) {
        let stays = |record: &DueRecord| record.offset >= log_start;
        self.waiting.retain(stays);
        self.late.retain(|_, record| stays(record));
        self.keys.retain(|(_, record)| stays(record));
        self.set_aside.retain(|_, record| stays(&record.at));
        for held in self.transactions.values_mut().chain([&mut self.copies]) {
            held.retain(|record| stays(&record.at));
        }
        self.applied = self.applied.max(log_start);
    }

    /// Removes the earlier records with the key, also those of open transactions, and copies.
    fn cancel(&mut self, cancellation: &ScheduledRecord) {
        let Some(key) = cancellation.key else { return };
        let end = cancellation.at.offset;
        let with_key = self.keys.range((key, DueRecord::MIN)..=(key, DueRecord::MAX));
        let earlier = with_key.map(|(_, record)| *record).filter(|record| record.offset < end);
        for record in earlier.collect::<Vec<_>>() {
            self.keys.remove(&(key, record));
            self.remove(record);
        }
        let stays = |held: &ScheduledRecord| {
            held.is_cancellation || held.keys().all(|own| own != key) || held.at.offset > end
        };
        self.transactions.values_mut().chain([&mut self.copies]).for_each(|held| held.retain(stays));
    }

    /// Must precede each delivery, because the clock may have been set back.
    pub(crate) fn note_time(&mut self, now_ms: i64) {
        if now_ms < self.delivered.due.due {
            self.set_back(now_ms);
        }
    }

    /// Must precede the replay of records that a clock which is `jump` ahead may have stamped. Returns `jump` in ms.
    pub(super) fn note_jump(&mut self, now_ms: i64, jump: std::time::Duration) -> i64 {
        let jump_ms = jump.as_millis() as i64;
        self.jumped_from = (jump_ms > 0).then_some(now_ms + jump_ms / 2);
        // A further jump must not make them due early. A smaller change is the drift of the clocks.
        if std::mem::replace(&mut self.jump_ms, jump_ms).abs_diff(jump_ms) > 60_000 {
            self.after_jump.clear();
        }
        jump_ms
    }

    /// At most `count` records that were stamped after the jump, and are due by this time of that clock.
    pub(super) fn due_after_jump(&mut self, until_ms: i64, count: usize) -> Vec<DueRecord> {
        while self.after_jump.first().is_some_and(|first| !self.waits(first)) {
            self.after_jump.pop_first();
        }
        let due = self.after_jump.iter().take_while(|record| record.due <= until_ms);
        due.filter(|record| self.waits(record)).take(count).copied().collect()
    }

    /// The records that are due by this time, in the order of their delivery.
    pub(crate) fn upcoming(&self, until_ms: i64) -> impl Iterator<Item = DueRecord> {
        let due = self.waiting.iter().take_while(move |record| record.due <= until_ms);
        self.late.values().chain(due).copied()
    }

    /// At most `count` of the [upcoming](Self::upcoming) records.
    pub(super) fn first_due(&self, until_ms: i64, count: usize) -> Vec<DueRecord> {
        self.upcoming(until_ms).take(count).collect()
    }

    /// The clock was set back, perhaps by a change of leader. Records that were admitted since the last delivery wait
    /// until they are due by this clock.
    fn set_back(&mut self, now_ms: i64) {
        // Without a delivery since the last time, the last value includes this one.
        if self.ahead.last().is_none_or(|last| last.admitted < self.delivered.admitted) {
            self.ahead.push(self.delivered);
        }
        let due = DueRecord { due: now_ms, offset: Offset::MAX };
        self.delivered.due = due;
        let late = std::mem::take(&mut self.late).into_iter();
        let (late, waiting): (BTreeMap<_, _>, BTreeMap<_, _>) = late.partition(|(_, record)| *record <= due);
        self.late = late;
        self.waiting.extend(waiting.into_values());
    }

    /// The state once the first `count` due records are delivered. `due` is the last of them.
    pub fn after(&self, count: usize, due: DueRecord) -> Delivered {
        match self.late.keys().nth(count) {
            Some(next) => Delivered { admitted: *next, ..self.delivered },
            None => Delivered {
                admitted: Admission { position: self.applied, offset: 0 },
                due: due.max(self.delivered.due),
            },
        }
    }

    /// The records that are delivered in the state `after`, and not yet in this one.
    pub fn until(&self, after: &Delivered) -> Vec<DueRecord> {
        let late = self.late.range(..after.admitted).map(|(_, record)| *record);
        late.chain(self.waiting.range(..=after.due).copied()).collect()
    }

    /// The records in the older half of the log, the oldest one last. None if they are no small part of it, or if the
    /// log has fewer than `min_log` records.
    pub fn old(&self, min_log: Offset) -> Vec<DueRecord> {
        let first = self.needed_from();
        let half = (self.applied - first) / 2;
        if self.applied - first < min_log || !self.late.is_empty() || self.has_held_cancellation() {
            return vec![];
        }
        // Records of open transactions cannot be copied, and stay behind the old ones.
        let end = self.held().min().unwrap_or(Offset::MAX).min(first + half);
        let mut old: Vec<_> = self.waiting.iter().copied().filter(|record| record.offset < end).collect();
        if old.len() as i64 > half / 2 {
            return vec![];
        }
        old.sort_unstable_by_key(|record| Reverse(record.offset));
        old
    }

    pub fn waits(&self, record: &DueRecord) -> bool {
        self.waiting.contains(record)
    }

    /// Whether the last copies can count instead of these records. A cancellation that came between them, or is not
    /// committed yet, would not apply to the copies.
    pub fn can_replace(&self, old: &[DueRecord]) -> bool {
        !self.has_held_cancellation() && old.iter().all(|record| self.waits(record))
    }

    /// Removes records whose copies count from the next progress on. `keys` are those of them with a key.
    pub(crate) fn replaced(&mut self, old: &[DueRecord], keys: &[(KeyHash, DueRecord)]) {
        old.iter().for_each(|record| self.remove(*record));
        keys.iter().for_each(|key| _ = self.keys.remove(key));
    }

    /// Removes delivered records. `keys` are those of them with a key.
    pub(crate) fn delivered(&mut self, after: Delivered, keys: &[(KeyHash, DueRecord)]) {
        self.late = self.late.split_off(&after.admitted);
        self.waiting = self.waiting.split_off(&after.due);
        self.waiting.remove(&after.due);
        keys.iter().for_each(|key| _ = self.keys.remove(key));
        self.delivered = after;
        self.ahead.retain(|ahead| ahead.due > after.due);
    }

    pub fn applied(&self) -> Offset {
        self.applied
    }

    /// The progress without a pending batch.
    pub fn progress(&self, needed_from: Offset) -> ScheduleProgress {
        ScheduleProgress {
            needed_from,
            applied: self.applied,
            delivered: self.delivered,
            ahead: self.ahead.clone(),
            pending: None,
            has_copies: false,
        }
    }

    /// The number of records that wait, without those that are set aside.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.late.len() - self.set_aside()
    }

    pub fn set_aside(&self) -> usize {
        self.set_aside.len()
    }

    /// The number of records and cancellations in open transactions.
    pub fn uncommitted(&self) -> usize {
        self.transactions.values().map(Vec::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The next record for the target.
    pub fn next_due(&self) -> Option<DueRecord> {
        self.upcoming(NEVER - 1).next()
    }

    /// The records that wait or are set aside, in the order of their due times.
    pub fn waiting(&self) -> Vec<DueRecord> {
        let mut waiting: Vec<_> = self.late.values().chain(&self.waiting).copied().collect();
        waiting.sort();
        waiting
    }

    /// No record before this offset is needed. Looks at every record.
    pub fn needed_from(&self) -> Offset {
        let waiting = self.waiting.iter().chain(self.late.values()).map(|record| record.offset);
        waiting.chain(self.held()).min().unwrap_or(self.applied)
    }

    /// The offsets of records that do not count yet.
    fn held(&self) -> impl Iterator<Item = Offset> {
        self.transactions.values().chain([&self.copies]).flatten().map(|record| record.at.offset)
    }

    fn has_held_cancellation(&self) -> bool {
        self.transactions.values().flatten().any(|record| record.is_cancellation)
    }
}

/// `None` before `start`: the first batch can begin with records that do not wait.
fn scheduled_from(start: Offset, header: &BatchHeader, record: &Record<'_>) -> Option<ScheduledRecord> {
    let content = RecordContent::of(header, record)?;
    (record.offset >= start).then(|| ScheduledRecord::of(record.offset, &content))
}
