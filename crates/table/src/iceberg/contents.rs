//! The data files of a snapshot, and the choice of those to merge. It is stored in the manifest list's header.
//!
//! A small file is *open*: it names its offsets, so that they can be converted again together with those of other
//! rounds. The result is open in the next generation, until it is large or the log has lost the offsets.

use crate::columns::FileStats;
use common::types::Offset;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Range;

/// A file of so many bytes of records is not merged.
const FINAL_INPUT_BYTES: u64 = 64 << 20;
const MERGED_ROUNDS: usize = 8;
/// Each commit writes the other files again, in one manifest.
const SEALED_FILES: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TableContents {
    /// No later snapshot adds a file that was written for a lower version.
    pub(super) floor: u64,
    /// These have only final files.
    pub(super) sealed: Vec<Manifest>,
    /// Has the files below.
    pub(super) head: Option<Manifest>,
    finished: Vec<DataFile>,
    open: Vec<OpenFile>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub name: String,
    pub length: u64,
    pub version: u64,
    pub totals: Totals,
    /// The files that its version has added.
    pub added: Totals,
    pub oldest_version: u64,
    pub oldest_commit: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct DataFile {
    pub name: String,
    pub stats: FileStats,
    /// The version that has added it.
    pub version: u64,
    /// The time at which the table got its latest row, in milliseconds since the epoch.
    pub committed_at: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct OpenFile {
    file: DataFile,
    /// The number of merges that its rows have been through.
    generation: u32,
    /// The time at which the table got its first row.
    first_committed_at: i64,
    input_bytes: u64,
    spans: Vec<Span>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub partition: i32,
    pub offsets: Range<Offset>,
}

/// A data file that is in the store, but not yet in the table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WrittenFile {
    pub name: String,
    pub stats: FileStats,
    /// Of its records, decompressed.
    pub input_bytes: u64,
    pub spans: Vec<Span>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub files: u64,
    pub rows: u64,
    pub undecoded: u64,
    pub bytes: u64,
}

/// The open files of one generation that are to be replaced.
#[derive(Clone, Debug)]
pub(crate) struct FileMerge(Vec<OpenFile>);

impl Totals {
    pub(super) fn of<'a>(files: impl Iterator<Item = &'a DataFile>) -> Totals {
        let one = |DataFile { stats: FileStats { rows, undecoded, bytes, .. }, .. }: &DataFile| Totals {
            files: 1,
            rows: *rows,
            undecoded: *undecoded,
            bytes: *bytes,
        };
        files.map(one).fold(Totals::default(), Totals::plus)
    }

    fn plus(self, other: Totals) -> Totals {
        Totals {
            files: self.files + other.files,
            rows: self.rows + other.rows,
            undecoded: self.undecoded + other.undecoded,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl TableContents {
    pub fn totals(&self) -> Totals {
        self.sealed.iter().map(|it| it.totals).fold(Totals::of(self.head_files()), Totals::plus)
    }

    pub(super) fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        self.sealed.iter().chain(&self.head)
    }

    pub(super) fn head_files(&self) -> impl Iterator<Item = &DataFile> {
        self.finished.iter().chain(self.open.iter().map(|open| &open.file))
    }

    pub(super) fn append(&mut self, written: WrittenFile, version: u64, now: i64) {
        self.add(written, version, 0, now..now);
    }

    fn add(&mut self, written: WrittenFile, version: u64, generation: u32, commits: Range<i64>) {
        let WrittenFile { name, stats, input_bytes, spans } = written;
        let file = DataFile { name, stats, version, committed_at: commits.end };
        if input_bytes >= FINAL_INPUT_BYTES {
            self.finished.push(file);
        } else {
            self.open.push(OpenFile {
                file,
                generation,
                first_committed_at: commits.start,
                input_bytes,
                spans,
            });
        }
    }

    /// Makes the open files final that have such a span.
    pub fn finish_with(&mut self, is_lost: impl Fn(&Span) -> bool) {
        self.finish(|open| open.spans.iter().any(&is_lost));
    }

    /// Makes the open files final that have a row from before this time.
    pub fn finish_before(&mut self, time: i64) {
        self.finish(|open| open.first_committed_at < time);
    }

    fn finish(&mut self, is_final: impl Fn(&OpenFile) -> bool) {
        self.finished.extend(self.open.extract_if(.., |open| is_final(open)).map(|open| open.file));
    }

    /// Leaves out the files in sealed manifests.
    pub(super) fn expire_before(&mut self, time: i64) {
        self.finished.retain(|file| file.committed_at >= time);
    }

    /// Adds final files that a sealed manifest had.
    pub(super) fn unseal(&mut self, files: Vec<DataFile>) {
        self.finished.splice(..0, files);
    }

    /// Removes the files for another sealed manifest, if there are enough.
    pub(super) fn take_sealable(&mut self) -> Option<Vec<DataFile>> {
        (self.finished.len() >= SEALED_FILES).then(|| self.finished.drain(..SEALED_FILES).collect())
    }

    pub fn next_merge(&self) -> Option<FileMerge> {
        let generations = BTreeSet::from_iter(self.open.iter().map(|open| open.generation));
        generations.into_iter().find_map(|generation| {
            let files = self.open.iter().filter(|open| open.generation == generation);
            let rounds = BTreeSet::from_iter(files.clone().map(|open| open.file.version));
            let last = rounds.into_iter().nth(MERGED_ROUNDS - 1)?;
            Some(FileMerge(files.filter(|open| open.file.version <= last).cloned().collect()))
        })
    }

    /// Replaces the files of `merge`, unless one has become final since. If `written` has other rows than they have,
    /// they become final instead.
    pub(super) fn replace(&mut self, FileMerge(old): &FileMerge, written: Vec<WrittenFile>, version: u64) {
        if !old.iter().all(|file| self.open.contains(file)) {
            return;
        }
        let before = Totals::of(old.iter().map(|open| &open.file));
        let sum = |count: fn(&FileStats) -> u64| written.iter().map(|file| count(&file.stats)).sum();
        if (before.rows, before.undecoded) != (sum(|it| it.rows), sum(|it| it.undecoded)) {
            return self.finish(|open| old.contains(open));
        }
        self.open.retain(|open| !old.contains(open));
        let first = old.iter().map(|open| open.first_committed_at).min().unwrap_or_default();
        let last = old.iter().map(|open| open.file.committed_at).max().unwrap_or_default();
        written.into_iter().for_each(|file| self.add(file, version, old[0].generation + 1, first..last));
    }
}

impl FileMerge {
    pub fn input_bytes(&self) -> u64 {
        self.0.iter().map(|open| open.input_bytes).sum()
    }

    /// Joins the adjacent ones.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::from_iter(self.0.iter().flat_map(|open| open.spans.clone()));
        spans.sort_by_key(|span| (span.partition, span.offsets.start));
        spans.dedup_by(|later, earlier| {
            let is_adjacent =
                (later.partition, later.offsets.start) == (earlier.partition, earlier.offsets.end);
            if is_adjacent {
                earlier.offsets.end = later.offsets.end;
            }
            is_adjacent
        });
        spans
    }
}
