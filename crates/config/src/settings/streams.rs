//! Settings of streams groups (KIP-1071).

use super::groups::{cluster_number, group_number, group_time};
use super::{GroupSetting, settings};
use crate::Overrides;
use crate::key::{Key, int, list, long};
use std::time::Duration;

/// The name of the only task assignor.
pub const STREAMS_ASSIGNOR: &str = "sticky";

settings! {
    /// The defaults of streams groups, and the limits for their own settings.
    pub struct StreamsGroupDefaults {
        /// The maximum number of members in a streams group.
        max_size: usize = int("group.streams.max.size").default("2147483647").at_least(1),
        /// How long a streams group member can go without a heartbeat before it is removed.
        session_timeout_ms: i32 = int("group.streams.session.timeout.ms").default("45000").at_least(1),
        /// The minimum session timeout that a streams group can set.
        min_session_timeout_ms: i32 = int("group.streams.min.session.timeout.ms").default("45000").at_least(1),
        /// The maximum session timeout that a streams group can set.
        max_session_timeout_ms: i32 = int("group.streams.max.session.timeout.ms").default("60000").at_least(1),
        /// The heartbeat interval for streams group members.
        heartbeat_interval_ms: i32 = int("group.streams.heartbeat.interval.ms").default("5000").at_least(1),
        /// The minimum heartbeat interval that a streams group can set.
        min_heartbeat_interval_ms: i32 = int("group.streams.min.heartbeat.interval.ms").default("5000").at_least(1),
        /// The maximum heartbeat interval that a streams group can set.
        max_heartbeat_interval_ms: i32 = int("group.streams.max.heartbeat.interval.ms").default("15000").at_least(1),
        /// The minimum interval between task assignments in a streams group.
        assignment_interval_ms: i32 = int("group.streams.assignment.interval.ms")
            .default("1000")
            .at_least(0)
            .cluster_wide(),
        /// The minimum assignment interval that a streams group can set.
        min_assignment_interval_ms: i32 = int("group.streams.min.assignment.interval.ms").default("0").at_least(0),
        /// The maximum assignment interval that a streams group can set.
        max_assignment_interval_ms: i32 = int("group.streams.max.assignment.interval.ms").default("15000").at_least(0),
        /// How long an empty streams group waits for more members to join before its first assignment.
        initial_rebalance_delay_ms: i32 = int("group.streams.initial.rebalance.delay.ms").default("3000").at_least(0),
        /// How many standby copies each stateful task gets.
        standby_replicas: i32 = int("group.streams.num.standby.replicas").default("0").at_least(0),
        /// The maximum number of standby replicas that a streams group can set.
        max_standby_replicas: i32 = int("group.streams.max.standby.replicas").default("2").at_least(0),
        /// The changelog lag, in offsets, up to which a member considers a task caught up.
        acceptable_recovery_lag: i64 = long("group.streams.acceptable.recovery.lag").default("10000").at_least(0),
        /// How often a streams group member reports the changelog offsets of its tasks.
        task_offset_interval_ms: i32 = int("group.streams.task.offset.interval.ms").default("60000").at_least(1),
        /// The minimum interval for task offsets that a streams group can set.
        min_task_offset_interval_ms: i32 = int("group.streams.min.task.offset.interval.ms")
            .default("15000")
            .at_least(1),
        /// The client tags that a streams group member is warned about if it lacks them.
        required_tags: Vec<String> = list("group.streams.rack.aware.assignment.tags").default(""),
    }
}

/// The settings of one streams group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamsGroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The shortest time between two assignments of tasks.
    pub assignment_interval: Duration,
    /// The time for which the first assignment of an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// The number of standby tasks for each task with state.
    pub standby_replicas: i32,
}

/// The settings of one streams group that concern only its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsMemberSettings {
    pub acceptable_recovery_lag: i64,
    pub task_offset_interval_ms: i32,
    pub required_tags: Vec<String>,
}

impl StreamsGroupDefaults {
    /// For the members of a group with its own values `group`.
    pub fn for_members(&self, group: Option<&Overrides>) -> StreamsMemberSettings {
        let lag = GroupSetting::STREAMS_ACCEPTABLE_RECOVERY_LAG.own(group);
        let tags = GroupSetting::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.own(group);
        StreamsMemberSettings {
            acceptable_recovery_lag: lag.unwrap_or(self.acceptable_recovery_lag),
            task_offset_interval_ms: group_number(
                group,
                GroupSetting::STREAMS_TASK_OFFSET_INTERVAL_MS,
                self.task_offset_interval_ms,
                self.min_task_offset_interval_ms..=i32::MAX,
            ),
            required_tags: tags.unwrap_or_else(|| self.required_tags.clone()),
        }
    }

    /// The settings of a group with its own values `group`. `all_brokers` has the dynamic values for all brokers.
    pub fn of(&self, group: Option<&Overrides>, all_brokers: Option<&Overrides>) -> StreamsGroupSettings {
        let time = |key, default, least, most| group_time(group, key, default, least..=most);
        let assignment_interval_ms =
            cluster_number(all_brokers, "group.streams.assignment.interval.ms", self.assignment_interval_ms);
        StreamsGroupSettings {
            session_timeout: time(
                GroupSetting::STREAMS_SESSION_TIMEOUT_MS,
                self.session_timeout_ms,
                self.min_session_timeout_ms,
                self.max_session_timeout_ms,
            ),
            heartbeat_interval: time(
                GroupSetting::STREAMS_HEARTBEAT_INTERVAL_MS,
                self.heartbeat_interval_ms,
                self.min_heartbeat_interval_ms,
                self.max_heartbeat_interval_ms,
            ),
            assignment_interval: time(
                GroupSetting::STREAMS_ASSIGNMENT_INTERVAL_MS,
                assignment_interval_ms,
                self.min_assignment_interval_ms,
                self.max_assignment_interval_ms,
            ),
            initial_rebalance_delay: time(
                GroupSetting::STREAMS_INITIAL_REBALANCE_DELAY_MS,
                self.initial_rebalance_delay_ms,
                0,
                i32::MAX,
            ),
            standby_replicas: group_number(
                group,
                GroupSetting::STREAMS_NUM_STANDBY_REPLICAS,
                self.standby_replicas,
                0..=self.max_standby_replicas,
            ),
        }
    }
}
