//! Appends records as the leader.

use super::rejected::{AppendRejected, producer_error};
use super::{Inner, ProduceRequestId, Replica, ReplicaSettings, UnsentAppends, VerificationGuard};
use crate::partition::changes::{AwaitedOffset, OffsetWait, PublishedOffsets, WakeUps};
use crate::partition::flusher;
use bytes::Bytes;
use common::metrics::TopicCount;
use common::seam::Clock;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, Wall};
use std::sync::Arc;
use storage::batch::{BatchHeader, Prepared, TimestampType};
use storage::disk::WritePriority;
use storage::log::{Append as LogAppend, AppendError, Appended as LogAppended};
use storage::producers::{AppendDecision, AppendOrigin, LONG_LIVED_PRODUCER};
use storage::validate::{InvalidRecords, validate};

/// The balancer's copies reach the disk in small steps. Larger bursts of write-back stall the appends of other logs.
/// A saturated disk is busy anyway, and its rounds would pause for each of these fsyncs.
const MAX_UNSYNCED_COPY_BYTES: u64 = 1 << 20;

/// The acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    None,
    Leader,
    All,
}

/// The records of one produce request for this partition.
#[derive(Clone, Debug)]
pub struct LeaderAppend {
    pub records: Bytes,
    pub acks: Acks,
    pub request: ProduceRequestId,
}

/// The conditions of an append.
#[derive(Clone, Copy)]
struct AppendTerms {
    acks: Acks,
    origin: AppendOrigin,
    /// Needed for the first batch of a transaction.
    guard: Option<VerificationGuard>,
    required_epoch: Option<LeaderEpoch>,
    request: ProduceRequestId,
}

/// A batch in the log.
struct Written {
    appended: LogAppended,
    epoch: LeaderEpoch,
    wake_ups: WakeUps,
}

/// The result of an append.
pub struct AppendOutcome {
    pub base_offset: Offset,
    /// Set with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<Wall>,
    pub log_start: Offset,
    /// Completes when the records have the acknowledgement that `acks` requires. `None` if nothing is left to wait for.
    pub pending: Option<OffsetWait>,
    published: Arc<PublishedOffsets>,
}

impl AppendOutcome {
    /// The error for a producer whose timeout has expired.
    pub fn timed_out(&self) -> ErrorCode {
        if self.published.current().is_in_sync {
            ErrorCode::RequestTimedOut
        } else {
            ErrorCode::NotEnoughReplicasAfterAppend
        }
    }
}

impl Acks {
    /// Converts the `acks` field of Produce.
    pub fn from_wire(acks: i16) -> Option<Acks> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

impl Replica {
    /// The time for a client's append. `now` does not follow a system clock that was set back, which is right
    /// if the client's clock agrees. It must then neither make its timestamps too old nor lengthen a schedule's delays.
    pub fn time_for_client(&self, records: &[u8], now: Now, clock: &Clock) -> Now {
        let settings = self.settings.load();
        let is_affected = match settings.rules.timestamp_type {
            TimestampType::CreateTime => settings.rules.before_max_ms < i64::MAX,
            TimestampType::LogAppendTime => settings.timing.as_ref().is_some_and(|timing| timing.is_schedule),
        };
        let Some(Ok(batch)) = is_affected.then(|| BatchHeader::parse(records)) else { return now };
        std::cmp::min_by_key(now, clock.agreed_now(), |time| {
            batch.max_timestamp.abs_diff(time.wall.unix_ms())
        })
    }

    /// Validates and appends a client's records, if this broker leads. With `acks=all` it also sends them to the
    /// followers whose streams are ready.
    pub fn append(self: &Arc<Self>, append: LeaderAppend, now: Now) -> Result<AppendOutcome, AppendRejected> {
        self.append_verified(&append, None, now, &mut UnsentAppends::default())
    }

    /// Like [`Replica::append`], but further partitions of the request can share the frames. `guard` is for a batch
    /// that begins a transaction in this partition.
    pub fn append_verified(
        self: &Arc<Self>,
        append: &LeaderAppend,
        guard: Option<VerificationGuard>,
        now: Now,
        unsent: &mut UnsentAppends,
    ) -> Result<AppendOutcome, AppendRejected> {
        let outcome = self.try_append(append, guard, now, unsent);
        if let Err(rejected) = &outcome {
            self.refused().note(Some(self.id), &append.records, append.request, rejected.code, now.mono);
        }
        self.count_request(&outcome);
        outcome
    }

    fn try_append(
        self: &Arc<Self>,
        append: &LeaderAppend,
        guard: Option<VerificationGuard>,
        now: Now,
        unsent: &mut UnsentAppends,
    ) -> Result<AppendOutcome, AppendRejected> {
        self.check_space()?;
        let settings = self.settings.load();
        self.check_queue(&settings)?;
        let mut batch = match self.prepare(&append.records, &settings, now) {
            Ok(batch) => batch,
            Err(rejected) => return self.reject_unless_stored(&append.records, append.acks, rejected),
        };
        let LeaderAppend { acks, request, .. } = *append;
        let terms = AppendTerms { acks, origin: AppendOrigin::Client, guard, required_epoch: None, request };
        let Written { appended, epoch, wake_ups } = self.append_batch(&mut batch, terms, now)?;
        unsent.add(wake_ups, append.acks, batch.size());
        Ok(self.outcome(appended, epoch, append.acks, &settings))
    }

    /// Appends the records of several requests like [`Replica::append`], in their order, but with one write. An entry
    /// that is refused already only keeps its place. `guard` is for a transaction that begins with the first of them.
    pub fn append_group(
        self: &Arc<Self>,
        group: Vec<Result<Bytes, AppendRejected>>,
        request: ProduceRequestId,
        guard: Option<VerificationGuard>,
        acks: Acks,
        now: Now,
    ) -> Vec<Result<AppendOutcome, AppendRejected>> {
        let settings = self.settings.load();
        let mut batches = Vec::with_capacity(group.len());
        let mut check = |records: &Bytes| {
            self.check_space()?;
            self.check_queue(&settings)?;
            match self.prepare(records, &settings, now) {
                Ok(batch) => batches.push(batch),
                Err(rejected) => return self.reject_unless_stored(records, acks, rejected).map(Some),
            }
            Ok(None)
        };
        let check_and_note = |records: Result<Bytes, AppendRejected>| {
            let records = records?;
            check(&records).inspect_err(|rejected| {
                self.refused().note(Some(self.id), &records, request, rejected.code, now.mono)
            })
        };
        let checked: Vec<Result<Option<AppendOutcome>, AppendRejected>> =
            group.into_iter().map(check_and_note).collect();
        let note = |batch: &Prepared, code| {
            self.refused().note_batch(Some(self.id), &batch.header, request, code, now.mono)
        };
        // Later batches must not overtake one that will be appended again.
        if let Some(rejected) =
            checked.iter().filter_map(|it| it.as_ref().err()).find(|it| it.needs_schemas())
        {
            batches.iter().for_each(|batch| note(batch, rejected.code));
            return checked.iter().map(|_| Err(rejected.clone())).collect();
        }
        let mut appended =
            self.append_batches(&mut batches, request, guard, acks, now).into_iter().zip(&batches);
        let outcomes = checked.into_iter().map(|checked| {
            if let Some(stored) = checked? {
                return Ok(stored);
            }
            // Every batch has an outcome.
            let (appended, batch) = appended.next().ok_or(ErrorCode::UnknownServerError)?;
            let (appended, epoch) = appended.inspect_err(|rejected| note(batch, rejected.code))?;
            Ok(self.outcome(appended, epoch, acks, &settings))
        });
        outcomes.inspect(|outcome| self.count_request(outcome)).collect()
    }

    /// Checks a client's records.
    fn prepare(
        &self,
        records: &Bytes,
        settings: &ReplicaSettings,
        now: Now,
    ) -> Result<Prepared, AppendRejected> {
        let mut batch = if settings.validates_schemas == [false; 2] {
            validate(records, &settings.rules, now.wall).map_err(|invalid| self.count_invalid(invalid))?
        } else {
            self.validate_with_schemas(records, settings, now)?
        };
        self.check_timing(&mut batch, settings, now.mono).map(|()| batch)
    }

    pub(super) fn count_invalid(&self, invalid: InvalidRecords) -> AppendRejected {
        let (count, by) = match &invalid {
            InvalidRecords::TooLarge { size, .. } => (TopicCount::BytesRejected, *size),
            InvalidRecords::NoKeys { at } => (TopicCount::RecordsWithoutKey, at.len()),
            InvalidRecords::Magic(_) => (TopicCount::OldFormatBatches, 1),
            InvalidRecords::Corrupt(_) => (TopicCount::CorruptBatches, 1),
            _ => (TopicCount::InvalidBatches, 1),
        };
        self.topic.add(count, by as u64);
        AppendRejected::from(invalid)
    }

    /// A schedule may repeat a batch after the topic's settings have become stricter. If it were rejected, the schedule
    /// would send the same records in other batches, and the log would have them twice.
    fn reject_unless_stored(
        &self,
        records: &[u8],
        acks: Acks,
        rejected: AppendRejected,
    ) -> Result<AppendOutcome, AppendRejected> {
        let header = BatchHeader::parse(records).ok();
        let Some(header) = header.filter(|header| header.producer_id >= LONG_LIVED_PRODUCER) else {
            return Err(rejected);
        };
        let inner = self.inner.lock();
        let epoch = inner.check_append(None, acks)?;
        let decision = inner.log.producers().check(&header, AppendOrigin::Client);
        drop(inner);
        let Ok(AppendDecision::Duplicate(stored)) = decision else { return Err(rejected) };
        Ok(AppendOutcome {
            base_offset: stored.base_offset(),
            log_append_time: None,
            log_start: self.published_offsets().log_start,
            pending: self.pending(acks, stored.last_offset + 1, epoch),
            published: self.published.clone(),
        })
    }

    fn count_request(&self, outcome: &Result<AppendOutcome, AppendRejected>) {
        if outcome.as_ref().is_err_and(AppendRejected::needs_schemas) {
            return;
        }
        self.topic.add(TopicCount::ProduceRequests, 1);
        if outcome.is_err() {
            self.topic.add(TopicCount::FailedProduceRequests, 1);
        }
    }

    fn count_records(&self, appended: &LogAppended) {
        self.topic.add(TopicCount::RecordsIn, (appended.last_offset + 1 - appended.base_offset) as u64);
        self.topic.add(TopicCount::BytesIn, appended.bytes);
        self.traffic.produced(appended.bytes);
    }

    fn outcome(
        &self,
        appended: LogAppended,
        epoch: LeaderEpoch,
        acks: Acks,
        settings: &ReplicaSettings,
    ) -> AppendOutcome {
        // From the log: a duplicate has the time of the first attempt.
        let log_append_time = Some(Wall::from_unix_ms(appended.max_timestamp))
            .filter(|_| settings.rules.timestamp_type == TimestampType::LogAppendTime);
        AppendOutcome {
            base_offset: appended.base_offset,
            log_append_time,
            log_start: appended.log_start_offset,
            pending: self.pending(acks, appended.last_offset + 1, epoch),
            published: self.published.clone(),
        }
    }

    /// Appends a batch of a coordinator on this broker, if `epoch` is the current leader epoch. Returns the log end.
    pub fn append_as_coordinator(
        self: &Arc<Self>,
        mut batch: Prepared,
        guard: Option<VerificationGuard>,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Offset, ErrorCode> {
        self.check_space_for_coordinator()?;
        let terms = AppendTerms {
            acks: Acks::All,
            origin: AppendOrigin::Coordinator,
            guard,
            required_epoch: Some(epoch),
            request: ProduceRequestId::default(),
        };
        let written = self.append_batch(&mut batch, terms, now).map_err(|rejected| rejected.code)?;
        Ok(written.appended.last_offset + 1)
    }

    /// Checks role and sequence, writes once, and publishes the new offsets, all under the partition's lock.
    fn append_batch(
        self: &Arc<Self>,
        batch: &mut Prepared,
        terms: AppendTerms,
        now: Now,
    ) -> Result<Written, AppendRejected> {
        let mut inner = self.inner.lock();
        let epoch = inner.check_append(terms.required_epoch, terms.acks)?;
        self.check_order(&inner, std::slice::from_ref(batch), terms.request, now.mono)?;
        inner.check_transaction(&batch.header, terms.guard)?;
        let appended = match inner.log.append(batch, terms.origin, epoch, now) {
            Ok(LogAppend::Done(appended)) => appended,
            Ok(LogAppend::Duplicate(appended)) => {
                // The sync that the first attempt waited for may have failed.
                self.flush_if_due(&inner);
                return Ok(Written { appended, epoch, wake_ups: inner.unlock() });
            }
            Err(error) => return Err(self.rejection(&mut inner, error)),
        };
        self.count_records(&appended);
        inner.note_unsynced(appended.bytes, now);
        self.log_changed(&mut inner);
        self.flush_if_due(&inner);
        Ok(Written { appended, epoch, wake_ups: inner.unlock() })
    }

    /// Like [`Replica::append_batch`] for the batches of a group. Returns an outcome for each.
    fn append_batches(
        self: &Arc<Self>,
        batches: &mut [Prepared],
        request: ProduceRequestId,
        guard: Option<VerificationGuard>,
        acks: Acks,
        now: Now,
    ) -> Vec<Result<(LogAppended, LeaderEpoch), AppendRejected>> {
        let mut inner = self.inner.lock();
        let checked = inner.check_append(None, acks).map_err(AppendRejected::from).and_then(|epoch| {
            self.check_order(&inner, batches, request, now.mono)?;
            inner.check_transactions(batches, guard)?;
            Ok(epoch)
        });
        let epoch = match checked {
            Ok(epoch) => epoch,
            Err(rejected) => return vec![Err(rejected); batches.len()],
        };
        let mut outcomes = Vec::with_capacity(batches.len());
        while outcomes.len() < batches.len() {
            match inner.log.append_group(&mut batches[outcomes.len()..], epoch, now) {
                Ok(appended) => outcomes.extend(appended.into_iter().map(|outcome| match outcome {
                    Ok(LogAppend::Done(appended)) => {
                        self.count_records(&appended);
                        inner.note_unsynced(appended.bytes, now);
                        Ok((appended, epoch))
                    }
                    Ok(LogAppend::Duplicate(appended)) => Ok((appended, epoch)),
                    Err(error) => Err(self.rejection(&mut inner, error)),
                })),
                Err(error) => outcomes.resize(batches.len(), Err(self.rejection(&mut inner, error))),
            }
        }
        self.log_changed(&mut inner);
        self.flush_if_due(&inner);
        UnsentAppends::default().add(inner.unlock(), acks, batches.iter().map(Prepared::size).sum());
        outcomes
    }

    pub(super) fn flush_if_due(self: &Arc<Self>, inner: &Inner) {
        let flush_messages = self.settings.load().flush_messages;
        let unsynced = inner.log.log_end_offset() - inner.log.synced_end_offset();
        let has_copied_much = || {
            self.is_balancer_copy()
                && inner.unsynced.is_some_and(|tail| tail.bytes >= MAX_UNSYNCED_COPY_BYTES)
                && !self.dir.load().space().write_back().is_rationed(WritePriority::Producer)
        };
        if (unsynced >= flush_messages || has_copied_much()) && self.request_flush() {
            flusher::flush_soon(self.clone());
        }
    }

    /// The rest of the wait until all records below `end` are acknowledged. `None` without one.
    fn pending(&self, acks: Acks, end: Offset, epoch: LeaderEpoch) -> Option<OffsetWait> {
        let awaited = match acks {
            Acks::None => return None,
            Acks::Leader => AwaitedOffset::AcknowledgedEnd,
            Acks::All => AwaitedOffset::HighWatermark,
        };
        let offsets = self.published_offsets();
        let is_reached = offsets.leads && offsets.leader_epoch == epoch && offsets.get(awaited) >= end;
        (!is_reached).then(|| self.published.clone().wait_for(awaited, end, epoch))
    }

    pub(super) fn rejection(&self, inner: &mut Inner, error: AppendError) -> AppendRejected {
        let code = match &error {
            AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            AppendError::Producer(error) => producer_error(error),
            AppendError::Malformed(_) => ErrorCode::CorruptMessage,
            AppendError::NotNext { .. } | AppendError::Exhausted | AppendError::Build(_) => {
                ErrorCode::UnknownServerError
            }
            AppendError::Log(error) => self.storage_error(inner, error),
        };
        AppendRejected { code, message: Some(error.to_string()), records: vec![], needs_schemas: false }
    }
}

impl Inner {
    /// Checks role and, for `acks=all`, the ISR. Returns the leader epoch.
    pub(super) fn check_append(
        &self,
        required_epoch: Option<LeaderEpoch>,
        acks: Acks,
    ) -> Result<LeaderEpoch, ErrorCode> {
        self.state.check_leader(LeaderEpoch::NONE)?;
        let epoch = self.state.assignment().leader_epoch;
        if required_epoch.is_some_and(|required| required != epoch) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if self.is_read_only() {
            return Err(ErrorCode::PolicyViolation);
        }
        // A retry could be appended twice. Without other replicas, the first copy is lost anyway.
        if self.log.lacks_producer_state() && self.state.assignment().replicas.len() > 1 {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if acks == Acks::All {
            self.state.check_in_sync()?;
        }
        Ok(epoch)
    }
}
