//! ACLs, arranged so that the rules for a resource are found without a search.

use crate::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Operation,
};
use common::types::{AclHost, GROUP_PRINCIPAL, HostRange, UserGroups, unmatchable_acl};
use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::ops::Bound;
use std::sync::Arc;

/// The name that stands for all resources of a type.
const ANY_NAME: &str = "*";
pub const ANY_PRINCIPAL: &str = "User:*";
const ANY_HOST: &str = "*";

/// The rules of one pattern. There is at least one.
#[derive(Clone, Debug, Default, PartialEq)]
struct PatternRules {
    by_principal: RedBlackTreeMapSync<String, PrincipalRules>,
    /// The groups among the principals, so that a check need not look up each group of its user.
    groups: UserGroups,
}

/// A rule has a range if its host is an [`AclHost::Range`] that is in effect.
type PrincipalRules = BTreeMap<AclRule, Option<HostRange>>;

/// Rules by name or prefix. The hasher is not random, so that equal images have equal snapshots.
type Rules = HashTrieMapSync<String, PatternRules, BuildHasherDefault<DefaultHasher>>;

type FoundPattern<'a> = (AclPatternType, &'a String, &'a PatternRules);

/// The ACLs of all resources.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclsImage([ResourceRules; AclResourceType::ALL.len()]);

/// The ACLs of one type of resource.
#[derive(Clone, Debug, Default, PartialEq)]
struct ResourceRules {
    literal: Rules,
    /// The literal rules for [`ANY_NAME`]. Each check needs them.
    wildcard: Option<PatternRules>,
    prefixed: Rules,
    /// The number of prefixes of each length, in bytes. Each check iterates over it: a persistent map would allocate
    /// then.
    prefix_lengths: Arc<BTreeMap<usize, usize>>,
    /// Each principal with the name and type of every pattern in which it has a rule.
    by_principal: RedBlackTreeSetSync<(String, String, AclPatternType)>,
}

/// A client that wants to do something.
#[derive(Clone, Copy, Debug)]
pub struct AclRequester<'a> {
    pub principal: &'a str,
    pub groups: &'a UserGroups,
    /// The IP address as text.
    pub host: &'a str,
    pub operation: Operation,
}

impl<'a> AclRequester<'a> {
    /// A user without groups.
    pub fn alone(principal: &'a str, host: &'a str, operation: Operation) -> AclRequester<'a> {
        AclRequester { principal, groups: UserGroups::none(), host, operation }
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclVerdict {
    Allowed,
    Denied,
    /// There are ACLs for the resource, but none for the request. It is denied.
    NoMatch,
    /// There is no ACL for the resource.
    NoAcls,
}

impl AclsImage {
    fn of(&self, resource: AclResourceType) -> &ResourceRules {
        &self.0[place(resource)]
    }

    /// Checks a request against the ACLs of the resource. One that denies overrides all others.
    pub fn check(&self, resource: AclResourceType, name: &str, requester: AclRequester<'_>) -> AclVerdict {
        let mut verdict = AclVerdict::NoAcls;
        for rules in self.of(resource).matching(name) {
            if verdict == AclVerdict::NoAcls {
                verdict = AclVerdict::NoMatch;
            }
            let is_denied = rules.any_for(requester, |rule| {
                let applies = rule.applies(requester);
                if applies {
                    verdict = AclVerdict::Allowed;
                }
                applies && rule.permission == AclPermission::Deny
            });
            if is_denied {
                return AclVerdict::Denied;
            }
        }
        verdict
    }

    /// Whether there is any resource of this type for which the request is allowed (KIP-679): an ACL allows it, and
    /// none that denies it covers all the same names.
    pub fn allows_any(&self, resource: AclResourceType, requester: AclRequester<'_>) -> bool {
        let rules = self.of(resource);
        let has = |rules: &PatternRules, permission| {
            rules.any_for(requester, |rule| rule.permission == permission && rule.is_for(requester))
        };
        let denies =
            |all: &Rules, name: &str| all.get(name).is_some_and(|rules| has(rules, AclPermission::Deny));
        if denies(&rules.literal, ANY_NAME) {
            return false;
        }
        let has_denied_prefix = |name: &str| {
            let ends = rules.prefix_lengths.keys().take_while(|len| **len <= name.len());
            ends.filter_map(|len| name.get(..*len)).any(|prefix| denies(&rules.prefixed, prefix))
        };
        let own = [requester.principal, ANY_PRINCIPAL].into_iter().chain(requester.groups.principals());
        let own = own.flat_map(|it| rules.patterns_of(it));
        own.filter(|(_, _, rules)| has(rules, AclPermission::Allow)).any(|(kind, name, _)| match kind {
            AclPatternType::Literal => {
                name == ANY_NAME || !denies(&rules.literal, name) && !has_denied_prefix(name)
            }
            AclPatternType::Prefixed => !has_denied_prefix(name),
        })
    }

    /// All ACLs.
    pub fn iter(&self) -> impl Iterator<Item = AclBinding> + '_ {
        self.select(|_, _| true)
    }

    /// The ACLs that needed activation, and have got it.
    pub fn activated(&self) -> impl Iterator<Item = AclBinding> + '_ {
        self.select(|rule, has_range| has_range && rule.permission == AclPermission::Allow)
    }

    /// The ACLs that allow nothing until they are added again.
    pub fn inactive(&self) -> impl Iterator<Item = AclBinding> + '_ {
        self.select(|rule, has_range| !has_range && rule.needs_activation())
    }

    /// The ACLs with a principal or a host that no client can have.
    pub fn unmatchable(&self, has_groups: bool) -> impl Iterator<Item = AclBinding> + '_ {
        self.select(move |rule, _| unmatchable_acl(&rule.principal, &rule.host, has_groups).is_some())
    }

    fn select(&self, is_wanted: impl Fn(&AclRule, bool) -> bool + Copy) -> impl Iterator<Item = AclBinding> {
        AclResourceType::ALL.iter().flat_map(move |resource| {
            let rules = self.of(*resource);
            let all =
                [(AclPatternType::Literal, &rules.literal), (AclPatternType::Prefixed, &rules.prefixed)];
            all.into_iter().flat_map(move |(kind, all)| {
                all.iter().flat_map(move |(name, rules)| {
                    let pattern = move || AclPattern { resource: *resource, kind, name: name.clone() };
                    let rules = rules
                        .by_principal
                        .values()
                        .flatten()
                        .filter(move |(rule, range)| is_wanted(rule, range.is_some()));
                    rules.map(move |(rule, _)| AclBinding { pattern: pattern(), rule: rule.clone() })
                })
            })
        })
    }

    /// The ACLs with these texts. An absent text matches all. With `applying`, `name` is that of a resource, and
    /// selects all patterns that apply to it. The ACLs of one pattern are adjacent.
    pub fn find<'a>(
        &'a self,
        name: Option<&'a str>,
        applying: bool,
        principal: Option<&'a str>,
        host: Option<&'a str>,
    ) -> impl Iterator<Item = AclBinding> + 'a {
        AclResourceType::ALL.iter().flat_map(move |&resource| {
            let patterns = match (name, principal) {
                (None, Some(principal)) => self.of(resource).patterns_of(principal).collect(),
                _ => self.of(resource).patterns(name, applying),
            };
            patterns.into_iter().flat_map(move |(kind, name, rules)| {
                let pattern = move || AclPattern { resource, kind, name: name.clone() };
                rules_of(rules, principal, host)
                    .map(move |rule| AclBinding { pattern: pattern(), rule: rule.clone() })
            })
        })
    }

    pub fn contains(&self, acl: &AclBinding) -> bool {
        self.get(acl).is_some()
    }

    /// Whether the ACL is among [`AclsImage::activated`].
    pub fn is_activated(&self, acl: &AclBinding) -> bool {
        acl.rule.needs_activation() && self.get(acl).is_some_and(Option::is_some)
    }

    fn get(&self, acl: &AclBinding) -> Option<&Option<HostRange>> {
        let rules = self.of(acl.pattern.resource).of_kind(acl.pattern.kind).get(&acl.pattern.name);
        rules?.by_principal.get(&acl.rule.principal)?.get(&acl.rule)
    }

    pub(super) fn add(&mut self, acl: &AclBinding) {
        if !self.contains(acl) {
            self.insert(acl, acl.rule.permission == AclPermission::Deny);
        }
    }

    pub(super) fn activate(&mut self, acl: &AclBinding) {
        self.insert(acl, true);
    }

    fn insert(&mut self, acl: &AclBinding, with_range: bool) {
        let range = AclHost::parse(&acl.rule.host).range().filter(|_| with_range);
        self.change(acl, |own| _ = own.insert(acl.rule.clone(), range));
    }

    /// Removes one ACL. The others of the resource stay.
    pub(super) fn remove(&mut self, acl: &AclBinding) {
        self.change(acl, |own| _ = own.remove(&acl.rule));
    }

    fn change(
        &mut self,
        AclBinding { pattern, rule }: &AclBinding,
        change: impl FnOnce(&mut PrincipalRules),
    ) {
        let all = &mut self.0[place(pattern.resource)];
        // Shared rules would be copied for each change.
        all.wildcard = None;
        let map = match pattern.kind {
            AclPatternType::Literal => &mut all.literal,
            AclPatternType::Prefixed => &mut all.prefixed,
        };
        let known = map.get_mut(&pattern.name).map(std::mem::take);
        let was_known = known.is_some();
        let mut rules = known.unwrap_or_default();
        let mut own = rules.by_principal.get_mut(&rule.principal).map(std::mem::take).unwrap_or_default();
        change(&mut own);
        let indexed = (rule.principal.clone(), pattern.name.clone(), pattern.kind);
        let is_group = rule.principal.starts_with(GROUP_PRINCIPAL);
        if own.is_empty() {
            if is_group {
                rules.groups.remove(&rule.principal);
            }
            rules.by_principal.remove_mut(&rule.principal);
            all.by_principal.remove_mut(&indexed);
        } else {
            if is_group {
                rules.groups.insert(&rule.principal);
            }
            rules.by_principal.insert_mut(rule.principal.clone(), own);
            all.by_principal.insert_mut(indexed);
        }
        let is_known = !rules.by_principal.is_empty();
        if is_known {
            map.insert_mut(pattern.name.clone(), rules)
        } else {
            _ = map.remove_mut(&pattern.name)
        }
        if pattern.kind == AclPatternType::Prefixed {
            all.count_prefix(pattern.name.len(), was_known, is_known);
        }
        all.wildcard = all.literal.get(ANY_NAME).cloned();
    }
}

impl PatternRules {
    /// Visits the rules for the requester, its groups and all users, and for its address, until one is found.
    #[inline]
    fn any_for(&self, requester: AclRequester<'_>, mut is_found: impl FnMut(&AclRule) -> bool) -> bool {
        let mut of_principal = |principal: &str| {
            let Some(own) = self.by_principal.get(principal) else { return false };
            own.iter().any(|(rule, range)| {
                let matches = match range {
                    Some(range) => range.contains(requester.host),
                    None => rule.host == ANY_HOST || rule.host == requester.host,
                };
                matches && is_found(rule)
            })
        };
        of_principal(requester.principal)
            || of_principal(ANY_PRINCIPAL)
            || !requester.groups.is_empty() && requester.groups.shared_with(&self.groups).any(of_principal)
    }
}

fn rules_of<'a>(
    rules: &'a PatternRules,
    principal: Option<&'a str>,
    host: Option<&'a str>,
) -> impl Iterator<Item = &'a AclRule> {
    let bound = principal.map_or(Bound::Unbounded, Bound::Included);
    rules.by_principal.range::<str, _>((bound, bound)).flat_map(move |(principal, own)| {
        let first = host.map(|host| AclRule {
            principal: principal.clone(),
            host: host.to_owned(),
            operation: Operation::ALL[0],
            permission: AclPermission::ALL[0],
        });
        let following = own.range((first.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
        following.map(|(rule, _)| rule).take_while(move |rule| host.is_none_or(|host| rule.host == host))
    })
}

fn place(resource: AclResourceType) -> usize {
    resource as usize - AclResourceType::Topic as usize
}

impl ResourceRules {
    fn of_kind(&self, kind: AclPatternType) -> &Rules {
        match kind {
            AclPatternType::Literal => &self.literal,
            AclPatternType::Prefixed => &self.prefixed,
        }
    }

    /// The rules of every pattern that matches the name.
    fn matching(&self, name: &str) -> impl Iterator<Item = &PatternRules> {
        let literal = (name != ANY_NAME).then(|| self.literal.get(name)).flatten();
        let lengths = self.prefix_lengths.keys().take_while(move |len| **len <= name.len());
        let prefixed = lengths.filter_map(move |len| self.prefixed.get(name.get(..*len)?));
        literal.into_iter().chain(&self.wildcard).chain(prefixed)
    }

    fn patterns_of<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = FoundPattern<'a>> {
        let following =
            self.by_principal.range((principal.to_owned(), String::new(), AclPatternType::Literal)..);
        let own = following.take_while(move |(owner, ..)| owner == principal);
        own.filter_map(|(_, name, kind)| Some((*kind, name, self.of_kind(*kind).get(name)?)))
    }

    /// See [`AclsImage::find`].
    fn patterns(&self, name: Option<&str>, applying: bool) -> Vec<FoundPattern<'_>> {
        let kinds = [AclPatternType::Literal, AclPatternType::Prefixed].into_iter();
        let Some(name) = name else {
            let all = |kind| self.of_kind(kind).iter().map(move |(name, rules)| (kind, name, rules));
            return kinds.flat_map(all).collect();
        };
        let mut wanted = Vec::from_iter(kinds.map(|kind| (kind, name)));
        if applying {
            wanted.extend((name != ANY_NAME).then_some((AclPatternType::Literal, ANY_NAME)));
            let lengths = self.prefix_lengths.keys().take_while(|len| **len < name.len());
            wanted.extend(lengths.filter_map(|len| Some((AclPatternType::Prefixed, name.get(..*len)?))));
        }
        let get =
            |(kind, name)| self.of_kind(kind).get_key_value(name).map(|(name, rules)| (kind, name, rules));
        wanted.into_iter().filter_map(get).collect()
    }

    fn count_prefix(&mut self, len: usize, was_known: bool, is_known: bool) {
        let count = self.prefix_lengths.get(&len).copied().unwrap_or(0);
        let lengths = Arc::make_mut(&mut self.prefix_lengths);
        match count + usize::from(is_known) - usize::from(was_known) {
            0 => _ = lengths.remove(&len),
            count => _ = lengths.insert(len, count),
        }
    }
}

impl AclRule {
    /// Whether the rule allows a host that matched no client up to release 0.4.0. An upgrade must grant nothing, so
    /// storing such a rule does not put it into effect.
    pub fn needs_activation(&self) -> bool {
        self.permission == AclPermission::Allow && AclHost::parse(&self.host).range().is_some()
    }

    /// Whether the rule allows an operation, perhaps by implication.
    pub fn allows(&self, operation: Operation) -> bool {
        self.permission == AclPermission::Allow && self.applies(AclRequester::alone("", "", operation))
    }

    fn is_for(&self, requester: AclRequester<'_>) -> bool {
        [Operation::All, requester.operation].contains(&self.operation)
    }

    /// Whether the rule decides on the request. To allow an operation may imply another one; to deny it does not.
    fn applies(&self, requester: AclRequester<'_>) -> bool {
        let is_implied =
            || self.permission == AclPermission::Allow && implies(self.operation, requester.operation);
        self.is_for(requester) || is_implied()
    }
}

fn implies(allowed: Operation, requested: Operation) -> bool {
    match requested {
        Operation::Describe => {
            matches!(allowed, Operation::Read | Operation::Write | Operation::Delete | Operation::Alter)
        }
        Operation::DescribeConfigs => allowed == Operation::AlterConfigs,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Names of one to three letters, so that many patterns match.
    const NAME: &str = "[ab]{1,3}|\\*";

    fn binding() -> impl Strategy<Value = AclBinding> {
        let operations = [Operation::All, Operation::Read, Operation::Describe, Operation::Write];
        let parts = (
            any::<bool>(),
            NAME,
            prop::sample::select(vec!["User:a", "User:b", "Group:a", "Group:b", ANY_PRINCIPAL]),
            prop::sample::select(vec![ANY_HOST, "1.1.1.1"]),
            prop::sample::select(operations.to_vec()),
            any::<bool>(),
        );
        parts.prop_map(|(is_prefix, name, principal, host, operation, denies)| AclBinding {
            pattern: AclPattern {
                resource: AclResourceType::Topic,
                kind: if is_prefix { AclPatternType::Prefixed } else { AclPatternType::Literal },
                name,
            },
            rule: AclRule {
                principal: principal.into(),
                host: host.into(),
                operation,
                permission: if denies { AclPermission::Deny } else { AclPermission::Allow },
            },
        })
    }

    /// The rules of Kafka, on a plain list.
    fn expected(acls: &[AclBinding], name: &str, requester: AclRequester<'_>) -> AclVerdict {
        let matches = |acl: &&AclBinding| match acl.pattern.kind {
            AclPatternType::Literal => acl.pattern.name == name || acl.pattern.name == "*",
            AclPatternType::Prefixed => name.starts_with(&acl.pattern.name),
        };
        let matching: Vec<_> = acls.iter().filter(matches).collect();
        let decides = |permission| {
            matching
                .iter()
                .filter(|acl| !["User:b", "Group:a"].contains(&&*acl.rule.principal))
                .any(|acl| acl.rule.permission == permission && acl.rule.applies(requester))
        };
        if matching.is_empty() {
            AclVerdict::NoAcls
        } else if decides(AclPermission::Deny) {
            AclVerdict::Denied
        } else if decides(AclPermission::Allow) {
            AclVerdict::Allowed
        } else {
            AclVerdict::NoMatch
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn every_check_is_as_on_a_plain_list(
            added in prop::collection::vec((binding(), any::<bool>()), 0..12),
            name in "[ab]{1,4}",
        ) {
            let mut image = AclsImage::default();
            let mut list: Vec<AclBinding> = vec![];
            added.iter().for_each(|(acl, _)| image.add(acl));
            added.iter().filter(|(_, is_removed)| *is_removed).for_each(|(acl, _)| image.remove(acl));
            for (acl, _) in &added {
                let is_removed = added.iter().any(|(other, is_removed)| *is_removed && other == acl);
                if !is_removed && !list.contains(acl) {
                    list.push(acl.clone());
                }
            }
            let mut found: Vec<_> = image.iter().collect();
            found.sort();
            list.sort();
            prop_assert_eq!(&found, &list);
            for operation in [Operation::Read, Operation::Describe, Operation::Write] {
                let groups = &vec!["b".to_owned(), "c".to_owned()].into();
                let requester = AclRequester { principal: "User:a", groups, host: "1.1.1.1", operation };
                let verdict = image.check(AclResourceType::Topic, &name, requester);
                prop_assert_eq!(verdict, expected(&list, &name, requester), "{:?}", list);
            }
            if list.is_empty() {
                prop_assert_eq!(image, AclsImage::default());
            }
        }
    }

    #[test]
    fn any_topic_means_one_that_no_wider_rule_denies() {
        let cases: [(&[&str], bool); 9] = [
            (&[], false),
            (&["allow literal x"], true),
            (&["allow literal *", "deny literal x"], true),
            (&["allow literal x", "deny literal x"], false),
            (&["allow literal x", "deny literal *"], false),
            (&["allow literal xy", "deny prefix x"], false),
            (&["allow prefix xy", "deny prefix x"], false),
            (&["allow prefix x", "deny prefix xy"], true),
            (&["allow prefix x", "deny literal x"], true),
        ];
        for (acls, expected) in cases {
            let mut image = AclsImage::default();
            acls.iter().for_each(|text| image.add(&acl(text)));
            let requester = AclRequester::alone("User:a", "h", Operation::Write);
            assert_eq!(image.allows_any(AclResourceType::Topic, requester), expected, "{acls:?}");
        }
    }

    #[test]
    fn a_stored_range_denies_at_once_but_allows_only_after_activation() {
        use crate::{
            MetadataImage,
            change::Change::{AclActivated, AclAdded, AclRemoved},
        };
        for host in ["::/64", "0:0:0:0:0:0:0:1"] {
            let [allow, deny] = ["allow literal x", "deny literal x"].map(acl).map(|mut acl| {
                acl.rule.host = host.into();
                acl
            });
            let mut image = MetadataImage::default();
            for (change, expected) in [
                (AclAdded(allow.clone()), AclVerdict::NoMatch),
                (AclActivated(allow.clone()), AclVerdict::Allowed),
                (AclAdded(allow.clone()), AclVerdict::Allowed),
                (AclAdded(deny.clone()), AclVerdict::Denied),
                (AclRemoved(deny), AclVerdict::Allowed),
                (AclRemoved(allow.clone()), AclVerdict::NoAcls),
                (AclAdded(allow), AclVerdict::NoMatch),
            ] {
                image.apply_all(&[change]).unwrap();
                let mut snapshot = vec![];
                image.write_snapshot(&mut snapshot).unwrap();
                let acls = MetadataImage::read_snapshot(&snapshot).unwrap().acls;
                let client = AclRequester::alone("User:a", "::1", Operation::Write);
                assert_eq!(acls.check(AclResourceType::Topic, "x", client), expected, "{host}");
                assert_eq!(acls.allows_any(AclResourceType::Topic, client), expected == AclVerdict::Allowed);
                assert_eq!(acls.inactive().count(), usize::from(expected == AclVerdict::NoMatch));
                assert!(!acls.allows_any(AclResourceType::Topic, AclRequester { host: "1::", ..client }));
            }
        }
    }

    /// An ACL for writing to topics, such as `allow literal x`.
    fn acl(text: &str) -> AclBinding {
        let [permission, kind, name] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
        AclBinding {
            pattern: AclPattern {
                resource: AclResourceType::Topic,
                kind: if kind == "prefix" { AclPatternType::Prefixed } else { AclPatternType::Literal },
                name: name.into(),
            },
            rule: AclRule {
                principal: "User:a".into(),
                host: "*".into(),
                operation: Operation::Write,
                permission: if permission == "deny" { AclPermission::Deny } else { AclPermission::Allow },
            },
        }
    }
}
