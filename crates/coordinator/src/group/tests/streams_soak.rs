//! Random heartbeats of the threads of an application, with lost responses, crashes, refused appends and new
//! partitions.

use super::SOAK_CASES;
use super::command::{GroupCommand, GroupReply};
use super::driver::{Driver, config};
use super::streams_runner::subtopologies;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::machine::GroupMachine;
use crate::group::streams::command::*;
use crate::group::streams::tasks::{TaskId, TaskRole, TaskSet};
use crate::group::streams::topology::StreamsTopology;
use common::types::ErrorCode;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CLIENTS: usize = 5;
/// Some clients are threads of the same process.
const PROCESSES: usize = 3;
/// Target assignments are at least this long apart.
const ASSIGNMENT_INTERVAL: Duration = Duration::from_secs(1);
/// More heartbeats than a client needs to reach its assignment, even if each of its tasks moves.
const ROUNDS_MAX: usize = 12;
const SESSION: Duration = Duration::from_secs(45);
/// The first subtopology has state, which standby tasks copy.
const TOPOLOGY: &str = "t1+!t3;t2";
const STATEFUL_TASKS: usize = 3;

#[derive(Clone, Debug)]
enum Op {
    /// `reports`: the heartbeat names the tasks that the client runs. `is_lost`: the client misses the response.
    Beat {
        client: usize,
        reports: bool,
        is_lost: bool,
    },
    Leave {
        client: usize,
    },
    Crash {
        client: usize,
    },
    /// The second topic gets more partitions.
    Grow {
        count: u8,
    },
    Advance {
        millis: u32,
    },
    Refuse,
    Restart,
}

fn op() -> impl Strategy<Value = Op> {
    let client = 0..CLIENTS;
    let beat = (client.clone(), any::<bool>(), prop::bool::weighted(0.2));
    prop_oneof![
        12 => beat.prop_map(|(client, reports, is_lost)| Op::Beat { client, reports, is_lost }),
        1 => client.clone().prop_map(|client| Op::Leave { client }),
        1 => client.prop_map(|client| Op::Crash { client }),
        1 => (1..6u8).prop_map(|count| Op::Grow { count }),
        2 => (0..10_000u32).prop_map(|millis| Op::Advance { millis }),
        1 => Just(Op::Refuse),
        1 => Just(Op::Restart),
    ]
}

#[derive(Clone, Debug, Default)]
struct Client {
    /// `None` if it is not in the group.
    epoch: Option<i32>,
    /// It missed a response. The next request has its tasks.
    missed_response: bool,
    runs: TaskSet,
}

struct Simulation {
    driver: Driver,
    clients: Vec<Client>,
    count: u8,
    has_changelog: bool,
}

impl Simulation {
    fn new() -> Self {
        let mut config = config();
        config.streams.standby_replicas = 1;
        let clients = vec![Client::default(); CLIENTS];
        let mut simulation =
            Simulation { driver: Driver::new(config), clients, count: 2, has_changelog: false };
        simulation.set_topics();
        simulation
    }

    fn set_topics(&mut self) {
        let (first, second) = (format!("t1:{STATEFUL_TASKS}"), format!("t2:{}", self.count));
        let changelog = format!("t3:{STATEFUL_TASKS}");
        let topics = [first.as_str(), &second, &changelog];
        self.driver.set_topics(&topics[..2 + usize::from(self.has_changelog)]);
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Beat { client, reports, is_lost } => self.beat(*client, *reports, *is_lost),
            Op::Leave { client } => self.leave(*client),
            Op::Crash { client } => self.clients[*client] = Client::default(),
            Op::Grow { count } => {
                self.count = self.count.max(*count);
                self.set_topics();
            }
            Op::Advance { millis } => self.advance(Duration::from_millis((*millis).into())),
            Op::Refuse => self.driver.refuse = 1,
            Op::Restart => self.driver.restart(),
        }
        self.check();
    }

    fn beat(&mut self, at: usize, reports: bool, is_lost: bool) {
        let client = self.clients[at].clone();
        let joins = client.epoch.is_none();
        let topology = || StreamsTopology { epoch: 0, subtopologies: subtopologies(TOPOLOGY) };
        let heartbeat = StreamsHeartbeat {
            rebalance_timeout_ms: joins.then_some(60_000),
            topology: joins.then(topology),
            owned: (joins || client.missed_response || reports).then(|| client.runs.clone()),
            process: joins.then(|| format!("p{}", at % PROCESSES)),
            ..request(at, client.epoch.unwrap_or(JOIN_EPOCH))
        };
        let reply = self.send(heartbeat);
        let client = &mut self.clients[at];
        client.missed_response = is_lost || reply.is_none();
        match reply {
            _ if is_lost => {}
            Some(Ok(accepted)) => {
                client.epoch = Some(accepted.epoch);
                client.runs = accepted.tasks.unwrap_or(std::mem::take(&mut client.runs));
                if !accepted.missing_topics.is_empty() {
                    self.has_changelog = true;
                    self.set_topics();
                }
            }
            Some(Err(
                ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound,
            )) => *client = Client::default(),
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
        if self.clients[at].epoch.is_some() {
            self.clients[at] = Client::default();
            self.send(request(at, LEAVE_EPOCH));
        }
    }

    /// `None` if the log refused the step.
    fn send(&mut self, heartbeat: StreamsHeartbeat) -> Option<StreamsHeartbeatReply> {
        match self.driver.reply_to(GroupCommand::StreamsHeartbeat(heartbeat))? {
            GroupReply::StreamsHeartbeat(reply) => Some(reply),
            other => panic!("{other:?}"),
        }
    }

    /// Clients that work send heartbeats in time. Otherwise others could get tasks that they still run.
    fn advance(&mut self, time: Duration) {
        self.driver.refuse = 0;
        self.beat_all(|client| client.epoch.is_some());
        self.driver.wait(time);
    }

    fn check(&self) {
        let mut owners = BTreeSet::new();
        let mut states = BTreeSet::new();
        for (at, client) in self.clients.iter().enumerate() {
            for task in &client.runs {
                assert!(task.role != TaskRole::Active || owners.insert(&task.id), "two owners of {task:?}");
                assert!(states.insert((at % PROCESSES, &task.id)), "{task:?} is in one process twice");
            }
        }
        self.driver.machine.check_member_memory();
        assert_eq!(described(&self.driver.replay(self.driver.log.len())), described(&self.driver.machine));
    }

    /// Crashed clients lose their tasks. The others run all of them, and have the standby tasks.
    fn settle(&mut self) {
        for _ in 0..6 {
            self.advance(SESSION / 5);
        }
        for _ in 0..ROUNDS_MAX {
            self.beat_all(|_| true);
            self.advance(ASSIGNMENT_INTERVAL);
            self.check();
        }
        let mut runs: BTreeMap<&TaskId, Vec<TaskRole>> = BTreeMap::new();
        for task in self.clients.iter().flat_map(|client| &client.runs) {
            runs.entry(&task.id).or_default().push(task.role);
        }
        assert_eq!(runs.len(), STATEFUL_TASKS + usize::from(self.count));
        for (id, mut roles) in runs {
            roles.sort();
            let expected = [TaskRole::Active, TaskRole::Standby];
            let count = if &*id.subtopology == "0" { 2 } else { 1 };
            assert_eq!(roles, expected[..count], "{id:?} {:?}", described(&self.driver.machine));
        }
    }
}

fn request(at: usize, epoch: i32) -> StreamsHeartbeat {
    StreamsHeartbeat { group: "g".into(), member: format!("m{at}"), epoch, ..StreamsHeartbeat::default() }
}

fn described(machine: &GroupMachine) -> Option<StreamsGroupDescription> {
    machine.describe_streams_group("g").ok()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: SOAK_CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_task_has_two_owners(ops in prop::collection::vec(op(), 1..100)) {
        let mut simulation = Simulation::new();
        ops.iter().for_each(|op| simulation.run(op));
        simulation.settle();
    }
}
