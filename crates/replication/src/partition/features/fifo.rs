//! FIFO queues: the leader stores a record only if no record of the last five minutes has its deduplication id.
//!
//! The log is the only stored state. A deduplicated batch carries the leader's time, the queue keeps it for five
//! minutes, and each leader epoch begins by loading the ids. Only requests that ask for it are deduplicated: dropping
//! the records of a Kafka producer would break its sequence.

mod ids;
mod load;

pub use ids::FifoIdBudget;
pub use load::load_fifo_ids;

use super::ReplicaView;
use crate::partition::replica::AppendRejected;
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, Mono, Offset, Uuid};
use config::{FIFO_SCOPE, TopicConfig, TopicSetting};
use ids::{Fingerprint, RecentIds};
use std::sync::OnceLock;
use std::time::Duration;
use storage::batch::{BatchBuilder, RawBatch, Record, Records, records};
use storage::compress::{Codec, Compression};
use storage::sync::{Mutex, MutexGuard};
use storage::validate::InvalidRecords;
use transport::wire::deduplication::{DEDUPLICATION_ID, MESSAGE_ID, StoredMessage};
use transport::wire::leases::MAX_RECORDS;

/// The time for which an id counts after the append of its record. A duplicate does not extend it.
const WINDOW: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FifoSettings {
    /// `drave.fifo.deduplication.scope=messageGroup`
    is_by_key: bool,
    /// `drave.fifo.max.ids`
    max_ids: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FifoCounts {
    /// The ids that this leader remembers.
    pub ids: usize,
    /// The duplicates that this replica has dropped since it was opened.
    pub duplicates: u64,
    /// The last refusal for lack of room, with the setting that has caused it.
    pub throttled: Option<(Mono, &'static str)>,
}

#[derive(Debug, Default)]
pub(super) struct FifoState {
    /// Locked from the look-up of a batch's ids until they are remembered, and therefore before the replica.
    kept: Mutex<KeptIds>,
    loading: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct KeptIds {
    loaded: Option<LoadedIds>,
    duplicates: u64,
    throttled: Option<(Mono, &'static str)>,
}

#[derive(Debug)]
struct LoadedIds {
    /// In any other leader epoch, the log may have lost or gained records.
    epoch: LeaderEpoch,
    ids: RecentIds,
}

/// The fate of a record in a batch.
#[derive(Clone, Copy)]
enum Identity {
    Known(StoredMessage),
    /// The nth of the records that are appended. A later record of the batch can repeat it.
    New(usize),
}

/// A replica as the partition of a FIFO queue. For any other topic, it has no ids.
pub struct ReplicaFifo<'a> {
    state: &'a OnceLock<Box<FifoState>>,
    replica: ReplicaView<'a>,
}

impl FifoSettings {
    pub(super) fn of(topic: &TopicConfig) -> Option<FifoSettings> {
        let is_by_key = topic.fifo_scope.as_deref() == Some(FIFO_SCOPE.1);
        topic.is_fifo.then_some(FifoSettings { is_by_key, max_ids: topic.fifo_max_ids })
    }
}

impl<'a> ReplicaFifo<'a> {
    pub(super) fn new(state: &'a OnceLock<Box<FifoState>>, replica: ReplicaView<'a>) -> Self {
        ReplicaFifo { state, replica }
    }

    pub fn is_enabled(&self) -> bool {
        self.settings().is_some()
    }

    /// Whether this broker leads, and has the ids for its leader epoch and the present settings. Drops any others.
    pub fn is_loaded(&self) -> bool {
        self.state.get().is_some() && self.current().loaded.is_some()
    }

    /// Frees the ids after a change of the role or the settings. The replica must not be locked.
    pub(in crate::partition) fn drop_outdated(&self) {
        self.is_loaded();
    }

    /// `None` for any other topic.
    pub fn counts(&self) -> Option<FifoCounts> {
        let kept = self.is_enabled().then(|| self.current())?;
        let ids = kept.loaded.as_ref().map_or(0, |loaded| loaded.ids.len());
        Some(FifoCounts { ids, duplicates: kept.duplicates, throttled: kept.throttled })
    }

    /// Forgets the expired ids, and returns the offset from which the next leader would need the records. That is all
    /// of them until the ids are loaded.
    pub fn needed_from(&self, now: Mono) -> Offset {
        if !self.is_enabled() {
            return Offset::MAX;
        }
        self.current().loaded.as_mut().map_or(0, |LoadedIds { ids, .. }| {
            ids.expire(now);
            ids.first_offset().unwrap_or(Offset::MAX)
        })
    }

    /// Has `write` append the records of `batch` that have new ids, in the given leader epoch, and return their first
    /// offset. Returns that epoch, and the stored message for each record, which may not be committed yet.
    pub(in crate::partition) fn append(
        &self,
        batch: &Bytes,
        now: Mono,
        write: impl FnOnce(&Bytes, LeaderEpoch) -> Result<Offset, AppendRejected>,
    ) -> Result<(LeaderEpoch, Vec<StoredMessage>), AppendRejected> {
        let (records, (_, settings)) = (read(batch)?, self.term()?);
        let records = Result::<Vec<_>, _>::from_iter(&records).map_err(InvalidRecords::Records)?;
        let KeptIds { loaded, duplicates, throttled } = &mut *self.current();
        let LoadedIds { epoch, ids } = loaded.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        ids.expire(now);
        let mut identities = Vec::with_capacity(records.len());
        let mut new: Vec<(Fingerprint, Uuid, &Record<'_>)> = Vec::with_capacity(records.len());
        for record in &records {
            let (fingerprint, id) = ids.identify(record).ok_or_else(lacks_headers)?;
            let in_batch = || new.iter().position(|(known, ..)| *known == fingerprint).map(Identity::New);
            let earlier = ids.original(fingerprint).map(Identity::Known).or_else(in_batch);
            identities.push(earlier.unwrap_or(Identity::New(new.len())));
            new.extend(earlier.is_none().then_some((fingerprint, id, record)));
        }
        if let Some(limit) = exceeded_limit(ids, new.len(), settings) {
            *throttled = Some((now, limit));
            let message =
                format!("the deduplication ids of the last five minutes have reached {limit}: retry later");
            return Err(AppendRejected {
                message: Some(message),
                ..ErrorCode::ThrottlingQuotaExceeded.into()
            });
        }
        let base = match new.len() {
            0 => 0,
            all if all == records.len() => write(batch, *epoch)?,
            _ => write(&batch_of(new.iter().map(|(.., record)| *record))?, *epoch)?,
        };
        let stored = |nth: usize| StoredMessage { offset: base + nth as Offset, id: new[nth].1 };
        (0..new.len()).for_each(|nth| ids.remember(new[nth].0, stored(nth), now.plus(WINDOW)));
        *duplicates += (records.len() - new.len()) as u64;
        let messages = identities.into_iter().map(|identity| match identity {
            Identity::Known(original) => original,
            Identity::New(nth) => stored(nth),
        });
        Ok((*epoch, messages.collect()))
    }

    fn state(&self) -> &'a FifoState {
        self.state.get_or_init(Box::default)
    }

    fn settings(&self) -> Option<FifoSettings> {
        self.replica.settings.load().queue.as_ref()?.fifo
    }

    /// The leader epoch and the settings for which ids are valid now. After either error, the sender's metadata may be
    /// newer than this broker's.
    fn term(&self) -> Result<(LeaderEpoch, FifoSettings), ErrorCode> {
        let offsets = self.replica.published.current();
        offsets.check_leader(LeaderEpoch::NONE)?;
        Ok((offsets.leader_epoch, self.settings().ok_or(ErrorCode::UnknownTopicOrPartition)?))
    }

    /// Locks the ids, and drops them if they are outdated.
    fn current(&self) -> MutexGuard<'a, KeptIds> {
        let mut kept = self.state().kept.lock();
        let term = self.term().map(|(epoch, settings)| (epoch, settings.is_by_key));
        kept.loaded.take_if(|loaded| term != Ok((loaded.epoch, loaded.ids.is_by_key)));
        kept
    }
}

/// The setting that leaves no room for `more` ids.
fn exceeded_limit(ids: &RecentIds, more: usize, settings: FifoSettings) -> Option<&'static str> {
    match more {
        0 => None,
        _ if ids.len() + more > settings.max_ids => Some(TopicSetting::FIFO_MAX_IDS.name),
        _ => (!ids.fits_budget(more)).then_some("drave.fifo.broker.max.ids"),
    }
}

/// The records of a batch in the form that the SQS listener sends.
fn read(bytes: &Bytes) -> Result<Records, InvalidRecords> {
    let batch = RawBatch::first(bytes).map_err(InvalidRecords::Corrupt)?;
    batch.check_crc().map_err(InvalidRecords::Corrupt)?;
    let header = &batch.header;
    if batch.bytes.len() != bytes.len() {
        return Err(InvalidRecords::BatchCount);
    }
    if header.has_producer_id() || header.attributes.codec() != Some(Codec::None) {
        return Err(InvalidRecords::Header("a producer id or compression, and cannot be deduplicated"));
    }
    if !(1..=MAX_RECORDS as i32).contains(&header.count) {
        return Err(InvalidRecords::Header("too many or too few records to be deduplicated"));
    }
    records(&batch, bytes.len()).map_err(InvalidRecords::Records)
}

fn batch_of<'a>(records: impl Iterator<Item = &'a Record<'a>>) -> Result<Bytes, ErrorCode> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    records.for_each(|it| batch.push(it.timestamp, it.key, it.value, &Vec::from_iter(it.headers)));
    Ok(batch.finish().map_err(|_| ErrorCode::MessageTooLarge)?.to_bytes())
}

fn lacks_headers() -> AppendRejected {
    let message =
        format!("each record needs the header {DEDUPLICATION_ID}, and a UUID in the header {MESSAGE_ID}");
    AppendRejected { message: Some(message), ..ErrorCode::InvalidRecord.into() }
}
