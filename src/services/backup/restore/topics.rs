//! Restores one topic. Its objects are copied first, so it appears with all its records or not at all.

use super::{PARALLEL_PARTITIONS, Restore, refuse};
use crate::services::backup::contents::{PartitionBackup, TopicBackup};
use crate::services::backup::error::BackupResult;
use common::seam::Clock;
use common::types::{TopicPartition, Uuid};
use config::{
    Overrides, SCHEDULE_TARGET, TopicPolicy, is_queue, is_schedule_paused, is_tiered, schedule_target,
};
use futures_util::future::try_join_all;
use metadata::change::TopicOrigin;
use metadata::controller::{CreateFromBackup, NewTopic};
use metadata::principals;
use std::sync::Arc;
use storage::kafka_uuid;
use tiered::PartitionRestore;
use transport::wire::backup::RestoredPartition;

impl Restore<'_> {
    pub(super) async fn restore_topic(
        &self,
        source: Uuid,
        saved: &TopicBackup,
        label: &str,
    ) -> BackupResult<()> {
        let name = self.name_of(saved);
        if self.restored(source).is_some() {
            self.job.warn(format!("topic {name} has been restored already, and remains unchanged"));
            return Ok(());
        }
        if self.metadata().image().topics.by_name(name).is_some() {
            return refuse(format!("topic {name} exists: choose another name with --as"));
        }
        self.job.set_progress(format!("checking {label}"));
        let mut plans = vec![];
        for some in Vec::from_iter(0..saved.partitions.len() as i32).chunks(PARALLEL_PARTITIONS) {
            let planned =
                some.iter().map(|&partition| self.plan(saved, TopicPartition { topic: source, partition }));
            plans.extend(try_join_all(planned).await?);
        }
        let command = self.creation(name, source, saved, &plans);
        self.submit(command.clone()).await??;
        let settings = command.topic.overrides();
        if !self.options.is_dry_run {
            self.create(command, &plans, label).await?;
            let user = &self.job.user.principal;
            tracing::info!(?user, topic = name, source = %saved.name, "restored a topic from a backup");
        }
        self.report(name, saved, &plans);
        self.check_retention(name, &settings, &plans);
        Ok(())
    }

    async fn plan(&self, topic: &TopicBackup, at: TopicPartition) -> BackupResult<PartitionRestore> {
        let (log, name) =
            (self.cx.remote_log(&self.source, &topic.name, at), format!("{}-{}", topic.name, at.partition));
        let PartitionBackup { end, head: saved_head, .. } = &topic.partitions[at.partition as usize];
        let is_fixed = is_queue(&topic.configs) || schedule_target(&topic.configs).is_some();
        let saved_head = match self.backup.manifest(at).filter(|_| is_fixed) {
            Some(saved) => Some(self.source.load_manifest(at, &saved.manifest).await?),
            None => saved_head.clone(),
        };
        if let Some(head) = &saved_head {
            match PartitionRestore::plan(log.clone(), Arc::new(head.clone())).await {
                Err(error) if error.is_lost_object() => {}
                planned => return Ok(planned?),
            }
        }
        let stored = log.load_head().await?.filter(|_| is_tiered(&topic.configs));
        if stored.is_none() && *end > 0 {
            return refuse(format!(
                "the object store lacks {name}; the topic may have been deleted after the backup"
            ));
        }
        let (head, _) = stored.unwrap_or_default();
        if head.end() < *end {
            self.job.warn(format!("{name} has lost the offsets from {} on after the backup", head.end()));
        }
        let plan = PartitionRestore::plan(log, head).await?;
        if saved_head.is_some() {
            self.job
                .warn(format!("{name} lacks the records that were delivered or finished after the backup"));
        }
        Ok(plan)
    }

    /// The settings of the new topic, without the original's defaults.
    pub(super) fn own_configs(&self, saved: &TopicBackup) -> Overrides {
        let mut configs = principals::without_principals(&saved.configs);
        // The original may still be delivering the same records.
        if self.options.topic.is_some() && schedule_target(&configs).is_some() {
            configs.insert("drave.schedule.paused".into(), "true".into());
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
        if schedule_target(&configs).is_some() && is_schedule_paused(&configs) {
            self.job.warn(format!(
                "topic {name} is paused: `drave topic set {name} drave.schedule.paused=false`"
            ));
        }
        let sets_target = self.options.configs.iter().any(|(key, _)| key == SCHEDULE_TARGET);
        CreateFromBackup {
            topic: NewTopic {
                name: name.into(),
                partitions: plans.len() as i32,
                replication_factor: self.options.replicas.unwrap_or(saved.replicas),
                assignments: vec![],
                configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            },
            requester: if sets_target {
                Some(self.job.user.clone())
            } else {
                principals::stored(&saved.configs).next()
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

    fn report(&self, name: &str, saved: &TopicBackup, plans: &[PartitionRestore]) {
        if !is_tiered(&saved.configs) {
            self.job.warn(format!("topic {name} is empty, because it did not use tiered storage"));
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
                complete_until: saved.complete_until.filter(|_| plan.head.end() >= saved.end),
                last_record: plan.times().map(|(_, last)| last),
            });
        }
    }

    fn check_retention(&self, name: &str, own: &Overrides, plans: &[PartitionRestore]) {
        let topic = self.defaults.resolve(own);
        let Some(retention_ms) = TopicPolicy::of(&topic).retention.ms else { return };
        let limit = Clock::wall().unix_ms().saturating_sub_unsigned(retention_ms);
        if plans.iter().filter_map(PartitionRestore::times).any(|(first, _)| first < limit) {
            self.job.warn(format!("topic {name} contains records that retention deletes at once, unless you use --config retention.ms=-1"));
        }
    }
}
