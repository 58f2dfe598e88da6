//! The records of `__share_group_state`, byte for byte as Kafka writes them.
//!
//! The key begins with its type: a snapshot or an update. Both values have version 0, which is flexible. Tagged
//! fields that Kafka ignores store the records that the group has given up, the numbers of outcomes, and leases.

use super::{batches, history};
use crate::codec::{SchemaReader, SchemaWrite};
use crate::machine::CoordinatorRecord;
use crate::mirrored::LastCopy;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{
    GivenUpRange, LeaderEpoch, Offset, ShareHistory, ShareLeases, ShareOutcomes, SharePartitionKey,
    ShareState, ShareStateBatch, StoredDeliveryState, TopicPartition, Wall,
};

/// Types of a key.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VALUE_VERSION: i16 = 0;
const NO_START_OFFSET: Offset = -1;
/// The value of `delivery_complete_count` if it is unknown, and its default in the records.
pub(crate) const UNKNOWN_COUNT: i32 = -1;
/// The tag of `delivery_complete_count` (KIP-1226).
const DELIVERY_COMPLETE_COUNT: u32 = 0;
/// The tag of the history. Records from before `drave.version` 6 lack it.
const HISTORY: u32 = 10_000;
/// The tag of the outcomes. Records from before `drave.version` 7 lack it.
const OUTCOMES: u32 = 10_002;
/// The tag of the leases. Records from before `drave.version` 9 lack it.
const LEASES: u32 = 10_003;
const BATCH_BYTES: usize = 20;

/// A change of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStateEvent {
    Snapshot(SharePartitionKey, ShareStateSnapshot),
    Update(SharePartitionKey, ShareStateUpdate),
    Deleted(SharePartitionKey),
}

/// The complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateSnapshot {
    /// Counts the snapshots of the share partition.
    pub epoch: i32,
    pub state: ShareState,
    pub history: Option<ShareHistory>,
    /// Only in a topic that is or was mirrored.
    pub last_copy: Option<LastCopy>,
    /// `None` until a leader has written them.
    pub outcomes: Option<ShareOutcomes>,
    pub leases: ShareLeases,
    pub created: Wall,
    /// Later than `created` in a copy, which is made so that older records can be deleted.
    pub written: Wall,
}

/// A change since the snapshot with this epoch. The state epoch never changes without a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateUpdate {
    pub snapshot_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// `None` if there is none yet.
    pub start_offset: Option<Offset>,
    pub delivery_complete_count: i32,
    /// The batches that changed.
    pub batches: Vec<ShareStateBatch>,
    pub given_up: Vec<GivenUpRange>,
    /// The new totals, if they have changed.
    pub outcomes: Option<ShareOutcomes>,
    /// They replace the leases of the records in `batches`.
    pub leases: ShareLeases,
}

/// The tagged fields of a value.
struct ShareStateTags {
    delivery_complete_count: i32,
    history: Option<Bytes>,
    last_copy: Option<LastCopy>,
    outcomes: Option<ShareOutcomes>,
    leases: Option<Bytes>,
}

impl ShareStateSnapshot {
    pub fn apply(&mut self, update: &ShareStateUpdate) {
        update.apply_to(&mut self.state);
        self.change_given_up(&update.given_up);
        self.outcomes = update.outcomes.or(self.outcomes);
        let ShareLeases { is_incomplete, records } = &mut self.leases;
        *is_incomplete = update.leases.is_incomplete;
        update.batches.iter().for_each(|batch| records.remove(batch.first, batch.last));
        for (first, last, lease) in update.leases.records.within(0, Offset::MAX) {
            records.insert(first, last, lease);
        }
        records.remove(0, self.state.start_offset.unwrap_or(0) - 1);
    }

    /// The first change begins the history.
    pub(crate) fn change_given_up(&mut self, changes: &[GivenUpRange]) {
        changes.iter().for_each(|range| self.history.get_or_insert_default().given_up.apply(*range));
    }
}

impl ShareStateUpdate {
    pub fn apply_to(&self, state: &mut ShareState) {
        state.leader_epoch = self.leader_epoch;
        state.start_offset = self.start_offset.or(state.start_offset);
        state.delivery_complete_count = self.delivery_complete_count;
        self.batches.iter().for_each(|batch| batches::merge(&mut state.batches, *batch));
        if let Some(start_offset) = state.start_offset {
            batches::remove_below(&mut state.batches, start_offset);
        }
    }
}

impl ShareStateEvent {
    pub fn key(&self) -> &SharePartitionKey {
        match self {
            ShareStateEvent::Snapshot(key, _)
            | ShareStateEvent::Update(key, _)
            | ShareStateEvent::Deleted(key) => key,
        }
    }

    pub fn encode(&self) -> CoordinatorRecord {
        let (kind, value) = match self {
            ShareStateEvent::Snapshot(_, snapshot) => (SNAPSHOT, Some(encode_snapshot(snapshot))),
            ShareStateEvent::Update(_, update) => (UPDATE, Some(encode_update(update))),
            ShareStateEvent::Deleted(_) => (SNAPSHOT, None),
        };
        CoordinatorRecord { key: encode_key(kind, self.key()), value }
    }

    /// Returns `None` if the bytes match no known version.
    pub fn decode(record: CoordinatorRecord) -> Option<ShareStateEvent> {
        let mut fields = SchemaReader::new(record.key);
        let kind = fields.i16()?;
        let group = fields.string()?;
        let partition = TopicPartition { topic: fields.uuid()?, partition: fields.i32()? };
        let key = SharePartitionKey { group, partition };
        let Some(value) = record.value else {
            return (kind == SNAPSHOT).then_some(ShareStateEvent::Deleted(key));
        };
        let mut value = SchemaReader::new(value);
        value.i16().filter(|version| *version == VALUE_VERSION)?;
        value.flexible = true;
        match kind {
            SNAPSHOT => Some(ShareStateEvent::Snapshot(key, decode_snapshot(value)?)),
            UPDATE => Some(ShareStateEvent::Update(key, decode_update(value)?)),
            _ => None,
        }
    }
}

fn encode_key(kind: i16, key: &SharePartitionKey) -> Bytes {
    let mut out = BytesMut::with_capacity(24 + key.group.len());
    out.put_i16(kind);
    out.string(&key.group);
    out.put_slice(key.partition.topic.as_bytes());
    out.put_i32(key.partition.partition);
    out.freeze()
}

fn encode_snapshot(snapshot: &ShareStateSnapshot) -> Bytes {
    let ShareStateSnapshot { epoch, state, history, last_copy, outcomes, leases, created, written } =
        snapshot;
    let mut out = BytesMut::with_capacity(64 + BATCH_BYTES * state.batches.len());
    out.put_i16(VALUE_VERSION);
    out.put_i32(*epoch);
    out.put_i32(state.state_epoch);
    out.put_i32(state.leader_epoch.0);
    out.put_i64(state.start_offset.unwrap_or(NO_START_OFFSET));
    out.put_i64(created.unix_ms());
    out.put_i64(written.unix_ms());
    encode_batches(&state.batches, &mut out);
    let history = history
        .as_ref()
        .map(|known| history::encode(known.seek_epoch, known.given_up.within(0, Offset::MAX)));
    let (delivery_complete_count, last_copy, outcomes) =
        (state.delivery_complete_count, *last_copy, *outcomes);
    let leases = encode_leases(leases);
    encode_tags(ShareStateTags { delivery_complete_count, history, last_copy, outcomes, leases }, &mut out);
    out.freeze()
}

fn encode_update(update: &ShareStateUpdate) -> Bytes {
    let mut out = BytesMut::with_capacity(64 + BATCH_BYTES * update.batches.len());
    out.put_i16(VALUE_VERSION);
    out.put_i32(update.snapshot_epoch);
    out.put_i32(update.leader_epoch.0);
    out.put_i64(update.start_offset.unwrap_or(NO_START_OFFSET));
    encode_batches(&update.batches, &mut out);
    let history =
        (!update.given_up.is_empty()).then(|| history::encode(None, update.given_up.iter().copied()));
    let ShareStateUpdate { delivery_complete_count, outcomes, .. } = *update;
    let leases = encode_leases(&update.leases);
    encode_tags(
        ShareStateTags { delivery_complete_count, history, last_copy: None, outcomes, leases },
        &mut out,
    );
    out.freeze()
}

fn encode_batches(batches: &[ShareStateBatch], out: &mut BytesMut) {
    out.compact_array(batches.len());
    for batch in batches {
        out.put_i64(batch.first);
        out.put_i64(batch.last);
        out.put_i8(batch.state.code());
        out.put_i16(batch.delivery_count);
        out.tags(&[]);
    }
}

fn encode_leases(leases: &ShareLeases) -> Option<Bytes> {
    (*leases != ShareLeases::default()).then(|| postcard::to_vec(leases).expect("a vector can grow").into())
}

/// `None` if the bytes are malformed.
fn decode_leases(bytes: Option<Bytes>) -> Option<ShareLeases> {
    let Some(bytes) = bytes else { return Some(ShareLeases::default()) };
    postcard::from_bytes(&bytes).ok().filter(|leases: &ShareLeases| leases.records.is_valid())
}

/// A default is left out.
fn encode_tags(tags: ShareStateTags, out: &mut BytesMut) {
    let ShareStateTags { delivery_complete_count: count, history, last_copy, outcomes, leases } = tags;
    let outcomes =
        outcomes.map(|it| (OUTCOMES, it.numbers().into_iter().flat_map(i64::to_be_bytes).collect()));
    let count = (count != UNKNOWN_COUNT).then(|| Bytes::copy_from_slice(&count.to_be_bytes()));
    let fields = [(DELIVERY_COMPLETE_COUNT, count), (HISTORY, history)];
    let fields = fields.into_iter().filter_map(|(tag, value)| Some((tag, value?)));
    let fields = fields.chain(last_copy.map(LastCopy::encode)).chain(outcomes);
    out.numbered_tags(&Vec::from_iter(fields.chain(leases.map(|bytes| (LEASES, bytes)))));
}

fn decode_snapshot(mut value: SchemaReader) -> Option<ShareStateSnapshot> {
    let epoch = value.i32()?;
    let state_epoch = value.i32()?;
    let leader_epoch = LeaderEpoch(value.i32()?);
    let start_offset = decode_start_offset(&mut value)?;
    let created = Wall::from_unix_ms(value.i64()?);
    let written = Wall::from_unix_ms(value.i64()?);
    let batches = decode_batches(&mut value)?;
    let ShareStateTags { delivery_complete_count, history, last_copy, outcomes, leases } =
        decode_tags(&mut value)?;
    let leases = decode_leases(leases)?;
    let state = ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, batches };
    let mut snapshot =
        ShareStateSnapshot { epoch, state, history: None, last_copy, outcomes, leases, created, written };
    if let Some(bytes) = history {
        let (seek_epoch, given_up) = history::decode(&bytes)?;
        snapshot.history = Some(ShareHistory { seek_epoch, ..ShareHistory::default() });
        snapshot.change_given_up(&given_up);
    }
    Some(snapshot)
}

fn decode_update(mut value: SchemaReader) -> Option<ShareStateUpdate> {
    let snapshot_epoch = value.i32()?;
    let leader_epoch = LeaderEpoch(value.i32()?);
    let start_offset = decode_start_offset(&mut value)?;
    let batches = decode_batches(&mut value)?;
    let ShareStateTags { delivery_complete_count, history, outcomes, leases, .. } = decode_tags(&mut value)?;
    let given_up = match history {
        Some(bytes) => history::decode(&bytes)?.1,
        None => vec![],
    };
    Some(ShareStateUpdate {
        snapshot_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        batches,
        given_up,
        outcomes,
        leases: decode_leases(leases)?,
    })
}

/// The outer `None` means malformed.
fn decode_start_offset(value: &mut SchemaReader) -> Option<Option<Offset>> {
    value.i64().map(|offset| (offset >= 0).then_some(offset))
}

fn decode_batches(value: &mut SchemaReader) -> Option<Vec<ShareStateBatch>> {
    let count = value.array()?;
    let mut batches = Vec::with_capacity(count);
    for _ in 0..count {
        let batch = ShareStateBatch {
            first: value.i64()?,
            last: value.i64()?,
            state: StoredDeliveryState::from_code(value.i8()?)?,
            delivery_count: value.i16()?,
        };
        value.tags(|_, _| {})?;
        batches.push(Some(batch).filter(batches::is_valid)?);
    }
    Some(batches)
}

fn decode_tags(value: &mut SchemaReader) -> Option<ShareStateTags> {
    let (mut count, mut history, mut last_copy, mut outcomes) = (UNKNOWN_COUNT, None, None, None);
    let mut leases = None;
    value.tags(|tag, bytes| match tag {
        DELIVERY_COMPLETE_COUNT => count = (&bytes[..]).try_get_i32().unwrap_or(UNKNOWN_COUNT),
        HISTORY => history = Some(bytes.clone()),
        LEASES => leases = Some(bytes.clone()),
        LastCopy::TAG => last_copy = LastCopy::decode(bytes),
        OUTCOMES => {
            let numbers = bytes.as_chunks().0.iter().map(|number| i64::from_be_bytes(*number));
            outcomes = ShareOutcomes::from_numbers(&Vec::from_iter(numbers));
        }
        _ => {}
    })?;
    Some(ShareStateTags { delivery_complete_count: count, history, last_copy, outcomes, leases })
}
