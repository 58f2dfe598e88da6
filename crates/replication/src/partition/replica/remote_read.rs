//! Reads below the local log start offset.
//!
//! They never wait. Until the records are downloaded, they fail with OFFSET_MOVED_TO_TIERED_STORAGE, and the caller
//! repeats them after [`Downloads::progress`]. Clients never see that code.

use super::{ConsumerRead, Isolation, ReadRecords, Replica};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use std::ops::Range;
use storage::disk::FileSlice;
use storage::log::ReadEnd;
use tiered::{Downloads, RemoteBatches, RemoteMiss, RemoteView};

impl Replica {
    /// Must be called before the read whose download is awaited. `None` if the partition uses no object store.
    pub fn downloads(&self) -> Option<Downloads> {
        self.remote_log().map(|log| log.store.downloads())
    }

    pub(super) fn with_remote<T>(
        &self,
        read: impl FnOnce(RemoteView<'_>) -> Result<T, RemoteMiss>,
    ) -> Result<T, ErrorCode> {
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        let offsets = self.published_offsets();
        if self.is_compacted() && tier.log.forget_if_stale(offsets.leads.then_some(offsets.leader_epoch)) {
            tier.has_work.notify_one();
        }
        tier.log.view().and_then(read).map_err(|miss| match miss {
            RemoteMiss::Pending => ErrorCode::OffsetMovedToTieredStorage,
            RemoteMiss::Failed => {
                // A follower may not know yet that the object has been replaced.
                tier.has_work.notify_one();
                // Unlike OFFSET_OUT_OF_RANGE, this does not make consumers reset their position.
                ErrorCode::KafkaStorageError
            }
        })
    }

    /// Completes `found` with the first remote records of a consumer's read.
    pub(super) fn read_remote(
        &self,
        mut read: ConsumerRead,
        offsets: Range<Offset>,
        mut found: ReadRecords,
    ) -> Result<ReadRecords, ErrorCode> {
        found.aborted = (read.isolation == Isolation::ReadCommitted).then(Vec::new);
        if offsets.is_empty() || (read.max_bytes == 0 && !read.at_least_one) {
            return Ok(found);
        }
        let downloads = self.downloads();
        match self.with_remote(|remote| remote.read(offsets.clone(), read.max_bytes)) {
            Err(ErrorCode::OffsetMovedToTieredStorage) => found.awaited = downloads,
            Err(code) => return Err(code),
            Ok(None) => {
                // The epoch has been checked, and may end within the gap.
                (read.wanted.offset, read.wanted.last_epoch) = (offsets.end, LeaderEpoch::NONE);
                return self.read(read);
            }
            Ok(Some(batches)) if batches.bytes.len() > read.max_bytes && !read.at_least_one => {
                found.stop = ReadEnd::Bytes
            }
            Ok(Some(RemoteBatches { bytes, end_offset, aborted })) => {
                if let Some(listed) = &mut found.aborted {
                    listed.extend(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)));
                }
                found.slices.push(FileSlice::loaded(bytes));
                (found.consumed, found.stop) = ((end_offset - offsets.start) as u64, ReadEnd::Segment);
            }
        }
        Ok(found)
    }
}
