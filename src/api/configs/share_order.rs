//! `drave.share.order` changes only while a group has no members: they may hold several records of one key.

use super::Refused;
use crate::api::context::{Context, Node};
use common::types::ErrorCode;
use config::{ORDER_BY_KEY, SHARE_ORDER};
use metadata::controller::OFFSETS_TOPIC;
use metadata::image::{ConfigResource, ResourceKind};

/// The resource, unless the request changes its order while it has members. `order` is the requested value, if the
/// request has the key: `None` removes it.
pub(super) async fn changeable(
    cx: &Context<Node>,
    resource: Result<ConfigResource, Refused>,
    order: Option<Option<&str>>,
) -> Result<ConfigResource, Refused> {
    let resource = resource?;
    let image = cx.node.metadata.image();
    let is_ordered = |value: Option<&str>| value.is_some_and(|value| value.trim() == ORDER_BY_KEY);
    let was_ordered = is_ordered(image.configs.get(&resource, SHARE_ORDER));
    let changes =
        resource.kind == ResourceKind::Group && order.is_some_and(|new| is_ordered(new) != was_ordered);
    // Without the topic, no group has members.
    if !changes || image.topics.by_name(OFFSETS_TOPIC).is_none() {
        return Ok(resource);
    }
    let Node::Broker(broker) = &cx.node else {
        let why =
            format!("a controller cannot see the group's members: change {SHARE_ORDER} through a broker");
        return Err((ErrorCode::InvalidRequest, why));
    };
    match broker.services.steps.has_members(&resource.name).await {
        Ok(false) => Ok(resource),
        Ok(true) => Err((
            ErrorCode::InvalidConfig,
            format!("{SHARE_ORDER} cannot be changed while the group has members: stop them first"),
        )),
        Err(error) => Err((
            ErrorCode::CoordinatorNotAvailable,
            format!("{SHARE_ORDER} was not changed, because the group's members are unknown: {error}"),
        )),
    }
}
