//! The state machine of one `__transaction_state` partition.
//!
//! A request that finds its transaction ending waits for the end, but not for long. Kafka would refuse it, and the
//! client would repeat it.

use super::command::*;
use super::config::TransactionConfig;
use super::hold::{CommitHold, MAX_HOLD};
use super::record::{NamedPartition, TransactionEvent, TransactionRecord, TransactionStatus};
use super::transition::Transition;
use crate::connection_order::NewestConnection;
use crate::group::machine::MetadataSource;
use crate::group::records::STRING_MAX_BYTES;
use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed, StepOutput, Ticket};
use common::types::{ErrorCode, Mono, Now, ProducerIdAndEpoch, Wall, millis};
use metadata::features;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How long a request waits for the end of its transaction.
const END_TIMEOUT: Duration = Duration::from_millis(100);
/// Between two searches for transactions whose timeout has expired.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time until a new coordinator aborts expired transactions: their producers may have waited for it, to end them. As
/// long as in Kafka, which searches only at this interval.
const TAKEOVER_GRACE: Duration = Duration::from_secs(10);
/// Between two searches for transactional ids to remove.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The most records of one step, so that they fit into a batch.
const MAX_EVENTS: usize = 100;

type Output = StepOutput<TransactionEvent>;

pub struct TransactionMachine {
    config: Arc<TransactionConfig>,
    metadata: MetadataSource,
    transactions: HashMap<String, Transaction>,
    /// Ids with an open transaction, and when its timeout expires. The next check sets the time of a new one.
    open: HashMap<String, Option<Mono>>,
    /// Ending transactions that the writer of markers does not know yet.
    unannounced: BTreeSet<String>,
    /// The request of the writer of markers.
    writer: Option<Ticket<Vec<EndingTransaction>>>,
    /// Requests that wait for the end of a transaction, in the order of their timeouts.
    waiting: VecDeque<Waiting>,
    /// Requests whose transaction has ended.
    resumed: VecDeque<Waiting>,
    hold: Option<CommitHold>,
    /// Commits that wait for the end of the hold.
    held: Vec<Waiting>,
    loaded_at: Mono,
    timeout_check: Mono,
    expiry_check: Mono,
    expiry_lag: Duration,
}

#[derive(Debug)]
struct Transaction {
    record: TransactionRecord,
    /// The partitions without a marker, while the transaction ends.
    unmarked: BTreeSet<NamedPartition>,
    /// Of the EndTxn requests in the present producer epoch. `None` while only earlier coordinators have served it.
    connection: Option<NewestConnection>,
}

#[derive(Debug)]
struct Waiting {
    request: TransactionRequest,
    ticket: Ticket<TransactionOutcome>,
    until: Mono,
}

impl TransactionMachine {
    pub fn new(config: Arc<TransactionConfig>, metadata: MetadataSource) -> Self {
        TransactionMachine {
            config,
            metadata,
            transactions: HashMap::new(),
            open: HashMap::new(),
            unannounced: BTreeSet::new(),
            writer: None,
            waiting: VecDeque::new(),
            resumed: VecDeque::new(),
            hold: None,
            held: vec![],
            loaded_at: Mono::MIN,
            timeout_check: Mono::MIN,
            expiry_check: Mono::MIN,
            expiry_lag: Duration::ZERO,
        }
    }

    /// Whether the transactions that this coordinator aborts by itself end under KIP-890.
    fn bumps_epoch(&self) -> bool {
        features::has_transaction_epochs(&(self.metadata)())
    }

    pub(super) fn record(&self, id: &str) -> Option<&TransactionRecord> {
        self.transactions.get(id).map(|transaction| &transaction.record)
    }

    /// A request of a producer.
    pub fn request(
        &mut self,
        request: TransactionRequest,
        ticket: Ticket<TransactionOutcome>,
        now: Now,
    ) -> Output {
        self.decide_or_wait(Waiting { request, ticket, until: now.mono.plus(END_TIMEOUT) }, now)
    }

    fn decide_or_wait(&mut self, waiting: Waiting, now: Now) -> Output {
        if self.record(&waiting.request.id).is_some_and(|record| record.status.is_ending()) {
            return self.wait(waiting, now);
        }
        if matches!(waiting.request.action, TransactionAction::End { committed: true, .. })
            && self.hold.as_mut().is_some_and(|hold| hold.stops(now.mono))
        {
            self.held.push(waiting);
            return Output::default();
        }
        let decision =
            self.check_connection(&waiting.request).and_then(|()| self.decide(&waiting.request, now.wall));
        let id = &waiting.request.id;
        match decision {
            Ok(Transition::Changed(record, producer)) => {
                let outcome = match waiting.request.action {
                    TransactionAction::Add { .. } => TransactionOutcome::Missing(BTreeSet::new()),
                    _ => TransactionOutcome::Producer(producer),
                };
                let mut out = StepOutput::reply(waiting.ticket, outcome);
                self.change(id.clone(), record, &mut out);
                out
            }
            Ok(Transition::Aborts(record)) => {
                let id = id.clone();
                let mut out = self.wait(waiting, now);
                self.change(id, record, &mut out);
                out
            }
            Ok(Transition::Unchanged(producer)) => {
                StepOutput::reply(waiting.ticket, self.outcome(&waiting.request, producer))
            }
            Ok(Transition::NeedsProducerId) => {
                StepOutput::reply(waiting.ticket, TransactionOutcome::Exhausted)
            }
            Err(code) => StepOutput::reply(waiting.ticket, TransactionOutcome::Refused(code)),
        }
    }

    /// Refuses an EndTxn that may have been sent for an earlier transaction than the open one.
    fn check_connection(&mut self, request: &TransactionRequest) -> Result<(), ErrorCode> {
        let Some((transaction, connected_at)) =
            self.transactions.get_mut(&request.id).zip(request.connected_at)
        else {
            return Ok(());
        };
        let Transaction { record, connection, .. } = transaction;
        match request.action {
            // The producer awaits this response, so it has sent no EndTxn on this connection that is still pending.
            TransactionAction::Add { producer, .. } if producer == record.producer => {
                connection.get_or_insert(NewestConnection(connected_at));
                Ok(())
            }
            // Another coordinator may have served the retry of a request on a connection from before the load.
            TransactionAction::End { producer, bumps_epoch: false, .. } if producer == record.producer => {
                connection.get_or_insert(NewestConnection(self.loaded_at)).admit(connected_at)
            }
            _ => Ok(()),
        }
    }

    fn decide(&self, request: &TransactionRequest, now: Wall) -> Result<Transition, ErrorCode> {
        let record = self.record(&request.id);
        let known = record.ok_or(ErrorCode::InvalidProducerIdMapping);
        match &request.action {
            TransactionAction::Init { timeout_ms, known, fresh_id } => match record {
                Some(record) => record.init(*known, *timeout_ms, *fresh_id, self.bumps_epoch(), now),
                None if request.id.len() > STRING_MAX_BYTES => Err(ErrorCode::InvalidRequest),
                None => {
                    let record = TransactionRecord::new(*fresh_id, *timeout_ms, now);
                    let producer = record.producer;
                    Ok(Transition::Changed(record, producer))
                }
            },
            TransactionAction::Add { producer, partitions } => {
                known?.add(*producer, partitions, &(self.metadata)(), now)
            }
            TransactionAction::Verify { producer, .. } => {
                known?.check(*producer).map(|()| Transition::Unchanged(*producer))
            }
            TransactionAction::End { producer, committed: true, bumps_epoch, .. }
                if self.has_lost_records(&request.id, *producer) =>
            {
                // Clients from before KIP-890 abort after UNKNOWN_PRODUCER_ID, and continue with a new epoch.
                Err(if *bumps_epoch { ErrorCode::TransactionAbortable } else { ErrorCode::UnknownProducerId })
            }
            TransactionAction::End { producer, committed, bumps_epoch: false, .. } => {
                known?.end(*producer, *committed, now)
            }
            TransactionAction::End { producer, committed, fresh_id, .. } => {
                known?.end_epoch(*producer, *committed, *fresh_id, now)
            }
        }
    }

    /// Whether a topic of the producer's open transaction was deleted.
    fn has_lost_records(&self, id: &str, producer: ProducerIdAndEpoch) -> bool {
        let record = self
            .record(id)
            .filter(|record| record.producer == producer && record.status == TransactionStatus::Ongoing);
        let Some(topic) = record.and_then(|record| record.topics.deleted(&(self.metadata)())) else {
            return false;
        };
        tracing::warn!(id, topic, "refusing to commit a transaction: one of its topics was deleted");
        true
    }

    /// The outcome of a request that changes nothing.
    fn outcome(&self, request: &TransactionRequest, producer: ProducerIdAndEpoch) -> TransactionOutcome {
        match &request.action {
            TransactionAction::Verify { partitions, .. } | TransactionAction::Add { partitions, .. } => {
                let missing = self.record(&request.id).map(|record| record.missing(partitions).cloned());
                TransactionOutcome::Missing(missing.into_iter().flatten().collect())
            }
            _ => TransactionOutcome::Producer(producer),
        }
    }

    /// Adds a record to `out`, and announces the transaction if it ends.
    fn change(&mut self, id: String, record: TransactionRecord, out: &mut Output) {
        if record.status.is_ending() {
            match self.writer.take() {
                Some(writer) => {
                    let ending = ending(&id, &record, record.partitions.clone());
                    out.replies.push(writer.answer(vec![ending]));
                }
                None => _ = self.unannounced.insert(id.clone()),
            }
        }
        out.events.push(TransactionEvent { id, value: Some(record) });
    }

    fn announce_all(&mut self) {
        let ending =
            self.transactions.iter().filter(|(_, transaction)| transaction.record.status.is_ending());
        self.unannounced = ending.map(|(id, _)| id.clone()).collect();
    }

    /// Asks for transactions that need markers. There is one such request at a time. It is answered with every
    /// transaction once, after its Prepare record is committed: a marker must not be sent before. With `again`, the
    /// answer includes those of earlier answers.
    pub(crate) fn await_ending(&mut self, again: bool, ticket: Ticket<Vec<EndingTransaction>>) -> Output {
        if again {
            self.announce_all();
        }
        let ids = std::mem::take(&mut self.unannounced);
        let found = ids.iter().filter_map(|id| {
            let Transaction { record, unmarked, .. } = self.transactions.get(id)?;
            record.status.is_ending().then(|| ending(id, record, unmarked.clone()))
        });
        let found: Vec<_> = found.collect();
        let replaced = if found.is_empty() { self.writer.replace(ticket) } else { self.writer.take() };
        let mut out = Output::default();
        out.replies.extend(replaced.map(|replaced| replaced.answer(vec![])));
        if !found.is_empty() {
            out.replies.push(ticket.answer(found));
        }
        out
    }

    /// Completes transactions whose last partition has its marker. Ignores markers of earlier transactions.
    pub fn marked(&mut self, marked: Vec<MarkedPartitions>, ticket: Ticket<()>, now: Wall) -> Output {
        let mut out = StepOutput::reply(ticket, ());
        for MarkedPartitions { id, producer, partitions } in marked {
            let Some(Transaction { record, unmarked, .. }) = self.transactions.get_mut(&id) else { continue };
            if !record.status.is_ending() || record.producer != producer {
                continue;
            }
            unmarked.retain(|partition| !partitions.contains(partition));
            if unmarked.is_empty() {
                let value = Some(record.completed(now));
                out.events.push(TransactionEvent { id, value });
            }
        }
        out
    }

    fn wait(&mut self, waiting: Waiting, now: Now) -> Output {
        if waiting.until <= now.mono {
            let outcome = TransactionOutcome::Refused(ErrorCode::ConcurrentTransactions);
            return StepOutput::reply(waiting.ticket, outcome);
        }
        let later = self.waiting.partition_point(|other| other.until <= waiting.until);
        self.waiting.insert(later, waiting);
        Output::default()
    }

    /// Aborts transactions that are open for longer than their timeout.
    fn abort_expired(&mut self, now: Now) -> Output {
        let mut expired = vec![];
        let bumps_epoch = self.bumps_epoch();
        for (id, expires) in &mut self.open {
            let Some(Transaction { record, .. }) = self.transactions.get(id) else { continue };
            let expires = *expires.get_or_insert_with(|| now.mono.plus(timeout(record)));
            if expires <= now.mono && expired.len() < MAX_EVENTS {
                expired.push((id.clone(), record.fenced(bumps_epoch, now.wall)));
            }
        }
        if expired.len() < MAX_EVENTS {
            self.timeout_check = now.mono.plus(TIMEOUT_CHECK_INTERVAL);
        }
        let mut out = Output::default();
        for (id, record) in expired {
            tracing::info!(
                id,
                timeout_ms = record.timeout_ms,
                "aborting a transaction: its timeout has expired"
            );
            self.change(id, record, &mut out);
        }
        out
    }

    /// Removes ids that were not used for `transactional.id.expiration.ms`.
    fn remove_unused(&mut self, now: Now) -> Output {
        let is_unused = |record: &TransactionRecord| {
            !record.status.is_ending()
                && record.status != TransactionStatus::Ongoing
                && now.wall.minus(self.expiry_lag).since(record.updated) >= self.config.id_expiration
        };
        let unused = self.transactions.iter().filter(|(_, transaction)| is_unused(&transaction.record));
        let unused = unused.map(|(id, _)| TransactionEvent { id: id.clone(), value: None });
        let events: Vec<_> = unused.take(MAX_EVENTS).collect();
        if events.len() < MAX_EVENTS {
            self.expiry_check = now.mono.plus(EXPIRY_CHECK_INTERVAL);
        }
        StepOutput { events, ..Output::default() }
    }

    /// While the transaction ends, only the partitions without a marker are listed.
    pub fn describe(&self, id: &str) -> DescribedTransaction {
        let Transaction { record, unmarked, .. } = self.transactions.get(id)?;
        let partitions = if record.status.is_ending() { unmarked } else { &record.partitions };
        Some(TransactionRecord { partitions: partitions.clone(), ..record.clone() })
    }

    pub fn list(&self, list: &ListTransactions, now: Wall) -> Vec<ListedTransaction> {
        let is_longer_than = |least: Duration, record: &TransactionRecord| {
            record.started.is_some_and(|started| now.since(started) > least)
        };
        let is_selected = |record: &TransactionRecord| {
            (list.statuses.is_empty() || list.statuses.contains(&record.status))
                && (list.producers.is_empty() || list.producers.contains(&record.producer.id))
                && list.longer_than.is_none_or(|least| is_longer_than(least, record))
        };
        let selected = self.transactions.iter().filter(|(_, transaction)| is_selected(&transaction.record));
        let listed = selected.map(|(id, Transaction { record, .. })| ListedTransaction {
            id: id.clone(),
            producer_id: record.producer.id,
            status: record.status,
        });
        listed.collect()
    }

    /// The transactional ids of these producers, with their state.
    pub(super) fn find_producers(&self, producers: &BTreeSet<i64>) -> Vec<(String, TransactionRecord)> {
        let found = self.transactions.iter().filter(|(_, it)| producers.contains(&it.record.producer.id));
        found.map(|(id, transaction)| (id.clone(), transaction.record.clone())).collect()
    }

    /// Aborts the transaction of `producer` like one that has timed out, although its record was lost. The id continues
    /// after that epoch, which may have been lost too.
    pub(super) fn fence(
        &mut self,
        id: String,
        producer: ProducerIdAndEpoch,
        ticket: Ticket<Result<(), ErrorCode>>,
        now: Wall,
    ) -> Output {
        let record = self
            .record(&id)
            .filter(|it| it.producer.id == producer.id && it.producer.epoch <= producer.epoch);
        let Some(record) = record else { return StepOutput::reply(ticket, Ok(())) };
        if record.status.is_ending() {
            return StepOutput::reply(ticket, Err(ErrorCode::ConcurrentTransactions));
        }
        let fenced = TransactionRecord { producer, ..record.clone() }.fenced(self.bumps_epoch(), now);
        let mut out = StepOutput::reply(ticket, Ok(()));
        self.change(id, fenced, &mut out);
        out
    }

    /// Holds back new commits. The reply comes once the earlier ones have all their markers, or is `false`.
    pub(super) fn hold_commits(&mut self, id: u64, ticket: Ticket<bool>, now: Mono) -> Output {
        if self.hold.as_ref().is_some_and(|other| now < other.until) {
            return StepOutput::reply(ticket, false);
        }
        let out = self.end_hold();
        let committing =
            self.transactions.iter().filter(|(_, it)| it.record.status == TransactionStatus::PrepareCommit);
        let (committing, until) = (committing.map(|(id, _)| id.clone()).collect(), now.plus(MAX_HOLD));
        self.hold = Some(CommitHold { id, until, is_broken: false, committing, ticket: Some(ticket) });
        // A transaction must not time out because its commit is held.
        self.timeout_check = self.timeout_check.max(until);
        out
    }

    /// Replies whether no commit has been decided since the hold began.
    pub(super) fn release_commits(&mut self, id: u64, ticket: Ticket<bool>) -> Output {
        let Some(hold) = self.hold.as_ref().filter(|hold| hold.id == id) else {
            return StepOutput::reply(ticket, false);
        };
        let reply = ticket.answer(!hold.is_broken);
        let mut out = self.end_hold();
        out.replies.push(reply);
        out
    }

    fn end_hold(&mut self) -> Output {
        self.resumed.extend(self.held.drain(..));
        let replies = Vec::from_iter(self.hold.take().and_then(|mut hold| hold.reply()));
        StepOutput { replies, ..Output::default() }
    }

    /// Lets requests continue that waited for the end of this transaction.
    fn resume(&mut self, id: &str) {
        let all = std::mem::take(&mut self.waiting).into_iter();
        let (ended, others): (VecDeque<_>, _) = all.partition(|waiting| waiting.request.id == id);
        self.waiting = others;
        self.resumed.extend(ended);
    }
}

fn timeout(record: &TransactionRecord) -> Duration {
    millis(record.timeout_ms)
}

fn ending(id: &str, record: &TransactionRecord, partitions: BTreeSet<NamedPartition>) -> EndingTransaction {
    EndingTransaction {
        id: id.to_owned(),
        producer: record.producer,
        committed: record.status == TransactionStatus::PrepareCommit,
        bumps_epoch: record.bumps_epoch,
        partitions,
        topics: record.topics.clone(),
    }
}

impl CoordinatorMachine for TransactionMachine {
    type Event = TransactionEvent;

    fn tick(&mut self, now: Now) -> Output {
        if let Some(hold) = &mut self.hold {
            if hold.reply_deadline().is_some_and(|due| due <= now.mono) {
                return StepOutput { replies: Vec::from_iter(hold.reply()), ..Output::default() };
            }
            if hold.until <= now.mono {
                self.resumed.extend(self.held.drain(..));
            }
        }
        if let Some(resumed) = self.resumed.pop_front() {
            return self.decide_or_wait(resumed, now);
        }
        if let Some(late) = self.waiting.pop_front_if(|waiting| waiting.until <= now.mono) {
            return self.decide_or_wait(late, now);
        }
        if !self.open.is_empty() && self.timeout_check <= now.mono {
            return self.abort_expired(now);
        }
        if self.expiry_check <= now.mono {
            return self.remove_unused(now);
        }
        Output::default()
    }

    fn apply(&mut self, event: &TransactionEvent) {
        let TransactionEvent { id, value } = event;
        if let Some(hold) =
            self.hold.as_mut().filter(|_| value.as_ref().is_none_or(|it| !it.status.is_ending()))
        {
            hold.committing.remove(id);
        }
        let Some(record) = value else {
            self.transactions.remove(id);
            return;
        };
        match record.status {
            TransactionStatus::Ongoing => _ = self.open.entry(id.clone()).or_default(),
            _ => _ = self.open.remove(id),
        }
        let unmarked = if record.status.is_ending() { record.partitions.clone() } else { BTreeSet::new() };
        let same_epoch = self.transactions.get(id).filter(|known| known.record.producer == record.producer);
        let connection = same_epoch.map_or(Some(NewestConnection::default()), |known| known.connection);
        self.transactions.insert(id.clone(), Transaction { record: record.clone(), unmarked, connection });
        if !record.status.is_ending() && !self.waiting.is_empty() {
            self.resume(id);
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        if !self.resumed.is_empty() {
            return Some(Mono::MIN);
        }
        let timeouts = (!self.open.is_empty()).then_some(self.timeout_check);
        let waiting = self.waiting.front().map(|waiting| waiting.until);
        let held = self.hold.as_ref().filter(|_| !self.held.is_empty()).map(|hold| hold.until);
        let hold = self.hold.as_ref().and_then(CommitHold::reply_deadline);
        [timeouts, waiting, held, hold, Some(self.expiry_check)].into_iter().flatten().min()
    }

    fn set_expiry_lag(&mut self, lag: Duration) {
        self.expiry_lag = lag;
    }

    fn loaded(&mut self, now: Now) {
        let wall = now.wall.minus(self.expiry_lag);
        for (id, expires) in &mut self.open {
            let Some(Transaction { record, .. }) = self.transactions.get(id) else { continue };
            let age = record.started.map_or(Duration::ZERO, |started| wall.since(started));
            *expires = Some(now.mono.plus(timeout(record).saturating_sub(age)));
        }
        self.loaded_at = now.mono;
        self.transactions.values_mut().for_each(|it| it.connection = None);
        self.announce_all();
        self.timeout_check = now.mono.plus(TAKEOVER_GRACE);
        self.expiry_check = now.mono.plus(EXPIRY_CHECK_INTERVAL);
    }

    fn encode(event: &TransactionEvent) -> CoordinatorRecord {
        event.encode()
    }

    fn decode(replayed: Replayed) -> Option<TransactionEvent> {
        match replayed {
            Replayed::Record { record, .. } => TransactionEvent::decode(record),
            Replayed::Marker { .. } => None,
        }
    }
}
