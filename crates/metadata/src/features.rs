//! The feature levels that this release supports, and those that come with each other.
//!
//! ```text
//!   metadata.version   for Kafka's tools, which derive from it what the cluster can do
//!   drave.version      for the nodes: which changes the metadata log may contain
//! ```
//!
//! Each level of `drave.version` comes with a level of `metadata.version`: a request that raises the latter raises
//! both.

use super::MetadataImage;
use super::change::{DRAVE_VERSION, PartitionImage, SupportedFeature};
use common::types::BrokerId;
use config::BrokerConfig;
use storage::kafka_releases::{self, FIRST, INITIAL, NEWEST};

pub const METADATA_VERSION: &str = kafka_releases::METADATA_VERSION;
pub const TRANSACTION_VERSION: &str = "transaction.version";
pub const GROUP_VERSION: &str = "group.version";
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";
pub(crate) const KRAFT_VERSION: &str = "kraft.version";

/// The features of Kafka that are always enabled: changes of the voters (KIP-853), and eligible leader replicas
/// (KIP-966). Only clients are told of them. Earlier releases would refuse a metadata log that has their levels.
pub const BUILT_IN: [&str; 2] = [KRAFT_VERSION, "eligible.leader.replicas.version"];
/// The only level of those features.
pub const BUILT_IN_LEVEL: i16 = 1;

/// The level of `drave.version` of the previous release, and the lowest at which this release serves.
pub const OLDEST_LEVEL: i16 = 10;
/// The level of `drave.version` that this release adds. The previous release does not start with it.
pub const NEWEST_LEVEL: i16 = 11;
/// The level of `metadata.version` with which every level of `drave.version` above 1 comes.
const LIFTED_METADATA_VERSION: i16 = 30;

/// First level of `drave.version` with ACLs and SCRAM users.
const ACCESS_SINCE: i16 = 2;
/// First level of `drave.version` with quotas and delegation tokens.
const QUOTAS_SINCE: i16 = 3;
/// First level of `drave.version` with schedule topics, and with back-off, expiry and redrive in share groups.
const QUEUES_SINCE: i16 = 5;
/// First level of `drave.version` with deleted topics that can be restored.
const RESTORE_SINCE: i16 = 5;
/// First level of `drave.version` at which nodes act for the users of each other's consoles.
const CONSOLES_SINCE: i16 = 5;
/// First level of `drave.version` with the records and messages that release 0.3.0 cannot read or honour.
const FORMAT_4_SINCE: i16 = 6;
/// First level of `drave.version` with the records and messages that release 0.4.0 cannot read or honour.
const FORMAT_5_SINCE: i16 = 7;
/// First level of `drave.version` with the records and messages that release 0.5.0 cannot read or honour.
pub(crate) const FORMAT_6_SINCE: i16 = 8;
/// First level of `drave.version` with the records and messages that release 0.6.0 cannot read or honour.
const FORMAT_7_SINCE: i16 = 9;
/// First level of `drave.version` at which release 0.7.0 does not start.
const RELEASE_0_8_SINCE: i16 = 10;

/// Whether the cluster is formed, and has a level at which this release does not serve.
pub fn needs_lift(image: &MetadataImage) -> bool {
    image.cluster_id.is_some() && image.drave_version() < OLDEST_LEVEL
}

/// The levels that the lift sets. They are those of the previous release, so that a rollback stays possible.
pub fn lifted_levels(image: &MetadataImage) -> Vec<(&'static str, i16)> {
    let mut levels = vec![(METADATA_VERSION, LIFTED_METADATA_VERSION), (DRAVE_VERSION, OLDEST_LEVEL)];
    levels.retain(|(name, level)| image.feature_level(name) < *level);
    levels
}

/// Whether a node with these features can run beside this release.
pub fn supports_oldest_level(supported: &[SupportedFeature]) -> bool {
    range(supported, DRAVE_VERSION).1 >= OLDEST_LEVEL
}

/// Whether every node supports transactions.
pub fn has_transactions(image: &MetadataImage) -> bool {
    image.feature_level(TRANSACTION_VERSION) >= 1
}

/// Whether each transaction has its own producer epoch (KIP-890).
pub fn has_transaction_epochs(image: &MetadataImage) -> bool {
    image.feature_level(TRANSACTION_VERSION) >= 2
}

/// Whether every node can coordinate groups of the consumer protocol.
pub fn has_consumer_protocol(image: &MetadataImage) -> bool {
    image.feature_level(GROUP_VERSION) >= 1
}

/// Whether every node can coordinate share groups and keep their progress (KIP-932).
pub fn has_share_groups(image: &MetadataImage) -> bool {
    image.feature_level(SHARE_VERSION) >= 1
}

/// Whether every node can coordinate streams groups (KIP-1071).
pub fn has_streams_groups(image: &MetadataImage) -> bool {
    image.feature_level(STREAMS_VERSION) >= 1
}

/// Whether every node can read ACLs and SCRAM users in the metadata log.
pub fn has_access_control(image: &MetadataImage) -> bool {
    image.drave_version() >= ACCESS_SINCE
}

/// Whether every node can read quotas and delegation tokens in the metadata log.
pub fn has_quotas(image: &MetadataImage) -> bool {
    image.drave_version() >= QUOTAS_SINCE
}

/// Whether every node can return finished records to a share group.
pub fn has_redrive(image: &MetadataImage) -> bool {
    image.drave_version() >= QUEUES_SINCE
}

/// Whether every node can read in the metadata log that a deleted topic can be restored.
pub fn has_topic_restore(image: &MetadataImage) -> bool {
    image.drave_version() >= RESTORE_SINCE
}

/// Whether every node serves the users of other nodes' consoles.
pub fn has_console_users(image: &MetadataImage) -> bool {
    image.drave_version() >= CONSOLES_SINCE
}

/// Whether every node reads and honours the stored state and the messages of release 0.4.0.
pub fn has_format_4(image: &MetadataImage) -> bool {
    image.drave_version() >= FORMAT_4_SINCE
}

/// Whether every node reads and honours the stored state and the messages of release 0.5.0.
pub fn has_format_5(image: &MetadataImage) -> bool {
    image.drave_version() >= FORMAT_5_SINCE
}

/// Whether every node reads and honours the stored state and the messages of release 0.6.0.
pub fn has_format_6(image: &MetadataImage) -> bool {
    image.drave_version() >= FORMAT_6_SINCE
}

/// Whether every node reads and honours the stored state and the messages of release 0.7.0.
pub fn has_format_7(image: &MetadataImage) -> bool {
    image.drave_version() >= FORMAT_7_SINCE
}

/// Whether a node can still be downgraded to release 0.7.0, which can leave stale indexes.
pub fn allows_release_0_7(image: &MetadataImage) -> bool {
    image.drave_version() < RELEASE_0_8_SINCE
}

/// Whether every node can hold back commits for a backup, and name the end offsets of its instant.
pub fn has_backup_instants(image: &MetadataImage) -> bool {
    image.drave_version() >= RELEASE_0_8_SINCE
}

/// Whether every node keeps a message that names its group from the other groups of the queue.
pub fn has_queue_fan_out(image: &MetadataImage) -> bool {
    image.drave_version() >= RELEASE_0_8_SINCE
}

/// Whether every node reports and accepts the whole progress of a share group, and keeps it current in a mirror.
pub fn has_portable_progress(image: &MetadataImage) -> bool {
    image.drave_version() >= RELEASE_0_8_SINCE
}

/// Whether every coordinator knows the instance ids of a streams group.
pub fn has_static_streams_members(image: &MetadataImage) -> bool {
    image.drave_version() >= RELEASE_0_8_SINCE
}

/// The error message for a cluster without [`has_static_streams_members`].
pub fn static_streams_members_need() -> String {
    needs("Static members of streams groups", RELEASE_0_8_SINCE)
}

/// The replicas that the minimum ISR of a partition leaves out, because they are still being copied for the first time.
pub fn uncounted_replicas(image: &MetadataImage, partition: &PartitionImage) -> Vec<BrokerId> {
    partition.first_copies().filter(|_| !allows_release_0_7(image)).collect()
}

/// Whether backups contain the records of untiered topics, on a broker with this effective configuration.
pub fn backs_up_all_topics(image: &MetadataImage, config: &BrokerConfig) -> bool {
    has_format_6(image) && config.remote_storage.url.is_some() && config.remote_storage.backs_up_all_topics
}

/// Whether one broker serves the requests of release 0.4.0, even if the level is not finalised.
pub fn supports_format_4(image: &MetadataImage, broker: BrokerId) -> bool {
    image.brokers.get(broker).is_some_and(|broker| range(&broker.features, DRAVE_VERSION).1 >= FORMAT_4_SINCE)
}

/// Whether one broker serves the requests of release 0.5.0, even if the level is not finalised.
pub fn supports_format_5(image: &MetadataImage, broker: BrokerId) -> bool {
    image.brokers.get(broker).is_some_and(|broker| range(&broker.features, DRAVE_VERSION).1 >= FORMAT_5_SINCE)
}

/// Whether a broker has registered without support for this level of `drave.version`.
pub fn lacks_level(image: &MetadataImage, broker: BrokerId, level: i16) -> bool {
    image.brokers.get(broker).is_some_and(|broker| range(&broker.features, DRAVE_VERSION).1 < level)
}

/// The error message for a cluster without [`has_format_4`].
pub fn format_4_needs(subject: &str) -> String {
    needs(subject, FORMAT_4_SINCE)
}

/// The error message for a cluster without [`has_format_5`].
pub fn format_5_needs(subject: &str) -> String {
    needs(subject, FORMAT_5_SINCE)
}

/// The error message for a cluster without [`has_format_6`].
pub fn format_6_needs(subject: &str) -> String {
    needs(subject, FORMAT_6_SINCE)
}

/// The error message for a cluster without [`has_console_users`].
pub fn console_users_need() -> String {
    needs("Console views of data on other nodes", CONSOLES_SINCE)
}

/// The error message for an ACL with a CIDR range in a cluster without [`has_format_5`].
pub(crate) fn acl_ranges_need() -> String {
    needs("ACLs for CIDR ranges", FORMAT_5_SINCE)
}

/// The error message for a cluster without [`has_quotas`].
pub fn quotas_need(subject: &str) -> String {
    needs(subject, QUOTAS_SINCE)
}

/// The error message for a setting of a topic or group that there can be nodes without. `None` if all nodes know it.
pub fn setting_needs(image: &MetadataImage, key: &str) -> Option<String> {
    let since = config::keys::level(key);
    (since > 1 && image.drave_version() < since).then(|| needs(&format!("Settings such as {key}"), since))
}

fn needs(subject: &str, level: i16) -> String {
    format!(
        "{subject} require {DRAVE_VERSION} {level}: once all nodes run this release, run kafka-features.sh \
         upgrade --feature {DRAVE_VERSION}={level}"
    )
}

/// The level of `metadata.version` from which on clusters can have ACLs and SCRAM users.
pub fn access_control_since() -> i16 {
    LIFTED_METADATA_VERSION
}

/// The levels that this node supports. No setting changes them.
pub fn supported(_config: &BrokerConfig) -> Vec<SupportedFeature> {
    ranges(stored_levels(NEWEST))
}

/// The levels of a new cluster. Higher ones enable nothing.
pub fn initial_levels() -> Vec<(&'static str, i16)> {
    stored_levels(INITIAL)
}

/// The levels that a node of 0.1.0 supports. Its controllers cannot report them.
pub fn release_0_1() -> Vec<SupportedFeature> {
    ranges(vec![(METADATA_VERSION, 29), (DRAVE_VERSION, 1)])
}

/// The levels that the metadata log has for a release of Kafka.
fn stored_levels(release: i16) -> Vec<(&'static str, i16)> {
    let mut levels =
        Vec::from_iter(kafka_releases::levels(release).filter(|(name, _)| !BUILT_IN.contains(name)));
    levels.insert(1, (DRAVE_VERSION, drave_version_with(release)));
    levels
}

fn ranges(highest: Vec<(&str, i16)>) -> Vec<SupportedFeature> {
    let min = |name| match name {
        METADATA_VERSION => FIRST,
        DRAVE_VERSION => OLDEST_LEVEL,
        _ => 0,
    };
    highest
        .into_iter()
        .map(|(name, max)| SupportedFeature { name: name.into(), min: min(name), max })
        .collect()
}

/// The highest level of each feature.
pub fn highest(supported: Vec<SupportedFeature>) -> Vec<(String, i16)> {
    supported.into_iter().map(|feature| (feature.name, feature.max)).collect()
}

/// The levels that `supported` has of the feature `name`. Both are 0 if it does not have the feature.
pub fn range(supported: &[SupportedFeature], name: &str) -> (i16, i16) {
    supported.iter().find(|feature| feature.name == name).map_or((0, 0), |feature| (feature.min, feature.max))
}

/// A finalised level above those in `supported`. Lower ones occur at the start of the log, until the lift.
pub fn unsupported_level<'a>(
    image: &'a MetadataImage,
    supported: &[SupportedFeature],
) -> Option<(&'a str, i16)> {
    let is_unsupported = |(name, level): &(&String, &i16)| **level > range(supported, name).1;
    image.features.iter().find(is_unsupported).map(|(name, level)| (name.as_str(), *level))
}

/// The level of `drave.version` that comes with a level of `metadata.version`.
pub fn drave_version_with(metadata_version: i16) -> i16 {
    if metadata_version >= LIFTED_METADATA_VERSION { NEWEST_LEVEL } else { 1 }
}

/// The command that asks for these feature levels. `verb` is `upgrade` or `downgrade`.
pub fn command(image: &MetadataImage, verb: &str, levels: &[(&str, i16)]) -> String {
    // A broker with several listeners lists the one for other brokers first.
    let listener = image.brokers.alive().find_map(|broker| broker.listeners.last());
    let at = listener.map_or("HOST:PORT".into(), |listener| format!("{}:{}", listener.host, listener.port));
    let levels: String = levels.iter().map(|(name, level)| format!(" --feature {name}={level}")).collect();
    format!("kafka-features.sh --bootstrap-server {at} {verb}{levels}")
}
