//! DescribeGroups, ListGroups and DeleteGroups.

use super::{call, code, in_order, query_each, string, text};
use crate::api::authorizer::{Authorized, Resource};
use crate::api::context::Context;
use crate::api::request_merge::first_of_each;
use crate::api::{Api, Handled};
use bytes::Bytes;
use common::types::ErrorCode;
use coordinator::group::census::UnusedGroup;
use coordinator::group::command::*;
use coordinator::group::groups::GroupCoordinator;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::*;
use metadata::change::Operation;
use std::sync::Arc;
use std::time::Duration;
use transport::messages::delete_groups_response::DeletableGroupResult;
use transport::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use transport::wire::tagged;

/// First version of DescribeGroups with authorized operations.
const DESCRIBE_OPERATIONS_SINCE: i16 = 3;
/// First version of DescribeGroups with GROUP_ID_NOT_FOUND.
const DESCRIBE_NOT_FOUND_SINCE: i16 = 6;
/// The state of an unknown group. Versions without GROUP_ID_NOT_FOUND have only this.
const DEAD: &str = "Dead";

/// The description of a classic group, and the type of the group with its name.
type Described = (DescribeReply, Option<&'static str>);

impl Api for DescribeGroupsRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeGroupsResponse> {
        let has_operations = self.include_authorized_operations;
        let (right, names, denied) = cx.authorize_groups(Operation::Describe, names(self.groups));
        let client = cx.clone();
        let response = move |replies| describe_response(&client, has_operations, replies, denied);
        Ok(call(&cx, right, |groups| describe_all(groups, names), response).await)
    }
}

fn describe_response(
    cx: &Context,
    has_operations: bool,
    mut replies: Vec<(String, Described)>,
    denied: Vec<String>,
) -> DescribeGroupsResponse {
    let image = cx.image();
    replies.extend(denied.into_iter().map(|name| (name, (Err(ErrorCode::GroupAuthorizationFailed), None))));
    let groups = replies.into_iter().map(|(name, reply)| {
        let has_operations = has_operations && reply.0 != Err(ErrorCode::GroupAuthorizationFailed);
        let operations = cx.authorized_operations(&image, has_operations, Resource::Group(&name));
        group_response(cx.version(), name, reply, operations)
    });
    DescribeGroupsResponse::default().with_groups(groups.collect())
}

/// The requested groups, without duplicates.
pub(super) fn names(groups: Vec<GroupId>) -> Vec<String> {
    first_of_each(groups, GroupId::clone).iter().map(|group| group.to_string()).collect()
}

async fn describe_all(groups: Arc<GroupCoordinator>, names: Vec<String>) -> Vec<(String, Described)> {
    let found =
        query_each(&groups, &names, |machine, name| (machine.describe(name), machine.kind_of(name))).await;
    names
        .into_iter()
        .zip(found.into_iter().map(|found| found.unwrap_or_else(|code| (Err(code), None))))
        .collect()
}

fn group_response(version: i16, name: String, (reply, kind): Described, operations: i32) -> DescribedGroup {
    let message = reply.as_ref().err().and_then(|_| super::not_found(&name, "classic", kind));
    let group = DescribedGroup::default().with_group_id(GroupId(text(name)));
    let group = if version >= DESCRIBE_OPERATIONS_SINCE {
        group.with_authorized_operations(operations)
    } else {
        group
    };
    match reply {
        Ok(found) => group
            .with_group_state(text(found.state))
            .with_protocol_type(text(found.protocol_type))
            .with_protocol_data(text(found.protocol))
            .with_members(found.members.into_iter().map(member_response).collect()),
        Err(ErrorCode::GroupIdNotFound) if version >= DESCRIBE_NOT_FOUND_SINCE => group
            .with_group_state(text(DEAD))
            .with_error_code(ErrorCode::GroupIdNotFound.code())
            .with_error_message(message),
        Err(ErrorCode::GroupIdNotFound) => group.with_group_state(text(DEAD)),
        Err(error) => group.with_error_code(error.code()),
    }
}

fn member_response(member: MemberDescription) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(text(member.member))
        .with_group_instance_id(member.instance.map(text))
        .with_client_id(text(member.client_id))
        .with_client_host(text(member.client_host))
        .with_member_metadata(member.metadata)
        .with_member_assignment(member.assignment)
}

impl Api for ListGroupsRequest {
    async fn handle(self, cx: Context) -> Handled<ListGroupsResponse> {
        let (client, right) = (cx.clone(), Authorized::for_filtered_list());
        if self.unknown_tagged_fields.contains_key(&tagged::UNUSED) {
            let response = move |reply| {
                let response = list_response(&client, reply, unused_group);
                response.with_unknown_tagged_field(tagged::UNUSED, Bytes::new())
            };
            return Ok(call(&cx, right, |groups| async move { groups.unused().await }, response).await);
        }
        let list = ListGroups {
            states: self.states_filter.iter().map(string).collect(),
            types: self.types_filter.iter().map(string).collect(),
        };
        let response = move |reply| list_response(&client, reply, listed_group);
        Ok(call(&cx, right, |groups| async move { groups.list(list).await }, response).await)
    }

    fn refuse(code: ErrorCode) -> ListGroupsResponse {
        ListGroupsResponse::default().with_error_code(code.code())
    }
}

/// Omits the groups that the client may not describe.
fn list_response<T>(
    cx: &Context,
    reply: Result<Vec<T>, ErrorCode>,
    listed: fn(T) -> list_groups_response::ListedGroup,
) -> ListGroupsResponse {
    let mut groups = match reply {
        Ok(groups) => Vec::from_iter(groups.into_iter().map(listed)),
        Err(error) => return ListGroupsRequest::refuse(error),
    };
    let image = cx.image();
    if !cx.may(&image, Operation::Describe, Resource::Cluster) {
        groups.retain(|group| cx.may(&image, Operation::Describe, Resource::Group(&group.group_id)));
    }
    ListGroupsResponse::default().with_groups(groups)
}

fn unused_group(
    UnusedGroup { group, unused_for, offsets, is_long_standing }: UnusedGroup,
) -> list_groups_response::ListedGroup {
    let numbers =
        tagged::encode_numbers([unused_for.as_millis() as i64, offsets as i64, is_long_standing.into()]);
    list_groups_response::ListedGroup::default()
        .with_group_id(GroupId(text(group)))
        .with_unknown_tagged_field(tagged::UNUSED, numbers)
}

fn listed_group(found: ListedGroup) -> list_groups_response::ListedGroup {
    list_groups_response::ListedGroup::default()
        .with_group_id(GroupId(text(found.group)))
        .with_protocol_type(text(found.protocol_type))
        .with_group_state(text(found.state))
        .with_group_type(text(found.kind))
}

impl Api for DeleteGroupsRequest {
    async fn handle(self, cx: Context) -> Handled<DeleteGroupsResponse> {
        let unused_for = self.unknown_tagged_fields.get(&tagged::UNUSED).map(|field| unused_time(field));
        let names = names(self.groups_names);
        let (right, names, denied) = cx.authorize_groups(Operation::Delete, names);
        let response = |replies| delete_response(replies, denied);
        Ok(call(&cx, right, |groups| delete_all(groups, names, unused_for), response).await)
    }
}

/// A malformed field spares every group.
fn unused_time(field: &[u8]) -> Duration {
    let ms = tagged::decode_numbers(field).next().and_then(|ms| u64::try_from(ms).ok());
    ms.map_or(Duration::MAX, Duration::from_millis)
}

fn delete_response(
    mut replies: Vec<(String, DeleteGroupReply)>,
    denied: Vec<String>,
) -> DeleteGroupsResponse {
    replies.extend(denied.into_iter().map(|name| (name, Err(ErrorCode::GroupAuthorizationFailed))));
    let results = replies.into_iter().map(|(name, reply)| {
        let advice = match reply {
            Err(ErrorCode::NonEmptyGroup) => Some("The group has members: stop them first."),
            Err(ErrorCode::GroupIdNotFound) => Some("The group does not exist."),
            _ => None,
        };
        DeletableGroupResult::default()
            .with_group_id(GroupId(text(name)))
            .with_error_code(code(&reply))
            .with_error_message(advice.map(text))
    });
    DeleteGroupsResponse::default().with_results(results.collect())
}

async fn delete_all(
    groups: Arc<GroupCoordinator>,
    names: Vec<String>,
    unused_for: Option<Duration>,
) -> Vec<(String, DeleteGroupReply)> {
    let delete = async |group: String| {
        let deleted = groups.delete(&group, unused_for).await;
        (group, deleted)
    };
    in_order(names.into_iter().map(delete)).await
}
