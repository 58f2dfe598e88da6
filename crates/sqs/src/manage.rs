//! CreateQueue, ListQueues, PurgeQueue and DeleteQueue.

use crate::attributes::{self, NO_FIFO, QueueAttribute, max_batch_bytes};
use crate::call::{RETRY_INTERVAL, SqsCall, SqsReply, reply};
use crate::error::{SqsCode, SqsResult};
use crate::message::MAX_BYTES;
use crate::queue::{SqsQueue, listed_groups, other_queue_of};
use crate::request::{SqsRequest, is_plain_name, within};
use client::{ClusterClient, ConfigOwner, FOREVER, NamedPartition, OffsetAt, QueuePlan, QueueSpec, topics};
use common::types::ErrorCode;
use config::{DEAD_LETTER_TOPIC, QUEUE_GROUPS, SCHEDULE_TARGET};
use metadata::change::Operation;
use metadata::image::{ConfigResource, TopicImage};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// AWS's default for `MessageRetentionPeriod`.
const RETENTION: Duration = Duration::from_hours(4 * 24);
/// For the keys and headers of a full batch.
const BATCH_OVERHEAD: usize = 64 << 10;
const MAX_LISTED: u32 = 1_000;

/// Can be repeated, and completes an interrupted creation.
pub async fn create(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    let name = request.queue_name.as_deref().unwrap_or_default();
    if name.ends_with(".fifo") {
        return Err(SqsCode::InvalidParameterValue.because(format!("cannot create a .fifo queue: {NO_FIFO}")));
    }
    if request.tags.as_ref().is_some_and(|tags| !tags.0.is_empty()) {
        return Err(SqsCode::UnsupportedOperation.because("Drave does not support tags"));
    }
    let wanted = attributes::to_set(request)?;
    let queue = match call.queue_named(name).await {
        Err(error) if error.code == SqsCode::QueueDoesNotExist => {
            create_missing(call, name, attributes::to_set(request)?).await?;
            call.queue_named(name).await?
        }
        found => found?,
    };
    if let Some(other) = wanted.iter().find(|it| queue.setting(it.key).as_millis() != u128::from(it.ms)) {
        return Err(SqsCode::QueueNameExists.because(format!(
            "queue {name} exists with another {}: change it with SetQueueAttributes",
            other.name
        )));
    }
    schedule_of(call, &queue).await?;
    reply(&json!({ "QueueUrl": call.url_of(name) }))
}

async fn create_missing(call: &SqsCall<'_>, name: &str, attributes: Vec<QueueAttribute>) -> SqsResult<()> {
    if !is_plain_name(name) {
        return Err(SqsCode::InvalidParameterValue
            .because("QueueName must have 1 to 80 letters, digits, hyphens and underscores"));
    }
    let is_listed_elsewhere = other_queue_of(&call.image(), name, name).is_some();
    let spec = QueueSpec {
        topic: name.to_owned(),
        group: name.to_owned(),
        ttl: Some(RETENTION),
        // Workers count attempts themselves, and Celery's waiting tasks return at every visibility timeout.
        retry_for: Some(FOREVER),
        max_message_bytes: Some((MAX_BYTES + BATCH_OVERHEAD) as i32),
        dead_letter_topic: Some(format!("dlq.sqs.{name}")),
        ..QueueSpec::default()
    };
    call.administer(async move |cluster| {
        // Several workers often create their queue at the same time.
        while !try_create(cluster, &spec, &attributes, is_listed_elsewhere).await? {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Ok(cluster
            .retry_for_new_topic(async |it| QueuePlan::start_group(it, &spec.topic, &spec.group).await)
            .await?)
    })
    .await
}

/// Returns false if the plan turns out to be outdated.
async fn try_create(
    cluster: &mut ClusterClient,
    spec: &QueueSpec,
    attributes: &[QueueAttribute],
    is_listed_elsewhere: bool,
) -> SqsResult<bool> {
    let (mut plan, name) = (QueuePlan::prepare(cluster, spec).await?, &spec.topic);
    let taken = |why: &str| {
        Err(SqsCode::QueueNameExists
            .because(format!("{why}: choose another name, or use drave queue create")))
    };
    if plan.converts_topic {
        return taken(&format!("topic {name} exists and is no queue, and a queue would delete its records"));
    }
    if plan.queue.exists {
        let is_same =
            plan.queue.own(QUEUE_GROUPS) == Some(name) && plan.group.own(DEAD_LETTER_TOPIC).is_some();
        return if is_same {
            Ok(true)
        } else {
            taken(&format!("queue {name} exists, and has no share group"))
        };
    }
    let has_other_settings = plan.group.has_own_settings()
        && plan.group.own(DEAD_LETTER_TOPIC) != spec.dead_letter_topic.as_deref();
    if is_listed_elsewhere || has_other_settings || reads_other_topics(cluster, name, name).await? {
        return taken(&format!("group {name} has another purpose, and the queue would change its settings"));
    }
    attributes.iter().for_each(|it| plan.group.set(it.key, it.ms.to_string()));
    for resource in plan.steps() {
        if !resource.apply(cluster).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn reads_other_topics(cluster: &mut ClusterClient, group: &str, topic: &str) -> SqsResult<bool> {
    let exists = cluster.share_group(group).await?.is_some();
    Ok(exists && cluster.shared_offsets(group).await?.keys().any(|(read, _)| read != topic))
}

/// The schedule topic for the delayed messages of a queue. Creates it, as the user, if it is missing.
pub async fn schedule_of(call: &SqsCall<'_>, queue: &SqsQueue) -> SqsResult<Arc<TopicImage>> {
    if let Some(schedule) = queue.schedule(&call.image()) {
        return Ok(schedule);
    }
    let (name, target) = (queue.schedule_name(), queue.topic.clone());
    call.administer(async move |cluster| {
        let bytes = max_batch_bytes(cluster, &target.name).await?;
        let settings =
            [(SCHEDULE_TARGET.into(), target.name.clone()), ("max.message.bytes".into(), bytes.to_string())];
        // A reassignment adds replicas for a while.
        let replicas = target.partitions().map(|partition| partition.replicas.len() as i16).min();
        let topic = topics::creatable(&name, Some(target.partition_count()), replicas, &settings);
        Ok(topics::create(cluster, vec![topic], true).await?)
    })
    .await
    .map_err(|error| {
        error.code.because(format!(
            "cannot create topic {} for delayed messages ({}): have an administrator call CreateQueue for this queue",
            queue.schedule_name(), error.message
        ))
    })?;
    queue.schedule(&call.image()).ok_or_else(|| {
        SqsCode::UnsupportedOperation.because(format!(
            "DelaySeconds needs topic {} to have {SCHEDULE_TARGET}={}",
            queue.schedule_name(),
            queue.name()
        ))
    })
}

/// `NextToken` is the name of the last listed queue.
pub async fn list(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    let limit = within("MaxResults", request.max_results, 1..=MAX_LISTED)?.unwrap_or(MAX_LISTED) as usize;
    // Workers must find their queues even without a controller.
    let _ = call.catch_up().await;
    let (image, prefix) = (call.image(), request.queue_name_prefix.as_deref().unwrap_or_default());
    let is_listed = |name: &&str| {
        name.starts_with(prefix)
            && Some(*name) > request.next_token.as_deref()
            && call.user().may_see(name)
            && SqsQueue::find(&image, name).is_ok()
    };
    let mut names = Vec::from_iter(image.queues().map(|(topic, _)| topic.name.as_str()).filter(is_listed));
    names.sort_unstable();
    let mut body = json!({});
    if !names.is_empty() {
        body["QueueUrls"] = names.iter().take(limit).map(|name| call.url_of(name)).collect();
    }
    if names.len() > limit {
        body["NextToken"] = names[limit - 1].into();
    }
    reply(&body)
}

/// The schedule topic and the queue, if the user may delete the records of both, and no other group needs them.
async fn own_topics(call: &SqsCall<'_>, queue: &SqsQueue) -> SqsResult<Vec<String>> {
    call.catch_up().await?;
    let image = call.image();
    let names =
        Vec::from_iter(queue.schedule(&image).iter().chain([&queue.topic]).map(|topic| topic.name.clone()));
    for name in &names {
        call.require_on_topic(Operation::Delete, name)?;
        if image.configs.is_protected(name) {
            return Err(SqsCode::UnsupportedOperation
                .because(format!("topic {name} has drave.deletion.protection=true")));
        }
    }
    if listed_groups(&image, queue.name()).any(|group| group != queue.group) {
        return Err(SqsCode::UnsupportedOperation.because(format!(
            "queue {} also keeps its messages for another group: use drave topic empty or drave topic delete",
            queue.name()
        )));
    }
    Ok(names)
}

pub async fn purge(call: &SqsCall<'_>, queue: SqsQueue) -> SqsResult<()> {
    let names = own_topics(call, &queue).await?;
    call.require_on_group(Operation::Read, &queue.group)?;
    call.administer(async move |cluster| {
        let mut starts = BTreeMap::new();
        for topic in cluster.topics(&names).await? {
            let ends = cluster.offsets(&topic.leaders()?, OffsetAt::End).await?;
            starts = cluster.delete_records(&ends).await?;
        }
        cancel_redrives(cluster, &queue, starts).await
    })
    .await
}

/// Redriven messages come from their dead letters, until the group's offsets are reset to the queue's new `starts`.
async fn cancel_redrives(
    cluster: &mut ClusterClient,
    queue: &SqsQueue,
    mut starts: BTreeMap<NamedPartition, i64>,
) -> SqsResult<()> {
    let topics = cluster.source_topics(Some(vec![queue.name().to_owned()])).await?;
    let backlogs = cluster.retry(async |cluster| cluster.share_backlogs(&queue.group, &topics).await).await?;
    starts.retain(|place, _| backlogs.get(place).is_some_and(|backlog| backlog.redriven > 0));
    if starts.is_empty() {
        return Ok(());
    }
    cluster.set_shared_offsets(&queue.group, &starts).await.map_err(|error| match error.code() {
        Some(ErrorCode::NonEmptyGroup) => SqsCode::UnsupportedOperation.because(
            "the queue was purged, except for its redriven messages: stop its share consumers, and repeat the request",
        ),
        _ => error.into(),
    })
}

/// The dead letters stay, and so does a group that reads other topics.
pub async fn delete(call: &SqsCall<'_>, queue: SqsQueue) -> SqsResult<()> {
    let (names, image) = (own_topics(call, &queue).await?, call.image());
    let is_listed_elsewhere = other_queue_of(&image, &queue.group, queue.name()).is_some();
    if !is_listed_elsewhere {
        // Once the topic is deleted, the request cannot be repeated.
        call.require_on_group(Operation::Delete, &queue.group)?;
        call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    }
    let settings = image.configs.of(&ConfigResource::group(&queue.group));
    let keys = Vec::from_iter(settings.iter().flat_map(|own| own.keys().cloned()));
    call.administer(async move |cluster| {
        let group = &queue.group;
        let is_share_group = cluster.share_group(group).await?.is_some();
        let keeps_group = is_listed_elsewhere
            || !is_share_group
            || reads_other_topics(cluster, group, queue.name()).await?;
        topics::delete(cluster, &names, false).await?;
        if keeps_group {
            return Ok(());
        }
        cluster.set_configs(ConfigOwner::Group, group, &[], &keys).await?;
        match cluster.delete_group(group).await {
            // Share consumers are still running. The group loses its offsets with the topic.
            Err(error)
                if matches!(error.code(), Some(ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound)) =>
            {
                Ok(())
            }
            deleted => Ok(deleted?),
        }
    })
    .await
}
