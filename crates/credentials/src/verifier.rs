//! Verifies certificates as Java does.
//!
//! rustls refuses some certificates that Java accepts, and with which Kafka clusters run: those of X.509 version 1, and
//! trusted ones that have signed themselves. This module verifies both itself. It also checks which of the trusted
//! certificates may sign others: rustls takes each of them for an authority.

use crate::authority::{NoAuthority, check_authority, is_authority, is_intermediate, is_unlimited};
use crate::certificate::distinguished_name;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use std::fmt;
use std::sync::Arc;
use x509_parser::prelude::*;

/// Limits the signatures that a peer can have verified.
const MAX_INTERMEDIATES: usize = 6;

/// Verifies the certificates of clients and of other nodes.
#[derive(Debug)]
pub struct CertificateVerifier {
    trusted: Vec<CertificateDer<'static>>,
    /// The trusted certificates that may sign others.
    roots: Arc<RootCertStore>,
    /// The roots that may do so for any name.
    unlimited_roots: RootCertStore,
    /// The names by which clients choose their certificate: all trusted ones, as in Java.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// For certificates that a root has signed; `None` without roots.
    signed_clients: Option<Arc<dyn ClientCertVerifier>>,
    /// Whether clients without a certificate are accepted. By default they are not.
    pub is_optional: bool,
    /// Whether a server needs a certificate for its host name. By default it does.
    pub checks_host_names: bool,
}

/// A certificate whose issuer is trusted, but may not sign others.
#[derive(thiserror::Error)]
#[error("the certificate is signed by {issuer}, which is not trusted as a certificate authority (CA): {why}")]
struct UnentitledIssuer {
    issuer: String,
    why: NoAuthority,
}

impl fmt::Debug for UnentitledIssuer {
    /// rustls writes this text to its message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The part of a certificate that names a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostName {
    Alternative,
    Common,
}

impl CertificateVerifier {
    pub fn new(
        provider: Arc<CryptoProvider>,
        trusted: Vec<CertificateDer<'static>>,
    ) -> Result<CertificateVerifier, String> {
        let all = store_of(trusted.iter());
        let roots = store_of(trusted.iter().filter(|certificate| is_authority(certificate)));
        if all.is_empty() {
            return Err("the trust store contains no valid certificate".into());
        }
        let unlimited = roots.roots.iter().filter(|root| root.name_constraints.is_none());
        let unlimited_roots = unlimited.cloned().collect();
        let roots = Arc::new(roots);
        let algorithms = provider.signature_verification_algorithms;
        let verifier = || WebPkiClientVerifier::builder_with_provider(roots.clone(), provider).build();
        let signed_clients = (!roots.is_empty()).then(verifier).transpose();
        Ok(CertificateVerifier {
            hints: all.subjects(),
            signed_clients: signed_clients.map_err(|error| error.to_string())?,
            trusted,
            roots,
            unlimited_roots,
            algorithms,
            is_optional: false,
            checks_host_names: true,
        })
    }

    /// Accepts a certificate that is trusted itself, or that a trusted authority has signed, perhaps through
    /// `intermediates`.
    fn verify_directly(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let time =
            ASN1Time::from_timestamp(now.as_secs() as i64).map_err(|_| CertificateError::BadEncoding)?;
        let intermediates = &intermediates[..intermediates.len().min(MAX_INTERMEDIATES)];
        let mut signed = der;
        for below in 0..=intermediates.len() {
            let certificate = parse(signed)?;
            if !certificate.validity().is_valid_at(time) {
                return Err(CertificateError::Expired.into());
            }
            let is_issuer = |issuer: &CertificateDer<'_>| self.has_issued(issuer, &certificate, signed);
            if self.is_trusted_itself(der) || self.trusted.iter().any(is_issuer) {
                return Ok(());
            }
            let issuer =
                intermediates.iter().find(|issuer| is_intermediate(issuer, below) && is_issuer(issuer));
            signed = issuer.ok_or_else(|| self.unknown_issuer(&certificate))?;
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    /// Whether `trusted` has signed the certificate, whose encoding is `der`, and may do so. Issuers with name
    /// constraints are refused, as these are not evaluated here.
    fn has_issued(
        &self,
        trusted: &CertificateDer<'_>,
        certificate: &X509Certificate<'_>,
        der: &[u8],
    ) -> bool {
        let Ok((_, issuer)) = X509Certificate::from_der(trusted) else { return false };
        issuer.subject().as_raw() == certificate.issuer().as_raw()
            && is_unlimited(&issuer)
            && has_signed(self.algorithms.all, &issuer, certificate, der).unwrap_or(false)
    }

    /// The error for a certificate that no authority has signed. It names a trusted certificate that was taken for one.
    fn unknown_issuer(&self, certificate: &X509Certificate<'_>) -> Error {
        let unentitled = self.trusted.iter().find_map(|trusted| {
            let (_, issuer) = X509Certificate::from_der(trusted).ok()?;
            let why = check_authority(&issuer).err()?;
            let is_issuer = issuer.subject().as_raw() == certificate.issuer().as_raw();
            is_issuer
                .then(|| UnentitledIssuer { issuer: distinguished_name(trusted).unwrap_or_default(), why })
        });
        match unentitled {
            Some(found) => CertificateError::Other(OtherError(Arc::new(found))).into(),
            None => CertificateError::UnknownIssuer.into(),
        }
    }

    fn explained(&self, error: Error, certificate: &X509Certificate<'_>) -> Error {
        match error {
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => self.unknown_issuer(certificate),
            error => error,
        }
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = parse(certificate)?;
        if parsed.version() != X509Version::V1 {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms);
        }
        let (algorithm, key) = public_key(&parsed).ok_or(CertificateError::BadEncoding)?;
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut fitting = schemes
            .flat_map(|(_, all)| *all)
            .filter(|candidate| candidate.public_key_alg_id().as_ref() == algorithm);
        if fitting.any(|candidate| candidate.verify_signature(key, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = parse(certificate)?;
        if parsed.version() != X509Version::V1 {
            return verify_tls13_signature(message, certificate, signed, &self.algorithms);
        }
        let key = SubjectPublicKeyInfoDer::from(parsed.public_key().raw);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    /// As in Java, the common name of a certificate counts if none of its alternative names is a DNS name.
    fn verify_host(
        der: &CertificateDer<'_>,
        parsed: &X509Certificate<'_>,
        host: &ServerName<'_>,
    ) -> Result<HostName, Error> {
        let alternatives = parsed.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
        let decides = |name: &GeneralName<'_>| {
            matches!((name, host), (GeneralName::DNSName(_), _) | (_, ServerName::IpAddress(_)))
        };
        if alternatives.is_some_and(|names| names.value.general_names.iter().any(decides)) {
            verify_server_name(&ParsedCertificate::try_from(der)?, host)?;
            return Ok(HostName::Alternative);
        }
        let mut names = parsed.subject().iter_common_name().filter_map(|name| name.as_str().ok());
        let host = host.to_str();
        if names.any(|name| is_host(name, &host)) {
            Ok(HostName::Common)
        } else {
            Err(CertificateError::NotValidForName.into())
        }
    }
}

fn store_of<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'static>>) -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(certificates.cloned());
    store
}

/// Whether a common name, perhaps with `*` as its first label, names the host.
fn is_host(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    X509Certificate::from_der(der).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding.into())
}

impl ClientCertVerifier for CertificateVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let parsed = parse(certificate)?;
        if parsed.version() != X509Version::V1 && !self.is_trusted_itself(certificate) {
            let signed = self.signed_clients.as_ref().ok_or_else(|| self.unknown_issuer(&parsed))?;
            let authorities: Vec<_> =
                intermediates.iter().filter(|issuer| is_authority(issuer)).cloned().collect();
            let verified = signed.verify_client_cert(certificate, &authorities, now);
            return verified.map_err(|error| self.explained(error, &parsed));
        }
        self.verify_directly(certificate, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl CertificateVerifier {
    fn is_trusted_itself(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|trusted| trusted == certificate)
    }

    /// `needs_unlimited`: whether all issuers must be entitled to sign for any name.
    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        needs_unlimited: bool,
    ) -> Result<(), Error> {
        let may_sign = |issuer: &&CertificateDer<'_>| {
            let Ok((_, parsed)) = X509Certificate::from_der(issuer) else { return false };
            check_authority(&parsed).is_ok() && (!needs_unlimited || is_unlimited(&parsed))
        };
        let authorities: Vec<_> = intermediates.iter().filter(may_sign).cloned().collect();
        let roots = if needs_unlimited { &self.unlimited_roots } else { &*self.roots };
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, &authorities, now, self.algorithms.all)
    }
}

impl ServerCertVerifier for CertificateVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = parse(certificate)?;
        let named = if self.checks_host_names {
            Self::verify_host(certificate, &parsed, host)
        } else {
            Ok(HostName::Alternative)
        };
        if parsed.version() == X509Version::V1 || self.is_trusted_itself(certificate) {
            self.verify_directly(certificate, intermediates, now)?;
        } else {
            // Name constraints apply to alternative names only.
            let needs_unlimited = matches!(named, Ok(HostName::Common));
            self.verify_chain(certificate, intermediates, now, needs_unlimited)
                .map_err(|error| self.explained(error, &parsed))?;
        }
        named?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Whether `issuer` has signed the certificate, whose encoding is `der`. `None` if one of them is malformed.
pub(crate) fn has_signed(
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    issuer: &X509Certificate<'_>,
    certificate: &X509Certificate<'_>,
    der: &[u8],
) -> Option<bool> {
    // Certificate ::= SEQUENCE { tbsCertificate, signatureAlgorithm, signature }
    let (content, _) = item(der)?;
    let (_, rest) = item(content)?;
    let (signature_algorithm, _) = item(rest)?;
    let (key_algorithm, key) = public_key(issuer)?;
    let fits = |algorithm: &&&dyn SignatureVerificationAlgorithm| {
        algorithm.signature_alg_id().as_ref() == signature_algorithm
            && algorithm.public_key_alg_id().as_ref() == key_algorithm
    };
    let signed = certificate.tbs_certificate.as_ref();
    let signature = &certificate.signature_value.data;
    let mut fitting = algorithms.iter().filter(fits);
    Some(fitting.any(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok()))
}

/// The algorithm and the bits of a public key.
fn public_key<'a>(certificate: &'a X509Certificate<'_>) -> Option<(&'a [u8], &'a [u8])> {
    let key = certificate.public_key();
    let (content, _) = item(key.raw)?;
    let (algorithm, _) = item(content)?;
    Some((algorithm, &key.subject_public_key.data))
}

/// The content of the first DER item, and the bytes after it.
fn item(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, first], rest) = der.split_first_chunk()?;
    let (len, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (len, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (len.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    rest.split_at_checked(len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_common_name_may_begin_with_a_wildcard() {
        assert!(is_host("*.example.com", "a.Example.com") && is_host("A", "a"));
        assert!(!is_host("*.example.com", "a.b.example.com") && !is_host("*", "a") && !is_host("b", "a"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let _ = item(&bytes);
        }
    }
}
