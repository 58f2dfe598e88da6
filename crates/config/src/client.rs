//! The configuration of a client, with the keys of `client.properties`.

use super::layers::{Layers, Overrides};
use super::listeners::{HostPort, SecurityProtocol};
use super::security::{
    KerberosKeys, Mechanism, PeerSecurity, Secret, StoreSource, TokenLogin, client_module,
};
use super::sources::{self, Providers, Setting};
use std::collections::BTreeMap;
use std::path::Path;

/// The settings are read as those of a listener with this name. Messages do not show it.
const LISTENER: &str = "CLIENT";
const PREFIX: &str = "listener.name.client.";
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const BOOTSTRAP: &str = "bootstrap.servers";
const JAAS: &str = "sasl.jaas.config";
const TRUST_STORE: &str = "ssl.truststore.location";
/// Keys whose values are files.
const FILES: &[&str] = &[
    "ssl.keystore.location",
    TRUST_STORE,
    "schema.registry.ssl.truststore.location",
    TokenLogin::TRUSTED_FILE,
];
/// The key of librdkafka for the same file.
const OTHER_TRUST_STORE: &str = "ssl.ca.location";
/// Keys of librdkafka, and those of Java clients for the same settings.
const OF_LIBRDKAFKA: &[(&str, &str)] =
    &[("sasl.username", "sasl.jaas.config"), ("sasl.password", "sasl.jaas.config")];
/// The authorities that the system trusts, by distribution.
const SYSTEM_AUTHORITIES: &[&str] =
    &["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientConfig {
    /// `bootstrap.servers`
    pub bootstrap: Vec<HostPort>,
    pub security: PeerSecurity,
}

impl ClientConfig {
    /// The content of a keytab in Base64, which replaces the file that `sasl.jaas.config` names.
    pub const KEYTAB: &str = "drave.sasl.kerberos.keytab";

    /// Reads a properties file. The error is a message.
    pub fn from_file(path: &Path) -> Result<ClientConfig, String> {
        ClientConfig::read(&ClientConfig::properties(path)?)
            .map_err(|why| format!("{}: {why}", path.display()))
    }

    /// The settings in a properties file by key. Its values may name configuration providers. As in Kafka, the JAAS
    /// file in `KAFKA_OPTS` stands in for a missing `sasl.jaas.config`.
    pub fn properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
        let settings = settings(path)?;
        let variables: Vec<(String, String)> = std::env::vars_os()
            .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
            .collect();
        let providers = Providers::new(&settings, &variables).map_err(|wrong| wrong.join("\n"))?;
        let resolved =
            settings.values().map(|setting| Ok((setting.key.clone(), providers.resolve(setting)?)));
        let mut properties = resolved.collect::<Result<Overrides, String>>()?;
        let protocol =
            properties.get("security.protocol").and_then(|name| SecurityProtocol::by_name(name.trim()));
        if protocol.is_some_and(|protocol| protocol.has_sasl())
            && !properties.contains_key(JAAS)
            && let Some(file) = sources::jaas_file(&variables)?
        {
            properties.extend(client_module(&file.value)?.map(|module| (JAAS.to_owned(), module)));
        }
        Ok(properties)
    }

    /// The content of a properties file in a form that is valid in any working directory. `addresses` replaces its
    /// `bootstrap.servers`.
    pub fn portable(path: Option<&Path>, addresses: Option<&str>) -> Result<String, String> {
        let settings = path.map(settings).transpose()?.unwrap_or_default();
        let mut properties: Overrides =
            settings.into_values().map(|setting| (setting.key, setting.value)).collect();
        for key in FILES {
            if let Some(file) = properties
                .get_mut(*key)
                .filter(|file| !["", "probe"].contains(&file.trim()) && !file.contains("${"))
            {
                let absolute = std::path::absolute(file.trim());
                *file = absolute.map_err(|error| format!("{key}: {error}"))?.to_string_lossy().into();
            }
        }
        let in_module = relative_login_file(&properties);
        let provided = properties.iter().find_map(|(key, value)| Some((key.as_str(), relative_path(value)?)));
        if let Some((key, path)) = provided.or(in_module.as_deref().map(|path| (JAAS, path))) {
            return Err(format!(
                "{key}: {path} must be an absolute path, because a context can be used from any directory"
            ));
        }
        if let Some(addresses) = addresses {
            properties.insert(BOOTSTRAP.into(), addresses.into());
        }
        Ok(sources::to_file(properties.iter().map(|(key, value)| (key.as_str(), value.as_str()))))
    }

    /// The error is a message.
    pub fn read(properties: &Overrides) -> Result<ClientConfig, String> {
        let value =
            |key: &str| properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
        let protocol = value("security.protocol").unwrap_or("PLAINTEXT");
        let protocol = SecurityProtocol::by_name(protocol)
            .ok_or("security.protocol: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")?;
        if value(OTHER_TRUST_STORE).is_some() && value(TRUST_STORE).is_none() {
            return Err(format!(
                "{OTHER_TRUST_STORE} is a librdkafka setting: set {TRUST_STORE}, its Java client equivalent"
            ));
        }
        let mechanism = value("sasl.mechanism").or(value("sasl.mechanisms")).unwrap_or("GSSAPI");
        let has_token = protocol.has_sasl() && mechanism == Mechanism::OauthBearer.name();
        // The settings of a listener cover the logins of nodes, which use no tokens.
        let protocol = match (has_token, protocol.has_tls()) {
            (true, true) => SecurityProtocol::Ssl,
            (true, false) => SecurityProtocol::Plaintext,
            (false, _) => protocol,
        };
        let is_security = |key: &&String| key.starts_with("ssl.") || key.starts_with("sasl.");
        let mut fixed: Overrides =
            properties.keys().filter(is_security).map(|key| (key.clone(), properties[key].clone())).collect();
        fixed.insert(MECHANISM.into(), mechanism.into());
        if let Some(module) = value(JAAS) {
            fixed.insert(format!("{PREFIX}{}.sasl.jaas.config", mechanism.to_lowercase()), module.into());
        }
        if value(TRUST_STORE).or(value("ssl.truststore.certificates")).is_none()
            && let Some(system) = SYSTEM_AUTHORITIES.iter().find(|path| Path::new(path).is_file())
        {
            fixed.insert(TRUST_STORE.into(), (*system).into());
        }
        let layers = Layers { fixed, ..Layers::default() };
        let mut security =
            PeerSecurity::of_client(&layers, LISTENER, protocol, MECHANISM).map_err(|error| {
                let is_misnamed =
                    |(other, own): &&(&str, &str)| value(other).is_some() && value(own).is_none();
                if let Some((other, own)) = OF_LIBRDKAFKA.iter().find(is_misnamed) {
                    return format!("{other} is a librdkafka setting: set {own}, its Java client equivalent");
                }
                let own = format!("{PREFIX}{}.", mechanism.to_lowercase());
                error.to_string().replace(&own, "").replace(PREFIX, "").replace(MECHANISM, "sasl.mechanism")
            })?;
        if let (Some(login), Some(content)) = (&mut security.kerberos, value(Self::KEYTAB)) {
            login.keys = KerberosKeys::KeytabContent(Secret::new(content));
        }
        security.token = has_token.then(|| TokenLogin::read(properties).map(Box::new)).transpose()?;
        Ok(ClientConfig { bootstrap: ClientConfig::addresses(value(BOOTSTRAP).unwrap_or(""))?, security })
    }

    /// Parses `bootstrap.servers`.
    pub fn addresses(text: &str) -> Result<Vec<HostPort>, String> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let address = |item: &str| {
            let parsed = HostPort::parse_bootstrap(item).filter(|address| !address.host.is_empty());
            parsed.ok_or_else(|| format!("{item}: expected host:port"))
        };
        items.map(address).collect()
    }
}

/// The first placeholder with a relative path in a value, such as `${file:secrets.properties:password}`.
fn relative_path(value: &str) -> Option<&str> {
    let placeholders = value.split("${").skip(1).filter_map(|rest| rest.split('}').next());
    placeholders.into_iter().find(|placeholder| {
        let path = placeholder.split(':').nth(1).filter(|_| placeholder.matches(':').count() == 2);
        path.is_some_and(|path| !path.is_empty() && !path.starts_with('/'))
    })
}

/// The keytab or the provider's trust store in `sasl.jaas.config`, if it is used and its path is relative.
fn relative_login_file(properties: &Overrides) -> Option<String> {
    let security = ClientConfig::read(properties).ok()?.security;
    let path = match security.kerberos.map(|login| login.keys) {
        Some(KerberosKeys::Keytab(path)) => path,
        _ => match &security.token?.client()?.trust_store.as_ref()?.source {
            StoreSource::File(path) => path.to_string_lossy().into_owned(),
            _ => return None,
        },
    };
    (!path.starts_with(['/', '$'])).then_some(path)
}

/// The settings of a file by key. The last one of a key takes effect.
fn settings(path: &Path) -> Result<BTreeMap<String, Setting>, String> {
    let content = crate::read_limited(path, crate::load::MAX_FILE_LEN)
        .map_err(|error| format!("{}: {error}", path.display()))?;
    let settings = sources::from_file(path, &content)?;
    Ok(settings.into_iter().map(|setting| (setting.key.clone(), setting)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[(&str, &str)]) -> Result<ClientConfig, String> {
        ClientConfig::read(&lines.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
    }

    #[test]
    fn an_endless_file_is_refused_with_its_limit() {
        assert!(
            settings(Path::new("/dev/zero")).is_err_and(|why| why.contains("larger than 16777216 bytes"))
        );
    }

    #[test]
    fn a_protocol_before_an_address_is_ignored() {
        let plain = ClientConfig::addresses("a:1,[::1]:2").unwrap();
        assert_eq!(ClientConfig::addresses("PLAINTEXT://a:1, sasl_ssl://[::1]:2"), Ok(plain));
        for wrong in ["SSL://:1", "SSL://a", "a:1 SSL://b:2"] {
            assert!(ClientConfig::addresses(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_keys_of_java_clients_are_read() {
        let module =
            r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="al" password="a";"#;
        let config = read(&[
            ("bootstrap.servers", "a:1, b:2"),
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", "SCRAM-SHA-256"),
            ("sasl.jaas.config", module),
            ("ssl.truststore.location", "/ca.pem"),
        ]);
        let config = config.unwrap();
        assert_eq!(config.bootstrap.len(), 2);
        assert_eq!(config.security.login.unwrap().user, "al");
        assert!(config.security.tls.unwrap().checks_host_names);
        assert_eq!(
            read(&[]).unwrap(),
            ClientConfig {
                security: PeerSecurity { listener: LISTENER.into(), ..Default::default() },
                ..Default::default()
            }
        );
    }

    #[test]
    fn kerberos_keys_come_from_a_keytab_or_a_ticket_cache() {
        let keys = |options: &str| {
            let class = "com.sun.security.auth.module.Krb5LoginModule";
            let module = client_module(&format!("KafkaClient {{ {class} required {options}; }};"));
            let module = module.unwrap().unwrap();
            let lines = [
                ("security.protocol", "SASL_SSL"),
                ("sasl.kerberos.service.name", "kafka"),
                (JAAS, &*module),
            ];
            read(&lines).map(|config| config.security.kerberos.unwrap().keys)
        };
        let keytab = keys(r#"useKeyTab=true keyTab="file:/a\\b\"" principal="al" serviceName=kafka"#);
        assert_eq!(keytab, Ok(KerberosKeys::Keytab(r#"/a\b""#.into())));
        assert_eq!(keys("useTicketCache=TRUE"), Ok(KerberosKeys::TicketCache(None)));
        assert!(keys(r#"useKeyTab=true keyTab="/a""#).unwrap_err().starts_with("sasl.jaas.config: Krb5"));
        assert!(keys("useTicketCache=true serviceName=other").unwrap_err().contains("differs"));
    }

    #[test]
    fn a_portable_file_names_absolute_paths() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("admin.properties");
        let content: Vec<u8> =
            "\u{feff}ssl.truststore.location=ca.pem\nssl.keystore.location=/key.pem\nsasl.mechanism=PLAIN\\"
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect();
        std::fs::write(&path, content).unwrap();
        let here = std::env::current_dir().unwrap();
        assert_eq!(
            ClientConfig::portable(Some(&path), Some("a:1")).unwrap(),
            format!(
                "bootstrap.servers=a:1\nsasl.mechanism=PLAIN\nssl.keystore.location=/key.pem\n\
                 ssl.truststore.location={}\n",
                here.join("ca.pem").display()
            )
        );
    }

    #[test]
    fn a_relative_keytab_prevents_a_context() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (keytab, is_portable) in [("al.keytab", false), ("/al.keytab", true), ("${env:KEYTAB}", true)] {
            let content = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule \
                 required useKeyTab=true keyTab=\"{keytab}\" principal=al serviceName=kafka;"
            );
            std::fs::write(&file, content).unwrap();
            assert_eq!(ClientConfig::portable(Some(file.path()), None).is_ok(), is_portable, "{keytab}");
        }
    }

    #[test]
    fn only_relative_paths_of_providers_prevent_a_context() {
        for (value, path) in [
            ("${file:secrets.properties:key}", Some("file:secrets.properties:key")),
            ("a ${env:NAME} ${dir:secrets:key}", Some("dir:secrets:key")),
            ("${file:/etc/secrets.properties:key}${env:NAME}", None),
            ("a:b:c", None),
        ] {
            assert_eq!(relative_path(value), path, "{value}");
        }
    }

    #[test]
    fn errors_name_the_keys_of_the_client() {
        for (lines, key) in [
            (&[("security.protocol", "TLS")][..], "security.protocol"),
            (&[("security.protocol", "SASL_PLAINTEXT")], "sasl.mechanism"),
            (&[("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN")], "sasl.jaas.config"),
            (&[("security.protocol", "SASL_SSL"), ("sasl.mechanisms", "OAUTHBEARER")], TokenLogin::ENDPOINT),
            (
                &[
                    ("security.protocol", "SASL_SSL"),
                    ("sasl.mechanism", "PLAIN"),
                    ("sasl.username", "al"),
                    ("sasl.password", "a"),
                ],
                "set sasl.jaas.config,",
            ),
            (&[("bootstrap.servers", "a")], "host:port"),
            (&[("security.protocol", "SSL"), ("ssl.ca.location", "ca.pem")], "set ssl.truststore.location,"),
        ] {
            let error = read(lines).unwrap_err();
            assert!(error.contains(key) && !error.contains("listener"), "{error}");
        }
    }
}
