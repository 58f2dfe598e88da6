//! A producer of jobs. It sends each batch once, so that no duplicate is its own.

use super::Client;
use super::copier::{self, END_TXN, Identity, TRANSACTION};
use super::producer::{PRODUCE_VERSION, request};
use super::wire::{checked, text};
use crate::invariants::jobs::{Job, JobId, SharedLedger, Status, TOPICS};
use common::seam::Clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TransactionalId;
use std::io;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;

/// The schedule topic. Its target is the first of [`TOPICS`].
pub const SCHEDULE: &str = "later";
/// The size of a large job.
pub const LARGE_BYTES: usize = 2_000;
/// The age of an old job.
pub const OLD_MS: i64 = 3_600_000;
const TRANSACTIONAL_ID: &str = "importer";
/// Longer than any run.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

#[derive(Clone)]
pub struct JobProducer {
    pub client: Client,
    pub ledger: SharedLedger,
}

pub struct OpenTransaction {
    identity: Identity,
    jobs: Vec<JobId>,
    is_complete: bool,
}

impl JobProducer {
    /// Sends jobs of one partition as a batch. Returns them if they are acknowledged.
    pub async fn send(&self, jobs: &[Job]) -> io::Result<Vec<JobId>> {
        let mut batch = BatchBuilder::new(Compression::NONE);
        let ids: Vec<_> = jobs.iter().map(|job| self.push(&mut batch, job)).collect();
        self.produce(&jobs[0], batch, None).await?;
        self.ledger.lock().set_status(&ids, Status::Acknowledged);
        Ok(ids)
    }

    /// Cancels a scheduled job, which is certain only before it is due.
    pub async fn cancel(&self, id: JobId) {
        let job = self.ledger.lock().jobs[id].clone();
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(Clock::wall().unix_ms(), Some(job.key.as_bytes()), None, &[]);
        let is_certain =
            self.produce(&job, batch, None).await.is_ok() && Some(Clock::wall().unix_ms()) < job.due;
        self.ledger.lock().set_status(&[id], if is_certain { Status::Cancelled } else { Status::Unknown });
    }

    /// Begins a transaction with batches for different partitions.
    pub async fn begin(&self, batches: &[Vec<Job>]) -> OpenTransaction {
        let identity @ (id, epoch) = self.init().await;
        let mut open = OpenTransaction { identity, jobs: vec![], is_complete: true };
        for jobs in batches {
            let fields = ProducerFields { id, epoch, base_sequence: 0 };
            let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
            open.jobs.extend(jobs.iter().map(|job| self.push(&mut batch, job)));
            self.ledger.lock().set_status(&open.jobs, Status::Uncommitted);
            open.is_complete &= self.produce(&jobs[0], batch, Some(TRANSACTIONAL_ID)).await.is_ok();
        }
        open
    }

    /// Ends a transaction, and waits for its markers.
    pub async fn end(&self, open: OpenTransaction, commits: bool) {
        if commits && open.is_complete {
            self.ledger.lock().set_status(&open.jobs, Status::Unknown);
            let status = self.client.until_done(|| self.commit(open.identity)).await;
            self.ledger.lock().set_status(&open.jobs, status);
        }
        self.init().await;
    }

    async fn init(&self) -> Identity {
        let init = || async {
            let mut coordinator = copier::coordinator(&self.client, TRANSACTIONAL_ID, TRANSACTION).await?;
            copier::init(&mut coordinator, TRANSACTIONAL_ID, TRANSACTION_TIMEOUT_MS).await
        };
        self.client.until_done(init).await
    }

    async fn commit(&self, identity: Identity) -> io::Result<Status> {
        let request = copier::end_request(TRANSACTIONAL_ID, identity, true);
        let mut coordinator = copier::coordinator(&self.client, TRANSACTIONAL_ID, TRANSACTION).await?;
        match ResponseError::try_from_code(coordinator.call(END_TXN, &request).await?.error_code) {
            None => Ok(Status::Acknowledged),
            Some(error) if error.is_retriable() => Err(io::Error::other(error)),
            Some(_) => Ok(Status::Uncommitted),
        }
    }

    fn push(&self, batch: &mut BatchBuilder, job: &Job) -> JobId {
        let id = self.ledger.lock().add(job.clone());
        let timestamp = Clock::wall().unix_ms() - if job.is_old { OLD_MS } else { 0 };
        let texts = [
            ("type", job.is_mail.then(|| "mail".to_owned())),
            ("drave.ttl.ms", job.expires.map(|end| (end - timestamp).max(0).to_string())),
            ("drave.deliver.at", job.due.map(|due| due.to_string())),
        ];
        let headers =
            texts.iter().filter_map(|(name, text)| Some((name.as_bytes(), Some(text.as_ref()?.as_bytes()))));
        let value = format!("{id:<0$}", if job.is_large { LARGE_BYTES } else { 0 });
        batch.push(timestamp, Some(job.key.as_bytes()), Some(value.as_bytes()), &headers.collect::<Vec<_>>());
        id
    }

    async fn produce(&self, job: &Job, batch: BatchBuilder, transaction: Option<&str>) -> io::Result<()> {
        let topic = if job.due.is_some() { SCHEDULE } else { TOPICS[job.topic] };
        let request = request(topic, job.partition, batch.finish().expect("a batch").to_bytes())
            .with_transactional_id(transaction.map(|id| TransactionalId(text(id))));
        let (mut leader, _) = self.client.until_done(|| self.client.leader(topic, job.partition)).await;
        let answer = leader.call(PRODUCE_VERSION, &request).await?;
        let answer = &answer.responses[0].partition_responses[0];
        tracing::debug!(topic, job.partition, answer.base_offset, answer.error_code, "produced");
        checked(answer.error_code)
    }
}
