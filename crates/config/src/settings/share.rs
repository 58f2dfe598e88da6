//! Settings of share groups (KIP-932).

use super::groups::{cluster_number, group_number, group_time};
use super::{GroupSetting, SettingType, settings};
use crate::check::InvalidSetting;
use crate::key::{Key, Scope, flag, int, short, text};
use crate::read::ConfigReader;
use crate::redrive_policy::{MAX_RECEIVES, max_receives};
use crate::{
    AutoOffsetReset, Overrides, ReplicationFactor, ShareDefaults, ShareFilter, TopicPriorities, keys,
};
use std::sync::Arc;
use std::time::Duration;

/// The group key that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = GroupSetting::DEAD_LETTER_TOPIC_NAME.name;
/// The group key for the order of deliveries, and its value for order by key.
pub const SHARE_ORDER: &str = GroupSetting::SHARE_ORDER.name;
pub const ORDER_BY_KEY: &str = "key";
/// Group keys that the brokers' limits do not apply to, each with the key of Kafka that takes precedence over it.
pub const SHARE_LOCK: (&str, &str) =
    (GroupSetting::SHARE_LOCK_DURATION_MS.name, GroupSetting::SHARE_RECORD_LOCK_DURATION_MS.name);
pub const SHARE_RETRY: (&str, &str) =
    (GroupSetting::SHARE_RETRY_MS.name, GroupSetting::SHARE_DELIVERY_COUNT_LIMIT.name);
/// For `drave.share.retry.ms` without a backoff.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// A delivery count has 15 bits.
const MAX_EQUAL_BACKOFFS: u32 = 32_000;

settings! {
    /// The share coordinator, and the topic in which it keeps the progress of share groups.
    pub struct ShareStateSettings {
        /// The partition count of __share_group_state. It cannot be changed once the topic exists.
        topic_partitions: i32 = int("share.coordinator.state.topic.num.partitions").default("50").at_least(1),
        /// The replication factor of __share_group_state. The default is capped at the expected number of brokers.
        topic_replication_factor: ReplicationFactor = short("share.coordinator.state.topic.replication.factor")
            .default("3")
            .at_least(1),
        /// The min.insync.replicas value for __share_group_state, capped at its replication factor.
        topic_min_isr: i32 = short("share.coordinator.state.topic.min.isr").default("2").at_least(1),
        /// The segment size of __share_group_state.
        topic_segment_bytes: i32 = int("share.coordinator.state.topic.segment.bytes")
            .default("104857600")
            .at_least(1),
        /// How often obsolete records are pruned from __share_group_state.
        prune_interval: Duration = int("share.coordinator.state.topic.prune.interval.ms")
            .default("300000")
            .at_least(1)
            .internal(),
        /// The number of updates to a share partition after which a full snapshot of its state is written.
        updates_per_snapshot: usize = int("share.coordinator.snapshot.update.records.per.snapshot")
            .default("500")
            .between(0, 500),
        /// How long a write to __share_group_state waits for replication before it times out.
        write_timeout: Duration = int("share.coordinator.write.timeout.ms").default("5000").at_least(1),
    }
}

settings! {
    /// The defaults of share groups, and the limits for their own settings.
    pub struct ShareGroupDefaults {
        /// The maximum number of members in a share group.
        max_size: usize = int("group.share.max.size").default("200").between(1, 1_000),
        /// How many share sessions this broker can hold. Each share consumer that fetches from it uses one.
        max_sessions: usize = int("group.share.max.share.sessions").default("2000").at_least(1),
        /// How long a share group member can go without a heartbeat before it is removed.
        session_timeout_ms: i32 = int("group.share.session.timeout.ms").default("45000").at_least(1),
        /// The minimum session timeout that a share group can set.
        min_session_timeout_ms: i32 = int("group.share.min.session.timeout.ms").default("45000").at_least(1),
        /// The maximum session timeout that a share group can set.
        max_session_timeout_ms: i32 = int("group.share.max.session.timeout.ms").default("60000").at_least(1),
        /// How often each member of a share group sends a heartbeat.
        heartbeat_interval_ms: i32 = int("group.share.heartbeat.interval.ms").default("5000").at_least(1),
        /// The minimum heartbeat interval that a share group can set.
        min_heartbeat_interval_ms: i32 = int("group.share.min.heartbeat.interval.ms").default("5000").at_least(1),
        /// The maximum heartbeat interval that a share group can set.
        max_heartbeat_interval_ms: i32 = int("group.share.max.heartbeat.interval.ms").default("15000").at_least(1),
        /// The minimum interval between partition assignments in a share group.
        assignment_interval_ms: i32 = int("group.share.assignment.interval.ms")
            .default("1000")
            .at_least(0)
            .cluster_wide(),
        /// The minimum assignment interval that a share group can set.
        min_assignment_interval_ms: i32 = int("group.share.min.assignment.interval.ms").default("0").at_least(0),
        /// The maximum assignment interval that a share group can set.
        max_assignment_interval_ms: i32 = int("group.share.max.assignment.interval.ms").default("15000").at_least(0),
        /// The retry interval for initialising the state of new partitions on the share coordinators.
        initialize_retry_interval: Duration = int("group.share.initialize.retry.interval.ms")
            .default("30000")
            .at_least(1)
            .internal(),
        /// How long a record stays locked by the consumer that acquired it.
        record_lock_duration_ms: i32 = int("group.share.record.lock.duration.ms")
            .default("30000")
            .between(1_000, 3_600_000),
        /// The minimum lock duration that a share group can set.
        min_record_lock_duration_ms: i32 = int("group.share.min.record.lock.duration.ms")
            .default("15000")
            .between(1_000, 30_000),
        /// The maximum lock duration that a share group can set.
        max_record_lock_duration_ms: i32 = int("group.share.max.record.lock.duration.ms")
            .default("60000")
            .between(30_000, 3_600_000),
        /// How many times a record can be delivered.
        delivery_count_limit: i32 = int("group.share.delivery.count.limit").default("5").between(2, 10),
        /// The minimum delivery limit that a share group can set.
        min_delivery_count_limit: i32 = int("group.share.min.delivery.count.limit").default("2").between(2, 5),
        /// The maximum delivery limit that a share group can set.
        max_delivery_count_limit: i32 = int("group.share.max.delivery.count.limit").default("10").between(5, 25),
        /// The maximum number of in-flight records per partition for a share group.
        record_lock_limit: i32 = int("group.share.partition.max.record.locks").default("2000").between(100, 10_000),
        /// The minimum in-flight record limit that a share group can set.
        min_record_lock_limit: i32 = int("group.share.min.partition.max.record.locks")
            .default("100")
            .between(100, 2_000),
        /// The maximum in-flight record limit that a share group can set.
        max_record_lock_limit: i32 = int("group.share.max.partition.max.record.locks")
            .default("4000")
            .between(2_000, 10_000),
    }
}

settings! {
    /// The dead-letter topics of share groups (KIP-1191).
    pub struct DeadLetterTopicSettings {
        /// The required prefix for dead-letter topic (DLQ) names.
        name_prefix: Option<String> = text("errors.deadletterqueue.topic.name.prefix").default("dlq.").cluster_wide(),
        /// Whether a share group's dead-letter topic is created automatically if it does not exist.
        auto_create: bool = flag("errors.deadletterqueue.auto.create.topics.enable").default("false").cluster_wide(),
    }
}

/// The settings of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The time for which a record is locked for the consumer that received it.
    pub record_lock_duration: Duration,
    /// The number of deliveries after which a record is not delivered again.
    pub delivery_count_limit: i16,
    /// The least time from the first delivery of a record until it is given up at that limit.
    pub retry_duration: Option<Duration>,
    /// The time between the release of a record and its second delivery. It doubles with each delivery, up to
    /// `max_backoff`.
    pub backoff: Duration,
    pub max_backoff: Duration,
    /// The first pause after nearly all records of a partition have failed. Zero: there is none.
    pub breaker_pause: Duration,
    /// The turns of topics. `None`: all have the same.
    pub priorities: Option<Arc<TopicPriorities>>,
    /// The records that the group gets. `None`: all.
    pub filter: Option<Arc<ShareFilter>>,
    /// The age at which a record is not delivered again.
    pub time_to_live: Option<Duration>,
    /// The largest number of records in a partition that are in flight.
    pub record_lock_limit: usize,
    /// The first record to deliver from a partition without state.
    pub auto_offset_reset: AutoOffsetReset,
    /// Whether only records of committed transactions are delivered, and those without a transaction.
    pub reads_committed: bool,
    /// Whether consumers may renew their locks (KIP-1222).
    pub can_renew_locks: bool,
    /// Whether rejected records, and those at the delivery limit, go to a dead-letter topic (KIP-1191).
    pub has_dead_letter_topic: bool,
    /// The incomplete records of a partition that are indexed by key. `None`: the group is unordered.
    pub order_lookahead: Option<usize>,
    /// Whether MaxRecords is a strict limit in either acquire mode.
    pub limits_records: bool,
}

impl ShareGroupSettings {
    /// Whether every member reads every partition, so that no record waits for a busy member while another is idle.
    pub fn shares_partitions(&self) -> bool {
        self.limits_records || self.order_lookahead.is_some()
    }

    /// Whether a broker asks the others for their records before it serves a member.
    pub fn takes_turns(&self) -> bool {
        self.priorities.is_some() || self.shares_partitions()
    }
}

/// The attempts of a failing record, and the waits between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    pub attempts: i16,
    /// The first wait. It doubles with each attempt, up to `max_backoff`.
    pub backoff: Duration,
    pub max_backoff: Duration,
}

impl RetryPolicy {
    /// A number of attempts that no delivery count reaches.
    pub const UNLIMITED: i16 = i16::MAX;

    /// The policy of a group with its own values `group`, whose `share.delivery.count.limit` allows `attempts`.
    pub fn of(group: Option<&Overrides>, attempts: i16) -> RetryPolicy {
        let backoff = GroupSetting::SHARE_BACKOFF_MS.of(group);
        let max_backoff = GroupSetting::SHARE_BACKOFF_MAX_MS.of(group);
        if !applies(group, SHARE_RETRY) {
            let attempts = group.and_then(max_receives).unwrap_or(attempts);
            return RetryPolicy { attempts, backoff, max_backoff };
        }
        let backoff = if backoff.is_zero() { FIRST_BACKOFF } else { backoff };
        let Some(duration) = GroupSetting::SHARE_RETRY_MS.of(group) else {
            return RetryPolicy { attempts: RetryPolicy::UNLIMITED, backoff, max_backoff };
        };
        let shortest = Duration::from_millis((duration / MAX_EQUAL_BACKOFFS).as_millis() as u64 + 1);
        let policy = RetryPolicy { attempts: i16::MAX, backoff, max_backoff: max_backoff.max(shortest) };
        let mut left = duration;
        let last = policy.waits().position(|wait| {
            left = left.saturating_sub(wait);
            left.is_zero()
        });
        RetryPolicy { attempts: last.map_or(i16::MAX, |index| index as i16 + 2), ..policy }
    }

    /// The least time between the first attempt and the last one.
    pub fn duration(self) -> Duration {
        self.waits().fold(Duration::ZERO, Duration::saturating_add)
    }

    fn waits(self) -> impl Iterator<Item = Duration> {
        let growing = std::iter::successors(Some(self.backoff), |wait| Some(wait.saturating_mul(2)));
        growing.map(move |wait| wait.min(self.max_backoff)).take(self.attempts.max(1) as usize - 1)
    }
}

/// The dead letters of a share group that has a topic for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDeadLetters {
    pub topic: String,
    /// Whether they contain the record. `None` if the group has not chosen: only those of queues do.
    pub copies_records: Option<bool>,
}

impl GroupDeadLetters {
    /// `None` if a group with its own values `group` has no dead-letter topic.
    pub fn of(group: Option<&Overrides>) -> Option<GroupDeadLetters> {
        let topic = GroupSetting::DEAD_LETTER_TOPIC_NAME.own(group)??;
        let copies_records = GroupSetting::DEAD_LETTER_COPY_RECORD_ENABLE.own(group);
        Some(GroupDeadLetters { topic, copies_records })
    }
}

impl ShareGroupDefaults {
    /// The shortest time between two assignments in a group with its own values `group`. `all_brokers` has the dynamic
    /// values for all brokers.
    pub fn assignment_interval(
        &self,
        group: Option<&Overrides>,
        all_brokers: Option<&Overrides>,
    ) -> Duration {
        let default =
            cluster_number(all_brokers, "group.share.assignment.interval.ms", self.assignment_interval_ms);
        let limits = self.min_assignment_interval_ms..=self.max_assignment_interval_ms;
        group_time(group, GroupSetting::SHARE_ASSIGNMENT_INTERVAL_MS, default, limits)
    }

    /// The settings of a group with its own values `group`. Values that were set under other limits are adapted.
    pub fn of(&self, group: Option<&Overrides>, defaults: ShareDefaults) -> ShareGroupSettings {
        let mut values = group.cloned().unwrap_or_default();
        values.append(&mut defaults.missing_in(&values));
        self.of_values(Some(&values))
    }

    fn of_values(&self, group: Option<&Overrides>) -> ShareGroupSettings {
        let number = |key, default, least, most| group_number(group, key, default, least..=most);
        let time = |key, default, least, most| group_time(group, key, default, least..=most);
        let delivery_count_limit = number(
            GroupSetting::SHARE_DELIVERY_COUNT_LIMIT,
            self.delivery_count_limit,
            self.min_delivery_count_limit,
            self.max_delivery_count_limit,
        );
        let record_lock_limit = number(
            GroupSetting::SHARE_PARTITION_MAX_RECORD_LOCKS,
            self.record_lock_limit,
            self.min_record_lock_limit,
            self.max_record_lock_limit,
        );
        // The limits of both keys are far below the largest values of these types.
        let retries = RetryPolicy::of(group, delivery_count_limit as i16);
        let limited_lock = time(
            GroupSetting::SHARE_RECORD_LOCK_DURATION_MS,
            self.record_lock_duration_ms,
            self.min_record_lock_duration_ms,
            self.max_record_lock_duration_ms,
        );
        ShareGroupSettings {
            session_timeout: time(
                GroupSetting::SHARE_SESSION_TIMEOUT_MS,
                self.session_timeout_ms,
                self.min_session_timeout_ms,
                self.max_session_timeout_ms,
            ),
            heartbeat_interval: time(
                GroupSetting::SHARE_HEARTBEAT_INTERVAL_MS,
                self.heartbeat_interval_ms,
                self.min_heartbeat_interval_ms,
                self.max_heartbeat_interval_ms,
            ),
            record_lock_duration: GroupSetting::SHARE_LOCK_DURATION_MS
                .of(group)
                .filter(|_| applies(group, SHARE_LOCK))
                .unwrap_or(limited_lock),
            delivery_count_limit: retries.attempts,
            retry_duration: GroupSetting::SHARE_RETRY_MS.of(group).filter(|_| applies(group, SHARE_RETRY)),
            backoff: retries.backoff,
            max_backoff: retries.max_backoff,
            breaker_pause: GroupSetting::SHARE_BREAKER_MS.of(group),
            priorities: GroupSetting::SHARE_PRIORITY.own(group).flatten(),
            filter: GroupSetting::SHARE_FILTER.own(group).flatten(),
            time_to_live: GroupSetting::SHARE_TTL_MS.of(group),
            record_lock_limit: record_lock_limit as usize,
            auto_offset_reset: GroupSetting::SHARE_AUTO_OFFSET_RESET.of(group),
            reads_committed: GroupSetting::SHARE_ISOLATION_LEVEL
                .own(group)
                .flatten()
                .is_some_and(|it| it == "read_committed"),
            can_renew_locks: GroupSetting::SHARE_RENEW_ACKNOWLEDGE_ENABLE.of(group),
            has_dead_letter_topic: GroupSetting::DEAD_LETTER_TOPIC_NAME.own(group).flatten().is_some(),
            order_lookahead: order_lookahead(group),
            limits_records: GroupSetting::SHARE_RECORD_LIMIT_ENABLE.of(group),
        }
    }
}

fn order_lookahead(group: Option<&Overrides>) -> Option<usize> {
    let is_ordered =
        GroupSetting::SHARE_ORDER.own(group).flatten().is_some_and(|order| order == ORDER_BY_KEY);
    is_ordered.then(|| GroupSetting::SHARE_ORDER_LOOKAHEAD.of(group))
}

impl SettingType for AutoOffsetReset {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Self, InvalidSetting> {
        Ok(AutoOffsetReset::parse(&read.text(name)).unwrap_or(AutoOffsetReset::Latest))
    }
}

impl SettingType for Option<Arc<TopicPriorities>> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Self, InvalidSetting> {
        Ok(TopicPriorities::parse(&read.text(name)).filter(|priorities| !priorities.is_empty()).map(Arc::new))
    }
}

impl SettingType for Option<Arc<ShareFilter>> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Self, InvalidSetting> {
        Ok(ShareFilter::parse(&read.text(name)).filter(|filter| !filter.is_empty()).map(Arc::new))
    }
}

/// Whether the group sets [`SHARE_LOCK`] or [`SHARE_RETRY`], and no key that takes precedence.
fn applies(group: Option<&Overrides>, (name, preceding): (&str, &str)) -> bool {
    let has = |key| group.is_some_and(|own| own.contains_key(key));
    let is_overridden = has(preceding) || name == SHARE_RETRY.0 && has(MAX_RECEIVES);
    has(name) && !is_overridden
}

/// Whether `drave.share.retry.ms` decides on the attempts of a group with its own values `own`.
pub(crate) fn retries_for_a_time(own: &Overrides) -> bool {
    applies(Some(own), SHARE_RETRY)
}

/// Whether a group's own values show it to be a share group. `drave.queue.groups` does not state the type of a group.
pub fn has_share_settings(own: &Overrides) -> bool {
    let is_of_share_groups = |key: &&Key| GroupSetting::SHARE_KEYS.iter().any(|it| it.name == key.name);
    own.keys().any(|name| keys::relatives(&[Scope::Group], name).iter().any(is_of_share_groups))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;

    fn own(settings: &str) -> Overrides {
        let pairs = settings.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn a_record_is_retried_for_at_least_the_duration() {
        let queue = "drave.share.backoff.ms=1000 drave.share.backoff.max.ms=60000";
        for (settings, attempts, seconds) in [
            (queue.to_owned(), 5, 15),
            (format!("{queue} drave.share.retry.ms=15000"), 5, 15),
            (format!("{queue} drave.share.retry.ms=21600000"), 366, 21_603),
            (format!("{queue} drave.share.retry.ms=21600000 share.delivery.count.limit=5"), 5, 15),
            ("drave.share.retry.ms=10000".to_owned(), 5, 15),
        ] {
            let policy = RetryPolicy::of(Some(&own(&settings)), 5);
            assert_eq!((policy.attempts, policy.duration().as_secs()), (attempts, seconds), "{settings}");
        }
        for ms in [31_536_000_000, i64::MAX as u64] {
            let policy = RetryPolicy::of(Some(&own(&format!("{queue} drave.share.retry.ms={ms}"))), 5);
            assert!(
                policy.attempts < i16::MAX && policy.duration() >= Duration::from_millis(ms),
                "{policy:?}"
            );
        }
    }

    #[test]
    fn only_the_lock_of_drave_exceeds_the_limit_of_the_brokers() {
        let lock = |settings| {
            BrokerConfig::default()
                .share_groups
                .of(Some(&own(settings)), ShareDefaults::Safe)
                .record_lock_duration
        };
        assert_eq!(lock("share.record.lock.duration.ms=1800000").as_secs(), 60);
        assert_eq!(lock("drave.share.lock.duration.ms=1800000").as_secs(), 1_800);
        assert_eq!(
            lock("drave.share.lock.duration.ms=1800000 share.record.lock.duration.ms=20000").as_secs(),
            20
        );
    }
}
