//! ShareGroupHeartbeat (KIP-932).

use super::heartbeat::{HeartbeatApi, interval_ms};
use super::{client_host, client_id, string, text};
use crate::api::context::Context;
use crate::api::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use coordinator::group::consumer::records::{PartitionSet, numbers_by_topic};
use coordinator::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::machine::GroupMachine;
use coordinator::group::share::command::{ShareHeartbeat, ShareHeartbeatAccepted, ShareHeartbeatReply};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use metadata::features;
use std::sync::Arc;

/// The longest member id, in characters. Clients send a UUID.
const MEMBER_ID_MAX: usize = 36;

static HEARTBEATS: HeartbeatApi<ShareGroupHeartbeatResponse> = HeartbeatApi {
    kind: "share",
    is_enabled: |_, image| features::has_share_groups(image),
    explanation,
    failed: |code, message| {
        ShareGroupHeartbeatResponse::default().with_error_code(code).with_error_message(message)
    },
};

impl Api for ShareGroupHeartbeatRequest {
    async fn handle(self, cx: Context) -> Handled<ShareGroupHeartbeatResponse> {
        let topics = self.subscribed_topic_names.iter().flatten().map(|topic| topic.as_str());
        let right = HEARTBEATS.authorize(&cx, &self.group_id, topics)?;
        if let Err(why) = check(&self) {
            return Ok(ApiReply::Now(HEARTBEATS.refusal(ErrorCode::InvalidRequest, Some(text(why)))));
        }
        let heartbeat = command(&cx, self);
        let member = heartbeat.member.clone();
        let group = heartbeat.group.clone();
        let run = |groups| execute(groups, heartbeat);
        Ok(HEARTBEATS.serve(&cx, right, group, run, |accepted| response(member, accepted)).await)
    }

    fn refuse(code: ErrorCode) -> ShareGroupHeartbeatResponse {
        HEARTBEATS.refusal(code, None)
    }
}

/// Checks the fields that the protocol requires. The error is the reason for the client.
fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let joins = request.member_epoch == JOIN_EPOCH;
    if request.member_id.is_empty() {
        Err("MemberId must not be empty.")
    } else if request.member_id.chars().count() > MEMBER_ID_MAX {
        Err("MemberId must not exceed 36 characters.")
    } else if request.group_id.is_empty() {
        Err("GroupId must not be empty.")
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.is_empty()) {
        Err("RackId must not be empty.")
    } else if request.member_epoch < LEAVE_EPOCH {
        Err("MemberEpoch must be at least -1.")
    } else if joins && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) {
        Err("SubscribedTopicNames is required to join a group.")
    } else {
        Ok(())
    }
}

fn command(cx: &Context, request: ShareGroupHeartbeatRequest) -> ShareHeartbeat {
    let topics = request.subscribed_topic_names;
    ShareHeartbeat {
        group: request.group_id.to_string(),
        member: string(&request.member_id),
        epoch: request.member_epoch,
        rack: request.rack_id.as_ref().map(string),
        client_id: client_id(cx),
        client_host: client_host(cx),
        topics: topics.map(|topics| topics.iter().map(|topic| topic.to_string()).collect()),
    }
}

async fn execute(groups: Arc<GroupCoordinator>, heartbeat: ShareHeartbeat) -> ShareHeartbeatReply {
    let beat = |machine: &mut GroupMachine, ticket, now| machine.share_heartbeat(&heartbeat, ticket, now);
    groups.execute(&heartbeat.group, beat).await.flatten()
}

fn response(member: String, accepted: ShareHeartbeatAccepted) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default()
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

/// Advice for the user of a client, which logs it.
pub(super) fn explanation(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnsupportedVersion => "Share groups are disabled: they require share.version 1.",
        ErrorCode::TopicAuthorizationFailed => {
            "The client is not authorized to describe some of the subscribed topics."
        }
        ErrorCode::GroupIdNotFound => "The group does not exist, or is not a share group.",
        ErrorCode::FencedMemberEpoch => "The member must release its partitions and rejoin the group.",
        ErrorCode::GroupMaxSizeReached => "The group has reached group.share.max.size.",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{TopicPartition, Uuid};
    use kafka_protocol::messages::TopicName;
    use std::time::Duration;

    fn joining(member: &str) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text(member.to_owned()))
            .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
    }

    #[test]
    fn a_joining_member_has_an_id_and_topics() {
        assert_eq!(check(&joining("m")), Ok(()));
        assert_eq!(check(&joining(&"é".repeat(MEMBER_ID_MAX))), Ok(()));
        assert!(check(&joining(&"m".repeat(MEMBER_ID_MAX + 1))).is_err());
        assert!(check(&joining("")).is_err());
        for topics in [None, Some(vec![])] {
            let without_topics = joining("m").with_subscribed_topic_names(topics);
            assert!(check(&without_topics).is_err());
            assert_eq!(check(&without_topics.with_member_epoch(3)), Ok(()));
        }
        assert_eq!(check(&joining("m").with_member_epoch(LEAVE_EPOCH)), Ok(()));
        assert!(check(&joining("m").with_member_epoch(LEAVE_EPOCH - 1)).is_err());
    }

    #[test]
    fn an_assignment_lists_partitions_by_topic() {
        let [first, second] = [1, 2].map(Uuid::from_u128);
        let at = |topic, partition| TopicPartition { topic, partition };
        let assignment = Some([at(first, 0), at(first, 2), at(second, 1)].into());
        let accepted = ShareHeartbeatAccepted { epoch: 4, interval: Duration::from_secs(5), assignment };
        let response = response("m".to_owned(), accepted);
        assert_eq!(
            (response.error_code, response.member_epoch, response.heartbeat_interval_ms),
            (0, 4, 5000)
        );
        let topics = response.assignment.unwrap().topic_partitions.into_iter();
        let topics: Vec<_> = topics.map(|topic| (topic.topic_id, topic.partitions)).collect();
        assert_eq!(topics, [(first, vec![0, 2]), (second, vec![1])]);
    }
}
