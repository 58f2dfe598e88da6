//! Errors of the log.

use std::io;

use thiserror::Error;

use crate::batch::{BatchError, BuildError, RecordError};
use crate::disk::is_damaged;
use crate::log::Offset;
use crate::producers::ProducerError;
use crate::segment::scan::ScanError;

/// The log, or a part of it, cannot be opened, written or synced.
#[derive(Debug, Error)]
pub enum LogError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// An earlier write or fsync failed and left the files in an unknown state. Only a new open can determine it.
    #[error("log has failed after an earlier write error: it must be reopened")]
    Failed,
    /// Bytes that recovery must not remove: an older message format.
    #[error("segment is unreadable at byte {at}: {source}")]
    Unreadable { at: u64, source: BatchError },
    /// The operation can be repeated after the repair.
    #[error("a segment is damaged: {0}")]
    Damaged(String),
    #[error("offset {offset} is out of range: the log spans offsets {start} to {end}")]
    OutOfRange { offset: Offset, start: Offset, end: Offset },
}

/// An append was refused. The log is unchanged.
#[derive(Debug, Error)]
pub enum AppendError {
    #[error("batch of {bytes} bytes exceeds the segment size of {limit}")]
    TooLarge { bytes: u64, limit: u64 },
    /// The batches do not continue the follower's log.
    #[error("batch begins at offset {offset}, but the log end offset is {end}")]
    NotNext { offset: Offset, end: Offset },
    #[error(transparent)]
    Malformed(#[from] BatchError),
    #[error(transparent)]
    Producer(#[from] ProducerError),
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The offset exceeds 64 bits.
    #[error("offsets are exhausted")]
    Exhausted,
    #[error(transparent)]
    Log(#[from] LogError),
}

impl From<ScanError> for LogError {
    fn from(error: ScanError) -> LogError {
        match error {
            ScanError::Io(e) if !is_damaged(&e) => LogError::Io(e),
            damage => LogError::Damaged(damage.to_string()),
        }
    }
}

impl From<ScanError> for AppendError {
    fn from(error: ScanError) -> AppendError {
        AppendError::Log(error.into())
    }
}

/// A read failed.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The data is not in memory, and the caller must not block.
    #[error("reading would block on the device")]
    WouldWait,
    /// The offset is below the log start offset or above the log end offset.
    #[error("offset {offset} is out of range: the log spans offsets {start} to {end}")]
    OutOfRange { offset: Offset, start: Offset, end: Offset },
    /// The offset belongs to the log, but is below the local log start offset.
    #[error("the records below offset {local_start} are in object storage")]
    NotLocal { local_start: Offset },
    /// The read can be repeated after the repair.
    #[error("a segment is damaged: {0}")]
    Damaged(String),
    #[error(transparent)]
    Records(#[from] RecordError),
    #[error(transparent)]
    Io(#[from] io::Error),
}
