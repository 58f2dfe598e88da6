//! The offsets of partitions.

use super::cluster::{ClusterClient, Destination, PartitionPlace};
use super::error::ClientError;
use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use transport::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use transport::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use transport::messages::list_offsets_response::ListOffsetsPartitionResponse;
use transport::messages::{BrokerId, DeleteRecordsRequest, ListOffsetsRequest, TopicName};
use transport::wire::tagged;

const TIMEOUT_MS: i32 = 30_000;
/// The offset of a response if there is no such record.
const NONE: i64 = -1;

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
        partitions: &[(PartitionPlace, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let mut found = self.existing_offsets(partitions, at).await?;
        let is_missing = |partition: &&(PartitionPlace, i32)| !found.contains_key(&partition.0);
        let missing: Vec<_> = partitions.iter().filter(is_missing).cloned().collect();
        if !missing.is_empty() {
            found.extend(self.existing_offsets(&missing, OffsetAt::End).await?);
        }
        Ok(found)
    }

    /// Like [`ClusterClient::offsets`], without the partitions that have no such record.
    pub async fn existing_offsets(
        &mut self,
        partitions: &[(PartitionPlace, i32)],
        at: OffsetAt,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let found = self.list_offsets(partitions, at, |_| BTreeMap::new()).await?;
        let existing = found.into_iter().filter(|(_, partition)| partition.offset != NONE);
        Ok(existing.map(|(place, partition)| (place, partition.offset)).collect())
    }

    /// The times of the records at these offsets in milliseconds since the epoch. Brokers of Kafka do not tell them.
    pub async fn record_times(
        &mut self,
        partitions: &[(PartitionPlace, i32)],
        offsets: &BTreeMap<PartitionPlace, i64>,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let offset = |place: &PartitionPlace| {
            BTreeMap::from([(tagged::RECORD_TIMES, tagged::encode_numbers(offsets.get(place).copied()))])
        };
        let found = self.list_offsets(partitions, OffsetAt::End, offset).await?;
        let time = |(place, partition): (PartitionPlace, ListOffsetsPartitionResponse)| {
            let times = partition.unknown_tagged_fields.get(&tagged::RECORD_TIMES)?;
            Some((place, tagged::decode_numbers(times).next().filter(|time| *time >= 0)?))
        };
        Ok(found.into_iter().filter_map(time).collect())
    }

    /// The number of records that a share group has in flight. Lacks the partitions that none of its members reads, and
    /// those of brokers of Kafka.
    pub async fn records_in_flight(
        &mut self,
        partitions: &[(PartitionPlace, i32)],
        group: &str,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let group = Bytes::copy_from_slice(group.as_bytes());
        let name = |_: &PartitionPlace| BTreeMap::from([(tagged::IN_FLIGHT, group.clone())]);
        let found = self.list_offsets(partitions, OffsetAt::End, name).await?;
        let count = |(place, partition): (PartitionPlace, ListOffsetsPartitionResponse)| {
            let count = partition.unknown_tagged_fields.get(&tagged::IN_FLIGHT)?;
            Some((place, tagged::decode_numbers(count).next()?))
        };
        Ok(found.into_iter().filter_map(count).collect())
    }

    /// Asks the leaders, and their successors if the partitions are moving. `fields` returns further fields of the
    /// request for a partition.
    async fn list_offsets(
        &mut self,
        partitions: &[(PartitionPlace, i32)],
        at: OffsetAt,
        fields: impl Fn(&PartitionPlace) -> BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(PartitionPlace, ListOffsetsPartitionResponse)>, ClientError> {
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

    async fn ask_leaders(
        &mut self,
        partitions: &[(PartitionPlace, i32)],
        at: OffsetAt,
        fields: &impl Fn(&PartitionPlace) -> BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(PartitionPlace, ListOffsetsPartitionResponse)>, ClientError> {
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for (place, leader) in partitions {
            let mut asked = ListOffsetsPartition::default()
                .with_partition_index(place.1)
                .with_current_leader_epoch(-1)
                .with_timestamp(at.timestamp());
            asked.unknown_tagged_fields = fields(place);
            by_leader.entry(*leader).or_default().entry(&place.0).or_default().push(asked);
        }
        let mut found = vec![];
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
            let response = self.call(Destination::Broker(leader), i16::MAX, &request).await?;
            for topic in response.topics {
                for partition in topic.partitions {
                    let subject = format!("partition {}-{}", topic.name.as_str(), partition.partition_index);
                    ClientError::check(&subject, partition.error_code, None)?;
                    found.push(((topic.name.to_string(), partition.partition_index), partition));
                }
            }
        }
        Ok(found)
    }

    /// Deletes the records of partitions before these offsets. Returns the new log start offsets.
    pub async fn delete_records(
        &mut self,
        before: &BTreeMap<PartitionPlace, i64>,
    ) -> Result<BTreeMap<PartitionPlace, i64>, ClientError> {
        let names: BTreeSet<String> = before.keys().map(|(topic, _)| topic.clone()).collect();
        let topics = self.topics(&names.into_iter().collect::<Vec<_>>()).await?;
        let leaders = topics.iter().map(|topic| topic.leaders()).collect::<Result<Vec<_>, _>>()?.concat();
        let mut starts = BTreeMap::new();
        for (place, leader) in leaders.iter().filter(|(place, _)| before.contains_key(place)) {
            let partition = DeleteRecordsPartition::default().with_partition_index(place.1);
            let topic = DeleteRecordsTopic::default()
                .with_name(TopicName(StrBytes::from_string(place.0.clone())))
                .with_partitions(vec![partition.with_offset(before[place])]);
            let request =
                DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
            let response = self.call(Destination::Broker(*leader), i16::MAX, &request).await?;
            for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                ClientError::check(
                    &format!("partition {}-{}", place.0, place.1),
                    partition.error_code,
                    None,
                )?;
                starts.insert(place.clone(), partition.low_watermark);
            }
        }
        Ok(starts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{HostAnswer, HostBroker};
    use kafka_protocol::messages::{ApiKey, MetadataResponse, RequestHeader, ResponseHeader};
    use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use transport::dialer::Dialed;
    use transport::messages::api_versions_response::ApiVersion;
    use transport::messages::list_offsets_response::ListOffsetsTopicResponse;
    use transport::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
    use transport::messages::{ApiVersionsResponse, ListOffsetsResponse};

    const METADATA: i16 = 9;
    const LIST_OFFSETS: i16 = 6;
    const NOT_LEADER: i16 = 6;

    /// A broker that learns after some requests that it leads a new partition.
    #[derive(Debug)]
    struct NewLeader {
        requests_before: AtomicUsize,
    }

    impl NewLeader {
        fn offset(&self) -> ListOffsetsPartitionResponse {
            let is_early = self
                .requests_before
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
            if is_early.is_ok() {
                ListOffsetsPartitionResponse::default().with_error_code(NOT_LEADER)
            } else {
                ListOffsetsPartitionResponse::default().with_offset(7)
            }
        }
    }

    fn encoded<R: Encodable + HeaderVersion>(id: i32, version: i16, response: &R) -> Bytes {
        let mut frame = Vec::new();
        let header = ResponseHeader::default().with_correlation_id(id);
        header.encode(&mut frame, R::header_version(version)).unwrap();
        response.encode(&mut frame, version).unwrap();
        frame.into()
    }

    fn metadata() -> MetadataResponse {
        let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(1));
        let topic = MetadataResponseTopic::default()
            .with_name(Some(TopicName(StrBytes::from_static_str("t"))))
            .with_partitions(vec![partition]);
        MetadataResponse::default().with_topics(vec![topic])
    }

    impl HostBroker for NewLeader {
        fn id(&self) -> i32 {
            1
        }

        fn serve(&self, mut request: Bytes) -> HostAnswer<'_, Bytes> {
            let api = ApiKey::try_from(i16::from_be_bytes([request[0], request[1]])).unwrap();
            let version = i16::from_be_bytes([request[2], request[3]]);
            let header = RequestHeader::decode(&mut request, api.request_header_version(version)).unwrap();
            let id = header.correlation_id;
            let response = match api {
                ApiKey::ApiVersions => {
                    let versions = [(ApiKey::Metadata, METADATA), (ApiKey::ListOffsets, LIST_OFFSETS)];
                    let range = |(api, max): (ApiKey, i16)| {
                        ApiVersion::default().with_api_key(api as i16).with_max_version(max)
                    };
                    let apis = versions.into_iter().map(range).collect();
                    encoded(id, version, &ApiVersionsResponse::default().with_api_keys(apis))
                }
                ApiKey::Metadata => encoded(id, version, &metadata()),
                _ => {
                    let name = TopicName(StrBytes::from_static_str("t"));
                    let topic = ListOffsetsTopicResponse::default()
                        .with_name(name)
                        .with_partitions(vec![self.offset()]);
                    encoded(id, version, &ListOffsetsResponse::default().with_topics(vec![topic]))
                }
            };
            Box::pin(async { Ok(response) })
        }

        fn dial(&self, _: i32) -> HostAnswer<'_, Dialed> {
            Box::pin(async { Err(io::ErrorKind::NotConnected.into()) })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_of_a_new_topic_is_asked_until_it_knows_the_partition() {
        let leader = NewLeader { requests_before: AtomicUsize::new(3) };
        let mut client = ClusterClient::within(Arc::new(leader)).await.unwrap();
        let place = ("t".to_owned(), 0);
        let found = client.offsets(&[(place.clone(), 1)], OffsetAt::End).await.unwrap();
        assert_eq!(found, [(place, 7)].into());
    }
}
