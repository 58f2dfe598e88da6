//! Checks replicas throughout a run. By its end, later records and elections would have hidden most of their faults.

use super::truncations::{self, Truncations};
use super::{epochs, logs};
use crate::machine::Stage;
use crate::net::Machine;
use crate::world::{Place, World};
use common::types::{LeaderEpoch, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use storage::disk::Disk;

/// Intervals in ms. The first is a prime, so that it does not keep missing a periodic truncation.
const TRUNCATION_INTERVAL: u64 = 7;
const COMPARISON_INTERVAL: u64 = 100;

/// A replica with its leader epoch, high watermark and log end offset, and whether it is in sync.
type Position = (Machine, LeaderEpoch, i64, i64, bool);

#[derive(Default)]
pub struct ReplicaWatch {
    /// Topics that may lose committed records.
    lossy_topics: Vec<&'static str>,
    truncations: Truncations,
    /// The places whose process has ended, and whose files are checked.
    stopped: BTreeSet<usize>,
    /// Replicas are compared again only if one of them has changed.
    compared: BTreeMap<TopicPartition, Vec<Position>>,
}

impl ReplicaWatch {
    pub fn new(lossy_topics: Vec<&'static str>) -> ReplicaWatch {
        ReplicaWatch { lossy_topics, ..ReplicaWatch::default() }
    }

    pub fn check(&mut self, world: &World) -> Option<String> {
        let is_due = |interval| world.now().is_multiple_of(interval);
        self.check_stopped(world)
            .or_else(|| is_due(TRUNCATION_INTERVAL).then(|| self.check_truncations(world))?)
            .or_else(|| is_due(COMPARISON_INTERVAL).then(|| self.compare(world))?)
    }

    fn check_stopped(&mut self, world: &World) -> Option<String> {
        world.places.iter().enumerate().find_map(|(at, place)| {
            if !matches!(world.stage(at), Some(Stage::Ended(_))) {
                self.stopped.remove(&at);
                return None;
            }
            let view = world.view(at).filter(|_| self.stopped.insert(at) && is_intact(place))?;
            epochs::check_stored(place, &view.replicas)
        })
    }

    fn check_truncations(&mut self, world: &World) -> Option<String> {
        world.views().iter().find_map(|(node, view)| {
            let wrong = view.replicas.all().iter().find_map(|replica| {
                self.truncations.check(*node, replica).or_else(|| truncations::check_conflict(*node, replica))
            });
            wrong.or_else(|| truncations::check_losses(*node, &view.replicas, &self.lossy_topics))
        })
    }

    fn compare(&mut self, world: &World) -> Option<String> {
        let serves =
            |(at, place): &(usize, &Place)| world.stage(*at) == Some(Stage::Serving) && is_intact(place);
        let nodes = Vec::from_iter(world.places.iter().enumerate().filter(serves).map(|it| it.1.hardware.id));
        world.replicas().into_iter().find_map(|(id, mut replicas)| {
            replicas.retain(|(node, _)| nodes.contains(node));
            let positions = Vec::from_iter(replicas.iter().map(|(node, replica)| {
                let offsets = replica.published_offsets();
                (*node, offsets.leader_epoch, offsets.high_watermark, offsets.log_end, replica.is_in_sync())
            }));
            if self.compared.insert(id, positions.clone()) == Some(positions) {
                return None;
            }
            let (_, first) = replicas.first()?;
            if first.is_compacted() {
                logs::compare_in_sync(&replicas)
            } else {
                epochs::compare(&replicas).filter(|_| !self.lossy_topics.contains(&&**first.topic()))
            }
        })
    }
}

/// A disk that loses power fails all reads shortly before the process ends.
fn is_intact(place: &Place) -> bool {
    !place.may_be_damaged && place.hardware.disk.has_dir(Path::new("/"))
}
