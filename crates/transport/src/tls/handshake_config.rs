//! The TLS configurations of listeners and of connections to other nodes.

use super::stream::Stream;
use super::tls_stream::{HandshakeError, TlsStream};
use common::seam::Clock;
use common::seam::net::TcpStream;
use config::security::{ClientAuth, NameChanges, PrincipalRules, StoreSettings, TlsSettings, TlsVersion};
use credentials::certificate::distinguished_name;
use credentials::chain::{ChainChange, ChainExpiry, check_renewal, expiries};
use credentials::key_store::{StoreError, TlsRole, name_of, read_key, read_trusted};
use credentials::verifier::CertificateVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, InconsistentKeys, ServerConfig, ServerConnection,
    SupportedProtocolVersion,
};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::prelude::*;

/// TLS settings that cannot be honoured.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("ssl.cipher.suites contains no supported cipher suite; supported: {0}")]
    CipherSuites(String),
    #[error(
        "{0}: the private key does not match the first certificate; put the node's certificate first, \
         followed by its CA certificates"
    )]
    OtherKey(String),
    #[error(
        "no trusted CA certificates were found on this system{0}; install ca-certificates, or set \
         SSL_CERT_FILE"
    )]
    NoAuthorities(String),
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

/// The TLS configuration of a listener.
#[derive(Clone, Debug)]
pub struct ServerTls {
    config: Arc<ServerConfig>,
    /// The same with optional client certificates, if the listener requires them.
    optional: Option<Arc<ServerConfig>>,
    rules: PrincipalRules,
    keys: ListenerKeys,
    expiries: Vec<ChainExpiry>,
}

/// The parts of a listener's key store that the node uses.
#[derive(Clone, Debug)]
struct ListenerKeys {
    server: Arc<CertifiedKey>,
    /// The chain with which the node connects to others. Usually it is the same one.
    client_chain: Vec<CertificateDer<'static>>,
}

/// The TLS configuration of connections to other nodes.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    key: Option<Arc<CertifiedKey>>,
    /// Whether the trust store accepts the certificate of `key`.
    trusts_itself: bool,
    expiries: Vec<ChainExpiry>,
}

/// A changed key store that the node does not apply by itself.
#[derive(Debug, thiserror::Error)]
pub enum RenewalRefusal {
    #[error(transparent)]
    Unusable(#[from] TlsError),
    #[error("{store}: the new certificate has the subject {new}, not {old}")]
    Subject { store: String, old: String, new: String },
    #[error("{store}: the new certificate omits the subject alternative names {lost}")]
    AlternativeNames { store: String, lost: String },
    #[error("{store}: {why}")]
    Chain { store: String, why: ChainChange },
}

/// A difference between two certificates of a listener.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityChange {
    #[error(
        "the new certificate has the distinguished name {new}, not {old}; set ssl.allow.dn.changes=true to \
         allow this change"
    )]
    Name { old: String, new: String },
    #[error(
        "the new certificate omits the subject alternative names {0}; set ssl.allow.san.changes=true to \
         allow this change"
    )]
    AlternativeNames(String),
}

/// The cipher suites that the settings allow, AES-128 first: it needs a fifth less time than AES-256.
fn provider(settings: &TlsSettings) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    let name = |suite: CipherSuite| suite.as_str().unwrap_or_default().replace("TLS13_", "TLS_");
    let supported: Vec<String> = provider.cipher_suites.iter().map(|suite| name(suite.suite())).collect();
    let wanted = &settings.cipher_suites;
    provider.cipher_suites.retain(|suite| wanted.is_empty() || wanted.contains(&name(suite.suite())));
    if provider.cipher_suites.is_empty() {
        return Err(TlsError::CipherSuites(supported.join(", ")));
    }
    provider.cipher_suites.sort_by_key(|suite| {
        let name = name(suite.suite());
        (wanted.iter().position(|allowed| *allowed == name), !name.contains("AES_128"))
    });
    Ok(provider.into())
}

fn versions(settings: &TlsSettings) -> Vec<&'static SupportedProtocolVersion> {
    let version = |version: &TlsVersion| match version {
        TlsVersion::Tls12 => &rustls::version::TLS12,
        TlsVersion::Tls13 => &rustls::version::TLS13,
    };
    settings.versions.iter().map(version).collect()
}

fn certified_key(
    store: &StoreSettings,
    role: TlsRole,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let read = read_key(store, role)?;
    let private = provider.key_provider.load_private_key(read.key);
    let key = CertifiedKey::new(read.chain, private.map_err(|_| StoreError::KeyKind(name_of(store)))?);
    match key.keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) if has_unnamed_curve(&key) => {
            Err(StoreError::KeyKind(name_of(store)).into())
        }
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(TlsError::OtherKey(name_of(store)))
        }
        // rustls does not read certificates of version 1.
        _ => Ok(key),
    }
}

/// Whether the certificate has the parameters of its curve instead of the name.
fn has_unnamed_curve(key: &CertifiedKey) -> bool {
    X509Certificate::from_der(&key.cert[0]).is_ok_and(|(_, certificate)| {
        let parameters = &certificate.public_key().algorithm.parameters;
        parameters.as_ref().is_some_and(|parameters| parameters.tag() == Tag::Sequence)
    })
}

/// The certificates that can complete the node's own chain. A listener without client authentication works even if its
/// trust store is unreadable.
fn known_authorities(settings: &TlsSettings) -> Vec<CertificateDer<'static>> {
    settings.trust_store.as_ref().and_then(|store| read_trusted(store).ok()).unwrap_or_default()
}

/// Checks that the chain `new` can replace `old` without an administrator's decision.
fn check_renewed(
    settings: &TlsSettings,
    old: &[CertificateDer<'static>],
    new: &[CertificateDer<'static>],
) -> Result<(), RenewalRefusal> {
    if old == new {
        return Ok(());
    }
    let store = settings.key_store.as_ref().map(name_of).unwrap_or_default();
    let [old_name, new_name] = [old, new].map(|chain| distinguished_name(&chain[0]));
    if old_name != new_name {
        let (old, new) = (old_name.unwrap_or_default(), new_name.unwrap_or_default());
        return Err(RenewalRefusal::Subject { store, old, new });
    }
    if let Some(lost) = lost_alternative_names(&old[0], &new[0]) {
        return Err(RenewalRefusal::AlternativeNames { store, lost });
    }
    check_renewal(old, new, &known_authorities(settings), Clock::wall())
        .map_err(|why| RenewalRefusal::Chain { store, why })
}

impl ListenerKeys {
    fn read(settings: &TlsSettings) -> Result<ListenerKeys, TlsError> {
        let provider = provider(settings)?;
        let store = settings.key_store.as_ref();
        let store = store.ok_or_else(|| TlsError::Invalid("a TLS listener requires a key store".into()))?;
        let server = certified_key(store, TlsRole::Server, &provider)?.into();
        Ok(ListenerKeys { server, client_chain: read_key(store, TlsRole::Client)?.chain })
    }

    fn renewed(&self, settings: &TlsSettings) -> Result<ListenerKeys, RenewalRefusal> {
        let new = ListenerKeys::read(settings)?;
        check_renewed(settings, &self.server.cert, &new.server.cert)?;
        check_renewed(settings, &self.client_chain, &new.client_chain)?;
        Ok(new)
    }

    fn chains(&self) -> [&[CertificateDer<'static>]; 2] {
        [&self.server.cert, &self.client_chain]
    }
}

impl ServerTls {
    /// The expiries in the chains that the node uses from the key store.
    pub fn expiries(&self) -> &[ChainExpiry] {
        &self.expiries
    }

    pub fn new(settings: &TlsSettings) -> Result<ServerTls, TlsError> {
        ServerTls::with_keys(settings, ListenerKeys::read(settings)?)
    }

    /// Reads both stores again. Keys that are no renewal add their reason to `refusals`, and have no effect.
    pub(super) fn with_current_files(
        &self,
        settings: &TlsSettings,
        refusals: &mut Vec<RenewalRefusal>,
    ) -> Result<ServerTls, TlsError> {
        let renewed = self.keys.renewed(settings).map_err(|why| refusals.push(why));
        ServerTls::with_keys(settings, renewed.unwrap_or_else(|()| self.keys.clone()))
    }

    fn with_keys(settings: &TlsSettings, keys: ListenerKeys) -> Result<ServerTls, TlsError> {
        let provider = provider(settings)?;
        let config = |client_auth| -> Result<_, TlsError> {
            let builder = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&versions(settings))?;
            let builder = match (client_auth, &settings.trust_store) {
                (ClientAuth::None, _) | (_, None) => builder.with_no_client_auth(),
                (auth, Some(trusted)) => {
                    let verifier = CertificateVerifier::new(provider.clone(), read_trusted(trusted)?);
                    let mut verifier = verifier.map_err(TlsError::Invalid)?;
                    verifier.is_optional = auth == ClientAuth::Requested;
                    builder.with_client_cert_verifier(Arc::new(verifier))
                }
            };
            let mut config =
                builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(keys.server.clone())));
            config.ignore_client_order = true;
            if client_auth != ClientAuth::None {
                // A resumed session skips the verification, so it would outlast the client's certificate.
                config.session_storage = Arc::new(NoServerSessionStorage {});
                config.send_tls13_tickets = 0;
            }
            Ok(Arc::new(config))
        };
        let optional = (settings.client_auth == ClientAuth::Required)
            .then(|| config(ClientAuth::Requested))
            .transpose()?;
        let authorities = known_authorities(settings);
        Ok(ServerTls {
            config: config(settings.client_auth)?,
            optional,
            rules: settings.principal_rules.clone(),
            expiries: keys.chains().into_iter().flat_map(|chain| expiries(chain, &authorities)).collect(),
            keys,
        })
    }

    /// For a port that the clients of both listeners use. It presents the certificate of `other`, and verifies client
    /// certificates as this listener does, but without requiring one. `None` unless this listener requires them.
    pub fn shared_with(&self, other: &ServerTls) -> Option<ServerTls> {
        let mut config = ServerConfig::clone(self.optional.as_ref()?);
        config.cert_resolver = other.config.cert_resolver.clone();
        Some(ServerTls {
            config: Arc::new(config),
            keys: other.keys.clone(),
            expiries: other.expiries.clone(),
            ..self.clone()
        })
    }

    #[cfg(test)]
    pub(super) fn resumes_sessions(&self) -> bool {
        self.config.session_storage.can_cache() || self.config.ticketer.enabled()
    }

    /// Completes the handshake of a client. Returns the name of its principal too, if it has a certificate.
    pub async fn accept(&self, socket: TcpStream) -> Result<(Stream, Option<String>), HandshakeError> {
        let session = ServerConnection::new(self.config.clone()).map_err(HandshakeError::Tls)?;
        let stream = TlsStream::handshake(socket, session.into()).await?;
        let principal = match stream.peer_certificate() {
            None => None,
            Some(certificate) => {
                let name = distinguished_name(&certificate).unwrap_or_default();
                let principal = self.rules.apply(&name);
                let why = || {
                    rustls::Error::General(format!("no rule in ssl.principal.mapping.rules matches {name}"))
                };
                Some(principal.ok_or_else(|| HandshakeError::Tls(why()))?)
            }
        };
        Ok((Stream::Tls(Arc::new(stream)), principal))
    }

    /// Whether the certificates of `new` have the same names, so that clients and nodes accept them like these.
    pub fn compare(&self, new: &ServerTls, allowed: NameChanges) -> Result<(), IdentityChange> {
        let names =
            |tls: &ServerTls| tls.keys.chains().map(|it| distinguished_name(&it[0]).unwrap_or_default());
        let changed = names(self).into_iter().zip(names(new)).find(|(old, new)| old != new);
        if let Some((old, new)) = changed.filter(|_| !allowed.distinguished_name) {
            return Err(IdentityChange::Name { old, new });
        }
        match lost_alternative_names(&self.keys.server.cert[0], &new.keys.server.cert[0]) {
            Some(lost) if !allowed.fewer_alternative_names => Err(IdentityChange::AlternativeNames(lost)),
            _ => Ok(()),
        }
    }
}

/// A list of the names that only the certificate `old` has.
fn lost_alternative_names(old: &[u8], new: &[u8]) -> Option<String> {
    let kept = alternative_names(new);
    let lost = Vec::from_iter(alternative_names(old).into_iter().filter(|name| !kept.contains(name)));
    (!lost.is_empty()).then(|| lost.join(", "))
}

fn alternative_names(certificate: &[u8]) -> BTreeSet<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return BTreeSet::new() };
    let names = parsed.subject_alternative_name().ok().flatten();
    names.map_or_else(BTreeSet::new, |names| {
        names.value.general_names.iter().map(ToString::to_string).collect()
    })
}

fn system_authorities() -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        return Err(TlsError::NoAuthorities(
            found.errors.iter().map(|error| format!(" ({error})")).collect(),
        ));
    }
    Ok(found.certs)
}

fn client_key(settings: &TlsSettings) -> Result<Option<Arc<CertifiedKey>>, TlsError> {
    let provider = provider(settings)?;
    let key = settings.key_store.as_ref().map(|store| certified_key(store, TlsRole::Client, &provider));
    Ok(key.transpose()?.map(Arc::new))
}

impl ClientTls {
    pub fn new(settings: &TlsSettings) -> Result<ClientTls, TlsError> {
        ClientTls::with_key(settings, client_key(settings)?)
    }

    /// The expiries in the node's own chain.
    pub(crate) fn expiries(&self) -> &[ChainExpiry] {
        &self.expiries
    }

    fn renewed_key(&self, settings: &TlsSettings) -> Result<Option<Arc<CertifiedKey>>, RenewalRefusal> {
        let new = client_key(settings)?;
        if let (Some(old), Some(new)) = (&self.key, &new) {
            check_renewed(settings, &old.cert, &new.cert)?;
        }
        Ok(new)
    }

    /// Like [`ServerTls::with_current_files`]. Refuses to drop the CA of its certificate, which other nodes use too.
    pub(crate) fn with_current_files(
        &self,
        settings: &TlsSettings,
        refusals: &mut Vec<RenewalRefusal>,
    ) -> Result<ClientTls, TlsError> {
        let renewed = self.renewed_key(settings).map_err(|why| refusals.push(why));
        let new = ClientTls::with_key(settings, renewed.unwrap_or_else(|()| self.key.clone()))?;
        if self.trusts_itself && !new.trusts_itself {
            let why = "the new trust store rejects the certificate that this node is using";
            return Err(TlsError::Invalid(why.into()));
        }
        Ok(new)
    }

    fn with_key(settings: &TlsSettings, key: Option<Arc<CertifiedKey>>) -> Result<ClientTls, TlsError> {
        let provider = provider(settings)?;
        let store = settings.trust_store.as_ref();
        let store = store.ok_or_else(|| TlsError::Invalid("TLS connections require a trust store".into()))?;
        let trusted = read_trusted(store)?;
        let expiries = key.as_ref().map(|key| expiries(&key.cert, &trusted)).unwrap_or_default();
        let verifier = CertificateVerifier::new(provider.clone(), trusted);
        let mut verifier = verifier.map_err(TlsError::Invalid)?;
        verifier.checks_host_names = false;
        let trusts_itself = key.as_ref().is_some_and(|key| {
            let any_host = ServerName::IpAddress(Ipv4Addr::UNSPECIFIED.into());
            verifier.verify_server_cert(&key.cert[0], &key.cert[1..], &any_host, &[], UnixTime::now()).is_ok()
        });
        verifier.checks_host_names = settings.checks_host_names;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(settings))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match key.clone() {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        Ok(ClientTls { config: Arc::new(config), key, trusts_itself, expiries })
    }

    /// For servers that `store` trusts, or else the certificate authorities of the system.
    pub fn trusting(store: Option<&StoreSettings>) -> Result<ClientTls, TlsError> {
        let certificates = match store {
            Some(store) => read_trusted(store)?,
            None => system_authorities()?,
        };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = CertificateVerifier::new(provider.clone(), certificates);
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier.map_err(TlsError::Invalid)?))
            .with_no_client_auth();
        Ok(ClientTls { config: Arc::new(config), key: None, trusts_itself: false, expiries: vec![] })
    }

    /// Completes the handshake with the node at `host`.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> Result<Stream, HandshakeError> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| HandshakeError::Tls(rustls::Error::General(error.to_string())))?;
        let session = ClientConnection::new(self.config.clone(), name).map_err(HandshakeError::Tls)?;
        Ok(Stream::Tls(Arc::new(TlsStream::handshake(socket, session.into()).await?)))
    }
}
