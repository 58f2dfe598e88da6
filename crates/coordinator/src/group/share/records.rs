//! The records of share groups, byte for byte as Kafka writes them.
//!
//! | key | about | value |
//! |---|---|---|
//! | 10 | member | its subscription |
//! | 11 | group | its epoch, and a hash of the subscribed topics |
//! | 12 | group | the epoch of the target assignment |
//! | 13 | member | its target assignment |
//! | 14 | member | its current assignment |
//! | 15 | group | the partitions whose state the share coordinator creates, has or deletes |

use super::states::{ShareGroupStates, ShareGroupTopic};
use crate::codec::{SchemaReader, SchemaWrite};
use crate::group::consumer::records::GroupEpoch;
use crate::group::fields::{
    PartitionSet, decode_partitions, decoded, encode_epoch, encode_partitions, group_record, named_record,
    names, numbers, put_names, put_numbers, put_partitions, value,
};
use crate::group::records::RemovedState;
use crate::group::subscribed::TopicNames;
use crate::machine::CoordinatorRecord;
use bytes::{BufMut, Bytes, BytesMut};
use common::types::Uuid;
use std::collections::BTreeMap;

const MEMBER_KEY: i16 = 10;
const EPOCH_KEY: i16 = 11;
const TARGET_EPOCH_KEY: i16 = 12;
const TARGET_KEY: i16 = 13;
const CURRENT_KEY: i16 = 14;
const STATES_KEY: i16 = 15;

/// The state of every member in Kafka's records: share groups have no revocation phase.
const STABLE: i8 = 0;

/// A change of a group. A change without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupChange {
    Member(String, Option<ShareGroupMember>),
    Epoch(Option<GroupEpoch>),
    TargetEpoch(Option<i32>),
    Target(String, Option<PartitionSet>),
    Current(String, Option<ShareMemberAssignment>),
    States(Option<ShareGroupStates>),
}

/// A member and its subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupMember {
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub topics: TopicNames,
}

/// The partitions that a member reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMemberAssignment {
    pub epoch: i32,
    /// Accepted once more: the member may have missed the response with its new epoch.
    pub previous_epoch: i32,
    pub assigned: PartitionSet,
}

impl ShareGroupChange {
    /// `None` unless the change is a tombstone.
    pub(in crate::group) fn removed(&self) -> Option<RemovedState<'_>> {
        match self {
            Self::Epoch(None) => Some(RemovedState::Group),
            Self::Member(id, None) => Some(RemovedState::Member(id)),
            Self::TargetEpoch(None) | Self::Target(_, None) | Self::Current(_, None) | Self::States(None) => {
                Some(RemovedState::Part)
            }
            _ => None,
        }
    }

    pub fn encode(&self, group: &str) -> CoordinatorRecord {
        match self {
            Self::Member(id, value) => {
                named_record(MEMBER_KEY, group, id, value.as_ref().map(ShareGroupMember::encode))
            }
            Self::Epoch(value) => group_record(EPOCH_KEY, group, value.as_ref().map(encode_group_epoch)),
            Self::TargetEpoch(value) => group_record(TARGET_EPOCH_KEY, group, value.map(encode_epoch)),
            Self::Target(id, value) => {
                named_record(TARGET_KEY, group, id, value.as_ref().map(encode_partitions))
            }
            Self::Current(id, value) => {
                named_record(CURRENT_KEY, group, id, value.as_ref().map(ShareMemberAssignment::encode))
            }
            Self::States(value) => {
                group_record(STATES_KEY, group, value.as_ref().map(ShareGroupStates::encode))
            }
        }
    }

    /// Reads a record whose key begins with `kind`. `None` if it is not of a share group, or malformed.
    pub fn decode(kind: i16, key: &mut SchemaReader, value: Option<Bytes>) -> Option<(String, Self)> {
        let group = key.string()?;
        let change = match kind {
            MEMBER_KEY => Self::Member(key.string()?, decoded(value, ShareGroupMember::decode)?),
            EPOCH_KEY => Self::Epoch(decoded(value, decode_group_epoch)?),
            TARGET_EPOCH_KEY => Self::TargetEpoch(decoded(value, SchemaReader::i32)?),
            TARGET_KEY => Self::Target(key.string()?, decoded(value, decode_partitions)?),
            CURRENT_KEY => Self::Current(key.string()?, decoded(value, ShareMemberAssignment::decode)?),
            STATES_KEY => Self::States(decoded(value, ShareGroupStates::decode)?),
            _ => return None,
        };
        Some((group, change))
    }
}

fn encode_group_epoch(epoch: &GroupEpoch) -> Bytes {
    let mut out = value(16);
    out.put_i32(epoch.epoch);
    out.put_i64(epoch.topics_hash);
    out.tags(&[]);
    out.freeze()
}

fn decode_group_epoch(value: &mut SchemaReader) -> Option<GroupEpoch> {
    Some(GroupEpoch { epoch: value.i32()?, topics_hash: value.i64()?, empty_since: None })
}

impl ShareGroupMember {
    fn encode(&self) -> Bytes {
        let mut out = value(64 + self.topics.iter().map(String::len).sum::<usize>());
        out.compact_nullable_string(self.rack.as_deref());
        out.compact_string(&self.client_id);
        out.compact_string(&self.client_host);
        put_names(&mut out, &self.topics);
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        Some(ShareGroupMember {
            rack: value.nullable_string()?,
            client_id: value.string()?,
            client_host: value.string()?,
            topics: names(value)?.into(),
        })
    }
}

impl ShareMemberAssignment {
    fn encode(&self) -> Bytes {
        let mut out = value(16 + 4 * self.assigned.len());
        out.put_i32(self.epoch);
        out.put_i32(self.previous_epoch);
        out.put_i8(STABLE);
        put_partitions(&mut out, &self.assigned);
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let epoch = value.i32()?;
        let previous_epoch = value.i32()?;
        value.i8()?;
        Some(ShareMemberAssignment { epoch, previous_epoch, assigned: decode_partitions(value)? })
    }
}

impl ShareGroupStates {
    fn encode(&self) -> Bytes {
        let mut out = value(64);
        put_topics(&mut out, &self.initializing);
        put_topics(&mut out, &self.initialized);
        out.compact_array(self.deleting.len());
        for (id, name) in &self.deleting {
            out.put_slice(id.as_bytes());
            out.compact_string(name);
            out.tags(&[]);
        }
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let mut states = ShareGroupStates {
            initializing: topics(value)?,
            initialized: topics(value)?,
            deleting: BTreeMap::new(),
        };
        for _ in 0..value.array()? {
            states.deleting.insert(value.uuid()?, value.string()?);
            value.tags(|_, _| {})?;
        }
        Some(states)
    }
}

fn put_topics(out: &mut BytesMut, topics: &BTreeMap<Uuid, ShareGroupTopic>) {
    out.compact_array(topics.len());
    for (id, topic) in topics {
        out.put_slice(id.as_bytes());
        out.compact_string(&topic.name);
        put_numbers(out, topic.partitions.iter().copied());
        out.tags(&[]);
    }
}

fn topics(value: &mut SchemaReader) -> Option<BTreeMap<Uuid, ShareGroupTopic>> {
    let mut topics = BTreeMap::new();
    for _ in 0..value.array()? {
        let id = value.uuid()?;
        let name = value.string()?;
        topics.insert(id, ShareGroupTopic { name, partitions: numbers(value)?.into_iter().collect() });
        value.tags(|_, _| {})?;
    }
    Some(topics)
}
