//! `drave backup delete` and `drave backup erase`. Both report the backups that they affect.
//!
//! A backup may be the last copy of records, so both need the permission to delete their topics.

use super::contents::ClusterBackup;
use super::error::{BackupResult, refuse};
use super::jobs::Job;
use super::store_access::await_store;
use super::{BackupContext, catalog};
use crate::services::access::acls;
use crate::services::steps::retry_during_failover;
use crate::services::topics::metadata_wait::catch_up;
use common::backup_catalog::BackupErasure;
use common::types::{Offset, Uuid};
use config::is_tiered;
use metadata::change::{AclResourceType, Operation};
use metadata::features::has_format_5;
use metadata::image::AclRequester;
use std::collections::BTreeMap;
use transport::wire::backup::{BackupSummary, EraseOptions};

/// Returns the store id.
async fn prepare(cx: BackupContext<'_>, job: &Job) -> BackupResult<Uuid> {
    let metadata = &cx.services.broker.metadata;
    retry_during_failover(|| catch_up(metadata)).await?;
    if !has_format_5(&metadata.image()) {
        return refuse(
            "this requires drave.version 7: once all nodes run this release, run `drave feature upgrade`",
        );
    }
    let id = await_store(cx, job).await?;
    catalog::adopt(cx).await?;
    Ok(id)
}

fn authorize(cx: BackupContext<'_>, job: &Job, topic: &str) -> BackupResult<()> {
    let (broker, user) = (&cx.services.broker, &job.user);
    let asking =
        || AclRequester { principal: &user.principal, host: &user.host, operation: Operation::Delete };
    let image = broker.metadata.image();
    let Some(verdict) = acls::refusal(&broker.config, &image, asking(), AclResourceType::Topic, topic) else {
        return Ok(());
    };
    acls::log_refusal(asking(), AclResourceType::Topic, topic, "EraseBackup", verdict);
    refuse(format!("removing its records from backups requires the Delete permission on topic {topic:.249}"))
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
        return refuse(format!("this cluster has no backup {number}: see `drave backup list --all`"));
    }
    match ClusterBackup::load(cx.store, number).await {
        Ok(backup) => {
            let mut tiered = backup.topics.values().filter(|topic| is_tiered(&topic.configs));
            tiered.try_for_each(|topic| authorize(cx, job, &topic.name))?;
            job.report.lock().backups.push(backup.summary(id, &image));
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
    tracing::warn!(user = ?job.user.principal, backup = number, "deleted a backup");
    retry_during_failover(|| catalog::release(cx)).await?;
    if cx.catalog().stage(number).is_some() {
        job.warn("its records remain until its restore has ended, or for an hour after a partial one".into());
    }
    Ok(())
}

pub(super) async fn erase(cx: BackupContext<'_>, job: &Job, options: &EraseOptions) -> BackupResult<()> {
    let EraseOptions { topic: name, before, is_dry_run } = options;
    authorize(cx, job, name)?;
    if before.is_some_and(|offset| offset <= 0) {
        return refuse("--before requires an offset above 0");
    }
    let id = prepare(cx, job).await?;
    let image = cx.services.broker.metadata.image();
    if image.configs.is_protected(name) {
        return refuse(format!("topic {name} is protected: set drave.deletion.protection=false first"));
    }
    let mut topics = find_topics(cx, job, id, name).await?;
    let live = image.topics.by_name(name).map(|topic| topic.id);
    let latest = topics.iter().max_by_key(|(_, backups)| backups[0].time).map(|(topic, _)| *topic);
    let Some(latest) = live.or(latest) else {
        return refuse(format!("no backup of this cluster contains topic {name:.249}"));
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
    if before.is_some() {
        job.warn("a segment remains in the object store until all its records are erased".into());
    }
    if !is_dry_run {
        let (through, end) = (cx.catalog().last_number, before.unwrap_or(Offset::MAX));
        let erasures =
            Vec::from_iter(topics.keys().map(|&topic| BackupErasure { topic, through, before: end }));
        retry_during_failover(|| catalog::erase(cx, erasures.clone())).await?;
        tracing::warn!(user = ?job.user.principal, topic = %name, ?before, "erased records from all backups");
    }
    job.report.lock().backups.extend(topics.into_values().flatten());
    Ok(())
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
                    found.entry(*id).or_default().push(backup.summary(store_id, &image));
                }
            }
        }
    }
    Ok(found)
}
