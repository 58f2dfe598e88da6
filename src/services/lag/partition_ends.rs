//! The ends of partitions on all brokers, from which a coordinator computes the lag of its groups.
//!
//! It asks each leader once for all partitions. A tagged field of the request asks for the times of records too.

use crate::services::Services;
use crate::services::queues::skip_unreadable;
use common::seam;
use common::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use coordinator::transaction::record::NamedPartition;
use futures_util::future::join_all;
use host::leader_calls::{self, leader_of, leader_of_any};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use peer::LeaderRoute;
use replication::partition::replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use transport::wire::tagged::{RECORD_TIMES, decode_numbers, encode_numbers};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A version of ListOffsets with tagged fields.
const VERSION: i16 = 7;
/// Bounds the search for a record behind markers and aborted transactions.
const MAX_SKIPPED: Offset = 10_000;
/// The timestamp with which ListOffsets asks for the end of a partition.
pub const LATEST: i64 = -1;

/// The offsets whose times are wanted, by partition.
pub type EndsRequest = BTreeMap<NamedPartition, BTreeSet<Offset>>;

/// The high watermark of a partition, and the times of records by offset.
#[derive(Clone, Debug, Default)]
pub struct PartitionEnd {
    pub end: Offset,
    pub times: BTreeMap<Offset, i64>,
}

/// Lacks the partitions whose leader did not respond.
pub type PartitionEnds = BTreeMap<NamedPartition, PartitionEnd>;

/// Asks all leaders at once. `previous` has times that are known already.
pub(crate) async fn find_ends(
    services: &Arc<Services>,
    request: EndsRequest,
    previous: &PartitionEnds,
) -> PartitionEnds {
    let image = services.broker.metadata.image();
    let mut requests: BTreeMap<BrokerId, EndsRequest> = BTreeMap::new();
    for (key, offsets) in request {
        let Some(leader) = leader_of(&image, &key) else { continue };
        requests.entry(leader).or_default().insert(key, offsets);
    }
    let asked = requests.into_iter().map(async |(leader, wanted)| {
        let is_unknown = |key: &NamedPartition, offset: &Offset| {
            previous.get(key).is_none_or(|known| !known.times.contains_key(offset))
        };
        let unknown = |(key, offsets): (&NamedPartition, &BTreeSet<Offset>)| {
            (key.clone(), offsets.iter().copied().filter(|offset| is_unknown(key, offset)).collect())
        };
        let request: EndsRequest = wanted.iter().map(unknown).collect();
        let mut answer = ask_leader(services, leader, request).await.unwrap_or_default();
        for (key, found) in &mut answer {
            let (Some(known), Some(wanted)) = (previous.get(key), wanted.get(key)) else { continue };
            let still_wanted = known.times.iter().filter(|(offset, _)| wanted.contains(offset));
            found.times.extend(still_wanted.map(|(offset, time)| (*offset, *time)));
        }
        answer
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// The ends of partitions that this broker leads.
async fn read_ends(services: &Arc<Services>, request: EndsRequest) -> PartitionEnds {
    let read = seam::read_file_data((services.clone(), request), |(services, request)| {
        let image = services.broker.metadata.image();
        let ends = request.iter().filter_map(|(key, offsets)| {
            let end = read_end(services, &image, key, offsets)?;
            Some((key.clone(), end))
        });
        ends.collect::<PartitionEnds>()
    });
    read.await.map_or_else(PartitionEnds::default, |(_, ends)| ends)
}

/// `None` if this broker does not lead the partition.
fn read_end(
    services: &Services,
    image: &MetadataImage,
    key: &NamedPartition,
    offsets: &BTreeSet<Offset>,
) -> Option<PartitionEnd> {
    let topic = image.topics.by_name(&key.0)?.id;
    let replica = services.broker.replicas.get(TopicPartition { topic, partition: key.1 }).ok()?;
    replica.check_leader(LeaderEpoch::NONE).ok()?;
    let time =
        |offset: &Offset| Some((*offset, replica.timestamp_at(first_record(&replica, *offset)).ok()??));
    let times = offsets.iter().filter_map(time).collect();
    Some(PartitionEnd { end: replica.published_offsets().high_watermark, times })
}

/// A consumer that commits the offset after its last record stands before the marker of that transaction.
fn first_record(replica: &Replica, offset: Offset) -> Offset {
    let is_near_end = replica.published_offsets().high_watermark.saturating_sub(offset) <= MAX_SKIPPED;
    if is_near_end && offset >= replica.local_log_start() {
        skip_unreadable(replica, offset, 1)
    } else {
        offset
    }
}

/// `None` if the leader does not respond, or is replaced.
async fn ask_leader(
    services: &Arc<Services>,
    leader: BrokerId,
    request: EndsRequest,
) -> Option<PartitionEnds> {
    match services.leaders.route(|image| leader_of_any(image, leader, request.keys()))? {
        LeaderRoute::Local => Some(read_ends(services, request).await),
        LeaderRoute::Remote(leader) => {
            let response =
                leader_calls::send(&leader, &list_offsets(&request), VERSION, RESPONSE_TIMEOUT).await;
            Some(ends_in(response.ok()?, &request))
        }
    }
}

fn list_offsets(request: &EndsRequest) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = vec![];
    for ((topic, partition), offsets) in request {
        if topics.last().is_none_or(|last| *last.name.0 != **topic) {
            let name = TopicName(StrBytes::from_string(topic.clone()));
            topics.push(ListOffsetsTopic::default().with_name(name));
        }
        let mut wanted =
            ListOffsetsPartition::default().with_partition_index(*partition).with_timestamp(LATEST);
        wanted.unknown_tagged_fields.insert(RECORD_TIMES, encode_numbers(offsets.iter().copied()));
        topics.last_mut().into_iter().for_each(|topic| topic.partitions.push(wanted.clone()));
    }
    ListOffsetsRequest::default().with_replica_id(WireBrokerId(-1)).with_topics(topics)
}

fn ends_in(response: ListOffsetsResponse, request: &EndsRequest) -> PartitionEnds {
    let mut ends = PartitionEnds::default();
    for topic in response.topics {
        for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
            let key = (topic.name.to_string(), partition.partition_index);
            let times = partition.unknown_tagged_fields.get(&RECORD_TIMES).cloned().unwrap_or_default();
            let offsets = request.get(&key).into_iter().flatten().copied();
            let times = offsets.zip(decode_numbers(&times)).filter(|(_, time)| *time >= 0).collect();
            ends.insert(key, PartitionEnd { end: partition.offset, times });
        }
    }
    ends
}
