//! Chooses damage in the directory of a replica that the other replicas can repair.

use super::ATTEMPTS;
use super::harm::{Damage, Files, Harm, OUTSIDE_CRC, favouring_ends, layout, pick, with_suffix};
use crate::world::World;
use bytes::Bytes;
use common::types::TopicPartition;
use replication::partition::replica::Replica;
use std::fmt::Debug;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::batch::BatchHeader;
use storage::checkpoint::OffsetFile;
use storage::dirs::PartitionName;
use storage::disk::fault::Rng;
use storage::log::{Finding, LogCheckpoint, check_partition_dir};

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

/// Limits for the damage to a replica.
#[derive(Clone, Copy)]
pub struct Bounds {
    pub is_stopped: bool,
    /// The offset below which records may be damaged.
    pub end: i64,
    /// The same for damage that removes the end of the log.
    pub tail_end: i64,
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

    pub fn of(world: &World, at: usize) -> Vec<StoredReplica> {
        StoredReplica::all(world).into_iter().filter(|replica| replica.at == at).collect()
    }

    pub fn read_recovery_point(&mut self, world: &World) {
        let offsets = OffsetFile::RecoveryPoint.read(&world.places[self.at].hardware.disk, &self.log_dir);
        self.recovery_point = offsets.expect("an intact checkpoint").get(&self.name).copied().unwrap_or(0);
    }

    /// Chooses damage that avoids the offsets in `taken`, which other replicas lose, and adds its own.
    pub fn plan(
        &self,
        rng: &mut Rng,
        bounds: Bounds,
        files: &Files,
        stale: &Files,
        taken: &mut Vec<(TopicPartition, Range<i64>)>,
    ) -> Option<Damage> {
        let dir = self.log_dir.join(self.name.to_string());
        // During a swap, the names of the segments do not tell their offsets.
        if !with_suffix(files, &dir, ".swap").is_empty() {
            return None;
        }
        if rng.one_in(3) {
            return (0..ATTEMPTS).find_map(|_| plan_derived(rng, &dir, files, stale));
        }
        let segments = with_suffix(files, &dir, ".log");
        let (path, bytes) = *segments.last()?;
        let log_end = layout(bytes).last().map_or(base_offset(path), |(_, header)| header.next_offset());
        let (damage, offsets) = (0..ATTEMPTS).find_map(|_| {
            let damage = if bounds.is_stopped && rng.one_in(10) {
                Damage::missing_directory(dir.clone(), 0..log_end)
            } else {
                plan_segment(rng, &segments, log_end, stale)?
            };
            let offsets = damage.offsets.clone()?;
            let limit =
                if damage.removes_bytes() && offsets.end == log_end { bounds.tail_end } else { bounds.end };
            let mut others = taken.iter().filter(|(id, _)| *id == self.id);
            let is_free = others.all(|(_, other)| other.end <= offsets.start || offsets.end <= other.start);
            // Recovery takes that for a failure of the disk.
            let fails_directory = damage.is_unreadable_above(self.recovery_point);
            (is_free && offsets.end <= limit && !fails_directory).then_some((damage, offsets))
        })?;
        taken.push((self.id, offsets));
        Some(damage)
    }

    /// Fails with the reason if the files are not intact. Reads nothing through the node, which has to find damage
    /// without help.
    pub fn check_files(&self, world: &World) -> Result<Arc<Replica>, String> {
        let view = world.view(self.at).ok_or("the node does not serve")?;
        let replica = view.replicas.get(self.id).map_err(|error| error.to_string())?;
        if replica.needs_repair() {
            return Err(format!(
                "it needs a repair, with the damaged offsets {:?}",
                replica.damaged_ranges()
            ));
        }
        let log_start_offset = replica.local_log_start();
        // Uncommitted records may have been truncated since.
        let recovery_point = self.recovery_point.min(self.high_watermark).max(log_start_offset);
        let start = LogCheckpoint { recovery_point, log_start_offset, clean: false, written_end: None };
        let disk = Arc::new(world.places[self.at].hardware.disk.clone());
        let dir = replica.dir().path().join(self.name.to_string());
        no_findings(check_partition_dir(disk, &dir, start, &mut |_| {}))?;
        Ok(replica)
    }
}

pub fn no_findings(found: Result<Vec<Finding>, impl Debug>) -> Result<(), String> {
    if found.as_ref().is_ok_and(Vec::is_empty) { Ok(()) } else { Err(format!("its files show {found:?}")) }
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
    if may_continue_epoch(&batches, &layout(&damage.contents.clone().into())) {
        return None;
    }
    let before = batches.iter().rfind(|(bytes, _)| bytes.end <= damage.bytes.start);
    let after = batches.iter().find(|(bytes, _)| bytes.start >= damage.bytes.end);
    let segment_end = segments.get(index + 1).map_or(log_end, |(next, _)| base_offset(next));
    let start = before.map_or(base_offset(path), |(_, header)| header.next_offset());
    damage.offsets = Some(start..after.map_or(segment_end, |(_, header)| header.base_offset));
    Some(damage)
}

/// Whether a damaged batch may have the leader epoch of the batch before it. Nothing tells that from a wrong entry in
/// the epoch history, unless the next batch has the original epoch.
fn may_continue_epoch(old: &[(Range<usize>, BatchHeader)], new: &[(Range<usize>, BatchHeader)]) -> bool {
    let epoch = |nth: usize| old.get(nth).map(|(_, header)| header.partition_leader_epoch);
    old.iter().zip(new).enumerate().any(|(nth, ((_, intact), (_, damaged)))| {
        let (original, wrong) = (intact.partition_leader_epoch, damaged.partition_leader_epoch);
        let is_previous = if nth == 0 { wrong.known().is_some() } else { epoch(nth - 1) == Some(wrong) };
        intact.base_offset == damaged.base_offset
            && wrong < original
            && is_previous
            && epoch(nth + 1) != Some(original)
    })
}

fn base_offset(segment: &Path) -> i64 {
    segment.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).expect("the name of a segment")
}
