//! The kinds of damage to one file.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use storage::batch::{BatchHeader, batches};
use storage::disk::fault::{FaultDisk, Rng};
use storage::disk::{Disk, Open, remove_durably};

/// Size of a zeroed or misplaced block.
const SECTOR: usize = 512;
/// Size of an unreadable block.
const PAGE: usize = 4096;

pub const IN_PLACE: &[Harm] =
    &[Harm::FlippedBit, Harm::ZeroedBlock, Harm::MisplacedBlock, Harm::UnreadableBlock];
pub const WHOLE_FILE: &[Harm] = &[Harm::Short, Harm::Stale, Harm::Missing];
/// Damage to a segment that the CRCs of its batches do not cover.
pub const OUTSIDE_CRC: &[Harm] = &[
    Harm::FlippedBaseOffset,
    Harm::FlippedLength,
    Harm::FlippedLeaderEpoch,
    Harm::FlippedMagic,
    Harm::MisplacedBatch,
    Harm::ShortAtBatch,
];

/// Contents by path.
pub type Files = BTreeMap<PathBuf, Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    FlippedBit,
    FlippedBaseOffset,
    FlippedLength,
    FlippedLeaderEpoch,
    FlippedMagic,
    ZeroedBlock,
    /// A block has the bytes of another one of the file.
    MisplacedBlock,
    /// A batch has the bytes of another one of the same size.
    MisplacedBatch,
    UnreadableBlock,
    Short,
    ShortAtBatch,
    /// The file has earlier contents.
    Stale,
    Missing,
}

/// Damage that is ready to be applied.
pub struct Damage {
    harm: Harm,
    path: PathBuf,
    /// The affected positions in the file, and its length before.
    pub bytes: Range<usize>,
    len: usize,
    /// The affected records, if any.
    pub offsets: Option<Range<i64>>,
    pub contents: Vec<u8>,
}

impl Harm {
    /// A kind that applies to every file.
    pub fn any(rng: &mut Rng) -> Harm {
        let all = [IN_PLACE, WHOLE_FILE].concat();
        all[rng.below(all.len())]
    }

    /// Chooses a position in the file with the contents `old`. `None` if that would change nothing.
    pub fn plan(self, rng: &mut Rng, path: &Path, old: &Bytes, stale: &Files) -> Option<Damage> {
        if old.is_empty() {
            return None;
        }
        let len = old.len();
        let contents = self.changed(rng, old, stale.get(path))?;
        let bytes = match self {
            Harm::UnreadableBlock => any_block(rng, len, PAGE),
            _ => {
                let differs = |at: &usize| old.get(*at) != contents.get(*at);
                (0..len).find(differs)?..(0..len.max(contents.len())).rfind(differs)? + 1
            }
        };
        Some(Damage { harm: self, path: path.to_owned(), bytes, len, offsets: None, contents })
    }

    fn changed(self, rng: &mut Rng, old: &Bytes, stale: Option<&Bytes>) -> Option<Vec<u8>> {
        let mut new = old.to_vec();
        match self {
            Harm::FlippedBit => new[rng.below(old.len())] ^= 1u8 << rng.below(8),
            Harm::FlippedBaseOffset => flip_field(&mut new[any_batch(rng, old)?][..8], rng),
            Harm::FlippedLength => flip_field(&mut new[any_batch(rng, old)?][8..12], rng),
            Harm::FlippedLeaderEpoch => flip_field(&mut new[any_batch(rng, old)?][12..16], rng),
            Harm::FlippedMagic => flip_field(&mut new[any_batch(rng, old)?][16..17], rng),
            Harm::ZeroedBlock => new[any_block(rng, old.len(), SECTOR)].fill(0),
            Harm::MisplacedBlock => {
                let (from, to) = (any_block(rng, old.len(), SECTOR), any_block(rng, old.len(), SECTOR));
                new.copy_within(from.start..from.start + from.len().min(to.len()), to.start);
            }
            Harm::MisplacedBatch => {
                let to = any_batch(rng, old)?;
                let mut others = layout(old);
                others.retain(|(bytes, _)| bytes.len() == to.len() && *bytes != to);
                new.copy_within(pick(rng, &others)?.0.clone(), to.start);
            }
            Harm::UnreadableBlock => {}
            Harm::Short => new.truncate(rng.below(old.len())),
            Harm::ShortAtBatch => new.truncate(any_batch(rng, old)?.start),
            Harm::Stale => new = stale?.to_vec(),
            Harm::Missing => new.clear(),
        }
        Some(new)
    }
}

impl Damage {
    pub fn missing_directory(path: PathBuf, offsets: Range<i64>) -> Damage {
        Damage { harm: Harm::Missing, path, bytes: 0..0, len: 0, offsets: Some(offsets), contents: vec![] }
    }

    pub fn is_unreadable_above(&self, offset: i64) -> bool {
        self.harm == Harm::UnreadableBlock
            && self.offsets.as_ref().is_some_and(|offsets| offsets.end > offset)
    }

    pub fn removes_bytes(&self) -> bool {
        self.harm == Harm::Missing || self.contents.len() < self.len
    }

    pub fn apply(self, disk: &FaultDisk) {
        let Damage { harm, path, bytes, contents, .. } = self;
        match harm {
            Harm::Missing => remove_durably(disk, &path).expect("an existing path"),
            Harm::UnreadableBlock => disk.make_unreadable(&path, bytes.start as u64..bytes.end as u64),
            _ => disk.damage(&path, |old| *old = contents),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.harm, self.path.display())?;
        if self.harm != Harm::Missing {
            write!(f, ", bytes {:?} of {}", self.bytes, self.len)?;
        }
        self.offsets.iter().try_for_each(|offsets| write!(f, ", offsets {offsets:?}"))
    }
}

/// Flips a bit of a big-endian number. Prefers the lowest bits, which give plausible values.
fn flip_field(field: &mut [u8], rng: &mut Rng) {
    let bits = if rng.one_in(2) { 3 } else { field.len() * 8 };
    let bit = rng.below(bits);
    field[field.len() - 1 - bit / 8] ^= 1u8 << (bit % 8);
}

fn any_block(rng: &mut Rng, len: usize, size: usize) -> Range<usize> {
    let start = rng.below(len.div_ceil(size)) * size;
    start..len.min(start + size)
}

/// Prefers the first and the last batch, which have only one neighbour in the segment.
fn any_batch(rng: &mut Rng, segment: &Bytes) -> Option<Range<usize>> {
    let all = layout(segment);
    all.get(favouring_ends(rng, all.len())).map(|(bytes, _)| bytes.clone())
}

/// An index below `len`, which is the first or the last one at least half of the time.
pub fn favouring_ends(rng: &mut Rng, len: usize) -> usize {
    match rng.below(4) {
        0 => 0,
        1 => len.saturating_sub(1),
        _ => rng.below(len),
    }
}

pub fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> Option<&'a T> {
    all.get(rng.below(all.len()))
}

/// The batches of a segment, with their positions.
pub fn layout(segment: &Bytes) -> Vec<(Range<usize>, BatchHeader)> {
    let mut all = vec![];
    let mut at = 0;
    for batch in batches(segment).map_while(Result::ok) {
        all.push((at..at + batch.bytes.len(), batch.header));
        at += batch.bytes.len();
    }
    all
}

/// All readable files below `dir`.
pub fn read_all(disk: &FaultDisk, dir: &Path) -> Files {
    let mut files = Files::new();
    for entry in disk.list(dir).expect("a directory") {
        let path = dir.join(&entry.name);
        let mut bytes = vec![0; entry.len as usize];
        if entry.is_dir {
            files.extend(read_all(disk, &path));
        } else if disk.open(&path, Open::Read).and_then(|file| file.read_exact_at(&mut bytes, 0)).is_ok() {
            files.insert(path, bytes.into());
        }
    }
    files
}

/// The files below `dir` whose names end with `suffix`, sorted by name.
pub fn with_suffix<'a>(files: &'a Files, dir: &Path, suffix: &str) -> Vec<(&'a PathBuf, &'a Bytes)> {
    let below = files.range(dir.to_owned()..).take_while(|(path, _)| path.starts_with(dir));
    below.filter(|(path, _)| path.to_string_lossy().ends_with(suffix)).collect()
}
