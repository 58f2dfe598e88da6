//! Tagged fields of Fetch that only release 0.5.0 uses. Its nodes need no answer to them.

use super::tagged::{COMPACTED_COPY, decode_numbers};
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// No record of a log is superseded by one below `offset`, even if the log ends earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedEnd {
    pub offset: Offset,
    /// That of the record before `offset`. After an unclean election, other records may have these offsets.
    pub epoch: LeaderEpoch,
}

/// In a request: the follower's log ends below its compacted end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialCopy {
    pub compacted: CompactedEnd,
    pub has_open_transaction: bool,
}

/// In a response with compacted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedRecords {
    /// That of the follower's log once it has appended them.
    pub compacted: CompactedEnd,
    /// They lack no tombstone or transaction marker from this offset on.
    pub purged_end: Offset,
}

impl PartialCopy {
    pub fn from_tags(tags: &BTreeMap<i32, Bytes>) -> Option<PartialCopy> {
        let mut numbers = decode_numbers(tags.get(&COMPACTED_COPY)?);
        let compacted =
            CompactedEnd { offset: numbers.next()?, epoch: LeaderEpoch(numbers.next()?.try_into().ok()?) };
        Some(PartialCopy { compacted, has_open_transaction: numbers.next()? != 0 })
    }
}
