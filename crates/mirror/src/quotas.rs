//! Compares the client quotas of both clusters. They are not mirrored, so every difference is a warning.

use super::compare::{Differences, unless_outage};
use super::{Mirror, MirrorResult, item_error};
use client::{AclOperation, ClusterClient, OwnerName, QuotaOwner};
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorDifference};
use common::problems::abridged;
use common::quota::{EntityName, QuotaEntity};
use std::collections::BTreeSet;

/// A label for each rate of each entity. The error is the reason why they are unknown.
pub(super) struct QuotaState(Result<BTreeSet<String>, String>);

impl QuotaState {
    pub(crate) async fn of_source(source: &mut ClusterClient) -> MirrorResult<Self> {
        // A mirror does not require the permission, and each attempt would add a denial to the source's log.
        if !unless_outage(source.may_on_cluster(AclOperation::DescribeConfigs).await)?.unwrap_or(true) {
            return Ok(QuotaState(Err("the source hides them".into())));
        }
        let listed = unless_outage(source.all_quotas().await)?;
        let listed = listed.map_err(|error| item_error(&error, "cluster's DescribeConfigs"));
        Ok(QuotaState(listed.map(|listed| {
            let labels =
                listed.iter().flat_map(|it| it.rates.iter().map(|(key, rate)| label(&it.owner, key, *rate)));
            labels.collect()
        })))
    }

    pub(crate) fn of_local(mirror: &Mirror) -> Self {
        let image = mirror.image();
        let labels = image.quotas.iter().flat_map(|(entity, rates)| {
            rates.iter().map(move |(kind, rate)| label(&owner(entity), kind.name(), *rate))
        });
        QuotaState(Ok(labels.collect()))
    }

    pub fn compare(source: &Self, local: &Self, found: &mut Differences) {
        let mut warn = |detail: String| {
            let (effect, kind) = (DifferenceEffect::Warning, DifferenceKind::Quota);
            found.push(MirrorDifference::new(effect, kind, "quotas", detail));
        };
        let (theirs, own) = match (&source.0, &local.0) {
            (Ok(theirs), Ok(own)) => (theirs, own),
            (Err(why), _) | (_, Err(why)) => {
                return warn(format!("they are not mirrored, and cannot be compared: {why}"));
            }
        };
        for (cluster, with, without) in [("the source", theirs, own), ("this cluster", own, theirs)] {
            let labels = Vec::from_iter(with.difference(without).cloned());
            if !labels.is_empty() {
                warn(format!("only {cluster} has {}; align them with drave quota", abridged(&labels)));
            }
        }
    }
}

fn owner(entity: &QuotaEntity) -> Vec<OwnerName> {
    let names = match entity {
        QuotaEntity::Ip(name) => vec![(QuotaOwner::Ip, Some(name))],
        QuotaEntity::Client { user, client_id } => {
            vec![(QuotaOwner::User, user.as_ref()), (QuotaOwner::ClientId, client_id.as_ref())]
        }
    };
    let present = names.into_iter().filter_map(|(kind, name)| match name? {
        EntityName::Default => Some((kind, None)),
        EntityName::Named(name) => Some((kind, Some(name.clone()))),
    });
    present.collect()
}

fn label(owner: &[OwnerName], key: &str, rate: f64) -> String {
    let names = owner.iter().map(|(kind, name)| match name {
        Some(name) => format!("{} {name}", kind.name()),
        None => format!("the default {}", kind.name()),
    });
    format!("{key}={rate} for {}", Vec::from_iter(names).join(" with "))
}
