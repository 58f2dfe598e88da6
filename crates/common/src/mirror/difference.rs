//! The result of comparing a mirror with its source.

use serde::{Deserialize, Serialize};

/// Something that a client would observe differently in this cluster than in the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MirrorDifference {
    pub effect: DifferenceEffect,
    pub kind: DifferenceKind,
    /// The topic, partition, group, principal or schema id.
    pub subject: String,
    /// Says what each cluster contains, and what to do.
    pub detail: String,
    /// The mirror removes the difference by itself.
    pub is_lag: bool,
}

/// The consequence for clients that move to this cluster. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DifferenceEffect {
    LosesRecords,
    SkipsRecords,
    ExposesRecords,
    RepeatsRecords,
    /// Any other known difference.
    ChangesBehaviour,
    /// The state is not mirrored, or a cluster cannot report it.
    Warning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DifferenceKind {
    Topic,
    Records,
    Transaction,
    TopicSetting,
    GroupSetting,
    Principal,
    Offset,
    ShareState,
    Acl,
    User,
    Schema,
    Source,
    Quota,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MirrorComparison {
    /// In milliseconds since the epoch.
    pub at: i64,
    pub differences: Vec<MirrorDifference>,
}

impl MirrorDifference {
    pub fn new(
        effect: DifferenceEffect,
        kind: DifferenceKind,
        subject: impl Into<String>,
        detail: impl Into<String>,
    ) -> MirrorDifference {
        MirrorDifference { effect, kind, subject: subject.into(), detail: detail.into(), is_lag: false }
    }

    pub fn lag_if(self, is_lag: bool) -> MirrorDifference {
        MirrorDifference { is_lag, ..self }
    }

    pub fn blocks_promotion(&self) -> bool {
        self.effect <= DifferenceEffect::ExposesRecords
    }

    pub fn fails_verification(&self) -> bool {
        !self.is_lag && self.effect != DifferenceEffect::Warning
    }
}

impl DifferenceEffect {
    pub fn name(self) -> &'static str {
        match self {
            DifferenceEffect::LosesRecords => "loses records",
            DifferenceEffect::SkipsRecords => "skips records",
            DifferenceEffect::ExposesRecords => "exposes records",
            DifferenceEffect::RepeatsRecords => "repeats records",
            DifferenceEffect::ChangesBehaviour => "differs",
            DifferenceEffect::Warning => "warning",
        }
    }
}

impl DifferenceKind {
    pub fn name(self) -> &'static str {
        match self {
            DifferenceKind::Topic => "topic",
            DifferenceKind::Records => "records",
            DifferenceKind::Transaction => "transaction",
            DifferenceKind::TopicSetting => "topic setting",
            DifferenceKind::GroupSetting => "group setting",
            DifferenceKind::Principal => "principal",
            DifferenceKind::Offset => "offset",
            DifferenceKind::ShareState => "share group",
            DifferenceKind::Acl => "ACL",
            DifferenceKind::User => "user",
            DifferenceKind::Schema => "schema",
            DifferenceKind::Source => "source",
            DifferenceKind::Quota => "quota",
        }
    }
}
