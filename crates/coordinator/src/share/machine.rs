//! The state machine of one `__share_group_state` partition.

use super::config::ShareStateConfig;
use super::counts::{AwaitingRedrive, ShareCounts};
use super::record::{ShareStateEvent, ShareStateSnapshot, ShareStateUpdate, UNKNOWN_COUNT};
use super::{batches, history};
use crate::group::records::STRING_MAX_BYTES;
use crate::machine::{CoordinatorMachine, CoordinatorRecord, Replayed, StepOutput};
use crate::mirrored::{LastCopy, StoredPosition};
use common::types::{
    ErrorCode, GivenUpIndex, GivenUpRange, LeaderEpoch, LoadedShareState, Mono, Now, Offset, QueueProgress,
    ShareHistory, ShareLeases, ShareOutcomes, SharePartitionKey, ShareState, ShareStateChange,
    ShareStateSummary, StoredDeliveryState, TopicPartition, Wall,
};
use std::collections::{BTreeMap, HashMap};

/// The reply to a request, and the events that must be committed before it is sent.
pub(crate) type ShareStateStep<R> = Result<(R, Vec<ShareStateEvent>), ErrorCode>;

/// Its operations change nothing: [`CoordinatorMachine::apply`] does, once the log has the events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareStateMachine {
    updates_per_snapshot: usize,
    partitions: HashMap<SharePartitionKey, StoredShareState>,
    /// The share partitions by the offset of their last snapshot.
    snapshots: BTreeMap<Offset, SharePartitionKey>,
    /// The offset of the last record.
    offset: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredShareState {
    /// The last snapshot with the updates after it.
    snapshot: ShareStateSnapshot,
    /// The offset of that snapshot.
    offset: Offset,
    /// The number of updates after it.
    updates: usize,
}

impl StoredShareState {
    fn next_snapshot(&self, now: Wall) -> ShareStateSnapshot {
        ShareStateSnapshot {
            epoch: self.snapshot.epoch + 1,
            created: now,
            written: now,
            ..self.snapshot.clone()
        }
    }

    /// A leader's totals with the time of the last drop. `None` if they are stored already.
    fn changed_outcomes(&self, written: ShareOutcomes, now: Wall) -> Option<ShareOutcomes> {
        let known = self.snapshot.outcomes.unwrap_or_default();
        let dropped_at = if written.dropped > known.dropped { now.unix_ms() } else { known.dropped_at };
        Some(ShareOutcomes { dropped_at, ..written }).filter(|new| Some(*new) != self.snapshot.outcomes)
    }
}

impl ShareStateMachine {
    pub fn new(config: &ShareStateConfig) -> Self {
        ShareStateMachine {
            updates_per_snapshot: config.updates_per_snapshot,
            partitions: HashMap::new(),
            snapshots: BTreeMap::new(),
            offset: -1,
        }
    }

    /// InitializeShareGroupState: replaces the state. Repeated with the same state epoch it changes nothing, so that a
    /// delayed request cannot undo acknowledgements.
    ///
    /// `seek_epoch` is the present leader epoch of the partition, if this broker knows the partition.
    pub fn initialize(
        &self,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
        seek_epoch: Option<LeaderEpoch>,
        now: Wall,
    ) -> ShareStateStep<()> {
        if key.group.len() > STRING_MAX_BYTES || key.partition.partition < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        let stored = self.partitions.get(&key).map(|stored| &stored.snapshot);
        let (epoch, leader_epoch) = match stored {
            Some(stored) if stored.state.state_epoch > state_epoch => {
                return Err(ErrorCode::FencedStateEpoch);
            }
            Some(stored) if stored.state.state_epoch == state_epoch => return Ok(((), vec![])),
            Some(stored) => (stored.epoch + 1, stored.state.leader_epoch),
            // Kafka has leader epoch 0 until the first read, which is also the epoch of a partition's first leader.
            // That leader could then write its state of a deleted group to a new group with the same name.
            None => (0, LeaderEpoch::NONE),
        };
        let delivery_complete_count = if start_offset.is_some() { 0 } else { UNKNOWN_COUNT };
        let batches = vec![];
        let state = ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, batches };
        let mut history = stored.and_then(|stored| stored.history.clone());
        if seek_epoch.is_some() && state.end() > 0 {
            let unknown = || GivenUpIndex::unknown_below(stored.map_or(0, |stored| stored.state.end()));
            let given_up = history.map_or_else(unknown, |history| history.given_up);
            history = Some(ShareHistory { seek_epoch, given_up });
        }
        let last_copy = stored.and_then(|stored| stored.last_copy).filter(|_| start_offset.is_some());
        let outcomes = stored.and_then(|stored| stored.outcomes);
        let leases = ShareLeases::default();
        let snapshot = ShareStateSnapshot {
            epoch,
            state,
            history,
            last_copy,
            outcomes,
            leases,
            created: now,
            written: now,
        };
        Ok(((), self.events(ShareStateEvent::Snapshot(key, snapshot), now)))
    }

    /// ReadShareGroupState: from now on, only the leader in `leader_epoch` may write.
    pub fn read(
        &self,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
        now: Wall,
    ) -> ShareStateStep<LoadedShareState> {
        let stored = self.stored(&key)?;
        let last_epoch = stored.snapshot.state.leader_epoch;
        if leader_epoch < last_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        let state = ShareState { leader_epoch, ..stored.snapshot.state.clone() };
        let history = stored.snapshot.history.clone();
        if leader_epoch == last_epoch {
            return Ok((LoadedShareState { state, history }, vec![]));
        }
        let update = ShareStateUpdate {
            snapshot_epoch: stored.snapshot.epoch,
            leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            batches: vec![],
            given_up: vec![],
            outcomes: None,
            leases: ShareLeases::default(),
        };
        Ok((LoadedShareState { state, history }, self.update(key, stored, update, now)))
    }

    /// WriteShareGroupState: adds the changes to the state. They must come from the leader that read it last, in its
    /// present state epoch. Kafka also accepts higher epochs. A leader has these only if the group was deleted and
    /// created again since it read the state.
    ///
    /// Only a write that replaces the state moves the start offset back within a state epoch. Only the deadline of its
    /// request keeps an earlier write from moving the offset on again afterwards.
    ///
    /// `outcomes` are totals, so a repeated write counts nothing twice.
    pub fn write(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        now: Wall,
    ) -> ShareStateStep<()> {
        self.write_leased(key, change, outcomes, ShareLeases::default(), now)
    }

    /// The same, with the leases of the records in the batches.
    pub(super) fn write_leased(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
        now: Wall,
    ) -> ShareStateStep<()> {
        let ShareStateChange { state: written, replaces, given_up } = change;
        let stored = self.writable(&key, &written)?;
        if !given_up.iter().all(history::is_valid) || !leases.records.is_valid() {
            return Err(ErrorCode::InvalidRequest);
        }
        let outcomes = outcomes.and_then(|written| stored.changed_outcomes(written, now));
        if replaces {
            let mut snapshot = ShareStateSnapshot { state: written, leases, ..stored.next_snapshot(now) };
            snapshot.change_given_up(&given_up);
            snapshot.outcomes = outcomes.or(snapshot.outcomes);
            return Ok(((), self.events(ShareStateEvent::Snapshot(key, snapshot), now)));
        }
        let state = &stored.snapshot.state;
        // A delayed write counts from a start offset that has moved since.
        let is_delayed = written.start_offset < state.start_offset;
        let newer = if is_delayed { state } else { &written };
        let update = ShareStateUpdate {
            snapshot_epoch: stored.snapshot.epoch,
            leader_epoch: state.leader_epoch,
            start_offset: newer.start_offset,
            delivery_complete_count: newer.delivery_complete_count,
            batches: written.batches,
            given_up,
            outcomes: outcomes.filter(|_| !is_delayed),
            leases,
        };
        Ok(((), self.update(key, stored, update, now)))
    }

    /// DeleteShareGroupState.
    pub fn delete(&self, key: SharePartitionKey, now: Wall) -> ShareStateStep<()> {
        if !self.partitions.contains_key(&key) {
            return Ok(((), vec![]));
        }
        Ok(((), self.events(ShareStateEvent::Deleted(key), now)))
    }

    /// ReadShareGroupStateSummary.
    pub fn summary(&self, key: &SharePartitionKey) -> Option<ShareStateSummary> {
        let state = &self.partitions.get(key)?.snapshot.state;
        let archiving = state.batches.iter().filter(|batch| batch.state == StoredDeliveryState::Archiving);
        Some(ShareStateSummary {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            archiving: archiving.map(|batch| batch.last - batch.first + 1).sum(),
        })
    }

    /// The progress in a queue that begins at `log_start`. The start offset stays behind finished records until the
    /// next write.
    pub fn progress(&self, key: &SharePartitionKey, log_start: Offset) -> Option<QueueProgress> {
        let ShareStateSnapshot { state, history, .. } = &self.partitions.get(key)?.snapshot;
        let end = state.finished_end()?;
        let mut given_up = history.iter().flat_map(|history| history.given_up.within(log_start, end - 1));
        let retained = given_up.find(GivenUpRange::is_retained).map(|range| range.first);
        Some(QueueProgress { finished: end, epoch: state.log_epoch(history.as_ref()), retained })
    }

    pub fn states(&self) -> Vec<(SharePartitionKey, LoadedShareState)> {
        let state = |key: &SharePartitionKey| {
            let ShareStateSnapshot { state, history, .. } = self.partitions.get(key)?.snapshot.clone();
            Some((key.clone(), LoadedShareState { state, history }))
        };
        self.snapshots.values().filter_map(state).collect()
    }

    /// The first unfinished record of each share partition that has a start offset.
    pub fn stored_positions(&self) -> Vec<StoredPosition> {
        let position = |key: &SharePartitionKey| {
            let ShareStateSnapshot { state, last_copy, created, .. } = &self.partitions.get(key)?.snapshot;
            Some(StoredPosition {
                group: key.group.clone(),
                at: key.partition,
                offset: state.finished_end()?,
                metadata: String::new(),
                last_copy: *last_copy,
                changed_at: created.unix_ms(),
            })
        };
        self.snapshots.values().filter_map(position).collect()
    }

    /// Changes nothing else, so the partition's leader can go on writing.
    pub fn remember_copy(
        &self,
        key: SharePartitionKey,
        last_copy: Option<LastCopy>,
        now: Wall,
    ) -> ShareStateStep<()> {
        let Some(stored) = self.partitions.get(&key) else { return Ok(((), vec![])) };
        let snapshot = ShareStateSnapshot { last_copy, ..stored.next_snapshot(now) };
        Ok(((), self.events(ShareStateEvent::Snapshot(key, snapshot), now)))
    }

    pub fn counts(&self, key: &SharePartitionKey, log_start: Offset) -> ShareCounts {
        self.partitions
            .get(key)
            .map(|stored| ShareCounts::of(&stored.snapshot, log_start))
            .unwrap_or_default()
    }

    /// The records that the group has given up. `None` if they are not recorded.
    pub fn given_up(&self, key: &SharePartitionKey) -> Option<Vec<GivenUpRange>> {
        let history = self.partitions.get(key)?.snapshot.history.as_ref()?;
        Some(history.given_up.within(0, Offset::MAX).collect())
    }

    /// The share partitions with dead letters that await a redrive. `letters_start` gives the log start offset of a
    /// partition of a dead-letter topic.
    pub fn dead_lettered(
        &self,
        letters_start: impl Fn(TopicPartition) -> Offset,
    ) -> Vec<(SharePartitionKey, AwaitingRedrive)> {
        let found = self.snapshots.values().filter_map(|key| {
            let found = AwaitingRedrive::of(&self.partitions.get(key)?.snapshot, &letters_start);
            (found != AwaitingRedrive::default()).then(|| (key.clone(), found))
        });
        found.collect()
    }

    /// Only the known numbers of [`ShareStateMachine::dead_lettered`].
    pub fn awaiting_redrive(
        &self,
        letters_start: impl Fn(TopicPartition) -> Offset,
    ) -> Vec<(SharePartitionKey, i64)> {
        let counted = self.dead_lettered(letters_start).into_iter().map(|(key, found)| (key, found.records));
        counted.filter(|(_, records)| *records > 0).collect()
    }

    pub fn outcomes(&self, key: &SharePartitionKey) -> Option<ShareOutcomes> {
        self.partitions.get(key)?.snapshot.outcomes
    }

    pub(super) fn leases(&self, key: &SharePartitionKey) -> ShareLeases {
        self.partitions.get(key).map(|stored| stored.snapshot.leases.clone()).unwrap_or_default()
    }

    pub fn all_outcomes(&self) -> Vec<(SharePartitionKey, ShareOutcomes)> {
        self.snapshots.values().filter_map(|key| Some((key.clone(), self.outcomes(key)?))).collect()
    }

    pub fn keys(&self) -> Vec<SharePartitionKey> {
        self.partitions.keys().cloned().collect()
    }

    /// The offset of the oldest snapshot that is the last one of its share partition. Every record before it is
    /// obsolete; if there is none, all records are.
    pub fn needed_from(&self) -> Offset {
        self.snapshots.first_key_value().map_or(self.offset + 1, |(offset, _)| *offset)
    }

    /// The present state, if the leader that has sent `written` may change it.
    fn writable(
        &self,
        key: &SharePartitionKey,
        written: &ShareState,
    ) -> Result<&StoredShareState, ErrorCode> {
        let stored = self.stored(key)?;
        let state = &stored.snapshot.state;
        if written.leader_epoch != state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if written.state_epoch != state.state_epoch {
            return Err(ErrorCode::FencedStateEpoch);
        }
        if !written.batches.iter().all(batches::is_valid) {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(stored)
    }

    fn stored(&self, key: &SharePartitionKey) -> Result<&StoredShareState, ErrorCode> {
        self.partitions.get(key).ok_or(ErrorCode::InvalidRequest)
    }

    /// The update, or a snapshot that includes it if there were enough updates.
    fn update(
        &self,
        key: SharePartitionKey,
        stored: &StoredShareState,
        update: ShareStateUpdate,
        now: Wall,
    ) -> Vec<ShareStateEvent> {
        if stored.updates < self.updates_per_snapshot {
            return self.events(ShareStateEvent::Update(key, update), now);
        }
        let mut snapshot = stored.next_snapshot(now);
        snapshot.apply(&update);
        self.events(ShareStateEvent::Snapshot(key, snapshot), now)
    }

    /// The event, and at times a copy of another share partition's old snapshot.
    fn events(&self, event: ShareStateEvent, now: Wall) -> Vec<ShareStateEvent> {
        let copied = self.copy_of_oldest(event.key(), now);
        [Some(event), copied].into_iter().flatten().collect()
    }

    /// Copies the oldest snapshot to the end of the log if that is far away. Otherwise one idle share partition would
    /// keep the records of all others for ever.
    fn copy_of_oldest(&self, changed: &SharePartitionKey, now: Wall) -> Option<ShareStateEvent> {
        let (offset, key) = self.snapshots.iter().find(|(_, key)| *key != changed)?;
        // Twice as many records as there are if all share partitions are equally busy.
        let most = 2 * self.partitions.len() * (1 + self.updates_per_snapshot);
        if self.offset - offset < most as Offset {
            return None;
        }
        let snapshot = self.partitions.get(key)?.snapshot.clone();
        let copy = ShareStateSnapshot { epoch: snapshot.epoch + 1, written: now, ..snapshot };
        Some(ShareStateEvent::Snapshot(key.clone(), copy))
    }

    fn remove(&mut self, key: &SharePartitionKey) {
        if let Some(removed) = self.partitions.remove(key) {
            self.snapshots.remove(&removed.offset);
        }
    }
}

impl CoordinatorMachine for ShareStateMachine {
    type Event = ShareStateEvent;

    fn tick(&mut self, _now: Now) -> StepOutput<ShareStateEvent> {
        StepOutput::default()
    }

    fn apply(&mut self, event: &ShareStateEvent) {
        match event {
            ShareStateEvent::Snapshot(key, snapshot) => {
                self.remove(key);
                let stored = StoredShareState { snapshot: snapshot.clone(), offset: self.offset, updates: 0 };
                self.partitions.insert(key.clone(), stored);
                self.snapshots.insert(self.offset, key.clone());
            }
            ShareStateEvent::Update(key, update) => {
                // If the snapshot of an update was deleted from the log, a newer one follows.
                if let Some(stored) = self.partitions.get_mut(key) {
                    stored.snapshot.apply(update);
                    stored.updates += 1;
                }
            }
            ShareStateEvent::Deleted(key) => self.remove(key),
        }
    }

    fn set_offset(&mut self, offset: Offset) {
        self.offset = offset;
    }

    fn next_deadline(&self) -> Option<Mono> {
        None
    }

    fn loaded(&mut self, _now: Now) {}

    fn encode(event: &ShareStateEvent) -> CoordinatorRecord {
        event.encode()
    }

    fn decode(replayed: Replayed) -> Option<ShareStateEvent> {
        match replayed {
            Replayed::Record { record, .. } => ShareStateEvent::decode(record),
            Replayed::Marker { .. } => None,
        }
    }
}
