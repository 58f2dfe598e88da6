//! The share sessions and share partitions of this broker.

mod expiry;
mod leases;

use super::dead_letters::DeadLetterTopics;
use super::fetch::ShareFetch;
use super::keyed_reads::OrderResources;
use super::led_partition::{FailureCounts, LedPartition, ShareProblem};
use super::log::ShareLog;
use super::session::{FINAL_EPOCH, INITIAL_EPOCH, SESSION_BYTES, ShareSession};
use super::store::ShareStateStore;
use crate::ShareStats;
use common::seam::{self, Clock, SteadyClock};
use common::types::{ErrorCode, Mono, SharePartitionKey, TopicPartition};
use config::{ShareGroupDefaults, ShareGroupSettings};
use metadata::{MetadataImage, features};
use peer::{SessionTurns, ShareTurnsClient};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// Members retry more often than this while the state is missing.
const MISSING_STATE_NOTICE: Duration = Duration::from_secs(10);
/// For each group. Further partitions have the same remedy.
const MAX_MISSING_STATES: usize = 16;
/// The Java client closes a connection after nine minutes without a request, while its worker runs on.
const CLIENT_IDLE_TIME: Duration = Duration::from_secs(530);
/// A filter that has matched none of so many records is probably wrong.
const MANY_UNMATCHED: i64 = 100;

/// This broker as the leader of share partitions.
pub struct ShareLeader {
    clock: Arc<SteadyClock>,
    store: Arc<dyn ShareStateStore>,
    letters: Arc<dyn DeadLetterTopics>,
    defaults: ShareGroupDefaults,
    newest: Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>,
    groups: Mutex<LedGroups>,
    /// A permit for each byte that sessions may take.
    session_memory: Arc<Semaphore>,
    peers: Option<ShareTurnsClient>,
    order: OrderResources,
}

#[derive(Default)]
struct LedGroups {
    by_name: HashMap<String, LedGroup>,
    /// The number of sessions in all groups.
    sessions: usize,
    /// Of the partitions that were unloaded since the last [`ShareLeader::take_failures`].
    failures: Vec<(SharePartitionKey, FailureCounts)>,
}

/// A group with a session or a share partition on this broker.
struct LedGroup {
    settings: ShareGroupSettings,
    /// By member.
    sessions: HashMap<String, Arc<ShareSession>>,
    partitions: HashMap<TopicPartition, Arc<LedPartition>>,
    /// The last time at which the share coordinator had no state for a partition.
    missing_states: BTreeMap<TopicPartition, Mono>,
}

/// The member of a share group that sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionMember<'a> {
    pub group: &'a str,
    pub member: &'a str,
}

/// The sessions of a connection. They end with it, unless the client has closed it for being idle.
#[derive(Default)]
pub struct ConnectionSessions {
    sessions: Mutex<Vec<(Arc<ShareLeader>, Arc<ShareSession>)>>,
    client_keeps_it_open: AtomicBool,
}

impl Drop for ConnectionSessions {
    fn drop(&mut self) {
        for (leader, session) in self.sessions.get_mut().drain(..) {
            if *self.client_keeps_it_open.get_mut() {
                leader.end_session(&session);
            } else {
                leader.connection_closed(session);
            }
        }
    }
}

impl ConnectionSessions {
    /// librdkafka closes no idle connection, so the loss of one always means that its worker has failed.
    pub fn set_client_software(&self, name: &str) {
        let is_librdkafka = name == "librdkafka" || name.starts_with("confluent-kafka-");
        self.client_keeps_it_open.store(is_librdkafka, Ordering::Relaxed);
    }

    /// Whether closing the connection would take records from a member.
    pub fn has_locks(&self) -> bool {
        let sessions = self.sessions.lock().clone();
        sessions.iter().any(|(_, session)| session.has_locks())
    }

    /// Takes a session that has outlasted its connection.
    pub fn adopt(&self, leader: &Arc<ShareLeader>, session: &Arc<ShareSession>) {
        if session.is_detached.swap(false, Ordering::Relaxed) {
            self.add(leader.clone(), session.clone());
        }
    }

    fn add(&self, leader: Arc<ShareLeader>, session: Arc<ShareSession>) {
        let mut sessions = self.sessions.lock();
        sessions.retain(|(_, session)| session.check().is_ok());
        sessions.push((leader, session));
    }
}

impl ShareLeader {
    /// `newest` returns the newest metadata.
    pub fn new(
        clock: Clock,
        store: Arc<dyn ShareStateStore>,
        letters: Arc<dyn DeadLetterTopics>,
        defaults: ShareGroupDefaults,
        newest: impl Fn() -> Arc<MetadataImage> + Send + Sync + 'static,
    ) -> ShareLeader {
        ShareLeader {
            clock: Arc::new(SteadyClock::new(clock)),
            store,
            letters,
            defaults,
            newest: Box::new(newest),
            groups: Mutex::default(),
            session_memory: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)),
            peers: None,
            order: OrderResources::default(),
        }
    }

    /// Limits the memory of all sessions.
    pub fn with_session_memory(self, bytes: usize) -> ShareLeader {
        ShareLeader { session_memory: Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS))), ..self }
    }

    /// Applies priorities together with the other brokers.
    pub fn with_peers(self, peers: ShareTurnsClient) -> ShareLeader {
        ShareLeader { peers: Some(peers), ..self }
    }

    /// Opens a session on the connection with this id. It replaces an earlier one of the member. If that one has
    /// another connection, its records are released: the client takes them for lost.
    pub fn open_session(
        self: &Arc<Self>,
        SessionMember { group, member }: SessionMember<'_>,
        connection: u64,
        sessions: &ConnectionSessions,
    ) -> Result<Arc<ShareSession>, ErrorCode> {
        let session = Arc::new(ShareSession::new(group, member, connection, &self.session_memory)?);
        let mut groups = self.groups.lock();
        let known = groups.session(group, member);
        if known.is_none() && groups.sessions >= self.defaults.max_sessions {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        groups.sessions += usize::from(known.is_none());
        let led = self.add_group(&mut groups, group);
        led.sessions.insert(member.to_owned(), session.clone());
        drop(groups);
        match known {
            Some(previous) if previous.connection == connection => session.take_over(&previous),
            Some(previous) => previous.end(),
            None => {}
        }
        sessions.add(self.clone(), session.clone());
        Ok(session)
    }

    fn add_group<'a>(&self, groups: &'a mut LedGroups, group: &str) -> &'a mut LedGroup {
        groups.by_name.entry(group.to_owned()).or_insert_with(|| LedGroup {
            settings: self.settings(&(self.newest)(), group),
            sessions: HashMap::new(),
            partitions: HashMap::new(),
            missing_states: BTreeMap::new(),
        })
    }

    /// The session of a request that does not open it.
    pub fn continue_session(
        &self,
        SessionMember { group, member }: SessionMember<'_>,
        epoch: i32,
    ) -> Result<Arc<ShareSession>, ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self.groups.lock().session(group, member).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != FINAL_EPOCH {
            session.advance(epoch)?;
        }
        Ok(session)
    }

    /// Ends a session, and releases the records of its member.
    pub fn end_session(&self, session: &Arc<ShareSession>) {
        self.groups.lock().remove_session(session);
        session.end();
    }

    /// After such a long silence, only the group coordinator can tell whether the member has failed.
    fn connection_closed(self: Arc<Self>, session: Arc<ShareSession>) {
        if session.idle_time() < CLIENT_IDLE_TIME || !session.has_locks() {
            return self.end_session(&session);
        }
        session.is_detached.store(true, Ordering::Relaxed);
        seam::spawn(async move {
            while session.is_detached.load(Ordering::Relaxed) {
                if !session.has_locks() {
                    return self.end_session(&session);
                }
                sleep(CLIENT_IDLE_TIME).await;
            }
        });
    }

    /// Ends a session at the request of its member. A member that has acknowledged none of its last records may have
    /// failed at any of them, so they all use an attempt.
    pub fn close_session(&self, session: &Arc<ShareSession>) {
        if session.is_in_mid_poll.load(Ordering::Relaxed) {
            session.release_unstarted(1);
        }
        self.end_session(session);
    }

    /// Releases the records of a member that the group coordinator has removed for a lack of heartbeats. Its session
    /// stays, so that a member which was only paused can still acknowledge them.
    pub fn release_member(&self, SessionMember { group, member }: SessionMember<'_>) {
        let session = self.groups.lock().session(group, member);
        session.iter().flat_map(|session| session.joined()).for_each(|led| led.release(member));
    }

    /// A partition that a session fetches. The first ShareFetch of a group loads its state.
    pub fn open_partition(
        self: &Arc<Self>,
        session: &ShareSession,
        log: Arc<dyn ShareLog>,
    ) -> Result<Arc<LedPartition>, ErrorCode> {
        session.open(log.partition(), || self.join_partition(&session.group, log))
    }

    fn join_partition(
        self: &Arc<Self>,
        name: &str,
        log: Arc<dyn ShareLog>,
    ) -> Result<Arc<LedPartition>, ErrorCode> {
        let mut groups = self.groups.lock();
        let group = groups.by_name.get_mut(name).ok_or(ErrorCode::ShareSessionNotFound)?;
        let known = group.partitions.get(&log.partition());
        if let Some(known) = known.filter(|known| known.join()) {
            return Ok(known.clone());
        }
        let led = Arc::new(LedPartition::new(
            name,
            log,
            self.letters.clone(),
            group.settings.clone(),
            self.clock.clone(),
            self.order.clone(),
        )?);
        group.partitions.insert(led.partition(), led.clone());
        let (leader, task) = (self.clone(), led.clone());
        seam::spawn(async move {
            let outcome = task.run(leader.store.clone()).await;
            let mut groups = leader.groups.lock();
            if outcome == Err(ErrorCode::InvalidRequest)
                && let Some(group) = groups.by_name.get_mut(task.group())
                && !group.sessions.is_empty()
            {
                group.missing_states.insert(task.partition(), leader.clock.mono());
                if group.missing_states.len() > MAX_MISSING_STATES {
                    let oldest = group.missing_states.iter().map(|(at, time)| (*time, *at)).min();
                    oldest.and_then(|(_, at)| group.missing_states.remove(&at));
                }
            }
            groups.remove_partition(&task);
        });
        Ok(led)
    }

    /// The lock duration of a group.
    pub fn lock_duration(&self, group: &str) -> Duration {
        self.settings_of(group).record_lock_duration
    }

    /// Applies `drave.share.priority` to a ShareFetch, if the group has it. A member that reads all partitions also
    /// does not wait here while another broker has records for it.
    pub async fn prioritize(&self, fetch: &mut ShareFetch) {
        let settings = self.settings_of(fetch.group());
        if !settings.takes_turns() || fetch.is_complete() {
            return;
        }
        let image = (self.newest)();
        let others = match &self.peers {
            Some(peers) => peers.ask(&image, fetch.group(), fetch.member()).await,
            None => vec![],
        };
        let weight = |topic| settings.priorities.as_ref()?.weight(&image.topics.by_id(topic)?.name);
        fetch.take_turn(weight, &others);
    }

    /// The state of a member's session, for a broker that applies priorities.
    pub fn turns(&self, group: &str, member: &str) -> SessionTurns {
        let Some(session) = self.groups.lock().session(group, member) else { return SessionTurns::default() };
        let ready = session.expected_topics();
        session.turns.lock().report(&ready)
    }

    fn settings_of(&self, group: &str) -> ShareGroupSettings {
        let known = self.groups.lock().by_name.get(group).map(|group| group.settings.clone());
        known.unwrap_or_else(|| self.settings(&(self.newest)(), group))
    }

    /// The share partitions that are loaded.
    pub fn stats(&self) -> BTreeMap<SharePartitionKey, ShareStats> {
        let groups = self.groups.lock();
        let led = groups.by_name.values().flat_map(|group| group.partitions.values());
        led.filter_map(|led| Some((led.key().clone(), led.stats()?))).collect()
    }

    /// The failures since the last call. A partition can occur several times.
    pub fn take_failures(&self) -> Vec<(SharePartitionKey, FailureCounts)> {
        let mut groups = self.groups.lock();
        let mut failures = std::mem::take(&mut groups.failures);
        let led = groups.by_name.values().flat_map(|group| group.partitions.values());
        failures.extend(led.filter_map(|led| failures_of(led)));
        failures
    }

    /// The reasons for which groups receive no records, or few.
    pub fn problems(&self) -> Vec<(SharePartitionKey, ShareProblem)> {
        let groups = self.groups.lock();
        let led = groups.by_name.values().flat_map(|group| group.partitions.values());
        let mut problems: Vec<_> = led
            .flat_map(|led| led.problems().into_iter().map(|problem| (led.key().clone(), problem)))
            .collect();
        for (name, group) in &groups.by_name {
            problems.extend(group.unmatched_filter());
            for (&partition, &time) in &group.missing_states {
                if self.clock.mono().since(time) < MISSING_STATE_NOTICE {
                    problems.push((
                        SharePartitionKey { group: name.clone(), partition },
                        ShareProblem::MissingState,
                    ));
                }
            }
        }
        problems
    }

    /// `None` unless the group is ordered, and the partition is loaded.
    pub fn look_ahead(&self, group: &str, at: TopicPartition) -> Option<crate::LookAheadUsage> {
        self.loaded(group, at)?.look_ahead()
    }

    /// Whether a new member would be refused a session.
    pub fn is_full(&self) -> bool {
        self.groups.lock().sessions >= self.defaults.max_sessions
            || self.session_memory.available_permits() < 2 * SESSION_BYTES
    }

    /// The statistics of one share partition. `None` if it is not loaded.
    pub fn stats_of(&self, group: &str, at: TopicPartition) -> Option<ShareStats> {
        let groups = self.groups.lock();
        groups.by_name.get(group)?.partitions.get(&at)?.stats()
    }

    /// The role of this broker in a partition has changed, or its leader epoch.
    pub fn role_changed(&self, at: TopicPartition) {
        let groups = self.groups.lock();
        let led = groups.by_name.values().filter_map(|group| group.partitions.get(&at).cloned());
        let led: Vec<_> = led.collect();
        drop(groups);
        // Ends the share partition if this broker has lost it.
        led.iter().for_each(|led| _ = led.check_leader());
    }

    /// Applies the settings of the groups. Ends all sessions if `share.version` is 0.
    pub fn metadata_changed(&self, image: &MetadataImage) {
        let mut groups = self.groups.lock();
        if features::has_share_groups(image) {
            for (name, group) in &mut groups.by_name {
                group.set_settings(self.settings(image, name));
            }
            return;
        }
        let ended = std::mem::take(&mut *groups);
        drop(groups);
        for group in ended.by_name.into_values() {
            group.sessions.values().for_each(|session| session.end());
            group.partitions.values().for_each(|led| led.end(ErrorCode::NotLeaderOrFollower));
        }
    }

    pub fn group_settings_changed(&self, name: &str, image: &MetadataImage) {
        if let Some(group) = self.groups.lock().by_name.get_mut(name) {
            group.set_settings(self.settings(image, name));
        }
    }

    fn settings(&self, image: &MetadataImage, group: &str) -> ShareGroupSettings {
        image.share_group(group, &self.defaults)
    }
}

fn failures_of(led: &LedPartition) -> Option<(SharePartitionKey, FailureCounts)> {
    let counts = led.take_failures();
    (counts != [0; 2]).then(|| (led.key().clone(), counts))
}

impl LedGroup {
    fn set_settings(&mut self, settings: ShareGroupSettings) {
        if self.settings != settings {
            self.partitions.values().for_each(|led| led.set_settings(settings.clone()));
            self.settings = settings;
        }
    }

    /// A correct filter may match nothing in some partitions. The problem names the one with the most records.
    fn unmatched_filter(&self) -> Option<(SharePartitionKey, ShareProblem)> {
        self.settings.filter.as_ref()?;
        let unmatched = self.partitions.values().map(|led| Some((led.unmatched_records()?, led.key())));
        let unmatched: Vec<_> = unmatched.collect::<Option<_>>()?;
        let records = unmatched.iter().map(|(records, _)| records).sum();
        let (_, key) = unmatched.into_iter().max().filter(|_| records >= MANY_UNMATCHED)?;
        Some((key.clone(), ShareProblem::UnmatchedFilter(records)))
    }
}

impl LedGroups {
    fn session(&self, group: &str, member: &str) -> Option<Arc<ShareSession>> {
        self.by_name.get(group)?.sessions.get(member).cloned()
    }

    fn remove_session(&mut self, session: &Arc<ShareSession>) {
        let Some(group) = self.by_name.get_mut(&session.group) else { return };
        // The member may have opened another session.
        if group.sessions.get(&session.member).is_some_and(|known| Arc::ptr_eq(known, session)) {
            group.sessions.remove(&session.member);
            self.sessions -= 1;
        }
        self.remove_if_unused(&session.group);
    }

    fn remove_partition(&mut self, led: &Arc<LedPartition>) {
        self.failures.extend(failures_of(led));
        let Some(group) = self.by_name.get_mut(led.group()) else { return };
        // Another one may have taken its place.
        if group.partitions.get(&led.partition()).is_some_and(|known| Arc::ptr_eq(known, led)) {
            group.partitions.remove(&led.partition());
        }
        self.remove_if_unused(led.group());
    }

    fn remove_if_unused(&mut self, group: &str) {
        let is_unused = |group: &LedGroup| group.sessions.is_empty() && group.partitions.is_empty();
        if self.by_name.get(group).is_some_and(is_unused) {
            self.by_name.remove(group);
        }
    }
}
