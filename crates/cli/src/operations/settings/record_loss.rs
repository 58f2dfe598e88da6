//! Finds the stored records that a change of settings would delete.

use super::SettingChanges;
use crate::operations::health::clock_warnings;
use crate::operations::replicas::ReplicaSizes;
use crate::operations::topics::records_by_topic;
use crate::terminal::duration::duration_text;
use crate::terminal::output::bytes;
use client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig, OffsetAt};
use common::seam::Clock;
use common::types::{ErrorCode, counted};
use config::{
    CLEANUP_POLICY, GroupSetting, Overrides, QUEUE_GROUPS, REMOTE_STORAGE, SCHEDULE_TARGET, SHARE_FILTER,
    TopicFeature, TopicPolicy, TopicSetting, inherits_compaction, schedule_target,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const RETENTION_MS: &str = TopicSetting::RETENTION_MS.name;
const RETENTION_BYTES: &str = TopicSetting::RETENTION_BYTES.name;
const TAKES_DEAD_LETTERS: &str = TopicSetting::DEAD_LETTER_GROUP_ENABLE.name;
const TOPIC_KEYS: [&str; 6] =
    [REMOTE_STORAGE, RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY, QUEUE_GROUPS, SCHEDULE_TARGET];
/// With these settings, a share group finishes records without delivering them.
const GROUP_KEYS: [&str; 2] = [SHARE_FILTER, GroupSetting::SHARE_TTL_MS.name];
/// Kafka lists no synonym for this default.
const DEFAULT_RETENTION_MS: &str = "604800000";
/// Lowering the retention has to work while a broker hangs.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings by which a topic deletes records.
#[derive(Debug)]
struct DeletionRules {
    max_age_ms: Option<u64>,
    max_bytes: Option<u64>,
    is_compacted: bool,
    allows_compaction: bool,
    inherits_compaction: bool,
    is_tiered: bool,
    queue_groups: BTreeSet<String>,
    /// Empty unless the topic is a schedule.
    target: String,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LossCause {
    Age(u64),
    Size(u64),
    Compaction,
    Queue(String),
    Schedule(String),
    Skipped(String),
    /// A schedule becomes an ordinary topic.
    Unscheduled,
    /// A queue becomes an ordinary topic.
    Unqueued,
    Untiered,
}

/// A line for each topic and cause.
pub async fn losses(
    cluster: &mut ClusterClient,
    changes: SettingChanges<'_>,
) -> Result<Vec<String>, ClientError> {
    if !TOPIC_KEYS.iter().any(|key| changes.sets(key).is_some() || changes.resets(key))
        && !changes.skips_records()
    {
        return Ok(vec![]);
    }
    let cluster = &mut *cluster.optional();
    let described = match affected_topics(cluster, changes).await {
        // The permission to change a node or a group does not include its topics.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(vec![format!("cannot check whether this change deletes records: {error}")]);
        }
        described => described?,
    };
    let deadline = Instant::now() + COUNT_TIMEOUT;
    let affected = Vec::from_iter(described.iter().map(|(topic, configs)| (topic, changes.causes(configs))));
    let mut by_cause = BTreeMap::<&LossCause, Vec<String>>::new();
    for (topic, causes) in &affected {
        causes.iter().for_each(|cause| by_cause.entry(cause).or_default().push(topic.to_string()));
    }
    let mut counts = BTreeMap::new();
    for (cause, topics) in by_cause {
        if let Ok(Ok(found)) = timeout_at(deadline, cause.records(cluster, &topics)).await {
            counts.insert(cause, found);
        }
    }
    let (mut lines, mut is_by_age) = (vec![], false);
    for (topic, causes) in &affected {
        for cause in causes {
            let records = match counts.get(cause).and_then(|found| found.get(*topic)) {
                Some(0) => continue,
                Some(count) => format!("up to {}", counted(count, "record")),
                None => "an unknown number of records".to_owned(),
            };
            lines.push(format!("topic {topic} will lose {records}: {cause}"));
            is_by_age |= matches!(cause, LossCause::Age(_));
        }
    }
    if is_by_age && let Ok(Ok(warnings)) = timeout_at(deadline, clock_warnings(cluster)).await {
        let delays = warnings
            .iter()
            .map(|(_, it)| format!("the deletion may be delayed, because {}: {}", it.problem, it.remedy));
        lines.extend(delays.take(1));
    }
    Ok(lines)
}

async fn affected_topics(
    cluster: &mut ClusterClient,
    changes: SettingChanges<'_>,
) -> Result<Vec<(String, Vec<DescribedConfig>)>, ClientError> {
    if changes.owner == ConfigOwner::Topic {
        return match cluster.configs(ConfigOwner::Topic, &[changes.name.to_owned()]).await {
            // The topic is too new for this broker, or the change itself will fail.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(vec![]),
            described => described,
        };
    }
    let topics = cluster.all_topics().await?;
    let names: Vec<String> =
        topics.into_iter().filter(|topic| !topic.is_internal).map(|topic| topic.name).collect();
    cluster.configs(ConfigOwner::Topic, &names).await
}

impl SettingChanges<'_> {
    fn causes(&self, configs: &[DescribedConfig]) -> Vec<LossCause> {
        let find = |key: &str| configs.iter().find(|config| config.name == key);
        let before = DeletionRules::of(&|key| find(key)?.value.clone());
        if self.skips_records() && before.queue_groups.contains(self.name) {
            return vec![LossCause::Skipped(self.name.to_owned())];
        }
        let mut after = DeletionRules::of(&|key| self.new_value(find(key)?));
        let is_own = self.owner == ConfigOwner::Topic && self.sets(CLEANUP_POLICY).is_some();
        after.is_compacted &= if is_own { after.allows_compaction } else { after.inherits_compaction };
        after.stricter_than(&before)
    }

    fn skips_records(&self) -> bool {
        let enables = |(key, value): &(String, String)| {
            GROUP_KEYS.contains(&key.as_str()) && !["", "-1"].contains(&value.trim())
        };
        self.owner == ConfigOwner::Group && self.values.iter().any(enables)
    }

    /// Whether a key of this resource stands for a key of topics.
    fn stands_for(&self, key: &str, topic_key: &str) -> bool {
        match self.owner {
            ConfigOwner::Topic => key == topic_key,
            ConfigOwner::Node => key.strip_prefix("log.") == Some(topic_key),
            ConfigOwner::Group | ConfigOwner::ClientMetrics | ConfigOwner::Loggers => false,
        }
    }

    fn sets(&self, topic_key: &str) -> Option<&String> {
        self.values.iter().find(|(key, _)| self.stands_for(key, topic_key)).map(|(_, value)| value)
    }

    fn resets(&self, topic_key: &str) -> bool {
        self.reset.iter().any(|key| self.stands_for(key, topic_key))
    }

    /// The effective value of a topic's setting after the change.
    fn new_value(&self, config: &DescribedConfig) -> Option<String> {
        if self.owner != ConfigOwner::Topic && config.source.is_own(ConfigOwner::Topic, false) {
            return config.value.clone();
        }
        if !self.resets(&config.name) {
            return self.sets(&config.name).or(config.value.as_ref()).cloned();
        }
        let mut candidates = config.candidates.iter();
        let inherited = candidates
            .find(|(source, _, value)| value.is_some() && !source.is_own(self.owner, self.name.is_empty()));
        let Some((_, key, Some(value))) = inherited else {
            return (config.name == RETENTION_MS).then(|| DEFAULT_RETENTION_MS.to_owned());
        };
        let unit_ms = match key.as_str() {
            "log.retention.hours" => 3_600_000,
            "log.retention.minutes" => 60_000,
            _ => return Some(value.clone()),
        };
        Some(value.parse::<i64>().ok()?.saturating_mul(unit_ms).to_string())
    }
}

impl DeletionRules {
    fn of(value: &dyn Fn(&str) -> Option<String>) -> DeletionRules {
        let keys = TOPIC_KEYS.into_iter().chain([TAKES_DEAD_LETTERS]);
        let values: Overrides = keys.filter_map(|key| Some((key.to_owned(), value(key)?))).collect();
        let policy = TopicPolicy::of_values(&values);
        let groups = values.get(QUEUE_GROUPS).into_iter().flat_map(|list| list.split(',')).map(str::trim);
        DeletionRules {
            max_age_ms: policy.retention.ms,
            max_bytes: policy.retention.bytes,
            is_compacted: policy.has(TopicFeature::Compaction),
            allows_compaction: policy.allows(TopicFeature::Compaction),
            inherits_compaction: inherits_compaction(&values),
            is_tiered: policy.has(TopicFeature::Tiering),
            queue_groups: groups.filter(|group| !group.is_empty()).map(str::to_owned).collect(),
            target: schedule_target(&values).unwrap_or_default().to_owned(),
        }
    }

    fn stricter_than(self, before: &DeletionRules) -> Vec<LossCause> {
        // Even pending records that are within the limits now will expire undelivered.
        let deletes = self.max_age_ms.is_some() || self.max_bytes.is_some() || self.is_compacted;
        if deletes && !before.target.is_empty() {
            return vec![LossCause::Unscheduled];
        }
        if deletes && !before.queue_groups.is_empty() {
            return vec![LossCause::Unqueued];
        }
        let lowered = |new: Option<u64>, old: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        let awaits_fewer_groups = !self.queue_groups.is_empty()
            && (before.queue_groups.is_empty() || !before.queue_groups.is_subset(&self.queue_groups));
        let causes = [
            lowered(self.max_age_ms, before.max_age_ms).map(LossCause::Age),
            lowered(self.max_bytes, before.max_bytes).map(LossCause::Size),
            (self.is_compacted && !before.is_compacted).then_some(LossCause::Compaction),
            (before.is_tiered && !self.is_tiered).then_some(LossCause::Untiered),
            awaits_fewer_groups.then(|| LossCause::Queue(Vec::from_iter(self.queue_groups).join(", "))),
            (!self.target.is_empty() && self.target != before.target)
                .then_some(LossCause::Schedule(self.target)),
        ];
        causes.into_iter().flatten().collect()
    }
}

impl LossCause {
    /// An upper bound for the number of stored records that are affected. Omits the topics with an offline partition.
    async fn records(
        &self,
        cluster: &mut ClusterClient,
        topics: &[String],
    ) -> Result<BTreeMap<String, i64>, ClientError> {
        let (mut counts, mut partitions) = (BTreeMap::new(), vec![]);
        for topic in cluster.each_topic(topics).await?.into_iter().flatten() {
            if let Ok(leaders) = topic.leaders() {
                partitions.extend(leaders);
                counts.insert(topic.name, 0);
            }
        }
        if let LossCause::Size(limit) = self {
            // The sizes omit remote records. Brokers without tiered storage may reject this request.
            let remote =
                records_by_topic(cluster, &partitions, OffsetAt::LocalStart).await.unwrap_or_default();
            if let Ok(sizes) = ReplicaSizes::read(cluster).await {
                partitions.retain(|(place, _)| {
                    remote.get(&place.0) > Some(&0) || sizes.largest(place) as u64 > *limit
                });
            }
        }
        let end = match self {
            LossCause::Age(ms) => OffsetAt::Time(Clock::wall().unix_ms().saturating_sub_unsigned(*ms)),
            _ => OffsetAt::End,
        };
        counts.extend(records_by_topic(cluster, &partitions, end).await?);
        Ok(counts)
    }
}

impl fmt::Display for LossCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LossCause::Age(ms) => write!(f, "retention deletes records older than {}", duration_text(*ms)),
            LossCause::Size(limit) => write!(
                f,
                "retention deletes old segments beyond {} in each partition; a partition can keep one segment \
                 (segment.bytes) more, so to free space at once, lower retention.ms or run drave topic empty",
                bytes(*limit)
            ),
            LossCause::Compaction => write!(f, "compaction keeps only the latest record of each key"),
            LossCause::Queue(groups) => write!(f, "the queue deletes records already processed by {groups}"),
            LossCause::Schedule(target) => write!(
                f,
                "the schedule delivers them to {target} and deletes them, immediately if they have no due \
                 time"
            ),
            LossCause::Unscheduled => write!(
                f,
                "without a target, pending records are not delivered and the cleanup policy deletes them; \
                 list them with drave topic waiting, or keep them with drave.schedule.paused=true instead"
            ),
            LossCause::Unqueued => {
                write!(f, "without queue groups, the cleanup policy also deletes unprocessed records")
            }
            LossCause::Untiered => write!(f, "records that are only in the object store are deleted"),
            LossCause::Skipped(group) => write!(f, "the queue deletes records that group {group} skips"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(settings: &str) -> DeletionRules {
        let settings = format!("{settings} cleanup.policy=delete retention.ms=100 retention.bytes=-1");
        DeletionRules::of(&|key| {
            settings.split(' ').find_map(|pair| Some(pair.strip_prefix(key)?[1..].to_owned()))
        })
    }

    #[test]
    fn only_stricter_settings_lose_records() {
        for (before, after, cause) in [
            ("", "retention.ms=99", Some(LossCause::Age(99))),
            ("", "retention.ms=101", None),
            ("remote.storage.enable=true", "", Some(LossCause::Untiered)),
            ("", "retention.ms=-1", None),
            ("retention.ms=-1", "", Some(LossCause::Age(100))),
            ("", "retention.bytes=5", Some(LossCause::Size(5))),
            ("", "cleanup.policy=compact retention.ms=1", Some(LossCause::Compaction)),
            ("cleanup.policy=compact", "", Some(LossCause::Age(100))),
            ("", "drave.queue.groups=a", Some(LossCause::Queue("a".into()))),
            ("drave.queue.groups=a", "drave.queue.groups=a,b", None),
            ("drave.queue.groups=a,b", "drave.queue.groups=b", Some(LossCause::Queue("b".into()))),
            ("", "drave.schedule.target=t", Some(LossCause::Schedule("t".into()))),
            ("drave.schedule.target=t", "", Some(LossCause::Unscheduled)),
            ("drave.schedule.target=t", "retention.ms=-1", None),
            ("drave.queue.groups=a", "", Some(LossCause::Unqueued)),
        ] {
            assert_eq!(
                rules(after).stricter_than(&rules(before)),
                Vec::from_iter(cause),
                "{before} to {after}"
            );
        }
    }
}
