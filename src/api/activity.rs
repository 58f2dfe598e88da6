//! Serves this broker's activity report, limited to the resources that the client may describe.

use super::authorizer::Resource;
use super::context::{Context, Node};
use crate::services::activity::report::{ActivityQuery, ActivityReport, ActivityScope};
use bytes::Bytes;
use common::types::ErrorCode;
use metadata::MetadataImage;
use metadata::change::Operation;

struct ClientScope<'a> {
    cx: &'a Context<Node>,
    image: &'a MetadataImage,
    query: &'a ActivityQuery,
}

impl ActivityScope for ClientScope<'_> {
    fn has_topic(&self, topic: &str) -> bool {
        self.query.topics.as_ref().is_none_or(|wanted| wanted.contains(topic))
            && self.cx.may(self.image, Operation::Describe, Resource::Topic(topic))
    }

    fn has_group(&self, group: &str) -> bool {
        self.query.group.as_ref().is_none_or(|wanted| wanted == group)
            && self.cx.may(self.image, Operation::Describe, Resource::Group(group))
    }

    fn has_cluster(&self) -> bool {
        self.cx.may(self.image, Operation::Describe, Resource::Cluster)
    }
}

pub(super) async fn report(cx: &Context<Node>, query: &[u8]) -> Result<Bytes, ErrorCode> {
    let Node::Broker(broker) = &cx.node else { return Err(ErrorCode::InvalidRequest) };
    let query = serde_json::from_slice(query).map_err(|_| ErrorCode::InvalidRequest)?;
    let scope = ClientScope { cx, image: &broker.metadata.image(), query: &query };
    let report = ActivityReport::of(&broker.services, &query, &scope).await;
    serde_json::to_vec(&report).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
}
