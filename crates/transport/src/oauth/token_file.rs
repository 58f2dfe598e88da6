//! The tokens of `drave login`, in a private file beside their context.
//!
//! A provider may accept a refresh token only once. So a command changes the file only while it holds a lock, and reads
//! it again once it has that lock.

use super::provider::{IssuedTokens, ProviderEndpoints};
use super::token_client::TokenUnavailable;
use common::private_file::write_private;
use common::seam::Clock;
use config::security::{PersonLogin, TokenFileLocation};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOCK_POLL: Duration = Duration::from_millis(10);
/// Longer than any holder needs, unless it is suspended.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Held from the use of a refresh token until its successor is stored.
static ROTATION: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Waits until this process can end without losing the person's login.
pub async fn finish_rotation() {
    drop(ROTATION.lock().await);
}

/// Like [`finish_rotation`], outside a runtime.
pub fn finish_rotation_blocking() {
    drop(ROTATION.blocking_lock());
}

pub struct TokenFile<'a> {
    login: &'a PersonLogin,
    at: &'a TokenFileLocation,
}

#[derive(Deserialize, Serialize)]
struct StoredLogin {
    /// The cluster, the issuer and the client id for which the person has signed in.
    purpose: [String; 3],
    provider: ProviderEndpoints,
    tokens: IssuedTokens,
}

impl<'a> TokenFile<'a> {
    pub fn of(login: &'a PersonLogin) -> Result<TokenFile<'a>, TokenUnavailable> {
        Ok(TokenFile { login, at: login.store.as_ref().ok_or(TokenUnavailable::NoContext)? })
    }

    pub fn context(&self) -> &str {
        &self.at.context
    }

    pub async fn save(
        &self,
        provider: ProviderEndpoints,
        tokens: IssuedTokens,
    ) -> Result<(), TokenUnavailable> {
        let _lock = self.lock().await?;
        self.write(&StoredLogin { purpose: self.purpose(), provider, tokens })
    }

    /// Deletes the tokens, and then asks the provider to revoke them. Returns whether there were any.
    pub async fn forget(&self) -> Result<bool, TokenUnavailable> {
        let _lock = self.lock().await?;
        let stored = self.read();
        match fs::remove_file(&self.at.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            removed => removed.map_err(|error| self.failed(&error))?,
        }
        if let Ok(StoredLogin { provider, tokens: IssuedTokens { refresh: Some(token), .. }, .. }) = stored {
            provider.revoke(&self.login.client, &token).await?;
        }
        Ok(true)
    }

    pub(super) fn tokens(&self) -> Result<IssuedTokens, TokenUnavailable> {
        Ok(self.read()?.tokens)
    }

    /// Returns the tokens that another command has renewed meanwhile, or else renews them.
    pub(super) async fn renew(&self) -> Result<IssuedTokens, TokenUnavailable> {
        let _lock = self.lock().await?;
        let mut stored = self.read()?;
        if stored.tokens.is_due(Clock::wall()) {
            let ended = |why| TokenUnavailable::Ended { context: self.at.context.clone(), why };
            let no_token =
                "the provider has issued no refresh token, for which most need the scope offline_access";
            let token = stored.tokens.refresh.as_ref().ok_or_else(|| ended(no_token.into()))?;
            let _rotation = ROTATION.lock().await;
            stored.tokens = match stored.provider.refresh(&self.login.client, token).await {
                Err(refusal @ super::ProviderError::Refused { .. }) => {
                    return Err(ended(refusal.to_string()));
                }
                renewed => renewed?,
            };
            self.write(&stored)?;
        }
        Ok(stored.tokens)
    }

    fn purpose(&self) -> [String; 3] {
        [&self.at.cluster, &self.login.issuer, &self.login.client.id].map(String::clone)
    }

    fn read(&self) -> Result<StoredLogin, TokenUnavailable> {
        let stored = match fs::read(&self.at.path) {
            Ok(content) => serde_json::from_slice::<StoredLogin>(&content).ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(self.failed(&error)),
        };
        let own = stored.filter(|stored| stored.purpose == self.purpose());
        own.ok_or_else(|| TokenUnavailable::SignedOut { context: self.at.context.clone() })
    }

    fn write(&self, stored: &StoredLogin) -> Result<(), TokenUnavailable> {
        write_private(&self.at.path, serde_json::json!(stored).to_string().as_bytes())
            .map_err(|error| self.failed(&error))
    }

    /// The lock has a file of its own, because that of the tokens is replaced.
    async fn lock(&self) -> Result<File, TokenUnavailable> {
        let path = self.at.path.with_extension("lock");
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path);
        let (file, deadline) = (file.map_err(|error| self.failed(&error))?, Instant::now() + LOCK_TIMEOUT);
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => sleep(LOCK_POLL).await,
                Err(TryLockError::WouldBlock) => {
                    return Err(self.failed(&"another drave command holds it: resume or end that command"));
                }
                Err(TryLockError::Error(error)) => return Err(self.failed(&error)),
            }
        }
    }

    fn failed(&self, why: &dyn std::fmt::Display) -> TokenUnavailable {
        TokenUnavailable::File { path: self.at.path.display().to_string(), why: why.to_string() }
    }
}
