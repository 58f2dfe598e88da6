//! The feature levels of Apache Kafka's releases, for formatted directories, the controller and the tools.

pub const METADATA_VERSION: &str = "metadata.version";
/// The lowest level of `metadata.version`.
pub const FIRST: i16 = 7;
pub const NEWEST: i16 = FIRST + NAMES.len() as i16 - 1;
/// The level with which a new cluster starts, that of 4.3. Scripts that finalise that release must not find it passed.
/// The later levels announce dead letters, ACLs for ranges and UnregisterController, which Drave has without them.
pub const INITIAL: i16 = 30;

/// The names of the levels of `metadata.version`, from [`FIRST`] on.
pub const NAMES: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0",
    "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2",
    "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// A feature besides `metadata.version`.
pub struct KafkaFeature {
    pub name: &'static str,
    /// For each of its levels from 1 on: the level of `metadata.version` that comes with it.
    since: &'static [i16],
    /// The level of `metadata.version` without which the feature cannot be enabled.
    pub needs: Option<i16>,
}

pub const FEATURES: &[KafkaFeature] = &[
    KafkaFeature { name: "kraft.version", since: &[21], needs: None },
    // 1 enables transactions, 2 gives each of them its own producer epoch (KIP-890).
    KafkaFeature { name: "transaction.version", since: &[24, 24], needs: None },
    // 1 enables the consumer protocol (KIP-848).
    KafkaFeature { name: "group.version", since: &[22], needs: None },
    KafkaFeature { name: "eligible.leader.replicas.version", since: &[26], needs: Some(23) },
    // 1 enables share groups (KIP-932), 2 announces dead letters (KIP-1191).
    KafkaFeature { name: "share.version", since: &[28, 31], needs: None },
    // 1 enables streams groups (KIP-1071).
    KafkaFeature { name: "streams.version", since: &[29], needs: None },
];

/// The level of each feature in the release with this level of `metadata.version`, which comes first.
pub fn levels(release: i16) -> impl Iterator<Item = (&'static str, i16)> {
    let level =
        move |feature: &KafkaFeature| feature.since.iter().filter(|since| **since <= release).count() as i16;
    [(METADATA_VERSION, release)].into_iter().chain(FEATURES.iter().map(move |it| (it.name, level(it))))
}

/// The level of one feature in that release. `None` if Kafka does not have the feature.
pub fn level(release: i16, feature: &str) -> Option<i16> {
    levels(release).find(|(name, _)| *name == feature).map(|(_, level)| level)
}
