//! `drave backup delete` and `drave backup erase`. Both report the backups that they affect.
//!
//! A backup may be the last copy of records, so both need the permission to delete their topics.

use super::contents::ClusterBackup;
use super::error::{BackupError, BackupResult};
use super::jobs::Job;
use super::store_access::await_store;
use super::{BackupContext, catalog};
use common::backup_catalog::BackupErasure;
use common::problems::abridged;
use common::seam::Clock;
use common::types::{Offset, Uuid, counted};
use config::is_tiered;
use host::acls;
use host::metadata_wait::catch_up;
use host::steps::retry_during_failover;
use metadata::change::{AclResourceType, Operation};
use metadata::features;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::kafka_uuid;
use tokio::time::sleep;
use transport::wire::backup::{BackupSummary, EraseOptions, VERSIONS_REMAIN};

/// A running cluster renews its lease every 10 s, and stops writing 34 s after the last renewal.
const SILENCE_WITH_LEASE: Duration = Duration::from_secs(40);
/// Another cluster in the store may be below `drave.version` 7. It renews its tokens every five minutes by default.
const SILENCE_WITHOUT_LEASE: Duration = Duration::from_mins(11);

/// Returns the store id.
async fn prepare(cx: BackupContext<'_>, job: &Job) -> BackupResult<Uuid> {
    let metadata = &cx.services.broker.metadata;
    retry_during_failover(|| catch_up(metadata)).await?;
    let id = await_store(cx, job).await?;
    catalog::adopt(cx).await?;
    if cx.store.is_versioned() {
        job.warn(VERSIONS_REMAIN.into());
    }
    Ok(id)
}

fn authorize(cx: BackupContext<'_>, job: &Job, topic: &str) -> BackupResult<()> {
    let (broker, user) = (&cx.services.broker, &job.user);
    let asking = user.asking(Operation::Delete);
    let image = broker.metadata.image();
    let Some(verdict) = acls::refusal(&broker.config, &image, asking, AclResourceType::Topic, topic) else {
        return Ok(());
    };
    acls::log_refusal(
        acls::absent_client(&user.alone()),
        Operation::Delete,
        AclResourceType::Topic,
        topic,
        "EraseBackup",
        verdict,
    );
    Err(BackupError::Forbidden {
        action: "removing its records from backups",
        operation: Operation::Delete,
        topic: topic.into(),
    })
}

pub(super) async fn delete(
    cx: BackupContext<'_>,
    job: &Job,
    number: u64,
    is_dry_run: bool,
) -> BackupResult<()> {
    let id = prepare(cx, job).await?;
    let image = cx.services.broker.metadata.image();
    if image.backups.stage(number).is_none() {
        return Err(BackupError::UnknownNumber(number));
    }
    match ClusterBackup::load(cx.store, number).await {
        Ok(backup) => {
            let mut covered = backup.topics.values().filter(|topic| backup.covers(topic));
            covered.try_for_each(|topic| authorize(cx, job, &topic.name))?;
            let summary = with_expiry(backup.summary(id, &image), cx.expiry_times().get(&number));
            job.report.lock().backups.push(summary);
        }
        Err(error) if error.is_lost_object() => job.warn(format!("backup {number} cannot be read: {error}")),
        Err(error) => return Err(error.into()),
    }
    if !image.backups.stored().any(|(other, record)| other != number && record.is_complete) {
        job.warn("no other complete backup remains: run `drave backup create`".into());
    }
    if let Some((heir, _)) = image.backups.stored().find(|(_, record)| record.inherited.contains(&number)) {
        job.warn(format!("its records remain as long as backup {heir}, which uses some of them"));
    }
    if is_dry_run {
        return Ok(());
    }
    retry_during_failover(|| catalog::remove(cx, number)).await?;
    retry_during_failover(|| catalog::release(cx)).await?;
    if cx.catalog().stage(number).is_some() {
        job.warn("its records remain until its restore has ended, or for an hour after a partial one".into());
    }
    Ok(())
}

/// Reports the cluster's latest backup.
pub(super) async fn delete_cluster(
    cx: BackupContext<'_>,
    job: &Job,
    name: &str,
    is_dry_run: bool,
) -> BackupResult<()> {
    let own = prepare(cx, job).await?;
    let Some(id) = kafka_uuid::decode(name) else { return Err(BackupError::UnknownCluster(name.into())) };
    if id == own {
        return Err(BackupError::OwnCluster);
    }
    let Some((silence, has_lease)) = cx.store.silence_of(id).await? else {
        return Err(BackupError::UnknownCluster(name.into()));
    };
    let other = cx.store.of_cluster(id);
    match ClusterBackup::latest(&other).await {
        Ok(Some(backup)) => {
            backup.topics.values().try_for_each(|topic| authorize(cx, job, &topic.name))?;
            check_restored(cx, job, &backup)?;
            let tiered = backup.topics.values().filter(|topic| is_tiered(&topic.configs));
            let tiered = Vec::from_iter(tiered.map(|topic| topic.name.clone()));
            if !tiered.is_empty() {
                job.warn(format!(
                    "that cluster's disks lack the older records of its tiered topics: {}",
                    abridged(&tiered)
                ));
            }
            job.report.lock().backups.push(backup.summary(id, &cx.services.broker.metadata.image()));
        }
        Err(error) if !error.is_lost_object() => return Err(error.into()),
        _ => job.warn(format!("cluster {name} has no readable backup")),
    }
    if !cx.catalog().stored().any(|(_, record)| record.is_complete) {
        job.warn("this cluster has no complete backup of its own: run `drave backup create`".into());
    }
    if !other.held_backups(Clock::wall()).await?.is_empty() {
        return Err(BackupError::Held);
    }
    if is_dry_run {
        return Ok(());
    }
    await_stop(cx, job, id, if has_lease { SILENCE_WITH_LEASE } else { SILENCE_WITHOUT_LEASE }, silence)
        .await?;
    Ok(cx
        .store
        .delete_cluster(id, &|left| job.set_progress(format!("deleting {}", counted(left, "object"))))
        .await?)
}

/// Warns of the topics of another cluster's backup that this cluster has not restored.
fn check_restored(cx: BackupContext<'_>, job: &Job, backup: &ClusterBackup) -> BackupResult<()> {
    let (image, mut missing) = (cx.services.broker.metadata.image(), backup.topics.clone());
    for topic in image.topics.iter() {
        let source = topic.origin.as_ref().and_then(|origin| missing.remove(&origin.source));
        if let Some(source) = source.filter(|_| topic.is_loading()) {
            return Err(BackupError::UnfinishedRestore(source.name));
        }
    }
    let names = Vec::from_iter(missing.into_values().map(|topic| topic.name));
    if !names.is_empty() {
        job.warn(format!(
            "this cluster has not restored {}, so this may delete the only copy",
            abridged(&names)
        ));
    }
    Ok(())
}

/// Waits until a cluster, which has written nothing for `silence`, has done so for the `needed` time.
async fn await_stop(
    cx: BackupContext<'_>,
    job: &Job,
    id: Uuid,
    needed: Duration,
    mut silence: Duration,
) -> BackupResult<()> {
    while let Some(rest) = needed.checked_sub(silence) {
        job.set_progress(format!("checking that the cluster has stopped: {} s left", rest.as_secs()));
        // Times in a listing can have whole seconds.
        let pause = rest.clamp(Duration::from_secs(4), SILENCE_WITH_LEASE / 4);
        sleep(pause).await;
        let before =
            std::mem::replace(&mut silence, cx.store.silence_of(id).await?.map_or(Duration::MAX, |it| it.0));
        if silence < before + pause / 2 {
            return Err(BackupError::RunningCluster);
        }
    }
    Ok(())
}

pub(super) async fn erase(cx: BackupContext<'_>, job: &Job, options: &EraseOptions) -> BackupResult<()> {
    let EraseOptions { topic: name, before, is_dry_run } = options;
    authorize(cx, job, name)?;
    if before.is_some_and(|offset| offset <= 0) {
        return Err(BackupError::InvalidOffset);
    }
    let id = prepare(cx, job).await?;
    let image = cx.services.broker.metadata.image();
    if image.configs.is_protected(name) {
        return Err(BackupError::Protected(name.clone()));
    }
    let mut topics = find_topics(cx, job, id, name).await?;
    let live = image.topics.by_name(name).map(|topic| topic.id);
    let latest = topics.iter().max_by_key(|(_, backups)| backups[0].time).map(|(topic, _)| *topic);
    let Some(latest) = live.or(latest) else {
        return Err(BackupError::UnknownTopic(name.clone()));
    };
    // The running backup may contain it.
    topics.entry(latest).or_default();
    if before.is_some() && topics.len() > 1 {
        job.warn(format!(
            "backups also contain earlier topics named {name}, to which --before does not apply"
        ));
        topics.retain(|topic, _| *topic == latest);
    }
    if topics.keys().any(|topic| image.topics.is_kept(*topic)) {
        job.warn(format!(
            "the records that topic {name} itself still has remain, and later backups include them"
        ));
    }
    if before.is_some() && !features::has_segment_remainders(&image) {
        job.warn("the segment with that offset stays whole until you run `drave feature upgrade`".into());
    }
    if !is_dry_run {
        let (known, end) = (cx.catalog(), before.unwrap_or(Offset::MAX));
        // Replicas tell a new erasure from the last one by its number.
        let is_taken = known.erasures.keys().any(|erasure| erasure.through == known.last_number);
        let through = known.last_number + u64::from(is_taken);
        let erasures =
            Vec::from_iter(topics.keys().map(|&topic| BackupErasure { topic, through, before: end }));
        retry_during_failover(|| catalog::erase(cx, erasures.clone())).await?;
    }
    job.report.lock().backups.extend(topics.into_values().flatten());
    Ok(())
}

fn with_expiry(mut summary: BackupSummary, time: Option<&i64>) -> BackupSummary {
    summary.details.expires_at = time.copied();
    summary
}

/// The topics with this name, each with its backups, the latest first.
async fn find_topics(
    cx: BackupContext<'_>,
    job: &Job,
    store_id: Uuid,
    name: &str,
) -> BackupResult<BTreeMap<Uuid, Vec<BackupSummary>>> {
    let (image, mut found) = (cx.services.broker.metadata.image(), BTreeMap::<_, Vec<_>>::new());
    let numbers = Vec::from_iter(image.backups.stored().map(|(number, _)| number));
    let expiry_times = cx.expiry_times();
    for (nth, &number) in numbers.iter().enumerate() {
        job.set_progress(format!("reading backup {} of {}", nth + 1, numbers.len()));
        match ClusterBackup::load(cx.store, number).await {
            Err(error) if error.is_lost_object() => {
                job.warn(format!(
                    "backup {number} may keep an earlier topic of this name; delete it: {error}"
                ));
            }
            loaded => {
                let backup = loaded?;
                if let Some((id, _)) = backup.topics.iter().find(|(_, topic)| topic.name == name) {
                    let summary = with_expiry(backup.summary(store_id, &image), expiry_times.get(&number));
                    found.entry(*id).or_default().push(summary);
                }
            }
        }
    }
    Ok(found)
}
