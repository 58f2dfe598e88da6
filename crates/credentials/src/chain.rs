//! A node's own certificate chain: when it expires, and whether another one renews it.

use crate::certificate::{CertificateExpiry, distinguished_name};
use crate::key_store::TlsRole;
use crate::verifier::{CertificateVerifier, has_signed};
use common::types::Wall;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::net::Ipv4Addr;
use std::time::Duration;
use x509_parser::prelude::*;

type Certificates = [CertificateDer<'static>];

/// The end of one certificate in a chain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainExpiry {
    pub certificate: CertificateExpiry,
    /// False for the node's own certificate.
    pub is_authority: bool,
}

/// Why clients or nodes that accept one chain might reject another.
#[derive(Debug, thiserror::Error)]
pub enum ChainChange {
    #[error("the certificate {0} has expired, or is not valid yet")]
    NotValid(String),
    #[error("the new chain is incomplete, or leads to another root CA")]
    OtherRoot,
    #[error("the extended key usage of the new certificate omits serverAuth or clientAuth")]
    FewerUsages,
    #[error("this node does not trust the new certificate: {0}")]
    Untrusted(rustls::Error),
}

/// One certificate on the way from a node's own to its root.
#[derive(Clone)]
struct Link<'a> {
    der: &'a [u8],
    parsed: X509Certificate<'a>,
}

/// The end of a chain, in a form that a renewal leaves unchanged.
#[derive(PartialEq, Eq)]
enum Root<'a> {
    /// A self-signed certificate of the node. Others trust these very bytes.
    Own(&'a [u8]),
    Known {
        name: &'a [u8],
        key: &'a [u8],
    },
    /// Neither store has the root, as is usual with a public CA.
    Named {
        name: &'a [u8],
        key_id: Option<&'a [u8]>,
    },
}

impl Link<'_> {
    fn is_self_issued(&self) -> bool {
        self.parsed.subject().as_raw() == self.parsed.issuer().as_raw()
    }

    fn has_issued(&self, other: &Link<'_>) -> bool {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
        self.parsed.subject().as_raw() == other.parsed.issuer().as_raw()
            && has_signed(algorithms, &self.parsed, &other.parsed, other.der).unwrap_or(false)
    }

    fn name(&self) -> String {
        distinguished_name(self.der).unwrap_or_default()
    }
}

fn links(certificates: &Certificates) -> Vec<Link<'_>> {
    let parsed = certificates.iter().map(|der| (der, X509Certificate::from_der(der)));
    parsed.filter_map(|(der, parsed)| Some(Link { der, parsed: parsed.ok()?.1 })).collect()
}

/// The first certificate of `chain` and its issuers, as far as `chain` and `known` have them. Of several certificates
/// for one issuer, peers use a root if there is one, and else those that the node presents.
fn path<'a>(chain: &'a Certificates, known: &[Link<'a>]) -> Vec<Link<'a>> {
    let presented = links(chain);
    let mut path = Vec::from_iter(presented.first().cloned());
    while let Some(last) = path.last().filter(|last| !last.is_self_issued()) {
        let candidates =
            presented.iter().map(|link| (link, true)).chain(known.iter().map(|link| (link, false)));
        // Two CAs can certify each other.
        let is_next = |link: &Link<'_>| path.iter().all(|seen| seen.der != link.der) && link.has_issued(last);
        let issuer = candidates.filter(|(link, _)| is_next(link)).max_by_key(|(link, is_presented)| {
            let end = link.parsed.validity().not_after.timestamp();
            (link.is_self_issued(), *is_presented && !link.is_self_issued(), end)
        });
        let Some((issuer, _)) = issuer else { break };
        path.push(issuer.clone());
    }
    path
}

fn root<'a>(path: &'a [Link<'a>]) -> Option<Root<'a>> {
    let last = path.last()?;
    let name = last.parsed.issuer().as_raw();
    let key_id = last.parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref().map(|id| id.0),
        _ => None,
    });
    Some(match (last.is_self_issued(), path.len()) {
        (true, 1) => Root::Own(last.der),
        (true, _) => Root::Known { name, key: last.parsed.public_key().raw },
        (false, _) => Root::Named { name, key_id },
    })
}

/// The node's own certificate, and then its issuers. Ignores the other certificates of both stores.
pub fn expiries(chain: &Certificates, trusted: &Certificates) -> Vec<ChainExpiry> {
    let expiry = |(place, link): (usize, &Link<'_>)| {
        Some(ChainExpiry { certificate: CertificateExpiry::of(link.der)?, is_authority: place > 0 })
    };
    let mut expiries = Vec::from_iter(path(chain, &links(trusted)).iter().enumerate().filter_map(expiry));
    // A CA with a short life needs as much time for its replacement as the certificates that it has issued.
    let mut notice = Duration::ZERO;
    for ChainExpiry { certificate, .. } in &mut expiries {
        notice = notice.max(certificate.notice);
        certificate.notice = notice;
    }
    expiries
}

/// Checks that whoever has accepted the chain `old` also accepts `new`, apart from their names. `old` may have expired.
pub fn check_renewal(
    old: &Certificates,
    new: &Certificates,
    trusted: &Certificates,
    now: Wall,
) -> Result<(), ChainChange> {
    // A key store need not include its root, so either one can supply that of the other.
    let roots = links(old).into_iter().chain(links(new)).filter(Link::is_self_issued);
    let known = Vec::from_iter(links(trusted).into_iter().chain(roots));
    let (old_path, new_path) = (path(old, &known), path(new, &known));
    // Clients may trust only the root, even if this node's trust store has the intermediate CAs.
    let omits_issuer = |chain: &Certificates, path: &[Link<'_>]| {
        path.iter().any(|link| !link.is_self_issued() && chain.iter().all(|der| der.as_ref() != link.der))
    };
    if root(&old_path) != root(&new_path) || omits_issuer(new, &new_path) && !omits_issuer(old, &old_path) {
        return Err(ChainChange::OtherRoot);
    }
    let validity = |link: &Link<'_>| {
        let validity = link.parsed.validity();
        validity.not_before.timestamp()..=validity.not_after.timestamp()
    };
    // An expired root is no reason to keep the old chain, which has the same one.
    let below_root = |link: &&Link<'_>| !link.is_self_issued();
    let seconds = now.unix_ms() / 1000;
    if let Some(link) = new_path.iter().filter(below_root).find(|link| !validity(link).contains(&seconds)) {
        return Err(ChainChange::NotValid(link.name()));
    }
    let is_lost = |role: TlsRole| role.is_permitted_by(&old[0]) && !role.is_permitted_by(&new[0]);
    if is_lost(TlsRole::Server) || is_lost(TlsRole::Client) {
        return Err(ChainChange::FewerUsages);
    }
    let last_valid =
        old_path.iter().filter(below_root).map(|link| *validity(link).end()).fold(seconds, i64::min);
    match verify(old, trusted, last_valid) {
        Ok(()) => verify(new, trusted, seconds).map_err(ChainChange::Untrusted),
        // The trust store is for the certificates of clients.
        Err(_) => Ok(()),
    }
}

/// Verifies a chain as another node with the same trust store would at that time, for any host name.
fn verify(chain: &Certificates, trusted: &Certificates, unix_seconds: i64) -> Result<(), rustls::Error> {
    let verifier = CertificateVerifier::new(aws_lc_rs::default_provider().into(), trusted.to_vec());
    let mut verifier = verifier.map_err(rustls::Error::General)?;
    verifier.checks_host_names = false;
    let any_host = ServerName::IpAddress(Ipv4Addr::UNSPECIFIED.into());
    let time = UnixTime::since_unix_epoch(Duration::from_secs(unix_seconds.max(0) as u64));
    verifier.verify_server_cert(&chain[0], &chain[1..], &any_host, &[], time).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    };

    struct Certified {
        der: CertificateDer<'static>,
        issuer: Issuer<'static, KeyPair>,
    }

    fn year(year: i32) -> Wall {
        Wall::from_unix_ms(rcgen::date_time_ymd(year, 1, 1).unix_timestamp() * 1000)
    }

    /// Every subject but `node` is a CA.
    fn params(name: &str, expires: i32) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name = Default::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = if name == "node" { IsCa::NoCa } else { IsCa::Ca(BasicConstraints::Unconstrained) };
        params.not_after = rcgen::date_time_ymd(expires, 1, 1);
        params.use_authority_key_identifier_extension = true;
        params
    }

    fn sign(params: CertificateParams, signer: Option<&Certified>) -> Certified {
        let key = KeyPair::generate().unwrap();
        let certificate = match signer {
            Some(signer) => params.signed_by(&key, &signer.issuer),
            None => params.self_signed(&key),
        };
        Certified { der: certificate.unwrap().der().clone(), issuer: Issuer::new(params, key) }
    }

    fn certify(name: &str, expires: i32, signer: Option<&Certified>) -> Certified {
        sign(params(name, expires), signer)
    }

    fn store(all: &[&Certified]) -> Vec<CertificateDer<'static>> {
        all.iter().map(|certified| certified.der.clone()).collect()
    }

    #[test]
    fn a_chain_has_the_expiries_of_its_own_certificates() {
        let root = certify("root", 2050, None);
        let issuer = certify("issuer", 2040, Some(&root));
        let node = certify("node", 2060, Some(&issuer));
        let unrelated = certify("root", 2020, None);
        let found = expiries(&store(&[&node, &unrelated, &issuer]), &store(&[&unrelated, &root]));
        let found = Vec::from_iter(found.iter().map(|it| (it.certificate.at, it.is_authority)));
        assert_eq!(found, [(year(2060), false), (year(2040), true), (year(2050), true)]);
    }

    #[test]
    fn a_new_ca_that_ends_soon_is_overdue_if_it_has_issued_a_lasting_certificate() {
        let mut brief = params("issuer", 2040);
        brief.not_before = brief.not_after - Duration::from_hours(48);
        let issuer = sign(brief, None);
        let node = certify("node", 2060, Some(&issuer));
        let now = year(2040).minus(Duration::from_hours(47));
        let found = expiries(&store(&[&node, &issuer]), &[]);
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.certificate.overdue(now).is_some())),
            [false, true]
        );
    }

    #[test]
    fn a_renewal_is_complete_and_valid_and_has_the_same_root() {
        let [root, other_root] = [(); 2].map(|()| certify("root", 2060, None));
        let [issuer, next, foreign] = [&root, &root, &other_root].map(|it| certify("issuer", 2050, Some(it)));
        let old = certify("node", 2020, Some(&issuer));
        let [new, of_next, of_foreign] = [&issuer, &next, &foreign].map(|it| certify("node", 2040, Some(it)));
        let changed = |change: fn(&mut CertificateParams)| {
            let mut params = params("node", 2040);
            change(&mut params);
            sign(params, Some(&issuer))
        };
        let early = changed(|params| params.not_before = rcgen::date_time_ymd(2035, 1, 1));
        let for_servers =
            changed(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
        let outcome = |new: &[&Certified], trusted: &[&Certified]| {
            let checked = check_renewal(&store(&[&old, &issuer]), &store(new), &store(trusted), year(2030));
            checked.map_or_else(|why| format!("{why:?}"), |()| "Ok".into())
        };
        for trusted in [&[&root, &other_root][..], &[]] {
            for (new, expected) in [
                (&[&new, &issuer][..], "Ok"),
                (&[&new, &issuer, &root], "Ok"),
                (&[&of_next, &next], "Ok"),
                (&[&new], "OtherRoot"),
                (&[&of_next, &issuer], "OtherRoot"),
                (&[&of_foreign, &foreign], "OtherRoot"),
                (&[&old, &issuer], "NotValid(\"CN=node\")"),
                (&[&early, &issuer], "NotValid(\"CN=node\")"),
                (&[&for_servers, &issuer], "FewerUsages"),
            ] {
                assert_eq!(outcome(new, trusted), expected);
            }
        }
        assert_eq!(outcome(&[&new], &[&issuer, &root]), "OtherRoot");
        assert!(outcome(&[&of_next, &next], &[&issuer]).starts_with("Untrusted"));
    }

    #[test]
    fn a_self_signed_certificate_has_no_renewal() {
        let [old, new] = [2040, 2050].map(|expires| certify("node", expires, None));
        let checked = check_renewal(&store(&[&old]), &store(&[&new]), &store(&[&old, &new]), year(2030));
        assert!(matches!(checked, Err(ChainChange::OtherRoot)));
    }
}
