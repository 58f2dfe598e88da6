//! The cache of open files: its limit, its invalidation, and its behaviour without free descriptors.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::fault::{Errno, FaultDisk};
use storage::disk::{Disk, Open, os_code};
use storage::files::FileCache;

/// A disk with the files `/d/0` to `/d/9`, each containing its number.
fn disk() -> FaultDisk {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/d")).unwrap();
    for i in 0..10 {
        let file = disk.open(&path(i), Open::CreateNew).unwrap();
        file.write_at(&[IoSlice::new(&[i])], 0).unwrap();
    }
    disk
}

fn path(i: u8) -> PathBuf {
    PathBuf::from(format!("/d/{i}"))
}

fn cache(disk: &FaultDisk, capacity: usize) -> FileCache {
    FileCache::new(Arc::new(disk.clone()), capacity)
}

fn first_byte(cache: &FileCache, i: u8) -> u8 {
    let mut byte = [0];
    cache.get(&path(i), Open::Read).unwrap().read_exact_at(&mut byte, 0).unwrap();
    byte[0]
}

#[test]
fn the_least_recently_used_files_are_closed_first() {
    let disk = disk();
    let cache = cache(&disk, 3);
    let zero = cache.get(&path(0), Open::Read).unwrap();
    for i in [1, 2, 0, 3, 4, 0] {
        assert_eq!(first_byte(&cache, i), i);
    }
    assert_eq!(cache.open_files(), 3);
    assert!(
        Arc::ptr_eq(&zero, &cache.get(&path(0), Open::Read).unwrap()),
        "a recently used file must stay in the cache"
    );
    let evicted = cache.get(&path(1), Open::Read).unwrap();
    (5..9).for_each(|i| assert_eq!(first_byte(&cache, i), i));
    assert!(!Arc::ptr_eq(&evicted, &cache.get(&path(1), Open::Read).unwrap()));
    assert_eq!(evicted.len().unwrap(), 1, "an evicted file must stay valid while it is used");
}

#[test]
fn files_open_for_writing_serve_readers_but_not_vice_versa() {
    let disk = disk();
    let cache = cache(&disk, 3);
    let reader = cache.get(&path(0), Open::Read).unwrap();
    let writer = cache.get(&path(0), Open::Write).unwrap();
    assert!(!Arc::ptr_eq(&reader, &writer));
    writer.write_at(&[IoSlice::new(b"x")], 1).unwrap();
    assert!(Arc::ptr_eq(&writer, &cache.get(&path(0), Open::Read).unwrap()));
    assert!(Arc::ptr_eq(&writer, &cache.get(&path(0), Open::Create).unwrap()));
    assert!(cache.get(&path(0), Open::CreateNew).is_err(), "a cached file is not new");
    assert_eq!(cache.open_files(), 1);
}

#[test]
fn renamed_and_removed_files_leave_the_cache() {
    let disk = disk();
    let cache = cache(&disk, 10);
    (0..5).for_each(|i| drop(cache.get(&path(i), Open::Read)));
    disk.remove(&path(0)).unwrap();
    cache.forget(&path(0));
    assert!(cache.get(&path(0), Open::Read).is_err());
    assert_eq!(cache.open_files(), 4);
    disk.rename(Path::new("/d"), Path::new("/d-delete")).unwrap();
    cache.forget(Path::new("/d"));
    assert_eq!(cache.open_files(), 0);
}

#[test]
fn idle_files_are_closed_if_the_process_is_out_of_descriptors() {
    let disk = disk();
    let cache = cache(&disk, 10);
    disk.set_max_open(3);
    let held = cache.get(&path(0), Open::Read).unwrap();
    (1..10).for_each(|i| assert_eq!(first_byte(&cache, i), i));
    assert!(Arc::ptr_eq(&held, &cache.get(&path(0), Open::Read).unwrap()));
    let more = [1, 2].map(|i| cache.get(&path(i), Open::Read).unwrap());
    let refused = cache.get(&path(3), Open::Read).unwrap_err();
    assert_eq!(os_code(&refused), Some(Errno::MFILE.raw_os_error()));
    drop((held, more));
    assert_eq!(first_byte(&cache, 3), 3);
}

#[test]
fn other_calls_can_free_descriptors_of_idle_files() {
    let disk = disk();
    let cache = cache(&disk, 3);
    first_byte(&cache, 0);
    disk.set_max_open(1);
    let sync = || disk.sync_dir(Path::new("/d"));
    assert_eq!(os_code(&sync().unwrap_err()), Some(Errno::MFILE.raw_os_error()));
    cache.with_free_descriptors(sync).unwrap();
    assert_eq!(cache.open_files(), 0);
}

#[test]
fn forgetting_a_directory_keeps_the_files_of_its_neighbours() {
    let disk = FaultDisk::new(1);
    let cache = cache(&disk, 100);
    for dir in ["/t", "/t-1", "/t-1/old", "/t-1.a", "/t-10"] {
        disk.create_dir(Path::new(dir)).unwrap();
        cache.get(&Path::new(dir).join("0.log"), Open::Create).unwrap();
    }
    cache.forget(Path::new("/t-1"));
    assert_eq!(cache.open_files(), 3);
}
