//! A consumer that reads a partition from its start and parses as little as possible.

use super::wire::{Wire, accepted, frame};
use super::{batch, topics};
use anyhow::{Result, ensure};
use bytes::Bytes;
use common::types::Uuid;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use std::ops::Range;
use std::time::{Duration, Instant};
use storage::batch::batches;

/// The newest version of Fetch, as current clients use it.
const FETCH_VERSION: i16 = 18;
const MAX_BYTES: i32 = 1 << 20;
/// The longest wait for the next record.
const PATIENCE: Duration = Duration::from_secs(30);
/// The default of `retry.backoff.ms` in Kafka's clients.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Positions in a response with one partition.
mod answer {
    /// After the correlation id, its tags and the throttle time.
    pub const TOP_CODE: usize = 4 + 1 + 4;
    /// After the error code: session id, topic count, topic id, partition count, index.
    pub const CODE: usize = TOP_CODE + 2 + 4 + 1 + 16 + 1 + 4;
    /// After the error code: high watermark, last stable offset, log start offset, aborted transactions,
    /// preferred replica.
    pub const RECORDS: usize = CODE + 2 + 8 + 8 + 8 + 1 + 4;
    /// The empty tags of the partition, the topic and the response, after the records.
    pub const TAGS: usize = 3;
}

fn request(topic: Uuid, partition: i32, offset: i64, max_bytes: i32) -> Vec<u8> {
    let partition = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(max_bytes);
    let asked = FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
    frame(
        FETCH_VERSION,
        &FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(max_bytes)
            .with_session_epoch(-1)
            .with_topics(vec![asked]),
    )
}

/// Reads `bytes` of batches that all equal `batch`, from offset 0. Returns the number of requests.
pub fn read(leader: &str, topic: Uuid, partition: i32, bytes: usize, batch: &[u8]) -> Result<usize> {
    let records_in_batch = i64::from(u32::from_be_bytes(batch[57..61].try_into()?));
    let mut wire = Wire::connect(leader)?;
    let mut requests = 0;
    let mut got = 0;
    while got < bytes {
        let offset = (got / batch.len()) as i64 * records_in_batch;
        wire.write(&request(topic, partition, offset, MAX_BYTES))?;
        let records = records_in(wire.read()?)?;
        // The last batch may be truncated.
        let whole = records.len() / batch.len() * batch.len();
        ensure!(whole > 0, "no whole batch at offset {offset}: {} bytes", records.len());
        ensure!(
            records[batch::FIRST_RECORD..whole].ends_with(&batch[batch::FIRST_RECORD..]),
            "the bytes differ from those produced"
        );
        (requests, got) = (requests + 1, got + whole);
    }
    Ok(requests)
}

/// Reads the first `records` of a topic with one partition while they arrive. `arrived` gets the offsets of each batch.
pub fn follow(
    leader: &str,
    topic: Uuid,
    records: i64,
    mut arrived: impl FnMut(Range<i64>) -> Result<()>,
) -> Result<()> {
    let mut wire = Wire::connect(leader)?;
    let mut next = 0;
    let mut last_arrival = Instant::now();
    while next < records {
        ensure!(last_arrival.elapsed() < PATIENCE, "only {next} of {records} records arrived");
        wire.write(&request(topic, 0, next, MAX_BYTES))?;
        let bytes = Bytes::copy_from_slice(records_in(wire.read()?)?);
        // The last batch may be truncated.
        for batch in batches(&bytes).map_while(Result::ok) {
            let end = batch.header.next_offset();
            arrived(next..end)?;
            (next, last_arrival) = (end, Instant::now());
        }
    }
    Ok(())
}

/// Reads and compares `count` copies of `batch`, and looks up the leader again after each retriable error. Returns the
/// longest time without a new batch.
pub fn longest_wait(bootstrap: &str, topic: &str, count: usize, batch: &[u8]) -> Result<Duration> {
    let mut metadata = Wire::connect(bootstrap)?;
    let id = topics::id(&mut metadata, topic)?;
    let mut connect = || Wire::connect(topics::leader(&mut metadata, topic)?.as_deref().unwrap_or(bootstrap));
    let mut wire = connect()?;
    let (mut got, mut next) = (0, 0);
    let (mut longest, mut last_arrival) = (Duration::ZERO, Instant::now());
    while got < count {
        ensure!(last_arrival.elapsed() < PATIENCE, "offset {next} does not arrive");
        wire.write(&request(id, 0, next, MAX_BYTES))?;
        let answer = wire.read()?;
        let code = i16::from_be_bytes([answer[answer::CODE], answer[answer::CODE + 1]]);
        if ResponseError::try_from_code(code).is_some_and(|error| error.is_retriable()) {
            std::thread::sleep(RETRY_BACKOFF);
            wire = connect()?;
            continue;
        }
        for read in batches(&Bytes::copy_from_slice(records_in(answer)?)).map_while(Result::ok) {
            let is_equal = read.bytes[batch::FIRST_RECORD..] == batch[batch::FIRST_RECORD..];
            ensure!(is_equal && read.header.base_offset == next, "a wrong batch at offset {next}");
            (got, next) = (got + 1, read.header.next_offset());
            (longest, last_arrival) = (longest.max(last_arrival.elapsed()), Instant::now());
        }
    }
    Ok(longest)
}

/// Records of a response with one partition.
fn records_in(answer: &[u8]) -> Result<&[u8]> {
    let number = |at: usize| i16::from_be_bytes([answer[at], answer[at + 1]]);
    accepted(number(answer::TOP_CODE), "a fetch")?;
    accepted(number(answer::CODE), "a partition's fetch")?;
    // They begin after their length, which is a varint.
    let len = 1 + answer[answer::RECORDS..].iter().take_while(|byte| **byte & 0x80 != 0).count();
    Ok(&answer[answer::RECORDS + len..answer.len() - answer::TAGS])
}
