//! The operations that `drave backup` starts and polls. They continue if the command is interrupted.

use super::contents::ClusterBackup;
use super::create::BackupCause;
use super::error::{BackupError, BackupResult};
use super::source::BackupSource;
use super::store_access::{await_store, take_over};
use super::{BackupContext, BackupServices, abridged, create, erasure, restore, verify};
use common::audit::{AuditEvent, AuditOutcome};
use common::seam::bucket::BucketError;
use common::types::{ErrorCode, Uuid};
use futures_util::stream::{FuturesUnordered, StreamExt};
use host::steps::POLL_INTERVAL;
use metadata::principals::PresentUser;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::kafka_uuid;
use storage::sync::Mutex;
use tiered::{ObjectCheck, TierError};
use tokio::sync::Notify;
use tokio::time::timeout;
use transport::wire::backup::{BackupOperation, BackupReport, BackupVerifyOptions, RestoreOptions};

/// Including the finished ones, whose reports remain until their room is needed.
const MAX_JOBS: usize = 16;

#[derive(Default)]
pub struct BackupJobs {
    all: Mutex<Vec<Arc<Job>>>,
    new: Mutex<Vec<Arc<Job>>>,
    has_new: Notify,
}

pub(super) struct Job {
    operation: BackupOperation,
    pub user: PresentUser,
    /// `None` if the operation changes nothing.
    change: Option<AuditEvent>,
    pub report: Mutex<BackupReport>,
}

impl BackupJobs {
    /// Joins the same operation of this user if it is a restore that is still running.
    pub fn start(
        &self,
        operation: BackupOperation,
        user: PresentUser,
        change: Option<AuditEvent>,
    ) -> Result<BackupReport, ErrorCode> {
        let mut all = self.all.lock();
        let is_same = |job: &&Arc<Job>| {
            without_plan(&job.operation) == without_plan(&operation)
                && job.user.principal == user.principal
                && !job.is_done()
        };
        if let (BackupOperation::Restore(_), Some(running)) = (&operation, all.iter().find(is_same)) {
            return Ok(running.poll());
        }
        if all.len() >= MAX_JOBS {
            let oldest =
                all.iter().position(|job| job.is_done()).ok_or(ErrorCode::ThrottlingQuotaExceeded)?;
            all.remove(oldest);
        }
        let report = BackupReport {
            job: Uuid::new_v4(),
            progress: "reading the object store".into(),
            ..BackupReport::default()
        };
        let job = Arc::new(Job { operation, user, change, report: Mutex::new(report.clone()) });
        all.push(job.clone());
        self.new.lock().push(job);
        self.has_new.notify_one();
        Ok(report)
    }

    pub fn poll(&self, id: Uuid, principal: &str) -> Option<BackupReport> {
        let mut all = self.all.lock();
        let place =
            all.iter().position(|job| job.report.lock().job == id && job.user.principal == principal)?;
        // The report of a long job must not be the first to go when it is done.
        all[place..].rotate_left(1);
        all.last().map(|job| job.poll())
    }

    pub(super) async fn run(&self, services: BackupServices<'_>) {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = self.has_new.notified() => running.extend(self.new.lock().drain(..).map(|job| job.run(services))),
                Some(()) = running.next() => {}
            }
        }
    }
}

/// A repeated command may plan a later backup than the restore that it is to follow.
fn without_plan(operation: &BackupOperation) -> BackupOperation {
    match operation.clone() {
        BackupOperation::Restore(options) => {
            BackupOperation::Restore(RestoreOptions { plan: None, ..options })
        }
        other => other,
    }
}

impl Job {
    fn is_done(&self) -> bool {
        self.report.lock().is_done
    }

    fn poll(&self) -> BackupReport {
        match &*self.report.lock() {
            report if report.is_done => report.clone(),
            report => {
                BackupReport { job: report.job, progress: report.progress.clone(), ..BackupReport::default() }
            }
        }
    }

    pub(crate) fn set_progress(&self, progress: String) {
        self.report.lock().progress = progress;
    }

    /// Shows the progress of `check` during `work`.
    pub async fn checking<T>(&self, label: &str, check: &ObjectCheck, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            self.set_progress(format!("{label}: {}", check.progress()));
            if let Ok(outcome) = timeout(POLL_INTERVAL, &mut work).await {
                return outcome;
            }
        }
    }

    pub fn warn(&self, warning: String) {
        self.report.lock().warnings.push(warning);
    }

    /// The job continues, but its command will fail.
    pub fn fail(&self, failure: String) {
        self.report.lock().failures.push(failure);
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.report.lock().failures.is_empty()
    }

    /// Reports the failure of a part, after which the job continues.
    pub fn check<T>(&self, part: &str, outcome: BackupResult<T>) -> Option<T> {
        outcome.map_err(|error| self.fail(format!("{part}: {error}"))).ok()
    }

    async fn perform(&self, services: BackupServices<'_>) -> BackupResult<()> {
        let from = match &self.operation {
            BackupOperation::ListFrom { from, .. } => Some(from),
            BackupOperation::Verify(options) => options.from.as_ref(),
            BackupOperation::Restore(options) => options.from.as_ref(),
            _ => None,
        };
        let BackupSource { store, cluster: from } =
            BackupSource::open(services, from.map(String::as_str)).await?;
        let cx = BackupContext { services, store: &store };
        match &self.operation {
            BackupOperation::List => self.list(cx, None, false).await,
            BackupOperation::ListAll => self.list(cx, None, true).await,
            BackupOperation::ListFrom { is_all, .. } => self.list(cx, from.as_deref(), *is_all).await,
            BackupOperation::Verify(options) => {
                verify::verify(cx, self, &BackupVerifyOptions { from, ..options.clone() }).await
            }
            BackupOperation::Delete { backup, is_dry_run } => {
                erasure::delete(cx, self, *backup, *is_dry_run).await
            }
            BackupOperation::DeleteCluster { store_id, is_dry_run } => {
                erasure::delete_cluster(cx, self, store_id, *is_dry_run).await
            }
            BackupOperation::Erase(options) => erasure::erase(cx, self, options).await,
            BackupOperation::TakeOver => take_over(cx, self).await,
            BackupOperation::Create => self.create(cx).await,
            BackupOperation::Restore(options) => {
                restore::restore(cx, self, &RestoreOptions { from, ..options.clone() }).await
            }
        }
    }

    async fn run(self: Arc<Job>, services: BackupServices<'_>) {
        let change = self.change.clone().map(AuditEvent::begin);
        let outcome = self.perform(services).await;
        let mut report = self.report.lock();
        (report.error, report.is_done) = (outcome.err().map(|error| error.to_string()), true);
        if matches!(&self.operation, BackupOperation::Restore(options) if !options.is_dry_run) {
            let BackupReport { partitions, warnings, failures, error, .. } = &*report;
            tracing::info!(name: common::USER_ACTION, partitions = partitions.len(), ?warnings, ?failures, ?error, "a restore has ended");
        }
        if let Some(change) = change {
            change.finish(&match (&report.error, &report.failures[..]) {
                (Some(_), _) => AuditOutcome::Failure(None),
                (None, [_, ..]) => AuditOutcome::Partial(None),
                (None, []) => AuditOutcome::Success,
            });
        }
    }

    /// Reports the latest backup of each cluster, or all.
    async fn list(&self, cx: BackupContext<'_>, from: Option<&str>, is_all: bool) -> BackupResult<()> {
        let count = if is_all { usize::MAX } else { 1 };
        let clusters = cx.clusters(from).await?;
        if clusters.is_empty() && matches!(self.operation, BackupOperation::ListFrom { .. }) {
            return Err(BackupError::EmptySource { place: cx.place(from) });
        }
        for id in clusters {
            self.check(&kafka_uuid::encode(id), self.list_cluster(cx, id, count).await);
        }
        Ok(())
    }

    async fn list_cluster(&self, cx: BackupContext<'_>, id: Uuid, count: usize) -> BackupResult<()> {
        let (store, name) = (cx.store.of_cluster(id), kafka_uuid::encode(id));
        let (numbers, erasures) = (store.backup_numbers().await?, store.erasures().await?);
        let (is_own, count) = (cx.own_id() == Some(id), count.min(numbers.len()));
        if is_own && count > 1 {
            cx.find_last_whole().await?;
        }
        let (image, expiry_times) = (cx.services.broker.metadata.image(), cx.expiry_times());
        let mut split_risks = BTreeMap::<String, Vec<String>>::new();
        for (nth, number) in numbers.into_iter().rev().take(count).enumerate() {
            self.set_progress(format!("reading backup {} of {count} of {name}", nth + 1));
            let loaded = match ClusterBackup::load(&store, number).await {
                // It has expired since the listing.
                Err(TierError::Bucket(BucketError::NotFound(_))) if nth > 0 => continue,
                Err(error) if !error.is_lost_object() => return Err(error.into()),
                loaded => loaded,
            };
            let Some(backup) = self.check(&name, loaded.map_err(Into::into)) else { continue };
            let mut summary = backup.summary(id, &image);
            summary.details.expires_at = expiry_times.get(&number).copied().filter(|_| is_own);
            summary.details.erased_topics = backup.erased_topics(&erasures);
            self.report.lock().backups.push(summary);
            let earlier = || Some("a release before 0.8.0 was running".into());
            if let Some(why) = backup.instant.as_ref().map_or_else(earlier, |it| it.split_risk.clone()) {
                split_risks.entry(why).or_default().push(number.to_string());
            }
            if is_own && image.backups.damaged.contains(&number) {
                self.warn(format!(
                    "backup {number} has failed its verification: `drave backup verify --backup {number}` names the faults"
                ));
            }
            if nth == 0 {
                if is_own {
                    self.report.lock().warnings.extend(backup.exclusions());
                }
                backup
                    .gaps
                    .iter()
                    .for_each(|gap| self.warn(format!("the backup of {name} is incomplete: {gap}")));
            }
        }
        for (why, numbers) in split_risks {
            let backups = if numbers.len() == 1 { "backup" } else { "backups" };
            self.warn(format!("{backups} {} may split transactions, because {why}", abridged(&numbers)));
        }
        Ok(())
    }

    async fn create(&self, cx: BackupContext<'_>) -> BackupResult<()> {
        let id = await_store(cx, self).await?;
        let backup = create::create(cx, BackupCause::Manual, &|progress| self.set_progress(progress)).await?;
        let mut report = self.report.lock();
        report.backups.push(backup.summary(id, &cx.services.broker.metadata.image()));
        report.warnings.extend(backup.exclusions());
        if backup.has_instant() || !backup.gaps.is_empty() {
            report.warnings.extend(backup.split_warning());
            report.failures = backup.gaps;
        } else {
            report
                .failures
                .extend(backup.split_warning().map(|split| format!("{split}: repeat the command")));
        }
        Ok(())
    }
}
