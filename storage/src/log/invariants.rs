//! The invariants of a log writer, which debug builds assert.

use std::sync::Arc;

use super::writer::LogWriter;

impl LogWriter {
    /// Takes constant time, because it runs after each append.
    pub(super) fn assert_invariants(&self) {
        // A failed log may have stopped in the middle of a change.
        if !cfg!(debug_assertions) || self.has_failed() {
            return;
        }
        let end = self.log_end_offset;
        for (name, offset) in [
            ("log start offset", Some(self.log_start_offset)),
            ("recovery point", Some(self.synced_end_offset)),
            ("durable end", Some(self.durable.offset())),
            ("base offset of the active segment", Some(self.active.segment.base_offset())),
            ("start of the latest leader epoch", self.epochs.latest().map(|epoch| epoch.start_offset)),
            ("first unstable offset", self.producers.first_unstable()),
        ] {
            assert!(offset <= Some(end), "the {name}, {offset:?}, is above the log end offset {end}");
        }
        assert!(self.synced_end_offset <= self.durable.offset(), "synced records do not count as durable");
        let is_last = self.segments.last().is_some_and(|last| Arc::ptr_eq(last, &self.active.segment));
        assert!(is_last, "the active segment is not the last one");
        self.assert_segment_order(self.segments.len().saturating_sub(2));
    }

    /// Asserts that base offsets increase from the nth segment on.
    pub(super) fn assert_segment_order(&self, nth: usize) {
        debug_assert!(
            self.has_failed() || self.segments[nth..].is_sorted_by(|a, b| a.base_offset() < b.base_offset()),
            "the segments are out of order"
        );
    }
}
