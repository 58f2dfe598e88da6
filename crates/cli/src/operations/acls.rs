//! ACLs, for the commands that manage them and for upgrades.

use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::ClusterClient;
use common::types::{AclHost, ErrorCode};

/// The name of the only resource of its kind.
pub const CLUSTER: &str = "kafka-cluster";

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
