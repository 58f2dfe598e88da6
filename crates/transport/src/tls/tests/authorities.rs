//! Which certificates may sign others, for clients and for servers.

use super::{handshake, settings};
use config::Secret;
use config::security::{ClientAuth, StoreSettings, StoreSource};
use credentials::key_store::read_trusted;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints, SanType,
};

/// A certificate with its key.
struct Certified {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);
const CA_OF_CLIENTS: IsCa = IsCa::Ca(BasicConstraints::Constrained(0));

fn params(name: &str, is_ca: IsCa) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = is_ca;
    params
}

/// Without `signer`, the certificate signs itself.
fn certify(params: CertificateParams, signer: Option<&Certified>) -> Certified {
    let key = KeyPair::generate().unwrap();
    let certificate = match signer {
        Some(signer) => params.signed_by(&key, &signer.issuer),
        None => params.self_signed(&key),
    };
    Certified { pem: certificate.unwrap().pem(), issuer: Issuer::new(params, key) }
}

fn store(source: StoreSource) -> Option<StoreSettings> {
    Some(StoreSettings { source, password: None, key_password: None })
}

fn trusting(trusted: &[&Certified]) -> Option<StoreSettings> {
    let certificates = trusted.iter().map(|certified| certified.pem.as_str()).collect();
    store(StoreSource::Text { key: None, certificates })
}

/// The key of the first certificate, and the chain.
fn presenting(chain: &[&Certified]) -> Option<StoreSettings> {
    let certificates = chain.iter().map(|certified| certified.pem.as_str()).collect();
    let key = Secret::new(&chain[0].issuer.key().serialize_pem());
    store(StoreSource::Text { key: Some(key), certificates })
}

/// Whether a server with a trust store accepts a client, and a client with it this server. The error is that of the
/// server.
async fn are_accepted(trusted: &[&Certified], chain: &[&Certified]) -> (Result<String, String>, bool) {
    let node = certify(params("localhost", IsCa::NoCa), None);
    let mut server = settings(presenting(&[&node]), trusting(trusted));
    server.client_auth = ClientAuth::Required;
    let client = settings(presenting(chain), trusting(&[&node]));
    let (accepted, _) = handshake(&server, &client).await;
    let server = settings(presenting(chain), None);
    let (_, connected) = handshake(&server, &settings(None, trusting(trusted))).await;
    let name = accepted.map(|(_, principal)| principal.unwrap()).map_err(|error| error.to_string());
    (name, connected.is_ok())
}

#[test]
fn a_certificate_is_trusted_in_any_form() {
    let authority = certify(params("authority", CA), None);
    let folder = tempfile::tempdir().unwrap();
    let expected = read_trusted(&trusting(&[&authority]).unwrap()).unwrap();
    let marked = format!("\u{feff}{}", authority.pem);
    let forms = [
        authority.pem.clone().into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        expected[0].to_vec(),
    ];
    for (number, bytes) in forms.iter().enumerate() {
        let path = folder.path().join(number.to_string());
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(read_trusted(&store(StoreSource::File(path)).unwrap()).unwrap(), expected, "{number}");
    }
}

#[tokio::test]
async fn only_authorities_may_sign_certificates() {
    let authority = certify(params("authority", CA), None);
    let alice = certify(params("localhost", IsCa::NoCa), None);
    let explicit = certify(params("localhost", IsCa::ExplicitNoCa), None);
    let mut usages = params("no signatures", CA);
    usages.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let encrypting = certify(usages.clone(), None);
    let between = certify(usages, Some(&authority));
    let known = certify(params("localhost", IsCa::NoCa), Some(&authority));
    let [middle, last] = [CA, CA_OF_CLIENTS].map(|is_ca| certify(params("middle", is_ca), Some(&authority)));
    let beyond = certify(params("beyond", CA), Some(&last));
    let by = |signer| certify(params("localhost", IsCa::NoCa), Some(signer));
    let [of_authority, of_alice, of_explicit, of_encrypting] =
        [&authority, &alice, &explicit, &encrypting].map(by);
    let [of_between, of_known, of_middle, of_last, of_beyond] =
        [&between, &known, &middle, &last, &beyond].map(by);
    let cases: [(&str, &[&Certified], &[&Certified], bool); 14] = [
        ("an authority has signed it", &[&authority], &[&of_authority], true),
        ("it is trusted itself", &[&alice], &[&alice], true),
        ("it is trusted itself, beside an authority", &[&authority, &explicit], &[&explicit], true),
        ("a client has signed it", &[&alice], &[&of_alice], false),
        ("a client has signed it, with the chain", &[&authority, &alice], &[&of_alice, &alice], false),
        ("a client with CA:FALSE has signed it", &[&explicit], &[&of_explicit], false),
        ("the key may not sign certificates", &[&encrypting], &[&of_encrypting], false),
        ("an intermediate authority has signed it", &[&authority], &[&of_middle, &middle], true),
        ("the intermediate authority is trusted alone", &[&middle], &[&of_middle], true),
        ("a client of the authority has signed it", &[&authority], &[&of_known, &known], false),
        ("the intermediate key may not sign", &[&authority], &[&of_between, &between], false),
        ("a path of the allowed length", &[&authority], &[&of_last, &last], true),
        ("a longer path", &[&authority], &[&of_beyond, &beyond, &last], false),
        ("nobody trusted has signed it", &[&alice], &[&of_authority, &authority], false),
    ];
    for (case, trusted, chain, is_accepted) in cases {
        let (name, is_connected) = are_accepted(trusted, chain).await;
        assert_eq!((name.is_ok(), is_connected), (is_accepted, is_accepted), "{case}: {name:?}");
    }
    let (refused, _) = are_accepted(&[&alice], &[&of_alice]).await;
    assert!(refused.unwrap_err().contains("signed by CN=localhost, which is not trusted as a"));
}

#[tokio::test]
async fn a_common_name_counts_without_dns_names() {
    let authority = certify(params("authority", CA), None);
    let mut limited = params("limited", CA);
    limited.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("partner".into())],
        excluded_subtrees: vec![],
    });
    let limited = certify(limited, None);
    let dns = |name: &str| SanType::DnsName(name.try_into().unwrap());
    let uri = SanType::URI("spiffe://cluster/node".try_into().unwrap());
    let address = SanType::IpAddress([10, 0, 0, 1].into());
    let cases = [
        ("no alternative name", vec![], &authority, true),
        ("a URI and an address", vec![uri, address], &authority, true),
        ("another DNS name", vec![dns("other")], &authority, false),
        ("an authority for other names", vec![], &limited, false),
    ];
    for (case, names, signer, is_accepted) in cases {
        let mut params = params("localhost", IsCa::NoCa);
        params.subject_alt_names = names;
        let node = certify(params, Some(signer));
        let client = settings(None, trusting(&[signer]));
        let (_, connected) = handshake(&settings(presenting(&[&node]), None), &client).await;
        assert_eq!(connected.is_ok(), is_accepted, "{case}");
    }
}

/// Each chain ends at `chain-authority.pem`. The keys are in the files.
#[tokio::test]
async fn a_certificate_of_version_1_may_come_from_an_intermediate_authority_of_version_3() {
    let authority = || super::stored("chain-authority.pem");
    for (file, is_accepted) in
        [("version-1-of-intermediate.pem", true), ("version-1-of-version-1.pem", false)]
    {
        let (_, connected) =
            handshake(&settings(super::stored(file), None), &settings(None, authority())).await;
        assert_eq!(connected.is_ok(), is_accepted, "{file}");
    }
}
