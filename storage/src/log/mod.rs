//! The log of a partition: segments on disk, one writer, and any number of readers.
//!
//! ```text
//!                 LogWriter (one owner)                 LogReader (clones, any thread)
//!                     │ write, then publish                 │ load
//!                     ▼                                     ▼
//!   segments ──► Arc<LogView>: log start offset, log end offset, segments, bytes of the last one
//! ```
//! A view is published only after the bytes that it covers are written, and covered bytes never change. A truncated
//! segment is closed, and appends go to a new file. A removed segment is renamed and unlinked later. Readers therefore
//! need no lock.

mod active;
mod append;
mod batches;
mod check;
mod compact;
mod config;
mod copy;
mod damage;
mod durable;
mod epoch_file;
mod erase;
mod error;
mod expiry_file;
mod flush;
mod group;
mod invariants;
mod lookup;
mod lost_markers;
pub(crate) mod markers;
mod offset_mark;
mod purged;
mod reader;
mod recover;
mod removed;
mod resume_point;
mod retain;
mod rewrite;
mod roll;
mod segment_list;
mod select;
mod shared;
mod tiered;
mod truncate;
mod truncated;
mod unsynced;
mod view;
mod writer;
mod wrong_epochs;

use std::sync::Arc;

use crate::disk::Disk;
use crate::files::FileCache;

pub use append::{Append, Appended, marker_of};
pub use batches::{BatchRead, ReadBatch};
pub use check::{Finding, LogCheck, check_partition_dir};
pub use compact::{
    BatchCompactor, Compactable, Compacted, CompactionError, CompactionLimits, CompactionRules, OffsetMap,
};
pub use config::LogConfig;
pub use copy::{Copied, CopyError, LogCopy};
pub use damage::{DamageEvent, DamagedRange, StoredRange};
pub use durable::LogCommit;
pub use erase::{ErasureDue, SegmentErasure, erase_below};
pub use error::{AppendError, LogError, ReadError};
pub use lookup::{TimestampedOffset, first_record};
pub use markers::MarkerCheck;
pub use reader::{LogRead, LogReader, ReadEnd};
pub use recover::{JournalReplay, LogCheckpoint, ReplayedDir, ReplicaCheckpoint, stored_segments};
pub use removed::OldFiles;
pub use resume_point::RESUME_POINTS;
pub use retain::Retained;
pub use rewrite::SegmentRewrite;
pub use segment_list::SEGMENT_LIST;
pub use tiered::{RemoteStart, SegmentExtent};
pub use truncated::{CopyKind, CopyState, LogTail, TruncatedRange};
pub use unsynced::{Synced, Unsynced};
pub use view::LogView;
pub use writer::LogWriter;
pub use wrong_epochs::WrongEpochs;

/// The offset of a record.
pub type Offset = i64;

/// The disk and the file cache, which all logs of a broker share.
#[derive(Clone, Debug)]
pub struct LogEnv {
    pub disk: Arc<dyn Disk>,
    pub files: Arc<FileCache>,
}
