//! The permission check, both for requests and for work that the broker does on behalf of a principal.

use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{AclBinding, AclResourceType};
use metadata::image::{AclRequester, AclVerdict};
use std::collections::BTreeSet;
use std::fmt::Arguments;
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
        verdict => Some(verdict),
    }
}

/// An ACL in a message.
pub fn describe(AclBinding { pattern, rule }: &AclBinding) -> String {
    let action = format!("{:?} {:?} on {:?}", rule.permission, rule.operation, pattern.resource);
    format!("{action}:{} for {} from {:?}", pattern.name, rule.principal, rule.host)
}

/// Logs a refused request, in one form for all interfaces.
pub fn log_denial(principal: &str, host: &str, action: Arguments<'_>, request: &str, why: &str) {
    tracing::info!(
        name: common::USER_ACTION, target: "authorizer",
        "{principal} is denied {action} from {host}, request {request}: {why}"
    );
}

/// Logs the result of [`refusal`].
pub fn log_refusal(
    requester: AclRequester<'_>,
    kind: AclResourceType,
    name: &str,
    request: &str,
    verdict: AclVerdict,
) {
    let AclRequester { principal, host, operation } = requester;
    let why = if verdict == AclVerdict::Denied { "an ACL denies it" } else { "no ACL allows it" };
    log_denial(principal, host, format_args!("{operation:?} on {kind:?}:LITERAL:{name}"), request, why);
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
