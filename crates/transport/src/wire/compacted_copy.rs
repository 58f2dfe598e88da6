//! Tagged fields of Fetch with which a follower continues its copy of a compacted log from another leader. A missing or
//! malformed field claims nothing.

use super::tagged::{COMPACTED_COPY, decode_numbers, encode_numbers};
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// No record of a log is superseded by one below `offset`, even if the log ends earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedEnd {
    pub offset: Offset,
    /// That of the record before `offset`. After an unclean election, other records may have these offsets.
    pub epoch: LeaderEpoch,
}

/// In a request: the follower's log ends below its compacted end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialCopy {
    pub compacted: CompactedEnd,
    pub has_open_transaction: bool,
}

/// In a response with compacted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedRecords {
    /// That of the follower's log once it has appended them.
    pub compacted: CompactedEnd,
    /// They lack no tombstone or transaction marker from this offset on.
    pub purged_end: Offset,
}

impl PartialCopy {
    pub fn from_tags(tags: &BTreeMap<i32, Bytes>) -> Option<PartialCopy> {
        decode(tags).map(|(compacted, flag)| PartialCopy { compacted, has_open_transaction: flag != 0 })
    }

    pub(super) fn encode(self) -> Bytes {
        encode(self.compacted, self.has_open_transaction.into())
    }
}

impl CompactedRecords {
    pub(super) fn from_tags(tags: &BTreeMap<i32, Bytes>) -> Option<CompactedRecords> {
        decode(tags).map(|(compacted, purged_end)| CompactedRecords { compacted, purged_end })
    }

    pub(super) fn encode(self) -> Bytes {
        encode(self.compacted, self.purged_end)
    }
}

fn encode(compacted: CompactedEnd, last: i64) -> Bytes {
    encode_numbers([compacted.offset, compacted.epoch.0.into(), last])
}

fn decode(tags: &BTreeMap<i32, Bytes>) -> Option<(CompactedEnd, i64)> {
    let mut numbers = decode_numbers(tags.get(&COMPACTED_COPY)?);
    let (offset, epoch) = (numbers.next()?, LeaderEpoch(numbers.next()?.try_into().ok()?));
    Some((CompactedEnd { offset, epoch }, numbers.next()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::fetch_response::{FetchReply, PartitionReply, TopicReply};
    use crate::wire::replica_fetch::{
        ReplicaFetchRequest, ReplicaFetchResponse, ReplicaFetchTarget, VERSION,
    };
    use crate::wire::response::ResponseChunk;
    use common::types::{TopicPartition, Uuid};
    use kafka_protocol::messages::FetchRequest;
    use kafka_protocol::protocol::Decodable;

    const COMPACTED: CompactedEnd = CompactedEnd { offset: 9, epoch: LeaderEpoch(2) };

    #[test]
    fn a_request_carries_the_partial_copy() {
        let copy = Some(PartialCopy { compacted: COMPACTED, has_open_transaction: true });
        let target = ReplicaFetchTarget {
            leader_epoch: 3,
            offset: 1,
            last_epoch: 0,
            log_start: 0,
            max_bytes: 1,
            copy,
        };
        let wanted = vec![(TopicPartition { topic: Uuid::nil(), partition: 0 }, target)];
        let mut body = ReplicaFetchRequest { wanted, ..Default::default() }.encode();
        let mut request = FetchRequest::decode(&mut body, VERSION).unwrap();
        let tags = &mut request.topics[0].partitions[0].unknown_tagged_fields;
        assert_eq!(tags[&10_000], encode_numbers([9, 2, 1]));
        assert_eq!(PartialCopy::from_tags(tags), copy);
        tags.insert(COMPACTED_COPY, encode_numbers([9, 2]));
        assert_eq!(PartialCopy::from_tags(tags), None);
    }

    #[test]
    fn a_response_carries_the_compaction_of_its_records() {
        let compaction = Some(CompactedRecords { compacted: COMPACTED, purged_end: 5 });
        let partitions = vec![PartitionReply { compaction, ..Default::default() }];
        let topics = vec![TopicReply { partitions, ..Default::default() }];
        let frame = FetchReply { topics, ..Default::default() }.encode(0, VERSION);
        let Some(ResponseChunk::Bytes(frame)) = frame.0.into_iter().next() else { panic!("no bytes") };
        let header = 9;
        let response = ReplicaFetchResponse::decode(frame.slice(header..)).unwrap();
        assert_eq!(response.partitions[0].1.compaction, compaction);
    }
}
