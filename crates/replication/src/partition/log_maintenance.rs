//! Periodic maintenance of the logs: syncs, retention, checkpoints and deletions.

use super::changes::BackgroundTask;
use super::checkpoint;
use super::committer::Committer;
use super::deletion::RetentionRun;
use super::deletion::directories::remove_marked;
use super::eraser::LogEraser;
use super::parallel::{self, SYNCING_THREADS};
use super::reconcile::PendingDeletion;
use super::replica::{LogFault, Replica};
use super::sync_lane::{SyncLane, SyncRequest};
use super::table::PartitionTable;
use common::seam::{self, Clock, DeletionHold, PLEASE_REPORT};
use common::types::{BrokerEpoch, Mono, Now, TopicPartition, Wall};
use config::BrokerConfig;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use storage::checkpoint::OffsetFile;
use storage::dirs::{DirHandle, LogDirs};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{timeout, timeout_at};

/// Time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stop waits for running rounds.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes synced in a directory after which its recovery points are written ahead of schedule.
const MAX_SYNCED_BYTES: u64 = 64 << 20;

/// The files of a journal are deleted after this time. Even a reused one may hold records that have been deleted.
const MAX_JOURNAL_AGE: Duration = Duration::from_secs(600);

/// Runs the maintenance of all log directories.
pub struct LogMaintenance {
    table: Arc<PartitionTable>,
    clock: Clock,
    requests: mpsc::UnboundedReceiver<PendingDeletion>,
    /// Directories without a running round.
    idle: Vec<DirMaintenance>,
    /// One for each directory, until they are started.
    lanes: Vec<SyncLane>,
    erasers: Vec<LogEraser>,
    /// Changed partitions and deletions of the other directories.
    changed: BTreeMap<TopicPartition, Arc<Replica>>,
    deletions: Vec<PendingDeletion>,
}

/// Maintenance of one log directory. Directories have separate rounds, so that one that hangs does not delay the
/// others.
struct DirMaintenance {
    dir: Arc<DirHandle>,
    table: Arc<PartitionTable>,
    config: Arc<BrokerConfig>,
    changed: Vec<Arc<Replica>>,
    syncs: mpsc::UnboundedSender<SyncRequest>,
    erasures: watch::Sender<Vec<TopicPartition>>,
    committer: Arc<Committer>,
    /// The time at which the files of the journal expire.
    journal_due: Option<Mono>,
    retention_due: Mono,
    high_watermarks_due: Mono,
    recovery_points_due: Mono,
    log_starts_due: Mono,
    deletions: Vec<PendingDeletion>,
    /// When partitions have a sync or deletion due, even if they do not change.
    upkeep_due: HashMap<TopicPartition, Mono>,
    /// No time in `upkeep_due` is earlier. That map has every partition with unsynced records, so a search is costly.
    next_upkeep: Mono,
    /// Names of checkpoints that may differ from their logs.
    outdated: HashSet<&'static str>,
    /// Bytes synced since the recovery points were last written ahead of schedule.
    synced_bytes: u64,
    /// A log was compacted since the cleaner's checkpoint was written.
    has_compacted: bool,
}

impl LogMaintenance {
    pub fn new(
        table: Arc<PartitionTable>,
        dirs: &LogDirs,
        config: &Arc<BrokerConfig>,
        clock: Clock,
        requests: mpsc::UnboundedReceiver<PendingDeletion>,
    ) -> LogMaintenance {
        let new = |dir: &Arc<DirHandle>| DirMaintenance::new(dir.clone(), table.clone(), config.clone());
        let (idle, lanes, erasers) = dirs.all().iter().map(new).collect();
        LogMaintenance {
            table,
            clock,
            requests,
            idle,
            lanes,
            erasers,
            changed: BTreeMap::new(),
            deletions: vec![],
        }
    }

    /// Runs until `stop` is set, and lets running rounds finish unless they hang. Starts when all partitions are open:
    /// until then the checkpoints on disk have rows that the table lacks.
    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        self.table.caught_up(1).await;
        let (mut rounds, clock) = (JoinSet::new(), self.clock);
        let mut lanes = JoinSet::from_iter(self.lanes.drain(..).map(|lane| lane.run(clock)));
        lanes.extend(self.erasers.drain(..).map(|eraser| eraser.run(clock)));
        while timeout_at(self.clock.next_tick(ROUND_INTERVAL), stop.wait_for(|stop| *stop)).await.is_err() {
            while let Some(ended) = rounds.try_join_next() {
                self.idle.extend(finished_round(ended));
            }
            self.distribute();
            let now = self.clock.now();
            let (now, hold) = (self.clock.for_expiry(now), self.clock.hold(now));
            self.idle.iter_mut().for_each(|dir| dir.skip_unchanged_checkpoint(now));
            for mut dir in self.idle.extract_if(.., |dir| dir.has_work(now.mono)) {
                rounds.spawn(seam::blocking(move || {
                    dir.round(now, hold);
                    dir
                }));
            }
        }
        lanes.shutdown().await;
        let finished = async { while rounds.join_next().await.is_some() {} };
        if timeout(STOP_TIMEOUT, finished).await.is_err() {
            tracing::warn!("log directory is not responding; skipped its final maintenance");
        }
    }

    /// Passes changed partitions and deletions to idle directories.
    fn distribute(&mut self) {
        let dirty = self.table.take_dirty(BackgroundTask::LogMaintenance);
        dirty.iter().for_each(|replica| replica.reader().age_records());
        self.changed.extend(dirty.into_iter().map(|replica| (replica.id(), replica)));
        while let Ok(deletion) = self.requests.try_recv() {
            self.deletions.push(deletion);
        }
        for idle in &mut self.idle {
            let id = idle.dir.id();
            let own = self.changed.extract_if(.., |_, replica| replica.dir().id() == id);
            idle.changed.extend(own.map(|(_, replica)| replica));
            idle.deletions.extend(self.deletions.extract_if(.., |deletion| deletion.dir.id() == id));
        }
    }

    /// Runs the due syncs, and then one round of each directory in turn.
    #[cfg(test)]
    pub(super) fn round(&mut self, now: Now) {
        self.idle.iter().for_each(|dir| dir.request_syncs(&dir.replicas(), now));
        self.lanes.iter_mut().for_each(|lane| lane.sync_due(now));
        self.distribute();
        let (now, hold) = (self.clock.for_expiry(now), self.clock.hold(now));
        self.idle.iter_mut().for_each(|dir| dir.skip_unchanged_checkpoint(now));
        self.idle.iter_mut().filter(|dir| dir.has_work(now.mono)).for_each(|dir| dir.round(now, hold));
    }

    /// Runs the erasures that the last retention pass has found due.
    #[cfg(test)]
    pub(super) async fn erase_due(&mut self) {
        for eraser in &mut self.erasers {
            eraser.erase_due(self.clock).await;
        }
    }
}

/// `None` if the round panicked.
fn finished_round(ended: Result<Result<DirMaintenance, JoinError>, JoinError>) -> Option<DirMaintenance> {
    let dir = ended.flatten();
    let dir = dir.inspect_err(
        |error| tracing::error!(%error, "maintenance of a log directory has stopped: this is a bug; {PLEASE_REPORT}"),
    );
    dir.ok()
}

impl DirMaintenance {
    fn new(
        dir: Arc<DirHandle>,
        table: Arc<PartitionTable>,
        config: Arc<BrokerConfig>,
    ) -> (DirMaintenance, SyncLane, LogEraser) {
        let (syncs, lane) = SyncLane::new(table.clone());
        let (erasures, eraser) = LogEraser::new(table.clone());
        let maintenance = DirMaintenance {
            committer: table.committer(&dir),
            dir,
            table,
            config,
            changed: vec![],
            syncs,
            erasures,
            journal_due: None,
            retention_due: Mono::default(),
            high_watermarks_due: Mono::default(),
            recovery_points_due: Mono::default(),
            log_starts_due: Mono::default(),
            deletions: vec![],
            upkeep_due: HashMap::new(),
            next_upkeep: Mono::MAX,
            outdated: HashSet::new(),
            synced_bytes: 0,
            has_compacted: false,
        };
        (maintenance, lane, eraser)
    }

    /// Ends the interval of the most frequent checkpoint without a round, if the round would not write it.
    fn skip_unchanged_checkpoint(&mut self, now: Now) {
        let may_change = !self.changed.is_empty() || self.next_upkeep <= now.mono;
        if !may_change && !self.outdated.contains(OffsetFile::HighWatermark.name()) {
            is_due(&mut self.high_watermarks_due, now, self.config.log_maintenance.high_watermark_interval);
        }
    }

    /// Whether a round could have an effect. An idle directory does not wake up a thread.
    fn has_work(&self, now: Mono) -> bool {
        let periodic =
            [self.retention_due, self.high_watermarks_due, self.recovery_points_due, self.log_starts_due];
        !self.changed.is_empty()
            || !self.deletions.is_empty()
            || self.synced_bytes >= MAX_SYNCED_BYTES
            || self.has_compacted
            || self.dir.space().is_tight()
            || self.next_upkeep <= now
            || self.journal_due.is_some_and(|due| due <= now)
            || periodic.iter().any(|due| *due <= now)
    }

    /// `now` is the time for expiry.
    fn round(&mut self, now: Now, hold: DeletionHold) {
        if self.dir.is_online() {
            self.dir.fail_if_deleted();
        }
        let replicas = self.take_due(now.mono);
        self.request_syncs(&replicas, now);
        self.note_changes(&replicas);
        self.checkpoint_synced();
        self.has_compacted =
            self.has_compacted && self.dir.is_online() && !self.write(&[OffsetFile::Cleaner]);
        // The producers of a queue may wait for the room.
        let is_urgent = |replica: &&Arc<Replica>| {
            replica.tiering().take_retention_request() || replica.queue().is_enabled()
        };
        let urgent: Vec<_> = replicas.iter().filter(is_urgent).cloned().collect();
        // Room on a nearly full disk is needed at once, also if somebody has just shortened the retention of a topic.
        let is_low = self.dir.space().is_low();
        if is_due(&mut self.retention_due, now, self.config.log_maintenance.retention_check_interval) {
            let all = self.replicas();
            self.apply_retention(RetentionRun::Periodic, &all, now, hold);
            // An early erasure loses nothing, so it needs no trusted time.
            self.request_erasures(&all, hold.now);
        } else if is_low {
            self.apply_retention(RetentionRun::LowSpace, &self.replicas(), now, hold);
        } else if !urgent.is_empty() {
            self.apply_retention(RetentionRun::Requested, &urgent, now, hold);
        }
        if !is_low && self.dir.space().is_tight() {
            self.release_table_records(now, hold);
        }
        self.checkpoint_due(now);
        if is_low {
            self.make_room(now)
        } else {
            delete_old_segments(&replicas, now)
        }
        self.delete_partitions(now);
        self.keep_journal(now.mono);
        let upkeep = |replica: &Arc<Replica>| Some((replica.id(), replica.next_maintenance()?));
        for (at, due) in replicas.iter().filter_map(upkeep) {
            self.upkeep_due.insert(at, due);
            self.next_upkeep = self.next_upkeep.min(due);
        }
    }

    /// Partitions that changed or have upkeep due, possibly with duplicates.
    fn take_due(&mut self, now: Mono) -> Vec<Arc<Replica>> {
        let mut replicas = std::mem::take(&mut self.changed);
        if self.next_upkeep <= now {
            let due = self.upkeep_due.extract_if(|_, due| *due <= now);
            replicas.extend(due.filter_map(|(at, _)| self.table.get(at).ok()));
            self.next_upkeep = self.upkeep_due.values().copied().min().unwrap_or(Mono::MAX);
        }
        replicas
    }

    fn request_syncs(&self, replicas: &[Arc<Replica>], now: Now) {
        for replica in replicas {
            if let Some(due) = replica.next_flush().filter(|due| *due <= now.mono) {
                // The lane ends only with the maintenance.
                let _ = self.syncs.send((due, replica.id()));
            }
        }
    }

    fn keep_journal(&mut self, now: Mono) {
        if !self.dir.is_online() {
            self.journal_due = None;
            return;
        }
        self.committer.release_left_file();
        if self.journal_due.is_some_and(|due| due <= now) && self.committer.expire_journal() {
            self.journal_due = None;
        }
        let due = self.journal_due.unwrap_or(now.plus(MAX_JOURNAL_AGE));
        self.journal_due = self.committer.has_journal_files().then_some(due);
    }

    fn note_changes(&mut self, replicas: &[Arc<Replica>]) {
        let has_removals = self.table.dirs_with_removals.lock().remove(&self.dir.id());
        if has_removals || !replicas.is_empty() {
            self.outdated.extend(checkpoint::ALL.iter().map(|file| file.name()));
        }
        for progress in replicas.iter().map(|replica| replica.take_progress()) {
            self.synced_bytes += progress.synced_bytes;
            self.has_compacted |= progress.has_compacted;
        }
    }

    /// Bounds the records that recovery reads: all beyond the recovery points on disk.
    fn checkpoint_synced(&mut self) {
        if self.synced_bytes >= MAX_SYNCED_BYTES && self.write(&[OffsetFile::RecoveryPoint]) {
            self.synced_bytes = 0;
        }
    }

    /// Writes the outdated checkpoints whose intervals end in this round.
    fn checkpoint_due(&mut self, now: Now) {
        let settings = &self.config.log_maintenance;
        let mut files = vec![];
        if is_due(&mut self.high_watermarks_due, now, settings.high_watermark_interval) {
            files.push(OffsetFile::HighWatermark);
        }
        if is_due(&mut self.recovery_points_due, now, settings.recovery_point_interval) {
            files.extend([OffsetFile::RecoveryPoint, OffsetFile::Cleaner]);
        }
        if is_due(&mut self.log_starts_due, now, settings.log_start_interval) {
            files.push(OffsetFile::LogStart);
        }
        files.retain(|file| self.outdated.contains(file.name()));
        if !files.is_empty() && self.write(&files) {
            self.outdated.retain(|name| files.iter().all(|file| file.name() != *name));
            self.table.start_reasons().store(&self.table, &self.dir, &self.replicas());
        }
    }

    /// Returns whether all files were written.
    fn write(&self, files: &[OffsetFile]) -> bool {
        if !self.dir.is_online() {
            return false;
        }
        let written = checkpoint::write(&self.table, &self.dir, files);
        if let Err(error) = &written {
            tracing::warn!(dir = %self.dir.path().display(), %error, "checkpoint could not be written");
        }
        written.is_ok()
    }

    /// All partitions in the directory.
    fn replicas(&self) -> Vec<Arc<Replica>> {
        self.table.all().into_iter().filter(|replica| replica.dir().id() == self.dir.id()).collect()
    }

    fn apply_retention(&self, run: RetentionRun, replicas: &[Arc<Replica>], now: Now, hold: DeletionHold) {
        if hold.is_total {
            return;
        }
        let mut tiered: Vec<_> =
            replicas.iter().filter(|replica| replica.tiering().is_tiered()).cloned().collect();
        tiered.iter().for_each(|replica| replica.expire_tiered(hold));
        // With an older log start offset, recovery would take deleted segments for remote ones.
        tiered.retain(|replica| !replica.is_log_start_checkpointed());
        checkpoint::write_starts(&self.table, &tiered);
        for replica in replicas {
            let wall = hold.time_for(|| replica.reader().view().earliest_timestamp());
            retain(replica, run, Now { wall, ..now });
        }
    }

    /// Removes the records that retention has kept for tables, before the disk rejects producers.
    fn release_table_records(&self, now: Now, hold: DeletionHold) {
        let mut replicas = self.replicas();
        replicas.retain(|replica| replica.table().is_enabled());
        self.apply_retention(RetentionRun::LowSpace, &replicas, now, hold);
        delete_old_segments(&replicas, Now { mono: Mono::MAX, ..now });
    }

    fn request_erasures(&self, replicas: &[Arc<Replica>], now: Wall) {
        let due = replicas.iter().filter(|replica| self.dir.is_online() && replica.note_log_start(now));
        let due = Vec::from_iter(due.map(|replica| replica.id()));
        if !due.is_empty() {
            self.erasures.send_replace(due);
        }
    }

    /// Deletes old segments without `file.delete.delay.ms`. A reader that opens such a file too late tries again with
    /// the newest state of the log.
    fn make_room(&self, now: Now) {
        delete_old_segments(&self.replicas(), Now { mono: Mono::MAX, ..now });
    }

    fn delete_partitions(&mut self, now: Now) {
        let is_low = self.dir.space().is_low();
        let is_due = |deletion: &mut PendingDeletion| is_low || deletion.due <= now.mono;
        for deletion in self.deletions.extract_if(.., is_due) {
            if let Err(error) = deletion.dir.run(|disk| remove_marked(disk, &deletion.path)) {
                tracing::warn!(path = %deletion.path.display(), %error, "directory of a deleted partition could not be removed");
            }
        }
    }
}

fn retain(replica: &Replica, run: RetentionRun, now: Now) {
    let mut retained = replica.retain_for(run, now);
    if retained.as_ref().is_ok_and(|retained| retained.awaits_sync) && replica.sync().is_ok() {
        retained = replica.retain_for(run, now);
    }
    replica.set_fault(LogFault::Retention, retained.as_ref().err().map(ToString::to_string));
    match retained {
        Ok(retained) if retained.segments > 0 && replica.tiering().is_tiered() => {
            let local_start = replica.local_log_start();
            tracing::debug!(partition = %replica.name(), ?retained, local_start, "retention removed local segments");
        }
        Ok(retained) if retained.segments > 0 => {
            tracing::debug!(partition = %replica.name(), ?retained, "retention deleted old segments");
        }
        Ok(_) => {}
        Err(error) => {
            tracing::warn!(partition = %replica.name(), %error, "retention failed")
        }
    }
}

fn delete_old_segments(replicas: &[Arc<Replica>], now: Now) {
    for replica in replicas {
        if let Err(error) = replica.delete_old_files(now) {
            tracing::warn!(partition = %replica.name(), %error, "files of deleted segments could not be removed");
        }
    }
}

/// True once in each interval, in the round that is nearest to its end: rounds begin a little early or late, and an
/// exact comparison would often wait for one more. Moves `due` to the next interval.
fn is_due(due: &mut Mono, now: Now, interval: Duration) -> bool {
    if now.mono < *due {
        return false;
    }
    *due = now.mono.plus(interval.saturating_sub(ROUND_INTERVAL / 2));
    true
}

/// Closes all partitions and writes all checkpoints. In directories without errors, deletes the journal and marks the
/// shutdown as clean. Waits for every directory, but one that hangs does not delay the others.
pub async fn close_all(table: &Arc<PartitionTable>, dirs: &LogDirs, broker_epoch: BrokerEpoch) {
    let close = |dir: &Arc<DirHandle>| {
        let table = table.clone();
        let dir = dir.clone();
        seam::blocking(move || close(&table, &dir, broker_epoch))
    };
    let closing: Vec<_> = dirs.all().iter().map(close).collect();
    for closed in closing {
        if let Err(error) = closed.await {
            tracing::error!(%error, "logs were not closed; they will be recovered at the next startup");
        }
    }
}

/// Like [`close_all`], for one directory. Blocks.
pub(super) fn close(table: &PartitionTable, dir: &DirHandle, broker_epoch: BrokerEpoch) {
    let replicas: Vec<_> = table.all().into_iter().filter(|replica| replica.dir().id() == dir.id()).collect();
    let closed = parallel::map(&replicas, SYNCING_THREADS, |replica| {
        let closed = replica.close();
        if let Err(error) = &closed {
            tracing::error!(
                partition = %replica.name(), %error,
                "log could not be closed; it will be recovered at the next startup"
            );
        }
        closed.is_ok()
    });
    let has_offline = table.offline().iter().any(|(_, offline)| offline.dir == dir.id());
    let is_clean = !has_offline && closed.into_iter().all(|is_closed| is_closed);
    if !dir.is_online() {
        return;
    }
    let written = checkpoint::write(table, dir, checkpoint::ALL);
    table.start_reasons().store(table, dir, &replicas);
    let mark = |()| table.committer(dir).close().and_then(|()| dir.mark_clean_shutdown(broker_epoch.0));
    let marked = if is_clean { written.and_then(mark) } else { written };
    if let Err(error) = marked {
        tracing::error!(dir = %dir.path().display(), %error, "log directory could not be marked as cleanly shut down");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Wall;

    #[test]
    fn an_interval_ends_in_a_round_that_begins_a_little_early() {
        let mut due = Mono::MIN;
        let is_due_at = |ms| {
            let now = Now { mono: Mono::from_ms(ms), wall: Wall::from_unix_ms(0) };
            is_due(&mut due, now, 2 * ROUND_INTERVAL)
        };
        assert_eq!([3, 1_002, 2_001, 3_000, 4_000].map(is_due_at), [true, false, true, false, true]);
    }
}
