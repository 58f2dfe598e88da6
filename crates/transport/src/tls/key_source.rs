//! Reads the public keys of a token issuer (JWKS) from a file or an https URL, and again from time to time.

use crate::http::{HttpClient, HttpError, HttpLimits};
use crate::sasl::{KeySetError, MIN_REFRESH, TokenKeys};
use common::seam;
use config::security::{KeyLocation, SignedTokens};
use hyper::StatusCode;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// Kubernetes refuses requests that do not name the type of RFC 7517.
const KEY_TYPES: &str = "application/jwk-set+json, application/json, */*;q=0.1";
/// Sets of keys have a few kB.
const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(10), max_response_bytes: 1 << 20 };

/// Keys that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum KeySourceError {
    #[error("{path}: {error}")]
    File { path: String, error: io::Error },
    #[error("{at}: {error}")]
    Keys { at: String, error: KeySetError },
    #[error("{0}; check sasl.oauthbearer.jwks.endpoint.url, and ssl.truststore.location in sasl.jaas.config")]
    Client(#[from] HttpError),
    #[error("{at}: {why}")]
    Http { at: String, why: String },
}

#[derive(Debug)]
enum KeySource {
    File(PathBuf),
    Https(Box<HttpClient>),
}

impl KeySource {
    fn new(settings: &SignedTokens) -> Result<KeySource, KeySourceError> {
        match &settings.keys {
            KeyLocation::File(path) => Ok(KeySource::File(path.clone())),
            KeyLocation::Https(uri) => {
                let client = HttpClient::new(&uri.to_string(), settings.trust_store.as_ref(), LIMITS)?;
                Ok(KeySource::Https(Box::new(client)))
            }
        }
    }

    async fn read_into(&self, keys: &TokenKeys) -> Result<(), KeySourceError> {
        let (at, text) = match self {
            KeySource::File(path) => {
                let at = path.display().to_string();
                let text = std::fs::read(path);
                (at.clone(), text.map_err(|error| KeySourceError::File { path: at, error })?)
            }
            KeySource::Https(client) => {
                let failed = |why| KeySourceError::Http { at: client.to_string(), why };
                let response = client.get(KEY_TYPES).await.map_err(|error| failed(error.to_string()))?;
                if response.status() != StatusCode::OK {
                    return Err(failed(format!("status {}", response.status())));
                }
                (client.to_string(), response.into_body().into())
            }
        };
        store(keys, &text, at)
    }
}

/// Replaces the keys by those in `text`, which was read `at` a place.
fn store(keys: &TokenKeys, text: &[u8], at: String) -> Result<(), KeySourceError> {
    match keys.replace(text) {
        Ok(unsupported) => {
            for id in unsupported {
                tracing::warn!(
                    "{at}: ignoring key {id:?} because its algorithm is not supported; tokens signed with \
                     it are rejected"
                );
            }
            Ok(())
        }
        Err(error) => Err(KeySourceError::Keys { at, error }),
    }
}

/// Starts to read the keys. Fails if a file has none. A server may be down: the `known` keys are used until it answers,
/// and without them logins wait. Must run inside a tokio runtime.
pub fn open(settings: &SignedTokens, known: &TokenKeys) -> Result<Arc<TokenKeys>, KeySourceError> {
    let source = KeySource::new(settings)?;
    let keys = Arc::new(TokenKeys::starting_with(known));
    if let KeySource::File(path) = &source {
        let at = path.display().to_string();
        let text = std::fs::read(path).map_err(|error| KeySourceError::File { path: at.clone(), error })?;
        store(&keys, &text, at)?;
    }
    let (first_retry, longest_retry) = settings.retry;
    let fresh = keep_fresh(Arc::downgrade(&keys), source, settings.refresh, first_retry, longest_retry);
    seam::spawn(fresh);
    Ok(keys)
}

/// Runs until the keys are dropped.
async fn keep_fresh(
    keys: Weak<TokenKeys>,
    source: KeySource,
    refresh: Duration,
    first_retry: Duration,
    longest_retry: Duration,
) {
    let mut retry = first_retry;
    while let Some(present) = keys.upgrade() {
        let wanted = present.wanted.clone();
        let begun = Instant::now();
        let outcome = source.read_into(&present).await;
        present.set_last_read_failed(outcome.is_err());
        drop(present);
        match outcome {
            Ok(()) => {
                retry = first_retry;
                let next = begun + refresh;
                tokio::select! {
                    () = sleep_until(next) => {}
                    () = wanted.notified() => if keys.strong_count() > 0 { sleep_until(next.min(begun + MIN_REFRESH)).await },
                }
            }
            Err(error) => {
                tracing::warn!(
                    "cannot load the OAUTHBEARER public keys (JWKS): {error}. Retrying in {retry:?}"
                );
                sleep(retry).await;
                retry = (2 * retry).min(longest_retry.max(first_retry));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_read_is_recorded() {
        let (keys, wait) = (Arc::new(TokenKeys::default()), MIN_REFRESH);
        let reading = keep_fresh(Arc::downgrade(&keys), KeySource::File(PathBuf::new()), wait, wait, wait);
        assert!(tokio::time::timeout(Duration::ZERO, reading).await.is_err());
        assert!(keys.last_read_failed() && keys.is_empty());
    }
}
