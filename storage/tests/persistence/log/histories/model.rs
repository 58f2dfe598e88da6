//! The meaning of a log, from its batches alone. Each batch has one record, and all records have the same key.

use storage::batch::Outcome;
use storage::epochs::LeaderEpoch;
use storage::log::Offset;

#[derive(Clone, Copy, Debug)]
pub struct Batch {
    pub epoch: LeaderEpoch,
    /// `None` for a record.
    pub marker: Option<Outcome>,
    /// Also the value of a record, which distinguishes it from a truncated one at its offset.
    pub timestamp: i64,
}

#[derive(Debug, Default)]
pub struct Model {
    /// By offset.
    pub batches: Vec<Batch>,
    /// The high watermark of the last compaction. No later truncation goes below it.
    pub compacted_below: Offset,
    /// The log start offset.
    pub start: Offset,
    /// The batches below have been reported as durable.
    pub durable_end: Offset,
}

impl Model {
    pub fn end(&self) -> Offset {
        self.batches.len() as Offset
    }

    pub fn last_stable(&self) -> Offset {
        self.batches.iter().rposition(|batch| batch.marker.is_some()).map_or(0, |last| last as Offset + 1)
    }

    pub fn last_epoch(&self) -> LeaderEpoch {
        self.batches.last().map_or(LeaderEpoch(0), |last| last.epoch)
    }

    /// The offset and timestamp of each committed record.
    pub fn committed(&self) -> Vec<(Offset, i64)> {
        let outcome = |offset: Offset| self.batches[offset as usize..].iter().find_map(|batch| batch.marker);
        let records = (0..).zip(&self.batches).filter(|(_, batch)| batch.marker.is_none());
        let committed = records.filter(|(offset, _)| outcome(*offset) == Some(Outcome::Commit));
        let kept = committed.filter(|(offset, _)| *offset >= self.start);
        kept.map(|(offset, batch)| (offset, batch.timestamp)).collect()
    }

    /// The first offset from which a consumer must receive every committed record.
    pub fn first_unreplaced(&self) -> Offset {
        let mut offsets = self.committed().into_iter().map(|(offset, _)| offset);
        offsets.rfind(|offset| *offset < self.compacted_below).unwrap_or(0)
    }

    /// The offset after the last batch of `epoch` or an earlier one.
    pub fn end_of(&self, epoch: LeaderEpoch) -> Offset {
        self.batches.partition_point(|batch| batch.epoch <= epoch) as Offset
    }
}
