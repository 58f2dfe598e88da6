//! Types, and functions for text and host names, for all modules.

mod acl_host;
mod coordinator_partition;
mod error_code;
mod fetch_order;
mod given_up;
mod host_lookup;
mod lag_trend;
mod plural;
mod portable_progress;
mod share;
mod share_leases;
mod share_outcomes;
mod user_groups;

pub use acl_host::{ACTIVATED_ACL_TAG, AclHost, HostRange, unmatchable_acl};
pub use config::{BrokerId, configured_pattern, decode_text, whole_match, without_quotes};
pub use coordinator_partition::coordinator_partition;
pub use error_code::ErrorCode;
pub use fetch_order::{FetchOrder, PartitionTurn};
pub use given_up::{
    GivenUpIndex, GivenUpRange, LetterSpan, LoadedShareState, RedriveSource, ShareHistory, ShareStateChange,
};
pub use host_lookup::look_up;
pub use lag_trend::LagTrend;
pub use plural::counted;
pub use portable_progress::PortableProgress;
pub use share::{
    DISCARD, LIST_GIVEN_UP, QueueProgress, REOPEN, SharePartitionKey, ShareState, ShareStateBatch,
    ShareStateSummary, StoredDeliveryState,
};
pub use share_leases::{LeaseHold, RangeValues, ShareLeases, StoredLease};
pub use share_outcomes::ShareOutcomes;
pub use storage::epochs::LeaderEpoch;
pub use storage::log::Offset;
pub use storage::time::{Mono, Now, Wall};
pub use user_groups::{GROUP_PRINCIPAL, UserGroups};
pub use uuid::Uuid;

use serde::{Deserialize, Serialize};
use std::time::Duration;

storage::integer_newtype! {
    /// The index of the metadata entry that registered a broker's process (KIP-380).
    BrokerEpoch(i64)
}

storage::integer_newtype! {
    /// Increases with each change of a partition's leader, ISR or replicas (KIP-497).
    PartitionEpoch(i32)
}

impl PartitionEpoch {
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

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

/// A partition by the name of its topic.
pub type NamedPartition = (String, i32);

/// A partition by the id of its topic. A new topic with the same name has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    pub topic: Uuid,
    pub partition: i32,
}
