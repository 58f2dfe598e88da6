//! The topics, settings and batches of a mirror's source. Each request is one attempt, with a result for each item.

use super::cluster::{ClusterClient, Destination, METADATA};
use super::{AclOperation, ClientError, ConfigOwner, DescribedConfig, OffsetAt};
use bytes::Bytes;
use common::fetch_session::{ClientFetchSession, SessionHeader};
use common::mirror::TopicSettingRule;
use common::types::NamedPartition;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use config::Overrides;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeConfigsRequest, ListConfigResourcesRequest};
use kafka_protocol::messages::{FetchRequest, FetchResponse, MetadataRequest};
use kafka_protocol::protocol::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use transport::wire::{tagged, text};

const METADATA_WITH_PERMISSIONS: i16 = 8;
const FETCH_WITH_DIVERGENCE: i16 = 12;
const FETCH_BY_TOPIC_ID: i16 = 13;

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub id: Uuid,
    pub error: Option<ErrorCode>,
    pub is_internal: bool,
    /// Also if the source does not tell.
    pub may_read: bool,
    /// By partition. `None` if it is offline.
    pub leaders: Vec<Option<(i32, LeaderEpoch)>>,
}

#[derive(Debug, Default, PartialEq)]
pub struct MirroredSettings {
    pub copied: Overrides,
    /// The other overrides of the topic.
    pub omitted: Vec<(String, TopicSettingRule)>,
}

pub struct SourceFetch<'a> {
    pub place: &'a NamedPartition,
    pub topic_id: Uuid,
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    pub last_epoch: Option<LeaderEpoch>,
}

#[derive(Debug)]
pub struct SourceBatches {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// The last batch can be incomplete.
    pub records: Bytes,
}

/// A mirror's fetch session with one broker of its source.
#[derive(Default)]
pub struct SourceSession {
    /// The leader epoch, the offset, the last fetched epoch and the size limit of each partition.
    state: ClientFetchSession<(LeaderEpoch, Offset, Option<LeaderEpoch>, i32)>,
    /// The last reported log start offsets and high watermarks. A response omits a partition that still has them.
    offsets: BTreeMap<TopicPartition, Range<Offset>>,
}

impl ClusterClient {
    /// The named topics, or all.
    pub async fn source_topics(
        &mut self,
        names: Option<Vec<String>>,
    ) -> Result<BTreeMap<String, SourceTopic>, ClientError> {
        let version = self.newest_version(Destination::Any, MetadataRequest::KEY).await?;
        let named = |name| MetadataRequestTopic::default().with_name(Some(text(name).into()));
        let request = MetadataRequest::default()
            .with_include_topic_authorized_operations(names.is_none() && version >= METADATA_WITH_PERMISSIONS)
            .with_topics(names.map(|names| names.into_iter().map(named).collect()))
            .with_allow_auto_topic_creation(false);
        let response = self.call(Destination::Any, METADATA, &request).await?;
        self.update(&response);
        Ok(response
            .topics
            .into_iter()
            .filter_map(|it| Some((it.name.as_ref()?.to_string(), SourceTopic::of(it))))
            .collect())
    }

    /// Omits the partitions that are offline or respond with an error.
    pub async fn source_offsets(
        &mut self,
        topics: &BTreeMap<String, SourceTopic>,
        at: OffsetAt,
    ) -> Result<BTreeMap<NamedPartition, Offset>, ClientError> {
        let mut places = vec![];
        for (name, topic) in topics {
            places.extend(
                (0..)
                    .zip(&topic.leaders)
                    .filter_map(|(index, leader)| Some(((name.clone(), index), (*leader)?.0))),
            );
        }
        Ok(self
            .each_offset(&places, at)
            .await?
            .into_iter()
            .filter_map(|(place, it)| Some((place, it.ok()?)))
            .collect())
    }

    /// Reads uncommitted records, and returns a result for each of `wanted`. A diverging log is OFFSET_OUT_OF_RANGE.
    pub async fn source_batches(
        &mut self,
        broker: i32,
        wanted: &[SourceFetch<'_>],
        bytes: RangeInclusive<i32>,
        max_wait: Duration,
    ) -> Result<Vec<Result<SourceBatches, ErrorCode>>, ClientError> {
        self.source_batches_in(None, broker, wanted, bytes, max_wait).await
    }

    /// The same. With a session, a source that knows topic ids is sent only the partitions that have changed.
    pub async fn source_batches_in(
        &mut self,
        session: Option<&mut SourceSession>,
        broker: i32,
        wanted: &[SourceFetch<'_>],
        bytes: RangeInclusive<i32>,
        max_wait: Duration,
    ) -> Result<Vec<Result<SourceBatches, ErrorCode>>, ClientError> {
        let has_ids = wanted.iter().all(|it| !it.topic_id.is_nil());
        let newest = if has_ids { FETCH_BY_TOPIC_ID } else { FETCH_WITH_DIVERGENCE };
        let version = newest.min(self.newest_version(Destination::Broker(broker), FetchRequest::KEY).await?);
        let mut session = session.filter(|_| version >= FETCH_BY_TOPIC_ID);
        let response = loop {
            let request = match &mut session {
                Some(session) => session.next_request(wanted, *bytes.end()),
                None => fetch_request(wanted.iter(), *bytes.end(), version),
            };
            let request =
                request.with_min_bytes(*bytes.start()).with_max_wait_ms(max_wait.as_millis() as i32);
            let response = self.call(Destination::Broker(broker), version, &request).await;
            session.iter_mut().for_each(|session| session.ended_with(response.as_ref().ok()));
            let response = response?;
            // The source has evicted the session, or restarted. The next request is a full one.
            if response.error_code == 0 || request.session_epoch <= 0 {
                break response;
            }
        };
        ClientError::check("the fetch", response.error_code, None)?;
        let mut found = BTreeMap::new();
        for topic in &response.responses {
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((topic.topic_id, topic.topic.as_str(), it.partition_index), it)),
            );
        }
        let idle = session.filter(|_| response.throttle_time_ms == 0).map(|session| &session.offsets);
        let result = |fetch: &SourceFetch<'_>| {
            let SourceFetch { place: (name, index), topic_id, .. } = fetch;
            let key = if version >= FETCH_BY_TOPIC_ID {
                (*topic_id, "", *index)
            } else {
                (Uuid::nil(), &**name, *index)
            };
            let Some(partition) = found.get(&key) else {
                // A quota empties the whole response.
                let known =
                    idle.and_then(|it| it.get(&fetch.id())).ok_or(ErrorCode::ThrottlingQuotaExceeded)?;
                return Ok(SourceBatches {
                    log_start: known.start,
                    high_watermark: known.end,
                    records: Bytes::new(),
                });
            };
            ErrorCode::from_code(partition.error_code).map_or(Ok(()), Err)?;
            if partition.diverging_epoch.end_offset >= 0 {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            let records = partition.records.clone().unwrap_or_default();
            Ok(SourceBatches {
                log_start: partition.log_start_offset,
                high_watermark: partition.high_watermark,
                records,
            })
        };
        Ok(wanted.iter().map(result).collect())
    }
}

impl SourceFetch<'_> {
    fn id(&self) -> TopicPartition {
        TopicPartition { topic: self.topic_id, partition: self.place.1 }
    }
}

impl SourceSession {
    /// Keeps the order of `wanted`, which matters if the source refuses a session.
    fn next_request(&mut self, wanted: &[SourceFetch<'_>], max_bytes: i32) -> FetchRequest {
        let ids = BTreeSet::from_iter(wanted.iter().map(SourceFetch::id));
        for id in Vec::from_iter(self.state.targets().map(|(id, _)| *id).filter(|id| !ids.contains(id))) {
            self.state.remove(id);
            self.offsets.remove(&id);
        }
        for it in wanted {
            self.state.add(it.id(), (it.leader_epoch, it.offset, it.last_epoch, max_bytes));
        }
        let SessionHeader { id, epoch, changed, forgotten } = self.state.next_header();
        let changed = BTreeSet::from_iter(changed.into_iter().map(|(id, _)| id));
        let forgotten = forgotten.chunk_by(|a, b| a.topic == b.topic).map(|same| {
            let partitions = same.iter().map(|it| it.partition).collect();
            ForgottenTopic::default().with_topic_id(same[0].topic).with_partitions(partitions)
        });
        fetch_request(wanted.iter().filter(|it| changed.contains(&it.id())), max_bytes, FETCH_BY_TOPIC_ID)
            .with_session_id(id)
            .with_session_epoch(epoch)
            .with_forgotten_topics_data(forgotten.collect())
    }

    /// `None` if no response has arrived.
    fn ended_with(&mut self, response: Option<&FetchResponse>) {
        let Some(response) = response.filter(|it| it.error_code == 0) else {
            self.offsets.clear();
            return self.state.reset();
        };
        self.state.response_received(response.session_id, false);
        for topic in &response.responses {
            for it in &topic.partitions {
                let id = TopicPartition { topic: topic.topic_id, partition: it.partition_index };
                self.offsets.remove(&id);
                if it.error_code == 0 && response.session_id != 0 && self.state.target(&id).is_some() {
                    self.offsets.insert(id, it.log_start_offset..it.high_watermark);
                }
            }
        }
    }
}

fn fetch_request<'a>(
    wanted: impl Iterator<Item = &'a SourceFetch<'a>>,
    max_bytes: i32,
    version: i16,
) -> FetchRequest {
    let wanted = Vec::from_iter(wanted);
    let partition = |it: &&SourceFetch<'_>| {
        FetchPartition::default()
            .with_partition(it.place.1)
            .with_current_leader_epoch(it.leader_epoch.0)
            .with_fetch_offset(it.offset)
            .with_last_fetched_epoch(
                it.last_epoch.filter(|_| version >= FETCH_WITH_DIVERGENCE).map_or(-1, |epoch| epoch.0),
            )
            .with_partition_max_bytes(max_bytes / 2)
    };
    let topics = wanted.chunk_by(|a, b| a.place.0 == b.place.0).map(|same| {
        FetchTopic::default()
            .with_topic(text(&same[0].place.0).into())
            .with_topic_id(same[0].topic_id)
            .with_partitions(same.iter().map(partition).collect())
    });
    FetchRequest::default().with_max_bytes(max_bytes).with_topics(topics.collect())
}

impl SourceTopic {
    fn of(mut topic: MetadataResponseTopic) -> SourceTopic {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        let leaders = topic.partitions.iter().map(|it| (it.leader_id.0, LeaderEpoch(it.leader_epoch)));
        let operations = topic.topic_authorized_operations;
        SourceTopic {
            id: topic.topic_id,
            error: ErrorCode::from_code(topic.error_code),
            is_internal: topic.is_internal,
            may_read: operations <= 0 || operations & 1 << AclOperation::Read as i32 != 0,
            leaders: leaders.map(|leader| (leader.0 >= 0).then_some(leader)).collect(),
        }
    }
}

impl MirroredSettings {
    pub fn of(configs: Vec<DescribedConfig>) -> MirroredSettings {
        let mut found = MirroredSettings::default();
        for DescribedConfig { name, value, source, .. } in configs {
            let (is_own, Some(value)) = (source.is_own(ConfigOwner::Topic, false), value) else { continue };
            match (TopicSettingRule::of(&name, &value), is_own) {
                (TopicSettingRule::Essential, _) | (TopicSettingRule::Copied, true) => {
                    _ = found.copied.insert(name, value)
                }
                (rule, true) => found.omitted.push((format!("{name}={value}"), rule)),
                (_, false) => {}
            }
        }
        found
    }
}

const RESOURCES_PER_REQUEST: usize = 500;
/// Earlier versions of ListConfigResources list only client metrics.
const LISTS_GROUPS_SINCE: i16 = 1;
/// Keeps a faulty source from filling the metadata log.
const MAX_PRINCIPAL_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub struct SourceConfigs {
    pub configs: Vec<DescribedConfig>,
    /// `None` from Kafka.
    pub principals: Option<Overrides>,
}

impl ClusterClient {
    /// A result for each of the topics or groups that the source answers for.
    pub async fn source_configs(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<BTreeMap<String, Result<SourceConfigs, ClientError>>, ClientError> {
        let resource = |name: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(owner as i8)
                .with_resource_name(text(name))
                .with_configuration_keys(None)
                .with_unknown_tagged_field(tagged::PRINCIPALS, Bytes::new())
        };
        let mut described = BTreeMap::new();
        for some in names.chunks(RESOURCES_PER_REQUEST) {
            let request =
                DescribeConfigsRequest::default().with_resources(some.iter().map(resource).collect());
            for found in self.call(Destination::Any, i16::MAX, &request).await?.results {
                let Some(name) = some.iter().find(|name| *name == found.resource_name.as_str()) else {
                    continue;
                };
                let field = found.unknown_tagged_fields.get(&tagged::PRINCIPALS);
                let field = field.filter(|field| field.len() <= MAX_PRINCIPAL_BYTES);
                let configs = SourceConfigs {
                    configs: found.configs.iter().map(DescribedConfig::of).collect(),
                    principals: field.and_then(|field| serde_json::from_slice(field).ok()),
                };
                let checked = ClientError::check(
                    &owner.subject(name),
                    found.error_code,
                    found.error_message.as_deref(),
                );
                described.insert(name.clone(), checked.map(|()| configs));
            }
        }
        Ok(described)
    }

    /// The groups that have settings, or `None` if the user may not list them. Empty before Kafka 4.1.
    pub async fn configured_groups(&mut self) -> Result<Option<Vec<String>>, ClientError> {
        if self.newest_version(Destination::Any, ListConfigResourcesRequest::KEY).await? < LISTS_GROUPS_SINCE
        {
            Ok(Some(vec![]))
        } else if self.may_on_cluster(AclOperation::DescribeConfigs).await? {
            self.configured(ConfigOwner::Group).await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// Unlike an attempt, the question adds no denial to the cluster's log. True if the cluster does not tell.
    pub async fn may_on_cluster(&mut self, operation: AclOperation) -> Result<bool, ClientError> {
        if self.newest_version(Destination::Any, DescribeClusterRequest::KEY).await? < 0 {
            return Ok(true);
        }
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let operations = self.call(Destination::Any, i16::MAX, &request).await?.cluster_authorized_operations;
        Ok(operations < 0 || operations & 1 << operation as i32 != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ValueSource;

    #[test]
    fn a_request_lists_only_changes_until_the_source_refuses_or_ends_the_session() {
        let (places, mut session) = ([0, 1].map(|index| ("t".to_owned(), index)), SourceSession::default());
        let mut fetch = |offsets: &[Offset], session_id, error_code| {
            let (topic_id, leader_epoch) = (Uuid::max(), LeaderEpoch(0));
            let one =
                |(place, &offset)| SourceFetch { place, topic_id, leader_epoch, offset, last_epoch: None };
            let request = session.next_request(&Vec::from_iter(places.iter().zip(offsets).map(one)), 100);
            session.ended_with(Some(
                &FetchResponse::default().with_session_id(session_id).with_error_code(error_code),
            ));
            let listed = request.topics.iter().map(|it| it.partitions.len()).sum::<usize>();
            (request.session_epoch, listed, request.forgotten_topics_data.len())
        };
        assert_eq!([fetch(&[0, 0], 0, 0), fetch(&[0, 0], 7, 0)], [(0, 2, 0); 2]);
        assert_eq!([fetch(&[5, 0], 7, 0), fetch(&[5], 7, 0)], [(1, 1, 0), (2, 0, 1)]);
        let evicted = ErrorCode::FetchSessionIdNotFound.code();
        assert_eq!([fetch(&[5], 0, evicted), fetch(&[5], 8, 0)], [(3, 0, 0), (0, 1, 0)]);
    }

    #[test]
    fn unknown_and_local_settings_are_listed_and_retention_defaults_are_copied() {
        let (own, default) = (ValueSource(1), ValueSource(4));
        let configs = [
            ("confluent.tier.enable", own),
            ("min.insync.replicas", own),
            ("segment.ms", own),
            ("retention.ms", default),
            ("flush.ms", default),
        ];
        let described = configs.map(|(name, source)| DescribedConfig {
            name: name.into(),
            value: Some("2".into()),
            source,
            is_sensitive: false,
            candidates: vec![],
        });
        let MirroredSettings { copied, omitted } = MirroredSettings::of(described.into());
        assert_eq!(Vec::from_iter(copied.keys()), ["retention.ms", "segment.ms"]);
        assert_eq!(
            omitted,
            [
                ("confluent.tier.enable=2".into(), TopicSettingRule::Unsupported),
                ("min.insync.replicas=2".into(), TopicSettingRule::Local)
            ]
        );
    }
}
