//! The topics of a cluster, and the leaders of their partitions.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination, METADATA};
use super::error::ClientError;
use common::types::{ErrorCode, NamedPartition};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{BrokerId, MetadataRequest, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use transport::wire::text;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTopic {
    pub name: String,
    pub id: uuid::Uuid,
    pub is_internal: bool,
    pub partitions: Vec<ClusterPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterPartition {
    pub index: i32,
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

impl ClusterClient {
    /// These topics, in the given order. Fails for the first that does not exist.
    pub async fn topics(&mut self, names: &[String]) -> Result<Vec<ClusterTopic>, ClientError> {
        self.each_topic(names).await?.into_iter().collect()
    }

    /// Likewise, with a result for each name.
    pub async fn each_topic(
        &mut self,
        names: &[String],
    ) -> Result<Vec<Result<ClusterTopic, ClientError>>, ClientError> {
        self.require(AclOperation::Describe, AclTarget::Topic, names).await?;
        Ok(in_order(names, &self.describe(Some(names), false).await?))
    }

    /// Omits the topics that do not exist, or that the user may not see. The audit log gets no denial.
    pub async fn visible_topics(&mut self, mut names: Vec<String>) -> Result<Vec<ClusterTopic>, ClientError> {
        let permission = (AclOperation::Describe, AclTarget::Topic);
        let forbidden =
            BTreeSet::from_iter(self.optional().forbidden(Destination::Any, permission, &names).await?);
        names.retain(|name| !forbidden.contains(name));
        Ok(in_order(&names, &self.describe(Some(&names), false).await?).into_iter().flatten().collect())
    }

    /// The leader of a partition, also of a new one.
    pub async fn leader(&mut self, place: &NamedPartition) -> Result<i32, ClientError> {
        self.retry_for_new_topic(async |client| {
            let topics = client.topics(std::slice::from_ref(&place.0)).await?;
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            let found = partitions.into_iter().find(|partition| partition.index == place.1);
            found.and_then(|partition| partition.leader).ok_or_else(|| no_leader(place))
        })
        .await
    }

    /// The partitions with their leaders of now, instead of earlier ones.
    pub(super) async fn with_current_leaders(
        &mut self,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        let names: BTreeSet<&String> = partitions.iter().map(|((topic, _), _)| topic).collect();
        let topics = self.topics(&names.into_iter().cloned().collect::<Vec<_>>()).await?;
        let leaders: BTreeMap<NamedPartition, i32> =
            topics.iter().flat_map(ClusterTopic::known_leaders).collect();
        let current = |(place, _): &(NamedPartition, i32)| {
            let leader = leaders.get(place).ok_or_else(|| no_leader(place))?;
            Ok((place.clone(), *leader))
        };
        partitions.iter().map(current).collect()
    }

    /// Like [`ClusterClient::topics`], but creates missing ones, if the brokers create topics by their use.
    pub async fn create_by_use(&mut self, names: &[String]) -> Result<Vec<ClusterTopic>, ClientError> {
        let created = self
            .retry_for_new_topic(async |client| {
                in_order(names, &client.describe(Some(names), true).await?).into_iter().collect()
            })
            .await;
        match created {
            Err(error) if error.code() == Some(ErrorCode::InvalidTopicException) => {
                for name in names {
                    crate::topics::check_name(self, name).await?;
                }
                Err(error)
            }
            created => created,
        }
    }

    /// All topics that the user may see, by name.
    pub async fn all_topics(&mut self) -> Result<Vec<ClusterTopic>, ClientError> {
        let topics = self.describe(None, false).await?;
        let mut topics: Vec<ClusterTopic> =
            topics.iter().filter(|topic| topic.error_code == 0).map(ClusterTopic::of).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    async fn describe(
        &mut self,
        names: Option<&[String]>,
        creates: bool,
    ) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        let wanted = |name: &String| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
        let topics = names.map(|names| names.iter().map(wanted).collect());
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(creates);
        let response = self.call(Destination::Any, METADATA, &request).await?;
        self.update(&response);
        Ok(response.topics)
    }
}

fn in_order(names: &[String], described: &[MetadataResponseTopic]) -> Vec<Result<ClusterTopic, ClientError>> {
    let mut by_name = BTreeMap::from_iter(
        described.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic))),
    );
    let find = |name: &String| {
        let topic = by_name.remove(name.as_str());
        let code = topic.map_or(ErrorCode::UnknownTopicOrPartition.code(), |topic| topic.error_code);
        ClientError::check(&format!("topic {name}"), code, None)?;
        Ok(ClusterTopic::of(topic.unwrap_or(&MetadataResponseTopic::default())))
    };
    names.iter().map(find).collect()
}

impl ClusterPartition {
    fn of(partition: &MetadataResponsePartition) -> ClusterPartition {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        ClusterPartition {
            index: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|leader| *leader >= 0),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
        }
    }
}

impl ClusterTopic {
    fn of(topic: &MetadataResponseTopic) -> ClusterTopic {
        let mut partitions: Vec<ClusterPartition> =
            topic.partitions.iter().map(ClusterPartition::of).collect();
        partitions.sort_by_key(|partition| partition.index);
        ClusterTopic {
            name: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
            id: topic.topic_id,
            is_internal: topic.is_internal,
            partitions,
        }
    }

    /// `None` if there is no such partition. Fails if it is offline.
    pub(super) fn leader_of(&self, index: i32) -> Result<Option<i32>, ClientError> {
        let Ok(at) = self.partitions.binary_search_by_key(&index, |partition| partition.index) else {
            return Ok(None);
        };
        self.partitions[at].leader.map(Some).ok_or_else(|| no_leader(&(self.name.clone(), index)))
    }

    /// The leaders of the partitions that are not offline.
    pub fn known_leaders(&self) -> impl Iterator<Item = (NamedPartition, i32)> {
        let leader = move |partition: &ClusterPartition| {
            Some(((self.name.clone(), partition.index), partition.leader?))
        };
        self.partitions.iter().filter_map(leader)
    }

    /// The leaders of the partitions. Fails if one is offline.
    pub fn leaders(&self) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        self.leaders_of(|_| true)
    }

    /// The leaders of the selected partitions. Fails only if one of these is offline.
    pub fn leaders_of(
        &self,
        is_selected: impl Fn(i32) -> bool,
    ) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        let leader = |partition: &ClusterPartition| match partition.leader {
            Some(leader) => Ok(((self.name.clone(), partition.index), leader)),
            None => Err(no_leader(&(self.name.clone(), partition.index))),
        };
        self.partitions.iter().filter(|partition| is_selected(partition.index)).map(leader).collect()
    }
}

pub(super) fn no_leader((topic, index): &NamedPartition) -> ClientError {
    ClientError::Refused {
        subject: format!("partition {topic}-{index}"),
        code: ErrorCode::LeaderNotAvailable,
        why: "it has no leader, because its replicas are offline".into(),
    }
}
