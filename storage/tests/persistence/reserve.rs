//! The reserved space of a directory on a disk without a free byte.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, File, Open, ReservingDisk, Volume, replace_file};
use storage::forward_calls;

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

fn write(disk: &dyn Disk, name: &str, bytes: usize) -> io::Result<()> {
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

/// Holds space behind the ends of files, as XFS does.
#[derive(Debug)]
struct PreallocatingDisk {
    disk: FaultDisk,
    is_xfs: bool,
    held: Mutex<BTreeMap<PathBuf, u64>>,
    measured_files: Mutex<usize>,
}

#[deny(clippy::missing_trait_methods)]
impl Disk for PreallocatingDisk {
    forward_calls!(|disk| disk.disk => list, has_dir, create_dir, make_private, rename, link, remove, sync_dir,
        sync_all_after, modified, identity, lock, space);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, how)
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        let Volume { total, free } = self.disk.volume(dir)?;
        Ok(Volume { total, free: free - self.held.lock().unwrap().values().sum::<u64>() })
    }

    fn preallocated(&self, path: &Path) -> io::Result<Option<u64>> {
        *self.measured_files.lock().unwrap() += 1;
        self.disk.identity(path)?;
        Ok(self.is_xfs.then(|| self.held.lock().unwrap().get(path).copied().unwrap_or(0)))
    }
}

fn preallocating_disk(is_xfs: bool) -> (Arc<PreallocatingDisk>, ReservingDisk) {
    let disk = FaultDisk::new(4);
    disk.create_dir(Path::new("/data")).unwrap();
    disk.set_capacity(10 * MIB);
    let disk = Arc::new(PreallocatingDisk { disk, is_xfs, held: Mutex::default(), measured_files: 0.into() });
    let reserving = ReservingDisk::new(disk.clone(), ["/data".into()]);
    reserving.measure(Some(MIB));
    (disk, reserving)
}

/// The free bytes, and the number of files that were measured for them.
fn measure(disk: &PreallocatingDisk, reserving: &ReservingDisk) -> (u64, usize) {
    *disk.measured_files.lock().unwrap() = 0;
    reserving.measure(Some(MIB));
    let free = reserving.space(Path::new("/data")).measured().unwrap().volume.free;
    (free, *disk.measured_files.lock().unwrap())
}

#[test]
fn preallocated_space_counts_as_free_and_only_growing_files_are_measured() {
    let (disk, reserving) = preallocating_disk(true);
    let path = Path::new("/data/segment");
    let hold = |bytes| disk.held.lock().unwrap().insert(path.to_owned(), bytes);
    let file = reserving.open(path, Open::Create).unwrap();
    assert_eq!(measure(&disk, &reserving), (10 * MIB, 1));
    assert_eq!(measure(&disk, &reserving), (10 * MIB, 0));
    file.write_at(&[IoSlice::new(&vec![7; MIB as usize])], 0).unwrap();
    hold(9 * MIB);
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 1));
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 1));
    assert!(!reserving.space(path).is_low());
    hold(0);
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 1), "the file system has taken the space back");
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 0));
    hold(MIB);
    reserving.open(path, Open::Read).unwrap();
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 1), "an earlier process has written the file");
    hold(0);
    reserving.remove(path).unwrap();
    assert_eq!(measure(&disk, &reserving), (10 * MIB, 1));
    assert_eq!(measure(&disk, &reserving), (10 * MIB, 0));
}

#[test]
fn files_of_other_file_systems_are_not_measured() {
    let (disk, reserving) = preallocating_disk(false);
    write(&reserving, "segment", MIB as usize).unwrap();
    assert_eq!(measure(&disk, &reserving), (9 * MIB, 0));
}
