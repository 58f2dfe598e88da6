//! The simulated world: machines with nodes, a network between them, and clients, all on one thread.
//!
//! Time advances in steps of one millisecond. In each step the network delivers packets, then every process
//! runs until it is idle.

use crate::client::share_group;
use crate::client::voters::Votes;
use crate::history::History;
use crate::invariants::false_alarms;
use crate::invariants::images::Images;
use crate::invariants::leaders::Leaders;
use crate::invariants::logs;
use crate::invariants::replicas::ReplicaWatch;
use crate::invariants::share_states;
use crate::invariants::terms::Terms;
use crate::machine::{Hardware, Node, Process, Stage, Time};
use crate::net::{Machine, Net};
use crate::setup::Setup;
use crate::trace::Trace;
use common::types::TopicPartition;
use drave::broker::View;
use futures_util::future::{BoxFuture, FutureExt, LocalBoxFuture};
use metadata::MetadataImage;
use replication::partition::replica::Replica;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use storage::disk::Disk;
use storage::disk::fault::Rng;

/// Interval between two checks for leaders and false alarms, ms.
const CHECK_INTERVAL: u64 = 5;
/// Maximum time of [`World::complete`], ms.
const CLIENT_TIMEOUT: u64 = 60_000;
/// Machine of the clients.
pub const CLIENT_MACHINE: Machine = 100;

pub struct World {
    pub setup: Setup,
    pub time: Time,
    pub net: Net,
    pub trace: Trace,
    pub rng: Rng,
    pub history: History,
    pub places: Vec<Place>,
    pub votes: Votes,
    /// A second cluster on the same network. It advances with this one.
    pub standby: Option<Box<World>>,
    /// It reads files, which brings them into the page cache and can change a run.
    pub watch: Option<ReplicaWatch>,
    /// Dropped before the process of the clients, in which they run.
    commands: Vec<LocalBoxFuture<'static, ()>>,
    clients: Option<Process>,
    images: Images,
    leaders: Leaders,
    terms: Terms,
}

/// A machine and the node that runs on it, if any.
pub struct Place {
    pub hardware: Hardware,
    pub running: Option<Running>,
    /// The process is paused from the first time until the second, ms.
    pub pause: Option<(u64, u64)>,
    pub has_power: bool,
    /// A fault has given the node a reason to report damaged records.
    pub may_be_damaged: bool,
    /// Index of the last checked image.
    checked: u64,
}

pub struct Running {
    pub node: Node,
    process: Process,
}

impl World {
    pub fn new(seed: u64, setup: impl FnOnce(&mut Rng) -> Setup) -> World {
        let time = Time::new(seed);
        let trace = Trace::default();
        let mut rng = Rng::new(seed);
        let setup = setup(&mut rng);
        let mut places: Vec<_> = setup.machines().map(|id| Place::new(id, seed)).collect();
        if setup.has_little_memory {
            places.iter_mut().for_each(|place| place.hardware.limit_memory());
        }
        World {
            net: Net::new(seed ^ 0x6e65_7400, trace.clone()),
            history: History::new(time.clone(), trace.clone()),
            places,
            votes: Votes::default(),
            commands: vec![],
            clients: None,
            standby: None,
            watch: None,
            images: Images::default(),
            leaders: Leaders::default(),
            terms: Terms::default(),
            setup,
            time,
            trace,
            rng,
        }
    }

    pub fn add_standby(&mut self, seed: u64, setup: Setup) {
        let (time, net, trace) = (self.time.clone(), self.net.clone(), self.trace.clone());
        let standby =
            self.standby.insert(Box::new(World { time, net, trace, ..World::new(seed, |_| setup) }));
        (0..standby.places.len()).for_each(|at| standby.start(at));
    }

    pub fn now(&self) -> u64 {
        self.time.now()
    }

    /// Logs and records an action on the cluster.
    pub fn note(&mut self, what: &str) {
        tracing::info!("{what}");
        self.trace.note(self.now(), &what);
    }

    /// Starts the clients, one task each, in place of any earlier ones.
    pub fn start_clients(&mut self, work: impl Iterator<Item = BoxFuture<'static, ()>>) {
        if let Some(earlier) = self.clients.take() {
            self.net.close_all(CLIENT_MACHINE);
            earlier.kill();
        }
        let host = Hardware::new(CLIENT_MACHINE, 0).host(&self.net, &self.time);
        let work: Vec<_> = work.collect();
        self.clients = Some(Process::start(host, async move {
            work.into_iter().for_each(|task| drop(tokio::spawn(task)));
        }));
    }

    /// Calls `work` in the process of the clients.
    pub fn as_client<T>(&self, work: impl FnOnce() -> T) -> T {
        self.clients.as_ref().expect("the clients have started").enter(work)
    }

    /// Calls `work` in the process of a node.
    pub fn as_node<T>(&self, at: usize, work: impl FnOnce() -> T) -> T {
        self.places[at].running.as_ref().expect("the node runs").process.enter(work)
    }

    /// Starts a client that runs commands of `drave`. Those are not `Send`, so they cannot be tasks.
    pub fn start_commands(&mut self, work: impl Future + 'static) {
        self.commands.push(work.map(drop).boxed_local());
    }

    /// Runs until a client has completed `work`.
    pub fn complete<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        for _ in 0..CLIENT_TIMEOUT {
            if let Some(output) = self.as_client(|| work.as_mut().now_or_never()) {
                return output;
            }
            self.tick();
        }
        panic!("a client does not complete its work\n{}", self.state());
    }

    /// Advances the simulation by one millisecond.
    pub fn tick(&mut self) {
        self.time.tick();
        let now = self.now();
        self.net.advance(now);
        for place in &mut self.places {
            place.step(now);
        }
        if let Some(standby) = &mut self.standby {
            standby.places.iter_mut().for_each(|place| place.step(now));
            standby.check();
        }
        if let Some(clients) = &self.clients {
            clients.step(1);
            self.commands.retain_mut(|work| clients.enter(|| work.now_or_never()).is_none());
        }
        self.check();
    }

    /// Runs until `done`, for at most `limit` ms. Returns whether it was done.
    pub fn run_until(&mut self, limit: u64, mut done: impl FnMut(&mut World) -> bool) -> bool {
        let end = self.now() + limit;
        while self.now() < end {
            self.tick();
            if done(self) {
                return true;
            }
        }
        false
    }

    fn check(&mut self) {
        let now = self.now();
        for place in &mut self.places {
            let id = place.hardware.id;
            let Some(view) = place.running.as_ref().and_then(|running| running.node.view.lock().clone())
            else {
                continue;
            };
            let image = view.metadata.image();
            let wrong =
                if image.applied.index != place.checked { self.images.check(id, &image) } else { None };
            place.checked = image.applied.index;
            let wrong = wrong.or(if now.is_multiple_of(CHECK_INTERVAL) {
                self.leaders.check(id, &view.replicas).or_else(|| false_alarms::check(place, &view.replicas))
            } else {
                None
            });
            let wrong = wrong.into_iter().chain(self.terms.check(id, &view.metadata.status().borrow()));
            wrong.for_each(|wrong| self.history.violated(wrong));
        }
        if let Some(mut watch) = self.watch.take() {
            watch.check(self).into_iter().for_each(|wrong| self.history.violated(wrong));
            self.watch = Some(watch);
        }
        if self.setup.has_share_group {
            self.note_leaders();
        }
        let wrong = self.history.violations();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    /// Tells the history who leads the partitions that the share group reads.
    fn note_leaders(&self) {
        let views = self.views();
        let image = views.first().map(|(_, view)| view.metadata.image());
        let topic = image.and_then(|image| Some(image.topics.by_name(share_group::TOPIC)?.id));
        for partition in 0..share_group::PARTITIONS {
            let leader = topic.and_then(|topic| self.leader(TopicPartition { topic, partition }));
            let leader = leader.map(|(at, epoch)| (self.places[at].hardware.id, epoch));
            self.history.shared(|shares, _| shares.led(partition, leader));
        }
    }

    pub fn start(&mut self, at: usize) {
        let place = &mut self.places[at];
        if !place.has_power {
            place.has_power = true;
            self.net.power_on(place.hardware.id);
        }
        let (node, stopped) = Node::new();
        let host = place.hardware.host(&self.net, &self.time);
        let loaded = self.setup.node(place.hardware.id);
        let process = Process::start(host, node.clone().run(loaded, stopped));
        place.running = Some(Running { node, process });
    }

    /// Kills a node's process.
    pub fn kill(&mut self, at: usize) {
        let place = &mut self.places[at];
        self.net.close_all(place.hardware.id);
        place.pause = None;
        if let Some(running) = place.running.take() {
            running.process.kill();
        }
    }

    /// Cuts the power of a machine.
    pub fn cut_power(&mut self, at: usize) {
        let place = &mut self.places[at];
        self.net.power_off(place.hardware.id);
        place.has_power = false;
        place.pause = None;
        if let Some(running) = place.running.take() {
            running.process.kill();
        }
        place.hardware.disk.crash();
        place.hardware.boots += 1;
    }

    /// Replaces a disk of a machine without a process by an empty one.
    pub fn wipe(&mut self, at: usize, dir: &str) {
        // The directory may never have been created.
        let _ = self.places[at].hardware.disk.remove(Path::new(dir));
    }

    /// The voters were restored, and will use indexes and terms again.
    pub fn forget_metadata(&mut self) {
        (self.images, self.terms) = Default::default();
    }

    /// The most recent image of a node that serves.
    pub fn newest_image(&self) -> Arc<MetadataImage> {
        let images = self.views().into_iter().map(|(_, view)| view.metadata.image());
        images.max_by_key(|image| image.applied).unwrap_or_default()
    }

    /// State of a node that serves.
    pub fn view(&self, at: usize) -> Option<View> {
        self.places[at].running.as_ref()?.node.view.lock().clone()
    }

    /// `None` if the node does not run.
    pub fn stage(&self, at: usize) -> Option<Stage> {
        self.places[at].running.as_ref().map(|running| running.node.stage.lock().clone())
    }

    /// State of all nodes that serve, with their machines.
    pub fn views(&self) -> Vec<(Machine, View)> {
        let places = self.places.iter().enumerate();
        places.filter_map(|(at, place)| Some((place.hardware.id, self.view(at)?))).collect()
    }

    /// Place and leader epoch of the newest leader of a partition.
    pub fn leader(&self, partition: TopicPartition) -> Option<(usize, i32)> {
        let leads = |at: usize| {
            let marks = self.view(at)?.replicas.get(partition).ok()?.published_offsets();
            marks.leads.then_some(marks.leader_epoch.0)
        };
        let leaders = (0..self.places.len()).filter_map(|at| Some((at, leads(at)?)));
        leaders.max_by_key(|(_, epoch)| *epoch)
    }

    /// Place of the newest leader of the quorum.
    pub fn controller(&self) -> Option<usize> {
        let leads = |at: usize| {
            let status = self.view(at)?.metadata.status().borrow().clone();
            status.is_leader().then_some((status.term, at))
        };
        (0..self.places.len()).filter_map(leads).max().map(|(_, at)| at)
    }

    /// The replicas of each partition.
    pub fn replicas(&self) -> BTreeMap<TopicPartition, Vec<(Machine, Arc<Replica>)>> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (machine, view) in self.views() {
            for replica in view.replicas.all() {
                all.entry(replica.id()).or_default().push((machine, replica));
            }
        }
        all
    }

    /// Compares the replicas of each partition with each other, and checks the progress of share groups.
    pub fn compare_logs(&self) {
        let wrong: Vec<String> = self
            .replicas()
            .values()
            .filter_map(|replicas| logs::compare(replicas).or_else(|| share_states::check(replicas)))
            .collect();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    /// Every node serves, and every replica is in sync.
    pub fn is_healthy(&self) -> bool {
        (0..self.places.len()).all(|at| self.stage(at) == Some(Stage::Serving))
            && self.views().iter().all(|(_, view)| {
                let image = view.metadata.image();
                let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
                partitions.all(|partition| {
                    partition.isr.len() == partition.replicas.len() && partition.leader.is_some()
                }) && image.brokers.alive().count() == self.setup.brokers().count()
            })
    }

    /// Details for the message of a failed assertion.
    pub fn state(&self) -> String {
        let mut lines = vec![];
        for (at, place) in self.places.iter().enumerate() {
            lines.push(format!("node {}: {:?}", place.hardware.id, self.stage(at)));
        }
        if let Some((_, view)) = self.views().first() {
            let image = view.metadata.image();
            for topic in image.topics.iter() {
                for partition in topic.partitions() {
                    lines.push(format!("{}: {partition:?}", topic.name));
                }
            }
        }
        for (machine, replica) in self.replicas().into_values().flatten() {
            lines.push(format!(
                "{} on {machine}: {:?} {:?}",
                replica.name(),
                replica.published_offsets(),
                replica.producers()
            ));
        }
        lines.join("\n")
    }
}

impl Place {
    fn new(id: Machine, seed: u64) -> Place {
        Place {
            hardware: Hardware::new(id, seed),
            running: None,
            pause: None,
            has_power: true,
            may_be_damaged: false,
            checked: 0,
        }
    }

    fn step(&mut self, now: u64) {
        let Some(running) = &self.running else { return };
        match self.pause {
            Some((_, until)) if until > now => return,
            Some((from, _)) => running.process.oversleep(now - from),
            None => {}
        }
        self.pause = None;
        running.process.step(1);
    }
}
