//! `drave backup verify`. It only reads the store, and records the outcome for this cluster's backups in the catalog.

use super::contents::{ClusterBackup, TopicBackup, UNKNOWN_START};
use super::error::{BackupError, BackupResult};
use super::jobs::Job;
use super::{BackupContext, PARALLEL_PARTITIONS, describe_losses};
use common::backup_catalog::{BackupErasure, BackupEvent, BackupStage, MAX_CORRUPT};
use common::seam::Clock;
use common::seam::bucket::BucketError;
use common::types::{Offset, TopicPartition, Uuid};
use config::has_internal_name;
use futures_util::future::try_join_all;
use host::steps::retry_during_failover;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::sync::Mutex;
use tiered::{ManifestRef, ObjectCheck, RemoteStore, RestoreExtent, RestoreLoss, TierError};
use transport::wire::backup::{BackupVerifyOptions, VerifiedTopic};

/// The failures, and the warnings, that are described for each backup.
const MAX_LINES: usize = 100;

struct Verification<'a> {
    cx: BackupContext<'a>,
    job: &'a Job,
    store_id: Uuid,
    source: Arc<RemoteStore>,
    is_recorded: bool,
    check: ObjectCheck,
    /// The latest outcome for each partition, since successive backups share the manifests of idle ones.
    previous: Mutex<BTreeMap<TopicPartition, PartitionOutcome>>,
}

#[derive(Clone)]
struct PartitionOutcome {
    /// The manifest, the end of its erased records, and whether it is pinned.
    of: Option<(ManifestRef, Offset, bool)>,
    objects: usize,
    bytes: u64,
    faults: usize,
    failure: Option<String>,
    /// Its failure is only that an unpinned backup has not outlasted a deletion.
    is_outdated: bool,
    warnings: Vec<String>,
}

#[derive(Default)]
struct BackupOutcome {
    topics: Vec<VerifiedTopic>,
    failures: Vec<String>,
    /// How many of the failures are those of outdated partitions.
    outdated: usize,
    /// They fail the command, but are no damage.
    gaps: Vec<String>,
    warnings: Vec<String>,
}

pub(super) async fn verify(
    cx: BackupContext<'_>,
    job: &Job,
    options: &BackupVerifyOptions,
) -> BackupResult<()> {
    let (store_id, numbers) = choose_cluster(cx, options).await?;
    let image = cx.services.broker.metadata.image();
    let is_recorded = cx.own_id() == Some(store_id);
    let suspects = if is_recorded { image.backups.corrupt.clone() } else { BTreeSet::new() };
    let (source, check) = (cx.store.of_cluster(store_id), ObjectCheck::new(options.is_deep, suspects));
    let run = Verification { cx, job, store_id, source, is_recorded, check, previous: Mutex::default() };
    let (count, mut has_verified) = (if options.is_all { numbers.len() } else { 1 }, false);
    for (nth, number) in numbers.into_iter().rev().take(count).enumerate() {
        let label = format!("verifying backup {} of {count}", nth + 1);
        match job.checking(&label, &run.check, run.backup(number)).await? {
            Some(outcome) => {
                has_verified = true;
                run.conclude(number, outcome).await;
            }
            None => job.warn(format!("backup {number} has expired or was deleted during the verification")),
        }
    }
    let has_failed = job.report.lock().verified.iter().any(|topic| topic.faults > 0);
    if has_failed && !is_recorded {
        job.warn(
            "later backups replace corrupt objects only once their own cluster has verified them".into(),
        );
    } else if has_failed && cx.catalog().corrupt.len() >= MAX_CORRUPT {
        job.warn(format!(
            "the cluster keeps track of only {MAX_CORRUPT} corrupt objects: take a backup, and verify again"
        ));
    }
    if has_verified { Ok(()) } else { Err(BackupError::NothingVerified) }
}

/// Returns the numbers of its backups too. A cluster without topics may have been started only to verify another.
async fn choose_cluster(
    cx: BackupContext<'_>,
    options: &BackupVerifyOptions,
) -> BackupResult<(Uuid, Vec<u64>)> {
    let (image, from) = (cx.services.broker.metadata.image(), options.from.as_deref());
    let mut clusters = cx.clusters(from).await?;
    let has_topics = image.topics.iter().any(|topic| !has_internal_name(&topic.name));
    let means_own = cx.is_own_store() && has_topics && from.is_none() && options.backup.is_none();
    clusters.retain(|id| !means_own || Some(*id) == image.store_id());
    let mut found = vec![];
    for id in clusters {
        let mut numbers = cx.store.of_cluster(id).backup_numbers().await?;
        // Otherwise an earlier backup would pass in place of one whose object is lost.
        if has_current_catalog(cx, id) {
            numbers.extend(image.backups.stored().map(|(number, _)| number));
            numbers.sort();
            numbers.dedup();
        }
        numbers.retain(|number| options.backup.is_none_or(|chosen| chosen == *number));
        if !numbers.is_empty() {
            found.push((id, numbers));
        }
    }
    if found.len() > 1 && options.backup.is_none() {
        found.retain(|(id, _)| Some(*id) != cx.own_id());
    }
    match found.len() {
        1 => Ok(found.remove(0)),
        0 if means_own => Err(BackupError::NoOwnBackup),
        0 => Err(BackupError::NoSuchBackup { place: cx.place(from) }),
        count => Err(BackupError::SeveralClusters(count)),
    }
}

/// Without the lease, another cluster may be expiring the backups.
fn has_current_catalog(cx: BackupContext<'_>, store_id: Uuid) -> bool {
    cx.own_id() == Some(store_id) && cx.store.check_writable().is_ok()
}

impl Verification<'_> {
    /// `None` if the backup no longer exists. A hold would need write access.
    async fn backup(&self, number: u64) -> Result<Option<BackupOutcome>, TierError> {
        let mut outcome = BackupOutcome::default();
        let backup = match ClusterBackup::load(&self.source, number).await {
            Err(TierError::Bucket(BucketError::NotFound(_))) => {
                // A removal deletes the object before it updates the catalog.
                let _settled = self.cx.services.backups.cataloguing.lock().await;
                let is_lost = has_current_catalog(self.cx, self.store_id)
                    && self.cx.catalog().stage(number) == Some(BackupStage::Stored);
                outcome.failures.push("its object is missing: check the bucket's lifecycle rules".into());
                return Ok(is_lost.then_some(outcome));
            }
            Err(error @ TierError::Corrupt(_)) => {
                return Ok(Some(BackupOutcome { failures: vec![error.to_string()], ..outcome }));
            }
            loaded => loaded?,
        };
        outcome.gaps.extend(backup.gaps.iter().map(|gap| format!("it is incomplete: {gap}")));
        outcome.warnings.extend(backup.extension.is_none().then(|| UNKNOWN_START.to_owned()));
        let erasures = self.cx.erasures_of(self.store_id).await?;
        for (id, topic) in &backup.topics {
            if backup.covers(topic) {
                self.topic(&backup, &erasures, (*id, topic), &mut outcome).await?;
            }
        }
        if !outcome.failures.is_empty() && !self.source.backup_numbers().await?.contains(&number) {
            return Ok(None);
        }
        let mut summary = backup.summary(self.store_id, &self.cx.services.broker.metadata.image());
        summary.details.verified_at =
            (outcome.failures.is_empty() && outcome.gaps.is_empty()).then(|| Clock::wall().unix_ms());
        self.job.report.lock().backups.push(summary);
        Ok(Some(outcome))
    }

    async fn topic(
        &self,
        backup: &ClusterBackup,
        erasures: &[BackupErasure],
        (id, topic): (Uuid, &TopicBackup),
        outcome: &mut BackupOutcome,
    ) -> Result<(), TierError> {
        let mut row = VerifiedTopic {
            topic: topic.name.clone(),
            partitions: topic.partitions.len(),
            ..VerifiedTopic::default()
        };
        for some in Vec::from_iter(0..topic.partitions.len() as i32).chunks(PARALLEL_PARTITIONS) {
            let checks = some
                .iter()
                .map(|&partition| self.partition(backup, erasures, TopicPartition { topic: id, partition }));
            for found in try_join_all(checks).await? {
                row.objects += found.objects;
                row.bytes += found.bytes;
                row.faults += found.faults;
                outcome.failures.extend(found.failure);
                outcome.outdated += usize::from(found.is_outdated);
                outcome.warnings.extend(found.warnings);
            }
        }
        outcome.topics.push(row);
        Ok(())
    }

    async fn partition(
        &self,
        backup: &ClusterBackup,
        erasures: &[BackupErasure],
        at: TopicPartition,
    ) -> Result<PartitionOutcome, TierError> {
        let extent = if backup.record().is_pinned { RestoreExtent::OwnObjects } else { RestoreExtent::Saved };
        let (point, topic) = (backup.restore_point(at, erasures, extent), &backup.topics[&at.topic].name);
        let of = point.manifest.map(|manifest| (manifest, point.erased_end, point.is_pinned));
        let known = self.previous.lock().get(&at).filter(|known| of.is_some() && known.of == of).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let found = point.find(&self.cx.remote_log(&self.source, topic, at), &self.check).await?;
        let name = format!("{topic}-{}", at.partition);
        let is_deleted = self.cx.services.broker.metadata.image().topics.by_id(at.topic).is_none();
        let outcome = PartitionOutcome {
            of,
            objects: found.head.segments.len(),
            bytes: found.head.segments.iter().map(|segment| segment.bytes).sum(),
            faults: found.losses.len(),
            failure: describe_losses(&name, &found),
            is_outdated: !point.is_pinned
                && found.losses.iter().any(|loss| is_deleted || *loss == RestoreLoss::Unpinned),
            warnings: found.caveats.iter().map(|caveat| format!("{name}: {caveat}")).collect(),
        };
        self.previous.lock().insert(at, outcome.clone());
        Ok(outcome)
    }

    async fn conclude(&self, number: u64, outcome: BackupOutcome) {
        let verdict = match outcome.failures.first() {
            None if !outcome.gaps.is_empty() => None,
            None => Some(BackupEvent::Verified { number, time: Clock::wall().unix_ms() }),
            // Routine deletions are not a problem of the cluster.
            Some(_) if outcome.outdated == outcome.failures.len() => None,
            Some(first) => {
                tracing::warn!(backup = number, %first, "a backup has failed its verification");
                Some(BackupEvent::Damaged(number))
            }
        };
        self.report(number, outcome);
        if self.is_recorded {
            for event in verdict.into_iter().chain([self.check.to_event()]) {
                let recorded = retry_during_failover(|| self.cx.record(event.clone())).await;
                self.job.check("recording the verification", recorded.map_err(Into::into));
            }
        }
    }

    /// A topic's row describes the latest of the backups in which it has the most faults.
    fn report(&self, number: u64, outcome: BackupOutcome) {
        let lines = |mut lines: Vec<String>| {
            let more = lines.len().saturating_sub(MAX_LINES);
            lines.truncate(MAX_LINES);
            lines.extend((more > 0).then(|| format!("and {more} more")));
            lines.into_iter().map(move |line| format!("backup {number}: {line}"))
        };
        let mut report = self.job.report.lock();
        report.failures.extend(lines([outcome.failures, outcome.gaps].concat()));
        report.warnings.extend(lines(outcome.warnings));
        report.verified.extend(outcome.topics);
        report.verified.sort_by(|a, b| a.topic.cmp(&b.topic).then(b.faults.cmp(&a.faults)));
        report.verified.dedup_by(|a, b| a.topic == b.topic);
    }
}
