//! Logins of programs, which send the header `Authorization` or a certificate with each request.

use super::login::{
    FAILED_LOGINS, HttpCredentials, HttpLoginError, LoginMethod, UserListener, Visitor, check, connect,
};
use super::sessions::HttpUser;
use crate::api::{self, BrokerContext};
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::sync::Mutex;
use transport::wire::ClientInfo;

const MAX_REMEMBERED: usize = 10_000;

/// Remembers correct passwords until they change, because SCRAM takes milliseconds.
#[derive(Default)]
pub struct HeaderLogins(Mutex<BTreeMap<Vec<u8>, HttpUser>>);

impl HeaderLogins {
    /// If Kafka clients need not log in, neither does the visitor.
    pub async fn authenticate(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        header: &str,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let UserListener { method, name } = UserListener::of(&node.config, visitor);
        let (scheme, secret) = header.split_once(' ').unwrap_or_default();
        let outcome = match method {
            LoginMethod::Key => return Ok(connect(node, visitor, &name).peer),
            _ if !visitor.may_send_secrets(&node.config) && !header.is_empty() => {
                Err(HttpLoginError::Unencrypted)
            }
            _ if scheme.eq_ignore_ascii_case("bearer") => by_token(node, visitor, secret),
            LoginMethod::Password if scheme.eq_ignore_ascii_case("basic") => {
                Box::pin(self.by_password(node, visitor, secret)).await
            }
            _ => return by_certificate(node, visitor),
        };
        outcome.inspect_err(|error| {
            FAILED_LOGINS.warn(format_args!("HTTP login from {} failed: {error}", visitor.remote.ip()))
        })
    }

    async fn by_password(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        secret: &str,
    ) -> Result<Arc<ClientInfo>, HttpLoginError> {
        let key =
            digest(&SHA256, format!("{} {:?} {secret}", visitor.remote.ip(), visitor.certificate).as_bytes());
        let known = self.0.lock().get(key.as_ref()).cloned();
        if let Some(user) = known.filter(|user| !user.is_revoked(node)) {
            return Ok(user.client);
        }
        let text = BASE64_STANDARD
            .decode(secret)
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .unwrap_or_default();
        let (user, password) = text.split_once(':').ok_or(HttpLoginError::NoCredentials)?;
        let user = check(
            node,
            visitor,
            &HttpCredentials::Password { user: user.into(), password: password.into() },
            "",
        )
        .await?;
        let mut remembered = self.0.lock();
        if remembered.len() >= MAX_REMEMBERED {
            remembered.pop_first();
        }
        remembered.insert(key.as_ref().into(), user.clone());
        Ok(user.client)
    }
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

fn by_certificate(node: &Arc<BrokerContext>, visitor: &Visitor) -> Result<Arc<ClientInfo>, HttpLoginError> {
    let UserListener { method, name } = UserListener::of(&node.config, visitor);
    if method != LoginMethod::Certificate {
        return Err(HttpLoginError::NoCredentials);
    }
    let client = connect(node, visitor, &name).peer;
    visitor
        .certificate_for(&name)
        .filter(|_| client.is_identified())
        .map(|_| client)
        .ok_or(HttpLoginError::NoCertificate)
}
