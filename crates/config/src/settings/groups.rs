//! Settings of groups and their offsets.

use super::{GroupSetting, SettingType, TypedKey, settings};
use crate::key::{Key, int, list, long, short, text};
use crate::read::ConfigReader;
use crate::{InvalidSetting, Overrides, ReplicationFactor};
use std::ops::RangeInclusive;
use std::time::Duration;

const ASSIGNORS: &[&str] = &[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
];

/// `offsets.retention.minutes`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRetention {
    pub time: Duration,
    /// Offsets then expire even if their topic retains its records for longer.
    pub explicit: bool,
}

impl SettingType for OffsetRetention {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<OffsetRetention, InvalidSetting> {
        Ok(OffsetRetention { time: Duration::read(read, name)?, explicit: read.is_set(name) })
    }
}

settings! {
    /// Committed offsets.
    pub struct OffsetSettings {
        /// The partition count of __consumer_offsets. It cannot be changed once the topic exists.
        topic_partitions: i32 = int("offsets.topic.num.partitions").default("50").at_least(1),
        /// The replication factor of __consumer_offsets. The default is capped at the expected number of brokers.
        topic_replication_factor: ReplicationFactor = short("offsets.topic.replication.factor")
            .default("3")
            .at_least(1),
        /// The segment size of __consumer_offsets.
        topic_segment_bytes: i32 = int("offsets.topic.segment.bytes").default("104857600").at_least(1),
        /// The maximum size of the metadata that a client can commit with an offset.
        metadata_max_bytes: usize = int("offset.metadata.max.bytes").default("4096"),
        /// How long an offset commit waits for replication before it times out.
        commit_timeout: Duration = int("offsets.commit.timeout.ms").default("5000").at_least(1),
        /// How long committed offsets are retained after their commit or after the group became empty, whichever is
        /// later. In a group with members, only offsets of unsubscribed topics expire. If not set, an offset lasts for
        /// its topic's retention, and at least for this default.
        retention: OffsetRetention = int("offsets.retention.minutes").default("10080").at_least(1),
        /// How often the group coordinator checks for expired offsets.
        retention_check_interval: Duration = long("offsets.retention.check.interval.ms").default("600000").at_least(1),
    }
}

settings! {
    /// Groups of all protocols.
    pub struct GroupCoordinatorSettings {
        /// The memory limit for group members and their subscriptions, per partition of __consumer_offsets. One group
        /// can use at most half of the memory that the other groups leave.
        member_memory_bytes: usize = long("drave.group.member.memory.bytes").default("134217728").at_least(1024),
    }
}

settings! {
    /// Groups of the classic protocol.
    pub struct ClassicGroupSettings {
        /// How long an empty group waits for more members to join before its first rebalance.
        initial_rebalance_delay: Duration = int("group.initial.rebalance.delay.ms").default("3000"),
        /// The minimum session timeout that a group member can request.
        min_session_timeout: Duration = int("group.min.session.timeout.ms").default("6000"),
        /// The maximum session timeout that a group member can request.
        max_session_timeout: Duration = int("group.max.session.timeout.ms").default("1800000"),
        /// The maximum number of members in a group that uses the classic protocol.
        max_size: usize = int("group.max.size").default("2147483647").at_least(1),
    }
}

settings! {
    /// Groups of the consumer protocol (KIP-848).
    pub struct ConsumerGroupSettings {
        /// The enabled rebalance protocols. The list must include classic; listing share has no effect.
        protocols: Vec<String> = list("group.coordinator.rebalance.protocols")
            .default("classic,consumer,streams")
            .one_of(&["consumer", "classic", "share", "streams"]),
        /// The server-side assignors for the consumer protocol. The first is used unless members request another.
        assignors: Vec<String> = list("group.consumer.assignors").default("uniform,range").one_of(ASSIGNORS),
        /// The maximum number of members in a group using the consumer protocol.
        max_size: usize = int("group.consumer.max.size").default("2147483647").at_least(1),
        /// How long a member using the consumer protocol can go without a heartbeat before it is removed.
        session_timeout_ms: i32 = int("group.consumer.session.timeout.ms").default("45000").at_least(1),
        /// The minimum session timeout that a group using the consumer protocol can set.
        min_session_timeout_ms: i32 = int("group.consumer.min.session.timeout.ms").default("45000").at_least(1),
        /// The maximum session timeout that a group using the consumer protocol can set.
        max_session_timeout_ms: i32 = int("group.consumer.max.session.timeout.ms").default("60000").at_least(1),
        /// The heartbeat interval for members using the consumer protocol.
        heartbeat_interval_ms: i32 = int("group.consumer.heartbeat.interval.ms").default("5000").at_least(1),
        /// The minimum heartbeat interval that a group can set.
        min_heartbeat_interval_ms: i32 = int("group.consumer.min.heartbeat.interval.ms").default("5000").at_least(1),
        /// The maximum heartbeat interval that a group can set.
        max_heartbeat_interval_ms: i32 = int("group.consumer.max.heartbeat.interval.ms").default("15000").at_least(1),
        /// The maximum time before a regex subscription is re-evaluated against the client's current permissions.
        regex_refresh_interval: Duration = int("group.consumer.regex.refresh.interval.ms")
            .default("600000")
            .at_least(10_000)
            .internal(),
        /// Whether a non-empty group can migrate online from the classic to the consumer protocol (upgrade) and back
        /// (downgrade) as its members switch protocols.
        migration: GroupMigration = text("group.consumer.migration.policy")
            .default("bidirectional")
            .any_case(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]),
    }
}

impl ConsumerGroupSettings {
    pub fn is_enabled(&self) -> bool {
        self.has_protocol("consumer")
    }

    /// Whether `protocol` is one of the enabled group protocols.
    pub fn has_protocol(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|enabled| enabled == protocol)
    }

    /// The session timeout of a group with these settings.
    pub fn session_timeout(&self, group: Option<&Overrides>) -> Duration {
        let limits = self.min_session_timeout_ms..=self.max_session_timeout_ms;
        group_time(group, GroupSetting::CONSUMER_SESSION_TIMEOUT_MS, self.session_timeout_ms, limits)
    }

    /// The time between two heartbeats of a member, in a group with these settings.
    pub fn heartbeat_interval(&self, group: Option<&Overrides>) -> Duration {
        let limits = self.min_heartbeat_interval_ms..=self.max_heartbeat_interval_ms;
        group_time(group, GroupSetting::CONSUMER_HEARTBEAT_INTERVAL_MS, self.heartbeat_interval_ms, limits)
    }
}

/// A time that a group may set for itself, in milliseconds. A value that was set under other limits is adapted.
pub(super) fn group_time(
    group: Option<&Overrides>,
    key: TypedKey<i32>,
    default_ms: i32,
    limits_ms: RangeInclusive<i32>,
) -> Duration {
    Duration::from_millis(group_number(group, key, default_ms, limits_ms).max(0) as u64)
}

/// Like [`group_time`], for a number without a unit.
pub(super) fn group_number(
    group: Option<&Overrides>,
    key: TypedKey<i32>,
    default: i32,
    limits: RangeInclusive<i32>,
) -> i32 {
    key.own(group).unwrap_or(default).min(*limits.end()).max(*limits.start())
}

/// A dynamic value for all brokers, else the static `default`.
pub(super) fn cluster_number(all_brokers: Option<&Overrides>, key: &str, default: i32) -> i32 {
    let dynamic = all_brokers.and_then(|values| values.get(key)?.trim().parse().ok());
    dynamic.unwrap_or(default)
}

/// The allowed conversions of groups with members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupMigration {
    /// From the classic to the consumer protocol.
    pub upgrade: bool,
    /// From the consumer to the classic protocol.
    pub downgrade: bool,
}

impl GroupMigration {
    pub const DISABLED: GroupMigration = GroupMigration { upgrade: false, downgrade: false };
}

impl SettingType for GroupMigration {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<GroupMigration, InvalidSetting> {
        let policy = read.text(name).to_ascii_lowercase();
        let allows = |direction| policy == "bidirectional" || policy == direction;
        Ok(GroupMigration { upgrade: allows("upgrade"), downgrade: allows("downgrade") })
    }
}
