//! ACLs, for the commands that manage them.

use crate::terminal::screen::Screen;
use client::{Acl, AclOperation, AclTarget};

/// The name of the only resource of its kind.
pub const CLUSTER: &str = "kafka-cluster";

/// Such a name is meant as a prefix, as in `hr.` or `shop-`.
pub(crate) fn ends_in_separator(name: &str) -> bool {
    name.ends_with(['.', '-', '_', ':', '/'])
}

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
            !acl.is_prefix && ends_in_separator(&acl.name),
            "a name that ends in a separator matches only itself: to match all names that start with it, make it a \
             prefix with --prefix",
        ),
        (
            acl.target == AclTarget::Topic && acl.name.contains(','),
            "no topic has a comma in its name: add an ACL for each topic, or repeat --topic",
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
