//! History of what clients did and observed. Each event is checked when it is recorded.

use crate::client::share_group::{PARTITIONS, TOPIC};
use crate::invariants::acknowledged::{Acknowledged, Log};
use crate::invariants::committed::{self, Members};
use crate::invariants::deleted::Deleted;
use crate::invariants::reminders::Reminders;
use crate::invariants::shares::{RecordRequest, Shares};
use crate::invariants::shown::Shown;
use crate::invariants::transactions::{Copies, Reads};
use crate::invariants::watermark::Watermarks;
use crate::machine::Time;
use crate::trace::Trace;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use transport::messages::share_fetch_response::AcquiredRecords;

/// Topic name and partition.
pub type Name = (String, i32);

/// A clone shares the same state.
#[derive(Clone)]
pub struct History {
    facts: Arc<Mutex<Facts>>,
    time: Time,
    trace: Trace,
}

#[derive(Default)]
struct Facts {
    acknowledged: Acknowledged,
    shown: Shown,
    watermarks: Watermarks,
    deleted: Deleted,
    /// Records returned by the final read, which starts at the log start offset.
    final_read: Option<Shown>,
    violations: Vec<String>,
    finished: usize,
    /// Consumers whose final read is complete.
    final_reads: usize,
    /// By transactional id.
    copies: BTreeMap<String, Copies>,
    committed_reads: Reads,
    members: Members,
    shares: Shares,
    reminders: Reminders,
    commits: u64,
    generations: u64,
    given_up: u64,
    deletions: u64,
}

/// Totals, printed with the outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    pub acknowledged: usize,
    pub shown: usize,
    pub commits: u64,
    /// Partitions assigned to group members.
    pub generations: u64,
    /// Producers that ended with unknown outcomes.
    pub given_up: u64,
    /// Completed DeleteRecords requests.
    pub deletions: u64,
    /// Records delivered to the members of the share group, with repetitions.
    pub deliveries: usize,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { acknowledged, shown, commits, generations, given_up, deletions, deliveries } = self;
        write!(
            f,
            "{acknowledged} records acknowledged, {shown} shown, {commits} commits seen, {generations} partitions given to members, {given_up} producers gave up, {deletions} deletions, {deliveries} deliveries to the share group"
        )
    }
}

impl History {
    pub fn new(time: Time, trace: Trace) -> History {
        History { facts: Arc::default(), time, trace }
    }

    /// Returns unique values that `producer` is about to send.
    pub fn new_values(&self, topic: &str, partition: i32, producer: i64, count: usize) -> Vec<u64> {
        self.facts.lock().acknowledged.new_values((topic.to_owned(), partition), producer, count)
    }

    /// A batch was acknowledged, with the offset of its first record if the response had one.
    pub fn acknowledged(&self, topic: &str, partition: i32, offset: Option<i64>, values: &[u64]) {
        self.trace.note(self.time.now(), &(topic, partition, offset, values));
        let facts = &mut *self.facts.lock();
        let violation = facts.acknowledged.acknowledged((topic.to_owned(), partition), offset, values);
        facts.violations.extend(violation);
    }

    /// The acknowledgement of a later batch implies that this one is stored within `offsets`.
    pub fn implied(&self, topic: &str, partition: i32, offsets: Range<i64>, values: &[u64]) {
        self.acknowledged(topic, partition, None, values);
        self.facts.lock().acknowledged.implied((topic.to_owned(), partition), offsets, values[0]);
    }

    /// A consumer received a record.
    pub fn shown(&self, topic: &str, partition: i32, offset: i64, value: Option<u64>) {
        self.trace.note(self.time.now(), &(topic, partition, offset, value));
        let facts = &mut *self.facts.lock();
        let name = (topic.to_owned(), partition);
        let violation = facts.shown.shown(name.clone(), offset, value);
        let again = facts.final_read.as_mut().and_then(|last| last.shown(name, offset, value));
        let early = value.and_then(|value| facts.reminders.shown(value, self.time.now()));
        facts.violations.extend(violation.or(again).or(early));
    }

    /// Whether consumers have received all these values.
    pub fn has_shown(&self, topic: &str, partition: i32, values: &[u64]) -> bool {
        self.facts.lock().shown.has(&(topic.to_owned(), partition), values)
    }

    pub fn consumed_partitions(&self) -> Vec<Name> {
        self.facts.lock().shown.records().keys().cloned().collect()
    }

    /// An offset at which a copy of a partition differs from the consumed records. Either may lack deleted records.
    pub fn first_difference(&self, name: &Name, copy: &Log) -> Option<i64> {
        let facts = self.facts.lock();
        let consumed = &facts.shown.records()[name];
        (0..facts.shown.end(name)).find(|offset| match (consumed.get(offset), copy.get(offset)) {
            (Some(_), None) | (None, Some(_)) => !facts.deleted.may_be_deleted(name, *offset),
            (original, copied) => original != copied,
        })
    }

    /// A client is about to schedule a record. It must not be delivered in the next `ahead` ms.
    pub fn scheduled(&self, value: u64, ahead: i64) {
        self.facts.lock().reminders.scheduled(value, self.time.now().saturating_add_signed(ahead));
    }

    /// The cancellation of a scheduled record was acknowledged.
    pub fn cancelled(&self, value: u64) {
        self.facts.lock().reminders.cancelled(value, self.time.now());
    }

    /// The leader of `epoch` returned a high watermark in a Fetch response.
    pub fn fetched(&self, topic: &str, partition: i32, epoch: i32, watermark: i64) {
        self.trace.note(self.time.now(), &(topic, partition, epoch, watermark));
        let facts = &mut *self.facts.lock();
        let violation = facts.watermarks.fetched(&(topic.to_owned(), partition), epoch, watermark);
        facts.violations.extend(violation);
    }

    /// The leader of `epoch` returned the latest offset in a ListOffsets response.
    pub fn listed(&self, topic: &str, partition: i32, epoch: i32, watermark: i64) {
        self.trace.note(self.time.now(), &(topic, partition, epoch, watermark));
        let facts = &mut *self.facts.lock();
        let violation = facts.watermarks.listed(&(topic.to_owned(), partition), epoch, watermark);
        facts.violations.extend(violation);
    }

    /// A client is about to delete the records below `before`.
    pub fn deleting(&self, topic: &str, partition: i32, before: i64) {
        self.facts.lock().deleted.asked((topic.to_owned(), partition), before);
    }

    /// The deletion was acknowledged.
    pub fn deleted(&self, topic: &str, partition: i32, before: i64) {
        self.trace.note(self.time.now(), &(topic, partition, before));
        let facts = &mut *self.facts.lock();
        facts.deletions += 1;
        facts.deleted.certain((topic.to_owned(), partition), before);
    }

    /// A leader returned `start` as its log start offset.
    pub fn begins(&self, topic: &str, partition: i32, start: i64) {
        let facts = &mut *self.facts.lock();
        let name = (topic.to_owned(), partition);
        let mut violation = facts.deleted.check_start(&name, start);
        if let Some(last) = &mut facts.final_read {
            // Records may still be deleted during the final read.
            last.forget(&name, start);
            violation = violation.or(facts.deleted.check_final_start(name, start));
        }
        facts.violations.extend(violation);
    }

    /// A producer's oldest unacknowledged batch, which lies at `min_offset` or later, was refused for its sequence.
    pub fn out_of_sequence(&self, topic: &str, partition: i32, min_offset: i64) {
        let (name, facts) = ((topic.to_owned(), partition), &mut *self.facts.lock());
        if !facts.deleted.may_be_deleted(&name, min_offset) {
            facts.violations.push(format!("{name:?}: a retry gets OUT_OF_ORDER_SEQUENCE_NUMBER"));
        }
    }

    /// A producer ended without knowing the outcome of its last batches.
    pub fn gave_up(&self, topic: &str, partition: i32, producer: i64) {
        self.trace.note(self.time.now(), &(topic, partition, producer));
        let facts = &mut *self.facts.lock();
        facts.given_up += 1;
        facts.acknowledged.gave_up((topic.to_owned(), partition), producer);
    }

    /// A coordinator returned the offset `found`; `certain` was committed.
    pub fn committed(&self, group: &str, certain: i64, found: i64) {
        self.trace.note(self.time.now(), &(group, certain, found));
        let facts = &mut *self.facts.lock();
        facts.commits += 1;
        facts.violations.extend(committed::check(group, certain, found));
    }

    /// A group member is about to commit an offset.
    pub fn attempted(&self, group: &str, partition: u8, offset: i64) {
        self.facts.lock().members.attempted(group, partition, offset);
    }

    /// The commit of a group member was acknowledged.
    pub fn certain(&self, group: &str, generation: i32, partition: u8, offset: i64) {
        self.trace.note(self.time.now(), &(group, partition, offset));
        let facts = &mut *self.facts.lock();
        facts.commits += 1;
        facts.members.certain(group, generation, partition, offset);
    }

    /// A member of `generation` read the committed offset of a partition assigned to it.
    pub fn found(&self, group: &str, generation: i32, partition: u8, offset: i64) {
        self.trace.note(self.time.now(), &(group, partition, offset));
        let facts = &mut *self.facts.lock();
        facts.generations += 1;
        let violation = facts.members.found(group, generation, partition, offset);
        facts.violations.extend(violation);
    }

    /// An event of the share group, at the present time.
    pub fn shared<T>(&self, event: impl FnOnce(&mut Shares, u64) -> T) -> T {
        event(&mut self.facts.lock().shares, self.time.now())
    }

    /// A member of the share group received records.
    pub fn delivered(&self, request: &RecordRequest, acquired: &AcquiredRecords) {
        let now = self.time.now();
        let AcquiredRecords { first_offset, last_offset, delivery_count, .. } = acquired;
        self.trace.note(now, &(request.partition, first_offset, last_offset, delivery_count));
        let facts = &mut *self.facts.lock();
        let name = (TOPIC.to_owned(), request.partition);
        for offset in *first_offset..=*last_offset {
            let violation = facts.shares.delivered(request, offset, *delivery_count, now);
            // The acknowledgement of a deleted record succeeds, whoever has the record.
            let violation = violation.filter(|_| !facts.deleted.may_be_deleted(&name, offset));
            facts.violations.extend(violation.map(|what| format!("{name:?}: {what}")));
        }
    }

    /// Partition and offset of the records that the share group must still deliver.
    pub fn unfinished(&self) -> Vec<(i32, i64)> {
        self.shared_records(|shares, partition, offset| !shares.has_ended(partition, offset))
    }

    /// Partition and offset of the records that no member of the share group has accepted.
    pub fn unaccepted(&self) -> Vec<(i32, i64)> {
        self.shared_records(|shares, partition, offset| !shares.may_be_accepted(partition, offset))
    }

    /// Records of the share group's topic that no client has tried to delete.
    fn shared_records(&self, wanted: impl Fn(&Shares, i32, i64) -> bool) -> Vec<(i32, i64)> {
        let facts = self.facts.lock();
        let mut found = vec![];
        for partition in 0..PARTITIONS {
            let name = (TOPIC.to_owned(), partition);
            let offsets = facts.acknowledged.offsets(&name);
            let kept = offsets.filter(|offset| !facts.deleted.may_be_deleted(&name, *offset));
            let wanted = kept.filter(|offset| wanted(&facts.shares, partition, *offset));
            found.extend(wanted.map(|offset| (partition, offset)));
        }
        found
    }

    pub fn violated(&self, what: String) {
        self.facts.lock().violations.push(what);
    }

    /// A client has finished its work.
    pub fn finished(&self) {
        self.facts.lock().finished += 1;
    }

    pub fn finished_clients(&self) -> usize {
        self.facts.lock().finished
    }

    /// From now on consumers read everything once more.
    pub fn start_final_read(&self) {
        self.facts.lock().final_read = Some(Shown::default());
    }

    /// Lower bound of the partition's end: above every offset that was acknowledged, consumed or reported as
    /// committed.
    pub fn known_end(&self, topic: &str, partition: i32) -> i64 {
        let facts = self.facts.lock();
        let name = (topic.to_owned(), partition);
        facts.acknowledged.end(&name).max(facts.shown.end(&name)).max(facts.watermarks.end(&name))
    }

    /// A consumer has read everything once more.
    pub fn final_read_done(&self) {
        self.facts.lock().final_reads += 1;
    }

    pub fn final_reads(&self) -> usize {
        self.facts.lock().final_reads
    }

    /// All transactions of a transactional id have ended.
    pub fn copied(&self, id: String, copies: Copies) {
        self.facts.lock().copies.insert(id, copies);
    }

    /// A consumer with `read_committed` saw these records in a partition of the copiers.
    pub fn read_committed(&self, partition: i32, values: Vec<u64>) {
        self.trace.note(self.time.now(), &(partition, &values));
        self.facts.lock().committed_reads.add(partition, values);
    }

    /// Compares the acknowledged and consumed records with the final read.
    pub fn check_end(&self) {
        let facts = &mut *self.facts.lock();
        let Some(last) = &facts.final_read else { return };
        facts.violations.extend(facts.acknowledged.compare(last.records(), &facts.deleted));
        facts.violations.extend(facts.acknowledged.overtaken(facts.shown.records()));
        facts.violations.extend(facts.shown.not_in(last, &facts.deleted));
        facts.violations.extend(facts.committed_reads.check(&facts.copies));
    }

    /// All violations so far.
    pub fn violations(&self) -> Vec<String> {
        let at = self.time.now();
        self.facts.lock().violations.iter().map(|what| format!("by {at} ms: {what}")).collect()
    }

    pub fn counts(&self) -> Counts {
        let facts = self.facts.lock();
        Counts {
            acknowledged: facts.acknowledged.count(),
            shown: facts.shown.count(),
            commits: facts.commits,
            generations: facts.generations,
            given_up: facts.given_up,
            deletions: facts.deletions,
            deliveries: facts.shares.deliveries,
        }
    }
}
