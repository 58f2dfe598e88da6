//! Logins of programs, which send the header `Authorization` or a certificate with each request.

use super::login::{
    HttpLoginError, LoginMethod, UserListener, Visitor, VisitorCertificate, by_certificate, by_password,
    client_auth, client_listeners, connect, connect_by_token,
};
use super::sessions::HttpUser;
use crate::api::{BrokerContext, TokenLoginFailure};
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine};
use config::BrokerConfig;
use config::security::ClientAuth;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use storage::sync::Mutex;
use transport::wire::ClientInfo;

const MAX_REMEMBERED: usize = 10_000;

/// The visitor's address, the audited one, the certificate, and the hash of the header.
type LoginKey = (IpAddr, IpAddr, Option<VisitorCertificate>, Option<Vec<u8>>);

/// Remembers logins until their password changes, because SCRAM takes milliseconds. Tokens expire, so they are checked
/// each time.
#[derive(Default)]
pub struct HeaderLogins(Mutex<BTreeMap<LoginKey, HttpUser>>);

impl HeaderLogins {
    /// The visitor logs in as a Kafka client of one of the [`listeners_for`] it. The audit log names `origin`.
    pub async fn authenticate(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        origin: SocketAddr,
        header: &str,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let hash = (!header.is_empty()).then(|| digest(&SHA256, header.as_bytes()).as_ref().into());
        let key = (visitor.remote.ip(), origin.ip(), visitor.certificate.clone(), hash);
        let known = self.0.lock().get(&key).cloned();
        match known.filter(|user| !user.is_revoked(node) && !exposes_secret(node, visitor, header)) {
            Some(user) => Ok(user.client),
            None => Box::pin(self.log_in(node, visitor, origin, header, key)).await,
        }
    }

    async fn log_in(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        origin: SocketAddr,
        header: &str,
        key: LoginKey,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let listeners = listeners_for(&node.config, visitor, header);
        let first = listeners.iter().min_by_key(|it| it.method).ok_or(HttpLoginError::NoCredentials)?;
        let (scheme, secret) = header.split_once(' ').unwrap_or_default();
        let remember = |user| self.remember(key, user);
        let basic = basic_credentials(secret).filter(|_| scheme.eq_ignore_ascii_case("basic"));
        let (mechanism, outcome) = match first.method {
            LoginMethod::Key => {
                return Ok(remember(HttpUser::new(connect(node, visitor, &first.name).peer)));
            }
            _ if exposes_secret(node, visitor, header) => ("password", Err(HttpLoginError::Unencrypted)),
            // The mechanism records this login.
            _ if scheme.eq_ignore_ascii_case("bearer") => {
                return by_token(node, visitor, &listeners, secret).await;
            }
            LoginMethod::Password if scheme.eq_ignore_ascii_case("basic") => match &basic {
                Some((user, password)) => {
                    ("password", by_password(node, visitor, &listeners, user, password).await)
                }
                None => ("password", Err(HttpLoginError::NoCredentials)),
            },
            _ if first.method == LoginMethod::Certificate || visitor.certificate.is_some() => {
                ("certificate", by_certificate(node, visitor, &listeners))
            }
            // Some clients send their credentials only after this response.
            _ => return Err(HttpLoginError::NoCredentials),
        };
        let name = basic.as_ref().map(|(user, _)| user.as_str());
        let audited = Visitor { remote: origin, ..visitor.clone() };
        audited.record_login("SchemaRegistry", mechanism, name, outcome.as_ref().map(|user| &*user.client));
        outcome.map(remember)
    }

    fn remember(&self, key: LoginKey, user: HttpUser) -> Arc<ClientInfo> {
        let mut remembered = self.0.lock();
        if remembered.len() >= MAX_REMEMBERED {
            remembered.pop_first();
        }
        remembered.insert(key, user.clone());
        user.client
    }
}

fn requires_login(config: &BrokerConfig, listener: &str) -> bool {
    let security = config.security.listeners.get(listener);
    security.is_some_and(|it| !it.mechanisms.is_empty() || client_auth(it) == Some(ClientAuth::Required))
}

/// Whether the registry serves any visitor without a login.
pub fn admits_anonymous(config: &BrokerConfig) -> bool {
    !client_listeners(config).iter().any(|name| requires_login(config, name))
}

/// The listeners that verify credentials. If only the one between brokers has users, clients may be among them.
pub(super) fn login_listeners(config: &BrokerConfig) -> Vec<&String> {
    let between_brokers = &config.inter_broker_listener_name;
    if admits_anonymous(config) && requires_login(config, between_brokers) {
        vec![between_brokers]
    } else {
        client_listeners(config)
    }
}

/// The listeners whose rules apply to a request with this `Authorization` header.
pub(super) fn listeners_for(config: &BrokerConfig, visitor: &Visitor, header: &str) -> Vec<UserListener> {
    let names = login_listeners(config);
    let has_credentials =
        !header.is_empty() || names.iter().any(|name| visitor.certificate_for(name).is_some());
    if has_credentials || !reaches_client_listener(config, visitor) {
        UserListener::named(config, visitor, names)
    } else {
        UserListener::all(config, visitor)
    }
}

/// Whether the bound addresses prove that a visitor of the registry could connect as a Kafka client too.
fn reaches_client_listener(config: &BrokerConfig, visitor: &Visitor) -> bool {
    let names = client_listeners(config);
    let listeners = config.listeners.iter().filter(|it| names.contains(&&it.name));
    let hosts = Vec::from_iter(listeners.map(|it| it.address.host.as_str()));
    let is_covered = |host: &str| ["", "::", host].iter().any(|wider| hosts.contains(wider));
    visitor.remote.ip().is_loopback()
        || (visitor.remote.is_ipv4() && hosts.contains(&"0.0.0.0"))
        || config.monitoring.schema_registry.listeners.0.iter().all(|at| is_covered(&at.host))
}

fn exposes_secret(node: &BrokerContext, visitor: &Visitor, header: &str) -> bool {
    !header.is_empty() && !visitor.may_send_secrets(&node.config)
}

/// The user and the password.
fn basic_credentials(secret: &str) -> Option<(String, String)> {
    let text = String::from_utf8(BASE64_STANDARD.decode(secret).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.into(), password.into()))
}

async fn by_token(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    listeners: &[UserListener],
    token: &str,
) -> Result<Arc<ClientInfo>, HttpLoginError> {
    // The others also want a certificate, which the visitor lacks.
    let listeners = Vec::from_iter(listeners.iter().filter(|it| it.method != LoginMethod::Certificate));
    let mut failure = HttpLoginError::NoCredentials;
    for listener in listeners {
        match connect_by_token(node, visitor, &listener.name, "SchemaRegistry", token).await {
            Ok((client, _)) => return Ok(client),
            Err(TokenLoginFailure::Disabled) => {}
            Err(why) => failure = why.into(),
        }
    }
    Err(failure)
}
