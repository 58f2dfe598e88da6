//! Quiet partitions meet short random sequences of stops, kills, power failures, returns, bursts, deletions and
//! compaction. Many faults of recovery need five or more of these in a certain order, without an append in between.
//!
//! ```text
//!   episode:  nodes leave one by one ─► the others work ─► they return in any order ─► all work
//! ```
//! One node is the only controller. It has no replica of these partitions, so that any of the three others can leave.
//! Each of them leads some partitions, and each burst goes to some partitions, so one run tries many sequences.

use super::restored_disks::{Shutdown, end};
use super::{Outcome, START_TIMEOUT, client, place_of, wait_until_healthy};
use crate::client::quiet::{ACKS_ALL, QuietPartition, QuietTopic};
use crate::client::{Client, admin};
use crate::invariants::replicas::ReplicaWatch;
use crate::machine::Stage;
use crate::net::Machine;
use crate::random::choose;
use crate::setup::{Setup, WITHOUT_STREAMS};
use crate::world::World;
use Step::*;
use storage::disk::fault::Rng;

const CONTROLLER: Machine = 1;
const BROKERS: [Machine; 3] = [2, 3, 4];
/// Times in ms. A burst is acknowledged, an election is complete, and a segment has rolled and is compacted.
const BURST_TIME: u64 = 60;
const ELECTION_TIME: u64 = 200;
const COMPACTION_TIME: u64 = 150;
/// Longer than a broker session, ms.
const FREEZE_TIME: u64 = 700;
const VERIFY_TIMEOUT: u64 = 60_000;

/// Producers expire, and markers go, within the steps of one episode.
const SETTINGS: [(&str, &str); 5] = [
    ("log.cleaner.backoff.ms", "100"),
    ("log.retention.check.interval.ms", "200"),
    ("producer.id.expiration.ms", "200"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "4"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Stop,
    Kill,
    PowerFailure,
}

#[derive(Clone, Copy)]
enum Step {
    Burst,
    FillAndEmpty,
    Compact,
    ElectPreferred,
    Restart,
    RestartAll,
    /// A leader freezes with unreplicated records, and truncates them without a restart.
    Freeze,
}

/// A seed concentrates on one kind of state. A mixture of all steps would rarely complete a sequence.
struct Focus {
    /// With their numbers of partitions.
    topics: &'static [(QuietTopic, i32)],
    episodes: usize,
    /// The number of brokers that leave in an episode. Here and in `steps`, repeated choices are more frequent.
    absent: &'static [usize],
    /// The steps after each of them has left, besides those after the last.
    steps_between: usize,
    steps: &'static [Step],
}

const EPOCHS: Focus = Focus {
    topics: &[(QuietTopic::Plain, 6), (QuietTopic::Emptied, 3)],
    episodes: 4,
    absent: &[1, 3, 3, 3],
    steps_between: 0,
    steps: &[Burst, FillAndEmpty, FillAndEmpty, ElectPreferred, Restart, Restart, RestartAll],
};
const COMPACTION: Focus = Focus {
    topics: &[(QuietTopic::Compacted, 9), (QuietTopic::Unclean, 3)],
    episodes: 2,
    absent: &[1, 1, 1, 3],
    steps_between: 0,
    steps: &[Burst, Compact, Compact, Compact, Restart, Restart, RestartAll, Freeze],
};
const UNCLEAN_ELECTIONS: Focus = Focus {
    topics: &[(QuietTopic::Unclean, 6), (QuietTopic::Compacted, 3)],
    episodes: 3,
    absent: &[3],
    steps_between: 2,
    steps: &[Burst, Compact, Compact, Restart],
};
const TRANSACTIONS: Focus = Focus {
    topics: &[(QuietTopic::Transactional, 6)],
    episodes: 2,
    absent: &[0, 0, 1, 2],
    steps_between: 0,
    steps: &[Burst, Compact, Compact, Compact, Restart, RestartAll, RestartAll, Freeze],
};

const FOCUSES: [&Focus; 6] =
    [&EPOCHS, &COMPACTION, &TRANSACTIONS, &EPOCHS, &UNCLEAN_ELECTIONS, &TRANSACTIONS];

struct Story {
    world: World,
    client: Client,
    focus: &'static Focus,
    partitions: Vec<QuietPartition>,
    /// The broker that may lack acknowledged records after a power failure.
    recovering: Option<Machine>,
}

pub fn run(seed: u64) -> Outcome {
    let mut world = World::new(seed, setup);
    world.note(&format!("seed {seed}: {:?}", world.setup));
    world.watch = Some(ReplicaWatch::new(vec![QuietTopic::Unclean.name()]));
    let (_phase, client) = client(seed, &world);
    let focus = FOCUSES[seed as usize % FOCUSES.len()];
    let mut story = Story::start(world, Client { brokers: vec![CONTROLLER], ..client }, focus);
    (0..focus.episodes).for_each(|_| story.episode());
    story.finish()
}

fn setup(rng: &mut Rng) -> Setup {
    let mut overrides = SETTINGS.to_vec();
    overrides.extend(rng.one_in(4).then_some(WITHOUT_STREAMS));
    // By default, the recovery points lag for longer than a run, and the high watermarks by up to 5 s.
    match rng.below(6) {
        0 => overrides.extend(super::damaged_files::CHECKPOINTS),
        1 => {}
        _ => overrides.push(("replica.high.watermark.checkpoint.interval.ms", "60000")),
    }
    Setup { voters: 1, overrides, ..Setup::plain(1 + BROKERS.len(), rng.one_in(5)) }
}

impl Story {
    fn start(mut world: World, client: Client, focus: &'static Focus) -> Story {
        (0..world.places.len()).for_each(|at| world.start(at));
        world.start_clients(std::iter::empty());
        wait_until_healthy(&mut world);
        let mut partitions = vec![];
        for &(topic, count) in focus.topics {
            world.complete(admin::create_spread(&client, topic.name(), count, &BROKERS, &topic.settings()));
            partitions.extend((0..count).map(|index| QuietPartition::new(&client, topic, index)));
        }
        Story { world, client, focus, partitions, recovering: None }
    }

    fn episode(&mut self) {
        wait_until_healthy(&mut self.world);
        self.elect_preferred_leaders();
        self.burst(ACKS_ALL, |_| true);
        self.work(2);
        for _ in 0..choose(&mut self.world.rng, self.focus.absent) {
            let Some(broker) = self.any_broker(true) else { break };
            self.leave(broker);
            (0..self.focus.steps_between).for_each(|_| self.step());
        }
        // At least a few steps, so that the absent brokers miss something.
        (0..4).for_each(|_| self.step());
        self.work(4);
        while let Some(broker) = self.any_broker(false) {
            self.come_back(&[broker]);
            if self.world.rng.one_in(4) {
                self.step();
            }
        }
        wait_until_healthy(&mut self.world);
        self.recovering = None;
        // A clean shutdown stores the state that the episode has left.
        let exit =
            if self.world.rng.one_in(2) { Exit::Stop } else { self.choose_exit(self.world.setup.syncs) };
        self.restart_all(exit);
    }

    fn work(&mut self, most_steps: usize) {
        (0..self.world.rng.below(most_steps + 1)).for_each(|_| self.step());
    }

    /// One step of the brokers that are up.
    fn step(&mut self) {
        let Some(broker) = self.any_broker(true) else { return };
        match choose(&mut self.world.rng, self.focus.steps) {
            Burst => {
                let acks = choose(&mut self.world.rng, &[ACKS_ALL, ACKS_ALL, 1]);
                self.burst(acks, |_| true);
            }
            FillAndEmpty => self.fill_and_empty(),
            Compact => self.compact(),
            ElectPreferred => self.elect_preferred_leaders(),
            Restart => {
                self.leave(broker);
                self.come_back(&[broker]);
            }
            RestartAll => {
                let exit = self.choose_exit(self.world.setup.syncs);
                self.restart_all(exit);
            }
            Freeze => self.freeze(broker),
        }
    }

    /// Writes to two thirds of the partitions of these topics.
    fn burst(&mut self, acks: i16, topics: fn(QuietTopic) -> bool) {
        self.world.note(&format!("a burst with acks={acks}"));
        for partition in self.partitions.iter().filter(|partition| topics(partition.topic)) {
            if !self.world.rng.one_in(3) {
                self.world.as_client(|| drop(tokio::spawn(partition.clone().write_burst(acks))));
            }
        }
        self.wait(BURST_TIME);
    }

    fn fill_and_empty(&mut self) {
        self.burst(ACKS_ALL, |topic| topic == QuietTopic::Emptied);
        self.world.note("a topic is emptied");
        for partition in self.partitions.iter().filter(|partition| partition.topic == QuietTopic::Emptied) {
            self.world.as_client(|| drop(tokio::spawn(partition.clone().empty())));
        }
        self.wait(BURST_TIME);
    }

    /// Each append rolls a segment, and lets the cleaner run once more.
    fn compact(&mut self) {
        for _ in 0..1 + self.world.rng.below(3) {
            self.burst(ACKS_ALL, QuietTopic::is_compacted);
            self.wait(COMPACTION_TIME);
        }
    }

    fn elect_preferred_leaders(&mut self) {
        self.world.note("the preferred leaders are elected");
        let client = self.client.clone();
        self.world.as_client(|| drop(tokio::spawn(async move { admin::try_elect(&client).await })));
        self.wait(BURST_TIME);
    }

    fn leave(&mut self, broker: Machine) {
        let may_lose_writes = self.world.setup.syncs || self.recovering.is_none_or(|other| other == broker);
        let exit = self.choose_exit(may_lose_writes);
        if exit == Exit::PowerFailure {
            self.recovering = Some(broker);
        }
        // A leader that stops waits for its followers first, which takes time.
        if self.world.rng.below(4) < if exit == Exit::Stop { 1 } else { 3 } {
            self.write_tail(broker);
        }
        self.end(&[broker], exit);
        self.wait(ELECTION_TIME);
        self.release_tail(broker);
    }

    /// Restarts the brokers that are up. A power failure hits the controller too.
    fn restart_all(&mut self, exit: Exit) {
        let mut nodes = Vec::from_iter(BROKERS.into_iter().filter(|broker| self.is_up(*broker)));
        nodes.extend((exit == Exit::PowerFailure).then_some(CONTROLLER));
        self.end(&nodes, exit);
        self.come_back(&nodes);
    }

    /// Sometimes the broker is killed before its checkpoints have caught up with the truncation.
    fn freeze(&mut self, broker: Machine) {
        self.write_tail(broker);
        self.world.note(&format!("node {broker} freezes"));
        let now = self.world.now();
        self.world.places[place_of(broker)].pause = Some((now, now + FREEZE_TIME));
        self.wait(FREEZE_TIME);
        self.release_tail(broker);
        self.wait(ELECTION_TIME + COMPACTION_TIME);
        if self.world.rng.one_in(2) {
            self.end(&[broker], Exit::Kill);
            self.come_back(&[broker]);
        }
    }

    /// The broker takes records that no follower gets.
    fn write_tail(&mut self, broker: Machine) {
        BROKERS.iter().filter(|to| **to != broker).for_each(|to| self.world.net.hold(broker, *to));
        self.burst(1, |_| true);
    }

    /// The held records must not arrive before another replica leads.
    fn release_tail(&mut self, broker: Machine) {
        BROKERS.iter().filter(|to| **to != broker).for_each(|to| self.world.net.release(broker, *to));
    }

    fn choose_exit(&mut self, may_lose_writes: bool) -> Exit {
        match self.world.rng.below(9) {
            0 if may_lose_writes => Exit::PowerFailure,
            1..5 => Exit::Stop,
            _ => Exit::Kill,
        }
    }

    fn end(&mut self, nodes: &[Machine], exit: Exit) {
        self.world.note(&format!("the nodes {nodes:?} leave: {exit:?}"));
        let places = Vec::from_iter(nodes.iter().copied().map(place_of));
        match exit {
            Exit::Stop => end(&mut self.world, &places, Shutdown::Clean),
            Exit::Kill => end(&mut self.world, &places, Shutdown::Killed),
            Exit::PowerFailure => places.iter().for_each(|at| self.world.cut_power(*at)),
        }
    }

    fn come_back(&mut self, nodes: &[Machine]) {
        self.world.note(&format!("the nodes {nodes:?} return"));
        nodes.iter().for_each(|node| self.world.start(place_of(*node)));
        nodes.iter().for_each(|node| self.await_serving(*node));
        self.wait(ELECTION_TIME);
    }

    fn await_serving(&mut self, node: Machine) {
        let serves = |world: &mut World| world.stage(place_of(node)) == Some(Stage::Serving);
        assert!(
            self.world.run_until(START_TIMEOUT, serves),
            "node {node} does not start\n{}",
            self.world.state()
        );
    }

    fn is_up(&self, node: Machine) -> bool {
        self.world.places[place_of(node)].running.is_some()
    }

    fn any_broker(&mut self, is_up: bool) -> Option<Machine> {
        let brokers = Vec::from_iter(BROKERS.into_iter().filter(|broker| self.is_up(*broker) == is_up));
        (!brokers.is_empty()).then(|| choose(&mut self.world.rng, &brokers))
    }

    fn wait(&mut self, ms: u64) {
        self.world.run_until(ms, |_| false);
    }

    /// Writes to every partition once more, and reads it.
    fn finish(self) -> Outcome {
        let Story { mut world, partitions, .. } = self;
        wait_until_healthy(&mut world);
        world.as_client(|| partitions.iter().for_each(|it| drop(tokio::spawn(it.clone().verify()))));
        let is_done =
            world.run_until(VERIFY_TIMEOUT, |world| world.history.finished_clients() == partitions.len());
        assert!(is_done, "not all partitions could be written and read\n{}", world.state());
        world.compare_logs();
        Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
    }
}
