//! A consumer: reads a partition from its beginning and keeps fetching.
//!
//! It names the leader epoch, so that a replaced leader refuses it instead of reporting an offset out of
//! range. Some connections go to a random broker instead of the leader.

use super::wire::{Wire, checked, text};
use super::{Client, Phase, RETRY_INTERVAL};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, TopicName,
};
use std::io;
use storage::batch::{Record, batches, records};
use tokio::time::sleep;

/// Last version that only leaders answer. A follower's high watermark may be lower than one already returned.
const FETCH_VERSION: i16 = 10;
const LIST_OFFSETS_VERSION: i16 = 6;
const OFFSET_FOR_LEADER_EPOCH_VERSION: i16 = 3;
/// Timestamps that ask for the latest and the earliest offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// One fetch in this many is preceded by ListOffsets.
const LIST_ONE_IN: usize = 4;
/// One connection in this many goes to a random broker.
const RANDOM_BROKER_ONE_IN: usize = 6;
/// `fetch.max.wait.ms`.
pub(super) const MAX_WAIT_MS: i32 = 500;
/// Maximum bytes of a response.
const MAX_BYTES: i32 = 16 << 10;
/// Maximum decompressed size of a batch, bytes.
const MAX_BATCH: usize = 1 << 20;

#[derive(Clone, Copy, Default)]
struct Cursor {
    position: i64,
    /// Leader epoch of the newest leader found.
    epoch: i32,
}

/// Reads until the scenario ends, then reads everything once more.
pub async fn run(client: Client, topic: String, partition: i32) {
    let mut cursor = Cursor::default();
    while client.phase() != Phase::Verify {
        // The position survives any failure.
        if let Err(error) = read_some(&client, &topic, partition, &mut cursor).await {
            tracing::debug!(topic, partition, cursor.position, %error, "consumer is looking for the leader");
        }
        sleep(RETRY_INTERVAL).await;
    }
    let mut wanted = None;
    cursor.position = client.until_done(|| beginning(&client, &topic, partition)).await;
    // The high watermark of a newly elected leader may lag for a moment.
    let end = client.history.known_end(&topic, partition);
    while wanted.is_none_or(|wanted| cursor.position < end.max(wanted)) {
        if let Ok(seen) = read_some(&client, &topic, partition, &mut cursor).await {
            wanted = Some(seen);
        }
    }
    client.history.final_read_done();
}

/// Log start offset of the partition.
async fn beginning(client: &Client, topic: &str, partition: i32) -> io::Result<i64> {
    let (mut wire, epoch) = client.leader(topic, partition).await?;
    earliest(client, &mut wire, topic, partition, epoch).await
}

/// The latest offset of a partition.
pub async fn end(client: &Client, topic: &str, partition: i32) -> io::Result<i64> {
    let (mut wire, epoch) = client.leader(topic, partition).await?;
    offset_at(&mut wire, topic, partition, epoch, LATEST).await?.map_err(io::Error::other)
}

/// Reads over one connection until an error or the next phase. Returns the high watermark.
async fn read_some(client: &Client, topic: &str, partition: i32, cursor: &mut Cursor) -> io::Result<i64> {
    let (mut wire, epoch) = client.leader(topic, partition).await?;
    if epoch < cursor.epoch {
        return Err(io::Error::other("the broker's metadata names an older leader"));
    }
    cursor.epoch = epoch;
    if client.below(RANDOM_BROKER_ONE_IN) == 0 {
        wire = client.any_broker().await?;
    }
    let phase = client.phase();
    loop {
        if client.below(LIST_ONE_IN) == 0 {
            latest(client, &mut wire, topic, partition, epoch).await?;
        }
        let Some((records, watermark)) = fetch(&mut wire, topic, partition, *cursor).await? else {
            skip_deleted(client, &mut wire, topic, partition, cursor).await?;
            continue;
        };
        client.history.fetched(topic, partition, epoch, watermark);
        take(client, topic, partition, &records, &mut cursor.position);
        if client.phase() != phase || phase == Phase::Verify && cursor.position >= watermark {
            return Ok(watermark);
        }
    }
}

/// Continues at the log start offset after the records at its position were deleted.
async fn skip_deleted(
    client: &Client,
    wire: &mut Wire,
    topic: &str,
    partition: i32,
    cursor: &mut Cursor,
) -> io::Result<()> {
    let start = earliest(client, wire, topic, partition, cursor.epoch).await?;
    if start <= cursor.position {
        client.history.violated(format!("{topic}-{partition}: offset {} is out of range", cursor.position));
    }
    cursor.position = start;
    Ok(())
}

/// Asks for the earliest offset.
async fn earliest(
    client: &Client,
    wire: &mut Wire,
    topic: &str,
    partition: i32,
    epoch: i32,
) -> io::Result<i64> {
    let start = offset_at(wire, topic, partition, epoch, EARLIEST).await?.map_err(io::Error::other)?;
    client.history.begins(topic, partition, start);
    Ok(start)
}

/// Asks for the latest offset, which a newly elected leader may not know yet.
async fn latest(client: &Client, wire: &mut Wire, topic: &str, partition: i32, epoch: i32) -> io::Result<()> {
    match offset_at(wire, topic, partition, epoch, LATEST).await? {
        Ok(latest) => client.history.listed(topic, partition, epoch, latest),
        Err(ResponseError::OffsetNotAvailable) => {}
        Err(error) => return Err(io::Error::other(error)),
    }
    Ok(())
}

async fn offset_at(
    wire: &mut Wire,
    topic: &str,
    partition: i32,
    epoch: i32,
    timestamp: i64,
) -> io::Result<Result<i64, ResponseError>> {
    let wanted = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_current_leader_epoch(epoch)
        .with_timestamp(timestamp);
    let wanted = ListOffsetsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![wanted]);
    let mut answer = wire.call(LIST_OFFSETS_VERSION, &request).await?;
    let part = answer.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let part = part.ok_or(io::ErrorKind::InvalidData)?;
    Ok(ResponseError::try_from_code(part.error_code).map_or(Ok(part.offset), Err))
}

/// The newest leader epoch of the log that is at most `epoch`, and its end offset. A `current` epoch of -1 matches any.
pub async fn end_of_epoch(
    leader: &mut Wire,
    topic: &str,
    partition: i32,
    current: i32,
    epoch: i32,
) -> io::Result<(i32, i64)> {
    let partition = OffsetForLeaderPartition::default()
        .with_partition(partition)
        .with_current_leader_epoch(current)
        .with_leader_epoch(epoch);
    let topic =
        OffsetForLeaderTopic::default().with_topic(TopicName(text(topic))).with_partitions(vec![partition]);
    let request =
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let answer = leader.call(OFFSET_FOR_LEADER_EPOCH_VERSION, &request).await?;
    let found = &answer.topics[0].partitions[0];
    checked(found.error_code).map(|()| (found.leader_epoch, found.end_offset))
}

/// Returns records and the high watermark, or `None` if the offset is out of range.
async fn fetch(
    wire: &mut Wire,
    topic: &str,
    partition: i32,
    Cursor { position, epoch }: Cursor,
) -> io::Result<Option<(Bytes, i64)>> {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(position)
        .with_current_leader_epoch(epoch)
        .with_partition_max_bytes(MAX_BYTES);
    let wanted = FetchTopic::default().with_topic(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_max_wait_ms(MAX_WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(MAX_BYTES)
        .with_session_epoch(-1)
        .with_topics(vec![wanted]);
    let mut answer = wire.call(FETCH_VERSION, &request).await?;
    let part = answer.responses.pop().and_then(|mut topic| topic.partitions.pop());
    let part = part.ok_or(io::ErrorKind::InvalidData)?;
    match ResponseError::try_from_code(part.error_code) {
        None => Ok(Some((part.records.unwrap_or_default(), part.high_watermark))),
        Some(ResponseError::OffsetOutOfRange) => Ok(None),
        Some(error) => Err(io::Error::other(error)),
    }
}

/// Adds the records from `position` on to the history, and advances it.
pub(super) fn take(client: &Client, topic: &str, partition: i32, bytes: &Bytes, position: &mut i64) {
    for batch in batches(bytes) {
        // The last batch of a response may be truncated.
        let Ok(batch) = batch else { return };
        if batch.check_crc().is_err() {
            client.history.violated(format!(
                "{topic}-{partition}: batch at offset {} is corrupt",
                batch.header.base_offset
            ));
            return;
        }
        let records = records(&batch, MAX_BATCH).expect("a whole batch");
        let is_control = batch.header.attributes.is_control();
        for record in records.iter().filter(|_| !is_control) {
            let record = record.expect("a whole record");
            if record.offset >= *position {
                client.history.shown(topic, partition, record.offset, value_of(&record));
                *position = record.offset + 1;
            }
        }
        *position = (*position).max(batch.header.next_offset());
    }
}

/// The number by which the history knows a record.
pub fn value_of(record: &Record<'_>) -> Option<u64> {
    record.key?.try_into().ok().map(u64::from_be_bytes)
}
