//! Parses the batches of the schema log on several threads, in bounded memory.

use bytes::Bytes;
use common::seam;
use common::types::Offset;
use futures_util::future::join_all;
use schema::registry::ParsedSchemaRecord;
use storage::batch::{RawBatch, batches, records};

const THREADS: usize = 2;
/// After decompression.
const MAX_BATCH_BYTES: usize = 64 << 20;
const MAX_BATCH_RECORDS: i32 = 500_000;
/// A thread begins no further batch after so many decompressed bytes.
const THREAD_BUDGET_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct ParsedBatches {
    pub records: Vec<ParsedSchemaRecord>,
    /// The offset after the last parsed batch.
    pub end: Offset,
}

/// Parses the first batches of a chunk, at least one. `None` if a batch is unreadable.
pub(super) async fn parse_chunk(chunk: &Bytes) -> Option<Vec<ParsedBatches>> {
    let batches: Vec<_> = batches(chunk).collect::<Result<_, _>>().ok()?;
    let shares = batches.chunks(batches.len().div_ceil(THREADS).max(1));
    let mut parsing = vec![];
    for share in shares.clone() {
        let share = share.to_vec();
        parsing.push(seam::run_blocking(move || parse(&share)));
    }
    let mut parsed: Vec<_> = join_all(parsing).await.into_iter().collect::<Option<_>>()?;
    let first_incomplete = shares
        .zip(&parsed)
        .position(|(share, part)| share.last().is_some_and(|last| part.end < last.header.next_offset()));
    parsed.truncate(first_incomplete.map_or(THREADS, |nth| nth + 1));
    Some(parsed)
}

fn parse(batches: &[RawBatch]) -> Option<ParsedBatches> {
    let (mut parsed, mut bytes) = (ParsedBatches::default(), 0);
    for batch in batches {
        parsed.end = batch.header.next_offset();
        if batch.header.attributes.is_control() {
            continue;
        }
        if batch.header.count > MAX_BATCH_RECORDS {
            return None;
        }
        let records = records(batch, MAX_BATCH_BYTES).ok()?;
        for record in &records {
            let record = record.ok()?;
            parsed.records.push(ParsedSchemaRecord::new(
                record.offset,
                record.key.unwrap_or_default(),
                record.value,
            ));
        }
        bytes += records.data().len();
        if bytes >= THREAD_BUDGET_BYTES {
            break;
        }
    }
    Some(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;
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

    #[tokio::test]
    async fn parsing_stops_at_the_budget_without_skipping_a_batch() {
        let large = THREAD_BUDGET_BYTES;
        for (sizes, count) in [([1; 4], 4), ([large, 1, 1, 1], 1), ([1, large, large, 1], 3)] {
            let chunk = sizes.into_iter().zip(0..).flat_map(compressed_batch).collect();
            let parsed = parse_chunk(&chunk).await.unwrap();
            let records: usize = parsed.iter().map(|part| part.records.len()).sum();
            assert_eq!((records as Offset, parsed.last().unwrap().end), (count, count), "{sizes:?}");
        }
    }
}
