//! Parses the batches of the schema log on several threads, in bounded memory.

use common::seam;
use common::types::Offset;
use futures_util::future::join_all;
use schema::registry::ParsedSchemaRecord;
use storage::batch::{BatchCursor, CursorEntry, CursorError, StoredBatch, UnreadableBatch};

const THREADS: usize = 2;
/// A thread begins no further batch after so many decompressed bytes.
const THREAD_BUDGET_BYTES: usize = 2 << 20;
/// At these limits, a thread stops even within a batch, which must then be decompressed again.
const MAX_PARSED_BYTES: usize = 64 << 20;
const MAX_PARSED_RECORDS: usize = if cfg!(test) { 100 } else { 500_000 };

#[derive(Default)]
pub(super) struct ParsedBatches {
    pub records: Vec<ParsedSchemaRecord>,
    pub aborted: Vec<ParsedSchemaRecord>,
    /// The offset at which parsing continues.
    pub end: Offset,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ChunkError {
    #[error(transparent)]
    Cursor(#[from] CursorError),
    #[error(transparent)]
    Batch(#[from] UnreadableBatch),
}

/// Parses the first records from the position of the cursor on.
pub(super) async fn parse_chunk(cursor: BatchCursor) -> Result<Vec<ParsedBatches>, ChunkError> {
    let from = cursor.position();
    let entries: Vec<_> = cursor.collect::<Result<_, _>>()?;
    let shares = entries.chunks(entries.len().div_ceil(THREADS).max(1));
    let mut parsing = vec![];
    for share in shares.clone() {
        let share = share.to_vec();
        parsing.push(seam::run_blocking(move || parse(share, from)));
    }
    let mut parsed: Vec<_> = join_all(parsing).await.into_iter().collect::<Result<_, _>>()?;
    let first_incomplete = shares
        .zip(&parsed)
        .position(|(share, part)| share.last().is_some_and(|last| part.end < last.header().next_offset()));
    parsed.truncate(first_incomplete.map_or(THREADS, |nth| nth + 1));
    Ok(parsed)
}

fn parse(entries: Vec<CursorEntry>, from: Offset) -> Result<ParsedBatches, UnreadableBatch> {
    let (mut parsed, mut bytes) = (ParsedBatches::default(), 0);
    for entry in entries {
        let batch_end = entry.header().next_offset();
        let (end, size) = match entry {
            CursorEntry::Records(batch) => parse_batch(&batch, from, &mut parsed.records)?,
            // Only their ids count.
            CursorEntry::Aborted(batch) => parse_batch(&batch, from, &mut parsed.aborted)?,
            // The leader has told which batches are aborted.
            CursorEntry::Marker(..) | CursorEntry::Control(_) => (batch_end, 0),
            // After skipping a batch, the registry could assign its ids again.
            CursorEntry::Unreadable(batch) => return Err(batch),
        };
        (parsed.end, bytes) = (end, bytes + size);
        if end < batch_end || bytes >= THREAD_BUDGET_BYTES {
            break;
        }
    }
    Ok(parsed)
}

/// Returns the offset at which parsing continues, and the decompressed size of the batch.
fn parse_batch(
    batch: &StoredBatch,
    from: Offset,
    parsed: &mut Vec<ParsedSchemaRecord>,
) -> Result<(Offset, usize), UnreadableBatch> {
    let (mut end, mut bytes) = (batch.header().next_offset(), 0);
    let size = batch.visit_while(|record| {
        if record.offset < from {
            return true;
        }
        let key = record.key.unwrap_or_default();
        parsed.push(ParsedSchemaRecord::new(record.offset, key, record.value));
        bytes += key.len() + record.value.map_or(0, <[u8]>::len);
        let has_room = bytes < MAX_PARSED_BYTES && parsed.len() < MAX_PARSED_RECORDS;
        if !has_room {
            end = end.min(record.offset + 1);
        }
        has_room
    })?;
    Ok((end, size))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use storage::batch::BatchBuilder;
    use storage::compress::Codec;
    use storage::epochs::LeaderEpoch;

    fn compressed_batch((value_bytes, offset): (usize, Offset)) -> Bytes {
        let mut batch = BatchBuilder::new(Codec::Lz4.into());
        batch.push(0, None, Some(&vec![0; value_bytes]), &[]);
        let mut batch = batch.finish().unwrap();
        batch.assign(offset, LeaderEpoch::NONE);
        batch.to_bytes()
    }

    #[test]
    fn a_large_batch_is_parsed_in_steps() {
        let mut batch = BatchBuilder::new(Codec::Lz4.into());
        (0..MAX_PARSED_RECORDS + 3).for_each(|_| batch.push(0, None, None, &[]));
        let (chunk, mut from) = (batch.finish().unwrap().to_bytes(), 0);
        for count in [MAX_PARSED_RECORDS, 3] {
            let parsed = parse(BatchCursor::new(&chunk, from).map(Result::unwrap).collect(), from).unwrap();
            assert_eq!((parsed.records.len(), parsed.end), (count, from + count as Offset));
            from = parsed.end;
        }
    }

    #[tokio::test]
    async fn parsing_stops_at_the_budget_without_skipping_a_batch() {
        let large = THREAD_BUDGET_BYTES;
        for (sizes, count) in [([1; 4], 4), ([large, 1, 1, 1], 1), ([1, large, large, 1], 3)] {
            let chunk: Bytes = sizes.into_iter().zip(0..).flat_map(compressed_batch).collect();
            let parsed = parse_chunk(BatchCursor::new(&chunk, 0)).await.unwrap();
            let records: usize = parsed.iter().map(|part| part.records.len()).sum();
            assert_eq!((records as Offset, parsed.last().unwrap().end), (count, count), "{sizes:?}");
        }
    }
}
