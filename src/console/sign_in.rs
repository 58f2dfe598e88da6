//! The browser's way to the identity provider, and back.
//!
//! ```text
//!   POST session/provider ─► the provider's page ─► GET /console/callback ─► the console, with a session or a failure
//! ```
//! The node keeps nothing in between. A cookie has the seed of the login, and afterwards the reason if it has failed.

use super::cookie::SessionCookie;
use super::error::ConsoleError;
use super::{PAGES, Shared, data, private, set_cookie};
use crate::api::BrokerContext;
use crate::http::{
    HttpLoginError, HttpResponse, HttpUser, SignInError, SignOnProvider, Visitor, query_parameter, with_type,
};
use common::seam::CatchPanic;
use hyper::header::{HeaderValue, LOCATION};
use hyper::{HeaderMap, StatusCode, Uri};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::oauth::{CodeLogin, ProviderError};
use transport::sasl::nonce;
use url::form_urlencoded::byte_serialize;

/// Below [`PAGES`]: the redirect URI that is registered with the provider.
pub const CALLBACK: &str = "callback";
/// Seconds in which the person must sign in.
const MAX_AGE: u32 = 1800;
/// How long a request waits for a new token while the old one is valid.
const PATIENCE: Duration = Duration::from_secs(2);
/// Characters of a failure. A cookie has at most 4,096 bytes.
const MAX_FAILURE: usize = 600;

/// A request of a browser, with the console's address as that browser sees it.
pub struct BrowserRequest {
    pub node: Arc<BrokerContext>,
    pub visitor: Visitor,
    pub cookie: SessionCookie,
    redirect_uri: String,
}

impl BrowserRequest {
    pub fn new(node: Arc<BrokerContext>, visitor: Visitor, host: &Uri, prefix: &str) -> BrowserRequest {
        let scheme = if visitor.is_encrypted { "https" } else { "http" };
        let redirect_uri = format!("{scheme}://{host}{prefix}{PAGES}{CALLBACK}");
        BrowserRequest {
            node,
            cookie: SessionCookie::new(host, prefix, visitor.is_encrypted),
            visitor,
            redirect_uri,
        }
    }

    /// The cookie of the session is a secret too, so it needs TLS as a password does.
    pub fn provider(&self) -> Result<SignOnProvider, ConsoleError> {
        let provider = SignOnProvider::of(&self.node.config, &self.visitor).ok_or(SignInError::Disabled)?;
        if !self.visitor.may_send_secrets(&self.node.config) {
            return Err(HttpLoginError::Unencrypted.into());
        }
        Ok(provider)
    }

    /// The reason why the last login at the provider has failed.
    pub fn failure(&self, headers: &HeaderMap) -> Option<String> {
        Some(query_parameter(self.cookie.for_sign_in().token(headers)?, "failure")?.into())
    }
}

impl Shared {
    /// The key differs from that of the link, which the log shows.
    fn code_login(&self, browser: &BrowserRequest, seed: &str) -> CodeLogin {
        CodeLogin::new(&self.sign_in_key, seed, browser.redirect_uri.clone())
    }

    pub(super) async fn begin_sign_in(
        self: Arc<Shared>,
        browser: BrowserRequest,
    ) -> Result<HttpResponse, ConsoleError> {
        let seed = nonce();
        let url = browser.provider()?.login_url(&self.code_login(&browser, &seed)).await?;
        let cookie = browser.cookie.for_sign_in().header(Some(&format!("seed={seed}")));
        set_cookie(data(&json!({ "url": url }))?, format!("{cookie}; Max-Age={MAX_AGE}"))
    }

    /// Always leads to the console's page, so that the provider's answer does not stay in the address bar.
    pub(super) async fn finish_sign_in(
        self: Arc<Shared>,
        browser: BrowserRequest,
        headers: HeaderMap,
        query: String,
    ) -> Result<HttpResponse, ConsoleError> {
        let mut response = private(with_type("text/plain", StatusCode::SEE_OTHER, ""));
        response.headers_mut().insert(LOCATION, HeaderValue::from_static("./"));
        let own = browser.cookie.for_sign_in();
        match self.signed_in_user(&browser, own.token(&headers).unwrap_or_default(), &query).await {
            Ok(user) => set_cookie(
                set_cookie(response, own.header(None))?,
                browser.cookie.header(Some(&self.sessions.open(user))),
            ),
            Err(error) => {
                let text = String::from_iter(byte_serialize(
                    format!("{:.MAX_FAILURE$}", error.to_string()).as_bytes(),
                ));
                set_cookie(response, format!("{}; Max-Age=60", own.header(Some(&format!("failure={text}")))))
            }
        }
    }

    async fn signed_in_user(
        &self,
        browser: &BrowserRequest,
        cookie: &str,
        query: &str,
    ) -> Result<HttpUser, ConsoleError> {
        let login =
            self.code_login(browser, &query_parameter(cookie, "seed").ok_or(SignInError::UnknownLogin)?);
        let parameter = |name| query_parameter(query, name).map(String::from);
        if !login.has_state(&parameter("state").unwrap_or_default()) {
            return Err(SignInError::UnknownLogin.into());
        }
        let answer = parameter("code").ok_or_else(|| ProviderError::Refused {
            code: parameter("error").unwrap_or_default(),
            description: parameter("error_description").unwrap_or_default(),
        });
        Ok(browser.provider()?.sign_in(&browser.node, &browser.visitor, &login, answer).await?)
    }

    /// The user of a session, after the renewal of its token if that is due. Its login may have expired.
    pub(super) async fn user(self: &Arc<Shared>, browser: &BrowserRequest, token: &str) -> Option<HttpUser> {
        let mut user = self.sessions.user(token, browser.visitor.remote.ip())?;
        if user.needs_renewal() {
            let limit = if user.client.permits_requests() { PATIENCE } else { Duration::MAX };
            let (shared, node, visitor, session) =
                (self.clone(), browser.node.clone(), browser.visitor.clone(), token.to_owned());
            let renewal =
                async move { user.renew(&node, &visitor, |new| shared.sessions.renew(&session, new)).await };
            let _ = timeout(limit, self.runtime.spawn(CatchPanic(Box::pin(renewal)))).await;
            user = self.sessions.user(token, browser.visitor.remote.ip())?;
        }
        if user.is_revoked(&browser.node) {
            self.sessions.end(token);
            return None;
        }
        Some(user)
    }
}
