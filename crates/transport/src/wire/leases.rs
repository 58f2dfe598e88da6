//! The private call for leases: locks on the records of a queue that belong to no share session. A lease lasts as long
//! as its holder has asked for, and any connection can end it.

use common::types::Uuid;
use serde::{Deserialize, Serialize};

/// The most records in one request or response.
pub const MAX_RECORDS: usize = 10;
pub const MAX_DURATION_MS: u32 = 12 * 60 * 60 * 1000;
pub const MAX_WAIT_MS: u32 = 20_000;
/// A bit of the holder in [`LeaseAction::Acquire`]: the response to an earlier request of this holder may have been
/// lost. An ordered group then returns the same records.
pub const MAY_REPEAT: u64 = 1 << 62;
/// The header of a record that only one share group of a queue receives, whatever its filter: `TOPIC/GROUP`. A copy of
/// the record in another topic is for all groups.
pub const RECIPIENT: &str = "drave.sqs.recipient";

/// The only group for which a record of this topic is. `None` if it is for all groups.
pub fn recipient<'a>(
    topic: &str,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Option<&'a [u8]> {
    let value = headers.filter(|(name, _)| *name == RECIPIENT.as_bytes()).last()?.1?;
    value.strip_prefix(topic.as_bytes())?.strip_prefix(b"/")
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaseRequest {
    pub group: String,
    pub topic: Uuid,
    /// Records are acquired in this order.
    pub partitions: Vec<i32>,
    pub action: LeaseAction,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LeaseAction {
    /// Locks records that are available now.
    Acquire { holder: u64, max_records: usize, duration_ms: u32 },
    /// Responds once records are available, and locks none.
    Wait { max_ms: u32 },
    /// For records of the first partition.
    Change(Vec<(LeaseReceipt, LeaseChange)>),
    /// Counts the waiting and the locked records.
    Count,
    /// Counts the pending records of a schedule topic.
    CountScheduled,
    /// Skips all committed records without deleting them. For FIFO queues.
    Purge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseChange {
    Accept,
    /// The lease ends so many milliseconds from now.
    EndIn(u32),
}

/// Identifies one delivery of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseReceipt {
    pub partition: i32,
    pub offset: i64,
    /// The leader epoch of the delivery. After an unclean election, another record can have the offset.
    pub epoch: i32,
    pub holder: u64,
}

/// A line of JSON. If records were acquired, a batch with them follows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LeaseResponse {
    /// An error code, or 0, for each change, or else for each partition.
    pub errors: Vec<i16>,
    /// The receipt and the delivery count of each record in the batch.
    pub acquired: Vec<(LeaseReceipt, i16)>,
    /// The time of the first lease of each record, in milliseconds since the epoch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_deliveries: Vec<Option<i64>>,
    pub waiting: i64,
    pub locked: i64,
    /// The time for which the user exceeds `consumer_byte_rate`, and acquires nothing.
    pub throttle_ms: u32,
}
