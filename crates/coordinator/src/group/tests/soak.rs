//! Random operations, some refused by the log, with the group's invariants checked after each.

use super::SOAK_CASES;
use super::command::{GroupCommand, GroupReply};
use super::driver::TicketId;
use super::driver::{Driver, config};
use crate::group::any::Group;
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::command::*;
use crate::group::records::{GroupEvent, GroupMetadata};
use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed};
use bytes::Bytes;
use common::types::{LeaderEpoch, Uuid};
use proptest::prelude::*;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// One operation. Numbers select among existing clients, so that most operations are valid.
#[derive(Clone, Debug)]
enum Op {
    Join { group: u8, instance: Option<u8>, version: u8, protocols: u8 },
    JoinAgain { client: u8, protocols: u8 },
    Sync { client: u8 },
    Heartbeat { client: u8 },
    Leave { client: u8 },
    Commit { client: u8, topic: u8, offset: u16 },
    CommitWithoutMember { group: u8, topic: u8, offset: u16 },
    DeleteOffsets { group: u8, topic: u8 },
    DeleteGroup { group: u8 },
    TopicDeleted { topic: u8 },
    Advance { millis: u32 },
    Refuse,
    Restart,
}

fn op() -> impl Strategy<Value = Op> {
    let small = 0..4u8;
    let instance = proptest::option::weighted(0.4, 0..3u8);
    prop_oneof![
        6 => (small.clone(), instance, 3..10u8, 0..3u8)
            .prop_map(|(group, instance, version, protocols)| Op::Join { group, instance, version, protocols }),
        8 => (any::<u8>(), 0..3u8).prop_map(|(client, protocols)| Op::JoinAgain { client, protocols }),
        10 => any::<u8>().prop_map(|client| Op::Sync { client }),
        4 => any::<u8>().prop_map(|client| Op::Heartbeat { client }),
        2 => any::<u8>().prop_map(|client| Op::Leave { client }),
        4 => (any::<u8>(), small.clone(), any::<u16>()).prop_map(|(client, topic, offset)| Op::Commit { client, topic, offset }),
        2 => (small.clone(), small.clone(), any::<u16>())
            .prop_map(|(group, topic, offset)| Op::CommitWithoutMember { group, topic, offset }),
        1 => (small.clone(), small.clone()).prop_map(|(group, topic)| Op::DeleteOffsets { group, topic }),
        1 => small.clone().prop_map(|group| Op::DeleteGroup { group }),
        1 => small.prop_map(|topic| Op::TopicDeleted { topic }),
        6 => (0..40_000u32).prop_map(|millis| Op::Advance { millis }),
        1 => (0..700_000_000u32).prop_map(|millis| Op::Advance { millis }),
        1 => Just(Op::Refuse),
        1 => Just(Op::Restart),
    ]
}

/// The state of a client, according to the replies that it received.
#[derive(Clone, Debug)]
struct Client {
    group: String,
    member: String,
    instance: Option<String>,
    generation: i32,
    assignees: Vec<String>,
}

struct Simulation {
    driver: Driver,
    clients: Vec<Client>,
    callers: HashMap<TicketId, usize>,
    waiting: HashSet<TicketId>,
    generations: HashMap<String, i32>,
    assigned_ids: u32,
    steps: u32,
}

impl Simulation {
    fn new() -> Self {
        let mut config = config();
        config.classic.max_size = 3;
        Simulation {
            driver: Driver::new(config),
            clients: Vec::new(),
            callers: HashMap::new(),
            waiting: HashSet::new(),
            generations: HashMap::new(),
            assigned_ids: 0,
            steps: 0,
        }
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Advance { millis } => self.advance(*millis),
            Op::Refuse => self.driver.refuse = 1,
            Op::Restart => {
                self.driver.restart();
                self.waiting.clear();
            }
            op => {
                if let Some((client, command)) = self.command(op) {
                    self.send(client, command);
                }
            }
        }
        self.check();
    }

    fn send(&mut self, client: Option<usize>, command: GroupCommand) {
        let (ticket, outcome) = self.driver.command(command);
        self.waiting.insert(ticket);
        if let Some(client) = client {
            self.callers.insert(ticket, client);
        }
        self.receive(outcome.replies);
        self.driver.refuse = 0;
        while let Some(outcome) = self.driver.tick() {
            self.receive(outcome.replies);
        }
    }

    fn advance(&mut self, millis: u32) {
        let until = self.driver.now.mono.plus(Duration::from_millis(millis.into()));
        self.driver.refuse = 0;
        while self.driver.now.mono < until {
            self.driver.advance(until);
            while let Some(outcome) = self.driver.tick() {
                self.receive(outcome.replies);
            }
        }
    }

    fn receive(&mut self, replies: Vec<(TicketId, Option<GroupReply>)>) {
        for (ticket, reply) in replies {
            assert!(self.waiting.remove(&ticket), "{ticket:?} got two replies: {reply:?}");
            let Some(client) = self.callers.remove(&ticket) else { continue };
            match reply {
                Some(GroupReply::Join(Ok(joined))) => self.joined(client, joined),
                Some(GroupReply::Join(Err(refused))) => self.clients[client].member = refused.member,
                _ => {}
            }
        }
    }

    fn joined(&mut self, client: usize, joined: JoinedGroup) {
        let client = &mut self.clients[client];
        client.member = joined.member;
        client.generation = joined.generation;
        client.assignees = joined.members.into_iter().map(|member| member.member).collect();
    }

    fn command(&mut self, op: &Op) -> Option<(Option<usize>, GroupCommand)> {
        let pick = |client: u8| (!self.clients.is_empty()).then(|| usize::from(client) % self.clients.len());
        Some(match *op {
            Op::Join { group, instance, version, protocols } => {
                let instance = instance.map(|instance| format!("i{instance}"));
                let group = format!("g{group}");
                let client =
                    Client { group, member: String::new(), instance, generation: -1, assignees: Vec::new() };
                self.clients.push(client);
                let client = self.clients.len() - 1;
                (Some(client), self.join(client, version, protocols))
            }
            Op::JoinAgain { client, protocols } => {
                let client = pick(client)?;
                (Some(client), self.join(client, 9, protocols))
            }
            Op::Sync { client } => (None, GroupCommand::Sync(sync(&self.clients[pick(client)?]))),
            Op::Heartbeat { client } => {
                (None, GroupCommand::Heartbeat(heartbeat(&self.clients[pick(client)?])))
            }
            Op::Leave { client } => (None, GroupCommand::Leave(leave(&self.clients[pick(client)?]))),
            Op::Commit { client, topic, offset } => {
                let client = &self.clients[pick(client)?];
                (None, commit(&client.group, &client.member, client.generation, topic, offset))
            }
            Op::CommitWithoutMember { group, topic, offset } => {
                (None, commit(&format!("g{group}"), "", -1, topic, offset))
            }
            Op::DeleteOffsets { group, topic } => {
                let topics = vec![(format!("t{topic}"), vec![0])];
                (None, GroupCommand::DeleteOffsets(DeleteOffsets { group: format!("g{group}"), topics }))
            }
            Op::DeleteGroup { group } => (None, GroupCommand::DeleteGroup(format!("g{group}"))),
            Op::TopicDeleted { topic } => (
                None,
                GroupCommand::TopicsDeleted(TopicsDeleted {
                    topics: vec![(format!("t{topic}"), Uuid::nil())],
                }),
            ),
            Op::Advance { .. } | Op::Refuse | Op::Restart => return None,
        })
    }

    fn join(&mut self, client: usize, version: u8, protocols: u8) -> GroupCommand {
        self.assigned_ids += 1;
        let client = &self.clients[client];
        let names = [&["x", "y"][..], &["y", "x"], &["y"]][usize::from(protocols)];
        let join = JoinGroup {
            group: client.group.clone(),
            member: client.member.clone(),
            instance: client.instance.clone(),
            client_id: "c".to_owned(),
            client_host: "/10.0.0.1".to_owned(),
            session_timeout: Duration::from_secs(10),
            rebalance_timeout: Duration::from_secs(30),
            protocol_type: "consumer".to_owned(),
            protocols: names.iter().map(|name| ((*name).to_owned(), Bytes::from_static(b"raw"))).collect(),
            needs_member_id: version >= 4,
            can_skip_assignment: version >= 9,
            reason: None,
        };
        GroupCommand::Join(join, format!("m{}", self.assigned_ids))
    }

    fn check(&mut self) {
        for (group, entry) in &self.driver.machine.groups {
            check_group(entry.classic().unwrap());
            let generation = entry.classic().unwrap().generation;
            let before = self.generations.get(group).copied().unwrap_or_default();
            assert!(
                generation >= before || generation >= recorded(&self.driver.log, group),
                "the generation of {group} went backwards"
            );
        }
        self.generations = self
            .driver
            .machine
            .groups
            .iter()
            .map(|(id, entry)| (id.clone(), entry.classic().unwrap().generation))
            .collect();
        self.driver.machine.check_member_memory();
        let deadline = self.driver.machine.next_deadline();
        for entry in self.driver.machine.groups.values() {
            assert!(
                entry.classic().unwrap().deadline().is_none_or(|at| deadline.is_some_and(|next| next <= at))
            );
        }
        // Replaying the log after each step would take most of the time.
        self.steps += 1;
        if self.steps.is_multiple_of(8) {
            self.check_replay();
        }
    }

    /// After a replay of the whole log the offsets are the same, and the groups are as in their last record.
    fn check_replay(&self) {
        let replayed = self.driver.replay(self.driver.log.len());
        let live = &self.driver.machine;
        for (group, entry) in &live.groups {
            assert_eq!(live.offsets.commits(group), replayed.offsets.commits(group));
            let last = last_record(&self.driver.log, group);
            let is_recorded = matches!(
                entry.classic().unwrap().state,
                ClassicGroupState::Stable | ClassicGroupState::Empty
            );
            let found = replayed.groups.get(group).map(|entry| entry.classic().unwrap().durable());
            if let Some(last) = last {
                assert_eq!(found, Some(last.clone()), "replayed {group}");
                assert!(
                    !is_recorded || entry.classic().unwrap().durable() == last,
                    "live {group} differs from its record"
                );
            }
        }
        // Groups without members, offsets and records may be removed at any time.
        for (group, _) in replayed.groups.iter().filter(|(_, entry)| !entry.classic().unwrap().is_removable())
        {
            assert!(live.groups.contains_key(group), "{group} exists only in the log");
        }
    }
}

fn check_group(classic: &ClassicGroup) {
    assert!(classic.members.has_valid_counters());
    assert_eq!(classic.leader.is_some(), !classic.members.is_empty());
    assert!(classic.leader.as_ref().is_none_or(|leader| classic.members.contains_key(leader)));
    let instances: Vec<&String> =
        classic.members.values().filter_map(|member| member.instance.as_ref()).collect();
    assert_eq!(
        instances.len(),
        instances.iter().collect::<HashSet<_>>().len(),
        "two members have the same instance id"
    );
    let has_pending_join = |member: &&crate::group::classic::GroupMember| member.join.is_some();
    match classic.state {
        ClassicGroupState::Empty => assert!(classic.members.is_empty()),
        ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
            assert!(!classic.members.is_empty() && classic.protocol.is_some());
            assert_eq!(
                classic.members.values().filter(has_pending_join).count(),
                0,
                "no join may be pending"
            );
        }
        ClassicGroupState::PreparingRebalance => {}
    }
    if classic.state == ClassicGroupState::Stable {
        assert!(classic.members.values().all(|member| member.sync.is_none()), "no sync may be pending");
        assert!(classic.members.values().all(|member| !member.assignment.is_empty() || !member.is_new));
    }
    // Every member needs a deadline, or it would stay forever without heartbeats.
    let has_deadline = classic.deadline().is_some() || classic.members.is_empty();
    assert!(has_deadline, "no deadline for {classic:?}");
}

fn last_record(log: &[CoordinatorRecord], group: &str) -> Option<GroupMetadata> {
    let decode = |record: &CoordinatorRecord| {
        GroupEvent::decode(Replayed::Record { producer_id: -1, record: record.clone() })
    };
    let events = log.iter().rev().filter_map(decode);
    let mut values = events.filter_map(|event| match event {
        GroupEvent::Group { group: found, value } if found == group => Some(value),
        _ => None,
    });
    values.next().flatten()
}

fn recorded(log: &[CoordinatorRecord], group: &str) -> i32 {
    last_record(log, group).map_or(0, |value| value.generation)
}

fn sync(client: &Client) -> SyncGroup {
    let assignments =
        client.assignees.iter().map(|member| (member.clone(), Bytes::from(format!("for {member}"))));
    SyncGroup {
        group: client.group.clone(),
        member: client.member.clone(),
        instance: client.instance.clone(),
        generation: client.generation,
        protocol_type: None,
        protocol: None,
        assignments: assignments.collect(),
    }
}

fn heartbeat(client: &Client) -> Heartbeat {
    Heartbeat {
        group: client.group.clone(),
        member: client.member.clone(),
        instance: client.instance.clone(),
        generation: client.generation,
    }
}

fn leave(client: &Client) -> LeaveGroup {
    let leaving =
        LeavingMember { member: client.member.clone(), instance: client.instance.clone(), reason: None };
    LeaveGroup { group: client.group.clone(), members: vec![leaving] }
}

fn commit(group: &str, member: &str, generation: i32, topic: u8, offset: u16) -> GroupCommand {
    let partition = CommitPartition {
        partition: 0,
        offset: offset.into(),
        leader_epoch: LeaderEpoch::NONE,
        metadata: None,
    };
    GroupCommand::CommitOffsets(CommitOffsets {
        group: group.to_owned(),
        member: member.to_owned(),
        instance: None,
        generation,
        knows_member_epoch: true,
        retention: None,
        topics: vec![CommitTopic { name: format!("t{topic}"), id: Uuid::nil(), partitions: vec![partition] }],
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: SOAK_CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_after_random_operations(ops in prop::collection::vec(op(), 1..120)) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        // Without further requests, every pending request gets a reply.
        simulation.advance(3_600_000);
        prop_assert!(simulation.waiting.is_empty(), "no reply for {:?}", simulation.waiting);
        simulation.check_replay();
    }

    #[test]
    fn every_prefix_of_the_log_can_be_loaded(ops in prop::collection::vec(op(), 1..80), cut in any::<prop::sample::Index>()) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        let mut driver = simulation.driver;
        let cut = cut.index(driver.log.len() + 1);
        driver.log.truncate(cut);
        driver.restart();
        for entry in driver.machine.groups.values() {
            check_group(entry.classic().unwrap());
        }
        let until = driver.now.mono.plus(Duration::from_secs(3600));
        while driver.now.mono < until {
            driver.advance(until);
            while driver.tick().is_some() {}
        }
        prop_assert!(driver.machine.groups.values().all(|entry| entry.classic().unwrap().is_empty()));
    }
}
