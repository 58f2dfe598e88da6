//! Errors of the log.

use std::io;

use thiserror::Error;

use crate::batch::{BatchError, BuildError, RecordError};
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
    /// Bytes that recovery must not remove (an older format), or that a later read could not parse.
    #[error("segment is unreadable at byte {at}: {source}")]
    Unreadable { at: u64, source: BatchError },
    /// Durable data is corrupt. Detected only in segments that recovery scans: the one with the recovery point, and
    /// those without indexes. Headers are checked there, not CRCs. A file that is too short is not corrupt: the log
    /// ends there.
    #[error(
        "segment {segment} is corrupt at byte {at}, below the recovery point; nothing was truncated: {source}"
    )]
    Damaged { segment: Offset, at: u64, source: BatchError },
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
            ScanError::Io(e) => LogError::Io(e),
            ScanError::Broken { at, source } => LogError::Unreadable { at, source },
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
    #[error(transparent)]
    Malformed(#[from] BatchError),
    #[error(transparent)]
    Records(#[from] RecordError),
    #[error(transparent)]
    Io(#[from] io::Error),
}
