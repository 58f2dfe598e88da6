//! A consumer with `isolation.level=read_committed`: follows a partition of the copiers, and reads it once more in the
//! end.

use super::consumer::value_of;
use super::copier::COPIES;
use super::wire::{Wire, checked, text};
use super::{Client, Phase, RETRY_INTERVAL};
use crate::invariants::logs::map_records;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};
use std::io;
use storage::batch::{RawBatch, batches};
use tokio::time::sleep;

/// Last version that only leaders answer.
const FETCH: i16 = 10;
const READ_COMMITTED: i8 = 1;
/// `fetch.max.wait.ms`.
const MAX_WAIT_MS: i32 = 500;
/// Maximum bytes of a response: some end within a transaction.
const MAX_BYTES: i32 = 4 << 10;

#[derive(Default)]
struct Reader {
    partition: i32,
    position: i64,
    /// Of the committed records before the position.
    values: Vec<u64>,
}

/// Reads until the scenario ends.
pub async fn run(client: Client, partition: i32) {
    let mut follower = Reader { partition, ..Reader::default() };
    while client.phase() != Phase::Verify {
        if let Err(error) = follower.read(&client).await {
            tracing::debug!(partition, follower.position, %error, "reader is looking for the leader");
        }
        sleep(RETRY_INTERVAL).await;
    }
    // The high watermark of a newly elected leader may lag for a moment.
    let end = client.history.known_end(COPIES, partition);
    for mut reader in [follower, Reader { partition, ..Reader::default() }] {
        while reader.position < end {
            // An error is retried in the next round.
            let _ = reader.read(&client).await;
        }
        client.history.read_committed(partition, reader.values);
    }
    client.history.final_read_done();
}

impl Reader {
    /// Reads over one connection until an error or, in the last phase, until the last stable offset.
    async fn read(&mut self, client: &Client) -> io::Result<()> {
        let (mut leader, _) = client.leader(COPIES, self.partition).await?;
        let phase = client.phase();
        loop {
            let found = fetch(&mut leader, COPIES, self.partition, self.position, -1).await?;
            checked(found.error_code)?;
            for batch in committed_batches(&found, &mut self.position) {
                self.values.extend(map_records(&batch, |record| value_of(&record).expect("eight bytes")));
            }
            let is_at_end = self.position >= found.last_stable_offset;
            if client.phase() != phase || phase == Phase::Verify && is_at_end {
                return Ok(());
            }
        }
    }
}

/// Fetches with `read_committed`. A leader epoch of -1 matches any.
pub async fn fetch(
    leader: &mut Wire,
    topic: &str,
    partition: i32,
    offset: i64,
    epoch: i32,
) -> io::Result<PartitionData> {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_current_leader_epoch(epoch)
        .with_partition_max_bytes(MAX_BYTES);
    let wanted = FetchTopic::default().with_topic(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_max_wait_ms(MAX_WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(MAX_BYTES)
        .with_isolation_level(READ_COMMITTED)
        .with_session_epoch(-1)
        .with_topics(vec![wanted]);
    let mut answer = leader.call(FETCH, &request).await?;
    let found = answer.responses.pop().and_then(|mut topic| topic.partitions.pop());
    Ok(found.ok_or(io::ErrorKind::InvalidData)?)
}

/// Returns the batches of a response without markers and aborted ones, and moves the position behind it.
pub fn committed_batches(found: &PartitionData, position: &mut i64) -> Vec<RawBatch> {
    let bytes = found.records.clone().unwrap_or_default();
    let mut aborted = found.aborted_transactions.clone().unwrap_or_default();
    aborted.sort_by_key(|transaction| transaction.first_offset);
    let mut committed = vec![];
    // The last batch of a response may be truncated.
    for batch in batches(&bytes).map_while(Result::ok) {
        let header = batch.header;
        if header.next_offset() <= *position {
            continue;
        }
        *position = header.next_offset();
        let its_abort = aborted.iter().position(|transaction| {
            transaction.producer_id.0 == header.producer_id && transaction.first_offset <= header.base_offset
        });
        match its_abort {
            // The marker ends the aborted transaction of its producer.
            Some(at) if header.attributes.is_control() => _ = aborted.remove(at),
            None if !header.attributes.is_control() => committed.push(batch),
            _ => {}
        }
    }
    committed
}
