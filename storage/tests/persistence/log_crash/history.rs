//! The appended batches, and the possible states of the log after a crash.

use bytes::Bytes;
use storage::batch::{BatchHeader, EndTxn, RawBatch, records};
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
        let marker = raw.header.attributes.is_control().then(|| {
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
}

/// All appended batches in order, the durable ones, and truncated or failed batches that may still exist.
#[derive(Debug, Default)]
pub struct History {
    pub batches: Vec<Batch>,
    /// Number of leading batches that every crash must preserve.
    durable: usize,
    /// Alternative states after a crash. A failed write may have reached the disk, and a truncation may not.
    others: Vec<Vec<Batch>>,
    /// The end of all offsets ever used.
    pub highest: i64,
    /// The highest log start offset so far.
    pub raised: i64,
}

impl History {
    pub fn end(&self, empty: i64) -> i64 {
        self.batches.last().map_or(empty, Batch::next_offset)
    }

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

    pub fn durable_end(&self, empty: i64) -> i64 {
        self.batches[..self.durable].last().map_or(empty, Batch::next_offset)
    }

    /// Checks the batches `found` from `log_start` on after a crash: durable batches must be present, and unknown ones
    /// must not.
    pub fn check_survivors(&mut self, found: &[Batch], log_start: i64) {
        let visible = |batches: &[Batch]| batches.partition_point(|batch| batch.next_offset() <= log_start);
        let fits = |all: &Vec<Batch>| all[visible(all)..].starts_with(found);
        let Some(whole) = std::iter::once(&self.batches).chain(&self.others).find(|all| fits(all)) else {
            panic!(
                "not a prefix of the appended batches\nfound {}\nappended {}",
                list(found),
                list(&self.batches)
            );
        };
        let kept = visible(whole) + found.len();
        let durable = self.durable_end(log_start).max(log_start);
        let end = found.last().map_or(log_start, Batch::next_offset);
        assert!(end >= durable || durable <= self.raised, "synced up to {durable}, found up to {end}");
        self.batches = whole[..kept].to_vec();
        self.others.clear();
        self.durable = self.durable.min(kept);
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
