//! The common part of ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe.

use super::admin::names;
use super::{call, not_found, query_each, text};
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::{ApiReply, Handled};
use common::types::{ErrorCode, Uuid};
use coordinator::group::consumer::records::{PartitionSet, numbers_by_topic};
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::machine::GroupMachine;
use kafka_protocol::messages::{GroupId, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use std::sync::Arc;

/// The description of a group of one kind.
pub(super) trait Description: Sized + Send + 'static {
    /// The group in the response of its API.
    type Group: Send + 'static;
    /// The kind in messages to the user.
    const KIND: &'static str;

    fn is_enabled(cx: &Context) -> bool;

    fn find(machine: &GroupMachine, group: &str) -> Result<Self, ErrorCode>;

    /// Whether the client may describe the topics of the group. It must not learn from a group which topics exist.
    fn is_visible(&self, cx: &Context, image: &MetadataImage) -> bool;

    fn into_group(self, image: &MetadataImage, id: GroupId, operations: i32) -> Self::Group;

    fn failed(id: GroupId, code: i16, message: Option<StrBytes>) -> Self::Group;
}

/// Describes the groups, and makes a response of them.
pub(super) async fn describe<D: Description, T: Send + 'static>(
    cx: Context,
    groups: Vec<GroupId>,
    has_operations: bool,
    response: fn(Vec<D::Group>) -> T,
) -> Handled<T> {
    let requested = names(groups);
    if !D::is_enabled(&cx) {
        let refused = requested.into_iter().map(|name| failed::<D>(name, ErrorCode::UnsupportedVersion));
        return Ok(ApiReply::Now(response(refused.collect())));
    }
    let (right, names, denied) = cx.authorize_groups(Operation::Describe, requested);
    let client = cx.clone();
    let respond = move |found| {
        let permitted = permitted::<D>(&client, has_operations, found);
        let denied = denied.into_iter().map(|name| failed::<D>(name, ErrorCode::GroupAuthorizationFailed));
        response(permitted.into_iter().chain(denied).collect())
    };
    Ok(call(&cx, right, |groups| find_all::<D>(groups, names), respond).await)
}

struct Found<D> {
    name: String,
    group: Result<D, ErrorCode>,
    /// The type of the group with this name, if there is one.
    kind: Option<&'static str>,
}

async fn find_all<D: Description>(groups: Arc<GroupCoordinator>, names: Vec<String>) -> Vec<Found<D>> {
    let replies =
        query_each(&groups, &names, |machine, name| (D::find(machine, name), machine.kind_of(name))).await;
    let found = names.into_iter().zip(replies).map(|(name, reply)| {
        let reply = if name.is_empty() { Err(ErrorCode::InvalidGroupId) } else { reply };
        let (group, kind) = reply.unwrap_or_else(|code| (Err(code), None));
        Found { name, group, kind }
    });
    found.collect()
}

fn permitted<D: Description>(cx: &Context, has_operations: bool, found: Vec<Found<D>>) -> Vec<D::Group> {
    let image = cx.image();
    let described = found.into_iter().map(|Found { name, group, kind }| match group {
        Ok(group) if !group.is_visible(cx, &image) => failed::<D>(name, ErrorCode::TopicAuthorizationFailed),
        Ok(group) => {
            let operations = cx.authorized_operations(&image, has_operations, Resource::Group(&name));
            group.into_group(&image, GroupId(text(name)), operations)
        }
        Err(code @ ErrorCode::GroupIdNotFound) => {
            let message = not_found(&name, D::KIND, kind);
            D::failed(GroupId(text(name)), code.code(), message)
        }
        Err(code) => failed::<D>(name, code),
    });
    described.collect()
}

fn failed<D: Description>(name: String, code: ErrorCode) -> D::Group {
    let kind = D::KIND;
    let message = match code {
        ErrorCode::UnsupportedVersion => Some(format!("The {kind} group protocol is disabled.")),
        ErrorCode::TopicAuthorizationFailed => {
            Some("The client is not authorized to describe some of the group's topics.".to_owned())
        }
        _ => None,
    };
    D::failed(GroupId(text(name)), code.code(), message.map(text))
}

/// Whether the client may describe the topics of the partitions.
pub(super) fn may_see<'a>(
    cx: &Context,
    image: &MetadataImage,
    partitions: impl IntoIterator<Item = &'a PartitionSet>,
) -> bool {
    partitions.into_iter().flatten().all(|at| {
        let topic = image.topics.by_id(at.topic);
        topic.is_none_or(|topic| cx.may(image, Operation::Describe, Resource::Topic(&topic.name)))
    })
}

/// The assigned partitions of a topic.
pub(super) struct AssignedTopic {
    pub id: Uuid,
    pub name: TopicName,
    pub partitions: Vec<i32>,
}

/// The partitions by topic, without topics that have been deleted.
pub(super) fn assigned_topics(
    image: &MetadataImage,
    partitions: PartitionSet,
) -> impl Iterator<Item = AssignedTopic> {
    numbers_by_topic(&partitions).into_iter().filter_map(|(id, partitions)| {
        let name = TopicName(text(image.topics.by_id(id)?.name.clone()));
        Some(AssignedTopic { id, name, partitions })
    })
}
