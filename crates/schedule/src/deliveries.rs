//! The deliveries of one partition: applies new records, and sends those that are due.

use super::copies::{MAX_COPY_BYTES, RecordCopies, rejection};
use super::host::{ScheduleHost, ScheduleMode, ScheduleStats, TargetError};
use super::pending::{PendingRecord, SetAsideRecord};
use super::progress::{PendingBatch, ScheduleProgress};
use super::read_ahead::{ReadAhead, load};
use super::reads::{READ_BYTES, last_progress, read_entries};
use super::record::DueRecord;
use super::state::Schedule;
use common::types::{ErrorCode, Mono, Offset, TopicPartition, millis};
use std::time::Duration;
use storage::batch::{Prepared, UnreadableBatch, next_sequence};

/// The most records of a batch for the target, whatever the topic's setting is.
const MAX_RECORDS: usize = 5_000;
/// The most batches between two reads of the log, which let other tasks run. Large ones count several times.
const BATCHES_PER_READ: usize = 10;
/// The longest wait while records are waiting. The wall clock may be set meanwhile.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Between two deletions of records that are not needed any more.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
/// The most old records that are copied to the end of the log at once. Each can take a read, and due records wait.
const MAX_COPIES: usize = 100;
/// The age from which a batch gets a new timestamp before it is sent.
const STALE_AFTER_MS: u64 = 100;

/// The producer of the batches for a partition of the target.
struct TargetProducer {
    id: i64,
    to: TopicPartition,
    next_sequence: i32,
}

/// The outcome of the attempts to send a batch.
enum Sent {
    Delivered,
    /// The target does not have the batch. Its records still wait.
    Withdrawn,
    /// Likewise, because the target has rejected it for this reason.
    Invalid(String),
    /// The deliveries are ending, and the target may have the batch or not.
    Unknown,
}

struct Deliveries<'a, H: ScheduleHost> {
    host: &'a H,
    schedule: Schedule,
    read_ahead: ReadAhead<'a, H>,
    producer: Option<TargetProducer>,
    /// Halved when the target rejects a batch, until the invalid record is alone.
    max_records: usize,
    needed_from: Offset,
    /// The records that keep too much of the log, the oldest one last. No other one before them waits.
    old: Vec<DueRecord>,
    next_cleanup: Mono,
    /// Records were added or delivered since the last cleanup.
    has_changed: bool,
    /// The last progress in the log names a batch that was delivered or withdrawn since.
    is_outdated: bool,
    /// The last progress in the log names a batch that the target may have. It must remain the last one.
    is_in_doubt: bool,
    delivered: u64,
    /// The last step delivered a batch, and has not applied its progress record.
    has_just_delivered: bool,
    batches_since_read: usize,
}

/// Delivers the records of a partition until [`ScheduleMode::Ending`], or until this broker no longer leads it. All
/// records of earlier leaders must be committed.
pub async fn deliver<H: ScheduleHost>(host: &H) -> Result<(), ErrorCode> {
    let mut deliveries = Deliveries::recover(host).await?;
    while host.mode() != ScheduleMode::Ending {
        deliveries.step().await?;
    }
    if deliveries.is_in_doubt {
        return Ok(());
    }
    // Even if nothing has changed: commands recognise a schedule without a target by this record.
    deliveries.save(deliveries.progress()).await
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
            read_ahead: ReadAhead::new(host),
            producer: None,
            max_records: MAX_RECORDS,
            old: vec![],
            next_cleanup: host.now().mono,
            has_changed: true,
            is_outdated: false,
            is_in_doubt: false,
            delivered: 0,
            has_just_delivered: false,
            batches_since_read: 0,
        };
        if let Some(pending) = progress.pending {
            deliveries.schedule.note_jump(host.now().wall.unix_ms(), host.ignored_jump());
            deliveries.apply_until(progress.applied).await?;
            let due = deliveries.schedule.until(&pending.after);
            deliveries.report();
            let pass = load(host, &due, progress.applied, usize::MAX).await?;
            let batch = RecordCopies::for_target(&pass.loaded(&due), None, host.timestamp());
            // If a client has deleted some of the records, the target cannot recognise the batch, and gets the others
            // again.
            if batch.count() == pending.count {
                deliveries.is_in_doubt = true;
                deliveries.send(&batch, &pending).await?;
            }
        }
        Ok(deliveries)
    }

    async fn step(&mut self) -> Result<(), ErrorCode> {
        // Before the log is read: it then has every cancellation that was confirmed by this time.
        let now = self.host.now();
        let end = self.host.committed_end()?;
        let now_ms = now.wall.unix_ms();
        let jump_ms = self.schedule.note_jump(now_ms, self.host.ignored_jump());
        self.skip_own_progress(end);
        while self.apply_next(end).await? {
            if self.host.mode() == ScheduleMode::Ending {
                return Ok(());
            }
        }
        let log_start = self.host.log_start();
        if log_start > self.needed_from {
            // A client has deleted records.
            self.schedule.forget_before(log_start);
            self.needed_from = log_start;
        }
        if self.next_cleanup <= now.mono {
            self.next_cleanup = now.mono.plus(CLEANUP_INTERVAL);
            self.clean_up().await?;
        }
        self.report();
        self.schedule.note_time(now_ms);
        let is_delivering = self.host.mode() == ScheduleMode::Delivering;
        if is_delivering && self.schedule.upcoming(now_ms).next().is_some() {
            return self.deliver(now_ms).await;
        }
        let after_jump = self.schedule.due_after_jump(now_ms + jump_ms, MAX_COPIES);
        if is_delivering && !after_jump.is_empty() && self.schedule.can_replace(&after_jump) {
            return self.bring_forward(&after_jump, jump_ms).await;
        }
        let next = self.schedule.next_due().filter(|_| is_delivering);
        let until_due = next.map(|next| next.due.saturating_sub(now_ms));
        self.read_ahead.release_if_idle(until_due);
        if !self.old.is_empty() {
            return self.copy_old().await;
        }
        if self.is_outdated {
            // Readers of the log cannot tell otherwise whether the last batch has arrived.
            self.save(self.progress()).await?;
        }
        let wait = until_due.map_or(CLEANUP_INTERVAL, |ms| millis(ms).min(MAX_WAIT));
        self.host.wait(self.schedule.applied(), wait).await
    }

    /// If only one record is new after a delivery, it is the progress of that delivery, and need not be read.
    fn skip_own_progress(&mut self, end: Offset) {
        let is_own = std::mem::take(&mut self.has_just_delivered) && end == self.schedule.applied() + 1;
        if is_own && self.batches_since_read < BATCHES_PER_READ {
            self.schedule.skip_progress();
        }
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
        let copies = self.copy(&old, 0).await?;
        let (copied, others) = old.split_at(copies.covered);
        self.old.extend(others.iter().rev());
        let Some(last) = copied.last().filter(|_| copies.count() > 0) else { return Ok(()) };
        if !self.replace(copied, &copies).await? {
            // The next cleanup tries again.
            self.old.clear();
            return Ok(());
        }
        self.needed_from = last.offset + 1;
        self.save(ScheduleProgress { has_copies: true, ..self.progress() }).await
    }

    /// Replaces records by copies that are due without the jump. The progress could not express that they are delivered
    /// before records with an earlier due time.
    async fn bring_forward(&mut self, due: &[DueRecord], jump_ms: i64) -> Result<(), ErrorCode> {
        let copies = self.copy(due, jump_ms).await?;
        let copied = &due[..copies.covered];
        if copies.count() > 0 && !self.replace(copied, &copies).await? {
            return Ok(());
        }
        // Also the records that the log no longer has.
        self.schedule.replaced(copied, &[]);
        let progress = ScheduleProgress { has_copies: copies.count() > 0, ..self.progress() };
        let batch = progress.batch_replacing(copied, self.host.timestamp());
        self.host.append(batch.map_err(|_| ErrorCode::UnknownServerError)?).await
    }

    /// Copies of the first records, which are due so much earlier.
    async fn copy(&mut self, records: &[DueRecord], earlier_ms: i64) -> Result<RecordCopies, ErrorCode> {
        let pass = load(self.host, records, self.schedule.applied(), MAX_COPY_BYTES).await?;
        Ok(RecordCopies::for_log(&pass.loaded(records), self.host.timestamp(), |at, record| {
            Some(record.clone().due_at(at.due - earlier_ms))
        }))
    }

    /// Appends the copies. Returns whether the next progress may let them count instead of the records.
    async fn replace(&mut self, records: &[DueRecord], copies: &RecordCopies) -> Result<bool, ErrorCode> {
        self.host.append(copies.finish().map_err(|_| ErrorCode::UnknownServerError)?).await?;
        self.apply_until(self.host.committed_end()?).await?;
        let can_replace = self.schedule.can_replace(records);
        if can_replace {
            self.schedule.replaced(records, &copies.keys);
            self.has_changed = true;
        }
        Ok(can_replace)
    }

    fn report(&self) {
        self.host.report(ScheduleStats {
            waiting: self.schedule.len(),
            uncommitted: self.schedule.uncommitted(),
            set_aside: self.schedule.set_aside(),
            applied: self.schedule.applied(),
            next_due: self.schedule.next_due().map(|next| next.due),
            delivered: self.delivered,
        });
    }

    async fn apply_until(&mut self, end: Offset) -> Result<(), ErrorCode> {
        while self.apply_next(end).await? {}
        Ok(())
    }

    /// Applies the next batches below `end`. Returns whether there were any.
    async fn apply_next(&mut self, end: Offset) -> Result<bool, ErrorCode> {
        if self.schedule.applied() >= end {
            return Ok(false);
        }
        let entries = read_entries(self.host, self.schedule.applied(), end, READ_BYTES).await?;
        self.batches_since_read = 0;
        let has_entries = !entries.is_empty();
        for entry in entries {
            self.has_changed |= !entry.header().attributes.is_control();
            match self.schedule.replay(entry) {
                Ok(malformed) if malformed.is_empty() => {}
                Ok(malformed) => self.host.note_malformed(&malformed),
                // No retry could decode it, and it must not hold up all other records.
                Err(batch) => log_unreadable(self.host, &batch),
            }
        }
        Ok(has_entries)
    }

    /// Sends the first due records, as many as fit into a batch, or sets them aside.
    async fn deliver(&mut self, now_ms: i64) -> Result<(), ErrorCode> {
        let target = match self.host.target() {
            Ok(target) => target,
            Err(reason) => {
                self.read_ahead.release_if_idle(None);
                if self.is_outdated {
                    self.save(self.progress()).await?;
                }
                return self.host.back_off(&reason).await;
            }
        };
        let due = self.schedule.first_due(now_ms, self.max_records.min(target.max_records));
        self.read_ahead.prepare(&due, &self.schedule, now_ms).await?;
        let batch = RecordCopies::for_target(
            &self.read_ahead.ready(&due),
            Some(&target.rules),
            self.host.timestamp(),
        );
        let covered = &due[..batch.covered];
        let Some(last) = covered.last() else {
            return self.set_aside(&due, |record| rejection(&target.rules, record)).await;
        };
        let after = self.schedule.after(covered.len(), *last);
        let (producer_id, sequence) = self.next_sequence(target.partition).await?;
        let pending =
            PendingBatch { to: target.partition, producer_id, sequence, count: batch.count(), after };
        self.save(ScheduleProgress { pending: Some(pending), ..self.progress() }).await?;
        match self.send(&batch, &pending).await? {
            Sent::Delivered => {
                self.has_just_delivered = true;
                self.batches_since_read += 1 + batch.size() / (MAX_COPY_BYTES / BATCHES_PER_READ);
                self.read_ahead.remove(covered);
                self.max_records = (self.max_records * 2).min(MAX_RECORDS);
            }
            Sent::Invalid(reason) if batch.count() == 1 => {
                self.set_aside(covered, |_| Some(reason.clone())).await?
            }
            Sent::Invalid(_) => self.max_records = covered.len() / 2,
            Sent::Withdrawn | Sent::Unknown => {}
        }
        Ok(())
    }

    /// Sets aside the first due records for which there is a reason. One progress record commits both that they are
    /// done and that their copies count.
    async fn set_aside(
        &mut self,
        due: &[DueRecord],
        reason: impl Fn(&PendingRecord) -> Option<String>,
    ) -> Result<(), ErrorCode> {
        let copies =
            RecordCopies::for_log(&self.read_ahead.ready(due), self.host.timestamp(), |at, record| {
                Some(SetAsideRecord { at, reason: reason(record)?, record: record.clone() }.into_stored())
            });
        let covered = &due[..copies.covered];
        let last = covered.last().ok_or(ErrorCode::UnknownServerError)?;
        self.host.append(copies.finish().map_err(|_| ErrorCode::UnknownServerError)?).await?;
        self.schedule.delivered(self.schedule.after(covered.len(), *last), &copies.keys);
        self.read_ahead.remove(covered);
        self.has_changed = true;
        self.save(ScheduleProgress { has_copies: true, ..self.progress() }).await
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
        let batch = progress.batch(self.host.timestamp()).map_err(|_| ErrorCode::UnknownServerError)?;
        self.host.append(batch).await?;
        self.is_outdated = false;
        Ok(())
    }

    /// Sends the batch of the last progress, and applies the outcome.
    async fn send(&mut self, batch: &RecordCopies, pending: &PendingBatch) -> Result<Sent, ErrorCode> {
        let encoded = batch.produced(pending.producer_id, pending.sequence);
        let encoded = encoded.map_err(|_| ErrorCode::UnknownServerError)?;
        let sent = match batch.count() {
            0 => Sent::Delivered,
            _ => self.retry(pending.to, batch, encoded.clone()).await?,
        };
        self.is_in_doubt = matches!(sent, Sent::Unknown);
        self.is_outdated = !self.is_in_doubt;
        if matches!(sent, Sent::Delivered) {
            // There is no producer yet if the batch is one of the previous leader.
            if let Some(producer) = self.producer.as_mut().filter(|_| batch.count() > 0) {
                producer.next_sequence = next_sequence(encoded.header.last_sequence());
            }
            self.schedule.delivered(pending.after, &batch.keys);
            self.has_changed = true;
            self.delivered += batch.count() as u64;
        }
        Ok(sent)
    }

    /// Sends a batch until the target has it, or never will. Nothing is applied meanwhile, because its records must not
    /// change while it is in doubt.
    async fn retry(
        &mut self,
        to: TopicPartition,
        batch: &RecordCopies,
        mut encoded: Prepared,
    ) -> Result<Sent, ErrorCode> {
        while self.host.mode() != ScheduleMode::Ending {
            // The clock may have been set back since the batch was due, or be that of a new leader.
            let left = batch.last_due.saturating_sub(self.host.now().wall.unix_ms());
            if left > 0 {
                self.host.wait(Offset::MAX, millis(left).min(MAX_WAIT)).await?;
                continue;
            }
            // Retention and the time to live count from the arrival in the target.
            let now = self.host.timestamp();
            if now.unix_ms().abs_diff(encoded.header.max_timestamp) >= STALE_AFTER_MS {
                encoded = batch.restamped(&encoded, now).ok_or(ErrorCode::UnknownServerError)?;
            }
            let Err(error) = self.host.send(to, encoded.to_bytes()).await else { return Ok(Sent::Delivered) };
            self.is_in_doubt |= matches!(error, TargetError::Temporary(_));
            match error {
                TargetError::Temporary(reason) | TargetError::Deferred(reason) => {
                    self.host.back_off(&reason).await?
                }
                TargetError::Invalid(reason) => {
                    self.producer = None;
                    return Ok(Sent::Invalid(reason));
                }
                TargetError::Final(reason) => {
                    self.producer = None;
                    self.host.back_off(&reason).await?;
                    return Ok(Sent::Withdrawn);
                }
            }
            if !self.is_in_doubt && self.has_news()? {
                break;
            }
        }
        Ok(if self.is_in_doubt { Sent::Unknown } else { Sent::Withdrawn })
    }

    /// Whether anything has happened since the last step, apart from the progress record of its batch.
    fn has_news(&self) -> Result<bool, ErrorCode> {
        Ok(self.host.committed_end()? > self.schedule.applied() + 1
            || self.host.log_start() > self.needed_from
            || self.host.mode() != ScheduleMode::Delivering)
    }
}

pub(super) fn log_unreadable(host: &impl ScheduleHost, batch: &UnreadableBatch) {
    tracing::error!(
        partition = %host.partition_name(), offset = batch.header.base_offset, error = %batch.error,
        "a batch in a schedule topic is unreadable and cannot be delivered"
    );
}
