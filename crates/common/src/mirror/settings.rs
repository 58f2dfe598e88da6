//! The client settings that a mirror accepts, and the topic settings that it copies.

use config::security::KerberosKeys;
use config::{ClientConfig, MirrorRule, Overrides, Scope, keys, validate};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The client properties for the source cluster, with its credentials.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct MirrorSource(pub Overrides);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicSettingRule {
    /// Copied if the source topic overrides it.
    Copied,
    /// Copied even if it is a default of the source: it decides which records a topic keeps.
    Essential,
    /// It depends on the cluster.
    Local,
    Unsupported,
}

impl MirrorSource {
    /// None of them names a URL or a configuration provider. The files in `sasl.jaas.config` are never opened.
    pub const KEYS: &[&str] = &[
        "bootstrap.servers",
        ClientConfig::KEYTAB,
        "sasl.jaas.config",
        "sasl.kerberos.service.name",
        "sasl.mechanism",
        "security.protocol",
        "ssl.cipher.suites",
        "ssl.enabled.protocols",
        "ssl.endpoint.identification.algorithm",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.truststore.certificates",
    ];

    pub fn bootstrap(&self) -> &str {
        self.0.get("bootstrap.servers").map_or("", String::as_str)
    }

    /// Inherits nothing from the broker's configuration. The error is a message.
    pub fn config(&self) -> Result<ClientConfig, String> {
        if let Some(key) = self.0.keys().find(|key| !Self::KEYS.contains(&key.as_str())) {
            return Err(format!("a mirror does not accept the client setting {key}"));
        }
        let config = ClientConfig::read(&self.0)?;
        // Any other keytab or ticket cache would be the broker's own.
        match config.security.kerberos.as_ref().map(|login| (&login.keys, &login.principal)) {
            None | Some((KerberosKeys::KeytabContent(_), Some(_))) => Ok(config),
            Some(_) => {
                Err("a mirror requires a keytab of its own for GSSAPI: set useKeyTab=true, keyTab and \
                            principal in the sasl.jaas.config of --from-config"
                    .into())
            }
        }
    }
}

impl fmt::Debug for MirrorSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MirrorSource").field(&self.bootstrap()).finish_non_exhaustive()
    }
}

impl TopicSettingRule {
    pub const ESSENTIAL: &[&str] = keys::ESSENTIAL;

    pub fn of(key: &str, value: &str) -> TopicSettingRule {
        match keys::mirror_rule(key) {
            Some(MirrorRule::Local) => TopicSettingRule::Local,
            _ if validate(Scope::Topic, key, value).is_err() => TopicSettingRule::Unsupported,
            Some(MirrorRule::Essential) => TopicSettingRule::Essential,
            Some(MirrorRule::Copied) => TopicSettingRule::Copied,
            None => TopicSettingRule::Unsupported,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(pairs: &[(&str, &str)]) -> MirrorSource {
        MirrorSource(pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect())
    }

    #[test]
    fn a_source_cannot_name_files_or_providers() {
        for key in ["ssl.keystore.location", "ssl.truststore.location", "config.providers"] {
            assert!(source(&[(key, "a")]).config().unwrap_err().contains(key));
        }
    }

    #[test]
    fn a_source_cannot_use_the_keytab_or_the_tickets_of_the_broker() {
        let module = |options| format!("com.sun.security.auth.module.Krb5LoginModule required {options};");
        let keytab = module(r#"useKeyTab=true keyTab="/etc/broker.keytab" principal="kafka/a""#);
        let keys = |jaas: &str, content: &str| {
            let pairs = [
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.kerberos.service.name", "kafka"),
                ("sasl.jaas.config", jaas),
                (ClientConfig::KEYTAB, content),
            ];
            source(&pairs).config().map(|config| config.security.kerberos.unwrap().keys)
        };
        for (jaas, content) in [(&*keytab, ""), (&*module("useTicketCache=true"), ""), ("", ""), ("", "BQI=")]
        {
            assert!(keys(jaas, content).unwrap_err().contains("a keytab of its own"), "{jaas}");
        }
        assert!(matches!(keys(&keytab, "BQI="), Ok(KerberosKeys::KeytabContent(_))));
    }

    #[test]
    fn credentials_are_taken_literally_and_never_printed() {
        let module = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="${env:HOME}" password="secret";"#;
        let pairs = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", module),
        ];
        assert!(source(&pairs[..2]).config().is_err());
        assert_eq!(source(&pairs).config().unwrap().security.login.unwrap().user, "${env:HOME}");
        assert!(!format!("{:?}", source(&pairs)).contains("secret"));
    }
}
