//! Writes the entries of a journal back to their segments, before any log of the directory is opened. Recovery then
//! finds the files as if they had been synced. The replay needs no metadata, and can be repeated after another crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use crate::disk::{Disk, Open};
use crate::journal::{JournalDamage, JournalKey, read_journal, remove_journal, set_journal_aside};
use crate::log::durable::parse_key_file;
use crate::log::offset_mark::OffsetMark;
use crate::log::{LogEnv, Offset};
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{LOG, file_name, parse_name};

/// A replay whose segments are not synced yet.
#[derive(Debug)]
#[must_use = "sync the segments, and call `finish`"]
pub struct JournalReplay {
    env: LogEnv,
    dir: PathBuf,
    segments: BTreeSet<PathBuf>,
    /// The partition directories that may lack acknowledged records.
    pub(super) incomplete: BTreeSet<PathBuf>,
    pub(super) damage: Option<JournalDamage>,
}

impl JournalReplay {
    /// Applies the journal of the log directory `dir` to its `partitions`.
    pub fn apply(env: LogEnv, dir: &Path, partitions: &[PathBuf]) -> io::Result<JournalReplay> {
        let logs = logs_by_key(&*env.disk, partitions)?;
        let (mut segments, mut incomplete) = (BTreeSet::new(), BTreeSet::new());
        let damage = read_journal(&*env.disk, dir, &mut |entry| {
            for KeyedLog { path: log, last_segment } in logs.get(&entry.key).into_iter().flatten() {
                let path = log.join(file_name(entry.segment, LOG));
                let Some(file) = if_exists(env.files.get(&path, Open::Write))? else {
                    // Retention removes segments without voiding their entries, but never the last one.
                    if *last_segment < Some(entry.segment) {
                        incomplete.insert(log.clone());
                    }
                    continue;
                };
                if file.len()? < entry.position {
                    incomplete.insert(log.clone());
                    continue;
                }
                file.write_at(&[IoSlice::new(entry.bytes)], entry.position)?;
                segments.insert(path);
            }
            Ok(())
        })?;
        if damage.is_some() {
            incomplete.extend(logs.into_values().flatten().map(|log| log.path));
        }
        Ok(JournalReplay { env, dir: dir.to_owned(), segments, incomplete, damage })
    }

    pub fn segments(&self) -> Vec<&Path> {
        self.segments.iter().map(PathBuf::as_path).collect()
    }

    pub fn sync(&self, segment: &Path) -> io::Result<()> {
        self.env.files.get(segment, Open::Write)?.sync()
    }

    /// Deletes the journal, or sets it aside if it is damaged. All segments must be synced.
    pub fn finish(self) -> io::Result<Option<JournalDamage>> {
        // The directories may be renamed before their logs are opened.
        self.segments.iter().for_each(|path| self.env.files.forget_file(path));
        for log in self.incomplete {
            // The log's end is not known yet. Its next recovery replaces the offset.
            OffsetMark::INTACT_CUT.write(&Directory::existing(self.env.clone(), log), Offset::MAX)?;
        }
        match self.damage {
            Some(_) => set_journal_aside(&*self.env.disk, &self.dir)?,
            None => remove_journal(&*self.env.disk, &self.dir)?,
        }
        Ok(self.damage)
    }
}

struct KeyedLog {
    path: PathBuf,
    /// Its base offset.
    last_segment: Option<Offset>,
}

/// A copy of a partition directory has the key of its original, until it is opened.
fn logs_by_key(disk: &dyn Disk, partitions: &[PathBuf]) -> io::Result<BTreeMap<JournalKey, Vec<KeyedLog>>> {
    let mut logs = BTreeMap::<_, Vec<_>>::new();
    for partition in partitions {
        let entries = disk.list(partition)?;
        let files = entries.iter().filter_map(|entry| parse_name(&entry.name));
        let last_segment = files.filter(|(_, kind)| *kind == LOG).map(|(base, _)| base).max();
        for key in entries.iter().filter_map(|entry| parse_key_file(&entry.name)) {
            logs.entry(key).or_default().push(KeyedLog { path: partition.clone(), last_segment });
        }
    }
    Ok(logs)
}
