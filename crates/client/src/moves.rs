//! Moves of partitions between brokers.

use super::acls::AclOperation;
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::outcomes::ItemOutcomes;
use clap::ValueEnum;
use common::seam::Clock;
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::disk::Volume;
use transport::messages::DescribeLogDirsRequest;
use transport::messages::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult};
use transport::wire::{tagged, text};

const TIMEOUT_MS: i32 = 60_000;
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);
const NOT_IN_SYNC: &str =
    "its preferred leader is offline or out of sync: run drave partition elect once it has caught up";

/// The kind of an election, and its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ElectionKind {
    Preferred = 0,
    /// Allows an out-of-sync replica to become leader, which can lose records.
    Unclean = 1,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedLogDir {
    pub path: String,
    pub error: Option<ErrorCode>,
    /// It receives no new replicas (KIP-1066).
    pub is_cordoned: bool,
    /// `None` if the directory is offline, or the broker older than KIP-827.
    pub volume: Option<Volume>,
    /// The broker refuses records below this number of free bytes. Kafka has no such limit.
    pub min_free: Option<u64>,
    /// For how long the disk has not responded, in milliseconds. 0 if it does, and for brokers of Kafka.
    pub unresponsive_ms: u64,
    /// The estimated time until it rejects records.
    pub full_in_ms: Option<u64>,
    pub replicas: Vec<LogDirReplica>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirReplica {
    pub place: NamedPartition,
    /// Bytes of the log.
    pub size: i64,
    /// Records behind the high watermark.
    pub lag: i64,
    /// The replica is moving into this directory.
    pub is_future: bool,
    /// For the leader of a tiered partition: the bytes in the object store, and those that await their upload.
    pub remote: Option<(u64, u64)>,
    /// Recently produced and consumed bytes per second. Kafka does not report them.
    pub rates: [u64; 2],
}

/// A partition with its new replicas, the preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    pub place: NamedPartition,
    pub replicas: Vec<i32>,
}

/// The replicas of a partition that is being moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingMove {
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl ClusterClient {
    /// Begins to move partitions. The cluster continues without this client. Unless `can_resize` is set, it refuses
    /// to change the number of replicas.
    pub async fn reassign(&mut self, moves: &[PartitionMove], can_resize: bool) -> Result<(), ClientError> {
        let changes = moves.iter().map(|planned| (&planned.place, Some(&*planned.replicas)));
        self.alter_reassignments(changes, can_resize).await
    }

    /// Cancels moves. The partitions keep their old replicas.
    pub async fn cancel_moves(&mut self, places: &[NamedPartition]) -> Result<(), ClientError> {
        self.alter_reassignments(places.iter().map(|place| (place, None)), true).await
    }

    async fn alter_reassignments(
        &mut self,
        changes: impl Iterator<Item = (&NamedPartition, Option<&[i32]>)>,
        can_resize: bool,
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, index), replicas) in changes {
            let replicas = replicas.map(|replicas| replicas.iter().map(|id| BrokerId(*id)).collect());
            let partition = ReassignablePartition::default().with_partition_index(*index);
            topics.entry(topic).or_default().push(partition.with_replicas(replicas));
        }
        let topic = |(name, partitions): (&str, Vec<ReassignablePartition>)| {
            let name = TopicName(StrBytes::from_string(name.to_owned()));
            ReassignableTopic::default().with_name(name).with_partitions(partitions)
        };
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_allow_replication_factor_change(can_resize)
            .with_topics(topics.into_iter().map(topic).collect());
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check("partitions", response.error_code, response.error_message.as_deref())?;
        let mut outcomes = ItemOutcomes::default();
        for topic in response.responses {
            for partition in topic.partitions {
                let subject = format!("partition {}-{}", topic.name.as_str(), partition.partition_index);
                outcomes.check(subject, partition.error_code, partition.error_message.as_deref());
            }
        }
        outcomes.finish("accepted").map(drop)
    }

    /// The partitions that are being moved.
    pub async fn moving(&mut self) -> Result<BTreeMap<NamedPartition, OngoingMove>, ClientError> {
        self.require_on_cluster(Destination::Controller, AclOperation::Describe).await?;
        let request =
            ListPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(None);
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check("partitions", response.error_code, response.error_message.as_deref())?;
        let mut moving = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let ids = |replicas: &[BrokerId]| replicas.iter().map(|id| id.0).collect();
                let ongoing = OngoingMove {
                    replicas: ids(&partition.replicas),
                    adding: ids(&partition.adding_replicas),
                    removing: ids(&partition.removing_replicas),
                };
                moving.insert((topic.name.to_string(), partition.partition_index), ongoing);
            }
        }
        Ok(moving)
    }

    /// For callers that must also work without a controller, and without the Describe permission on the cluster.
    pub async fn visible_moves(&mut self) -> BTreeMap<NamedPartition, OngoingMove> {
        tokio::time::timeout(OPTIONAL_TIMEOUT, self.optional().moving())
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default()
    }

    /// The log directories of a broker with their replicas.
    pub async fn log_dirs(&mut self, broker: i32) -> Result<Vec<DescribedLogDir>, ClientError> {
        self.require_on_cluster(Destination::Broker(broker), AclOperation::Describe).await?;
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.call(Destination::Broker(broker), i16::MAX, &request).await?;
        ClientError::check(&format!("broker {broker}"), response.error_code, None)?;
        Ok(response.results.iter().map(DescribedLogDir::of).collect())
    }

    /// How far the clock of a broker is ahead of the one here, in milliseconds. `None` for brokers of Kafka.
    pub async fn clock_ahead(&mut self, broker: i32) -> Result<Option<i64>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![]));
        let begun = Clock::wall();
        let response = self.call(Destination::Broker(broker), i16::MAX, &request).await?;
        let answered = begun.plus(Clock::wall().since(begun) / 2);
        let clock = response.unknown_tagged_fields.get(&tagged::CLOCK);
        let clock = clock.and_then(|clock| tagged::decode_numbers(clock).next());
        Ok(clock.map(|clock| clock - answered.unix_ms()))
    }

    /// Moves replicas of a broker into these log directories. Returns the error for each, or `None` if it has begun.
    pub async fn move_to_dirs(
        &mut self,
        broker: i32,
        dirs: &BTreeMap<NamedPartition, String>,
    ) -> Result<BTreeMap<NamedPartition, Option<ErrorCode>>, ClientError> {
        let dirs = dirs.iter().map(|((topic, index), path)| {
            let topic = AlterReplicaLogDirTopic::default()
                .with_name(TopicName(text(topic)))
                .with_partitions(vec![*index]);
            AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic])
        });
        let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs.collect());
        let response = self.call(Destination::Broker(broker), i16::MAX, &request).await?;
        let results = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let place = (topic.topic_name.to_string(), partition.partition_index);
                (place, ErrorCode::from_code(partition.error_code))
            })
        });
        Ok(results.collect())
    }

    /// Elects leaders of these partitions, or of all. Returns the error for each, or `None` if it has a new leader.
    pub async fn elect_leaders(
        &mut self,
        kind: ElectionKind,
        places: Option<&[NamedPartition]>,
    ) -> Result<BTreeMap<NamedPartition, Option<ErrorCode>>, ClientError> {
        let topic = |(topic, index): &NamedPartition| {
            let name = TopicName(StrBytes::from_string(topic.clone()));
            TopicPartitions::default().with_topic(name).with_partitions(vec![*index])
        };
        let request = ElectLeadersRequest::default()
            .with_election_type(kind as i8)
            .with_topic_partitions(places.map(|places| places.iter().map(topic).collect()))
            .with_timeout_ms(TIMEOUT_MS);
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check("partitions", response.error_code, None)?;
        let results = response.replica_election_results.iter().flat_map(|topic| {
            topic.partition_result.iter().map(|partition| {
                let place = (topic.topic.to_string(), partition.partition_id);
                (place, ErrorCode::from_code(partition.error_code))
            })
        });
        Ok(results.collect())
    }

    /// Makes the preferred replicas of these partitions leaders, or of all. Fails for those that are out of sync.
    pub async fn elect_preferred_leaders(
        &mut self,
        places: Option<&[NamedPartition]>,
    ) -> Result<(), ClientError> {
        let mut outcomes = ItemOutcomes::default();
        for ((topic, index), error) in self.elect_leaders(ElectionKind::Preferred, places).await? {
            let message = match error {
                Some(ErrorCode::ElectionNotNeeded) => continue,
                Some(ErrorCode::PreferredLeaderNotAvailable) => Some(NOT_IN_SYNC),
                _ => None,
            };
            outcomes.check(
                format!("partition {topic}-{index}"),
                error.map_or(0, |error| error.code()),
                message,
            );
        }
        outcomes.finish("elected").map(drop)
    }
}

impl DescribedLogDir {
    fn of(dir: &DescribeLogDirsResult) -> DescribedLogDir {
        let pair = |partition: &DescribeLogDirsPartition, tag| {
            let mut numbers =
                tagged::decode_numbers(partition.unknown_tagged_fields.get(&tag)?).map(i64::unsigned_abs);
            numbers.next().zip(numbers.next())
        };
        let replicas = dir.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| LogDirReplica {
                place: (topic.name.to_string(), partition.partition_index),
                size: partition.partition_size,
                lag: partition.offset_lag,
                is_future: partition.is_future_key,
                remote: pair(partition, tagged::REMOTE_BYTES),
                rates: pair(partition, tagged::TRAFFIC).unwrap_or_default().into(),
            })
        });
        let size = |bytes: i64| u64::try_from(bytes).ok();
        let volume = size(dir.total_bytes).zip(size(dir.usable_bytes));
        let number = |tag| tagged::decode_numbers(dir.unknown_tagged_fields.get(&tag)?).next().and_then(size);
        DescribedLogDir {
            path: dir.log_dir.to_string(),
            error: ErrorCode::from_code(dir.error_code),
            is_cordoned: dir.is_cordoned,
            volume: volume.map(|(total, free)| Volume { total, free }),
            min_free: number(tagged::MIN_FREE_BYTES),
            unresponsive_ms: number(tagged::UNRESPONSIVE_MS).unwrap_or(0),
            full_in_ms: number(tagged::FULL_IN_MS),
            replicas: replicas.collect(),
        }
    }
}
