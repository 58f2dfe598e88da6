//! Random faults.

mod checkpoints;
mod files;
pub mod kinds;
mod network;
mod stranded;

use crate::client::lossy;
use crate::client::quiet::QuietTopic;
use crate::damage::backup::Part;
use crate::damage::partition::StoredReplica;
use crate::disk::Speed;
use crate::machine::Stage;
use crate::net::Machine;
use crate::random::choose;
use crate::setup::{DIR, MIN_ISR, OTHER_DIR};
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use drave::broker::View;
use files::Earlier;
use kinds::FaultKind;
use metadata::image::TopicImage;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::disk::fault::{Errno, Fault, Op, When};
use stranded::{Stranded, Stranding};

/// Maximum time between two faults, ms.
const MAX_INTERVAL: usize = 2_500;
/// Maximum duration of a fault, ms.
const MAX_DURATION: usize = 6_000;
const MAX_PAUSE: usize = 700;
/// Longer than the short retention settings, ms.
const MIN_ABSENCE: u64 = 4_000;
const DAY: i64 = 86_400_000;
/// Bytes per second that no connection reaches.
const FULL_BANDWIDTH: u64 = 1 << 30;
/// The most by which a wall clock is off, ms: half an hour.
pub const MAX_CLOCK_ERROR: i64 = 1_800_000;
/// Maximum duration of a hunt for the leaders of a partition, and maximum time that each of them leads, ms.
const MAX_HUNT: usize = 5_000;
const MAX_LEADERSHIP: usize = 60;

/// The guarantees that the clients of a run rely on. They limit the faults.
#[derive(Default)]
pub struct Promises {
    /// Machines that lose power do not count among those that may lack acknowledged records.
    pub survives_power_loss: bool,
    /// Clients check that deleted records do not reappear.
    pub keeps_log_starts: bool,
    /// Topics whose committed records may be left on a single replica, where no damage could be repaired.
    pub fragile_topics: Vec<&'static str>,
}

/// Faults in progress, and the time at which each of them changes or ends.
#[derive(Default)]
pub struct Nemesis {
    faults: Vec<FaultKind>,
    promises: Promises,
    next: u64,
    due: Vec<(u64, Action)>,
    /// Places whose machine lost power and whose replicas are not in sync again.
    recovering: BTreeSet<usize>,
    /// Places whose disk failed or was lost and whose replicas are not in sync again.
    lost: BTreeSet<usize>,
    /// The lost places whose files may still be damaged.
    damaged: BTreeSet<usize>,
    /// Places with an offset checkpoint that was damaged at some time.
    without_checkpoints: BTreeSet<usize>,
    /// The replicas of the places that are about to lose power. Their nodes may exit first.
    losing_power: BTreeMap<usize, Vec<StoredReplica>>,
    earlier: BTreeMap<usize, Earlier>,
    /// The place whose metadata log was damaged or restored.
    forgetful: Option<usize>,
    has_wiped_metadata: bool,
    /// The places whose node is stopping, and the time until which it stays down.
    staying_down: BTreeMap<usize, u64>,
    hunted: Option<Hunted>,
    stranding: Option<Stranding>,
}

/// A partition whose leaders are killed soon after their election, so that each takes over a half-finished
/// start.
struct Hunted {
    partition: TopicPartition,
    /// Leader epoch of the last leader found.
    epoch: i32,
    until: u64,
}

#[derive(Clone, Debug)]
enum Action {
    Start(usize),
    /// Followed by a start.
    Kill(usize),
    /// The disk has already stopped in the middle of a write.
    PowerOff(usize),
    Release(Machine, Machine),
    EndDelay(Machine, Machine),
    EndLimit(Machine, Machine),
    CorrectAddresses,
    CorrectClock(usize),
    Damage(usize),
    DamageCheckpoint(usize),
    /// Kills a node, which stays down until this time.
    KillUntil(usize, u64),
    /// Stops a node cleanly, which stays down until this time.
    StopUntil(usize, u64),
    Restore(usize, Part),
    Speed(usize),
    /// Kills all other nodes. A replica that lacks records must not become leader then.
    KillOthers(usize),
    /// Repairs the disk and restarts its node.
    Repair(usize),
}

impl Nemesis {
    pub fn new(world: &World) -> Nemesis {
        Nemesis { next: world.now(), faults: kinds::USUAL.into(), ..Nemesis::default() }
    }

    /// Also combines the loss of a disk with power failures of other machines. An election may then have to be forced.
    pub fn with_faults(world: &World, faults: &[FaultKind], promises: Promises) -> Nemesis {
        Nemesis { faults: faults.into(), promises, ..Nemesis::new(world) }
    }

    /// Runs due actions, and injects the next fault when its time has come.
    pub fn step(&mut self, world: &mut World) {
        self.run_due(world, false);
        self.restart_ended(world);
        self.continue_hunt(world);
        self.continue_stranding(world);
        if world.now() < self.next {
            return;
        }
        self.next = world.now() + 1 + world.rng.below(MAX_INTERVAL) as u64;
        self.inject_fault(world);
    }

    /// Ends all faults.
    pub fn heal(&mut self, world: &mut World) {
        self.run_due(world, true);
        self.staying_down.clear();
        if self.faults.contains(&FaultKind::LateRequest) {
            world.net.end_stalls();
        }
        self.restart_ended(world);
        world.note("all faults ended");
    }

    fn run_due(&mut self, world: &mut World, with_all: bool) {
        let now = world.now();
        while let Some(first) = self.due.iter().position(|(at, _)| with_all || *at <= now) {
            let (_, next) = self.due.remove(first);
            world.note(&format!("{next:?}"));
            match next {
                Action::Start(at) if !self.is_up(world, at) => world.start(at),
                Action::Start(_) => {}
                Action::Kill(at) => self.restart(world, at),
                Action::PowerOff(at) => self.power_off(world, at),
                Action::KillOthers(at) if !with_all => self.kill_all(world, Some(at)),
                Action::Damage(at) if !with_all => self.damage_node(world, at),
                Action::DamageCheckpoint(at) if !with_all => self.damage_checkpoint(world, at),
                Action::KillOthers(_) | Action::Damage(_) | Action::DamageCheckpoint(_) => {}
                Action::KillUntil(at, end) => self.kill(world, at, end),
                Action::StopUntil(at, end) if !with_all => self.stop_until(world, at, end),
                Action::StopUntil(..) => {}
                Action::Restore(at, part) => self.restore(world, at, part),
                Action::CorrectAddresses => world.net.misdirect(BTreeMap::new()),
                Action::CorrectClock(at) => set_clock(world, at, 0),
                Action::EndLimit(from, to) => world.net.limit(from, to, FULL_BANDWIDTH),
                Action::Release(from, to) => world.net.release(from, to),
                Action::EndDelay(from, to) => world.net.slow(from, to, 0),
                Action::Speed(at) => {
                    world.places[at].hardware.data.set(Speed::Fast);
                    world.places[at].hardware.metadata.set(Speed::Fast);
                }
                Action::Repair(at) => {
                    world.places[at].hardware.disk.heal();
                    if world.places[at].running.is_some() {
                        world.kill(at);
                        world.start(at);
                    }
                }
            }
        }
    }

    /// Restarts processes that ended on their own, as a supervisor does.
    pub fn restart_ended(&mut self, world: &mut World) {
        for at in 0..world.places.len() {
            if let Some(Stage::Ended(why)) = world.stage(at) {
                world.note(&format!("node {} ended: {why}", world.places[at].hardware.id));
                world.kill(at);
                match self.staying_down.remove(&at).filter(|end| world.now() < *end) {
                    Some(end) => self.due.push((end, Action::Start(at))),
                    None => world.start(at),
                }
            }
        }
    }

    fn inject_fault(&mut self, world: &mut World) {
        let at = world.rng.below(world.places.len());
        let (from, to) = self.random_link(world);
        let end = world.now() + 1 + world.rng.below(MAX_DURATION) as u64;
        match choose(&mut world.rng, &self.faults) {
            FaultKind::Kill => self.kill(world, at, end),
            FaultKind::KillAll => self.kill_all(world, None),
            FaultKind::Stop => self.stop(world, at),
            FaultKind::StopAll => (0..world.places.len()).for_each(|at| self.stop(world, at)),
            FaultKind::LongStop => self.stop_until(world, at, end),
            FaultKind::LongStopAll => self.stop_one_by_one(world),
            FaultKind::Pause => self.pause(world, at, end),
            FaultKind::Hunt => self.hunt(world),
            FaultKind::Stranding => self.strand(world),
            FaultKind::UncleanElection => self.leave_stale_replica(world, end),
            FaultKind::Absence => self.keep_away(world, at, end + MIN_ABSENCE),
            FaultKind::PowerFailure => self.cut_power(world, at),
            FaultKind::Blackout => self.cut_all_power(world),
            FaultKind::OneWayCut => self.hold(world, from, to, end),
            FaultKind::TwoWayCut => {
                self.hold(world, from, to, end);
                self.hold(world, to, from, end);
            }
            FaultKind::Isolation => self.isolate(world, at, end),
            FaultKind::Latency => self.slow(world, from, to, end),
            FaultKind::SlowNetwork => self.slow_all(world, end),
            FaultKind::LowBandwidth => self.limit(world, from, to, end),
            FaultKind::Reset => {
                world.note(&format!("connections between {from} and {to} are reset"));
                world.net.reset(from, to);
            }
            FaultKind::LateRequest => network::stall_request(world),
            FaultKind::WrongAddresses => self.shuffle_addresses(world, end),
            FaultKind::SlowDisk => self.slow_disk(world, at, end),
            FaultKind::StalledMetadata => self.stall_metadata(world, at, end),
            FaultKind::FailingDisk => self.fail_disk(world, at, end),
            FaultKind::DamagedFiles => self.prepare_damage(world, at, Action::Damage(at)),
            FaultKind::DamagedCheckpoint => self.prepare_damage(world, at, Action::DamageCheckpoint(at)),
            FaultKind::RestoredDisk => self.back_up(world, at, end),
            FaultKind::ClockStep => self.step_clock(world, at),
            FaultKind::WrongDate => self.change_date(world, at, end),
        }
    }

    /// One node at a time, so that the others go on writing, deleting and compacting.
    fn keep_away(&mut self, world: &mut World, at: usize, end: u64) {
        if (0..world.places.len()).all(|at| self.is_up(world, at)) {
            self.kill(world, at, end);
        }
    }

    /// The follower is down until `end`, and the leader from then on.
    fn leave_stale_replica(&mut self, world: &mut World, end: u64) {
        let mut replicas = StoredReplica::all(world);
        let compacted = QuietTopic::Unclean.name();
        let is_compacted = replicas.iter().any(|it| it.name.topic == compacted) && world.rng.one_in(2);
        replicas.retain(|it| it.name.topic == if is_compacted { compacted } else { lossy::UNCLEAN });
        let Some((leader, _)) = replicas.first().and_then(|replica| world.leader(replica.id)) else { return };
        if let Some(follower) = replicas.iter().find(|replica| replica.at != leader) {
            self.kill(world, follower.at, end);
            self.due.push((end, Action::KillUntil(leader, end + MIN_ABSENCE)));
        }
    }

    /// Starts a hunt for the leaders of a random partition.
    fn hunt(&mut self, world: &mut World) {
        let views = world.views();
        let Some((_, view)) = views.first() else { return };
        let image = view.metadata.image();
        let partitions = |topic: &Arc<TopicImage>| {
            let topic = topic.clone();
            (0..topic.partition_count()).map(move |partition| TopicPartition { topic: topic.id, partition })
        };
        let mut all: Vec<_> = image.topics.iter().flat_map(partitions).collect();
        if all.is_empty() {
            return;
        }
        let partition = all.swap_remove(world.rng.below(all.len()));
        let until = world.now() + 1 + world.rng.below(MAX_HUNT) as u64;
        world.note(&format!("the leaders of {partition:?} are hunted until {until}"));
        self.hunted = Some(Hunted { partition, epoch: -1, until });
    }

    fn continue_hunt(&mut self, world: &mut World) {
        let Some(hunted) = self.hunted.as_mut().filter(|hunted| world.now() < hunted.until) else { return };
        let found = world.leader(hunted.partition).filter(|(_, epoch)| *epoch > hunted.epoch);
        let Some((at, epoch)) = found else { return };
        hunted.epoch = epoch;
        self.due.push((world.now() + 1 + world.rng.below(MAX_LEADERSHIP) as u64, Action::Kill(at)));
    }

    /// Strands the next replica that joins an ISR.
    fn strand(&mut self, world: &mut World) {
        let until = world.now() + 1 + world.rng.below(MAX_HUNT) as u64;
        world.note(&format!("the next replica to join an ISR before {until} is stranded"));
        self.stranding = Some(Stranding::new(until));
    }

    fn continue_stranding(&mut self, world: &mut World) {
        self.stranding.take_if(|stranding| stranding.is_over(world.now()));
        let Some(stranded) = self.stranding.as_mut().and_then(|stranding| stranding.look(world)) else {
            return;
        };
        let Stranded { member, leader, controller } = stranded;
        self.stranding = None;
        let falls = world.now() + 1 + world.rng.below(MAX_PAUSE) as u64;
        let leads = world.places.iter().position(|place| place.hardware.id == leader);
        self.due.extend(leads.map(|at| (falls, Action::Kill(at))));
        // Held packets must not arrive before another replica leads.
        let end = falls + 1 + world.rng.below(MAX_DURATION) as u64;
        self.hold(world, leader, member, end);
        self.hold(world, controller, leader, end);
    }

    /// Two different machines.
    fn random_link(&self, world: &mut World) -> (Machine, Machine) {
        let count = world.places.len();
        let from = world.rng.below(count);
        let to = (from + 1 + world.rng.below(count - 1)) % count;
        (world.places[from].hardware.id, world.places[to].hardware.id)
    }

    fn is_up(&self, world: &World, at: usize) -> bool {
        world.places[at].running.is_some()
    }

    fn kill(&mut self, world: &mut World, at: usize, end: u64) {
        if self.is_up(world, at) {
            world.note(&format!("node {} is killed", world.places[at].hardware.id));
            world.kill(at);
            self.due.push((end, Action::Start(at)));
        }
    }

    fn restart(&mut self, world: &mut World, at: usize) {
        let end = world.now() + 1 + world.rng.below(MAX_PAUSE) as u64;
        self.kill(world, at, end);
    }

    /// The disk stops in the middle of a write. Unless all acknowledged records are synced and no disk is
    /// lost, fewer than `min.insync.replicas` machines may lose power.
    fn cut_power(&mut self, world: &mut World, at: usize) {
        let may_lose_data = self.may_lose_data(world, at);
        let on_disks = world.setup.syncs && self.lost.iter().all(|place| *place == at);
        if self.is_up(world, at) && (self.promises.survives_power_loss || on_disks || may_lose_data) {
            if !self.promises.survives_power_loss {
                self.recovering.insert(at);
            }
            self.losing_power.insert(at, StoredReplica::of(world, at));
            let changes = world.rng.below(40) as u64;
            world.note(&format!("machine {} loses power in {changes} changes", world.places[at].hardware.id));
            world.places[at].hardware.disk.power_off_after(changes);
            self.due.push((world.now() + 1 + world.rng.below(30) as u64, Action::PowerOff(at)));
        }
    }

    /// Cuts the power of all machines. Only allowed if all acknowledged records are synced.
    fn cut_all_power(&mut self, world: &mut World) {
        if !self.promises.survives_power_loss && (!world.setup.syncs || !self.lost.is_empty()) {
            return;
        }
        world.note("all machines lose power");
        for at in 0..world.places.len() {
            self.cut_power(world, at);
        }
    }

    /// Kills all nodes except one.
    fn kill_all(&mut self, world: &mut World, but: Option<usize>) {
        for at in (0..world.places.len()).filter(|at| Some(*at) != but) {
            let end = world.now() + 1 + world.rng.below(MAX_DURATION) as u64;
            self.kill(world, at, end);
        }
    }

    fn power_off(&mut self, world: &mut World, at: usize) {
        let replicas = self.losing_power.remove(&at).unwrap_or_default();
        world.cut_power(at);
        if self.faults.contains(&FaultKind::DamagedFiles) && !world.rng.one_in(3) {
            self.damage(world, at, replicas, &Earlier::default());
        }
        let longest = if world.rng.one_in(2) { MAX_DURATION } else { MAX_PAUSE };
        let end = world.now() + 1 + world.rng.below(longest) as u64;
        self.due.push((end, Action::Start(at)));
        if world.rng.one_in(3) {
            self.due.push((end + 1 + world.rng.below(MAX_PAUSE) as u64, Action::KillOthers(at)));
        }
        // One of the disks may be lost altogether.
        if world.rng.one_in(3) && self.may_lose_data(world, at) {
            world.note(&format!("a disk of machine {} is lost", world.places[at].hardware.id));
            self.lost.insert(at);
            self.due.retain(|(_, next)| !matches!(next, Action::Restore(of, _) if *of == at));
            world.wipe(at, OTHER_DIR);
            self.lose_metadata(world, at);
        }
    }

    /// Sometimes loses the disk with the metadata too, if the remaining voters can admit its replacement.
    fn lose_metadata(&mut self, world: &mut World, at: usize) {
        let id = world.places[at].hardware.id;
        let are_others_intact = !world.setup.takes_votes && self.forgetful.is_none();
        if are_others_intact && world.rng.one_in(2) && world.votes.lose(id.into()) {
            world.note(&format!("machine {id} is wiped"));
            world.wipe(at, DIR);
            self.has_wiped_metadata = true;
        }
    }

    /// Whether acknowledged records survive if this machine's disk lacks them.
    fn may_lose_data(&mut self, world: &World, at: usize) -> bool {
        let views = world.views();
        let goes = |place: &usize| {
            self.due.iter().any(|(_, next)| matches!(next, Action::PowerOff(at) if at == place))
        };
        self.recovering.retain(|place| goes(place) || !is_in_sync(world, *place, &views));
        self.damaged.retain(|place| files::damage_of(world, *place).is_some());
        self.lost.retain(|place| self.damaged.contains(place) || !is_in_sync(world, *place, &views));
        let others = self.recovering.union(&self.lost).filter(|lacks| **lacks != at).count();
        others + 1 < MIN_ISR
    }

    /// Makes one disk of a machine fail every call of a kind, or one in ten.
    fn fail_disk(&mut self, world: &mut World, at: usize, end: u64) {
        if !self.is_up(world, at) || !self.may_lose_data(world, at) {
            return;
        }
        self.lost.insert(at);
        let ops = [Op::Write, Op::Sync, Op::Open, Op::Read, Op::WriteBack];
        let op = ops[world.rng.below(ops.len() - usize::from(!world.setup.has_little_memory))];
        let dir = [DIR, OTHER_DIR][world.rng.below(2)];
        let when = if world.rng.one_in(2) { When::From(1) } else { When::OneIn(10) };
        let errno = if op == Op::Write && world.rng.one_in(2) { Errno::NOSPC } else { Errno::IO };
        let fault = Fault { op, under: dir.into(), when, errno };
        world.note(&format!("a disk of machine {} fails: {fault:?}", world.places[at].hardware.id));
        world.places[at].hardware.disk.inject(fault);
        // Unreadable records count as damaged. A failed sync leaves a hole that shows after the next power failure.
        world.places[at].may_be_damaged |= op != Op::Write;
        self.due.push((end, Action::Repair(at)));
    }

    fn stop(&mut self, world: &mut World, at: usize) {
        if let Some(running) = &world.places[at].running {
            let stop = running.node.stop.lock().take();
            world.note(&format!("node {} is stopped", world.places[at].hardware.id));
            stop.map(|stop| stop.send(()));
        }
    }

    fn stop_until(&mut self, world: &mut World, at: usize, end: u64) {
        if self.is_up(world, at) {
            self.staying_down.insert(at, end);
            self.stop(world, at);
        }
    }

    /// The later nodes lead for a moment, often without writing anything.
    fn stop_one_by_one(&mut self, world: &mut World) {
        for at in 0..world.places.len() {
            let begin = world.now() + 1 + world.rng.below(MAX_PAUSE) as u64;
            let end = begin + 1 + world.rng.below(MAX_DURATION) as u64;
            self.due.push((begin, Action::StopUntil(at, end)));
        }
    }

    fn pause(&mut self, world: &mut World, at: usize, end: u64) {
        if self.is_up(world, at) && world.places[at].pause.is_none() {
            world.note(&format!("node {} is paused until {end}", world.places[at].hardware.id));
            world.places[at].pause = Some((world.now(), end));
        }
    }

    fn slow_disk(&mut self, world: &mut World, at: usize, end: u64) {
        let speed =
            if world.rng.one_in(3) { Speed::Stalled } else { Speed::Slow(20 + world.rng.below(400) as u64) };
        let with_metadata = !world.rng.one_in(3);
        let what = if with_metadata { "the whole disk" } else { "the data disk" };
        world.note(&format!("{what} of {} is {speed:?}", world.places[at].hardware.id));
        world.places[at].hardware.data.set(speed);
        if with_metadata {
            world.places[at].hardware.metadata.set(speed);
        }
        self.due.push((end, Action::Speed(at)));
    }

    fn stall_metadata(&mut self, world: &mut World, at: usize, end: u64) {
        world.note(&format!("the metadata disk of {} stalls", world.places[at].hardware.id));
        world.places[at].hardware.metadata.set(Speed::Stalled);
        self.due.push((end, Action::Speed(at)));
    }

    /// Forwards or backwards.
    fn step_clock(&mut self, world: &mut World, at: usize) {
        let step = world.rng.below(2 * MAX_CLOCK_ERROR as usize) as i64 - MAX_CLOCK_ERROR;
        set_clock(world, at, step);
    }

    fn change_date(&mut self, world: &mut World, at: usize, end: u64) {
        let days = choose(&mut world.rng, &[-400, -30, -2, 2, 8, 30, 400]);
        set_clock(world, at, days * DAY);
        self.due.push((end + MIN_ABSENCE, Action::CorrectClock(at)));
    }
}

fn set_clock(world: &mut World, at: usize, error: i64) {
    world.note(&format!("the clock of {} is {error} ms off", world.places[at].hardware.id));
    world.places[at].hardware.wall_offset.store(error, std::sync::atomic::Ordering::Relaxed);
}

/// Whether a node serves, and is in sync wherever it has a replica, in the image of every node.
fn is_in_sync(world: &World, at: usize, views: &[(Machine, View)]) -> bool {
    let id = BrokerId(world.places[at].hardware.id.into());
    let serves = world.stage(at) == Some(Stage::Serving);
    let everywhere = |(_, view): &(Machine, View)| {
        let image = view.metadata.image();
        let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        partitions.all(|partition| partition.replica_on(id).is_none() || partition.isr.contains(&id))
    };
    serves && views.iter().all(everywhere)
}
