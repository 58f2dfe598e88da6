//! A group state machine without the runtime, with an in-memory log that can refuse appends and a manual clock.

use super::command::{GroupCommand, GroupReply, ReplyReader};
use crate::group::config::GroupConfig;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::group::records::GroupEvent;
use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed, Reply};
use common::testing::START;
use common::types::{Mono, Now, Wall};
use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigResource, ConfigSet};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub struct Driver {
    pub config: GroupConfig,
    pub machine: GroupMachine,
    pub now: Now,
    pub log: Vec<CoordinatorRecord>,
    /// The newest metadata.
    pub image: Arc<Mutex<Arc<MetadataImage>>>,
    /// The number of next appends to refuse.
    pub refuse: usize,
    tickets: TicketId,
    /// By ticket.
    readers: HashMap<TicketId, ReplyReader>,
}

pub type TicketId = u64;

/// The outcome of one step. A reply is `None` if the log refused the events.
#[derive(Default)]
pub struct Outcome {
    pub events: Vec<GroupEvent>,
    pub refused: bool,
    pub replies: Vec<(TicketId, Option<GroupReply>)>,
}

pub fn config() -> GroupConfig {
    GroupConfig { member_memory_max_bytes: usize::MAX, ..GroupConfig::from(&BrokerConfig::default()) }
}

fn machine(config: &GroupConfig, image: &Arc<Mutex<Arc<MetadataImage>>>) -> GroupMachine {
    let image = image.clone();
    GroupMachine::new(Arc::new(config.clone()), Arc::new(move || image.lock().clone()))
}

impl Driver {
    pub fn new(config: GroupConfig) -> Self {
        let image = Arc::new(Mutex::new(Arc::new(MetadataImage::default())));
        let machine = machine(&config, &image);
        let readers = HashMap::new();
        let mut driver =
            Driver { config, machine, now: START, log: Vec::new(), image, refuse: 0, tickets: 0, readers };
        driver.machine.loaded(START);
        driver
    }

    pub fn command(&mut self, command: GroupCommand) -> (TicketId, Outcome) {
        self.tickets += 1;
        let (output, reader) = command.run(&mut self.machine, self.tickets, self.now);
        self.readers.insert(self.tickets, reader);
        (self.tickets, self.finish(output))
    }

    /// Runs a command that is answered at once, and ends all refusals. `None` if the log refused the step.
    pub fn reply_to(&mut self, command: GroupCommand) -> Option<GroupReply> {
        let (ticket, outcome) = self.command(command);
        self.refuse = 0;
        outcome.replies.into_iter().find(|(replied, _)| *replied == ticket).expect("a reply").1
    }

    /// Lets time pass, and runs each tick when it is due.
    pub fn wait(&mut self, time: Duration) {
        let until = self.now.mono.plus(time);
        while self.now.mono < until {
            self.advance(until);
            while self.tick().is_some() {}
        }
    }

    /// Runs a tick if one is due.
    pub fn tick(&mut self) -> Option<Outcome> {
        self.machine.next_deadline().filter(|deadline| *deadline <= self.now.mono)?;
        let output = self.machine.tick(self.now);
        Some(self.finish(output))
    }

    /// Advances both clocks to the next deadline, at most to `until`.
    pub fn advance(&mut self, until: Mono) {
        let next = self.machine.next_deadline().unwrap_or(until).min(until).max(self.now.mono);
        self.now = self.now.plus(next.since(self.now.mono));
    }

    /// Applies `key=value`, until the topics are replaced.
    pub fn set_group_config(&mut self, group: String, setting: &str) {
        let (key, value) = setting.split_once('=').unwrap();
        let set = ConfigSet { resource: ConfigResource::group(&group), key: key.into(), value: value.into() };
        Arc::make_mut(&mut *self.image.lock()).apply_all(&[Change::ConfigSet(set)]).unwrap();
    }

    pub fn set_expiry_lag(&mut self, ms: u64) {
        self.machine.set_expiry_lag(Duration::from_millis(ms));
    }

    /// The wall clock jumps.
    pub fn step_clock(&mut self, ahead_ms: i64) {
        self.now.wall = Wall::from_unix_ms(self.now.wall.unix_ms() + ahead_ms);
    }

    /// A new machine after replaying the first `records` of the log.
    pub fn replay(&self, records: usize) -> GroupMachine {
        let mut machine = machine(&self.config, &self.image);
        for record in &self.log[..records] {
            let replayed = Replayed::Record { producer_id: -1, record: record.clone() };
            if let Some(event) = GroupMachine::decode(replayed) {
                machine.apply(&event);
            }
        }
        machine
    }

    pub fn restart(&mut self) {
        self.machine = self.replay(self.log.len());
        self.machine.loaded(self.now);
    }

    fn finish(&mut self, output: GroupOutput) -> Outcome {
        let refused = !output.events.is_empty() && self.refuse > 0;
        let mut outcome = Outcome { refused, ..Outcome::default() };
        if refused {
            self.refuse -= 1;
            output.events.iter().for_each(|event| self.machine.refused(event));
        } else {
            self.log.extend(output.events.iter().map(GroupMachine::encode));
            output.events.iter().for_each(|event| self.machine.apply(event));
            outcome.events = output.events;
        }
        let delivered = |reply: Reply| {
            let read = self.readers.remove(&reply.ticket).expect("a ticket is answered once");
            (reply.ticket, (!refused).then(|| read(reply.value)))
        };
        outcome.replies = output.replies.into_iter().map(delivered).collect();
        outcome
    }
}
