//! CreateQueue, ListQueues, ListDeadLetterSourceQueues, PurgeQueue and DeleteQueue.

use crate::attributes::{self, QueueAttributes, max_batch_bytes};
use crate::call::{SqsCall, SqsReply, reply, retry_backoff};
use crate::error::{SqsCode, SqsResult};
use crate::fan_out;
use crate::message::MAX_BYTES;
use crate::queue::{MAX_SIZE, SqsQueue};
use crate::redrive;
use crate::request::{SqsRequest, is_plain_name, within};
use crate::tags::{self, TAGS};
use client::{
    ClientError, ClusterClient, FIFO_SUFFIX, FOREVER, NamedPartition, OffsetAt, QueueInventory, QueuePlan,
    QueueRemoval, QueueSpec, topics,
};
use common::types::ErrorCode;
use config::{
    DEAD_LETTER_TOPIC, Overrides, QUEUE_GROUPS, SCHEDULE_TARGET, TopicSetting, sqs_dead_letter_name,
};
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::features::records_queues;
use metadata::image::{ConfigResource, TopicImage};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::leases::LeaseAction;
use transport::wire::queues::PartClaim;

/// AWS's default for `MessageRetentionPeriod`.
const RETENTION: Duration = Duration::from_hours(4 * 24);
/// For the keys and headers of a full batch.
const BATCH_OVERHEAD: usize = 64 << 10;
const MAX_LISTED: u32 = 1_000;
/// For the proof that a dead-letter topic is empty and unread. Without it, DeleteQueue keeps the topic.
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);

/// A setting of the group, or for a FIFO attribute of the topic.
type QueueSetting = (&'static str, String);

/// Can be repeated, and completes an interrupted creation.
pub async fn create(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    let name = request.queue_name.as_deref().unwrap_or_default();
    let (wanted, tags) = (attributes::to_set(request)?, tags::of_request(request)?);
    let queue = match call.queue_named(name).await {
        Err(error) if error.code == SqsCode::QueueDoesNotExist => {
            check_new(name, &wanted)?;
            if let Some(Some(policy)) = &wanted.redrive {
                redrive::check(call, (name, wanted.fifo.asks_for_fifo()), name, policy).await?;
            }
            let mut settings = wanted.settings(&|key| if key == MAX_SIZE { MAX_BYTES } else { 0 });
            if records_queues(&call.image()) {
                let of_topic = attributes::take_topic_settings(&mut settings);
                settings.extend(of_topic);
            }
            settings.extend((!tags.is_empty()).then(|| (TAGS, tags::items(&tags).join(","))));
            settings.extend(
                wanted.fifo.changes(&Overrides::new()).into_iter().map(|(_, key, value)| (key, value)),
            );
            create_missing(call, name, settings).await?;
            call.queue_named(name).await?
        }
        found => found?,
    };
    if !call.is_queue_of(queue.topic_name(), &queue.group).await? {
        // The comparisons would reveal the settings of another user's group.
        call.require_on_group(Operation::Describe, &queue.group)?;
    }
    if queue.has_group_name() && queue.is_polled_group() {
        // ListQueues omits this name, so Celery declares the queue, with attributes that nobody has chosen.
        return reply(&json!({ "QueueUrl": call.url_of(name) }));
    }
    let differs =
        |what: &str| Err(SqsCode::QueueNameExists.because(format!("queue {name} exists with {what}")));
    if let Some(attribute) = wanted.difference(&queue) {
        return differs(&format!("another {attribute}: change it with SetQueueAttributes"));
    }
    let present = tags::parse(queue.text(TAGS));
    if tags.iter().any(|(key, value)| present.get(key) != Some(value)) {
        return differs("other tags: change them with TagQueue");
    }
    if !queue.is_fifo() && !queue.has_group_name() {
        schedule_of(call, &queue).await?;
    }
    reply(&json!({ "QueueUrl": call.url_of(name) }))
}

fn check_new(name: &str, wanted: &QueueAttributes) -> SqsResult<()> {
    let invalid = |why: &str| Err(SqsCode::InvalidParameterValue.because(why));
    let stem = name.strip_suffix(FIFO_SUFFIX);
    if !is_plain_name(stem.unwrap_or(name)) || name.len() > 80 {
        return invalid(
            "QueueName must have 1 to 80 letters, digits, hyphens and underscores, with .fifo for a FIFO queue",
        );
    }
    if stem.is_some() != wanted.fifo.asks_for_fifo() {
        return invalid("a FIFO queue needs both the attribute FifoQueue=true and a name that ends in .fifo");
    }
    wanted.fifo.check(stem.is_some(), &Overrides::new(), wanted.has_delay())
}

async fn create_missing(call: &SqsCall<'_>, name: &str, settings: Vec<QueueSetting>) -> SqsResult<()> {
    let is_listed_elsewhere = call.has_other_queue(name, name).await?;
    let spec = QueueSpec {
        topic: name.to_owned(),
        group: name.to_owned(),
        ttl: Some(RETENTION),
        // Workers count attempts themselves, and Celery's waiting tasks return at every visibility timeout.
        retry_for: Some(FOREVER),
        max_message_bytes: Some((MAX_BYTES + BATCH_OVERHEAD) as i32),
        dead_letter_topic: Some(sqs_dead_letter_name(name)),
        ..QueueSpec::default()
    };
    call.administer(async move |cluster| {
        let backoff = retry_backoff();
        // Several workers often create their queue at the same time.
        while !try_create(cluster, &spec, &settings, is_listed_elsewhere).await? {
            backoff.wait().await;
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
    settings: &[QueueSetting],
    is_listed_elsewhere: bool,
) -> SqsResult<bool> {
    let (mut plan, name) = (QueuePlan::prepare(cluster, spec).await?, &spec.topic);
    let taken = |why: &str| {
        Err(SqsCode::QueueNameExists
            .because(format!("{why}: choose another name, or use drave queue create")))
    };
    if plan.converts_topic {
        return taken(&format!(
            "topic {name} exists and is not a queue, and a queue would delete its records"
        ));
    }
    if plan.queue.exists {
        let lists_group = plan.queue.own(QUEUE_GROUPS) == Some(name);
        if lists_group && plan.group.own(DEAD_LETTER_TOPIC).is_some() {
            return Ok(true);
        }
        // DeleteQueue removes the group last, and thus also that of a queue which CreateQueue has just made anew.
        let size = spec.max_message_bytes.map(|bytes| bytes.to_string());
        let has_lost_group = !plan.group.has_own_settings()
            && plan.queue.own(TopicSetting::MAX_MESSAGE_BYTES.name) == size.as_deref();
        if !(lists_group && has_lost_group) {
            return taken(&format!("queue {name} exists, and has no share group"));
        }
    }
    let dead_letter_queue = settings.iter().find(|(key, _)| *key == DEAD_LETTER_TOPIC).map(|(_, name)| name);
    let dead_letters = dead_letter_queue.or(spec.dead_letter_topic.as_ref()).map(String::as_str);
    let has_other_settings =
        plan.group.has_own_settings() && plan.group.own(DEAD_LETTER_TOPIC) != dead_letters;
    if is_listed_elsewhere || has_other_settings || reads_other_topics(cluster, name, name).await? {
        return taken(&format!("group {name} has another purpose, and the queue would change its settings"));
    }
    for (key, value) in settings {
        let resource = if config::keys::find(config::Scope::Topic, key).is_some() {
            &mut plan.queue
        } else {
            &mut plan.group
        };
        resource.set(key, value.clone());
    }
    plan.group.check(cluster).await?;
    // A dead-letter queue replaces the dead-letter topic, which is the first step.
    for resource in plan.steps().into_iter().skip(dead_letter_queue.is_some().into()) {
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
pub(crate) async fn schedule_of(call: &SqsCall<'_>, queue: &SqsQueue) -> SqsResult<Arc<TopicImage>> {
    if let Some(schedule) = queue.schedule(&call.image()) {
        return Ok(schedule);
    }
    let (name, target) = (queue.schedule_name(), queue.topic.clone());
    let is_claimable = records_queues(&call.image());
    call.administer(async move |cluster| {
        let mut settings = vec![(SCHEDULE_TARGET.into(), target.name.clone())];
        // The broker chooses the settings of a claimed topic.
        if !is_claimable {
            let bytes = max_batch_bytes(cluster, &target.name).await?;
            settings.push((TopicSetting::MAX_MESSAGE_BYTES.name.into(), bytes.to_string()));
        }
        // A reassignment adds replicas for a while.
        let replicas = target.partitions().map(|partition| partition.replicas.len() as i16).min();
        let topic = topics::creatable(&name, Some(target.partition_count()), replicas, &settings);
        let claim = topics::claim_field(Some(&PartClaim { queue: target.name.clone(), group: None }));
        Ok(topics::create(cluster, vec![topic.with_unknown_tagged_fields(claim)], true).await?)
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
            queue.topic_name()
        ))
    })
}

pub async fn list(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    // Workers must find their queues even without a controller.
    let _ = call.catch_up().await;
    let (image, prefix) = (call.image(), request.queue_name_prefix.as_deref().unwrap_or_default());
    let is_listed = |name: &&str| {
        name.starts_with(prefix) && SqsQueue::find(&image, name).is_ok() && call.user().may_see(name)
    };
    let groups = fan_out::further_groups(call, prefix).await;
    let topics = image.queues().map(|(topic, _)| topic.name.as_str()).filter(is_listed);
    page(call, request, json!({}), "QueueUrls", topics.chain(groups.iter().map(String::as_str)).collect())
}

pub(crate) async fn list_sources(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsReply {
    let _ = call.catch_up().await;
    let sources = redrive::sources(call, queue.topic_name()).await?;
    let is_visible = |it: &&SqsQueue| {
        call.user().may_see(it.topic_name()) && (it.is_polled_group() || call.user().may_see_group(&it.group))
    };
    let names = sources.iter().filter(is_visible).map(SqsQueue::listed_name);
    page(call, request, json!({ "queueUrls": [] }), "queueUrls", names.collect())
}

/// Adds the URLs of the queues to `body`. `NextToken` is the name of the last listed queue.
fn page(
    call: &SqsCall<'_>,
    request: &SqsRequest,
    mut body: Value,
    field: &str,
    mut names: Vec<&str>,
) -> SqsReply {
    let limit = within("MaxResults", request.max_results, 1..=MAX_LISTED)?.unwrap_or(MAX_LISTED) as usize;
    names.retain(|name| Some(*name) > request.next_token.as_deref());
    names.sort();
    names.dedup();
    if !names.is_empty() {
        body[field] = names.iter().take(limit).map(|name| call.url_of(name)).collect();
    }
    if names.len() > limit {
        body["NextToken"] = names[limit - 1].into();
    }
    reply(&body)
}

pub(crate) fn refuse_protected(image: &MetadataImage, topic: &str) -> SqsResult<()> {
    if image.configs.is_protected(topic) {
        return Err(SqsCode::UnsupportedOperation
            .because(format!("topic {topic} has drave.deletion.protection=true")));
    }
    Ok(())
}

/// The schedule topic and the queue, if the user may delete the records of both, and no other group needs them.
async fn own_topics(call: &SqsCall<'_>, queue: &SqsQueue) -> SqsResult<Vec<String>> {
    call.catch_up().await?;
    let image = call.image();
    let names =
        Vec::from_iter(queue.schedule(&image).iter().chain([&queue.topic]).map(|topic| topic.name.clone()));
    // A refusal names the queue, whose permissions extend to its own schedule.
    for name in names.iter().rev() {
        call.require_on_topic(Operation::Delete, name)?;
        refuse_protected(&image, name)?;
    }
    if queue.has_other_groups(&image) {
        return Err(SqsCode::UnsupportedOperation.because(format!(
            "queue {} also keeps its messages for another group: use the name of a group, drave group seek, drave \
             topic empty or drave topic delete",
            queue.topic_name()
        )));
    }
    Ok(names)
}

pub async fn purge(call: &SqsCall<'_>, queue: SqsQueue) -> SqsResult<()> {
    let names = if queue.has_group_name() { vec![] } else { own_topics(call, &queue).await? };
    call.require_on_group(Operation::Read, &queue.group)?;
    refuse_protected(&call.image(), queue.topic_name())?;
    if queue.is_fifo() || queue.has_group_name() {
        // Other groups still need the skipped messages, and so does a FIFO queue's next leader until their ids expire.
        return attributes::count(call, &queue, LeaseAction::Purge).await.map(drop);
    }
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
    let topics = cluster.source_topics(Some(vec![queue.topic_name().to_owned()])).await?;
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
    if queue.has_group_name() {
        return fan_out::delete(call, queue).await;
    }
    let (names, image) = (own_topics(call, &queue).await?, call.image());
    if !redrive::sources(call, queue.topic_name()).await?.is_empty() {
        return Err(SqsCode::UnsupportedOperation.because(format!(
            "the RedrivePolicy of another queue names queue {}: first delete the queues that \
             ListDeadLetterSourceQueues returns, or remove their policies",
            queue.topic_name()
        )));
    }
    let is_last = !call.has_other_queue(&queue.group, queue.topic_name()).await?;
    if is_last {
        // Once the topic is deleted, the request cannot be repeated.
        call.require_on_group(Operation::Delete, &queue.group)?;
        call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    }
    call.administer(async move |cluster| {
        let inventory = if is_last { inventory_without_claims(&image, &queue) } else { inventory_of(&image) };
        let mut removal =
            QueueRemoval::prepare(cluster, &inventory, queue.topic_name(), &queue.group).await?;
        // Without it, `drave topic restore` says what is missing.
        let _ = timeout(PROOF_TIMEOUT, removal.save(cluster, &inventory, queue.topic_name())).await;
        topics::delete(cluster, &names, false).await?;
        // A user without permissions on the dead-letter topic can still delete the queue.
        let _ = timeout(PROOF_TIMEOUT, delete_empty_dead_letters(cluster, &inventory, &mut removal)).await;
        delete_group(cluster, &removal).await
    })
    .await
}

pub async fn delete_group(cluster: &mut ClusterClient, removal: &QueueRemoval) -> SqsResult<()> {
    match removal.delete_group(cluster).await {
        // Share consumers are still running, and keep the group without its settings.
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => Ok(()),
        deleted => Ok(deleted?),
    }
}

/// For a group's only queue. Other topics that list the group must not keep it.
pub(crate) fn inventory_without_claims(image: &MetadataImage, queue: &SqsQueue) -> QueueInventory {
    let mut inventory = inventory_of(image);
    for name in image.configs.queues_listing(&queue.group).filter(|name| *name != queue.topic_name()) {
        let others = Vec::from_iter(image.configs.queue_groups(name).filter(|group| *group != queue.group));
        if let Some(own) = inventory.topics.get_mut(name) {
            Arc::make_mut(own).insert(QUEUE_GROUPS.to_owned(), others.join(","));
        }
    }
    inventory
}

fn inventory_of(image: &MetadataImage) -> QueueInventory {
    let own = |resource| image.configs.of(&resource).cloned().unwrap_or_default();
    let topics =
        image.topics.iter().map(|topic| (topic.name.clone(), own(ConfigResource::topic(&topic.name))));
    let groups =
        image.configs.groups().map(|(group, _)| (group.to_owned(), own(ConfigResource::group(group))));
    QueueInventory { topics: topics.collect(), groups: groups.collect(), gap: None }
}

/// The queue is deleted already, so it adds no dead letter after the check.
async fn delete_empty_dead_letters(
    cluster: &mut ClusterClient,
    inventory: &QueueInventory,
    removal: &mut QueueRemoval,
) -> Result<(), ClientError> {
    if removal.unused_dead_letters().is_empty() {
        return Ok(());
    }
    let cluster = &mut *cluster.optional();
    // Asking the groups of all other queues would make each deletion as slow as there are queues.
    let of_queues = BTreeSet::from_iter(inventory.topics.keys().flat_map(|topic| inventory.groups_of(topic)));
    removal.keep_read_topics(cluster, |group| of_queues.contains(group)).await?;
    for topic in cluster.topics(&removal.unused_dead_letters()).await? {
        let leaders = topic.leaders()?;
        if cluster.offsets(&leaders, OffsetAt::Start).await?
            == cluster.offsets(&leaders, OffsetAt::End).await?
        {
            topics::delete(cluster, &[topic.name], false).await?;
        }
    }
    Ok(())
}
