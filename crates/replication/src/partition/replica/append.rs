//! Appends records as the leader.

use super::rejected::{AppendRejected, producer_error};
use super::{
    Inner, ProduceRequestId, RefusedBatches, Replica, ReplicaSettings, UnsentAppends, VerificationGuard,
};
use crate::partition::changes::{AwaitedOffset, LeaderCertainty, OffsetWait, PublishedOffsets, WakeUps};
use bytes::Bytes;
use common::metrics::TopicCount;
use common::seam::Clock;
use common::types::{ErrorCode, LeaderEpoch, Mono, Now, Offset, Wall};
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared, TimestampType};
use storage::log::{Append as LogAppend, AppendError, Appended as LogAppended};
use storage::producers::{AppendDecision, AppendOrigin, LONG_LIVED_PRODUCER};
use transport::wire::deduplication::StoredMessage;

const DESERTED: &str =
    "this broker has lost contact with the other replicas, and may no longer be the leader";

/// The acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    None,
    Leader,
    All,
}

/// One batch from each request of a group. A single batch needs no allocation.
pub type ProducerBatches = SmallVec<Bytes, 1>;
/// A result for each batch.
pub type AppendResults = SmallVec<Result<AppendOutcome, AppendRejected>, 1>;

/// A producer's batches for this partition, from one Produce request or from a group of them.
#[derive(Clone, Debug)]
pub struct ProducerAppend {
    pub batches: ProducerBatches,
    pub acks: Acks,
    pub request: ProduceRequestId,
    /// Needed if the first batch begins a transaction in this partition.
    pub guard: Option<VerificationGuard>,
    /// `None` if the records reach no queue, or come from a broker.
    pub recipients: Option<Box<super::AllowedRecipients>>,
}

/// The state of the whole broker that decides on the appends of producers.
#[derive(Debug, Default)]
pub(in crate::partition) struct ProduceGuards {
    pub refused: RefusedBatches,
    pub certainty: LeaderCertainty,
}

/// The decision on a batch before the partition is locked.
enum Admission {
    Accepted(Prepared),
    /// The batch is refused, or is stored already.
    Decided(Result<AppendOutcome, AppendRejected>),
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

/// For each batch of a write, its offsets and the leader epoch.
type Written = SmallVec<Result<(LogAppended, LeaderEpoch), AppendRejected>, 1>;

/// The result of an append.
pub struct AppendOutcome {
    pub base_offset: Offset,
    /// Set with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<Wall>,
    pub log_start: Offset,
    /// Completes when the records have the acknowledgement that `acks` requires. `None` if nothing is left to wait for.
    pub pending: Option<OffsetWait>,
    /// The stored message for each record of a deduplicated batch.
    pub deduplicated: Option<Box<[StoredMessage]>>,
    published: Arc<PublishedOffsets>,
    /// The offset after the records, and the leader epoch of their append.
    end: (Offset, LeaderEpoch),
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

impl ProducerAppend {
    /// A batch of this broker, outside of transactions.
    pub fn one(batch: Bytes, acks: Acks) -> ProducerAppend {
        ProducerAppend {
            batches: [batch].into(),
            acks,
            request: ProduceRequestId::default(),
            guard: None,
            recipients: None,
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

    /// The approximate CPU time to decompress and recompress a producer's batches.
    pub fn codec_time(&self, batches: &[Bytes]) -> Duration {
        let settings = self.settings.load();
        batches.iter().map(|batch| settings.rules.codec_time(batch)).sum()
    }

    /// Validates and appends a producer's batches, if this broker leads. All are admitted first, so a group can exceed
    /// the limit of a schedule, like one large batch. Consecutive admitted batches take one write, and fail
    /// together if one of them overtakes a refused batch or lacks its verification. `unsent` notifies the readers.
    ///
    /// If any batch [needs schemas](AppendRejected::needs_schemas), all get that result, and none is appended.
    pub fn append_batches(
        self: &Arc<Self>,
        append: &ProducerAppend,
        now: Now,
        unsent: &mut UnsentAppends,
    ) -> AppendResults {
        let ProducerAppend { batches, acks, request, guard, recipients: _ } = append;
        let (acks, request, settings) = (*acks, *request, self.settings.load());
        let terms =
            AppendTerms { acks, origin: AppendOrigin::Client, guard: *guard, required_epoch: None, request };
        let mut admissions = self.admit_all(append, &settings, now).into_iter();
        let mut results = AppendResults::with_capacity(batches.len());
        let mut run = SmallVec::<Prepared, 1>::with_capacity(batches.len());
        while results.len() < batches.len() {
            let first = results.len();
            let decided = admissions.find_map(|admission| match admission {
                Admission::Accepted(batch) => {
                    run.push(batch);
                    None
                }
                Admission::Decided(result) => Some(result),
            });
            if !run.is_empty() {
                let (written, wake_ups) = self.write(&mut run, terms, now);
                unsent.add(wake_ups, acks, run.iter().map(Prepared::size).sum());
                run.clear();
                let outcome = |(appended, epoch)| self.outcome(appended, epoch, acks, &settings);
                results.extend(written.into_iter().map(|written| written.map(outcome)));
            }
            results.extend(decided);
            // Before the next write, which must not overtake a refused batch.
            for (batch, result) in batches[first..].iter().zip(&results[first..]) {
                self.record_result(batch, request, result, now);
            }
        }
        results
    }

    /// For `acks=1`: makes the acknowledgements wait for the commit if this leader may have been replaced, or may be
    /// about to be.
    pub fn hold_in_doubt(&self, results: &mut AppendResults, now: Mono) {
        let certainty = &self.guards().certainty;
        let has_unserved = certainty.has_unserved(now);
        for outcome in results.iter_mut().flatten() {
            let doubt = certainty.doubt(now);
            if doubt.is_none() && !has_unserved {
                return;
            }
            let state = &self.inner.lock().state;
            // Fetches prove only the past, so they count only where no commit can come.
            let is_unproven = doubt.is_some() && !state.is_followed(certainty.follower_proof(), now);
            if is_unproven || state.commits_with_followers() {
                let confirmation = doubt.filter(|_| !has_unserved);
                outcome.pending = Some(self.published.clone().wait_for_commit_or(confirmation, outcome.end));
            }
        }
    }

    /// Whether this replica leads, but neither the controller nor its followers have confirmed that for too long.
    pub fn may_have_successor(&self, now: Mono) -> bool {
        self.published_offsets().leads && self.lacks_proof(&self.inner.lock(), now)
    }

    fn lacks_proof(&self, inner: &Inner, now: Mono) -> bool {
        let max_age = self.guards().certainty.follower_proof();
        !max_age.is_zero() && !inner.state.is_followed(max_age, now)
    }

    /// Refuses records with `acks=1` that would probably be lost, because this leader has been or will be replaced.
    fn check_followed(&self, inner: &Inner, now: Mono) -> Result<(), AppendRejected> {
        if inner.state.serves_no_follower() || self.lacks_proof(inner, now) {
            let message = Some(DESERTED.into());
            return Err(AppendRejected { message, ..ErrorCode::NotLeaderOrFollower.into() });
        }
        // No check visits an idle partition. Its records are appended, because only they make followers leave the ISR.
        let certainty = &self.guards().certainty;
        if inner.state.hears_no_follower(certainty.follower_timeout(), now) {
            certainty.note_unserved(now);
        }
        Ok(())
    }

    /// Appends the records of a batch that are new to this FIFO queue, whose ids must be loaded. The outcome is pending
    /// until they and the originals of the other records are committed.
    pub fn append_deduplicated(
        self: &Arc<Self>,
        batch: &Bytes,
        now: Now,
        unsent: &mut UnsentAppends,
    ) -> Result<AppendOutcome, AppendRejected> {
        let (acks, request) = (Acks::All, ProduceRequestId::default());
        let appended = self.fifo().append(batch, now.mono, |new, epoch| {
            self.check_space()?;
            let mut batch = self.features.admit(self.view(), &self.settings.load(), new, (0, 0), now)?;
            // The next leader counts the five minutes from this time.
            batch.set_max_timestamp(TimestampType::LogAppendTime, now.wall.unix_ms());
            let (origin, required_epoch, bytes) = (AppendOrigin::Client, Some(epoch), batch.size());
            let terms = AppendTerms { acks, origin, guard: None, required_epoch, request };
            let (mut written, wake_ups) = self.write(&mut [batch], terms, now);
            unsent.add(wake_ups, acks, bytes);
            Ok(written.remove(0)?.0.base_offset)
        });
        let result = appended.map(|(epoch, stored)| {
            let end = stored.iter().fold(0, |end, it| end.max(it.offset + 1));
            let outcome =
                self.outcome_of(stored[0].offset..end, epoch, acks, self.published_offsets().log_start);
            AppendOutcome { deduplicated: Some(stored.into()), ..outcome }
        });
        self.record_result(batch, request, &result, now);
        result
    }

    fn admit_all(
        &self,
        append: &ProducerAppend,
        settings: &ReplicaSettings,
        now: Now,
    ) -> SmallVec<Admission, 1> {
        let mut admissions = SmallVec::with_capacity(append.batches.len());
        let (mut records, mut bytes) = (0, 0);
        for batch in &append.batches {
            match self.admit(batch, append, settings, (records, bytes), now) {
                Admission::Decided(Err(rejected)) if rejected.needs_schemas() => {
                    return append
                        .batches
                        .iter()
                        .map(|_| Admission::Decided(Err(rejected.clone())))
                        .collect();
                }
                admission => {
                    if let Admission::Accepted(batch) = &admission {
                        (records, bytes) = (records + batch.header.count as u64, bytes + batch.size() as u64);
                    }
                    admissions.push(admission);
                }
            }
        }
        admissions
    }

    fn admit(
        &self,
        batch: &Bytes,
        append: &ProducerAppend,
        settings: &ReplicaSettings,
        ahead: (u64, u64),
        now: Now,
    ) -> Admission {
        if let Err(rejected) = self.check_space() {
            return Admission::Decided(Err(rejected));
        }
        let admitted = self.features.admit(self.view(), settings, batch, ahead, now);
        let has_recipients =
            |prepared| append.recipients.iter().try_for_each(|it| it.check(batch)).map(|()| prepared);
        match admitted.and_then(has_recipients) {
            Ok(batch) => Admission::Accepted(batch),
            Err(rejected) => Admission::Decided(self.reject_unless_stored(batch, append.acks, rejected)),
        }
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
        let offsets = stored.base_offset()..stored.last_offset + 1;
        Ok(self.outcome_of(offsets, epoch, acks, self.published_offsets().log_start))
    }

    /// Counts a request, and notes its batch if it was refused.
    fn record_result(
        &self,
        batch: &[u8],
        request: ProduceRequestId,
        result: &Result<AppendOutcome, AppendRejected>,
        now: Now,
    ) {
        if let Err(rejected) = result {
            self.guards().refused.note_refusal(Some(self.id), batch, request, rejected.code, now.mono);
            if rejected.needs_schemas() {
                return;
            }
            self.topic.add(TopicCount::FailedProduceRequests, 1);
        }
        self.topic.add(TopicCount::ProduceRequests, 1);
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
        let log_append_time = (settings.rules.timestamp_type == TimestampType::LogAppendTime)
            .then(|| Wall::from_unix_ms(appended.max_timestamp));
        let offsets = appended.base_offset..appended.last_offset + 1;
        AppendOutcome { log_append_time, ..self.outcome_of(offsets, epoch, acks, appended.log_start_offset) }
    }

    fn outcome_of(
        &self,
        offsets: Range<Offset>,
        epoch: LeaderEpoch,
        acks: Acks,
        log_start: Offset,
    ) -> AppendOutcome {
        AppendOutcome {
            base_offset: offsets.start,
            log_append_time: None,
            log_start,
            pending: self.pending(acks, offsets.end, epoch),
            deduplicated: None,
            published: self.published.clone(),
            end: (offsets.end, epoch),
        }
    }

    /// Appends a batch of a coordinator on this broker, if `epoch` is the current leader epoch. Returns the log end.
    pub fn append_as_coordinator(
        self: &Arc<Self>,
        batch: Prepared,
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
        let (appended, _) =
            self.write(&mut [batch], terms, now).0.remove(0).map_err(|rejected| rejected.code)?;
        Ok(appended.last_offset + 1)
    }

    /// Checks role and sequences, writes, and publishes the new offsets, all under the partition's lock.
    fn write(self: &Arc<Self>, batches: &mut [Prepared], terms: AppendTerms, now: Now) -> (Written, WakeUps) {
        let mut inner = self.inner.lock();
        let mut written = Written::with_capacity(batches.len());
        let epoch = match self.check_write(&mut inner, batches, terms, now) {
            Ok(epoch) => epoch,
            Err(rejected) => {
                return (std::iter::repeat_n(Err(rejected), batches.len()).collect(), inner.unlock());
            }
        };
        while written.len() < batches.len() {
            match &mut batches[written.len()..] {
                // A group copies the state of its producers.
                [last] => {
                    let outcome = inner.log.append(last, terms.origin, epoch, now);
                    written.push(self.record_write(&mut inner, outcome, epoch, now));
                }
                group => match inner.log.append_group(group, epoch, now) {
                    Ok(outcomes) => written
                        .extend(outcomes.into_iter().map(|it| self.record_write(&mut inner, it, epoch, now))),
                    Err(error) => written.resize(batches.len(), Err(self.rejection(&mut inner, error))),
                },
            }
        }
        self.log_changed(&mut inner);
        (written, inner.unlock())
    }

    /// Returns the leader epoch.
    fn check_write(
        &self,
        inner: &mut Inner,
        batches: &[Prepared],
        terms: AppendTerms,
        now: Now,
    ) -> Result<LeaderEpoch, AppendRejected> {
        let epoch = inner.check_append(terms.required_epoch, terms.acks)?;
        if terms.origin == AppendOrigin::Client && inner.state.has_handed_over() {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        if terms.acks == Acks::Leader {
            self.check_followed(inner, now.mono)?;
        }
        let (partition, leadership) = ((&**self.topic(), self.id), (epoch, inner.elected));
        self.guards().refused.check_order(
            partition,
            leadership,
            inner.log.producers(),
            (batches, terms.request),
            now.mono,
        )?;
        inner.check_transactions(batches, terms.guard)?;
        Ok(epoch)
    }

    fn record_write(
        &self,
        inner: &mut Inner,
        outcome: Result<LogAppend, AppendError>,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(LogAppended, LeaderEpoch), AppendRejected> {
        match outcome.map_err(|error| self.rejection(inner, error))? {
            LogAppend::Done(appended) => {
                self.count_records(&appended);
                inner.durability.appended(appended.bytes, now);
                Ok((appended, epoch))
            }
            LogAppend::Duplicate(appended) => Ok((appended, epoch)),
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
        (!is_reached).then(|| self.published.clone().wait_for(awaited, end, epoch).of_producer())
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
