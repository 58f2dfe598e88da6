//! A queue in the metadata: its topic, its share group and its schedule topic.

use crate::error::{SqsCode, SqsError, SqsResult};
use config::{
    GroupSetting, Overrides, RedrivePolicy, Scope, TopicSetting, TypedKey, has_share_settings,
    schedule_target,
};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, TopicImage};
use std::sync::Arc;
use std::time::Duration;

/// URLs and ARNs need one. That of a request is ignored.
pub(crate) const ACCOUNT: &str = "123456789012";
pub const DELAY: &str = GroupSetting::SQS_DELAY_MS.name;
pub(crate) const MAX_SIZE: &str = GroupSetting::SQS_MAX_MESSAGE_BYTES.name;
/// The attributes for sending, as settings of a group and of the topic.
const FOR_SENDING: [(&str, &str); 2] = [
    (DELAY, TopicSetting::QUEUE_SQS_DELAY_MS.name),
    (MAX_SIZE, TopicSetting::QUEUE_SQS_MAX_MESSAGE_BYTES.name),
];
pub(crate) const VISIBILITY_TIMEOUT: &str = GroupSetting::SQS_VISIBILITY_TIMEOUT_MS.name;
pub const WAIT: &str = GroupSetting::SQS_WAIT_MS.name;

/// A broker, and partitions of a topic that it leads.
pub(crate) type LeaderPartitions = (i32, Vec<i32>);

#[derive(Clone)]
pub(crate) struct SqsQueue {
    pub topic: Arc<TopicImage>,
    pub topic_settings: Arc<Overrides>,
    pub group: String,
    group_settings: Arc<Overrides>,
    /// The client has named the group instead of the topic.
    has_group_name: bool,
    /// `None` if the topic no longer lists that group.
    polled: Option<PolledGroup>,
}

/// The group from which SQS clients receive under the topic's name. Its attributes for sending apply, unless the topic
/// has its own.
#[derive(Clone)]
struct PolledGroup {
    name: String,
    settings: Arc<Overrides>,
}

/// The listed groups whose settings show them to be share groups. Starting another one as a share group could lock out
/// its consumers.
pub fn share_groups<'a>(
    image: &'a MetadataImage,
    topic: &str,
) -> impl Iterator<Item = (&'a str, &'a Arc<Overrides>)> + use<'a> {
    image
        .configs
        .queue_groups(topic)
        .filter_map(|group| Some((group, image.configs.of(&ConfigResource::group(group))?)))
        .filter(|(_, own)| has_share_settings(own))
}

/// The setting of the topic for a group's attribute for sending.
pub(crate) fn topic_key(group_key: &str) -> Option<&'static str> {
    FOR_SENDING.into_iter().find(|(key, _)| *key == group_key).map(|(_, key)| key)
}

pub fn missing(name: &str, why: &str) -> SqsError {
    SqsCode::QueueDoesNotExist.because(format!("queue {name} does not exist{why}"))
}

impl SqsQueue {
    /// The queue with the name of a topic.
    pub fn find(image: &MetadataImage, name: &str) -> SqsResult<SqsQueue> {
        let topic = image.topics.by_name(name).ok_or_else(|| missing(name, ""))?;
        let polled =
            share_groups(image, name).find(|(group, _)| image.configs.polled_group(name) == Some(group));
        let (group, settings) = polled.or_else(|| share_groups(image, name).next()).ok_or_else(|| {
            missing(name, ": to give the topic of this name a share group, run drave queue create")
        })?;
        let topic_settings =
            image.configs.of(&ConfigResource::topic(name)).ok_or_else(|| missing(name, ""))?.clone();
        Ok(SqsQueue {
            topic: topic.clone(),
            topic_settings,
            group: group.to_owned(),
            group_settings: settings.clone(),
            has_group_name: false,
            polled: polled
                .map(|(name, settings)| PolledGroup { name: name.into(), settings: settings.clone() }),
        })
    }

    /// A share group of a topic, under the group's name.
    pub fn of_group(image: &MetadataImage, topic: &str, group: &str) -> Option<SqsQueue> {
        let (_, settings) = share_groups(image, topic).find(|(listed, _)| *listed == group)?;
        let whole = SqsQueue::find(image, topic).ok()?;
        Some(SqsQueue {
            group: group.to_owned(),
            group_settings: settings.clone(),
            has_group_name: true,
            ..whole
        })
    }

    /// The same queue in newer metadata.
    pub fn renewed(&self, image: &MetadataImage) -> SqsResult<SqsQueue> {
        if !self.has_group_name() {
            return SqsQueue::find(image, self.topic_name());
        }
        SqsQueue::of_group(image, self.topic_name(), &self.group).ok_or_else(|| missing(&self.group, ""))
    }

    /// Likewise, for work on the group.
    pub(crate) fn renewed_with_group(&self, image: &MetadataImage) -> SqsResult<SqsQueue> {
        self.renewed(image)?.with_group()
    }

    /// The name by which the client knows it.
    pub fn name(&self) -> &str {
        if self.has_group_name() { &self.group } else { self.topic_name() }
    }

    pub fn topic_name(&self) -> &str {
        &self.topic.name
    }

    pub(crate) fn has_group_name(&self) -> bool {
        self.has_group_name
    }

    /// Whether the topic's name leads to the same group.
    pub(crate) fn is_polled_group(&self) -> bool {
        self.polled.as_ref().is_some_and(|polled| polled.name == self.group)
    }

    /// Refuses the topic's name if its group has gone: its workers must not take the messages of another one.
    pub(crate) fn with_group(self) -> SqsResult<SqsQueue> {
        if self.has_group_name || self.is_polled_group() {
            return Ok(self);
        }
        Err(SqsCode::UnsupportedOperation.because(format!(
            "the group that served the name {0} was removed: use the name of a group, or choose one with drave topic \
             set {0} {1}=GROUP",
            self.topic_name(),
            TopicSetting::QUEUE_SQS_GROUP.name
        )))
    }

    /// The name under which lists and dead letters show it.
    pub(crate) fn listed_name(&self) -> &str {
        if self.is_polled_group() { self.topic_name() } else { &self.group }
    }

    pub(crate) fn has_other_groups(&self, image: &MetadataImage) -> bool {
        image.configs.queue_groups(self.topic_name()).any(|group| group != self.group)
    }

    /// The value of the header `RECIPIENT` for a message to this group alone.
    pub fn address(&self) -> String {
        format!("{}/{}", self.topic_name(), self.group)
    }

    pub fn is_fifo(&self) -> bool {
        config::is_fifo(&self.topic_settings)
    }

    /// A setting of the group.
    pub fn setting<T>(&self, key: TypedKey<T>) -> T {
        key.of(&*self.group_settings)
    }

    pub fn delay(&self) -> Duration {
        Duration::from_millis(self.number(DELAY) as u64)
    }

    /// A numeric setting in its own unit, or 0 if it has no limit.
    pub fn number(&self, key: &str) -> usize {
        let own = match topic_key(key) {
            Some(of_topic) => {
                self.topic_settings.get(of_topic).or_else(|| self.polled.as_ref()?.settings.get(key))
            }
            None => self.group_settings.get(key),
        };
        let value = own.map(|own| own.trim()).or_else(|| config::keys::find(Scope::Group, key)?.default);
        value.and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// The group's own value, or else an empty text.
    pub fn text(&self, key: &str) -> &str {
        self.group_settings.get(key).map_or("", |value| value.trim())
    }

    pub fn redrive_policy(&self) -> Option<RedrivePolicy> {
        RedrivePolicy::of(&self.group_settings)
    }

    pub(crate) fn schedule_name(&self) -> String {
        config::sqs_schedule_name(self.topic_name())
    }

    /// `None` also if the topic of that name has another purpose.
    pub fn schedule(&self, image: &MetadataImage) -> Option<Arc<TopicImage>> {
        let topic = image.topics.by_name(&self.schedule_name())?;
        let target = schedule_target(image.configs.of(&ConfigResource::topic(&topic.name))?)?;
        (target == self.topic_name()).then(|| topic.clone())
    }
}

pub(crate) fn arn_of(queue: &str) -> String {
    format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{queue}")
}

pub(crate) fn name_in_url(url: &str) -> &str {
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
