//! The permission check, both for requests and for work that the broker does on behalf of a principal.

use common::config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::AclResourceType;
use metadata::image::{AclRequester, AclVerdict};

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
