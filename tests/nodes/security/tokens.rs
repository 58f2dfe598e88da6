//! Logins with the tokens of an identity provider, and with delegation tokens.

use crate::fixtures::admin::set_password;
use crate::fixtures::recordings::assert_recorded;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::User;
use crate::support::broker::{Broker, this_build};
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use crate::support::process::{Process, poll, run};
use crate::support::python::run_client;
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, text};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::*;
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
pub const HANDLER: &str = "listener.name.users.oauthbearer.sasl.server.callback.handler.class";
pub const UNSIGNED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// A key of an identity provider.
pub struct Issuer {
    id: &'static str,
    key: EncodingKey,
    public: Value,
}

impl Issuer {
    pub fn new(id: &'static str) -> Issuer {
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let private = EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, private.as_ref()).unwrap();
        let point = pair.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..65]].map(|part| URL_SAFE_NO_PAD.encode(part));
        let public = json!({"kty": "EC", "crv": "P-256", "kid": id, "x": x, "y": y});
        Issuer { id, key: EncodingKey::from_ec_der(private.as_ref()), public }
    }

    pub fn publish(&self, path: &Path) {
        std::fs::write(path, json!({"keys": [self.public]}).to_string()).unwrap();
    }

    /// A token for the user `al`.
    pub fn token(&self, audience: &str) -> String {
        self.token_for(audience, 600)
    }

    fn token_for(&self, audience: &str, seconds: i64) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let claims = json!({"sub": "al", "aud": audience, "iss": "issuer", "iat": now, "exp": now as i64 + seconds, "scope": "all"});
        let header = Header { kid: Some(self.id.into()), ..Header::new(Algorithm::ES256) };
        encode(&header, &claims, &self.key).unwrap()
    }
}

/// A node with the listener USERS, where clients log in by OAUTHBEARER. Returns its address.
pub fn node(settings: &[(&str, &str)]) -> (Cluster, String) {
    let mut cluster = Cluster::prepared(&[BOTH], &[]);
    let address = cluster.add_listener(1, "USERS", "SASL_PLAINTEXT");
    let node = cluster.node(1);
    node.set("sasl.enabled.mechanisms", "OAUTHBEARER");
    settings.iter().for_each(|(key, value)| node.set(key, value));
    cluster.begin();
    (cluster, address)
}

pub const CLAIMS: [(&str, &str); 2] =
    [("sasl.oauthbearer.expected.audience", "drave"), ("sasl.oauthbearer.expected.issuer", "issuer")];

/// Logs in with one token. Returns the error code and the text of the response that ends the login, or `None` if the
/// broker closes the connection.
fn log_in(address: &str, token: &str) -> Option<(i16, String)> {
    let mut wire = Wire::connect(address);
    let chosen = wire.call(1, &SaslHandshakeRequest::default().with_mechanism(text("OAUTHBEARER")));
    assert_eq!(chosen.error_code, 0);
    let mut send = |token: String| {
        wire.try_call(2, &SaslAuthenticateRequest::default().with_auth_bytes(token.into())).ok()
    };
    let first = send(format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}"))?;
    if first.error_code != 0 || first.auth_bytes.is_empty() {
        return Some((first.error_code, first.error_message.unwrap_or_default().to_string()));
    }
    let last = send("\u{1}".into())?;
    Some((last.error_code, last.error_message.unwrap_or_default().to_string()))
}

#[test]
#[ignore = "slow"]
fn the_schema_registry_accepts_signed_tokens() {
    let (issuer, user, port) = (Issuer::new("1"), User::of(""), Port::reserve());
    let (keys, address) = (user.home.path().join("keys.json"), format!("127.0.0.1:{}", port.number()));
    issuer.publish(&keys);
    let url = format!("file://{}", keys.display());
    let _node =
        node(&[("sasl.oauthbearer.jwks.endpoint.url", &url), (REGISTRY.0, &address), CLAIMS[0], CLAIMS[1]]);
    for (audience, lifetime, status) in [("drave", 600, 0), ("another", 600, 5), ("drave", -5, 5)] {
        let properties = format!(
            "schema.registry.url=http://{address}\nbearer.auth.token={}",
            issuer.token_for(audience, lifetime)
        );
        assert_eq!(user.with_properties(&properties, "schema list").status.code(), Some(status));
    }
}

#[test]
#[ignore = "needs python3"]
fn keys_are_read_from_an_https_server_and_replaced() {
    let certificates = Certificates::new();
    let folder = tempfile::tempdir().unwrap();
    let port = Port::reserve();
    let old = Issuer::new("1");
    let new = Issuer::new("2");
    let path = folder.path().join("keys.json");
    old.publish(&path);
    let program = "import http.server, ssl, sys\n\
        handler = lambda *all: http.server.SimpleHTTPRequestHandler(*all, directory=sys.argv[2])\n\
        server = http.server.HTTPServer(('127.0.0.1', int(sys.argv[1])), handler)\n\
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)\n\
        context.load_cert_chain(sys.argv[3])\n\
        server.socket = context.wrap_socket(server.socket, server_side=True)\n\
        server.serve_forever()";
    let mut command = Command::new("python3");
    command.args(["-c", program]).arg(port.number().to_string()).arg(folder.path());
    command.arg(certificates.create("web")).stdout(Stdio::null()).stderr(Stdio::null());
    let _server = Process::spawn(&mut command);
    let url = format!("https://localhost:{}/keys.json", port.number());
    let module = format!(
        r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="{}";"#,
        certificates.authority()
    );
    let (_cluster, address) = node(&[
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "200"),
        ("listener.name.users.oauthbearer.sasl.jaas.config", &module),
        CLAIMS[0],
        CLAIMS[1],
    ]);
    let accepts = |token: &str| {
        let accepted = |outcome: (i16, String)| (outcome == (0, String::new())).then_some(());
        poll(|| log_in(&address, token).and_then(accepted)).is_some()
    };
    assert!(accepts(&old.token("drave")), "the first keys");
    new.publish(&path);
    assert!(accepts(&new.token("drave")), "the new keys");
    let withdrawn = old.token("drave");
    let refused = poll(|| log_in(&address, &withdrawn)).unwrap();
    let why = "the token's key id is not in the issuer's JWKS: check sasl.oauthbearer.jwks.endpoint.url";
    assert_eq!(refused, (58, format!(r#"{{"status":"invalid_token","error_description":"{why}"}}"#)));
}

pub fn unsigned_token(claims: Value) -> String {
    let part = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
    format!("{}.{}.", part(json!({"alg": "none"})), part(claims))
}

#[test]
fn unsigned_tokens_are_accepted_on_request() {
    let token = unsigned_token(json!({"sub": "al", "exp": 4_000_000_000_u64}));
    let (_cluster, address) = node(&[(HANDLER, UNSIGNED)]);
    assert_eq!(log_in(&address, &token), Some((0, String::new())));
}

/// The settings of a broker of either kind. Clients log in by PLAIN at the next port, with their names as passwords.
pub fn settings(port: u16) -> Vec<(&'static str, String)> {
    let users = ["al", "bo", "cy"].map(|user| format!(r#" user_{user}="{user}""#)).concat();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let clients = format!("PLAINTEXT://127.0.0.1:{port},USERS://127.0.0.1:{}", port + 1);
    vec![
        ("listeners", format!("{clients},CONTROLLER://127.0.0.1:{}", port + 100)),
        ("advertised.listeners", clients),
        ("inter.broker.listener.name", "PLAINTEXT".into()),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT".into(),
        ),
        ("controller.listener.names", "CONTROLLER".into()),
        ("controller.quorum.voters", format!("1@127.0.0.1:{}", port + 100)),
        ("process.roles", "broker,controller".into()),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".into()),
        ("listener.name.users.plain.sasl.jaas.config", format!("{module}{users};")),
        ("listener.name.users.scram-sha-256.sasl.jaas.config", SCRAM.into()),
        ("listener.name.users.scram-sha-512.sasl.jaas.config", SCRAM.into()),
        ("delegation.token.secret.key", "secret".into()),
        // The tokens outlast the tests on a busy machine.
        ("delegation.token.max.lifetime.ms", "1000000".into()),
        ("delegation.token.expiry.time.ms", "500000".into()),
    ]
}

/// The address at which clients log in.
pub fn users_of(port: u16) -> String {
    format!("127.0.0.1:{}", port + 1)
}

fn start() -> Broker {
    let ports = Port::reserve_at(&[0, 1, 100]);
    let keys = settings(ports[0].number()).into_iter().map(|(key, value)| format!("{key}={value}"));
    let mut broker = Broker::prepare(ports[0].clone(), keys.collect());
    broker.restart();
    broker
}

/// Error codes, and how much later than now a token expires, in seconds.
pub fn token_answers(address: &str) -> Vec<String> {
    let [mut owner, mut renewer] = ["al", "bo"].map(|user| Wire::log_in(address, user, user));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let later = |time: i64| (time - now + 40_000) / 100_000 * 100;
    let mut found = vec![];
    let renewer_of = |kind: &str| {
        CreatableRenewers::default().with_principal_type(text(kind)).with_principal_name(text("bo"))
    };
    let create = |kind: &str| CreateDelegationTokenRequest::default().with_renewers(vec![renewer_of(kind)]);
    found.push(format!("a group as renewer: {}", owner.call(3, &create("Group")).error_code));
    let token = owner.call(3, &create("User").with_max_lifetime_ms(-1));
    let [expiry, max] = [token.expiry_timestamp_ms, token.max_timestamp_ms].map(later);
    let requester = &token.token_requester_principal_name;
    found.push(format!("create: {} {expiry} {max} {requester}", token.error_code));
    let known = |wire: &mut Wire| {
        let answer = wire.call(3, &DescribeDelegationTokenRequest::default().with_owners(None));
        let token = answer.tokens.first().map(|found| (found.hmac == token.hmac, found.renewers.len()));
        format!("{} {token:?}", answer.error_code)
    };
    let listed = poll(|| Some(known(&mut owner)).filter(|found| found.contains("true")));
    found.push(format!("describe: {listed:?}"));
    found.push(format!("describe none: {}", {
        let answer = owner.call(3, &DescribeDelegationTokenRequest::default().with_owners(Some(vec![])));
        answer.tokens.len()
    }));
    let renew = |wire: &mut Wire, hmac: &[u8], period| {
        let request = RenewDelegationTokenRequest::default().with_hmac(hmac.to_vec().into());
        let answer = wire.call(2, &request.with_renew_period_ms(period));
        let until = if answer.error_code == 0 { later(answer.expiry_timestamp_ms) } else { 0 };
        format!("{} {until}", answer.error_code)
    };
    found.push(format!("renew: {}", renew(&mut renewer, &token.hmac, 200_000)));
    found.push(format!("renew for too long: {}", renew(&mut owner, &token.hmac, 9_000_000)));
    found.push(format!("renew for 0 ms: {}", renew(&mut owner, &token.hmac, 0)));
    found.push(format!("renew an unknown one: {}", renew(&mut owner, b"unknown", -1)));
    let mut other = Wire::log_in(address, "cy", "cy");
    found.push(format!("renew that of another user: {}", renew(&mut other, &token.hmac, -1)));
    found.push(format!("describe that of another user: {}", known(&mut other)));
    let expire = ExpireDelegationTokenRequest::default().with_hmac(token.hmac.clone());
    found.push(format!("expire: {}", owner.call(2, &expire.with_expiry_time_period_ms(-1)).error_code));
    // Kafka's controller would renew a token whose removal it has not applied yet.
    poll(|| known(&mut owner).ends_with("None").then_some(())).expect("the token is gone");
    let gone = poll(|| Some(renew(&mut owner, &token.hmac, -1)).filter(|found| !found.starts_with('0')));
    found.push(format!("renew after the end: {gone:?}"));
    found
}

#[test]
fn delegation_tokens_are_managed_as_in_kafka() {
    assert_recorded("delegation-tokens.txt", &token_answers(&users_of(start().port())));
}

/// As an operator uses them: Kafka's tool creates a token, and Java logs in with it until it ends.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn java_logs_in_with_a_delegation_token_until_it_ends() {
    let broker = start();
    let address = users_of(broker.port());
    let mut admin = Wire::log_in(&address, "al", "al");
    admin.create_topic("logins", 1);
    assert_eq!(set_password(&mut admin, "al", "al"), [0, 0]);
    let config = broker.scratch().join("al.properties");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={module} required username=\"al\" password=\"al\";\n"
    );
    std::fs::write(&config, text).unwrap();
    let config = config.display().to_string();
    let tool = |args: &[&str]| {
        let common = ["--bootstrap-server", &address, "--command-config", &config];
        quick_tool("kafka-delegation-tokens", &[&common[..], args].concat(), "").ok()
    };
    let created = tool(&["--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bo"]);
    let row = created.lines().find(|line| line.contains("User:al")).expect("a token");
    let mut words = row.split_whitespace();
    let [id, hmac] = [(); 2].map(|()| words.next().unwrap());
    let login =
        json!({"protocol": "SASL_PLAINTEXT", "username": id, "password": hmac, "is_delegation_token": true});
    run_client("logins.py", &address, &[&login.to_string()]);
    // The link of Drave prints the same.
    let link = broker.scratch().join("kafka-delegation-tokens.sh");
    std::os::unix::fs::symlink(this_build(), &link).unwrap();
    let own = |args: &[&str]| {
        let mut command = Command::new(&link);
        command.args(["--bootstrap-server", &address, "--command-config", &config]).args(args);
        run(&mut command, b"").ok()
    };
    let of_owner = ["--describe", "--owner-principal", "User:al"];
    assert_eq!(own(&of_owner), tool(&of_owner));
    let second = own(&["--create", "--renewer-principal", "User:bo"]);
    assert_eq!(second.lines().count(), created.lines().count(), "{second}");
    let second = second.lines().find(|line| line.contains("User:al")).unwrap();
    let second = second.split_whitespace().nth(1).unwrap();
    assert!(own(&["--renew", "--hmac", second]).contains("Completed renew operation"));
    assert!(own(&["--expire", "--hmac", second]).contains("Completed expire operation"));
    let renewed = tool(&["--renew", "--renew-time-period", "-1", "--hmac", hmac]);
    assert!(renewed.contains("Completed renew operation"), "{renewed}");
    let listed = tool(&["--describe", "--owner-principal", "User:al"]);
    assert!(listed.contains(hmac), "{listed}");
    let ended = tool(&["--expire", "--expiry-time-period", "-1", "--hmac", hmac]);
    assert!(ended.contains("Completed expire operation"), "{ended}");
    let described = tool(&["--describe", "--owner-principal", "User:al"]);
    assert!(!described.contains(hmac), "{described}");
}
