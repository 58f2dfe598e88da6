//! The client settings that a mirror accepts, and the topic settings that it copies.

use config::security::{KerberosKeys, StoreSource, TokenLogin, TokenSource};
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
    /// None of them names a configuration provider, and only the token endpoint is a URL. The files in
    /// `sasl.jaas.config` are never opened.
    pub const KEYS: &[&str] = &[
        "bootstrap.servers",
        ClientConfig::KEYTAB,
        TokenLogin::TRUSTED,
        "sasl.jaas.config",
        "sasl.kerberos.service.name",
        "sasl.mechanism",
        "sasl.oauthbearer.client.credentials.client.id",
        "sasl.oauthbearer.client.credentials.client.secret",
        "sasl.oauthbearer.client.id",
        "sasl.oauthbearer.client.secret",
        "sasl.oauthbearer.extensions",
        "sasl.oauthbearer.header.urlencode",
        "sasl.oauthbearer.scope",
        TokenLogin::ENDPOINT,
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

    /// A broker would send the content of any of its files to the source, and call any service on its own machine.
    /// So it takes a token endpoint without TLS only from its `allowed` URLs. The error is a message.
    pub fn check_token_url(&self, allowed: &[String]) -> Result<(), String> {
        match self.0.get(TokenLogin::ENDPOINT).map(|url| url.trim()) {
            Some(url) if !url.starts_with("https://") && !allowed.iter().any(|it| it == url) => Err(format!(
                "the brokers would get tokens from their own machines: add the value of {} to \
                 drave.mirror.oauthbearer.allowed.urls on each broker, or use an https URL",
                TokenLogin::ENDPOINT
            )),
            _ => Ok(()),
        }
    }

    /// Inherits nothing from the broker's configuration. The error is a message.
    pub fn config(&self) -> Result<ClientConfig, String> {
        if let Some(key) = self.0.keys().find(|key| !Self::KEYS.contains(&key.as_str())) {
            return Err(format!("a mirror does not accept the client setting {key}"));
        }
        let config = ClientConfig::read(&self.0)?;
        if let Some(TokenSource::ClientCredentials { client, .. }) =
            config.security.token.as_ref().map(|it| &it.source)
            && client
                .trust_store
                .as_ref()
                .is_some_and(|store| !matches!(store.source, StoreSource::Text { .. }))
        {
            return Err(format!(
                "a mirror opens no trust store for its provider: set {}",
                TokenLogin::TRUSTED
            ));
        }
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
    fn a_source_reads_tokens_on_the_broker_only_where_that_is_allowed() {
        let allowed = ["file:///run/token".to_owned()];
        for (url, is_accepted) in [
            ("https://login.example.com/token", true),
            ("file:///run/token", true),
            ("file:///run/token/../secret", false),
            ("http://127.0.0.1:1/token", false),
        ] {
            assert_eq!(
                source(&[(TokenLogin::ENDPOINT, url)]).check_token_url(&allowed).is_ok(),
                is_accepted,
                "{url}"
            );
        }
        let module = r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=a
            clientSecret=b ssl.truststore.location="/etc/broker.p12";"#;
        let pairs = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "OAUTHBEARER"),
            (TokenLogin::ENDPOINT, "https://login.example.com/token"),
            ("sasl.jaas.config", module),
            (TokenLogin::TRUSTED, "certificates"),
        ];
        assert!(source(&pairs[..4]).config().is_err() && source(&pairs).config().is_ok());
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
