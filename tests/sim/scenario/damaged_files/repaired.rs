//! Waits for the end of all repairs. A replica is read only once its files are intact, so that its node has to find the
//! damage without help.

use crate::damage::partition::{StoredReplica, no_findings};
use crate::invariants::logs;
use crate::machine::Stage;
use crate::setup::{DIR, METADATA_DIR, OTHER_DIR};
use crate::world::World;
use common::types::ErrorCode;
use replication::partition::checkpoint;
use std::path::Path;

/// Maximum time until everything is repaired, ms.
const TIMEOUT: u64 = 60_000;
/// Interval between two looks at the files, ms.
const LOOK_INTERVAL: u64 = 100;

/// Runs until all `replicas`, all offset checkpoints and the metadata log of the place `voter` are intact.
pub fn wait(world: &mut World, replicas: &[StoredReplica], voter: Option<usize>) {
    let deadline = world.now() + TIMEOUT;
    for partition in replicas.chunk_by(|a, b| a.id == b.id) {
        for replica in partition {
            let subject = format!("{} on node {}", replica.name, world.places[replica.at].hardware.id);
            until(world, deadline, &subject, &|world| check_replica(world, replica));
        }
        until(world, deadline, &partition[0].name.to_string(), &|world| compare(world, &partition[0]));
    }
    until(world, deadline, "an offset checkpoint", &check_checkpoints);
    if let Some(at) = voter {
        until(world, deadline, "the metadata log", &|world| {
            no_findings(raft::check_files(&world.places[at].hardware.disk, Path::new(METADATA_DIR)))
        });
    }
}

fn until(world: &mut World, deadline: u64, subject: &str, check: &dyn Fn(&World) -> Result<(), String>) {
    while let Err(why) = check(world) {
        let has_ended = (0..world.places.len()).any(|at| matches!(world.stage(at), Some(Stage::Ended(_))));
        assert!(!has_ended, "a node has ended\n{}", world.state());
        assert!(world.now() < deadline, "{subject} is not repaired: {why}\n{}", world.state());
        world.run_until(LOOK_INTERVAL, |_| false);
    }
}

fn check_replica(world: &World, stored: &StoredReplica) -> Result<(), String> {
    let replica = stored.check_files(world)?;
    let log_start_offset = replica.published_offsets().log_start;
    match world.as_node(stored.at, || logs::between(&replica, log_start_offset, i64::MAX)) {
        Ok(_) => Ok(()),
        Err(error) if error == ErrorCode::KafkaStorageError.to_string() => Err(error),
        Err(error) => panic!("{} on node {}: {error}", stored.name, world.places[stored.at].hardware.id),
    }
}

/// Compares the replicas of a partition before compaction or a deletion hides a wrong repair.
fn compare(world: &World, stored: &StoredReplica) -> Result<(), String> {
    let replicas = world.replicas().remove(&stored.id).unwrap_or_default();
    let offsets: Vec<_> = replicas.iter().map(|(_, replica)| replica.published_offsets()).collect();
    // A transaction marker that only some replicas have yet changes the last values of keys.
    let is_level = offsets.is_sorted_by(|a, b| (a.leader_epoch, a.log_end) == (b.leader_epoch, b.log_end));
    if !is_level || !world.is_healthy() {
        return Err("not all replicas of the cluster are in sync".to_owned());
    }
    assert_eq!(logs::compare(&replicas), None, "replicas differ after the repair");
    Ok(())
}

fn check_checkpoints(world: &World) -> Result<(), String> {
    for place in &world.places {
        for dir in [DIR, OTHER_DIR] {
            for file in checkpoint::ALL {
                let read = file.read(&place.hardware.disk, Path::new(dir));
                read.map_err(|error| format!("node {}: {error}", place.hardware.id))?;
            }
        }
    }
    Ok(())
}
