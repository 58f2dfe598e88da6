//! Share sessions: each member of a share group has one with each leader from which it fetches.
//!
//! | epoch | ShareFetch | ShareAcknowledge |
//! |---|---|---|
//! | 0 | opens a session, and has no acknowledgements | invalid |
//! | 1, 2 … | continues it | continues it |
//! | -1 | ends it, and releases its records | likewise |

use super::active_partitions::ActivePartitions;
use super::led_partition::LedPartition;
use super::poll_size::PollSize;
use super::session_memory::SessionCharge;
use super::turns::Turns;
use common::types::{ErrorCode, TopicPartition, Uuid};
use replication::partition::changes::ChangeNotifier;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The epoch of a ShareFetch that opens the session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that ends the session.
pub const FINAL_EPOCH: i32 = -1;
/// The most partitions in a session. More than any broker leads for one member.
pub const MAX_PARTITIONS: usize = 20_000;
/// The most partitions that a session keeps although they do not exist. The client may know a new topic first.
const MAX_UNKNOWN_PARTITIONS: usize = 100;
/// Approximate memory of a session without its names, and of each partition in it.
pub(super) const SESSION_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 256;
/// A smaller session has no idle partitions. It often shares them with many members, and a record should wake only one.
const MIN_PARTITIONS_FOR_IDLE: usize = 16;
/// The turn of a new session, which has no idle partitions.
const NO_TURN: usize = 0;

/// The place of a ShareFetch in its session.
pub struct FetchTurn {
    pub(super) number: usize,
    /// Excludes idle partitions. A full response has records of the first ones only, so each turn rotates them.
    pub partitions: Vec<TopicPartition>,
}

/// The partitions that one member of a share group fetches from this broker.
pub struct ShareSession {
    pub group: String,
    pub member: String,
    /// Set if the session stands for one request that takes a lease of this duration.
    pub(super) lease: Option<Duration>,
    /// The id of the connection that has opened it.
    pub(super) connection: u64,
    /// Set before the records of the member are released. Whoever locks records for it checks this under the same lock.
    has_ended: AtomicBool,
    inner: Mutex<SessionInner>,
    pub(super) turns: Mutex<Turns>,
    pub(super) poll_size: Mutex<PollSize>,
    /// A partition below MinBytes has lost its turn to a full response, and all responses have been full since.
    pub(super) ignores_min_bytes: AtomicBool,
    /// The member has sent acknowledgements since it last received records.
    pub(super) is_in_mid_poll: AtomicBool,
    /// It has outlasted its connection, and the member has sent no request since.
    pub(super) is_detached: AtomicBool,
}

struct SessionInner {
    /// `None` if the client has to open the session again.
    next_epoch: Option<i32>,
    last_request: Instant,
    /// Counts the requests for records.
    turn: usize,
    partitions: BTreeMap<TopicPartition, SessionPartition>,
    active: ActivePartitions,
    /// The metadata index and the login with which the permissions for idle partitions were checked.
    authorized_with: (u64, u64),
    memory: SessionCharge,
}

impl SessionInner {
    /// Adds the partition if it is new.
    fn partition(&mut self, at: TopicPartition) -> Result<&mut SessionPartition, ErrorCode> {
        if !self.partitions.contains_key(&at) {
            if self.partitions.len() >= MAX_PARTITIONS {
                return Err(ErrorCode::InvalidRequest);
            }
            self.memory.raise(PARTITION_BYTES)?;
        }
        Ok(self.partitions.entry(at).or_default())
    }

    fn retain(&mut self, is_kept: impl FnMut(&TopicPartition, &mut SessionPartition) -> bool) {
        let before = self.partitions.len();
        self.partitions.retain(is_kept);
        self.memory.lower((before - self.partitions.len()) * PARTITION_BYTES);
        self.activate_all();
    }

    fn activate_all(&mut self) {
        let fetched = self.partitions.iter().filter(|(_, partition)| partition.is_fetched);
        self.active.reset(fetched.map(|(at, _)| *at).collect());
    }
}

#[derive(Default)]
struct SessionPartition {
    is_fetched: bool,
    /// Set since the first ShareFetch. A partition that is no longer fetched keeps it: the member may have its records.
    led: Option<Arc<LedPartition>>,
}

impl SessionPartition {
    fn may_have_records(&self) -> bool {
        self.led.as_ref().is_some_and(|led| led.is_open())
    }
}

impl ShareSession {
    pub(super) fn new(
        group: &str,
        member: &str,
        connection: u64,
        budget: &Arc<Semaphore>,
    ) -> Result<ShareSession, ErrorCode> {
        // The names are also keys of the broker's maps.
        let memory = SessionCharge::new(budget, SESSION_BYTES + 2 * (group.len() + member.len()))?;
        let inner = SessionInner {
            next_epoch: Some(INITIAL_EPOCH + 1),
            last_request: Instant::now(),
            turn: NO_TURN,
            partitions: BTreeMap::new(),
            active: ActivePartitions::default(),
            authorized_with: (0, connection),
            memory,
        };
        Ok(ShareSession {
            group: group.to_owned(),
            member: member.to_owned(),
            lease: None,
            connection,
            has_ended: AtomicBool::new(false),
            inner: Mutex::new(inner),
            turns: Mutex::default(),
            poll_size: Mutex::default(),
            ignores_min_bytes: AtomicBool::new(false),
            is_in_mid_poll: AtomicBool::new(false),
            is_detached: AtomicBool::new(false),
        })
    }

    /// Checks that a request is the next one of the session.
    pub(super) fn advance(&self, epoch: i32) -> Result<(), ErrorCode> {
        let mut inner = self.inner.lock();
        if Some(epoch) != inner.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        inner.next_epoch = epoch.checked_add(1).or(Some(INITIAL_EPOCH + 1));
        inner.last_request = Instant::now();
        Ok(())
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.inner.lock().last_request.elapsed()
    }

    pub(super) fn has_locks(&self) -> bool {
        self.joined().iter().any(|led| led.has_locks_of(&self.member))
    }

    /// The most records for a poll of a queue.
    pub(super) fn poll_limit(&self, max_records: i32) -> i32 {
        let is_measuring = self.poll_size.lock().is_measuring();
        if is_measuring && !self.has_locks() {
            self.poll_size.lock().abandon();
        }
        self.poll_size.lock().limit(max_records)
    }

    /// Adds partitions to those that the member fetches, and then removes others.
    pub fn update(
        &self,
        added: impl IntoIterator<Item = TopicPartition>,
        forgotten: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), ErrorCode> {
        let mut inner = self.inner.lock();
        for at in added {
            let partition = inner.partition(at)?;
            if std::mem::replace(&mut partition.is_fetched, true) {
                continue;
            }
            if let Some(led) = &partition.led {
                // The member may have left the group meanwhile.
                led.check_for_seek();
            }
            inner.active.add(at);
        }
        let mut has_forgotten = false;
        for at in forgotten {
            inner.partitions.entry(at).and_modify(|partition| partition.is_fetched = false);
            has_forgotten = true;
        }
        if has_forgotten {
            inner.retain(|_, partition| partition.is_fetched || partition.may_have_records());
        }
        Ok(())
    }

    /// Drops the partitions that have never existed, if there are too many. A client names a partition only once in a
    /// session, so it has to open the session again. It keeps its records.
    pub fn limit_unknown(&self, exists: impl Fn(TopicPartition) -> bool) {
        let is_unknown =
            |at: &TopicPartition, partition: &SessionPartition| partition.led.is_none() && !exists(*at);
        let mut inner = self.inner.lock();
        if inner.partitions.iter().filter(|(at, partition)| is_unknown(at, partition)).count()
            > MAX_UNKNOWN_PARTITIONS
        {
            inner.retain(|at, partition| !is_unknown(at, partition));
            inner.next_epoch = None;
        }
    }

    /// Takes the partitions that requests skip from now on, until they change.
    pub(super) fn take_idle(&self, turn: usize, partitions: &mut [Option<Arc<LedPartition>>]) {
        let mut inner = self.inner.lock();
        if inner.turn == turn && inner.partitions.len() >= MIN_PARTITIONS_FOR_IDLE {
            for partition in partitions {
                partition.take_if(|led| inner.active.set_idle(led));
            }
        }
    }

    /// `None` without idle partitions.
    pub(super) fn idle_notifier(&self, turn: usize) -> Option<Arc<ChangeNotifier>> {
        let inner = self.inner.lock();
        (inner.turn == turn && inner.active.has_idle()).then(|| inner.active.notifier().clone())
    }

    /// Returns the partitions that are no longer idle.
    pub(super) fn activate_changed(&self, turn: usize) -> Vec<Arc<LedPartition>> {
        let mut inner = self.inner.lock();
        if inner.turn == turn { inner.active.activate_changed() } else { vec![] }
    }

    /// Starts a request for records, which takes over the idle partitions from any earlier one. None remains idle if
    /// its permissions may differ. Both happen under one lock: requests on two connections must not share a turn.
    pub fn next_turn(&self, metadata_index: u64, login: u64) -> FetchTurn {
        let mut inner = self.inner.lock();
        if inner.authorized_with != (metadata_index, login) {
            inner.authorized_with = (metadata_index, login);
            inner.activate_all();
        }
        inner.turn = inner.turn.wrapping_add(1);
        inner.active.activate_changed();
        let mut partitions = inner.active.list();
        let first = inner.turn % partitions.len().max(1);
        partitions.rotate_left(first);
        FetchTurn { number: inner.turn, partitions }
    }

    /// For a request that takes no records. It leaves the idle partitions to an earlier one, which may still wait.
    pub fn without_turn(&self) -> FetchTurn {
        FetchTurn { number: NO_TURN, partitions: self.inner.lock().active.list() }
    }

    /// The partitions that the member fetches, including idle ones.
    pub(super) fn fetched(&self) -> Vec<TopicPartition> {
        let inner = self.inner.lock();
        inner.partitions.iter().filter(|(_, partition)| partition.is_fetched).map(|(at, _)| *at).collect()
    }

    /// The topics in which the member would find records now.
    pub(super) fn ready_topics(&self) -> BTreeSet<Uuid> {
        self.topics_with(LedPartition::has_records)
    }

    /// The same, and the topics in which it can find records once its acknowledgements are written. A client sends
    /// these together with its request to the next broker, where it must not wait.
    pub(super) fn expected_topics(&self) -> BTreeSet<Uuid> {
        // In this order, because a write between the two turns the first into the second.
        self.topics_with(|led| led.awaits_member(&self.member) || led.has_records())
    }

    fn topics_with(&self, is_ready: impl Fn(&LedPartition) -> bool) -> BTreeSet<Uuid> {
        let mut ready = BTreeSet::new();
        for (at, SessionPartition { is_fetched, led }) in &self.inner.lock().partitions {
            if *is_fetched && !ready.contains(&at.topic) && led.as_deref().is_some_and(&is_ready) {
                ready.insert(at.topic);
            }
        }
        ready
    }

    /// The state of a partition in which the member may have locked records.
    pub fn led(&self, at: TopicPartition) -> Option<Arc<LedPartition>> {
        self.inner.lock().partitions.get(&at)?.led.clone()
    }

    /// Releases the member's records without a delivery attempt, except for the `started` first ones of a partition.
    pub fn release_unstarted(&self, started: i64) {
        self.joined().iter().for_each(|led| led.release_unstarted(&self.member, started));
    }

    /// The states of all partitions in which the member may have locked records.
    pub(super) fn joined(&self) -> Vec<Arc<LedPartition>> {
        self.inner.lock().partitions.values().filter_map(|partition| partition.led.clone()).collect()
    }

    /// The state of a partition that the member fetches. The session joins the one that `join` returns, unless it has
    /// one that still lasts.
    pub(super) fn open(
        &self,
        at: TopicPartition,
        join: impl FnOnce() -> Result<Arc<LedPartition>, ErrorCode>,
    ) -> Result<Arc<LedPartition>, ErrorCode> {
        let mut inner = self.inner.lock();
        self.check()?;
        let known = &mut inner.partition(at)?.led;
        if let Some(led) = known.as_ref().filter(|led| led.is_open()) {
            return Ok(led.clone());
        }
        Ok(known.insert(join()?).clone())
    }

    pub(super) fn check(&self) -> Result<(), ErrorCode> {
        if self.has_ended.load(Ordering::Relaxed) { Err(ErrorCode::ShareSessionNotFound) } else { Ok(()) }
    }

    /// Ends the session. Its records are available to other members at once.
    pub(super) fn end(&self) {
        let mut inner = self.inner.lock();
        self.has_ended.store(true, Ordering::Relaxed);
        let joined: Vec<_> =
            inner.partitions.values_mut().filter_map(|partition| partition.led.take()).collect();
        inner.retain(|_, _| false);
        drop(inner);
        joined.iter().for_each(|led| led.leave(&self.member));
    }

    /// Ends the member's previous session on the same connection, and takes over its records.
    pub(super) fn take_over(&self, previous: &ShareSession) {
        let mut old = previous.inner.lock();
        previous.has_ended.store(true, Ordering::Relaxed);
        old.partitions.values_mut().for_each(|partition| partition.is_fetched = false);
        old.retain(|_, partition| partition.may_have_records());
        let mut new = self.inner.lock();
        std::mem::swap(&mut new.partitions, &mut old.partitions);
        std::mem::swap(&mut new.memory, &mut old.memory);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partitions(count: usize) -> impl Iterator<Item = TopicPartition> {
        (0..count as i32).map(|partition| TopicPartition { topic: Uuid::nil(), partition })
    }

    fn session(count: usize) -> ShareSession {
        let session = ShareSession::new("g", "a", 1, &Arc::new(Semaphore::new(1 << 20))).unwrap();
        session.update(partitions(count), []).unwrap();
        session
    }

    #[test]
    fn each_partition_is_the_first_one_in_its_turn() {
        let three = session(3);
        assert_eq!([(); 3].map(|()| three.next_turn(0, 1).partitions[0].partition), [1, 2, 0]);
        assert_eq!(three.without_turn().partitions.len(), 3);
        assert_eq!(three.next_turn(0, 1).partitions[0].partition, 1);
        assert!(session(0).next_turn(0, 1).partitions.is_empty());
    }

    #[test]
    fn sessions_share_a_budget() {
        let bytes = 1000 * PARTITION_BYTES;
        let budget = Arc::new(Semaphore::new(bytes));
        let [a, b] = ["a", "b"].map(|member| ShareSession::new("g", member, 1, &budget).unwrap());
        a.update(partitions(600), []).unwrap();
        assert_eq!(b.update(partitions(600), []), Err(ErrorCode::ShareSessionLimitReached));
        assert!(ShareSession::new("g", "c", 1, &budget).is_err());
        a.update([], partitions(300)).unwrap();
        b.update(partitions(600), []).unwrap();
        a.end();
        b.update(partitions(900), []).unwrap();
        drop((a, b));
        assert_eq!(budget.available_permits(), bytes);
    }

    #[test]
    fn a_session_keeps_few_partitions_that_do_not_exist() {
        let session = session(MAX_UNKNOWN_PARTITIONS + 2);
        session.limit_unknown(|at| at.partition < 2);
        assert_eq!(
            (session.next_turn(0, 1).partitions.len(), session.advance(1)),
            (MAX_UNKNOWN_PARTITIONS + 2, Ok(()))
        );
        session.limit_unknown(|at| at.partition < 1);
        assert_eq!(
            (session.next_turn(0, 1).partitions.len(), session.advance(2)),
            (1, Err(ErrorCode::InvalidShareSessionEpoch))
        );
    }
}
