//! `kafka-topics.sh`

use super::{ConnectionOptions, ToolOptions, topic_pattern};
use crate::operations::tables::table_warnings;
use crate::operations::topics::{add_partitions, creatable, create, delete, extended};
use crate::terminal::arguments::topic_id;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, warn};
use clap::Parser;
use client::{ClusterClient, ClusterPartition, ClusterTopic, ConfigOwner, DescribedConfig, ItemOutcomes};
use common::types::Uuid;
use config::TopicSetting;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use std::collections::BTreeMap;
use std::io::Write;
use std::str::FromStr;
use storage::kafka_uuid;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-topics.sh", about = "Manages topics")]
#[command(group(clap::ArgGroup::new("action").required(true)))]
pub(crate) struct TopicsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Prints the name of each topic
    #[arg(long, group = "action")]
    list: bool,
    /// Creates the topic named by --topic
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// Deletes the matching topics and their records
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// Shows each topic's settings, partition leaders and replicas
    #[arg(long, group = "action")]
    describe: bool,
    /// Adds partitions to the matching topics
    #[arg(long, group = "action", requires = "topic", requires = "partitions")]
    alter: bool,
    /// The topic name, or a regular expression (except with --create)
    #[arg(long)]
    topic: Option<String>,
    /// With --describe, selects the topic by id; overrides --topic
    #[arg(long, requires = "describe", value_parser = topic_id)]
    topic_id: Option<Uuid>,
    #[arg(long, value_name = "count")]
    partitions: Option<i32>,
    #[arg(long, value_name = "replication factor")]
    replication_factor: Option<i16>,
    /// The brokers for each partition: 1:2,2:3 for two partitions with replication factor 2. With --alter, the
    /// entries for existing partitions are ignored
    #[arg(long, value_name = "replica assignment")]
    replica_assignment: Option<ReplicaAssignment>,
    /// A setting of the new topic; may be repeated
    #[arg(long, value_name = "name=value")]
    config: Vec<String>,
    /// Shows only topics with configuration overrides
    #[arg(long)]
    topics_with_overrides: bool,
    /// Shows only partitions with a replica outside the ISR
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Shows only partitions with fewer in-sync replicas than min.insync.replicas
    #[arg(long)]
    under_min_isr_partitions: bool,
    /// Shows only partitions with exactly min.insync.replicas in-sync replicas
    #[arg(long)]
    at_min_isr_partitions: bool,
    /// Shows only offline partitions, which have no leader
    #[arg(long)]
    unavailable_partitions: bool,
    /// Succeeds even if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Succeeds even if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Omits internal topics
    #[arg(long)]
    exclude_internal: bool,
}

/// The brokers of each partition, the preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ReplicaAssignment(Vec<Vec<i32>>);

impl FromStr for ReplicaAssignment {
    type Err = String;

    fn from_str(text: &str) -> Result<ReplicaAssignment, String> {
        let broker = |id: &str| id.trim().parse().map_err(|_| format!("{id}: expected a broker id"));
        let partition = |ids: &str| ids.split(':').map(broker).collect();
        Ok(ReplicaAssignment(text.split(',').map(partition).collect::<Result<_, _>>()?))
    }
}

impl ReplicaAssignment {
    fn in_request(&self) -> Vec<CreatableReplicaAssignment> {
        let partition = |(index, ids): (i32, &Vec<i32>)| {
            let ids = ids.iter().map(|id| BrokerId(*id)).collect();
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(ids)
        };
        (0..).zip(&self.0).map(partition).collect()
    }
}

impl ToolOptions for TopicsOptions {
    const FAILURE: &'static str = "Error while executing topic command : ";
    const MISSING: &'static [(&'static str, &'static str)] =
        &[("--delete-config", "use kafka-configs.sh --alter --delete-config")];
    // The description is always complete.
    const WITHOUT_EFFECT: &'static [&'static str] = &["partition-size-limit-per-response"];

    async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.connection.connect().await?;
        if self.create {
            return self.create(&mut cluster).await;
        }
        let topics = self.selected(&mut cluster).await?;
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        if self.list {
            return Ok(names.iter().try_for_each(|name| writeln!(stdout(), "{name}"))?);
        }
        if names.is_empty()
            && !self.if_exists
            && let Some(topic) = &self.topic
        {
            return Err(CommandError::NotFound(format!("Topic '{topic}' does not exist as expected")));
        }
        if names.is_empty()
            && !self.if_exists
            && let Some(id) = self.topic_id
        {
            let id = kafka_uuid::encode(id);
            return Err(CommandError::NotFound(format!("TopicId '{id}' does not exist as expected")));
        }
        match self.partitions {
            _ if self.delete => {
                table_warnings(&mut cluster, &names).await.iter().for_each(|it| warn(it));
                delete(&mut cluster, &names, false).await?
            }
            Some(count) if self.alter => {
                let assignment = self.replica_assignment.as_ref().map(|assignment| assignment.0.as_slice());
                let extend = |topic: &ClusterTopic| {
                    let added = assignment.map(|all| all.get(topic.partitions.len()..).unwrap_or_default());
                    extended(&topic.name, count, added)
                };
                let mut outcomes = ItemOutcomes::default();
                for (name, outcome) in add_partitions(&mut cluster, topics.iter().map(extend).collect()).await
                {
                    outcomes.add(format!("topic {name}"), outcome);
                }
                outcomes.finish("altered")?;
            }
            _ => self.describe(&mut cluster, &topics).await?,
        }
        Ok(())
    }
}

impl TopicsOptions {
    async fn create(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        if self.replica_assignment.is_some()
            && (self.partitions.is_some() || self.replication_factor.is_some())
        {
            let why = "--replica-assignment determines the partition count and replication factor: omit \
                 --partitions and --replication-factor";
            return Err(CommandError::Usage(why.into()));
        }
        let name = self.topic.clone().unwrap_or_default();
        let config = |config: &String| {
            match config.split_once('=') {
            Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
            None => Err(CommandError::Usage("requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".".into())),
        }
        };
        let configs = self.config.iter().map(config).collect::<Result<Vec<_>, _>>()?;
        if name.contains(['.', '_']) {
            let warning = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.";
            writeln!(stdout(), "{warning}")?;
        }
        let topic = creatable(&name, self.partitions, self.replication_factor, &configs);
        let assignment = self.replica_assignment.as_ref().map(ReplicaAssignment::in_request);
        let topic = topic.with_assignments(assignment.unwrap_or_default());
        if create(cluster, vec![topic], self.if_not_exists).await? > 0 {
            writeln!(stdout(), "Created topic {name}.")?;
        }
        Ok(())
    }

    /// The topics that match --topic, or all.
    async fn selected(&self, cluster: &mut ClusterClient) -> Result<Vec<ClusterTopic>, CommandError> {
        let named = self.topic.as_deref().filter(|_| self.topic_id.is_none());
        let pattern = named.map(topic_pattern).transpose()?;
        let mut topics = cluster.all_topics().await?;
        topics.retain(|topic| !(self.exclude_internal && topic.is_internal));
        topics.retain(|topic| self.topic_id.is_none_or(|id| id == topic.id));
        topics.retain(|topic| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&topic.name)));
        Ok(topics)
    }

    async fn describe(
        &self,
        cluster: &mut ClusterClient,
        topics: &[ClusterTopic],
    ) -> Result<(), CommandError> {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let described: BTreeMap<String, Vec<DescribedConfig>> =
            cluster.configs(ConfigOwner::Topic, &names).await?.into_iter().collect();
        let filters_partitions = self.under_replicated_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
            || self.unavailable_partitions;
        let mut out = stdout();
        for topic in topics {
            let own =
                described.get(&topic.name).into_iter().flatten().filter(|config| !config.source.is_default());
            let configs: Vec<String> = own
                .map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null")))
                .collect();
            if self.topics_with_overrides && configs.is_empty() {
                continue;
            }
            if !filters_partitions {
                let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
                writeln!(
                    out,
                    "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
                    topic.name,
                    kafka_uuid::encode(topic.id),
                    topic.partitions.len(),
                    configs.join(",")
                )?;
            }
            if !self.topics_with_overrides {
                let min_isr = described.get(&topic.name).map_or(1, |configs| min_isr(configs));
                let wanted = topic.partitions.iter().filter(|partition| self.selects(partition, min_isr));
                wanted
                    .map(|partition| describe(&topic.name, partition))
                    .try_for_each(|line| writeln!(out, "{line}"))?;
            }
        }
        Ok(())
    }

    fn selects(&self, partition: &ClusterPartition, min_isr: usize) -> bool {
        (!self.under_replicated_partitions || partition.isr.len() < partition.replicas.len())
            && (!self.under_min_isr_partitions || partition.isr.len() < min_isr)
            && (!self.at_min_isr_partitions || partition.isr.len() == min_isr)
            && (!self.unavailable_partitions || partition.leader.is_none())
    }
}

/// The value of `min.insync.replicas`, whose default is 1.
fn min_isr(configs: &[DescribedConfig]) -> usize {
    let config = configs.iter().find(|config| config.name == TopicSetting::MIN_INSYNC_REPLICAS.name);
    config.and_then(|config| config.value.as_deref()?.parse().ok()).unwrap_or(1)
}

fn describe(topic: &str, partition: &ClusterPartition) -> String {
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let leader = partition.leader.map_or("none".into(), |leader| leader.to_string());
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}\tElr: \tLastKnownElr: ",
        partition.index,
        ids(&partition.replicas),
        ids(&partition.isr)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_has_the_brokers_of_each_partition() {
        assert_eq!("1:2,3".parse(), Ok(ReplicaAssignment(vec![vec![1, 2], vec![3]])));
        for wrong in ["", "1:,2", "1:a"] {
            assert!(wrong.parse::<ReplicaAssignment>().is_err(), "{wrong}");
        }
    }
}
