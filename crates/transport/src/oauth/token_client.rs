//! Has a valid token ready for each login of a client.

use super::provider::{IssuedTokens, ProviderError, TIMEOUT, request_tokens, wishes};
use super::token_file::TokenFile;
use common::seam::{self, Clock};
use common::types::{Wall, decode_text};
use config::security::{TokenLogin, TokenSource};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use storage::sync::Mutex;
use tokio::time::timeout;

/// The default of `sasl.server.max.receive.size`.
const MAX_TOKEN_BYTES: u64 = 512 << 10;
/// How long a login waits for a new token while it has a valid one.
const PATIENCE: Duration = Duration::from_secs(1);
/// The logins that follow a failed request within this time share its error.
const FAILURE_TIME: Duration = Duration::from_secs(1);

/// A mirror makes a new dialer whenever it reconnects, and its token must outlast that while the provider is down.
static CLIENTS: Mutex<Vec<Arc<TokenClient>>> = Mutex::new(vec![]);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenUnavailable {
    #[error(transparent)]
    Provider(#[from] ProviderError),
    #[error("cannot use the token file {path}: {why}")]
    File { path: String, why: String },
    #[error(
        "the tokens of drave login belong to a context, and go only to its servers: save the settings and the \
         servers with drave context add, and use that context without --command-config or other servers"
    )]
    NoContext,
    #[error("you are not signed in: run drave login --context {context}")]
    SignedOut { context: String },
    #[error("your login has ended, because {why}; run drave login --context {context}")]
    Ended { context: String, why: String },
}

/// The token that a login would present now.
pub async fn access_token(login: &TokenLogin) -> Result<String, TokenUnavailable> {
    TokenClient::shared(login).token().await
}

pub(crate) struct TokenClient {
    pub login: TokenLogin,
    state: Mutex<RenewalState>,
    renewing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct RenewalState {
    /// Only for client credentials. Other tokens are read for each login, because other programs change them.
    tokens: Option<IssuedTokens>,
    /// Before this time, a valid token is used without another attempt to renew it.
    next_attempt: Wall,
    failure: Option<(Wall, TokenUnavailable)>,
}

impl TokenClient {
    pub fn shared(login: &TokenLogin) -> Arc<TokenClient> {
        let (mut all, now) = (CLIENTS.lock(), Clock::wall());
        let has_token = |client: &TokenClient| {
            client.state.lock().tokens.as_ref().is_some_and(|it| !it.remaining(now).is_zero())
        };
        all.retain(|client| Arc::strong_count(client) > 1 || has_token(client));
        if let Some(known) = all.iter().find(|known| known.login == *login) {
            return known.clone();
        }
        let client =
            TokenClient { login: login.clone(), state: Mutex::default(), renewing: Default::default() };
        all.push_mut(Arc::new(client)).clone()
    }

    /// Renews the token if that is due. While the old one is valid, a failure has no effect.
    pub async fn token(self: &Arc<Self>) -> Result<String, TokenUnavailable> {
        let patience = match &self.login.source {
            TokenSource::File(path) => return read_token(path),
            TokenSource::ClientCredentials { .. } => PATIENCE,
            // The request must not stand still while the command is blocked on a pipe or a prompt.
            TokenSource::Person(_) => TIMEOUT,
        };
        let now = Clock::wall();
        let Some(held) = self.held()?.filter(|held| !held.remaining(now).is_zero()) else {
            return self.renewed(true).await;
        };
        if !held.is_due(now) || now < self.state.lock().next_attempt {
            return Ok(held.access);
        }
        let patience = patience.min(held.remaining(now) / 2);
        self.state.lock().next_attempt = now.plus(patience + held.remaining(now) / 4);
        Ok(timeout(patience, self.renewed(false)).await.ok().and_then(Result::ok).unwrap_or(held.access))
    }

    fn held(&self) -> Result<Option<IssuedTokens>, TokenUnavailable> {
        match &self.login.source {
            TokenSource::Person(login) => TokenFile::of(login)?.tokens().map(Some),
            TokenSource::File(_) | TokenSource::ClientCredentials { .. } => {
                Ok(self.state.lock().tokens.clone())
            }
        }
    }

    /// The time after which [`TokenClient::token`] asks the provider again.
    pub fn time_to_renewal(&self) -> Duration {
        let Ok(Some(held)) = self.held() else { return Duration::MAX };
        Wall::from_unix_ms(held.renew_at).max(self.state.lock().next_attempt).since(Clock::wall())
    }

    /// A broker has refused the token, so the next login asks for another one.
    pub fn note_refusal(&self) {
        if let Some(tokens) = &mut self.state.lock().tokens {
            tokens.renew_at = 0;
        }
    }

    /// The renewal goes on if its caller gives up. `is_needed`: no token is valid. Only then does a failure count for
    /// the logins that wait, so that they do not fail by a request from before the end of an outage.
    async fn renewed(self: &Arc<Self>, is_needed: bool) -> Result<String, TokenUnavailable> {
        let client = self.clone();
        let renewal = seam::spawn(async move {
            let _turn = client.renewing.lock().await;
            let failure = client.state.lock().failure.clone();
            if let Some((_, error)) = failure.filter(|(at, _)| Clock::wall() < at.plus(FAILURE_TIME)) {
                return Err(error);
            }
            let outcome = client.renew().await;
            client.state.lock().failure =
                outcome.as_ref().err().filter(|_| is_needed).map(|error| (Clock::wall(), error.clone()));
            outcome
        });
        let ended =
            |_| ProviderError::Unavailable { at: "its URL".into(), why: "the request was cancelled".into() };
        renewal.await.map_err(ended)?
    }

    async fn renew(&self) -> Result<String, TokenUnavailable> {
        match &self.login.source {
            TokenSource::File(path) => read_token(path),
            TokenSource::Person(login) => Ok(TokenFile::of(login)?.renew().await?.access),
            TokenSource::ClientCredentials { endpoint, client } => {
                let held = self.state.lock().tokens.clone();
                if let Some(renewed) = held.filter(|held| !held.is_due(Clock::wall())) {
                    return Ok(renewed.access);
                }
                let form = [vec![("grant_type", "client_credentials")], wishes(client)].concat();
                let tokens = request_tokens(endpoint, client, &form).await?;
                Ok(self.state.lock().tokens.insert(tokens).access.clone())
            }
        }
    }
}

fn read_token(path: &Path) -> Result<String, TokenUnavailable> {
    let failed = |why: &dyn fmt::Display| TokenUnavailable::File {
        path: path.display().to_string(),
        why: why.to_string(),
    };
    let content = config::read_limited(path, MAX_TOKEN_BYTES).map_err(|error| failed(&error))?;
    let text = decode_text(&content).map_err(|why| failed(&why))?;
    let token = text.trim();
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"') {
        return Err(failed(&"it must contain one access token, and nothing else"));
    }
    Ok(token.into())
}

/// An outage of the provider passes like one of a broker. Every other error is a failed login.
impl From<TokenUnavailable> for io::Error {
    fn from(error: TokenUnavailable) -> io::Error {
        match error {
            TokenUnavailable::Provider(ProviderError::Unavailable { .. }) => {
                io::Error::new(io::ErrorKind::NetworkDown, format!("no token is valid, and {error}"))
            }
            error => io::Error::other(error),
        }
    }
}

impl fmt::Debug for TokenClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenClient").finish_non_exhaustive()
    }
}
