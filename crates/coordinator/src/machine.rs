//! The interface of a coordinator's state machine: `step` decides, `apply` changes the state.

use bytes::Bytes;
use common::types::{Mono, Now, Offset, ProducerIdAndEpoch};
use replication::partition::replica::{TransactionMarker, VerificationGuard};
use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

/// A request that waits for a reply of type `R`. It is answered once. Replies to callers that left are dropped.
pub struct Ticket<R> {
    id: u64,
    reply: PhantomData<fn() -> R>,
}

/// The reply to one ticket. Only [`Ticket::answer`] creates it, so that the value has the type of its ticket.
#[derive(Debug)]
pub struct Reply {
    pub(super) ticket: u64,
    pub(super) value: Box<dyn Any + Send>,
}

/// The outcome of one step.
#[derive(Debug)]
pub struct StepOutput<E> {
    /// Appended together, then applied in this order.
    pub events: Vec<E>,
    /// The batch that contains them.
    pub batch: BatchKind,
    /// Sent once these events and all earlier ones are committed. If the log refuses the events, the replies fail.
    pub replies: Vec<Reply>,
}

/// A batch of a coordinator's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BatchKind {
    #[default]
    Ordinary,
    /// Takes effect if the producer's transaction commits.
    Transactional(ProducerIdAndEpoch, Option<VerificationGuard>),
    /// Ends the producer's transaction. Its record is the marker, whatever the events are.
    Marker(TransactionMarker),
}

/// A record of the log. A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// An entry of the log as the loader replays it, in log order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// A record from outside a transaction (`producer_id` is -1), or from a transaction that is still open here.
    Record { producer_id: i64, record: CoordinatorRecord },
    /// The end of a producer's transaction.
    Marker { producer_id: i64, committed: bool },
}

/// The coordinator of one log partition. It does no I/O and reads neither clock nor random numbers: time is an
/// argument, and changes are returned as events.
///
/// Its operations are methods, each of which is one step. They may change only state that is allowed to be lost:
/// tickets, timers, and members without a record.
pub(crate) trait CoordinatorMachine: Send + 'static {
    type Event: Send;

    /// A deadline may have passed. One call does a bounded amount of work and may leave the deadline in the past.
    fn tick(&mut self, now: Now) -> StepOutput<Self::Event>;
    /// The only place where durable state changes.
    fn apply(&mut self, event: &Self::Event);
    /// The log has refused the event, so it is never applied. Its step may have set deadlines for it.
    fn refused(&mut self, _event: &Self::Event) {}
    /// The offset of the record whose event is applied next, for a machine that decides which records may be deleted.
    /// Meaningless if the step writes a marker.
    fn set_offset(&mut self, _offset: Offset) {}
    /// How far the time for expiry is behind `now` in `loaded`, `tick` and `reconcile`, while the clock is in doubt.
    fn set_expiry_lag(&mut self, _lag: Duration) {}
    /// When the next [`CoordinatorMachine::tick`] is due. May be too early, never too late.
    fn next_deadline(&self) -> Option<Mono>;
    /// Loading has reached the end of the log. The next calls are live.
    fn loaded(&mut self, now: Now);
    /// Compares the state with the metadata. Called after loading, and once more when this broker has all metadata that
    /// the previous leader knew.
    fn reconcile(&mut self, _now: Now) {}
    /// The log record of `event`.
    fn encode(event: &Self::Event) -> CoordinatorRecord;
    /// The event of a replayed entry. `None` if this release does not know or cannot read it.
    fn decode(replayed: Replayed) -> Option<Self::Event>;
}

impl<R: Send + 'static> Ticket<R> {
    pub fn new(id: u64) -> Self {
        Ticket { id, reply: PhantomData }
    }

    pub fn answer(self, reply: R) -> Reply {
        Reply { ticket: self.id, value: Box::new(reply) }
    }
}

// Derived, these would need the same of `R`.
impl<R> Clone for Ticket<R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for Ticket<R> {}

impl<R> fmt::Debug for Ticket<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ticket({})", self.id)
    }
}

impl<E> Default for StepOutput<E> {
    fn default() -> Self {
        StepOutput { events: Vec::new(), batch: BatchKind::default(), replies: Vec::new() }
    }
}

impl<E> StepOutput<E> {
    /// Answers `ticket` with `reply`, without an event.
    pub fn reply<R: Send + 'static>(ticket: Ticket<R>, reply: R) -> Self {
        StepOutput { replies: vec![ticket.answer(reply)], ..StepOutput::default() }
    }
}
