//! The contents of one file: the live state, the durable state, and the changes between them.
//!
//! ```text
//!   durable ──── pending[0], pending[1], … ────▶ live
//!      ▲ sync applies all of them                 ▲ reads
//!      └ a crash applies, for each block, the changes up to some point in time, and the length of some point in time
//! ```

use std::ops::Range;

use crate::time::Wall;

use super::damage::{Ranges, difference};
use super::rng::{Rng, mix};

#[derive(Default)]
pub(super) struct Contents {
    pub(super) live: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
    /// The modification time.
    pub(super) modified: Wall,
    /// The number of names. A file without a name does not count against the capacity.
    pub(super) links: usize,
    /// Damaged and evicted bytes are not in the page cache. A read brings back only the evicted ones, unless the disk
    /// [caches all reads](super::FaultDisk::cache_reads).
    pub(super) damaged: Ranges,
    pub(super) evicted: Ranges,
    pub(super) unreadable: Ranges,
}

enum Change {
    Write { at: usize, bytes: Box<[u8]> },
    SetLen(usize),
}

impl Change {
    fn apply(&self, image: &mut Vec<u8>) {
        match self {
            Change::Write { at, bytes } => put(image, *at, bytes),
            Change::SetLen(len) => image.resize(*len, 0),
        }
    }
}

impl Contents {
    pub(super) fn write(&mut self, at: usize, bytes: &[u8]) {
        put(&mut self.live, at, bytes);
        self.pending.push(Change::Write { at, bytes: bytes.into() });
        self.heal(at as u64..(at + bytes.len()) as u64);
    }

    pub(super) fn set_len(&mut self, len: usize) {
        self.live.resize(len, 0);
        self.pending.push(Change::SetLen(len));
        self.heal(len as u64..u64::MAX);
    }

    fn heal(&mut self, range: Range<u64>) {
        self.damaged.remove(range.clone());
        self.evicted.remove(range.clone());
        self.unreadable.remove(range);
    }

    /// Replaces both the live and the durable state.
    pub(super) fn replace(&mut self, bytes: Vec<u8>) {
        self.pending.clear();
        self.durable.clone_from(&bytes);
        self.live = bytes;
    }

    /// Applies all changes to the medium. Data lost in an earlier failed sync stays lost.
    pub(super) fn sync(&mut self) {
        self.pending.drain(..).for_each(|change| change.apply(&mut self.durable));
        self.durable.resize(self.live.len(), 0);
    }

    /// Simulates a failed fsync on Linux: some changes reach the medium. The others are marked clean and never written
    /// again, although readers still see them.
    pub(super) fn fail_sync(&mut self, rng: &mut Rng) {
        self.durable = self.surviving(rng);
        self.pending.clear();
    }

    /// Simulates a power failure: only the state of the medium remains.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        if !self.pending.is_empty() {
            self.durable = self.surviving(rng);
            self.pending.clear();
        }
        self.live.clone_from(&self.durable);
        self.evict();
    }

    /// Removes a file without pending changes from the page cache. Bytes that a failed sync has lost are gone then.
    pub(super) fn evict(&mut self) {
        if self.live != self.durable {
            self.damaged.insert(difference(&self.live, &self.durable));
            self.live.clone_from(&self.durable);
        }
        self.evicted = Ranges::default();
        self.evicted.insert(0..self.live.len() as u64);
    }

    /// Simulates a direct read. The kernel writes the pending changes first, but not those that a failed sync has lost.
    /// Returns `None` if a byte is unreadable or beyond the end.
    pub(super) fn read_device(&self, at: usize, len: usize) -> Option<Vec<u8>> {
        if at + len > self.live.len() || self.unreadable.overlaps(at as u64, len) {
            return None;
        }
        let mut device = self.durable.clone();
        self.pending.iter().for_each(|change| change.apply(&mut device));
        device.resize(self.live.len(), 0);
        Some(device[at..at + len].to_vec())
    }

    fn surviving(&self, rng: &mut Rng) -> Vec<u8> {
        let outcome = CrashOutcome::choose(rng, self.pending.len());
        let mut image = self.durable.clone();
        let mut len = self.durable.len();
        // If a truncation did not survive, blocks written after it belong to no file.
        let mut bound = usize::MAX;
        for (time, change) in self.pending.iter().enumerate() {
            match change {
                Change::Write { at, bytes } => {
                    outcome.write(
                        &mut image,
                        time,
                        *at,
                        &bytes[..bytes.len().min(bound.saturating_sub(*at))],
                    );
                    len = len.max(outcome.end(time, *at, bytes.len()));
                }
                Change::SetLen(to) if time < outcome.length => {
                    image.truncate(*to);
                    len = *to;
                }
                Change::SetLen(to) => bound = bound.min(*to),
            }
        }
        image.resize(len, 0);
        image
    }
}

/// Writes `bytes` at `at`. Fills a gap before it with zeros.
fn put(image: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    let end = at + bytes.len();
    if image.len() < end {
        image.resize(at.max(image.len().min(end)), 0);
        let overlap = image.len() - at;
        image[at..].copy_from_slice(&bytes[..overlap]);
        image.extend_from_slice(&bytes[overlap..]);
    } else {
        image[at..end].copy_from_slice(bytes);
    }
}

/// Determines which unsynced changes of a file survive a crash. Each block has its state at some point in time,
/// different for each block. A later write to a block never survives without the earlier ones, because the page
/// contains both.
struct CrashOutcome {
    seed: u64,
    /// Size of a block, which is written completely or not at all.
    block: usize,
    changes: usize,
    /// Number of changes whose effect on the file length survives.
    length: usize,
    /// Number of changes that survive completely. `None` if each block has its own point in time.
    whole: Option<usize>,
}

impl CrashOutcome {
    fn choose(rng: &mut Rng, changes: usize) -> CrashOutcome {
        let some = rng.below(changes + 1);
        let (whole, length) = match rng.below(8) {
            0 => (Some(0), 0),
            1 => (Some(changes), changes),
            2 => (Some(some), some),
            3 | 4 => (Some(some), some + 1),
            5 => (None, changes),
            _ => (None, some),
        };
        CrashOutcome { seed: rng.next_u64(), block: 512 << rng.below(4), changes, length, whole }
    }

    fn write(&self, image: &mut Vec<u8>, time: usize, at: usize, bytes: &[u8]) {
        let mut from = 0;
        while from < bytes.len() {
            let block = (at + from) / self.block;
            let to = bytes.len().min((block + 1) * self.block - at);
            if self.keeps(time, block) {
                put(image, at + from, &bytes[from..to]);
            }
            from = to;
        }
    }

    /// The minimum length of the file after the write at `time`. The last surviving write may be partial.
    fn end(&self, time: usize, at: usize, len: usize) -> usize {
        let part = self.seed as usize % (len + 1) + at;
        if time < self.length {
            at + len
        } else if time == self.length && self.whole.is_none() {
            part - part % self.block
        } else {
            0
        }
    }

    /// Whether the change at `time` survives in `block`.
    fn keeps(&self, time: usize, block: usize) -> bool {
        let random = mix(self.seed ^ mix(block as u64));
        match self.whole {
            Some(whole) if self.length > whole => time < whole || (time == whole && random & 1 == 0),
            Some(whole) => time < whole,
            None => match random % 3 {
                0 => false,
                1 => true,
                _ => time < (random >> 8) as usize % (self.changes + 1),
            },
        }
    }
}
