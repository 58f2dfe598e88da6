//! The runtime with the group state machine, on an in-memory log and with a paused clock.

use crate::group::command::*;
use crate::group::config::GroupConfig;
use crate::group::groups::GroupCoordinator;
use crate::group::machine::GroupMachine;
use crate::group::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::log::ShardLog;
use crate::machine::{BatchKind, CoordinatorRecord, Replayed};
use crate::share::config::ShareStateConfig;
use crate::share::coordinator::ShareCoordinator;
use crate::transaction::command::{TransactionAction, TransactionRequest};
use crate::transaction::config::TransactionConfig;
use crate::transaction::coordinator::TransactionCoordinator;
use bytes::Bytes;
use common::seam::Clock;
use common::types::{
    ErrorCode, LeaderEpoch, Now, Offset, ProducerIdAndEpoch, SharePartitionKey, TopicPartition, Uuid,
};
use config::BrokerConfig;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metadata::MetadataImage;
use metadata::change::{Change, TopicCreated};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;
use tokio::sync::watch;

/// A partition. `state` is what the broker publishes: the leader epoch and the high watermark.
struct MemoryLog {
    records: Mutex<Vec<CoordinatorRecord>>,
    append_error: Mutex<Option<ErrorCode>>,
    state: watch::Sender<(LeaderEpoch, Offset)>,
    /// If set, loading waits for a message on this channel.
    load_gate: Mutex<Option<mpsc::Receiver<()>>>,
    /// If set, loading fails with this error.
    load_error: Mutex<Option<ErrorCode>>,
}

impl MemoryLog {
    fn new() -> Arc<Self> {
        let state = watch::Sender::new((LeaderEpoch(1), 0));
        Arc::new(MemoryLog {
            records: Mutex::default(),
            append_error: Mutex::default(),
            state,
            load_gate: Mutex::default(),
            load_error: Mutex::default(),
        })
    }

    fn commit_all(&self) {
        let end = self.records.lock().len() as Offset;
        self.state.send_modify(|state| state.1 = end);
    }

    fn lead(&self, epoch: i32) {
        self.state.send_modify(|state| state.0 = LeaderEpoch(epoch));
    }
}

impl ShardLog for MemoryLog {
    fn append(
        &self,
        records: Vec<CoordinatorRecord>,
        _batch: BatchKind,
        epoch: LeaderEpoch,
        _now: Now,
    ) -> Result<Offset, ErrorCode> {
        if let Some(error) = self.append_error.lock().take() {
            // The disk fails after it has written the records.
            let written = if error == ErrorCode::KafkaStorageError { records } else { Vec::new() };
            self.records.lock().extend(written);
            return Err(error);
        }
        if self.state.borrow().0 != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut log = self.records.lock();
        log.extend(records);
        Ok(log.len() as Offset)
    }

    fn load(
        &self,
        epoch: LeaderEpoch,
        replay: &mut dyn FnMut(Offset, Replayed),
    ) -> Result<Offset, ErrorCode> {
        if let Some(gate) = self.load_gate.lock().take() {
            gate.recv().map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        }
        if self.state.borrow().0 != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if let Some(error) = *self.load_error.lock() {
            return Err(error);
        }
        let records = self.records.lock().clone();
        let end = records.len() as Offset;
        for (offset, record) in (0..).zip(records) {
            replay(offset, Replayed::Record { producer_id: -1, record });
        }
        Ok(end)
    }

    fn is_committed(&self, end: Offset, epoch: LeaderEpoch) -> bool {
        self.committed(end, epoch).now_or_never() == Some(Ok(()))
    }

    fn committed(&self, end: Offset, epoch: LeaderEpoch) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let mut state = self.state.subscribe();
        async move {
            let reached = state.wait_for(|(current, watermark)| *current != epoch || *watermark >= end).await;
            match reached.map(|state| state.0 == epoch) {
                Ok(true) => Ok(()),
                _ => Err(ErrorCode::NotLeaderOrFollower),
            }
        }
        .boxed()
    }
}

/// The image with topic `t`, which the tests commit offsets for.
fn topics() -> Arc<MetadataImage> {
    let mut image = MetadataImage::default();
    let created = TopicCreated { id: Uuid::from_u128(1), name: "t".to_owned() };
    image.apply_all(&[Change::TopicCreated(created)]).unwrap();
    Arc::new(image)
}

fn groups() -> GroupCoordinator {
    groups_with_topics(topics)
}

fn groups_with_topics(
    topics: impl Fn() -> Arc<MetadataImage> + Send + std::marker::Sync + 'static,
) -> GroupCoordinator {
    let mut config = GroupConfig::from(&BrokerConfig::default());
    config.offsets.topic_partitions = 1;
    config.classic.min_session_timeout = Duration::ZERO;
    config.classic.initial_rebalance_delay = Duration::ZERO;
    GroupCoordinator::new(config, Clock::start(), topics)
}

/// A coordinator with one loaded shard.
async fn loaded_groups(log: &Arc<MemoryLog>) -> GroupCoordinator {
    let groups = groups();
    groups.elected(0, LeaderEpoch(1), log.clone());
    wait_until_loaded(&groups).await;
    groups
}

async fn wait_until_loaded(groups: &GroupCoordinator) {
    while groups.list(ListGroups::default()).await == Err(ErrorCode::CoordinatorLoadInProgress) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn commit(offset: i64) -> CommitOffsets {
    let partition = CommitPartition { partition: 0, offset, leader_epoch: LeaderEpoch::NONE, metadata: None };
    CommitOffsets {
        group: "g".to_owned(),
        member: String::new(),
        instance: None,
        generation: -1,
        knows_member_epoch: true,
        retention: None,
        topics: vec![CommitTopic { name: "t".to_owned(), id: Uuid::nil(), partitions: vec![partition] }],
    }
}

fn fetch() -> FetchOffsets {
    FetchOffsets {
        group: "g".to_owned(),
        member: None,
        topics: Some(vec![("t".to_owned(), vec![0])]),
        require_stable: false,
    }
}

async fn fetched(groups: &GroupCoordinator) -> i64 {
    groups.fetch(fetch()).await.unwrap()[0].partitions[0].offset
}

fn join(member: &str, session: Duration) -> JoinGroup {
    JoinGroup {
        group: "g".to_owned(),
        member: member.to_owned(),
        instance: None,
        client_id: "c".to_owned(),
        client_host: "/10.0.0.1".to_owned(),
        session_timeout: session,
        rebalance_timeout: Duration::from_secs(10),
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::new())],
        needs_member_id: false,
        can_skip_assignment: true,
        reason: None,
    }
}

/// Joins and syncs the only member of a stable group.
async fn join_and_sync(groups: &GroupCoordinator, session: Duration) -> JoinedGroup {
    let joined = groups.join(join("", session)).await.unwrap();
    let sync = sync(&joined.member, joined.generation);
    assert_eq!(groups.sync(sync).await.unwrap().assignment, "A");
    joined
}

/// A SyncGroup of a leader that assigns `A` to itself.
fn sync(member: &str, generation: i32) -> SyncGroup {
    SyncGroup {
        group: "g".to_owned(),
        member: member.to_owned(),
        instance: None,
        generation,
        protocol_type: None,
        protocol: None,
        assignments: vec![(member.to_owned(), Bytes::from_static(b"A"))],
    }
}

/// A heartbeat of an unknown member.
fn unknown_member() -> Heartbeat {
    Heartbeat { group: "g".to_owned(), member: "m".to_owned(), instance: None, generation: 1 }
}

fn heartbeat(joined: &JoinedGroup) -> Heartbeat {
    let member = joined.member.clone();
    let generation = joined.generation;
    Heartbeat { group: "g".to_owned(), member, instance: None, generation }
}

#[tokio::test(start_paused = true)]
async fn only_the_partition_leader_coordinates_a_group() {
    let groups = groups();
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::NotCoordinator));
    let log = MemoryLog::new();
    groups.elected(0, LeaderEpoch(1), log.clone());
    wait_until_loaded(&groups).await;
    assert_eq!(fetched(&groups).await, -1);
    groups.resigned(0, LeaderEpoch(0));
    assert_eq!(fetched(&groups).await, -1, "a resignation from an older epoch is ignored");
    groups.resigned(0, LeaderEpoch(1));
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(groups.list(ListGroups::default()).await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn loading_shards_refuse_requests_and_queue_notifications() {
    let log = MemoryLog::new();
    let previous = loaded_groups(&log).await;
    let committing = previous.commit(commit(7));
    log.commit_all();
    tokio::join!(committing, async { log.commit_all() }).0.unwrap();
    let (open, gate) = mpsc::channel();
    *log.load_gate.lock() = Some(gate);
    log.lead(2);
    let groups = groups();
    groups.elected(0, LeaderEpoch(2), log.clone());
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(
        groups.heartbeat(unknown_member()).await,
        Ok(()),
        "members must not rejoin because of loading"
    );
    let synced = groups.sync(sync("m", 1)).await;
    assert_eq!(
        synced,
        Err(ErrorCode::RebalanceInProgress),
        "Java consumers fail on CoordinatorLoadInProgress here"
    );
    groups.topics_deleted(TopicsDeleted { topics: vec![("t".to_owned(), Uuid::nil())] });
    open.send(()).unwrap();
    wait_until_loaded(&groups).await;
    while log.records.lock().len() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    log.commit_all();
    assert_eq!(fetched(&groups).await, -1, "the offset of a deleted topic is deleted");
}

#[tokio::test]
async fn requests_before_the_election_wait_until_the_log_is_loaded() {
    let groups = groups();
    let log = MemoryLog::new();
    let (open, gate) = mpsc::channel();
    *log.load_gate.lock() = Some(gate);
    let mut waiting = Box::pin(groups.wait_until_loaded("g", Duration::from_secs(60)));
    assert!((&mut waiting).now_or_never().is_none(), "no leader is elected yet");
    groups.elected(0, LeaderEpoch(1), log.clone());
    assert!((&mut waiting).now_or_never().is_none(), "the log is loading");
    open.send(()).unwrap();
    waiting.await;
    assert_eq!(fetched(&groups).await, -1);
    groups.wait_until_loaded("g", Duration::MAX).await;
    groups.resigned(0, LeaderEpoch(1));
    groups.wait_until_loaded("g", Duration::from_millis(1)).await;
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::NotCoordinator), "the wait ends with its timeout");
}

#[tokio::test]
async fn no_request_waits_for_a_closed_coordinator_to_load() {
    let groups = groups();
    let mut waiting = Box::pin(groups.wait_until_loaded("g", Duration::MAX));
    assert!((&mut waiting).now_or_never().is_none(), "no leader is elected yet");
    groups.close();
    assert!(waiting.now_or_never().is_some());
    assert!(groups.wait_until_loaded("g", Duration::MAX).now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn tasks_wait_until_their_epoch_is_loaded_or_over() {
    let groups = groups();
    let log = MemoryLog::new();
    assert!(!groups.wait_until_active(0, LeaderEpoch(1)).await, "no leader is elected yet");
    *log.load_error.lock() = Some(ErrorCode::KafkaStorageError);
    groups.elected(0, LeaderEpoch(1), log.clone());
    groups.wait_until_loaded("g", Duration::from_secs(60)).await;
    let mut waiting = Box::pin(groups.wait_until_active(0, LeaderEpoch(1)));
    assert!((&mut waiting).now_or_never().is_none(), "the log cannot be read");
    *log.load_error.lock() = None;
    assert!(waiting.await);
    assert!(!groups.wait_until_active(0, LeaderEpoch(2)).await);

    *log.load_error.lock() = Some(ErrorCode::KafkaStorageError);
    log.lead(2);
    groups.elected(0, LeaderEpoch(2), log.clone());
    let waiting = groups.wait_until_active(0, LeaderEpoch(2));
    let (is_active, ()) = tokio::join!(waiting, async { groups.resigned(0, LeaderEpoch(2)) });
    assert!(!is_active);
}

/// An offset committed for `t`, old enough for the topic to be known everywhere, and too recent to expire.
fn earlier_commit() -> CoordinatorRecord {
    let now = Clock::wall();
    let commit = OffsetCommit {
        observed_epoch: None,
        last_copy: None,
        start: None,
        offset: 7,
        leader_epoch: LeaderEpoch::NONE,
        metadata: String::new(),
        committed_at: now.minus(Duration::from_secs(120)),
        expires_at: None,
        topic_id: Uuid::nil(),
    };
    let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
    GroupEvent::Offset { key, value: Some(commit) }.encode()
}

async fn wait_for_tombstone(log: &MemoryLog, timeout: Duration) {
    let appended = async {
        while log.records.lock().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(timeout, appended).await.expect("no tombstone was appended");
    log.commit_all();
}

#[tokio::test(start_paused = true)]
async fn loading_deletes_offsets_of_topics_deleted_meanwhile() {
    let log = MemoryLog::new();
    log.records.lock().push(earlier_commit());
    let groups = groups_with_topics(Arc::default);
    groups.elected(0, LeaderEpoch(1), log.clone());
    wait_for_tombstone(&log, Duration::from_secs(60)).await;
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn topic_deletions_unknown_at_loading_are_found_later() {
    let log = MemoryLog::new();
    log.records.lock().push(earlier_commit());
    let calls = AtomicUsize::new(0);
    let groups = groups_with_topics(move || match calls.fetch_add(1, Ordering::Relaxed) {
        // Loading looks for added partitions, and then for deleted topics.
        0 | 1 => topics(),
        _ => Arc::default(),
    });
    groups.elected(0, LeaderEpoch(1), log.clone());
    wait_until_loaded(&groups).await;
    log.commit_all();
    assert_eq!(fetched(&groups).await, 7);
    wait_for_tombstone(&log, Duration::from_secs(300)).await;
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn shards_that_fail_to_load_are_retried_and_do_not_block_others() {
    let healthy = MemoryLog::new();
    let broken = MemoryLog::new();
    let groups = loaded_groups(&broken).await;
    groups.elected(1, LeaderEpoch(1), healthy.clone());
    wait_until_loaded(&groups).await;
    broken.lead(2);
    *broken.load_error.lock() = Some(ErrorCode::KafkaStorageError);
    groups.elected(0, LeaderEpoch(2), broken.clone());
    while groups.heartbeat(unknown_member()).await == Ok(()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(groups.heartbeat(unknown_member()).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(groups.list(ListGroups::default()).await, Err(ErrorCode::CoordinatorNotAvailable));
    *broken.load_error.lock() = None;
    while groups.fetch(fetch()).await == Err(ErrorCode::NotCoordinator) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn loading_is_not_retried_after_its_epoch() {
    let log = MemoryLog::new();
    *log.load_error.lock() = Some(ErrorCode::NotLeaderOrFollower);
    let groups = groups();
    groups.elected(0, LeaderEpoch(1), log.clone());
    while groups.heartbeat(unknown_member()).await == Ok(()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    *log.load_error.lock() = None;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(
        groups.heartbeat(unknown_member()).await,
        Err(ErrorCode::NotCoordinator),
        "this broker no longer leads the partition"
    );
    groups.elected(0, LeaderEpoch(2), log.clone());
    log.lead(2);
    wait_until_loaded(&groups).await;
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn replies_to_reads_and_writes_wait_for_the_high_watermark() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    let mut committing = Box::pin(groups.commit(commit(7)));
    assert!(committing.as_mut().now_or_never().is_none());
    let mut reading = Box::pin(fetched(&groups));
    assert!(reading.as_mut().now_or_never().is_none(), "uncommitted offsets must not be visible");
    log.commit_all();
    assert!(committing.await.is_ok());
    assert_eq!(reading.await, 7);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_commit_fails_when_the_epoch_ends() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    let mut committing = Box::pin(groups.commit(commit(7)));
    assert!(committing.as_mut().now_or_never().is_none());
    log.lead(2);
    log.commit_all();
    assert_eq!(committing.await, Err(ErrorCode::NotCoordinator), "the record may have been truncated");
    assert_eq!(
        groups.commit(commit(8)).await,
        Err(ErrorCode::NotCoordinator),
        "the log refuses the old epoch"
    );
    groups.elected(0, LeaderEpoch(2), log.clone());
    wait_until_loaded(&groups).await;
    assert_eq!(fetched(&groups).await, 7, "the new shard replays the log");
}

#[tokio::test(start_paused = true)]
async fn losing_leadership_fails_pending_joins() {
    let memory = MemoryLog::new();
    let groups = loaded_groups(&memory).await;
    let log = memory.clone();
    let committer = tokio::spawn(async move {
        loop {
            log.commit_all();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    join_and_sync(&groups, Duration::from_secs(30)).await;
    let mut joining = Box::pin(groups.join(join("", Duration::from_secs(30))));
    assert!(joining.as_mut().now_or_never().is_none());
    groups.elected(0, LeaderEpoch(1), memory.clone());
    assert!(joining.as_mut().now_or_never().is_none(), "a repeated election is ignored");
    memory.lead(2);
    let lost = tokio::time::Instant::now();
    groups.elected(0, LeaderEpoch(2), memory.clone());
    assert_eq!(joining.await.unwrap_err().error, ErrorCode::NotCoordinator);
    assert!(lost.elapsed() < Duration::from_secs(1), "joins must fail at once, not when a session expires");
    wait_until_loaded(&groups).await;
    let mut joining = Box::pin(groups.join(join("", Duration::from_secs(30))));
    assert!(joining.as_mut().now_or_never().is_none());
    groups.resigned(0, LeaderEpoch(2));
    assert_eq!(joining.await.unwrap_err().error, ErrorCode::NotCoordinator);
    committer.abort();
}

#[tokio::test(start_paused = true)]
async fn generations_continue_on_the_new_coordinator() {
    let memory = MemoryLog::new();
    let old_leader = loaded_groups(&memory).await;
    let new_leader = groups();
    let log = memory.clone();
    let committer = tokio::spawn(async move {
        loop {
            log.commit_all();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let joined = join_and_sync(&old_leader, Duration::from_secs(30)).await;
    assert_eq!(new_leader.heartbeat(heartbeat(&joined)).await, Err(ErrorCode::NotCoordinator));
    memory.lead(2);
    old_leader.resigned(0, LeaderEpoch(2));
    new_leader.elected(0, LeaderEpoch(2), memory.clone());
    wait_until_loaded(&new_leader).await;
    assert_eq!(old_leader.heartbeat(heartbeat(&joined)).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(new_leader.heartbeat(heartbeat(&joined)).await, Ok(()));
    let member = joined.member.clone();
    let commit = CommitOffsets { member, generation: joined.generation, ..commit(7) };
    assert_eq!(new_leader.commit(commit).await.unwrap()[0].partitions, [(0, None)]);
    committer.abort();
}

#[tokio::test(start_paused = true)]
async fn groups_of_other_partitions_get_not_coordinator() {
    let groups = loaded_groups(&MemoryLog::new()).await;
    assert_eq!(fetched(&groups).await, -1);
    // "g" hashes to 103, and this broker leads partition 0 only.
    groups.set_partitions(2);
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(groups.heartbeat(unknown_member()).await, Err(ErrorCode::NotCoordinator));
}

#[tokio::test(start_paused = true)]
async fn refused_appends_do_not_change_state() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    *log.append_error.lock() = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(groups.commit(commit(7)).await, Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(fetched(&groups).await, -1);
    *log.append_error.lock() = Some(ErrorCode::MessageTooLarge);
    assert_eq!(groups.commit(commit(7)).await, Err(ErrorCode::UnknownServerError));
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn appends_with_an_unknown_outcome_reload_the_log() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    *log.append_error.lock() = Some(ErrorCode::KafkaStorageError);
    assert_eq!(groups.commit(commit(7)).await, Err(ErrorCode::NotCoordinator));
    wait_until_loaded(&groups).await;
    log.commit_all();
    assert_eq!(fetched(&groups).await, 7, "the record was written despite the error");
}

#[tokio::test(start_paused = true)]
async fn loading_stops_when_the_log_has_a_newer_epoch() {
    let log = MemoryLog::new();
    log.lead(2);
    let groups = loaded_groups(&log).await;
    assert_eq!(groups.fetch(fetch()).await, Err(ErrorCode::NotCoordinator));
    groups.elected(0, LeaderEpoch(2), log.clone());
    wait_until_loaded(&groups).await;
    assert_eq!(fetched(&groups).await, -1);
}

#[tokio::test(start_paused = true)]
async fn disconnected_clients_do_not_affect_others() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    let mut committing = Box::pin(groups.commit(commit(7)));
    assert!(committing.as_mut().now_or_never().is_none());
    drop(committing);
    log.commit_all();
    assert_eq!(fetched(&groups).await, 7, "the commit still takes effect");
    let mut joining = Box::pin(groups.join(join("", Duration::from_secs(30))));
    assert!(joining.as_mut().now_or_never().is_none());
    drop(joining);
    assert_eq!(fetched(&groups).await, 7);
}

#[tokio::test(start_paused = true)]
async fn replies_time_out_if_the_commit_takes_too_long() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    assert_eq!(groups.commit(commit(7)).await, Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(
        groups.fetch(fetch()).await,
        Err(ErrorCode::NotCoordinator),
        "old consumers support only this error"
    );
}

#[tokio::test(start_paused = true)]
async fn sessions_expire_on_time_and_refused_appends_are_retried() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    let committer = log.clone();
    tokio::spawn(async move {
        loop {
            committer.commit_all();
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let joined = join_and_sync(&groups, Duration::from_secs(30)).await;
    tokio::time::sleep(Duration::from_secs(29)).await;
    assert_eq!(groups.heartbeat(heartbeat(&joined)).await, Ok(()));
    tokio::time::sleep(Duration::from_secs(29)).await;
    assert_eq!(groups.heartbeat(heartbeat(&joined)).await, Ok(()));
    *log.append_error.lock() = Some(ErrorCode::NotEnoughReplicas);
    tokio::time::sleep(Duration::from_millis(30_500)).await;
    assert_eq!(groups.heartbeat(heartbeat(&joined)).await, Err(ErrorCode::UnknownMemberId));
    let state = || groups.query("g", |machine| machine.describe("g").unwrap().state);
    assert_eq!(state().await, Ok("PreparingRebalance"));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(state().await, Ok("Empty"));
}

/// After a marker that was sent earlier, the next coordinator might find the transaction open, and abort the rest of
/// it.
#[tokio::test(start_paused = true)]
async fn a_transaction_gets_its_markers_when_its_outcome_is_committed() {
    let log = MemoryLog::new();
    let second = Duration::from_secs(1);
    let config = TransactionConfig { partitions: 1, id_expiration: 3600 * second, commit_timeout: second };
    let transactions = TransactionCoordinator::new(config, Clock::start(), Arc::new(Arc::default));
    transactions.elected(0, LeaderEpoch(1), log.clone());
    transactions.wait_until_loaded("shop", second).await;
    let producer = ProducerIdAndEpoch { id: 7, epoch: 0 };
    let partitions = BTreeSet::from([("t".to_owned(), 0)]);
    let mut ending = transactions.ending(0, false).boxed();
    assert!((&mut ending).now_or_never().is_none());
    for action in [
        TransactionAction::Init { timeout_ms: 1000, known: None, fresh_id: 7 },
        TransactionAction::Add { producer, partitions },
        TransactionAction::End { producer, committed: true, bumps_epoch: true, fresh_id: None },
    ] {
        log.commit_all();
        let request = TransactionRequest { id: "shop".to_owned(), action, connected_at: None };
        assert!(transactions.request(request).now_or_never().is_none(), "it waits for its commit");
    }
    assert!((&mut ending).now_or_never().is_none());
    log.commit_all();
    assert_eq!(ending.await.map(|ending| ending.len()), Ok(1));
}

fn share_partition(group: &str) -> SharePartitionKey {
    let partition = TopicPartition { topic: Uuid::from_u128(1), partition: 0 };
    SharePartitionKey { group: group.to_owned(), partition }
}

/// A share coordinator that leads the only partition of `__share_group_state` in `epoch`.
async fn loaded_share_coordinator(log: &Arc<MemoryLog>, epoch: i32) -> ShareCoordinator {
    let config = ShareStateConfig { partitions: 1, ..ShareStateConfig::default() };
    let shares = ShareCoordinator::new(config, Clock::start());
    assert_eq!(shares.needed_from(0).await, Err(ErrorCode::NotCoordinator));
    log.lead(epoch);
    shares.elected(0, LeaderEpoch(epoch), log.clone());
    shares.wait_until_loaded(&share_partition("a"), Duration::from_secs(60)).await;
    shares
}

/// Offsets come from the log, both when records are appended and when they are loaded.
#[tokio::test(start_paused = true)]
async fn every_share_coordinator_knows_which_records_are_needed() {
    let log = MemoryLog::new();
    let shares = loaded_share_coordinator(&log, 1).await;
    for group in ["a", "b"] {
        let initialized = shares.initialize(share_partition(group), 1, None, None);
        tokio::join!(initialized, async { log.commit_all() }).0.unwrap();
    }
    assert_eq!(shares.needed_from(0).await, Ok(0));
    tokio::join!(shares.delete(share_partition("a")), async { log.commit_all() }).0.unwrap();
    assert_eq!(shares.needed_from(0).await, Ok(1));
    let next = loaded_share_coordinator(&log, 2).await;
    assert_eq!(next.needed_from(0).await, Ok(1));
    assert_eq!(next.keys(0).await, Ok(vec![share_partition("b")]));
    assert_eq!(shares.summary(share_partition("b")).await, Err(ErrorCode::NotCoordinator));
}

/// The group that a renewal confirms could be lost with the leader.
#[tokio::test(start_paused = true)]
async fn a_session_is_renewed_at_once_only_in_a_committed_group() {
    let log = MemoryLog::new();
    let groups = loaded_groups(&log).await;
    let join = ConsumerHeartbeat {
        group: "g".to_owned(),
        member: "a".to_owned(),
        topics: Some(["t".to_owned()].into()),
        ..ConsumerHeartbeat::default()
    };
    let beat = |heartbeat: ConsumerHeartbeat| {
        let step = move |machine: &mut GroupMachine, ticket, now| {
            machine.consumer_heartbeat(&heartbeat, ticket, now)
        };
        groups.execute("g", step).now_or_never()
    };
    for heartbeat in [join.clone(), ConsumerHeartbeat { epoch: 2, ..join.clone() }] {
        assert!(beat(heartbeat).is_none(), "the reply waits for the commit");
    }
    let renewal = SessionRenewal { group: "g", member: "a", epoch: 2, instance: None };
    assert_eq!(groups.renew_session(&renewal, &topics()), None);
    log.commit_all();
    *log.append_error.lock() = Some(ErrorCode::NotEnoughReplicas);
    assert!(beat(ConsumerHeartbeat { member: "refused".to_owned(), ..join }).is_some());
    assert_eq!(groups.renew_session(&SessionRenewal { member: "refused", ..renewal }, &topics()), None);
    assert!(groups.renew_session(&renewal, &topics()).is_some());
    log.lead(2);
    assert_eq!(groups.renew_session(&renewal, &topics()), None);
}
