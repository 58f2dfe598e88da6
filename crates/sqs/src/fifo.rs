//! Sends messages to FIFO queues. Their leader drops duplicates, and with them the retries of this broker.

mod attributes;

pub(crate) use attributes::FifoAttributes;

use crate::call::SqsCall;
use crate::error::{SqsCode, SqsResult};
use crate::message::{OutgoingMessage, SentMessage};
use crate::queue::SqsQueue;
use crate::request::{SqsParameters, required};
use crate::send::batch_of;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use common::types::Offset;
use config::{ORDER_BY_KEY, SHARE_ORDER, TopicSetting};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use std::borrow::Cow;
use transport::wire::deduplication::StoredMessage;
use transport::wire::tagged;

/// The demands of a FIFO queue on its messages.
#[derive(Clone, Copy)]
pub(crate) struct FifoRules {
    /// `ContentBasedDeduplication`
    pub hashes_bodies: bool,
}

impl FifoRules {
    /// `None` for a standard queue.
    pub fn of(queue: &SqsQueue) -> SqsResult<Option<FifoRules>> {
        if !queue.is_fifo() {
            return Ok(None);
        }
        if !queue.delay().is_zero() {
            return Err(SqsCode::UnsupportedOperation
                .because("a FIFO queue cannot delay its messages: set its DelaySeconds to 0"));
        }
        Ok(Some(FifoRules {
            hashes_bodies: TopicSetting::FIFO_CONTENT_DEDUPLICATION_ENABLE.is_on(&*queue.topic_settings),
        }))
    }

    /// These mistakes fail a whole batch.
    pub fn check<E>(self, message: &SqsParameters<E>) -> SqsResult<()> {
        let invalid = |why: &str| Err(SqsCode::InvalidParameterValue.because(why));
        let (group, id) =
            (required("MessageGroupId", &message.message_group_id)?, &message.message_deduplication_id);
        for (name, value) in [("MessageGroupId", Some(group)), ("MessageDeduplicationId", id.as_deref())] {
            let is_valid =
                |it: &str| (1..=128).contains(&it.len()) && it.bytes().all(|it| it.is_ascii_graphic());
            if !value.is_none_or(is_valid) {
                return invalid(&format!(
                    "{name} must have 1 to 128 ASCII letters, digits and punctuation marks"
                ));
            }
        }
        if id.is_none() && !self.hashes_bodies {
            return invalid(
                "MessageDeduplicationId is required, unless the queue has ContentBasedDeduplication",
            );
        }
        if message.delay_seconds.is_some_and(|seconds| seconds != 0) {
            return invalid("a message to a FIFO queue cannot have DelaySeconds");
        }
        Ok(())
    }
}

/// The order is a setting of the group, which an administrator can change.
pub(crate) fn require_order(queue: &SqsQueue) -> SqsResult<()> {
    if !queue.is_fifo() || queue.text(SHARE_ORDER) == ORDER_BY_KEY {
        return Ok(());
    }
    Err(SqsCode::UnsupportedOperation.because(format!(
        "the group of FIFO queue {} needs {SHARE_ORDER}={ORDER_BY_KEY}: set it with drave config set group",
        queue.topic_name()
    )))
}

pub(crate) fn deduplication_id<'a>(given: Option<&'a str>, body: &str) -> Cow<'a, str> {
    given.map_or_else(|| hex::encode(digest(&SHA256, body.as_bytes())).into(), Cow::from)
}

/// All numbers have the same length, so they can be compared as text too.
pub(crate) fn sequence_number(offset: Offset) -> String {
    format!("{offset:020}")
}

/// Appends the valid messages in one batch. Returns the outcome of each.
pub async fn send(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    messages: Vec<SqsResult<OutgoingMessage<'_>>>,
) -> SqsResult<Vec<SqsResult<SentMessage>>> {
    let mut field = Bytes::new();
    if messages.iter().any(Result::is_ok) {
        let batch = batch_of(messages.iter().flatten())?.to_bytes();
        field = append(call, queue, batch).await?;
    }
    let mut stored = StoredMessage::decode_all(&field);
    let unknown = || SqsCode::ServiceUnavailable.because("the leader has not confirmed the deduplication");
    Ok(messages
        .into_iter()
        .map(|message| Ok(message?.sent().stored_as(stored.next().ok_or_else(unknown)?)))
        .collect())
}

/// Returns the field with the stored messages.
async fn append(call: &SqsCall<'_>, queue: &SqsQueue, batch: Bytes) -> SqsResult<Bytes> {
    let data = PartitionProduceData::default().with_records(Some(batch));
    let data = data.with_unknown_tagged_field(tagged::DEDUPLICATE, Bytes::new());
    let mut topic = queue.topic.clone();
    loop {
        match call.caller.produce(&topic, data.clone()).await {
            Ok(mut it) => {
                return Ok(it.unknown_tagged_fields.remove(&tagged::DEDUPLICATE).unwrap_or_default());
            }
            Err(error) => call.prepare_retry(queue, error).await?,
        }
        topic = queue.renewed(&call.image())?.topic;
    }
}
