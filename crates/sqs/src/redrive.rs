//! The attribute `RedrivePolicy`, which makes another queue the dead-letter topic of a queue's group.

use crate::call::{SqsCall, retry_backoff};
use crate::error::{SqsCode, SqsResult};
use crate::queue::{SqsQueue, arn_of, name_in, share_groups};
use client::{ClusterClient, QueuePlan};
use config::{DEAD_LETTER_TOPIC, GroupSetting, MAX_RECEIVES, Overrides, RedrivePolicy, sqs_dead_letter_name};
use metadata::change::Operation;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use transport::wire::queues::PartClaim;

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
        (GroupSetting::DEAD_LETTER_COPY_RECORD_ENABLE.name, "true".into()),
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
    let next = match call.queue_named(&policy.queue).await {
        Err(error) if error.code == SqsCode::QueueDoesNotExist => return Err(invalid(&error.message)),
        target => Some(target?),
    };
    if let Some(target) = next.as_ref().filter(|target| target.has_group_name()) {
        return Err(invalid(&format!(
            "{} is a group: name its queue {} instead",
            target.group,
            target.topic_name()
        )));
    }
    if next.as_ref().is_some_and(|target| target.is_fifo() != is_fifo) {
        return Err(invalid(
            "a queue and its dead-letter queue must both be FIFO queues, or both standard queues",
        ));
    }
    // Each group of a queue receives its messages, and can pass them on.
    let (image, mut reached) = (call.image(), BTreeSet::from_iter([policy.queue.clone()]));
    let mut unvisited = vec![policy.queue.clone()];
    while let Some(topic) = unvisited.pop() {
        for (reader, settings) in share_groups(&image, &topic) {
            if reader == group || topic == source {
                let why = format!("the dead letters of queue {} would go round in a circle", policy.queue);
                return Err(invalid(&why));
            }
            let target = RedrivePolicy::of(settings).map(|policy| policy.queue);
            unvisited.extend(target.filter(|target| reached.insert(target.clone())));
        }
    }
    Ok(())
}

/// Provides the topic for the dead letters of a queue that loses its policy, and returns the group setting for it.
pub(crate) async fn own_dead_letter_topic(
    cluster: &mut ClusterClient,
    claim: &PartClaim,
) -> SqsResult<(&'static str, String)> {
    let name = sqs_dead_letter_name(&claim.queue);
    let backoff = retry_backoff();
    while !QueuePlan::dead_letter_topic(cluster, claim.clone(), &name).await?.apply(cluster).await? {
        backoff.wait().await;
    }
    Ok((DEAD_LETTER_TOPIC, name))
}

/// The groups whose policy names this queue, each with one of its topics.
pub async fn sources(call: &SqsCall<'_>, target: &str) -> SqsResult<Vec<SqsQueue>> {
    let (image, mut found) = (call.image(), vec![]);
    for (topic, _) in Vec::from_iter(image.queues().filter(|(topic, _)| topic.name != target)) {
        let names_it = |own: &Overrides| RedrivePolicy::of(own).is_some_and(|policy| policy.queue == target);
        for (group, _) in Vec::from_iter(share_groups(&image, &topic.name).filter(|(_, own)| names_it(own))) {
            if call.is_queue_of(&topic.name, group).await? {
                found.extend(SqsQueue::of_group(&image, &topic.name, group));
            }
        }
    }
    Ok(found)
}
