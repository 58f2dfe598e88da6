//! The attribute `RedrivePolicy`, which makes another queue the dead-letter topic of a queue's group.

use crate::call::{RETRY_INTERVAL, SqsCall};
use crate::error::{SqsCode, SqsResult};
use crate::queue::{SqsQueue, arn_of, name_in};
use client::{ClusterClient, QueuePlan, sqs_dead_letter_name};
use common::btree::btree_set;
use config::{DEAD_LETTER_TOPIC, MAX_RECEIVES, RedrivePolicy};
use metadata::change::Operation;
use serde_json::{Map, Value, json};

const TARGET: &str = "deadLetterTargetArn";
const COUNT: &str = "maxReceiveCount";
/// AWS's default and limit for `maxReceiveCount`.
const DEFAULT_COUNT: i16 = 10;
const MAX_COUNT: i16 = 1_000;

/// `None` for an empty policy.
pub fn parse(text: &str) -> SqsResult<Option<RedrivePolicy>> {
    let invalid = |why: String| SqsCode::InvalidAttributeValue.because(format!("RedrivePolicy {why}"));
    let fields: Map<String, Value> = serde_json::from_str(if text.is_empty() { "{}" } else { text })
        .map_err(|error| invalid(format!("must be a JSON object: {error}")))?;
    if fields.is_empty() {
        return Ok(None);
    }
    if let Some(name) = fields.keys().find(|name| ![TARGET, COUNT].contains(&name.as_str())) {
        return Err(invalid(format!("has no parameter {name:?}")));
    }
    let queue = fields.get(TARGET).and_then(|arn| name_in(arn.as_str()?));
    let queue = queue.ok_or_else(|| invalid(format!("needs the QueueArn of a queue as its {TARGET}")))?;
    let count = match fields.get(COUNT) {
        None => Some(DEFAULT_COUNT),
        Some(Value::String(digits)) => digits.parse().ok(),
        Some(number) => number.as_i64().and_then(|count| count.try_into().ok()),
    };
    let count = count.filter(|count| (1..=MAX_COUNT).contains(count));
    let max_receives = count.ok_or_else(|| invalid(format!("needs a {COUNT} from 1 to {MAX_COUNT}")))?;
    Ok(Some(RedrivePolicy { queue: queue.to_owned(), max_receives }))
}

pub fn text(policy: &RedrivePolicy) -> String {
    json!({ TARGET: arn_of(&policy.queue), COUNT: policy.max_receives }).to_string()
}

/// Setting the dead-letter topic makes the caller the user on whose behalf the broker writes to it.
pub fn settings(policy: &RedrivePolicy) -> [(&'static str, String); 3] {
    [
        (DEAD_LETTER_TOPIC, policy.queue.clone()),
        (MAX_RECEIVES, policy.max_receives.to_string()),
        ("errors.deadletterqueue.copy.record.enable", "true".into()),
    ]
}

/// Refuses a policy with which the first failed message would stop the queue `source`, or would circulate for ever.
pub async fn check(
    call: &SqsCall<'_>,
    (source, is_fifo): (&str, bool),
    group: &str,
    policy: &RedrivePolicy,
) -> SqsResult<()> {
    let invalid =
        |why: &str| SqsCode::InvalidAttributeValue.because(format!("RedrivePolicy is invalid: {why}"));
    call.require_on_topic(Operation::Read, source)?;
    call.require_on_topic(Operation::Write, &policy.queue)?;
    let mut next = match call.queue_named(&policy.queue).await {
        Err(error) if error.code == SqsCode::QueueDoesNotExist => return Err(invalid(&error.message)),
        target => Some(target?),
    };
    if next.as_ref().is_some_and(|target| target.is_fifo() != is_fifo) {
        return Err(invalid(
            "a queue and its dead-letter queue must both be FIFO queues, or both standard queues",
        ));
    }
    let mut groups = btree_set([group.to_owned()]);
    while let Some(queue) = next {
        if !groups.insert(queue.group.clone()) {
            return Err(invalid(&format!(
                "the dead letters of queue {} would go round in a circle",
                policy.queue
            )));
        }
        next = queue.redrive_policy().and_then(|policy| SqsQueue::find(&call.image(), &policy.queue).ok());
    }
    Ok(())
}

/// Provides the topic for the dead letters of a queue that loses its policy, and returns the group setting for it.
pub async fn own_dead_letter_topic(
    cluster: &mut ClusterClient,
    queue: &str,
) -> SqsResult<(&'static str, String)> {
    let name = sqs_dead_letter_name(queue);
    while !QueuePlan::dead_letter_topic(cluster, queue, &name).await?.apply(cluster).await? {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok((DEAD_LETTER_TOPIC, name))
}

/// The queues whose policy names this one.
pub async fn sources(call: &SqsCall<'_>, target: &str) -> SqsResult<Vec<String>> {
    let image = call.image();
    let others = image.queues().map(|(topic, _)| &topic.name).filter(|name| *name != target);
    let queues = others.filter_map(|name| SqsQueue::find(&image, name).ok());
    let naming = Vec::from_iter(queues.filter(|it| it.redrive_policy().is_some_and(|it| it.queue == target)));
    let mut names = vec![];
    for queue in naming {
        if call.is_queue_of(queue.name(), &queue.group).await? {
            names.push(queue.name().to_owned());
        }
    }
    Ok(names)
}
