//! ConsumerGroupHeartbeat (KIP-848).

use super::heartbeat::{HeartbeatApi, interval_ms};
use super::{client_host, client_id, string, text};
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::{Api, ApiReply, Handled};
use common::seam;
use common::types::{ErrorCode, TopicPartition, Uuid, whole_match};
use coordinator::group::command::*;
use coordinator::group::consumer::records::{PartitionSet, ResolvedRegex, numbers_by_topic};
use coordinator::group::consumer::{Assignor, JOIN_EPOCH, PAUSE_EPOCH};
use coordinator::group::groups::GroupCoordinator;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::{MetadataImage, features};
use regex::Regex;
use std::sync::Arc;
use transport::wire::Outgoing;
use transport::wire::bare_heartbeat::BareHeartbeat;

/// First version in which the client chooses its member id.
const MEMBER_ID_SINCE: i16 = 1;
/// Limit of topics and of partitions in a request. Each takes much more memory in a set than on the wire.
const LIST_MAX: usize = 1_000_000;

static HEARTBEATS: HeartbeatApi<ConsumerGroupHeartbeatResponse> = HeartbeatApi {
    kind: "consumer",
    is_enabled,
    explanation,
    failed: |code, message| {
        ConsumerGroupHeartbeatResponse::default().with_error_code(code).with_error_message(message)
    },
};

impl Api for ConsumerGroupHeartbeatRequest {
    async fn handle(self, cx: Context) -> Handled<ConsumerGroupHeartbeatResponse> {
        let topics = self.subscribed_topic_names.iter().flatten().map(|topic| topic.as_str());
        let right = HEARTBEATS.authorize(&cx, &self.group_id, topics)?;
        if let Err(why) = check(&self, cx.version()) {
            return Ok(ApiReply::Now(HEARTBEATS.refusal(ErrorCode::InvalidRequest, Some(text(why)))));
        }
        let heartbeat = command(&cx, self).await?;
        let member = heartbeat.member.clone();
        let group = heartbeat.group.clone();
        let run = |groups| execute(groups, cx.clone(), heartbeat);
        Ok(HEARTBEATS.serve(&cx, right, group, run, |accepted| response(member, accepted)).await)
    }

    fn refuse(code: ErrorCode) -> ConsumerGroupHeartbeatResponse {
        HEARTBEATS.refusal(code, None)
    }
}

/// Serves a heartbeat without news from a member of a stable group, with the same result as the handler. `None` for any
/// other request, which has had no effect then.
pub(crate) fn serve_bare_heartbeat(cx: &Context, body: &[u8]) -> Option<Outgoing> {
    let heartbeat @ BareHeartbeat { group, member, epoch, instance } =
        BareHeartbeat::read(body, cx.version())?;
    let image = cx.node.metadata.peek();
    if !is_enabled(cx, &image) || !cx.may(&image, Operation::Read, Resource::Group(group)) {
        return None;
    }
    let interval =
        cx.node.services.groups.renew_session(&SessionRenewal { group, member, epoch, instance }, &image)?;
    cx.timer.answered();
    Some(Outgoing::Now(heartbeat.response(cx.header.correlation_id, interval)))
}

pub(super) fn is_enabled(cx: &Context, image: &MetadataImage) -> bool {
    features::has_consumer_protocol(image) && cx.node.config.consumer_groups.is_enabled()
}

/// Checks the fields that the protocol requires. The error is the reason for the client.
fn check(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), &'static str> {
    let joins = request.member_epoch == JOIN_EPOCH;
    let is_empty = |value: &Option<StrBytes>| value.as_ref().is_some_and(|value| value.is_empty());
    let topics = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    let owned = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len());
    if topics > LIST_MAX || owned.sum::<usize>() > LIST_MAX {
        Err("The request contains more than a million topics or partitions.")
    } else if request.member_id.is_empty() && (version >= MEMBER_ID_SINCE || !joins) {
        Err("MemberId must not be empty.")
    } else if request.group_id.is_empty() {
        Err("GroupId must not be empty.")
    } else if is_empty(&request.instance_id) {
        Err("InstanceId must not be empty.")
    } else if is_empty(&request.rack_id) {
        Err("RackId must not be empty.")
    } else if request.member_epoch < PAUSE_EPOCH {
        Err("MemberEpoch must be at least -2.")
    } else if request.member_epoch == PAUSE_EPOCH && request.instance_id.is_none() {
        Err("InstanceId is required to leave temporarily.")
    } else if joins && request.rebalance_timeout_ms == -1 {
        Err("RebalanceTimeoutMs is required to join a group.")
    } else if joins && request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
        Err("TopicPartitions must be empty to join a group.")
    } else if joins && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        Err("SubscribedTopicNames or SubscribedTopicRegex is required to join a group.")
    } else {
        Ok(())
    }
}

async fn command(
    cx: &Context,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerHeartbeat, ErrorCode> {
    let configured = &cx.node.config.consumer_groups.assignors;
    if !request.server_assignor.as_ref().is_none_or(|name| is_assignor(name, configured)) {
        return Err(ErrorCode::UnsupportedAssignor);
    }
    let regex = request.subscribed_topic_regex.as_ref().map(string);
    let resolved = match regex.as_ref().filter(|regex| !regex.is_empty()) {
        Some(regex) => Some(resolve(cx, compile(regex)?).await?),
        None => None,
    };
    let member =
        if request.member_id.is_empty() { Uuid::new_v4().to_string() } else { string(&request.member_id) };
    let topics = request.subscribed_topic_names;
    Ok(ConsumerHeartbeat {
        group: request.group_id.to_string(),
        member,
        epoch: request.member_epoch,
        instance: request.instance_id.as_ref().map(string),
        rack: request.rack_id.as_ref().map(string),
        client_id: client_id(cx),
        client_host: client_host(cx),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topics: topics.map(|topics| topics.iter().map(|topic| topic.to_string()).collect()),
        regex,
        resolved,
        assignor: request.server_assignor.as_ref().map(string),
        owned: request.topic_partitions.map(|owned| owned.into_iter().flat_map(owned_partitions).collect()),
    })
}

/// Whether a client may ask for this assignor. The configuration may have the names of Kafka's classes.
fn is_assignor(name: &str, configured: &[String]) -> bool {
    configured.iter().filter_map(|entry| Assignor::from_name(entry)).any(|assignor| assignor.name() == name)
}

fn owned_partitions(owned: OwnedPartitions) -> impl Iterator<Item = TopicPartition> {
    let topic = owned.topic_id;
    owned.partitions.into_iter().map(move |partition| TopicPartition { topic, partition })
}

fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    whole_match(pattern).map_err(|_| ErrorCode::InvalidRegularExpression)
}

/// Finds the topics that match and that the client may describe.
async fn resolve(cx: &Context, regex: Regex) -> Result<ResolvedRegex, ErrorCode> {
    let cx = cx.clone();
    let resolving = seam::blocking(move || {
        let image = cx.image();
        let may_describe = |name: &str| cx.may(&image, Operation::Describe, Resource::Topic(name));
        let names = image.topics.iter().map(|topic| &topic.name);
        let topics = names.filter(|name| regex.is_match(name) && may_describe(name)).cloned().collect();
        ResolvedRegex { topics, version: image.last_entry as i64, resolved_at: cx.now().wall }
    });
    resolving.await.map_err(|_| ErrorCode::UnknownServerError)
}

async fn execute(
    groups: Arc<GroupCoordinator>,
    cx: Context,
    heartbeat: ConsumerHeartbeat,
) -> ConsumerHeartbeatReply {
    let group = &heartbeat.group;
    let beat =
        groups.execute(group, |machine, ticket, now| machine.consumer_heartbeat(&heartbeat, ticket, now));
    let reply = beat.await.flatten();
    let stale = reply.as_ref().map_or(&[][..], |accepted| &accepted.stale_regexes);
    if let Some(regexes) = resolve_again(&cx, stale).await {
        // If this fails, a later heartbeat repeats it.
        let resolved = groups.execute(group, |machine, ticket, now| {
            machine.regexes_resolved(RegexesResolved { group: group.clone(), regexes }, ticket, now)
        });
        let _ = resolved.await;
    }
    reply
}

async fn resolve_again(cx: &Context, regexes: &[String]) -> Option<Vec<(String, ResolvedRegex)>> {
    let mut resolved = Vec::with_capacity(regexes.len());
    for regex in regexes {
        resolved.push((regex.clone(), resolve(cx, compile(regex).ok()?).await.ok()?));
    }
    Some(resolved).filter(|resolved| !resolved.is_empty())
}

fn response(member: String, accepted: ConsumerHeartbeatAccepted) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(text(member)))
        .with_member_epoch(accepted.epoch)
        .with_heartbeat_interval_ms(interval_ms(accepted.epoch, accepted.interval))
        .with_assignment(accepted.assignment.map(assignment))
}

fn assignment(partitions: PartitionSet) -> Assignment {
    let topics = numbers_by_topic(&partitions).into_iter();
    let topic = |(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions);
    Assignment::default().with_topic_partitions(topics.map(topic).collect())
}

fn explanation(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnsupportedVersion => {
            "The consumer protocol is disabled: it requires group.version 1, and consumer in \
             group.coordinator.rebalance.protocols."
        }
        ErrorCode::TopicAuthorizationFailed => {
            "The client is not authorized to describe some of the subscribed topics."
        }
        ErrorCode::GroupIdNotFound => "The group does not exist, or its members use another protocol.",
        ErrorCode::FencedMemberEpoch => "The member must release its partitions and rejoin the group.",
        ErrorCode::UnreleasedInstanceId => "Another process is using the group instance id.",
        ErrorCode::FencedInstanceId => "Another process has taken over the group instance id.",
        ErrorCode::GroupMaxSizeReached => "The group has reached group.consumer.max.size.",
        ErrorCode::UnsupportedAssignor => "The assignor is not in group.consumer.assignors.",
        ErrorCode::InvalidRegularExpression => {
            "SubscribedTopicRegex is not a valid RE2 expression, or its compiled form exceeds 1 MiB. \
             Correct the syntax, or use smaller repetition counts."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_name_assignors_and_the_configuration_may_name_classes() {
        let class = "org.apache.kafka.coordinator.group.assignor.UniformAssignor".to_owned();
        for configured in ["uniform".to_owned(), class.clone()] {
            let is_assignor = |name| is_assignor(name, std::slice::from_ref(&configured));
            assert!(is_assignor("uniform") && !is_assignor("range") && !is_assignor(&class), "{configured}");
        }
    }

    fn owning(partitions: usize) -> ConsumerGroupHeartbeatRequest {
        let topic = OwnedPartitions::default().with_partitions(vec![0; partitions]);
        ConsumerGroupHeartbeatRequest::default()
            .with_member_id(text("m"))
            .with_group_id(text("g").into())
            .with_member_epoch(1)
            .with_topic_partitions(Some(vec![topic]))
    }

    #[test]
    fn longer_lists_than_any_cluster_needs_are_refused() {
        assert!(check(&owning(LIST_MAX), 1).is_ok());
        assert!(check(&owning(LIST_MAX + 1), 1).is_err());
    }
}
