//! The permissions of the user, so that pages offer only usable forms. The request handlers enforce them.

use crate::api::Context;
use crate::api::authorizer::Resource;
use metadata::change::Operation;
use schema::registry::topic_of;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PermissionQuery {
    #[serde(default)]
    topics: Vec<String>,
    group: Option<String>,
    /// Of the schema registry. Its topic need not exist.
    subject: Option<String>,
}

/// The names of the permitted operations.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct UserPermissions {
    cluster: Vec<String>,
    topics: BTreeMap<String, Vec<String>>,
    group: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Vec<String>>,
    creates_topics: bool,
    has_authorizer: bool,
}

pub fn read(cx: &Context, query: &PermissionQuery) -> UserPermissions {
    let image = cx.image();
    let on = |resource: Resource<'_>| -> Vec<String> {
        let permitted =
            resource.operations().iter().filter(|operation| cx.may(&image, **operation, resource));
        permitted.map(|operation| format!("{operation:?}")).collect()
    };
    // Made-up names must not multiply the size of the response.
    let exists = |name: &&String| {
        image.topics.by_name(name).is_some() && cx.may(&image, Operation::Describe, Resource::Topic(name))
    };
    UserPermissions {
        cluster: on(Resource::Cluster),
        topics: query
            .topics
            .iter()
            .filter(exists)
            .map(|name| (name.clone(), on(Resource::Topic(name))))
            .collect(),
        group: query.group.as_ref().map_or(vec![], |name| on(Resource::Group(name))),
        subject: query.subject.as_ref().map(|name| on(Resource::Topic(topic_of(name)))),
        creates_topics: cx.may(&image, Operation::Create, Resource::Cluster)
            || cx.may_on_any_topic(Operation::Create),
        has_authorizer: cx.node.config.security.authorizer.is_some(),
    }
}
