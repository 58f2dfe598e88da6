//! Copies of a machine's disks, which later replace them.

use crate::setup::{DIR, METADATA_DIR, OTHER_DIR};
use std::io::IoSlice;
use std::path::Path;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open};

const BACKUP: &str = "/backup";
/// Keeps the metadata log while the data beside it is replaced.
const SAVED_DIR: &str = "/aside";

/// Restored part of the disks.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    Whole,
    /// All partition logs; the metadata log stays.
    Data,
    /// The metadata log; all partition logs stay.
    Metadata,
    OneDirectory,
}

impl Part {
    pub const ALL: [Part; 4] = [Part::Whole, Part::Data, Part::Metadata, Part::OneDirectory];

    fn paths(self) -> &'static [&'static str] {
        match self {
            Part::Whole | Part::Data => &[DIR, OTHER_DIR],
            Part::Metadata => &[METADATA_DIR],
            Part::OneDirectory => &[OTHER_DIR],
        }
    }
}

pub fn restore(disk: &FaultDisk, part: Part) {
    let keeps_metadata = matches!(part, Part::Data);
    if keeps_metadata {
        disk.rename(Path::new(METADATA_DIR), Path::new(SAVED_DIR)).expect("a metadata log");
    }
    for path in part.paths() {
        disk.remove(Path::new(path)).expect("a log directory");
        copy_dir(disk, &Path::new(BACKUP).join(&path[1..]), Path::new(path));
    }
    if keeps_metadata {
        // The backup has a metadata log too.
        let _ = disk.remove(Path::new(METADATA_DIR));
        disk.rename(Path::new(SAVED_DIR), Path::new(METADATA_DIR)).expect("a metadata log");
    }
    sync(disk);
}

pub fn take(disk: &FaultDisk, part: Part) {
    // There may be no earlier backup.
    let _ = disk.remove(Path::new(BACKUP));
    part.paths().iter().for_each(|path| copy_dir(disk, Path::new(path), &Path::new(BACKUP).join(&path[1..])));
    sync(disk);
}

/// Makes the copies survive a power failure.
fn sync(disk: &FaultDisk) {
    disk.sync_all_after(Path::new("/"), &mut || Ok(())).expect("a working disk");
}

fn copy_dir(disk: &FaultDisk, from: &Path, to: &Path) {
    disk.create_dir(to).expect("a directory");
    for entry in disk.list(from).expect("a directory") {
        let from = from.join(&entry.name);
        let to = to.join(&entry.name);
        if entry.is_dir { copy_dir(disk, &from, &to) } else { copy_file(disk, &from, &to) }
    }
    disk.sync_dir(to).expect("a directory");
}

fn copy_file(disk: &FaultDisk, from: &Path, to: &Path) {
    let file = disk.open(from, Open::Read).expect("a file");
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("its bytes");
    let copy = disk.open(to, Open::Create).expect("a new file");
    copy.write_at(&[IoSlice::new(&bytes)], 0).and_then(|()| copy.sync()).expect("a copy");
}
