//! Creates the directories of new partitions. A topic may have thousands of them:
//!
//! ```text
//!   few:   create the directories ─► sync the log directory ─► write and sync each topic id
//!   many:  create the directories ─► write the topic ids ─► sync the file system
//! ```
//! So a directory with a topic id has a durable name. No record is written before its topic id is durable: after a
//! power failure, the record would belong to any later topic of that name.

use super::{LogToOpen, Reconciler};
use crate::partition::deletion::directories::undo_creation;
use std::io;
use std::path::Path;
use storage::checkpoint::write_topic_ids;

/// From this many directories on, two syncs of the file system take less time than two for each directory, even if they
/// write the records of other partitions, too.
const MANY: usize = 16;

impl Reconciler {
    /// Creates missing directories durably. After an error, [`Reconciler::open`] creates the others, and reports it.
    pub(super) fn create_directories(&self, wanted: &mut [LogToOpen]) {
        for dir in self.parts.dirs.all().iter().filter(|dir| dir.is_online()) {
            let is_missing = |log: &&mut LogToOpen| {
                let is_here = log.dir.id() == dir.id() && !self.has_stale_rows(log);
                is_here && !self.parts.env.disk.has_dir(&log.path())
            };
            let mut missing: Vec<&mut LogToOpen> = wanted.iter_mut().filter(is_missing).collect();
            if missing.is_empty() {
                continue;
            }
            // A sync of the file system would also queue the whole backlog of a burst, ahead of the metadata log.
            let created = if missing.len() < MANY || dir.space().write_back().is_behind() {
                self.with_free_descriptors(|| {
                    dir.run(|disk| {
                        missing.iter().try_for_each(|log| disk.create_dir(&log.path()))?;
                        disk.sync_dir(dir.path())
                    })
                })
            } else {
                self.create_together(dir.path(), &missing)
            };
            missing.iter_mut().for_each(|log| log.has_durable_name = created.is_ok());
        }
    }

    /// Creates directories with their topic ids. An error may concern the file of another program in the same file
    /// system, so that it does not take the log directory offline. The directories are removed then, and
    /// [`Reconciler::open`] creates each of them again.
    fn create_together(&self, log_dir: &Path, missing: &[&mut LogToOpen]) -> io::Result<()> {
        let disk = &*self.parts.env.disk;
        let created = self.with_free_descriptors(|| {
            missing.iter().try_for_each(|log| disk.create_dir(&log.path()))?;
            write_topic_ids(disk, log_dir, missing.iter().map(|log| (log.path(), log.topic.id)))
        });
        created.inspect_err(|_| missing.iter().for_each(|log| _ = undo_creation(disk, &log.path())))
    }
}
