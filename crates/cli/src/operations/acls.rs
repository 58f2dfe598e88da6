//! ACLs, for the commands that manage them.

use crate::terminal::screen::Screen;
use client::{Acl, AclOperation, AclTarget};

/// The name of the only resource of its kind.
pub const CLUSTER: &str = "kafka-cluster";

/// Brokers accept such an ACL, but it hardly ever matches a request.
pub(crate) fn acl_mistakes(acl: &Acl) -> impl Iterator<Item = &'static str> {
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
pub(crate) fn warn_of_user_name(screen: &mut Screen, name: &str) -> std::io::Result<()> {
    if let Some(bare) = name.strip_prefix("User:") {
        screen.warn(format!("warning: enter the name without User:, or this does not apply to {bare}"))?;
    }
    if name != name.trim() {
        screen.warn("warning: the name begins or ends with a space".into())?;
    }
    Ok(())
}
