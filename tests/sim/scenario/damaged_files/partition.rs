//! Chooses damage in the directory of a replica that the other replicas can repair.

use super::harm::{Damage, Files, Harm, OUTSIDE_CRC, favouring_ends, layout, pick, with_suffix};
use super::{ATTEMPTS, Round};
use crate::world::World;
use bytes::Bytes;
use common::types::TopicPartition;
use std::ops::Range;
use std::path::{Path, PathBuf};
use storage::checkpoint::OffsetFile;
use storage::dirs::PartitionName;
use storage::disk::fault::Rng;

/// Suffixes of the files that can be rebuilt from the segments.
const DERIVED: &[&str] =
    &[".index", ".timeindex", ".txnindex", ".snapshot", ".segments.deleted", "leader-epoch-checkpoint"];

/// The location and the offsets of a replica at one time. Outlasts its process.
pub struct StoredReplica {
    pub at: usize,
    pub id: TopicPartition,
    pub name: PartitionName,
    pub log_dir: PathBuf,
    pub high_watermark: i64,
    /// From the checkpoint; 0 until that has been read.
    pub recovery_point: i64,
}

impl StoredReplica {
    /// The replicas of all nodes that serve.
    pub fn all(world: &World) -> Vec<StoredReplica> {
        let mut all = vec![];
        for at in 0..world.places.len() {
            let replicas = world.view(at).map(|view| view.replicas.all()).unwrap_or_default();
            all.extend(replicas.iter().map(|replica| StoredReplica {
                at,
                id: replica.id(),
                name: replica.partition_name(),
                log_dir: replica.dir().path().to_owned(),
                high_watermark: replica.published_offsets().high_watermark,
                recovery_point: 0,
            }));
        }
        all.sort_by_key(|replica| (replica.name.clone(), replica.at));
        all
    }

    pub fn read_recovery_point(&mut self, world: &World) {
        let offsets = OffsetFile::RecoveryPoint.read(&world.places[self.at].hardware.disk, &self.log_dir);
        self.recovery_point = offsets.expect("an intact checkpoint").get(&self.name).copied().unwrap_or(0);
    }

    /// Chooses damage that avoids the offsets in `taken`, which other replicas lose, and adds its own.
    pub(super) fn plan(
        &self,
        rng: &mut Rng,
        round: &Round,
        files: &Files,
        taken: &mut Vec<(TopicPartition, Range<i64>)>,
    ) -> Option<Damage> {
        let dir = self.log_dir.join(self.name.to_string());
        // During a swap, the names of the segments do not tell their offsets.
        if !with_suffix(files, &dir, ".swap").is_empty() {
            return None;
        }
        let stale = &round.stale[self.at];
        if rng.one_in(3) {
            return (0..ATTEMPTS).find_map(|_| plan_derived(rng, &dir, files, stale));
        }
        let segments = with_suffix(files, &dir, ".log");
        let (path, bytes) = *segments.last()?;
        let log_end = layout(bytes).last().map_or(base_offset(path), |(_, header)| header.next_offset());
        let (damage, offsets) = (0..ATTEMPTS).find_map(|_| {
            let damage = if round.shutdown.is_some() && rng.one_in(10) {
                Damage::missing_directory(dir.clone(), 0..log_end)
            } else {
                plan_segment(rng, &segments, log_end, stale)?
            };
            let offsets = damage.offsets.clone()?;
            let limit = self.limit(round, damage.removes_bytes() && offsets.end == log_end);
            let mut others = taken.iter().filter(|(id, _)| *id == self.id);
            let is_free = others.all(|(_, other)| other.end <= offsets.start || offsets.end <= other.start);
            (is_free && offsets.end <= limit).then_some((damage, offsets))
        })?;
        taken.push((self.id, offsets));
        Some(damage)
    }

    /// The offset below which records may be damaged. Above the recovery point, damage looks like a torn write.
    fn limit(&self, round: &Round, loses_tail: bool) -> i64 {
        let limit = if round.shutdown.is_none() {
            let earlier = round.earlier.iter().find(|earlier| earlier.at == self.at && earlier.id == self.id);
            earlier.map_or(0, |earlier| earlier.high_watermark)
        } else if loses_tail || round.has_handed_over() {
            i64::MAX
        } else {
            // The replica may lead again, and no other one may have its uncommitted records.
            self.high_watermark
        };
        limit.min(self.recovery_point)
    }
}

fn plan_derived(rng: &mut Rng, dir: &Path, files: &Files, stale: &Files) -> Option<Damage> {
    let found = with_suffix(files, dir, DERIVED[rng.below(DERIVED.len())]);
    let (path, bytes) = *found.get(favouring_ends(rng, found.len()))?;
    Harm::any(rng).plan(rng, path, bytes, stale)
}

/// The offsets of the result include the gaps next to the damaged batches.
fn plan_segment(
    rng: &mut Rng,
    segments: &[(&PathBuf, &Bytes)],
    log_end: i64,
    stale: &Files,
) -> Option<Damage> {
    let index = favouring_ends(rng, segments.len());
    let (path, bytes) = segments[index];
    let harm = if rng.one_in(3) { *pick(rng, OUTSIDE_CRC)? } else { Harm::any(rng) };
    let mut damage = harm.plan(rng, path, bytes, stale)?;
    let batches = layout(bytes);
    let before = batches.iter().rfind(|(bytes, _)| bytes.end <= damage.bytes.start);
    let after = batches.iter().find(|(bytes, _)| bytes.start >= damage.bytes.end);
    let segment_end = segments.get(index + 1).map_or(log_end, |(next, _)| base_offset(next));
    let start = before.map_or(base_offset(path), |(_, header)| header.next_offset());
    damage.offsets = Some(start..after.map_or(segment_end, |(_, header)| header.base_offset));
    Some(damage)
}

fn base_offset(segment: &Path) -> i64 {
    segment.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).expect("the name of a segment")
}
