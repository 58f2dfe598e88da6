//! Compares the ACLs of both clusters, and their SCRAM users.

use super::scope::{AclScope, NameSet, covers};
use super::{Acls, binding, is_denial, last_copy, merge_acl};
use crate::compare::{ComparisonScope, Differences, unless_outage};
use crate::merge::MergeStep;
use crate::topics::awaits_failback;
use crate::{Mirror, MirrorResult, item_error};
use client::{AclOperation, ClusterClient};
use common::mirror::DifferenceEffect::*;
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorDifference};
use common::problems::abridged;
use common::types::ErrorCode;
use host::acls::describe;
use metadata::change::AclBinding;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct AccessState {
    /// `None` without an authorizer. The error is the reason why they are unknown.
    pub(super) acls: Result<Option<Acls>, String>,
    /// The SCRAM users. `None` if they are unknown.
    pub(super) users: Option<NameSet>,
    /// Here, if the mirror copies ACLs: its scope and the last copy.
    pub(super) copy: Option<(AclScope, Acls)>,
}

impl AccessState {
    pub(crate) async fn of_source(
        _mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> MirrorResult<Self> {
        // Without --acls the permission is not required, and each attempt would add a denial to the source's log.
        if !scope.options.copies_acls
            && !unless_outage(source.may_on_cluster(AclOperation::Describe).await)?.unwrap_or(true)
        {
            return Ok(AccessState { acls: Err("the source hides them".into()), users: None, copy: None });
        }
        let acls = match unless_outage(source.acls().await)? {
            Ok(acls) => Ok(Some(acls.into_iter().filter_map(binding).collect())),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            Err(error) => Err(item_error(&error, "cluster's Describe")),
        };
        let users = match acls {
            Ok(_) => unless_outage(source.scram_users(None).await)?.ok(),
            Err(_) => None,
        };
        Ok(AccessState {
            acls,
            users: users.map(|all| all.into_iter().map(|it| it.name).collect()),
            copy: None,
        })
    }

    pub(crate) async fn of_local(mirror: &Mirror, scope: &ComparisonScope) -> MirrorResult<Self> {
        let image = mirror.image();
        let (acls, mut copy) = (BTreeSet::from_iter(image.acls.iter()), None);
        if scope.options.copies_acls {
            let own = AclScope::of(mirror, &scope.options, scope.topics.keys().cloned().collect(), &acls)?;
            let mut last = last_copy(&image, &mirror.name);
            if scope.topics.keys().any(|name| awaits_failback(&image, &mirror.name, name)) {
                last.retain(|acl| acls.contains(acl));
                last.extend(acls.iter().filter(|acl| own.adopts(acl)).cloned());
            }
            copy = Some((own, last));
        }
        let acls = Ok(mirror.services.broker.config.security.authorizer.as_ref().map(|_| acls));
        Ok(AccessState { acls, users: Some(image.users.names().cloned().collect()), copy })
    }

    pub fn compare(source: &Self, local: &Self, scope: &ComparisonScope, found: &mut Differences) {
        found.extend(AccessState::differences(source, local, &scope.topics.keys().cloned().collect()));
    }

    pub(super) fn differences(source: &Self, local: &Self, topics: &NameSet) -> Differences {
        let mut found = AccessState::acl_differences(source, local, topics);
        found.extend(missing_users(source, local));
        found
    }

    fn acl_differences(source: &Self, local: &Self, topics: &NameSet) -> Differences {
        let AccessState { acls, users: _, copy } = local;
        let (effect, detail) = match (&source.acls, acls.as_ref().ok().and_then(Option::as_ref), copy) {
            (Ok(Some(theirs)), Some(own), Some((scope, last))) => {
                return AclComparison { source: theirs, local: own, last, scope, topics }.differences();
            }
            (Ok(None), None, _) => return vec![],
            (Ok(Some(_)), None, _) => (
                if copy.is_some() { ExposesRecords } else { Warning },
                "the source enforces ACLs, but the target has no authorizer; set its authorizer.class.name".into(),
            ),
            (Ok(None), Some(_), _) => (
                if copy.is_some() { ChangesBehaviour } else { Warning },
                "the target enforces ACLs, but the source has no authorizer; check that the clients have ACLs at the target".into(),
            ),
            (Err(why), _, Some(_)) => (Warning, format!("they cannot be compared: {why}")),
            (_, _, None) => (Warning, "they are not mirrored; use --acls, or add them at the target".into()),
        };
        vec![MirrorDifference::new(effect, DifferenceKind::Acl, "ACLs", detail)]
    }
}

struct AclComparison<'a> {
    source: &'a Acls,
    local: &'a Acls,
    last: &'a Acls,
    scope: &'a AclScope,
    /// The compared topics.
    topics: &'a NameSet,
}

impl AclComparison<'_> {
    fn differences(&self) -> Differences {
        let mut found = BTreeMap::<_, Vec<&AclBinding>>::new();
        for acl in self.source.symmetric_difference(self.local) {
            if let Some(verdict) = self.judge(acl) {
                found.entry(verdict).or_default().push(acl);
            }
        }
        let line = |((effect, what, is_lag), acls): ((DifferenceEffect, &str, bool), Vec<&AclBinding>)| {
            let principals =
                Vec::from_iter(BTreeSet::from_iter(acls.iter().map(|acl| acl.rule.principal.clone())));
            let detail = format!("{what}: {}", abridged(&Vec::from_iter(acls.into_iter().map(describe))));
            MirrorDifference::new(effect, DifferenceKind::Acl, abridged(&principals), detail).lag_if(is_lag)
        };
        found.into_iter().map(line).collect()
    }

    /// For an ACL that only one cluster has: the effect, its description, and whether it is lag.
    fn judge(&self, acl: &AclBinding) -> Option<(DifferenceEffect, &'static str, bool)> {
        let (is_at_source, is_compared) = (self.source.contains(acl), covers(&acl.pattern, self.topics));
        if self.scope.is_for_following_topic(acl) && !is_compared {
            return None;
        }
        if !self.scope.follows(acl, is_at_source) {
            let what =
                "only the source has these, which concern the cluster, other topics or promoted applications";
            return is_at_source.then_some((Warning, what, false));
        }
        let is_lag = merge_acl(acl, self.source, self.local, self.last) == MergeStep::Follow;
        Some(match (is_at_source, is_lag) {
            (true, _) if is_denial(acl) => (ExposesRecords, "only the source has", is_lag),
            (true, true) => (ChangesBehaviour, "only the source has", true),
            (true, false) => (ChangesBehaviour, "deleted at the target, but not at the source", false),
            (false, true) if is_compared && !is_denial(acl) => {
                (ExposesRecords, "only this cluster has", true)
            }
            (false, true) => (ChangesBehaviour, "only this cluster has", true),
            (false, false) => {
                (Warning, "added at the target, and kept although the source lacks them", false)
            }
        })
    }
}

/// Lists all users, because a super user needs no ACL, and nobody does without an authorizer.
fn missing_users(source: &AccessState, local: &AccessState) -> Option<MirrorDifference> {
    let warning =
        |subject: &str, detail: &str| MirrorDifference::new(Warning, DifferenceKind::User, subject, detail);
    let (Some(theirs), Some(own)) = (&source.users, &local.users) else {
        return Some(warning(
            "users",
            "the source does not list its SCRAM users, and users are not mirrored",
        ));
    };
    let missing = Vec::from_iter(theirs.difference(own).cloned());
    let detail = "only the source has SCRAM credentials for this user, who cannot log in at the target; run drave user set";
    (!missing.is_empty()).then(|| warning(&abridged(&missing), detail))
}
