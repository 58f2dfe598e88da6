//! Creates the target of a copy with the source's settings, and checks that an existing target keeps the records.

use super::writer::{TopicWriter, encoded_size, new_record};
use crate::operations::consume::RecordSink;
use crate::operations::topic_limits::{
    AFTER_MAX, BEFORE_MAX, RecordExtent, TIMESTAMP_TYPE, TopicLimits, set_command,
};
use crate::operations::topics::{creatable, create};
use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use client::{ClientError, ClusterClient, ClusterTopic, ConfigOwner, ConsumedRecord, DescribedConfig};
use common::mirror::TopicSettingRule;
use common::types::ErrorCode;
use config::TopicSetting;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use storage::batch::HEADER_LEN;

/// The settings of the source topic. Empty if the user may not describe them.
pub(crate) struct SourceSettings(Vec<DescribedConfig>);

impl SourceSettings {
    pub async fn of(cluster: &mut ClusterClient, topic: &str) -> Result<SourceSettings, ClientError> {
        match cluster.optional().configs(ConfigOwner::Topic, &[topic.to_owned()]).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                Ok(SourceSettings(vec![]))
            }
            described => Ok(SourceSettings(described?.into_iter().flat_map(|(_, all)| all).collect())),
        }
    }

    pub fn limits(&self) -> TopicLimits {
        TopicLimits::new(
            self.0.iter().filter_map(|each| Some((each.name.clone(), each.value.clone()?))).collect(),
        )
    }

    /// The settings of the topic itself, without the throttles of a reassignment.
    fn own(&self) -> BTreeMap<&str, String> {
        let own = self.0.iter().filter(|each| each.source.is_own(ConfigOwner::Topic, false));
        let own = own.filter(|each| !each.name.ends_with(".throttled.replicas"));
        own.filter_map(|each| Some((&*each.name, each.value.clone()?))).collect()
    }

    fn for_target(&self, is_same_cluster: bool) -> BTreeMap<&str, String> {
        let (mut settings, limits) = (self.own(), self.limits());
        // Queues and schedules delete records, and schedules deliver them.
        let is_dropped = |key: &str| {
            ["drave.fifo.", "drave.queue.", "drave.schedule."].iter().any(|it| key.starts_with(it))
        };
        settings.retain(|key, _| !is_dropped(key));
        // The records use the subjects of the source.
        settings.retain(|key, _| !key.ends_with(".schema.validation"));
        if !is_same_cluster {
            settings.extend(
                TopicSettingRule::ESSENTIAL
                    .iter()
                    .filter_map(|key| Some((*key, limits.values.get(*key)?.clone()))),
            );
        }
        if self.0.is_empty() || limits.policy.deletes_finished_records() {
            settings.extend([
                (TopicSetting::RETENTION_MS.name, "-1".into()),
                (TopicSetting::RETENTION_BYTES.name, "-1".into()),
            ]);
        }
        if limits.has(TIMESTAMP_TYPE, "LogAppendTime") {
            settings.insert(TIMESTAMP_TYPE, "CreateTime".into());
        }
        if limits.values.get(BEFORE_MAX).is_some_and(|limit| *limit != i64::MAX.to_string()) {
            settings.insert(BEFORE_MAX, i64::MAX.to_string());
        }
        settings
    }

    /// `overrides` take precedence over the source's settings.
    pub(crate) async fn create_target(
        &self,
        cluster: &mut ClusterClient,
        source: &ClusterTopic,
        to: &str,
        is_same_cluster: bool,
        overrides: &[(String, String)],
    ) -> Result<(), ClientError> {
        let mut settings = self.for_target(is_same_cluster);
        settings.extend(overrides.iter().map(|(key, value)| (&**key, value.clone())));
        // Another cluster has its own default replication factor, which may well be higher.
        let replicas = source.partitions.iter().map(|partition| partition.replicas.len() as i16).min();
        let mut replicas = replicas.filter(|_| is_same_cluster);
        loop {
            settings.retain(|key, _| replicas.is_some() || *key != TopicSetting::MIN_INSYNC_REPLICAS.name);
            let list: Vec<_> = settings.iter().map(|(key, value)| (key.to_string(), value.clone())).collect();
            let topic = creatable(to, Some(source.partitions.len() as i32), replicas, &list);
            let Err(error) = create(cluster, vec![topic], true).await else { break };
            match error.code() {
                Some(ErrorCode::InvalidReplicationFactor) if replicas.take().is_some() => {
                    warn(&format!("{error}; using the default replication factor"));
                }
                Some(ErrorCode::InvalidConfig)
                    if settings.keys().any(|key| !TopicSettingRule::ESSENTIAL.contains(key)) =>
                {
                    warn(&format!("{error}; copying only the retention and size settings"));
                    settings.retain(|key, _| TopicSettingRule::ESSENTIAL.contains(key));
                }
                _ => return Err(error),
            }
        }
        let mut omitted = self.own();
        omitted.retain(|key, value| {
            settings.get(key) != Some(value) && overrides.iter().all(|set| set.0 != *key)
        });
        if self.0.is_empty() {
            warn(&format!(
                "no permission to describe the settings of {}: {to} has unlimited retention",
                source.name
            ));
        } else if !omitted.is_empty() {
            warn(&format!(
                "some settings are not copied; to apply them afterwards: {}",
                set_command(to, &omitted)
            ));
        }
        Ok(())
    }
}

/// A dry run of the copy.
pub(crate) struct TargetCheck<'a> {
    writer: &'a TopicWriter,
    /// The settings in which the target is stricter than the source.
    stricter: Vec<&'static str>,
    extent: RecordExtent,
    /// Uncompressed bytes, by target partition.
    bytes: BTreeMap<usize, u64>,
    key_hashes: BTreeSet<u64>,
    /// A key is missing or repeated, or a record is a tombstone.
    conflicts_with_compaction: bool,
}

impl TargetCheck<'_> {
    /// `None` if the target keeps whatever the source keeps.
    pub fn new<'a>(source: &TopicLimits, writer: &'a TopicWriter) -> Option<TargetCheck<'a>> {
        let target = &writer.limits;
        let mut stricter = vec![
            TopicSetting::RETENTION_MS.name,
            TopicSetting::RETENTION_BYTES.name,
            TopicSetting::MAX_MESSAGE_BYTES.name,
            BEFORE_MAX,
            AFTER_MAX,
        ];
        stricter.retain(|key| {
            // Records have aged since the source accepted them, and merged partitions are larger.
            let is_comparable =
                *key != BEFORE_MAX && (*key != TopicSetting::RETENTION_BYTES.name || writer.keeps_partitions);
            let source = source.limit(key).filter(|_| is_comparable);
            target.limit(key).is_some_and(|limit| source.is_none_or(|source| limit < source))
        });
        if target.is_compacted() && !source.is_compacted() {
            stricter.push(TopicSetting::CLEANUP_POLICY.name);
        }
        // Even a compacted source can have records without a key, from before it became compacted.
        (!stricter.is_empty() || target.is_compacted()).then(|| TargetCheck {
            writer,
            stricter,
            extent: RecordExtent::default(),
            bytes: BTreeMap::new(),
            key_hashes: BTreeSet::new(),
            conflicts_with_compaction: false,
        })
    }

    pub fn verdict(&self, to: &str) -> Result<(), CommandError> {
        let mut needed = self.writer.limits.needed(&self.extent);
        needed.retain(|key, _| self.stricter.contains(key));
        if self.conflicts_with_compaction {
            needed.extend([
                (TopicSetting::CLEANUP_POLICY.name, "delete".into()),
                (TopicSetting::RETENTION_MS.name, "-1".into()),
            ]);
        }
        if needed.is_empty() {
            return Ok(());
        }
        Err(CommandError::Refused(format!(
            "nothing was copied, because {to} would delete or reject records: run {}, or add --force",
            set_command(to, &needed)
        )))
    }

    fn is_new_key(&mut self, key: &[u8]) -> bool {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        self.key_hashes.insert(hasher.finish())
    }
}

impl RecordSink for TargetCheck<'_> {
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError> {
        let TopicWriter { limits, codec, .. } = self.writer;
        for record in records {
            let size = encoded_size(record);
            let bytes = self.bytes.entry(self.writer.target_of(record)).or_default();
            *bytes += size as u64;
            self.extent.partition_bytes = self.extent.partition_bytes.max(*bytes);
            self.extent.add_time(record.timestamp);
            if limits.max_batch_bytes().is_some_and(|limit| HEADER_LEN + size > limit) {
                let headers = Vec::from_iter(record.raw_headers());
                let size = limits.fitting_batch(*codec, new_record(record, &headers))?.size();
                self.extent.largest_batch = self.extent.largest_batch.max(size);
            }
            self.conflicts_with_compaction |= record.key.is_none() && limits.is_compacted();
            if !self.conflicts_with_compaction && self.stricter.contains(&TopicSetting::CLEANUP_POLICY.name) {
                self.conflicts_with_compaction =
                    record.value.is_none() || !record.key.as_ref().is_some_and(|key| self.is_new_key(key));
            }
        }
        Ok(())
    }
}
