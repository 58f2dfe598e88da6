//! Reads arbitrary bytes as each of the texts and messages that decide who may connect. The first byte selects the
//! parser.
#![no_main]

use common::types::Wall;
use config::security::{
    ClientAuth, KerberosRules, KeyLocation, ListenerSecurity, Mechanism, MechanismSettings, PrincipalRules,
    SignedTokens, StoreSettings, StoreSource, TlsSettings, TlsVersion, TokenSettings,
};
use config::{BrokerConfig, HostEnvironment, Layers, Secret};
use libfuzzer_sys::fuzz_target;
use std::sync::Arc;
use std::time::Duration;
use transport::sasl::{Login, SaslServer, ScramAccount, ScramLogin, TokenKeys};
use transport::tls::{ClientTls, distinguished_name};

/// Tokens may be unsigned, so that their claims are read.
fn token_settings() -> TokenSettings {
    TokenSettings {
        signed: None,
        subject_claim: "sub".into(),
        groups_claim: Some("realm.groups".into()),
        clock_skew: Duration::ZERO,
    }
}

fn mechanism_settings(mechanism: Mechanism) -> MechanismSettings {
    MechanismSettings {
        mechanism,
        users: [("al".to_owned(), Secret::new("a"))].into(),
        max_session: None,
        tokens: (mechanism == Mechanism::OauthBearer).then(token_settings),
        kerberos: None,
    }
}

fn log_in(token: &[u8]) {
    let mechanisms = [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::OauthBearer];
    let mechanisms = mechanisms.map(mechanism_settings).into();
    let server = Arc::new(SaslServer::new(&ListenerSecurity { tls: None, mechanisms }, Arc::default()));
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"] {
        let login = Login::new(server.clone());
        login.begin(mechanism, false);
        let find = |login: ScramLogin<'_>| {
            let credential = login.hash.credential(b"salted", b"salt".to_vec(), 4_096);
            Some(ScramAccount { credential, token: None })
        };
        // Two tokens complete an exchange.
        let (first, second) = token.split_at(token.len() / 2);
        login.continue_with(first, Wall::from_unix_ms(0), find);
        login.continue_with(second, Wall::from_unix_ms(0), |_| None);
    }
}

/// A set of keys, and a signed token.
fn read_keys(text: &[u8]) {
    let keys = Arc::new(TokenKeys::default());
    if keys.replace(text).is_err() {
        return;
    }
    let signed = SignedTokens {
        console: None,
        keys: KeyLocation::File("/keys".into()),
        refresh: Duration::MAX,
        retry: (Duration::MAX, Duration::MAX),
        trust_store: None,
        audiences: Some(vec!["drave".into()]),
        issuer: Some("issuer".into()),
    };
    let tokens = TokenSettings { signed: Some(signed), ..token_settings() };
    let mechanism = Mechanism::OauthBearer;
    let settings = MechanismSettings {
        mechanism,
        users: Default::default(),
        max_session: None,
        tokens: Some(tokens),
        kerberos: None,
    };
    let listener = ListenerSecurity { tls: None, mechanisms: vec![settings] };
    let login = Login::new(Arc::new(SaslServer::new(&listener, keys)));
    login.begin(mechanism.name(), false);
    // An ES256 token with the claims {}.
    let token =
        [b"n,,\x01auth=Bearer eyJhbGciOiJFUzI1NiJ9.e30.".as_slice(), &[b'A'; 86], b"\x01\x01"].concat();
    login.continue_with(&token, Wall::from_unix_ms(0), |_| None);
}

fn configure(text: &str) {
    let settings = [
        ("listeners", "SASL_PLAINTEXT://localhost:9092"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", text),
        ("sasl.enabled.mechanisms", "PLAIN"),
    ];
    let fixed = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let _ = BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default());
}

fn open_store(source: StoreSource) {
    let store = StoreSettings { source, password: Some(Secret::new("a")), key_password: None };
    let _ = ClientTls::new(&TlsSettings {
        key_store: Some(store.clone()),
        trust_store: Some(store),
        client_auth: ClientAuth::None,
        versions: vec![TlsVersion::Tls13],
        cipher_suites: vec![],
        checks_host_names: true,
        principal_rules: PrincipalRules::default(),
    });
}

fuzz_target!(|input: (u8, &[u8])| {
    let (parser, bytes) = input;
    let text = || String::from_utf8_lossy(bytes).into_owned();
    match parser % 7 {
        0 => log_in(bytes),
        1 => configure(&text()),
        2 => {
            if let Ok(rules) = PrincipalRules::parse(&text()) {
                rules.apply("CN=al,OU=users,O=example");
            }
            if let Ok(rules) = KerberosRules::parse(&text()) {
                rules.apply("al/admin@EXAMPLE", Some("EXAMPLE"));
            }
        }
        3 => _ = distinguished_name(bytes),
        5 => read_keys(bytes),
        4 => open_store(StoreSource::Text { key: Some(Secret::new(&text())), certificates: text() }),
        _ => {
            let path = std::env::temp_dir().join(format!("drave-fuzz-{}", std::process::id()));
            std::fs::write(&path, bytes).expect("the temporary directory is writable");
            open_store(StoreSource::File(path));
        }
    }
});
