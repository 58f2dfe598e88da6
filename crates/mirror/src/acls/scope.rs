//! Decides which ACLs belong to a mirror.

use super::{Acls, is_denial};
use crate::{Mirror, MirrorResult, Patterns};
use common::mirror::{MirrorOptions, NameMatcher};
use config::has_internal_name;
use metadata::change::{AclBinding, AclPattern, AclPatternType, AclResourceType, Operation};
use metadata::image::ANY_PRINCIPAL;
use std::collections::BTreeSet;

const ANY_NAME: &str = "*";

pub(super) type NameSet = BTreeSet<String>;

pub(super) struct AclScope {
    topic_names: NameMatcher,
    group_names: NameMatcher,
    /// A name like those that each topic pattern selects.
    examples: Vec<String>,
    topics: TopicRoles,
    /// The principals with a grant on a promoted topic.
    moved: NameSet,
    /// The principals with a grant on a topic that does not follow.
    resident: NameSet,
    /// The mirror's owner, and those who could become it.
    owners: NameSet,
}

#[derive(Default)]
pub(super) struct TopicRoles {
    pub following: NameSet,
    pub promoted: NameSet,
    /// The local topics that do not follow, including the promoted ones.
    pub own: NameSet,
}

/// Whether it is the pattern of an ACL for one of these topics.
pub(super) fn covers(AclPattern { resource, kind, name }: &AclPattern, topics: &NameSet) -> bool {
    *resource == AclResourceType::Topic
        && match kind {
            AclPatternType::Literal if name == ANY_NAME => !topics.is_empty(),
            AclPatternType::Literal => topics.contains(name),
            AclPatternType::Prefixed => {
                topics.range(name.clone()..).next().is_some_and(|it| it.starts_with(name))
            }
        }
}

impl AclScope {
    /// The `following` topics are added to the read-only ones of the mirror.
    pub fn of(
        mirror: &Mirror,
        options: &MirrorOptions,
        mut following: NameSet,
        local: &Acls,
    ) -> MirrorResult<AclScope> {
        let (image, definition) = (mirror.image(), mirror.definition().ok());
        let linked =
            image.topics.mirrored_by(&mirror.name).into_iter().filter(|(topic, _)| topic.is_read_only());
        following.extend(linked.map(|(topic, _)| topic.name.clone()));
        let promoted = definition.iter().flat_map(|it| it.promoted_topics.difference(&following));
        let own = image.topics.iter().map(|topic| &topic.name);
        let own = own.filter(|name| !following.contains(*name) && !has_internal_name(name));
        let topics =
            TopicRoles { promoted: promoted.cloned().collect(), own: own.cloned().collect(), following };
        let mut scope = AclScope::new(options, topics, local)?;
        scope.owners.extend(definition.map(|it| it.owner.principal.clone()));
        Ok(scope)
    }

    pub fn new(options: &MirrorOptions, topics: TopicRoles, local: &Acls) -> MirrorResult<AclScope> {
        let holders = |is_wanted: &dyn Fn(&AclBinding) -> bool| {
            let grants = local.iter().filter(|acl| !is_denial(acl) && is_wanted(acl));
            BTreeSet::from_iter(grants.map(|acl| acl.rule.principal.clone()))
        };
        let administers = |acl: &AclBinding| {
            acl.pattern.resource == AclResourceType::Cluster
                && matches!(acl.rule.operation, Operation::All | Operation::Alter)
                && acl.rule.principal != ANY_PRINCIPAL
        };
        let example = |pattern: &str| pattern.replace(".*", "a").replace(".+", "a").replace('\\', "");
        Ok(AclScope {
            topic_names: options.topics.matcher()?,
            group_names: options.groups.matcher()?,
            examples: options.topics.include.iter().flat_map(|it| it.split('|')).map(example).collect(),
            moved: holders(&|acl| covers(&acl.pattern, &topics.promoted)),
            resident: holders(&|acl| covers(&acl.pattern, &topics.own)),
            owners: holders(&administers),
            topics,
        })
    }

    /// Whether the ACL is added or removed as at the source. Operators fence a promoted application there by revoking
    /// or denying its permissions, so only new grants follow for its groups and transactional ids.
    pub fn follows(&self, acl: &AclBinding, is_at_source: bool) -> bool {
        let AclPattern { resource, kind, name } = &acl.pattern;
        let is_allowed = || is_at_source && !is_denial(acl) || !concerns(acl, &self.moved);
        match resource {
            AclResourceType::Topic if covers(&acl.pattern, &self.topics.following) => true,
            AclResourceType::Topic => {
                !covers(&acl.pattern, &self.topics.promoted)
                    && !covers(&acl.pattern, &self.topics.own)
                    && self.covers_future_topic(&acl.pattern)
            }
            AclResourceType::Group => {
                (*kind == AclPatternType::Prefixed || name == ANY_NAME || self.group_names.matches(name))
                    && is_allowed()
            }
            AclResourceType::TransactionalId => is_allowed(),
            AclResourceType::Cluster | AclResourceType::DelegationToken | AclResourceType::User => false,
        }
    }

    /// Whether the ACL is for a topic that follows already.
    pub(crate) fn is_for_following_topic(&self, acl: &AclBinding) -> bool {
        covers(&acl.pattern, &self.topics.following)
    }

    /// Whether a local ACL serves nothing but mirrored applications, so that the source may remove it.
    pub(crate) fn is_exclusive(&self, acl: &AclBinding) -> bool {
        let is_shared = match acl.pattern.resource {
            AclResourceType::Topic => covers(&acl.pattern, &self.topics.own),
            _ => concerns(acl, &self.resident),
        };
        !is_shared && !self.is_needed_by_owner(acl)
    }

    /// Whether a failback makes a local ACL part of the last copy. A revocation also reaches the grants that these
    /// topics share with others.
    pub(crate) fn adopts(&self, acl: &AclBinding) -> bool {
        let is_grant_on_topics =
            !is_denial(acl) && self.is_for_following_topic(acl) && !self.is_needed_by_owner(acl);
        self.follows(acl, false) && (self.is_exclusive(acl) || is_grant_on_topics)
    }

    fn is_needed_by_owner(&self, acl: &AclBinding) -> bool {
        use Operation::*;
        let needed: &[Operation] = match acl.pattern.resource {
            AclResourceType::Topic => &[All, Create, Write, AlterConfigs, Delete],
            AclResourceType::Group => &[All, Read, AlterConfigs],
            _ => &[],
        };
        !is_denial(acl) && self.owners.contains(&acl.rule.principal) && needed.contains(&acl.rule.operation)
    }

    /// A prefix counts if a selected name that begins with it is found. Otherwise its ACL follows with the first topic.
    fn covers_future_topic(&self, AclPattern { kind, name, .. }: &AclPattern) -> bool {
        let is_selected = |name: &str| self.topic_names.matches(name) && !has_internal_name(name);
        if *kind == AclPatternType::Literal {
            return name == ANY_NAME || is_selected(name);
        }
        let endings = ["", "a", "0"].into_iter().chain(self.examples.iter().map(String::as_str));
        let examples = self.examples.iter().filter(|example| example.starts_with(name)).cloned();
        endings.map(|ending| format!("{name}{ending}")).chain(examples).any(|it| is_selected(&it))
    }
}

fn concerns(acl: &AclBinding, principals: &NameSet) -> bool {
    let principal = &acl.rule.principal;
    principals.contains(principal)
        || principals.contains(ANY_PRINCIPAL)
        || principal == ANY_PRINCIPAL && !principals.is_empty()
}
