//! StreamsGroupHeartbeat (KIP-1071).

mod describe;
mod internal_topics;
mod topology;

use super::heartbeat::{HeartbeatApi, interval_ms};
use super::{client_host, client_id, string, text};
use crate::api::context::Context;
use crate::api::reply::message;
use crate::api::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use config::StreamsMemberSettings;
use coordinator::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH, PAUSE_EPOCH};
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::machine::GroupMachine;
use coordinator::group::streams::STREAMS;
use coordinator::group::streams::command::*;
use coordinator::group::streams::records::UserEndpoint;
use coordinator::group::streams::reported::TaskOffsets;
use coordinator::group::streams::tasks::{Task, TaskId, TaskRole, TaskSet, by_subtopology};
use metadata::{MetadataImage, features};
use std::collections::BTreeMap;
use std::sync::Arc;
use transport::messages::streams_group_heartbeat_request::TaskOffset;
use transport::messages::streams_group_heartbeat_response::*;
use transport::messages::{StreamsGroupHeartbeatRequest, TopicName};

/// Limit of tasks in a request. Each takes much more memory in a set than on the wire.
const TASKS_MAX: usize = 1_000_000;
/// First version with the recovery lag in 64 bits, and with MISSING_CLIENT_TAGS.
const MEMBER_SETTINGS_SINCE: i16 = 1;

/// The error for a request, and the reason for the user of the client, which logs it.
type Refused = (ErrorCode, String);

static HEARTBEATS: HeartbeatApi<StreamsGroupHeartbeatResponse> = HeartbeatApi {
    kind: STREAMS,
    is_enabled,
    explanation,
    failed: |code, message| {
        StreamsGroupHeartbeatResponse::default().with_error_code(code).with_error_message(message)
    },
};

impl Api for StreamsGroupHeartbeatRequest {
    async fn handle(self, cx: Context) -> Handled<StreamsGroupHeartbeatResponse> {
        let topics = self.topology.iter().flat_map(topology::topics).map(|topic| topic.as_str());
        let right = HEARTBEATS.authorize(&cx, &self.group_id, topics)?;
        let heartbeat = match command(&cx, &self) {
            Ok(heartbeat) => heartbeat,
            Err((code, why)) => return Ok(ApiReply::Now(HEARTBEATS.refusal(code, message(why)))),
        };
        let member = heartbeat.member.clone();
        let group = heartbeat.group.clone();
        let needs_settings = cx.version() >= MEMBER_SETTINGS_SINCE && heartbeat.epoch > LEAVE_EPOCH;
        let run = |groups| execute(groups, cx.clone(), heartbeat);
        let settings = needs_settings
            .then(|| cx.image().configs.streams_members(&group, &cx.node.config.streams_groups));
        let respond = move |accepted| response(member, accepted, settings);
        Ok(HEARTBEATS.serve(&cx, right, group, run, respond).await)
    }

    fn refuse(code: ErrorCode) -> StreamsGroupHeartbeatResponse {
        HEARTBEATS.refusal(code, None)
    }
}

fn is_enabled(cx: &Context, image: &MetadataImage) -> bool {
    features::has_streams_groups(image) && cx.node.config.consumer_groups.has_protocol(STREAMS)
}

/// Checks the fields that the protocol requires. The error is the reason for the client.
fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), &'static str> {
    let joins = request.member_epoch == JOIN_EPOCH;
    let owned = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let tasks = owned.into_iter().flatten().flatten().map(|tasks| 1 + tasks.partitions.len());
    let offsets = [&request.task_offsets, &request.task_end_offsets].into_iter().flatten().map(Vec::len);
    if tasks.chain(offsets).sum::<usize>() > TASKS_MAX {
        Err("The request contains more than a million tasks.")
    } else if request.member_id.is_empty() {
        Err("MemberId must not be empty.")
    } else if request.group_id.is_empty() {
        Err("GroupId must not be empty.")
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.is_empty()) {
        Err("RackId must not be empty.")
    } else if request.instance_id.as_ref().is_some_and(|instance| instance.is_empty()) {
        Err("InstanceId must not be empty.")
    } else if request.member_epoch == PAUSE_EPOCH && request.instance_id.is_none() {
        Err("InstanceId is required with MemberEpoch -2.")
    } else if request.member_epoch < PAUSE_EPOCH {
        Err("MemberEpoch must be at least -2.")
    } else if joins && request.rebalance_timeout_ms == -1 {
        Err("RebalanceTimeoutMs is required to join a group.")
    } else if joins && request.topology.is_none() {
        Err("Topology is required to join a group.")
    } else if !joins && request.topology.is_some() {
        Err("Topology must be null after joining.")
    } else if joins && !owned.iter().all(|tasks| matches!(tasks, Some(tasks) if tasks.is_empty())) {
        Err("ActiveTasks, StandbyTasks and WarmupTasks must be empty to join a group.")
    } else if owned.iter().any(|tasks| tasks.is_some()) && owned.iter().any(|tasks| tasks.is_none()) {
        Err("ActiveTasks, StandbyTasks and WarmupTasks must all be set or all be null.")
    } else {
        Ok(())
    }
}

fn command(cx: &Context, request: &StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeat, Refused> {
    check(request).map_err(|why| (ErrorCode::InvalidRequest, why.to_owned()))?;
    let endpoint = request.user_endpoint.as_ref();
    let tags = request.client_tags.as_ref();
    Ok(StreamsHeartbeat {
        group: request.group_id.to_string(),
        member: string(&request.member_id),
        instance: request.instance_id.as_ref().map(string),
        epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        rack: request.rack_id.as_ref().map(string),
        client_id: client_id(cx),
        client_host: client_host(cx),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topology: request.topology.as_ref().map(topology::command).transpose()?,
        owned: owned(request),
        process: request.process_id.as_ref().map(string),
        endpoint: endpoint.map(|at| UserEndpoint { host: string(&at.host), port: at.port }),
        tags: tags.map(|tags| tags.iter().map(|tag| (string(&tag.key), string(&tag.value))).collect()),
        task_offsets: request.task_offsets.as_deref().map(task_offsets),
        task_end_offsets: request.task_end_offsets.as_deref().map(task_offsets),
        shuts_down: request.shutdown_application,
    })
}

fn task_offsets(offsets: &[TaskOffset]) -> TaskOffsets {
    let id =
        |it: &TaskOffset| TaskId { subtopology: it.subtopology_id.as_str().into(), partition: it.partition };
    Arc::new(offsets.iter().map(|it| (id(it), it.offset)).collect())
}

/// The tasks that the client runs. `None` if they have not changed.
fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<TaskSet> {
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let mut owned = TaskSet::new();
    for (role, list) in TaskRole::ALL.into_iter().zip(lists) {
        for tasks in list.as_ref()? {
            let subtopology: Arc<str> = tasks.subtopology_id.as_str().into();
            owned.extend(tasks.partitions.iter().map(|partition| Task::new(role, &subtopology, *partition)));
        }
    }
    Some(owned)
}

async fn execute(
    groups: Arc<GroupCoordinator>,
    cx: Context,
    heartbeat: StreamsHeartbeat,
) -> StreamsHeartbeatReply {
    let beat = |machine: &mut GroupMachine, ticket, now| machine.streams_heartbeat(&heartbeat, ticket, now);
    let mut accepted = groups.execute(&heartbeat.group, beat).await.flatten()?;
    internal_topics::create(&cx, &mut accepted).await;
    Ok(accepted)
}

fn response(
    member: String,
    mut accepted: StreamsHeartbeatAccepted,
    settings: Option<StreamsMemberSettings>,
) -> StreamsGroupHeartbeatResponse {
    let mut response = StreamsGroupHeartbeatResponse::default();
    if let Some(settings) = settings {
        response.acceptable_recovery_lag = settings.acceptable_recovery_lag;
        response.task_offset_interval_ms = settings.task_offset_interval_ms;
        accepted.statuses.extend(missing_tags(settings.required_tags, &accepted.tag_keys));
    }
    let tasks = accepted.tasks.as_ref();
    let [active, standby, warmup] = TaskRole::ALL.map(|role| tasks.map(|tasks| task_ids(tasks, role)));
    let endpoints = accepted.endpoints.map(|all| all.into_iter().map(endpoint).collect());
    response
        .with_member_id(text(member))
        .with_member_epoch(accepted.epoch)
        .with_heartbeat_interval_ms(interval_ms(accepted.epoch, accepted.interval))
        .with_status(Some(accepted.statuses.into_iter().map(status).collect()))
        .with_active_tasks(active)
        .with_standby_tasks(standby)
        .with_warmup_tasks(warmup)
        .with_endpoint_information_epoch(accepted.endpoint_epoch)
        .with_partitions_by_user_endpoint(endpoints)
}

fn missing_tags(mut required: Vec<String>, present: &[String]) -> Option<StreamsStatus> {
    required.retain(|tag| !tag.is_empty() && !present.contains(tag));
    (!required.is_empty()).then(|| StreamsStatus {
        code: StreamsStatusCode::MissingClientTags,
        detail: format!(
            "The group expects these client tags: {}. Set client.tag.<name> for each.",
            required.join(", ")
        ),
    })
}

fn task_ids(tasks: &TaskSet, role: TaskRole) -> Vec<TaskIds> {
    let subtopologies = by_subtopology(tasks, role).into_iter();
    let ids = |(id, partitions): (Arc<str>, Vec<i32>)| {
        TaskIds::default().with_subtopology_id(text(id.to_string())).with_partitions(partitions)
    };
    subtopologies.map(ids).collect()
}

fn status(status: StreamsStatus) -> Status {
    Status::default()
        .with_status_code(status.code as i8)
        .with_status_detail(message(status.detail).unwrap_or_default())
}

fn endpoint(at: EndpointPartitions) -> EndpointToPartitions {
    let partitions = |topics: BTreeMap<String, Vec<i32>>| {
        let topics = topics.into_iter().map(|(topic, partitions)| {
            TopicPartition::default().with_topic(TopicName(text(topic))).with_partitions(partitions)
        });
        topics.collect()
    };
    EndpointToPartitions::default()
        .with_user_endpoint(Endpoint::default().with_host(text(at.endpoint.host)).with_port(at.endpoint.port))
        .with_active_partitions(partitions(at.active))
        .with_standby_partitions(partitions(at.standby))
}

fn explanation(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnsupportedVersion => {
            "Streams groups are disabled: they require streams.version 1, and streams in \
             group.coordinator.rebalance.protocols."
        }
        ErrorCode::TopicAuthorizationFailed => {
            "The client is not authorized to describe some of the topology's topics."
        }
        ErrorCode::GroupIdNotFound => "The group does not exist, or is not a streams group.",
        ErrorCode::FencedMemberEpoch => "The member must release its tasks and rejoin the group.",
        ErrorCode::UnreleasedInstanceId => "Another process is using the group instance id.",
        ErrorCode::FencedInstanceId => "Another process has taken over the group instance id.",
        ErrorCode::GroupMaxSizeReached => "The group has reached group.streams.max.size.",
        ErrorCode::InvalidRequest => {
            "The topology or the tasks differ from the group's. Delete the group to change its topology."
        }
        ErrorCode::StreamsInvalidTopology => {
            "The partition counts of the repartition topics cannot be derived from the topology."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
