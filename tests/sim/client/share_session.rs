//! The session of a share consumer with the leader of a partition.

use super::share_group::{GROUP, TOPIC};
use super::wire::{Wire, checked, text};
use super::{Client, Phase};
use crate::invariants::shares::{ACCEPT, AnswerOutcome, REJECT, RELEASE, RENEW, Shares};
use crate::net::machine;
use common::types::Uuid;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use std::io;
use transport::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic};
use transport::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest};

pub const VERSION: i16 = 2;
/// The epoch of the request that ends the session.
pub const FINAL_EPOCH: i32 = -1;
/// How long a broker waits for records, ms: much shorter than a lock.
const MAX_WAIT_MS: i32 = 200;
/// The most records of a request, unless the broker delivers whole batches.
const MAX_RECORDS: usize = 60;
/// One record in this many is never accepted, and often crashes its consumer.
const BAD_ONE_IN: i64 = 400;
/// After one request in this many, the consumer crashes for another reason.
const CRASH_ONE_IN: usize = 40;
/// Before one acknowledgement in this many, the consumer renews its locks.
const RENEW_ONE_IN: usize = 6;

pub struct ShareSession {
    client: Client,
    wire: Wire,
    member: String,
    topic: Uuid,
    partition: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// Its number in the history.
    number: u64,
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.client.history.shared(|shares, _| shares.close(self.number));
    }
}

impl ShareSession {
    /// Connects to the leader, as one broker knows it.
    pub async fn open(client: &Client, member: String, topic: Uuid, partition: i32) -> io::Result<Self> {
        let (wire, _) = client.leader(TOPIC, partition).await?;
        let number = client.history.shared(|shares, _| shares.open());
        Ok(ShareSession { client: client.clone(), wire, member, topic, partition, epoch: 0, number })
    }

    /// Returns the offsets of the acquired records.
    pub async fn fetch(&mut self) -> io::Result<Vec<i64>> {
        let request = self.fetch_request();
        let broker = machine(self.wire.to);
        let ask = |shares: &mut Shares, now| shares.ask(self.number, self.partition, broker, now);
        let asked = self.client.history.shared(ask);
        let answer = self.wire.call(VERSION, &request).await?;
        checked(answer.error_code)?;
        self.epoch += 1;
        let mut offsets = vec![];
        for found in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            checked(found.error_code)?;
            for acquired in &found.acquired_records {
                self.client.history.delivered(&asked, acquired);
                offsets.extend(acquired.first_offset..=acquired.last_offset);
            }
        }
        Ok(offsets)
    }

    fn fetch_request(&self) -> ShareFetchRequest {
        let max_records = 1 + self.client.below(MAX_RECORDS) as i32;
        let partition = FetchPartition::default().with_partition_index(self.partition);
        let topic = FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]);
        ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(MAX_WAIT_MS)
            .with_min_bytes(1)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(self.client.below(2) as i8)
            .with_topics(if self.epoch == 0 { vec![topic] } else { vec![] })
    }

    /// Acknowledges records in one way or another. Fails if the consumer crashes instead.
    pub async fn answer(&mut self, records: &[i64]) -> io::Result<()> {
        let has_bad = records.iter().any(|offset| is_bad(*offset));
        let is_working = self.client.phase() == Phase::Work;
        if has_bad && self.client.below(2) == 0 || is_working && self.client.below(CRASH_ONE_IN) == 0 {
            return Err(io::Error::other("the consumer crashes"));
        }
        if self.client.below(RENEW_ONE_IN) == 0 {
            self.acknowledge(records.iter().map(|offset| (*offset, RENEW)).collect()).await?;
        }
        let answers = records.iter().filter_map(|offset| Some((*offset, self.choose(*offset)?)));
        let answers: Vec<_> = answers.collect();
        self.acknowledge(answers).await
    }

    /// The acknowledgement type for a record. Without one, its lock ends.
    fn choose(&self, offset: i64) -> Option<i8> {
        match self.client.below(40) {
            0 if self.client.phase() == Phase::Work => None,
            1 => Some(RELEASE),
            2 => Some(REJECT),
            _ if is_bad(offset) => Some(RELEASE),
            _ => Some(ACCEPT),
        }
    }

    /// Sends acknowledgement types with their offsets, which are in ascending order.
    async fn acknowledge(&mut self, kinds: Vec<(i64, i8)>) -> io::Result<()> {
        if kinds.is_empty() {
            return Ok(());
        }
        let is_renewal = kinds[0].1 == RENEW;
        let topic = acknowledgements(self.topic, self.partition, &kinds);
        let request = self.acknowledge_request().with_is_renew_ack(is_renewal).with_topics(vec![topic]);
        let begin = |shares: &mut Shares, now| shares.answering(self.number, self.partition, kinds, now);
        let answers = self.client.history.shared(begin);
        let answer = self.wire.call(VERSION, &request).await;
        let outcome = answer.as_ref().map_or(AnswerOutcome::Unknown, outcome);
        self.client.history.shared(|shares, now| shares.answered(&answers, outcome, now));
        self.epoch += 1;
        checked(answer?.error_code)
    }

    fn acknowledge_request(&self) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
    }

    /// Ends the session before the connection. Records without an acknowledgement return to the group.
    pub async fn close(mut self) -> io::Result<()> {
        self.client.history.shared(|shares, _| shares.close(self.number));
        self.epoch = FINAL_EPOCH;
        let request = self.acknowledge_request();
        checked(self.wire.call(VERSION, &request).await?.error_code)
    }
}

/// `kinds` has offsets in ascending order, with their acknowledgement types.
pub fn acknowledgements(topic: Uuid, partition: i32, kinds: &[(i64, i8)]) -> AcknowledgeTopic {
    let batch = |run: &[(i64, i8)]| {
        AcknowledgementBatch::default()
            .with_first_offset(run[0].0)
            .with_last_offset(run[run.len() - 1].0)
            .with_acknowledge_types(run.iter().map(|(_, kind)| *kind).collect())
    };
    let batches = kinds.chunk_by(|a, b| a.0 + 1 == b.0).map(batch).collect();
    let partition =
        AcknowledgePartition::default().with_partition_index(partition).with_acknowledgement_batches(batches);
    AcknowledgeTopic::default().with_topic_id(topic).with_partitions(vec![partition])
}

fn is_bad(offset: i64) -> bool {
    offset % BAD_ONE_IN == BAD_ONE_IN - 1
}

/// The records of a request have one outcome, as they are in one partition.
pub fn outcome(answer: &ShareAcknowledgeResponse) -> AnswerOutcome {
    use ResponseError::{InvalidRecordState, InvalidShareSessionEpoch, ShareSessionNotFound};
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    let mut codes = partitions.map(|partition| partition.error_code).chain([answer.error_code]);
    match codes.find_map(ResponseError::try_from_code) {
        None => AnswerOutcome::Written,
        Some(InvalidRecordState | InvalidShareSessionEpoch | ShareSessionNotFound) => AnswerOutcome::Refused,
        Some(_) => AnswerOutcome::Unknown,
    }
}
