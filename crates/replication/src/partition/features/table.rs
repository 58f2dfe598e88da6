//! Keeps retention and compaction from removing the records that the topic's Iceberg table still lacks.

use super::ReplicaView;
use common::types::{LeaderEpoch, Offset};
use std::sync::OnceLock;
use std::time::Duration;
use storage::disk::Space;
use storage::sync::Mutex;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct TableHold {
    /// The table's committed end, and the leader epoch of the record before it.
    committed: Option<(Offset, LeaderEpoch)>,
    /// Retention would remove the records below this offset, and has been waiting since this time.
    due: Option<(Offset, Instant)>,
}

#[derive(Clone, Copy)]
pub struct ReplicaTable<'a> {
    hold: &'a OnceLock<Box<Mutex<TableHold>>>,
    replica: ReplicaView<'a>,
}

impl<'a> ReplicaTable<'a> {
    pub(super) fn new(hold: &'a OnceLock<Box<Mutex<TableHold>>>, replica: ReplicaView<'a>) -> Self {
        ReplicaTable { hold, replica }
    }

    pub fn is_enabled(&self) -> bool {
        self.replica.settings.load().has_table
    }

    /// The leader epoch of the record before `end`.
    pub fn epoch_before(&self, end: Offset) -> LeaderEpoch {
        self.replica.reader.view().epochs.epoch_at(end - 1).unwrap_or(LeaderEpoch::NONE)
    }

    /// The offset up to which this log has the same records as a table that ends at `end`, after a record of `epoch`.
    pub fn common_end(&self, end: Offset, epoch: LeaderEpoch) -> Offset {
        let view = self.replica.reader.view();
        end.min(view.end_offset_for_epoch(epoch).map_or(view.log_end_offset, |(_, end)| end))
    }

    /// The table has committed up to this offset and epoch. `None` if it begins again.
    pub fn set_committed(&self, committed: Option<(Offset, LeaderEpoch)>) {
        let mut hold = self.hold.get_or_init(Box::default).lock();
        hold.committed = committed;
        hold.due.take_if(|(due, _)| committed.is_some_and(|(end, _)| *due <= end));
    }

    /// The first record that the table is not known to have.
    pub fn first_needed(&self) -> Offset {
        let committed = self.hold.get().and_then(|hold| hold.lock().committed);
        let end = committed.map_or(0, |(end, epoch)| self.common_end(end, epoch));
        end.max(self.replica.reader.view().log_start_offset)
    }

    /// Records from this offset on must stay, unless the disk needs the space.
    pub(in crate::partition) fn removal_limit(&self, space: &Space) -> Offset {
        if self.is_enabled() && !space.is_tight() { self.first_needed() } else { Offset::MAX }
    }

    /// Like [`ReplicaTable::removal_limit`], for retention that would remove the records below `due_end`.
    pub fn retention_limit(&self, space: &Space, due_end: impl FnOnce() -> Offset) -> Offset {
        let limit = self.removal_limit(space);
        if limit < Offset::MAX {
            let (due_end, mut hold) = (due_end(), self.hold.get_or_init(Box::default).lock());
            let since = hold.due.map_or_else(Instant::now, |(_, since)| since);
            hold.due = (due_end > limit).then_some((due_end, since));
        } else if let Some(hold) = self.hold.get() {
            hold.lock().due = None;
        }
        limit
    }

    /// The time for which retention has been waiting for the table.
    pub fn retention_delay(&self) -> Option<Duration> {
        let (_, since) = self.hold.get()?.lock().due?;
        self.is_enabled().then(|| since.elapsed())
    }
}
