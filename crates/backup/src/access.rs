//! The static settings that decide access. A restore cannot apply them, so it compares them.

use config::security::{ClientAuth, ListenerSecurity};
use config::{BrokerConfig, Listener, Overrides, is_loopback};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const PRINCIPAL_RULES: &str = "ssl.principal.mapping.rules";

/// From where clients can connect without a login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum AnonymousReach {
    #[default]
    Nowhere,
    Loopback,
    Network,
}

/// Part of a backup's stored form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedAccess {
    has_authorizer: bool,
    allows_without_acl: bool,
    super_users: BTreeSet<String>,
    anonymous: AnonymousReach,
    principal_rules: BTreeSet<String>,
}

impl AnonymousReach {
    fn of(listener: &Listener, security: Option<&ListenerSecurity>) -> AnonymousReach {
        let (host, tls) = (&listener.address.host, security.and_then(|it| it.tls.as_ref()));
        if listener.protocol.has_sasl() || tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required) {
            AnonymousReach::Nowhere
        } else if is_loopback(host) {
            AnonymousReach::Loopback
        } else {
            AnonymousReach::Network
        }
    }
}

impl SavedAccess {
    pub fn of(config: &BrokerConfig) -> SavedAccess {
        let (security, none) = (&config.security, Overrides::new());
        let authorizer = security.authorizer.clone().unwrap_or_default();
        let listeners =
            config.listeners.iter().filter(|it| !config.controller_listener_names.contains(&it.name));
        let anonymous = listeners.map(|it| AnonymousReach::of(it, security.listeners.get(&it.name))).max();
        let mut rules = config.layers_with(&none, &none).fixed;
        rules.retain(|key, _| key.ends_with(PRINCIPAL_RULES));
        SavedAccess {
            has_authorizer: security.authorizer.is_some(),
            allows_without_acl: authorizer.allows_without_acl,
            super_users: authorizer.super_users,
            anonymous: anonymous.unwrap_or_default(),
            principal_rules: rules.into_values().collect(),
        }
    }

    /// Whether the cluster limits the access to a topic with or without ACLs.
    pub fn protects(&self, has_acls: bool) -> bool {
        self.has_authorizer && (has_acls || !self.allows_without_acl)
    }

    /// A warning for each setting that may permit more here. Format 1 has no `original`.
    pub fn compare(&self, original: Option<&SavedAccess>, has_acls: bool) -> Vec<String> {
        let mut warnings = vec![];
        if !self.has_authorizer && (has_acls || original.is_some_and(|it| it.has_authorizer)) {
            warnings.push(
                "this cluster does not enforce the original's ACLs, so every user can read and change all restored \
                 data: start the nodes with authorizer.class.name and super.users"
                    .to_owned(),
            );
        }
        if self.allows_without_acl
            && original.map_or(has_acls, |it| it.has_authorizer && !it.allows_without_acl)
        {
            warnings.push(
                "allow.everyone.if.no.acl.found=true opens restored topics and groups without ACLs to every user: \
                 remove it unless that is intended"
                    .to_owned(),
            );
        }
        let Some(original) = original else { return warnings };
        if self.anonymous > original.anonymous {
            warnings.push(
                "clients that the original did not admit can connect here without a login: check listeners and \
                 ssl.client.auth"
                    .to_owned(),
            );
        }
        if original.has_authorizer {
            let added = self.super_users.difference(&original.super_users);
            warnings.extend(
                added.map(|user| format!("{user} is in super.users here, but was not in the original")),
            );
            if self.principal_rules != original.principal_rules {
                warnings.push(format!(
                    "{PRINCIPAL_RULES} differs from the original, so ACLs may match other clients"
                ));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_more_permissive_setting_is_named() {
        let strict = || SavedAccess { has_authorizer: true, ..SavedAccess::default() };
        for (open, setting) in [
            (SavedAccess::default(), "authorizer.class.name"),
            (SavedAccess { allows_without_acl: true, ..strict() }, "allow.everyone"),
            (SavedAccess { super_users: ["User:eve".to_owned()].into(), ..strict() }, "User:eve"),
            (SavedAccess { anonymous: AnonymousReach::Loopback, ..strict() }, "listeners"),
        ] {
            assert!(open.compare(Some(&strict()), false).concat().contains(setting), "{setting}");
            assert!(strict().compare(Some(&open), true).is_empty(), "{setting}");
        }
    }

    #[test]
    fn the_acls_of_an_old_backup_show_that_it_needs_an_authorizer() {
        assert_eq!(
            [false, true].map(|has_acls| SavedAccess::default().compare(None, has_acls).len()),
            [0, 1]
        );
    }
}
