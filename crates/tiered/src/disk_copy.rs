//! The state that a head has while it is only the copy of an untiered log, without I/O.
//!
//! No replica relies on such a head, so its leader may begin it again, and may upload open transactions. Before the
//! head serves a tiered log, the leader replaces the objects that are unfit for that, and removes this state.

use crate::head::RemoteSegment;
use crate::object::ObjectId;
use common::types::Offset;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskCopy {
    /// The objects that were uploaded beyond the last stable offset. Their footers lack the transactions that were
    /// aborted afterwards.
    pub unstable: BTreeSet<ObjectId>,
    /// `compacted_end` is that of the first upload, and `seen_end` the highest of all. `None` unless the copy has
    /// begun as that of a compacted log, and is known never to have been cut.
    pub cleaner: Option<CleanerProgress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanerProgress {
    /// The values that the records below this offset have replaced or deleted are gone.
    pub compacted_end: Offset,
    /// The records below this offset may have made the cleaner remove earlier ones.
    pub seen_end: Offset,
}

/// The state of a log before some uploads, during which its cleaner has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadedVersion {
    pub last_stable: Offset,
    /// `None` unless the log is compacted, or once was.
    pub cleaner: Option<CleanerProgress>,
}

impl DiskCopy {
    /// `is_first` is whether the segment begins the copy.
    pub fn add(&mut self, segment: &RemoteSegment, version: UploadedVersion, is_first: bool) {
        if segment.end > version.last_stable {
            self.unstable.insert(segment.id);
        }
        if is_first {
            self.cleaner = version.cleaner;
        }
        if let Some(own) = &mut self.cleaner {
            // Any cut counts: a leader that lacks the end of the copy may itself be an unfinished one.
            let seen_end = version.cleaner.map_or(0, |cleaner| cleaner.seen_end).max(segment.end);
            own.seen_end = own.seen_end.max(seen_end);
        }
    }

    /// Forgets the objects that have left the head.
    pub fn retain(&mut self, segments: &[RemoteSegment]) {
        let ids = segments.iter().map(|segment| segment.id);
        self.unstable = ids.filter(|id| self.unstable.contains(id)).collect();
    }
}
