//! Kafka's configuration: a table of keys, whose values come from a file, the environment and the command line.
//!
//! ```text
//! sources (file, environment, --override) ─┐
//!                                          ▼
//! keys (the table) ─► check one value ─► Layers: dynamic broker > dynamic default > static > default
//!                                          ├─► BrokerConfig, TopicConfig (typed) ─► TopicPolicy
//!                                          └─► describe (as text, with source)
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod args;
mod broker;
mod check;
mod client;
mod contradictions;
mod describe;
mod duration;
mod file_mistakes;
mod filter_mistakes;
mod host;
mod http_address;
mod key;
pub mod keys;
mod layers;
mod listeners;
mod load;
mod memory;
mod network;
mod offset_reset;
mod pattern;
mod priorities;
mod read;
mod redrive_policy;
mod replicas;
mod rules;
mod secret_mistakes;
pub mod security;
mod settings;
mod share_defaults;
mod share_filter;
mod sources;
mod sqs_security;
mod text;
mod topic;
mod topic_names;
mod topic_policy;
mod unenforced;
mod validate;

pub use args::{AFTER_HELP, Args};
pub use broker::{
    BrokerConfig, CORDONED_LOG_DIRS, HostEnvironment, METADATA_DIR, MIN_INSYNC_REPLICAS, Roles,
};
pub use check::{InvalidSetting, Value, check, expected};
pub use client::ClientConfig;
pub use contradictions::check_dynamic_values;
pub use describe::{ConfigEntry, ConfigSource, ConfigSynonym, is_sensitive};
pub use duration::{duration_text, parse_duration, parse_milliseconds};
pub use file_mistakes::{KeyMistake, mistaken_keys, mistaken_paths};
pub use filter_mistakes::{FilterMistake, SHARE_FILTER};
pub use http_address::HttpAddress;
pub use key::{Key, Scope, SettingUnit, UpdateMode, Validator, ValueType};
pub use layers::{Layers, Overrides};
pub use listeners::{HostPort, Listener, SecurityProtocol};
pub use load::{ConfigError, Loaded, load, read_limited};
pub use memory::available_memory;
pub use network::is_loopback;
pub use offset_reset::AutoOffsetReset;
pub use pattern::{configured_pattern, whole_match, without_quotes};
pub use priorities::TopicPriorities;
pub use read::QuorumVoter;
pub use redrive_policy::{MAX_RECEIVES, RedrivePolicy};
pub use replicas::{MinInsync, ReplicationFactor};
pub use secret_mistakes::{BACKUP_KEY, SecretMistake};
pub use security::{Secret, SecurityConfig};
pub use settings::{
    AddressRanges, BalancerSettings, ClassicGroupSettings, CleanerSettings, CompactionConfig,
    CompressionConfig, ConsoleAccess, ConsumerGroupSettings, DEAD_LETTER_TOPIC, GroupCoordinatorSettings,
    GroupDeadLetters, GroupMigration, LogMaintenanceSettings, MonitoringSettings, ORDER_BY_KEY,
    OffsetSettings, RemoteConsoleSettings, RemoteStorageSettings, ReplicaSelector, ReplicationSettings,
    RetryPolicy, SHARE_LOCK, SHARE_ORDER, SHARE_RETRY, STREAMS_ASSIGNOR, SchemaRegistrySettings,
    ShareGroupDefaults, ShareGroupSettings, ShareStateSettings, StreamsGroupDefaults, StreamsGroupSettings,
    StreamsMemberSettings, Temporality, TieringConfig, TopicConfig, has_share_settings,
};
pub use settings::{GroupSetting, MirrorRule, TopicSetting, TypedKey};
pub use share_defaults::ShareDefaults;
pub use share_filter::ShareFilter;
pub use sources::kerberos_file;
pub use sqs_security::SqsSecurity;
pub use text::{decode_text, has_utf16_mark, without_utf8_mark};
pub use topic::{
    BACKUP_ALL_TOPICS, BACKUP_RETENTION, CLEANUP_POLICY, CleanupPolicy, CompressionType, FIFO, FIFO_SCOPE,
    MessageTimestampType, NO_TABLE, QUEUE_GROUPS, REMOTE_STORAGE, SCHEDULE_TARGET, TABLE_VALUE,
    ThrottledReplicas, has_opted_out_of_backups, has_table, is_backed_up, is_fifo, is_queue,
    is_schedule_paused, is_tiered, is_uploaded, may_have_remote_segments, schedule_target,
};
pub use topic_names::{
    OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, dead_letter_name, has_internal_name,
    is_coordinator_topic, sqs_dead_letter_name, sqs_schedule_name, stays_on_disk,
};
pub use topic_policy::{
    Compatibility, FeaturePair, LimitConflict, RetentionLimits, TopicFeature, TopicPolicy,
    inherits_compaction,
};
pub use validate::{ListChange, change_list, validate, validate_all, validate_dynamic};

/// The highest `drave.share.order.lookahead`.
pub const MAX_LOOK_AHEAD: usize = 1_000_000;

storage::integer_newtype! {
    /// The id of a broker or controller: `node.id`.
    BrokerId(i32)
}

#[cfg(test)]
mod tests;
