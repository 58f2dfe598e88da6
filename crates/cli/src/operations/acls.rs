//! ACLs, for the commands that manage them and for upgrades.

use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{Acl, AclOperation, AclTarget, ClusterClient};
use common::types::{AclHost, ErrorCode};

/// The name of the only resource of its kind.
pub const CLUSTER: &str = "kafka-cluster";

/// Brokers accept such an ACL, but it hardly ever matches a request.
pub fn acl_mistakes(acl: &Acl) -> impl Iterator<Item = &'static str> {
    let is_for_producers = matches!(acl.operation, AclOperation::Write | AclOperation::Create);
    let mistakes = [
        (acl.principal != acl.principal.trim(), "the principal begins or ends with a space"),
        (
            acl.name.contains('*') && (acl.name != "*" || acl.is_prefix),
            "* is a wildcard only as the whole literal name",
        ),
        (
            acl.target == AclTarget::Group && is_for_producers,
            "Write and Create do not apply to groups: consumers need Read",
        ),
    ];
    mistakes.into_iter().filter_map(|(applies, text)| applies.then_some(text))
}

/// Warns of a user name that probably belongs to nobody.
pub fn warn_of_user_name(screen: &mut Screen, name: &str) -> std::io::Result<()> {
    if let Some(bare) = name.strip_prefix("User:") {
        screen.warn(format!("warning: enter the name without User:, or this does not apply to {bare}"))?;
    }
    if name != name.trim() {
        screen.warn("warning: the name begins or ends with a space".into())?;
    }
    Ok(())
}

/// Lists the stored ACLs whose hosts matched no client up to release 0.4.0.
pub async fn warn_of_stored_ranges(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
) -> Result<(), CommandError> {
    let acls = match cluster.acls().await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(()),
        Err(error) => return Ok(screen.warn(format!("cannot look for ACLs with CIDR ranges: {error}"))?),
    };
    for acl in acls.iter().filter(|acl| AclHost::parse(&acl.host).range().is_some()) {
        let (kind, effect) = if acl.is_denial {
            ("Deny", "is enforced by this release")
        } else {
            ("Allow", "stays inactive until you add it again after this upgrade")
        };
        screen.warn(format!("ACL {kind} {} from {:?} {effect}", acl.label().escape_debug(), acl.host))?;
    }
    Ok(())
}
