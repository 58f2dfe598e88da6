//! Rebuilds the deduplication ids of a new leader from its log.

use super::{FifoIdBudget, LoadedIds, RecentIds, WINDOW};
use crate::partition::replica::{Isolation, Replica};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, Now, Offset, Wall};
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{BatchCursor, CursorEntry, StoredBatch, TimestampType};
use transport::wire::deduplication::StoredMessage;

const READ_BYTES: u64 = 1 << 20;

/// Loads the ids of a FIFO queue that this broker leads, unless it has them. They count towards `budget`, but may
/// exceed it: none is forgotten early.
pub async fn load_fifo_ids(
    replica: &Arc<Replica>,
    budget: &Arc<FifoIdBudget>,
    now: Now,
) -> Result<(), ErrorCode> {
    let fifo = replica.fifo();
    let _turn = fifo.state().loading.lock().await;
    // Outdated ids are dropped here, so the log gains no further id until the new ones are installed.
    if fifo.is_loaded() {
        return Ok(());
    }
    let (epoch, settings) = fifo.term()?;
    let offsets = replica.published_offsets();
    let since = now.wall.minus(WINDOW).unix_ms();
    let mut ids = RecentIds::new(settings.is_by_key, budget.clone());
    let mut from = None;
    // Records above the high watermark count too: this leader is going to commit them.
    while from.is_none_or(|from| from < offsets.log_end) {
        let (replica, mut downloads) = (replica.clone(), replica.downloads());
        let step;
        (ids, step) = seam::run_blocking(move || {
            let step = match from {
                Some(from) => replay(&replica, from..offsets.log_end, &mut ids, now),
                None => replica.at_time(since, Isolation::ReadUncommitted).map(|found| {
                    found.map_or(offsets.high_watermark, |it| it.offset.min(offsets.high_watermark))
                }),
            };
            (ids, step)
        })
        .await;
        match (step, &mut downloads) {
            (Err(ErrorCode::OffsetMovedToTieredStorage), Some(downloads)) => downloads.progress().await,
            (next, _) => from = Some(next?),
        }
    }
    fifo.state().kept.lock().loaded = Some(LoadedIds { epoch, ids });
    if fifo.is_loaded() { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
}

/// Remembers the ids in one read, and returns the offset after it. Blocks.
fn replay(
    replica: &Replica,
    wanted: Range<Offset>,
    ids: &mut RecentIds,
    now: Now,
) -> Result<Offset, ErrorCode> {
    let from = wanted.start.max(replica.published_offsets().log_start);
    let Some(slice) = replica.read_as_coordinator(from, wanted.end.max(from), READ_BYTES)? else {
        return Ok(wanted.end);
    };
    let bytes = Bytes::from(slice.read().map_err(|_| ErrorCode::KafkaStorageError)?);
    let mut cursor = BatchCursor::new(&bytes, from);
    for entry in &mut cursor {
        match entry.map_err(|_| ErrorCode::CorruptMessage)? {
            CursorEntry::Records(batch) => remember(&batch, ids, now)?,
            // Deduplicated records belong to no transaction.
            CursorEntry::Aborted(_)
            | CursorEntry::Marker(..)
            | CursorEntry::Control(_)
            | CursorEntry::Unreadable(_) => {}
        }
    }
    Ok(cursor.position())
}

/// Skips the batches that have bypassed deduplication, such as dead letters, which keep their headers.
fn remember(batch: &StoredBatch, ids: &mut RecentIds, now: Now) -> Result<(), ErrorCode> {
    let header = batch.header();
    let left = WINDOW.saturating_sub(now.wall.since(Wall::from_unix_ms(header.max_timestamp)));
    if header.attributes.timestamp_type() != TimestampType::LogAppendTime
        || header.has_producer_id()
        || left.is_zero()
    {
        return Ok(());
    }
    let visited = batch.visit(|record| {
        if let Some((fingerprint, id)) = ids.identify(record) {
            ids.remember(fingerprint, StoredMessage { offset: record.offset, id }, now.mono.plus(left));
        }
    });
    visited.map_err(|_| ErrorCode::CorruptMessage)
}
