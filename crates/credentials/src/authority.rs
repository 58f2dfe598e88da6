//! Which certificates may sign others.
//!
//! As in Java, a certificate of version 3 is an authority only if its extensions say so. Otherwise it stands for itself
//! alone, even if it is trusted: its owner could sign a certificate for any name. Older versions have no extensions.

use crate::certificate::distinguished_name;
use crate::key_store::{name_of, read_trusted};
use config::security::SecurityConfig;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::*;

/// Why a certificate may not sign others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoAuthority {
    #[error("its basicConstraints extension does not specify CA:TRUE")]
    NotCa,
    #[error("its keyUsage extension does not include keyCertSign")]
    NoCertSign,
    #[error("it is malformed")]
    Malformed,
}

pub(crate) fn check_authority(certificate: &X509Certificate<'_>) -> Result<(), NoAuthority> {
    if certificate.version().0 < X509Version::V3.0 {
        return Ok(());
    }
    let constraints = certificate.basic_constraints().map_err(|_| NoAuthority::Malformed)?;
    if !constraints.is_some_and(|constraints| constraints.value.ca) {
        return Err(NoAuthority::NotCa);
    }
    let usages = certificate.key_usage().map_err(|_| NoAuthority::Malformed)?;
    if usages.is_none_or(|usages| usages.value.key_cert_sign()) {
        Ok(())
    } else {
        Err(NoAuthority::NoCertSign)
    }
}

/// Whether the certificate may sign others, and for any name.
pub(crate) fn is_unlimited(certificate: &X509Certificate<'_>) -> bool {
    check_authority(certificate).is_ok() && matches!(certificate.name_constraints(), Ok(None))
}

/// Whether a certificate that is not trusted itself may be an issuer with `below` other authorities below it. It must
/// say so, or the owner of any certificate of version 1 could sign others.
pub(crate) fn is_intermediate(der: &CertificateDer<'_>, below: usize) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(der) else { return false };
    let is_understood = |extension: &X509Extension<'_>| {
        !extension.critical
            || matches!(
                extension.parsed_extension(),
                ParsedExtension::BasicConstraints(_) | ParsedExtension::KeyUsage(_)
            )
    };
    let permits = |constraints: &BasicConstraints| {
        constraints.ca && constraints.path_len_constraint.is_none_or(|max| below <= max as usize)
    };
    certificate.basic_constraints().ok().flatten().is_some_and(|constraints| permits(constraints.value))
        && certificate.extensions().iter().all(is_understood)
}

/// Whether the encoded certificate may sign others.
pub(crate) fn is_authority(der: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, parsed)| check_authority(&parsed).is_ok())
}

/// Logs the trusted certificates that may not sign others, because their owner may expect them to.
pub fn report_own_certificates(security: &SecurityConfig) {
    for store in security.trust_stores() {
        // An unreadable store has stopped the start, or the change.
        for certificate in read_trusted(store).unwrap_or_default() {
            let Ok((_, parsed)) = X509Certificate::from_der(&certificate) else { continue };
            if let Err(why) = check_authority(&parsed) {
                let name = distinguished_name(&certificate).unwrap_or_default();
                let store = name_of(store);
                tracing::info!(
                    "{name} in {store} is trusted as an individual certificate, but not as a certificate \
                     authority (CA): {why}"
                );
            }
        }
    }
}
