//! A worker of the queue. Only a delivery proves that a job was still waiting, so it takes all that it can get.

use super::ledger::{Fact, JobState, PRESENT};
use super::requests::{self, records_in};
use super::usage::{DEAD_LETTERS, JOBS, WORKERS};
use super::{PROPAGATION, Run};
use crate::client::share_group::{LEAVE_EPOCH, Membership};
use crate::client::share_session::{FINAL_EPOCH, VERSION, acknowledgements, outcome};
use crate::client::wire::{Wire, checked, text};
use crate::client::{Client, RETRY_INTERVAL, committer};
use crate::invariants::shares::{ACCEPT, AnswerOutcome, REJECT};
use crate::random::choose;
use common::types::Uuid;
use kafka_protocol::messages::GroupId;
use std::collections::BTreeSet;
use std::io;
use storage::batch::batches;
use tokio::time::sleep;
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic};
use transport::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

/// Times in ms.
const MAX_WAIT_MS: i32 = 100;
const DELIVERY_TIMEOUT: u64 = 5_000;
const MAX_RECORDS: i32 = 500;

struct Session {
    client: Client,
    member: String,
    wire: Wire,
    topic: Uuid,
    epoch: i32,
}

struct Delivery {
    offset: i64,
    job: String,
    is_first: bool,
}

impl Run {
    pub(super) fn work(&mut self) {
        let missing = self.receive_jobs(true);
        self.violations.extend(missing);
    }

    pub(super) fn drain_queue(&mut self) {
        let missing = self.receive_jobs(false);
        self.violations.extend(missing);
    }

    /// Accepts the jobs, or also rejects and keeps some. Describes the waiting ones that have not arrived.
    pub(super) fn receive_jobs(&mut self, may_fail: bool) -> Vec<String> {
        let (client, member) = (self.serving.clone(), format!("worker-{}", self.next_serial()));
        let owed = self.ledger.jobs.iter().filter(|(_, job)| job.is_owed());
        let mut owed = BTreeSet::from_iter(owed.map(|(value, _)| value.clone()));
        let mut letters = self.count_dead_letters();
        let mut session = self.world.complete(client.until_done(|| Session::open(&client, &member)));
        let deadline = self.world.now() + DELIVERY_TIMEOUT;
        loop {
            let deliveries = self.world.complete(session.fetch()).expect("a healthy cluster");
            let kinds = Vec::from_iter(deliveries.iter().filter_map(|it| self.process(it, may_fail)));
            letters += kinds.iter().filter(|(_, kind)| *kind == REJECT).count() as i64;
            self.world.complete(session.acknowledge(&kinds)).expect("a healthy cluster");
            owed.retain(|job| !deliveries.iter().any(|it| it.job == *job));
            if deliveries.is_empty() && (owed.is_empty() || self.world.now() > deadline) {
                break;
            }
        }
        self.world.complete(session.close()).expect("a healthy cluster");
        self.eventually("dead letters are missing", |run| {
            let found = run.count_dead_letters();
            Vec::from_iter((found < letters).then(|| format!("{found} of {letters} exist")))
        });
        self.wait(PROPAGATION);
        owed.iter().map(|job| format!("job {job} is never delivered: {:?}", self.ledger.jobs[job])).collect()
    }

    /// Returns the offset and its acknowledgement type, unless the job returns to the queue.
    fn process(&mut self, delivery: &Delivery, may_fail: bool) -> Option<(i64, i8)> {
        let Delivery { offset, job: value, is_first } = delivery;
        self.counts.deliveries += 1;
        let job =
            self.ledger.jobs.get_mut(value).unwrap_or_else(|| panic!("discarded job {value} has returned"));
        // Later deliveries are finished, so that no job reaches the delivery limit.
        let may_keep = *is_first && job.is_owed();
        let kind = choose(&mut self.rng, &[Some(ACCEPT), Some(REJECT), (!may_keep).then_some(ACCEPT)]);
        let kind = if may_fail { kind } else { Some(ACCEPT) };
        tracing::debug!(offset, value, ?job, kind, "the worker has a job");
        job.state = if kind? == REJECT { JobState::Failed } else { JobState::Finished };
        if kind? == REJECT {
            self.ledger.set(Fact::DeadLetter(value.clone()), Some(PRESENT.to_owned()));
        }
        Some((*offset, kind?))
    }

    fn count_dead_letters(&mut self) -> i64 {
        self.world.complete(self.serving.until_done(|| requests::offsets(&self.serving, DEAD_LETTERS, 0))).end
    }
}

impl Session {
    async fn open(client: &Client, member: &str) -> io::Result<Session> {
        let mut coordinator = committer::coordinator(client, WORKERS).await?;
        let mut membership = Membership::default();
        while membership.assigned.is_empty() {
            sleep(RETRY_INTERVAL).await;
            membership.heartbeat(&mut coordinator, WORKERS, member, &[JOBS], membership.epoch).await?;
        }
        let (wire, _) = client.leader(JOBS, 0).await?;
        Ok(Session {
            client: client.clone(),
            member: member.to_owned(),
            wire,
            topic: membership.assigned[0].0,
            epoch: 0,
        })
    }

    /// A partition with an error delivers nothing.
    async fn fetch(&mut self) -> io::Result<Vec<Delivery>> {
        let topic =
            FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![FetchPartition::default()]);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(WORKERS))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(MAX_WAIT_MS)
            .with_min_bytes(1)
            .with_max_records(MAX_RECORDS)
            .with_batch_size(MAX_RECORDS)
            .with_topics(vec![topic]);
        let response = self.wire.call(VERSION, &request).await?;
        checked(response.error_code)?;
        self.epoch += 1;
        let mut deliveries = vec![];
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let bytes = data.records.read().expect("records in memory");
            for record in batches(&bytes).flat_map(|batch| records_in(&batch.expect("a whole batch"))) {
                let mut ranges = data.acquired_records.iter();
                let range = ranges.find(|it| (it.first_offset..=it.last_offset).contains(&record.offset));
                let (offset, job) = (record.offset, record.value.unwrap_or_default());
                deliveries.extend(range.map(|it| Delivery { offset, job, is_first: it.delivery_count == 1 }));
            }
        }
        deliveries.sort_by_key(|it| it.offset);
        Ok(deliveries)
    }

    async fn acknowledge(&mut self, kinds: &[(i64, i8)]) -> io::Result<()> {
        let topics = (!kinds.is_empty()).then(|| acknowledgements(self.topic, 0, kinds));
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(WORKERS))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_topics(topics.into_iter().collect());
        let response = self.wire.call(VERSION, &request).await?;
        self.epoch += 1;
        match outcome(&response) {
            AnswerOutcome::Written => Ok(()),
            _ => Err(io::Error::other(format!("{response:?}"))),
        }
    }

    /// The jobs without an acknowledgement return to the queue.
    async fn close(mut self) -> io::Result<()> {
        self.epoch = FINAL_EPOCH;
        self.acknowledge(&[]).await?;
        let mut coordinator = committer::coordinator(&self.client, WORKERS).await?;
        Membership::default().heartbeat(&mut coordinator, WORKERS, &self.member, &[], LEAVE_EPOCH).await
    }
}
