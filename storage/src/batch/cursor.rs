//! Reads stored batches for a replay, without I/O.
//!
//! Records are decoded only on demand and only once, so a malformed record is found after those before it were visited.
//! CRCs are not checked here: reads of a log and of a Fetch response verify them.

use bytes::Bytes;
use thiserror::Error;

use super::{
    BatchError, BatchHeader, Batches, EndTxn, Outcome, RawBatch, Record, RecordError, RecordOutlines,
    batches, records,
};

/// Limit for the decompressed records of one batch. Produce applies it too, so a replay can read what was accepted.
pub const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

/// Iterates over the batches of one read. Each entry advances the position, and an error is the last item. A loop that
/// reads again from the position therefore ends, if it stops at an error or an empty read.
#[derive(Debug)]
pub struct BatchCursor {
    input: Input,
    position: i64,
    aborted: Vec<i64>,
}

#[derive(Debug)]
enum Input {
    Bytes(Batches),
    Batches(std::vec::IntoIter<RawBatch>),
    Failed,
}

/// One batch of a log. Match it without a wildcard: each replay decides what each kind means to it.
#[derive(Clone, Debug)]
pub enum CursorEntry {
    /// Records of a producer. Without [`BatchCursor::with_aborted`], a later marker decides on transactional ones.
    Records(StoredBatch),
    /// Records of a transaction that is known to be aborted.
    Aborted(StoredBatch),
    /// The end of a transaction.
    Marker(BatchHeader, Outcome),
    /// Other control records, or a marker that compaction has emptied.
    Control(StoredBatch),
    Unreadable(UnreadableBatch),
}

/// A batch whose records are not decoded yet.
#[derive(Clone, Debug)]
pub struct StoredBatch(RawBatch);

/// The records of a batch cannot be decoded. Its offsets are known, so a replay can continue after it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the batch at offsets {} to {} is unreadable: {error}", header.base_offset, header.last_offset())]
pub struct UnreadableBatch {
    pub header: BatchHeader,
    pub error: RecordError,
}

/// The offsets of the next batch are unknown, so a replay cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CursorError {
    #[error("cannot read from offset {position}: {error}")]
    Malformed { position: i64, error: BatchError },
    #[error("cannot read from offset {position}: the next batch claims offsets {first} to {last}")]
    Offsets { position: i64, first: i64, last: i64 },
}

impl BatchCursor {
    /// `bytes` are the whole batches of a read from offset `from`. The first one may begin earlier.
    pub fn new(bytes: &Bytes, from: i64) -> Self {
        Self { input: Input::Bytes(batches(bytes)), position: from, aborted: vec![] }
    }

    /// Like [`BatchCursor::new`], for a read that is already split into batches.
    pub fn over(batches: Vec<RawBatch>, from: i64) -> Self {
        Self { input: Input::Batches(batches.into_iter()), position: from, aborted: vec![] }
    }

    /// Sets the base offsets of the aborted batches, in ascending order.
    #[must_use]
    pub fn with_aborted(self, aborted: Vec<i64>) -> Self {
        Self { aborted, ..self }
    }

    /// The offset after the last entry.
    pub fn position(&self) -> i64 {
        self.position
    }

    fn advance(&mut self, batch: Result<RawBatch, BatchError>) -> Result<CursorEntry, CursorError> {
        let position = self.position;
        let batch = batch.map_err(|error| CursorError::Malformed { position, error })?;
        let (first, last) = (batch.header.base_offset, batch.header.last_offset());
        if !batch.header.follows(0) || last < position {
            return Err(CursorError::Offsets { position, first, last });
        }
        self.position = batch.header.next_offset();
        if self.aborted.binary_search(&first).is_ok() {
            return Ok(CursorEntry::Aborted(StoredBatch(batch)));
        }
        Ok(CursorEntry::of(batch))
    }
}

impl Iterator for BatchCursor {
    type Item = Result<CursorEntry, CursorError>;

    fn next(&mut self) -> Option<Self::Item> {
        let batch = match &mut self.input {
            Input::Bytes(batches) => batches.next()?,
            Input::Batches(batches) => Ok(batches.next()?),
            Input::Failed => return None,
        };
        Some(self.advance(batch).inspect_err(|_| self.input = Input::Failed))
    }
}

impl CursorEntry {
    /// The entry for a single batch, which is not known to be aborted.
    pub fn of(batch: RawBatch) -> Self {
        let (header, batch) = (batch.header, StoredBatch(batch));
        if !header.attributes.is_control() {
            return Self::Records(batch);
        }
        if !header.attributes.is_transactional() {
            return Self::Control(batch);
        }
        let mut marker = None;
        let visited = batch.visit_while(|record| {
            marker = EndTxn::parse(record);
            false
        });
        match (visited, marker) {
            (Ok(_), Some(marker)) => Self::Marker(header, marker.outcome),
            (Ok(_), None) => Self::Control(batch),
            (Err(unreadable), _) => Self::Unreadable(unreadable),
        }
    }

    #[inline]
    pub fn header(&self) -> &BatchHeader {
        match self {
            Self::Records(batch) | Self::Aborted(batch) | Self::Control(batch) => batch.header(),
            Self::Marker(header, _) | Self::Unreadable(UnreadableBatch { header, .. }) => header,
        }
    }
}

impl StoredBatch {
    #[inline]
    pub fn header(&self) -> &BatchHeader {
        &self.0.header
    }

    /// Calls `each` with the records in order, up to the first malformed one.
    pub fn visit(&self, mut each: impl FnMut(&Record<'_>)) -> Result<(), UnreadableBatch> {
        self.visit_while(|record| {
            each(record);
            true
        })?;
        Ok(())
    }

    /// Like [`StoredBatch::visit`], until `each` returns false. Returns the decompressed size of all records.
    pub fn visit_while(&self, mut each: impl FnMut(&Record<'_>) -> bool) -> Result<usize, UnreadableBatch> {
        let records = records(&self.0, MAX_DECOMPRESSED_BYTES).map_err(|error| self.unreadable(error))?;
        for record in &records {
            match record {
                Ok(ref record) if each(record) => {}
                Ok(_) => break,
                Err(error) => return Err(self.unreadable(error)),
            }
        }
        Ok(records.data().len())
    }

    /// Like [`StoredBatch::visit`], but values appear empty. They take no memory, so the batch may exceed the limit.
    pub fn visit_outlines(&self, mut each: impl FnMut(&Record<'_>)) -> Result<(), UnreadableBatch> {
        let mut visit = || {
            let mut records = RecordOutlines::new(&self.0)?;
            while let Some(record) = records.next_record()? {
                each(&record);
            }
            Ok(())
        };
        visit().map_err(|error| self.unreadable(error))
    }

    #[cold]
    fn unreadable(&self, error: RecordError) -> UnreadableBatch {
        UnreadableBatch { header: self.0.header, error }
    }
}
