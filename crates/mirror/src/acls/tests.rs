use super::scope::{NameSet, TopicRoles};
use super::*;
use common::mirror::DifferenceEffect::{self, *};
use common::mirror::{DifferenceKind, MirrorOptions, NamePatterns};

/// From `allow ann read topic:orders`, separated by commas. A name that ends in `+` is a prefix.
fn acls(text: &str) -> Acls {
    let one = |text: &str| {
        let [permission, user, operation, resource, name] = Vec::from_iter(text.trim().split([' ', ':']))[..]
        else {
            panic!("{text}")
        };
        fn named<T: Copy + std::fmt::Debug>(all: &[T], word: &str) -> T {
            *all.iter().find(|it| format!("{it:?}").eq_ignore_ascii_case(word)).unwrap()
        }
        let kind = if name.ends_with('+') { AclPatternType::Prefixed } else { AclPatternType::Literal };
        let (resource, name) = (named(AclResourceType::ALL, resource), name.trim_end_matches('+').into());
        let (operation, permission) =
            (named(Operation::ALL, operation), named(AclPermission::ALL, permission));
        let rule = AclRule { principal: format!("User:{user}"), host: "*".into(), operation, permission };
        AclBinding { pattern: AclPattern { resource, kind, name }, rule }
    };
    text.split_terminator(',').map(one).collect()
}

fn names(text: &str) -> NameSet {
    text.split_whitespace().map(String::from).collect()
}

/// A mirror of `shop.*`, which has promoted `shop.old`, in a cluster with the topic `home`.
fn scope(local: &Acls) -> AclScope {
    let topics = NamePatterns { include: vec![r"shop\..*".into()], exclude: vec![] };
    let roles =
        TopicRoles { following: names("shop.a"), promoted: names("shop.old"), own: names("home shop.old") };
    AclScope::new(&MirrorOptions { topics, ..Default::default() }, roles, local).unwrap()
}

fn followed(source: &str, local: &str, last: &str) -> (Acls, Acls) {
    let (added, removed) = changes(&scope(&acls(local)), &acls(source), &acls(local), &acls(last));
    (added.into_iter().collect(), removed.into_iter().collect())
}

#[test]
fn acls_are_selected_by_the_patterns_before_their_topics_exist() {
    let wanted = "deny ann read topic:shop.new, allow ann read topic:shop.n+, allow ann read topic:*";
    let others = "allow ann read topic:home, allow ann read topic:hr+, allow ann read topic:shop.old";
    assert_eq!(followed(&format!("{wanted}, {others}"), "", ""), (acls(wanted), acls("")));
}

#[test]
fn a_local_change_stays_unless_it_deletes_a_denial() {
    let (grant, denial) = ("allow ann read topic:shop.a", "deny bob read topic:shop.a");
    let both = &format!("{grant}, {denial}");
    assert_eq!(followed(both, "allow eve read topic:shop.a", both), (acls(denial), acls("")));
    assert_eq!(followed("", both, both), (acls(""), acls(both)));
}

#[test]
fn fencing_a_promoted_application_at_the_source_changes_nothing_here() {
    let moved = "allow ann read topic:shop.old, allow ann read group:g, allow ann write transactionalid:t";
    let all = &format!("{moved}, allow bob read group:h");
    assert_eq!(followed("deny ann read group:g", all, all), (acls(""), acls("allow bob read group:h")));
}

#[test]
fn a_failback_adopts_neither_the_owners_acls_nor_those_of_local_applications() {
    let adopted = "allow ann read topic:shop.a, allow ann read group:g, allow eve read topic:*";
    let owner = "allow op alter cluster:kafka-cluster, allow op write topic:shop.+, allow op read group:*";
    let resident = "allow bob read topic:home, allow bob read group:h, deny ann write topic:*";
    let local = acls(&format!("{adopted}, {owner}, {resident}"));
    let scope = scope(&local);
    assert_eq!(Acls::from_iter(local.iter().filter(|acl| scope.adopts(acl)).cloned()), acls(adopted));
}

fn states(source: &str, local: &str, last: &str) -> (AccessState, AccessState) {
    let state = |text, copy| AccessState { acls: Ok(Some(acls(text))), users: Some(NameSet::new()), copy };
    (state(source, None), state(local, Some((scope(&acls(local)), acls(last)))))
}

fn effects((source, local): (AccessState, AccessState)) -> Vec<(DifferenceEffect, bool)> {
    AccessState::differences(&source, &local, &names("shop.a"))
        .iter()
        .map(|it| (it.effect, it.is_lag))
        .collect()
}

#[test]
fn only_a_revoked_grant_or_a_missing_denial_exposes_records() {
    let (grant, denial) = ("allow ann read topic:shop.a", "deny bob read topic:shop.a");
    for (source, local, last, expected) in [
        (grant, grant, grant, None),
        ("", grant, grant, Some((ExposesRecords, true))),
        ("", grant, "", Some((Warning, false))),
        (grant, "", "", Some((ChangesBehaviour, true))),
        (grant, "", grant, Some((ChangesBehaviour, false))),
        (denial, "", denial, Some((ExposesRecords, true))),
        ("", denial, denial, Some((ChangesBehaviour, true))),
        ("allow ann read topic:hr", "allow ann read topic:home", "", Some((Warning, false))),
    ] {
        assert_eq!(effects(states(source, local, last)), Vec::from_iter(expected), "{source} and {local}");
    }
}

#[test]
fn acls_that_are_unknown_or_not_enforced_are_never_equal() {
    let (source, local) = states("", "", "");
    assert_eq!(effects((source, AccessState { acls: Ok(None), ..local })), [(ExposesRecords, false)]);
    let (source, local) = states("", "", "");
    assert_eq!(effects((AccessState { acls: Err("hidden".into()), ..source }, local)), [(Warning, false)]);
    let (source, local) = states("allow ann read topic:shop.a", "", "");
    assert_eq!(effects((source, AccessState { copy: None, ..local })), [(Warning, false)]);
}

#[test]
fn a_user_needs_credentials_here_whatever_the_acls_say() {
    let without_authorizer = |users| AccessState { acls: Ok(None), users: Some(names(users)), copy: None };
    let (source, local) = states("", "", "");
    for (source, local) in [
        (AccessState { users: Some(names("ann")), ..source }, local),
        (without_authorizer("ann bob"), without_authorizer("bob")),
    ] {
        let found = AccessState::differences(&source, &local, &names("shop.a"));
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| (it.kind, &*it.subject))),
            [(DifferenceKind::User, "ann")]
        );
    }
}
