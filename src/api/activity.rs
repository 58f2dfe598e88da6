//! Serves this broker's activity report, limited to the resources that the client may describe.

use super::authorizer::Resource;
use super::context::Context;
use super::private_calls::CallResult;
use crate::services::activity::report::{ActivityQuery, ActivityReport, ActivityScope};
use metadata::MetadataImage;
use metadata::change::Operation;

struct ClientScope<'a> {
    cx: &'a Context,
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

pub(super) async fn report(cx: &Context, query: ActivityQuery) -> CallResult<ActivityReport> {
    let scope = ClientScope { cx, image: &cx.image(), query: &query };
    Ok(ActivityReport::of(&cx.node.services, &query, &scope).await)
}
