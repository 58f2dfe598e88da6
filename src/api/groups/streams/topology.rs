//! The topology in StreamsGroupHeartbeat.

use super::Refused;
use crate::api::groups::{name_of, string};
use common::types::ErrorCode;
use config::is_coordinator_topic;
use coordinator::group::streams::topology::{self as model, StreamsTopology};
use metadata::controller::topic_name_error;
use std::collections::BTreeSet;
use transport::messages::TopicName;
use transport::messages::streams_group_heartbeat_request::*;

/// Limit of topics in a topology, and in its copartition groups. The group keeps them, and goes through them whenever
/// the topics of the cluster change.
const TOPICS_MAX: usize = 10_000;

/// All topics that a topology names. Some may come twice.
pub(super) fn topics(topology: &Topology) -> impl Iterator<Item = &TopicName> {
    topology.subtopologies.iter().flat_map(topics_of)
}

fn topics_of(subtopology: &Subtopology) -> impl Iterator<Item = &TopicName> {
    let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
    let external = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
    external.chain(internal.map(|topic| &topic.name))
}

fn inputs_of(subtopology: &Subtopology) -> impl Iterator<Item = &TopicName> {
    let internal = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(internal)
}

/// Converts a topology, unless it could not work in any cluster. All members of a group must have the same one. The
/// order of its subtopologies and copartition groups has no meaning.
pub(super) fn command(topology: &Topology) -> Result<StreamsTopology, Refused> {
    let joined = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.copartition_groups);
    let joined = joined.map(|group| 1 + group.source_topics.len() + group.repartition_source_topics.len());
    if topics(topology).count().max(joined.sum()) > TOPICS_MAX {
        let why = format!("The topology or its copartition groups have more than {TOPICS_MAX} topics.");
        return Err((ErrorCode::InvalidRequest, why));
    }
    let mut ids = BTreeSet::new();
    let mut inputs = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = subtopology.subtopology_id.as_str();
        if !subtopology.source_topic_regex.is_empty() {
            let why = "Streams groups do not support regular expressions for source topics.".to_owned();
            return Err((ErrorCode::InvalidRequest, why));
        }
        // Otherwise a short request could ask for many more tasks than its topics have partitions.
        let read_twice = inputs_of(subtopology).find(|topic| !inputs.insert(*topic));
        let problem = if !ids.insert(id) {
            Some("its id is not unique".to_owned())
        } else if let Some(topic) = read_twice {
            Some(format!("{} is read twice", topic.as_str()))
        } else {
            problem(subtopology)
        };
        if let Some(problem) = problem {
            let why = format!("The subtopology {id} is invalid: {problem}");
            return Err((ErrorCode::StreamsInvalidTopology, why));
        }
    }
    let mut subtopologies: Vec<model::Subtopology> = topology.subtopologies.iter().map(converted).collect();
    subtopologies.sort_by_key(|subtopology| subtopology.id.clone());
    Ok(StreamsTopology { epoch: topology.epoch, subtopologies })
}

/// The reason why a subtopology could not work.
fn problem(subtopology: &Subtopology) -> Option<String> {
    let Subtopology { source_topics, repartition_source_topics, state_changelog_topics, .. } = subtopology;
    let name_problem = |name: &TopicName| {
        topic_name_error(name)
            .or_else(|| is_coordinator_topic(name).then(|| format!("{} is internal", name.as_str())))
    };
    let exist = |indexes: &[i16], len: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < len))
    };
    let has_topics = |group: &CopartitionGroup| {
        exist(&group.source_topics, source_topics.len())
            && exist(&group.repartition_source_topics, repartition_source_topics.len())
            && group.source_topic_regex.is_empty()
    };
    if source_topics.is_empty() && repartition_source_topics.is_empty() {
        Some("it has no source topic".to_owned())
    } else if let Some(topic) = state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        Some(format!("changelog topic {} must not specify a partition count", topic.name.as_str()))
    } else if !subtopology.copartition_groups.iter().all(has_topics) {
        Some("a copartition group refers to a topic that does not exist".to_owned())
    } else {
        topics_of(subtopology).find_map(name_problem)
    }
}

fn converted(subtopology: &Subtopology) -> model::Subtopology {
    let names = |names: &[TopicName]| names.iter().map(name_of).collect();
    let sorted = |indexes: &[i16]| {
        let mut indexes = indexes.to_vec();
        indexes.sort();
        indexes
    };
    let groups = subtopology.copartition_groups.iter().map(|group| model::CopartitionGroup {
        sources: sorted(&group.source_topics),
        source_regexes: vec![],
        repartition_sources: sorted(&group.repartition_source_topics),
    });
    let groups: BTreeSet<model::CopartitionGroup> = groups.collect();
    model::Subtopology {
        id: subtopology.subtopology_id.as_str().into(),
        sources: names(&subtopology.source_topics),
        source_regexes: vec![],
        changelogs: subtopology.state_changelog_topics.iter().map(internal_topic).collect(),
        repartition_sinks: names(&subtopology.repartition_sink_topics),
        repartition_sources: subtopology.repartition_source_topics.iter().map(internal_topic).collect(),
        copartition_groups: groups.into_iter().collect(),
    }
}

fn internal_topic(topic: &TopicInfo) -> model::InternalTopic {
    model::InternalTopic {
        name: name_of(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.topic_configs.iter().map(|set| (string(&set.key), string(&set.value))).collect(),
    }
}
