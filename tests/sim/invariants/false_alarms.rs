//! A node reports damaged records only if its files were damaged. Crashes, torn writes and truncations are no damage.

use crate::world::Place;
use replication::partition::table::PartitionTable;
use std::path::Path;
use storage::disk::Disk;

pub fn check(place: &Place, table: &PartitionTable) -> Option<String> {
    if place.may_be_damaged {
        return None;
    }
    let replica = table.all().into_iter().find(|replica| !replica.damaged_ranges().is_empty())?;
    // A disk that loses power fails all reads shortly before the process ends.
    let has_power = place.hardware.disk.has_dir(Path::new("/"));
    let (node, name, ranges) = (place.hardware.id, replica.name(), replica.damaged_ranges());
    has_power
        .then(|| format!("node {node} reports the offsets {ranges:?} of {name} as damaged, but no file was"))
}
