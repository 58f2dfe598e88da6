//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use super::{authorize, call, client_host, client_id, code, copied, find_coordinator, string, text};
use crate::api::context::Context;
use crate::api::{Api, Handled};
use common::types::{ErrorCode, millis};
use coordinator::group::command::*;
use coordinator::group::groups::GroupCoordinator;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use std::sync::Arc;

/// First version of JoinGroup in which a new member must rejoin with the member id from the first response (KIP-394).
const JOIN_MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// First version of JoinGroup with the protocol type in the response.
const JOIN_PROTOCOL_TYPE_SINCE: i16 = 7;
/// First version of JoinGroup whose response can tell the leader to skip the assignment.
const JOIN_SKIP_ASSIGNMENT_SINCE: i16 = 9;
/// First version of SyncGroup with protocol type and name, which are then required.
const SYNC_PROTOCOL_SINCE: i16 = 5;
/// First version of LeaveGroup with several members.
const LEAVE_BATCH_SINCE: i16 = 3;

impl Api for JoinGroupRequest {
    async fn handle(self, cx: Context) -> Handled<JoinGroupResponse> {
        let version = cx.version();
        let right = authorize(&cx, Operation::Read, &self.group_id)?;
        let rebalance_timeout =
            if version == 0 { self.session_timeout_ms } else { self.rebalance_timeout_ms };
        let join = JoinGroup {
            group: self.group_id.to_string(),
            member: string(&self.member_id),
            instance: self.group_instance_id.as_ref().map(string),
            client_id: client_id(&cx),
            client_host: client_host(&cx),
            session_timeout: millis(self.session_timeout_ms),
            rebalance_timeout: millis(rebalance_timeout),
            protocol_type: string(&self.protocol_type),
            protocols: self
                .protocols
                .iter()
                .map(|protocol| (string(&protocol.name), copied(&protocol.metadata)))
                .collect(),
            needs_member_id: version >= JOIN_MEMBER_ID_REQUIRED_SINCE,
            can_skip_assignment: version >= JOIN_SKIP_ASSIGNMENT_SINCE,
            reason: self.reason.as_ref().map(string),
        };
        find_coordinator::loaded(&cx, &join.group).await;
        let response = move |reply| join_response(version, reply);
        Ok(call(&cx, right, |groups| async move { groups.join(join).await }, response).await)
    }

    fn refuse(code: ErrorCode) -> JoinGroupResponse {
        JoinGroupResponse::default().with_error_code(code.code()).with_generation_id(-1)
    }
}

fn join_response(version: i16, reply: JoinReply) -> JoinGroupResponse {
    let response = JoinGroupResponse::default();
    match reply {
        Ok(joined) => response
            .with_generation_id(joined.generation)
            .with_protocol_type(joined.protocol_type.map(text))
            .with_protocol_name(protocol_name(version, joined.protocol))
            .with_leader(text(joined.leader))
            .with_skip_assignment(version >= JOIN_SKIP_ASSIGNMENT_SINCE && joined.skip_assignment)
            .with_member_id(text(joined.member))
            .with_members(joined.members.into_iter().map(joined_member).collect()),
        Err(refused) => JoinGroupRequest::refuse(refused.error)
            .with_protocol_name(protocol_name(version, None))
            .with_member_id(text(refused.member)),
    }
}

fn protocol_name(version: i16, name: Option<String>) -> Option<StrBytes> {
    if version >= JOIN_PROTOCOL_TYPE_SINCE {
        name.map(text)
    } else {
        // Older versions have no null.
        Some(text(name.unwrap_or_default()))
    }
}

fn joined_member(member: JoinedMember) -> JoinGroupResponseMember {
    JoinGroupResponseMember::default()
        .with_member_id(text(member.member))
        .with_group_instance_id(member.instance.map(text))
        .with_metadata(member.metadata)
}

impl Api for SyncGroupRequest {
    async fn handle(self, cx: Context) -> Handled<SyncGroupResponse> {
        let version = cx.version();
        let right = authorize(&cx, Operation::Read, &self.group_id)?;
        let is_complete = self.protocol_type.is_some() && self.protocol_name.is_some();
        if version >= SYNC_PROTOCOL_SINCE && !is_complete {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let sync = SyncGroup {
            group: self.group_id.to_string(),
            member: string(&self.member_id),
            instance: self.group_instance_id.as_ref().map(string),
            generation: self.generation_id,
            protocol_type: self.protocol_type.as_ref().map(string),
            protocol: self.protocol_name.as_ref().map(string),
            assignments: self
                .assignments
                .iter()
                .map(|assigned| (string(&assigned.member_id), copied(&assigned.assignment)))
                .collect(),
        };
        // The coordinator may have changed within the generation.
        find_coordinator::loaded(&cx, &sync.group).await;
        Ok(call(&cx, right, |groups| async move { groups.sync(sync).await }, sync_response).await)
    }

    fn refuse(code: ErrorCode) -> SyncGroupResponse {
        SyncGroupResponse::default().with_error_code(code.code())
    }
}

fn sync_response(reply: SyncReply) -> SyncGroupResponse {
    match reply {
        Ok(synced) => SyncGroupResponse::default()
            .with_protocol_type(synced.protocol_type.map(text))
            .with_protocol_name(synced.protocol.map(text))
            .with_assignment(synced.assignment),
        Err(error) => SyncGroupRequest::refuse(error),
    }
}

impl Api for HeartbeatRequest {
    async fn handle(self, cx: Context) -> Handled<HeartbeatResponse> {
        let right = authorize(&cx, Operation::Read, &self.group_id)?;
        let heartbeat = Heartbeat {
            group: self.group_id.to_string(),
            member: string(&self.member_id),
            instance: self.group_instance_id.as_ref().map(string),
            generation: self.generation_id,
        };
        let response = |reply: HeartbeatReply| HeartbeatResponse::default().with_error_code(code(&reply));
        Ok(call(&cx, right, |groups| async move { groups.heartbeat(heartbeat).await }, response).await)
    }

    fn refuse(code: ErrorCode) -> HeartbeatResponse {
        HeartbeatResponse::default().with_error_code(code.code())
    }
}

impl Api for LeaveGroupRequest {
    async fn handle(self, cx: Context) -> Handled<LeaveGroupResponse> {
        let version = cx.version();
        let right = authorize(&cx, Operation::Read, &self.group_id)?;
        let members = if version >= LEAVE_BATCH_SINCE {
            self.members.iter().map(leaving).collect()
        } else {
            vec![LeavingMember { member: string(&self.member_id), instance: None, reason: None }]
        };
        let leave = LeaveGroup { group: self.group_id.to_string(), members };
        let response = move |reply| leave_response(version, reply);
        Ok(call(&cx, right, |groups| execute_leave(groups, leave), response).await)
    }

    fn refuse(code: ErrorCode) -> LeaveGroupResponse {
        LeaveGroupResponse::default().with_error_code(code.code())
    }
}

async fn execute_leave(groups: Arc<GroupCoordinator>, leave: LeaveGroup) -> LeaveReply {
    let group = leave.group.clone();
    let left = groups.execute_with_id(&group, |machine, ticket, now| machine.leave(leave, ticket, now));
    left.await.flatten()
}

fn leaving(member: &MemberIdentity) -> LeavingMember {
    let optional = |text: &Option<StrBytes>| text.as_ref().map(string);
    LeavingMember {
        member: string(&member.member_id),
        instance: optional(&member.group_instance_id),
        reason: optional(&member.reason),
    }
}

/// Versions with a single member return its error as the top-level error code.
fn leave_response(version: i16, reply: LeaveReply) -> LeaveGroupResponse {
    let members = match reply {
        Ok(members) => members,
        Err(error) => return LeaveGroupRequest::refuse(error),
    };
    if version < LEAVE_BATCH_SINCE {
        return LeaveGroupResponse::default()
            .with_error_code(super::code_of(members.first().and_then(|member| member.error)));
    }
    LeaveGroupResponse::default().with_members(members.into_iter().map(member_response).collect())
}

fn member_response(member: LeaveResult) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(text(member.member))
        .with_group_instance_id(member.instance.map(text))
        .with_error_code(super::code_of(member.error))
}
