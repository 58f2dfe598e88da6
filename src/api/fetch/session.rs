//! Fetch sessions (KIP-227): the broker remembers a client's partitions, so that requests and responses contain only
//! changes.

use super::reader::Reader;
use common::types::{ErrorCode, FetchOrder, LeaderEpoch, Mono, Offset, PartitionTurn, Uuid};
use indexmap::IndexMap;
use kafka_protocol::messages::TopicName;
use replication::partition::session_changes::{FollowerProcess, SessionChanges};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::sync::Mutex;

/// When the cache is full, a new session evicts one that has been unused for this long.
const MIN_EVICTION_AGE: Duration = Duration::from_secs(120);
/// A follower's session that has been unused for this long is abandoned: a live follower fetches more often.
const FOLLOWER_SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit for the partitions of all sessions, at about 250 bytes each. Beyond it, clients are served without a session.
const MAX_PARTITIONS: usize = 250_000;
/// Session epoch of a full request that asks for a session.
const INITIAL_EPOCH: i32 = 0;
/// Session epoch of a full request without a session. It ends the session that it names.
const FINAL_EPOCH: i32 = -1;

/// A topic as the client names it: by id from version 13 on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicKey {
    Name(TopicName),
    Id(Uuid),
}

/// A partition as the client names it.
pub type PartitionKey = (TopicKey, i32);

/// The fields of a request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    pub fetch_offset: Offset,
    pub max_bytes: i32,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The leader epoch of the client's last record, or -1. With it, the response reports a diverging log (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// The follower's log start offset.
    pub log_start: Offset,
}

impl From<PartitionRequest> for replication::partition::replica::ReadPosition {
    fn from(request: PartitionRequest) -> Self {
        Self {
            offset: request.fetch_offset,
            current_epoch: request.current_leader_epoch,
            last_epoch: request.last_fetched_epoch,
        }
    }
}

/// The offsets that the last response had for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_start: Offset,
}

/// Everything besides a partition's offsets on which a consumer's reply depends, such as its permissions.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReadConditions {
    pub metadata_index: u64,
    pub login: u64,
    pub reader: Reader,
    pub rack: Option<Arc<str>>,
}

#[derive(Debug)]
struct CachedPartition {
    request: PartitionRequest,
    /// `None` before the first response, and after an error.
    sent: Option<SentOffsets>,
    /// A read has succeeded in this session.
    was_read: bool,
    turn: PartitionTurn,
}

impl From<PartitionRequest> for CachedPartition {
    fn from(request: PartitionRequest) -> CachedPartition {
        CachedPartition { request, sent: None, was_read: false, turn: PartitionTurn::default() }
    }
}

/// The partitions of one client, in the order of its requests.
#[derive(Debug)]
pub struct FetchSession {
    id: i32,
    /// The session epoch of the latest request.
    epoch: i32,
    by_id: bool,
    partitions: IndexMap<PartitionKey, CachedPartition>,
    order: FetchOrder,
    last_used: Mono,
    share: CacheShare,
    /// `None` once the session has ended.
    changes: Option<SessionChanges>,
    /// The conditions under which a consumer's idle partitions were read.
    conditions: Option<ReadConditions>,
}

/// A partition to read.
#[derive(Clone, Debug)]
pub struct RequestedPartition {
    /// Its index in the session, or in a request without a session.
    pub number: usize,
    pub key: PartitionKey,
    pub request: PartitionRequest,
}

/// The partitions of one session, counted towards the limit for all.
#[derive(Debug)]
struct CacheShare {
    all: Arc<AtomicUsize>,
    own: usize,
}

/// The parts of a request that concern its session. Names are copies: a session must not keep the request's frame in
/// memory.
pub struct SessionRequest {
    pub session_id: i32,
    pub epoch: i32,
    /// The request names topics by id.
    pub by_id: bool,
    pub follower: Option<FollowerProcess>,
    pub partitions: Vec<RequestedPartition>,
    pub forgotten: Vec<PartitionKey>,
}

/// The partitions that a response includes.
pub enum SessionMode {
    /// All partitions of the request. There is no session.
    Sessionless,
    /// All partitions of the request. The session is new.
    Full(Arc<Mutex<FetchSession>>),
    /// The partitions of the session that have changed since the last response.
    Incremental(Arc<Mutex<FetchSession>>),
}

/// A cache of sessions, limited to `slots` sessions and [`MAX_PARTITIONS`] partitions.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    max_partitions: usize,
    /// Partitions in all sessions.
    partitions: Arc<AtomicUsize>,
    inner: Mutex<HashMap<i32, Arc<Mutex<FetchSession>>>>,
    /// The sessions with their last use at the time of one search, the oldest last. All others were used since. Its
    /// lock also lets only one request at a time create a session.
    eviction_order: Mutex<Vec<(Mono, i32)>>,
}

impl SessionMode {
    pub fn session(&self) -> Option<&Arc<Mutex<FetchSession>>> {
        match self {
            SessionMode::Sessionless => None,
            SessionMode::Full(session) | SessionMode::Incremental(session) => Some(session),
        }
    }
}

impl FetchSessionCache {
    /// The number of sessions.
    pub fn count(&self) -> usize {
        self.inner.lock().len()
    }

    pub fn new(slots: usize) -> FetchSessionCache {
        FetchSessionCache {
            slots,
            max_partitions: MAX_PARTITIONS,
            partitions: Arc::default(),
            inner: Mutex::default(),
            eviction_order: Mutex::default(),
        }
    }

    /// Finds, creates or ends the session of a request. `new_id` returns a random positive number.
    pub fn resolve(
        &self,
        request: &SessionRequest,
        new_id: impl FnOnce() -> i32,
        now: Mono,
    ) -> Result<SessionMode, ErrorCode> {
        match request.epoch {
            FINAL_EPOCH | INITIAL_EPOCH => {
                self.end(request.session_id);
                let wants_session = request.epoch == INITIAL_EPOCH;
                let session = wants_session.then(|| self.create(request, new_id(), now)).flatten();
                Ok(session.map_or(SessionMode::Sessionless, SessionMode::Full))
            }
            _ => self.resume(request, now),
        }
    }

    fn resume(&self, request: &SessionRequest, now: Mono) -> Result<SessionMode, ErrorCode> {
        let known = self.inner.lock().get(&request.session_id).cloned();
        let session = known.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let is_empty = session.lock().update(request, self.free_partitions(), now);
        if matches!(is_empty, Ok(true) | Err(ErrorCode::FetchSessionIdNotFound)) {
            self.end(request.session_id);
        }
        Ok(if is_empty? { SessionMode::Sessionless } else { SessionMode::Incremental(session) })
    }

    /// Ends a session, if it exists.
    pub fn end(&self, id: i32) {
        let ended = self.inner.lock().remove(&id);
        ended.iter().for_each(|session| session.lock().end());
    }

    /// Ends a follower's sessions from earlier processes, and sessions whose first response it has not received.
    fn end_abandoned(&self, follower: FollowerProcess, now: Mono) {
        let is_abandoned =
            |_: &i32, session: &mut Arc<Mutex<FetchSession>>| session.lock().is_abandoned(follower, now);
        let abandoned: Vec<_> = self.inner.lock().extract_if(is_abandoned).collect();
        abandoned.iter().for_each(|(_, session)| session.lock().end());
    }

    fn free_partitions(&self) -> usize {
        self.max_partitions.saturating_sub(self.partitions.load(Ordering::Relaxed))
    }

    /// `None` if the cache is full.
    fn create(&self, request: &SessionRequest, id: i32, now: Mono) -> Option<Arc<Mutex<FetchSession>>> {
        request.follower.into_iter().for_each(|follower| self.end_abandoned(follower, now));
        let (mut order, count) = (self.eviction_order.lock(), request.partitions.len());
        if count == 0 || !self.evict_for(&mut order, count, now) || self.inner.lock().contains_key(&id) {
            return None;
        }
        let session = FetchSession::new(id, request, self.partitions.clone(), now);
        let session = Arc::new(Mutex::new(session));
        self.inner.lock().insert(id, session.clone());
        Some(session)
    }

    /// Evicts unused sessions, oldest first, until a session with `partitions` fits. False if it does not.
    fn evict_for(&self, order: &mut Vec<(Mono, i32)>, partitions: usize, now: Mono) -> bool {
        while self.count() >= self.slots || self.free_partitions() < partitions {
            if order.is_empty() {
                let all = Vec::from_iter(self.inner.lock().iter().map(|(id, it)| (*id, it.clone())));
                order.extend(all.into_iter().map(|(id, session)| (session.lock().last_used, id)));
                order.sort_unstable_by(|a, b| b.cmp(a));
            }
            let Some((last_used, id)) = order.pop_if(|(used, _)| now.since(*used) >= MIN_EVICTION_AGE) else {
                return false;
            };
            let found = self.inner.lock().get(&id).cloned();
            if found.is_some_and(|session| session.lock().last_used == last_used) {
                self.end(id);
            }
        }
        true
    }
}

impl CacheShare {
    fn set(&mut self, partitions: usize) {
        self.all.fetch_add(partitions, Ordering::Relaxed);
        self.all.fetch_sub(self.own, Ordering::Relaxed);
        self.own = partitions;
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl FetchSession {
    fn new(id: i32, request: &SessionRequest, all: Arc<AtomicUsize>, now: Mono) -> FetchSession {
        let partitions = request.partitions.iter();
        let partitions: IndexMap<_, _> =
            partitions.map(|partition| (partition.key.clone(), partition.request.into())).collect();
        let mut share = CacheShare { all, own: 0 };
        share.set(partitions.len());
        let changes = SessionChanges::new(request.follower, partitions.len());
        changes.record_fetch(now);
        let (epoch, changes, conditions) = (INITIAL_EPOCH, Some(changes), None);
        let (by_id, order) = (request.by_id, FetchOrder::default());
        FetchSession { id, epoch, by_id, partitions, order, last_used: now, share, changes, conditions }
    }

    pub fn id(&self) -> i32 {
        self.id
    }

    /// Whether the session belongs to this follower, which has restarted since or does not use it.
    fn is_abandoned(&self, follower: FollowerProcess, now: Mono) -> bool {
        let owner = self.changes.as_ref().and_then(SessionChanges::follower);
        owner.filter(|owner| owner.id == follower.id).is_some_and(|owner| {
            owner.broker_epoch < follower.broker_epoch
                || now.since(self.last_used) >= FOLLOWER_SESSION_TIMEOUT
        })
    }

    /// Applies a request's changes. Returns whether the session is empty now. Fails with FETCH_SESSION_ID_NOT_FOUND if
    /// more than `max_added` partitions are new: the client then sends a full request.
    fn update(&mut self, request: &SessionRequest, max_added: usize, now: Mono) -> Result<bool, ErrorCode> {
        if request.epoch != self.epoch.checked_add(1).unwrap_or(1) {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if request.by_id != self.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        if self.changes.as_ref().is_some_and(|changes| changes.follower() != request.follower) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if request.partitions.len() > max_added {
            let is_added = |partition: &&RequestedPartition| !self.partitions.contains_key(&partition.key);
            if request.partitions.iter().filter(is_added).count() > max_added {
                return Err(ErrorCode::FetchSessionIdNotFound);
            }
        }
        self.epoch = request.epoch;
        self.last_used = now;
        for RequestedPartition { key, request, .. } in &request.partitions {
            let entry = self.partitions.entry(key.clone());
            let number = entry.index();
            let added = || {
                // A client may remove and add its partitions all the time, and then their order is its own.
                let mut added = CachedPartition::from(*request);
                self.order.skipped(&mut added.turn);
                added
            };
            entry.or_insert_with(added).request = *request;
            self.changes.iter_mut().for_each(|changes| changes.add(number));
        }
        self.forget(&request.forgotten);
        self.changes.iter().for_each(|changes| changes.record_fetch(now));
        self.share.set(self.partitions.len());
        Ok(self.partitions.is_empty())
    }

    fn forget(&mut self, forgotten: &[PartitionKey]) {
        for key in forgotten {
            let Some((number, ..)) = self.partitions.swap_remove_full(key) else { continue };
            self.changes.iter_mut().for_each(|changes| changes.remove(number));
        }
    }

    /// No partition remains idle if the conditions have changed.
    pub(super) fn set_conditions(&mut self, conditions: ReadConditions) {
        if self.conditions.replace(conditions) != self.conditions {
            self.changes.iter_mut().for_each(SessionChanges::invalidate);
        }
    }

    /// The partitions that are not idle, in the order of their turns.
    pub(crate) fn partitions_to_read(&mut self, epoch: i32) -> Vec<RequestedPartition> {
        let partition = |number| partition(&self.partitions, number);
        let mut to_read: Vec<_> = match self.changes.as_mut().filter(|_| self.epoch == epoch) {
            Some(changes) => changes.next_to_read().filter_map(partition).collect(),
            None => (0..self.partitions.len()).filter_map(partition).collect(),
        };
        to_read.sort_by_key(|partition| self.partitions[partition.number].turn);
        to_read
    }

    /// The partitions that have changed since the last call, or since [`FetchSession::partitions_to_read`].
    pub fn take_changed(&mut self, epoch: i32) -> Option<Vec<RequestedPartition>> {
        let changed = self.changes_for(epoch)?.take_changed();
        Some(changed.into_iter().filter_map(|number| partition(&self.partitions, number)).collect())
    }

    /// Ends the tracking of changes. A request of the session may still be in progress, and counts as a fetch no
    /// longer.
    fn end(&mut self) {
        self.changes = None;
    }

    /// The changes, unless the session has ended, or a later request than that of `epoch` has taken them over.
    pub(crate) fn changes_for(&mut self, epoch: i32) -> Option<&mut SessionChanges> {
        self.changes.as_mut().filter(|_| self.epoch == epoch)
    }

    /// The changes, if the partition still has this number: another request of the session may have removed it.
    pub fn changes_of(&mut self, number: usize, key: &PartitionKey) -> Option<&mut SessionChanges> {
        let is_current = self.partitions.get_index(number).is_some_and(|(current, _)| current == key);
        self.changes.as_mut().filter(|_| is_current)
    }

    /// The high watermark in the last response.
    pub(crate) fn sent_high_watermark(&self, key: &PartitionKey) -> Option<Offset> {
        self.partitions.get(key)?.sent.map(|sent| sent.high_watermark)
    }

    /// Whether a read has succeeded in this session.
    pub(crate) fn was_read(&self, key: &PartitionKey) -> bool {
        self.partitions.get(key).is_some_and(|partition| partition.was_read)
    }

    /// Records a partition's reply. Returns whether an incremental response includes it.
    pub(crate) fn record_sent(
        &mut self,
        key: &PartitionKey,
        sent: Option<SentOffsets>,
        has_records: bool,
        has_backlog: bool,
    ) -> bool {
        let Some(partition) = self.partitions.get_mut(key) else { return false };
        self.order.update(&mut partition.turn, has_records, has_backlog);
        let is_changed = has_records || sent.is_none() || partition.sent != sent;
        partition.sent = sent;
        partition.was_read |= sent.is_some();
        is_changed
    }
}

fn partition(
    partitions: &IndexMap<PartitionKey, CachedPartition>,
    number: usize,
) -> Option<RequestedPartition> {
    let (key, partition) = partitions.get_index(number)?;
    Some(RequestedPartition { number, key: key.clone(), request: partition.request })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{BrokerEpoch, BrokerId};

    fn process(id: i32, broker_epoch: i64) -> FollowerProcess {
        FollowerProcess { id: BrokerId(id), broker_epoch: BrokerEpoch(broker_epoch) }
    }

    fn key(partition: i32) -> PartitionKey {
        (TopicKey::Id(Uuid::from_u128(7)), partition)
    }

    fn partition_request(fetch_offset: Offset) -> PartitionRequest {
        PartitionRequest {
            fetch_offset,
            max_bytes: 1,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: -1,
        }
    }

    fn request(session_id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
        let requested = |(number, partition): (usize, &i32)| {
            let key = key(*partition);
            let request = partition_request(0);
            RequestedPartition { number, key, request }
        };
        let partitions = partitions.iter().enumerate().map(requested).collect();
        SessionRequest { session_id, epoch, by_id: true, follower: None, partitions, forgotten: vec![] }
    }

    fn at(seconds: u64) -> Mono {
        Mono::from_ms(seconds * 1000)
    }

    fn open(sessions: &FetchSessionCache, id: i32, now: Mono) -> bool {
        matches!(sessions.resolve(&request(0, 0, &[0, 1]), || id, now), Ok(SessionMode::Full(_)))
    }

    #[test]
    fn a_request_must_have_the_next_session_epoch() {
        let sessions = FetchSessionCache::new(10);
        assert!(open(&sessions, 9, at(0)));
        assert!(matches!(
            sessions.resolve(&request(9, 1, &[]), || 1, at(1)),
            Ok(SessionMode::Incremental(_))
        ));
        let again = sessions.resolve(&request(9, 1, &[]), || 1, at(1)).err();
        assert_eq!(again, Some(ErrorCode::InvalidFetchSessionEpoch));
        let unknown = sessions.resolve(&request(8, 1, &[]), || 1, at(1)).err();
        assert_eq!(unknown, Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_final_epoch_ends_the_session() {
        let sessions = FetchSessionCache::new(10);
        open(&sessions, 9, at(0));
        assert!(matches!(sessions.resolve(&request(9, -1, &[0]), || 1, at(1)), Ok(SessionMode::Sessionless)));
        assert!(sessions.resolve(&request(9, 1, &[]), || 1, at(1)).is_err());
    }

    #[test]
    fn a_session_without_partitions_ends() {
        let sessions = FetchSessionCache::new(10);
        open(&sessions, 9, at(0));
        let all = SessionRequest { forgotten: vec![key(0), key(1)], ..request(9, 1, &[]) };
        assert!(matches!(sessions.resolve(&all, || 1, at(1)), Ok(SessionMode::Sessionless)));
        assert!(sessions.resolve(&request(9, 2, &[]), || 1, at(1)).is_err());
    }

    #[test]
    fn only_an_unused_session_is_evicted() {
        let sessions = FetchSessionCache::new(1);
        assert!(open(&sessions, 1, at(0)));
        assert!(!open(&sessions, 2, at(119)));
        assert!(open(&sessions, 3, at(120)));
        assert!(sessions.resolve(&request(1, 1, &[]), || 9, at(120)).is_err());
    }

    #[test]
    fn a_session_that_was_used_after_a_refusal_is_not_evicted() {
        let sessions = FetchSessionCache::new(2);
        assert!(open(&sessions, 1, at(0)) && open(&sessions, 2, at(5)) && !open(&sessions, 3, at(10)));
        assert!(sessions.resolve(&request(1, 1, &[]), || 9, at(20)).is_ok());
        assert!(!open(&sessions, 3, at(124)) && open(&sessions, 3, at(125)) && !open(&sessions, 4, at(139)));
        assert!(sessions.resolve(&request(1, 2, &[]), || 9, at(139)).is_ok());
    }

    #[test]
    fn sessions_are_limited_by_their_partitions() {
        let sessions = FetchSessionCache { max_partitions: 5, ..FetchSessionCache::new(10) };
        assert!(open(&sessions, 1, at(0)) && open(&sessions, 2, at(0)));
        assert!(!open(&sessions, 3, at(1)), "the cache is full");
        let added = sessions.resolve(&request(1, 1, &[0, 1, 2]), || 9, at(1));
        assert!(matches!(added, Ok(SessionMode::Incremental(_))));
        drop(added);
        let rejected = sessions.resolve(&request(2, 1, &[0, 2]), || 9, at(1)).err();
        assert_eq!(rejected, Some(ErrorCode::FetchSessionIdNotFound));
        assert!(open(&sessions, 4, at(2)), "the ended session has freed its partitions");
        assert!(open(&sessions, 5, at(122)) && sessions.free_partitions() > 0, "unused sessions are evicted");
    }

    #[test]
    fn unchanged_offsets_are_not_sent_again() {
        let mut session = FetchSession::new(1, &request(0, 0, &[0, 1]), Arc::default(), at(0));
        let sent = Some(SentOffsets { high_watermark: 5, last_stable: 5, log_start: 0 });
        assert!(session.record_sent(&key(0), sent, false, false));
        assert!(!session.record_sent(&key(0), sent, false, false));
        assert!(session.record_sent(&key(0), sent, true, false));
        assert!(session.record_sent(&key(0), None, false, false));
        assert!(session.record_sent(&key(0), None, false, false), "an error is sent each time");
    }

    #[test]
    fn a_session_remembers_which_partitions_were_read() {
        let mut session = FetchSession::new(1, &request(0, 0, &[0, 1]), Arc::default(), at(0));
        session.record_sent(
            &key(0),
            Some(SentOffsets { high_watermark: 5, last_stable: 5, log_start: 0 }),
            false,
            false,
        );
        assert!([0, 1].iter().all(|partition| session.record_sent(&key(*partition), None, false, false)));
        assert_eq!([0, 1, 2].map(|partition| session.was_read(&key(partition))), [true, false, false]);
    }

    fn order(session: &mut FetchSession) -> Vec<i32> {
        session.partitions_to_read(session.epoch).iter().map(|partition| partition.key.1).collect()
    }

    #[test]
    fn a_partition_without_room_between_two_busy_ones_is_read_first() {
        let mut session = FetchSession::new(1, &request(0, 0, &[0, 1, 2]), Arc::default(), at(0));
        for (partition, has_records) in [(0, true), (1, false), (2, true)] {
            session.record_sent(&key(partition), None, has_records, true);
        }
        assert_eq!(order(&mut session), [1, 0, 2]);
    }

    #[test]
    fn a_skipped_partition_keeps_its_turn_while_others_are_removed_and_added() {
        let mut session = FetchSession::new(1, &request(0, 0, &[0, 1, 2]), Arc::default(), at(0));
        session.record_sent(&key(1), None, false, true);
        let change = SessionRequest { forgotten: vec![key(0)], ..request(1, 1, &[4, 3]) };
        assert_eq!(session.update(&change, 10, at(1)), Ok(false));
        assert_eq!(order(&mut session), [1, 4, 3, 2]);
    }

    #[test]
    fn a_follower_session_belongs_to_one_process() {
        let of = |broker_epoch| Some(process(2, broker_epoch));
        let sessions = FetchSessionCache::new(10);
        let first = SessionRequest { follower: of(7), ..request(0, 0, &[0, 1]) };
        assert!(matches!(sessions.resolve(&first, || 9, at(0)), Ok(SessionMode::Full(_))));
        let next = |follower| {
            sessions.resolve(&SessionRequest { follower, ..request(9, 1, &[]) }, || 1, at(1)).err()
        };
        assert_eq!(next(of(8)), Some(ErrorCode::FetchSessionIdNotFound), "the broker has restarted");
        let sessions = FetchSessionCache::new(10);
        assert!(sessions.resolve(&first, || 9, at(0)).is_ok());
        let next = sessions.resolve(&SessionRequest { follower: of(7), ..request(9, 1, &[]) }, || 1, at(1));
        assert!(matches!(next, Ok(SessionMode::Incremental(_))));
    }

    #[test]
    fn abandoned_follower_sessions_end() {
        let sessions = FetchSessionCache::new(10);
        let open = |id, follower, broker_epoch, now| {
            let follower = Some(process(follower, broker_epoch));
            match sessions.resolve(&SessionRequest { follower, ..request(0, 0, &[0]) }, || id, now) {
                Ok(SessionMode::Full(session)) => session,
                _ => panic!("a session"),
            }
        };
        let is_active = |session: &Arc<Mutex<FetchSession>>| session.lock().changes.is_some();
        let earlier = open(1, 2, 7, at(0));
        let other = open(2, 3, 7, at(0));
        let given_up = open(3, 2, 8, at(1));
        assert_eq!([&earlier, &other, &given_up].map(is_active), [false, true, true]);
        let last = open(4, 2, 8, at(11));
        assert_eq!([&other, &given_up, &last].map(is_active), [true, false, true]);
        assert_eq!(sessions.inner.lock().len(), 2);
        let begin_anew = SessionRequest { follower: Some(process(2, 8)), ..request(4, 0, &[0]) };
        assert!(sessions.resolve(&begin_anew, || 5, at(12)).is_ok());
        assert!(!is_active(&last));
    }
}
