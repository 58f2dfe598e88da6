//! The offsets of partitions.

use super::cluster::ClusterClient;
use super::error::ClientError;
use super::outcomes::{ItemOutcomes, PartitionOutcomes};
use bytes::Bytes;
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use transport::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use transport::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use transport::messages::list_offsets_response::ListOffsetsPartitionResponse;
use transport::messages::{
    BrokerId, DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use transport::wire::tagged;

const TIMEOUT_MS: i32 = 30_000;
/// The offset of a response if there is no such record.
const NONE: i64 = -1;
/// DeleteRecords has no error messages, and one code for all causes.
const NOT_DELETABLE: &str = "the topic is protected, compacted or a read-only mirror: deleting records requires \
     drave.deletion.protection=false and a cleanup.policy that includes delete";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    Start,
    End,
    /// The last stable offset: the end for readers of committed records.
    StableEnd,
    /// The first record with this timestamp or a later one, in milliseconds since the epoch. The end if there is none.
    Time(i64),
    /// The record with the highest timestamp.
    Newest,
    /// The first record that is on the disks of the brokers, and not only in tiered storage.
    LocalStart,
    /// The last record in tiered storage.
    TieredEnd,
    /// The first record that is not yet in tiered storage.
    PendingUpload,
}

impl OffsetAt {
    fn timestamp(self) -> i64 {
        match self {
            OffsetAt::Start => -2,
            OffsetAt::End | OffsetAt::StableEnd => -1,
            OffsetAt::Time(ms) => ms.max(0),
            OffsetAt::Newest => -3,
            OffsetAt::LocalStart => -4,
            OffsetAt::TieredEnd => -5,
            OffsetAt::PendingUpload => -6,
        }
    }
}

impl ClusterClient {
    /// The offsets of partitions, each with its leader.
    pub async fn offsets(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let mut found = self.existing_offsets(partitions, at).await?;
        let is_missing = |partition: &&(NamedPartition, i32)| !found.contains_key(&partition.0);
        let missing: Vec<_> = partitions.iter().filter(is_missing).cloned().collect();
        if !missing.is_empty() {
            found.extend(self.existing_offsets(&missing, OffsetAt::End).await?);
        }
        Ok(found)
    }

    /// Like [`ClusterClient::offsets`] for each of `places` in turn, but usually in one round trip.
    pub async fn offsets_at<const N: usize>(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        places: [OffsetAt; N],
    ) -> Result<[BTreeMap<NamedPartition, i64>; N], ClientError> {
        let requests = Vec::from_iter(places.iter().flat_map(|at| requests_for(partitions, *at, &no_fields)));
        let mut responses = self.call_each(i16::MAX, &requests).await.into_iter();
        let (mut all, mut is_settled) = (places.map(|_| BTreeMap::new()), true);
        for (offsets, at) in all.iter_mut().zip(places) {
            match partitions_in(responses.by_ref().take(requests.len() / N)) {
                Ok(found)
                    if is_settled && found.iter().all(|(_, it)| it.error_code == 0 && it.offset != NONE) =>
                {
                    offsets.extend(found.into_iter().map(|(place, it)| (place, it.offset)));
                }
                Err(error) if !error.is_transient() => return Err(error),
                // The later offsets must not be older than these.
                _ => (*offsets, is_settled) = (self.offsets(partitions, at).await?, false),
            }
        }
        Ok(all)
    }

    /// Like [`ClusterClient::offsets`], without the partitions that have no such record.
    pub async fn existing_offsets(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let found = self.list_offsets(partitions, at, no_fields).await?;
        let existing = found.into_iter().filter(|(_, partition)| partition.offset != NONE);
        Ok(existing.map(|(place, partition)| (place, partition.offset)).collect())
    }

    /// Like [`ClusterClient::existing_offsets`]. A log start offset comes with its reason, if the leader knows it.
    pub async fn offsets_with_reasons(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<NamedPartition, (i64, Option<String>)>, ClientError> {
        let fields = |_: &NamedPartition| BTreeMap::from_iter([(tagged::START_REASON, Bytes::new())]);
        let found = self.list_offsets(partitions, at, fields).await?;
        let with_reason = |(place, partition): (NamedPartition, ListOffsetsPartitionResponse)| {
            let reason = partition.unknown_tagged_fields.get(&tagged::START_REASON);
            (place, (partition.offset, reason.map(|name| String::from_utf8_lossy(name).into_owned())))
        };
        Ok(found.into_iter().filter(|(_, partition)| partition.offset != NONE).map(with_reason).collect())
    }

    /// The times of the records at these offsets in milliseconds since the epoch. Brokers of Kafka do not tell them.
    pub async fn record_times(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let offset = |place: &NamedPartition| {
            BTreeMap::from_iter([(tagged::RECORD_TIMES, tagged::encode_numbers(offsets.get(place).copied()))])
        };
        let found = self.list_offsets(partitions, OffsetAt::End, offset).await?;
        let time = |(place, partition): (NamedPartition, ListOffsetsPartitionResponse)| {
            let times = partition.unknown_tagged_fields.get(&tagged::RECORD_TIMES)?;
            Some((place, tagged::decode_numbers(times).next().filter(|time| *time >= 0)?))
        };
        Ok(found.into_iter().filter_map(time).collect())
    }

    /// The number of records that a share group has in flight. Lacks the partitions that none of its members reads, and
    /// those of brokers of Kafka.
    pub async fn records_in_flight(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        group: &str,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let group = Bytes::copy_from_slice(group.as_bytes());
        let name = |_: &NamedPartition| BTreeMap::from_iter([(tagged::IN_FLIGHT, group.clone())]);
        let found = self.list_offsets(partitions, OffsetAt::End, name).await?;
        let count = |(place, partition): (NamedPartition, ListOffsetsPartitionResponse)| {
            let count = partition.unknown_tagged_fields.get(&tagged::IN_FLIGHT)?;
            Some((place, tagged::decode_numbers(count).next()?))
        };
        Ok(found.into_iter().filter_map(count).collect())
    }

    /// Whether SQS workers, which are no members of their group, poll one of these partitions or hold its records.
    pub async fn has_sqs_workers(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        group: &str,
    ) -> Result<bool, ClientError> {
        let readers = partitions.iter().map(|partition| (partition.clone(), vec![group])).collect();
        Ok(!self.served_through_sqs(readers).await?.is_empty())
    }

    /// Each topic with each group that has SQS workers in it. `readers` has the groups of each partition.
    pub async fn served_through_sqs(
        &mut self,
        mut readers: BTreeMap<(NamedPartition, i32), Vec<&str>>,
    ) -> Result<BTreeSet<(String, String)>, ClientError> {
        let (mut requests, mut layers) = (vec![], vec![]);
        // A request can name one group for each partition.
        loop {
            readers.retain(|_, groups| !groups.is_empty());
            let partitions = Vec::from_iter(readers.keys().cloned());
            let asked = BTreeMap::from_iter(
                readers.iter_mut().filter_map(|((place, _), groups)| Some((place.clone(), groups.pop()?))),
            );
            if asked.is_empty() {
                break;
            }
            let fields = |place: &NamedPartition| {
                BTreeMap::from([(tagged::IN_FLIGHT, Bytes::copy_from_slice(asked[place].as_bytes()))])
            };
            let layer = requests_for(&partitions, OffsetAt::Start, &fields);
            layers.push((asked, layer.len()));
            requests.extend(layer);
        }
        let (mut responses, mut served) =
            (self.call_each(i16::MAX, &requests).await.into_iter(), BTreeSet::new());
        for (asked, count) in layers {
            for (place, found) in partitions_in(responses.by_ref().take(count))? {
                let field = found.unknown_tagged_fields.get(&tagged::IN_FLIGHT);
                if field.is_some_and(|field| tagged::decode_numbers(field).nth(1) == Some(1)) {
                    served.extend(asked.get(&place).map(|group| (place.0.clone(), group.to_string())));
                }
            }
        }
        Ok(served)
    }

    /// The deduplication ids that the leader of a FIFO queue remembers, and the duplicates that its broker has dropped.
    /// `None` for any other topic.
    pub async fn fifo_counts(
        &mut self,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<Option<(i64, i64)>, ClientError> {
        let fields = |_: &NamedPartition| BTreeMap::from_iter([(tagged::FIFO_COUNTS, Bytes::new())]);
        let found = self.list_offsets(partitions, OffsetAt::Start, fields).await?;
        Ok(found.iter().find_map(|(_, partition)| {
            let mut counts =
                tagged::decode_numbers(partition.unknown_tagged_fields.get(&tagged::FIFO_COUNTS)?);
            counts.next().zip(counts.next())
        }))
    }

    /// Whether the partition belongs to a schedule topic. Every producer and consumer of the topic may ask this.
    pub async fn is_schedule(&mut self, partition: &(NamedPartition, i32)) -> Result<bool, ClientError> {
        let fields = |_: &NamedPartition| BTreeMap::from_iter([(tagged::IS_SCHEDULE, Bytes::new())]);
        let found = self.list_offsets(std::slice::from_ref(partition), OffsetAt::Start, fields).await?;
        Ok(found
            .iter()
            .any(|(_, partition)| partition.unknown_tagged_fields.contains_key(&tagged::IS_SCHEDULE)))
    }

    /// Asks the leaders, and their successors if the partitions are moving. `fields` returns further fields of the
    /// request for a partition.
    async fn list_offsets(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
        fields: impl Fn(&NamedPartition) -> BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(NamedPartition, ListOffsetsPartitionResponse)>, ClientError> {
        match self.ask_leaders(partitions, at, &fields).await {
            Err(error) if error.is_transient() => {
                self.retry(async |client| {
                    let partitions = client.with_current_leaders(partitions).await?;
                    client.ask_leaders(&partitions, at, &fields).await
                })
                .await
            }
            outcome => outcome,
        }
    }

    /// Makes one attempt, with a result for each partition.
    pub async fn each_offset(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<NamedPartition, Result<i64, ErrorCode>>, ClientError> {
        let found = self.send_to_leaders(partitions, at, &no_fields).await?.into_iter();
        Ok(found
            .map(|(place, it)| (place, ErrorCode::from_code(it.error_code).map_or(Ok(it.offset), Err)))
            .collect())
    }

    async fn ask_leaders(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
        fields: &impl Fn(&NamedPartition) -> BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(NamedPartition, ListOffsetsPartitionResponse)>, ClientError> {
        let found = self.send_to_leaders(partitions, at, fields).await?;
        for ((topic, index), partition) in &found {
            ClientError::check(&format!("partition {topic}-{index}"), partition.error_code, None)?;
        }
        Ok(found)
    }

    async fn send_to_leaders(
        &mut self,
        partitions: &[(NamedPartition, i32)],
        at: OffsetAt,
        fields: &impl Fn(&NamedPartition) -> BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(NamedPartition, ListOffsetsPartitionResponse)>, ClientError> {
        partitions_in(self.call_each(i16::MAX, &requests_for(partitions, at, fields)).await)
    }

    /// Deletes the records of partitions before these offsets. Returns the new log start offsets.
    pub async fn delete_records(
        &mut self,
        before: &BTreeMap<NamedPartition, i64>,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        let (mut starts, mut outcomes) = (BTreeMap::new(), ItemOutcomes::default());
        for (place, start) in self.delete_records_of_each(before).await? {
            let subject = format!("partition {}-{}", place.0, place.1);
            outcomes.add(subject, start.map(|start| _ = starts.insert(place, start)));
        }
        outcomes.finish("records deleted")?;
        Ok(starts)
    }

    /// Likewise, with a result for each partition that exists, or whose topic does not.
    pub async fn delete_records_of_each(
        &mut self,
        before: &BTreeMap<NamedPartition, i64>,
    ) -> Result<PartitionOutcomes<i64>, ClientError> {
        let mut names = Vec::from_iter(before.keys().map(|(topic, _)| topic.clone()));
        names.dedup();
        let (mut leaders, mut starts) = (vec![], PartitionOutcomes::new());
        for (name, topic) in names.iter().zip(self.each_topic(&names).await?) {
            for (place, _) in before.range((name.clone(), i32::MIN)..=(name.clone(), i32::MAX)) {
                match topic.as_ref().map_err(Clone::clone).and_then(|topic| topic.leader_of(place.1)) {
                    Ok(leader) => leaders.extend(leader.map(|leader| (place.clone(), leader))),
                    Err(error) => _ = starts.insert(place.clone(), Err(error)),
                }
            }
        }
        leaders.sort_by_key(|(_, leader)| *leader);
        let led = Vec::from_iter(leaders.chunk_by(|a, b| a.1 == b.1));
        let requests = Vec::from_iter(led.iter().map(|own| (own[0].1, deletion_request(own, before))));
        for (own, response) in led.iter().zip(self.call_each(i16::MAX, &requests).await) {
            match response {
                Ok(response) => starts.extend(log_starts(&response)),
                Err(error) => starts.extend(own.iter().map(|(place, _)| (place.clone(), Err(error.clone())))),
            }
        }
        Ok(starts)
    }
}

fn log_starts(response: &DeleteRecordsResponse) -> PartitionOutcomes<i64> {
    let mut starts = PartitionOutcomes::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let (name, index, code) =
                (topic.name.to_string(), partition.partition_index, partition.error_code);
            let outcome = if code == ErrorCode::PolicyViolation.code() {
                ClientError::check(&format!("topic {name}"), code, Some(NOT_DELETABLE))
            } else {
                ClientError::check(&format!("partition {name}-{index}"), code, None)
            };
            starts.insert((name, index), outcome.map(|()| partition.low_watermark));
        }
    }
    starts
}

fn no_fields(_: &NamedPartition) -> BTreeMap<i32, Bytes> {
    BTreeMap::new()
}

/// One for each leader.
fn requests_for(
    partitions: &[(NamedPartition, i32)],
    at: OffsetAt,
    fields: &impl Fn(&NamedPartition) -> BTreeMap<i32, Bytes>,
) -> Vec<(i32, ListOffsetsRequest)> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for (place, leader) in partitions {
        let mut asked = ListOffsetsPartition::default()
            .with_partition_index(place.1)
            .with_current_leader_epoch(-1)
            .with_timestamp(at.timestamp());
        asked.unknown_tagged_fields = fields(place);
        by_leader.entry(*leader).or_default().entry(&place.0).or_default().push(asked);
    }
    let mut requests = vec![];
    for (leader, topics) in by_leader {
        let topic = |(name, partitions): (&str, Vec<ListOffsetsPartition>)| {
            let name = TopicName(StrBytes::from_string(name.to_owned()));
            ListOffsetsTopic::default().with_name(name).with_partitions(partitions)
        };
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(i8::from(at == OffsetAt::StableEnd))
            .with_topics(topics.into_iter().map(topic).collect())
            .with_timeout_ms(TIMEOUT_MS);
        requests.push((leader, request));
    }
    requests
}

fn partitions_in(
    responses: impl IntoIterator<Item = Result<ListOffsetsResponse, ClientError>>,
) -> Result<Vec<(NamedPartition, ListOffsetsPartitionResponse)>, ClientError> {
    let mut found = vec![];
    for response in responses {
        for topic in response?.topics {
            for partition in topic.partitions {
                found.push(((topic.name.to_string(), partition.partition_index), partition));
            }
        }
    }
    Ok(found)
}

/// The partitions of each topic are adjacent.
fn deletion_request(
    partitions: &[(NamedPartition, i32)],
    before: &BTreeMap<NamedPartition, i64>,
) -> DeleteRecordsRequest {
    let partition = |(place, _): &(NamedPartition, i32)| {
        DeleteRecordsPartition::default().with_partition_index(place.1).with_offset(before[place])
    };
    let topics = partitions.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|same| {
        let ((name, _), _) = &same[0];
        DeleteRecordsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.clone())))
            .with_partitions(same.iter().map(partition).collect())
    });
    DeleteRecordsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scripted_broker::{ScriptedRequest, client_of, client_with_apis};
    use common::types::ErrorCode;
    use kafka_protocol::messages::ApiKey;
    use kafka_protocol::messages::delete_records_response::{
        DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
    };
    use transport::messages::list_offsets_response::ListOffsetsTopicResponse;
    use transport::wire::text;

    /// Learns after three requests that it leads the partition.
    fn new_leader(request: &ScriptedRequest) -> Option<Bytes> {
        let partition = if request.number < 3 {
            ListOffsetsPartitionResponse::default().with_error_code(ErrorCode::NotLeaderOrFollower.code())
        } else {
            ListOffsetsPartitionResponse::default().with_offset(7)
        };
        respond(request, partition)
    }

    fn respond(request: &ScriptedRequest, partition: ListOffsetsPartitionResponse) -> Option<Bytes> {
        let topic = ListOffsetsTopicResponse::default()
            .with_name(TopicName(text("t")))
            .with_partitions(vec![partition]);
        request.respond(&ListOffsetsResponse::default().with_topics(vec![topic]))
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_of_a_new_topic_is_asked_until_it_knows_the_partition() {
        let place = ("t".to_owned(), 0);
        let found = client_of(new_leader).await.offsets(&[(place.clone(), 1)], OffsetAt::End).await.unwrap();
        assert_eq!(found, [(place, 7)].into());
    }

    /// Each offset is the number of its request. The second request fails.
    #[tokio::test(start_paused = true)]
    async fn offsets_after_a_repeated_one_are_not_older() {
        let mut client = client_of(|request| {
            let code = if request.number == 1 { ErrorCode::NotLeaderOrFollower.code() } else { 0 };
            let partition = ListOffsetsPartitionResponse::default().with_offset(request.number as i64);
            respond(request, partition.with_error_code(code))
        })
        .await;
        let (place, all) = (("t".to_owned(), 0), [OffsetAt::Start, OffsetAt::End, OffsetAt::StableEnd]);
        for expected in [[0, 3, 4], [5, 6, 7]] {
            let found = client.offsets_at(&[(place.clone(), 1)], all).await.unwrap();
            assert_eq!(found.map(|offsets| offsets[&place]), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_absent_topic_does_not_prevent_the_deletion_of_other_records() {
        let mut client = client_with_apis(&[(ApiKey::DeleteRecords, 2)], |request| {
            let partitions = vec![DeleteRecordsPartitionResult::default().with_low_watermark(7)];
            let topic = DeleteRecordsTopicResult::default()
                .with_name(TopicName(text("t")))
                .with_partitions(partitions);
            request.respond(&DeleteRecordsResponse::default().with_topics(vec![topic]))
        })
        .await;
        let before =
            [("absent", 0), ("t", 0), ("t", 1)].map(|(topic, index)| ((topic.to_owned(), index), 7)).into();
        let starts = client.delete_records_of_each(&before).await.unwrap();
        let starts =
            Vec::from_iter(starts.into_values().map(|start| start.map_err(|error| error.to_string())));
        assert_eq!(starts, [Err("topic absent: does not exist".into()), Ok(7)]);
        let error = client.delete_records(&before).await.unwrap_err().to_string();
        assert!(error.contains("records deleted: partition t-0"), "{error}");
    }
}
