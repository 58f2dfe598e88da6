//! TLS connections, and the certificate that the measured brokers get.

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::sync::{Arc, LazyLock};

/// The prefix of addresses at which clients use TLS.
pub const SCHEME: &str = "tls://";
/// The only cipher suite of the brokers. Left to themselves, Drave would choose AES-128 and Kafka AES-256.
pub const CIPHER_SUITE: &str = "TLS_AES_128_GCM_SHA256";

struct Identity {
    /// The private key and the certificate of the brokers.
    pem: String,
    /// The certificate of their CA.
    authority: String,
    client: Arc<ClientConfig>,
}

static IDENTITY: LazyLock<Identity> =
    LazyLock::new(|| identity().expect("keys and certificates can be created"));

fn identity() -> Result<Identity> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // OpenSSL takes a certificate with its issuer's name for a self-signed one.
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let key = KeyPair::generate()?;
    let broker_key = KeyPair::generate()?;
    let trusted = authority.self_signed(&key)?;
    let broker = CertificateParams::new(vec!["localhost".to_owned(), "127.0.0.1".to_owned()])?;
    let broker = broker.signed_by(&broker_key, &Issuer::new(authority, key))?;
    let mut roots = RootCertStore::empty();
    roots.add(trusted.der().clone())?;
    let client = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let client =
        client.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    let pem = format!("{}{}", broker_key.serialize_pem(), broker.pem());
    Ok(Identity { pem, authority: trusted.pem(), client: Arc::new(client) })
}

/// The key store of the brokers, in PEM.
pub fn key_store() -> &'static str {
    &IDENTITY.pem
}

/// The trust store of their clients, in PEM.
pub fn trust_store() -> &'static str {
    &IDENTITY.authority
}

pub fn client() -> Result<ClientConnection> {
    Ok(ClientConnection::new(IDENTITY.client.clone(), ServerName::try_from("localhost")?)?)
}
