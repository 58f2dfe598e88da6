//! StartMessageMoveTask, ListMessageMoveTasks and CancelMessageMoveTask.
//!
//! The broker that accepts a task runs it as a worker of the calling user. The tasks are a setting of the source
//! queue's group, so that every broker can list them. A cancellation has its own setting, which no progress overwrites.

mod runner;

use crate::attributes::count;
use crate::call::{SqsCall, SqsReply, reply};
use crate::error::{SqsCode, SqsResult};
use crate::fan_out::may_name_group;
use crate::host::SqsBroker;
use crate::queue::{SqsQueue, arn_of, name_in};
use crate::redrive;
use crate::request::{SqsRequest, required, within};
use client::ConfigOwner;
use common::seam::Clock;
use common::types::{BrokerId, Uuid};
use config::GroupSetting;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{AlterConfigs, ConfigOperation, KeyChange, ResourceChanges};
use metadata::image::ConfigResource;
use runner::MoveRunner;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::leases::LeaseAction;

const TASKS: &str = GroupSetting::SQS_MOVE_TASKS.name;
const CANCELLED: &str = GroupSetting::SQS_MOVE_CANCELLED.name;
/// AWS's limits for the listed tasks, and for the messages per second.
const MAX_TASKS: u32 = 10;
const MAX_RATE: u32 = 500;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The names are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum MoveStatus {
    Running,
    Cancelling,
    Cancelled,
    Completed,
    Failed,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct MoveTask {
    id: String,
    source: String,
    /// `None` returns each message to the queue in which it has failed.
    destination: Option<String>,
    /// Messages per second.
    rate: Option<u32>,
    /// The id and the epoch of the broker that runs the task.
    broker: (i32, i64),
    started_ms: i64,
    /// The messages that were visible at the start. Those that fail again must not keep the task running.
    total: i64,
    moved: i64,
    status: MoveStatus,
    failure: Option<String>,
}

/// The tasks in a value of [`TASKS`], the newest first.
pub fn parse(setting: &str) -> Vec<MoveTask> {
    serde_json::from_str(setting).unwrap_or_default()
}

/// The epoch of a broker that serves clients.
fn epoch_of(image: &MetadataImage, broker: i32) -> Option<i64> {
    Some(image.brokers.get(BrokerId(broker)).filter(|it| !it.fenced)?.epoch.0)
}

/// The tasks of the queue's group, with the changes of their status that no runner has stored. None of these can
/// revert, as a fence can.
fn tasks_of(image: &MetadataImage, queue: &SqsQueue) -> Vec<MoveTask> {
    let mut tasks = parse(queue.text(TASKS));
    for task in &mut tasks {
        let (broker, epoch) = task.broker;
        let has_restarted = image.brokers.get(BrokerId(broker)).is_none_or(|it| it.epoch.0 != epoch);
        if queue.text(CANCELLED) == task.loss_mark() || task.is_active() && has_restarted {
            task.status = MoveStatus::Failed;
            task.failure =
                Some(format!("broker {broker} has stopped: start another task for the remaining messages"));
        } else if task.is_active() && queue.text(CANCELLED) == task.id {
            task.status = MoveStatus::Cancelling;
        }
    }
    tasks
}

/// The tasks for a client. One whose broker is fenced fails first, so that it stays failed if the broker returns.
async fn current_tasks(call: &SqsCall<'_>, queue: &SqsQueue) -> SqsResult<Vec<MoveTask>> {
    let image = call.image();
    let tasks = tasks_of(&image, &queue.renewed_with_group(&image)?);
    let Some(lost) = tasks.iter().find(|it| it.is_active() && epoch_of(&image, it.broker.0).is_none()) else {
        return Ok(tasks);
    };
    store_as_broker(call.broker, queue, CANCELLED, lost.loss_mark()).await;
    let image = call.image();
    Ok(tasks_of(&image, &queue.renewed_with_group(&image)?))
}

async fn store(call: &SqsCall<'_>, queue: &SqsQueue, key: &str, value: String) -> SqsResult<()> {
    let (group, values) = (queue.group.clone(), [(key.to_owned(), value)]);
    call.administer(async move |cluster| {
        Ok(cluster.set_configs(ConfigOwner::Group, &group, &values, &[]).await?)
    })
    .await
}

/// For the end of a task, which must not depend on the permissions of its user. Returns whether the controller has
/// answered.
async fn store_as_broker(broker: &dyn SqsBroker, queue: &SqsQueue, key: &str, value: String) -> bool {
    let changes =
        vec![KeyChange { key: key.to_owned(), operation: ConfigOperation::Set, value: Some(value) }];
    let resources = vec![ResourceChanges { resource: ConfigResource::group(&queue.group), changes }];
    let command = AlterConfigs { resources, validate_only: false, requester: None };
    let stored = timeout(STORE_TIMEOUT, broker.metadata().submit(command)).await;
    matches!(stored, Ok(Ok(_))) && broker.catch_up().await
}

/// The value of [`TASKS`] in which `task` is the newest one of the group.
fn tasks_with(image: &MetadataImage, queue: &SqsQueue, task: &MoveTask) -> String {
    let earlier = tasks_of(image, queue).into_iter().filter(|earlier| earlier.id != task.id);
    json!(Vec::from_iter([task.clone()].into_iter().chain(earlier).take(MAX_TASKS as usize))).to_string()
}

async fn store_task(call: &SqsCall<'_>, queue: &SqsQueue, task: &MoveTask) -> SqsResult<()> {
    let image = call.image();
    store(call, queue, TASKS, tasks_with(&image, &queue.renewed_with_group(&image)?, task)).await
}

impl MoveTask {
    fn is_active(&self) -> bool {
        matches!(self.status, MoveStatus::Running | MoveStatus::Cancelling)
    }

    /// The value of [`CANCELLED`] once the task has lost its broker.
    fn loss_mark(&self) -> String {
        format!("{} failed", self.id)
    }

    /// No name of a queue has a colon.
    fn handle(&self) -> String {
        format!("{}:{}", self.source, self.id)
    }

    fn entry(&self) -> Value {
        let fields = [
            ("ApproximateNumberOfMessagesMoved", json!(self.moved)),
            ("ApproximateNumberOfMessagesToMove", json!(self.total)),
            ("DestinationArn", json!(self.destination.as_deref().map(arn_of))),
            ("FailureReason", json!(self.failure)),
            ("MaxNumberOfMessagesPerSecond", json!(self.rate)),
            ("SourceArn", json!(arn_of(&self.source))),
            ("StartedTimestamp", json!(self.started_ms)),
            ("Status", json!(self.status)),
            ("TaskHandle", json!(self.is_active().then(|| self.handle()))),
        ];
        fields.into_iter().filter(|(_, value)| !value.is_null()).collect()
    }
}

/// These actions have another error for a missing queue.
async fn queue_named(call: &SqsCall<'_>, name: &str) -> SqsResult<SqsQueue> {
    call.queue_named(name).await.map_err(|error| match error.code {
        SqsCode::QueueDoesNotExist => SqsCode::ResourceNotFoundException.because(error.message),
        _ => error,
    })
}

async fn queue_in(call: &SqsCall<'_>, parameter: &str, arn: &Option<String>) -> SqsResult<SqsQueue> {
    let invalid =
        || SqsCode::InvalidParameterValue.because(format!("{parameter} must be the QueueArn of a queue"));
    queue_named(call, name_in(required(parameter, arn)?).ok_or_else(invalid)?).await
}

/// The task outlives the request, and so needs its own `broker`.
pub async fn start(call: &SqsCall<'_>, broker: Box<dyn SqsBroker>, request: &SqsRequest) -> SqsReply {
    let rate =
        within("MaxNumberOfMessagesPerSecond", request.max_number_of_messages_per_second, 1..=MAX_RATE)?;
    call.catch_up().await?;
    let source = queue_in(call, "SourceArn", &request.source_arn).await?.with_group()?;
    let destination = match request.destination_arn.as_deref() {
        None | Some("") => None,
        Some(_) => Some(queue_in(call, "DestinationArn", &request.destination_arn).await?),
    };
    admit(call, &source, destination.as_ref()).await?;
    let (image, id) = (call.image(), call.user().id());
    if current_tasks(call, &source).await?.iter().any(MoveTask::is_active) {
        return Err(SqsCode::UnsupportedOperation
            .because(format!("queue {} already has a move task: wait for it, or cancel it", source.name())));
    }
    let fenced = || SqsCode::ServiceUnavailable.because("this broker is stopping: use another one");
    let task = MoveTask {
        id: Uuid::new_v4().simple().to_string(),
        source: source.name().to_owned(),
        destination: destination.as_ref().map(|queue| queue.name().to_owned()),
        rate,
        broker: (id, epoch_of(&image, id).ok_or_else(fenced)?),
        started_ms: Clock::wall().unix_ms(),
        total: count(call, &source, LeaseAction::Count).await?.0,
        moved: 0,
        status: MoveStatus::Running,
        failure: None,
    };
    let handle = task.handle();
    MoveRunner::new(call, broker, source, destination).start(task).await?;
    reply(&json!({ "TaskHandle": handle }))
}

/// The leaders check the permissions again for each message.
async fn admit(call: &SqsCall<'_>, source: &SqsQueue, destination: Option<&SqsQueue>) -> SqsResult<()> {
    let invalid = |why: String| Err(SqsCode::InvalidParameterValue.because(why));
    call.require_on_topic(Operation::Read, source.topic_name())?;
    call.require_on_group(Operation::Read, &source.group)?;
    call.require_on_group(Operation::AlterConfigs, &source.group)?;
    let origins = redrive::sources(call, source.topic_name()).await?;
    match destination {
        Some(queue) if queue.topic.id == source.topic.id => {
            invalid("DestinationArn must differ from SourceArn".into())
        }
        Some(queue) if queue.is_fifo() != source.is_fifo() => {
            invalid("the source and the destination must both be FIFO queues, or both standard queues".into())
        }
        Some(queue) => call.require_on_topic(Operation::Write, queue.topic_name()),
        None if origins.is_empty() => {
            invalid(format!("no RedrivePolicy names queue {}: specify a DestinationArn", source.topic_name()))
        }
        // The user may not be allowed to learn their names.
        None if !origins
            .iter()
            .all(|it| call.require_on_topic(Operation::Write, it.topic_name()).is_ok()) =>
        {
            Err(SqsCode::AccessDenied.because(format!(
                "this action requires the Write permission on each queue whose RedrivePolicy names queue {}",
                source.topic_name()
            )))
        }
        None => Ok(()),
    }
}

pub async fn list(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    let limit = within("MaxResults", request.max_results, 1..=MAX_TASKS)?.unwrap_or(1) as usize;
    // Without a controller, the last known progress is still of use.
    let _ = call.catch_up().await;
    let queue = queue_in(call, "SourceArn", &request.source_arn).await?;
    call.require_on_group(Operation::DescribeConfigs, &queue.group)?;
    let (tasks, image) = (current_tasks(call, &queue).await?, call.image());
    let names_group = |task: &MoveTask| task.source == queue.group && may_name_group(&image, &queue.group);
    let own = tasks.iter().filter(|task| task.source == queue.topic_name() || names_group(task));
    reply(&json!({ "Results": Vec::from_iter(own.take(limit).map(MoveTask::entry)) }))
}

pub async fn cancel(call: &SqsCall<'_>, request: &SqsRequest) -> SqsReply {
    let handle = required("TaskHandle", &request.task_handle)?;
    let missing = || SqsCode::ResourceNotFoundException.because("no running move task has this TaskHandle");
    call.catch_up().await?;
    let queue = queue_named(call, handle.split_once(':').ok_or_else(missing)?.0).await?;
    call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    let task =
        current_tasks(call, &queue).await?.into_iter().find(|it| it.is_active() && it.handle() == handle);
    let task = task.ok_or_else(missing)?;
    if task.status == MoveStatus::Running {
        store(call, &queue, CANCELLED, task.id.clone()).await?;
    } else {
        // A runner of release 0.7.0 can have left without storing its end.
        store_task(call, &queue, &MoveTask { status: MoveStatus::Cancelled, ..task.clone() }).await?;
    }
    reply(&json!({ "ApproximateNumberOfMessagesMoved": task.moved }))
}
