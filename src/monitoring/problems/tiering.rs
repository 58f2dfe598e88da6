//! Problems of tiered storage.

use crate::api::BrokerContext;
use common::problems::Problem;
use common::seam::Clock;
use common::seam::bucket::BucketError;
use common::types::{BrokerId, Offset};
use replication::partition::replica::{BackupCopy, Replica};
use std::collections::BTreeMap;
use std::time::Duration;
use tiered::TierError;

const MIN_SLOW_BACKUP: Duration = Duration::from_secs(90);
const MIN_OVERDUE_BACKUP: Duration = Duration::from_secs(15 * 60);
const NO_UPLOADS: &str =
    "it takes no backups, and segments of tiered topics stay on disk until total retention deletes them";

pub(super) fn store(node: &BrokerContext) -> Vec<Problem> {
    let tiering = &node.services.tiering;
    let failure = tiering.store_failure().or_else(|| tiering.store.as_ref()?.any_outage());
    let unusable = failure.map(|error| {
        let summary = format!("node {} cannot use the object store: {error}{}", node.id, backlog(node));
        let problem = Problem::new(summary, NO_UPLOADS, remedy(&error));
        if matches!(error, TierError::AwaitsLease(_)) { problem.warning() } else { problem }
    });
    let unshared = tiering.sharing_failure.lasting().map(|(error, _)| {
        let summary = format!("node {} keeps uploaded segments on disk: {error}", node.id);
        Problem::new(summary, "its uploads continue, but local retention frees no space", remedy(&error))
    });
    let undeleted = tiering.deletion_failure.lasting().filter(|(error, _)| *error != TierError::Unchecked);
    let undeleted = undeleted.or_else(|| tiering.store.as_ref()?.deletion_failure.lasting());
    let undeleted = undeleted.or_else(|| node.services.backups.cleanup_failure.lasting());
    let undeleted = undeleted.map(|(error, _)| {
        let summary = format!("the object store cannot be cleaned up: {error}");
        Problem::new(summary, "deleted records and old backups remain in it", remedy(&error)).warning()
    });
    unusable.or(unshared).or(undeleted).into_iter().collect()
}

pub(super) fn backups(node: &BrokerContext) -> Vec<Problem> {
    /// Fewer are repeated without a notice.
    const MAX_WITHOUT_INSTANT: u32 = 3;
    const LOSS: &str = "a restore would lose more than the changes of one drave.backup.interval.ms";
    let (health, settings) =
        (node.services.backups.health.lock().clone(), &node.services.broker.config.remote_storage);
    let failed = health.failure.map(|summary| {
        Problem::new(
            summary,
            LOSS,
            "run `drave backup create` for the details, and again after fixing the cause",
        )
    });
    let split =
        health.without_instant.filter(|(count, _)| *count >= MAX_WITHOUT_INSTANT).map(|(count, why)| {
            let summary = format!("the last {count} backups may split transactions, because {why}");
            Problem::new(summary, LOSS, "resolve the other problems, and then run `drave backup create`")
        });
    let running = health.running_since.map(|since| since.elapsed());
    let slow = running.filter(|time| *time > settings.backup_interval.max(MIN_SLOW_BACKUP)).map(|time| {
        let summary = format!("the current backup has been running for {} s", time.as_secs());
        Problem::new(summary, LOSS, "see the upload lag in `drave disk`; raise drave.remote.storage.buffer.bytes for more parallel uploads").warning()
    });
    failed.or(split).or(slow).into_iter().collect()
}

/// Only warnings: a cluster that was stopped for a while, or has just been upgraded, is healthy.
pub(super) fn backup_policy(node: &BrokerContext) -> Vec<Problem> {
    let (services, broker) = (&node.services, &node.services.broker);
    let Some(time) =
        services.for_backups().last_complete_backup().filter(|_| services.for_backups().takes_backups())
    else {
        return vec![];
    };
    let (age, retention) = (Clock::wall().since(time), broker.backup_retention());
    let overdue = is_overdue(age, broker.config.remote_storage.backup_interval, retention.map(|it| it.hourly)).then(|| {
        Problem::new(
            format!("a backup is overdue: the last complete one is {} min old", age.as_secs() / 60),
            "a restore can lose all later changes, and that backup does not expire until another one is complete",
            "run `drave backup create`, and check drave.backup.interval.ms",
        )
    });
    let unpinned = retention.is_none().then(|| {
        Problem::new(
            "backups have no retention",
            "records that are deleted from a topic, even by mistake, also leave its backups",
            "run `drave config set node default drave.backup.retention.ms=1d`; deleted records then remain that \
             much longer in the object store",
        )
    });
    overdue.into_iter().chain(unpinned).map(Problem::warning).collect()
}

pub(super) fn interrupted_restores(node: &BrokerContext) -> Vec<Problem> {
    let problem = |topic: String| {
        let remedy = "repeat `drave backup restore`, or delete the topic";
        let summary = format!("the restore of topic {topic} was interrupted");
        Problem::new(summary, "it lacks records, and accepts none from producers", remedy).topic(&topic)
    };
    node.services.for_backups().interrupted_restores().into_iter().map(problem).collect()
}

/// Only a warning once a later backup is intact.
pub(super) fn damaged_backups(node: &BrokerContext) -> Vec<Problem> {
    let catalog = node.services.broker.metadata.image().backups.clone();
    let Some(&last) = catalog.damaged.last().filter(|_| node.services.for_backups().takes_backups()) else {
        return vec![];
    };
    let problem = Problem::new(
        format!("backup {last} has failed its verification"),
        "a restore from it may lack records",
        format!("run `drave backup create`; `drave backup verify --backup {last}` names the faults"),
    );
    let is_replaced = catalog
        .stored()
        .any(|(number, record)| number > last && record.is_complete && record.verified_at.is_some());
    vec![if is_replaced { problem.warning() } else { problem }]
}

/// Without periodic backups, one is due when the last one has outlived its retention.
fn is_overdue(age: Duration, interval: Duration, retention: Option<Duration>) -> bool {
    let limit = if interval.is_zero() { retention } else { Some(interval.saturating_mul(3)) };
    limit.is_some_and(|limit| age > limit.max(MIN_OVERDUE_BACKUP))
}

/// The first problem of each kind in each topic: an outage affects all partitions alike.
pub(super) fn topics(node: &BrokerContext) -> Vec<Problem> {
    let (mut first, backlog) = (BTreeMap::new(), backlog(node));
    for replica in node.services.broker.tiered_replicas() {
        let no_store = (replica.tiering().is_tiered() && node.services.tiering.store.is_none()).then(|| {
            Problem::new(
                format!("{} uses tiered storage, but node {} has no object store", replica.topic(), node.id),
                "it can neither upload its records nor read the uploaded ones",
                "set drave.remote.storage.url and restart the broker",
            )
        });
        for problem in [
            no_store,
            failed_task(node.id, &replica, &backlog),
            failed_read(node.id, &replica),
            failed_compaction(&replica),
            unreadable_manifest(&replica),
        ]
        .into_iter()
        .flatten()
        {
            first.entry((replica.topic().clone(), problem.consequence.clone())).or_insert(problem);
        }
    }
    first.into_iter().map(|((topic, _), problem)| problem.topic(&topic)).collect()
}

/// The end of a summary, with the urgency of failed uploads.
fn backlog(node: &BrokerContext) -> String {
    let bytes: u64 = node.services.broker.tier_usage().values().map(|usage| usage.lag_bytes).sum();
    if bytes == 0 {
        return String::new();
    }
    let forecast = node.services.activity.lock().forecast(&node.dirs);
    let full =
        forecast.map(|(_, time)| format!(", and its disk will be full in about {} min", time.as_secs() / 60));
    format!("; the node has up to {} MiB to upload{}", bytes.div_ceil(1 << 20), full.unwrap_or_default())
}

fn failed_task(node: BrokerId, replica: &Replica, backlog: &str) -> Option<Problem> {
    // The backup reports the failed uploads of an untiered topic, which needs the store for nothing else.
    let tiering =
        Some(replica.tiering()).filter(|it| it.is_tiered() || it.backup_copy() == BackupCopy::Kept)?;
    let (error, time) = tiering.remote_log()?.failure.lasting()?;
    let summary = format!(
        "tiering of {} has been failing on node {node} for {} s: {error}{backlog}",
        replica.name(),
        time.as_secs()
    );
    match &error {
        TierError::Unchecked => None,
        TierError::Gap(offsets) => Some(Problem::new(
            summary,
            "consumers stop at these offsets, and uploads have stopped",
            loss_remedy(replica, offsets.end),
        )),
        TierError::Replaced(_) => Some(Problem::new(
            summary,
            "consumers of its remote records receive KAFKA_STORAGE_ERROR and retry",
            "move the clients to the cluster with the lease, or stop that cluster and run `drave backup take-over`",
        )),
        _ => Some(Problem::new(summary, NO_UPLOADS, remedy(&error))),
    }
}

fn failed_compaction(replica: &Replica) -> Option<Problem> {
    let (error, _) = replica
        .tiering()
        .remote_log()?
        .compaction_failure
        .lasting()
        .filter(|_| replica.published_offsets().leads)?;
    let summary = format!("compaction of {} in the object store has failed: {error}", replica.name());
    Some(Problem::new(summary, "replaced and deleted values remain readable", remedy(&error)))
}

fn unreadable_manifest(replica: &Replica) -> Option<Problem> {
    let (error, _) = replica
        .tiering()
        .remote_log()?
        .manifest_failure
        .lasting()
        .filter(|_| replica.published_offsets().leads)?;
    let summary = format!("a backup of {} cannot be read: {error}", replica.name());
    let consequence = "the partition's deleted records remain in the object store until that backup expires";
    Some(Problem::new(summary, consequence, remedy(&error)).warning())
}

fn failed_read(node: BrokerId, replica: &Replica) -> Option<Problem> {
    let (error, end) = replica
        .tiering()
        .remote_log()?
        .read_failure()
        .filter(|(_, end)| *end > replica.published_offsets().log_start)?;
    let remedy = if error.is_lost_object() { loss_remedy(replica, end) } else { remedy(&error).into() };
    let summary =
        format!("node {node} cannot read records of {} from the object store: {error}", replica.name());
    Some(Problem::new(summary, "consumers of these records receive KAFKA_STORAGE_ERROR and retry", remedy))
}

fn loss_remedy(replica: &Replica, end: Offset) -> String {
    format!(
        "check drave.remote.storage.url and the bucket's lifecycle rules, and restore the objects; to give up these \
         and all earlier records, delete the records of {} before offset {end} with kafka-delete-records",
        replica.name()
    )
}

fn remedy(error: &TierError) -> &'static str {
    match error {
        TierError::IgnoresConditions => {
            "use a store that supports If-Match and If-None-Match, and restart the broker"
        }
        TierError::OtherCluster(_) => {
            "a copy may go on reading; if this cluster replaces the other one, run `drave backup restore` on empty \
             nodes, or `drave backup take-over`"
        }
        TierError::CopiedDirectories => {
            "start a broker that has its original directories; if there is none and this cluster replaces the \
             original, run `drave backup take-over`"
        }
        TierError::AwaitsLease(_) => {
            "wait: uploads and backups resume unless another cluster renews the lease"
        }
        TierError::Controller(_) => "check the controller quorum",
        TierError::Compaction(_) => "copy the topic to a new one with `drave topic copy`",
        TierError::OtherStore => {
            "correct drave.remote.storage.url, or copy all objects of the earlier store there"
        }
        TierError::NotShared(_) => {
            "set the same drave.remote.storage.url and valid credentials on all nodes, and start that broker if it \
             is down; a directory must be on a shared file system"
        }
        TierError::Fenced(_) => {
            "check that this broker reaches the controller, and that no copy of the cluster runs"
        }
        TierError::Diverged(_) => "copy the topic to a new one with `drave topic copy`",
        TierError::Local(_) | TierError::RoleChanged => "check the problems of this replica and its disk",
        TierError::Bucket(BucketError::Archived(_)) => {
            "restore the object from the archive, and remove the bucket's rule that archives objects"
        }
        _ if error.is_lost_object() => "restore the object, and check the bucket's lifecycle rules",
        _ => {
            "check the object store, the network, and the credentials and their permissions; the broker retries"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_overdue_after_three_intervals_or_else_after_its_retention() {
        let minutes = |count: u64| Duration::from_secs(count * 60);
        for (interval, retention, limit) in [(1, None, 15), (60, Some(5), 180), (0, Some(600), 600)] {
            let at = |age| is_overdue(minutes(age), minutes(interval), retention.map(minutes));
            assert_eq!([limit, limit + 1].map(at), [false, true], "{interval}");
        }
        assert!(!is_overdue(Duration::MAX, Duration::ZERO, None));
    }
}
