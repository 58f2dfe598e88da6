//! Replaces segments by their compacted form. A power failure between any two steps is safe.
//!
//! ```text
//!   1  sync the .cleaned files
//!   2  check under the lock that the log still has the old segments; from now on, changes of its files void the round
//!   3  rename .cleaned to .swap, highest base offset first; sync the directory
//!   4  under the lock: rename .swap to the final names, lowest base offset first, indexes before the log file
//!   5  sync the directory
//! ```
//! After step 3 recovery completes the replacement, and before it recovery removes the new files. Several old segments
//! may become one. An empty `.swap` file then stands for each of the others, so that recovery removes them too.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use crate::disk::Open;
use crate::log::Offset;
use crate::log::error::LogError;
use crate::log::shared::Shared;
use crate::log::writer::LogWriter;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{CLEANED, LOG, OFFSET_INDEX, SWAP, TIME_INDEX, TXN_INDEX, file_name, parse_name};

use super::CompactionError;

/// The kinds of files in the order in which they get their names. A log file without indexes gets new ones, but indexes
/// of another log file would be wrong.
const KINDS: [&str; 4] = [OFFSET_INDEX, TIME_INDEX, TXN_INDEX, LOG];

/// The durable result of a round or of one of its steps, which is not part of the log yet.
#[derive(Debug)]
#[must_use = "the log is compacted by `install`"]
pub struct Compacted {
    shared: Arc<Shared>,
    /// All segments of the round before this step. Its decisions are void if any of them has changed.
    basis: Vec<Arc<Segment>>,
    /// The old segments.
    sources: Vec<Arc<Segment>>,
    /// The new segments.
    segments: Vec<Arc<Segment>>,
    end: Offset,
    pub(super) purged_end: Offset,
    /// The offset up to which the round has read the keys.
    pub(super) round_end: Offset,
}

/// A lock on the log's writer.
pub type WithWriter<'a> = &'a dyn Fn(&mut dyn FnMut(&mut LogWriter));

impl Compacted {
    pub(super) fn new(
        shared: Arc<Shared>,
        basis: Vec<Arc<Segment>>,
        sources: Vec<Arc<Segment>>,
        end: Offset,
    ) -> Compacted {
        Compacted { shared, basis, sources, segments: Vec::new(), end, purged_end: 0, round_end: end }
    }

    pub(super) fn set_segments(&mut self, segments: Vec<Arc<Segment>>) -> Result<(), CompactionError> {
        self.segments = segments;
        for base in self.merged() {
            self.shared.dir.open_file(&cleaned(base, LOG), Open::Create)?.set_len(0)?;
        }
        Ok(())
    }

    /// The offset up to which the log is compacted afterwards.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The offset after the last tombstone or transaction marker that the round removes, or 0. A replicated log needs
    /// [`LogWriter::raise_purged_end`] before the installation.
    pub fn purged_end(&self) -> Offset {
        self.purged_end
    }

    /// The bytes of the old segments and of the new ones.
    pub fn sizes(&self) -> (u64, u64) {
        let old = self.sources.iter().map(|segment| segment.len()).sum();
        (old, self.segments.iter().map(|segment| segment.len()).sum())
    }

    /// Replaces the old segments. Returns `false` if the log has changed them since. Blocks, but not under the lock.
    pub fn install(self, with_writer: WithWriter<'_>) -> Result<bool, LogError> {
        let mut accepted = Ok(false);
        with_writer(&mut |log| accepted = log.accept(&self));
        if !matches!(accepted, Ok(true)) {
            self.discard();
            return accepted;
        }
        self.announce(true);
        let staged = self.shared.store_list().and_then(|()| self.stage());
        let mut installed = Ok(false);
        with_writer(&mut |log| installed = log.replace_segments(&self, &staged));
        self.announce(false);
        if installed? {
            self.sync_names()?;
            self.shared.store_list()?;
            return Ok(true);
        }
        match staged {
            // The log has voided the round, and removed its files.
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(false),
        }
    }

    /// Keeps recovery from comparing the new files with the listed sizes and checksums of the old ones.
    fn announce(&self, is_being_replaced: bool) {
        self.sources.iter().for_each(|old| old.health.lock().traits.is_being_replaced = is_being_replaced);
    }

    /// Removes the new files.
    pub fn discard(&self) {
        discard_new_files(&self.shared.dir);
    }

    /// The base offsets of all new files, ascending.
    fn bases(&self) -> BTreeSet<Offset> {
        self.segments.iter().chain(&self.sources).map(|segment| segment.base_offset()).collect()
    }

    /// The base offsets of old segments that became a part of the previous one.
    fn merged(&self) -> Vec<Offset> {
        let is_merged = |base: &Offset| self.segments.iter().all(|new| new.base_offset() != *base);
        self.bases().into_iter().filter(is_merged).collect()
    }

    fn stage(&self) -> io::Result<()> {
        let dir = &self.shared.dir;
        for base in self.bases().into_iter().rev() {
            for kind in KINDS {
                let renamed = dir.rename_file(&cleaned(base, kind), &swap(base, kind));
                if kind == LOG { renamed? } else { _ = if_exists(renamed)? }
            }
        }
        self.sync_names()
    }

    fn sync_names(&self) -> io::Result<()> {
        self.shared.dir.sync().inspect_err(|error| self.shared.sync_failed(error))
    }
}

impl LogWriter {
    /// Whether the log still has the old segments. Until they are replaced, other changes of its files void the round.
    fn accept(&mut self, compacted: &Compacted) -> Result<bool, LogError> {
        let is_current =
            !self.has_failed() && !self.view().needs_repair() && self.position_of(&compacted.basis).is_some();
        if is_current {
            // Before the new segments are staged, because recovery may complete the swap from then on.
            self.leave_journal()?;
        }
        // The file also shows that no round is overdue, so such a round writes it last.
        if is_current && !self.has_unrecorded_rounds() {
            self.raise_cleaner_end(compacted.round_end)?;
        }
        self.has_staged_compaction = is_current;
        Ok(is_current)
    }

    fn position_of(&self, sources: &[Arc<Segment>]) -> Option<usize> {
        let oldest = sources.first()?;
        let first = self.segments.iter().position(|segment| Arc::ptr_eq(segment, oldest))?;
        let found = self.segments[first..].iter().zip(sources).filter(|(a, b)| Arc::ptr_eq(a, b)).count();
        (found == sources.len()).then_some(first)
    }

    /// Returns `false` if the round was voided.
    fn replace_segments(&mut self, compacted: &Compacted, staged: &io::Result<()>) -> Result<bool, LogError> {
        // Tiering may have begun during the round, and uploaded values whose tombstones it removes.
        if staged.is_err() || self.config.is_tiered {
            self.void_compaction()?;
        }
        let Some(first) = self.position_of(&compacted.sources).filter(|_| self.has_staged_compaction) else {
            return Ok(false);
        };
        self.has_staged_compaction = false;
        self.change_files_beside_journal(|log| log.swap_in(first, compacted))?;
        if compacted.end == compacted.round_end {
            self.raise_cleaner_end(compacted.round_end)?;
        }
        Ok(true)
    }

    fn swap_in(&mut self, first: usize, compacted: &Compacted) -> Result<(), LogError> {
        let dir = self.shared.dir.clone();
        compacted.sources.iter().for_each(|segment| segment.mark_removed());
        for base in compacted.bases() {
            for kind in KINDS {
                let name = file_name(base, kind);
                if if_exists(dir.rename_file(&swap(base, kind), &name))?.is_none() {
                    if_exists(dir.remove_file(&name))?;
                }
            }
        }
        let merged = compacted.merged();
        for base in &merged {
            dir.remove_file(&file_name(*base, LOG))?;
        }
        self.drop_snapshots(merged)?;
        let old = first..first + compacted.sources.len();
        Arc::make_mut(&mut self.segments).splice(old, compacted.segments.iter().cloned());
        if compacted.end > self.compacted_end {
            (self.compacted_end, self.has_compacted) = (compacted.end, true);
        } else {
            self.steps_within_clean += 1;
        }
        self.pending.names_changed();
        Ok(())
    }

    /// Removes the files of a round before other changes: recovery would put them in the place of the changed segments.
    pub(in crate::log) fn void_compaction(&mut self) -> Result<(), LogError> {
        if std::mem::take(&mut self.has_staged_compaction) {
            let dir = &self.shared.dir;
            // The round may be renaming them from the first suffix to the second.
            remove_files(dir, CLEANED)?;
            remove_files(dir, SWAP)?;
            dir.sync().inspect_err(|error| self.shared.sync_failed(error))?;
        }
        Ok(())
    }
}

pub(super) fn discard_new_files(dir: &Directory) {
    if let Err(error) = remove_files(dir, CLEANED) {
        tracing::warn!(dir = %dir.path().display(), %error, "files of an abandoned compaction could not be removed");
    }
}

fn remove_files(dir: &Directory, suffix: &str) -> io::Result<()> {
    for entry in dir.list()? {
        if parse_name(&entry.name).is_some_and(|(_, kind)| kind.ends_with(suffix)) {
            if_exists(dir.remove_file(&entry.name))?;
        }
    }
    Ok(())
}

fn cleaned(base: Offset, kind: &str) -> String {
    file_name(base, kind) + CLEANED
}

fn swap(base: Offset, kind: &str) -> String {
    file_name(base, kind) + SWAP
}
