//! Restores a cluster or a topic. Every step can be repeated, so a second run completes an interrupted one.
//!
//! ```text
//!   cluster settings, users, ACLs, quotas ─► copy and create topics, schedule topics last ─► groups ─► backup
//! ```

mod choice;
mod copy;
mod defaults;
mod extent;
mod groups;
mod load;
mod permissions;
mod progress;
mod related;
mod settings;
mod topics;

pub(super) use copy::expire_copies;
pub use load::{LoadPosition, LoadStep, RESTORE_CALL};

use super::contents::{ClusterBackup, SavedCredentials, TopicBackup};
use super::create::{BackupCause, create};
use super::error::{BackupError, BackupResult};
use super::jobs::Job;
use super::store_access::{await_store_id, await_store_unless_denied};
use super::{BackupContext, PARALLEL_PARTITIONS, abridged};
use choice::{ChosenBackup, choose_backup};
use common::seam::Clock;
use common::types::{TopicPartition, Uuid, Wall};
use config::{REMOTE_STORAGE, has_internal_name, schedule_target};
use defaults::RestoreDefaults;
use host::metadata_wait::catch_up;
use host::steps::retry_during_failover;
use metadata::Metadata;
use metadata::controller::Command;
use metadata::image::TopicImage;
use progress::{TopicStage, expected_expiry, expiry_warning};
use schema::registry::SCHEMAS_TOPIC;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::kafka_uuid;
use tiered::{RemoteStore, RestoreHold};
use transport::wire::backup::{RestoreOptions, RestorePlan};

struct Restore<'a> {
    cx: BackupContext<'a>,
    job: &'a Job,
    options: &'a RestoreOptions,
    source_id: Uuid,
    source: Arc<RemoteStore>,
    backup: ClusterBackup,
    /// The backup stands in for a later, incomplete one, so its later uploads belong to the requested records.
    is_fallback: bool,
    defaults: RestoreDefaults,
    /// This cluster's own store, unless it has none or may only read it.
    writable: Option<&'a Arc<RemoteStore>>,
    has_begun_copy: AtomicBool,
}

pub(super) async fn restore(cx: BackupContext<'_>, job: &Job, options: &RestoreOptions) -> BackupResult<()> {
    let only = (!options.is_dry_run).then(|| cx.services.backups.restoring.try_lock());
    if let Some(Err(_)) = only {
        return Err(BackupError::RestoreRunning);
    }
    if options.configs.iter().any(|(key, _)| key == REMOTE_STORAGE) {
        return Err(BackupError::ChangesTiering);
    }
    let (metadata, mut writable) = (&cx.services.broker.metadata, cx.services.tiering.store());
    if let Some(store) = writable {
        let own = BackupContext { store, ..cx };
        await_store_id(own).await?;
        // A plan needs only read access.
        if !options.is_dry_run && !await_store_unless_denied(own, job).await? {
            job.warn(
                "this cluster may not write to its object store, so it takes no backups: see `drave status`"
                    .into(),
            );
            writable = None;
        }
    }
    retry_during_failover(|| catch_up(metadata)).await?;
    let chosen = choose_backup(cx, options).await?;
    report_choice(cx, job, options, &chosen);
    let ChosenBackup { store_id: id, backup, skipped, .. } = chosen;
    if !options.is_dry_run {
        let (user, source) = (&job.user.principal, kafka_uuid::encode(id));
        // The plan has an offset for each partition.
        let (store, options) = (&cx.store.settings.url, RestoreOptions { plan: None, ..options.clone() });
        tracing::info!(?user, ?store, %source, backup_time = backup.time, ?options, "a restore begins");
    }
    let defaults =
        RestoreDefaults::new(&backup, &cx.services.broker.config, &metadata.image(), options.topic.is_none());
    let restore = Restore {
        cx,
        job,
        options,
        source_id: id,
        source: cx.store.of_cluster(id),
        backup,
        is_fallback: skipped.is_some(),
        defaults,
        writable,
        has_begun_copy: AtomicBool::new(false),
    };
    if !restore.is_within_own_store() {
        restore.run_without_hold().await
    } else if options.is_dry_run {
        restore.run(None).await
    } else {
        restore.run_with_hold().await
    }
}

/// An incomplete backup is restored as far as it goes, but is a failure: it may have the progress of a group without
/// the records that the group has written.
fn report_choice(cx: BackupContext<'_>, job: &Job, options: &RestoreOptions, chosen: &ChosenBackup) {
    let ChosenBackup { store_id, backup, is_earlier, skipped } = chosen;
    let (image, number) = (cx.services.broker.metadata.image(), backup.number);
    let (mut warnings, mut failures) = (vec![], vec![]);
    warnings.extend(backup.split_warning());
    if *is_earlier {
        warnings.push(format!("the topic was deleted; backup {number} is the last one that contains it"));
    }
    if !backup.record().is_pinned && (options.backup.is_some() || options.at.is_some()) {
        warnings
            .push(format!("backup {number} is unpinned, so it may lack records that were deleted after it"));
    }
    let lines = if backup.is_complete_for(options.topic.as_deref()) { &mut warnings } else { &mut failures };
    lines.extend(backup.gaps.iter().map(|gap| format!("backup {number} is incomplete: {gap}")));
    if let Some(later) = skipped {
        warnings.push(format!(
            "the later backup {0} is incomplete, so this is the last complete one, with the later uploads that continue \
             it, which excludes queues and schedule topics; --backup {0} restores the incomplete one",
            later.number
        ));
        if backup.has_cuts() {
            warnings.push(format!(
                "the later uploads may split transactions; --backup {number} restores one instant"
            ));
        }
        failures.extend(later_additions(backup, later, options.topic.as_deref()));
    }
    if let Some(name) = options.topic.as_ref().filter(|_| Some(*store_id) != image.store_id()) {
        if options.from.is_none() && cx.is_own_store() {
            warnings
                .push(format!("topic {name} comes from another cluster, {}", kafka_uuid::encode(*store_id)));
        }
        if name != SCHEMAS_TOPIC && backup.topics.values().any(|topic| topic.name == SCHEMAS_TOPIC) {
            warnings.push(format!("any schema ids in the records belong to the backup's registry: they are valid here only with its topic {SCHEMAS_TOPIC}"));
        }
    }
    let mut report = job.report.lock();
    report.backups.push(backup.summary(*store_id, &image));
    report.plan = options.is_dry_run.then(|| RestorePlan {
        store_id: *store_id,
        backup: number,
        ..RestorePlan::default()
    });
    report.warnings.extend(warnings);
    report.failures.extend(failures);
}

/// Names the topics and partitions that only the `later`, incomplete backup has.
fn later_additions(backup: &ClusterBackup, later: &ClusterBackup, only: Option<&str>) -> Vec<String> {
    let (mut new, mut grown) = (vec![], vec![]);
    for (id, topic) in later.topics.iter().filter(|(_, topic)| only.is_none_or(|name| name == topic.name)) {
        match backup.topics.get(id) {
            None => new.push(topic.name.clone()),
            Some(saved) if saved.partitions.len() < topic.partitions.len() => grown.push(topic.name.clone()),
            Some(_) => {}
        }
    }
    let advice = [(new, "", "--topic"), (grown, "all partitions of ", "--topic, --as and --live")];
    let lines = advice.into_iter().filter(|(names, ..)| !names.is_empty()).map(|(names, part, options)| {
        format!("only the incomplete backup has {part}{}: restore each with {options}", abridged(&names))
    });
    lines.collect()
}

impl Restore<'_> {
    /// Whether the store can copy the backup's objects to this cluster's directory.
    fn is_within_own_store(&self) -> bool {
        self.writable.is_some() && self.cx.is_own_store()
    }

    async fn run_with_hold(&self) -> BackupResult<()> {
        let number = self.backup.number;
        let hold = match RestoreHold::acquire(&self.source, number).await {
            Ok(hold) => hold,
            Err(error) if error.is_lost_object() => {
                return Err(BackupError::Expired(number));
            }
            // Credentials for release 0.4.0 need not cover `holds/`.
            Err(error) => {
                self.job
                    .warn(format!("cannot keep backup {number} from expiring during the restore: {error}"));
                return self.run_without_hold().await;
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = self.run(None) => outcome,
            never = hold.keep_alive() => match never {},
        };
        // After a partial restore the hold stays for the next run. It lapses by itself.
        let is_partial =
            self.has_begun_copy.load(Ordering::Relaxed) && !self.job.report.lock().failures.is_empty();
        if !is_partial {
            let _ = hold.release().await;
        }
        outcome
    }

    /// The original cluster may expire the backup meanwhile.
    async fn run_without_hold(&self) -> BackupResult<()> {
        let (number, numbers) = (self.backup.number, self.source.backup_numbers().await?);
        self.run(expected_expiry(&self.backup, &numbers, Clock::wall())).await?;
        let has_failed = !self.job.report.lock().failures.is_empty();
        if has_failed && self.source.backup_numbers().await.is_ok_and(|left| !left.contains(&number)) {
            return Err(BackupError::Expired(number));
        }
        Ok(())
    }

    async fn run(&self, expiry: Option<Wall>) -> BackupResult<()> {
        let RestoreOptions { topic, is_dry_run, .. } = self.options;
        let credentials = topic.is_none().then(|| self.check_cluster()).transpose()?;
        let mut topics = Vec::from_iter(&self.backup.topics);
        topics.retain(|(_, saved)| topic.as_ref().is_none_or(|name| *name == saved.name));
        topics.sort_by_key(|(_, saved)| (schedule_target(&saved.configs).is_some(), &saved.name));
        self.review(&topics, credentials.as_ref())?;
        let sizes = Vec::from_iter(topics.iter().map(|(id, _)| self.bytes_to_restore(**id)));
        let mut later_bytes = sizes.iter().sum();
        if let Some(lifetime) = expiry.filter(|_| *is_dry_run).map(|time| time.since(Clock::wall())) {
            self.job.report.lock().warnings.extend(expiry_warning(self.backup.number, later_bytes, lifetime));
        }
        let credentials = credentials.filter(|_| !is_dry_run);
        if self.options.new_name.is_none() {
            self.check_no_members().await?;
        }
        if let Some(credentials) = &credentials {
            // Topics must not appear with the wrong default retention, or without their ACLs.
            self.job.set_progress("restoring settings, users and ACLs".into());
            self.restore_cluster_settings(credentials).await?;
            self.restore_users(credentials).await?;
            self.restore_acls().await?;
            self.job.check("quotas", self.restore_quotas().await);
        }
        for (nth, &(id, saved)) in topics.iter().enumerate() {
            let label = format!("topic {} ({} of {})", saved.name, nth + 1, topics.len());
            later_bytes -= sizes[nth];
            let stage = TopicStage { label, later_bytes, expiry };
            self.job.check(&format!("topic {}", saved.name), self.restore_topic(*id, saved, &stage).await);
        }
        if !is_dry_run && self.options.new_name.is_none() {
            self.job.set_progress("restoring groups".into());
            self.restore_groups().await;
        }
        if let Some(store) = self.writable.filter(|_| credentials.is_some()) {
            // The operator may delete the source next, and this cluster's last backup is that of its empty state.
            let own = create(BackupContext { store, ..self.cx }, BackupCause::Manual, &|progress| {
                self.job.set_progress(format!("backing up this cluster: {progress}"))
            })
            .await;
            self.job.check(
                "the first backup of this cluster",
                own.and_then(|own| {
                    own.gaps.into_iter().next().map(BackupError::Incomplete).map_or(Ok(()), Err)
                }),
            );
        }
        Ok(())
    }

    /// Checks the caller's permissions, and reports how the result will differ from the original.
    fn review(
        &self,
        topics: &[(&Uuid, &TopicBackup)],
        credentials: Option<&SavedCredentials>,
    ) -> BackupResult<()> {
        let mut new = vec![];
        for (_, saved) in topics.iter().filter(|(id, _)| self.restored(**id).is_none()) {
            self.authorize_configs(saved)?;
            new.push((self.name_of(saved).to_owned(), self.own_configs(saved)));
        }
        self.warn_of_wider_access();
        if let Some(credentials) = credentials {
            self.list_additions(credentials);
        }
        let mut warnings = self.defaults.topic_warnings(&new);
        if self.options.new_name.is_none() {
            if let Some(name) = &self.options.topic {
                warnings.extend(related::missing_topics(&self.backup, name, &self.metadata().image()));
            }
            let ClusterBackup { offsets, share_states, .. } = &self.backup;
            warnings.extend(offsets.iter().flatten().next().and(self.defaults.offsets_warning()));
            warnings.extend(share_states.iter().flatten().next().and(self.defaults.share_warning()));
        }
        self.job.report.lock().warnings.extend(warnings);
        Ok(())
    }

    /// Checks that the whole backup may be restored here, and decrypts its credentials.
    fn check_cluster(&self) -> BackupResult<SavedCredentials> {
        let (backup, image) = (&self.backup, self.metadata().image());
        let is_restored = |topic: &TopicImage| {
            topic.origin.as_ref().is_some_and(|origin| backup.topics.contains_key(&origin.source))
        };
        let others =
            image.topics.iter().filter(|topic| !has_internal_name(&topic.name) && !is_restored(topic));
        let others: Vec<_> = others.map(|topic| topic.name.clone()).collect();
        if !others.is_empty() {
            return Err(BackupError::NotEmpty(others));
        }
        if image
            .topics
            .iter()
            .filter_map(|topic| topic.origin.as_ref())
            .any(|origin| origin.backup_time != backup.time)
        {
            return Err(BackupError::MixedBackups);
        }
        if !backup.omitted.is_empty() {
            self.job.warn(format!("backups do not contain {}", backup.omitted.join(", ")));
        }
        let Some(encrypted) = backup.credentials.as_ref().filter(|_| !self.options.omits_credentials) else {
            if !backup.credential_names.is_empty() {
                self.job.warn(format!(
                    "these credentials are omitted, and must be set again: {}",
                    backup.credential_names.join(", ")
                ));
            }
            return Ok(SavedCredentials::default());
        };
        self.cx.store.decrypt(encrypted).ok_or(BackupError::WrongKey)
    }

    fn bytes_to_restore(&self, source: Uuid) -> u64 {
        let Some(topic) = self.backup.topics.get(&source).filter(|_| self.restored(source).is_none()) else {
            return 0;
        };
        let partitions =
            (0..topic.partitions.len() as i32).map(|partition| TopicPartition { topic: source, partition });
        partitions.filter_map(|at| Some(self.backup.manifest(at)?.manifest.bytes)).sum()
    }

    fn metadata(&self) -> &Metadata {
        &self.cx.services.broker.metadata
    }

    async fn submit<C: Command>(&self, command: C) -> BackupResult<C::Answer> {
        Ok(retry_during_failover(|| self.metadata().submit(command.clone())).await?)
    }

    fn name_of<'s>(&'s self, saved: &'s TopicBackup) -> &'s str {
        self.options.new_name.as_deref().unwrap_or(&saved.name)
    }

    /// The topic that this or an earlier run has restored from a topic of the backup.
    fn restored(&self, source: Uuid) -> Option<Arc<TopicImage>> {
        self.created(source).filter(|topic| !topic.is_loading())
    }

    /// Like [`Restore::restored`], even if the topic still lacks records.
    fn created(&self, source: Uuid) -> Option<Arc<TopicImage>> {
        let name = self.name_of(self.backup.topics.get(&source)?);
        let topic = self.metadata().image().topics.by_name(name)?.clone();
        (topic.origin.as_ref()?.source == source).then_some(topic)
    }
}
