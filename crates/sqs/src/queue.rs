//! A queue in the metadata: its topic, its share group and its schedule topic.

use crate::error::{SqsCode, SqsResult};
use config::{Overrides, QUEUE_GROUPS, RedrivePolicy, group_duration, has_share_settings, schedule_target};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, TopicImage};
use std::sync::Arc;
use std::time::Duration;

/// URLs and ARNs need one. That of a request is ignored.
pub const ACCOUNT: &str = "123456789012";
pub const DELAY: &str = "drave.sqs.delay.ms";
pub const MAX_SIZE: &str = "drave.sqs.max.message.bytes";
pub const VISIBILITY_TIMEOUT: &str = "drave.sqs.visibility.timeout.ms";
pub const WAIT: &str = "drave.sqs.wait.ms";

/// A broker, and partitions of a topic that it leads.
pub type LeaderPartitions = (i32, Vec<i32>);

#[derive(Clone)]
pub struct SqsQueue {
    pub topic: Arc<TopicImage>,
    pub topic_settings: Arc<Overrides>,
    pub group: String,
    group_settings: Arc<Overrides>,
}

pub fn listed_groups<'a>(image: &'a MetadataImage, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let listed = image.configs.get(&ConfigResource::topic(topic), QUEUE_GROUPS).unwrap_or_default();
    listed.split(',').map(str::trim).filter(|group| !group.is_empty())
}

impl SqsQueue {
    /// The group is the first one whose settings show it to be a share group. Starting another one as a share group
    /// could lock out its consumers.
    pub fn find(image: &MetadataImage, name: &str) -> SqsResult<SqsQueue> {
        let missing =
            |why: &str| SqsCode::QueueDoesNotExist.because(format!("queue {name} does not exist{why}"));
        let topic = image.topics.by_name(name).ok_or_else(|| missing(""))?;
        let (group, settings) = listed_groups(image, name)
            .filter_map(|group| Some((group, image.configs.of(&ConfigResource::group(group))?)))
            .find(|(_, own)| has_share_settings(own))
            .ok_or_else(|| {
                missing(": to give the topic of this name a share group, run drave queue create")
            })?;
        let topic_settings =
            image.configs.of(&ConfigResource::topic(name)).ok_or_else(|| missing(""))?.clone();
        Ok(SqsQueue {
            topic: topic.clone(),
            topic_settings,
            group: group.to_owned(),
            group_settings: settings.clone(),
        })
    }

    /// The same queue in newer metadata.
    pub fn renewed(&self, image: &MetadataImage) -> SqsResult<SqsQueue> {
        SqsQueue::find(image, self.name())
    }

    pub fn name(&self) -> &str {
        &self.topic.name
    }

    pub fn is_fifo(&self) -> bool {
        config::is_fifo(&self.topic_settings)
    }

    pub fn setting(&self, key: &str) -> Duration {
        group_duration(Some(&self.group_settings), key).unwrap_or_default()
    }

    /// A setting that is no time.
    pub fn number(&self, key: &str) -> usize {
        self.setting(key).as_millis() as usize
    }

    /// The group's own value, or else an empty text.
    pub fn text(&self, key: &str) -> &str {
        self.group_settings.get(key).map_or("", |value| value.trim())
    }

    pub fn redrive_policy(&self) -> Option<RedrivePolicy> {
        RedrivePolicy::of(&self.group_settings)
    }

    pub fn schedule_name(&self) -> String {
        client::sqs_schedule_name(self.name())
    }

    /// `None` also if the topic of that name has another purpose.
    pub fn schedule(&self, image: &MetadataImage) -> Option<Arc<TopicImage>> {
        let topic = image.topics.by_name(&self.schedule_name())?;
        let target = schedule_target(image.configs.of(&ConfigResource::topic(&topic.name))?)?;
        (target == self.name()).then(|| topic.clone())
    }
}

pub fn arn_of(queue: &str) -> String {
    format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{queue}")
}

pub fn name_in_url(url: &str) -> &str {
    url.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// The name of the queue in an ARN of any region and account.
pub fn name_in(arn: &str) -> Option<&str> {
    match Vec::from_iter(arn.splitn(7, ':'))[..] {
        ["arn", _, "sqs", _, _, name] if !name.is_empty() => Some(name),
        _ => None,
    }
}

pub fn leader_of(topic: &TopicImage, partition: i32) -> Option<i32> {
    Some(topic.partition(partition)?.leader?.0)
}

/// The partitions of each leader, beginning with one that `turn` selects. Omits those that are offline.
pub fn by_leader(topic: &TopicImage, turn: u64) -> Vec<LeaderPartitions> {
    let count = topic.partition_count();
    let first = (turn % count.max(1) as u64) as i32;
    grouped((first..count).chain(0..first).filter_map(|index| Some((leader_of(topic, index)?, index))))
}

/// Keeps the order of the keys and of their items. For few keys.
pub fn grouped<K: PartialEq, T>(items: impl IntoIterator<Item = (K, T)>) -> Vec<(K, Vec<T>)> {
    let mut groups: Vec<(K, Vec<T>)> = vec![];
    for (key, item) in items {
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, group)) => group.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups
}
