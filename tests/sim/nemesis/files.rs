//! Damaged files and restored disks. Their machine counts as lost until its replicas are intact and in sync again.

use super::{Action, Nemesis, checkpoints};
use crate::damage::backup::{self, Part};
use crate::damage::harm::{self, Damage, Files, IN_PLACE, pick};
use crate::damage::partition::{Bounds, StoredReplica};
use crate::damage::{AGE, ATTEMPTS};
use crate::machine::Stage;
use crate::random::choose;
use crate::setup::METADATA_DIR;
use crate::world::World;
use std::path::Path;
use storage::disk::fault::Rng;

/// The files and replicas of a node, [`AGE`] before their damage.
#[derive(Default)]
pub struct Earlier {
    pub files: Files,
    replicas: Vec<StoredReplica>,
}

impl Nemesis {
    pub(super) fn prepare_damage(&mut self, world: &World, at: usize, damage: Action) {
        if self.is_steady(world, at) && !self.earlier.contains_key(&at) {
            let files = harm::read_all(&world.places[at].hardware.disk, Path::new("/"));
            self.earlier.insert(at, Earlier { files, replicas: StoredReplica::of(world, at) });
            self.due.push((world.now() + AGE, damage));
        }
    }

    /// The node keeps running, or is killed first.
    pub(super) fn damage_node(&mut self, world: &mut World, at: usize) {
        let earlier = self.earlier.remove(&at).unwrap_or_default();
        if !self.is_steady(world, at) {
            return;
        }
        let replicas = StoredReplica::of(world, at);
        if world.rng.one_in(2) {
            self.restart(world, at);
        }
        self.damage(world, at, replicas, &earlier);
    }

    /// Damages up to one file of each replica, and sometimes the metadata log.
    pub(super) fn damage(
        &mut self,
        world: &mut World,
        at: usize,
        mut replicas: Vec<StoredReplica>,
        earlier: &Earlier,
    ) {
        if !self.may_lose_data(world, at) || self.may_have_damage(at) || self.has_failing_disk(at) {
            return;
        }
        self.lost.insert(at);
        self.damaged.insert(at);
        world.places[at].may_be_damaged = true;
        let disk = world.places[at].hardware.disk.clone();
        let files = harm::read_all(&disk, Path::new("/"));
        let is_stopped = !self.is_up(world, at);
        let mut plan = vec![];
        replicas.retain(|replica| !self.promises.fragile_topics.contains(&replica.name.topic.as_str()));
        for mut replica in replicas {
            replica.read_recovery_point(world);
            let end = damage_limit(world, &replica, earlier);
            let bounds = Bounds { is_stopped, end, tail_end: end };
            plan.extend(replica.plan(&mut world.rng, bounds, &files, &earlier.files, &mut vec![]));
        }
        if is_stopped && world.rng.one_in(3) && self.may_forget_metadata(world, at) {
            plan.extend(plan_metadata(&mut world.rng, &files));
        }
        for damage in plan {
            world.note(&format!("damage on node {}: {damage}", world.places[at].hardware.id));
            damage.apply(&disk);
        }
    }

    /// Describes a replica or a checkpoint that has yet to be repaired.
    pub fn remaining_damage(&self, world: &World) -> Option<String> {
        let replica = self.damaged.iter().find_map(|at| damage_of(world, *at));
        replica.or_else(|| self.without_checkpoints.iter().find_map(|at| checkpoints::damage_of(world, *at)))
    }

    fn may_have_damage(&self, at: usize) -> bool {
        self.damaged.contains(&at) || self.without_checkpoints.contains(&at)
    }

    /// Copies the disks of a running node, and restores them at `end`.
    pub(super) fn back_up(&mut self, world: &mut World, at: usize, end: u64) {
        let has_backup = self.due.iter().any(|(_, next)| matches!(next, Action::Restore(of, _) if *of == at));
        if self.is_steady(world, at) && !has_backup && !self.may_have_damage(at) {
            let part = choose(&mut world.rng, &Part::ALL);
            world.note(&format!("backup of {}: {part:?}", world.places[at].hardware.id));
            backup::take(&world.places[at].hardware.disk, part);
            self.due.push((end, Action::Restore(at, part)));
        }
    }

    pub(super) fn restore(&mut self, world: &mut World, at: usize, part: Part) {
        let has_metadata = matches!(part, Part::Whole | Part::Metadata);
        if self.is_steady(world, at)
            && self.may_lose_data(world, at)
            && (!has_metadata || self.may_forget_metadata(world, at))
        {
            self.lost.insert(at);
            self.restart(world, at);
            world.note(&format!("{} is restored", world.places[at].hardware.id));
            backup::restore(&world.places[at].hardware.disk, part);
        }
    }

    /// Reserves the loss of metadata entries for one node of the run, so that a majority of the voters is intact.
    fn may_forget_metadata(&mut self, world: &World, at: usize) -> bool {
        !world.setup.takes_votes && !self.has_wiped_metadata && *self.forgetful.get_or_insert(at) == at
    }

    /// Whether the node serves, and its disk works.
    pub(super) fn is_steady(&self, world: &World, at: usize) -> bool {
        world.stage(at) == Some(Stage::Serving) && !self.has_failing_disk(at)
    }

    fn has_failing_disk(&self, at: usize) -> bool {
        self.due
            .iter()
            .any(|(_, next)| matches!(next, Action::Repair(of) | Action::PowerOff(of) if *of == at))
    }
}

/// Why the replicas of a node are not known to be intact.
pub fn damage_of(world: &World, at: usize) -> Option<String> {
    let node = world.places[at].hardware.id;
    if world.stage(at) != Some(Stage::Serving) {
        return Some(format!("node {node} does not serve"));
    }
    StoredReplica::of(world, at).into_iter().find_map(|mut replica| {
        replica.recovery_point = replica.high_watermark;
        replica.check_files(world).err().map(|why| format!("{} on node {node}: {why}", replica.name))
    })
}

/// The offset below which records may be damaged. Only committed ones are certain to be on another replica.
fn damage_limit(world: &World, replica: &StoredReplica, earlier: &Earlier) -> i64 {
    let place = &world.places[replica.at];
    if !place.has_power {
        // Recovery cannot confirm the header of a last batch above the recovery point.
        return replica.high_watermark - 1;
    }
    let aged = earlier.replicas.iter().find(|earlier| earlier.id == replica.id);
    let aged = if place.running.is_some() { aged.map_or(0, |aged| aged.high_watermark) } else { i64::MAX };
    aged.min(replica.high_watermark).min(replica.recovery_point)
}

/// Spares the second half of a file, where damage can look like a torn write.
fn plan_metadata(rng: &mut Rng, files: &Files) -> Option<Damage> {
    let (path, bytes) = *pick(rng, &harm::with_suffix(files, Path::new(METADATA_DIR), ".wal"))?;
    let used = bytes.iter().rposition(|byte| *byte != 0)?;
    let mut attempts = (0..ATTEMPTS).filter_map(|_| choose(rng, IN_PLACE).plan(rng, path, bytes, files));
    attempts.find(|damage| damage.bytes.end <= used / 2)
}
