//! GetQueueAttributes and SetQueueAttributes. The attributes that can be set are settings of the queue's group.

use crate::call::{SqsCall, SqsReply, reply};
use crate::caller::{check_partition, offline};
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::message::{MAX_BYTES, MAX_DELAY_SECONDS};
use crate::queue::{ACCOUNT, DELAY, SqsQueue, VISIBILITY_TIMEOUT, WAIT, by_leader};
use crate::request::{SqsRequest, names, pairs};
use client::{ClientError, ClusterClient, ConfigOwner, PlannedResource};
use metadata::change::Operation;
use metadata::image::TopicImage;
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use transport::wire::leases::{LeaseAction, LeaseRequest, MAX_DURATION_MS, MAX_WAIT_MS};

const TTL: &str = "drave.share.ttl.ms";
/// Each attribute with its group setting, and its values in seconds.
const SETTINGS: [(&str, &str, RangeInclusive<u32>); 4] = [
    ("DelaySeconds", DELAY, 0..=MAX_DELAY_SECONDS),
    ("MessageRetentionPeriod", TTL, 60..=14 * 24 * 60 * 60),
    ("ReceiveMessageWaitTimeSeconds", WAIT, 0..=MAX_WAIT_MS / 1000),
    ("VisibilityTimeout", VISIBILITY_TIMEOUT, 0..=MAX_DURATION_MS / 1000),
];
const VISIBLE: &str = "ApproximateNumberOfMessages";
const HIDDEN: &str = "ApproximateNumberOfMessagesNotVisible";
const DELAYED: &str = "ApproximateNumberOfMessagesDelayed";
const MAX_SIZE: &str = "MaximumMessageSize";
const ARN: &str = "QueueArn";
/// The other attributes that AWS defines, with the way to get their effect. Reading an unsupported one returns nothing.
const UNSETTABLE: [(&[&str], &str); 6] = [
    (&[VISIBLE, HIDDEN, DELAYED, ARN, "CreatedTimestamp", "LastModifiedTimestamp"], "it is read-only"),
    (&[MAX_SIZE], "set max.message.bytes on the queue's topics instead"),
    (&["Policy"], "use drave acl add instead"),
    (
        &["RedrivePolicy", "RedriveAllowPolicy"],
        "limit the attempts with drave queue create --attempts instead",
    ),
    (&["FifoQueue", "ContentBasedDeduplication", "DeduplicationScope", "FifoThroughputLimit"], NO_FIFO),
    (
        &["KmsMasterKeyId", "KmsDataKeyReusePeriodSeconds", "SqsManagedSseEnabled"],
        "encrypt the brokers' disks instead",
    ),
];
pub const NO_FIFO: &str =
    "Drave has no FIFO queues, but drave queue create --order key orders by MessageGroupId";
/// The bytes that a batch, a key and the headers of this package can add to a message without attributes.
const RECORD_OVERHEAD: usize = 512;

/// A valid attribute of a request.
pub struct QueueAttribute {
    pub name: &'static str,
    pub key: &'static str,
    pub ms: u32,
}

pub fn to_set(request: &SqsRequest) -> SqsResult<Vec<QueueAttribute>> {
    let valid = |(name, value): &(String, String)| {
        let Some((name, key, range)) = SETTINGS.into_iter().find(|(known, ..)| known == name) else {
            return Err(SqsCode::InvalidAttributeName
                .because(format!("cannot set the attribute {name}: {}", advice_for(name)?)));
        };
        let (least, most) = (range.start(), range.end());
        let invalid = || {
            SqsCode::InvalidAttributeValue
                .because(format!("{name} must be from {least} to {most}, but is {value}"))
        };
        let seconds: u32 =
            value.parse().ok().filter(|seconds| range.contains(seconds)).ok_or_else(invalid)?;
        Ok(QueueAttribute { name, key, ms: seconds * 1000 })
    };
    pairs("Attributes", &request.attributes, 32)?.iter().map(valid).collect()
}

fn advice_for(name: &str) -> SqsResult<&'static str> {
    let found = UNSETTABLE.into_iter().find(|(names, _)| names.contains(&name)).map(|(_, advice)| advice);
    found.ok_or_else(|| SqsCode::InvalidAttributeName.because(format!("queues have no attribute {name:?}")))
}

pub async fn set(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsResult<()> {
    let values = Vec::from_iter(to_set(request)?.iter().map(|it| (it.key.to_owned(), it.ms.to_string())));
    if values.is_empty() {
        return Err(SqsCode::MissingParameter.because("Attributes is required, and cannot be empty"));
    }
    call.administer(async move |cluster| {
        Ok(cluster.set_configs(ConfigOwner::Group, &queue.group, &values, &[]).await?)
    })
    .await
}

pub async fn get(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsReply {
    let wanted = names("AttributeNames", &request.attribute_names)?;
    let is_setting = |name: &str| SETTINGS.iter().any(|(known, ..)| *known == name);
    wanted
        .iter()
        .filter(|name| *name != "All" && !is_setting(name))
        .try_for_each(|name| advice_for(name).map(drop))?;
    let is_wanted = |name: &str| wanted.iter().any(|it| it == name || it == "All");
    let mut values = BTreeMap::from([(ARN, format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{}", queue.name()))]);
    if SETTINGS.iter().any(|(name, ..)| is_wanted(name)) {
        call.require_on_group(Operation::DescribeConfigs, &queue.group)?;
        // Without a TTL, a queue has no retention period.
        let present = SETTINGS.iter().filter(|(_, key, _)| *key != TTL || !queue.setting(TTL).is_zero());
        values.extend(present.map(|(name, key, _)| (*name, queue.setting(key).as_secs().to_string())));
    }
    if is_wanted(VISIBLE) || is_wanted(HIDDEN) {
        let (visible, hidden) = count(call, &queue, LeaseAction::Count).await?;
        values.extend([(VISIBLE, visible.to_string()), (HIDDEN, hidden.to_string())]);
    }
    // In a mirror, no broker tracks the pending records.
    if is_wanted(DELAYED) && !queue.schedule(&call.image()).is_some_and(|topic| topic.is_read_only()) {
        values.insert(DELAYED, count(call, &queue, LeaseAction::CountScheduled).await?.0.to_string());
    }
    if is_wanted(MAX_SIZE) {
        let bytes =
            call.administer(async move |cluster| max_batch_bytes(cluster, queue.name()).await).await?;
        values.insert(MAX_SIZE, bytes.saturating_sub(RECORD_OVERHEAD).min(MAX_BYTES).to_string());
    }
    values.retain(|name, _| is_wanted(name));
    reply(&if values.is_empty() { json!({}) } else { json!({ "Attributes": values }) })
}

/// `max.message.bytes` of a topic.
pub async fn max_batch_bytes(cluster: &mut ClusterClient, topic: &str) -> Result<usize, SqsError> {
    let settings = PlannedResource::read(cluster, ConfigOwner::Topic, topic).await?.effective;
    let bytes = settings.get("max.message.bytes").and_then(|bytes| bytes.trim().parse().ok());
    bytes.ok_or_else(|| SqsCode::QueueDoesNotExist.because(format!("queue {topic} was deleted")))
}

/// The waiting and the locked records of all partitions.
async fn count(call: &SqsCall<'_>, queue: &SqsQueue, action: LeaseAction) -> SqsResult<(i64, i64)> {
    loop {
        let topic = match action {
            LeaseAction::CountScheduled => queue.schedule(&call.image()),
            _ => Some(queue.renewed(&call.image())?.topic),
        };
        let Some(topic) = topic else { return Ok((0, 0)) };
        match count_once(call, &queue.group, &topic, &action).await {
            Ok(counts) => return Ok(counts),
            Err(error) => call.prepare_retry(queue, error).await?,
        }
    }
}

async fn count_once(
    call: &SqsCall<'_>,
    group: &str,
    topic: &TopicImage,
    action: &LeaseAction,
) -> Result<(i64, i64), ClientError> {
    if topic.partitions().any(|partition| partition.leader.is_none()) {
        return Err(offline(topic));
    }
    let (mut waiting, mut locked) = (0, 0);
    for (leader, partitions) in by_leader(topic, 0) {
        let request =
            LeaseRequest { group: group.to_owned(), topic: topic.id, partitions, action: action.clone() };
        let (response, _) = call.caller.lease(leader, &request).await?;
        let mut codes = request.partitions.iter().zip(response.errors);
        codes.try_for_each(|(index, code)| check_partition(topic, *index, code, None))?;
        (waiting, locked) = (waiting + response.waiting, locked + response.locked);
    }
    Ok((waiting, locked))
}
