//! Reads and writes of records with text. Writes are repeated until they succeed.

use crate::client::committed_reader::{committed_batches, fetch};
use crate::client::copier::{self, END_TXN, Identity, TRANSACTION, TXN_OFFSET_COMMIT};
use crate::client::job_consumer::{EARLIEST, LATEST, list_offset};
use crate::client::producer::{PRODUCE_VERSION, producer_id, request};
use crate::client::wire::{checked, text};
use crate::client::{Client, committer};
use crate::invariants::logs::map_records;
use common::seam::Clock;
use kafka_protocol::messages::TransactionalId;
use schedule::{PendingRecord, RecordContent, Schedule, ScheduleProgress};
use std::io;
use std::ops::Range;
use storage::batch::{BatchBuilder, BatchCursor, ProducerFields, RawBatch, batches};
use storage::compress::Compression;

/// Longer than any run.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

pub struct ReadRecord {
    pub offset: i64,
    pub key: String,
    pub value: Option<String>,
}

pub struct NewRecord {
    pub key: String,
    pub value: Option<String>,
    /// Unix ms.
    pub due: Option<i64>,
}

/// It writes at most one batch to each partition.
#[derive(Clone, Copy)]
pub struct Transaction {
    id: &'static str,
    identity: Identity,
}

pub fn records_in(batch: &RawBatch) -> Vec<ReadRecord> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    map_records(batch, |it| ReadRecord {
        offset: it.offset,
        key: text(it.key.unwrap_or_default()),
        value: it.value.map(text),
    })
}

/// From the log start offset to the high watermark.
pub async fn offsets(client: &Client, topic: &str, partition: i32) -> io::Result<Range<i64>> {
    let (mut leader, _) = client.leader(topic, partition).await?;
    let start = list_offset(&mut leader, topic, partition, EARLIEST).await?;
    Ok(start..list_offset(&mut leader, topic, partition, LATEST).await?)
}

/// Returns the committed records, and whether they reach the high watermark.
pub async fn read(client: &Client, topic: &str, partition: i32) -> io::Result<(Vec<ReadRecord>, bool)> {
    let Range { start, end } = offsets(client, topic, partition).await?;
    let (mut leader, _) = client.leader(topic, partition).await?;
    let (mut records, mut position) = (vec![], start);
    while position < end {
        let found = fetch(&mut leader, topic, partition, position, -1).await?;
        checked(found.error_code)?;
        records.extend(committed_batches(&found, &mut position).iter().flat_map(records_in));
        if position >= found.last_stable_offset {
            break;
        }
    }
    records.retain(|record| record.offset >= start);
    Ok((records, position >= end))
}

/// The keys that `drave topic waiting` lists for a schedule without transactions. The console cannot run that command.
pub async fn pending_keys(client: &Client, topic: &str) -> io::Result<Vec<String>> {
    let Range { start, end } = offsets(client, topic, 0).await?;
    let (mut leader, _) = client.leader(topic, 0).await?;
    let (mut log, mut position) = (Vec::<RawBatch>::new(), start);
    while position < end {
        let found = fetch(&mut leader, topic, 0, position, -1).await?;
        checked(found.error_code)?;
        log.extend(batches(&found.records.unwrap_or_default()).map_while(Result::ok));
        position = log.last().map_or(start, |batch| batch.header.next_offset());
    }
    let progress = log.iter().rev().find_map(ScheduleProgress::of).unwrap_or_default();
    let mut schedule = Schedule::new(&progress, start);
    log.retain(|batch| batch.header.next_offset() > schedule.applied());
    for entry in BatchCursor::over(log.clone(), schedule.applied()) {
        assert!(schedule.replay(entry.expect("a valid batch")).is_ok(), "{topic} is unreadable");
    }
    let waiting = schedule.waiting();
    let keys = log.iter().flat_map(|batch| {
        map_records(batch, |record| {
            let is_pending = waiting.iter().any(|it| it.offset == record.offset);
            let content = RecordContent::of(&batch.header, &record).filter(|_| is_pending)?;
            String::from_utf8(PendingRecord::of(&batch.header, &content).key?).ok()
        })
    });
    Ok(keys.flatten().collect())
}

/// Writes a batch with a new idempotent producer, or in a transaction. Returns its base offset.
pub async fn write(
    client: &Client,
    (topic, partition): (&str, i32),
    records: &[NewRecord],
    transaction: Option<Transaction>,
) -> i64 {
    let (id, epoch) = match transaction {
        Some(transaction) => transaction.identity,
        None => (client.until_done(|| producer_id(client)).await, 0),
    };
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch, base_sequence: 0 });
    if transaction.is_some() {
        batch = batch.transactional();
    }
    for NewRecord { key, value, due } in records {
        let due = due.map(|due| due.to_string());
        let headers =
            Vec::from_iter(due.iter().map(|due| ("drave.deliver.at".as_bytes(), Some(due.as_bytes()))));
        batch.push(
            Clock::wall().unix_ms(),
            Some(key.as_bytes()),
            value.as_deref().map(str::as_bytes),
            &headers,
        );
    }
    let request = request(topic, partition, batch.finish().expect("a batch").to_bytes())
        .with_transactional_id(transaction.map(|it| TransactionalId(text(it.id))));
    let attempt = || async {
        let (mut leader, _) = client.leader(topic, partition).await?;
        let response = leader.call(PRODUCE_VERSION, &request).await?;
        let response = &response.responses[0].partition_responses[0];
        tracing::debug!(topic, partition, response.base_offset, response.error_code, "produced");
        checked(response.error_code).map(|()| response.base_offset)
    };
    client.until_done(attempt).await
}

impl Transaction {
    /// Aborts the open transaction of this id, and waits for the markers of the last one.
    pub async fn begin(client: &Client, id: &'static str) -> Transaction {
        let init = || async {
            let mut coordinator = copier::coordinator(client, id, TRANSACTION).await?;
            copier::init(&mut coordinator, id, TRANSACTION_TIMEOUT_MS).await
        };
        Transaction { id, identity: client.until_done(init).await }
    }

    pub async fn commit_position(self, client: &Client, topic: &str, position: i64) {
        let request = copier::position_request(self.id, self.identity, topic, position);
        let attempt = || async {
            let mut coordinator = committer::coordinator(client, self.id).await?;
            checked(coordinator.call(TXN_OFFSET_COMMIT, &request).await?.topics[0].partitions[0].error_code)
        };
        client.until_done(attempt).await;
    }

    pub async fn end(self, client: &Client, commits: bool) {
        let request = copier::end_request(self.id, self.identity, commits);
        let attempt = || async {
            let mut coordinator = copier::coordinator(client, self.id, TRANSACTION).await?;
            checked(coordinator.call(END_TXN, &request).await?.error_code)
        };
        client.until_done(attempt).await;
        Transaction::begin(client, self.id).await;
    }
}
