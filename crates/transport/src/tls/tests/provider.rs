//! The keys of an identity provider, from a server on this machine.

use super::{Authority, settings};
use crate::sasl::{Login, LoginStep, TokenError};
use crate::tls::ServerSecurity;
use crate::tls::handshake_config::ServerTls;
use common::seam::net::{TcpListener, listen};
use common::types::Wall;
use config::security::{
    KeyLocation, ListenerSecurity, Mechanism, MechanismSettings, NameChanges, SignedTokens, TokenSettings,
};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const KEYS: &str = r#"{"keys":[{"kty":"RSA","kid":"1","use":"sig","e":"AQAB","n":"AQAB"}]}"#;
/// {"alg":"RS256","kid":"1"}, with {"iss":"issuer"} and any signature.
const TOKEN: &str = "eyJhbGciOiJSUzI1NiIsImtpZCI6IjEifQ.eyJpc3MiOiJpc3N1ZXIifQ.AAAA";

/// Answers as Kubernetes does behind a gateway: with a redirect at first, and only to clients that accept its content
/// type.
async fn serve(listener: TcpListener, tls: ServerTls) {
    loop {
        let (socket, _) = listener.accept().await.unwrap();
        let Ok((mut stream, _)) = tls.accept(socket).await else { continue };
        let mut request = vec![];
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        let request = String::from_utf8(request).unwrap();
        let response = if request.starts_with("GET /keys/ ") && request.contains("application/jwk-set+json") {
            format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{KEYS}", KEYS.len())
        } else if request.starts_with("GET /keys ") {
            "HTTP/1.1 308 Permanent Redirect\r\nLocation: /keys/\r\nContent-Length: 0\r\n\r\n".into()
        } else {
            "HTTP/1.1 406 Not Acceptable\r\nContent-Length: 0\r\n\r\n".into()
        };
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
    }
}

fn listener(authority: &Authority, port: u16) -> ListenerSecurity {
    let signed = SignedTokens {
        console: None,
        keys: KeyLocation::Https(format!("https://localhost:{port}/keys").parse().unwrap()),
        refresh: Duration::from_secs(3600),
        retry: (Duration::from_millis(10), Duration::from_millis(10)),
        trust_store: authority.trust_store(),
        audiences: Some(vec!["drave".into()]),
        issuer: Some("issuer".into()),
    };
    let tokens = TokenSettings {
        signed: Some(signed),
        subject_claim: "sub".into(),
        groups_claim: Some("realm.groups".into()),
        clock_skew: Duration::ZERO,
    };
    let mechanism = MechanismSettings {
        mechanism: Mechanism::OauthBearer,
        max_session: None,
        users: Default::default(),
        tokens: Some(tokens),
        kerberos: None,
    };
    ListenerSecurity { tls: None, mechanisms: vec![mechanism] }
}

/// Whether the listener knows the key that the token names.
fn knows_key(security: &ServerSecurity) -> bool {
    let login = Login::new(security.sasl().unwrap());
    login.begin("OAUTHBEARER", false);
    let message = format!("n,,\u{1}auth=Bearer {TOKEN}\u{1}\u{1}");
    match login.continue_with(message.as_bytes(), Wall::from_unix_ms(0), |_| None) {
        // A listener with the key checks the signature before the issuer.
        LoginStep::Unavailable | LoginStep::RefusedToken { why: TokenError::Issuer(_), .. } => false,
        LoginStep::RefusedToken { why: TokenError::Signature, .. } => true,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn the_keys_of_a_provider_stay_while_it_is_down() {
    let authority = Authority::new();
    let socket = listen((Ipv4Addr::LOCALHOST, 0).into(), 8).unwrap();
    let settings_of_node = listener(&authority, socket.local_addr().unwrap().port());
    let tls = settings(authority.key_store("provider", &["localhost"], 4000), None);
    let provider = tokio::spawn(serve(socket, ServerTls::new(&tls).unwrap()));
    let security = ServerSecurity::new(&settings_of_node).unwrap();
    while !knows_key(&security) {
        tokio::task::yield_now().await;
    }
    provider.abort();
    assert!(provider.await.unwrap_err().is_cancelled());
    let reload = |settings: &ListenerSecurity| {
        security.replace(&security.read_again(settings, NameChanges::default()).unwrap());
    };
    reload(&settings_of_node);
    assert!(knows_key(&security));
    let mut other = settings_of_node;
    other.mechanisms[0].tokens.as_mut().unwrap().signed.as_mut().unwrap().issuer = Some("other".into());
    reload(&other);
    assert!(!knows_key(&security), "the keys belong to another provider");
}
