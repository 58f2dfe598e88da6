//! The deliveries of one partition: applies new records, and sends those that are due.

use super::copies::RecordCopies;
use super::progress::{PendingBatch, ScheduleProgress};
use super::record::DueRecord;
use super::state::{MAX_BATCH_BYTES, Schedule};
use bytes::Bytes;
use common::types::{ErrorCode, Mono, Now, Offset, TopicPartition, millis};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use storage::batch::{Prepared, RawBatch, Records, next_sequence, records};

/// The most records of a batch for the target.
const MAX_RECORDS: usize = 5_000;
/// Bytes per read of new records, and of due ones, which may be far from each other.
const READ_BYTES: u64 = 1 << 20;
const DUE_READ_BYTES: u64 = 64 << 10;
/// The decompressed bytes from which on no more batches are read for one batch of the target.
const MAX_SOURCE_BYTES: usize = 32 << 20;
/// The first offsets from the end in which the last progress is looked for.
const FIRST_SPAN: Offset = 1_000;
/// The longest wait while records are waiting. The wall clock may be set meanwhile.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Between two deletions of records that are not needed any more.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
/// The most old records that are copied to the end of the log at once. Each can take a read, and due records wait.
const MAX_COPIES: usize = 100;

/// The partition of a schedule topic on its leader, and the target. An error ends the deliveries.
pub trait ScheduleHost: Send + Sync {
    /// The number of records from which on old ones are copied to the end of the log.
    const LONG_LOG: Offset;

    fn now(&self) -> Now;

    fn log_start(&self) -> Offset;

    /// The end of the committed records. Fails if this broker no longer leads.
    fn committed_end(&self) -> Result<Offset, ErrorCode>;

    /// Whole batches from the one with `from` on, up to `below`. At least one, if there is any.
    fn read(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
    ) -> impl Future<Output = Result<Vec<RawBatch>, ErrorCode>> + Send;

    /// Appends a batch, and waits until it is committed.
    fn append(&self, batch: Prepared) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    /// Deletes the records before this offset, if that is possible now.
    fn delete_before(&self, offset: Offset);

    /// Waits until there are committed records from `end` on, or for this time.
    fn wait(&self, end: Offset, most: Duration) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    fn new_producer(&self) -> impl Future<Output = Result<i64, ErrorCode>> + Send;

    /// An error is the reason why there is none.
    fn target(&self) -> Result<ScheduleTarget, String>;

    /// Appends a batch to the target with acks=all.
    fn send(&self, to: TopicPartition, batch: Bytes) -> impl Future<Output = Result<(), TargetError>> + Send;

    /// Reports why nothing is delivered, and waits for a moment. Fails if this broker no longer leads.
    fn pause(&self, reason: &str) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    /// Reports records that are delivered at once, because their headers have no valid time.
    fn note_malformed(&self, offsets: &[Offset]);

    fn report(&self, figures: ScheduleFigures);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleTarget {
    pub partition: TopicPartition,
    /// `max.message.bytes`
    pub max_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TargetError {
    /// Another attempt with the same batch can succeed. The target may have it already.
    Temporary(String),
    /// The target will never take this batch: it was deleted, or has lost earlier ones of the producer.
    Final(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleFigures {
    /// The records that wait.
    pub waiting: usize,
    /// The due time of the next one, in milliseconds since the epoch.
    pub next_due: Option<i64>,
    /// Since this broker leads.
    pub delivered: u64,
}

/// The producer of the batches for a partition of the target.
struct TargetProducer {
    id: i64,
    to: TopicPartition,
    next_sequence: i32,
}

struct Deliveries<'a, H> {
    host: &'a H,
    schedule: Schedule,
    producer: Option<TargetProducer>,
    needed_from: Offset,
    /// The records that keep too much of the log, the oldest one last. No other one before them waits.
    old: Vec<DueRecord>,
    next_cleanup: Mono,
    /// Records were added or delivered since the last cleanup.
    has_changed: bool,
    /// The last progress in the log names a batch that the target has.
    is_outdated: bool,
    delivered: u64,
}

/// Delivers the records of a partition until this broker no longer leads it. All records of earlier leaders must be
/// committed. Returns the reason of the end.
pub async fn deliver<H: ScheduleHost>(host: &H) -> ErrorCode {
    let Err(code) = run(host).await;
    code
}

async fn run<H: ScheduleHost>(host: &H) -> Result<Infallible, ErrorCode> {
    let mut deliveries = Deliveries::recover(host).await?;
    loop {
        deliveries.step().await?;
    }
}

impl<'a, H: ScheduleHost> Deliveries<'a, H> {
    /// Continues where the previous leader stopped.
    async fn recover(host: &'a H) -> Result<Deliveries<'a, H>, ErrorCode> {
        let progress = last_progress(host).await?.unwrap_or_default();
        let schedule = Schedule::new(&progress, host.log_start());
        let mut deliveries = Deliveries {
            host,
            needed_from: schedule.applied(),
            schedule,
            producer: None,
            old: vec![],
            next_cleanup: host.now().mono,
            has_changed: true,
            is_outdated: false,
            delivered: 0,
        };
        if let Some(pending) = progress.pending {
            deliveries.apply_until(progress.applied).await?;
            let due = deliveries.schedule.until(&pending.after);
            let (sources, due) = deliveries.read_due(&due, usize::MAX).await?;
            let batch = RecordCopies::for_target(&sources, due, usize::MAX, host.now().wall);
            // If a client has deleted some of the records, the target cannot recognise the batch, and gets the others
            // again.
            if batch.count() == pending.count {
                deliveries.send(&batch, &pending).await?;
            }
        }
        Ok(deliveries)
    }

    async fn step(&mut self) -> Result<(), ErrorCode> {
        // Before the log is read: it then has every cancellation that was confirmed by this time.
        let now = self.host.now();
        self.apply_until(self.host.committed_end()?).await?;
        if self.next_cleanup <= now.mono {
            self.next_cleanup = now.mono.plus(CLEANUP_INTERVAL);
            self.clean_up().await?;
        }
        self.report();
        let due = self.schedule.due(now.wall.unix_ms(), MAX_RECORDS);
        if !due.is_empty() {
            return self.deliver(&due).await;
        }
        if !self.old.is_empty() {
            return self.copy_old().await;
        }
        if self.is_outdated {
            // Otherwise a later leader would send the last batch again, when the target has forgotten the producer.
            self.save(self.progress()).await?;
        }
        let until_due = self.schedule.next_due().map(|next| next.due.saturating_sub(now.wall.unix_ms()));
        let wait = until_due.map_or(CLEANUP_INTERVAL, |ms| millis(ms).min(MAX_WAIT));
        self.host.wait(self.schedule.applied(), wait).await
    }

    /// Deletes the records before the first one that waits.
    async fn clean_up(&mut self) -> Result<(), ErrorCode> {
        if !std::mem::take(&mut self.has_changed) {
            return Ok(());
        }
        let needed_from = self.schedule.needed_from();
        if needed_from > self.needed_from {
            self.needed_from = needed_from;
            // The next leader could not recognise a batch with deleted records.
            self.save(self.progress()).await?;
        }
        if self.host.log_start() < self.needed_from {
            self.host.delete_before(self.needed_from);
        }
        self.old = self.schedule.old(H::LONG_LOG);
        Ok(())
    }

    /// Copies the next old records to the end of the log, and commits that the copies count instead. The copies of a
    /// leader that fails in between never count.
    async fn copy_old(&mut self) -> Result<(), ErrorCode> {
        let mut old = self.old.split_off(self.old.len().saturating_sub(MAX_COPIES));
        old.reverse();
        // The others were delivered or cancelled meanwhile.
        old.retain(|record| self.schedule.waits(record));
        let (sources, read) = self.read_due(&old, MAX_SOURCE_BYTES).await?;
        let copies = RecordCopies::for_log(&sources, read, READ_BYTES as usize, self.host.now().wall);
        let (copied, others) = old.split_at(copies.covered);
        self.old.extend(others.iter().rev());
        let Some(last) = copied.last().filter(|_| copies.count() > 0) else { return Ok(()) };
        let batch = copies.finish().map_err(|_| ErrorCode::UnknownServerError)?;
        self.host.append(batch).await?;
        self.apply_until(self.host.committed_end()?).await?;
        if !self.schedule.can_replace(copied) {
            // The next cleanup tries again.
            self.old.clear();
            return Ok(());
        }
        self.schedule.replaced(copied, &copies.keys);
        (self.needed_from, self.has_changed) = (last.offset + 1, true);
        self.save(ScheduleProgress { has_copies: true, ..self.progress() }).await
    }

    fn report(&self) {
        self.host.report(ScheduleFigures {
            waiting: self.schedule.len(),
            next_due: self.schedule.next_due().map(|next| next.due),
            delivered: self.delivered,
        });
    }

    async fn apply_until(&mut self, end: Offset) -> Result<(), ErrorCode> {
        while self.schedule.applied() < end {
            let batches = self.host.read(self.schedule.applied(), end, READ_BYTES).await?;
            if batches.is_empty() {
                return Ok(());
            }
            for batch in &batches {
                self.has_changed |= !batch.header.attributes.is_control();
                match self.schedule.apply(batch) {
                    Ok(malformed) if malformed.is_empty() => {}
                    Ok(malformed) => self.host.note_malformed(&malformed),
                    Err(error) => {
                        let offset = batch.header.base_offset;
                        tracing::error!(offset, %error, "a batch of a schedule topic cannot be read, nor delivered");
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends the first due records, as many as fit into a batch.
    async fn deliver(&mut self, due: &[DueRecord]) -> Result<(), ErrorCode> {
        let target = match self.host.target() {
            Ok(target) => target,
            Err(reason) => return self.host.pause(&reason).await,
        };
        let (sources, due) = self.read_due(due, MAX_SOURCE_BYTES).await?;
        let max_bytes = target.max_bytes.min(READ_BYTES as usize);
        let batch = RecordCopies::for_target(&sources, due, max_bytes, self.host.now().wall);
        let after = self.schedule.after(batch.covered, due[batch.covered - 1]);
        let (producer_id, sequence) = self.next_sequence(target.partition).await?;
        let pending =
            PendingBatch { to: target.partition, producer_id, sequence, count: batch.count(), after };
        self.save(ScheduleProgress { pending: Some(pending), ..self.progress() }).await?;
        self.send(&batch, &pending).await
    }

    /// The producer id and sequence number of the next batch.
    async fn next_sequence(&mut self, to: TopicPartition) -> Result<(i64, i32), ErrorCode> {
        if let Some(producer) = self.producer.as_ref().filter(|producer| producer.to == to) {
            return Ok((producer.id, producer.next_sequence));
        }
        let id = self.host.new_producer().await?;
        self.producer = Some(TargetProducer { id, to, next_sequence: 0 });
        Ok((id, 0))
    }

    fn progress(&self) -> ScheduleProgress {
        self.schedule.progress(self.needed_from)
    }

    async fn save(&mut self, progress: ScheduleProgress) -> Result<(), ErrorCode> {
        let batch = progress.batch(self.host.now().wall).map_err(|_| ErrorCode::UnknownServerError)?;
        self.host.append(batch).await?;
        self.is_outdated = false;
        Ok(())
    }

    /// Sends a batch until the target has it, or never will. In that case its records still wait.
    async fn send(&mut self, batch: &RecordCopies, pending: &PendingBatch) -> Result<(), ErrorCode> {
        if batch.count() > 0 {
            let encoded = batch.produced(pending.producer_id, pending.sequence);
            let encoded = encoded.map_err(|_| ErrorCode::UnknownServerError)?;
            let bytes = encoded.to_bytes();
            loop {
                self.wait_until(batch.last_due).await?;
                let Err(error) = self.host.send(pending.to, bytes.clone()).await else { break };
                match error {
                    TargetError::Temporary(reason) => self.host.pause(&reason).await?,
                    TargetError::Final(reason) => {
                        self.producer = None;
                        return self.host.pause(&reason).await;
                    }
                }
            }
            let sequence = next_sequence(encoded.header.last_sequence());
            // A batch of the previous leader has another producer.
            self.producer.iter_mut().for_each(|producer| producer.next_sequence = sequence);
        }
        self.schedule.delivered(pending.after, &batch.keys);
        (self.is_outdated, self.has_changed) = (true, true);
        self.delivered += batch.count() as u64;
        Ok(())
    }

    /// Usually returns at once. The clock may have been set back since the batch was due, or be that of a new leader.
    async fn wait_until(&self, due: i64) -> Result<(), ErrorCode> {
        loop {
            let left = due.saturating_sub(self.host.now().wall.unix_ms());
            if left <= 0 {
                return Ok(());
            }
            self.host.wait(Offset::MAX, Duration::from_millis(left as u64).min(MAX_WAIT)).await?;
        }
    }

    /// The batches with the first of these records, up to a limit for their bytes, and these records.
    async fn read_due<'d>(
        &self,
        due: &'d [DueRecord],
        max_bytes: usize,
    ) -> Result<(Vec<Records>, &'d [DueRecord]), ErrorCode> {
        let wanted: BTreeSet<Offset> = due.iter().map(|record| record.offset).collect();
        let is_wanted = |batch: &&RawBatch| {
            wanted.range(batch.header.base_offset..batch.header.next_offset()).next().is_some()
        };
        let (mut found, mut bytes) = (vec![], 0);
        // The end of each read by its start.
        let mut read = BTreeMap::new();
        for (nth, DueRecord { offset, .. }) in due.iter().enumerate() {
            if read.range(..=*offset).next_back().is_some_and(|(_, end)| offset < end) {
                continue;
            }
            if bytes >= max_bytes {
                return Ok((found, &due[..nth]));
            }
            let batches = self.host.read(*offset, self.schedule.applied(), DUE_READ_BYTES).await?;
            let start = batches.first().map_or(*offset, |batch| batch.header.base_offset.min(*offset));
            read.insert(start, batches.last().map_or(offset + 1, |batch| batch.header.next_offset()));
            for batch in batches.iter().filter(is_wanted) {
                if let Ok(records) = records(batch, MAX_BATCH_BYTES) {
                    bytes += records.data().len();
                    found.push(records);
                }
            }
        }
        Ok((found, due))
    }
}

/// The last progress in the log. `None` if nothing was delivered yet, or nothing since the last deletion.
async fn last_progress<H: ScheduleHost>(host: &H) -> Result<Option<ScheduleProgress>, ErrorCode> {
    let start = host.log_start();
    let (mut end, mut span) = (host.committed_end()?, FIRST_SPAN);
    while end > start {
        let from = start.max(end - span);
        let mut next = from;
        let mut last = None;
        while next < end {
            let batches = host.read(next, end, READ_BYTES).await?;
            let Some(read) = batches.last().map(|batch| batch.header.next_offset()) else { break };
            last = batches.iter().rev().find_map(ScheduleProgress::of).or(last);
            next = read;
        }
        if last.is_some() {
            return Ok(last);
        }
        (end, span) = (from, span * 8);
    }
    Ok(None)
}
