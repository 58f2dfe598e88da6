//! Keeps the catalog in the metadata and the backups in the store in step, and applies the retention.

use super::BackupContext;
use super::contents::ClusterBackup;
use super::create::OnBackupProgress;
use super::error::{BackupError, BackupResult};
use common::backup_catalog::{
    BackupCatalog, BackupErasure, BackupEvent, BackupRecord, BackupRetention, BackupStage, RunningBackup,
};
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::seam::bucket::BucketError;
use common::types::{ErrorCode, Uuid, Wall};
use host::backup_broker;
use host::metadata_wait::catch_up;
use host::steps::{POLL_INTERVAL, retry_during_failover};
use metadata::controller::{PauseBackups, RecordBackupEvent};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiered::{RemoteStore, TierError};
use tokio::time::{Instant, sleep};

/// How long a backup waits for that of another broker before it supersedes it.
const MAX_WAIT: Duration = Duration::from_secs(120);

/// The latest backup that a plain restore takes without a choice. The catalog does not know it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastWholeBackup {
    number: Option<u64>,
    /// No later backup up to this one is whole.
    known_through: u64,
}

impl LastWholeBackup {
    pub fn note(&mut self, backup: &ClusterBackup) {
        if backup.is_whole() && self.number < Some(backup.number) {
            (self.number, self.known_through) = (Some(backup.number), self.known_through.max(backup.number));
        }
    }
}

impl BackupContext<'_> {
    pub(super) fn catalog(&self) -> Arc<BackupCatalog> {
        self.services.broker.metadata.image().backups.clone()
    }

    /// Afterwards the catalog includes the event.
    pub(super) async fn record(&self, event: BackupEvent) -> Result<(), TierError> {
        self.services.broker.metadata.submit(RecordBackupEvent(event)).await.map_err(TierError::Controller)
    }

    /// Reads the backups that this broker has not seen, from the latest one back to one that is whole.
    pub(super) async fn find_last_whole(&self) -> Result<(), TierError> {
        let (catalog, last_whole) = (self.catalog(), &self.services.backups.last_whole);
        let Some((latest, _)) = catalog.stored().next() else { return Ok(()) };
        for (number, _) in catalog.stored().filter(|(_, record)| record.is_complete) {
            if number <= last_whole.lock().known_through {
                break;
            }
            match ClusterBackup::load(self.store, number).await {
                Err(error) if error.is_lost_object() => {}
                loaded => {
                    let backup = loaded?;
                    last_whole.lock().note(&backup);
                }
            }
        }
        last_whole.lock().known_through = latest;
        Ok(())
    }

    /// The last whole backup remains for one more retention period.
    pub(super) fn expiry_times(&self) -> BTreeMap<u64, i64> {
        let retention = self.services.broker.backup_retention();
        let retention = retention.unwrap_or(BackupRetention::uniform(self.store.settings.delete_delay));
        let image = self.services.broker.metadata.image();
        let mut times = image.backups.expiry_times(retention, &image.backup_pauses.0);
        if let Some(time) = self.services.backups.last_whole.lock().number.and_then(|it| times.get_mut(&it)) {
            *time = time.saturating_add_unsigned(retention.daily.as_millis().try_into().unwrap_or(u64::MAX));
        }
        times
    }

    fn expiry_time(&self) -> Wall {
        let clock = self.services.broker.clock;
        clock.for_expiry(clock.now()).wall
    }
}

pub(super) async fn begin(
    cx: BackupContext<'_>,
    on_progress: OnBackupProgress<'_>,
) -> BackupResult<RunningBackup> {
    let (broker, deadline) = (&cx.services.broker, Instant::now() + MAX_WAIT);
    retry_during_failover(|| catch_up(&broker.metadata)).await?;
    loop {
        match running_elsewhere(cx) {
            Some(other) if Instant::now() < deadline => {
                on_progress(format!("waiting for the backup that broker {} is taking", other.broker));
                sleep(POLL_INTERVAL).await;
            }
            Some(other) => retry_during_failover(|| cx.record(BackupEvent::Abandoned(other.number))).await?,
            None => {
                adopt(cx).await?;
                if let Some(running) = retry_during_failover(|| take_number(cx)).await? {
                    return Ok(running);
                }
            }
        }
    }
}

/// `None` if the backup of another broker has begun first. Fails if an erasure has taken the number.
async fn take_number(cx: BackupContext<'_>) -> Result<Option<RunningBackup>, TierError> {
    let (broker, number) = (&cx.services.broker, RemoteStore::backup_number_after(cx.catalog().last_number));
    let running = RunningBackup { number, broker: broker.id, is_pinned: broker.backup_retention().is_some() };
    cx.record(BackupEvent::Begun(running)).await?;
    if cx.catalog().running == Some(running) {
        return Ok(Some(running));
    }
    running_elsewhere(cx).map(|_| None).ok_or(TierError::Controller(ErrorCode::OperationNotAttempted))
}

fn running_elsewhere(cx: BackupContext<'_>) -> Option<RunningBackup> {
    cx.services.broker.metadata.image().backup_beside(cx.services.broker.id)
}

/// The caller must ensure that this broker is taking no backup.
pub(super) async fn abandon_orphan(cx: BackupContext<'_>) -> Result<(), TierError> {
    let running = cx.catalog().running;
    match running.filter(|_| running_elsewhere(cx).is_none()) {
        Some(orphan) => cx.record(BackupEvent::Abandoned(orphan.number)).await,
        None => Ok(()),
    }
}

/// The catalog comes first, so that the store never lists a backup whose pins are released.
pub(super) async fn commit(
    cx: BackupContext<'_>,
    backup: &ClusterBackup,
    untiered: Vec<Uuid>,
) -> BackupResult<()> {
    let number = backup.number;
    let sealed = BackupEvent::Sealed { number, record: backup.record(), untiered };
    retry_during_failover(|| cx.record(sealed.clone())).await?;
    if cx.catalog().stage(number) != Some(BackupStage::Sealed) {
        return Err(BackupError::Superseded);
    }
    cx.store.put_backup(number, backup).await?;
    retry_during_failover(|| cx.record(BackupEvent::Stored(number))).await?;
    if cx.catalog().stage(number) != Some(BackupStage::Stored) {
        // The write took so long that the backup has expired.
        cx.store.delete_backup(number).await?;
        return Err(BackupError::Superseded);
    }
    Ok(())
}

/// Records the backups that only the store knows: from before an upgrade or a takeover, or from a broker that crashed.
pub(super) async fn adopt(cx: BackupContext<'_>) -> Result<(), TierError> {
    let _only = cx.services.backups.cataloguing.lock().await;
    let (image, mut backups) = (cx.services.broker.metadata.image(), vec![]);
    // Under this cluster's lease, the previous owner adds no more.
    let takeover = cx.store.owner();
    cx.store.check_writable()?;
    for number in cx.store.backup_numbers().await? {
        if image.backups.stage(number).is_some_and(|stage| stage != BackupStage::Sealed) {
            continue;
        }
        match ClusterBackup::load(cx.store, number).await {
            Err(TierError::Bucket(BucketError::NotFound(_))) if image.backups.takeover == takeover => {}
            Err(TierError::Corrupt(_)) => {
                let (time, is_pinned) =
                    (Clock::wall().unix_ms(), cx.services.broker.backup_retention().is_some());
                backups.push((
                    number,
                    BackupRecord { time, is_pinned, is_manual: true, ..BackupRecord::default() },
                ));
            }
            found => backups.push((number, found?.record())),
        }
    }
    if image.backups.takeover != takeover {
        let erasures = cx.store.erasures().await?;
        cx.record(BackupEvent::Erased(erasures)).await?;
    } else if backups.is_empty() {
        return Ok(());
    }
    cx.record(BackupEvent::Adopted { backups, takeover }).await
}

/// Sends requests only if something is due. Never returns.
pub(super) async fn clean_up(cx: BackupContext<'_>) {
    let started = Clock::wall().unix_ms();
    let backoff = RetryBackoff::new(POLL_INTERVAL);
    while record_downtime(cx, started).await.is_err() {
        backoff.wait().await;
    }
    loop {
        sleep(cx.store.settings.task_interval).await;
        let outcome = clean_up_once(cx).await;
        cx.services.backups.cleanup_failure.record(&outcome);
    }
}

/// If the backup that was due before this broker `started` is missing, the cluster counts as down since then.
async fn record_downtime(cx: BackupContext<'_>, started: i64) -> Result<(), ErrorCode> {
    let metadata = &cx.services.broker.metadata;
    catch_up(metadata).await?;
    let image = metadata.image();
    let last = image.backups.stored().map(|(_, record)| record.time).find(|time| *time < started);
    let due =
        last.map(|last| last.saturating_add_unsigned(cx.store.settings.backup_interval.as_millis() as u64));
    match due.filter(|due| *due < started) {
        Some(due) => metadata.submit(PauseBackups(due..started)).await,
        None => Ok(()),
    }
}

async fn clean_up_once(cx: BackupContext<'_>) -> Result<(), TierError> {
    if let Ok(_idle) = cx.services.backups.creating.try_lock() {
        abandon_orphan(cx).await?;
    }
    let image = cx.services.broker.metadata.image();
    if backup_broker(&image) != Some(cx.services.broker.id) || cx.store.check_writable().is_err() {
        return Ok(());
    }
    if image.known_backups().is_none() {
        return adopt(cx).await;
    }
    store_erasures(cx).await?;
    expire(cx).await?;
    release(cx).await?;
    end_erasures(cx).await
}

fn expired(cx: BackupContext<'_>) -> Vec<u64> {
    if cx.catalog().backups.len() <= 1 {
        return vec![];
    }
    let now = cx.expiry_time().unix_ms();
    cx.expiry_times().into_iter().filter(|(_, time)| *time <= now).map(|(number, _)| number).collect()
}

async fn expire(cx: BackupContext<'_>) -> Result<(), TierError> {
    if expired(cx).is_empty() {
        return Ok(());
    }
    cx.find_last_whole().await?;
    // A held backup stays listed, so that its restore can be repeated.
    let held = cx.store.held_backups(cx.expiry_time()).await?;
    // The retention may have been raised, or a later backup deleted.
    catch_up(&cx.services.broker.metadata).await.map_err(TierError::Controller)?;
    for number in expired(cx) {
        if !held.contains(&number) {
            remove(cx, number).await?;
            tracing::debug!(backup = number, "a backup has expired");
        }
    }
    Ok(())
}

/// No restore can begin afterwards.
pub(super) async fn remove(cx: BackupContext<'_>, number: u64) -> Result<(), TierError> {
    let _only = cx.services.backups.cataloguing.lock().await;
    cx.store.delete_backup(number).await?;
    cx.record(BackupEvent::Removed(number)).await
}

/// Releases the pins of the removed backups that no restore holds.
pub(super) async fn release(cx: BackupContext<'_>) -> Result<(), TierError> {
    let catalog = cx.catalog();
    let mut removed = Vec::from_iter(catalog.backups.keys().copied());
    removed.retain(|number| catalog.stage(*number) == Some(BackupStage::Removed));
    if removed.is_empty() {
        return Ok(());
    }
    let held = cx.store.held_backups(cx.expiry_time()).await?;
    removed.retain(|number| !held.contains(number));
    cx.record(BackupEvent::Released(removed)).await?;
    cx.services.tiering.pins_released();
    Ok(())
}

/// Carries out the erasures that the controller has decided with the deletion of topics.
pub(super) async fn store_erasures(cx: BackupContext<'_>) -> Result<(), TierError> {
    let catalog = cx.catalog();
    let mut decided = Vec::from_iter(catalog.erasures.keys().copied());
    decided.retain(|erasure| !catalog.erasures[erasure]);
    if !decided.is_empty() {
        let topics = decided.len();
        erase(cx, decided).await?;
        tracing::info!(topics, "erased permanently deleted topics from all backups");
    }
    Ok(())
}

pub(super) async fn erase(cx: BackupContext<'_>, erasures: Vec<BackupErasure>) -> Result<(), TierError> {
    for erasure in &erasures {
        cx.store.add_erasure(*erasure).await?;
    }
    cx.record(BackupEvent::Erased(erasures)).await?;
    cx.services.tiering.pins_released();
    Ok(())
}

async fn end_erasures(cx: BackupContext<'_>) -> Result<(), TierError> {
    let catalog = cx.catalog();
    let mut ended = Vec::from_iter(catalog.erasures.keys().copied());
    ended.retain(|erasure| !catalog.is_used(0, erasure.through));
    for erasure in &ended {
        cx.store.delete_erasure(*erasure).await?;
    }
    if ended.is_empty() { Ok(()) } else { cx.record(BackupEvent::ErasuresEnded(ended)).await }
}
