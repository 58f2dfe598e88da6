//! Reads for share groups, which select single records.

use super::{Isolation, Replica};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use storage::disk::FileSlice;
use storage::log::{BatchRead, ReadError};

/// The committed batches that a share group wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSelection {
    /// The epoch in which this broker leads. In any other one, the read fails.
    pub epoch: LeaderEpoch,
    pub first: Offset,
    /// The read ends with the batch that contains this offset.
    pub last: Offset,
    /// A first batch of any size is returned.
    pub max_bytes: usize,
    pub isolation: Isolation,
}

impl Replica {
    /// Reads whole batches up to the high watermark, or to the last stable offset.
    pub fn read_batches(&self, wanted: &BatchSelection) -> Result<BatchRead, ErrorCode> {
        self.check_dir()?;
        let offsets = self.published_offsets();
        offsets.check_leader(wanted.epoch)?;
        let below = offsets.readable_end(wanted.isolation);
        let read = self.reader.read_batches(wanted.first, wanted.last, below, wanted.max_bytes as u64);
        let read = match read {
            Err(ReadError::NotLocal { .. }) if wanted.first >= below => Ok(BatchRead::default()),
            Err(ReadError::NotLocal { local_start }) => {
                let end = below.min(local_start);
                match self.with_remote(|remote| remote.read(wanted.first..end, wanted.max_bytes))? {
                    Some(found) => BatchRead::of(FileSlice::loaded(found.bytes), wanted.last, &found.aborted),
                    None => return self.read_batches(&BatchSelection { first: end, ..*wanted }),
                }
            }
            read => read,
        };
        read.map_err(|error| self.read_error(&error))
    }
}
