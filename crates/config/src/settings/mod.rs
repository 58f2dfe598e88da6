//! The settings with a value of their own in the configuration, by subject.
//!
//! Each row of `settings!` is a key with its type, default and rule, a field of the configuration, and the description
//! of both:
//!
//! ```text
//!     /// The largest number of members in a group.
//!     max_size: usize = int("group.max.size").default("2147483647").at_least(1),
//! ```
//! `keys` has the brokers' keys that are read in another way, or have no effect. Topics and groups have `rows`.

mod balancer;
mod connections;
mod console;
mod controllers;
mod group_rows;
mod groups;
mod logs;
mod monitoring;
mod replication;
mod rows;
mod schema_registry;
mod share;
mod streams;
mod tiering;
mod topic_rows;
mod topics;
mod transactions;

pub use balancer::BalancerSettings;
pub use connections::{FetchSettings, ReplicaSelector, SocketSettings};
pub use console::{AddressRanges, RemoteConsoleSettings};
pub use controllers::ControllerSettings;
pub use group_rows::GroupSetting;
pub use groups::{
    ClassicGroupSettings, ConsumerGroupSettings, GroupCoordinatorSettings, GroupMigration, OffsetSettings,
};
pub use logs::{CleanerSettings, LogMaintenanceSettings, ScrubSettings};
pub use monitoring::{ConsoleAccess, MonitoringSettings, TelemetrySettings, Temporality};
pub use replication::{ReplicationSettings, ThrottledRates};
pub use rows::{MirrorRule, TypedKey};
pub use schema_registry::SchemaRegistrySettings;
pub(crate) use share::retries_for_a_time;
pub use share::{
    DEAD_LETTER_TOPIC, DeadLetterTopicSettings, GroupDeadLetters, ORDER_BY_KEY, RetryPolicy, SHARE_LOCK,
    SHARE_ORDER, SHARE_RETRY, ShareGroupDefaults, ShareGroupSettings, ShareStateSettings, has_share_settings,
};
pub use streams::{STREAMS_ASSIGNOR, StreamsGroupDefaults, StreamsGroupSettings, StreamsMemberSettings};
pub use tiering::RemoteStorageSettings;
pub use topic_rows::{CompactionConfig, CompressionConfig, TieringConfig, TopicConfig, TopicSetting};
pub use topics::TopicManagement;
pub use transactions::TransactionSettings;

use super::check::InvalidSetting;
use super::key::{Key, unit_ms};
use super::read::ConfigReader;
use std::time::Duration;

/// The rows of all brokers' settings.
pub(super) const BROKER_KEYS: &[&[Key]] = &[
    ControllerSettings::KEYS,
    TopicManagement::KEYS,
    SocketSettings::KEYS,
    FetchSettings::KEYS,
    ReplicationSettings::KEYS,
    ThrottledRates::KEYS,
    BalancerSettings::KEYS,
    LogMaintenanceSettings::KEYS,
    CleanerSettings::KEYS,
    ScrubSettings::KEYS,
    RemoteStorageSettings::KEYS,
    GroupCoordinatorSettings::KEYS,
    ClassicGroupSettings::KEYS,
    ConsumerGroupSettings::KEYS,
    ShareGroupDefaults::KEYS,
    StreamsGroupDefaults::KEYS,
    DeadLetterTopicSettings::KEYS,
    OffsetSettings::KEYS,
    TransactionSettings::KEYS,
    ShareStateSettings::KEYS,
    MonitoringSettings::KEYS,
    RemoteConsoleSettings::KEYS,
    SchemaRegistrySettings::KEYS,
    TelemetrySettings::KEYS,
];

/// The rows of all topics' settings.
pub(super) const TOPIC_KEYS: &[&[Key]] = &[
    TopicSetting::GENERAL_KEYS,
    TopicSetting::COMPACTION_KEYS,
    TopicSetting::COMPRESSION_KEYS,
    TopicSetting::TIERING_KEYS,
    TopicSetting::OTHER_KEYS,
];

/// The rows of all groups' settings.
pub(super) const GROUP_KEYS: &[&[Key]] =
    &[GroupSetting::CONSUMER_KEYS, GroupSetting::SHARE_KEYS, GroupSetting::STREAMS_KEYS];

/// A type that a setting can have in the configuration. The value was checked against the rule of its key.
pub(super) trait SettingType: Sized {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Self, InvalidSetting>;
}

/// Defines a struct whose fields are settings. Fields under `with` are such structs themselves.
macro_rules! settings {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $key:expr,)*
        }
        $(with { $($part:ident: $part_type:ty,)* })?
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[doc = $doc])+ pub $field: $type,)*
            $($(pub $part: $part_type,)*)?
        }

        impl $name {
            pub(crate) const KEYS: &[Key] = &[$($key.described(concat!($($doc),+)),)*];

            pub(crate) fn read(
                read: &$crate::read::ConfigReader<'_>,
            ) -> Result<$name, $crate::InvalidSetting> {
                Ok($name {
                    $($field: $crate::settings::SettingType::read(read, const { $key.name })?,)*
                    $($($part: <$part_type>::read(read)?,)*)?
                })
            }
        }
    };
}
use settings;

impl SettingType for bool {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<bool, InvalidSetting> {
        Ok(read.flag(name))
    }
}

impl SettingType for i32 {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<i32, InvalidSetting> {
        Ok(read.int(name))
    }
}

impl SettingType for Option<i32> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<i32>, InvalidSetting> {
        Ok(read.optional_long(name).map(|number| number as i32))
    }
}

impl SettingType for i64 {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<i64, InvalidSetting> {
        Ok(read.long(name))
    }
}

/// Negative values count as 0.
impl SettingType for usize {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<usize, InvalidSetting> {
        Ok(read.long(name).max(0) as usize)
    }
}

impl SettingType for f64 {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<f64, InvalidSetting> {
        Ok(read.ratio(name))
    }
}

/// In the unit at the end of the key. Negative values count as 0.
impl SettingType for Duration {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Duration, InvalidSetting> {
        Ok(Duration::from_millis(read.long(name).max(0).saturating_mul(unit_ms(name)) as u64))
    }
}

/// `None` for a negative value, which means no limit, and for none.
impl SettingType for Option<Duration> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<Duration>, InvalidSetting> {
        let is_limited = read.optional_long(name).is_some_and(|time| time >= 0);
        is_limited.then(|| Duration::read(read, name)).transpose()
    }
}

impl SettingType for Option<String> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<String>, InvalidSetting> {
        Ok(read.optional_text(name))
    }
}

impl SettingType for Vec<String> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Vec<String>, InvalidSetting> {
        Ok(read.list(name))
    }
}
