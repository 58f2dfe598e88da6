//! The reserved space of a directory on a disk without a free byte.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open, ReservingDisk, replace_file};

const MIB: u64 = 1 << 20;

/// A full disk with a reserve in `/data`.
fn full_disk() -> (FaultDisk, ReservingDisk) {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/data")).unwrap();
    let reserving = ReservingDisk::new(Arc::new(disk.clone()), ["/data".into()]);
    reserving.refill();
    assert_eq!(disk.used(), MIB);
    disk.set_capacity(MIB);
    (disk, reserving)
}

fn write(disk: &dyn Disk, name: &str, bytes: usize) -> std::io::Result<()> {
    let file = disk.open(&Path::new("/data").join(name), Open::Create)?;
    file.write_at(&[IoSlice::new(&vec![7; bytes])], 0)
}

#[test]
fn small_files_are_written_on_a_full_disk() {
    let (disk, reserving) = full_disk();
    let space = reserving.space(Path::new("/data"));
    assert!(!space.is_full());
    replace_file(&reserving, Path::new("/data/checkpoint"), b"offsets").unwrap();
    assert!(space.is_full() && !space.is_reserve_low());
    assert_eq!(write(&reserving, "records", 1 << 17).unwrap_err().kind(), ErrorKind::StorageFull);
    let used = (0..).take_while(|nth| write(&reserving, &format!("{nth}"), 1 << 14).is_ok()).count();
    assert!((50..64).contains(&used), "{used} files of 16 KiB");
    assert!(space.is_reserve_low());
    disk.heal();
    reserving.refill();
    assert!(!space.is_full() && !space.is_reserve_low());
}

/// Otherwise the next records would fill the disk again at once.
#[test]
fn records_wait_until_the_disk_has_more_space_than_the_reserve() {
    let (disk, reserving) = full_disk();
    let space = reserving.space(Path::new("/data/t-0"));
    write(&reserving, "a", 100).unwrap();
    for (free, is_full) in [(0, true), (MIB - 1, true), (MIB, false)] {
        disk.set_capacity(MIB + 100 + free);
        reserving.refill();
        assert_eq!(space.is_full(), is_full, "{free} bytes free");
    }
    assert_eq!(disk.used(), MIB + 100);
}

#[test]
fn records_of_clients_leave_space_to_others() {
    let disk = FaultDisk::new(2);
    disk.create_dir(Path::new("/data")).unwrap();
    let reserving = ReservingDisk::new(Arc::new(disk.clone()), ["/data".into()]);
    let space = reserving.space(Path::new("/data"));
    assert!(!space.is_low(), "not measured yet");
    disk.set_capacity(100 * MIB);
    reserving.measure(Some(90 * MIB));
    write(&reserving, "a", 10 << 20).unwrap();
    assert!(!space.is_low() && space.left() == 0);
    write(&reserving, "b", 1).unwrap();
    assert!(space.is_low() && !space.is_full(), "before the next measurement");
    disk.set_capacity(200 * MIB);
    reserving.measure(None);
    assert!(!space.is_low());
    assert_eq!(space.measured().map(|measured| measured.min_free), Some(10 * MIB));
    disk.set_capacity(disk.used());
    reserving.measure(Some(0));
    assert!(space.is_full(), "also without a failed write");
}

#[test]
fn a_write_that_does_not_end_is_noticed() {
    let disk = FaultDisk::new(3);
    disk.create_dir(Path::new("/data")).unwrap();
    let reserving = ReservingDisk::new(Arc::new(disk.clone()), ["/data".into()]);
    let space = reserving.space(Path::new("/data"));
    let file = reserving.open(Path::new("/data/a"), Open::Create).unwrap();
    file.sync().unwrap();
    assert_eq!(space.ended_before_others(), None);
    let hang = disk.hang("/data");
    std::thread::scope(|threads| {
        threads.spawn(|| file.write_at(&[IoSlice::new(b"a")], 0).unwrap());
        while space.ended_before_others() != Some(1) {
            std::thread::yield_now();
        }
        drop(hang);
    });
    assert_eq!(space.ended_before_others(), None);
}

#[test]
fn other_directories_have_no_reserve() {
    let (disk, reserving) = full_disk();
    disk.create_dir(Path::new("/other")).unwrap();
    assert!(replace_file(&reserving, Path::new("/other/file"), b"x").is_err());
    assert!(!reserving.space(Path::new("/other")).is_full());
}
