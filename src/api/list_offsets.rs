//! ListOffsets: offsets by timestamp, and the first and last offset of a partition.

use super::authorizer::Resource;
use super::context::{Context, TopicLookup};
use super::local_topic::LocalTopic;
use super::topics::by_name;
use super::{Api, ApiReply, Handled};
use crate::services::lag::partition_ends::LATEST;
use crate::services::schedules::target_of;
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use metadata::MetadataImage;
use metadata::change::Operation;
use replication::partition::replica::Isolation;
use std::collections::BTreeSet;
use std::time::Duration;
use storage::log::TimestampedOffset;
use tokio::time::Instant;
use transport::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use transport::messages::list_offsets_response::*;
use transport::messages::{ListOffsetsRequest, ListOffsetsResponse};
use transport::wire::tagged;

/// Special timestamps, with the first version that has them.
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: (i64, i16) = (-3, 7);
const EARLIEST_LOCAL: (i64, i16) = (-4, 8);
const LATEST_TIERED: (i64, i16) = (-5, 9);
const EARLIEST_PENDING_UPLOAD: (i64, i16) = (-6, 11);
/// The most offsets in the field [`tagged::RECORD_TIMES`].
const MAX_RECORD_TIMES: usize = 1_000;
/// First version with OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE_SINCE: i16 = 5;
/// First version with the leader epoch of the offset.
const EPOCH_SINCE: i16 = 4;
/// For searches by time in the object store. Below the request timeout of clients.
const MAX_DOWNLOAD_WAIT: Duration = Duration::from_secs(20);

impl Api for ListOffsetsRequest {
    async fn handle(self, cx: Context) -> Handled<ListOffsetsResponse> {
        let limit = u64::try_from(self.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let deadline = Instant::now() + limit.unwrap_or(Duration::MAX).min(MAX_DOWNLOAD_WAIT);
        let mut downloads = cx.node.services.tiering.downloads();
        let mut input = (self, cx, vec![]);
        loop {
            let read =
                seam::read_file_data(input, |(request, cx, known)| topic_responses(request, cx, known));
            let Some(((request, cx, _), topics)) = read.await else {
                return Ok(ApiReply::Close("failed to read the logs"));
            };
            let is_complete = !topics.iter().flat_map(|topic| &topic.partitions).any(awaits_download);
            match &mut downloads {
                Some(downloads) if !is_complete && Instant::now() < deadline => downloads.progress().await,
                _ => return Ok(ApiReply::Now(ListOffsetsResponse::default().with_topics(topics))),
            }
            input = (request, cx, topics);
        }
    }
}

fn awaits_download(partition: &ListOffsetsPartitionResponse) -> bool {
    partition.error_code == ErrorCode::RequestTimedOut.code()
}

/// Keeps the `known` results of an earlier pass, whose blocks may have left the cache.
fn topic_responses(
    request: &ListOffsetsRequest,
    cx: &Context,
    known: &[ListOffsetsTopicResponse],
) -> Vec<ListOffsetsTopicResponse> {
    let isolation = Isolation::from_wire(request.isolation_level);
    let (image, duplicates) = (cx.image(), duplicates(&request.topics));
    let topics = request.topics.iter().enumerate();
    topics
        .map(|(nth, topic)| topic_response(cx, &image, topic, isolation, &duplicates, known.get(nth)))
        .collect()
}

/// Partitions that a request names more than once. As in Kafka, they are refused.
fn duplicates(topics: &[ListOffsetsTopic]) -> BTreeSet<(i32, &str)> {
    // Sorting a list that clients send nearly in order costs less than hashing it.
    let mut by_name = Vec::from_iter(topics);
    by_name.sort_unstable_by_key(|topic| topic.name.as_str());
    let (mut duplicates, mut indexes) = (BTreeSet::new(), vec![]);
    for same in by_name.chunk_by(|a, b| a.name == b.name) {
        indexes.clear();
        indexes.extend(same.iter().flat_map(|topic| &topic.partitions).map(|it| it.partition_index));
        indexes.sort_unstable();
        let again = indexes.array_windows().filter(|[a, b]| a == b);
        duplicates.extend(again.map(|[index, _]| (*index, same[0].name.as_str())));
    }
    duplicates
}

fn topic_response(
    cx: &Context,
    image: &MetadataImage,
    topic: &ListOffsetsTopic,
    isolation: Isolation,
    duplicates: &BTreeSet<(i32, &str)>,
    known: Option<&ListOffsetsTopicResponse>,
) -> ListOffsetsTopicResponse {
    let found = cx.topic(image, &by_name(&topic.name), Operation::Describe);
    let local = found.map(|found| LocalTopic::new(cx, found));
    let partitions = topic.partitions.iter().enumerate().map(|(nth, requested)| {
        if let Some(known) = known.map(|known| &known.partitions[nth]).filter(|known| !awaits_download(known))
        {
            return known.clone();
        }
        let outcome = match &local {
            _ if duplicates.contains(&(requested.partition_index, topic.name.as_str())) => {
                Err(ErrorCode::InvalidRequest)
            }
            Ok(local) => offset(cx, local, requested, isolation),
            Err(code) => Err(*code),
        };
        partition_response(cx, &found, requested, outcome)
    });
    ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
}

fn partition_response(
    cx: &Context,
    topic: &TopicLookup<'_>,
    requested: &ListOffsetsPartition,
    outcome: Result<Option<TimestampedOffset>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let index = requested.partition_index;
    let response = ListOffsetsPartitionResponse::default().with_partition_index(index);
    match outcome {
        Err(code) => response.with_error_code(error_in(cx.version(), code).code()),
        Ok(None) => response,
        Ok(Some(offset)) => {
            let mut response = response.with_offset(offset.offset).with_timestamp(offset.timestamp);
            if let Some(offsets) = requested.unknown_tagged_fields.get(&tagged::RECORD_TIMES) {
                let times = record_times(cx, topic, index, offsets);
                response.unknown_tagged_fields.insert(tagged::RECORD_TIMES, times);
            }
            if let Some(group) = requested.unknown_tagged_fields.get(&tagged::IN_FLIGHT) {
                let count = records_in_flight(cx, topic, index, group);
                response.unknown_tagged_fields.extend(count.map(|count| (tagged::IN_FLIGHT, count)));
            }
            if requested.unknown_tagged_fields.contains_key(&tagged::IS_SCHEDULE)
                && topic.is_ok_and(|topic| target_of(&cx.image(), &topic.name).is_some())
            {
                response.unknown_tagged_fields.insert(tagged::IS_SCHEDULE, Bytes::new());
            }
            if requested.unknown_tagged_fields.contains_key(&tagged::START_REASON) {
                let reason = start_reason(cx, topic, index, offset.offset);
                response.unknown_tagged_fields.extend(reason.map(|reason| (tagged::START_REASON, reason)));
            }
            if requested.unknown_tagged_fields.contains_key(&tagged::FIFO_COUNTS) {
                let counts = fifo_counts(cx, topic, index);
                response.unknown_tagged_fields.extend(counts.map(|counts| (tagged::FIFO_COUNTS, counts)));
            }
            if cx.version() >= EPOCH_SINCE {
                response.with_leader_epoch(offset.leader_epoch.0)
            } else {
                response
            }
        }
    }
}

fn offset(
    cx: &Context,
    topic: &LocalTopic,
    requested: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<Option<TimestampedOffset>, ErrorCode> {
    let replica = topic.replica(cx, requested.partition_index)?;
    replica.check_leader(LeaderEpoch(requested.current_leader_epoch))?;
    let has = |(_, since): (i64, i16)| cx.version() >= since;
    match requested.timestamp {
        LATEST => replica.latest(isolation).map(Some),
        EARLIEST => Ok(Some(replica.earliest())),
        t if t == EARLIEST_LOCAL.0 && has(EARLIEST_LOCAL) => Ok(Some(replica.earliest_local())),
        t if t == MAX_TIMESTAMP.0 && has(MAX_TIMESTAMP) => replica.at_max_timestamp(isolation),
        t if t == LATEST_TIERED.0 && has(LATEST_TIERED) => Ok(Some(replica.latest_tiered())),
        t if t == EARLIEST_PENDING_UPLOAD.0 && has(EARLIEST_PENDING_UPLOAD) => {
            Ok(Some(replica.earliest_pending_upload()))
        }
        t if t < 0 => Err(ErrorCode::UnsupportedVersion),
        t => replica.at_time(t, isolation),
    }
}

fn start_reason(cx: &Context, topic: &TopicLookup<'_>, partition: i32, start: Offset) -> Option<Bytes> {
    Some(cx.replica(topic.ok()?, partition).ok()?.start_reason(start)?.name().into())
}

fn fifo_counts(cx: &Context, topic: &TopicLookup<'_>, partition: i32) -> Option<Bytes> {
    let counts = cx.replica(topic.ok()?, partition).ok()?.fifo().counts()?;
    Some(tagged::encode_numbers([counts.ids as i64, counts.duplicates as i64]))
}

fn record_times(cx: &Context, topic: &TopicLookup<'_>, partition: i32, offsets: &Bytes) -> Bytes {
    let Some(replica) = topic.ok().and_then(|topic| cx.replica(topic, partition).ok()) else {
        return Bytes::new();
    };
    let time = |offset| replica.timestamp_at(offset).ok().flatten().unwrap_or(-1);
    tagged::encode_numbers(tagged::decode_numbers(offsets).take(MAX_RECORD_TIMES).map(time))
}

/// `None` if the client may not describe the share group, or if none of its members reads the partition.
fn records_in_flight(cx: &Context, topic: &TopicLookup<'_>, partition: i32, group: &Bytes) -> Option<Bytes> {
    let group = str::from_utf8(group).ok()?;
    if !cx.may(&cx.image(), Operation::Describe, Resource::Group(group)) {
        return None;
    }
    let at = TopicPartition { topic: topic.ok()?.id, partition };
    let stats = cx.node.services.share_leader.stats_of(group, at)?;
    let has_leases = cx.node.services.share_leader.has_lease_holders(group, at);
    Some(tagged::encode_numbers([stats.in_flight, has_leases.into()]))
}

fn error_in(version: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::OffsetNotAvailable if version < NOT_AVAILABLE_SINCE => ErrorCode::LeaderNotAvailable,
        ErrorCode::OffsetMovedToTieredStorage => ErrorCode::RequestTimedOut,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use transport::messages::TopicName;
    use transport::wire::text;

    #[test]
    fn a_partition_is_a_duplicate_within_one_entry_of_its_topic_or_across_two() {
        let topics =
            [("b", vec![2, 0, 2]), ("a", vec![0, 1]), ("b", vec![1]), ("c", vec![1]), ("a", vec![1])];
        let topics = topics.map(|(name, indexes)| {
            let partitions =
                indexes.into_iter().map(|it| ListOffsetsPartition::default().with_partition_index(it));
            ListOffsetsTopic::default().with_name(TopicName(text(name))).with_partitions(partitions.collect())
        });
        assert_eq!(duplicates(&topics), BTreeSet::from([(1, "a"), (2, "b")]));
    }
}
