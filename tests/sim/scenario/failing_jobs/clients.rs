//! A producer of jobs, workers that fail on the bad ones, and an operator who watches the counters.

use super::history::{Acknowledgement, Attempt, LostPoll, Nature, Place, Poll, Report, SharedHistory};
use super::{TOPIC, TTL_MS};
use crate::client::leader_session::{LeaderSession, Subscriber};
use crate::client::producer::{producer_id, send_until_acknowledged};
use crate::client::share_group::{LEAVE_EPOCH, Membership};
use crate::client::share_session::outcome;
use crate::client::wire::checked;
use crate::client::{Client, RETRY_INTERVAL, command, committer};
use crate::invariants::logs::map_records;
use crate::invariants::shares::{ACCEPT, AnswerOutcome, REJECT, RELEASE};
use crate::setup::RECORD_LOCK_MS;
use common::seam::Clock;
use common::types::Uuid;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields, batches};
use storage::compress::Compression;
use tokio::time::{Instant, sleep};
use transport::messages::share_fetch_response::PartitionData;

/// The longest wait for records in one round through all sessions.
const MAX_WAIT_MS: i32 = 150;
/// The longest usual time for the jobs of a poll, ms.
const MAX_WORK: usize = 20;
const LOCK: Duration = Duration::from_millis(RECORD_LOCK_MS);
const SLOW_WORK: Duration = Duration::from_millis(RECORD_LOCK_MS + 100);
const REPORT_INTERVAL: Duration = Duration::from_millis(300);

/// A key and a nature.
pub type NewJob = (Option<u8>, Nature);

/// Sends jobs as one batch. The value of each is its offset.
pub async fn produce(
    client: &Client,
    history: &SharedHistory,
    partition: i32,
    jobs: &[NewJob],
) -> Vec<Place> {
    let id = client.until_done(|| producer_id(client)).await;
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch: 0, base_sequence: 0 });
    let mut places = vec![];
    for &(key, nature) in jobs {
        let place = history.lock().add(partition, key, nature);
        let age = if nature == Nature::Expired { 2 * TTL_MS } else { 0 };
        let (key, value) = (key.map(key_bytes), place.1.to_be_bytes());
        batch.push(Clock::wall().unix_ms() - age, key.as_deref(), Some(&value), &[]);
        places.push(place);
    }
    let bytes = batch.finish().expect("a batch").to_bytes();
    send_until_acknowledged(client, TOPIC, partition, bytes).await;
    places
}

/// Key 0 is the empty one.
fn key_bytes(key: u8) -> Vec<u8> {
    vec![b'k'; key.into()]
}

/// A client of one group. It runs until the end of its shift.
#[derive(Clone)]
pub struct GroupClient {
    pub client: Client,
    pub history: SharedHistory,
    pub group: &'static str,
    pub shift: usize,
}

impl GroupClient {
    fn is_on_shift(&self) -> bool {
        self.history.lock().shift == self.shift
    }

    pub async fn watch_counters(self) {
        while self.is_on_shift() {
            for (partition, report) in self.read_reports().await.unwrap_or_default() {
                if let Some(wrong) = self.history.lock().overcount(self.group, partition, report.counters) {
                    self.client.history.violated(wrong);
                }
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// By partition. `None` if the cluster does not respond in this shift.
    pub async fn read_reports(&self) -> Option<BTreeMap<i32, Report>> {
        let mut cluster = command::connect(&self.client).await.ok()?;
        let offsets = cluster.shared_offsets(self.group).await.ok().filter(|_| self.is_on_shift())?;
        let reports = offsets.into_iter().map(|((_, partition), offsets)| {
            (partition, Report { lag: offsets.lag, counters: offsets.outcomes.unwrap_or_default() })
        });
        Some(reports.collect())
    }

    pub async fn work(self, member: String) {
        let mut membership = Membership::default();
        while let Err(error) = self.take_part(&member, &mut membership).await {
            tracing::debug!(member, %error, "worker reconnects");
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Works until an error, or until it has left the group.
    async fn take_part(&self, member: &str, membership: &mut Membership) -> io::Result<()> {
        let (group, topics) = (self.group, &[TOPIC]);
        let mut coordinator = committer::coordinator(&self.client, group).await?;
        let (mut assigned, mut sessions) = (vec![], vec![]);
        while self.is_on_shift() {
            membership.heartbeat(&mut coordinator, group, member, topics, membership.epoch).await?;
            if assigned != membership.assigned {
                assigned.clone_from(&membership.assigned);
                let subscriber = Subscriber { group, member, topics };
                sessions = subscriber.connect(&self.client, &mut coordinator, &assigned).await?;
            }
            let count = sessions.len() as i32;
            if count == 0 {
                sleep(RETRY_INTERVAL).await;
            }
            for session in &mut sessions {
                self.poll(session, MAX_WAIT_MS / count).await?;
            }
        }
        if membership.epoch > 0 {
            membership.heartbeat(&mut coordinator, group, member, topics, LEAVE_EPOCH).await?;
        }
        Ok(())
    }

    async fn poll(&self, session: &mut LeaderSession, max_wait_ms: i32) -> io::Result<()> {
        let requested = self.history.lock().now();
        let leaders = self.history.lock().leaders.clone();
        let earliest = Instant::now() + LOCK;
        let response = session.fetch(&self.client, max_wait_ms).await;
        let lock_end = earliest..Instant::now() + LOCK;
        let received = self.history.lock().now();
        if response.is_err() {
            let partitions = session.partitions.iter().map(|(_, partition)| *partition).collect();
            let lost = LostPoll { requested, failed: received, partitions };
            self.history.lock().group_mut(self.group).lost_polls.push(lost);
        }
        let response = response?;
        let counts: BTreeMap<Place, i16> = response.iter().flat_map(|(_, data)| self.jobs_in(data)).collect();
        let poll = Poll { requested, received, size: counts.len() };
        for (&place, &count) in &counts {
            let has_replaced_leader = leaders.get(&place.0).is_some_and(|(_, it)| *it != session.leader);
            let attempt = Attempt { poll, count, has_replaced_leader, acknowledgement: None };
            tracing::debug!(self.group, session.leader, ?place, ?attempt, "a worker has a job");
            self.history.lock().group_mut(self.group).attempts.entry(place).or_default().push(attempt);
        }
        if !counts.is_empty() {
            let kinds = self.process(Vec::from_iter(counts.into_keys())).await?;
            let by_partition = Vec::from_iter(kinds.chunk_by(|(a, _), (b, _)| a.0 == b.0));
            for kinds in by_partition {
                self.acknowledge(session, response[0].0, (poll, &lock_end), kinds).await?;
            }
        }
        response.iter().try_for_each(|(_, data)| checked(data.error_code))
    }

    /// The acquired jobs with their delivery counts. A rebuilt batch must keep their offsets and keys.
    fn jobs_in(&self, data: &PartitionData) -> Vec<(Place, i16)> {
        let mut jobs = vec![];
        if data.acquired_records.is_empty() {
            return jobs;
        }
        let (bytes, mut records) = (data.records.read().expect("records in memory"), BTreeMap::new());
        for batch in batches(&bytes) {
            records.extend(map_records(&batch.expect("a whole batch"), |it| {
                (it.offset, [it.key, it.value].map(|part| part.map(<[u8]>::to_vec)))
            }));
        }
        for range in &data.acquired_records {
            for offset in range.first_offset..=range.last_offset {
                let place = (data.partition_index, offset);
                let job = self.history.lock().jobs.get(&place).copied();
                let produced = job.map(|job| [job.key.map(key_bytes), Some(offset.to_be_bytes().to_vec())]);
                let found = records.get(&offset);
                if found.is_some() && found == produced.as_ref() {
                    jobs.push((place, range.delivery_count));
                } else {
                    self.client.history.violated(format!("{place:?} is delivered as {found:?}"));
                }
            }
        }
        jobs
    }

    /// Returns the acknowledgement types of a poll. Fails if the worker crashes.
    async fn process(&self, places: Vec<Place>) -> io::Result<Vec<(Place, i8)>> {
        let natures = Vec::from_iter(places.iter().map(|place| self.history.lock().jobs[place].nature));
        self.client.pause(MAX_WORK).await;
        if natures.contains(&Nature::Crashing) {
            return Err(io::Error::other("the worker crashes"));
        }
        if natures.contains(&Nature::Slow) {
            sleep(SLOW_WORK).await;
        }
        let kind = |nature: &Nature| match nature {
            _ if natures.contains(&Nature::Malformed) => RELEASE,
            Nature::Invalid => REJECT,
            Nature::Failing => RELEASE,
            _ => ACCEPT,
        };
        Ok(places.into_iter().zip(natures.iter().map(kind)).collect())
    }

    /// `kinds` are those of one partition. As in Kafka, the acknowledgement of a job below the start offset succeeds
    /// without any effect, so a success is certain only before the earliest end of the lock.
    async fn acknowledge(
        &self,
        session: &mut LeaderSession,
        topic: Uuid,
        (poll, lock_end): (Poll, &Range<Instant>),
        kinds: &[(Place, i8)],
    ) -> io::Result<()> {
        let sent = self.history.lock().now();
        let is_queue = self.history.lock().is_queue;
        let is_too_late = Instant::now() > lock_end.end;
        let note = |outcome: AnswerOutcome| {
            let outcome = match outcome {
                AnswerOutcome::Refused if is_queue => AnswerOutcome::Unknown,
                _ if is_too_late && !is_queue => AnswerOutcome::Refused,
                AnswerOutcome::Written if Instant::now() >= lock_end.start => AnswerOutcome::Unknown,
                outcome => outcome,
            };
            let mut history = self.history.lock();
            for &(place, kind) in kinds {
                let attempts = history.group_mut(self.group).attempts.entry(place).or_default();
                for attempt in attempts.iter_mut().filter(|it| it.poll.received == poll.received) {
                    attempt.acknowledgement = Some(Acknowledgement { kind, sent, outcome });
                }
            }
        };
        note(AnswerOutcome::Unknown);
        let ((partition, _), _) = kinds[0];
        let offsets = Vec::from_iter(kinds.iter().map(|((_, offset), kind)| (*offset, *kind)));
        let response = session.acknowledge(topic, partition, &offsets).await?;
        note(outcome(&response));
        checked(response.error_code)
    }
}
