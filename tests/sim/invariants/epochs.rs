//! The leader epoch history of a replica agrees with its batches, and with the histories of the other replicas. It
//! decides where followers truncate, and which log wins an election.

use crate::damage::harm::{self, layout, with_suffix};
use crate::net::Machine;
use crate::world::Place;
use common::types::LeaderEpoch;
use replication::partition::replica::Replica;
use replication::partition::table::PartitionTable;
use std::sync::Arc;
use storage::checkpoint::{CleanShutdown, read_epochs};
use storage::disk::{Disk, Open};
use storage::epochs::EpochCache;

/// Checks the files of a node that has stopped. After a clean shutdown, the next start trusts them.
pub fn check_stored(place: &Place, table: &PartitionTable) -> Option<String> {
    let disk = &place.hardware.disk;
    let is_clean = |replica: &&Arc<Replica>| {
        disk.open(&replica.dir().path().join(CleanShutdown::NAME), Open::Read).is_ok()
    };
    table.all().iter().filter(is_clean).find_map(|replica| {
        let dir = replica.path();
        let stored = read_epochs(disk, &dir).ok()?;
        let history = EpochCache::from_entries(stored.clone()).expect("ordered epochs");
        let files = disk.has_dir(&dir).then(|| harm::read_all(disk, &dir))?;
        let start = replica.published_offsets().log_start;
        let batches = with_suffix(&files, &dir, ".log").into_iter().flat_map(|(_, bytes)| layout(bytes));
        let mut kept = batches.map(|(_, header)| header).filter(|header| header.next_offset() > start);
        let wrong = kept.find(|it| history.epoch_at(it.last_offset()) != it.partition_leader_epoch.known())?;
        let (node, name) = (place.hardware.id, replica.name());
        let (offset, epoch) = (wrong.base_offset, wrong.partition_leader_epoch);
        Some(format!("{name}: node {node} has stored the epochs {stored:?}, but its batch at {offset} has epoch {epoch}"))
    })
}

/// Replicas that know the epoch of a committed record agree on it, even if the record is deleted. That does not hold
/// for compacted logs: a follower never learns of an epoch whose batches the leader has removed.
pub fn compare(replicas: &[(Machine, Arc<Replica>)]) -> Option<String> {
    replicas.iter().find_map(|(node, replica)| {
        let offset = replica.published_offsets().high_watermark - 1;
        let own = epoch_at(replica, offset)?;
        let mut others = replicas.iter().filter(|(_, it)| offset < it.published_offsets().high_watermark);
        others.find_map(|(other_node, other)| {
            let (name, epoch) = (replica.name(), epoch_at(other, offset).filter(|epoch| *epoch != own)?);
            Some(format!(
                "{name}: the committed offset {offset} has epoch {own} on node {node}, but {epoch} on node {other_node}"
            ))
        })
    })
}

/// `None` for epoch 0, which a replica also reports for offsets before its history.
fn epoch_at(replica: &Replica, offset: i64) -> Option<LeaderEpoch> {
    let epochs = (0..=replica.published_offsets().leader_epoch.0).map(LeaderEpoch);
    let (epoch, _) = epochs.map_while(|epoch| replica.epoch_end(epoch)).find(|(_, end)| offset < *end)?;
    (epoch.0 > 0).then_some(epoch)
}
