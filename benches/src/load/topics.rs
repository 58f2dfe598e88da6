//! Topics for the measured work, and their leaders.

use super::wire::{Wire, accepted, name};
use anyhow::{Context, Result, bail, ensure};
use common::types::Uuid;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest, ListOffsetsResponse,
    MetadataRequest, MetadataResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const CREATE: i16 = 5;
const DELETE: i16 = 5;
const ALTER_CONFIGS: i16 = 1;
const LIST_OFFSETS: i16 = 1;
/// Timestamp that asks for the log end offset.
const LATEST: i64 = -1;
pub const METADATA: i16 = 9;
/// The first version of Metadata with names and topic ids.
const METADATA_WITH_IDS: i16 = 12;
/// Kafka needs this long for ten thousand partitions.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Creates `topic` and waits until all its replicas are in sync. Returns the address of each partition's
/// leader.
pub fn create(
    at: &str,
    topic: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> Result<Vec<String>> {
    let layout = CreatableTopic::default().with_num_partitions(partitions).with_replication_factor(replicas);
    create_as(at, topic, layout, partitions, replicas, configs)
}

/// Like [`create`], on the nodes 1 to 3, with a partition for each node id in `leaders`.
pub fn create_led_by(
    at: &str,
    topic: &str,
    leaders: &[i32],
    configs: &[(&str, &str)],
) -> Result<Vec<String>> {
    let assignment = |(index, leader): (i32, &i32)| {
        // Both followers are next in line for some partitions.
        let steps = if index % 2 == 0 { [0, 1, 2] } else { [0, 2, 1] };
        let replicas = steps.map(|step| BrokerId((leader - 1 + step) % 3 + 1));
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas.into())
    };
    // A node that is still starting would not become the leader.
    let (mut wire, deadline) = (Wire::connect(at)?, Instant::now() + TIMEOUT);
    while wire.ask(METADATA, &MetadataRequest::default().with_topics(Some(vec![])))?.brokers.len() < 3 {
        ensure!(Instant::now() < deadline, "a node is missing after {TIMEOUT:?}");
        pause();
    }
    let layout = CreatableTopic::default()
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..).zip(leaders).map(assignment).collect());
    create_as(at, topic, layout, leaders.len() as i32, 3, configs)
}

fn create_as(
    at: &str,
    topic: &str,
    layout: CreatableTopic,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> Result<Vec<String>> {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(owned(key)).with_value(Some(owned(value)))
    };
    let wanted = layout.with_name(name(topic)).with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(120_000);
    let mut wire = Wire::connect(at)?;
    let deadline = Instant::now() + TIMEOUT;
    // The controller may not know all new brokers yet.
    loop {
        const NOT_ENOUGH_BROKERS: [i16; 3] = [38, 41, 14];
        match wire.ask(CREATE, &request)?.topics[0].error_code {
            code if NOT_ENOUGH_BROKERS.contains(&code) && Instant::now() < deadline => pause(),
            code => break accepted(code, "a new topic")?,
        }
    }
    let leaders = await_leaders(&mut wire, topic, partitions, replicas, deadline)?;
    await_logs(topic, &leaders, deadline)?;
    Ok(leaders)
}

/// Waits until each leader knows that it leads. Kafka's metadata names a leader slightly earlier.
pub fn await_logs(topic: &str, leaders: &[String], deadline: Instant) -> Result<()> {
    let mut led: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (index, leader) in leaders.iter().enumerate() {
        let partition =
            ListOffsetsPartition::default().with_partition_index(index as i32).with_timestamp(LATEST);
        led.entry(leader).or_default().push(partition);
    }
    for (leader, partitions) in led {
        let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(partitions);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let mut wire = Wire::connect(leader)?;
        while !all_found(&wire.ask(LIST_OFFSETS, &request)?) {
            ensure!(Instant::now() < deadline, "{leader} does not lead after {TIMEOUT:?}");
            pause();
        }
    }
    Ok(())
}

/// Log end offset of the only partition of a topic.
pub fn end(leader: &str, topic: &str) -> Result<i64> {
    offset_at(leader, topic, LATEST, LIST_OFFSETS)
}

/// The first offset on the leader's disk, in a tiered topic with one partition.
pub fn local_start(leader: &str, topic: &str) -> Result<i64> {
    const EARLIEST_LOCAL: i64 = -4;
    const VERSION: i16 = 8;
    offset_at(leader, topic, EARLIEST_LOCAL, VERSION)
}

fn offset_at(leader: &str, topic: &str, timestamp: i64, version: i16) -> Result<i64> {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let asked = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
    let answer = Wire::connect(leader)?.ask(version, &request)?;
    ensure!(all_found(&answer), "{topic} returns no offset");
    let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
    Ok(partition.context("no answer about the partition")?.offset)
}

fn all_found(answer: &ListOffsetsResponse) -> bool {
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.error_code == 0)
}

/// Waits until each partition has a leader and all replicas are in sync. Returns the leaders' addresses.
pub fn await_leaders(
    wire: &mut Wire,
    topic: &str,
    partitions: i32,
    replicas: i16,
    deadline: Instant,
) -> Result<Vec<String>> {
    loop {
        let answer = wire.ask(METADATA, &about(topic))?;
        if let Some(leaders) = leaders(&answer, topic, partitions, replicas) {
            return Ok(leaders);
        }
        if Instant::now() > deadline {
            bail!("{topic} has no leaders after {TIMEOUT:?}");
        }
        pause();
    }
}

pub fn about(topic: &str) -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(name(topic)))]))
}

/// The id of an existing topic.
pub fn id(wire: &mut Wire, topic: &str) -> Result<Uuid> {
    let answer = wire.ask(METADATA_WITH_IDS, &about(topic))?;
    Ok(answer.topics.first().context("no answer about the topic")?.topic_id)
}

/// Address of the leader of a topic's only partition, if it has one.
pub fn leader(wire: &mut Wire, topic: &str) -> Result<Option<String>> {
    leader_of(wire, topic, 0)
}

pub fn leader_of(wire: &mut Wire, topic: &str, index: i32) -> Result<Option<String>> {
    let answer = wire.ask(METADATA, &about(topic))?;
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let partition = partitions.find(|partition| partition.partition_index == index);
    let id = partition.context("no answer about the partition")?.leader_id;
    let broker = answer.brokers.iter().find(|broker| broker.node_id == id);
    Ok(broker.map(|broker| format!("{}:{}", &*broker.host, broker.port)))
}

/// Addresses of all partition leaders, if the response has `topic` without an error and with all replicas in
/// sync.
pub fn leaders(
    answer: &MetadataResponse,
    topic: &str,
    partitions: i32,
    replicas: i16,
) -> Option<Vec<String>> {
    let about = answer.topics.iter().find(|about| about.name.as_ref() == Some(&name(topic)))?;
    let mut all = about.partitions.iter().collect::<Vec<_>>();
    all.sort_by_key(|partition| partition.partition_index);
    let whole = all
        .iter()
        .all(|partition| partition.isr_nodes.len() == replicas as usize && partition.error_code == 0);
    let address = |id| {
        let broker = answer.brokers.iter().find(|broker| broker.node_id == id)?;
        Some(format!("{}:{}", &*broker.host, broker.port))
    };
    (about.error_code == 0 && whole && all.len() == partitions as usize)
        .then(|| all.iter().map(|partition| address(partition.leader_id)).collect())?
}

/// Deletes `topic`, so that its data does not disturb the next round.
pub fn delete(at: &str, topic: &str) -> Result<()> {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![name(topic)]).with_timeout_ms(60_000);
    let answer = Wire::connect(at)?.ask(DELETE, &request)?;
    accepted(answer.responses.first().context("no answer about the topic")?.error_code, "deleting a topic")
}

/// Sets one configuration key of `topic`.
pub fn configure(at: &str, topic: &str, key: &str, value: &str) -> Result<()> {
    const TOPIC: i8 = 2;
    configure_resource(at, TOPIC, topic, key, value)
}

/// `kind` is Kafka's number for the type of the resource.
pub fn configure_resource(at: &str, kind: i8, resource: &str, key: &str, value: &str) -> Result<()> {
    let set = AlterableConfig::default().with_name(owned(key)).with_value(Some(owned(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(owned(resource))
        .with_configs(vec![set]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let answer = Wire::connect(at)?.ask(ALTER_CONFIGS, &request)?;
    accepted(
        answer.responses.first().context("no answer about the resource")?.error_code,
        "a change of settings",
    )
}

/// Begins to move the first partition of a topic to these nodes.
pub fn reassign(at: &str, topic: &str, nodes: &[i32]) -> Result<()> {
    const REASSIGN: i16 = 0;
    let partition =
        ReassignablePartition::default().with_replicas(Some(nodes.iter().copied().map(BrokerId).collect()));
    let moved = ReassignableTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
    let answer = Wire::connect(at)?.ask(REASSIGN, &request)?;
    accepted(answer.error_code, "a reassignment")?;
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| accepted(partition.error_code, "a reassignment"))
}

/// Makes the node after `leader` lead the only partition of a topic, which has a replica on each of the `nodes`.
/// Returns its address once it leads.
pub fn move_leader(nodes: &[String], topic: &str, leader: &str) -> Result<String> {
    const ELECT: i16 = 1;
    let next = nodes.iter().position(|node| node == leader).context("the leader is unknown")? + 1;
    let replicas = Vec::from_iter((next..next + nodes.len()).map(|nth| (nth % nodes.len()) as i32 + 1));
    let elected = TopicPartitions::default().with_topic(name(topic)).with_partitions(vec![0]);
    let elect = ElectLeadersRequest::default().with_topic_partitions(Some(vec![elected]));
    let successor = nodes[next % nodes.len()].clone();
    let (mut wire, deadline) = (Wire::connect(&successor)?, Instant::now() + TIMEOUT);
    reassign(&successor, topic, &replicas)?;
    while leader_of(&mut wire, topic, 0)?.as_ref() != Some(&successor) {
        ensure!(Instant::now() < deadline, "{successor} is not elected after {TIMEOUT:?}");
        accepted(wire.ask(ELECT, &elect)?.error_code, "an election")?;
        pause();
    }
    await_logs(topic, std::slice::from_ref(&successor), deadline)?;
    Ok(successor)
}

fn owned(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Delay between two polls.
pub fn pause() {
    std::thread::sleep(Duration::from_millis(20));
}
