//! The requests of administrators, and those that look for coordinators.

use super::story::{Step, outcome, place};
use crate::support::process::{coordinated, poll};
use crate::support::wire::text;
use std::collections::BTreeMap;
use transport::messages::*;

/// A resource type of settings.
const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Step<'_> {
    /// The coordinator of the group, or with `type=2` that of a share partition such as `orders-0`.
    pub fn find_coordinator(&mut self) -> Vec<String> {
        let kind = self.words.number("type").unwrap_or_default();
        let key = match self.names().first() {
            Some(partition) => {
                let (topic, partition) = place(partition);
                let id = common::types::TopicPartition { topic: self.id(topic), partition };
                let group = self.group().to_string();
                common::types::SharePartitionKey { group, partition: id }.to_string()
            }
            None => self.words.text("key").unwrap_or_else(|| self.group().to_string()),
        };
        let version = self.version(6);
        let request = FindCoordinatorRequest::default().with_key_type(kind);
        if version < 4 {
            let response = self.wire.call(version, &request.with_key(text(&key)));
            return vec![outcome(response.error_code)];
        }
        let request = request.with_coordinator_keys(vec![text(&key)]);
        let response = coordinated(
            || self.wire.call(version, &request),
            |response| response.coordinators.first().map_or(0, |found| found.error_code),
        );
        response.coordinators.iter().map(|found| outcome(found.error_code)).collect()
    }

    pub fn describe(&mut self) -> Vec<String> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![self.group()]);
        let mut response =
            coordinated(|| self.wire.call(1, &request), |response| response.groups[0].error_code);
        let group = response.groups.remove(0);
        if group.error_code != 0 {
            return vec![outcome(group.error_code)];
        }
        let members = group.members.iter().map(|member| member.member_id.to_string());
        let words = [group.group_state.to_string(), group.assignor_name.to_string()];
        vec![joined(words.into_iter().chain(members), " ")]
    }

    /// The groups of type `share`. Earlier versions than 5 list those of all types.
    pub fn list(&mut self) -> Vec<String> {
        let version = self.version(5);
        let types = if version >= 5 { vec![text("share")] } else { vec![] };
        let states = self.words.text("state").into_iter().map(|state| text(&state)).collect();
        let request = ListGroupsRequest::default().with_types_filter(types).with_states_filter(states);
        let response = coordinated(|| self.wire.call(version, &request), |response| response.error_code);
        let groups = response.groups.iter().map(|group| {
            let id = group.group_id.as_str();
            format!("{id} {} {} {}", group.protocol_type, group.group_state, group.group_type)
        });
        let mut groups: Vec<String> = groups.map(|group| group.trim().to_owned()).collect();
        groups.sort();
        groups
    }

    /// The leader of a partition may have been elected just now. Until it responds, the lag is unknown.
    pub fn offsets(&mut self) -> Vec<String> {
        let is_settled = |lines: &Vec<String>| !lines.iter().any(|line| is_unsettled(line));
        let settled = poll(|| Some(self.offsets_now()).filter(is_settled));
        settled.unwrap_or_else(|| self.offsets_now())
    }

    /// Without partitions, of all.
    fn offsets_now(&mut self) -> Vec<String> {
        use describe_share_group_offsets_request::*;
        let places = self.names();
        let topic = |(name, partitions): (&str, Vec<(i32, i64)>)| {
            DescribeShareGroupOffsetsRequestTopic::default()
                .with_topic_name(TopicName(text(name)))
                .with_partitions(partitions.into_iter().map(|(partition, _)| partition).collect())
        };
        let topics = (!places.is_empty()).then(|| by_topic(&places).into_iter().map(topic).collect());
        let group = DescribeShareGroupOffsetsRequestGroup::default();
        let group = group.with_group_id(self.group()).with_topics(topics);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let version = self.version(1);
        let mut response =
            coordinated(|| self.wire.call(version, &request), |response| response.groups[0].error_code);
        let group = response.groups.remove(0);
        if group.error_code != 0 {
            return vec![outcome(group.error_code)];
        }
        let mut found = BTreeMap::new();
        for topic in group.topics {
            for partition in topic.partitions {
                let place = format!("{}-{}", topic.topic_name.as_str(), partition.partition_index);
                let offsets = format!("from {} lag {}", partition.start_offset, partition.lag);
                let has_failed = partition.error_code != 0;
                found.insert(place, if has_failed { outcome(partition.error_code) } else { offsets });
            }
        }
        in_order(found, &places)
    }

    /// Start offsets such as `orders-0:3`. Kafka's coordinator learns of a new topic later than the controller.
    pub fn alter(&mut self) -> Vec<String> {
        let is_known = |line: &String| !line.ends_with("UnknownTopicOrPartition");
        let known = poll(|| {
            let results = self.alter_now();
            (results.is_empty() || results.iter().any(is_known)).then_some(results)
        });
        known.expect("the coordinator knows a topic")
    }

    fn alter_now(&mut self) -> Vec<String> {
        use alter_share_group_offsets_request::*;
        let places = self.names();
        let partition = |(partition, start)| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(partition)
                .with_start_offset(start)
        };
        let topic = |(name, partitions): (&str, Vec<(i32, i64)>)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(TopicName(text(name)))
                .with_partitions(partitions.into_iter().map(partition).collect())
        };
        let topics = by_topic(&places).into_iter().map(topic).collect();
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(self.group());
        let request = request.with_topics(topics);
        let response = coordinated(|| self.wire.call(0, &request), |response| response.error_code);
        if response.error_code != 0 {
            return vec![outcome(response.error_code)];
        }
        let mut results = BTreeMap::new();
        for topic in response.responses {
            for partition in topic.partitions {
                let place = format!("{}-{}", topic.topic_name.as_str(), partition.partition_index);
                results.insert(place, outcome(partition.error_code));
            }
        }
        in_order(results, &places)
    }

    pub fn delete_offsets(&mut self) -> Vec<String> {
        use delete_share_group_offsets_request::*;
        let topics = self.names();
        let named = |name: &String| {
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(name)))
        };
        let request = DeleteShareGroupOffsetsRequest::default().with_group_id(self.group());
        let request = request.with_topics(topics.iter().map(named).collect());
        let response = coordinated(|| self.wire.call(0, &request), |response| response.error_code);
        if response.error_code != 0 {
            return vec![outcome(response.error_code)];
        }
        let result = |topic: &delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic| {
            (topic.topic_name.to_string(), outcome(topic.error_code))
        };
        in_order(response.responses.iter().map(result).collect(), &topics)
    }

    pub fn delete(&mut self) -> Vec<String> {
        let version = self.version(2);
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group()]);
        let response =
            coordinated(|| self.wire.call(version, &request), |response| response.results[0].error_code);
        response.results.iter().map(|result| outcome(result.error_code)).collect()
    }

    /// Sets keys such as `set:share.isolation.level=read_committed`, or removes them: `set:share.isolation.level`.
    pub fn set(&mut self) -> Vec<String> {
        use incremental_alter_configs_request::*;
        let config = |(key, value): (String, Option<String>)| {
            AlterableConfig::default()
                .with_name(text(&key))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.map(|value| text(&value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text(self.group().as_str()))
            .with_configs(self.words.keys("set").map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.wire.call(1, &request);
        response.responses.iter().map(|result| outcome(result.error_code)).collect()
    }

    /// The settings of the group that concern share groups, each with its value, and its source in the protocol.
    pub fn settings(&mut self) -> Vec<String> {
        use describe_configs_request::DescribeConfigsResource;
        let resource = DescribeConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text(self.group().as_str()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result = self.wire.call(4, &request).results.remove(0);
        if result.error_code != 0 {
            return vec![outcome(result.error_code)];
        }
        let configs = result.configs.iter().filter(|config| config.name.starts_with("share."));
        let mut lines: Vec<String> = configs
            .map(|config| {
                let value = config.value.as_deref().unwrap_or("none");
                format!("{}={value} source {}", config.name, config.config_source)
            })
            .collect();
        lines.sort();
        lines
    }
}

fn is_unsettled(line: &str) -> bool {
    line.ends_with("lag -1") && !line.contains("from -1")
}

fn joined(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}

/// The results by place, in the order of the request. Without places, in alphabetical order.
fn in_order(mut results: BTreeMap<String, String>, places: &[String]) -> Vec<String> {
    let named = places.iter().map(|place| place.split(':').next().unwrap_or_default().to_owned());
    let order: Vec<String> =
        if places.is_empty() { results.keys().cloned().collect() } else { named.collect() };
    let line = |place: String| {
        let result = results.remove(&place).unwrap_or_else(|| "no result".to_owned());
        format!("{place} {result}")
    };
    order.into_iter().map(line).collect()
}

/// Partitions with offsets, such as `orders-0:1`. The offset may be absent.
fn by_topic(places: &[String]) -> BTreeMap<&str, Vec<(i32, i64)>> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for named in places {
        let (partition, offset) = named.split_once(':').unwrap_or((named, "0"));
        let (topic, partition) = place(partition);
        topics.entry(topic).or_default().push((partition, offset.parse().unwrap()));
    }
    topics
}
