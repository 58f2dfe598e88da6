//! `drave.share.priority`: the ratio in which a share group gets records from its topics.

use super::check::split_list;
use std::collections::BTreeMap;

/// The weights of some topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPriorities(BTreeMap<String, u32>);

/// A topic with this weight still leaves every hundredth turn to another one.
const MAX_WEIGHT: u32 = 100;

impl TopicPriorities {
    /// Parses `urgent:2,normal:1`.
    pub(super) fn parse(text: &str) -> Option<TopicPriorities> {
        let mut weights = BTreeMap::new();
        for item in split_list(text) {
            let (topic, weight) = item.split_once(':')?;
            let weight = weight.trim().parse().ok().filter(|weight| (1..=MAX_WEIGHT).contains(weight))?;
            let is_repeated = weights.insert(topic.trim().to_owned(), weight).is_some();
            if is_repeated || topic.trim().is_empty() {
                return None;
            }
        }
        Some(TopicPriorities(weights))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `None` if the topic is not in the list.
    pub fn weight(&self, topic: &str) -> Option<u32> {
        self.0.get(topic).copied()
    }
}
