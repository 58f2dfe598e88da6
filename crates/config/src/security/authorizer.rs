//! The settings of the authorizer.

use super::refused;
use crate::check::InvalidSetting;
use crate::layers::Layers;
use std::collections::BTreeSet;

const CLASS: &str = "authorizer.class.name";
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerSettings {
    /// Principals that may perform every operation, as `User:name`.
    pub super_users: BTreeSet<String>,
    /// Whether every client may use a resource without ACLs.
    pub allows_without_acl: bool,
}

impl AuthorizerSettings {
    /// `None` without an authorizer.
    pub(super) fn read(layers: &Layers) -> Result<Option<AuthorizerSettings>, InvalidSetting> {
        let value = |name: &str| layers.fixed.get(name).map_or("", |value| value.trim());
        match value(CLASS) {
            STANDARD => {}
            "" if !value(SUPER_USERS).is_empty() => {
                let why = format!(
                    "this setting has no effect without an authorizer, so every client would have all \
                     permissions: set {CLASS}={STANDARD}, or remove the setting"
                );
                return Err(refused(SUPER_USERS, why));
            }
            "" => return Ok(None),
            other => return Err(refused(CLASS, format!("{other} is not supported: expected {STANDARD}"))),
        }
        let super_users = value(SUPER_USERS).split(';').map(str::trim).filter(|user| !user.is_empty());
        let super_users: BTreeSet<String> = super_users.map(str::to_owned).collect();
        if let Some(user) = super_users.iter().find(|user| !user.contains(':')) {
            return Err(refused(
                SUPER_USERS,
                format!("{user:?} has no principal type: expected a semicolon-separated list of User:name"),
            ));
        }
        let allows_without_acl = match value(ALLOW_EVERYONE).to_lowercase().as_str() {
            "true" => true,
            "" | "false" => false,
            _ => return Err(refused(ALLOW_EVERYONE, "expected true or false")),
        };
        Ok(Some(AuthorizerSettings { super_users, allows_without_acl }))
    }
}
