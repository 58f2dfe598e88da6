//! Membership in a share group (KIP-932).
//!
//! ```text
//!   receive ──► acknowledge ──► receive ──► … ──► leave
//! ```
//! Each leader has a session with the partitions that the member reads there. It ends with the connection, and the
//! records that the member has not acknowledged are then delivered again.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::groups::{id, subject};
use super::retries::{FIRST_PAUSE, REPAIR_TIME};
use super::shared_records::SharedRecords;
use common::types::NamedPartition;
use common::types::{ErrorCode, TopicPartition, Uuid};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::kafka_uuid;
use tokio::time::{Instant, sleep};
use transport::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use transport::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    TopicName,
};
use transport::wire::text;

/// Between the heartbeats of a member without partitions: the coordinator assigns them soon after it has joined.
const JOIN_INTERVAL: Duration = Duration::from_millis(200);
const FETCH_BYTES: i32 = 50 << 20;
/// The value of ShareAcquireMode that never locks more records than the member asks for (KIP-1206).
const RECORD_LIMIT: i8 = 1;
/// The member epochs that join and leave a group.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// The epoch that closes a session.
const LAST_REQUEST: i32 = -1;

/// Errors of the coordinator after which a member has to join again.
const OUTDATED: &[ErrorCode] =
    &[ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch, ErrorCode::GroupIdNotFound];
/// Errors of a leader after which the member has to open another session there.
const WITHOUT_SESSION: &[ErrorCode] = &[
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::ShareSessionLimitReached,
];
/// Errors of a leader that does not know a new topic yet, or that still has the id of a deleted one.
const UNKNOWN_TOPIC: &[ErrorCode] = &[ErrorCode::UnknownTopicId, ErrorCode::UnknownTopicOrPartition];
const STORAGE_ERROR: &[ErrorCode] = &[ErrorCode::KafkaStorageError];

#[derive(Debug)]
pub struct ShareMembership {
    group: String,
    topics: Vec<String>,
    /// The client chooses it, for the whole life of the member.
    member: StrBytes,
    epoch: i32,
    heartbeat_interval: Duration,
    /// `None` if the next heartbeat is due at once.
    last_heartbeat: Option<Instant>,
    assigned: BTreeSet<TopicPartition>,
    /// The assigned partitions of each leader.
    leaders: BTreeMap<i32, BTreeMap<TopicPartition, NamedPartition>>,
    /// By leader.
    sessions: BTreeMap<i32, LeaderSession>,
    last_leader: i32,
    /// Fetches that have failed at damaged records since the last records arrived.
    storage_errors: u32,
}

/// The session with one leader.
#[derive(Clone, Debug, Default)]
struct LeaderSession {
    /// The epoch of the next request. 0 opens the session.
    epoch: i32,
    partitions: BTreeSet<TopicPartition>,
}

impl ShareMembership {
    pub fn new(group: &str, topics: &[String]) -> ShareMembership {
        ShareMembership {
            group: group.to_owned(),
            topics: topics.to_vec(),
            member: text(kafka_uuid::encode(kafka_uuid::fresh())),
            epoch: JOIN,
            heartbeat_interval: JOIN_INTERVAL,
            last_heartbeat: None,
            assigned: BTreeSet::new(),
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
            storage_errors: 0,
            last_leader: -1,
        }
    }

    /// Whether the coordinator has assigned partitions to the member.
    pub fn has_partitions(&self) -> bool {
        !self.assigned.is_empty()
    }

    pub fn heartbeat_interval(&self) -> Duration {
        self.heartbeat_interval
    }

    fn is_heartbeat_due(&self) -> bool {
        let interval = if self.has_partitions() { self.heartbeat_interval } else { JOIN_INTERVAL };
        self.last_heartbeat.is_none_or(|last| last.elapsed() >= interval)
    }

    fn heartbeat(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        let topics = self.topics.iter().map(|topic| TopicName(text(topic))).collect();
        ShareGroupHeartbeatRequest::default()
            .with_group_id(id(&self.group))
            .with_member_id(self.member.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == JOIN).then_some(topics))
    }

    fn accept(&mut self, response: &ShareGroupHeartbeatResponse) {
        self.epoch = response.member_epoch;
        self.heartbeat_interval = Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64);
        // Without an assignment, the last one is still valid.
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            let partitions = topics.flat_map(|assigned| {
                let topic = assigned.topic_id;
                assigned
                    .partitions
                    .iter()
                    .map(move |partition| TopicPartition { topic, partition: *partition })
            });
            self.assigned = partitions.collect();
        }
    }

    /// Names the cause of an error that the protocol does not distinguish.
    fn explained(&self, error: ClientError) -> ClientError {
        let (code, why) = match error.code() {
            Some(code @ ErrorCode::GroupIdNotFound) => (code, "it exists, but is not a share group"),
            Some(code @ ErrorCode::UnsupportedVersion) => {
                (code, "share groups require share.version 1 or later: see drave feature list")
            }
            _ => return error,
        };
        ClientError::Refused { subject: subject(&self.group), code, why: why.to_owned() }
    }

    /// The leaders take turns.
    fn next_leader(&mut self) -> Option<i32> {
        let next = self.leaders.range(self.last_leader + 1..).next().or(self.leaders.first_key_value());
        let next = next.map(|(leader, _)| *leader)?;
        self.last_leader = next;
        Some(next)
    }

    /// A request for the records of a leader. It tells only the changes of the session's partitions.
    fn fetch_request(
        &self,
        session: &LeaderSession,
        partitions: &BTreeSet<TopicPartition>,
    ) -> ShareFetchRequest {
        let added =
            by_topic(partitions.difference(&session.partitions)).into_iter().map(|(topic, indexes)| {
                let partition = |index| FetchPartition::default().with_partition_index(index);
                let partitions = indexes.into_iter().map(partition).collect();
                FetchTopic::default().with_topic_id(topic).with_partitions(partitions)
            });
        let gone = by_topic(session.partitions.difference(partitions));
        let gone = gone
            .into_iter()
            .map(|(topic, indexes)| ForgottenTopic::default().with_topic_id(topic).with_partitions(indexes));
        ShareFetchRequest::default()
            .with_group_id(Some(id(&self.group)))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(session.epoch)
            .with_topics(added.collect())
            .with_forgotten_topics_data(gone.collect())
    }

    fn acknowledge_request(
        &self,
        session: &LeaderSession,
        received: &SharedRecords,
        renews: bool,
    ) -> ShareAcknowledgeRequest {
        let mut topics: BTreeMap<Uuid, Vec<AcknowledgePartition>> = BTreeMap::new();
        for (partition, batches) in received.acknowledgements(renews) {
            let acknowledged = AcknowledgePartition::default().with_partition_index(partition.partition);
            let acknowledged = acknowledged.with_acknowledgement_batches(batches);
            topics.entry(partition.topic).or_default().push(acknowledged);
        }
        let topic = |(topic, partitions)| {
            AcknowledgeTopic::default().with_topic_id(topic).with_partitions(partitions)
        };
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(id(&self.group)))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(session.epoch)
            .with_is_renew_ack(renews)
            .with_topics(topics.into_iter().map(topic).collect())
    }
}

impl LeaderSession {
    /// The session after a request.
    fn next(self, partitions: BTreeSet<TopicPartition>) -> LeaderSession {
        LeaderSession { epoch: self.epoch.checked_add(1).unwrap_or(1), partitions }
    }
}

fn by_topic<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(*topic).or_default().push(*partition);
    }
    topics
}

impl ClusterClient {
    /// The next records of one leader, at most `most`, which are then locked for this member. Waits for up to `wait` if
    /// there are none. Joins the group first, and keeps the membership alive.
    pub async fn receive(
        &mut self,
        member: &mut ShareMembership,
        most: i32,
        wait: Duration,
    ) -> Result<SharedRecords, ClientError> {
        if member.is_heartbeat_due() {
            self.send_heartbeat(member).await?;
            member.leaders = self.share_leaders(member).await?;
        }
        let Some(leader) = member.next_leader() else {
            sleep(wait.min(JOIN_INTERVAL)).await;
            return Ok(SharedRecords::default());
        };
        let wait = wait / member.leaders.len() as u32;
        match self.fetch_shared(member, leader, most, wait).await {
            Err(error) if is_passing(&error) => member.last_heartbeat = None,
            Err(error)
                if has_code(&error, STORAGE_ERROR) && FIRST_PAUSE * member.storage_errors < REPAIR_TIME =>
            {
                member.storage_errors += 1;
            }
            Ok(received) if !received.ranges.is_empty() => {
                member.storage_errors = 0;
                return Ok(received);
            }
            outcome => return outcome,
        }
        sleep(FIRST_PAUSE).await;
        Ok(SharedRecords::default())
    }

    /// Keeps a member in its group while it works, because the group releases the records of one that misses its
    /// session timeout. The next [`ClusterClient::receive`] reports a lasting error.
    pub async fn keep_membership(&mut self, member: &mut ShareMembership) {
        if self.send_heartbeat(member).await.is_ok() {
            // The leaders of a new assignment are still unknown.
            member.last_heartbeat = None;
        }
    }

    async fn send_heartbeat(&mut self, member: &mut ShareMembership) -> Result<(), ClientError> {
        let request = member.heartbeat(member.epoch);
        let response = self
            .retry(async |client| {
                let coordinator = client.coordinator(&member.group).await?;
                let response = client.call(coordinator, i16::MAX, &request).await?;
                let message = response.error_message.as_deref();
                ClientError::check(&subject(&member.group), response.error_code, message)?;
                Ok(response)
            })
            .await;
        match response {
            Ok(response) => {
                member.accept(&response);
                member.last_heartbeat = Some(Instant::now());
            }
            // The next heartbeat joins again.
            Err(error) if member.epoch != JOIN && has_code(&error, OUTDATED) => {
                member.epoch = JOIN;
                member.assigned.clear();
            }
            // Another broker becomes the coordinator. The leaders still serve the member.
            Err(error) if error.is_outage() => {}
            Err(error) => return Err(member.explained(error)),
        }
        Ok(())
    }

    /// The assigned partitions by leader. Fails if a topic was deleted, or if no broker responds.
    async fn share_leaders(
        &mut self,
        member: &ShareMembership,
    ) -> Result<BTreeMap<i32, BTreeMap<TopicPartition, NamedPartition>>, ClientError> {
        let mut leaders: BTreeMap<i32, BTreeMap<_, _>> = BTreeMap::new();
        for topic in self.topics(&member.topics).await? {
            for partition in &topic.partitions {
                let own = TopicPartition { topic: topic.id, partition: partition.index };
                if let Some(leader) = partition.leader.filter(|_| member.assigned.contains(&own)) {
                    let place = (topic.name.clone(), partition.index);
                    leaders.entry(leader).or_default().insert(own, place);
                }
            }
        }
        Ok(leaders)
    }

    async fn fetch_shared(
        &mut self,
        member: &mut ShareMembership,
        leader: i32,
        most: i32,
        wait: Duration,
    ) -> Result<SharedRecords, ClientError> {
        let places = member.leaders.get(&leader).cloned().unwrap_or_default();
        let partitions: BTreeSet<TopicPartition> = places.keys().copied().collect();
        // The session is lost unless the leader responds.
        let session = member.sessions.remove(&leader).unwrap_or_default();
        let request = member
            .fetch_request(&session, &partitions)
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_max_records(most)
            .with_batch_size(most)
            .with_share_acquire_mode(RECORD_LIMIT);
        let response = self.call(Destination::Broker(leader), i16::MAX, &request).await?;
        ClientError::check(&subject(&member.group), response.error_code, response.error_message.as_deref())?;
        member.sessions.insert(leader, session.next(partitions));
        let mut received = SharedRecords::of(leader);
        received.lock = common::types::millis(response.acquisition_lock_timeout_ms);
        let mut failure = None;
        for topic in &response.responses {
            for data in &topic.partitions {
                let partition = TopicPartition { topic: topic.topic_id, partition: data.partition_index };
                let Some(place) = places.get(&partition) else { continue };
                let subject = format!("partition {}-{}", place.0, place.1);
                match ClientError::check(&subject, data.error_code, data.error_message.as_deref()) {
                    Ok(()) => received.add(partition, place, data)?,
                    Err(error) => failure = Some(error),
                }
            }
        }
        match failure {
            Some(error)
                if received.ranges.is_empty() || !(is_passing(&error) || has_code(&error, STORAGE_ERROR)) =>
            {
                Err(error)
            }
            Some(_) => {
                member.last_heartbeat = None;
                Ok(received)
            }
            None => Ok(received),
        }
    }

    /// Ends the locks of received records.
    pub async fn acknowledge(
        &mut self,
        member: &mut ShareMembership,
        received: &SharedRecords,
    ) -> Result<(), ClientError> {
        self.send_acknowledgements(member, received, false).await
    }

    pub async fn renew_locks(
        &mut self,
        member: &mut ShareMembership,
        received: &SharedRecords,
    ) -> Result<(), ClientError> {
        self.send_acknowledgements(member, received, true).await
    }

    /// Releases records on which no work has begun, and ends the session with their leader. They use no attempt.
    pub async fn return_unstarted(
        &mut self,
        member: &mut ShareMembership,
        received: &SharedRecords,
    ) -> Result<(), ClientError> {
        member.sessions.remove(&received.leader);
        let last = LeaderSession { epoch: LAST_REQUEST, ..LeaderSession::default() };
        let request = member.acknowledge_request(&last, &SharedRecords::default(), false);
        let request =
            request.with_unknown_tagged_field(transport::wire::tagged::UNSTARTED, Default::default());
        let response = self.call(Destination::Broker(received.leader), i16::MAX, &request).await?;
        ClientError::check(&subject(&member.group), response.error_code, response.error_message.as_deref())
    }

    async fn send_acknowledgements(
        &mut self,
        member: &mut ShareMembership,
        received: &SharedRecords,
        renews: bool,
    ) -> Result<(), ClientError> {
        if received.ranges.is_empty() {
            return Ok(());
        }
        let session = member.sessions.remove(&received.leader).unwrap_or_default();
        let request = member.acknowledge_request(&session, received, renews);
        let response = self.call(Destination::Broker(received.leader), i16::MAX, &request).await?;
        ClientError::check(&subject(&member.group), response.error_code, response.error_message.as_deref())?;
        let partitions = session.partitions.clone();
        member.sessions.insert(received.leader, session.next(partitions));
        response.responses.iter().try_for_each(|topic| {
            topic.partitions.iter().try_for_each(|data| {
                let partition = TopicPartition { topic: topic.topic_id, partition: data.partition_index };
                let subject = received.subject(partition);
                ClientError::check(&subject, data.error_code, data.error_message.as_deref())
            })
        })
    }

    pub async fn leave_share_group(&mut self, member: &ShareMembership) -> Result<(), ClientError> {
        let coordinator = self.coordinator(&member.group).await?;
        self.call(coordinator, i16::MAX, &member.heartbeat(LEAVE)).await.map(drop)
    }
}

fn has_code(error: &ClientError, codes: &[ErrorCode]) -> bool {
    error.code().is_some_and(|code| codes.contains(&code))
}

/// Whether another request can succeed, after a look for the leaders.
fn is_passing(error: &ClientError) -> bool {
    error.is_transient()
        || error.is_outage()
        || has_code(error, WITHOUT_SESSION)
        || has_code(error, UNKNOWN_TOPIC)
}
