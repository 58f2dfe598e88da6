//! The features of topics, and the table of the pairs that do not combine freely.

use TopicFeature::*;

/// Declares the variants once, so that `ALL` cannot omit one.
macro_rules! topic_features {
    ($($(#[$doc:meta])* $feature:ident,)+) => {
        /// A property of a topic that affects which records it accepts or keeps.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum TopicFeature {
            $($(#[$doc])* $feature,)+
        }

        impl TopicFeature {
            pub const ALL: [TopicFeature; [$($feature),+].len()] = [$($feature),+];
        }
    };
}

topic_features! {
    Compaction,
    Queue,
    Schedule,
    /// A role: a schedule delivers to the topic.
    ScheduleTarget,
    /// A role: a group names the topic for its dead letters.
    DeadLetters,
    Tiering,
    /// Implies `Tiering`.
    SuspendedUploads,
    DeletionProtection,
    SchemaValidation,
    Table,
    /// A role: the topic follows another cluster.
    Mirror,
    InternalName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compatibility {
    Refused,
    /// A topic that has the second feature cannot gain the first one.
    Ordered,
    /// Accepted, but one feature restricts the other.
    Limited,
}

#[derive(Debug, PartialEq, Eq)]
pub struct FeaturePair {
    pub features: [TopicFeature; 2],
    pub compatibility: Compatibility,
    /// The explanation in the manual.
    pub reason: &'static str,
    refusal: &'static str,
    role_refusal: &'static str,
}

const CLUSTER_STATE: &str = "The topic may hold the cluster's own state.";

/// All other pairs combine. If a change has several conflicts, the first one is reported.
const PAIRS: &[FeaturePair] = &[
    ordered(
        [Schedule, DeletionProtection],
        "A schedule topic can be protected, but a protected topic cannot become a schedule topic, which \
         would empty it.",
        "Topic '{topic}' is protected, and a schedule target would empty it: set \
         drave.deletion.protection=false first.",
    ),
    refused(
        [Schedule, InternalName],
        CLUSTER_STATE,
        "An internal topic cannot be a schedule topic or a schedule target.",
    ),
    refused(
        [ScheduleTarget, InternalName],
        CLUSTER_STATE,
        "An internal topic cannot be a schedule topic or a schedule target.",
    ),
    refused([Queue, InternalName], CLUSTER_STATE, "Internal topics cannot be queues."),
    refused(
        [DeadLetters, InternalName],
        CLUSTER_STATE,
        "Topic '{topic}' is internal and cannot be a dead-letter topic.",
    ),
    refused([Tiering, InternalName], CLUSTER_STATE, "Internal topics cannot use tiered storage."),
    refused([SuspendedUploads, InternalName], CLUSTER_STATE, "Internal topics cannot use tiered storage."),
    refused(
        [Mirror, InternalName],
        CLUSTER_STATE,
        "Topic '{topic}' is internal and cannot be mirrored: use `drave topic copy`.",
    ),
    refused(
        [Schedule, Compaction],
        "Compaction could remove records before they are due.",
        "Topic '{topic}' is compacted, and could lose records before they are due.",
    ),
    refused(
        [ScheduleTarget, Schedule],
        "Records could circulate for ever.",
        "Topic '{topic}' is the target of '{source}' and cannot be a schedule topic.",
    )
    .when_named("Topic '{topic}' is itself a schedule topic and cannot be a target."),
    refused(
        [Queue, Schedule],
        "Each would delete records that the other needs. Make the target a queue instead.",
        "A topic with drave.schedule.target cannot be a queue, but its target can.",
    ),
    refused(
        [Queue, Compaction],
        "Compaction could remove records before they are settled.",
        "A queue requires cleanup.policy=delete.",
    ),
    refused(
        [SuspendedUploads, Compaction],
        "A tiered topic is compacted in the object store.",
        "remote.log.copy.disable=true would stop compaction, which runs in the object store.",
    ),
    refused(
        [DeadLetters, Compaction],
        "Compaction would remove dead letters.",
        "Topic '{topic}' is the dead-letter topic of a group and cannot be compacted.",
    )
    .when_named(
        "Topic '{topic}' is compacted and would lose dead letters. Choose another dead-letter topic.",
    ),
    refused(
        [DeadLetters, Schedule],
        "The schedule topic would deliver and delete the dead letters.",
        "Topic '{topic}' is the dead-letter topic of a group and cannot be a schedule topic.",
    )
    .when_named(
        "Topic '{topic}' is a schedule topic and would lose dead letters. Choose another dead-letter \
         topic.",
    ),
    refused([Table, InternalName], CLUSTER_STATE, "Internal topics cannot have a table."),
    refused(
        [Table, Queue],
        "The queue deletes settled records at once, before the table has them.",
        "A queue cannot have a table: it deletes settled records before the table has them.",
    ),
    refused(
        [Table, Schedule],
        "The schedule topic deletes delivered records at once. Give the target a table instead.",
        "A topic with drave.schedule.target cannot have a table, but its target can.",
    ),
    limited([Table, Compaction], "Compaction waits for the table, which keeps every change of a key."),
    limited([Tiering, Compaction], "Local segments are not compacted."),
    limited([Queue, DeletionProtection], "The queue still deletes settled records."),
    limited([Tiering, DeletionProtection], "Tiering cannot be disabled."),
    limited([SuspendedUploads, DeletionProtection], "Tiering cannot be disabled."),
    limited([Mirror, Queue], "Until the promotion, the source cluster decides which records are settled."),
    limited(
        [Mirror, Schedule],
        "Nothing is delivered until the promotion, which requires a pause at the source.",
    ),
    limited([Mirror, ScheduleTarget], "The topic is read-only until its promotion."),
    limited([Mirror, DeadLetters], "The topic is read-only until its promotion."),
    limited(
        [Mirror, Tiering],
        "A failback cannot truncate the topic if it is compacted or has a local retention.",
    ),
    limited(
        [Mirror, SuspendedUploads],
        "A failback cannot truncate the topic if it is compacted or has a local retention.",
    ),
    limited([Mirror, DeletionProtection], "A failback that would discard records is refused."),
];

const fn refused(features: [TopicFeature; 2], reason: &'static str, refusal: &'static str) -> FeaturePair {
    FeaturePair { features, compatibility: Compatibility::Refused, reason, refusal, role_refusal: refusal }
}

const fn ordered(features: [TopicFeature; 2], reason: &'static str, refusal: &'static str) -> FeaturePair {
    FeaturePair { compatibility: Compatibility::Ordered, ..refused(features, reason, refusal) }
}

const fn limited(features: [TopicFeature; 2], reason: &'static str) -> FeaturePair {
    FeaturePair { compatibility: Compatibility::Limited, ..refused(features, reason, "") }
}

impl FeaturePair {
    const fn when_named(self, role_refusal: &'static str) -> FeaturePair {
        FeaturePair { role_refusal, ..self }
    }

    pub fn all() -> impl Iterator<Item = &'static FeaturePair> {
        PAIRS.iter()
    }

    /// The row of two features in either order. `None` if they combine freely.
    pub fn find(a: TopicFeature, b: TopicFeature) -> Option<&'static FeaturePair> {
        Self::all().find(|pair| pair.features == [a, b] || pair.features == [b, a])
    }

    /// The message for a change of the topic's settings. `source` is the schedule that delivers to the topic.
    pub fn refusal(&self, topic: &str, source: Option<&str>) -> String {
        self.refusal.replace("{topic}", topic).replace("{source}", source.unwrap_or_default())
    }

    /// The message for a schedule, group or mirror that would give the topic a role.
    pub fn role_refusal(&self, topic: &str) -> String {
        self.role_refusal.replace("{topic}", topic)
    }
}
