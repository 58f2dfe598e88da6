//! Batches, built once and sent repeatedly.

use super::wire::{frame, name};
use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use storage::batch::BatchBuilder;
use storage::compress::{Codec, Compression};

/// Version of Produce: the last that names its topics.
pub const PRODUCE_VERSION: i16 = 9;
/// Offset of the first record. Brokers may change the bytes before it.
pub const FIRST_RECORD: usize = 61;
/// Approximate size of a record with a key, bytes.
pub const KEYED_RECORD: usize = 1 << 10;
/// Size of an [`event`], bytes.
pub const EVENT_BYTES: usize = 1000;
/// Approximate overhead of a record, bytes.
const RECORD_OVERHEAD: usize = 12;

/// A batch of about `bytes`, with records of about 1 KiB, or one smaller record.
pub fn of(bytes: usize) -> Bytes {
    const RECORD: usize = 1 << 10;
    let records = (bytes / RECORD).max(1);
    let value = vec![b'x'; (bytes.saturating_sub(FIRST_RECORD) / records).saturating_sub(RECORD_OVERHEAD)];
    let mut batch = BatchBuilder::new(Compression::NONE);
    (0..records).for_each(|_| batch.push(1_700_000_000_000, None, Some(&value), &[]));
    batch.finish().expect("the batch is small enough").to_bytes()
}

/// A batch of about `bytes` with records of about 1 KiB. The keys of the nth batch differ from those of all others.
pub fn keyed(bytes: usize, nth: usize) -> Bytes {
    let records = bytes / KEYED_RECORD;
    with_keys((nth * records..(nth + 1) * records).map(|key| key as u64))
}

/// A batch with a record of about 1 KiB for each key.
pub fn with_keys(keys: impl Iterator<Item = u64>) -> Bytes {
    let value = vec![b'x'; KEYED_RECORD - 2 * RECORD_OVERHEAD];
    let mut batch = BatchBuilder::new(Compression::NONE);
    for key in keys {
        batch.push(1_700_000_000_000, Some(&key.to_be_bytes()), Some(&value), &[]);
    }
    batch.finish().expect("the batch is small enough").to_bytes()
}

/// A batch of so many different events.
pub fn of_events(count: usize, codec: Codec) -> Bytes {
    let mut batch = BatchBuilder::new(codec.into());
    (0..count).for_each(|nth| batch.push(1_700_000_000_000, None, Some(event(nth).as_bytes()), &[]));
    batch.finish().expect("the batch is small enough").to_bytes()
}

/// An order in JSON, with recurring names and products, and with numbers that do not recur.
pub fn event(nth: usize) -> String {
    let random = |field: usize| crc32c::crc32c(&(nth * 64 + field).wrapping_pow(3).to_be_bytes());
    let item = |nth| {
        let (sku, count, cents) = (random(nth) % 500 * 524_287, random(nth) >> 29, random(nth + 20) % 10_000);
        format!(r#"{{"sku": "{sku:07x}", "count": {count}, "price": {}.{:02}}}"#, cents / 100, cents % 100)
    };
    let items = (0..18).map(item).collect::<Vec<_>>().join(", ");
    let id: String = (40..44).map(|field| format!("{:08x}", random(field))).collect();
    format!("{:EVENT_BYTES$}", format!(r#"{{"id": "{id}", "user": {}, "items": [{items}]}}"#, random(50)))
}

/// A Produce request with one batch.
pub fn produce(topic: &str, partition: i32, acks: i16, batch: &Bytes) -> Vec<u8> {
    frame(PRODUCE_VERSION, &produce_to(&[(topic, partition)], acks, batch))
}

/// The same batch for several partitions. Partitions of the same topic must be adjacent.
pub fn produce_to(partitions: &[(&str, i32)], acks: i16, batch: &Bytes) -> ProduceRequest {
    let data = |(_, partition): &(&str, i32)| {
        PartitionProduceData::default().with_index(*partition).with_records(Some(batch.clone()))
    };
    let topic = |of_one: &[(&str, i32)]| {
        let partitions = of_one.iter().map(data).collect();
        TopicProduceData::default().with_name(name(of_one[0].0)).with_partition_data(partitions)
    };
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(topic).collect();
    ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000).with_topic_data(topics)
}

/// Error code of the response to [`produce`], which has one topic, with a name shorter than 127 bytes, and
/// one partition.
pub fn code(answer: &[u8]) -> i16 {
    const CORRELATION_TAGS_TOPICS: usize = 4 + 1 + 1;
    const PARTITIONS_INDEX: usize = 1 + 4;
    let name = answer[CORRELATION_TAGS_TOPICS] as usize;
    let at = CORRELATION_TAGS_TOPICS + name + PARTITIONS_INDEX;
    i16::from_be_bytes([answer[at], answer[at + 1]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
    use kafka_protocol::messages::{ProduceResponse, ResponseHeader};
    use kafka_protocol::protocol::Encodable;

    #[test]
    fn batches_have_the_requested_size() {
        for bytes in [100, 1 << 10, 16 << 10, 256 << 10] {
            let size = of(bytes).len();
            assert!(size.abs_diff(bytes) <= bytes / 10, "{size} for {bytes}");
        }
    }

    #[test]
    fn events_have_one_size_and_compress_like_real_ones() {
        assert!((0..4096).all(|nth| event(nth).len() == EVENT_BYTES));
        let ratio = 128 * EVENT_BYTES / of_events(128, Codec::Lz4).len();
        assert!((2..6).contains(&ratio), "{ratio}");
    }

    #[test]
    fn the_error_code_is_read_from_a_response() {
        let partition = PartitionProduceResponse::default().with_index(3).with_error_code(6);
        let topic = TopicProduceResponse::default()
            .with_name(name("a-topic"))
            .with_partition_responses(vec![partition]);
        let mut answer = BytesMut::new();
        ResponseHeader::default().with_correlation_id(7).encode(&mut answer, 1).unwrap();
        ProduceResponse::default().with_responses(vec![topic]).encode(&mut answer, PRODUCE_VERSION).unwrap();
        assert_eq!(code(&answer), 6);
    }
}
