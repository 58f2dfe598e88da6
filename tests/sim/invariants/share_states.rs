//! The start offset of a share partition never falls within a state epoch, and its epochs never fall.
//!
//! The log of the share coordinators has each change, in the order in which they took effect.

use super::logs::{MAX_RECORDS_BYTES, between};
use crate::net::Machine;
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset, SharePartitionKey};
use coordinator::machine::CoordinatorRecord;
use coordinator::share::record::ShareStateEvent;
use metadata::controller::SHARE_STATE_TOPIC;
use replication::partition::replica::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::batch::records;

#[derive(Clone, Copy, Debug)]
struct Progress {
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    start_offset: Option<Offset>,
}

/// Checks the log of a partition of `__share_group_state`. Its replicas are equal.
pub fn check(replicas: &[(Machine, Arc<Replica>)]) -> Option<String> {
    let (_, replica) = replicas.first()?;
    if &**replica.topic() != SHARE_STATE_TOPIC {
        return None;
    }
    events(replica).and_then(|events| compare(&events)).err().map(|why| format!("{}: {why}", replica.name()))
}

fn events(replica: &Replica) -> Result<Vec<ShareStateEvent>, String> {
    let offsets = replica.published_offsets();
    let mut events = vec![];
    for batch in between(replica, offsets.log_start, offsets.high_watermark)? {
        for record in &records(&batch, MAX_RECORDS_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let key = Bytes::copy_from_slice(record.key.unwrap_or_default());
            let value = record.value.map(Bytes::copy_from_slice);
            let event = ShareStateEvent::decode(CoordinatorRecord { key, value });
            events.push(event.ok_or_else(|| format!("the record at {} is malformed", record.offset))?);
        }
    }
    Ok(events)
}

fn compare(events: &[ShareStateEvent]) -> Result<(), String> {
    let mut all: BTreeMap<&SharePartitionKey, Progress> = BTreeMap::new();
    for event in events {
        let before = all.get(event.key()).copied();
        let Some(now) = after(before, event) else {
            all.remove(event.key());
            continue;
        };
        let falls = before.is_some_and(|before| {
            (now.state_epoch, now.start_offset) < (before.state_epoch, before.start_offset)
                || now.leader_epoch < before.leader_epoch
        });
        if falls {
            return Err(format!("{} falls from {before:?} to {now:?}", event.key()));
        }
        all.insert(event.key(), now);
    }
    Ok(())
}

/// `None` if there is no state, or if its snapshot was deleted from the log.
fn after(before: Option<Progress>, event: &ShareStateEvent) -> Option<Progress> {
    match event {
        ShareStateEvent::Snapshot(_, snapshot) => Some(Progress {
            state_epoch: snapshot.state.state_epoch,
            leader_epoch: snapshot.state.leader_epoch,
            start_offset: snapshot.state.start_offset,
        }),
        ShareStateEvent::Update(_, update) => before.map(|before| Progress {
            leader_epoch: update.leader_epoch,
            start_offset: update.start_offset.or(before.start_offset),
            ..before
        }),
        ShareStateEvent::Deleted(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{ShareState, TopicPartition, Uuid, Wall};
    use coordinator::share::record::{ShareStateSnapshot, ShareStateUpdate};

    fn key() -> SharePartitionKey {
        let partition = TopicPartition { topic: Uuid::from_u128(7), partition: 0 };
        SharePartitionKey { group: "g".to_owned(), partition }
    }

    fn snapshot(state_epoch: i32, leader_epoch: i32, start_offset: Offset) -> ShareStateEvent {
        let state = ShareState {
            state_epoch,
            leader_epoch: LeaderEpoch(leader_epoch),
            start_offset: Some(start_offset),
            delivery_complete_count: 0,
            batches: vec![],
        };
        let now = Wall::from_unix_ms(0);
        ShareStateEvent::Snapshot(
            key(),
            ShareStateSnapshot {
                history: None,
                last_copy: None,
                outcomes: None,
                leases: Default::default(),
                epoch: 0,
                state,
                created: now,
                written: now,
            },
        )
    }

    fn update(leader_epoch: i32, start_offset: Option<Offset>) -> ShareStateEvent {
        let update = ShareStateUpdate {
            outcomes: None,
            leases: Default::default(),
            given_up: vec![],
            snapshot_epoch: 0,
            leader_epoch: LeaderEpoch(leader_epoch),
            start_offset,
            delivery_complete_count: 0,
            batches: vec![],
        };
        ShareStateEvent::Update(key(), update)
    }

    #[test]
    fn only_a_new_state_begins_earlier() {
        let deleted = ShareStateEvent::Deleted(key());
        let log = [
            snapshot(1, 3, 5),
            update(4, None),
            update(4, Some(8)),
            snapshot(2, 4, 0),
            deleted,
            snapshot(1, -1, 0),
        ];
        assert_eq!(compare(&log), Ok(()));
        assert!(compare(&[snapshot(1, 3, 5), update(3, Some(4))]).is_err());
        assert!(compare(&[snapshot(1, 4, 5), update(3, None)]).is_err());
        assert!(compare(&[snapshot(2, 3, 5), snapshot(1, 3, 5)]).is_err());
    }
}
