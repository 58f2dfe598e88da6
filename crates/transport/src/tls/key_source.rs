//! Reads the public keys of a token issuer (JWKS) from a file or an https URL, and again from time to time.

use super::handshake_config::{ClientTls, TlsError};
use super::key_store::{StoreError, read_trusted};
use super::stream::Stream;
use crate::sasl::{KeySetError, MIN_REFRESH, TokenKeys};
use common::config::security::{KeyLocation, SignedTokens, host_and_port, without_secrets};
use common::seam::net::{TcpStream, connect};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// For one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// For one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Providers that have moved answer with one or two.
const MAX_REDIRECTS: usize = 5;
/// Kubernetes refuses requests that do not name the type of RFC 7517.
const KEY_TYPES: &str = "application/jwk-set+json, application/json, */*;q=0.1";
/// Sets of keys have a few kB.
const MAX_BYTES: usize = 1 << 20;

/// Keys that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum KeySourceError {
    #[error("{path}: {error}")]
    File { path: String, error: io::Error },
    #[error("{at}: {error}")]
    Keys { at: String, error: KeySetError },
    #[error(
        "no trusted certificates: {0}; set SSL_CERT_FILE, or ssl.truststore.location in sasl.jaas.config"
    )]
    NoCertificates(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("{at}: {why}")]
    Http { at: String, why: String },
}

#[derive(Debug)]
enum KeySource {
    File(PathBuf),
    Https(Uri, ClientTls),
}

impl KeySource {
    fn new(settings: &SignedTokens) -> Result<KeySource, KeySourceError> {
        match &settings.keys {
            KeyLocation::File(path) => Ok(KeySource::File(path.clone())),
            KeyLocation::Https(uri) => {
                let trusted = match &settings.trust_store {
                    Some(store) => read_trusted(store)?,
                    None => {
                        let found = rustls_native_certs::load_native_certs();
                        if found.certs.is_empty() {
                            let errors: Vec<String> = found.errors.iter().map(ToString::to_string).collect();
                            return Err(KeySourceError::NoCertificates(errors.join(", ")));
                        }
                        found.certs
                    }
                };
                Ok(KeySource::Https(uri.clone(), ClientTls::trusting(trusted)?))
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
            KeySource::Https(uri, tls) => {
                let answer = timeout(TIMEOUT, get(uri, tls)).await;
                let answer = answer.unwrap_or_else(|_| Err("no response".into()));
                let at = without_secrets(uri);
                (at.clone(), answer.map_err(|why| KeySourceError::Http { at, why: why.to_string() })?.into())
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
                    "{at}: the key {id:?} is ignored, and its tokens are refused: its algorithm is not supported"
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
    tokio::spawn(fresh);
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
                    "the keys for OAUTHBEARER cannot be read: {error}. The next attempt is in {retry:?}"
                );
                sleep(retry).await;
                retry = (2 * retry).min(longest_retry.max(first_retry));
            }
        }
    }
}

/// Connects to the first address that responds: a host may have one that this node cannot reach.
async fn reach(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failure = io::Error::other("the host has no address");
    for address in tokio::net::lookup_host((host, port)).await? {
        match timeout(CONNECT_TIMEOUT, connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(_) => failure = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(failure)
}

/// The response to a request for keys.
enum Answer {
    Keys(Bytes),
    MovedTo(Uri),
}

type RequestError = Box<dyn std::error::Error + Send + Sync>;

/// Reads the keys at `uri`, or at the address to which it redirects.
async fn get(uri: &Uri, tls: &ClientTls) -> Result<Bytes, RequestError> {
    let mut uri = uri.clone();
    for _ in 0..=MAX_REDIRECTS {
        match request(&uri, tls).await? {
            Answer::Keys(keys) => return Ok(keys),
            Answer::MovedTo(next) => uri = next,
        }
    }
    Err("too many redirects".into())
}

async fn request(uri: &Uri, tls: &ClientTls) -> Result<Answer, RequestError> {
    let host = uri.host().unwrap_or_default();
    let port = uri.port_u16().unwrap_or(443);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let stream: Stream = tls.connect(host, reach(host, port).await?).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Ends with this function, also if the server hangs.
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let request = Request::get(path)
        .header(HOST, host_and_port(uri))
        .header(ACCEPT, KEY_TYPES)
        .header(USER_AGENT, concat!("drave/", env!("CARGO_PKG_VERSION")))
        .body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    let status = response.status();
    match response.headers().get(LOCATION) {
        Some(location) if status.is_redirection() => {
            Ok(Answer::MovedTo(redirected(uri, location.to_str()?)?))
        }
        _ if status == StatusCode::OK => {
            Ok(Answer::Keys(Limited::new(response.into_body(), MAX_BYTES).collect().await?.to_bytes()))
        }
        _ => Err(format!("status {status}").into()),
    }
}

/// The address to which `location` refers at `from` (RFC 3986, section 5.2).
fn redirected(from: &Uri, location: &str) -> Result<Uri, RequestError> {
    let location = location.split('#').next().unwrap_or_default();
    let authority = host_and_port(from);
    let (folder, _) = from.path().rsplit_once('/').unwrap_or_default();
    let has_scheme = location.split(['/', '?']).next().is_some_and(|first| first.contains(':'));
    let uri: Uri = match location {
        location if has_scheme => location.parse()?,
        location if location.starts_with("//") => format!("https:{location}").parse()?,
        location if location.starts_with('/') => format!("https://{authority}{location}").parse()?,
        location if location.starts_with('?') => {
            format!("https://{authority}{}{location}", from.path()).parse()?
        }
        location => {
            format!("https://{authority}{}", without_dots(&format!("{folder}/{location}"))).parse()?
        }
    };
    match (uri.scheme_str(), uri.host()) {
        (Some("https"), Some(_)) => Ok(uri),
        _ => {
            let to = without_secrets(&uri);
            Err(format!("it redirects to {to}, but anyone could change keys sent without TLS").into())
        }
    }
}

/// Resolves the segments `.` and `..` of a path.
fn without_dots(path: &str) -> String {
    let (path, query) = path.split_at(path.find('?').unwrap_or(path.len()));
    let mut segments: Vec<&str> = vec![];
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            segment => segments.push(segment),
        }
    }
    format!("/{}{query}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_no_password_of_a_url() {
        let url = "https://al:secret@[::1]:8443/keys?token=secret".parse().unwrap();
        assert_eq!((host_and_port(&url), &*without_secrets(&url)), ("[::1]:8443", "https://[::1]:8443/keys"));
        let refusal = redirected(&url, "http://al:secret@a/keys?token=secret").unwrap_err();
        assert!(!refusal.to_string().contains("secret"), "{refusal}");
    }

    #[test]
    fn redirects_lead_to_https_only() {
        let from = "https://a:1/x/keys?v=1".parse().unwrap();
        let cases = [
            ("https://b/keys", Some("https://b/keys")),
            ("//b/keys#first", Some("https://b/keys")),
            ("/x/keys/", Some("https://a:1/x/keys/")),
            ("keys/", Some("https://a:1/x/keys/")),
            ("../y/./keys?v=../2", Some("https://a:1/y/keys?v=../2")),
            ("?v=2", Some("https://a:1/x/keys?v=2")),
            ("http://a:1/x/keys", None),
            ("file:///keys", None),
            ("https://", None),
        ];
        for (location, expected) in cases {
            let found = redirected(&from, location).ok().map(|uri| uri.to_string());
            assert_eq!(found.as_deref(), expected, "{location}");
        }
    }
}
