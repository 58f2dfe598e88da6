//! Chooses the backup to restore.

use crate::services::backup::BackupContext;
use crate::services::backup::contents::ClusterBackup;
use crate::services::backup::error::{BackupResult, refuse};
use common::seam::bucket::BucketError;
use common::types::Uuid;
use tiered::{RemoteStore, TierError};
use transport::wire::backup::RestoreOptions;

pub(super) struct ChosenBackup {
    pub store_id: Uuid,
    pub backup: ClusterBackup,
    /// Later backups lack the topic.
    pub is_earlier: bool,
}

/// Without `--from`, only one cluster may be eligible.
pub(super) async fn choose_backup(
    cx: BackupContext<'_>,
    own: Uuid,
    options: &RestoreOptions,
) -> BackupResult<ChosenBackup> {
    let is_exact = options.backup.is_some() || options.at.is_some();
    if (options.backup.is_some() && options.at.is_some()) || (is_exact && options.is_live) {
        return refuse("use only one of --backup, --at and --live");
    }
    let mut clusters = cx.clusters(options.from.as_deref()).await?;
    if options.from.is_none() && options.topic.is_none() && options.backup.is_none() {
        clusters.retain(|id| *id != own);
    }
    let mut found = vec![];
    // A topic in a latest backup takes precedence over a deleted one of the same name.
    for is_earlier in [false, true] {
        for &store_id in &clusters {
            let backup = eligible(&cx.store.of_cluster(store_id), options, is_earlier).await?;
            found.extend(backup.map(|backup| ChosenBackup { store_id, backup, is_earlier }));
        }
        if !found.is_empty() || is_exact || options.topic.is_none() {
            break;
        }
    }
    // A new cluster can have its first users in a backup before anything is restored into it.
    if found.iter().any(|chosen| !chosen.backup.topics.is_empty()) && options.backup.is_none() {
        found.retain(|chosen| !chosen.backup.topics.is_empty());
    }
    let place = cx.place(options.from.as_deref());
    let which = match (options.backup, options.at) {
        (Some(number), _) => format!("backup {number}"),
        (None, Some(_)) => "backup as of that time".to_owned(),
        (None, None) if options.topic.is_none() => "backup of another cluster".to_owned(),
        (None, None) => "backup".to_owned(),
    };
    match (found.len(), &options.topic) {
        (1, _) => Ok(found.remove(0)),
        (0, Some(topic)) => {
            refuse(format!("no {which} {place} contains topic {topic}: see `drave backup list --all`"))
        }
        (0, None) => refuse(format!("there is no {which} {place}: see `drave backup list --all`")),
        (count, _) => {
            refuse(format!("{count} clusters have backups: choose one from `drave backup list` with --from"))
        }
    }
}

fn has_content(backup: &ClusterBackup) -> bool {
    let ClusterBackup { topics, credential_names, acls, quotas, .. } = backup;
    !(topics.is_empty() && credential_names.is_empty() && acls.is_empty() && quotas.is_empty())
}

async fn eligible(
    store: &RemoteStore,
    options: &RestoreOptions,
    searches_earlier: bool,
) -> Result<Option<ClusterBackup>, TierError> {
    let numbers = match options.backup {
        Some(number) => vec![number],
        None => store.backup_numbers().await?,
    };
    for number in numbers.into_iter().rev() {
        let backup = match ClusterBackup::load(store, number).await {
            Err(TierError::Bucket(BucketError::NotFound(_))) => continue,
            // Numbers follow the clock, so this one began too late.
            Err(TierError::Corrupt(_)) if options.at.is_some_and(|at| number as i64 > at) => continue,
            loaded => loaded?,
        };
        if options.at.is_some_and(|at| backup.time > at) {
            continue;
        }
        let is_eligible = match &options.topic {
            Some(name) => backup.topics.values().any(|topic| topic.name == *name),
            None => options.from.is_some() || options.backup.is_some() || has_content(&backup),
        };
        if is_eligible || !searches_earlier {
            return Ok(is_eligible.then_some(backup));
        }
    }
    Ok(None)
}
