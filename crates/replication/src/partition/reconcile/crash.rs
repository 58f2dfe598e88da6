//! Determines what a crash may have cost each log directory, and replays its journal.
//!
//! | the last process | its replicas |
//! |---|---|
//! | stopped cleanly, or used the same mount, whose page cache has kept every write | have lost nothing |
//! | vouched for its logs (`synced_logs`) | have every committed record, unless they had write caching, or recovery finds a fault |
//! | any other | may lack records |
//!
//! The boot id alone proves nothing: a volume can fail and be mounted again without a reboot.

use super::disk_inventory::Crash;
use super::{LogToOpen, Reconciler};
use crate::partition::parallel::{self, SYNCING_THREADS};
use crate::partition::synced_logs::SyncedLogs;
use crate::partition::table::{PartitionSlot, PartitionTable};
use common::types::{BrokerEpoch, Uuid};
use metadata::MetadataImage;
use metadata::features::has_crash_reports;
use std::io;
use std::path::PathBuf;
use storage::dirs::{DirHandle, is_journal_current};
use storage::journal::{has_journal, kept_journal_files, set_journal_aside};
use storage::log::{JournalReplay, LogEnv};

impl Reconciler {
    /// The directories whose replicas can still be elected, each with the broker epoch in which it was last used. One
    /// that was restored from a backup is listed too, with an epoch that has ended. `mount` identifies the present
    /// mount of a directory. Must precede [`DirHandle::record_boot`].
    pub fn intact_dirs(
        &mut self,
        image: &MetadataImage,
        mount: impl Fn(&DirHandle) -> String,
    ) -> Vec<(Uuid, BrokerEpoch)> {
        let mut intact = vec![];
        for dir in self.parts.dirs.clone().all() {
            match self.find_crash(dir, image, &mount(dir)) {
                Ok(found) => {
                    let epoch = found.map(|(epoch, crash)| {
                        self.inventory.note_crash(dir, crash);
                        epoch
                    });
                    intact.extend(self.inventory.clean_epoch(dir).or(epoch).map(|epoch| (dir.id(), epoch)));
                }
                Err(error) => dir.fail(&error),
            }
        }
        intact
    }

    fn find_crash(
        &self,
        dir: &DirHandle,
        image: &MetadataImage,
        mount: &str,
    ) -> io::Result<Option<(BrokerEpoch, Crash)>> {
        let caching = SyncedLogs::take(dir)?;
        if let Some(epoch) = dir.epoch_on_mount(mount)? {
            return Ok(Some((BrokerEpoch(epoch), Crash::KeptAllWrites)));
        }
        dir.unmark_recovered()?;
        let Some((caching, (_, epoch))) = caching.zip(dir.last_use()?) else { return Ok(None) };
        // The logs of deleted topics are not opened, and controllers of 0.8.0 take no report of single logs.
        let is_deleted = image.topics.restorable().any(|deleted| caching.contains(&deleted.topic.id));
        if is_deleted || (!caching.is_empty() && !has_crash_reports(image)) {
            return Ok(None);
        }
        Ok(Some((BrokerEpoch(epoch), Crash::KeptSyncedWrites { caching })))
    }

    /// Notes a log that may lack committed records, although its directory counts as intact.
    pub(super) fn note_if_crashed(&self, log: &LogToOpen, slot: &PartitionSlot) {
        let Some(Crash::KeptSyncedWrites { caching }) = self.inventory.crash(&log.dir) else { return };
        let committed = self.checkpointed(log).marked.high_watermark;
        let is_whole = match slot {
            PartitionSlot::Open(replica) => {
                !replica.was_found_faulty() && replica.published_offsets().log_end >= committed
            }
            PartitionSlot::Offline(_) => false,
        };
        if !is_whole || caching.contains(&log.topic.id) {
            self.parts.table.note_crashed(log.id());
        }
    }
}

/// After an error the journal stays, and the directory must not be used.
pub(super) fn replay_journal(env: &LogEnv, dir: &DirHandle, table: &PartitionTable) -> io::Result<()> {
    let (disk, path) = (&*env.disk, dir.path());
    if has_journal(disk, path)? {
        if is_journal_current(disk, path)? {
            replay(env, dir)?;
        } else {
            tracing::warn!(dir = %path.display(), "the journal of a crash is set aside: boot.id is missing, or an earlier \
                release has used the logs since");
            set_journal_aside(disk, path)?;
        }
    }
    kept_journal_files(disk, path)?.into_iter().for_each(|file| table.strays().add(file));
    Ok(())
}

fn replay(env: &LogEnv, dir: &DirHandle) -> io::Result<()> {
    let path = dir.path().display();
    let partitions: Vec<PathBuf> = dir.partitions()?.into_iter().map(|partition| partition.path).collect();
    let replay = JournalReplay::apply(env.clone(), dir.path(), &partitions)?;
    let segments = replay.segments();
    tracing::info!(dir = %path, segments = segments.len(), "replaying the journal");
    parallel::map(&segments, SYNCING_THREADS, |segment| replay.sync(segment))
        .into_iter()
        .try_for_each(|it| it)?;
    if let Some(damage) = replay.finish()? {
        tracing::error!(dir = %path, %damage, "the journal is damaged, and is set aside; its logs may lack records");
    }
    Ok(())
}
