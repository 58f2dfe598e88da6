//! Random heartbeats and administration of a share group, with lost responses, crashes, refused appends, new and
//! deleted topics, and share coordinators that fail or lose their answers.

use super::SOAK_CASES;
use super::command::{GroupCommand, GroupReply};
use super::consumer_runner::topic_id;
use super::driver::{Driver, Outcome, TicketId, config};
use crate::group::command::TopicsDeleted;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::fields::PartitionSet;
use crate::group::machine::GroupMachine;
use crate::group::share::command::*;
use common::types::{ErrorCode, TopicPartition};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CLIENTS: usize = 3;
const SESSION: Duration = Duration::from_secs(45);

#[derive(Clone, Debug)]
enum Op {
    /// `is_lost`: the client misses the response.
    Beat {
        client: usize,
        is_lost: bool,
    },
    Subscribe {
        client: usize,
        topics: BTreeSet<u8>,
    },
    Leave {
        client: usize,
    },
    Crash {
        client: usize,
    },
    Topics {
        counts: [u8; 3],
    },
    DeleteTopic,
    Alter {
        topic: u8,
    },
    DeleteOffsets {
        topic: u8,
    },
    DeleteGroup,
    /// The share coordinators get the next piece of work.
    Deliver {
        delivery: Delivery,
    },
    Advance {
        millis: u32,
    },
    Refuse,
    Restart,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Delivery {
    Succeeds,
    /// One partition fails.
    FailsPartly,
    /// The work is done, but its outcome is lost.
    IsNotReported,
    IsLost,
    /// The work is done twice.
    IsRepeated,
}

fn op() -> impl Strategy<Value = Op> {
    let client = 0..CLIENTS;
    let topics = prop::collection::btree_set(1..4u8, 1..4);
    let beat = (client.clone(), prop::bool::weighted(0.2));
    let delivery = prop_oneof![
        6 => Just(Delivery::Succeeds),
        1 => Just(Delivery::FailsPartly),
        1 => Just(Delivery::IsNotReported),
        1 => Just(Delivery::IsLost),
        1 => Just(Delivery::IsRepeated),
    ];
    prop_oneof![
        12 => beat.prop_map(|(client, is_lost)| Op::Beat { client, is_lost }),
        2 => (client.clone(), topics).prop_map(|(client, topics)| Op::Subscribe { client, topics }),
        6 => client.clone().prop_map(|client| Op::Leave { client }),
        1 => client.prop_map(|client| Op::Crash { client }),
        1 => prop::array::uniform3(0..6u8).prop_map(|counts| Op::Topics { counts }),
        1 => Just(Op::DeleteTopic),
        3 => (1..4u8).prop_map(|topic| Op::Alter { topic }),
        3 => (1..4u8).prop_map(|topic| Op::DeleteOffsets { topic }),
        3 => Just(Op::DeleteGroup),
        8 => delivery.prop_map(|delivery| Op::Deliver { delivery }),
        2 => (0..40_000u32).prop_map(|millis| Op::Advance { millis }),
        1 => Just(Op::Refuse),
        1 => Just(Op::Restart),
    ]
}

#[derive(Clone, Debug, Default)]
struct Client {
    /// `None` if it is not in the group.
    epoch: Option<i32>,
    topics: BTreeSet<String>,
    /// The next request has all fields: the subscription has changed, or a response was lost.
    is_full: bool,
    reads: PartitionSet,
}

/// A state at a share coordinator.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    epoch: i32,
    /// A client has read the partition. Its progress must not be lost.
    is_used: bool,
}

struct Simulation {
    driver: Driver,
    clients: Vec<Client>,
    counts: [u8; 3],
    /// Topic t3 is gone.
    is_deleted: bool,
    states: BTreeMap<TopicPartition, State>,
    /// Work on its way to the share coordinators.
    work: Vec<ShareStateWork>,
    /// The task of the broker waits for work.
    is_waiting: bool,
    /// Requests of administrators without a reply. They may change the offsets.
    admins: BTreeSet<TicketId>,
    /// They may still do so, because their changes are on their way.
    is_altered: bool,
}

impl Simulation {
    fn new() -> Self {
        let clients =
            vec![Client { topics: ["t1".to_owned(), "t2".to_owned()].into(), ..Client::default() }; CLIENTS];
        let mut simulation = Simulation {
            driver: Driver::new(config()),
            clients,
            counts: [0; 3],
            is_deleted: false,
            states: BTreeMap::new(),
            work: vec![],
            is_waiting: false,
            admins: BTreeSet::new(),
            is_altered: false,
        };
        simulation.resize([3, 2, 1]);
        simulation
    }

    /// Topics get more partitions, never fewer.
    fn resize(&mut self, counts: [u8; 3]) {
        let sizes = self.counts.iter().zip(counts).map(|(before, after)| after.max(*before));
        self.counts = sizes.collect::<Vec<_>>().try_into().unwrap();
        let topics: Vec<String> = self.topics().map(|(topic, count)| format!("{topic}:{count}")).collect();
        self.driver.set_topics(&topics.iter().map(String::as_str).collect::<Vec<_>>());
    }

    fn topics(&self) -> impl Iterator<Item = (String, u8)> {
        let counts = self.counts.iter().enumerate().filter(|(at, _)| *at < 2 || !self.is_deleted);
        counts.map(|(at, count)| (format!("t{}", at + 1), *count))
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Beat { client, is_lost } => self.beat(*client, *is_lost),
            Op::Subscribe { client, topics } => {
                let client = &mut self.clients[*client];
                client.topics = topics.iter().map(|topic| format!("t{topic}")).collect();
                client.is_full = true;
            }
            Op::Leave { client } => self.leave(*client),
            Op::Crash { client } => self.clients[*client].lose(),
            Op::Topics { counts } => self.resize(*counts),
            Op::DeleteTopic => self.delete_topic(),
            Op::Alter { topic } => {
                let at = TopicPartition { topic: topic_id(&format!("t{topic}")), partition: 0 };
                let start_offsets = [(at, Some(7))].into();
                self.administer(GroupCommand::AlterShareOffsets(AlterShareOffsets {
                    group: "g".into(),
                    start_offsets,
                }));
            }
            Op::DeleteOffsets { topic } => {
                let topics = [topic_id(&format!("t{topic}"))].into();
                self.administer(GroupCommand::DeleteShareOffsets(DeleteShareOffsets {
                    group: "g".into(),
                    topics,
                }));
            }
            Op::DeleteGroup => self.administer(GroupCommand::DeleteGroup("g".into())),
            Op::Deliver { delivery } => self.deliver(*delivery),
            Op::Advance { millis } => self.advance(Duration::from_millis((*millis).into())),
            Op::Refuse => self.driver.refuse = 1,
            Op::Restart => {
                self.driver.restart();
                self.is_waiting = false;
                self.admins.clear();
            }
        }
        self.is_altered &= !self.admins.is_empty() || !self.work.is_empty();
        self.check();
    }

    fn delete_topic(&mut self) {
        self.is_deleted = true;
        self.resize(self.counts);
        let topics = vec![("t3".to_owned(), topic_id("t3"))];
        self.send(GroupCommand::TopicsDeleted(TopicsDeleted { topics }));
    }

    fn administer(&mut self, command: GroupCommand) {
        self.is_altered = true;
        let (ticket, outcome) = self.driver.command(command);
        self.driver.refuse = 0;
        self.admins.insert(ticket);
        if !outcome.events.is_empty() {
            self.states.values_mut().for_each(|state| state.is_used = false);
        }
        self.receive(outcome, ticket);
    }

    fn beat(&mut self, at: usize, is_lost: bool) {
        let client = self.clients[at].clone();
        let heartbeat = ShareHeartbeat {
            topics: (client.is_full || client.epoch.is_none()).then(|| client.topics.clone()),
            ..request(at, client.epoch.unwrap_or(JOIN_EPOCH))
        };
        let reply = match self.send(GroupCommand::ShareHeartbeat(heartbeat)) {
            Some(GroupReply::ShareHeartbeat(reply)) if !is_lost => reply,
            _ => {
                self.clients[at].is_full = true;
                return;
            }
        };
        let client = &mut self.clients[at];
        match reply {
            Ok(accepted) => {
                (client.epoch, client.is_full) = (Some(accepted.epoch), false);
                client.reads = accepted.assignment.unwrap_or(std::mem::take(&mut client.reads));
            }
            Err(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound) => {
                client.lose();
            }
            Err(error) => panic!("a client cannot continue after {error}"),
        }
        for at in &self.clients[at].reads {
            if let Some(state) = self.states.get_mut(at) {
                state.is_used = true;
            }
        }
    }

    fn leave(&mut self, at: usize) {
        if self.clients[at].epoch.is_some() {
            self.clients[at].lose();
            self.send(GroupCommand::ShareHeartbeat(request(at, LEAVE_EPOCH)));
        }
    }

    /// `None` if the log refused the step, or the reply comes later.
    fn send(&mut self, command: GroupCommand) -> Option<GroupReply> {
        let (ticket, outcome) = self.driver.command(command);
        self.driver.refuse = 0;
        let reply = self.receive(outcome, ticket);
        while let Some(outcome) = self.driver.tick() {
            self.receive(outcome, ticket);
        }
        reply
    }

    /// Returns the reply to `ticket`.
    fn receive(&mut self, outcome: Outcome, ticket: TicketId) -> Option<GroupReply> {
        let mut found = None;
        for (replied, reply) in outcome.replies {
            self.admins.remove(&replied);
            match reply {
                Some(GroupReply::ShareWork(work)) => {
                    self.work.extend(work);
                    self.is_waiting = false;
                }
                reply if replied == ticket => found = reply,
                _ => {}
            }
        }
        found
    }

    /// The task takes all work that is due.
    fn run_task(&mut self) {
        while !self.is_waiting {
            self.is_waiting = true;
            self.send(GroupCommand::AwaitShareWork);
        }
    }

    fn deliver(&mut self, delivery: Delivery) {
        self.run_task();
        if self.work.is_empty() {
            return;
        }
        let work = self.work.remove(0);
        let partitions = work.initialize.keys().chain(&work.delete);
        let first = partitions.min().copied().filter(|_| delivery == Delivery::FailsPartly);
        for _ in 0..1 + usize::from(delivery == Delivery::IsRepeated) {
            if delivery != Delivery::IsLost {
                self.change_states(&work, first);
            }
        }
        if matches!(delivery, Delivery::Succeeds | Delivery::FailsPartly | Delivery::IsRepeated) {
            let failed = first.into_iter().map(|at| (at, ErrorCode::CoordinatorNotAvailable)).collect();
            self.send(GroupCommand::ShareWorkDone(ShareStateOutcome { work, failed }));
        }
    }

    /// A share coordinator replaces only states of earlier epochs.
    fn change_states(&mut self, work: &ShareStateWork, failed: Option<TopicPartition>) {
        for at in work.initialize.keys().filter(|at| Some(**at) != failed) {
            let state = self.states.entry(*at).or_default();
            if state.epoch < work.state_epoch {
                assert!(!state.is_used || self.is_altered, "the progress in {at:?} is lost");
                *state = State { epoch: work.state_epoch, is_used: false };
            }
        }
        for at in work.delete.iter().filter(|at| Some(**at) != failed) {
            self.states.remove(at);
        }
    }

    /// Clients that work send heartbeats in time.
    fn advance(&mut self, time: Duration) {
        self.driver.refuse = 0;
        for at in 0..CLIENTS {
            if self.clients[at].epoch.is_some() {
                self.beat(at, false);
            }
        }
        let until = self.driver.now.mono.plus(time);
        while self.driver.now.mono < until {
            self.driver.advance(until);
            while let Some(outcome) = self.driver.tick() {
                self.receive(outcome, 0);
            }
        }
    }

    fn check(&self) {
        let live = described(&self.driver.machine);
        for at in live.iter().flat_map(|found| &found.members).flat_map(|member| &member.assigned) {
            let exists = self.topics().any(|(topic, _)| topic_id(&topic) == at.topic);
            assert!(!exists || self.states.contains_key(at), "{at:?} is assigned without a state");
        }
        self.driver.machine.check_member_memory();
        let replayed = self.driver.replay(self.driver.log.len());
        assert_eq!(described(&replayed), live);
        assert_eq!(replayed.share_group_states("g"), self.driver.machine.share_group_states("g"));
    }

    /// Crashed clients are removed. The others share all partitions to which they subscribe.
    fn settle(&mut self) {
        for _ in 0..12 {
            self.advance(SESSION / 5);
            self.run_task();
            while !self.work.is_empty() {
                self.deliver(Delivery::Succeeds);
            }
            self.check();
        }
        let subscribed = |topic: &str| {
            let mut members = self.clients.iter().filter(|client| client.epoch.is_some());
            members.any(|client| client.topics.contains(topic))
        };
        let existing = self.topics().filter(|(topic, _)| subscribed(topic));
        let expected: PartitionSet = existing
            .flat_map(|(topic, count)| {
                let topic = topic_id(&topic);
                (0..i32::from(count)).map(move |partition| TopicPartition { topic, partition })
            })
            .collect();
        let read: PartitionSet = self.clients.iter().flat_map(|client| client.reads.clone()).collect();
        assert_eq!(read, expected, "{:?}", described(&self.driver.machine));
    }
}

impl Client {
    fn lose(&mut self) {
        self.epoch = None;
        self.reads.clear();
    }
}

fn request(at: usize, epoch: i32) -> ShareHeartbeat {
    ShareHeartbeat { group: "g".into(), member: format!("m{at}"), epoch, ..ShareHeartbeat::default() }
}

fn described(machine: &GroupMachine) -> Option<ShareGroupDescription> {
    machine.describe_share_group("g").ok()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: SOAK_CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn partitions_with_a_state_are_assigned_and_progress_is_kept(ops in prop::collection::vec(op(), 1..100)) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        simulation.settle();
    }

    #[test]
    fn every_prefix_of_the_log_can_be_loaded(ops in prop::collection::vec(op(), 1..60), cut in any::<prop::sample::Index>()) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        let mut driver = simulation.driver;
        driver.log.truncate(cut.index(driver.log.len() + 1));
        driver.restart();
        let until = driver.now.mono.plus(2 * SESSION);
        while driver.now.mono < until {
            driver.advance(until);
            while driver.tick().is_some() {}
        }
        prop_assert!(described(&driver.machine).is_none_or(|found| found.members.is_empty()));
    }
}
