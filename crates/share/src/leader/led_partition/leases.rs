//! Leases: locks that belong to no session. The holder chooses their duration, and their end is a normal retry, without
//! a back-off and without an effect on the circuit breaker. They take no place in the window, and are stored.

use super::{DeliveredBatches, DeliveredRecords, FetchOutcome, FetchRoom, LedPartition, WriteOutcome};
use crate::leader::keyed_reads::read_heads;
use crate::leader::session::ShareSession;
use crate::{AcquiredRange, OffsetRange, SharePartition, WriteNumber};
use common::types::{ErrorCode, LeaderEpoch, Mono, Offset, Wall};
use replication::partition::changes::ChangeNotifier;
use replication::partition::replica::{BatchSelection, Isolation};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The state stays loaded between the polls of a worker.
const LINGER: Duration = Duration::from_secs(60);
/// Longer than a poll can wait.
const POLL_NOTICE: Duration = Duration::from_secs(25);
/// Holders are no members, so the group's offsets can be reset at any time. A write reveals that too.
const SEEK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The reads for one acquisition, while all records are filtered, expired or blocked by their keys.
const MAX_READS: usize = 32;

/// The part of a partition's state that requests without a session need.
#[derive(Default)]
pub(super) struct LeaseUse {
    seek_checked_at: Option<Mono>,
    polled_at: Option<Mono>,
    /// Requests that wait until the partition can deliver. Dropping a sender wakes its request.
    waiting: Vec<oneshot::Sender<()>>,
    /// The state of a partition that has ended, until the task makes its last write.
    pub unwritten: Option<Box<SharePartition>>,
}

impl LeaseUse {
    pub(crate) fn wake_all(&mut self) {
        self.waiting.clear();
    }

    pub(crate) fn kept_until(&self, now: Mono) -> Option<Mono> {
        self.seek_checked_at.map(|at| at.plus(LINGER)).filter(|end| *end > now)
    }
}

/// A partition as one request uses it. It takes the place of a session.
pub struct LeasedPartition(Arc<LedPartition>);

impl Drop for LeasedPartition {
    fn drop(&mut self) {
        let mut inner = self.0.inner.lock();
        inner.sessions -= 1;
        if inner.leases.kept_until(self.0.clock.mono()).is_none() {
            self.0.work.notify_one();
        }
    }
}

/// Leases whose holder has not received its records yet. Dropping this value releases them.
pub struct PendingHandout<'a> {
    partition: &'a LeasedPartition,
    /// `None` once the holder has the records.
    holder: Option<(&'a str, u64)>,
}

impl PendingHandout<'_> {
    /// `duration` is that of the leases.
    pub fn complete(mut self, duration: Duration) {
        if let Some(holder) = self.holder.take() {
            self.partition.0.change_state(|state, now| state.handed_out(holder, duration, now));
        }
    }
}

impl Drop for PendingHandout<'_> {
    fn drop(&mut self) {
        if let Some(holder) = self.holder {
            self.partition.0.change_state(|state, _| state.take_back(holder));
        }
    }
}

impl LeasedPartition {
    /// For a partition that has just been joined.
    pub(in crate::leader) fn joined(led: Arc<LedPartition>) -> LeasedPartition {
        led.inner.lock().leases.seek_checked_at = Some(led.clock.mono());
        led.work.notify_one();
        LeasedPartition(led)
    }

    /// Joins without a check for a seek. `None` if one is due, or if the partition has ended.
    pub(in crate::leader) fn rejoined(led: &Arc<LedPartition>) -> Option<LeasedPartition> {
        let mut inner = led.inner.lock();
        let is_recent = led.clock.mono().since(inner.leases.seek_checked_at?) < SEEK_CHECK_INTERVAL;
        // A purge deletes other records from the log, but ends redriven ones by a seek.
        let has_redriven = inner.state.loaded().is_some_and(|state| state.is_absent(state.ranges.start()));
        (is_recent && !has_redriven && inner.state.ended().is_none()).then(|| {
            inner.sessions += 1;
            LeasedPartition(led.clone())
        })
    }

    pub fn index(&self) -> i32 {
        self.0.partition().partition
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.0.epoch()
    }

    /// Waits until the state is loaded and valid, and no other request reads the log.
    pub async fn ready(&self) -> Result<(), ErrorCode> {
        while let Some(woken) = self.unless_ready()? {
            let _ = woken.await;
        }
        Ok(())
    }

    fn unless_ready(&self) -> Result<Option<oneshot::Receiver<()>>, ErrorCode> {
        let mut inner = self.0.inner.lock();
        inner.state.ended().map_or(Ok(()), Err)?;
        Ok((!inner.can_deliver()).then(|| {
            let (sender, woken) = oneshot::channel();
            inner.leases.waiting.retain(|request| !request.is_closed());
            inner.leases.waiting.push(sender);
            woken
        }))
    }

    /// Locks the next available records for a holder from [`crate::leader::ShareLeader::lease_holder`]. Unlike a
    /// ShareFetch, it waits up to `patience` for another request's read, so that `None` means an empty partition.
    pub async fn acquire(
        &self,
        holder: &ShareSession,
        room: FetchRoom,
        patience: Duration,
    ) -> Result<Option<DeliveredRecords>, ErrorCode> {
        self.0.inner.lock().leases.polled_at = Some(self.0.clock.mono());
        for _ in 0..MAX_READS {
            if let FetchOutcome::Records(records) = self.0.fetch(holder, room).await? {
                return Ok(Some(records));
            }
            tokio::time::timeout(patience, self.ready()).await.unwrap_or(Err(ErrorCode::RequestTimedOut))?;
            if !self.0.has_records() {
                break;
            }
        }
        Ok(None)
    }

    pub fn is_ordered(&self) -> bool {
        self.0.inner.lock().settings.order_lookahead.is_some()
    }

    /// The outcome of the write with all changes of leases so far.
    pub fn write_leases(&self) -> Result<WriteOutcome, ErrorCode> {
        self.stage(|state| Ok(state.write_leases()))
    }

    /// For the records that one request has acquired in an ordered group. `holder` has the name and the number.
    pub fn hand_out<'a>(&'a self, holder: (&'a str, u64), records: Vec<AcquiredRange>) -> PendingHandout<'a> {
        self.0.change_state(|state, now| state.hand_out(holder, records, now));
        PendingHandout { partition: self, holder: Some(holder) }
    }

    /// The records of the holder's earlier request, if their leases are unchanged. These then last for `duration`.
    pub async fn repeat(
        &self,
        holder: (&str, u64),
        duration: Duration,
    ) -> Result<Option<DeliveredRecords>, ErrorCode> {
        let mut found = None;
        self.0.change_state(|state, now| {
            state.expire(now);
            found = state.repeat(holder, duration, now);
        });
        let Some(acquired) = found else { return Ok(None) };
        let mut bytes = vec![];
        for offset in Vec::from_iter(acquired.iter().flat_map(|it| it.offsets.first..=it.offsets.last)) {
            bytes.extend(self.read_again(offset).await?);
        }
        Ok(Some(DeliveredRecords {
            batches: DeliveredBatches::Copies(bytes.into()),
            acquired,
            is_isolated: true,
        }))
    }

    /// A batch with a leased record, from the log or from its dead letter.
    async fn read_again(&self, first: Offset) -> Result<Vec<u8>, ErrorCode> {
        let led = &self.0;
        let copies = led.inner.lock().state.loaded().and_then(|state| state.copies_of([first].into_iter()));
        if let Some(copies) = copies {
            let restored = led.letters.clone().restore(led.key.clone(), copies).await;
            return restored.map(|batches| batches.concat()).map_err(|_| ErrorCode::ReplicaNotAvailable);
        }
        let (log, isolation) = (led.log.clone(), Isolation::ReadUncommitted);
        let wanted =
            BatchSelection { epoch: led.epoch(), first, last: first, max_bytes: usize::MAX, isolation };
        let found =
            led.with_cache(led.take_cache(), false, move |it| read_heads(&*log, &wanted, &[first], it));
        let found = found.await.ok().filter(|found| found.heads == 1);
        found.map(|found| found.bytes).ok_or(ErrorCode::ReplicaNotAvailable)
    }

    /// Waits, in line with the members, until one of the partitions has records or has ended. Locks nothing.
    pub async fn wait_for_any(partitions: &[&LeasedPartition], holder: &Arc<ShareSession>) {
        let notifier = Arc::<ChangeNotifier>::default();
        let numbered = partitions.iter().enumerate();
        let _places = Vec::from_iter(numbered.map(|(number, it)| it.0.wait(holder, &notifier, number)));
        loop {
            notifier.changed().await;
            if notifier.drain_dirty().any(|number| partitions[number].ends_wait()) {
                return;
            }
        }
    }

    fn ends_wait(&self) -> bool {
        let (now, offsets) = (self.0.clock.mono(), self.0.log.published().current());
        let mut inner = self.0.inner.lock();
        if inner.state.ended().is_some() || inner.can_deliver() && inner.has_records(&offsets, now) {
            return true;
        }
        self.0.serve_next(&mut inner, now);
        false
    }

    /// Accepts the record that was delivered in `epoch`, whoever has it now. Fails with OFFSET_OUT_OF_RANGE if the log
    /// of that epoch has no such record.
    pub fn accept(
        &self,
        holder: &str,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Result<WriteOutcome, ErrorCode> {
        self.check_record(offset, epoch)?;
        self.stage(|state| state.accept_leased(holder, offset, self.0.clock.mono()))
    }

    /// Skips all committed records. Unlike a seek, it never moves back over the records that arrive meanwhile.
    pub fn purge(&self) -> Result<WriteOutcome, ErrorCode> {
        self.0.check_leader()?;
        let end = self.0.log.published().current().high_watermark;
        self.stage(|state| Ok(state.purge(end)))
    }

    /// Makes a change, whose outcome is that of the write which `change` returns.
    fn stage(
        &self,
        change: impl FnOnce(&mut SharePartition) -> Result<WriteNumber, ErrorCode>,
    ) -> Result<WriteOutcome, ErrorCode> {
        let led = &self.0;
        let mut inner = led.inner.lock();
        let write = change(inner.state.loaded_mut().ok_or(ErrorCode::CoordinatorLoadInProgress)?)?;
        let (outcome, written) = oneshot::channel();
        inner.acknowledged.push((write, None, outcome));
        led.wake_task_if_due(&inner);
        Ok(written)
    }

    fn check_record(&self, offset: Offset, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let led = &self.0;
        led.check_leader()?;
        if epoch > led.epoch() {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        let offsets = led.log.published().current();
        let end = if epoch == led.epoch() { Some(offsets.log_end) } else { led.log.epoch_end(epoch) };
        if !(0..end.unwrap_or(0).max(offsets.log_start)).contains(&offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if offset >= offsets.readable_end(led.inner.lock().isolation()) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(())
    }

    /// Ends a lease after `duration`. A holder whose lease has ended gets the record again if nobody else has it.
    pub fn end_in(
        &self,
        holder: &str,
        offset: Offset,
        epoch: LeaderEpoch,
        duration: Duration,
    ) -> Result<(), ErrorCode> {
        self.check_record(offset, epoch)?;
        let mut outcome = Err(ErrorCode::CoordinatorLoadInProgress);
        self.0.change_state(|state, now| {
            outcome = state.set_lease_end(holder, offset, now.plus(duration), now)
        });
        outcome
    }

    /// The time of the first lease of an unfinished record, if it is known.
    pub fn first_delivery(&self, offset: Offset) -> Option<Wall> {
        self.0.inner.lock().state.loaded()?.leases.first_deliveries(OffsetRange::single(offset)).pop()?.1
    }

    /// The numbers of waiting and of locked records.
    pub fn counts(&self) -> Result<(i64, i64), ErrorCode> {
        let offsets = self.0.log.published().current();
        self.0.change_state(|state, _| state.log_start_moved(offsets.log_start));
        let stats = self.0.stats().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        let lag = offsets.high_watermark - stats.start_offset - stats.delivery_complete_count;
        Ok(((lag - stats.locked).max(0), stats.locked))
    }

    /// Whether workers without a session are polling the partition, or hold records.
    pub(in crate::leader) fn is_in_use(led: &LedPartition) -> bool {
        let inner = led.inner.lock();
        inner.leases.polled_at.is_some_and(|at| led.clock.mono().since(at) < POLL_NOTICE)
            || inner.state.loaded().is_some_and(|state| state.leased_records() > 0)
    }
}
