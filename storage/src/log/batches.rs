//! Reads that also return the offsets of each batch, for readers that select single records.

use crate::batch::Attributes;
use crate::disk::FileSlice;
use crate::index::AbortedTxn;
use crate::segment::scan::{Scan, ScanError};

use super::Offset;
use super::error::ReadError;
use super::reader::{LogReader, ViewError, read};
use super::select::Wanted;

/// Whole batches of one segment.
#[derive(Clone, Debug, Default)]
pub struct BatchRead {
    /// `None` if there are no batches in the range.
    pub slice: Option<FileSlice>,
    pub batches: Vec<ReadBatch>,
}

/// A batch of a [`BatchRead`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    pub first: Offset,
    pub last: Offset,
    /// The position after the batch, from the start of the slice.
    pub end: usize,
    /// The latest timestamp, in milliseconds since the epoch. -1: none.
    pub newest: i64,
    /// The batch has records of an aborted transaction.
    pub is_aborted: bool,
    /// The batch is a transaction marker or another control batch.
    pub is_control: bool,
}

impl LogReader {
    /// Like [`LogReader::read`], but ends with the batch that contains `last`. The first batch is returned even if it
    /// exceeds `max_bytes`, or begins after `last`.
    pub fn read_batches(
        &self,
        from: Offset,
        last: Offset,
        below: Offset,
        max_bytes: u64,
    ) -> Result<BatchRead, ReadError> {
        let wanted = Wanted { last: Some(last), ..self.for_consumer(from, below, max_bytes, true) };
        self.with_view(|view| {
            let found = read(view, wanted)?;
            let aborted = |from, below| view.aborted_transactions(from, below);
            found.slice.map_or_else(|| Ok(BatchRead::default()), |slice| up_to(slice, last, &aborted))
        })
    }
}

impl BatchRead {
    /// Like [`LogReader::read_batches`], for batches from object storage.
    pub fn of(slice: FileSlice, last: Offset, aborted: &[AbortedTxn]) -> Result<BatchRead, ReadError> {
        Ok(up_to(slice, last, &|_, _| Ok(aborted.to_vec()))?)
    }
}

/// Shortens the slice to the batches up to `last`.
fn up_to(
    mut slice: FileSlice,
    last: Offset,
    aborted_in: &dyn Fn(Offset, Offset) -> Result<Vec<AbortedTxn>, ScanError>,
) -> Result<BatchRead, ViewError> {
    let mut batches = vec![];
    let mut transactional = vec![];
    for found in Scan::new(slice.file.clone(), slice.at, slice.at + slice.len as u64) {
        let found = found?;
        let header = found.header;
        if !batches.is_empty() && header.base_offset > last {
            break;
        }
        if has_transactional_records(header.attributes) {
            transactional.push((batches.len(), header));
        }
        let end = (found.end() - slice.at) as usize;
        batches.push(ReadBatch {
            first: header.base_offset,
            last: header.last_offset(),
            end,
            newest: header.max_timestamp,
            is_aborted: false,
            is_control: header.attributes.is_control(),
        });
        if header.last_offset() >= last {
            break;
        }
    }
    if let (Some((_, first)), Some((_, last))) = (transactional.first(), transactional.last()) {
        let aborted = aborted_in(first.base_offset, last.next_offset())?;
        for (nth, header) in transactional {
            batches[nth].is_aborted = aborted.iter().any(|transaction| transaction.includes(&header));
        }
    }
    slice.len = batches.last().map_or(0, |batch| batch.end);
    Ok(BatchRead { slice: Some(slice), batches })
}

fn has_transactional_records(attributes: Attributes) -> bool {
    attributes.is_transactional() && !attributes.is_control()
}
