//! Secrets whose value says where the secret is. Any text is a valid secret, so these are only warnings.

use crate::broker::BrokerConfig;
use crate::layers::Overrides;
use crate::load::{is_password, with_resolved_secrets};
use crate::security::JAAS_FILE;

pub const BACKUP_KEY: &str = "drave.backup.encryption.key";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretMistake {
    /// `${provider:place}` without that provider, or `${VARIABLE}`.
    Reference,
    /// The path of a file instead of its content.
    Path,
}

impl BrokerConfig {
    /// The static settings with such a mistake, by name.
    pub fn secret_mistakes(&self) -> impl Iterator<Item = (&str, SecretMistake)> {
        self.layers.fixed.iter().filter_map(|(name, value)| Some((name.as_str(), mistake(name, value)?)))
    }

    /// The names of the dynamic passwords with a reference that no provider of this node resolves.
    pub fn unresolved_secrets(&self, dynamic: &Overrides) -> Vec<String> {
        // A provider's failure is a problem of its own: the settings are not applied.
        let resolved = with_resolved_secrets(&self.layers.fixed, dynamic).unwrap_or_default();
        let is_unresolved =
            |(name, value): &(String, String)| mistake(name, value) == Some(SecretMistake::Reference);
        resolved.into_iter().filter(is_unresolved).map(|(name, _)| name).collect()
    }
}

fn mistake(name: &str, value: &str) -> Option<SecretMistake> {
    if (is_password(name) || name == JAAS_FILE) && has_reference(value) {
        return Some(SecretMistake::Reference);
    }
    (name == BACKUP_KEY && is_path(value.trim())).then_some(SecretMistake::Path)
}

fn has_reference(value: &str) -> bool {
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let mut insides = value.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    insides.any(|inside| inside.split(':').next().is_some_and(is_name))
}

/// A key in Base64 can contain slashes too, but it has capitals and no punctuation.
fn is_path(value: &str) -> bool {
    const PUNCTUATION: [char; 5] = ['.', '_', '-', '~', ':'];
    let is_plain = value.chars().all(|c| c.is_alphanumeric() || c == '/' || PUNCTUATION.contains(&c));
    is_plain && value.contains('/') && (value.contains(PUNCTUATION) || !value.contains(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::SecretMistake::{Path, Reference};
    use super::*;

    #[test]
    fn references_and_paths_are_told_from_random_secrets() {
        let login = "listener.name.users.plain.sasl.jaas.config";
        for (name, value, expected) in [
            (BACKUP_KEY, "${file:/etc/drave/backup.properties:key}", Some(Reference)),
            (BACKUP_KEY, "${BACKUP_ENCRYPTION_KEY_OF_PRODUCTION}", Some(Reference)),
            (BACKUP_KEY, "/etc/drave/secrets/Backup-encryption.key", Some(Path)),
            (BACKUP_KEY, "/run/secrets/dravebackupencryptionkey", Some(Path)),
            (BACKUP_KEY, "/k3Jd8/Qm1Zx0aLp7VbN2sYt5RwE9uHc4GfI6oKq8TA=", None),
            (BACKUP_KEY, "/k3Jd8/Qm1Zx0aLp7VbN2sYt5RwE9uHc", None),
            (BACKUP_KEY, "0123456789abcdef0123456789abcdef", None),
            (login, "PlainLoginModule required user_al=\"${env:AL}\";", Some(Reference)),
            ("ssl.key.password", "a${%b}c${d", None),
            ("ssl.key.password", "/etc/drave/key.txt", None),
            ("broker.rack", "${env:ZONE}", None),
        ] {
            assert_eq!(mistake(name, value), expected, "{name}={value}");
        }
    }
}
