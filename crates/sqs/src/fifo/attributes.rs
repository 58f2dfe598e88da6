//! The attributes that only FIFO queues have. They are settings of the queue's topic.

use crate::error::{SqsCode, SqsResult};
use config::{FIFO, FIFO_SCOPE, Overrides, TopicSetting};

/// The name, the setting, its default, and its only other value.
type FifoAttribute = (&'static str, &'static str, &'static str, &'static str);

const CONTENT_BASED: FifoAttribute =
    ("ContentBasedDeduplication", TopicSetting::FIFO_CONTENT_DEDUPLICATION_ENABLE.name, "false", "true");
const SCOPE: FifoAttribute = ("DeduplicationScope", FIFO_SCOPE.0, "queue", FIFO_SCOPE.1);
const IS_FIFO: FifoAttribute = ("FifoQueue", FIFO, "false", "true");
const THROUGHPUT: FifoAttribute =
    ("FifoThroughputLimit", TopicSetting::FIFO_THROUGHPUT_LIMIT.name, "perQueue", "perMessageGroupId");
const ALL: [FifoAttribute; 4] = [CONTENT_BASED, SCOPE, IS_FIFO, THROUGHPUT];

/// The FIFO attributes of a request, each with whether it differs from its default.
#[derive(Clone, Default)]
pub(crate) struct FifoAttributes(Vec<(FifoAttribute, bool)>);

/// Whether a topic with these settings has the other value than the default.
pub fn has(topic: &Overrides, (_, key, _, other): FifoAttribute) -> bool {
    topic.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case(other))
}

fn text((_, _, default, other): FifoAttribute, is_set: bool) -> &'static str {
    if is_set { other } else { default }
}

impl FifoAttributes {
    pub fn names() -> [&'static str; 4] {
        ALL.map(|(name, ..)| name)
    }

    /// The attributes of a queue whose topic has these settings. A standard queue has none.
    pub fn of(topic: &Overrides) -> impl Iterator<Item = (&'static str, String)> {
        let present = ALL.into_iter().filter(move |_| has(topic, IS_FIFO));
        present.map(move |attribute| (attribute.0, text(attribute, has(topic, attribute)).to_owned()))
    }

    /// Returns false for any other name. An empty value asks for nothing.
    pub fn add(&mut self, name: &str, value: &str) -> SqsResult<bool> {
        let Some(attribute @ (_, _, default, other)) = ALL.into_iter().find(|(known, ..)| *known == name)
        else {
            return Ok(false);
        };
        let is_set = value.eq_ignore_ascii_case(other);
        if is_set || value.eq_ignore_ascii_case(default) {
            self.0.push((attribute, is_set));
        } else if !value.is_empty() {
            return Err(
                SqsCode::InvalidAttributeValue.because(format!("{name} must be {default} or {other}"))
            );
        }
        Ok(true)
    }

    pub(crate) fn asks_for_fifo(&self) -> bool {
        self.leaves(&Overrides::new(), IS_FIFO)
    }

    /// Whether an attribute differs from its default once these are applied to a topic.
    fn leaves(&self, topic: &Overrides, attribute: FifoAttribute) -> bool {
        self.0.iter().rfind(|(it, _)| *it == attribute).map_or(has(topic, attribute), |(_, is_set)| *is_set)
    }

    /// The name, the setting and the new value of each attribute that would change a topic.
    pub fn changes(&self, topic: &Overrides) -> Vec<(&'static str, &'static str, String)> {
        let changed = ALL.into_iter().filter(|it| self.leaves(topic, *it) != has(topic, *it));
        changed.map(|it| (it.0, it.1, text(it, self.leaves(topic, it)).to_owned())).collect()
    }

    /// Checks them for a queue of the given kind, whose topic has these settings so far.
    pub fn check(&self, is_fifo: bool, topic: &Overrides, has_delay: bool) -> SqsResult<()> {
        let invalid = |why: &str| Err(SqsCode::InvalidAttributeValue.because(why));
        if self.leaves(topic, IS_FIFO) != is_fifo {
            return invalid("FifoQueue cannot be changed: create another queue");
        }
        if let Some(((name, ..), _)) = self.0.iter().find(|(_, is_set)| *is_set && !is_fifo) {
            return Err(
                SqsCode::InvalidAttributeName.because(format!("only a FIFO queue has the attribute {name}"))
            );
        }
        if is_fifo && self.leaves(topic, THROUGHPUT) && !self.leaves(topic, SCOPE) {
            return invalid("FifoThroughputLimit=perMessageGroupId needs DeduplicationScope=messageGroup");
        }
        if is_fifo && has_delay {
            return invalid("Drave does not support DelaySeconds for a FIFO queue");
        }
        Ok(())
    }
}
