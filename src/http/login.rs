//! Logins over HTTP. A user has the permissions of a Kafka client with the same principal and address.

use super::sessions::{HttpUser, PasswordState};
use crate::api::{self, BrokerContext, Context, Node, TokenLoginFailure};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use common::audit::{AuditEvent, AuditOutcome, AuditedClient};
use common::metrics::CONNECTIONS;
use common::retries::RetryBackoff;
use config::security::{ClientAuth, ListenerSecurity, Mechanism};
use config::{BrokerConfig, Secret};
use hyper::StatusCode;
use kafka_protocol::messages::ApiKey;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::{ClientInfo, RequestHeader};

/// For the provider's new key, after it has rotated its keys.
const KEY_WAIT: Duration = Duration::from_secs(5);

/// The id of the next client. It counts down, because the ids of Kafka connections count up.
static NEXT_ID: AtomicU64 = AtomicU64::new(u64::MAX);

#[derive(Debug, thiserror::Error)]
pub enum HttpLoginError {
    #[error("invalid key: the node writes a new key to its log at every startup")]
    WrongKey,
    #[error("incorrect user name or password")]
    WrongPassword,
    #[error(
        "passwords from remote machines are only accepted over HTTPS, unless \
         drave.console.plaintext.passwords.enable is true"
    )]
    Unencrypted,
    #[error("a client certificate is required")]
    NoCertificate,
    #[error("this node requires a different login method")]
    WrongMethod,
    #[error("valid credentials are required, by basic authentication or as a bearer token")]
    NoCredentials,
    #[error(transparent)]
    Token(#[from] TokenLoginFailure),
}

impl HttpLoginError {
    pub fn status(&self) -> StatusCode {
        match self {
            HttpLoginError::NoCredentials
            | HttpLoginError::Token(_)
            | HttpLoginError::WrongKey
            | HttpLoginError::WrongPassword
            | HttpLoginError::NoCertificate => StatusCode::UNAUTHORIZED,
            HttpLoginError::Unencrypted => StatusCode::FORBIDDEN,
            HttpLoginError::WrongMethod => StatusCode::BAD_REQUEST,
        }
    }
}

/// The HTTP client at the other end of a connection.
#[derive(Clone, Debug)]
pub struct Visitor {
    pub remote: SocketAddr,
    /// The connection uses TLS.
    pub is_encrypted: bool,
    pub certificate: Option<VisitorCertificate>,
}

/// A certificate that the browser has sent, and that a listener for clients accepts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VisitorCertificate {
    pub listener: String,
    /// The principal without its type.
    pub name: String,
}

/// How visitors log in. If the listeners for clients differ, the first of their methods counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LoginMethod {
    /// With a user name and a password of the broker.
    Password,
    /// With a password, but the connection from another machine is not encrypted.
    Unencrypted,
    /// With the certificate of a Kafka client.
    Certificate,
    /// Clients of the broker need tokens or Kerberos tickets. The console then has at most single sign-on.
    Unsupported,
    /// With the key in the log of the node. Clients of the broker do not log in.
    Key,
}

/// The listener whose users and permissions apply to HTTP.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UserListener {
    pub method: LoginMethod,
    pub name: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub enum HttpCredentials {
    Password {
        user: String,
        password: String,
    },
    Key {
        key: String,
    },
    /// The browser has sent it before the request.
    Certificate {
        certificate: bool,
    },
}

impl Visitor {
    /// A browser at this address, without TLS.
    pub fn plain(remote: SocketAddr) -> Visitor {
        Visitor { remote, is_encrypted: false, certificate: None }
    }

    pub fn may_send_secrets(&self, config: &BrokerConfig) -> bool {
        self.is_encrypted
            || self.remote.ip().is_loopback()
            || config.monitoring.remote_console.accepts_plaintext_passwords
    }

    /// Records a login in the audit log.
    pub(super) fn record_login(
        &self,
        request: &'static str,
        mechanism: &str,
        claimed_name: Option<&str>,
        outcome: Result<&ClientInfo, impl std::fmt::Display>,
    ) {
        let address = self.remote.ip().to_string();
        let (client, outcome) = match outcome {
            Ok(client) => (AuditedClient { address, ..client.audited(None) }, AuditOutcome::Success),
            Err(error) => {
                let name = claimed_name.or(self.certificate.as_ref().map(|certificate| &*certificate.name));
                let principal = name.map(|name| format!("User:{name:.256}"));
                (
                    AuditedClient { principal, address, ..AuditedClient::default() },
                    AuditOutcome::failure(error),
                )
            }
        };
        AuditEvent::login(client, request, json!({ "mechanism": mechanism })).record(&outcome);
    }

    /// The name in the certificate, if this listener accepts it.
    pub(super) fn certificate_for(&self, listener: &str) -> Option<String> {
        let certificate = self.certificate.as_ref().filter(|certificate| certificate.listener == listener);
        certificate.map(|certificate| certificate.name.clone())
    }
}

impl UserListener {
    /// If any listener for clients requires a login, HTTP does so too. The listener between brokers counts only
    /// if there is no other.
    pub fn of(config: &BrokerConfig, visitor: &Visitor) -> UserListener {
        let none = || UserListener { method: LoginMethod::Unsupported, name: String::new() };
        UserListener::all(config, visitor)
            .into_iter()
            .min_by_key(|listener| listener.method)
            .unwrap_or_else(none)
    }

    pub fn all(config: &BrokerConfig, visitor: &Visitor) -> Vec<UserListener> {
        UserListener::named(config, visitor, client_listeners(config))
    }

    pub fn named(config: &BrokerConfig, visitor: &Visitor, names: Vec<&String>) -> Vec<UserListener> {
        let may_send_password = visitor.may_send_secrets(config);
        let with_method = |name: &String| {
            let security = config.security.listeners.get(name).cloned().unwrap_or_default();
            let has_certificate = visitor.certificate_for(name).is_some();
            UserListener {
                method: LoginMethod::of(&security, may_send_password, has_certificate),
                name: name.clone(),
            }
        };
        names.into_iter().map(with_method).collect()
    }
}

impl LoginMethod {
    pub(crate) fn for_visitor(config: &BrokerConfig, visitor: &Visitor) -> LoginMethod {
        UserListener::of(config, visitor).method
    }

    fn of(listener: &ListenerSecurity, may_send_password: bool, has_certificate: bool) -> LoginMethod {
        let needs_certificate = client_auth(listener) == Some(ClientAuth::Required);
        let mut mechanisms = listener.mechanisms.iter().map(|enabled| enabled.mechanism);
        if listener.mechanisms.is_empty() {
            if needs_certificate { LoginMethod::Certificate } else { LoginMethod::Key }
        } else if needs_certificate && !has_certificate {
            LoginMethod::Certificate
        } else if !mechanisms.any(Mechanism::has_password) {
            LoginMethod::Unsupported
        } else if may_send_password {
            LoginMethod::Password
        } else {
            LoginMethod::Unencrypted
        }
    }
}

/// The names of the listeners for clients, or else that of the listener between brokers.
pub(super) fn client_listeners(config: &BrokerConfig) -> Vec<&String> {
    let names = config.listeners.iter().map(|listener| &listener.name);
    let (between_brokers, for_clients): (Vec<_>, Vec<_>) = names
        .filter(|name| !config.controller_listener_names.contains(name))
        .partition(|name| **name == config.inter_broker_listener_name);
    if for_clients.is_empty() { between_brokers } else { for_clients }
}

/// `None` without TLS.
pub(super) fn client_auth(listener: &ListenerSecurity) -> Option<ClientAuth> {
    listener.tls.as_ref().map(|tls| tls.client_auth)
}

/// The listener with the certificate that browsers get: the one whose users apply to HTTP, or else one that needs no
/// certificate of them. `None` if there is no such listener.
pub(super) fn certified_listener(config: &BrokerConfig) -> Option<&str> {
    let listeners = &config.security.listeners;
    let own = UserListener::of(config, &Visitor::plain(([127, 0, 0, 1], 0).into())).name;
    let own = listeners.get_key_value(&own).filter(|(_, listener)| listener.tls.is_some());
    let open = || listeners.iter().find(|(_, listener)| client_auth(listener) == Some(ClientAuth::None));
    own.or_else(open).map(|(name, _)| name.as_str())
}

/// Checks the credentials of a visitor. `expected_key` applies if Kafka clients do not log in.
pub async fn log_in(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    credentials: HttpCredentials,
    expected_key: &str,
) -> Result<HttpUser, HttpLoginError> {
    let outcome = check(node, visitor, &credentials, expected_key).await;
    let (mechanism, name) = match &credentials {
        HttpCredentials::Password { user, .. } => ("password", Some(user.as_str())),
        HttpCredentials::Key { .. } => ("key", None),
        HttpCredentials::Certificate { .. } => ("certificate", None),
    };
    visitor.record_login("Console", mechanism, name, outcome.as_ref().map(|user| &*user.client));
    outcome
}

async fn check(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    credentials: &HttpCredentials,
    expected_key: &str,
) -> Result<HttpUser, HttpLoginError> {
    let UserListener { method, name } = UserListener::of(&node.config, visitor);
    let listeners = UserListener::all(&node.config, visitor);
    let cx = connect(node, visitor, &name);
    match (method, credentials) {
        (LoginMethod::Password, HttpCredentials::Password { user, password }) => {
            return by_password(node, visitor, &listeners, user, password).await;
        }
        (LoginMethod::Key, HttpCredentials::Key { key }) => {
            if verify_slices_are_equal(key.as_bytes(), expected_key.as_bytes()).is_err() {
                api::delay_refusal(&cx).await;
                return Err(HttpLoginError::WrongKey);
            }
        }
        (LoginMethod::Certificate, HttpCredentials::Certificate { certificate: true }) => {
            return by_certificate(node, visitor, &listeners);
        }
        (LoginMethod::Unencrypted, _) => return Err(HttpLoginError::Unencrypted),
        _ => return Err(HttpLoginError::WrongMethod),
    }
    Ok(HttpUser::new(cx.peer))
}

pub(super) async fn by_password(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    listeners: &[UserListener],
    user: &str,
    password: &str,
) -> Result<HttpUser, HttpLoginError> {
    let mut first = None;
    for listener in listeners.iter().filter(|it| it.method == LoginMethod::Password) {
        // Before the check, so that a concurrent change of the password ends the session.
        let state = PasswordState::of(node, &listener.name, user);
        let cx = connect(node, visitor, &listener.name);
        if api::log_in(&cx, user.to_owned(), Secret::new(password)).await {
            CONNECTIONS.login(&cx.peer.listener, true);
            return Ok(HttpUser { password: Some(Arc::new(state)), ..HttpUser::new(cx.peer) });
        }
        first.get_or_insert(cx);
    }
    let cx = first.ok_or(HttpLoginError::WrongMethod)?;
    CONNECTIONS.login(&cx.peer.listener, false);
    api::delay_refusal(&cx).await;
    Err(HttpLoginError::WrongPassword)
}

pub(super) fn by_certificate(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    listeners: &[UserListener],
) -> Result<HttpUser, HttpLoginError> {
    let listener = listeners
        .iter()
        .find(|it| visitor.certificate_for(&it.name).is_some())
        .ok_or(HttpLoginError::NoCertificate)?;
    let client = connect(node, visitor, &listener.name).peer;
    // A listener with SASL wants a password or a token too.
    if listener.method != LoginMethod::Certificate || !client.is_identified() {
        return Err(HttpLoginError::NoCredentials);
    }
    Ok(HttpUser::new(client))
}

/// Returns the client, and the time until its token expires. The mechanism records the login, for `interface`.
pub(super) async fn connect_by_token(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    listener: &str,
    interface: &'static str,
    token: &str,
) -> Result<(Arc<ClientInfo>, Duration), TokenLoginFailure> {
    let (deadline, backoff) = (Instant::now() + KEY_WAIT, RetryBackoff::new(Duration::from_millis(20)));
    loop {
        let cx = connect(node, visitor, listener);
        match api::log_in_by_token(&cx, interface, token) {
            Err(TokenLoginFailure::UnknownKey) if Instant::now() < deadline => backoff.wait().await,
            outcome => return Ok((cx.peer, outcome?)),
        }
    }
}

pub(super) fn new_client(remote: SocketAddr, listener: &str) -> ClientInfo {
    ClientInfo::new(NEXT_ID.fetch_sub(1, Ordering::Relaxed), remote, listener.into())
}

/// The visitor as a new client of `listener`.
pub(super) fn connect(node: &Arc<BrokerContext>, visitor: &Visitor, listener: &str) -> Context<Node> {
    let client = new_client(visitor.remote, listener);
    let client = client.identified_by(node.security().of(listener).sasl(), visitor.certificate_for(listener));
    context(Node::Broker(node.clone()), &Arc::new(client), ApiKey::SaslAuthenticate)
}

/// The context of a request, as if a Kafka client had called `api`, which the log names if a permission is missing.
pub fn context<N>(node: N, client: &Arc<ClientInfo>, api: ApiKey) -> Context<N> {
    let header = RequestHeader { api_key: api as i16, version: 0, correlation_id: 0, client_id: None };
    Context::new(node, client.clone(), header, Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{HostEnvironment, HostPort, Layers};

    fn config(protocols: &str, client_auth: &str) -> BrokerConfig {
        let key = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/certificates/plain.pem");
        let names = protocols.split(',').zip(9092..);
        let address = |(pair, port): (&str, u16)| format!("{}://localhost:{port}", &pair[..1]);
        let listeners = names.map(address).collect::<Vec<_>>().join(",");
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let login = format!(r#"{module} required username="node" password="secret";"#);
        let fixed = [
            ("listeners", &*listeners),
            ("listener.security.protocol.map", protocols),
            ("inter.broker.listener.name", "B"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
            ("listener.name.b.scram-sha-512.sasl.jaas.config", &login),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", key),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", key),
            ("ssl.client.auth", client_auth),
        ];
        let fixed = fixed.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default()).unwrap()
    }

    fn visitor(address: [u8; 4], is_encrypted: bool, certified_for: Option<&str>) -> Visitor {
        let certificate =
            certified_for.map(|listener| VisitorCertificate { listener: listener.into(), name: "al".into() });
        Visitor { remote: (address, 5_000).into(), is_encrypted, certificate }
    }

    #[test]
    fn a_login_is_needed_if_any_listener_for_clients_requires_one() {
        use LoginMethod::{Certificate, Key, Password};
        for (protocols, client_auth, method, name) in [
            ("B:PLAINTEXT", "none", Key, "B"),
            ("B:SSL", "none", Key, "B"),
            ("B:SSL", "required", Certificate, "B"),
            ("B:PLAINTEXT,C:SASL_SSL", "none", Password, "C"),
            ("B:SSL,C:PLAINTEXT", "required", Key, "C"),
            ("B:SSL,C:SASL_PLAINTEXT", "required", Password, "C"),
            ("B:PLAINTEXT,C:PLAINTEXT,D:SASL_PLAINTEXT", "none", Password, "D"),
            ("B:PLAINTEXT,C:SSL,D:SASL_PLAINTEXT", "required", Password, "D"),
            ("B:PLAINTEXT,C:SSL,D:PLAINTEXT", "required", Certificate, "C"),
        ] {
            let found =
                UserListener::of(&config(protocols, client_auth), &visitor([127, 0, 0, 1], false, None));
            assert_eq!(found, UserListener { method, name: name.into() }, "{protocols} {client_auth}");
        }
    }

    #[test]
    fn passwords_cross_the_network_only_with_tls_or_consent() {
        let mut users = config("B:PLAINTEXT,C:SASL_PLAINTEXT", "none");
        for (address, is_encrypted, expected) in [
            ([127, 0, 0, 1], false, LoginMethod::Password),
            ([10, 0, 0, 1], false, LoginMethod::Unencrypted),
            ([10, 0, 0, 1], true, LoginMethod::Password),
        ] {
            let method = LoginMethod::for_visitor(&users, &visitor(address, is_encrypted, None));
            assert_eq!(method, expected, "{address:?} {is_encrypted}");
        }
        users.monitoring.remote_console.accepts_plaintext_passwords = true;
        assert_eq!(
            LoginMethod::for_visitor(&users, &visitor([10, 0, 0, 1], false, None)),
            LoginMethod::Password
        );
    }

    #[test]
    fn a_listener_with_only_kerberos_accepts_neither_a_password_nor_the_key() {
        let mut listener = config("B:PLAINTEXT,C:SASL_PLAINTEXT", "none").security.listeners["C"].clone();
        listener.mechanisms.push(listener.mechanisms[0].clone());
        listener.mechanisms[0].mechanism = Mechanism::Gssapi;
        assert_eq!(LoginMethod::of(&listener, true, false), LoginMethod::Password);
        listener.mechanisms.pop();
        assert_eq!(LoginMethod::of(&listener, true, false), LoginMethod::Unsupported);
    }

    #[test]
    fn a_certificate_counts_only_at_its_listener() {
        let method = |protocols, certified_for| {
            let visitor = visitor([10, 0, 0, 1], true, Some(certified_for));
            LoginMethod::for_visitor(&config(protocols, "required"), &visitor)
        };
        // A listener with SASL obeys ssl.client.auth only with its own prefix.
        assert_eq!(method("B:PLAINTEXT,C:SSL", "C"), LoginMethod::Certificate);
        let of_other = visitor([10, 0, 0, 1], true, Some("B"));
        assert_eq!(
            (of_other.certificate_for("B").as_deref(), of_other.certificate_for("C")),
            (Some("al"), None)
        );
    }

    #[test]
    fn browsers_get_a_certificate_without_having_one() {
        for (protocols, client_auth, expected) in [
            ("B:PLAINTEXT,C:SASL_PLAINTEXT", "none", None),
            ("B:PLAINTEXT,C:SSL", "required", Some("C")),
            ("B:SSL,C:SASL_PLAINTEXT", "none", Some("B")),
            ("B:SSL,C:SASL_PLAINTEXT", "required", None),
        ] {
            let config = config(protocols, client_auth);
            assert_eq!(certified_listener(&config), expected, "{protocols} {client_auth}");
        }
    }

    #[test]
    fn the_registry_admits_anonymous_visitors_only_where_an_open_listener_does() {
        use super::super::authorization::listeners_for;
        let (local, remote) = (visitor([127, 0, 0, 1], true, None), visitor([10, 0, 0, 1], true, None));
        let certified = visitor([10, 0, 0, 1], true, Some("B"));
        let by_ipv6 = Visitor::plain("[fd00::1]:1".parse().unwrap());
        for (protocols, [open, registry], visitor, header, expected) in [
            ("B:SASL_SSL,C:PLAINTEXT", ["0.0.0.0", ""], &remote, "", "C"),
            ("B:SASL_SSL,C:PLAINTEXT", ["0.0.0.0", ""], &by_ipv6, "", "B"),
            ("B:SASL_SSL,C:PLAINTEXT", ["localhost", ""], &local, "", "C"),
            ("B:SASL_SSL,C:PLAINTEXT", ["localhost", ""], &local, "Basic x", "B"),
            ("B:SASL_SSL,C:PLAINTEXT", ["localhost", ""], &remote, "", "B"),
            ("B:SASL_SSL,C:PLAINTEXT", ["10.9.9.9", ""], &remote, "", "B"),
            ("B:SASL_SSL,C:PLAINTEXT", ["10.9.9.9", "10.9.9.9"], &remote, "", "C"),
            ("B:SSL,C:PLAINTEXT", ["", ""], &remote, "", "C"),
            ("B:SSL,C:PLAINTEXT", ["", ""], &certified, "", "B"),
            ("B:PLAINTEXT,C:PLAINTEXT", ["localhost", ""], &remote, "Basic x", "C"),
            ("B:PLAINTEXT,C:SASL_SSL", ["", ""], &local, "", "C"),
        ] {
            let mut config = config(protocols, "required");
            config.listeners[1].address.host = open.into();
            config.monitoring.schema_registry.listeners.0 = vec![HostPort { host: registry.into(), port: 1 }];
            let found = Vec::from_iter(listeners_for(&config, visitor, header).into_iter().map(|it| it.name));
            assert_eq!(found, [expected], "{protocols} {open} {registry} {visitor:?} {header}");
        }
    }
}
