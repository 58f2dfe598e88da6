//! Every partition makes progress while the load continues, with the default timeouts.
//!
//! ```text
//!   load       peak: saturated links │ at most half of their capacity
//!   follower   healthy               │ restarts, rejoins │ silent, rejoins │ too slow (odd seeds)
//! ```
//! One node leads all partitions, so that they compete for its connections. Neither it nor the faulty follower is the
//! active controller, so faults of the link between them fence no broker: only the leader can detect them.

mod monitor;
mod plan;

use super::{Cluster, Outcome, client, place_of, wait_until_healthy};
use crate::client::load::{Load, MAX_START_DELAY, TOPIC};
use crate::client::{Phase, admin};
use crate::disk::Speed;
use crate::net::Machine;
use crate::random::choose;
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use drave::broker::View;
use futures_util::future::FutureExt;
use monitor::{Fault, LAG_LIMIT, Monitor, SILENCE_LIMIT, STALL_LIMIT, Sample};
use parking_lot::Mutex;
use plan::Plan;
use storage::disk::fault::Rng;
use tokio::sync::watch;
use transport::wire::replica_stream;

/// Interval between two checks of progress, ms.
const CHECK_INTERVAL: u64 = 10;
/// Longer than a follower takes to start or to reconnect, and then to get a stream, ms.
const CONNECT_TIME: u64 = 3_000;
/// The busiest partition alone has this many times the traffic that a slow link carries.
const OVERLOAD: u64 = 4;
/// The bandwidth after the load has ended, bytes per second.
const FULL_BANDWIDTH: u64 = 100_000_000;
/// Maximum time to replicate and consume the backlog after the load has ended, ms.
const DRAIN_TIMEOUT: u64 = 60_000;

struct Run {
    world: World,
    plan: Plan,
    load: Load,
    phase: watch::Sender<Phase>,
    leader: Machine,
    follower: Machine,
    fault: Option<Fault>,
    /// By partition.
    monitors: Vec<Monitor>,
    /// Index of the last image whose ISRs were checked.
    checked: u64,
}

pub fn run(seed: u64) -> Outcome {
    let mut run = Run::start(seed);
    run.peak();
    run.restart_follower();
    run.silence_follower();
    if !seed.is_multiple_of(2) {
        run.slow_follower();
    }
    run.finish()
}

impl Run {
    fn start(seed: u64) -> Run {
        let plan = Plan::draw(&mut Rng::new(seed ^ 0x6c6f_6164));
        let mut world = start_nodes(seed, &plan);
        let controller = world.controller().expect("a calm cluster has a controller");
        let replicas @ [leader, follower, _] =
            [1, 2, 0].map(|nth| world.places[(controller + nth) % 3].hardware.id);
        let (phase, client) = client(seed, &world);
        world.start_clients(std::iter::empty());
        world.complete(admin::create_on(&client, TOPIC, plan.partitions as i32, &replicas[..plan.replicas]));
        world.run_until(CONNECT_TIME, |_| false);
        let load = Load {
            client,
            time: world.time.clone(),
            // A record that is sent early in the peak becomes overdue before its end.
            peak_end: world.now() + 3 * MAX_START_DELAY + plan.commit_bound(),
            traffic: plan.producers.iter().map(|_| Mutex::default()).collect(),
        };
        // The consumer reads each record once, and that read is compared with the acknowledgements.
        world.history.start_final_read();
        let producers = (0..)
            .zip(&plan.producers)
            .map(|(partition, plan)| load.clone().produce(partition, *plan).boxed());
        world.start_clients(producers.chain([load.clone().consume(plan.consumer).boxed()]));
        let monitors = plan.producers.iter().map(|_| Monitor::new(&plan)).collect();
        Run { world, plan, load, phase, leader, follower, fault: None, monitors, checked: 0 }
    }

    fn peak(&mut self) {
        self.world.note(&format!("the load begins on node {}", self.leader));
        let before = self.world.net.requests(replica_stream::KEY);
        self.run_for(self.load.peak_end - self.world.now());
        let has_streamed = self.world.net.requests(replica_stream::KEY) > before;
        assert!(has_streamed || !self.plan.streams, "no follower has a stream\n{}", self.state());
    }

    fn restart_follower(&mut self) {
        self.world.note(&format!("node {} is killed", self.follower));
        let since = self.world.now();
        self.fault = Some(Fault::Disconnected);
        self.world.kill(place_of(self.follower));
        self.expect(SILENCE_LIMIT, "the dead follower stays in an ISR", |run| {
            run.monitors.iter().all(|monitor| !monitor.has_follower)
        });
        let downtime = choose(&mut self.world.rng, &[0, 2_000, 6_000]);
        self.run_for(downtime);
        self.world.start(place_of(self.follower));
        self.fault = None;
        self.await_rejoin(since);
    }

    fn silence_follower(&mut self) {
        let since = self.world.now();
        let disk = self.world.places[place_of(self.follower)].hardware.data.clone();
        let (from, to) =
            choose(&mut self.world.rng, &[(self.leader, self.follower), (self.follower, self.leader)]);
        if self.plan.syncs && self.world.rng.one_in(2) {
            self.world.note("the follower's fsyncs stall");
            self.fault = Some(Fault::Silent { since, limit: STALL_LIMIT });
            disk.set(Speed::Stalled);
        } else {
            self.world.note(&format!("packets from node {from} to node {to} are held"));
            self.fault = Some(Fault::Silent { since, limit: SILENCE_LIMIT });
            self.world.net.hold(from, to);
        }
        // The monitors enforce the deadline of each partition.
        self.run_for(2 * SILENCE_LIMIT);
        self.expect(LAG_LIMIT, "the silent follower stays in the ISRs", |run| {
            let mut partitions = run.monitors.iter().zip(run.load.traffic.iter());
            run.monitors.iter().any(|monitor| !monitor.has_follower)
                && partitions.all(|(monitor, traffic)| !monitor.awaits_follower(&traffic.lock()))
        });
        disk.set(Speed::Fast);
        self.world.net.release(from, to);
        // Until it has reconnected, the follower can still leave the ISR of a partition that was idle.
        self.fault = Some(Fault::Disconnected);
        self.run_for(CONNECT_TIME);
        self.fault = None;
        self.await_rejoin(since);
    }

    /// At half of the capacity, a follower catches up in as much time as it has missed `since` its fault.
    fn await_rejoin(&mut self, since: u64) {
        self.world.note("the follower catches up");
        let missed = self.world.now() - since + CONNECT_TIME;
        let limit = CONNECT_TIME + missed + self.plan.commit_bound();
        self.expect(limit, "the follower does not rejoin every ISR", |run| {
            run.monitors.iter().all(|monitor| monitor.has_follower)
        });
        self.world.note("the follower is in every ISR");
        self.run_for(CONNECT_TIME);
    }

    /// The follower may keep up with quiet partitions, but not with the busiest one.
    fn slow_follower(&mut self) {
        let (busiest, rate) = self.plan.busiest();
        let bandwidth = rate / OVERLOAD;
        self.world.note(&format!("the link to the follower slows to {bandwidth} bytes per second"));
        self.fault = Some(Fault::Slow);
        self.world.net.limit(self.leader, self.follower, bandwidth);
        let interval = self.plan.producers[busiest].interval;
        self.expect(interval + 2 * LAG_LIMIT, "the slow follower stays in the ISR", |run| {
            !run.monitors[busiest].has_follower
        });
        self.world.note(&format!("the follower has left the ISR of {TOPIC}-{busiest}"));
        // The monitor now applies the usual bound, to the backlog and to new records.
        let limit = interval + self.plan.commit_bound();
        let has_returned = self.run_until(limit, |run| run.monitors[busiest].has_follower);
        assert!(!has_returned, "the slow follower delays {TOPIC}-{busiest} again\n{}", self.state());
    }

    fn finish(mut self) -> Outcome {
        self.world.note("the load ends");
        self.phase.send_replace(Phase::Finish);
        set_links(&self.world, 0, FULL_BANDWIDTH);
        self.expect(DRAIN_TIMEOUT, "a backlog remains", |run| {
            run.monitors.iter().all(|monitor| monitor.has_follower)
                && run.load.traffic.iter().all(|traffic| traffic.lock().is_drained())
        });
        Cluster { world: self.world, phase: self.phase, added_clients: 0, added_readers: 0 }.verify()
    }

    fn run_for(&mut self, time: u64) {
        self.run_until(time, |_| false);
    }

    fn expect(&mut self, limit: u64, failure: &str, is_done: impl Fn(&Run) -> bool) {
        assert!(self.run_until(limit, is_done), "after {limit} ms, {failure}\n{}", self.state());
    }

    /// Like [`World::run_until`], with the checks of the monitors.
    fn run_until(&mut self, limit: u64, is_done: impl Fn(&Run) -> bool) -> bool {
        (0..limit).any(|_| {
            self.world.tick();
            self.check();
            is_done(self)
        })
    }

    fn check(&mut self) {
        let now = self.world.now();
        let leader = self.world.view(place_of(self.leader)).expect("the leader serves");
        let image = leader.metadata.image();
        let is_new = std::mem::replace(&mut self.checked, image.applied.index) != image.applied.index;
        if !is_new && !now.is_multiple_of(CHECK_INTERVAL) {
            return;
        }
        let follower = self.world.view(place_of(self.follower));
        let topic = image.topics.by_name(TOPIC).expect("the topic exists");
        for (index, monitor) in self.monitors.iter_mut().enumerate() {
            let id = TopicPartition { topic: topic.id, partition: index as i32 };
            let offsets = |view: &View| Some(view.replicas.get(id).ok()?.published_offsets());
            let sample = Sample {
                now,
                high_watermark: offsets(&leader).expect("the leader has a replica").high_watermark,
                follower_end: follower.as_ref().and_then(offsets).map(|offsets| offsets.log_end),
            };
            let isr = &image.topics.partition(id).expect("the partition exists").isr;
            let has_follower = isr.contains(&BrokerId(self.follower.into()));
            let checked = monitor
                .check_isr(has_follower, isr.len() - usize::from(has_follower), self.fault)
                .and_then(|()| monitor.check_progress(&sample, &self.load.traffic[index].lock(), self.fault));
            if let Err(violation) = checked {
                panic!("{TOPIC}-{index}: {violation}\n{}", self.state());
            }
        }
    }

    /// Details for the message of a failed assertion.
    fn state(&self) -> String {
        let Run { world, plan, follower, fault, .. } = self;
        format!("at {} ms, fault of node {follower}: {fault:?}\n{plan:?}\n{}", world.now(), world.state())
    }
}

fn start_nodes(seed: u64, plan: &Plan) -> World {
    let mut world = World::new(seed, |_| plan.setup());
    world.note(&format!("seed {seed}: {plan:?}"));
    set_links(&world, plan.delay, plan.bandwidth);
    (0..world.places.len()).for_each(|at| world.start(at));
    wait_until_healthy(&mut world);
    world
}

fn set_links(world: &World, delay: u64, bandwidth: u64) {
    for from in world.setup.machines() {
        for to in world.setup.machines().filter(|to| *to != from) {
            world.net.slow(from, to, delay);
            world.net.limit(from, to, bandwidth);
        }
    }
}
