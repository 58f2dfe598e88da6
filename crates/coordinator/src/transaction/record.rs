//! The records of `__transaction_state`, byte for byte as Kafka writes them.
//!
//! The key is version 0 with the transactional id. Values have version 0 or 1; version 1, which is written, is
//! flexible. Values have up to two more tagged fields, which Kafka ignores.

use super::topics::TransactionTopics;
use crate::codec::{SchemaReader, SchemaWrite};
use crate::machine::CoordinatorRecord;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{ProducerIdAndEpoch, Wall};
use std::collections::{BTreeMap, BTreeSet};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;
const NO_PRODUCER: i64 = -1;
/// Tags of a value.
const PREVIOUS_PRODUCER_ID: u32 = 0;
const NEXT_PRODUCER_ID: u32 = 1;
const CLIENT_VERSION: u32 = 2;
/// Far above the tags of Kafka.
const TOPICS: u32 = 10_000;
// Stored records may have the tag 10_001, which is ignored.

pub use common::types::NamedPartition;

/// The state of a transactional id, with its code in the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionStatus {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

/// The durable state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    pub producer: ProducerIdAndEpoch,
    pub timeout_ms: i32,
    pub status: TransactionStatus,
    /// The partitions of the transaction. In Prepare, all of them get a marker.
    pub partitions: BTreeSet<NamedPartition>,
    /// Empty unless the transaction is open or committing.
    pub topics: TransactionTopics,
    pub updated: Wall,
    /// When the transaction got its first partition.
    pub started: Option<Wall>,
    /// The producer id before the last InitProducerId, or before its epochs were used up. Usually the same.
    pub previous_producer_id: i64,
    /// The producer id after this transaction, if the epochs of the present one are used up.
    pub next_producer_id: Option<i64>,
    /// The transaction ended under KIP-890: its marker has the next epoch.
    pub bumps_epoch: bool,
    /// The producer id and epoch that the present instance had before, by which its retries are known (KIP-360). `None`
    /// for an instance that has replaced another one. As in Kafka, it is not stored.
    pub last_producer: Option<ProducerIdAndEpoch>,
}

/// A change of a transactional id. An event without a value removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionEvent {
    pub id: String,
    pub value: Option<TransactionRecord>,
}

impl TransactionStatus {
    pub const ALL: [TransactionStatus; 6] = [
        TransactionStatus::Empty,
        TransactionStatus::Ongoing,
        TransactionStatus::PrepareCommit,
        TransactionStatus::PrepareAbort,
        TransactionStatus::CompleteCommit,
        TransactionStatus::CompleteAbort,
    ];

    fn from_code(code: i8) -> Option<TransactionStatus> {
        Self::ALL.into_iter().find(|status| *status as i8 == code)
    }

    /// Whether the outcome is decided, and some partitions have no marker yet.
    pub fn is_ending(self) -> bool {
        matches!(self, TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort)
    }

    /// The name in responses.
    pub fn name(self) -> &'static str {
        match self {
            TransactionStatus::Empty => "Empty",
            TransactionStatus::Ongoing => "Ongoing",
            TransactionStatus::PrepareCommit => "PrepareCommit",
            TransactionStatus::PrepareAbort => "PrepareAbort",
            TransactionStatus::CompleteCommit => "CompleteCommit",
            TransactionStatus::CompleteAbort => "CompleteAbort",
        }
    }
}

impl TransactionEvent {
    pub fn encode(&self) -> CoordinatorRecord {
        let mut key = BytesMut::with_capacity(4 + self.id.len());
        key.put_i16(KEY_VERSION);
        key.string(&self.id);
        CoordinatorRecord { key: key.freeze(), value: self.value.as_ref().map(TransactionRecord::encode) }
    }

    /// Returns `None` if the bytes match no known version.
    pub fn decode(record: CoordinatorRecord) -> Option<TransactionEvent> {
        let mut key = SchemaReader::new(record.key);
        key.i16().filter(|version| *version == KEY_VERSION)?;
        let id = key.string()?;
        let value = record.value.map(|value| TransactionRecord::decode(value).ok_or(())).transpose().ok()?;
        Some(TransactionEvent { id, value })
    }
}

impl TransactionRecord {
    fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64 + 32 * self.partitions.len());
        out.put_i16(VALUE_VERSION);
        out.put_i64(self.producer.id);
        out.put_i16(self.producer.epoch);
        out.put_i32(self.timeout_ms);
        out.put_i8(self.status as i8);
        self.encode_partitions(&mut out);
        out.put_i64(self.updated.unix_ms());
        out.put_i64(self.started.map_or(-1, Wall::unix_ms));
        self.encode_tags(&mut out);
        out.freeze()
    }

    /// Null in Empty.
    fn encode_partitions(&self, out: &mut BytesMut) {
        if self.status == TransactionStatus::Empty {
            return out.varint(0);
        }
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in &self.partitions {
            topics.entry(topic).or_default().push(*partition);
        }
        out.varint(topics.len() as u32 + 1);
        for (topic, partitions) in topics {
            out.varint(topic.len() as u32 + 1);
            out.put_slice(topic.as_bytes());
            out.varint(partitions.len() as u32 + 1);
            partitions.into_iter().for_each(|partition| out.put_i32(partition));
            out.varint(0);
        }
    }

    fn encode_tags(&self, out: &mut BytesMut) {
        let next = self.next_producer_id.unwrap_or(NO_PRODUCER);
        let ids = [(PREVIOUS_PRODUCER_ID, self.previous_producer_id), (NEXT_PRODUCER_ID, next)];
        let ids = ids.into_iter().filter(|(_, id)| *id != NO_PRODUCER);
        let topics = self.topics.encode();
        out.varint(ids.clone().count() as u32 + u32::from(self.bumps_epoch) + u32::from(topics.is_some()));
        for (tag, id) in ids {
            out.varint(tag);
            out.varint(size_of::<i64>() as u32);
            out.put_i64(id);
        }
        if self.bumps_epoch {
            out.varint(CLIENT_VERSION);
            out.varint(size_of::<i16>() as u32);
            out.put_i16(2);
        }
        if let Some(field) = &topics {
            out.varint(TOPICS);
            out.varint(field.len() as u32);
            out.put_slice(field);
        }
    }

    fn decode(value: Bytes) -> Option<TransactionRecord> {
        let mut value = SchemaReader::new(value);
        let version = value.i16().filter(|version| (0..=VALUE_VERSION).contains(version))?;
        value.flexible = version >= 1;
        let producer = ProducerIdAndEpoch { id: value.i64()?, epoch: value.i16()? };
        let mut record = TransactionRecord {
            producer,
            timeout_ms: value.i32()?,
            status: TransactionStatus::from_code(value.i8()?)?,
            partitions: decode_partitions(&mut value)?,
            topics: TransactionTopics::default(),
            updated: Wall::from_unix_ms(value.i64()?),
            started: Some(value.i64()?).filter(|started| *started >= 0).map(Wall::from_unix_ms),
            previous_producer_id: NO_PRODUCER,
            next_producer_id: None,
            bumps_epoch: false,
            last_producer: None,
        };
        value.tags(|tag, field| {
            let mut bytes = &field[..];
            match tag {
                PREVIOUS_PRODUCER_ID => {
                    record.previous_producer_id = bytes.try_get_i64().unwrap_or(NO_PRODUCER);
                }
                NEXT_PRODUCER_ID => {
                    record.next_producer_id = bytes.try_get_i64().ok().filter(|id| *id != NO_PRODUCER);
                }
                CLIENT_VERSION => record.bumps_epoch = bytes.try_get_i16().is_ok_and(|version| version >= 2),
                TOPICS => record.topics = TransactionTopics::decode(field.clone()).unwrap_or_default(),
                _ => {}
            }
        })?;
        Some(record)
    }
}

fn decode_partitions(value: &mut SchemaReader) -> Option<BTreeSet<NamedPartition>> {
    let mut partitions = BTreeSet::new();
    for _ in 0..value.nullable_array()?.unwrap_or(0) {
        let topic = value.string()?;
        for _ in 0..value.array()? {
            partitions.insert((topic.clone(), value.i32()?));
        }
        value.tags(|_, _| {})?;
    }
    Some(partitions)
}
