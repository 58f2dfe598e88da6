//! Random heartbeats of clients of the consumer protocol, with lost responses, crashes, refused appends and new
//! partitions.

use super::SOAK_CASES;
use super::command::{GroupCommand, GroupReply};
use super::consumer_runner::topic_id;
use super::driver::{Driver, config};
use crate::group::command::*;
use crate::group::consumer::records::PartitionSet;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::machine::GroupMachine;
use common::types::{ErrorCode, TopicPartition};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;

const CLIENTS: usize = 5;
/// More heartbeats than a client needs to reach its assignment, even if each of its partitions moves.
const ROUNDS_MAX: usize = 8;
const SESSION: Duration = Duration::from_secs(45);

#[derive(Clone, Debug)]
enum Op {
    /// `reports`: the heartbeat names the partitions that the client reads. `is_lost`: the client misses the response.
    Beat {
        client: usize,
        reports: bool,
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
    Advance {
        millis: u32,
    },
    Refuse,
    Restart,
}

fn op() -> impl Strategy<Value = Op> {
    let client = 0..CLIENTS;
    let topics = prop::collection::btree_set(1..4u8, 0..3);
    let beat = (client.clone(), any::<bool>(), prop::bool::weighted(0.2));
    prop_oneof![
        12 => beat.prop_map(|(client, reports, is_lost)| Op::Beat { client, reports, is_lost }),
        2 => (client.clone(), topics).prop_map(|(client, topics)| Op::Subscribe { client, topics }),
        1 => client.clone().prop_map(|client| Op::Leave { client }),
        1 => client.prop_map(|client| Op::Crash { client }),
        1 => prop::array::uniform3(0..6u8).prop_map(|counts| Op::Topics { counts }),
        2 => (0..10_000u32).prop_map(|millis| Op::Advance { millis }),
        1 => Just(Op::Refuse),
        1 => Just(Op::Restart),
    ]
}

#[derive(Clone, Debug, Default)]
struct Client {
    /// `None` if it is not in the group.
    epoch: Option<i32>,
    topics: BTreeSet<String>,
    /// Its subscription has changed since the last response.
    has_news: bool,
    /// It missed a response. The next request has all fields, so that the client gets its assignment again.
    missed_response: bool,
    reads: PartitionSet,
}

struct Simulation {
    driver: Driver,
    clients: Vec<Client>,
    counts: [u8; 3],
}

impl Simulation {
    fn new() -> Self {
        let topics = ["t1".to_owned(), "t2".to_owned()].into();
        let clients = vec![Client { topics, ..Client::default() }; CLIENTS];
        let mut simulation = Simulation { driver: Driver::new(config()), clients, counts: [0; 3] };
        simulation.resize([3, 2, 1]);
        simulation
    }

    /// Topics get more partitions, never fewer.
    fn resize(&mut self, counts: [u8; 3]) {
        let sizes = self.counts.iter().zip(counts).map(|(before, after)| after.max(*before));
        self.counts = sizes.collect::<Vec<_>>().try_into().unwrap();
        let topics = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
        let topics: Vec<String> = topics.map(|(at, count)| format!("t{}:{count}", at + 1)).collect();
        self.driver.set_topics(&topics.iter().map(String::as_str).collect::<Vec<_>>());
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Beat { client, reports, is_lost } => self.beat(*client, *reports, *is_lost),
            Op::Subscribe { client, topics } => {
                let client = &mut self.clients[*client];
                client.topics = topics.iter().map(|topic| format!("t{topic}")).collect();
                client.has_news = true;
            }
            Op::Leave { client } => self.leave(*client),
            Op::Crash { client } => {
                let client = &mut self.clients[*client];
                client.epoch = None;
                client.reads.clear();
            }
            Op::Topics { counts } => self.resize(*counts),
            Op::Advance { millis } => self.advance(Duration::from_millis((*millis).into())),
            Op::Refuse => self.driver.refuse = 1,
            Op::Restart => self.driver.restart(),
        }
        self.check();
    }

    fn request(&self, at: usize, epoch: i32) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            group: "g".into(),
            member: format!("m{at}"),
            epoch,
            ..ConsumerHeartbeat::default()
        }
    }

    fn beat(&mut self, at: usize, reports: bool, is_lost: bool) {
        let client = self.clients[at].clone();
        let is_full = client.epoch.is_none() || client.missed_response;
        let heartbeat = ConsumerHeartbeat {
            rebalance_timeout_ms: is_full.then_some(60_000),
            topics: (is_full || client.has_news).then(|| client.topics.clone()),
            owned: (is_full || reports).then(|| client.reads.clone()),
            ..self.request(at, client.epoch.unwrap_or(JOIN_EPOCH))
        };
        let reply = self.send(heartbeat);
        let client = &mut self.clients[at];
        client.missed_response = is_lost || reply.is_none();
        match reply {
            _ if is_lost => {}
            Some(Ok(accepted)) => {
                (client.epoch, client.has_news) = (Some(accepted.epoch), false);
                client.reads = accepted.assignment.unwrap_or(std::mem::take(&mut client.reads));
            }
            Some(Err(
                ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound,
            )) => {
                client.epoch = None;
                client.reads.clear();
            }
            Some(Err(error)) => panic!("a client cannot continue after {error}"),
            None => {}
        }
    }

    fn beat_all(&mut self, is_meant: impl Fn(&Client) -> bool) {
        for at in 0..CLIENTS {
            if is_meant(&self.clients[at]) {
                self.beat(at, true, false);
            }
        }
    }

    fn leave(&mut self, at: usize) {
        if self.clients[at].epoch.take().is_some() {
            self.clients[at].reads.clear();
            self.send(self.request(at, LEAVE_EPOCH));
        }
    }

    /// `None` if the log refused the step.
    fn send(&mut self, heartbeat: ConsumerHeartbeat) -> Option<ConsumerHeartbeatReply> {
        match self.driver.reply_to(GroupCommand::ConsumerHeartbeat(heartbeat))? {
            GroupReply::ConsumerHeartbeat(reply) => Some(reply),
            other => panic!("{other:?}"),
        }
    }

    /// Clients that work send heartbeats in time. Otherwise others could get partitions that they still read.
    fn advance(&mut self, time: Duration) {
        self.driver.refuse = 0;
        self.beat_all(|client| client.epoch.is_some());
        self.driver.wait(time);
    }

    fn check(&self) {
        let mut all = PartitionSet::new();
        for at in self.clients.iter().flat_map(|client| &client.reads) {
            assert!(all.insert(*at), "two clients read {at:?}");
        }
        let mut assigned = PartitionSet::new();
        for at in described(&self.driver.machine)
            .iter()
            .flat_map(|found| &found.members)
            .flat_map(|member| &member.assigned)
        {
            assert!(assigned.insert(*at), "two members have {at:?}");
        }
        self.driver.machine.check_member_memory();
        assert_eq!(described(&self.driver.replay(self.driver.log.len())), described(&self.driver.machine));
    }

    /// Crashed clients lose their partitions. The others reach an assignment of all subscribed topics.
    fn settle(&mut self) {
        for _ in 0..6 {
            self.advance(SESSION / 5);
        }
        for _ in 0..ROUNDS_MAX {
            self.beat_all(|client| client.epoch.is_some() || !client.topics.is_empty());
            self.check();
        }
        let subscribed: BTreeSet<&String> = self.clients.iter().flat_map(|client| &client.topics).collect();
        let counts = self.counts.iter().enumerate().map(|(at, count)| (format!("t{}", at + 1), *count));
        let expected: PartitionSet = counts
            .filter(|(topic, _)| subscribed.contains(topic))
            .flat_map(|(topic, count)| {
                let topic = topic_id(&topic);
                (0..i32::from(count)).map(move |partition| TopicPartition { topic, partition })
            })
            .collect();
        let read: PartitionSet = self.clients.iter().flat_map(|client| client.reads.clone()).collect();
        assert_eq!(read, expected, "{:?}", described(&self.driver.machine));
    }
}

fn described(machine: &GroupMachine) -> Option<ConsumerGroupDescription> {
    machine.consumer("g").map(|found| found.describe(&[]))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: SOAK_CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_partition_has_two_readers(ops in prop::collection::vec(op(), 1..100)) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        simulation.settle();
    }
}

/// Members that vanish are removed one after the other, and the group stays until its offsets expire.
#[test]
fn crashed_members_expire() {
    let mut simulation = Simulation::new();
    (0..CLIENTS).for_each(|at| simulation.run(&Op::Beat { client: at, reports: true, is_lost: false }));
    (0..CLIENTS).for_each(|at| simulation.run(&Op::Crash { client: at }));
    simulation.advance(SESSION);
    assert_eq!(
        described(&simulation.driver.machine).map(|found| (found.state, found.members.len())),
        Some(("Empty", 0))
    );
    // The next check for expired offsets removes the group.
    simulation.advance(Duration::from_secs(1200));
    assert_eq!(described(&simulation.driver.machine), None);
}
