//! Key stores and trust stores: JKS, PKCS#12 and PEM, whatever the extension of the file.

use crate::jks::{self, JksEntry, JksError};
use crate::pem::{self, PemSection};
use crate::private_key::{KeyError, private_key};
use base64::prelude::{BASE64_STANDARD, Engine};
use common::types::decode_text;
use config::Secret;
use config::security::{StoreSettings, StoreSource};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::io;
use std::path::{Path, PathBuf};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The first bytes of a variant of JKS with another key encryption.
const JCEKS: [u8; 4] = [0xce; 4];
/// The first byte of PKCS#12.
const SEQUENCE: u8 = 0x30;
/// The largest store, in bytes.
const MAX_LEN: u64 = 16 << 20;

/// A store that cannot be used. Never contains a password.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error(
        "{0} is in the JCEKS format; convert it with: keytool -importkeystore -srckeystore {0} \
         -srcstoretype JCEKS -destkeystore {0}.p12 -deststoretype PKCS12"
    )]
    Jceks(String),
    #[error("{0} is a truncated or corrupt JKS file")]
    MalformedJks(String),
    #[error("cannot open {0}: the password is wrong, or the file is corrupt")]
    Locked(String),
    #[error("{0} is not a JKS, PKCS#12 or PEM file")]
    UnknownFormat(String),
    #[error("{0} contains no private key with a certificate; a PEM file must contain both")]
    NoKey(String),
    #[error("{0} contains no private key in the PEM format")]
    NoPemKey(String),
    #[error("{0} contains no trusted certificates")]
    NoCertificates(String),
    #[error("the private key in {0} cannot be decrypted: ssl.key.password is wrong or missing")]
    LockedKey(String),
    #[error(
        "the private key in {0} is of an unsupported type; use RSA, Ed25519, or EC with the named curve \
         P-256, P-384 or P-521"
    )]
    KeyKind(String),
    #[error(
        "the private key in {name} is encrypted with {kind}, which is not supported; re-encrypt it with: \
         openssl pkcs8 -topk8 -v2 aes-256-cbc"
    )]
    KeyEncryption { name: String, kind: String },
}

/// A private key and its certificate chain, that of the key first.
#[derive(Debug)]
pub struct KeyAndChain {
    pub key: PrivateKeyDer<'static>,
    pub chain: Vec<CertificateDer<'static>>,
}

/// The side of a connection for which a key is needed.
#[derive(Clone, Copy, Debug)]
pub enum TlsRole {
    Server,
    Client,
}

impl TlsRole {
    /// A certificate without an extended key usage permits any role.
    pub(crate) fn is_permitted_by(self, certificate: &[u8]) -> bool {
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
        parsed.extended_key_usage().ok().flatten().is_none_or(|usage| match self {
            TlsRole::Server => usage.value.server_auth,
            TlsRole::Client => usage.value.client_auth,
        })
    }
}

enum Content {
    Jks(Vec<u8>),
    Pkcs12(Vec<u8>),
    Pem(String),
}

/// The name of a store in error messages.
pub fn name_of(store: &StoreSettings) -> String {
    match &store.source {
        StoreSource::File(path) | StoreSource::FileAndKey { store: path, .. } => path.display().to_string(),
        StoreSource::Text { .. } => "the PEM text in the configuration".into(),
    }
}

/// Of several keys, the first one by its alias whose certificate permits the role is used, or else the first of all.
pub fn read_key(store: &StoreSettings, role: TlsRole) -> Result<KeyAndChain, StoreError> {
    let name = name_of(store);
    match content(store)? {
        Content::Jks(bytes) => jks_key(&bytes, store, role),
        Content::Pkcs12(bytes) if is_certificate(&bytes) => Err(StoreError::NoKey(name)),
        Content::Pkcs12(bytes) => {
            let opened = open(&bytes, store, Pkcs12ImportPolicy::Relaxed)?;
            let keys = opened.entries().filter_map(|(_, entry)| {
                let KeyStoreEntry::PrivateKeyChain(found) = entry else { return None };
                let chain: Vec<_> = found.certs().iter().map(certificate).collect();
                let key = PrivatePkcs8KeyDer::from(found.key().as_der().to_vec()).into();
                (!chain.is_empty()).then_some(KeyAndChain { key, chain })
            });
            keys.min_by_key(|key| !role.is_permitted_by(&key.chain[0])).ok_or(StoreError::NoKey(name))
        }
        Content::Pem(text) => {
            let sections = pem::sections(&text).ok_or_else(|| StoreError::UnknownFormat(name.clone()))?;
            let key = match (pem_key(&sections, store), &store.source) {
                (Err(StoreError::NoKey(_)), StoreSource::FileAndKey { key, .. }) => {
                    separate_key(&StoreSettings { source: StoreSource::File(key.clone()), ..store.clone() })?
                }
                (key, _) => key?,
            };
            let chain = certificates(sections);
            if chain.is_empty() { Err(StoreError::NoKey(name)) } else { Ok(KeyAndChain { key, chain }) }
        }
    }
}

fn pem_key(sections: &[PemSection], store: &StoreSettings) -> Result<PrivateKeyDer<'static>, StoreError> {
    let name = name_of(store);
    let password = store.key_password.as_ref().or(store.password.as_ref());
    match sections.iter().find_map(|section| private_key(section, password)) {
        Some(Ok(key)) => Ok(key),
        Some(Err(KeyError::Locked)) => Err(StoreError::LockedKey(name)),
        Some(Err(KeyError::Encryption(kind))) => Err(StoreError::KeyEncryption { name, kind }),
        None => Err(StoreError::NoKey(name)),
    }
}

fn separate_key(file: &StoreSettings) -> Result<PrivateKeyDer<'static>, StoreError> {
    let sections = match content(file)? {
        Content::Pem(text) => pem::sections(&text).unwrap_or_default(),
        Content::Jks(_) | Content::Pkcs12(_) => vec![],
    };
    pem_key(&sections, file).map_err(|error| match error {
        StoreError::NoKey(name) => StoreError::NoPemKey(name),
        error => error,
    })
}

/// Each key can have a password of its own, so keys that `ssl.key.password` does not open come last.
fn jks_key(bytes: &[u8], store: &StoreSettings, role: TlsRole) -> Result<KeyAndChain, StoreError> {
    let name = name_of(store);
    let password = store.key_password.as_ref().or(store.password.as_ref()).map_or("", Secret::expose);
    let entries = open_jks(bytes, store)?.into_iter().filter(|entry| !entry.chain.is_empty());
    let keys = entries.filter_map(|entry| Some((jks::decrypt_key(entry.key?, password), entry.chain)));
    match keys.min_by_key(|(key, chain)| (key.is_err(), !role.is_permitted_by(&chain[0]))) {
        Some((Ok(key), chain)) => Ok(KeyAndChain { key: PrivatePkcs8KeyDer::from(key).into(), chain }),
        Some((Err(JksError::Locked), _)) => Err(StoreError::LockedKey(name)),
        Some((Err(JksError::Malformed), _)) => Err(StoreError::MalformedJks(name)),
        None => Err(StoreError::NoKey(name)),
    }
}

fn open_jks<'a>(bytes: &'a [u8], store: &StoreSettings) -> Result<Vec<JksEntry<'a>>, StoreError> {
    jks::entries(bytes, store.password.as_ref().map(Secret::expose)).map_err(|error| match error {
        JksError::Locked => StoreError::Locked(name_of(store)),
        JksError::Malformed => StoreError::MalformedJks(name_of(store)),
    })
}

pub fn read_trusted(store: &StoreSettings) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let name = name_of(store);
    let trusted = match content(store)? {
        Content::Jks(bytes) => {
            open_jks(&bytes, store)?.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect()
        }
        Content::Pem(text) => {
            certificates(pem::sections(&text).ok_or_else(|| StoreError::UnknownFormat(name.clone()))?)
        }
        Content::Pkcs12(bytes) if is_certificate(&bytes) => vec![bytes.into()],
        Content::Pkcs12(bytes) => {
            let entries = |policy| {
                let opened = open(&bytes, store, policy)?;
                Ok(opened.entries().filter_map(|(_, entry)| trusted(entry)).collect())
            };
            let marked: Vec<_> = entries(Pkcs12ImportPolicy::Strict)?;
            // Only keytool marks certificates as trusted. A store without any is one of openssl.
            if marked.is_empty() { entries(Pkcs12ImportPolicy::Raw)? } else { marked }
        }
    };
    if trusted.is_empty() { Err(StoreError::NoCertificates(name)) } else { Ok(trusted) }
}

/// The certificates of a trust store as PEM.
pub fn export_trusted(store: &StoreSettings) -> Result<String, StoreError> {
    Ok(certificates_as_pem(&read_trusted(store)?))
}

/// The unencrypted private key of a client's key store, and its chain, as PEM.
pub fn export_key(store: &StoreSettings) -> Result<(String, String), StoreError> {
    let KeyAndChain { key, chain } = read_key(store, TlsRole::Client)?;
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok((as_pem(label, key.secret_der()), certificates_as_pem(&chain)))
}

fn certificates_as_pem(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|der| as_pem("CERTIFICATE", der)).collect()
}

fn as_pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

/// As in Java, the certificate of a private key is trusted itself, but not its chain.
fn trusted(entry: &KeyStoreEntry) -> Option<CertificateDer<'static>> {
    match entry {
        KeyStoreEntry::Certificate(found) => Some(certificate(found)),
        KeyStoreEntry::PrivateKeyChain(chain) => chain.certs().first().map(certificate),
        KeyStoreEntry::Secret(_) => None,
    }
}

fn certificate(found: &p12_keystore::Certificate) -> CertificateDer<'static> {
    found.as_der().to_vec().into()
}

fn open(bytes: &[u8], store: &StoreSettings, policy: Pkcs12ImportPolicy) -> Result<KeyStore, StoreError> {
    let password = store.password.as_ref().map_or("", Secret::expose);
    KeyStore::from_pkcs12(bytes, password, policy).map_err(|_| StoreError::Locked(name_of(store)))
}

fn content(store: &StoreSettings) -> Result<Content, StoreError> {
    let path = match &store.source {
        StoreSource::File(path) | StoreSource::FileAndKey { store: path, .. } => path,
        StoreSource::Text { key, certificates } => {
            let key = key.as_ref().map_or("", Secret::expose);
            return Ok(Content::Pem(format!("{key}\n{certificates}")));
        }
    };
    let bytes = read_file(path).map_err(|source| StoreError::Unreadable { path: path.clone(), source })?;
    let name = name_of(store);
    match bytes.first() {
        Some(&SEQUENCE) => Ok(Content::Pkcs12(bytes)),
        _ if bytes.starts_with(&jks::MAGIC) => Ok(Content::Jks(bytes)),
        _ if bytes.starts_with(&JCEKS) => Err(StoreError::Jceks(name)),
        _ => match decode_text(&bytes) {
            Ok(text) if text.contains("-----BEGIN ") => Ok(Content::Pem(text)),
            _ => Err(StoreError::UnknownFormat(name)),
        },
    }
}

/// A single certificate in DER begins like PKCS#12.
fn is_certificate(bytes: &[u8]) -> bool {
    x509_parser::parse_x509_certificate(bytes).is_ok_and(|(rest, _)| rest.is_empty())
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    match std::fs::metadata(path)?.len() {
        0..=MAX_LEN => std::fs::read(path),
        _ => Err(io::Error::other("the file is too large")),
    }
}

fn certificates(sections: Vec<PemSection>) -> Vec<CertificateDer<'static>> {
    let certificates = sections.into_iter().filter(|section| section.label.ends_with("CERTIFICATE"));
    certificates.map(|section| section.der.into()).collect()
}
