//! The TLS settings of a listener, or of connections to other nodes.

use super::listener_reader::ListenerReader;
use super::principal_rules::PrincipalRules;
use super::{Secret, refused};
use crate::check::InvalidSetting;
use crate::listeners::SecurityProtocol;
use std::path::PathBuf;

/// Settings that would replace the implementation of TLS.
const UNSUPPORTED: &[&str] = &["security.providers", "ssl.engine.factory.class", "ssl.provider"];

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Requested,
    Required,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    Tls12,
    Tls13,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TlsSettings {
    pub key_store: Option<StoreSettings>,
    pub trust_store: Option<StoreSettings>,
    pub client_auth: ClientAuth,
    pub versions: Vec<TlsVersion>,
    /// The allowed cipher suites by their IANA names; empty for all.
    pub cipher_suites: Vec<String>,
    /// Whether this node checks the names in the certificates of others.
    pub checks_host_names: bool,
    pub principal_rules: PrincipalRules,
}

/// A key store or trust store.
#[derive(Clone, Debug, PartialEq)]
pub struct StoreSettings {
    pub source: StoreSource,
    pub password: Option<Secret>,
    /// By default the same as `password`.
    pub key_password: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum StoreSource {
    File(PathBuf),
    /// A key store, and a PEM file with the private key in case the key store has only certificates.
    FileAndKey {
        store: PathBuf,
        key: PathBuf,
    },
    /// PEM text in the configuration: the private key, if it is a key store, and the certificates.
    Text {
        key: Option<Secret>,
        certificates: String,
    },
}

impl TlsSettings {
    pub(super) fn for_listener(
        reader: &ListenerReader<'_>,
        protocol: SecurityProtocol,
    ) -> Result<TlsSettings, InvalidSetting> {
        const AUTH: &str = "ssl.client.auth";
        // With SASL, only the listener's own key applies: clients identify themselves by SASL.
        let auth = if protocol.has_sasl() { reader.own(AUTH).map(str::to_owned) } else { reader.text(AUTH) };
        let client_auth = match auth.as_deref() {
            None | Some("" | "none") => ClientAuth::None,
            Some("requested") => ClientAuth::Requested,
            Some("required") => ClientAuth::Required,
            Some(_) => return Err(refused(reader.own_name(AUTH), "expected required, requested or none")),
        };
        let settings = TlsSettings { client_auth, ..TlsSettings::read(reader)? };
        if settings.key_store.is_none() {
            let why = "a TLS listener requires a private key: configure this setting, or ssl.keystore.key and \
                 ssl.keystore.certificate.chain";
            return Err(refused(reader.own_name("ssl.keystore.location"), why));
        }
        if settings.trust_store.is_none() && client_auth != ClientAuth::None {
            let why = "ssl.client.auth requires a trust store with the CA certificates that sign client \
                 certificates";
            return Err(refused(reader.own_name("ssl.truststore.location"), why));
        }
        Ok(settings)
    }

    pub(super) fn for_peers(reader: &ListenerReader<'_>) -> Result<TlsSettings, InvalidSetting> {
        let settings = TlsSettings::read(reader)?;
        match settings.trust_store {
            Some(_) => Ok(settings),
            None => Err(refused(
                reader.own_name("ssl.truststore.location"),
                "this node cannot verify other nodes without their CA certificate",
            )),
        }
    }

    fn read(reader: &ListenerReader<'_>) -> Result<TlsSettings, InvalidSetting> {
        reader.refuse(UNSUPPORTED)?;
        let rules = reader.text("ssl.principal.mapping.rules").unwrap_or_default();
        let rules = PrincipalRules::parse(&rules);
        let algorithm = reader.own("ssl.endpoint.identification.algorithm").map(str::to_owned);
        let algorithm = algorithm.or_else(|| reader.text("ssl.endpoint.identification.algorithm"));
        let mut versions: Vec<TlsVersion> =
            reader.list("ssl.enabled.protocols").iter().filter_map(|name| version(name)).collect();
        versions.dedup();
        if versions.is_empty() {
            let why = "expected TLSv1.2, TLSv1.3 or both; older versions are not supported";
            return Err(refused(reader.own_name("ssl.enabled.protocols"), why));
        }
        Ok(TlsSettings {
            key_store: key_store(reader),
            trust_store: trust_store(reader),
            client_auth: ClientAuth::None,
            versions,
            cipher_suites: reader.list("ssl.cipher.suites"),
            checks_host_names: algorithm.is_some_and(|algorithm| !algorithm.is_empty()),
            principal_rules: rules.map_err(|why| refused("ssl.principal.mapping.rules", why))?,
        })
    }
}

/// Java disables the versions before 1.2 too, whatever the configuration says.
fn version(name: &str) -> Option<TlsVersion> {
    match name {
        "TLSv1.2" => Some(TlsVersion::Tls12),
        "TLSv1.3" => Some(TlsVersion::Tls13),
        _ => None,
    }
}

fn key_store(reader: &ListenerReader<'_>) -> Option<StoreSettings> {
    let text = reader
        .text("ssl.keystore.certificate.chain")
        .map(|certificates| StoreSource::Text { key: reader.secret("ssl.keystore.key"), certificates });
    let file = || {
        let store = reader.text("ssl.keystore.location")?.into();
        Some(match reader.text("drave.ssl.keystore.key.location") {
            Some(key) => StoreSource::FileAndKey { store, key: key.into() },
            None => StoreSource::File(store),
        })
    };
    Some(StoreSettings {
        source: text.or_else(file)?,
        password: reader.secret("ssl.keystore.password"),
        key_password: reader.secret("ssl.key.password"),
    })
}

fn trust_store(reader: &ListenerReader<'_>) -> Option<StoreSettings> {
    let text = reader
        .text("ssl.truststore.certificates")
        .map(|certificates| StoreSource::Text { key: None, certificates });
    let file = || reader.text("ssl.truststore.location").map(|path| StoreSource::File(path.into()));
    Some(StoreSettings {
        source: text.or_else(file)?,
        password: reader.secret("ssl.truststore.password"),
        key_password: None,
    })
}
