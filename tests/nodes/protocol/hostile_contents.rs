//! Well-formed, small requests that are expensive to answer: each is answered within bounded memory.

use crate::support::broker::Broker;
use crate::support::wire::{Wire, batch, text};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::io::Result;

const MIB: usize = 1 << 20;
/// More than a new process and the largest decoded request need.
const MAX_MEMORY: usize = 160 * MIB;
/// More entries than a request needs: repeated, or with little between them.
const MANY: i32 = 100_000;
const TOPIC: &str = "t";
const PARTITIONS: i32 = 300;

struct Setup {
    broker: Broker,
    wire: Wire,
}

impl Setup {
    fn start() -> Setup {
        let broker = Broker::start(&[
            ("queued.max.request.bytes", "33554432"),
            ("socket.request.max.bytes", "33554432"),
        ]);
        let mut wire = Wire::connect(&broker.address());
        wire.create_topic(TOPIC, PARTITIONS);
        Setup { broker, wire }
    }

    /// Returns the size of the response, and checks the broker's peak memory.
    fn ask<R: Request>(&mut self, version: i16, request: &R) -> Result<usize> {
        self.wire.send(version, request)?;
        let len = self.wire.receive()?.len();
        let peak = self.broker.peak_memory();
        println!("API {} v{version}: {len} bytes, peak of resident memory {} MiB", R::KEY, peak / MIB);
        assert!(peak < MAX_MEMORY, "API {} v{version}: {} MiB resident", R::KEY, peak / MIB);
        Ok(len)
    }
}

fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}

/// As long as a string can be. A topic has a shorter name.
fn long_name() -> TopicName {
    topic(&"n".repeat(i16::MAX as usize))
}

fn repeated<T: Clone>(item: T) -> Vec<T> {
    vec![item; MANY as usize]
}

#[test]
fn repeated_entries_are_answered_once() -> Result<()> {
    let mut setup = Setup::start();
    let named = metadata_request::MetadataRequestTopic::default().with_name(Some(topic(TOPIC)));
    let metadata = MetadataRequest::default().with_topics(Some(repeated(named)));
    assert!(setup.ask(9, &metadata)? < MIB);
    let resource = describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configuration_keys(None);
    let configs = DescribeConfigsRequest::default()
        .with_resources(repeated(resource))
        .with_include_synonyms(true)
        .with_include_documentation(true);
    assert!(setup.ask(3, &configs)? < MIB);
    let types = ListConfigResourcesRequest::default().with_resource_types(repeated(2));
    assert!(setup.ask(1, &types)? < MIB);
    let groups = DescribeGroupsRequest::default().with_groups(repeated(GroupId(text("g"))));
    assert!(setup.ask(5, &groups)? < MIB);
    let keys = FindCoordinatorRequest::default().with_coordinator_keys(repeated(text("g")));
    assert!(setup.ask(4, &keys)? < MIB);
    let producers = describe_producers_request::TopicRequest::default()
        .with_name(topic(TOPIC))
        .with_partition_indexes(repeated(0));
    let producers = DescribeProducersRequest::default().with_topics(vec![producers]);
    assert!(setup.ask(0, &producers)? < MIB);
    let offsets = offset_fetch_request::OffsetFetchRequestTopics::default()
        .with_name(topic(TOPIC))
        .with_partition_indexes(repeated(0));
    let group = offset_fetch_request::OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(Some(vec![offsets]));
    let offsets = OffsetFetchRequest::default().with_groups(vec![group]);
    assert!(setup.ask(8, &offsets)? < MIB);
    Ok(())
}

#[test]
fn unknown_resources_are_described_briefly() -> Result<()> {
    let mut setup = Setup::start();
    let resources = (0..MANY).map(|group| {
        describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(text(group.to_string()))
            .with_configuration_keys(None)
    });
    let configs = DescribeConfigsRequest::default()
        .with_resources(resources.collect())
        .with_include_synonyms(true)
        .with_include_documentation(true);
    assert!(setup.ask(3, &configs)? < 32 * MIB);
    Ok(())
}

#[test]
fn a_long_topic_name_is_not_copied_for_each_partition() -> Result<()> {
    let mut setup = Setup::start();
    let partitions = (0..MANY / 2)
        .map(|index| list_offsets_request::ListOffsetsPartition::default().with_partition_index(index))
        .collect();
    let asked =
        list_offsets_request::ListOffsetsTopic::default().with_name(long_name()).with_partitions(partitions);
    setup.ask(6, &ListOffsetsRequest::default().with_topics(vec![asked]))?;
    let partitions = (0..MANY / 2).map(|index| {
        offset_commit_request::OffsetCommitRequestPartition::default().with_partition_index(index)
    });
    let asked = offset_commit_request::OffsetCommitRequestTopic::default()
        .with_name(long_name())
        .with_partitions(partitions.collect());
    let commit = OffsetCommitRequest::default().with_group_id(GroupId(text("g"))).with_topics(vec![asked]);
    setup.ask(8, &commit)?;
    let asked = describe_log_dirs_request::DescribableLogDirTopic::default()
        .with_topic(long_name())
        .with_partitions((0..2 * MANY).collect());
    setup.ask(4, &DescribeLogDirsRequest::default().with_topics(Some(vec![asked])))?;
    let partitions =
        (0..MANY / 4).map(|index| fetch_request::FetchPartition::default().with_partition(index));
    let asked =
        fetch_request::FetchTopic::default().with_topic(long_name()).with_partitions(partitions.collect());
    setup.ask(12, &FetchRequest::default().with_session_epoch(0).with_topics(vec![asked]))?;
    let partitions = (0..MANY)
        .map(|index| produce_request::PartitionProduceData::default().with_index(index).with_records(None))
        .collect();
    let asked =
        produce_request::TopicProduceData::default().with_name(long_name()).with_partition_data(partitions);
    setup.ask(9, &ProduceRequest::default().with_acks(-1).with_topic_data(vec![asked]))?;
    Ok(())
}

/// Every client waits for a record that never comes, and names the partition as often as fits.
#[test]
#[ignore = "slow"]
fn waiting_fetches_use_little_memory() -> Result<()> {
    let setup = Setup::start();
    let partition = fetch_request::FetchPartition::default().with_partition_max_bytes(1);
    let asked =
        fetch_request::FetchTopic::default()
            .with_topic(topic(TOPIC))
            .with_partitions(vec![partition; MANY as usize / 4]);
    let fetch = FetchRequest::default()
        .with_session_epoch(-1)
        .with_max_wait_ms(i32::MAX)
        .with_min_bytes(1)
        .with_max_bytes(1)
        .with_topics(vec![asked]);
    let mut waiting = vec![];
    for _ in 0..10 {
        let mut wire = Wire::connect(&setup.broker.address());
        (0..3).try_for_each(|_| wire.send(11, &fetch))?;
        waiting.push(wire);
    }
    let mut bystander = Wire::connect(&setup.broker.address());
    bystander.produce(TOPIC, 0, batch())?;
    for wire in &mut waiting {
        (0..3).try_for_each(|_| wire.receive().map(drop))?;
    }
    let peak = setup.broker.peak_memory();
    assert!(peak < MAX_MEMORY, "{} MiB resident", peak / MIB);
    Ok(())
}
