//! Files are damaged on one node or on all of them, but each committed record stays intact on some replica. Clients
//! must see nothing but retriable errors, and the nodes must repair everything by themselves.
//!
//! ```text
//!  files copied ─► clients write ─► (nodes end) ─► damage ─► (nodes start) ─► (a node is killed) ─► all repaired
//! ```

mod repaired;

use super::restored_disks::{Shutdown, end};
use super::{Cluster, Outcome, Work, partitions, wait_until_healthy};
use crate::client::{Client, admin};
use crate::damage::harm::{self, Damage, Files, Harm, IN_PLACE, WHOLE_FILE, pick};
use crate::damage::partition::{Bounds, StoredReplica};
use crate::damage::{AGE, ATTEMPTS};
use crate::setup::{DIR, METADATA_DIR, OTHER_DIR, REPLICAS, Setup};
use crate::world::World;
use futures_util::future::FutureExt;
use std::path::Path;
use storage::checkpoint::OffsetFile;
use storage::disk::fault::Rng;

const ROUNDS: u64 = 3;
/// Time in which the logs get their first segments, ms.
const WARM_UP: u64 = 2_000;
/// Maximum delay before a node is started or killed, ms.
const MAX_DELAY: usize = 700;
pub const CHECKPOINTS: [(&str, &str); 5] = [
    ("log.roll.ms", "1000"),
    ("log.flush.interval.ms", "200"),
    ("log.flush.offset.checkpoint.interval.ms", "500"),
    ("log.flush.start.offset.checkpoint.interval.ms", "500"),
    ("replica.high.watermark.checkpoint.interval.ms", "500"),
];
pub const SCRUBBER: (&str, &str) = ("drave.scrub.interval.ms", "2000");

struct Round {
    /// The places whose files are damaged.
    victims: Vec<usize>,
    /// `None` if they keep running.
    shutdown: Option<Shutdown>,
    /// The files of each place, and all replicas, [`AGE`] before the damage.
    stale: Vec<Files>,
    earlier: Vec<StoredReplica>,
}

/// All damage so far. Printed after the message of any failure.
struct Journal(Vec<String>);

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, setup, administer);
    let world = &mut cluster.world;
    let mut journal = Journal(vec![]);
    // Only this place ever has a damaged metadata log, so that a majority of the voters is intact.
    let chosen = world.rng.below(REPLICAS);
    world.run_until(WARM_UP, |_| false);
    // Three consecutive seeds have all six kinds of rounds.
    for kind in (0..ROUNDS).map(|round| seed * (ROUNDS + 1) + round) {
        let victims = if kind.is_multiple_of(2) { vec![chosen] } else { (0..REPLICAS).collect() };
        let shutdown = [None, Some(Shutdown::Clean), Some(Shutdown::Killed)][kind as usize % 3];
        wait_until_healthy(world);
        let stale = world.places.iter().map(|place| harm::read_all(&place.hardware.disk, Path::new("/")));
        let round = Round { victims, shutdown, stale: stale.collect(), earlier: StoredReplica::all(world) };
        world.run_until(AGE, |_| false);
        round.run(world, chosen, &mut journal);
    }
    let replicas = world.replicas();
    let outcome = cluster.finish(|_| {});
    for (node, replica) in replicas.into_values().flatten() {
        assert!(!replica.needs_repair(), "{} on node {node} still needs a repair", replica.name());
    }
    outcome
}

fn setup(rng: &mut Rng) -> Setup {
    let plain = Setup::plain(REPLICAS, rng.one_in(2));
    Setup { has_share_group: rng.one_in(3), overrides: [&CHECKPOINTS[..], &[SCRUBBER]].concat(), ..plain }
}

/// Moves leaders and deletes records.
fn administer(client: &Client) -> Work {
    vec![
        admin::reassign(client.clone(), partitions().collect()).boxed(),
        admin::elect(client.clone()).boxed(),
        admin::delete_records_sometimes(client.clone(), partitions().collect()).boxed(),
    ]
}

impl Round {
    fn run(&self, world: &mut World, chosen: usize, journal: &mut Journal) {
        let mut replicas = StoredReplica::all(world);
        let nodes: Vec<_> = self.victims.iter().map(|at| world.places[*at].hardware.id).collect();
        journal.note(world, &format!("damage on nodes {nodes:?}, shutdown: {:?}", self.shutdown));
        self.shutdown.into_iter().for_each(|how| end(world, &self.victims, how));
        replicas.iter_mut().for_each(|replica| replica.read_recovery_point(world));
        for (at, damage) in self.plan(world, chosen, &replicas) {
            let place = &mut world.places[at];
            place.may_be_damaged = true;
            let line = format!("node {}: {damage}", place.hardware.id);
            damage.apply(&place.hardware.disk);
            journal.note(world, &line);
        }
        self.restart(world, journal);
        // A node reads its whole metadata log at startup.
        repaired::wait(world, &replicas, self.shutdown.map(|_| chosen));
        journal.note(world, "all partitions are repaired");
    }

    /// Chooses damage for each partition, and sometimes for an offset checkpoint and the metadata log of `chosen`.
    fn plan(&self, world: &mut World, chosen: usize, replicas: &[StoredReplica]) -> Vec<(usize, Damage)> {
        let files: Vec<Files> =
            world.places.iter().map(|place| harm::read_all(&place.hardware.disk, Path::new("/"))).collect();
        let rng = &mut world.rng;
        let mut plan = vec![];
        let mut targets: Vec<_> =
            replicas.iter().filter(|replica| self.victims.contains(&replica.at)).collect();
        if rng.one_in(2) {
            let dir = Path::new([DIR, OTHER_DIR][rng.below(2)]);
            let damage = (0..ATTEMPTS).find_map(|_| self.plan_checkpoint(rng, chosen, dir, &files[chosen]));
            plan.extend(damage.map(|damage| (chosen, damage)));
            // Without its checkpoints, a node cannot tell damage from a torn write.
            targets.retain(|replica| replica.at != chosen || replica.log_dir != dir);
        }
        if rng.one_in(2) {
            let damage = (0..ATTEMPTS).find_map(|_| self.plan_metadata(rng, chosen, &files[chosen]));
            plan.extend(damage.map(|damage| (chosen, damage)));
        }
        let mut taken = vec![];
        while !targets.is_empty() {
            let replica = targets.swap_remove(rng.below(targets.len()));
            let damage = replica.plan(
                rng,
                self.bounds(replica),
                &files[replica.at],
                &self.stale[replica.at],
                &mut taken,
            );
            plan.extend(damage.map(|damage| (replica.at, damage)));
        }
        plan
    }

    /// Above the recovery point, damage looks like a torn write.
    fn bounds(&self, replica: &StoredReplica) -> Bounds {
        let StoredReplica { at, id, high_watermark, recovery_point, .. } = *replica;
        if self.shutdown.is_none() {
            let earlier = self.earlier.iter().find(|earlier| earlier.at == at && earlier.id == id);
            let end = earlier.map_or(0, |earlier| earlier.high_watermark).min(recovery_point);
            return Bounds { is_stopped: false, end, tail_end: end };
        }
        // The replica may lead again, and no other one may have its uncommitted records.
        let end = if self.has_handed_over() { recovery_point } else { high_watermark.min(recovery_point) };
        Bounds { is_stopped: true, end, tail_end: recovery_point }
    }

    fn plan_checkpoint(&self, rng: &mut Rng, at: usize, dir: &Path, files: &Files) -> Option<Damage> {
        let file = *pick(rng, replication::partition::checkpoint::ALL)?;
        // Only a follower learns its log start offset again.
        if file == OffsetFile::LogStart && !self.has_handed_over() {
            return None;
        }
        let path = dir.join(file.name());
        Harm::any(rng).plan(rng, &path, files.get(&path)?, &self.stale[at])
    }

    /// The loss of the last entries can look like a torn write, so it needs an undisturbed majority.
    fn plan_metadata(&self, rng: &mut Rng, at: usize, files: &Files) -> Option<Damage> {
        let logs = harm::with_suffix(files, Path::new(METADATA_DIR), ".wal");
        let (path, bytes) = *pick(rng, &logs)?;
        let harms = if self.has_handed_over() && rng.one_in(2) { WHOLE_FILE } else { IN_PLACE };
        let damage = pick(rng, harms)?.plan(rng, path, bytes, &self.stale[at])?;
        let used = bytes.iter().rposition(|byte| *byte != 0)?;
        (self.has_handed_over() || damage.bytes.end <= used / 2).then_some(damage)
    }

    /// Whether the only victim has left all its roles to nodes that keep running.
    fn has_handed_over(&self) -> bool {
        self.victims.len() == 1 && matches!(self.shutdown, Some(Shutdown::Clean))
    }

    /// Starts the ended nodes in a random order. Sometimes kills a node during the repair.
    fn restart(&self, world: &mut World, journal: &mut Journal) {
        let mut ended = if self.shutdown.is_some() { self.victims.clone() } else { vec![] };
        while !ended.is_empty() {
            let at = ended.swap_remove(world.rng.below(ended.len()));
            delay(world);
            world.start(at);
        }
        if !self.has_handed_over() && world.rng.one_in(3) {
            let at = world.rng.below(REPLICAS);
            let node = world.places[at].hardware.id;
            delay(world);
            journal.note(world, &format!("node {node} is killed"));
            world.kill(at);
            delay(world);
            world.start(at);
        }
    }
}

fn delay(world: &mut World) {
    let time = world.rng.below(MAX_DELAY) as u64;
    world.run_until(time, |_| false);
}

impl Journal {
    fn note(&mut self, world: &mut World, line: &str) {
        world.note(line);
        self.0.push(format!("{:06} {line}", world.now()));
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("applied damage:\n{}", self.0.join("\n"));
        }
    }
}
