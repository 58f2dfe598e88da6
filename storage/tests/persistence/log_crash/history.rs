//! The appended batches, and the possible states of the log after a crash.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use storage::batch::{BatchHeader, EndTxn, RawBatch, records};
use storage::epochs::LeaderEpoch;
use storage::index::AbortedTxn;
use storage::producers::Producers;

/// A batch as stored in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    pub header: BatchHeader,
    pub marker: Option<EndTxn>,
    pub bytes: Bytes,
}

impl Batch {
    pub fn new(bytes: Bytes) -> Batch {
        let raw = RawBatch::first(&bytes).unwrap();
        raw.check_crc().unwrap();
        let marker = (raw.header.attributes.is_control() && raw.header.count > 0).then(|| {
            let records = records(&raw, 4096).unwrap();
            EndTxn::parse(&records.iter().next().unwrap().unwrap()).unwrap()
        });
        Batch { header: raw.header, marker, bytes }
    }

    pub fn next_offset(&self) -> i64 {
        self.header.next_offset()
    }

    /// The timestamp and offset of each record.
    pub fn times(&self) -> Vec<(i64, i64)> {
        let records = records(&RawBatch::first(&self.bytes).unwrap(), 4096).unwrap();
        records.iter().map(|record| record.unwrap()).map(|record| (record.timestamp, record.offset)).collect()
    }

    /// The key and offset of each record.
    fn keys(&self) -> Vec<(Option<u8>, i64)> {
        let records = records(&RawBatch::first(&self.bytes).unwrap(), 4096).unwrap();
        let records = records.iter().map(|record| record.unwrap());
        records.map(|record| (record.key.map(|key| key[0]), record.offset)).collect()
    }

    /// The part of the header that compaction never changes.
    fn identity(&self) -> (i64, i64, LeaderEpoch) {
        (self.header.base_offset, self.next_offset(), self.header.partition_leader_epoch)
    }
}

/// All appended batches in order, the durable ones, and truncated or failed batches that may still exist.
/// Batches stay here when the log has compacted them away.
#[derive(Debug, Default)]
pub struct History {
    pub batches: Vec<Batch>,
    /// Number of leading batches that every crash must preserve.
    durable: usize,
    /// Alternative states after a crash. A failed write may have reached the disk, and a truncation may not.
    others: Vec<Vec<Batch>>,
    /// The end of all offsets ever used.
    highest: i64,
    /// The highest log start offset so far.
    pub raised: i64,
    /// The offset at which the log began after it was last emptied.
    pub origin: i64,
    /// Batches below this offset may be compacted.
    pub seen_by_cleaner: i64,
}

impl History {
    /// The number of batches that are completely below `offset`.
    pub fn count_below(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.next_offset() <= offset)
    }

    pub fn appended(&mut self, batch: Batch) {
        self.highest = self.highest.max(batch.next_offset());
        self.batches.push(batch);
    }

    /// Records an append that failed on the disk.
    pub fn failed(&mut self, tail: Vec<Batch>) {
        self.highest = tail.iter().map(Batch::next_offset).fold(self.highest, i64::max);
        self.others.push([self.batches.clone(), tail].concat());
    }

    /// Records that everything below `offset` was synced. A sync covers the log as of its start.
    pub fn synced(&mut self, offset: i64) {
        self.durable = self.durable.max(self.count_below(offset));
        if self.durable == self.batches.len() {
            self.others.clear();
        }
    }

    /// Records a truncation. Unless it is `durable`, a crash may undo it.
    pub fn truncated(&mut self, offset: i64, is_durable: bool) {
        let kept = self.count_below(offset);
        if is_durable && kept < self.batches.len() {
            self.others.clear();
        } else if !is_durable {
            self.others.push(self.batches.clone());
        }
        self.batches.truncate(kept);
        self.durable = self.durable.min(kept);
    }

    /// Records that the log is about to start again at `offset`. A crash may leave any prefix of it.
    pub fn begin_emptying(&mut self, offset: i64) {
        self.highest = self.highest.max(offset);
        self.durable = 0;
    }

    pub fn emptied(&mut self, offset: i64) {
        *self = History { highest: self.highest, raised: offset, origin: offset, ..History::default() };
    }

    pub fn durable_end(&self, empty: i64) -> i64 {
        self.batches[..self.durable].last().map_or(empty, Batch::next_offset)
    }

    /// Checks the batches `found` at the log's `offsets` after a restart: durable batches must be present, and unknown
    /// ones must not.
    pub fn check_survivors(&mut self, found: &[Batch], offsets: Range<i64>) {
        let log_start = offsets.start;
        let mut states = std::iter::once(&self.batches).chain(&self.others);
        let Some(kept) = states.find_map(|all| self.prefix_for(found, all, log_start)) else {
            panic!(
                "not a prefix of the appended batches\nfound {}\nappended {}",
                list(found),
                list(&self.batches)
            );
        };
        let durable = self.durable_end(log_start).max(log_start);
        let end = found.last().map_or(log_start, Batch::next_offset);
        assert!(end >= durable || durable <= self.raised, "synced up to {durable}, found up to {end}");
        // A segment that a follower began after a gap may have survived without its first batch.
        assert!((end..=self.highest).contains(&offsets.end), "the log ends at {}", offsets.end);
        self.batches = kept.to_vec();
        self.durable = self.durable.min(self.batches.len());
        self.seen_by_cleaner = self.seen_by_cleaner.min(offsets.end);
        self.raised = self.raised.min(offsets.end);
    }

    /// Records that the survivors came from the device. After a kill, it may still hold a write that was undone.
    pub fn read_from_device(&mut self) {
        self.others.clear();
    }

    /// Whether `found` begins with all batches at these offsets.
    pub fn is_copied(&self, found: &[Batch], offsets: Range<i64>) -> bool {
        let below_end = &found[..found.partition_point(|batch| batch.next_offset() <= offsets.end)];
        let copied = self.prefix_for(below_end, &self.batches, offsets.start);
        copied.is_some_and(|copied| copied.len() >= self.count_below(offsets.end))
    }

    /// The prefix of `all` of which deletion and compaction can have left `found`.
    fn prefix_for<'a>(&self, found: &[Batch], all: &'a [Batch], log_start: i64) -> Option<&'a [Batch]> {
        let may_be_compacted = |batch: &Batch| batch.next_offset() <= self.seen_by_cleaner;
        let mut count = all.partition_point(|batch| batch.next_offset() <= log_start);
        for batch in found {
            let is_removed = |old: &&Batch| may_be_compacted(old) && old.identity() < batch.identity();
            count += all[count..].iter().take_while(is_removed).count();
            all.get(count)
                .filter(|old| *old == batch || may_be_compacted(old) && old.identity() == batch.identity())?;
            count += 1;
        }
        Some(&all[..count])
    }

    /// Compaction keeps the latest record of each key, unless that belongs to a transaction.
    pub fn check_latest_records(&self, found: &[Batch], log_start: i64) {
        if self.seen_by_cleaner == 0 {
            return;
        }
        let mut latest = BTreeMap::new();
        for batch in self.batches.iter().filter(|batch| batch.marker.is_none()) {
            let is_plain = !batch.header.attributes.is_transactional();
            latest.extend(batch.keys().into_iter().map(|(key, offset)| (key, is_plain.then_some(offset))));
        }
        let stored: Vec<i64> = found.iter().flat_map(Batch::keys).map(|(_, offset)| offset).collect();
        for offset in latest.into_values().flatten().filter(|offset| *offset >= log_start.max(self.raised)) {
            assert!(stored.contains(&offset), "the latest record of a key is missing at {offset}");
        }
    }

    /// The expected producer state and aborted transactions.
    pub fn producers(&self) -> (Producers, Vec<AbortedTxn>) {
        let mut producers = Producers::starting_at(0);
        let aborted =
            self.batches.iter().filter_map(|batch| producers.apply(&batch.header, batch.marker)).collect();
        (producers, aborted)
    }
}

pub fn list(batches: &[Batch]) -> String {
    let text = |batch: &Batch| format!("{}+{}", batch.header.base_offset, batch.bytes.len());
    batches.iter().map(text).collect::<Vec<_>>().join(" ")
}
