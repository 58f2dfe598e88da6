//! The permission check, both for requests and for work that the broker does on behalf of a principal.

use common::audit::{AuditEvent, AuditKind, AuditOutcome, AuditedClient};
use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{AclBinding, AclResourceType, Operation};
use metadata::image::{AclRequester, AclVerdict};
use metadata::principals::ConfigRequester;
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt::Arguments;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The reason why the operation is denied on the named resource. `None` if it is permitted.
pub fn refusal(
    config: &BrokerConfig,
    image: &MetadataImage,
    requester: AclRequester<'_>,
    kind: AclResourceType,
    name: &str,
) -> Option<AclVerdict> {
    let settings = config.security.authorizer.as_ref()?;
    if settings.super_users.contains(requester.principal) {
        return None;
    }
    match image.acls.check(kind, name, requester) {
        AclVerdict::Allowed => None,
        AclVerdict::NoAcls if settings.allows_without_acl => None,
        AclVerdict::NoAcls | AclVerdict::NoMatch
            if crate::queue_rights::follow(image, requester, kind, name) =>
        {
            None
        }
        verdict => Some(verdict),
    }
}

/// Whether the operation is permitted on at least one topic.
pub fn permits_any_topic(config: &BrokerConfig, image: &MetadataImage, requester: AclRequester<'_>) -> bool {
    // No topic has this name: it stands for topics without ACLs.
    refusal(config, image, requester, AclResourceType::Topic, "").is_none()
        || image.acls.allows_any(AclResourceType::Topic, requester)
}

/// An ACL in a message.
pub fn describe(AclBinding { pattern, rule }: &AclBinding) -> String {
    let action = format!("{:?} {:?} on {:?}", rule.permission, rule.operation, pattern.resource);
    format!("{action}:{} for {} from {:?}", pattern.name, rule.principal, rule.host)
}

/// A refused request, in one form for all interfaces.
pub struct Denial<'a> {
    pub client: Arc<AuditedClient>,
    pub request: &'a str,
    pub operation: &'a str,
    /// In the form of the audit log.
    pub resource: String,
    /// The operation and the resource in the form of Kafka's authorizer.
    pub action: Arguments<'a>,
    pub why: &'a str,
}

impl Denial<'_> {
    /// Writes the line that collectors of Kafka's authorizer log expect, and the audit event.
    pub fn log(self) {
        self.log_within(None);
    }

    /// `named` is the user's action, if the name of the request stands for several.
    fn log_within(self, named: Option<&str>) {
        let Denial { client, request, operation, resource, action, why } = self;
        let (principal, host) = (client.principal.as_deref().unwrap_or_default(), &client.address);
        tracing::info!(
            name: common::USER_ACTION, target: "authorizer",
            "{principal} is denied {action} from {host}, request {request}: {why}"
        );
        let (request, mut details) = (request.to_owned().into(), json!({ "operation": operation }));
        if let Some(named) = named {
            details["action"] = named.into();
        }
        AuditEvent { kind: AuditKind::Denied, client, request, resource: Some(resource), details }
            .record(&AuditOutcome::failure(why));
    }
}

/// A user on whose behalf the broker works.
pub fn absent_client(ConfigRequester { principal, host }: &ConfigRequester) -> Arc<AuditedClient> {
    AuditedClient { principal: Some(principal.clone()), address: host.clone(), ..AuditedClient::default() }
        .into()
}

/// Logs the result of [`refusal`].
pub fn log_refusal(
    client: Arc<AuditedClient>,
    operation: Operation,
    kind: AclResourceType,
    name: &str,
    request: &str,
    verdict: AclVerdict,
) {
    log_refused_action(client, operation, kind, name, (request, None), verdict);
}

/// Like [`log_refusal`], for a request that stands for several actions, as `Sqs` does.
pub fn log_refused_action(
    client: Arc<AuditedClient>,
    operation: Operation,
    kind: AclResourceType,
    name: &str,
    (request, named): (&str, Option<&str>),
    verdict: AclVerdict,
) {
    let why = if verdict == AclVerdict::Denied { "an ACL denies it" } else { "no ACL allows it" };
    let (operation, resource) = (&format!("{operation:?}"), format!("{kind:?}:{name}"));
    let action = format_args!("{operation} on {kind:?}:LITERAL:{name}");
    Denial { client, request, operation, resource, action, why }.log_within(named);
}

/// Keeps the retries of background work from flooding the log with the same denial.
#[derive(Default)]
pub struct RecentDenials {
    since: Option<Instant>,
    logged: BTreeSet<String>,
}

impl RecentDenials {
    const PERIOD: Duration = Duration::from_secs(600);

    pub fn is_new(&mut self, denial: String, now: Instant) -> bool {
        if self.since.is_none_or(|since| now - since >= Self::PERIOD) {
            *self = RecentDenials { since: Some(now), logged: BTreeSet::new() };
        }
        self.logged.insert(denial)
    }
}
