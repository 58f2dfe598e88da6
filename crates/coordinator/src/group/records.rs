//! The records of `__consumer_offsets`, byte for byte as Kafka writes them.
//!
//! A key and a value each begin with a version (i16). The key's version is also the record's type:
//!
//! | key | record | value versions read | written |
//! |---|---|---|---|
//! | 0, 1 | the committed offset of a (group, topic, partition) | 0-4 | 4, or 1 if it has its own expiry |
//! | 2 | a classic group's members and generation | 0-4 | 3 |
//! | 3, 5-8, 16 | a group of the consumer protocol: `consumer::records` | 0 | 0 |
//! | 10-15 | a share group: `share::records` | 0 | 0 |
//! | 17, 19-23 | a streams group: `streams::records` | 0 | 0 |

use super::consumer::records::ConsumerGroupChange;
use super::reading_start::ReadingStart;
use super::share::records::ShareGroupChange;
use super::streams::records::StreamsGroupChange;
use crate::codec::{self, SchemaReader, SchemaWrite};
use crate::machine::{CoordinatorRecord, Replayed};
use crate::mirrored::LastCopy;
use bytes::{BufMut, Bytes, BytesMut};
use common::types::{ErrorCode, LeaderEpoch, Uuid, Wall};
use std::sync::Arc;

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
const NO_PRODUCER: i64 = -1;
/// The written versions encode string lengths as an i16.
pub(crate) const STRING_MAX_BYTES: usize = i16::MAX as usize;

/// Checks that the strings of a request fit into the records of the log.
pub(super) fn check_lengths<'a>(mut strings: impl Iterator<Item = &'a String>) -> Result<(), ErrorCode> {
    if strings.any(|text| text.len() > STRING_MAX_BYTES) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// The subject of a tombstone of a consumer, share or streams group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RemovedState<'a> {
    /// The epoch is the last record of a group to go.
    Group,
    Member(&'a str),
    /// Any other record.
    Part,
}

/// A change of a shard's durable state. An event without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupEvent {
    Group {
        group: String,
        value: Option<GroupMetadata>,
    },
    Offset {
        key: OffsetKey,
        value: Option<OffsetCommit>,
    },
    /// An offset that becomes committed if its producer's transaction commits.
    PendingOffset {
        producer_id: i64,
        key: OffsetKey,
        value: OffsetCommit,
    },
    TransactionEnded {
        producer_id: i64,
        committed: bool,
    },
    Consumer {
        group: String,
        change: ConsumerGroupChange,
    },
    Share {
        group: String,
        change: ShareGroupChange,
    },
    Streams {
        group: String,
        change: StreamsGroupChange,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OffsetKey {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// The leader epoch of a queue's partition at the time of the commit, if the client has sent none.
    pub observed_epoch: Option<LeaderEpoch>,
    pub metadata: String,
    pub committed_at: Wall,
    /// Set if the client chose a retention itself (OffsetCommit versions 2 to 4).
    pub expires_at: Option<Wall>,
    /// Nil if unknown.
    pub topic_id: Uuid,
    /// Only in a topic that is or was mirrored.
    pub last_copy: Option<LastCopy>,
    /// `None` if Kafka or a release before 0.9.0 has written the record, and with `expires_at`.
    pub start: Option<ReadingStart>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMetadata {
    /// Empty if none.
    pub protocol_type: String,
    pub generation: i32,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    /// When the group entered its current state.
    pub since: Option<Wall>,
    pub members: Vec<MemberMetadata>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberMetadata {
    pub member: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's metadata for the group's protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

impl GroupEvent {
    /// The ids of the group and the member, if the event adds or updates the record of a member.
    pub(crate) fn written_member(&self) -> Option<(&str, &str)> {
        match self {
            GroupEvent::Consumer { group, change: ConsumerGroupChange::Member(member, Some(_)) }
            | GroupEvent::Share { group, change: ShareGroupChange::Member(member, Some(_)) }
            | GroupEvent::Streams { group, change: StreamsGroupChange::Member(member, Some(_)) } => {
                Some((group, member))
            }
            _ => None,
        }
    }

    /// The log record of this event. The end of a transaction is a control record, which the transaction coordinator
    /// writes.
    pub fn encode(&self) -> CoordinatorRecord {
        match self {
            GroupEvent::Group { group, value } => {
                CoordinatorRecord { key: group_key(group), value: value.as_ref().map(GroupMetadata::encode) }
            }
            GroupEvent::Offset { key, value } => {
                CoordinatorRecord { key: key.encode(), value: value.as_ref().map(OffsetCommit::encode) }
            }
            GroupEvent::PendingOffset { key, value, .. } => {
                CoordinatorRecord { key: key.encode(), value: Some(value.encode()) }
            }
            GroupEvent::TransactionEnded { .. } => CoordinatorRecord { key: Bytes::new(), value: None },
            GroupEvent::Consumer { group, change } => change.encode(group),
            GroupEvent::Share { group, change } => change.encode(group),
            GroupEvent::Streams { group, change } => change.encode(group),
        }
    }

    /// Returns `None` if this release does not know the record type, or the bytes do not match it.
    pub fn decode(replayed: Replayed) -> Option<GroupEvent> {
        let (producer_id, record) = match replayed {
            Replayed::Record { producer_id, record } => (producer_id, record),
            Replayed::Marker { producer_id, committed } => {
                return Some(GroupEvent::TransactionEnded { producer_id, committed });
            }
        };
        let mut key = SchemaReader::new(record.key);
        match key.i16()? {
            0 | OFFSET_KEY => GroupEvent::offset(OffsetKey::decode(&mut key)?, record.value, producer_id),
            GROUP_KEY => {
                let group = key.string()?;
                let value =
                    record.value.map(|value| GroupMetadata::decode(value).ok_or(())).transpose().ok()?;
                Some(GroupEvent::Group { group, value })
            }
            kind @ 10..=15 => {
                let (group, change) = ShareGroupChange::decode(kind, &mut key, record.value)?;
                Some(GroupEvent::Share { group, change })
            }
            kind @ 17..=23 => {
                let (group, change) = StreamsGroupChange::decode(kind, &mut key, record.value)?;
                Some(GroupEvent::Streams { group, change })
            }
            kind => {
                let (group, change) = ConsumerGroupChange::decode(kind, &mut key, record.value)?;
                Some(GroupEvent::Consumer { group, change })
            }
        }
    }

    fn offset(key: OffsetKey, value: Option<Bytes>, producer_id: i64) -> Option<GroupEvent> {
        let Some(value) = value else { return Some(GroupEvent::Offset { key, value: None }) };
        let value = OffsetCommit::decode(value)?;
        Some(match producer_id {
            NO_PRODUCER => GroupEvent::Offset { key, value: Some(value) },
            producer_id => GroupEvent::PendingOffset { producer_id, key, value },
        })
    }
}

fn group_key(group: &str) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + group.len());
    out.put_i16(GROUP_KEY);
    out.string(group);
    out.freeze()
}

impl OffsetKey {
    fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(10 + self.group.len() + self.topic.len());
        out.put_i16(OFFSET_KEY);
        out.string(&self.group);
        out.string(&self.topic);
        out.put_i32(self.partition);
        out.freeze()
    }

    fn decode(key: &mut SchemaReader) -> Option<Self> {
        Some(OffsetKey { group: key.string()?.into(), topic: key.string()?.into(), partition: key.i32()? })
    }
}

impl OffsetCommit {
    /// The tag of `observed_epoch`. Kafka ignores it.
    const OBSERVED_EPOCH: u32 = 10_000;

    fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64 + self.metadata.len());
        match self.expires_at {
            Some(at) => self.encode_with_expiry(at, &mut out),
            None => self.encode_flexible(&mut out),
        }
        out.freeze()
    }

    /// Encodes version 1, the only one with an expiry. It has no leader epoch.
    fn encode_with_expiry(&self, expires_at: Wall, out: &mut BytesMut) {
        out.put_i16(1);
        out.put_i64(self.offset);
        out.string(&self.metadata);
        out.put_i64(self.committed_at.unix_ms());
        out.put_i64(expires_at.unix_ms());
    }

    fn encode_flexible(&self, out: &mut BytesMut) {
        out.put_i16(4);
        out.put_i64(self.offset);
        out.put_i32(self.leader_epoch.0);
        out.compact_string(&self.metadata);
        out.put_i64(self.committed_at.unix_ms());
        let topic_id = Bytes::copy_from_slice(self.topic_id.as_bytes());
        let topic_id = (!self.topic_id.is_nil()).then_some((0, topic_id));
        let epoch = self
            .observed_epoch
            .map(|epoch| (Self::OBSERVED_EPOCH, Bytes::copy_from_slice(&epoch.0.to_be_bytes())));
        match [topic_id, epoch, self.last_copy.map(LastCopy::encode), self.start.map(ReadingStart::encode)] {
            [Some(topic_id), None, None, Some(start)] => out.numbered_tags(&[topic_id, start]),
            tags => out.numbered_tags(&Vec::from_iter(tags.into_iter().flatten())),
        }
    }

    fn decode(value: Bytes) -> Option<Self> {
        let mut value = SchemaReader::new(value);
        let version = value.i16().filter(|version| (0..=4).contains(version))?;
        value.flexible = version >= 4;
        let offset = value.i64()?;
        let leader_epoch = if version >= 3 { LeaderEpoch(value.i32()?) } else { LeaderEpoch::NONE };
        let metadata = value.string()?;
        let committed_at = Wall::from_unix_ms(value.i64()?);
        let expires_at = if version == 1 {
            Some(value.i64()?).filter(|&at| at != -1).map(Wall::from_unix_ms)
        } else {
            None
        };
        let (mut topic_id, mut observed_epoch, mut last_copy, mut start) = (Uuid::nil(), None, None, None);
        value.tags(|tag, bytes| match tag {
            0 => topic_id = codec::uuid(bytes).unwrap_or_default(),
            Self::OBSERVED_EPOCH => observed_epoch = SchemaReader::new(bytes.clone()).i32().map(LeaderEpoch),
            LastCopy::TAG => last_copy = LastCopy::decode(bytes),
            ReadingStart::TAG => start = ReadingStart::decode(bytes),
            _ => {}
        })?;
        Some(OffsetCommit {
            offset,
            leader_epoch,
            observed_epoch,
            metadata,
            committed_at,
            expires_at,
            topic_id,
            last_copy,
            start,
        })
    }
}

impl GroupMetadata {
    fn encode(&self) -> Bytes {
        let mut out =
            BytesMut::with_capacity(64 + self.members.iter().map(MemberMetadata::size).sum::<usize>());
        out.put_i16(3);
        out.string(&self.protocol_type);
        out.put_i32(self.generation);
        out.nullable_string(self.protocol.as_deref());
        out.nullable_string(self.leader.as_deref());
        out.put_i64(self.since.map_or(-1, Wall::unix_ms));
        out.put_i32(self.members.len() as i32);
        self.members.iter().for_each(|member| member.encode(&mut out));
        out.freeze()
    }

    fn decode(value: Bytes) -> Option<Self> {
        let mut value = SchemaReader::new(value);
        let version = value.i16().filter(|version| (0..=4).contains(version))?;
        value.flexible = version >= 4;
        let mut group = GroupMetadata {
            protocol_type: value.string()?,
            generation: value.i32()?,
            protocol: value.nullable_string()?,
            leader: value.nullable_string()?,
            since: if version >= 2 {
                Some(value.i64()?).filter(|&since| since != -1).map(Wall::from_unix_ms)
            } else {
                None
            },
            members: Vec::new(),
        };
        for _ in 0..value.array()? {
            group.members.push(MemberMetadata::decode(&mut value, version)?);
        }
        value.tags(|_, _| {})?;
        Some(group)
    }
}

impl MemberMetadata {
    fn size(&self) -> usize {
        let strings = self.member.len() + self.client_id.len() + self.client_host.len();
        64 + strings + self.subscription.len() + self.assignment.len()
    }

    fn encode(&self, out: &mut BytesMut) {
        out.string(&self.member);
        out.nullable_string(self.instance.as_deref());
        out.string(&self.client_id);
        out.string(&self.client_host);
        out.put_i32(self.rebalance_timeout_ms);
        out.put_i32(self.session_timeout_ms);
        out.byte_array(&self.subscription);
        out.byte_array(&self.assignment);
    }

    /// Version 0 has no rebalance timeout. The session timeout applies.
    fn decode(value: &mut SchemaReader, version: i16) -> Option<Self> {
        let member = value.string()?;
        let instance = if version >= 3 { value.nullable_string()? } else { None };
        let client_id = value.string()?;
        let client_host = value.string()?;
        let rebalance_timeout_ms = if version >= 1 { value.i32()? } else { -1 };
        let session_timeout_ms = value.i32()?;
        let member = MemberMetadata {
            member,
            instance,
            client_id,
            client_host,
            rebalance_timeout_ms: if rebalance_timeout_ms == -1 {
                session_timeout_ms
            } else {
                rebalance_timeout_ms
            },
            session_timeout_ms,
            subscription: value.bytes()?,
            assignment: value.bytes()?,
        };
        value.tags(|_, _| {})?;
        Some(member)
    }
}
