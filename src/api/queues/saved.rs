//! The private call that lets the restore of a deleted queue's topic bring back its group and its other topics.
//!
//! They are saved in a record of the topic, so that they last as long as the topic can be restored, and a new queue of
//! the same name knows nothing of them.

use crate::api::audit::private_change;
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::private_calls::{CallError, CallResult};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use common::audit::AuditOutcome;
use common::types::{
    ErrorCode, GivenUpRange, Offset, PortableProgress, RangeValues, SharePartitionKey, Uuid,
};
use config::{Overrides, SHARE_STATE_TOPIC};
use futures_util::future::try_join_all;
use host::configs::overrides;
use host::metadata_wait::catch_up;
use metadata::change::Operation::{self, AlterConfigs, Create, Delete, Read};
use metadata::controller::{EditQueueRecord, QueueRecordEdit};
use metadata::features::records_queues;
use metadata::image::{ConfigResource, TopicImage};
use metadata::queue_records::SAVED;
use serde_json::json;
use std::collections::BTreeMap;
use transport::wire::queues::{QueueRequest, SavedGroup, SavedQueue};

/// Every node keeps the progress in memory while the topic can be restored.
const MAX_PROGRESS_BYTES: usize = 32 << 10;
const CONCURRENT_STATES: usize = 16;

/// The record that the deletion of a topic with these values has left.
pub(in crate::api) fn saved_queue(values: &Overrides) -> Option<SavedQueue> {
    serde_json::from_str(values.get(SAVED)?).ok()
}

pub(in crate::api) async fn serve(cx: &Context, request: QueueRequest) -> CallResult<()> {
    catch_up(&cx.node.metadata).await?;
    if !records_queues(&cx.image()) {
        let why = "this needs drave.version 11: once all nodes run this release, run `drave feature upgrade`";
        return Err(CallError::Failed(ErrorCode::UnsupportedVersion, Some(why.into())));
    }
    match request {
        QueueRequest::Save { queue, group, parts } => save(cx, &queue, group, &parts).await,
        QueueRequest::RestoreGroup { queue, validate_only } => restore_group(cx, queue, validate_only).await,
    }
}

fn require(cx: &Context, operation: Operation, resource: Resource<'_>) -> CallResult<()> {
    let has_all_topics = matches!((operation, resource), (Create | Delete, Resource::Topic(_)))
        && cx.may(&cx.image(), operation, Resource::Cluster);
    if has_all_topics {
        return Ok(());
    }
    let why = format!("this requires the {operation:?} permission on {resource}");
    cx.authorize(operation, resource).map(drop).map_err(|code| CallError::Failed(code, Some(why)))
}

/// Needs the permissions that the deletion needs.
async fn save(cx: &Context, queue: &str, group: Option<String>, parts: &[String]) -> CallResult<()> {
    require(cx, Delete, Resource::Topic(queue))?;
    let image = cx.image();
    let topic = image.topics.by_name(queue).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let may_delete = |name: &&String| {
        [Resource::Cluster, Resource::Topic(name)].into_iter().any(|it| cx.may(&image, Delete, it))
    };
    let parts = parts
        .iter()
        .filter(may_delete)
        .filter_map(|name| Some((name.clone(), image.topics.by_name(name)?.id)));
    let mut saved = SavedQueue { group: None, parts: BTreeMap::from_iter(parts).into_iter().collect() };
    if let Some(group) = group.filter(|group| image.configs.is_queue_of(queue, group)) {
        [Delete, AlterConfigs].into_iter().try_for_each(|it| require(cx, it, Resource::Group(&group)))?;
        saved.group = Some(read_group(cx, topic, group).await?);
    }
    let edit = QueueRecordEdit::Save(json!(saved).to_string());
    submit(cx, Resource::Topic(queue), "save", EditQueueRecord { topic: topic.id, edit }).await
}

async fn read_group(cx: &Context, queue: &TopicImage, name: String) -> Result<SavedGroup, ErrorCode> {
    let (services, image) = (&cx.node.services, cx.image());
    let mut settings = overrides(&image, &ConfigResource::group(&name));
    settings.retain(|key, _| !key.starts_with("drave.sqs.move."));
    let mut saved = SavedGroup { name, settings, ..SavedGroup::default() };
    let has_states = image.topics.by_name(SHARE_STATE_TOPIC).is_some();
    let (mut begun, mut progress) = (vec![], vec![]);
    for some in Vec::from_iter(queue.partition_ids().filter(|_| has_states)).chunks(CONCURRENT_STATES) {
        let key = |at: &_| SharePartitionKey { group: saved.name.clone(), partition: *at };
        let reads = Vec::from_iter(some.iter().map(|at| services.share_state.peek(key(at))));
        let found = some.iter().zip(try_join_all(reads).await?).filter_map(|(at, it)| Some((*at, it?)));
        for (at, stored) in found {
            let given_up =
                Vec::from_iter(stored.history.iter().flat_map(|it| it.given_up.within(0, Offset::MAX)));
            saved.has_dead_letters |= !given_up.is_empty();
            progress.push((at.partition, without_retained(&PortableProgress::of(&stored.state), &given_up)));
            begun.push(at);
        }
    }
    saved.redriven =
        services.steps.share_counts(&saved.name, begun).await.values().map(|it| it.redriven).sum();
    saved.progress = encode(&progress, false);
    if saved.progress.values().map(String::len).sum::<usize>() > MAX_PROGRESS_BYTES {
        (saved.progress, saved.is_cut) = (encode(&progress, true), true);
    }
    Ok(saved)
}

/// The queue would delete a failed job that counts as finished, although its dead letter does not contain it.
fn without_retained(progress: &PortableProgress, given_up: &[GivenUpRange]) -> PortableProgress {
    let mut others = RangeValues::default();
    others.insert(0, Offset::MAX - 1, ());
    given_up
        .iter()
        .filter(|range| range.is_retained())
        .for_each(|range| others.remove(range.first, range.last));
    progress.finished_only_in(&others)
}

fn encode(progress: &[(i32, PortableProgress)], is_cut: bool) -> BTreeMap<i32, String> {
    let text = |(index, progress): &(i32, PortableProgress)| {
        let end = if is_cut { progress.first_unfinished(0) } else { Offset::MAX };
        (*index, BASE64_STANDARD_NO_PAD.encode(progress.within(0..end).encode()))
    };
    progress.iter().map(text).collect()
}

/// The group keeps its principals, so the client needs no permission on the dead-letter topic.
async fn restore_group(cx: &Context, queue: Uuid, validate_only: bool) -> CallResult<()> {
    let image = cx.image();
    let topic = &image.topics.by_id(queue).ok_or(ErrorCode::UnknownTopicId)?.name;
    [Create, Read].into_iter().try_for_each(|it| require(cx, it, Resource::Topic(topic)))?;
    let saved = saved_queue(&overrides(&image, &ConfigResource::topic(topic))).and_then(|saved| saved.group);
    let SavedGroup { name, settings, .. } = saved.ok_or(ErrorCode::ResourceNotFound)?;
    [Read, AlterConfigs].into_iter().try_for_each(|it| require(cx, it, Resource::Group(&name)))?;
    if validate_only {
        return Ok(());
    }
    let edit = QueueRecordEdit::RestoreGroup { name: name.clone(), values: settings };
    submit(cx, Resource::Group(&name), "restore", EditQueueRecord { topic: queue, edit }).await
}

async fn submit(cx: &Context, on: Resource<'_>, action: &str, command: EditQueueRecord) -> CallResult<()> {
    let event = private_change(cx, "Queue", on.to_string(), json!({ "action": action })).begin();
    let outcome = cx.node.metadata.submit(command).await.unwrap_or_else(|code| Err(code.into()));
    event.finish(&AuditOutcome::of_result(&outcome.as_ref().map_err(|refusal| refusal.code)));
    outcome.map_err(|refusal| CallError::Failed(refusal.code, Some(refusal.message)))
}
