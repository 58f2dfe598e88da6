//! Reads of a schedule's own log.

use super::deliveries::log_unreadable;
use super::host::ScheduleHost;
use super::progress::ScheduleProgress;
use common::types::{ErrorCode, Offset};
use storage::batch::{BatchCursor, CursorEntry};

/// Bytes per read of new records.
pub(super) const READ_BYTES: u64 = 1 << 20;
/// The first offsets from the end in which the last progress is looked for.
const FIRST_SPAN: Offset = 1_000;

/// The last progress in the log. `None` if nothing was delivered yet, or nothing since the last deletion.
pub(super) async fn last_progress<H: ScheduleHost>(host: &H) -> Result<Option<ScheduleProgress>, ErrorCode> {
    let start = host.log_start();
    let (mut end, mut span) = (host.committed_end()?, FIRST_SPAN);
    while end > start {
        let from = start.max(end - span);
        let mut next = from;
        let mut last = None;
        while next < end {
            let entries = read_entries(host, next, end, READ_BYTES).await?;
            let Some(read) = entries.last().map(|entry| entry.header().next_offset()) else { break };
            last = ScheduleProgress::last_in(&entries, |batch| log_unreadable(host, batch)).or(last);
            next = read;
        }
        if last.is_some() {
            return Ok(last);
        }
        (end, span) = (from, span * 8);
    }
    Ok(None)
}

pub(super) async fn read_entries(
    host: &impl ScheduleHost,
    from: Offset,
    below: Offset,
    max_bytes: u64,
) -> Result<Vec<CursorEntry>, ErrorCode> {
    let cursor = BatchCursor::over(host.read(from, below, max_bytes).await?, from);
    cursor.collect::<Result<_, _>>().map_err(|error| {
        tracing::error!(partition = %host.partition_name(), %error, "cannot read a schedule topic: run drave check");
        ErrorCode::CorruptMessage
    })
}
