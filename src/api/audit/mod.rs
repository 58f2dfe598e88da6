//! Records the changes that requests make, and the topics that clients access, in the audit log.

mod access_changes;
mod cluster_changes;
mod group_changes;
mod topic_changes;

use super::authorizer::Resource;
use super::context::{Context, ServingNode};
use super::response_fields::ResponseFields;
use super::routes::route;
use super::{ApiReply, Handled};
use common::audit::{AuditEvent, AuditKind, AuditOutcome, AuditedClient, PendingChange};
use common::types::Uuid;
use config::{Scope, ValueType, keys};
use futures_util::FutureExt;
use kafka_protocol::protocol::Request;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::image::TopicImage;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;

pub(super) use topic_changes::topic_details;

/// The events of an API or of a private call. Denials are recorded for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditClass {
    /// It changes nothing, or is part of the work of members, producers or nodes.
    NoEvent,
    Login,
    /// It reads or writes records.
    Access,
    /// It is a [`ChangeRequest`].
    Change,
    /// It can make a change that only its handler recognizes, and records.
    Handler,
}

/// A request that makes administrative changes.
pub(super) trait ChangeRequest: Request {
    /// A client needs it on the resource or on the cluster. `None` if any user may make the change.
    const PERMISSION: Option<Operation>;
    const KIND: AuditKind = AuditKind::Change;

    /// Spares the frequent requests of members any further work.
    fn is_change(&self) -> bool {
        true
    }

    /// Adds one change for each resource, unless the request only validates them.
    fn list(&self, changes: &mut ChangeList<'_>);

    /// Assigns the error codes of the response to the changes. By default, all of them belong to each change.
    fn conclude(response: &Self::Response, changes: &mut BegunChanges)
    where
        Self::Response: ResponseFields,
    {
        changes.add_all_codes(response);
    }
}

/// Collects the changes of a request, and records that they begin.
pub(super) struct ChangeList<'a> {
    pub image: &'a MetadataImage,
    pub principal: &'a str,
    is_permitted: &'a dyn Fn(Resource<'_>) -> bool,
    begun: BegunChanges,
}

/// The changes of a request that wait for its response.
pub(super) struct BegunChanges {
    /// Without a resource and details.
    template: AuditEvent,
    changes: Vec<BegunChange>,
    /// The codes that belong to all changes.
    codes: Vec<i16>,
    /// The codes that belong to the changes with a key.
    codes_by_key: HashMap<String, Vec<i16>>,
    details_by_key: HashMap<String, (&'static str, Value)>,
}

struct BegunChange {
    /// The name or the position by which the response refers to the change.
    key: String,
    /// `None` if the client lacks the permission: its denial is recorded instead, of which repeats are only counted.
    pending: Option<PendingChange>,
    resource: String,
}

impl ChangeList<'_> {
    /// Adds a change that the response refers to by the name of its resource.
    pub fn add(&mut self, resource: Resource<'_>, details: Value) {
        self.add_keyed(resource.name(), resource, resource.to_string(), details);
    }

    /// `permission_on` is the resource whose ACLs apply.
    pub(crate) fn add_keyed(
        &mut self,
        key: &str,
        permission_on: Resource<'_>,
        resource: String,
        details: Value,
    ) {
        let pending =
            (self.is_permitted)(permission_on).then(|| self.begun.event(&resource, details).begin());
        self.begun.changes.push(BegunChange { key: key.into(), pending, resource });
    }

    /// The name of a topic that a request names in one of the two ways.
    pub fn topic_name(&self, name: &str, id: Uuid) -> String {
        let by_id = || self.image.topics.by_id(id).map(|topic| topic.name.clone());
        if id.is_nil() { name.into() } else { by_id().unwrap_or_else(|| storage::kafka_uuid::encode(id)) }
    }
}

impl BegunChanges {
    fn event(&self, resource: &str, details: Value) -> AuditEvent {
        AuditEvent { resource: Some(resource.into()), details, ..self.template.clone() }
    }

    pub(crate) fn add_all_codes(&mut self, response: &impl ResponseFields) {
        response.error_codes(|code| self.codes.push(code));
    }

    /// The error code of the request as a whole. Its success says nothing about the single changes.
    pub(crate) fn add_request_code(&mut self, code: i16) {
        self.codes.extend((code != 0).then_some(code));
    }

    /// The error codes of all parts of a request with one resource. They count unless it has failed as a whole.
    pub(crate) fn add_part_codes(&mut self, request_code: i16, parts: impl IntoIterator<Item = i16>) {
        self.codes.extend(parts.into_iter().filter(|_| request_code == 0));
        if self.codes.is_empty() {
            self.codes.push(request_code);
        }
    }

    pub(crate) fn add_codes(&mut self, key: &str, codes: impl IntoIterator<Item = i16>) {
        self.codes_by_key.entry(key.into()).or_default().extend(codes);
    }

    /// Adds a detail that only the response shows.
    pub fn add_detail(&mut self, key: &str, name: &'static str, value: impl Into<Value>) {
        self.details_by_key.insert(key.into(), (name, value.into()));
    }

    /// Records a successful change that only the response shows.
    pub(crate) fn add_effect(&self, resource: &str, details: Value) {
        self.event(resource, details).record(&AuditOutcome::Success);
    }

    fn finish(mut self) {
        for BegunChange { key, pending, resource } in std::mem::take(&mut self.changes) {
            let own = self.codes_by_key.get(&key).into_iter().flatten();
            match (pending, AuditOutcome::of_codes(self.codes.iter().chain(own).copied())) {
                (Some(mut pending), outcome) => {
                    if let Some((name, value)) = self.details_by_key.remove(&key) {
                        pending.add_detail(name, value);
                    }
                    pending.finish(&outcome);
                }
                (None, AuditOutcome::Failure(_) | AuditOutcome::Unknown) => {}
                // The client has just got the permission.
                (None, outcome) => self.event(&resource, json!({})).record(&outcome),
            }
        }
    }

    pub fn conclude<A: ChangeRequest>(mut self, response: &A::Response)
    where
        A::Response: ResponseFields,
    {
        A::conclude(response, &mut self);
        self.finish();
    }
}

/// Records the changes of the requests of type `A` around their handler.
pub(super) trait Auditor<A: Request>: 'static {
    type Begun: Send;

    fn begin<N: ServingNode>(cx: &Context<N>, request: &A) -> Self::Begun;

    /// Records the outcomes once the response is known.
    fn follow(begun: Self::Begun, handled: Handled<A::Response>) -> Handled<A::Response>;
}

pub(super) struct Unaudited;
pub(super) struct AuditedChanges;

impl<A: Request> Auditor<A> for Unaudited {
    type Begun = ();

    fn begin<N: ServingNode>(_: &Context<N>, _: &A) {}

    fn follow((): (), handled: Handled<A::Response>) -> Handled<A::Response> {
        handled
    }
}

impl<A: ChangeRequest> Auditor<A> for AuditedChanges
where
    A::Response: ResponseFields + Send + 'static,
{
    type Begun = Option<Box<BegunChanges>>;

    fn begin<N: ServingNode>(cx: &Context<N>, request: &A) -> Self::Begun {
        request.is_change().then(|| Box::new(begin_changes(cx, request, A::KIND)))
    }

    fn follow(begun: Self::Begun, handled: Handled<A::Response>) -> Handled<A::Response> {
        let Some(mut begun) = begun else { return handled };
        match handled {
            Ok(ApiReply::Later(response)) => {
                Ok(ApiReply::Later(response.inspect(|response| begun.conclude::<A>(response)).boxed()))
            }
            Ok(ApiReply::Now(response)) => {
                begun.conclude::<A>(&response);
                Ok(ApiReply::Now(response))
            }
            Err(code) => {
                begun.add_request_code(code.code());
                begun.finish();
                Err(code)
            }
            other => other,
        }
    }
}

/// Records that the changes of a request begin.
pub(super) fn begin_changes<A: ChangeRequest, N: ServingNode>(
    cx: &Context<N>,
    request: &A,
    kind: AuditKind,
) -> BegunChanges {
    let image = cx.node.controller().metadata.image();
    let is_permitted = |resource: Resource<'_>| {
        let may = |operation| [resource, Resource::Cluster].iter().any(|on| cx.may(&image, operation, *on));
        A::PERMISSION.is_none_or(may)
    };
    let template = AuditEvent { kind, ..change_event(cx, None, Value::Null) };
    let (changes, codes, codes_by_key, details_by_key) = Default::default();
    let begun = BegunChanges { template, changes, codes, codes_by_key, details_by_key };
    let principal = &cx.peer.principal();
    let mut list = ChangeList { image: &image, principal, is_permitted: &is_permitted, begun };
    request.list(&mut list);
    list.begun
}

pub(super) fn audited_client<N>(cx: &Context<N>) -> Arc<AuditedClient> {
    cx.peer.audited(cx.header.client_id.as_deref()).into()
}

/// A change that the request of `cx` makes.
pub(super) fn change_event<N>(cx: &Context<N>, resource: Option<String>, details: Value) -> AuditEvent {
    let request = route(cx.header.api_key).map_or("", |route| route.name).into();
    AuditEvent { kind: AuditKind::Change, client: audited_client(cx), request, resource, details }
}

/// A change by a private call, which is not named after the API that carries it.
pub(super) fn private_change<N>(
    cx: &Context<N>,
    call: &'static str,
    on: String,
    details: Value,
) -> AuditEvent {
    AuditEvent { request: call.into(), ..change_event(cx, Some(on), details) }
}

/// Records that a client reads or writes a topic, unless it has done so on this connection before.
#[cold]
pub(super) fn record_access(cx: &Context, topic: &TopicImage, operation: Operation) {
    let is_access = route(cx.header.api_key).is_some_and(|route| route.audit == AuditClass::Access)
        && matches!(operation, Operation::Read | Operation::Write);
    if is_access && cx.peer.is_first_access(topic.id, operation == Operation::Write) {
        let details = json!({ "operation": format!("{operation:?}") });
        let event = change_event(cx, Some(Resource::Topic(&topic.name).to_string()), details);
        AuditEvent { kind: AuditKind::Access, ..event }.record(&AuditOutcome::Success);
    }
}

/// Like [`record_access`], for a private call that reads records.
pub(super) fn record_private_read(cx: &Context, call: &'static str, topic: &TopicImage) {
    if common::audit::records_access() && cx.peer.is_first_access(topic.id, false) {
        let event = private_change(
            cx,
            call,
            Resource::Topic(&topic.name).to_string(),
            json!({ "operation": "Read" }),
        );
        AuditEvent { kind: AuditKind::Access, ..event }.record(&AuditOutcome::Success);
    }
}

/// The value of a setting, unless DescribeConfigs would hide it. A misspelled key can have a password too.
fn shown_value(scope: Scope, key: &str, value: Option<&str>) -> Value {
    let is_hidden = match scope {
        Scope::Broker => config::is_sensitive(key),
        _ => keys::find(scope, key).is_none_or(|key| key.kind == ValueType::Password),
    };
    // A URL with credentials is refused, but only after its event is written.
    value
        .map(
            |value| {
                if is_hidden || value.contains("://") && value.contains('@') { "[hidden]" } else { value }
            },
        )
        .into()
}

/// A JSON object with these fields.
fn object<K: ToString>(fields: impl IntoIterator<Item = (K, impl Into<Value>)>) -> Value {
    Value::Object(fields.into_iter().map(|(name, value)| (name.to_string(), value.into())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_the_values_of_unknown_keys_are_hidden() {
        for (scope, key, is_shown) in [
            (Scope::Topic, "retention.ms", true),
            (Scope::Topic, "sasl.jaas.config", false),
            (Scope::Broker, "log.retention.ms", true),
            (Scope::Broker, "listener.name.apps.ssl.keystore.location", true),
            (Scope::Broker, "listener.name.apps.ssl.keystore.password", false),
            (Scope::Broker, "listener.name.apps.plain.sasl.jaas.config", false),
            (Scope::Broker, "plugin.token", false),
        ] {
            assert_eq!(shown_value(scope, key, Some("x")) == "x", is_shown, "{key}");
        }
    }

    #[test]
    fn a_url_is_hidden_if_it_has_credentials() {
        let shown = |url| shown_value(Scope::Broker, "drave.remote.storage.url", Some(url));
        assert_eq!(shown("s3://bucket/prefix"), "s3://bucket/prefix");
        assert_eq!(shown("s3://id:secret@bucket/prefix"), "[hidden]");
    }
}
