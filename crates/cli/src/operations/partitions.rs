//! Partitions and records that the user names, and their leaders.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, NamedPartition};
use common::types::ErrorCode;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A topic, or some of its partitions: `orders` or `orders:0,1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionChoice {
    pub topic: String,
    /// Empty for all.
    pub partitions: Vec<i32>,
}

impl PartitionChoice {
    pub fn whole(topic: &str) -> PartitionChoice {
        PartitionChoice { topic: topic.to_owned(), partitions: vec![] }
    }

    pub fn single((topic, partition): &NamedPartition) -> PartitionChoice {
        PartitionChoice { topic: topic.clone(), partitions: vec![*partition] }
    }
}

impl FromStr for PartitionChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<PartitionChoice, String> {
        let Some((topic, partitions)) = text.split_once(':') else {
            return Ok(PartitionChoice::whole(text));
        };
        let number = |number: &str| number.trim().parse().ok().filter(|number: &i32| *number >= 0);
        let partitions = partitions.split(',').map(number).collect::<Option<Vec<_>>>();
        let partitions =
            partitions.ok_or("expected a topic, or a topic with partitions such as orders:0,1")?;
        Ok(PartitionChoice { topic: topic.to_owned(), partitions })
    }
}

/// The leaders of the chosen partitions.
pub async fn leaders(
    cluster: &mut ClusterClient,
    chosen: &[PartitionChoice],
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    let names: BTreeSet<String> = chosen.iter().map(|choice| choice.topic.clone()).collect();
    let mut leaders = vec![];
    for mut topic in cluster.topics(&names.into_iter().collect::<Vec<_>>()).await? {
        let choices: Vec<_> = chosen.iter().filter(|choice| choice.topic == topic.name).collect();
        if choices.iter().all(|choice| !choice.partitions.is_empty()) {
            let wanted: BTreeSet<i32> = choices.iter().flat_map(|choice| choice.partitions.clone()).collect();
            let exists = |index: &&i32| topic.partitions.iter().any(|partition| partition.index == **index);
            if let Some(missing) = wanted.iter().find(|index| !exists(index)) {
                let subject = format!("partition {}-{missing}", topic.name);
                ClientError::check(&subject, ErrorCode::UnknownTopicOrPartition.code(), None)?;
            }
            topic.partitions.retain(|partition| wanted.contains(&partition.index));
        }
        leaders.extend(topic.leaders()?);
    }
    Ok(leaders)
}

/// A record, such as `jobs:0:17`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordPlace {
    pub place: NamedPartition,
    pub offset: i64,
}

impl fmt::Display for RecordPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordPlace { place: (topic, partition), offset } = self;
        write!(f, "{topic}:{partition}:{offset}")
    }
}

impl FromStr for RecordPlace {
    type Err = String;

    fn from_str(text: &str) -> Result<RecordPlace, String> {
        let parse = || {
            let (rest, offset) = text.rsplit_once(':')?;
            let (topic, partition) = rest.rsplit_once(':')?;
            let place = (topic.to_owned(), partition.parse().ok().filter(|partition| *partition >= 0)?);
            Some(RecordPlace { place, offset: offset.parse().ok().filter(|offset| *offset >= 0)? })
        };
        parse().ok_or_else(|| "expected a topic, partition and offset, such as jobs:0:17".to_owned())
    }
}
