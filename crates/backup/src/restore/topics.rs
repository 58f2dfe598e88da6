//! Restores one topic. A tiered one appears once the store has copied its objects. Any other is read-only until the
//! disks have its records.
//!
//! ```text
//!   check the indexes ─► validate ─┬─► write to the disks, verifying each block ─────────────────► writable
//!                                  │        │ a corrupt block                                          ▲
//!                                  └────────┴─► read all objects ─► plan again ─► write, or copy in the store
//! ```

use super::extent::PartitionExtent;
use super::load::TopicLoader;
use super::progress::TopicStage;
use super::{PARALLEL_PARTITIONS, Restore};
use crate::contents::{TopicBackup, UNKNOWN_START, has_new_records};
use crate::error::{BackupError, BackupResult};
use crate::{abridged, describe_losses};
use common::backup_catalog::BackupErasure;
use common::seam::Clock;
use common::types::{Offset, TopicPartition, Uuid};
use config::{
    Overrides, REMOTE_STORAGE, SCHEDULE_TARGET, TABLE_VALUE, TopicPolicy, TopicSetting,
    has_opted_out_of_backups, is_schedule_paused, is_tiered, schedule_target,
};
use futures_util::future::try_join_all;
use metadata::change::{TopicLoad, TopicOrigin};
use metadata::controller::{CreateFromBackup, LoadTopic, NewTopic};
use metadata::features::records_queues;
use metadata::image::TopicImage;
use metadata::principals;
use metadata::queue_records;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use storage::kafka_uuid;
use tiered::{
    FoundRecords, ObjectCheck, ObjectFault, PartitionRestore, RestoreCaveat, RestoreExtent, RestoreLoss,
};
use transport::wire::backup::RestoredPartition;

/// The records with which one topic is restored.
struct TopicPlan<'a> {
    saved: &'a TopicBackup,
    /// It only validates the topic.
    command: CreateFromBackup,
    partitions: Vec<PartitionRestore>,
    found: Vec<FoundRecords>,
    /// A line for each partition that lacks records.
    losses: Vec<String>,
    /// All records were read, not only the indexes.
    is_verified: bool,
}

impl TopicPlan<'_> {
    fn each_loss(&self) -> impl Iterator<Item = &RestoreLoss> {
        self.found.iter().flat_map(|found| &found.losses)
    }

    /// Whether the store still has all that an earlier plan can have read from it.
    fn has_all_objects(&self) -> bool {
        self.each_loss()
            .all(|loss| matches!(loss, RestoreLoss::Segment { fault: ObjectFault::Corrupt(_), .. }))
    }
}

/// The state of the topic that an interrupted run has `created`, or else the one in which a new topic begins.
fn load_state(created: Option<&TopicImage>) -> TopicLoad {
    created.and_then(|topic| topic.load).unwrap_or(TopicLoad::Verifying)
}

impl Restore<'_> {
    pub(super) async fn restore_topic(
        &self,
        source: Uuid,
        saved: &TopicBackup,
        stage: &TopicStage,
    ) -> BackupResult<()> {
        let name = self.name_of(saved);
        if let Some(topic) = self.restored(source) {
            self.job.warn(format!("topic {name} has been restored already, and remains unchanged"));
            return self.check_earlier_run(saved, &topic).await;
        }
        if self.metadata().image().topics.by_name(name).is_some() && self.created(source).is_none() {
            return Err(BackupError::TopicExists(name.into()));
        }
        let mut plan = self.plan(source, saved, stage, false).await?;
        let outcome = self.carry_out(&mut plan, stage).await;
        self.report_differences(&plan);
        outcome?;
        self.warn_of_skipped_offsets(source, name, &plan.partitions);
        self.report(name, saved, &plan.partitions, &plan.found);
        self.check_settings(name, &plan.command.topic.overrides(), &plan.partitions);
        Ok(())
    }

    /// Replaces the plan if all objects have to be read first.
    async fn carry_out(&self, plan: &mut TopicPlan<'_>, stage: &TopicStage) -> BackupResult<()> {
        let (source, saved) = (plan.command.origin.source, plan.saved);
        self.validate(plan).await?;
        if self.options.is_dry_run {
            return Ok(());
        }
        let state = load_state(self.created(source).as_deref());
        let mut is_damaged = false;
        if state == TopicLoad::Verifying && plan.losses.is_empty() && self.is_loaded(plan) {
            match self.load(plan, stage).await {
                Err(BackupError::Store(error)) if error.is_lost_object() => is_damaged = true,
                outcome => return outcome,
            }
        }
        *plan = self.plan(source, saved, stage, true).await?;
        if let Some(begun) = self.created(source) {
            // An interrupted salvage may have skipped records that the store has since regained.
            let is_repaired = state == TopicLoad::Salvaging
                && plan.losses.is_empty()
                && begun.origin.as_ref().is_some_and(|origin| origin.backup_time == self.backup.time);
            // Once objects have vanished, the topic may have the last copy of their records.
            if is_repaired || is_damaged && plan.has_all_objects() {
                self.submit(LoadTopic::Abandon(begun.id)).await??;
            }
        }
        self.validate(plan).await?;
        if self.is_loaded(plan) {
            return self.load(plan, stage).await;
        }
        let losses = (!plan.losses.is_empty()).then(|| abridged(&plan.losses));
        self.create(plan.command.clone(), &plan.partitions, losses.as_deref(), stage).await?;
        self.log_restored(plan);
        Ok(())
    }

    /// Whether the records return to the disks.
    fn is_loaded(&self, plan: &TopicPlan<'_>) -> bool {
        let is_empty = plan.losses.is_empty() && plan.partitions.iter().all(|it| it.offsets().end == 0);
        let stays_in_store = is_tiered(&plan.saved.configs)
            && self.is_within_own_store()
            && plan.partitions.iter().all(PartitionRestore::can_be_copied);
        self.created(plan.command.origin.source).is_some() || !(is_empty || stays_in_store)
    }

    async fn validate(&self, plan: &TopicPlan<'_>) -> BackupResult<()> {
        // No other backup has the records that an unpinned one has lost, so there is nothing to choose.
        if !self.options.accepts_loss && plan.each_loss().any(|loss| *loss != RestoreLoss::Unpinned) {
            return Err(BackupError::LacksRecords);
        }
        if self.created(plan.command.origin.source).is_none() {
            self.submit(plan.command.clone()).await??;
        }
        Ok(())
    }

    /// Creates the topic unless an interrupted run has, and writes its records to the disks.
    async fn load(&self, plan: &TopicPlan<'_>, stage: &TopicStage) -> BackupResult<()> {
        let command = CreateFromBackup { validate_only: false, ..plan.command.clone() };
        let created = self.created(command.origin.source);
        let state = load_state(created.as_deref());
        let mut topic = command.origin.topic;
        if let Some(begun) = created.and_then(|topic| topic.origin.clone()) {
            if *begun != (TopicOrigin { topic: begun.topic, ..command.origin }) {
                return Err(BackupError::OtherRecordsWritten);
            }
            topic = begun.topic;
        } else {
            self.submit(LoadTopic::BeginVerifying(Box::new(command))).await??;
        }
        if plan.is_verified && state == TopicLoad::Verifying {
            self.submit(LoadTopic::Salvage(topic)).await??;
        }
        self.has_begun_copy.store(true, Ordering::Relaxed);
        let loader = TopicLoader::new(self.cx.services, topic, state, &plan.partitions);
        loader.load(stage, &|progress| self.job.set_progress(format!("writing {progress}"))).await?;
        self.submit(LoadTopic::Finish { topic, has_losses: !plan.losses.is_empty() }).await??;
        loader.await_writable().await?;
        self.log_restored(plan);
        Ok(())
    }

    fn log_restored(&self, plan: &TopicPlan<'_>) {
        let (user, topic) = (&self.job.user.principal, plan.command.topic.name.as_str());
        tracing::info!(?user, topic, source = %plan.saved.name, "restored a topic from a backup");
    }

    /// Fails unless the run that created the topic has restored all that this one asks for.
    async fn check_earlier_run(&self, saved: &TopicBackup, topic: &TopicImage) -> BackupResult<()> {
        let Some(origin) = &topic.origin else { return Ok(()) };
        if topic.load == Some(TopicLoad::Partial) {
            return Err(BackupError::RestoredPartly(None));
        }
        if let Some(own) = self.cx.services.tiering.store().filter(|_| topic.load.is_none())
            && let Some(losses) = own.restore_losses(origin.topic).await?
        {
            return Err(BackupError::RestoredPartly(Some(losses)));
        }
        let erasures = self.cx.erasures_of(self.source_id).await?;
        let has_offsets = (0..saved.partitions.len() as i32).all(|partition| {
            let at = TopicPartition { topic: origin.source, partition };
            let point = PartitionExtent::of(&self.backup, at, &erasures, self.options).point;
            origin.offsets_of(partition).is_some_and(|copy| point.is_within(copy))
        });
        let is_exact = self.options.backup.is_some() || self.options.at.is_some();
        if has_offsets && (!is_exact || origin.backup_time == self.backup.time) {
            return Ok(());
        }
        Err(BackupError::RestoredDifferently)
    }

    async fn plan<'s>(
        &self,
        source: Uuid,
        saved: &'s TopicBackup,
        stage: &TopicStage,
        is_verified: bool,
    ) -> BackupResult<TopicPlan<'s>> {
        let (check, label) =
            (ObjectCheck::new(is_verified, BTreeSet::new()), format!("checking {}", stage.label));
        let planned = self.job.checking(&label, &check, self.plan_partitions(source, saved, &check)).await?;
        let (partitions, found): (Vec<_>, Vec<_>) = planned.into_iter().unzip();
        let describe = |(index, found)| describe_losses(&format!("{}-{index}", saved.name), found);
        let losses = found.iter().enumerate().filter_map(describe).collect();
        let command = self.creation(self.name_of(saved), source, saved, &partitions);
        Ok(TopicPlan { saved, command, partitions, found, losses, is_verified })
    }

    async fn plan_partitions(
        &self,
        source: Uuid,
        saved: &TopicBackup,
        check: &ObjectCheck,
    ) -> BackupResult<Vec<(PartitionRestore, FoundRecords)>> {
        let (erasures, number) = (self.cx.erasures_of(self.source_id).await?, self.backup.number);
        if self.options.topic.is_some()
            && BackupErasure::end(erasures.iter().copied(), source, number) == Offset::MAX
        {
            return Err(BackupError::Erased(number));
        }
        let mut plans = vec![];
        for some in Vec::from_iter(0..saved.partitions.len() as i32).chunks(PARALLEL_PARTITIONS) {
            let planned = some.iter().map(|&partition| {
                self.plan_partition(saved, TopicPartition { topic: source, partition }, &erasures, check)
            });
            plans.extend(try_join_all(planned).await?);
        }
        Ok(plans)
    }

    async fn plan_partition(
        &self,
        topic: &TopicBackup,
        at: TopicPartition,
        erasures: &[BackupErasure],
        check: &ObjectCheck,
    ) -> BackupResult<(PartitionRestore, FoundRecords)> {
        let log = self.cx.remote_log(&self.source, &topic.name, at);
        let mut extent = PartitionExtent::of(&self.backup, at, erasures, self.options);
        let is_continued = extent.point.extent == RestoreExtent::Continued;
        let confirmed = self.options.plan.as_ref().filter(|_| is_continued);
        let later_end = confirmed.and_then(|plan| plan.later_ends.get(&topic.name)?.get(&at.partition));
        let (is_covered, mut omissions) = (self.backup.covers(topic), vec![]);
        if confirmed.is_some() && later_end.is_none() {
            if is_covered && self.is_fallback {
                // The plan may lack the later uploads because they are unusable, which is a failure.
                omissions = extent.point.find(&log, check).await?.caveats;
                omissions.retain(RestoreCaveat::omits_later_uploads);
            }
            extent.point.extent = RestoreExtent::Saved;
        }
        let point = &extent.point;
        let mut found = if is_covered { point.find(&log, check).await? } else { FoundRecords::default() };
        found.caveats.extend(omissions);
        if later_end
            .is_some_and(|end| found.losses.is_empty() && point.manifest.is_some() && !found.cut_at(*end))
        {
            return Err(BackupError::OutdatedPlan);
        }
        let (end, uploaded_end) = (extent.consistent_end(&log, &found).await?, found.head.end());
        let cut = extent.cut.filter(|_| end.is_some_and(|end| found.cut_at(end)));
        let name = format!("{}-{}", topic.name, at.partition);
        if extent.cut.is_some() && cut.is_none() {
            self.job
                .warn(format!("{name} does not end at the backup's instant, so it may split transactions"));
        } else if point.extent == RestoreExtent::Continued && found.head.end() < uploaded_end {
            self.job.warn(format!(
                "{name}: the later uploads of offsets {} to {} are omitted, because they could split a transaction; \
                 --live restores them",
                found.head.end(),
                uploaded_end - 1
            ));
        }
        if let Some(plan) =
            self.job.report.lock().plan.as_mut().filter(|_| is_continued && found.head.end() > point.end)
        {
            plan.later_ends.entry(topic.name.clone()).or_default().insert(at.partition, found.head.end());
        }
        let plan = match cut {
            Some(cut) => PartitionRestore::of_cut(log, found.head.clone(), cut)?,
            None => PartitionRestore::plan(log, &found.head, &found.lost).await?,
        };
        Ok((plan, found))
    }

    /// Even an accepted loss is a failure, so that no script takes the result for the whole backup.
    fn report_differences(&self, plan: &TopicPlan<'_>) {
        let mut report = self.job.report.lock();
        for (partition, found) in plan.found.iter().enumerate() {
            for caveat in &found.caveats {
                let is_failure = self.is_fallback && caveat.omits_later_uploads();
                let lines = if is_failure { &mut report.failures } else { &mut report.warnings };
                lines.push(format!("{}-{partition}: {caveat}", plan.saved.name));
            }
        }
        report.failures.extend_from_slice(&plan.losses);
    }

    /// The settings of the new topic, without the original's defaults.
    pub(super) fn own_configs(&self, saved: &TopicBackup) -> Overrides {
        let mut configs = principals::without_principals(&saved.configs);
        // The original may still be delivering the same records, unless their target is restored too.
        if self.options.topic.as_ref() == Some(&saved.name) && schedule_target(&configs).is_some() {
            configs.insert(TopicSetting::SCHEDULE_PAUSED.name.into(), "true".into());
        }
        if self.cx.services.tiering.store().is_none() {
            configs.retain(|key, _| {
                ![REMOTE_STORAGE, TABLE_VALUE].contains(&&**key) && !key.starts_with("remote.log.")
            });
        } else if self.cx.services.broker.config.remote_storage.tiers_new_topics && self.backup.covers(saved)
        {
            configs.entry(REMOTE_STORAGE.into()).or_insert_with(|| "false".into());
        }
        configs.extend(self.options.configs.clone());
        configs
    }

    /// The command that only validates the topic.
    fn creation(
        &self,
        name: &str,
        source: Uuid,
        saved: &TopicBackup,
        plans: &[PartitionRestore],
    ) -> CreateFromBackup {
        let mut configs = self.own_configs(saved);
        configs.extend(self.defaults.for_topic(&configs));
        let sets_target = self.options.configs.iter().any(|(key, _)| key == SCHEDULE_TARGET);
        configs.retain(|key, _| !queue_records::is_record(key));
        // A copy under another name or with another target is no part of the original's queue.
        if name == saved.name && !sets_target && records_queues(&self.metadata().image()) {
            configs.extend(queue_records::lasting(&saved.configs));
        }
        CreateFromBackup {
            topic: NewTopic {
                name: name.into(),
                partitions: plans.len() as i32,
                replication_factor: self.options.replicas.unwrap_or(saved.replicas),
                assignments: vec![],
                configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            },
            requester: if sets_target || self.options.configs.iter().any(|(key, _)| key == TABLE_VALUE) {
                Some(self.job.user.alone())
            } else {
                principals::stored(&saved.configs).next().or_else(|| principals::of_table(&saved.configs))
            },
            origin: TopicOrigin {
                topic: kafka_uuid::descendant(source),
                backup_time: self.backup.time,
                source,
                offsets: plans.iter().map(PartitionRestore::offsets).collect(),
            },
            leader_epoch: plans
                .iter()
                .map(|plan| plan.head.leader_epoch)
                .fold(saved.leader_epoch, Ord::max)
                .next(),
            validate_only: true,
        }
    }

    fn report(&self, name: &str, saved: &TopicBackup, plans: &[PartitionRestore], found: &[FoundRecords]) {
        if has_opted_out_of_backups(&saved.configs) {
            self.job.warn(format!("topic {name} is empty, because it has drave.backup.enable=false"));
        } else if !self.backup.covers(saved) {
            let mut report = self.job.report.lock();
            let lines =
                if self.options.topic.is_some() { &mut report.failures } else { &mut report.warnings };
            lines.push(format!(
                "topic {name} is empty, because this backup has only the records of tiered topics"
            ));
        } else if is_tiered(&saved.configs) && self.cx.services.tiering.store().is_none() {
            self.job
                .warn(format!("topic {name} is no longer tiered, because this cluster has no object store"));
        }
        // A backup of release 0.4.0 lists no gap for such a topic.
        let is_older =
            saved.partitions.iter().any(|partition| partition.complete_until != Some(self.backup.time));
        if is_older
            && has_new_records(&saved.configs, self.backup.covers_all_topics())
            && self.backup.gaps.is_empty()
        {
            self.job.warn(format!("topic {name} may lack its latest records, because it was deleted or stopped uploading during the backup"));
        }
        if self.backup.extension.is_none() && plans.iter().any(|plan| plan.offsets().start > 0) {
            self.job.warn(format!("topic {name} does not begin at offset 0: {UNKNOWN_START}"));
        }
        if plans.iter().any(|plan| plan.last_transaction >= Some(self.backup.time)) {
            self.job.warn(format!("topic {name} contains transactions from after the backup began; other partitions may lack their parts"));
        }
        for (partition, (plan, saved)) in plans.iter().zip(&saved.partitions).enumerate() {
            for txn in &plan.aborted {
                self.job.warn(format!(
                    "{name}-{partition}: the transaction of producer {} from offset {} on is aborted, because the \
                     backup lacks its end",
                    txn.producer_id, txn.first_offset
                ));
            }
            self.job.report.lock().partitions.push(RestoredPartition {
                topic: name.into(),
                partition,
                offsets: plan.offsets(),
                bytes: plan.bytes(),
                complete_until: saved.complete_until.filter(|_| found[partition].is_complete()),
                last_record: plan.times().map(|(_, last)| last),
            });
        }
    }

    fn check_settings(&self, name: &str, own: &Overrides, plans: &[PartitionRestore]) {
        if schedule_target(own).is_some() && is_schedule_paused(own) {
            self.job.warn(format!(
                "topic {name} is paused: `drave topic set {name} drave.schedule.paused=false`"
            ));
        }
        let topic = self.defaults.resolve(own);
        let Some(retention_ms) = TopicPolicy::of(&topic).retention.ms else { return };
        let limit = Clock::wall().unix_ms().saturating_sub_unsigned(retention_ms);
        if plans.iter().filter_map(PartitionRestore::times).any(|(first, _)| first < limit) {
            self.job.warn(format!("topic {name} contains records that retention deletes at once, unless you use --config retention.ms=-1"));
        }
    }
}
