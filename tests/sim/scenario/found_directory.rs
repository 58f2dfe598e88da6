//! A broker loses its metadata and finds the directory of a topic that is unknown to the cluster. The
//! directory must be kept with the suffix `-stray`, and no other may be moved while the broker has no
//! metadata yet.

use super::{Cluster, Outcome, wait_until_healthy};
use crate::setup::{DIR, METADATA_DIR, OTHER_DIR, Setup};
use crate::world::World;
use common::types::Uuid;
use std::io::IoSlice;
use std::path::Path;
use storage::checkpoint::write_topic_id;
use storage::disk::fault::Rng;
use storage::disk::{Disk, Open};

const ROUNDS: u32 = 3;
/// Maximum extra delay of packets to the restarted broker, ms.
const MAX_PACKET_DELAY: usize = 400;
/// Longer than the broker keeps deleted directories, ms.
const DELETE_DELAY: u64 = 5_000;
const LOG: &str = "00000000000000000000.log";
const RECORDS: &[u8] = b"records that may still be needed";

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, setup, |_| vec![]);
    for round in 0..ROUNDS {
        wait_until_healthy(&mut cluster.world);
        find_directory(&mut cluster.world, round);
    }
    cluster.finish(|_| {})
}

/// The last node is a broker only: losing its metadata loses no vote.
fn setup(_: &mut Rng) -> Setup {
    Setup::plain(4, true)
}

fn find_directory(world: &mut World, round: u32) {
    let at = world.places.len() - 1;
    let id = world.places[at].hardware.id;
    let name = format!("found{round}-0");
    world.note(&format!("{id} loses its metadata and finds {name}"));
    world.kill(at);
    world.wipe(at, METADATA_DIR);
    create_unknown_log(world, at, &name, Uuid::from_u128(u128::from(round) + 1));
    let late = world.rng.below(MAX_PACKET_DELAY) as u64;
    slow(world, at, late);
    world.start(at);
    wait_until_healthy(world);
    slow(world, at, 0);
    world.run_until(DELETE_DELAY, |_| false);
    let disk = &world.places[at].hardware.disk;
    let stray = stray(disk);
    let found: Vec<_> = (0..=round).map(|round| format!("found{round}-0")).collect();
    let names: Vec<_> = stray.iter().filter_map(|path| path.split(['/', '.']).nth(2)).collect();
    assert_eq!(names, found, "stray directories: {stray:?}");
    for path in stray {
        let file = disk.open(&Path::new(&path).join(LOG), Open::Read).expect("its log");
        let mut records = vec![0; RECORDS.len()];
        file.read_exact_at(&mut records, 0).expect("its records");
        assert_eq!(records, RECORDS);
    }
}

fn create_unknown_log(world: &World, at: usize, name: &str, topic: Uuid) {
    let disk = &world.places[at].hardware.disk;
    let path = Path::new(OTHER_DIR).join(name);
    disk.create_dir(&path).expect("a directory");
    write_topic_id(disk, &path, topic).expect("a topic id");
    let log = disk.open(&path.join(LOG), Open::Create).expect("a log");
    log.write_at(&[IoSlice::new(RECORDS)], 0).expect("its records");
}

fn slow(world: &World, at: usize, delay: u64) {
    let id = world.places[at].hardware.id;
    world.setup.machines().filter(|other| *other != id).for_each(|other| world.net.slow(other, id, delay));
}

/// All directories with the suffix `-stray`.
pub fn stray(disk: &impl Disk) -> Vec<String> {
    let kept = |dir: &str| {
        let entries = disk.list(Path::new(dir)).expect("a log directory");
        let kept = entries.into_iter().filter(|entry| entry.name.ends_with("-stray"));
        kept.map(|entry| format!("{dir}/{}", entry.name)).collect::<Vec<_>>()
    };
    let mut all: Vec<_> = [DIR, OTHER_DIR].into_iter().flat_map(kept).collect();
    all.sort();
    all
}
