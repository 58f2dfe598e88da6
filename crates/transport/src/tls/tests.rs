//! TLS connections over local sockets. The stores in `tests/data/certificates` were created with keytool and openssl.

mod authorities;
mod java_stores;
mod provider;

use super::handshake_config::{ClientTls, ServerTls, TlsError};
use super::server_security::{ReloadError, ServerSecurity};
use super::tls_stream::HandshakeError;
use super::{OwnedInput, OwnedOutput, Stream, distinguished_name};
use base64::Engine;
use common::seam::net::{connect, listen};
use config::Secret;
use config::security::{
    ClientAuth, ListenerSecurity, NameChanges, PrincipalRules, StoreSettings, StoreSource, TlsSettings,
    TlsVersion,
};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use std::net::Ipv4Addr;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn stored(name: &str) -> Option<StoreSettings> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/certificates").join(name);
    let password = name.contains(['p', 'j']).then(|| Secret::new("secret"));
    Some(StoreSettings { source: StoreSource::File(path), password, key_password: None })
}

fn settings(key_store: Option<StoreSettings>, trust_store: Option<StoreSettings>) -> TlsSettings {
    TlsSettings {
        key_store,
        trust_store,
        client_auth: ClientAuth::None,
        versions: vec![TlsVersion::Tls13, TlsVersion::Tls12],
        cipher_suites: vec![],
        checks_host_names: true,
        principal_rules: PrincipalRules::parse("").unwrap(),
    }
}

/// An authority that signs the certificates of a test.
struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Authority { pem, issuer: Issuer::new(params, key) }
    }

    fn trust_store(&self) -> Option<StoreSettings> {
        let source = StoreSource::Text { key: None, certificates: self.pem.clone() };
        Some(StoreSettings { source, password: None, key_password: None })
    }

    /// A key with a certificate for these host names, valid up to `last_year`.
    fn key_store(&self, name: &str, hosts: &[&str], last_year: i32) -> Option<StoreSettings> {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(last_year, 12, 31);
        let key = KeyPair::generate().unwrap();
        let certificates = params.signed_by(&key, &self.issuer).unwrap().pem();
        let source = StoreSource::Text { key: Some(Secret::new(&key.serialize_pem())), certificates };
        Some(StoreSettings { source, password: None, key_password: None })
    }
}

type Accepted = Result<(Stream, Option<String>), HandshakeError>;

/// Connects a client to `localhost` with these settings.
async fn handshake(server: &TlsSettings, client: &TlsSettings) -> (Accepted, Result<Stream, HandshakeError>) {
    let server = ServerTls::new(server).unwrap();
    let client = ClientTls::new(client).unwrap();
    let listener = listen((Ipv4Addr::LOCALHOST, 0).into(), 1).unwrap();
    let connecting = connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    tokio::join!(server.accept(accepted), client.connect("localhost", connecting))
}

async fn pair() -> (Stream, Stream) {
    let authority = Authority::new();
    let server = settings(authority.key_store("node", &["localhost"], 4000), None);
    let (accepted, connected) = handshake(&server, &settings(None, authority.trust_store())).await;
    (accepted.unwrap().0, connected.unwrap())
}

/// Sends data, and receives the same.
async fn exchange(stream: Stream, data: &[u8]) -> (OwnedInput, OwnedOutput) {
    let (mut input, mut output) = stream.into_split();
    let mut received = vec![0; data.len()];
    let sending = async {
        output.write_all(data).await.unwrap();
        output.flush().await.unwrap();
    };
    tokio::join!(sending, async { input.read_exact(&mut received).await.unwrap() });
    assert!(received == data);
    (input, output)
}

#[tokio::test]
async fn both_sides_send_at_the_same_time() {
    let (server, client) = pair().await;
    let data: Vec<u8> = (0..3_000_000_u32).map(|at| (at / 7) as u8).collect();
    let ((mut server, _open), (client, mut output)) =
        tokio::join!(exchange(server, &data), exchange(client, &data));
    output.shutdown().await.unwrap();
    drop((client, output));
    assert_eq!(server.read(&mut [0; 8]).await.unwrap(), 0, "the end of the connection");
}

/// A client that tries several brokers at once closes the connections that it no longer needs.
#[tokio::test]
async fn a_client_that_gives_up_its_handshake_has_only_closed_the_connection() {
    let server = ServerTls::new(&settings(Authority::new().key_store("node", &["localhost"], 4000), None));
    let listener = listen((Ipv4Addr::LOCALHOST, 0).into(), 1).unwrap();
    let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let mut client = super::unverified::unverified_tls("localhost", socket).unwrap();
    // The alert follows the ClientHello.
    client.conn.send_close_notify();
    client.conn.write_tls(&mut client.sock).unwrap();
    let accepted = server.unwrap().accept(listener.accept().await.unwrap().0).await;
    assert!(matches!(accepted.err(), Some(HandshakeError::Closed)));
}

#[tokio::test]
async fn stores_of_keytool_and_openssl_are_read() {
    let key_stores = ["keytool.jks", "old.jks", "openssl.p12", "encrypted.pem", "plain.pem"];
    let trust_stores = ["keytool-trust.p12", "trust.jks", "openssl-trust.p12", "authority.pem"];
    for (keys, trusted) in
        key_stores.iter().flat_map(|keys| trust_stores.iter().map(move |trusted| (keys, trusted)))
    {
        let mut server = settings(stored(keys), stored(trusted));
        server.client_auth = ClientAuth::Required;
        let (accepted, connected) = handshake(&server, &settings(stored(keys), stored(trusted))).await;
        let (_, principal) = accepted.unwrap_or_else(|error| panic!("{keys}, {trusted}: {error}"));
        assert_eq!(principal.as_deref(), Some("CN=node,OU=test"), "{keys}, {trusted}");
        connected.unwrap();
    }
}

#[tokio::test]
async fn certificates_of_version_1_are_accepted() {
    let node = settings(stored("version-1.pem"), stored("version-1-authority.pem"));
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        let server =
            TlsSettings { client_auth: ClientAuth::Required, versions: vec![version], ..node.clone() };
        let (accepted, connected) = handshake(&server, &node).await;
        assert_eq!(accepted.unwrap().1.as_deref(), Some("OU=old,CN=localhost"));
        connected.unwrap();
    }
    let other = settings(stored("version-1.pem"), stored("authority.pem"));
    let (accepted, connected) = handshake(&node, &other).await;
    assert!(accepted.is_err() && connected.is_err(), "another authority has signed it");
}

#[tokio::test]
async fn connections_need_the_expected_certificates() {
    let ours = Authority::new();
    let other = Authority::new();
    let node = ours.key_store("node", &["localhost"], 4000);
    let required =
        TlsSettings { client_auth: ClientAuth::Required, ..settings(node.clone(), ours.trust_store()) };
    let server = |keys| settings(keys, None);
    let client = |keys| settings(keys, ours.trust_store());
    let cases = [
        ("a valid server", server(node.clone()), client(None), true),
        ("another host", server(ours.key_store("node", &["other"], 4000)), client(None), false),
        ("an expired server", server(ours.key_store("node", &["localhost"], 2020)), client(None), false),
        ("an unknown authority", server(other.key_store("node", &["localhost"], 4000)), client(None), false),
        ("a valid client", required.clone(), client(node), true),
        ("a client without certificate", required.clone(), client(None), false),
        ("an expired client", required.clone(), client(ours.key_store("al", &[], 2020)), false),
        ("an unknown client", required, client(other.key_store("al", &[], 4000)), false),
    ];
    for (case, server, client, is_accepted) in cases {
        let (accepted, connected) = handshake(&server, &client).await;
        // With TLS 1.3, a client learns later that its certificate was refused.
        assert_eq!(accepted.is_ok() && connected.is_ok(), is_accepted, "{case}");
    }
}

/// A resumed session would skip the check of the certificate's end.
#[test]
fn only_listeners_without_client_certificates_resume_sessions() {
    let authority = Authority::new();
    let open = settings(authority.key_store("node", &["localhost"], 4000), authority.trust_store());
    let server = |client_auth| ServerTls::new(&TlsSettings { client_auth, ..open.clone() }).unwrap();
    let servers = [ClientAuth::None, ClientAuth::Requested, ClientAuth::Required].map(server);
    assert_eq!(servers.each_ref().map(ServerTls::resumes_sessions), [true, false, false]);
    assert!(!servers[2].shared_with(&servers[0]).unwrap().resumes_sessions());
}

#[test]
fn unusable_stores_are_refused_with_the_reason() {
    let refused = |store: Option<StoreSettings>| match ServerTls::new(&settings(store, None)) {
        Err(TlsError::Store(error)) => error.to_string(),
        other => panic!("{other:?}"),
    };
    let with_password = |name: &str, password: Option<&str>| {
        stored(name).map(|store| StoreSettings { password: password.map(Secret::new), ..store })
    };
    assert!(refused(with_password("keytool.jks", Some("wrong"))).contains("the password is wrong"));
    assert!(refused(with_password("encrypted.pem", Some("wrong"))).contains("ssl.key.password is wrong"));
    assert!(refused(with_password("encrypted.pem", None)).contains("ssl.key.password is wrong or missing"));
    assert!(refused(stored("authority.pem")).contains("no private key"));
    assert!(refused(stored("names.txt")).contains("not a JKS, PKCS#12 or PEM file"));
    assert!(refused(stored("absent.p12")).contains("absent.p12"));
}

#[test]
fn a_new_certificate_keeps_its_names_unless_they_may_change() {
    let authority = Authority::new();
    let listener = |name, hosts: &[&str]| ListenerSecurity {
        tls: Some(settings(authority.key_store(name, hosts, 4000), None)),
        mechanisms: vec![],
    };
    let security = ServerSecurity::new(&listener("node", &["a", "b"])).unwrap();
    let reload = |settings, (distinguished_name, fewer_alternative_names)| {
        let allowed = NameChanges { distinguished_name, fewer_alternative_names };
        security.read_again(&settings, allowed).map(|new| security.replace(&new))
    };
    reload(listener("node", &["a", "b", "c"]), (false, false)).unwrap();
    let refused = reload(listener("node", &["a", "c"]), (true, false));
    assert!(
        matches!(refused, Err(ReloadError::Identity(why)) if why.to_string().contains("omits the subject"))
    );
    let refused = reload(listener("other", &["a", "b", "c"]), (false, true));
    assert!(
        matches!(refused, Err(ReloadError::Identity(why)) if why.to_string().contains("CN=other, not CN=node"))
    );
    reload(listener("other", &["a"]), (true, true)).unwrap();
}

#[test]
fn distinguished_names_have_the_form_of_java() {
    let lines = include_str!("../../../../tests/data/certificates/names.txt").lines();
    let certificates: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();
    assert!(certificates.len() > 5);
    for line in certificates {
        let (name, der) = line.rsplit_once('\t').unwrap();
        let der = base64::engine::general_purpose::STANDARD.decode(der).unwrap();
        assert_eq!(distinguished_name(&der).as_deref(), Some(name));
    }
}

#[test]
fn a_refused_renewal_names_the_difference() {
    let authority = Authority::new();
    let named = |name, hosts| settings(authority.key_store(name, hosts, 2999), authority.trust_store());
    let current = ServerTls::new(&named("node", &["a", "b"])).unwrap();
    for (renewed, expected) in [
        (named("other", &["a", "b"]), "has the subject CN=other, not CN=node"),
        (named("node", &["a"]), "omits the subject alternative names DNSName(b)"),
    ] {
        let mut refusals = vec![];
        current.with_current_files(&renewed, &mut refusals).unwrap();
        assert!(refusals[0].to_string().ends_with(expected), "{refusals:?}");
    }
}
