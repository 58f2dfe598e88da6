//! The journals of the log directories, which are used as a broker's committers use them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use storage::disk::parent;
use storage::journal::{Journal, JournalRecord, has_journal};
use storage::log::{JournalReplay, LogCommit, LogEnv, LogWriter};

use super::replica::StepResult;
use crate::journal::{BLOCK, record_of};

/// A header and three records.
const FILE_BYTES: u64 = 4 * BLOCK as u64;

pub struct Committer {
    journals: BTreeMap<PathBuf, Journal>,
    begun: Option<BegunCommit>,
}

struct BegunCommit {
    dir: PathBuf,
    commit: LogCommit,
    record: JournalRecord,
}

pub fn sync(log: &mut LogWriter) -> StepResult {
    if let Some(unsynced) = log.unsynced()? {
        log.synced(unsynced.sync()?);
    }
    Ok(())
}

impl Committer {
    pub fn new(env: &LogEnv, dirs: &[&str]) -> Committer {
        let journal = |dir: &&str| (dir.into(), Journal::new(env.disk.clone(), dir.into(), FILE_BYTES));
        Committer { journals: dirs.iter().map(journal).collect(), begun: None }
    }

    pub fn after_replay(env: &LogEnv, dirs: &[&str]) -> StepResult<Committer> {
        for dir in dirs.iter().map(Path::new) {
            if has_journal(&*env.disk, dir)? {
                let logs = env.disk.list(dir)?.into_iter().filter(|entry| entry.is_dir);
                let logs = Vec::from_iter(logs.map(|entry| dir.join(entry.name)));
                let replay = JournalReplay::apply(env.clone(), dir, &logs)?;
                replay.segments().into_iter().try_for_each(|segment| replay.sync(segment))?;
                assert_eq!(replay.finish()?, None, "a crash looks like damage");
            }
        }
        Ok(Committer::new(env, dirs))
    }

    pub fn commit(&mut self, log: &mut LogWriter) -> StepResult {
        self.end_commit(log)?;
        self.begin_commit(log)?;
        self.end_commit(log)?;
        if log.durable_end_offset() < log.log_end_offset() {
            log.join_journal();
            sync(log)?;
        }
        Ok(())
    }

    /// A log has one commit under way.
    pub fn begin_commit(&mut self, log: &LogWriter) -> StepResult {
        if let Some(commit) = log.begin_commit().filter(|_| self.begun.is_none()) {
            let mut record = JournalRecord::default();
            record.add(&commit.entry)?;
            self.begun = Some(BegunCommit { dir: parent(&log.dir()).to_owned(), commit, record });
        }
        Ok(())
    }

    /// Returns whether a commit was under way.
    pub fn end_commit(&mut self, log: &mut LogWriter) -> StepResult<bool> {
        let Some(BegunCommit { dir, commit, mut record }) = self.begun.take() else { return Ok(false) };
        let journal = self.journals.get_mut(&dir).unwrap();
        journal.switch_for(&record);
        if journal.write(&mut record)? {
            log.end_commit(&commit);
        }
        Ok(true)
    }

    pub fn switch(&mut self, log: &LogWriter) -> StepResult<bool> {
        let journal = self.journals.get_mut(parent(&log.dir())).unwrap();
        if journal.has_left_file() {
            return Ok(false);
        }
        let mut record = record_of(b"of another log");
        while !journal.has_left_file() {
            journal.switch_for(&record);
            assert!(journal.write(&mut record)?);
        }
        Ok(true)
    }

    pub fn expire(&mut self) -> StepResult<bool> {
        let is_due = |journal: &&mut Journal| journal.has_files() && !journal.has_left_file();
        let mut due = Vec::from_iter(self.journals.values_mut().filter(is_due));
        due.iter_mut().try_for_each(|journal| journal.expire())?;
        Ok(!due.is_empty())
    }

    pub fn release(&mut self, log: &mut LogWriter) -> StepResult<bool> {
        if !self.journals.values().any(Journal::has_left_file) {
            return Ok(false);
        }
        sync(log)?;
        self.journals.values_mut().try_for_each(Journal::release)?;
        Ok(true)
    }

    pub fn close(&mut self) -> StepResult {
        Ok(self.journals.values_mut().try_for_each(Journal::close)?)
    }
}
