//! The feature levels that this release supports, and those that come with each other.
//!
//! ```text
//!   metadata.version   for Kafka's tools, which derive from it what the cluster can do
//!   drave.version      for the nodes: which changes the metadata log may contain
//! ```
//!
//! A request that raises `metadata.version` raises `drave.version` too. A gate is a function here that compares
//! `drave.version` with [`NEWEST_LEVEL`]. Lower levels need none, because a cluster is lifted before it serves.

use super::MetadataImage;
use super::change::{DRAVE_VERSION, SupportedFeature};
use config::ShareDefaults;
use storage::kafka_releases::{self, FIRST, INITIAL, NEWEST};

pub const METADATA_VERSION: &str = kafka_releases::METADATA_VERSION;
pub const TRANSACTION_VERSION: &str = "transaction.version";
pub(crate) const GROUP_VERSION: &str = "group.version";
pub const SHARE_VERSION: &str = "share.version";
pub(crate) const STREAMS_VERSION: &str = "streams.version";
pub(crate) const KRAFT_VERSION: &str = "kraft.version";

/// The features of Kafka that are always enabled: changes of the voters (KIP-853), and eligible leader replicas
/// (KIP-966). Only clients are told of them. The previous release would refuse a metadata log with their levels.
pub const BUILT_IN: [&str; 2] = [KRAFT_VERSION, "eligible.leader.replicas.version"];
/// The only level of those features.
pub const BUILT_IN_LEVEL: i16 = 1;

/// The level of `drave.version` of the previous release, and the lowest at which this release serves.
pub const OLDEST_LEVEL: i16 = 10;
/// The level of `drave.version` that this release adds. The previous release does not start with it.
pub(crate) const NEWEST_LEVEL: i16 = 11;
/// The level of `metadata.version` with which every level of `drave.version` above 1 comes.
const LIFTED_METADATA_VERSION: i16 = 30;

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

/// Whether every node can restore a backup from the remainders of the segments that an erasure has split.
pub fn has_segment_remainders(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// Whether every controller knows `ReportCrashedLogs`.
pub fn has_crash_reports(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// Whether every node syncs records before it confirms them, without `flush.messages=1`.
pub fn has_durable_logs(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// Whether every controller gives new topics several replicas by default.
pub fn replicates_by_default(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// Whether every node knows the [records of queues](crate::queue_records).
pub fn records_queues(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// Whether every node knows [`crate::change::RestoredMetadata`].
pub fn notes_restores(image: &MetadataImage) -> bool {
    image.drave_version() >= NEWEST_LEVEL
}

/// The behaviour of share groups without settings at a level of `drave.version`, which may be that of a backup.
pub fn share_defaults(drave_version: i16) -> ShareDefaults {
    if drave_version >= 11 { ShareDefaults::Safe } else { ShareDefaults::Kafka }
}

/// The error message for a setting of a topic or group that there can be nodes without. `None` if all nodes know it.
pub fn setting_needs(image: &MetadataImage, key: &str) -> Option<String> {
    let since = config::keys::level(key);
    (since > 1 && image.drave_version() < since).then(|| needs(&format!("Settings such as {key}"), since))
}

fn needs(subject: &str, level: i16) -> String {
    format!(
        "{subject} require {DRAVE_VERSION} {level}: once all nodes run this release, run `drave feature upgrade`"
    )
}

/// The levels that this node supports.
pub fn supported() -> Vec<SupportedFeature> {
    ranges(stored_levels(NEWEST))
}

/// The levels of a new cluster. Higher ones enable nothing.
pub fn initial_levels() -> Vec<(&'static str, i16)> {
    stored_levels(INITIAL)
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
pub(crate) fn unsupported_level<'a>(
    image: &'a MetadataImage,
    supported: &[SupportedFeature],
) -> Option<(&'a str, i16)> {
    let is_unsupported = |(name, level): &(&String, &i16)| **level > range(supported, name).1;
    image.features.iter().find(is_unsupported).map(|(name, level)| (name.as_str(), *level))
}

/// The level of `drave.version` that comes with a level of `metadata.version`.
pub(crate) fn drave_version_with(metadata_version: i16) -> i16 {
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
