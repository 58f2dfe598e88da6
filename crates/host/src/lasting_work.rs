//! Work that outlives a token: schedules, dead letters, mirrors and delegation tokens.
//!
//! Groups are never stored, so that work acts as its user alone. These checks refuse to set it up if it would then
//! have fewer permissions than the user expects, or more than the user has.

use crate::acls::{describe, permits_any_topic, refusal};
use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, Operation};
use metadata::image::{ANY_PRINCIPAL, AclRequester};
use metadata::principals::PresentUser;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LastingWorkError {
    #[error(
        "this work outlives your token, so it acts as {principal} without groups, and only a group has the \
         {operation:?} permission on {kind:?}:{name:.249}: grant it to {principal}, or use a service account"
    )]
    OnlyByGroup { principal: String, operation: Operation, kind: AclResourceType, name: String },
    #[error(
        "this work outlives your token, so it acts as {principal} without groups, and would escape the ACL {acl}: \
         add the same Deny for {principal}, or use a service account"
    )]
    EscapesDenial { principal: String, acl: String },
    #[error(
        "this work outlives your token, so it acts as {principal} without groups, who may read no topic: grant \
         {principal} the Read permission on the group's topics and Write on the dead-letter topic, or use a queue or \
         a service account"
    )]
    ReadsOnlyByGroup { principal: String },
}

/// Fails if the user has a permission only through a group.
pub fn check_alone(
    config: &BrokerConfig,
    image: &MetadataImage,
    user: &PresentUser,
    (operation, kind, name): (Operation, AclResourceType, &str),
) -> Result<(), LastingWorkError> {
    let permits = |requester| refusal(config, image, requester, kind, name).is_none();
    let alone = AclRequester::alone(&user.principal, &user.host, operation);
    if permits(alone) || !permits(user.asking(operation)) {
        return Ok(());
    }
    Err(LastingWorkError::OnlyByGroup {
        principal: user.principal.clone(),
        operation,
        kind,
        name: name.into(),
    })
}

/// Like [`check_alone`], for the dead letters of a group whose topics are not known yet.
pub fn check_reads_alone(
    config: &BrokerConfig,
    image: &MetadataImage,
    user: &PresentUser,
) -> Result<(), LastingWorkError> {
    let reads = |requester| permits_any_topic(config, image, requester);
    if reads(AclRequester::alone(&user.principal, &user.host, Operation::Read))
        || !reads(user.asking(Operation::Read))
    {
        return Ok(());
    }
    Err(LastingWorkError::ReadsOnlyByGroup { principal: user.principal.clone() })
}

/// Fails if a group of the user is denied something that the user alone may do, from any host. This is for work whose
/// resources are not known yet. `needs` selects its permissions.
pub fn check_denials(
    config: &BrokerConfig,
    image: &MetadataImage,
    user: &PresentUser,
    needs: impl Fn(AclResourceType, Operation) -> bool,
) -> Result<(), LastingWorkError> {
    let is_bound =
        config.security.authorizer.as_ref().is_some_and(|it| !it.super_users.contains(&user.principal));
    if !is_bound || user.groups.is_empty() {
        return Ok(());
    }
    let of = |principal| image.acls.find(None, false, Some(principal), None);
    let own = Vec::from_iter(of(&user.principal).chain(of(ANY_PRINCIPAL)));
    let is_escaped = |denial: &AclBinding| {
        let denied = Operation::ALL.iter().filter(|it| denies(denial, **it));
        let mut needed = denied.filter(|it| **it != Operation::All && needs(denial.pattern.resource, **it));
        needed.any(|operation| escapes(image, &own, denial, *operation))
    };
    match user.groups.principals().flat_map(of).filter(is_escaped).min() {
        Some(acl) => {
            Err(LastingWorkError::EscapesDenial { principal: user.principal.clone(), acl: describe(&acl) })
        }
        None => Ok(()),
    }
}

fn denies(AclBinding { rule, .. }: &AclBinding, operation: Operation) -> bool {
    rule.permission == AclPermission::Deny && [Operation::All, operation].contains(&rule.operation)
}

/// Whether the user's `own` ACLs allow the operation on a resource of the group's `denial`.
fn escapes(image: &MetadataImage, own: &[AclBinding], denial: &AclBinding, operation: Operation) -> bool {
    let is_denied = |pattern: &AclPattern| {
        let for_host = own.iter().filter(|it| ["*", &denial.rule.host].contains(&&*it.rule.host));
        for_host.filter(|it| denies(it, operation)).any(|it| covers(&it.pattern, pattern))
    };
    let reaches = |allowed: &AclPattern| {
        covers(allowed, &denial.pattern)
            || covers(&denial.pattern, allowed) && !is_denied(allowed)
            || queues_with_parts(image, &denial.pattern).any(|queue| covers(allowed, &queue))
    };
    !is_denied(&denial.pattern) && own.iter().any(|it| it.rule.allows(operation) && reaches(&it.pattern))
}

/// The permissions on these queues extend to topics of the pattern.
fn queues_with_parts<'a>(
    image: &'a MetadataImage,
    parts: &'a AclPattern,
) -> impl Iterator<Item = AclPattern> {
    let topic = |name| AclPattern { resource: AclResourceType::Topic, kind: AclPatternType::Literal, name };
    let topics =
        image.topics.from_name(&parts.name).take_while(move |it| covers(parts, &topic(it.name.clone())));
    topics.flat_map(|it| image.configs.part_owners(&it.name)).map(move |owner| topic(owner.queue))
}

/// Whether `wide` applies to every resource of `narrow`.
fn covers(wide: &AclPattern, narrow: &AclPattern) -> bool {
    wide.resource == narrow.resource
        && match wide.kind {
            AclPatternType::Literal => wide.name == "*" || wide == narrow,
            AclPatternType::Prefixed => narrow.name.starts_with(&wide.name),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_authorizer;
    use metadata::change::{AclRule, Change};

    /// From ACLs on topics such as `Group:hr Deny Read pay.`, in which a final dot makes a prefix.
    fn image(acls: &str) -> MetadataImage {
        let acl = |line: &str| {
            let [principal, permission, operation, name] = Vec::from_iter(line.split(' '))[..] else {
                panic!("{line}")
            };
            let kind = if name.ends_with('.') { AclPatternType::Prefixed } else { AclPatternType::Literal };
            let operation = *Operation::ALL.iter().find(|it| format!("{it:?}") == operation).unwrap();
            let permission = if permission == "Deny" { AclPermission::Deny } else { AclPermission::Allow };
            Change::AclAdded(AclBinding {
                pattern: AclPattern { resource: AclResourceType::Topic, kind, name: name.into() },
                rule: AclRule { principal: principal.into(), host: "*".into(), operation, permission },
            })
        };
        let mut image = MetadataImage::default();
        image.apply_all(&Vec::from_iter(acls.split(", ").map(acl))).unwrap();
        image
    }

    fn ann() -> PresentUser {
        PresentUser { principal: "User:ann".into(), host: "h".into(), groups: vec!["hr".to_owned()].into() }
    }

    #[test]
    fn a_permission_of_a_group_does_not_last() {
        for (acls, lasts) in [
            ("Group:hr Allow Write pay", false),
            ("Group:hr Allow Write pay, User:ann Allow Write pay", true),
            ("Group:hr Allow Write pay, User:* Allow All *", true),
        ] {
            let needed = (Operation::Write, AclResourceType::Topic, "pay");
            assert_eq!(
                check_alone(&with_authorizer(), &image(acls), &ann(), needed).is_ok(),
                lasts,
                "{acls}"
            );
        }
    }

    #[test]
    fn dead_letters_need_a_topic_that_the_user_alone_may_read() {
        for (acls, lasts) in
            [("Group:hr Allow Read pay", false), ("Group:hr Allow Read pay, User:ann Allow Read pay", true)]
        {
            assert_eq!(check_reads_alone(&with_authorizer(), &image(acls), &ann()).is_ok(), lasts, "{acls}");
        }
    }

    #[test]
    fn only_a_denial_that_the_user_alone_would_escape_refuses_the_work() {
        for (acls, is_refused) in [
            ("Group:hr Deny Read pay, User:ann Allow Read pay", true),
            ("Group:hr Deny All pay., User:ann Allow Read pay.june", true),
            ("Group:hr Deny Read pay.june, User:* Allow All pay.", true),
            ("Group:hr Deny Describe *, User:ann Allow Write pay", true),
            ("Group:hr Deny Read pay., User:ann Allow Read *, User:ann Deny Read pay.june", true),
            ("Group:hr Deny Read pay., User:ann Allow Read *, User:ann Deny Read pay.", false),
            ("Group:hr Deny Read pay, User:ann Allow Write pay", false),
            ("Group:hr Deny Read pay, User:ann Allow Read orders", false),
            ("Group:hr Deny Read pay, Group:hr Allow All *", false),
            ("Group:shop Deny Read pay, User:ann Allow Read pay", false),
        ] {
            let outcome = check_denials(&with_authorizer(), &image(acls), &ann(), |_, _| true);
            assert_eq!(outcome.is_err(), is_refused, "{acls}");
        }
    }
}
