//! Reads pending records ahead of their delivery.
//!
//! If due times are in random order, the records of one delivery are spread over the whole log. One pass over the log
//! therefore loads a window of the next records. The window grows with the bytes that the last pass had to read, so a
//! backlog takes a few passes whatever its order, and one in sorted order needs hardly any memory.

use super::copies::{LoadedRecord, MAX_COPY_BYTES};
use super::deliveries::log_unreadable;
use super::host::ScheduleHost;
use super::pending::PendingRecord;
use super::reads::read_entries;
use super::record::DueRecord;
use super::state::Schedule;
use super::window::{ENTRY_BYTES, RecordWindow, WindowEntry, memory};
use common::types::{ErrorCode, Offset};
use storage::batch::{CursorEntry, Record, UnreadableBatch};
use storage::sync::Mutex;

/// Bytes per read. The wanted records may be far from each other.
const READ_BYTES: u64 = 64 << 10;
/// The intended ratio of the bytes that a pass reads to those that it keeps.
const READ_AMPLIFICATION: usize = 2;
/// The window that a partition gets even if the budget is used up.
const MIN_WINDOW_BYTES: usize = MAX_COPY_BYTES;
/// Records that are due later than this are not read ahead.
const HORIZON_MS: i64 = 600_000;

/// The bytes that the partitions of a broker may still use for their windows.
pub struct ReadAheadBudget(Mutex<usize>);

pub(super) struct ReadAhead<'a, H: ScheduleHost> {
    host: &'a H,
    loaded: RecordWindow,
    /// The bytes that are taken from the budget.
    reserved: usize,
    /// The wanted size of the next window.
    window_bytes: usize,
    /// The mean memory of the records that were loaded last.
    record_bytes: usize,
    /// The number of deliveries after which the window is used up.
    records_left: usize,
    /// The bytes that may be read for records outside of the window, before a new window is the cheaper choice.
    misses_left: usize,
}

/// The outcome of [`load`].
pub(super) struct Pass {
    /// The contents of the first wanted records.
    records: Vec<WindowEntry>,
    /// The memory of `records`, and its limit.
    bytes: usize,
    max_bytes: usize,
    read_bytes: usize,
}

impl ReadAheadBudget {
    pub fn new(bytes: usize) -> ReadAheadBudget {
        ReadAheadBudget(Mutex::new(bytes))
    }
}

impl<'a, H: ScheduleHost> ReadAhead<'a, H> {
    pub fn new(host: &'a H) -> ReadAhead<'a, H> {
        ReadAhead {
            host,
            loaded: RecordWindow::default(),
            reserved: 0,
            window_bytes: MIN_WINDOW_BYTES,
            record_bytes: ENTRY_BYTES,
            records_left: 0,
            misses_left: 0,
        }
    }

    /// Loads enough of the due records for a batch, and at least the first one.
    pub async fn prepare(
        &mut self,
        due: &[DueRecord],
        schedule: &Schedule,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        let (ready, ready_bytes) = self.loaded.measure_ready(due);
        if ready == due.len() || ready_bytes >= MAX_COPY_BYTES {
            return Ok(());
        }
        let is_used_up = self.records_left <= ready || self.misses_left == 0;
        if is_used_up || self.loaded.bytes() > self.reserved + 2 * MIN_WINDOW_BYTES {
            return self.next_window(schedule, now_ms).await;
        }
        let read_bytes = self.add(due, schedule.applied(), MAX_COPY_BYTES).await?;
        self.misses_left = self.misses_left.saturating_sub(read_bytes);
        Ok(())
    }

    /// The due records up to the first one that is not loaded.
    pub fn ready(&self, due: &[DueRecord]) -> Vec<LoadedRecord<'_>> {
        self.loaded.ready(due)
    }

    pub fn remove(&mut self, done: &[DueRecord]) {
        self.loaded.remove(done);
        self.records_left = self.records_left.saturating_sub(done.len());
    }

    /// Frees the memory if no record is due soon.
    pub(crate) fn release_if_idle(&mut self, until_due_ms: Option<i64>) {
        if until_due_ms.is_none_or(|ms| ms > HORIZON_MS) {
            *self = ReadAhead::new(self.host);
        }
    }

    async fn next_window(&mut self, schedule: &Schedule, now_ms: i64) -> Result<(), ErrorCode> {
        self.reserve(self.window_bytes);
        let max_bytes = MIN_WINDOW_BYTES + self.reserved;
        let window = schedule.first_due(now_ms.saturating_add(HORIZON_MS), 1 + max_bytes / self.record_bytes);
        // This also drops the records that were cancelled.
        self.loaded.keep(&window, max_bytes);
        let room = max_bytes.saturating_sub(self.loaded.bytes()).max(MAX_COPY_BYTES);
        let read_bytes = self.add(&window, schedule.applied(), room).await?;
        self.reserve(self.loaded.bytes());
        self.window_bytes = (read_bytes / READ_AMPLIFICATION).max(self.window_bytes / 2);
        (self.records_left, self.misses_left) = (self.loaded.count(), read_bytes.max(self.loaded.bytes()));
        Ok(())
    }

    /// Loads the first missing ones of these records. Returns the bytes that were read.
    async fn add(&mut self, wanted: &[DueRecord], end: Offset, max_bytes: usize) -> Result<usize, ErrorCode> {
        let missing = self.loaded.missing(wanted);
        let Pass { records, read_bytes, .. } = load(self.host, &missing, end, max_bytes).await?;
        let (before, count) = (self.loaded.bytes(), records.len());
        self.loaded.fill(&missing, records);
        self.record_bytes = (self.loaded.bytes() - before).checked_div(count).unwrap_or(self.record_bytes);
        Ok(read_bytes)
    }

    /// Adjusts the reservation to a window of this size, as far as the budget allows.
    fn reserve(&mut self, window_bytes: usize) {
        let mut free = self.host.read_ahead_budget().0.lock();
        *free += self.reserved;
        self.reserved = window_bytes.saturating_sub(MIN_WINDOW_BYTES).min(*free);
        *free -= self.reserved;
    }
}

impl<H: ScheduleHost> Drop for ReadAhead<'_, H> {
    fn drop(&mut self) {
        self.reserve(0);
    }
}

impl Pass {
    fn new(wanted: usize, max_bytes: usize) -> Pass {
        Pass { records: vec![None; wanted], bytes: 0, max_bytes, read_bytes: 0 }
    }

    /// Keeps the wanted records of a batch, and drops those of the highest ranks if they do not fit.
    fn visit(&mut self, entry: CursorEntry, mut wanted: &[(Offset, usize)]) -> Result<(), UnreadableBatch> {
        let header = *entry.header();
        self.read_bytes += header.size();
        if wanted.is_empty() {
            return Ok(());
        }
        let keep_wanted = |record: &Record<'_>| {
            if let Some(&(offset, rank)) = take_below(&mut wanted, record.offset + 1).last()
                && offset == record.offset
                && let Some(slot) = self.records.get_mut(rank)
                && let Some(pending) = PendingRecord::in_batch(&header, record)
            {
                *slot = Some(Box::new(pending));
                self.bytes += memory(slot.as_deref());
            }
            while self.bytes > self.max_bytes && self.records.len() > 1 {
                self.bytes -= self.records.pop().flatten().map_or(0, |last| memory(Some(&last)));
            }
            !wanted.is_empty()
        };
        let size = match entry {
            // Control batches hold the copies of old and rejected records.
            CursorEntry::Records(batch) | CursorEntry::Control(batch) => batch.visit_while(keep_wanted)?,
            // Only committed records wait.
            CursorEntry::Aborted(_) | CursorEntry::Marker(..) => return Ok(()),
            CursorEntry::Unreadable(batch) => return Err(batch),
        };
        // In the unit of the window, because the work of parsing grows with the number of records too.
        self.read_bytes += size.saturating_sub(header.size()) + ENTRY_BYTES * header.count.max(0) as usize;
        Ok(())
    }

    pub fn loaded(&self, wanted: &[DueRecord]) -> Vec<LoadedRecord<'_>> {
        wanted.iter().copied().zip(self.records.iter().map(Option::as_deref)).collect()
    }
}

/// Loads the first of the wanted records that fit into `max_bytes`, at least one. Reads no batch twice.
pub(super) async fn load<H: ScheduleHost>(
    host: &H,
    wanted: &[DueRecord],
    end: Offset,
    max_bytes: usize,
) -> Result<Pass, ErrorCode> {
    let by_offset = by_offset(wanted);
    let (mut rest, mut pass) = (&by_offset[..], Pass::new(wanted.len(), max_bytes));
    while let Some(&(from, _)) = rest.iter().find(|(_, rank)| *rank < pass.records.len()) {
        for entry in read_entries(host, from, end, READ_BYTES).await? {
            let in_batch = take_below(&mut rest, entry.header().next_offset());
            if let Err(batch) = pass.visit(entry, in_batch) {
                // Its records count as missing, as they would for the next leader.
                log_unreadable(host, &batch);
            }
        }
        // The log may lack this record.
        take_below(&mut rest, from + 1);
    }
    Ok(pass)
}

/// The offsets in ascending order, each with its rank among the wanted records.
fn by_offset(wanted: &[DueRecord]) -> Vec<(Offset, usize)> {
    let mut sorted: Vec<(Offset, usize)> = wanted.iter().map(|at| at.offset).zip(0..).collect();
    sorted.sort_unstable();
    sorted
}

/// Splits off the leading entries with an offset below `end`.
fn take_below<'a>(sorted: &mut &'a [(Offset, usize)], end: Offset) -> &'a [(Offset, usize)] {
    let count = sorted.iter().position(|(offset, _)| *offset >= end).unwrap_or(sorted.len());
    let (below, rest) = sorted.split_at(count);
    *sorted = rest;
    below
}
