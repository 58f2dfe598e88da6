//! Transactions that are open here when the source's log continues after a gap.
//!
//! Compaction may have removed their markers, and the next marker of the same producer would then decide them. The
//! cleaners of Kafka and Drave keep a marker as long as any batch of its transaction is left. So:
//!
//! - If the source still has such a batch after it has sent the gap, the marker was not in the gap.
//! - Otherwise the copied records were aborted, or have been replaced. Either way, no consumer of the source receives
//!   them any more, and an abort marker in the gap hides them here too.

use super::cursor::{CopyFailure, complete_batches};
use super::error::FetcherResult;
use client::{ClusterClient, SourceFetch};
use common::types::{ErrorCode, Offset};
use replication::partition::replica::OpenTransaction;
use std::cmp::Reverse;
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared};

/// The first batch of a response usually answers the question.
const SEARCH_BYTES: i32 = 256 << 10;

/// Whether a marker may be missing from `batches`, which continue a log that ends at `end`.
pub(super) fn may_lack_markers(mut end: Offset, batches: &[Prepared]) -> bool {
    batches.iter().any(|Prepared { header, .. }| {
        std::mem::replace(&mut end, header.next_offset()) < header.base_offset || is_emptied_marker(header)
    })
}

/// Kafka keeps the header of a producer's last marker.
fn is_emptied_marker(header: &BatchHeader) -> bool {
    header.attributes.is_control() && header.count == 0
}

/// The transactions whose copied batches are all gone at the source. `from` names the source's log start offset.
/// `broker` must have sent the gap, because each replica compacts its own log.
pub(super) async fn find_compacted(
    source: &mut ClusterClient,
    broker: i32,
    mut from: SourceFetch<'_>,
    mut open: Vec<OpenTransaction>,
) -> FetcherResult<Result<Vec<OpenTransaction>, CopyFailure>> {
    while let Some(first) =
        open.iter().filter(|it| it.offsets.end > from.offset).map(|it| it.offsets.start).min()
    {
        from.offset = from.offset.max(first);
        let wanted = std::slice::from_ref(&from);
        let found = source.source_batches(broker, wanted, 1..=SEARCH_BYTES, Duration::ZERO).await?.remove(0);
        let batches = match found.map_err(CopyFailure::Source).and_then(|it| complete_batches(&it.records)) {
            Ok(batches) => batches,
            Err(failure) => return Ok(Err(failure)),
        };
        match batches.last().map(|last| last.header.next_offset()) {
            Some(next) if next > from.offset => from.offset = next,
            _ => return Ok(Err(CopyFailure::Source(ErrorCode::OffsetNotAvailable))),
        }
        open.retain(|transaction| !batches.iter().any(|batch| transaction.includes(&batch.header)));
    }
    Ok(Ok(open))
}

/// Aborts the `compacted` transactions in the gaps of `batches`, which continue a log that ends at `end`. Fails if the
/// gaps have too few offsets.
pub(super) fn with_aborts(
    mut end: Offset,
    mut compacted: Vec<OpenTransaction>,
    batches: &[Prepared],
) -> Result<Vec<Prepared>, CopyFailure> {
    let next_batch = |id| batches.iter().position(|batch| batch.header.producer_id == id);
    compacted.sort_by_cached_key(|it| Reverse(next_batch(it.producer.id).unwrap_or(usize::MAX)));
    let (mut all, mut is_after_gap) = (vec![], false);
    for batch in batches {
        let header = &batch.header;
        let abort = |it: OpenTransaction, offset| it.abort_at(offset, header.max_timestamp);
        is_after_gap |= end < header.base_offset;
        for (offset, transaction) in (end..header.base_offset).zip(std::iter::from_fn(|| compacted.pop())) {
            all.push(abort(transaction, offset).map_err(CopyFailure::Local)?);
        }
        all.push(match compacted.pop_if(|it| it.producer.id == header.producer_id) {
            Some(mut transaction) if is_emptied_marker(header) => {
                transaction.producer.epoch = header.producer_epoch;
                abort(transaction, header.base_offset).map_err(CopyFailure::Local)?
            }
            Some(transaction) if is_after_gap => {
                return Err(CopyFailure::Undecided(transaction.offsets.start));
            }
            _ => batch.clone(),
        });
        end = header.next_offset();
    }
    match compacted.pop().filter(|_| is_after_gap) {
        Some(transaction) => Err(CopyFailure::Undecided(transaction.offsets.start)),
        None => Ok(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{LeaderEpoch, ProducerIdAndEpoch};
    use storage::batch::{BatchBuilder, CursorEntry, EndTxn, Outcome, ProducerFields, RawBatch};
    use storage::compress::Compression;

    /// `7 data 12` is a batch of producer 7 at offset 12.
    fn batch(text: &str) -> Prepared {
        let words = Vec::from_iter(text.split(' '));
        let (id, mut data) = (words[0].parse().unwrap(), BatchBuilder::new(Compression::NONE));
        let commit = EndTxn { outcome: Outcome::Commit, coordinator_epoch: LeaderEpoch(0) };
        let commit = commit.batch(id, 0, 1).unwrap();
        let mut batch = match words[1] {
            "Commit" => commit,
            "emptied" => data.finish_as(&commit.header).unwrap(),
            _ => {
                data = data.producer(ProducerFields { id, epoch: 0, base_sequence: 0 }).transactional();
                data.push(1, None, None, &[]);
                data.finish().unwrap()
            }
        };
        batch.header.base_offset = words[2].parse().unwrap();
        batch
    }

    fn describe(batch: &Prepared) -> String {
        let kind = match CursorEntry::of(RawBatch::first(&batch.to_bytes()).unwrap()) {
            CursorEntry::Marker(_, outcome) => format!("{outcome:?}"),
            _ => "data".into(),
        };
        format!("{} {kind} {}", batch.header.producer_id, batch.header.base_offset)
    }

    #[test]
    fn no_marker_after_a_gap_decides_a_transaction_whose_records_are_gone() {
        for (compacted, received, appended) in [
            (&[7][..], "7 data 11, 7 Commit 12", Some("7 Abort 10, 7 data 11, 7 Commit 12")),
            (&[7], "7 Commit 10, 8 data 15", Some("7 Commit 10, 8 data 15")),
            (&[7], "7 data 10, 7 Commit 15", Some("7 data 10, 7 Commit 15")),
            (&[7], "7 emptied 10, 7 data 11", Some("7 Abort 10, 7 data 11")),
            (&[7, 8], "7 data 11, 8 data 13", Some("7 Abort 10, 7 data 11, 8 Abort 12, 8 data 13")),
            (&[], "7 Commit 11", Some("7 Commit 11")),
            (&[7, 8], "7 data 11, 8 Commit 12", None),
            (&[7, 8], "9 data 11", None),
        ] {
            let open = |id: &i64| OpenTransaction {
                producer: ProducerIdAndEpoch { id: *id, epoch: 0 },
                offsets: *id..id + 1,
            };
            let batches = Vec::from_iter(received.split(", ").map(batch));
            assert!(may_lack_markers(10, &batches), "{received}");
            let found = with_aborts(10, compacted.iter().map(open).collect(), &batches).ok();
            let found = found.map(|all| Vec::from_iter(all.iter().map(describe)).join(", "));
            assert_eq!(found.as_deref(), appended, "{received}");
        }
        assert!(!may_lack_markers(10, &["7 data 10", "7 Commit 11"].map(batch)));
    }
}
