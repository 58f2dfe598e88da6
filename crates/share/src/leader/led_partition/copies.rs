//! Delivers redriven records that the log has deleted, from their dead letters.

use super::{DeliveredBatches, DeliveredRecords, FetchOutcome, FetchRoom, Inner, LedPartition};
use crate::leader::session::ShareSession;
use crate::leader::withheld::RecordChecks;
use crate::{AcquireMode, Acquisition, CopiedRecords, OffsetRange};
use bytes::Bytes;
use common::types::ErrorCode;

impl LedPartition {
    pub(super) async fn fetch_copies(
        &self,
        session: &ShareSession,
        room: FetchRoom,
        copies: &CopiedRecords,
        checks: &RecordChecks,
    ) -> Result<FetchOutcome, ErrorCode> {
        let restored = self.letters.clone().restore(self.key.clone(), copies.clone()).await;
        let now = self.clock.mono();
        let inner = &mut *self.inner.lock();
        session.check()?;
        self.note_restored(inner, copies, &restored);
        let Some(state) = inner.state.loaded_mut() else { return Ok(FetchOutcome::Nothing) };
        if restored.is_err() {
            state.copies_unavailable(now);
        }
        let (mut bytes, mut acquired) = (vec![], vec![]);
        for (batch, (offset, _)) in restored.iter().flatten().zip(&copies.offsets) {
            if !bytes.is_empty() && bytes.len() + batch.len() > room.bytes {
                break;
            }
            let withheld = checks.check_records(batch);
            state.postpone(&withheld.held, now);
            // One at a time: the offsets between them are no gaps in the log.
            let acquisition = Acquisition {
                member: &session.member,
                max_records: 1,
                mode: AcquireMode::RecordLimit,
                joins_others: room.joins_others || !acquired.is_empty(),
                read_from: *offset,
                batches: &[OffsetRange::single(*offset)],
                skipped: &withheld.unwanted,
                expired: &withheld.expired,
            };
            for range in state.acquire_for(session.lease, &acquisition, now) {
                bytes.extend_from_slice(batch);
                acquired.push(range);
            }
        }
        let is_isolated = state.is_isolated(&acquired);
        self.wake_task_if_due(inner);
        if acquired.is_empty() {
            return Ok(FetchOutcome::Nothing);
        }
        self.log.count_sent(bytes.len(), &acquired);
        Ok(FetchOutcome::Records(DeliveredRecords {
            batches: DeliveredBatches::Copies(bytes.into()),
            acquired,
            is_isolated,
        }))
    }

    /// Remembers a failure for `drave status`, and skips a record whose dead letter is deleted.
    pub(super) fn note_restored(
        &self,
        inner: &mut Inner,
        copies: &CopiedRecords,
        restored: &Result<Vec<Bytes>, String>,
    ) {
        inner.read_failure = restored.as_ref().err().cloned();
        let Some(state) = inner.state.loaded_mut().filter(|_| restored.as_ref().is_ok_and(Vec::is_empty))
        else {
            return;
        };
        let (group, partition, offset) = (self.group(), self.log.name(), copies.offsets[0].0);
        tracing::warn!(
            group,
            partition,
            offset,
            "skipping a redriven record: it was deleted from the dead-letter topic"
        );
        state.copy_deleted(offset);
        inner.lost_copies += 1;
    }
}
