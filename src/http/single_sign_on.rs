//! Signs the console's users in at the identity provider, and keeps their sessions as long as it renews their tokens.
//!
//! The access token logs in as it would at a Kafka listener. Only the refresh token is kept, in this node's memory.

use super::login::{LoginMethod, UserListener, Visitor, connect_by_token};
use super::sessions::HttpUser;
use crate::api::{BrokerContext, TokenLoginFailure};
use config::BrokerConfig;
use config::security::OAuthClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;
use transport::oauth::{CodeLogin, ProviderEndpoints, ProviderError, RENEWAL_POINT};
use transport::wire::ClientInfo;

/// The name of the interface in the audit log.
const CONSOLE: &str = "Console";
/// Between two attempts to renew a token.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Limits the requests to the provider that strangers can cause.
static SIGN_INS: Semaphore = Semaphore::const_new(8);

#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error("this node has no single sign-on: set drave.console.oauth.client.id")]
    Disabled,
    #[error(
        "this browser has not begun this login, it has taken too long, or the node has restarted: sign in again"
    )]
    UnknownLogin,
    #[error(transparent)]
    Provider(#[from] ProviderError),
    #[error("this node refused the provider's access token: {0}")]
    Token(#[from] TokenLoginFailure),
    #[error("the provider has renewed the token for another user")]
    OtherUser,
}

/// The provider of the first listener for clients that has a client for the console.
#[derive(Clone)]
pub struct SignOnProvider {
    listener: String,
    issuer: String,
    client: OAuthClient,
}

/// The means to renew a session.
pub(super) struct SessionGrant {
    provider: SignOnProvider,
    endpoints: ProviderEndpoints,
    /// Held during a renewal, because the provider may accept a refresh token only once.
    renewal: Mutex<NextRenewal>,
}

struct NextRenewal {
    refresh_token: String,
    due_at: Instant,
    /// The reason why the last renewal has failed.
    failure: Option<String>,
}

impl SignOnProvider {
    /// `None` also if the visitor lacks a certificate that the listener requires.
    pub fn of(config: &BrokerConfig, visitor: &Visitor) -> Option<SignOnProvider> {
        let listeners = UserListener::all(config, visitor).into_iter();
        listeners.filter(|listener| listener.method != LoginMethod::Certificate).find_map(|listener| {
            let signed = config.security.listeners.get(&listener.name)?.tokens()?.signed.as_ref()?;
            let (issuer, client) = (signed.issuer.clone()?, signed.console.clone()?);
            Some(SignOnProvider { listener: listener.name, issuer, client })
        })
    }

    /// The provider's page for this login.
    pub async fn login_url(&self, login: &CodeLogin) -> Result<String, SignInError> {
        let _turn = SIGN_INS.acquire().await;
        Ok(login.url(&ProviderEndpoints::discover(&self.issuer, &self.client).await?, &self.client)?)
    }

    /// Completes a login with the provider's `answer`, which is a code or a refusal.
    pub async fn sign_in(
        self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        login: &CodeLogin,
        answer: Result<String, ProviderError>,
    ) -> Result<HttpUser, SignInError> {
        let exchange = async {
            let (code, _turn) = (answer?, SIGN_INS.acquire().await);
            let endpoints = ProviderEndpoints::discover(&self.issuer, &self.client).await?;
            Ok((login.tokens(&endpoints, &self.client, &code).await?, endpoints))
        };
        let (tokens, endpoints) =
            exchange.await.inspect_err(|error: &ProviderError| record_failure(visitor, None, error))?;
        let (client, due_at) = self.log_in(node, visitor, &tokens.access).await?;
        let renewal = tokens
            .refresh
            .map(|refresh_token| Mutex::new(NextRenewal { refresh_token, due_at, failure: None }));
        let grant = renewal.map(|renewal| Arc::new(SessionGrant { provider: self, endpoints, renewal }));
        Ok(HttpUser { grant, ..HttpUser::new(client) })
    }

    /// Returns the client, and the time to renew its token. The mechanism records the login.
    async fn log_in(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        token: &str,
    ) -> Result<(Arc<ClientInfo>, Instant), TokenLoginFailure> {
        let (client, lifetime) = connect_by_token(node, visitor, &self.listener, CONSOLE, token).await?;
        Ok((client, Instant::now() + lifetime.mul_f64(RENEWAL_POINT)))
    }
}

impl HttpUser {
    /// Whether a request should call [`HttpUser::renew`] first.
    pub fn needs_renewal(&self) -> bool {
        let is_due =
            |grant: &SessionGrant| grant.renewal.try_lock().is_ok_and(|next| next.due_at <= Instant::now());
        self.grant.as_deref().is_some_and(|grant| !self.client.permits_requests() || is_due(grant))
    }

    pub fn renewal_failure(&self) -> Option<String> {
        self.grant.as_ref()?.renewal.try_lock().ok()?.failure.clone()
    }

    /// Has the provider revoke the refresh token. That is a courtesy, because this node has its only copy.
    pub async fn revoke(self) {
        if let Some(grant) = &self.grant {
            let token = &grant.renewal.lock().await.refresh_token;
            let _ = grant.endpoints.revoke(&grant.provider.client, token).await;
        }
    }

    /// Hands the user with its new token to `store`, unless another request has renewed it. A failure is recorded, and
    /// leaves the session to end with its present token. Must not be cancelled, which would lose the refresh token.
    pub async fn renew(&self, node: &Arc<BrokerContext>, visitor: &Visitor, store: impl FnOnce(HttpUser)) {
        let Some(grant) = &self.grant else { return };
        let (mut next, principal) = (grant.renewal.lock().await, self.client.principal());
        if Instant::now() < next.due_at {
            return;
        }
        let renewal = async {
            let tokens = grant.endpoints.refresh(&grant.provider.client, &next.refresh_token).await?;
            next.refresh_token = tokens.refresh.unwrap_or_default();
            let (client, due_at) = grant.provider.log_in(node, visitor, &tokens.access).await?;
            if client.principal() == principal { Ok((client, due_at)) } else { Err(SignInError::OtherUser) }
        };
        match renewal.await {
            Ok((client, due_at)) => {
                (next.due_at, next.failure) = (due_at, None);
                store(HttpUser { client, ..self.clone() });
            }
            Err(error) => {
                (next.due_at, next.failure) = (Instant::now() + RETRY_INTERVAL, Some(error.to_string()));
                if !matches!(error, SignInError::Token(TokenLoginFailure::Refused(_))) {
                    record_failure(visitor, principal.strip_prefix("User:"), &error);
                }
            }
        }
    }
}

fn record_failure(visitor: &Visitor, name: Option<&str>, error: &dyn std::fmt::Display) {
    visitor.record_login(CONSOLE, "OAUTHBEARER", name, Err(error));
}
