//! Finds the names of deleted topics, whose producers may still address other brokers (`replica::overtaking`).

use super::Reconciler;
use common::types::{Mono, Uuid};
use metadata::MetadataImage;

impl Reconciler {
    pub(super) fn note_deleted_names(
        &self,
        gone: &[Uuid],
        last: &MetadataImage,
        image: &MetadataImage,
        now: Mono,
    ) {
        // A sole broker knows every refusal.
        if image.brokers.iter().all(|broker| broker.id == self.parts.me) {
            return;
        }
        let mut deleted = Vec::from_iter(gone.iter().filter_map(|id| last.topics.by_id(*id)));
        if last.applied.index == 0 {
            // This process has not seen these deletions.
            deleted.extend(image.topics.restorable().map(|restorable| &restorable.topic));
        }
        if !deleted.is_empty() {
            let names = deleted.iter().map(|topic| topic.name.to_string()).collect();
            self.parts.table.refused_batches().topics_deleted(names, now);
        }
    }
}
