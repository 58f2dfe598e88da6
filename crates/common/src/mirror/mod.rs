//! Mirrors: the state that the metadata log stores, and the messages of `drave mirror`.
//!
//! The metadata log depends on the order of the fields and variants in this file.

mod difference;
mod messages;
mod settings;

pub use difference::*;
pub use messages::*;
pub use settings::{MirrorSource, TopicSettingRule};

use crate::types::{LeaderEpoch, Offset, Uuid, whole_match};
use config::Overrides;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

const MAX_PATTERNS: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MirrorOptions {
    pub topics: NamePatterns,
    pub groups: NamePatterns,
    pub copies_acls: bool,
    /// Bytes per second for each broker.
    pub throttle: Option<u64>,
    /// `None` for `default.replication.factor`.
    pub replicas: Option<i16>,
}

/// Regular expressions for whole names. An empty `include` selects all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NamePatterns {
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

pub struct NameMatcher {
    include: Vec<Regex>,
    exclude: Vec<Regex>,
}

/// Every transition begins a new leader epoch in each partition.
///
/// ```text
///   Rejoining ──► Following ◄──► Promoting ──► Promoted, FailedOver
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    Following,
    /// Neither the mirror nor producers append, so that the end offsets can be verified.
    Promoting,
    /// Likewise, before a failback.
    Rejoining,
    Promoted,
    FailedOver,
}

/// The link between a topic and its source. It outlasts the mirror, because a failback needs it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicMirror {
    pub mirror: String,
    /// Nil before Kafka 2.8.
    pub source_topic: Uuid,
    pub state: MirrorState,
    /// The time of the promotion, or else of the link, in milliseconds since the epoch.
    pub since: i64,
    /// As last copied. Only changes are applied, so that local overrides remain.
    pub settings: Overrides,
    pub partitions: BTreeMap<i32, PartitionMirror>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMirror {
    /// The source's leader epoch of the last batch, stored before its append. Local batches carry local epochs.
    pub source_epoch: Option<LeaderEpoch>,
    /// The source no longer contains the last record below this offset.
    pub diverged_at: Option<Offset>,
    /// Spans the records that the source deleted before they were copied.
    pub lost: Option<Range<Offset>>,
    pub may_lack_tombstones: bool,
    /// The time of the last of these losses, in milliseconds since the epoch.
    pub lost_at: i64,
    /// A failback discards the records from this offset on that are older than this leader epoch.
    pub truncation: Option<(Offset, LeaderEpoch)>,
    /// With the first leader epoch in which producers may append.
    pub promotion: Option<(MirrorEnd, LeaderEpoch)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorEnd {
    pub offset: Offset,
    /// The timestamp of the newest copied transaction marker.
    pub last_marker_at: i64,
}

/// An observation of the partition's leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MirrorEvent {
    SourceEpoch(LeaderEpoch),
    Diverged(Offset),
    Lost(Range<Offset>),
    MissedTombstones,
}

impl NamePatterns {
    /// The error is a message.
    pub fn compile(&self) -> Result<NameMatcher, String> {
        if self.include.len() + self.exclude.len() > MAX_PATTERNS {
            return Err(format!("a mirror accepts at most {MAX_PATTERNS} patterns"));
        }
        let one = |pattern: &String| {
            whole_match(pattern)
                .map_err(|_| format!("{pattern:?} is not a regular expression; example: 'orders-.*'"))
        };
        let all = |patterns: &[String]| patterns.iter().map(one).collect::<Result<_, _>>();
        Ok(NameMatcher { include: all(&self.include)?, exclude: all(&self.exclude)? })
    }
}

impl NameMatcher {
    pub fn matches(&self, name: &str) -> bool {
        (self.include.is_empty() || self.include.iter().any(|pattern| pattern.is_match(name)))
            && !self.excludes(name)
    }

    pub fn excludes(&self, name: &str) -> bool {
        self.exclude.iter().any(|pattern| pattern.is_match(name))
    }
}

impl MirrorState {
    pub fn is_writable(self) -> bool {
        matches!(self, MirrorState::Promoted | MirrorState::FailedOver)
    }

    pub fn name(self) -> &'static str {
        match self {
            MirrorState::Following => "following",
            MirrorState::Promoting => "promoting",
            MirrorState::Rejoining => "failing back",
            MirrorState::Promoted => "promoted",
            MirrorState::FailedOver => "failed over",
        }
    }
}

impl TopicMirror {
    pub fn partition(&self, index: i32) -> PartitionMirror {
        self.partitions.get(&index).cloned().unwrap_or_default()
    }

    /// Whether the source's topic of the same name, with this id, is another one.
    pub fn is_replaced_by(&self, id: Uuid) -> bool {
        !self.source_topic.is_nil() && !id.is_nil() && id != self.source_topic
    }
}

impl PartitionMirror {
    pub fn apply(&mut self, event: &MirrorEvent, now_ms: i64) {
        match event {
            MirrorEvent::SourceEpoch(epoch) => self.source_epoch = self.source_epoch.max(Some(*epoch)),
            MirrorEvent::Diverged(offset) => self.diverged_at = Some(*offset),
            MirrorEvent::Lost(offsets) => (self.lost, self.lost_at) = (Some(offsets.clone()), now_ms),
            MirrorEvent::MissedTombstones => (self.may_lack_tombstones, self.lost_at) = (true, now_ms),
        }
    }

    /// Describes the ways in which the copy differs from what the source once contained.
    pub fn losses(&self) -> Vec<String> {
        let lost = self.lost.as_ref().map(|Range { start, end }| {
            format!("the source deleted records from offset {start} to {} before they were copied", end - 1)
        });
        let missed = "the mirror lagged by more than delete.retention.ms, and may lack tombstones and transaction markers";
        lost.into_iter().chain(self.may_lack_tombstones.then(|| missed.into())).collect()
    }
}
