//! The difference between two images. Reconcilers act on it, however many entries lie between them.

use super::topics::{TopicImage, TopicsImage};
use common::types::Uuid;
use std::sync::Arc;

/// Topics that differ between an older and a newer image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsDelta {
    /// New and changed topics, in their newest state.
    pub changed: Vec<Arc<TopicImage>>,
    /// Missing topics. [`TopicsImage::is_deleted`] says whether the log deleted them, and
    /// [`TopicsImage::restorable_by_id`] whether they can be restored.
    pub gone: Vec<Uuid>,
}

impl TopicsImage {
    /// The changes since `older`. Costs a pointer comparison for each topic.
    pub fn delta_since(&self, older: &TopicsImage) -> TopicsDelta {
        let mut delta = TopicsDelta::default();
        for (id, topic) in self.ids() {
            if !older.by_id(id).is_some_and(|old| Arc::ptr_eq(old, topic)) {
                delta.changed.push(topic.clone());
            }
        }
        delta.gone = older.ids().map(|(id, _)| id).filter(|id| self.by_id(*id).is_none()).collect();
        delta
    }

    /// The names and ids of topics that cannot even be restored any more.
    pub fn lost_since(&self, older: &TopicsImage) -> Vec<(String, Uuid)> {
        let existing = older.ids().map(|(_, topic)| topic);
        let known = existing.chain(older.restorable().map(|deleted| &deleted.topic));
        let lost = known.filter(|topic| !self.is_kept(topic.id));
        lost.map(|topic| (topic.name.clone(), topic.id)).collect()
    }
}
