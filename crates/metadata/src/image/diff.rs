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
    /// The changes since `older`.
    pub fn delta_since(&self, older: &TopicsImage) -> TopicsDelta {
        let mut delta = TopicsDelta::default();
        for id in self.touched_since(older) {
            match (older.by_id(id), self.by_id(id)) {
                (Some(old), Some(new)) if Arc::ptr_eq(old, new) => {}
                (_, Some(new)) => delta.changed.push(new.clone()),
                (Some(_), None) => delta.gone.push(id),
                (None, None) => {}
            }
        }
        delta
    }

    /// The topics that have got further partitions, each with its partition count in `older`.
    pub fn grown_since(&self, older: &TopicsImage) -> Vec<(Arc<TopicImage>, i32)> {
        let grown = |topic: Arc<TopicImage>| {
            let before = older.by_id(topic.id)?.partition_count();
            (before < topic.partition_count()).then_some((topic, before))
        };
        self.delta_since(older).changed.into_iter().filter_map(grown).collect()
    }

    /// The names and ids of topics that cannot even be restored any more.
    pub fn lost_since(&self, older: &TopicsImage) -> Vec<(String, Uuid)> {
        let lost = self.touched_since(older).into_iter().filter(|id| !self.is_kept(*id));
        let known = |id| older.by_id(id).or_else(|| Some(&older.restorable_by_id(id)?.topic));
        lost.filter_map(known).map(|topic| (topic.name.clone(), topic.id)).collect()
    }
}
