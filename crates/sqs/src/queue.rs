//! A queue in the metadata: its topic, its share group and its schedule topic.

use crate::error::{SqsCode, SqsError, SqsResult};
use config::{
    GroupSetting, Overrides, QUEUE_GROUPS, RedrivePolicy, Scope, TypedKey, has_share_settings,
    schedule_target,
};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, TopicImage};
use std::sync::Arc;

/// URLs and ARNs need one. That of a request is ignored.
pub(crate) const ACCOUNT: &str = "123456789012";
pub const DELAY: &str = GroupSetting::SQS_DELAY_MS.name;
pub(crate) const MAX_SIZE: &str = GroupSetting::SQS_MAX_MESSAGE_BYTES.name;
pub(crate) const FOR_SENDING: [&str; 2] = [DELAY, MAX_SIZE];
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
    /// Set if the client has named the group instead of the topic.
    first: Option<FirstGroup>,
}

/// The group that SQS clients reach under the topic's name. It has the attributes for sending.
#[derive(Clone)]
struct FirstGroup {
    name: String,
    settings: Arc<Overrides>,
}

pub fn listed_groups<'a>(image: &'a MetadataImage, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let listed = image.configs.get(&ConfigResource::topic(topic), QUEUE_GROUPS).unwrap_or_default();
    listed.split(',').map(str::trim).filter(|group| !group.is_empty())
}

/// The listed groups whose settings show them to be share groups. Starting another one as a share group could lock out
/// its consumers.
pub fn share_groups<'a>(
    image: &'a MetadataImage,
    topic: &str,
) -> impl Iterator<Item = (&'a str, &'a Arc<Overrides>)> + use<'a> {
    listed_groups(image, topic)
        .filter_map(|group| Some((group, image.configs.of(&ConfigResource::group(group))?)))
        .filter(|(_, own)| has_share_settings(own))
}

pub fn missing(name: &str, why: &str) -> SqsError {
    SqsCode::QueueDoesNotExist.because(format!("queue {name} does not exist{why}"))
}

impl SqsQueue {
    /// The queue with the name of a topic.
    pub fn find(image: &MetadataImage, name: &str) -> SqsResult<SqsQueue> {
        let topic = image.topics.by_name(name).ok_or_else(|| missing(name, ""))?;
        let (group, settings) = share_groups(image, name).next().ok_or_else(|| {
            missing(name, ": to give the topic of this name a share group, run drave queue create")
        })?;
        let topic_settings =
            image.configs.of(&ConfigResource::topic(name)).ok_or_else(|| missing(name, ""))?.clone();
        Ok(SqsQueue {
            topic: topic.clone(),
            topic_settings,
            group: group.to_owned(),
            group_settings: settings.clone(),
            first: None,
        })
    }

    /// A share group of a topic, under the group's name.
    pub fn of_group(image: &MetadataImage, topic: &str, group: &str) -> Option<SqsQueue> {
        let (_, settings) = share_groups(image, topic).find(|(listed, _)| *listed == group)?;
        let whole = SqsQueue::find(image, topic).ok()?;
        let first = Some(FirstGroup { name: whole.group, settings: whole.group_settings });
        Some(SqsQueue { group: group.to_owned(), group_settings: settings.clone(), first, ..whole })
    }

    /// The same queue in newer metadata.
    pub fn renewed(&self, image: &MetadataImage) -> SqsResult<SqsQueue> {
        if !self.has_group_name() {
            return SqsQueue::find(image, self.topic_name());
        }
        SqsQueue::of_group(image, self.topic_name(), &self.group).ok_or_else(|| missing(&self.group, ""))
    }

    /// The name by which the client knows it.
    pub fn name(&self) -> &str {
        if self.has_group_name() { &self.group } else { self.topic_name() }
    }

    pub fn topic_name(&self) -> &str {
        &self.topic.name
    }

    pub(crate) fn has_group_name(&self) -> bool {
        self.first.is_some()
    }

    /// Whether the topic's name leads to the same group.
    pub(crate) fn is_first_group(&self) -> bool {
        self.first.as_ref().is_none_or(|first| first.name == self.group)
    }

    /// The name under which lists and dead letters show it.
    pub(crate) fn listed_name(&self) -> &str {
        if self.is_first_group() { self.topic_name() } else { &self.group }
    }

    pub(crate) fn has_other_groups(&self, image: &MetadataImage) -> bool {
        listed_groups(image, self.topic_name()).any(|group| group != self.group)
    }

    /// The value of the header `RECIPIENT` for a message to this group alone.
    pub fn address(&self) -> String {
        format!("{}/{}", self.topic_name(), self.group)
    }

    pub fn is_fifo(&self) -> bool {
        config::is_fifo(&self.topic_settings)
    }

    pub fn setting<T>(&self, key: TypedKey<T>) -> T {
        key.of(self.settings_with(key.name))
    }

    /// A numeric setting in its own unit, or 0 if it has no limit.
    pub fn number(&self, key: &str) -> usize {
        let key = config::keys::find(Scope::Group, key);
        let value = key
            .and_then(|key| self.settings_with(key.name).get(key.name).map(|own| own.trim()).or(key.default));
        value.and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    fn settings_with(&self, key: &str) -> &Overrides {
        let first = self.first.as_ref().filter(|_| FOR_SENDING.contains(&key));
        first.map_or(&self.group_settings, |it| &it.settings)
    }

    /// The group's own value, or else an empty text.
    pub fn text(&self, key: &str) -> &str {
        self.group_settings.get(key).map_or("", |value| value.trim())
    }

    pub fn redrive_policy(&self) -> Option<RedrivePolicy> {
        RedrivePolicy::of(&self.group_settings)
    }

    pub(crate) fn schedule_name(&self) -> String {
        client::sqs_schedule_name(self.topic_name())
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
