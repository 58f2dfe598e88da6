//! Appends several batches with one write.

use std::io::IoSlice;

use crate::batch::{HEADER_LEN, Prepared};
use crate::epochs::LeaderEpoch;
use crate::producers::{AppendDecision, AppendOrigin, Producers};
use crate::time::Now;

use super::Offset;
use super::append::{Append, Appended, AppendedBatch};
use super::error::AppendError;
use super::writer::LogWriter;

/// Accepted batches that are not written yet.
struct Group<'a> {
    prepared: Vec<&'a Prepared>,
    batches: Vec<AppendedBatch>,
    /// The state of their producers after them.
    producers: Producers,
    /// The log end offset after them.
    end: Offset,
}

impl LogWriter {
    /// Appends batches of clients like [`LogWriter::append`], but with one write. Each batch is checked as if the
    /// previous ones had been written. Returns the outcomes of the first batches, at least one. The next batch may need
    /// a new segment, and begins the next group.
    ///
    /// After an error none of the batches is appended, and all have failed: the outcome of a duplicate or of a refused
    /// batch may depend on those before it.
    pub fn append_group(
        &mut self,
        batches: &mut [Prepared],
        leader_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Vec<Result<Append, AppendError>>, AppendError> {
        self.check_alive()?;
        let mut outcomes = Vec::with_capacity(batches.len());
        let mut group = Group::new(self.log_end_offset, batches.len());
        for batch in batches {
            let outcome = self.check_next(&mut group, batch, leader_epoch);
            if let Ok(Append::Done(_)) = outcome {
                group.batches.push(AppendedBatch { header: batch.header, marker: None });
                if group.batches.len() > 1 && !self.is_one_segment(&group.batches, now)? {
                    group.batches.pop();
                    break;
                }
                group.accept(batch);
            }
            outcomes.push(outcome);
        }
        if !group.batches.is_empty() {
            self.write_group(&group, now)?;
        }
        Ok(outcomes)
    }

    /// Decides on a batch that follows `group`.
    fn check_next(
        &self,
        group: &mut Group<'_>,
        batch: &mut Prepared,
        leader_epoch: LeaderEpoch,
    ) -> Result<Append, AppendError> {
        group.producers.copy_producer(batch.header.producer_id, &self.producers);
        Ok(match group.producers.check(&batch.header, AppendOrigin::Client)? {
            AppendDecision::Append => {
                let header = self.place(batch, group.end, leader_epoch)?;
                Append::Done(Appended { log_end_offset: header.next_offset(), ..self.done(&header) })
            }
            AppendDecision::Duplicate(first) => {
                Append::Duplicate(Appended { log_end_offset: group.end, ..self.duplicate(first) })
            }
        })
    }

    /// Whether the last of `batches` belongs to the same segment as the others. The first batch of a segment is written
    /// alone, because the age of the segment begins with it.
    fn is_one_segment(&mut self, batches: &[AppendedBatch], now: Now) -> Result<bool, AppendError> {
        Ok(self.active.len() > 0 && !self.must_roll(self.addition(batches), now)?)
    }

    fn write_group(&mut self, group: &Group<'_>, now: Now) -> Result<(), AppendError> {
        let heads: Vec<[u8; HEADER_LEN]> = group.prepared.iter().map(|batch| batch.head()).collect();
        let parts = group.prepared.iter().zip(&heads).flat_map(|(batch, head)| batch.parts(head));
        self.write(&parts.collect::<Vec<IoSlice<'_>>>(), &group.batches, now)
    }
}

impl<'a> Group<'a> {
    fn new(end: Offset, capacity: usize) -> Group<'a> {
        Group {
            prepared: Vec::with_capacity(capacity),
            batches: Vec::with_capacity(capacity),
            producers: Producers::default(),
            end,
        }
    }

    /// Adds a batch that has its offsets.
    fn accept(&mut self, batch: &'a Prepared) {
        self.prepared.push(batch);
        self.producers.apply(&batch.header, None);
        self.end = batch.header.next_offset();
    }
}
