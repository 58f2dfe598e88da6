//! Wakes a reader of many partitions.

use super::DirtyPartitions;
use std::collections::BTreeSet;
use std::sync::Weak;
use tokio::sync::Notify;

/// Collects the changes of all partitions that one reader subscribes to. The reader gives each partition a number.
#[derive(Debug, Default)]
pub struct ChangeNotifier {
    dirty: DirtyPartitions<usize>,
    wake: Notify,
    inline: Option<Weak<dyn InlineReader>>,
}

/// A reader that the task of an append may run, which takes less time than waking the reader's own task.
pub(crate) trait InlineReader: Send + Sync {
    /// Reads the dirty partitions without waiting. Returns false if the reader has to be woken nevertheless.
    fn read_inline(&self) -> bool;
}

impl ChangeNotifier {
    pub(crate) fn with_inline_reader(reader: Weak<dyn InlineReader>) -> ChangeNotifier {
        ChangeNotifier { inline: Some(reader), ..ChangeNotifier::default() }
    }

    /// Marks the partition dirty and wakes the reader.
    pub fn notify(&self, partition: usize) {
        self.mark_urgent(partition);
        self.wake();
    }

    /// Marks the partition dirty. The caller has to wake the reader.
    pub(super) fn mark_urgent(&self, partition: usize) {
        self.dirty.mark_urgent(partition);
    }

    pub(super) fn wake(&self) {
        self.wake.notify_one();
    }

    /// See [`InlineReader::read_inline`].
    pub(super) fn read_inline(&self) -> bool {
        self.inline.as_ref().and_then(Weak::upgrade).is_some_and(|reader| reader.read_inline())
    }

    /// Marks the partition dirty. The reader sees it at its next [`ChangeNotifier::take_dirty`].
    pub fn mark_dirty(&self, partition: usize) {
        self.dirty.mark_dirty(partition);
    }

    /// Whether there has been a notification since the last [`ChangeNotifier::take_dirty`].
    pub(crate) fn is_notified(&self) -> bool {
        self.dirty.is_urgent()
    }

    /// Waits until [`ChangeNotifier::is_notified`].
    pub async fn changed(&self) {
        while !self.is_notified() {
            self.wake.notified().await;
        }
    }

    /// The partitions that have changed since the last call.
    pub fn take_dirty(&self) -> BTreeSet<usize> {
        self.dirty.take_dirty()
    }

    /// Like [`ChangeNotifier::take_dirty`], in no particular order.
    pub fn drain_dirty(&self) -> impl Iterator<Item = usize> + use<> {
        self.dirty.drain()
    }
}
