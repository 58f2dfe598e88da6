//! The records of groups of the consumer protocol, byte for byte as Kafka writes them.
//!
//! | key | about | value |
//! |---|---|---|
//! | 3 | group | its epoch, and a hash of the subscribed topics |
//! | 5 | member | its subscription |
//! | 6 | group | the epoch of the target assignment |
//! | 7 | member | its target assignment |
//! | 8 | member | its current assignment |
//! | 16 | regular expression | the topics that it matches |
//!
//! Kafka before release 4.1 also wrote key 4, which has no effect any more.

use crate::codec::{SchemaReader, SchemaWrite};
use crate::group::fields::{
    EMPTY_SINCE, decode_partitions, decoded, empty_since_tag, encode_epoch, encode_partitions, group_record,
    named_record, names, numbers_with_epochs, put_epochs_tag, put_names, put_numbers, tag_reader, value,
};
pub use crate::group::fields::{PartitionSet, by_topic, numbers_by_topic};
use crate::group::records::RemovedState;
use crate::group::subscribed::TopicNames;
use crate::machine::CoordinatorRecord;
use bytes::{BufMut, Bytes, BytesMut};
use common::types::{TopicPartition, Wall};
use std::collections::{BTreeMap, BTreeSet};

/// A new group is in this epoch. Its first member starts the next one.
pub const FIRST_EPOCH: i32 = 1;

const EPOCH_KEY: i16 = 3;
const MEMBER_KEY: i16 = 5;
const TARGET_EPOCH_KEY: i16 = 6;
const TARGET_KEY: i16 = 7;
const CURRENT_KEY: i16 = 8;
const REGEX_KEY: i16 = 16;

/// Partitions, each with the member epoch in which the member got it. It decides which late commits are valid
/// (KIP-1251).
pub(crate) type PartitionEpochs = BTreeMap<TopicPartition, i32>;

/// A change of a group. A change without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerGroupChange {
    Epoch(Option<GroupEpoch>),
    Member(String, Option<ConsumerMember>),
    TargetEpoch(Option<i32>),
    Target(String, Option<PartitionSet>),
    Current(String, Option<CurrentAssignment>),
    Regex(String, Option<ResolvedRegex>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupEpoch {
    /// Rises with each change of the members, their subscriptions or the subscribed topics.
    pub epoch: i32,
    /// A hash of the subscribed topics, their numbers of partitions, and the settings of the assignment.
    pub topics_hash: i64,
    /// When the last member left, if that started this epoch. Offset retention counts from then.
    pub empty_since: Option<Wall>,
}

/// A member and its subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerMember {
    /// Set for static members (KIP-345).
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub topics: TopicNames,
    /// Subscribes to all topics whose whole name matches. Empty if there is none.
    pub regex: String,
    pub rebalance_timeout_ms: i32,
    /// The assignor that the member prefers.
    pub assignor: Option<String>,
    /// Set for members that use the classic protocol.
    pub classic: Option<ClassicProtocols>,
}

/// The protocols of a member that joined with JoinGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicProtocols {
    pub session_timeout_ms: i32,
    /// Name and metadata, in the client's order of preference.
    pub protocols: Vec<(String, Bytes)>,
}

/// The partitions of a member, or other things that a group assigns, and how far it is on the way to its target
/// assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentAssignment<K = TopicPartition> {
    pub epoch: i32,
    /// Accepted once more: the member may have missed the response with its new epoch.
    pub previous_epoch: i32,
    pub state: ReconciliationState,
    /// Each with the member epoch in which the member got it.
    pub assigned: BTreeMap<K, i32>,
    /// Partitions that the member must stop reading before anyone else gets them.
    pub revoking: BTreeMap<K, i32>,
}

// Derived, it would need the same of `K`.
impl<K> Default for CurrentAssignment<K> {
    fn default() -> Self {
        CurrentAssignment {
            epoch: 0,
            previous_epoch: 0,
            state: ReconciliationState::default(),
            assigned: BTreeMap::new(),
            revoking: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReconciliationState {
    #[default]
    Stable,
    /// The member must revoke partitions.
    Revoking,
    /// The member waits for partitions of other members.
    Waiting,
    /// A state of a later release.
    Unknown,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<String>,
    /// The index of the metadata entry for which the topics were found.
    pub version: i64,
    pub resolved_at: Wall,
}

impl ConsumerGroupChange {
    /// `None` unless the change is a tombstone.
    pub(in crate::group) fn removed(&self) -> Option<RemovedState<'_>> {
        match self {
            Self::Epoch(None) => Some(RemovedState::Group),
            Self::Member(id, None) => Some(RemovedState::Member(id)),
            Self::TargetEpoch(None)
            | Self::Target(_, None)
            | Self::Current(_, None)
            | Self::Regex(_, None) => Some(RemovedState::Part),
            _ => None,
        }
    }

    pub fn encode(&self, group: &str) -> CoordinatorRecord {
        match self {
            Self::Epoch(value) => group_record(EPOCH_KEY, group, value.as_ref().map(GroupEpoch::encode)),
            Self::Member(id, value) => {
                named_record(MEMBER_KEY, group, id, value.as_ref().map(ConsumerMember::encode))
            }
            Self::TargetEpoch(value) => group_record(TARGET_EPOCH_KEY, group, value.map(encode_epoch)),
            Self::Target(id, value) => {
                named_record(TARGET_KEY, group, id, value.as_ref().map(encode_partitions))
            }
            Self::Current(id, value) => {
                named_record(CURRENT_KEY, group, id, value.as_ref().map(CurrentAssignment::encode))
            }
            Self::Regex(regex, value) => {
                named_record(REGEX_KEY, group, regex, value.as_ref().map(ResolvedRegex::encode))
            }
        }
    }

    /// Reads a record whose key begins with `kind`. `None` if it is not of such a group, or malformed.
    pub fn decode(kind: i16, key: &mut SchemaReader, value: Option<Bytes>) -> Option<(String, Self)> {
        let group = key.string()?;
        let change = match kind {
            EPOCH_KEY => Self::Epoch(decoded(value, GroupEpoch::decode)?),
            MEMBER_KEY => Self::Member(key.string()?, decoded(value, ConsumerMember::decode)?),
            TARGET_EPOCH_KEY => Self::TargetEpoch(decoded(value, SchemaReader::i32)?),
            TARGET_KEY => Self::Target(key.string()?, decoded(value, decode_partitions)?),
            CURRENT_KEY => Self::Current(key.string()?, decoded(value, CurrentAssignment::decode)?),
            REGEX_KEY => Self::Regex(key.string()?, decoded(value, ResolvedRegex::decode)?),
            _ => return None,
        };
        Some((group, change))
    }
}

/// The group epoch after `epoch`, which is 0 in a group without a record.
pub(in crate::group) fn next_epoch(epoch: i32) -> i32 {
    epoch.max(FIRST_EPOCH).saturating_add(1)
}

impl GroupEpoch {
    pub fn next(self, topics_hash: i64) -> GroupEpoch {
        GroupEpoch { epoch: next_epoch(self.epoch), topics_hash, empty_since: None }
    }

    fn encode(&self) -> Bytes {
        let mut out = value(16);
        out.put_i32(self.epoch);
        let hash = Bytes::copy_from_slice(&self.topics_hash.to_be_bytes());
        // Kafka omits the default value.
        let hash = (self.topics_hash != 0).then_some((0, hash));
        let tags: Vec<_> = hash.into_iter().chain(self.empty_since.map(empty_since_tag)).collect();
        out.numbered_tags(&tags);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let mut epoch = GroupEpoch { epoch: value.i32()?, ..GroupEpoch::default() };
        value.tags(|tag, bytes| {
            let number = tag_reader(bytes).i64();
            match tag {
                0 => epoch.topics_hash = number.unwrap_or_default(),
                EMPTY_SINCE => epoch.empty_since = number.map(Wall::from_unix_ms),
                _ => {}
            }
        })?;
        Some(epoch)
    }
}

impl ConsumerMember {
    fn encode(&self) -> Bytes {
        let mut out = value(64 + self.topics.iter().map(String::len).sum::<usize>());
        out.compact_nullable_string(self.instance.as_deref());
        out.compact_nullable_string(self.rack.as_deref());
        out.compact_string(&self.client_id);
        out.compact_string(&self.client_host);
        put_names(&mut out, &self.topics);
        out.compact_string(&self.regex);
        out.put_i32(self.rebalance_timeout_ms);
        out.compact_nullable_string(self.assignor.as_deref());
        let classic = self.classic.as_ref().map(ClassicProtocols::encode);
        out.tags(classic.as_slice());
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let mut member = ConsumerMember {
            instance: value.nullable_string()?,
            rack: value.nullable_string()?,
            client_id: value.string()?,
            client_host: value.string()?,
            topics: names(value)?.into(),
            regex: value.nullable_string()?.unwrap_or_default(),
            rebalance_timeout_ms: value.i32()?,
            assignor: value.nullable_string()?,
            classic: None,
        };
        let mut is_valid = true;
        value.tags(|tag, bytes| {
            if tag == 0 {
                member.classic = ClassicProtocols::decode(bytes);
                is_valid = member.classic.is_some();
            }
        })?;
        is_valid.then_some(member)
    }
}

/// The mark of a structure in a tagged field that is not null.
const PRESENT: i8 = 1;

impl ClassicProtocols {
    fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i8(PRESENT);
        out.put_i32(self.session_timeout_ms);
        out.compact_array(self.protocols.len());
        for (name, metadata) in &self.protocols {
            out.compact_string(name);
            out.compact_array(metadata.len());
            out.put_slice(metadata);
            out.tags(&[]);
        }
        out.tags(&[]);
        out.freeze()
    }

    fn decode(bytes: &Bytes) -> Option<Self> {
        let mut value = tag_reader(bytes);
        value.i8().filter(|mark| *mark == PRESENT)?;
        let session_timeout_ms = value.i32()?;
        let mut protocols = Vec::new();
        for _ in 0..value.array()? {
            protocols.push((value.string()?, value.bytes()?));
            value.tags(|_, _| {})?;
        }
        Some(ClassicProtocols { session_timeout_ms, protocols })
    }
}

impl CurrentAssignment {
    fn encode(&self) -> Bytes {
        let mut out = value(16 + 8 * (self.assigned.len() + self.revoking.len()));
        out.put_i32(self.epoch);
        out.put_i32(self.previous_epoch);
        out.put_i8(self.state.number());
        put_partitions(&mut out, &self.assigned);
        put_partitions(&mut out, &self.revoking);
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let epoch = value.i32()?;
        let previous_epoch = value.i32()?;
        let state = ReconciliationState::from_number(value.i8()?);
        let assigned = partitions(value, epoch)?;
        let revoking = partitions(value, epoch)?;
        Some(CurrentAssignment { epoch, previous_epoch, state, assigned, revoking })
    }
}

impl ReconciliationState {
    fn number(self) -> i8 {
        match self {
            ReconciliationState::Stable => 0,
            ReconciliationState::Revoking => 1,
            ReconciliationState::Waiting => 2,
            ReconciliationState::Unknown => 127,
        }
    }

    fn from_number(number: i8) -> Self {
        match number {
            0 => ReconciliationState::Stable,
            1 => ReconciliationState::Revoking,
            2 => ReconciliationState::Waiting,
            _ => ReconciliationState::Unknown,
        }
    }
}

impl ResolvedRegex {
    fn encode(&self) -> Bytes {
        let mut out = value(24 + self.topics.iter().map(String::len).sum::<usize>());
        put_names(&mut out, &self.topics);
        out.put_i64(self.version);
        out.put_i64(self.resolved_at.unix_ms());
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let topics = names(value)?;
        Some(ResolvedRegex { topics, version: value.i64()?, resolved_at: Wall::from_unix_ms(value.i64()?) })
    }
}

fn put_partitions(out: &mut BytesMut, partitions: &PartitionEpochs) {
    let topics = by_topic(partitions.iter().map(|(at, epoch)| (*at, *epoch)));
    out.compact_array(topics.len());
    for (topic, partitions) in topics {
        out.put_slice(topic.as_bytes());
        put_numbers(out, partitions.iter().map(|(index, _)| *index));
        put_epochs_tag(out, partitions.iter().map(|(_, epoch)| *epoch));
    }
}

/// Reads partitions by topic. `epoch` applies to those without one.
fn partitions(value: &mut SchemaReader, epoch: i32) -> Option<PartitionEpochs> {
    let mut all = PartitionEpochs::new();
    for _ in 0..value.array()? {
        let topic = value.uuid()?;
        for (partition, since) in numbers_with_epochs(value, epoch)? {
            all.insert(TopicPartition { topic, partition }, since);
        }
    }
    Some(all)
}
