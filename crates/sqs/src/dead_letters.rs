//! Dead letters as the messages that have failed.
//!
//! A dead-letter queue stores the same records as any dead-letter topic, so that the commands and Kafka consumers can
//! read it. Workers receive the message that a record contains.

use crate::fan_out::may_name_group;
use crate::message::{ENCODING, ID, OWN_HEADERS, SENT, SOURCE, TRACE, TYPES, id_by_position};
use crate::queue::SqsQueue;
use client::letter_headers::{copied_fields, is_own, own_text};
use common::types::{TopicPartition, Wall};
use metadata::MetadataImage;
use storage::batch::{BatchBuilder, Header, MAX_DECOMPRESSED_BYTES, Record, Records, batches, records};
use storage::compress::Compression;
use storage::kafka_uuid;
use transport::wire::leases::RECIPIENT;

/// The dead letters of dead letters that are opened. Each has to be searched, and a producer can nest any number.
const MAX_DEPTH: usize = 8;

/// Replaces each dead letter by its message. `None` if a record is unreadable.
pub(crate) fn as_messages(stored: Records, image: &MetadataImage) -> Option<Records> {
    if !stored.iter().flatten().any(|record| is_dead_letter(record.headers)) {
        return Some(stored);
    }
    let mut batch = BatchBuilder::new(Compression::NONE);
    for record in &stored {
        let record = record.ok()?;
        if push_message(&mut batch, &record, image).is_none() {
            batch.push(record.timestamp, record.key, record.value, &Vec::from_iter(record.headers));
        }
    }
    records(&batches(&batch.finish().ok()?.to_bytes()).next()?.ok()?, MAX_DECOMPRESSED_BYTES).ok()
}

/// An SQS client can send attributes with any name, but its message has an id, whose name a dead letter escapes.
fn is_dead_letter<'a>(mut headers: impl Iterator<Item = Header<'a>>) -> bool {
    headers.next().is_some_and(|(name, _)| is_own(name)) && headers.all(|(name, _)| name != ID.as_bytes())
}

/// Adds nothing, and returns `None`, unless the record is a dead letter that contains its message.
fn push_message(batch: &mut BatchBuilder, letter: &Record<'_>, image: &MetadataImage) -> Option<()> {
    let (mut headers, mut origin) = (Vec::from_iter(letter.headers), None);
    for _ in 0..MAX_DEPTH {
        let outer = headers.iter().copied();
        let Some((timestamp, inner)) = copied_fields(outer.clone()).filter(|_| is_dead_letter(outer)) else {
            break;
        };
        origin = Some((original_id(&headers, timestamp)?, timestamp.to_string()));
        headers = inner;
    }
    let ((id, sent), topic) = (origin?, own_text(letter.headers, "topic")?);
    let failed_in = origin_of(image, letter).filter(|queue| may_name_group(image, &queue.group));
    let source = failed_in.as_ref().map_or(topic, SqsQueue::listed_name);
    let header = |name: &'static str, value| (name.as_bytes(), Some(str::as_bytes(value)));
    // The last header of a name counts, so the message's own id and time take precedence.
    let mut all = vec![header(ID, &id), header(SENT, &sent)];
    // The record's own headers of that kind would hide those of the dead letter.
    all.extend(headers.into_iter().filter(|(name, _)| !is_own(name)));
    all.extend(letter.headers.filter(|(name, _)| is_own(name)));
    all.push(header(SOURCE, source));
    batch.push(letter.timestamp, letter.key, letter.value, &all);
    Some(())
}

/// The group in which a dead letter or its message has failed, if its topic still lists it.
pub(crate) fn origin_of(image: &MetadataImage, record: &Record<'_>) -> Option<SqsQueue> {
    SqsQueue::of_group(image, own_text(record.headers, "topic")?, own_text(record.headers, "group")?)
}

/// The id that the record in a dead letter had in its queue, if a Kafka producer wrote it.
fn original_id(letter: &[Header<'_>], timestamp: i64) -> Option<String> {
    let text = |name| own_text(letter.iter().copied(), name);
    let at = TopicPartition {
        topic: kafka_uuid::decode(text("topic.id")?)?,
        partition: text("partition")?.parse().ok()?,
    };
    Some(id_by_position(at, text("offset")?.parse().ok()?, timestamp))
}

/// Adds a received record as a new message with the same contents. Its id depends only on its place `at`, so that a
/// repeated move is recognisable. With its former id, a queue could take it for a duplicate of the failed message.
pub(crate) fn push_moved(
    batch: &mut BatchBuilder,
    at: TopicPartition,
    record: &Record<'_>,
    recipient: Option<&str>,
    now: Wall,
) {
    let is_content = |name: &[u8]| {
        [ENCODING, TRACE, TYPES].map(str::as_bytes).contains(&name)
            || !name.starts_with(OWN_HEADERS.as_bytes()) && !is_own(name)
    };
    let id = id_by_position(at, record.offset, record.timestamp);
    let mut headers = Vec::from_iter(record.headers.filter(|(name, _)| is_content(name)));
    headers.push((ID.as_bytes(), Some(id.as_bytes())));
    headers.extend(recipient.map(|address| (RECIPIENT.as_bytes(), Some(address.as_bytes()))));
    batch.push(now.unix_ms(), record.key, record.value, &headers);
}
