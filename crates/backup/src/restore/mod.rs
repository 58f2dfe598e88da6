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
use choice::{ChosenBackup, age_beside, choose_backup};
use common::seam::Clock;
use common::types::{TopicPartition, Uuid, Wall};
use config::{REMOTE_STORAGE, duration_text, has_internal_name, schedule_target};
use defaults::RestoreDefaults;
use host::metadata_wait::catch_up;
use host::steps::retry_during_failover;
use metadata::Metadata;
use metadata::controller::Command;
use metadata::image::TopicImage;
use progress::{TopicStage, expected_expiry, expiry_warning};
use schema::registry::SCHEMAS_TOPIC;
use std::collections::BTreeSet;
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
    /// The backup stands in for a later one, so its later uploads belong to the requested records.
    is_fallback: bool,
    /// The topics that are restored beside the one of `--topic`.
    parts: BTreeSet<Uuid>,
    defaults: RestoreDefaults,
    /// This cluster's own store, unless it has none or may only read it.
    writable: Option<&'a Arc<RemoteStore>>,
    has_begun_copy: AtomicBool,
}

/// A topic of the backup, with its id in the original cluster.
type SavedTopic<'a> = (Uuid, &'a TopicBackup);

pub(super) async fn restore(cx: BackupContext<'_>, job: &Job, options: &RestoreOptions) -> BackupResult<()> {
    let _only = if options.is_dry_run {
        None
    } else {
        Some(cx.services.backups.restoring.try_lock().map_err(|_| BackupError::RestoreRunning)?)
    };
    if options.configs.iter().any(|(key, _)| key == REMOTE_STORAGE) {
        return Err(BackupError::ChangesTiering);
    }
    let writable = await_own_store(cx, job, options).await?;
    let broker = cx.services.broker;
    retry_during_failover(|| catch_up(&broker.metadata)).await?;

    let chosen = choose_backup(cx, options).await?;
    report_choice(cx, job, options, &chosen);
    if !options.is_dry_run {
        log_start(cx, job, options, &chosen);
    }

    let is_whole_cluster = options.topic.is_none();
    let defaults =
        RestoreDefaults::new(&chosen.backup, &broker.config, &broker.metadata.image(), is_whole_cluster);
    let queue = options.topic.as_ref().filter(|_| options.new_name.is_none());
    let parts = queue.map(|name| related::missing_parts(&chosen.backup, name, &broker.metadata.image()));
    let restore = Restore {
        parts: parts.unwrap_or_default(),
        cx,
        job,
        options,
        source_id: chosen.store_id,
        source: cx.store.of_cluster(chosen.store_id),
        backup: chosen.backup,
        is_fallback: chosen.skipped.is_some(),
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

/// Returns this cluster's own store, unless it has none or may only read it.
async fn await_own_store<'a>(
    cx: BackupContext<'a>,
    job: &Job,
    options: &RestoreOptions,
) -> BackupResult<Option<&'a Arc<RemoteStore>>> {
    let Some(store) = cx.services.tiering.store() else { return Ok(None) };
    let own = BackupContext { store, ..cx };
    await_store_id(own).await?;
    if options.is_dry_run {
        // A plan needs only read access.
        return Ok(Some(store));
    }
    let may_write = await_store_unless_denied(own, job).await?;
    if !may_write {
        job.warn(
            "this cluster may not write to its object store, so it takes no backups: see `drave status`"
                .into(),
        );
        return Ok(None);
    }
    Ok(Some(store))
}

fn log_start(cx: BackupContext<'_>, job: &Job, options: &RestoreOptions, chosen: &ChosenBackup) {
    let user = &job.user.principal;
    let store = &cx.store.settings.url;
    let source = kafka_uuid::encode(chosen.store_id);
    // The plan is too long for the log: it has an offset for each partition.
    let options = RestoreOptions { plan: None, ..options.clone() };
    tracing::info!(?user, ?store, %source, backup_time = chosen.backup.time, ?options, "a restore begins");
}

/// Names the chosen backup, and all that the user may not expect of it.
fn report_choice(cx: BackupContext<'_>, job: &Job, options: &RestoreOptions, chosen: &ChosenBackup) {
    let ChosenBackup { store_id, backup, is_earlier, skipped } = chosen;
    let image = cx.services.broker.metadata.image();
    let number = backup.number;
    job.report.lock().backups.push(backup.summary(*store_id, &image));
    if options.is_dry_run {
        job.report.lock().plan =
            Some(RestorePlan { store_id: *store_id, backup: number, ..RestorePlan::default() });
    }

    if let Some(warning) = backup.split_warning() {
        job.warn(warning);
    }
    if *is_earlier {
        job.warn(format!("the topic was deleted; backup {number} is the last one that contains it"));
    }
    let is_exact = options.backup.is_some() || options.at.is_some();
    if is_exact && !backup.record().is_pinned {
        job.warn(format!("backup {number} is unpinned, so it may lack records that were deleted after it"));
    }
    report_gaps(job, backup, options.topic.as_deref());
    if let Some(later) = skipped {
        warn_of_fallback(job, backup, later);
        report_later_additions(job, backup, later, options.topic.as_deref());
    }

    let Some(topic) = &options.topic else { return };
    if image.store_id() == Some(*store_id) {
        return;
    }
    if options.from.is_none() && cx.is_own_store() {
        job.warn(format!("topic {topic} comes from another cluster, {}", kafka_uuid::encode(*store_id)));
    }
    let has_registry = backup.topics.values().any(|saved| saved.name == SCHEMAS_TOPIC);
    if has_registry && topic != SCHEMAS_TOPIC {
        job.warn(format!(
            "any schema ids in the records belong to the backup's registry: they are valid here only with its topic \
             {SCHEMAS_TOPIC}"
        ));
    }
}

/// An incomplete backup is restored as far as it goes, but is a failure: it may have the progress of a group without
/// the records that the group has written. The gaps of other topics than the `only` one are just warnings.
fn report_gaps(job: &Job, backup: &ClusterBackup, only: Option<&str>) {
    let is_complete = backup.is_complete_for(only);
    for gap in &backup.gaps {
        let line = format!("backup {} is incomplete: {gap}", backup.number);
        if is_complete {
            job.warn(line);
        } else {
            job.fail(line);
        }
    }
}

fn warn_of_fallback(job: &Job, backup: &ClusterBackup, later: &ClusterBackup) {
    let (fault, kind) = if later.gaps.is_empty() {
        ("may split transactions", "one that splits none")
    } else {
        ("is incomplete", "complete one")
    };
    job.warn(format!(
        "the later backup {0} {fault}, so this is the last {kind}, which is {1} older, with the later uploads that \
         continue it, which excludes queues and schedule topics; --backup {0} restores the later one",
        later.number,
        duration_text(age_beside(backup, later).as_millis() as u64)
    ));
}

/// Names the topics and partitions that only the `later` backup has.
fn report_later_additions(job: &Job, backup: &ClusterBackup, later: &ClusterBackup, only: Option<&str>) {
    let mut new = vec![];
    let mut grown = vec![];
    for (id, topic) in topics_of(later, only) {
        match backup.topics.get(&id) {
            None => new.push(topic.name.clone()),
            Some(saved) if saved.partitions.len() < topic.partitions.len() => grown.push(topic.name.clone()),
            Some(_) => {}
        }
    }
    let which = if later.gaps.is_empty() { "later" } else { "incomplete" };
    if !new.is_empty() {
        job.fail(format!("only the {which} backup has {}: restore each with --topic", abridged(&new)));
    }
    if !grown.is_empty() {
        job.fail(format!(
            "only the {which} backup has all partitions of {}: restore each with --topic, --as and --live",
            abridged(&grown)
        ));
    }
}

/// All topics of a backup, or `only` the one with this name.
fn topics_of<'a>(backup: &'a ClusterBackup, only: Option<&str>) -> Vec<SavedTopic<'a>> {
    let mut topics = vec![];
    for (id, topic) in &backup.topics {
        if only.is_none_or(|name| name == topic.name) {
            topics.push((*id, topic));
        }
    }
    topics
}

impl Restore<'_> {
    /// Whether the store can copy the backup's objects to this cluster's directory.
    fn is_within_own_store(&self) -> bool {
        self.writable.is_some() && self.cx.is_own_store()
    }

    /// Groups belong to the original names, so a topic with a new name has none.
    fn includes_groups(&self) -> bool {
        self.options.new_name.is_none()
    }

    async fn run_with_hold(&self) -> BackupResult<()> {
        let number = self.backup.number;
        let hold = match RestoreHold::acquire(&self.source, number).await {
            Ok(hold) => hold,
            Err(error) if error.is_lost_object() => return Err(BackupError::Expired(number)),
            // The credentials may not cover `holds/`, which is outside the clusters' directories.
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
        // The hold of a partial restore stays for the next run. It lapses by itself.
        let is_partial = self.has_begun_copy.load(Ordering::Relaxed) && self.job.has_failures();
        if !is_partial {
            let _ = hold.release().await;
        }
        outcome
    }

    /// The original cluster may expire the backup meanwhile.
    async fn run_without_hold(&self) -> BackupResult<()> {
        let numbers = self.source.backup_numbers().await?;
        let expiry = expected_expiry(&self.backup, &numbers, Clock::wall());
        self.run(expiry).await?;
        if self.job.has_failures() && self.has_expired().await {
            return Err(BackupError::Expired(self.backup.number));
        }
        Ok(())
    }

    async fn has_expired(&self) -> bool {
        self.source.backup_numbers().await.is_ok_and(|left| !left.contains(&self.backup.number))
    }

    /// `expiry` is the time at which a backup without a hold may expire.
    async fn run(&self, expiry: Option<Wall>) -> BackupResult<()> {
        // Only the restore of a whole cluster has credentials.
        let mut credentials = None;
        if self.options.topic.is_none() {
            self.check_cluster()?;
            self.warn_of_omissions();
            credentials = Some(self.credentials()?);
        }
        let mut topics = topics_of(&self.backup, self.options.topic.as_deref());
        topics.extend(self.parts.iter().map(|id| (*id, &self.backup.topics[id])));
        topics.sort_by_key(|(_, saved)| (schedule_target(&saved.configs).is_some(), &saved.name));
        self.review(&topics, credentials.as_ref())?;
        if self.options.is_dry_run {
            self.warn_of_expiry(&topics, expiry);
        }
        if self.includes_groups() {
            self.check_no_members().await?;
        }
        if self.options.is_dry_run {
            // A dry run only plans and validates each topic.
            self.restore_topics(&topics, expiry).await;
            return Ok(());
        }

        if let Some(credentials) = &credentials {
            // Topics must not appear with the wrong default retention, or without their ACLs.
            self.restore_settings_and_access(credentials).await?;
        }
        self.restore_topics(&topics, expiry).await;
        if self.includes_groups() {
            self.job.set_progress("restoring groups".into());
            self.restore_groups().await;
        }
        if self.options.topic.is_none() {
            self.job.check("the first backup of this cluster", self.back_up_result().await);
        }
        Ok(())
    }

    /// Checks that the whole backup may be restored here.
    fn check_cluster(&self) -> BackupResult<()> {
        let image = self.metadata().image();
        let mut others = vec![];
        for topic in image.topics.iter() {
            let is_restored =
                topic.origin.as_ref().is_some_and(|origin| self.backup.topics.contains_key(&origin.source));
            if !is_restored && !has_internal_name(&topic.name) {
                others.push(topic.name.clone());
            }
        }
        if !others.is_empty() {
            return Err(BackupError::NotEmpty(others));
        }
        let mut origins = image.topics.iter().filter_map(|topic| topic.origin.as_ref());
        if origins.any(|origin| origin.backup_time != self.backup.time) {
            return Err(BackupError::MixedBackups);
        }
        Ok(())
    }

    fn warn_of_omissions(&self) {
        if !self.backup.omitted.is_empty() {
            self.job.warn(format!("backups do not contain {}", self.backup.omitted.join(", ")));
        }
    }

    /// Decrypts the credentials. They are empty if the backup lacks them, or the user omits them.
    fn credentials(&self) -> BackupResult<SavedCredentials> {
        if let Some(encrypted) = &self.backup.credentials
            && !self.options.omits_credentials
        {
            return self.cx.store.decrypt(encrypted).ok_or(BackupError::WrongKey);
        }
        let names = &self.backup.credential_names;
        if !names.is_empty() {
            self.job
                .warn(format!("these credentials are omitted, and must be set again: {}", names.join(", ")));
        }
        Ok(SavedCredentials::default())
    }

    /// Checks the caller's permissions, and reports how the result will differ from the original.
    fn review(&self, topics: &[SavedTopic<'_>], credentials: Option<&SavedCredentials>) -> BackupResult<()> {
        let mut new = vec![];
        for &(id, saved) in topics {
            if self.restored(id).is_none() {
                self.authorize_configs(saved)?;
                new.push((self.name_of(saved).to_owned(), self.own_configs(saved)));
            }
        }
        self.check_denials()?;
        self.check_authorizer(topics)?;
        self.warn_of_wider_access();
        if let Some(credentials) = credentials {
            self.list_additions(credentials);
        }
        for warning in self.defaults.topic_warnings(&new) {
            self.job.warn(warning);
        }
        if self.includes_groups() {
            self.warn_of_group_defaults();
        }
        Ok(())
    }

    fn warn_of_group_defaults(&self) {
        let has_offsets = self.backup.offsets.iter().any(|groups| !groups.is_empty());
        if has_offsets && let Some(warning) = self.defaults.offsets_warning() {
            self.job.warn(warning);
        }
        let has_share_groups = self.backup.share_states.iter().any(|states| !states.is_empty());
        if has_share_groups && let Some(warning) = self.defaults.share_warning() {
            self.job.warn(warning);
        }
    }

    fn warn_of_expiry(&self, topics: &[SavedTopic<'_>], expiry: Option<Wall>) {
        let Some(expiry) = expiry else { return };
        let lifetime = expiry.since(Clock::wall());
        let bytes = topics.iter().map(|&topic| self.bytes_to_restore(topic)).sum();
        if let Some(warning) = expiry_warning(self.backup.number, bytes, lifetime) {
            self.job.warn(warning);
        }
    }

    async fn restore_settings_and_access(&self, credentials: &SavedCredentials) -> BackupResult<()> {
        self.job.set_progress("restoring settings, users and ACLs".into());
        self.restore_cluster_settings(credentials).await?;
        self.restore_users(credentials).await?;
        self.restore_acls().await?;
        self.job.check("quotas", self.restore_quotas().await);
        Ok(())
    }

    /// The failure of one topic does not stop the others.
    async fn restore_topics(&self, topics: &[SavedTopic<'_>], expiry: Option<Wall>) {
        let sizes: Vec<u64> = topics.iter().map(|&topic| self.bytes_to_restore(topic)).collect();
        let mut later_bytes = sizes.iter().sum();
        for (nth, &(id, saved)) in topics.iter().enumerate() {
            later_bytes -= sizes[nth];
            let label = format!("topic {} ({} of {})", saved.name, nth + 1, topics.len());
            let stage = TopicStage { label, later_bytes, expiry };
            let outcome = self.restore_topic(id, saved, &stage).await;
            self.job.check(&format!("topic {}", saved.name), outcome);
        }
    }

    /// The operator may delete the source next, and this cluster's last backup is that of its empty state.
    async fn back_up_result(&self) -> BackupResult<()> {
        let Some(store) = self.writable else { return Ok(()) };
        let own = BackupContext { store, ..self.cx };
        let on_progress = |progress| self.job.set_progress(format!("backing up this cluster: {progress}"));
        let backup = create(own, BackupCause::Manual, &on_progress).await?;
        match backup.gaps.first() {
            Some(gap) => Err(BackupError::Incomplete(gap.clone())),
            None => Ok(()),
        }
    }

    fn bytes_to_restore(&self, (id, saved): SavedTopic<'_>) -> u64 {
        if self.restored(id).is_some() {
            return 0;
        }
        let mut bytes = 0;
        for partition in 0..saved.partitions.len() as i32 {
            if let Some(found) = self.backup.manifest(TopicPartition { topic: id, partition }) {
                bytes += found.manifest.bytes;
            }
        }
        bytes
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
        let saved = self.backup.topics.get(&source)?;
        let image = self.metadata().image();
        let topic = image.topics.by_name(self.name_of(saved))?;
        let origin = topic.origin.as_ref()?;
        if origin.source != source {
            return None;
        }
        Some(topic.clone())
    }
}
