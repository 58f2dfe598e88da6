//! A transaction state machine without the runtime, with an in-memory log that can refuse appends and a manual clock.

use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed, StepOutput, Ticket};
use crate::transaction::command::*;
use crate::transaction::config::TransactionConfig;
use crate::transaction::machine::TransactionMachine;
use crate::transaction::record::{NamedPartition, TransactionEvent, TransactionRecord};
use common::testing::START;
use common::types::{Mono, Now, ProducerIdAndEpoch};
use metadata::MetadataImage;
use metadata::change::Change;
use metadata::features::TRANSACTION_VERSION;
use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const ID: &str = "shop";
pub const FRESH: i64 = 1000;
pub const TIMEOUT_MS: i32 = 60_000;

/// An operation of the state machine.
#[derive(Clone, Debug)]
pub enum TransactionCommand {
    Request(TransactionRequest),
    Describe(String),
    AwaitEnding { again: bool },
    Marked(Vec<MarkedPartitions>),
    Hold(u64),
    Release(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionReply {
    Request(TransactionOutcome),
    Described(DescribedTransaction),
    Ending(Vec<EndingTransaction>),
    Confirmed(bool),
    Done,
}

pub type TicketId = u64;
type SharedImage = Arc<Mutex<Arc<MetadataImage>>>;

pub struct Driver {
    pub machine: TransactionMachine,
    image: SharedImage,
    pub now: Now,
    /// The connection of the next requests.
    pub connected_at: Option<Mono>,
    pub log: Vec<CoordinatorRecord>,
    /// The next append is refused.
    pub refuses: bool,
    /// `None` if the log refused the events.
    replies: HashMap<TicketId, Option<TransactionReply>>,
    /// The waiting request of the writer of markers.
    writer: Option<TicketId>,
    tickets: TicketId,
}

pub fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch }
}

pub fn partitions(names: &[&str]) -> BTreeSet<NamedPartition> {
    names.iter().map(|name| ((*name).to_owned(), 0)).collect()
}

fn machine(image: SharedImage) -> TransactionMachine {
    let config = TransactionConfig {
        partitions: 50,
        id_expiration: Duration::from_secs(7 * 24 * 3600),
        commit_timeout: Duration::from_secs(5),
    };
    TransactionMachine::new(Arc::new(config), Arc::new(move || image.lock().unwrap().clone()))
}

impl Driver {
    pub fn new() -> Driver {
        Driver::at(2)
    }

    /// A driver at this level of `transaction.version`.
    pub fn at(transaction_version: i16) -> Driver {
        let features = [(TRANSACTION_VERSION.to_owned(), transaction_version)].into_iter().collect();
        let image = Arc::new(Mutex::new(Arc::new(MetadataImage { features, ..MetadataImage::default() })));
        let mut driver = Driver {
            machine: machine(image.clone()),
            image,
            now: START,
            connected_at: None,
            log: vec![],
            refuses: false,
            replies: HashMap::new(),
            writer: None,
            tickets: 0,
        };
        driver.machine.loaded(START);
        driver
    }

    /// A driver whose transactional id has this state.
    pub fn with(record: TransactionRecord) -> Driver {
        let mut driver = Driver::new();
        let event = TransactionEvent { id: ID.into(), value: Some(record) };
        driver.log.push(event.encode());
        driver.machine.apply(&event);
        driver
    }

    pub fn change_metadata(&self, changes: &[Change]) {
        let mut shared = self.image.lock().unwrap();
        let image = Arc::make_mut(&mut shared);
        image.apply_all(changes).unwrap();
        image.last_entry += 1;
    }

    pub fn send(&mut self, command: TransactionCommand) -> TicketId {
        self.tickets += 1;
        let ticket = self.tickets;
        let now = self.now;
        let machine = &mut self.machine;
        let output = match command {
            TransactionCommand::Request(request) => machine.request(request, Ticket::new(ticket), now),
            TransactionCommand::Describe(id) => StepOutput::reply(Ticket::new(ticket), machine.describe(&id)),
            TransactionCommand::AwaitEnding { again } => machine.await_ending(again, Ticket::new(ticket)),
            TransactionCommand::Marked(marked) => machine.marked(marked, Ticket::new(ticket), now.wall),
            TransactionCommand::Hold(id) => machine.hold_commits(id, Ticket::new(ticket), now.mono),
            TransactionCommand::Release(id) => machine.release_commits(id, Ticket::new(ticket)),
        };
        self.finish(output);
        ticket
    }

    pub fn request(&mut self, action: TransactionAction) -> TicketId {
        self.send(TransactionCommand::Request(TransactionRequest {
            id: ID.into(),
            action,
            connected_at: self.connected_at,
        }))
    }

    /// The reply to a request, if it has come.
    pub fn reply(&mut self, ticket: TicketId) -> Option<TransactionReply> {
        self.replies.remove(&ticket).flatten()
    }

    /// The outcome of a request, which may wait for the end of a transaction.
    pub fn ask(&mut self, action: TransactionAction) -> TransactionOutcome {
        let ticket = self.request(action);
        if !self.replies.contains_key(&ticket) {
            self.pass(Duration::from_millis(150));
        }
        match self.reply(ticket) {
            Some(TransactionReply::Request(outcome)) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn init(&mut self, known: Option<ProducerIdAndEpoch>) -> TransactionOutcome {
        self.ask(TransactionAction::Init { timeout_ms: TIMEOUT_MS, known, fresh_id: FRESH })
    }

    pub fn add(&mut self, producer: ProducerIdAndEpoch, names: &[&str]) -> TransactionOutcome {
        self.ask(TransactionAction::Add { producer, partitions: partitions(names) })
    }

    /// EndTxn of version 5.
    pub fn end(&mut self, producer: ProducerIdAndEpoch, committed: bool) -> TransactionOutcome {
        self.ask(TransactionAction::End { producer, committed, bumps_epoch: true, fresh_id: None })
    }

    /// The transactions that need markers, as their writer learns of them.
    pub fn ending(&mut self) -> Vec<EndingTransaction> {
        let ticket = self.writer.take();
        let ticket = ticket.unwrap_or_else(|| self.send(TransactionCommand::AwaitEnding { again: false }));
        match self.replies.remove(&ticket) {
            Some(Some(TransactionReply::Ending(ending))) => ending,
            // The log refused the Prepare record.
            Some(None) => self.ending(),
            None => {
                self.writer = Some(ticket);
                vec![]
            }
            other => panic!("{other:?}"),
        }
    }

    /// All partitions of these transactions have their markers.
    pub fn mark(&mut self, ending: Vec<EndingTransaction>) {
        let marked = |EndingTransaction { id, producer, partitions, .. }| MarkedPartitions {
            id,
            producer,
            partitions,
        };
        self.send(TransactionCommand::Marked(ending.into_iter().map(marked).collect()));
        self.tick();
    }

    pub fn record(&mut self) -> TransactionRecord {
        self.find().expect("the id exists")
    }

    pub fn find(&mut self) -> Option<TransactionRecord> {
        let ticket = self.send(TransactionCommand::Describe(ID.into()));
        match self.reply(ticket) {
            Some(TransactionReply::Described(found)) => found,
            other => panic!("{other:?}"),
        }
    }

    /// Advances both clocks, with all ticks on the way.
    pub fn pass(&mut self, time: Duration) {
        let end = self.now.mono.plus(time);
        while let Some(next) = self.machine.next_deadline().filter(|next| *next <= end) {
            let next = next.max(self.now.mono);
            self.now = self.now.plus(next.since(self.now.mono));
            let output = self.machine.tick(self.now);
            self.finish(output);
        }
        self.now = self.now.plus(end.since(self.now.mono));
    }

    pub fn tick(&mut self) {
        self.pass(Duration::ZERO);
    }

    /// Another broker loads the log.
    pub fn fail_over(&mut self) {
        self.machine = machine(self.image.clone());
        for record in self.log.clone() {
            let event = TransactionMachine::decode(Replayed::Record { producer_id: -1, record });
            self.machine.apply(&event.expect("it was encoded"));
        }
        self.machine.loaded(self.now);
        self.replies.clear();
        self.writer = None;
    }

    fn finish(&mut self, output: StepOutput<TransactionEvent>) {
        let refused = !output.events.is_empty() && std::mem::take(&mut self.refuses);
        if !refused {
            self.log.extend(output.events.iter().map(TransactionMachine::encode));
            output.events.iter().for_each(|event| self.machine.apply(event));
        }
        for reply in output.replies {
            self.replies.insert(reply.ticket, (!refused).then(|| read(reply.value)));
        }
    }
}

/// Converts the value of a reply by its type.
fn read(value: Box<dyn Any + Send>) -> TransactionReply {
    let value = match value.downcast::<TransactionOutcome>() {
        Ok(outcome) => return TransactionReply::Request(*outcome),
        Err(value) => value,
    };
    let value = match value.downcast::<DescribedTransaction>() {
        Ok(found) => return TransactionReply::Described(*found),
        Err(value) => value,
    };
    if let Some(is_confirmed) = value.downcast_ref() {
        return TransactionReply::Confirmed(*is_confirmed);
    }
    match value.downcast::<Vec<EndingTransaction>>() {
        Ok(ending) => TransactionReply::Ending(*ending),
        Err(_) => TransactionReply::Done,
    }
}
