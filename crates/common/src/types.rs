//! Types, and functions for text and host names, for all modules.

mod coordinator_partition;
mod error_code;
mod given_up;
mod host_lookup;
mod pattern;
mod share;
mod text;

pub use coordinator_partition::coordinator_partition;
pub use error_code::ErrorCode;
pub use given_up::{
    GivenUpIndex, GivenUpRange, LoadedShareState, RedriveSource, ShareHistory, ShareStateChange,
};
pub use host_lookup::look_up;
pub use pattern::{whole_match, without_quotes};
pub use share::{
    DISCARD, LIST_GIVEN_UP, QueueProgress, REOPEN, SharePartitionKey, ShareState, ShareStateBatch,
    ShareStateSummary, StoredDeliveryState,
};
pub use storage::log::Offset;
pub use storage::time::{ExpiryClock, Mono, Now, Wall};
pub use text::{UTF8_MARK, UTF16_MARKS, decode_text, utf16};
pub use uuid::Uuid;

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The id of a broker or controller: `node.id`.
pub type BrokerId = i32;
/// Counts the leaders of a partition. A delayed response is valid only in the epoch in which its request began.
pub type LeaderEpoch = i32;
/// Counts the changes of a partition's leader, ISR and replicas (KIP-497).
pub type PartitionEpoch = i32;

/// A duration of a request, a record or a setting. A negative one counts as zero.
pub fn millis(ms: impl Into<i64>) -> Duration {
    Duration::from_millis(u64::try_from(ms.into()).unwrap_or_default())
}

/// A producer, and the epoch that fences its older instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    pub id: i64,
    pub epoch: i16,
}

/// A partition by the id of its topic. A new topic with the same name has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    pub topic: Uuid,
    pub partition: i32,
}
