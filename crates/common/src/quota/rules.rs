//! The quotas of a cluster, by the clients to which they apply.

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The rate that a quota limits. The order of variants is part of the format of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKind {
    /// Bytes of Produce requests per second.
    ProducerBytes,
    /// Bytes of Fetch responses per second.
    ConsumerBytes,
    /// The share of one thread's time, in percent.
    RequestTime,
    /// Partitions that are created or deleted per second.
    ControllerMutations,
    /// New connections from one address per second.
    Connections,
}

/// A user, client id or address to which a quota applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EntityName {
    /// Each one without a quota of its own.
    Default,
    Named(String),
}

/// The clients to which a quota applies. The order of variants is part of the format of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaEntity {
    /// At least one of the two is set.
    Client {
        user: Option<EntityName>,
        client_id: Option<EntityName>,
    },
    Ip(EntityName),
}

/// The clients that share a quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum QuotaShare {
    Client { kind: QuotaKind, user: Option<String>, client_id: Option<String> },
    Ip(IpAddr),
}

impl QuotaShare {
    pub fn kind(&self) -> QuotaKind {
        match self {
            QuotaShare::Client { kind, .. } => *kind,
            QuotaShare::Ip(_) => QuotaKind::Connections,
        }
    }
}

/// All quotas. Clones share their unchanged parts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuotaRules(RedBlackTreeMapSync<QuotaEntity, Arc<BTreeMap<QuotaKind, f64>>>);

impl QuotaKind {
    pub const ALL: [QuotaKind; 5] = [
        QuotaKind::ProducerBytes,
        QuotaKind::ConsumerBytes,
        QuotaKind::RequestTime,
        QuotaKind::ControllerMutations,
        QuotaKind::Connections,
    ];

    /// The name of the configuration key.
    pub fn name(self) -> &'static str {
        match self {
            QuotaKind::ProducerBytes => "producer_byte_rate",
            QuotaKind::ConsumerBytes => "consumer_byte_rate",
            QuotaKind::RequestTime => "request_percentage",
            QuotaKind::ControllerMutations => "controller_mutation_rate",
            QuotaKind::Connections => "connection_creation_rate",
        }
    }

    pub fn by_name(name: &str) -> Option<QuotaKind> {
        QuotaKind::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether the rate is a whole number.
    pub fn is_whole(self) -> bool {
        !matches!(self, QuotaKind::RequestTime | QuotaKind::ControllerMutations)
    }
}

impl EntityName {
    fn named(name: &str) -> EntityName {
        EntityName::Named(name.to_owned())
    }
}

impl QuotaEntity {
    /// Whether the entity can have a quota of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        matches!(self, QuotaEntity::Ip(_)) == (kind == QuotaKind::Connections)
    }
}

impl QuotaRules {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKind, f64>)> {
        self.0.iter().map(|(entity, quotas)| (entity, &**quotas))
    }

    pub fn get(&self, entity: &QuotaEntity, kind: QuotaKind) -> Option<f64> {
        self.0.get(entity)?.get(&kind).copied()
    }

    pub fn set(&mut self, entity: &QuotaEntity, kind: QuotaKind, rate: f64) {
        let mut quotas = self.0.get(entity).map_or_else(BTreeMap::new, |known| (**known).clone());
        quotas.insert(kind, rate);
        self.0.insert_mut(entity.clone(), Arc::new(quotas));
    }

    pub fn remove(&mut self, entity: &QuotaEntity, kind: QuotaKind) {
        let Some(known) = self.0.get(entity) else { return };
        let mut quotas = (**known).clone();
        quotas.remove(&kind);
        if quotas.is_empty() {
            _ = self.0.remove_mut(entity)
        } else {
            self.0.insert_mut(entity.clone(), Arc::new(quotas))
        }
    }

    /// The quota of a client, and the clients that share it: all clients of a user, unless the quota is for client ids.
    pub(super) fn of_client(
        &self,
        kind: QuotaKind,
        user: &str,
        client_id: &str,
    ) -> Option<(QuotaShare, f64)> {
        let by_user = EntityName::named(user);
        let by_id = EntityName::named(client_id);
        let any_user = EntityName::Default;
        let any_id = EntityName::Default;
        // The first quota that is set applies.
        let candidates = [
            (Some(&by_user), Some(&by_id)),
            (Some(&by_user), Some(&any_id)),
            (Some(&by_user), None),
            (Some(&any_user), Some(&by_id)),
            (Some(&any_user), Some(&any_id)),
            (Some(&any_user), None),
            (None, Some(&by_id)),
            (None, Some(&any_id)),
        ];
        candidates.into_iter().find_map(|(of_user, of_id)| {
            let entity = QuotaEntity::Client { user: of_user.cloned(), client_id: of_id.cloned() };
            let share = QuotaShare::Client {
                kind,
                user: of_user.map(|_| user.to_owned()),
                client_id: of_id.map(|_| client_id.to_owned()),
            };
            Some((share, self.get(&entity, kind)?))
        })
    }

    /// The number of connections that an address may open per second.
    pub(super) fn of_address(&self, address: IpAddr) -> Option<f64> {
        let quota = |name| self.get(&QuotaEntity::Ip(name), QuotaKind::Connections);
        quota(EntityName::Named(address.to_string())).or_else(|| quota(EntityName::Default))
    }

    /// The quota that the members of a share have now.
    pub(super) fn of_share(&self, share: &QuotaShare) -> Option<f64> {
        match share {
            QuotaShare::Ip(address) => self.of_address(*address),
            QuotaShare::Client { kind, user, client_id } => {
                let user = user.as_deref();
                let client_id = client_id.as_deref();
                let found = self.of_client(*kind, user.unwrap_or_default(), client_id.unwrap_or_default());
                found.filter(|(found, _)| found == share).map(|(_, rate)| rate)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `alice app`, where `*` is the default and `-` stands for no restriction.
    fn entity(text: &str) -> QuotaEntity {
        let (user, client_id) = text.split_once(' ').unwrap();
        let name = |text: &str| match text {
            "-" => None,
            "*" => Some(EntityName::Default),
            name => Some(EntityName::named(name)),
        };
        QuotaEntity::Client { user: name(user), client_id: name(client_id) }
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let order = ["alice app", "alice *", "alice -", "* app", "* *", "* -", "- app", "- *"];
        let kind = QuotaKind::ProducerBytes;
        for first in 0..order.len() {
            let mut rules = QuotaRules::default();
            for (rate, text) in order.iter().enumerate().skip(first) {
                rules.set(&entity(text), kind, rate as f64);
            }
            let (share, rate) = rules.of_client(kind, "alice", "app").unwrap();
            assert_eq!(rate, first as f64, "{}", order[first]);
            let QuotaShare::Client { user, client_id, .. } = &share else { panic!("{share:?}") };
            let shared = [user.as_deref(), client_id.as_deref()].map(|name| name.unwrap_or("-")).join(" ");
            let expected = order[first].replacen('*', "alice", usize::from(order[first].starts_with('*')));
            assert_eq!(shared, expected.replace('*', "app"));
            assert_eq!(rules.of_client(QuotaKind::ConsumerBytes, "alice", "app"), None);
        }
    }

    #[test]
    fn an_address_without_a_quota_has_the_default() {
        let mut rules = QuotaRules::default();
        let limited = IpAddr::from([10, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 2]);
        assert_eq!(rules.of_address(limited), None);
        rules.set(&QuotaEntity::Ip(EntityName::Default), QuotaKind::Connections, 5.0);
        rules.set(&QuotaEntity::Ip(EntityName::named("10.0.0.1")), QuotaKind::Connections, 7.0);
        assert_eq!((rules.of_address(limited), rules.of_address(other)), (Some(7.0), Some(5.0)));
        rules.remove(&QuotaEntity::Ip(EntityName::named("10.0.0.1")), QuotaKind::Connections);
        assert_eq!(rules.of_address(limited), Some(5.0));
    }
}
