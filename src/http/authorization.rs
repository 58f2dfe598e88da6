//! Logins of programs, which send the header `Authorization` or a certificate with each request.

use super::login::{
    FAILED_LOGINS, HttpCredentials, HttpLoginError, LoginMethod, UserListener, Visitor, VisitorCertificate,
    by_certificate, check, connect,
};
use super::sessions::HttpUser;
use crate::api::{self, BrokerContext};
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use storage::sync::Mutex;
use transport::wire::ClientInfo;

const MAX_REMEMBERED: usize = 10_000;

/// The address, the certificate, and the hash of the header.
type LoginKey = (IpAddr, Option<VisitorCertificate>, Option<Vec<u8>>);

/// Remembers logins until their password changes, because SCRAM takes milliseconds. Tokens expire, so they are checked
/// each time.
#[derive(Default)]
pub struct HeaderLogins(Mutex<BTreeMap<LoginKey, HttpUser>>);

impl HeaderLogins {
    /// If Kafka clients need not log in, neither does the visitor.
    pub async fn authenticate(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        header: &str,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let hash = (!header.is_empty()).then(|| digest(&SHA256, header.as_bytes()).as_ref().into());
        let key = (visitor.remote.ip(), visitor.certificate.clone(), hash);
        let known = self.0.lock().get(&key).cloned();
        match known.filter(|user| !user.is_revoked(node) && !exposes_secret(node, visitor, header)) {
            Some(user) => Ok(user.client),
            None => Box::pin(self.log_in(node, visitor, header, key)).await,
        }
    }

    async fn log_in(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        header: &str,
        key: LoginKey,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let UserListener { method, name } = UserListener::of(&node.config, visitor);
        let (scheme, secret) = header.split_once(' ').unwrap_or_default();
        let remember = |user| self.remember(key, user);
        let outcome = match method {
            LoginMethod::Key => {
                Ok(remember(HttpUser { client: connect(node, visitor, &name).peer, password: None }))
            }
            _ if exposes_secret(node, visitor, header) => Err(HttpLoginError::Unencrypted),
            _ if scheme.eq_ignore_ascii_case("bearer") => by_token(node, visitor, secret),
            LoginMethod::Password if scheme.eq_ignore_ascii_case("basic") => {
                by_password(node, visitor, secret).await.map(remember)
            }
            _ if method == LoginMethod::Certificate || visitor.certificate.is_some() => {
                by_certificate(node, visitor).map(remember)
            }
            // Some clients send their credentials only after this response.
            _ => return Err(HttpLoginError::NoCredentials),
        };
        outcome.inspect_err(|error| {
            FAILED_LOGINS.warn(format_args!("HTTP login from {} failed: {error}", visitor.remote.ip()))
        })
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

fn exposes_secret(node: &BrokerContext, visitor: &Visitor, header: &str) -> bool {
    !header.is_empty() && !visitor.may_send_secrets(&node.config)
}

async fn by_password(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    secret: &str,
) -> Result<HttpUser, HttpLoginError> {
    let text = String::from_utf8(BASE64_STANDARD.decode(secret).unwrap_or_default()).unwrap_or_default();
    let (user, password) = text.split_once(':').ok_or(HttpLoginError::NoCredentials)?;
    check(node, visitor, &HttpCredentials::Password { user: user.into(), password: password.into() }, "")
        .await
}

fn by_token(
    node: &Arc<BrokerContext>,
    visitor: &Visitor,
    token: &str,
) -> Result<Arc<ClientInfo>, HttpLoginError> {
    // The others also want a certificate, which the visitor lacks.
    let listeners = UserListener::all(&node.config, visitor)
        .into_iter()
        .filter(|it| it.method != LoginMethod::Certificate);
    let found =
        listeners.map(|it| connect(node, visitor, &it.name)).find(|cx| api::log_in_by_token(cx, token));
    found.map(|cx| cx.peer).ok_or(HttpLoginError::NoCredentials)
}
