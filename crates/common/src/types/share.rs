//! The progress of a share group in one partition (KIP-932), as the share coordinator keeps it and the partition's
//! leader uses it. Nodes send each other these types, so that their fields are final.

use super::{LeaderEpoch, Offset, TopicPartition};
use serde::{Deserialize, Serialize};
use std::fmt;
use storage::kafka_uuid;

/// An acknowledgement type that only Drave has, far above those of Kafka: the group gets a finished record again.
pub const REOPEN: i8 = 100;
/// Another one: a dead-lettered record can no longer return, and a queue does not retain it.
pub const DISCARD: i8 = 101;
/// Another one, which changes nothing: the response lists the dead-lettered records that can return.
pub const LIST_GIVEN_UP: i8 = 102;

/// The progress of a share group or consumer group in a partition of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueProgress {
    /// The group has finished all records below this offset.
    pub finished: Offset,
    /// The leader epoch to whose log `finished` refers (KIP-320), if it is known.
    pub epoch: Option<LeaderEpoch>,
    /// The first record whose dead letter does not contain it.
    pub retained: Option<Offset>,
}

/// A partition as one share group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SharePartitionKey {
    pub group: String,
    pub partition: TopicPartition,
}

/// The state of a share partition. In a write, `batches` has only the batches that changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareState {
    /// The group epoch in which the group coordinator last set the start offset. Fences older writes.
    pub state_epoch: i32,
    /// Fences the writes of earlier leaders of the partition.
    pub leader_epoch: LeaderEpoch,
    /// Every record below it is finished. `None` until the first ShareFetch, which applies `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// Finished records from `start_offset` on. -1 if unknown.
    pub delivery_complete_count: i32,
    /// In ascending order, without overlap. Records between them have not been delivered.
    pub batches: Vec<ShareStateBatch>,
}

/// The state of a share partition without its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateSummary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Option<Offset>,
    /// Finished records from `start_offset` on. -1 if unknown.
    pub delivery_complete_count: i32,
    /// Records whose dead letters are not written yet.
    pub archiving: i64,
}

/// Consecutive records with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateBatch {
    pub first: Offset,
    pub last: Offset,
    pub state: StoredDeliveryState,
    pub delivery_count: i16,
}

/// The states that outlive the leader. An acquired record is saved in its state before, and a lease separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredDeliveryState {
    Available,
    Acknowledged,
    /// On its way to the topic for dead letters (KIP-1191).
    Archiving,
    Archived,
}

impl ShareState {
    /// The first unfinished record. The stored start offset passes finished records only with a later write.
    pub fn finished_end(&self) -> Option<Offset> {
        let mut end = self.start_offset?;
        for batch in &self.batches {
            let is_finished =
                matches!(batch.state, StoredDeliveryState::Acknowledged | StoredDeliveryState::Archived);
            if !is_finished || batch.first > end {
                break;
            }
            end = batch.last + 1;
        }
        Some(end)
    }

    /// Forgets the records from `end` on.
    pub fn truncate(&mut self, end: Offset) {
        self.start_offset = self.start_offset.map(|start| start.min(end));
        self.batches.retain(|batch| batch.first < end);
        let mut finished = 0;
        for batch in &mut self.batches {
            batch.last = batch.last.min(end - 1);
            if matches!(batch.state, StoredDeliveryState::Acknowledged | StoredDeliveryState::Archived) {
                finished += batch.last - batch.first + 1;
            }
        }
        self.delivery_complete_count = i32::try_from(finished).unwrap_or(i32::MAX);
    }
}

impl StoredDeliveryState {
    /// The value in Kafka's records.
    pub fn code(self) -> i8 {
        match self {
            StoredDeliveryState::Available => 0,
            StoredDeliveryState::Acknowledged => 2,
            StoredDeliveryState::Archiving => 3,
            StoredDeliveryState::Archived => 4,
        }
    }

    pub fn from_code(code: i8) -> Option<StoredDeliveryState> {
        let all = [Self::Available, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|state| state.code() == code)
    }
}

/// The key of FindCoordinator. Its hash also selects the partition of `__share_group_state`.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TopicPartition { topic, partition } = self.partition;
        write!(f, "{}:{}:{partition}", self.group, kafka_uuid::encode(topic))
    }
}

impl SharePartitionKey {
    /// Parses the text from the right end, because a group id may contain colons (KAFKA-20183).
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok().filter(|partition| *partition >= 0)?;
        let topic = kafka_uuid::decode(parts.next()?)?;
        let group = parts.next().filter(|group| !group.is_empty())?.to_owned();
        Some(SharePartitionKey { group, partition: TopicPartition { topic, partition } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_from_their_right_end() {
        let text = "a:b::dDjXQ22Blu1v6_kD7I5ykg:12";
        let key = SharePartitionKey::parse(text).unwrap();
        assert_eq!((key.group.as_str(), key.partition.partition), ("a:b:", 12));
        assert_eq!(key.to_string(), text);
        for invalid in ["", "a", "a:12", ":dDjXQ22Blu1v6_kD7I5ykg:12", "a:dDjXQ22Blu1v6_kD7I5ykg:-1", "a:b:1"]
        {
            assert_eq!(SharePartitionKey::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn states_have_the_codes_of_kafka() {
        let known = (-128..=127).filter_map(StoredDeliveryState::from_code).map(StoredDeliveryState::code);
        assert_eq!(known.collect::<Vec<_>>(), [0, 2, 3, 4]);
    }
}
