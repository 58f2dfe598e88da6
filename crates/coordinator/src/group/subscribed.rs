//! The topics to which the members of a group subscribe.

use common::types::Uuid;
use metadata::MetadataImage;
use metadata::image::TopicImage;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

/// Approximate memory of a name in a collection, without its text.
pub(crate) const NAME_OVERHEAD_BYTES: usize = 48;

/// The number of members with each name. Its clones share all entries.
pub type NameCounts = RedBlackTreeMapSync<String, usize>;

/// The topics that a member subscribes to by name. Members of a group with equal subscriptions share one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicNames(Arc<BTreeSet<String>>);

impl<T: Into<BTreeSet<String>>> From<T> for TopicNames {
    fn from(names: T) -> Self {
        TopicNames(Arc::new(names.into()))
    }
}

impl Deref for TopicNames {
    type Target = BTreeSet<String>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl TopicNames {
    /// Identifies a subscription among the members of one group, without reading the names.
    pub(super) fn identity(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

/// Its clones share all entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscribedTopics {
    /// The number of different subscriptions and regular expressions with each topic.
    subscribers: NameCounts,
    /// The number of members with each subscription.
    subscriptions: RedBlackTreeMapSync<TopicNames, usize>,
    memory: usize,
    /// The hash of the topics at one entry of the metadata log. Cleared when the subscriptions change.
    hash: Option<(u64, i64)>,
}

impl SubscribedTopics {
    /// Adds the subscription of one member. Returns the copy that the member must keep.
    pub(crate) fn add_member(&mut self, topics: &TopicNames) -> TopicNames {
        let (shared, members) = self.shared(topics);
        if members == 0 {
            self.add(topics);
        }
        self.subscriptions.insert_mut(shared.clone(), members + 1);
        shared
    }

    pub(crate) fn remove_member(&mut self, topics: &TopicNames) {
        let (shared, members) = self.shared(topics);
        if members > 1 {
            self.subscriptions.insert_mut(shared, members - 1);
        } else if self.subscriptions.remove_mut(topics) {
            self.remove(topics);
        }
    }

    /// The group's copy of a subscription, and its number of members.
    fn shared(&self, topics: &TopicNames) -> (TopicNames, usize) {
        let (shared, members) = self.subscriptions.get_key_value(topics).unwrap_or((topics, &0));
        (shared.clone(), *members)
    }

    /// Adds a set of names that takes memory of its own.
    pub fn add(&mut self, topics: &BTreeSet<String>) {
        topics.iter().for_each(|topic| count(&mut self.subscribers, topic, true));
        self.memory += names_size(topics);
        self.hash = None;
    }

    pub fn remove(&mut self, topics: &BTreeSet<String>) {
        topics.iter().for_each(|topic| count(&mut self.subscribers, topic, false));
        self.memory -= names_size(topics);
        self.hash = None;
    }

    /// Approximate memory of the names, in bytes.
    pub fn memory(&self) -> usize {
        self.memory
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.subscribers.contains_key(topic)
    }

    pub fn existing<'a>(&'a self, image: &'a MetadataImage) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.subscribers.keys().filter_map(|name| image.topics.by_name(name))
    }

    /// The result of [`SubscribedTopics::hash`], if it was called for this image.
    pub(crate) fn known_hash(&self, image: &MetadataImage) -> Option<i64> {
        self.hash.filter(|(entry, _)| *entry == image.last_entry).map(|(_, hash)| hash)
    }

    /// See [`topics_hash`].
    pub fn hash(&mut self, image: &MetadataImage) -> i64 {
        if let Some(hash) = self.known_hash(image) {
            return hash;
        }
        let hash = topics_hash(self.existing(image));
        self.hash = Some((image.last_entry, hash));
        hash
    }

    /// Takes over the hash that a copy has computed, unless the copy has other topics.
    pub(crate) fn keep_hash(&mut self, copy: &SubscribedTopics) {
        if self.subscribers.ptr_eq(&copy.subscribers) {
            self.hash = copy.hash;
        }
    }
}

/// A hash of existing topics and their numbers of partitions. The same on every node and in every release, because the
/// log contains it.
pub(crate) fn topics_hash<'a>(topics: impl Iterator<Item = &'a Arc<TopicImage>>) -> i64 {
    let hash = topics.fold(0, |hash, topic| {
        let hash = crc32c::crc32c_append(hash, topic.id.as_bytes());
        crc32c::crc32c_append(hash, &topic.partition_count().to_be_bytes())
    });
    hash.into()
}

/// The ids of those topics that exist.
pub(super) fn topic_ids<'a>(
    names: impl Iterator<Item = &'a String>,
    image: &MetadataImage,
) -> BTreeSet<Uuid> {
    names.filter_map(|name| image.topics.by_name(name)).map(|topic| topic.id).collect()
}

/// Counts one more or one less member with `name`. Ignores an empty name.
pub fn count(counts: &mut NameCounts, name: &str, is_added: bool) {
    let before = counts.get(name).copied().unwrap_or_default();
    let after = if is_added { before + 1 } else { before.saturating_sub(1) };
    match after {
        _ if name.is_empty() => {}
        0 => _ = counts.remove_mut(name),
        after => counts.insert_mut(name.to_owned(), after),
    }
}

/// Approximate memory of keys with their values, in bytes.
pub(crate) fn pairs_size<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> usize {
    pairs.into_iter().map(|(key, value)| 2 * NAME_OVERHEAD_BYTES + key.len() + value.len()).sum()
}

/// Approximate memory of the names of topics, in bytes.
pub(crate) fn names_size(topics: &BTreeSet<String>) -> usize {
    topics.iter().map(|topic| NAME_OVERHEAD_BYTES + topic.len()).sum()
}
