//! The list of topics.

use crate::api::Context;
use crate::http::query_parameter;
use config::{TopicConfig, TopicFeature, TopicPolicy};
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::image::{PartitionImage, TopicImage};
use serde::Serialize;

/// The topics in one response.
const PAGE: usize = 100;

#[derive(Serialize)]
struct TopicPage {
    topics: Vec<TopicRow>,
    /// The first topic of the next page.
    next: Option<String>,
}

#[derive(Serialize)]
pub struct TopicRow {
    name: String,
    partitions: i32,
    replicas: usize,
    /// The worst one of its partitions.
    problem: Option<PartitionProblem>,
}

/// The problem of a partition, the worst one first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum PartitionProblem {
    /// It has no leader.
    Offline,
    /// It refuses records with acks=all, because fewer replicas than `min.insync.replicas` are in sync.
    Refusing,
    /// Some of its replicas are not in sync.
    Behind,
}

impl PartitionProblem {
    fn of(partition: &PartitionImage, required: usize) -> Option<PartitionProblem> {
        let in_sync = partition.isr.len();
        if partition.leader.is_none() {
            Some(PartitionProblem::Offline)
        } else if in_sync < required {
            Some(PartitionProblem::Refusing)
        } else if in_sync < partition.settled_replicas().count() {
            Some(PartitionProblem::Behind)
        } else {
            None
        }
    }
}

impl TopicRow {
    pub fn new(image: &MetadataImage, topic: &TopicImage) -> TopicRow {
        let min_insync = image.configs.effective_min_insync(&topic.name);
        let problems =
            topic.partitions().filter_map(|it| PartitionProblem::of(it, it.required_isr(min_insync)));
        TopicRow {
            name: topic.name.clone(),
            partitions: topic.partition_count(),
            replicas: topic.replication_factor(),
            problem: problems.min(),
        }
    }
}

/// The features that the pages show for a topic.
pub fn kinds(topic: &TopicConfig) -> Vec<&'static str> {
    let policy = TopicPolicy::of(topic);
    let kinds = [
        ("compacted", policy.has(TopicFeature::Compaction)),
        ("queue", policy.has(TopicFeature::Queue)),
        ("FIFO", topic.is_fifo),
        ("schedule", policy.has(TopicFeature::Schedule)),
        ("tiered", policy.has(TopicFeature::Tiering)),
        ("dead letters", topic.takes_dead_letters),
    ];
    kinds.into_iter().filter_map(|(kind, applies)| applies.then_some(kind)).collect()
}

/// One page of the topics that the user may see. The query can have `from`, the name of the first topic, and `find`, a
/// part of the names.
pub fn list(cx: &Context, query: &str) -> impl Serialize {
    let parameter = |name: &str| query_parameter(query, name).unwrap_or_default();
    let from = parameter("from");
    let part = parameter("find").to_lowercase();
    let image = cx.image();
    let visible = cx.topics(&image, &from, Operation::Describe);
    let mut found = visible.filter(|topic| topic.name.to_lowercase().contains(&part));
    let topics = found.by_ref().take(PAGE).map(|topic| TopicRow::new(&image, topic)).collect();
    TopicPage { topics, next: found.next().map(|topic| topic.name.clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{BrokerId, LeaderEpoch, PartitionEpoch, Uuid};
    use metadata::change::{Change, ConfigSet, PartitionChanged, ReplicaPlacement, TopicCreated};
    use metadata::image::ConfigResource;

    /// A topic with three replicas, of which these are in sync.
    fn topic(name: &str, isr: &[i32]) -> [Change; 2] {
        let topic = Uuid::new_v4();
        let replica = |id| ReplicaPlacement { broker: BrokerId(id), directory: Uuid::nil() };
        let partition = PartitionImage {
            index: 0,
            replicas: [1, 2, 3].map(replica).into(),
            isr: isr.iter().copied().map(BrokerId).collect(),
            elr: vec![],
            leader: isr.first().copied().map(BrokerId),
            last_known_leader: None,
            recovery: Default::default(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
        };
        [
            Change::TopicCreated(TopicCreated { id: topic, name: name.into() }),
            Change::PartitionChanged(PartitionChanged { topic, partition }),
        ]
    }

    #[test]
    fn a_topic_has_the_problem_of_its_worst_partition() {
        let min_insync = Change::ConfigSet(ConfigSet {
            resource: ConfigResource::all_brokers(),
            key: "min.insync.replicas".into(),
            value: "2".into(),
        });
        let mut image = MetadataImage::default();
        image.apply_all(&[min_insync]).unwrap();
        for (name, isr, expected) in [
            ("a", &[1, 2][..], Some(PartitionProblem::Behind)),
            ("b", &[3], Some(PartitionProblem::Refusing)),
            ("c", &[], Some(PartitionProblem::Offline)),
            ("d", &[1, 2, 3], None),
        ] {
            image.apply_all(&topic(name, isr)).unwrap();
            let row = TopicRow::new(&image, image.topics.by_name(name).unwrap());
            assert_eq!(row.problem, expected, "{name}");
        }
    }
}
