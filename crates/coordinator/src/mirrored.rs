//! A mirror's last copy of a committed offset or of a share group's start offset.
//! Nodes exchange these types as JSON.

use bytes::{Buf, Bytes};
use common::types::{Offset, TopicPartition};
use serde::{Deserialize, Serialize};

const COPIED: u8 = 0;
const SUPERSEDED: u8 = 1;

/// Tells the mirror's own offsets from the progress of local clients, whose commits preserve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastCopy {
    /// The source's offset when the mirror last merged it.
    Copied(Offset),
    /// A failback or a rejoin has given up the local progress, whose output may be discarded. The group can resume
    /// at this offset without skipping input. `None` if the source may never have known the group.
    Superseded(Option<Offset>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPosition {
    pub group: String,
    pub at: TopicPartition,
    pub offset: Offset,
    pub metadata: String,
    pub last_copy: Option<LastCopy>,
    /// The time of the commit or of the last snapshot, in milliseconds since the epoch.
    pub changed_at: i64,
}

impl LastCopy {
    /// The tag in offset commits and in snapshots of share partitions. Kafka ignores it.
    pub(crate) const TAG: u32 = 10_001;

    /// The value is the kind (u8) and the offset (i64), which is -1 for `None`.
    pub(crate) fn encode(self) -> (u32, Bytes) {
        let (kind, offset) = match self {
            LastCopy::Copied(offset) => (COPIED, offset),
            LastCopy::Superseded(offset) => (SUPERSEDED, offset.unwrap_or(-1)),
        };
        (LastCopy::TAG, [&[kind][..], &offset.to_be_bytes()].concat().into())
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<LastCopy> {
        match (bytes.try_get_u8().ok()?, bytes.try_get_i64().ok()?) {
            (COPIED, offset) => Some(LastCopy::Copied(offset)),
            (SUPERSEDED, offset) => Some(LastCopy::Superseded((offset >= 0).then_some(offset))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_final() {
        for (copy, bytes) in [
            (LastCopy::Copied(258), [0, 0, 0, 0, 0, 0, 0, 1, 2]),
            (LastCopy::Superseded(Some(0)), [1, 0, 0, 0, 0, 0, 0, 0, 0]),
            (LastCopy::Superseded(None), [1, 255, 255, 255, 255, 255, 255, 255, 255]),
        ] {
            assert_eq!(copy.encode(), (10_001, Bytes::copy_from_slice(&bytes)));
            assert_eq!((LastCopy::decode(&bytes), LastCopy::decode(&bytes[..8])), (Some(copy), None));
        }
    }
}
