//! A share coordinator's state machine without the runtime, with an in-memory log.

use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed};
use crate::share::config::ShareStateConfig;
use crate::share::machine::{ShareStateMachine, ShareStateStep};
use common::testing::START;
use common::types::{
    ErrorCode, LeaderEpoch, Offset, SharePartitionKey, ShareState, ShareStateBatch, ShareStateChange,
    StoredDeliveryState, TopicPartition, Uuid, Wall,
};

pub const NOW: Wall = START.wall;

pub struct Driver {
    pub machine: ShareStateMachine,
    /// Another machine, which has loaded the log so far.
    follower: ShareStateMachine,
    updates_per_snapshot: usize,
    pub log: Vec<CoordinatorRecord>,
}

/// The first partition of a topic, as `group` reads it.
pub fn key(group: &str) -> SharePartitionKey {
    let partition = TopicPartition { topic: Uuid::from_u128(7), partition: 0 };
    SharePartitionKey { group: group.to_owned(), partition }
}

pub fn batch(
    first: Offset,
    last: Offset,
    state: StoredDeliveryState,
    delivery_count: i16,
) -> ShareStateBatch {
    ShareStateBatch { first, last, state, delivery_count }
}

fn machine(updates_per_snapshot: usize) -> ShareStateMachine {
    ShareStateMachine::new(&ShareStateConfig { updates_per_snapshot, ..ShareStateConfig::default() })
}

fn replay(machine: &mut ShareStateMachine, offset: Offset, record: CoordinatorRecord) {
    let event = ShareStateMachine::decode(Replayed::Record { producer_id: -1, record });
    machine.set_offset(offset);
    machine.apply(&event.expect("it was encoded"));
}

impl Driver {
    pub fn new(updates_per_snapshot: usize) -> Driver {
        let machine = machine(updates_per_snapshot);
        Driver { follower: machine.clone(), machine, updates_per_snapshot, log: vec![] }
    }

    pub fn initialize(
        &mut self,
        group: &str,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        self.finish(self.machine.initialize(key(group), state_epoch, start_offset, None, NOW))
    }

    pub fn read(&mut self, group: &str, leader_epoch: i32) -> Result<ShareState, ErrorCode> {
        self.finish(self.machine.read(key(group), LeaderEpoch(leader_epoch), NOW)).map(|loaded| loaded.state)
    }

    pub fn write(&mut self, group: &str, state: ShareState) -> Result<(), ErrorCode> {
        self.finish(self.machine.write(
            key(group),
            ShareStateChange { state, replaces: false, given_up: vec![] },
            None,
            NOW,
        ))
    }

    pub fn replace(&mut self, group: &str, state: ShareState) -> Result<(), ErrorCode> {
        self.finish(self.machine.write(
            key(group),
            ShareStateChange { state, replaces: true, given_up: vec![] },
            None,
            NOW,
        ))
    }

    pub fn delete(&mut self, group: &str) -> Result<(), ErrorCode> {
        self.finish(self.machine.delete(key(group), NOW))
    }

    /// A machine that loads the log without the records below `start`.
    pub fn load_from(&self, start: Offset) -> ShareStateMachine {
        let mut machine = machine(self.updates_per_snapshot);
        for (offset, record) in (0..).zip(&self.log).skip(start as usize) {
            replay(&mut machine, offset, record.clone());
        }
        machine
    }

    /// Appends the events. After each step, the log has the same state as the machine.
    pub fn finish<R>(&mut self, step: ShareStateStep<R>) -> Result<R, ErrorCode> {
        let (reply, events) = step?;
        for event in events {
            let offset = self.log.len() as Offset;
            self.machine.set_offset(offset);
            self.machine.apply(&event);
            self.log.push(event.encode());
            replay(&mut self.follower, offset, event.encode());
        }
        assert_eq!(self.follower, self.machine);
        Ok(reply)
    }
}
