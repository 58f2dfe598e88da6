//! Requests about topics and partitions.

use super::cluster::{WIDE, names};
use super::{repeat, size};
use crate::load::wire::name;
use crate::record::Found;
use crate::system::System;
use crate::work::Scale;
use anyhow::Result;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::*;
use transport::wire::text;

pub fn reassignments(system: &System, scale: &Scale) -> Result<Found> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    repeat(system, scale, (0, request), |response| response.error_code == 0)
}

pub fn producers(system: &System, scale: &Scale) -> Result<Found> {
    let indexes = (0..size(scale) as i32).collect();
    let topic = describe_producers_request::TopicRequest::default()
        .with_name(name(WIDE))
        .with_partition_indexes(indexes);
    repeat(system, scale, (0, DescribeProducersRequest::default().with_topics(vec![topic])), |response| {
        response.topics[0].partitions.iter().filter(|it| it.error_code == 0).count() == size(scale)
    })
}

pub fn configs_of_one(system: &System, scale: &Scale) -> Result<Found> {
    configs(system, scale, &names(scale)[..1], None)
}

pub fn one_config(system: &System, scale: &Scale) -> Result<Found> {
    configs(system, scale, &names(scale), Some("retention.ms"))
}

pub fn all_configs(system: &System, scale: &Scale) -> Result<Found> {
    configs(system, scale, &names(scale), None)
}

fn configs(system: &System, scale: &Scale, topics: &[String], key: Option<&str>) -> Result<Found> {
    const TOPIC: i8 = 2;
    let resource = DescribeConfigsResource::default().with_resource_type(TOPIC);
    let resource = resource.with_configuration_keys(key.map(|key| vec![text(key)]));
    let resources = topics.iter().map(|topic| resource.clone().with_resource_name(text(topic))).collect();
    repeat(system, scale, (4, DescribeConfigsRequest::default().with_resources(resources)), |response| {
        response.results.iter().filter(|it| !it.configs.is_empty()).count() == topics.len()
    })
}

pub fn partitions(system: &System, scale: &Scale) -> Result<Found> {
    let page = 2 * size(scale);
    let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(page as i32);
    repeat(system, scale, (0, request), |response| {
        response.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() == page
    })
}

pub fn log_dirs(system: &System, scale: &Scale) -> Result<Found> {
    let topic = DescribableLogDirTopic::default().with_topic(name(WIDE)).with_partitions(vec![0]);
    let request = DescribeLogDirsRequest::default().with_topics(Some(vec![topic]));
    repeat(system, scale, (4, request), |response| response.results[0].topics.len() == 1)
}

pub fn acls(system: &System, scale: &Scale) -> Result<Found> {
    const ANY: i8 = 1;
    let request = DescribeAclsRequest::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let request = request.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
    let request = request.with_operation(ANY).with_permission_type(ANY);
    repeat(system, scale, (3, request), |response| response.resources.len() == size(scale))
}

/// Five partitions of a tenth of the topics.
fn some_partitions<T, P>(
    scale: &Scale,
    topic: impl Fn(&str, Vec<P>) -> T,
    partition: impl Fn(i32) -> P,
) -> Vec<T> {
    let names = names(scale);
    names.iter().step_by(10).map(|name| topic(name, (0..5).map(&partition).collect())).collect()
}

pub fn list_offsets(system: &System, scale: &Scale) -> Result<Found> {
    let topics = some_partitions(
        scale,
        |topic, partitions| ListOffsetsTopic::default().with_name(name(topic)).with_partitions(partitions),
        |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1),
    );
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics);
    repeat(system, scale, (7, request), |response| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|it| it.error_code == 0).count() == size(scale) / 2
    })
}

pub fn fetch(system: &System, scale: &Scale) -> Result<Found> {
    let topics = some_partitions(
        scale,
        |topic, partitions| FetchTopic::default().with_topic(name(topic)).with_partitions(partitions),
        |index| FetchPartition::default().with_partition(index).with_partition_max_bytes(1 << 20),
    );
    repeat(system, scale, (12, FetchRequest::default().with_topics(topics)), |response| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|it| it.error_code == 0).count() == size(scale) / 2
    })
}
