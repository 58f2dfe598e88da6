//! WriteTxnMarkers, by which coordinators and `kafka-transactions.sh` end transactions on partition leaders.
//!
//! Version 2 adds the transaction version of each marker (KIP-1228). The response is the same as in version 1.

use super::header::{find_tagged_field, read_varint, skip_tagged_fields, take};
use super::text::replace_malformed;
use super::varint::put_varint;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{LeaderEpoch, Uuid};
use kafka_protocol::messages::{ApiKey, WriteTxnMarkersResponse};
use kafka_protocol::protocol::Decodable;

pub const KEY: i16 = ApiKey::WriteTxnMarkers as i16;
/// The versions served. Brokers use the last one.
pub const VERSIONS: (i16, i16) = (1, 2);
/// The version in which every response is encoded.
pub const RESPONSE_VERSION: i16 = 1;
/// The largest request, in bytes. Each partition takes a hundred times its four bytes while its marker is written.
const MAX_BYTES: usize = 1 << 20;
/// The most partitions in a request of a broker, so that it stays below [`MAX_BYTES`] with the longest topic names.
pub const MAX_PARTITIONS: usize = 2_000;
/// The tagged field of a marker with its [`MarkerTags`]. Kafka ignores it.
const TAGS: u32 = 10_000;

/// The marker of one transaction, for several partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub committed: bool,
    /// Topics with their partitions.
    pub topics: Vec<(String, Vec<i32>)>,
    pub coordinator_epoch: i32,
    /// The level of `transaction.version` under which the transaction ended. 0 in version 1.
    pub transaction_version: i8,
    pub tags: Option<MarkerTags>,
}

impl TxnMarker {
    /// The topic and the index of each partition.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
        self.topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |index| (&**topic, *index)))
    }
}

/// Lets leaders tell a late copy of a marker from the marker of the producer's next transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerTags {
    /// Grows with each transaction of a producer, within a coordinator epoch.
    pub serial: u64,
    /// The topic id and the leader epoch of each partition, in the order of [`TxnMarker::topics`].
    pub leaders: Vec<(Uuid, LeaderEpoch)>,
}

impl MarkerTags {
    fn decode(mut field: &[u8], partitions: usize) -> Option<MarkerTags> {
        let serial = field.try_get_u64().ok()?;
        let leader =
            |_| Some((Uuid::from_u128(field.try_get_u128().ok()?), LeaderEpoch(field.try_get_i32().ok()?)));
        Some(MarkerTags { serial, leaders: (0..partitions).map(leader).collect::<Option<_>>()? })
    }

    fn put_field(&self, out: &mut BytesMut) {
        put_varint(out, TAGS);
        put_varint(out, 8 + 20 * self.leaders.len() as u32);
        out.put_u64(self.serial);
        for (topic, epoch) in &self.leaders {
            out.put_u128(topic.as_u128());
            out.put_i32(epoch.0);
        }
    }
}

/// Decodes a request. Returns `None` if it is malformed or too large.
pub fn decode(body: &[u8], version: i16) -> Option<Vec<TxnMarker>> {
    if body.len() > MAX_BYTES {
        return None;
    }
    let mut rest = body;
    let markers = array(&mut rest, |rest| marker(rest, version));
    skip_tagged_fields(&mut rest).ok()?;
    markers
}

fn marker(rest: &mut &[u8], version: i16) -> Option<TxnMarker> {
    let mut marker = TxnMarker {
        producer_id: rest.try_get_i64().ok()?,
        producer_epoch: rest.try_get_i16().ok()?,
        committed: rest.try_get_u8().ok()? != 0,
        topics: array(rest, topic)?,
        coordinator_epoch: rest.try_get_i32().ok()?,
        transaction_version: if version >= 2 { rest.try_get_i8().ok()? } else { 0 },
        tags: None,
    };
    if let Some(field) = find_tagged_field(rest, TAGS).ok()? {
        marker.tags = Some(MarkerTags::decode(field, marker.partitions().count())?);
    }
    Some(marker)
}

fn topic(rest: &mut &[u8]) -> Option<(String, Vec<i32>)> {
    let length = read_varint(rest).ok()?.checked_sub(1)?;
    let name = replace_malformed(take(rest, length as usize).ok()?);
    let partitions = array(rest, |rest| rest.try_get_i32().ok())?;
    skip_tagged_fields(rest).ok()?;
    Some((name, partitions))
}

/// Reads a compact array. Its memory grows with the elements that are there, not with the claimed length.
fn array<T>(rest: &mut &[u8], element: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = read_varint(rest).ok()?.saturating_sub(1);
    (0..count).map(|_| element(rest)).collect()
}

/// Encodes a request for another broker.
pub fn encode(markers: &[TxnMarker]) -> Bytes {
    let mut out = BytesMut::new();
    put_array(&mut out, markers, |out, marker| {
        out.put_i64(marker.producer_id);
        out.put_i16(marker.producer_epoch);
        out.put_u8(u8::from(marker.committed));
        put_array(out, &marker.topics, |out, (name, partitions)| {
            put_varint(out, name.len() as u32 + 1);
            out.put_slice(name.as_bytes());
            put_array(out, partitions, |out, partition| out.put_i32(*partition));
            put_varint(out, 0);
        });
        out.put_i32(marker.coordinator_epoch);
        out.put_i8(marker.transaction_version);
        put_varint(out, marker.tags.is_some().into());
        marker.tags.iter().for_each(|tags| tags.put_field(out));
    });
    put_varint(&mut out, 0);
    out.freeze()
}

fn put_array<T>(out: &mut BytesMut, elements: &[T], put: impl Fn(&mut BytesMut, &T)) {
    put_varint(out, elements.len() as u32 + 1);
    elements.iter().for_each(|element| put(out, element));
}

/// Decodes the response of another broker: the error code for each producer id, topic and partition.
pub fn decode_response(mut body: Bytes) -> Option<Vec<(i64, String, i32, i16)>> {
    let response = WriteTxnMarkersResponse::decode(&mut body, RESPONSE_VERSION).ok()?;
    let mut codes = vec![];
    for marker in response.markers {
        for topic in marker.topics {
            let name = topic.name.to_string();
            codes.extend(topic.partitions.iter().map(|partition| {
                (marker.producer_id.0, name.clone(), partition.partition_index, partition.error_code)
            }));
        }
    }
    Some(codes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    use kafka_protocol::messages::{ProducerId, WriteTxnMarkersRequest};
    use kafka_protocol::protocol::{Encodable, StrBytes};

    fn marker(transaction_version: i8) -> TxnMarker {
        TxnMarker {
            producer_id: 7,
            producer_epoch: 3,
            committed: true,
            topics: vec![("orders".into(), vec![0, 2]), ("t".repeat(200), vec![1])],
            coordinator_epoch: 9,
            transaction_version,
            tags: None,
        }
    }

    fn tagged(topics: Vec<(String, Vec<i32>)>, leaders: usize) -> TxnMarker {
        let tags = MarkerTags { serial: 4, leaders: vec![(Uuid::from_u128(5), LeaderEpoch(6)); leaders] };
        TxnMarker { topics, tags: Some(tags), ..marker(0) }
    }

    #[test]
    fn tags_must_name_the_leader_of_each_partition() {
        let markers = vec![tagged(marker(0).topics, 3), marker(2)];
        assert_eq!(decode(&encode(&markers), 2), Some(markers));
        assert_eq!(decode(&encode(&[tagged(marker(0).topics, 2)]), 2), None);
    }

    #[test]
    fn version_1_is_that_of_kafka_protocol() {
        let TxnMarker { topics, .. } = marker(0);
        let topics = topics.into_iter().map(|(name, partitions)| {
            let name = StrBytes::from_string(name).into();
            WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(partitions)
        });
        let theirs = WritableTxnMarker::default()
            .with_producer_id(ProducerId(7))
            .with_producer_epoch(3)
            .with_transaction_result(true)
            .with_topics(topics.collect())
            .with_coordinator_epoch(9);
        let mut body = BytesMut::new();
        WriteTxnMarkersRequest::default().with_markers(vec![theirs]).encode(&mut body, 1).unwrap();
        assert_eq!(decode(&body, 1), Some(vec![marker(0)]));
    }

    #[test]
    fn version_2_has_the_transaction_version() {
        let markers = vec![marker(2), marker(0)];
        let body = encode(&markers);
        assert_eq!(decode(&body, 2), Some(markers));
        assert!((0..body.len()).all(|len| decode(&body[..len], 2).is_none()), "truncated");
    }

    #[test]
    fn large_requests_are_refused_and_brokers_send_none() {
        let markers = vec![tagged(vec![("t".repeat(249), vec![0])], 1); MAX_PARTITIONS];
        assert!(decode(&encode(&markers), 2).is_some());
        let topics = vec![("t".into(), vec![0; MAX_BYTES / 4])];
        assert_eq!(decode(&encode(&[TxnMarker { topics, ..marker(2) }]), 2), None);
    }

    #[test]
    fn a_claimed_length_allocates_nothing() {
        assert_eq!(decode(&[0xff, 0xff, 0xff, 0xff, 0x0f], 2), None);
    }
}
