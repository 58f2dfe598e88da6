//! Fields that the records of consumer, share and streams groups have in common.

use crate::codec::{SchemaReader, SchemaWrite};
use crate::machine::CoordinatorRecord;
use bytes::{BufMut, Bytes, BytesMut};
use common::types::{TopicPartition, Uuid, Wall};
use std::collections::{BTreeMap, BTreeSet};

pub type PartitionSet = BTreeSet<TopicPartition>;

/// The tag, in the record of a group epoch, of the time when the last member left. Kafka ignores it, and drops it
/// with the next epoch.
pub(crate) const EMPTY_SINCE: u32 = 10_000;

pub(crate) fn empty_since_tag(since: Wall) -> (u32, Bytes) {
    (EMPTY_SINCE, Bytes::copy_from_slice(&since.unix_ms().to_be_bytes()))
}

/// A record about a whole group. `kind` begins its key.
pub(crate) fn group_record(kind: i16, group: &str, value: Option<Bytes>) -> CoordinatorRecord {
    CoordinatorRecord { key: key(kind, &[group]), value }
}

/// A record about one member or regular expression of a group.
pub fn named_record(kind: i16, group: &str, name: &str, value: Option<Bytes>) -> CoordinatorRecord {
    CoordinatorRecord { key: key(kind, &[group, name]), value }
}

fn key(kind: i16, names: &[&str]) -> Bytes {
    let names_bytes: usize = names.iter().map(|name| 2 + name.len()).sum();
    let mut key = BytesMut::with_capacity(2 + names_bytes);
    key.put_i16(kind);
    for name in names {
        key.string(name);
    }
    key.freeze()
}

/// Reads the content of a tagged field.
pub(crate) fn tag_reader(field: &Bytes) -> SchemaReader {
    let mut reader = SchemaReader::new(field.clone());
    reader.flexible = true;
    reader
}

/// The outer `None` means malformed, the inner one a tombstone. All values have version 0, which is flexible.
pub fn decoded<T>(
    value: Option<Bytes>,
    decode: impl FnOnce(&mut SchemaReader) -> Option<T>,
) -> Option<Option<T>> {
    let Some(value) = value else { return Some(None) };
    let mut value = SchemaReader::new(value);
    value.i16().filter(|version| *version == 0)?;
    value.flexible = true;
    decode(&mut value).map(Some)
}

/// Begins a value of version 0.
pub fn value(capacity: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(8 + capacity);
    out.put_i16(0);
    out
}

/// The epoch of a target assignment.
pub(crate) fn encode_epoch(epoch: i32) -> Bytes {
    let mut out = value(0);
    out.put_i32(epoch);
    out.tags(&[]);
    out.freeze()
}

pub(crate) fn put_names(out: &mut BytesMut, names: &BTreeSet<String>) {
    out.compact_array(names.len());
    names.iter().for_each(|name| out.compact_string(name));
}

pub fn names(value: &mut SchemaReader) -> Option<BTreeSet<String>> {
    (0..value.array()?).map(|_| value.string()).collect()
}

pub(crate) fn put_numbers(out: &mut BytesMut, numbers: impl ExactSizeIterator<Item = i32>) {
    out.compact_array(numbers.len());
    numbers.for_each(|number| out.put_i32(number));
}

pub fn numbers(value: &mut SchemaReader) -> Option<Vec<i32>> {
    (0..value.array()?).map(|_| value.i32()).collect()
}

/// Ends a structure with the member epochs in which a member got its partitions or tasks (KIP-1251).
pub(crate) fn put_epochs_tag(out: &mut BytesMut, epochs: impl ExactSizeIterator<Item = i32>) {
    let mut field = BytesMut::new();
    put_numbers(&mut field, epochs);
    out.tags(&[field.freeze()]);
}

/// Reads the end of a structure: the numbers of partitions, and the epoch of each. Records of earlier releases of Kafka
/// have no such epochs: `member_epoch` applies.
pub(crate) fn numbers_with_epochs(value: &mut SchemaReader, member_epoch: i32) -> Option<Vec<(i32, i32)>> {
    let partitions = numbers(value)?;
    let mut epochs = None;
    value.tags(|tag, field| {
        if tag == 0 {
            epochs = numbers(&mut tag_reader(field));
        }
    })?;
    let epochs = match epochs {
        Some(epochs) if epochs.len() == partitions.len() => epochs,
        _ => vec![member_epoch; partitions.len()],
    };
    Some(partitions.into_iter().zip(epochs).collect())
}

/// Partitions by topic, as in all messages.
pub fn by_topic<T>(
    partitions: impl IntoIterator<Item = (TopicPartition, T)>,
) -> BTreeMap<Uuid, Vec<(i32, T)>> {
    let mut topics: BTreeMap<Uuid, Vec<(i32, T)>> = BTreeMap::new();
    for (at, with) in partitions {
        topics.entry(at.topic).or_default().push((at.partition, with));
    }
    topics
}

/// Like [`by_topic`], with only the numbers of the partitions.
pub fn numbers_by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    partitions.into_iter().for_each(|at| topics.entry(at.topic).or_default().push(at.partition));
    topics
}

/// The target assignment of a member.
pub(crate) fn encode_partitions(partitions: &PartitionSet) -> Bytes {
    let mut out = value(4 * partitions.len());
    put_partitions(&mut out, partitions);
    out.tags(&[]);
    out.freeze()
}

pub(crate) fn put_partitions(out: &mut BytesMut, partitions: &PartitionSet) {
    let topics = numbers_by_topic(partitions);
    out.compact_array(topics.len());
    for (topic, partitions) in topics {
        out.put_slice(topic.as_bytes());
        put_numbers(out, partitions.into_iter());
        out.tags(&[]);
    }
}

pub(crate) fn decode_partitions(value: &mut SchemaReader) -> Option<PartitionSet> {
    let mut all = PartitionSet::new();
    for _ in 0..value.array()? {
        let topic = value.uuid()?;
        all.extend(numbers(value)?.into_iter().map(|partition| TopicPartition { topic, partition }));
        value.tags(|_, _| {})?;
    }
    Some(all)
}
