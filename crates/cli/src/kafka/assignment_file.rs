//! The JSON files of `kafka-reassign-partitions.sh`.

use super::{check_unique, check_version, json_version};
use crate::terminal::error::CommandError;
use client::{NamedPartition, OngoingMove, PartitionMove};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for a log directory that the broker chooses.
pub(super) const ANY_DIR: &str = "any";

#[derive(Deserialize)]
pub(super) struct TopicsFile {
    #[serde(default = "json_version")]
    version: i32,
    pub topics: Vec<TopicEntry>,
}

#[derive(Deserialize)]
pub(super) struct TopicEntry {
    pub topic: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AssignmentFile {
    #[serde(default = "json_version")]
    pub version: i32,
    pub partitions: Vec<PartitionAssignment>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartitionAssignment {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
    #[serde(default)]
    pub log_dirs: Vec<String>,
}

/// A partition and a broker.
pub(super) type ReplicaPlace = (NamedPartition, i32);

impl PartitionAssignment {
    pub fn place(&self) -> NamedPartition {
        (self.topic.clone(), self.partition)
    }
}

impl TopicsFile {
    pub fn check(&self) -> Result<(), CommandError> {
        check_version(self.version)?;
        let topics = self.topics.iter().map(|entry| entry.topic.as_str());
        check_unique("List of topics to reassign contains duplicate entries", topics)
    }
}

impl AssignmentFile {
    /// Refuses an assignment that no cluster can follow.
    pub fn check(&self) -> Result<(), CommandError> {
        let mut places = BTreeSet::new();
        let why = self.partitions.iter().find_map(|assignment| {
            let name = format!("{}-{}", assignment.topic, assignment.partition);
            let brokers: BTreeSet<&i32> = assignment.replicas.iter().collect();
            if assignment.replicas.is_empty() {
                Some("Partition replica list cannot be empty".into())
            } else if !places.insert(assignment.place()) {
                Some(format!("Partition reassignment contains duplicate topic partitions: {name}"))
            } else if brokers.len() < assignment.replicas.len() {
                Some(format!("Partition replica lists may not contain duplicate entries: {name}"))
            } else if !assignment.log_dirs.is_empty()
                && assignment.log_dirs.len() != assignment.replicas.len()
            {
                Some(format!("{name} needs one log directory for each replica"))
            } else {
                None
            }
        });
        check_version(self.version)?;
        let empty =
            self.partitions.is_empty().then(|| "Partition reassignment list cannot be empty".to_owned());
        empty.or(why).map_or(Ok(()), |why| Err(CommandError::Usage(why)))
    }

    pub fn moves(&self) -> Vec<PartitionMove> {
        let moves = self.partitions.iter().map(|assignment| PartitionMove {
            place: assignment.place(),
            replicas: assignment.replicas.clone(),
        });
        moves.collect()
    }

    /// The log directories that were chosen for replicas.
    pub fn dirs(&self) -> BTreeMap<ReplicaPlace, String> {
        let dirs = self.partitions.iter().flat_map(|assignment| {
            let replicas = assignment.replicas.iter().map(|broker| (assignment.place(), *broker));
            replicas.zip(assignment.log_dirs.iter().cloned())
        });
        dirs.filter(|(_, dir)| dir != ANY_DIR).collect()
    }

    pub fn topics(&self) -> Vec<String> {
        let topics: BTreeSet<&String> = self.partitions.iter().map(|assignment| &assignment.topic).collect();
        topics.into_iter().cloned().collect()
    }

    pub fn json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// The replicas that send and those that receive, as `partition:broker`, by topic.
pub(super) fn throttled_replicas(
    file: &AssignmentFile,
    current: &AssignmentFile,
    moving: &BTreeMap<NamedPartition, OngoingMove>,
) -> BTreeMap<String, [BTreeSet<String>; 2]> {
    let mut throttled: BTreeMap<String, [BTreeSet<String>; 2]> = BTreeMap::new();
    let mut add = |place: &NamedPartition, sources: &[i32], targets: &[i32]| {
        let [leaders, followers] = throttled.entry(place.0.clone()).or_default();
        let name = |broker: &i32| format!("{}:{broker}", place.1);
        leaders.extend(sources.iter().map(name));
        followers.extend(targets.iter().filter(|broker| !sources.contains(broker)).map(name));
    };
    let sources = |ongoing: &OngoingMove| {
        let all = ongoing.replicas.iter();
        all.filter(|broker| !ongoing.adding.contains(broker)).copied().collect::<Vec<_>>()
    };
    for (place, ongoing) in moving {
        add(place, &sources(ongoing), &ongoing.adding);
    }
    for (new, now) in file.partitions.iter().flat_map(|new| {
        current.partitions.iter().filter(|now| now.place() == new.place()).map(move |now| (new, now))
    }) {
        let old = moving.get(&new.place()).map_or_else(|| now.replicas.clone(), sources);
        add(&new.place(), &old, &new.replicas);
    }
    throttled
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> AssignmentFile {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_file_that_no_cluster_can_follow_is_refused() {
        for (partitions, is_valid) in [
            (r#"{"topic":"t","partition":0,"replicas":[1,2]}"#, true),
            (r#"{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any","/a"]}"#, true),
            (r#"{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any"]}"#, false),
            (r#"{"topic":"t","partition":0,"replicas":[1,1]}"#, false),
            (r#"{"topic":"t","partition":0,"replicas":[]}"#, false),
            ("", false),
        ] {
            let file = file(&format!("{{\"partitions\":[{partitions}]}}"));
            assert_eq!(file.check().is_ok(), is_valid, "{partitions}");
        }
        assert!(file(r#"{"version":2,"partitions":[]}"#).check().is_err());
    }

    #[test]
    fn a_list_that_names_a_topic_twice_is_refused() {
        for (text, is_valid) in [
            (r#"{"topics":[{"topic":"t"},{"topic":"u"}]}"#, true),
            (r#"{"topics":[{"topic":"t"},{"topic":"t"}]}"#, false),
            (r#"{"topics":[{"topic":"t"}],"version":2}"#, false),
        ] {
            assert_eq!(serde_json::from_str::<TopicsFile>(text).unwrap().check().is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn the_throttle_covers_old_and_new_replicas() {
        let new = file(r#"{"partitions":[{"topic":"t","partition":0,"replicas":[2,3]}]}"#);
        let old = file(r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#);
        let [leaders, followers] = &throttled_replicas(&new, &old, &BTreeMap::new())["t"];
        assert_eq!(Vec::from_iter(leaders), ["0:1", "0:2"]);
        assert_eq!(Vec::from_iter(followers), ["0:3"]);
    }
}
