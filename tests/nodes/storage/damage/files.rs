//! Ways to damage a file.

use bytes::Bytes;
use rustix::fs::{Advice, Mode, OFlags, fadvise, open};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use storage::batch::batches;
use storage::disk::fault::Rng;

const BLOCK: usize = 4096;
/// Base offset, length, leader epoch and magic byte.
const FIELDS_OUTSIDE_CRC: [Range<usize>; 4] = [0..8, 8..12, 12..16, 16..17];

/// A change of a file. Positions are in bytes.
#[derive(Clone, Copy, Debug)]
pub enum Corruption {
    Bit { at: usize, bit: usize },
    ZeroedBlock { at: usize },
    MisplacedBlock { from: usize, at: usize },
    Short { len: usize },
    Missing,
}

impl Corruption {
    /// A corruption of a file with `len` bytes. `batches` is empty unless the file is a segment.
    pub fn random(rng: &mut Rng, len: usize, batches: &[StoredBatch]) -> Corruption {
        let at = rng.below(len);
        let block = at - at % BLOCK;
        match (rng.below(9), batches.get(rng.below(batches.len()))) {
            (0 | 1, Some(batch)) => {
                let field = FIELDS_OUTSIDE_CRC[rng.below(FIELDS_OUTSIDE_CRC.len())].clone();
                let at = batch.bytes.start + field.start + rng.below(field.len());
                Corruption::Bit { at, bit: rng.below(8) }
            }
            (2, Some(batch)) => Corruption::Short { len: batch.bytes.start },
            (3, _) => Corruption::Short { len: at },
            (4, _) => Corruption::Missing,
            (5, _) => Corruption::ZeroedBlock { at: block },
            (6, _) if len > BLOCK => {
                Corruption::MisplacedBlock { from: rng.below(len / BLOCK) * BLOCK, at: block }
            }
            _ => Corruption::Bit { at, bit: rng.below(8) },
        }
    }

    pub fn applied_to(self, intact: &[u8]) -> Vec<u8> {
        let mut bytes = intact.to_vec();
        let block_len = |at: usize| BLOCK.min(intact.len() - at);
        match self {
            Corruption::Bit { at, bit } => bytes[at] ^= 1 << bit,
            Corruption::ZeroedBlock { at } => bytes[at..at + block_len(at)].fill(0),
            Corruption::MisplacedBlock { from, at } => bytes.copy_within(from..from + block_len(at), at),
            Corruption::Short { len } => bytes.truncate(len),
            Corruption::Missing => bytes.clear(),
        }
        bytes
    }

    /// Changes the file on the disk to `damaged`. As with a faulty device, no wrong byte is in the page cache.
    pub fn write(self, path: &Path, damaged: &[u8]) -> io::Result<()> {
        match self {
            Corruption::Bit { at, .. }
            | Corruption::ZeroedBlock { at }
            | Corruption::MisplacedBlock { at, .. } => write_block(path, damaged, at - at % BLOCK),
            Corruption::Short { len } => File::options().write(true).open(path)?.set_len(len as u64),
            Corruption::Missing => fs::remove_file(path),
        }
    }
}

/// Writes the block of `contents` that begins at `at`, past the page cache.
fn write_block(path: &Path, contents: &[u8], at: usize) -> io::Result<()> {
    #[repr(align(4096))]
    struct Aligned([u8; BLOCK]);

    let file = File::from(open(path, OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?);
    let len = BLOCK.min(contents.len() - at);
    let mut block = Aligned([0; BLOCK]);
    block.0[..len].copy_from_slice(&contents[at..at + len]);
    file.write_all_at(&block.0, at as u64)?;
    if len < BLOCK {
        // Cutting off the padding loads the block into the page cache.
        file.set_len(contents.len() as u64)?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// The place of a batch in its segment and in its partition.
pub struct StoredBatch {
    pub bytes: Range<usize>,
    pub offsets: Range<i64>,
}

pub fn stored_batches(segment: &Bytes) -> Vec<StoredBatch> {
    let mut end = 0;
    let stored = batches(segment).map_while(Result::ok).map(|batch| {
        let start = end;
        end += batch.bytes.len();
        StoredBatch { bytes: start..end, offsets: batch.header.base_offset..batch.header.next_offset() }
    });
    stored.collect()
}

/// Changes a value in the batch with `offset`. The whole segment is in the page cache afterwards.
pub fn damage_record(partition: &Path, offset: i64) {
    let path = ending_in(partition, ".log").into_iter().rfind(|path| base_offset(path) <= offset).unwrap();
    let stored = stored_batches(&fs::read(&path).unwrap().into());
    let batch = stored.iter().find(|batch| batch.offsets.contains(&offset)).unwrap();
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(b"X", batch.bytes.end as u64 - 100).unwrap();
    file.sync_all().unwrap();
}

/// The files of `dir` with this suffix, sorted by name.
pub fn ending_in(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
    paths.sort();
    paths
}

/// The offset in the name of a segment, an index or a snapshot.
pub fn base_offset(path: &Path) -> i64 {
    path.file_stem().unwrap().to_string_lossy().parse().unwrap()
}
