//! Chooses the cluster to restore from, and then its backup. A confirmed plan has made both choices.

use super::extent::PartitionExtent;
use crate::contents::ClusterBackup;
use crate::error::{BackupError, BackupResult};
use crate::{BackupContext, PARALLEL_PARTITIONS};
use common::seam::bucket::BucketError;
use common::types::{TopicPartition, Uuid};
use config::duration_text;
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tiered::{ObjectCheck, PartitionRestore, RemoteStore, TierError};
use transport::wire::backup::RestoreOptions;

pub(super) struct ChosenBackup {
    pub store_id: Uuid,
    pub backup: ClusterBackup,
    /// Later backups lack the topic.
    pub is_earlier: bool,
    /// The latest backup, if it is incomplete or may split transactions, and an earlier one takes its place.
    pub skipped: Option<ClusterBackup>,
}

/// Without `--from`, only one cluster may be eligible.
pub(super) async fn choose_backup(
    cx: BackupContext<'_>,
    options: &RestoreOptions,
) -> BackupResult<ChosenBackup> {
    let is_exact = options.backup.is_some() || options.at.is_some();
    if (options.backup.is_some() && options.at.is_some()) || (is_exact && options.is_live) {
        return Err(BackupError::SeveralChoices);
    }
    if let Some(plan) = &options.plan {
        let store = cx.store.of_cluster(plan.store_id);
        let Some(backup) = load(&store, plan.backup).await? else {
            return Err(BackupError::ExpiredPlan(plan.backup));
        };
        let is_default = !is_exact && !options.is_live;
        let latest = if is_default { ClusterBackup::latest(&store).await.ok().flatten() } else { None };
        let is_unfit = |it: &ClusterBackup| {
            !it.is_complete_for(options.topic.as_deref()) || options.topic.is_none() && !it.has_instant()
        };
        let skipped = latest.filter(|it| it.number > backup.number && is_unfit(it));
        return Ok(ChosenBackup { store_id: plan.store_id, backup, is_earlier: false, skipped });
    }
    let mut chosen = choose_cluster(cx, options).await?;
    if is_exact && chosen.is_earlier {
        return refuse_choice(cx, options);
    }
    let topic = options.topic.as_deref();
    if !is_exact && !options.is_live && !chosen.backup.is_complete_for(topic) {
        let store = cx.store.of_cluster(chosen.store_id);
        let is_complete = |backup: &ClusterBackup| backup.is_complete_for(topic);
        if let Some(complete) = last_before(&store, &chosen.backup, topic, is_complete).await? {
            chosen.skipped = Some(std::mem::replace(&mut chosen.backup, complete));
        }
    }
    if !is_exact && !options.is_live && topic.is_none() {
        keep_transactions_whole(cx, options, &mut chosen).await?;
    }
    Ok(chosen)
}

/// Goes back to the latest backup with an instant, unless that gives up so much that the user has to choose.
async fn keep_transactions_whole(
    cx: BackupContext<'_>,
    options: &RestoreOptions,
    chosen: &mut ChosenBackup,
) -> BackupResult<()> {
    if !chosen.backup.has_instant() {
        if !has_transaction_in_doubt(cx, options, chosen).await? {
            return Ok(());
        }
        let store = cx.store.of_cluster(chosen.store_id);
        let whole = last_before(&store, &chosen.backup, None, ClusterBackup::is_whole).await?;
        let whole = whole.ok_or(BackupError::NoInstant(chosen.backup.number))?;
        let replaced = std::mem::replace(&mut chosen.backup, whole);
        chosen.skipped.get_or_insert(replaced);
    }
    let Some(latest) = chosen.skipped.as_ref().filter(|latest| !latest.has_instant()) else { return Ok(()) };
    let (age, interval) = (age_beside(&chosen.backup, latest), latest.interval());
    if age > 2 * interval.unwrap_or(cx.store.settings.backup_interval) {
        let age = duration_text(age.as_millis() as u64);
        return Err(BackupError::OldInstant { whole: chosen.backup.number, latest: latest.number, age });
    }
    Ok(())
}

/// In whole seconds.
pub(super) fn age_beside(backup: &ClusterBackup, later: &ClusterBackup) -> Duration {
    Duration::from_secs(later.time.abs_diff(backup.time).div_ceil(1000))
}

/// Whether the restored records would have a transaction that may have ended while they were uploaded. A commit from
/// before the backup has its markers in all uploads.
async fn has_transaction_in_doubt(
    cx: BackupContext<'_>,
    options: &RestoreOptions,
    ChosenBackup { store_id, backup, .. }: &ChosenBackup,
) -> BackupResult<bool> {
    let (store, erasures) = (cx.store.of_cluster(*store_id), cx.erasures_of(*store_id).await?);
    let check = ObjectCheck::new(false, BTreeSet::new());
    let is_in_doubt = async |at: TopicPartition| -> BackupResult<bool> {
        let log = cx.remote_log(&store, &backup.topics[&at.topic].name, at);
        let found = PartitionExtent::of(backup, at, &erasures, options).point.find(&log, &check).await?;
        let plan = PartitionRestore::plan(log, &found.head, &found.lost).await?;
        // The timestamps of an open transaction, which its producer chooses, hide that of the last marker.
        Ok(plan.last_transaction.is_some_and(|time| time >= backup.time || !plan.aborted.is_empty()))
    };
    let mut partitions = vec![];
    for (&topic, saved) in backup.topics.iter().filter(|(_, saved)| backup.covers(saved)) {
        partitions
            .extend((0..saved.partitions.len() as i32).map(|partition| TopicPartition { topic, partition }));
    }
    for some in partitions.chunks(PARALLEL_PARTITIONS) {
        if try_join_all(some.iter().map(|at| is_in_doubt(*at))).await?.contains(&true) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A cluster is eligible even if only its earlier backups have the topic.
async fn choose_cluster(cx: BackupContext<'_>, options: &RestoreOptions) -> BackupResult<ChosenBackup> {
    let mut clusters = cx.clusters(options.from.as_deref()).await?;
    if options.from.is_none() && options.topic.is_none() && options.backup.is_none() {
        clusters.retain(|id| Some(*id) != cx.own_id());
    }
    let mut found = vec![];
    for store_id in clusters {
        let latest = latest_eligible(&cx.store.of_cluster(store_id), options).await?;
        found.extend(latest.map(|(backup, is_earlier)| ChosenBackup {
            store_id,
            backup,
            is_earlier,
            skipped: None,
        }));
    }
    // A new cluster can have its first users in a backup before anything is restored into it.
    if found.iter().any(|chosen| !chosen.backup.topics.is_empty()) && options.backup.is_none() {
        found.retain(|chosen| !chosen.backup.topics.is_empty());
    }
    match found.len() {
        0 => refuse_choice(cx, options),
        1 => Ok(found.remove(0)),
        count if cx.is_own_store() => Err(BackupError::SeveralClusters(count)),
        count => Err(BackupError::SeveralClustersAtUrl(count)),
    }
}

fn refuse_choice<T>(cx: BackupContext<'_>, options: &RestoreOptions) -> BackupResult<T> {
    let place = cx.place(options.from.as_deref());
    let which = match (options.backup, options.at) {
        (Some(number), _) => format!("backup {number}"),
        (None, Some(_)) => "backup as of that time".to_owned(),
        (None, None) if options.topic.is_none() && cx.is_own_store() => {
            "backup of another cluster".to_owned()
        }
        (None, None) => "backup".to_owned(),
    };
    let advice = if cx.is_own_store() {
        "see `drave backup list --all`".to_owned()
    } else {
        format!("check that node {} can read that URL", cx.services.broker.id)
    };
    match &options.topic {
        Some(topic) => Err(BackupError::NoBackupOfTopic { which, place, topic: topic.clone(), advice }),
        None => Err(BackupError::NoBackup { which, place, advice }),
    }
}

fn has_content(backup: &ClusterBackup) -> bool {
    let ClusterBackup { topics, credential_names, acls, quotas, .. } = backup;
    !(topics.is_empty() && credential_names.is_empty() && acls.is_empty() && quotas.is_empty())
}

/// `None` if it has expired.
async fn load(store: &RemoteStore, number: u64) -> Result<Option<ClusterBackup>, TierError> {
    match ClusterBackup::load(store, number).await {
        Err(TierError::Bucket(BucketError::NotFound(_))) => Ok(None),
        loaded => loaded.map(Some),
    }
}

/// Also returns whether later backups lack the topic.
async fn latest_eligible(
    store: &RemoteStore,
    options: &RestoreOptions,
) -> Result<Option<(ClusterBackup, bool)>, TierError> {
    let numbers = match options.backup {
        Some(number) => vec![number],
        None => store.backup_numbers().await?,
    };
    let mut is_earlier = false;
    for number in numbers.into_iter().rev() {
        let backup = match load(store, number).await {
            // Numbers follow the clock, so this one began too late.
            Err(error) if error.is_lost_object() && options.at.is_some_and(|at| number as i64 > at) => {
                continue;
            }
            loaded => loaded?,
        };
        let Some(backup) = backup.filter(|it| options.at.is_none_or(|at| it.time <= at)) else { continue };
        let Some(name) = &options.topic else {
            let is_named = options.from.is_some() || options.backup.is_some();
            return Ok((is_named || has_content(&backup)).then_some((backup, false)));
        };
        if backup.topics.values().any(|topic| topic.name == *name) {
            return Ok(Some((backup, is_earlier)));
        }
        is_earlier = true;
    }
    Ok(None)
}

/// The last backup before `latest` that is fit for the cluster, or for the same topic.
async fn last_before(
    store: &RemoteStore,
    latest: &ClusterBackup,
    topic: Option<&str>,
    is_fit: impl Fn(&ClusterBackup) -> bool,
) -> Result<Option<ClusterBackup>, TierError> {
    let id = latest.topics.iter().find(|(_, saved)| Some(saved.name.as_str()) == topic).map(|(id, _)| id);
    for number in store.backup_numbers().await?.into_iter().rev().filter(|number| *number < latest.number) {
        let Some(backup) = load(store, number).await? else { continue };
        // An earlier backup is no better if it lacks what the latest one has.
        let is_useful = id.map_or(!backup.topics.is_empty(), |id| {
            backup.topics.get(id).is_some_and(|it| backup.covers(it))
        });
        if !is_useful {
            return Ok(None);
        }
        if is_fit(&backup) {
            return Ok(Some(backup));
        }
    }
    Ok(None)
}
