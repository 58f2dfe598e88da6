//! Damaged offset checkpoints. They cost no record, so any number of machines may have them. But a node without its
//! checkpoints cannot tell damage from a torn write, so its logs stay intact.

use super::Nemesis;
use crate::damage::ATTEMPTS;
use crate::damage::harm::{self, Harm};
use crate::random::choose;
use crate::setup::{DIR, OTHER_DIR};
use crate::world::World;
use replication::partition::checkpoint::ALL;
use std::path::Path;
use storage::checkpoint::OffsetFile;

impl Nemesis {
    /// The node keeps running, or is killed first.
    pub(super) fn damage_checkpoint(&mut self, world: &mut World, at: usize) {
        let earlier = self.earlier.remove(&at).unwrap_or_default();
        let file = choose(&mut world.rng, ALL);
        // Only a follower learns its log start offset again.
        let is_spared = file == OffsetFile::LogStart && self.promises.keeps_log_starts;
        if is_spared || !self.is_steady(world, at) || self.damaged.contains(&at) {
            return;
        }
        if !world.rng.one_in(3) {
            self.restart(world, at);
        }
        let disk = world.places[at].hardware.disk.clone();
        let path = Path::new(choose(&mut world.rng, &[DIR, OTHER_DIR])).join(file.name());
        let (files, rng) = (harm::read_all(&disk, Path::new("/")), &mut world.rng);
        let plan = |_| Harm::any(rng).plan(rng, &path, files.get(&path)?, &earlier.files);
        if let Some(damage) = (0..ATTEMPTS).find_map(plan) {
            world.note(&format!("damage on node {}: {damage}", world.places[at].hardware.id));
            damage.apply(&disk);
            world.places[at].may_be_damaged = true;
            self.without_checkpoints.insert(at);
        }
    }
}

/// Describes a checkpoint that has yet to be written again.
pub fn damage_of(world: &World, at: usize) -> Option<String> {
    let hardware = &world.places[at].hardware;
    let error_in = |dir| ALL.iter().find_map(|file| file.read(&hardware.disk, Path::new(dir)).err());
    [DIR, OTHER_DIR].into_iter().find_map(error_in).map(|error| format!("node {}: {error}", hardware.id))
}
