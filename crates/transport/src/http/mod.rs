//! The client for other HTTP servers: identity providers, schema registries, object stores and receivers of metrics.

mod buffers;
mod pool;
#[cfg(test)]
mod tests;
mod yielding;

use crate::tls::{ClientTls, HandshakeError, TlsError};
use base64::prelude::{BASE64_STANDARD, Engine};
use buffers::BodyBuffers;
use bytes::Bytes;
use config::Secret;
use config::security::StoreSettings;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, LOCATION, USER_AGENT};
use hyper::http::{request, response};
use hyper::{Method, Request, Response};
use pool::HttpPool;
use std::time::Duration;
use std::{fmt, io};
use tokio::time::timeout;
use url::{Position, Url};

const MAX_REDIRECTS: usize = 5;

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("malformed URL: {0}")]
    Url(#[from] url::ParseError),
    #[error("the URL must begin with http:// or https://")]
    Scheme,
    #[error("the bearer token contains a line break or another control character")]
    Token,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error(transparent)]
    Connect(#[from] io::Error),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Protocol(#[from] hyper::Error),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The server has processed the request, but the body of its response is incomplete or too large.
    #[error("cannot read the response with status {}: {why}", head.status)]
    Body { head: Box<response::Parts>, why: String },
    #[error("more than {MAX_REDIRECTS} redirects")]
    TooManyRedirects,
    #[error("refused to follow a redirect to {0}, which uses a different URL scheme")]
    Redirect(String),
}

/// The credentials in the header `Authorization`.
#[derive(Clone, Copy, Debug)]
pub enum HttpLogin<'a> {
    /// `user:password`
    Basic(&'a Secret),
    Bearer(&'a Secret),
}

#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// For a whole request: connection, redirects and the body of the response.
    pub timeout: Duration,
    pub max_response_bytes: usize,
}

/// A client for the resources at and below one URL. It is displayed as that URL, without secrets.
///
/// Connections are kept alive. The server may close one just when it is reused, and the request is then retried on a
/// new connection, so callers must tolerate that it arrives twice.
#[derive(Debug)]
pub struct HttpClient {
    base: Url,
    authorization: Option<HeaderValue>,
    limits: HttpLimits,
    pool: HttpPool,
    buffers: BodyBuffers,
}

impl HttpClient {
    /// Without a `trust_store`, https trusts the certificate authorities of the system.
    pub fn new(
        url: &str,
        trust_store: Option<&StoreSettings>,
        limits: HttpLimits,
    ) -> Result<HttpClient, HttpError> {
        let base = Url::parse(url)?;
        let tls = match base.scheme() {
            "https" => Some(ClientTls::trusting(trust_store)?),
            "http" => None,
            _ => return Err(HttpError::Scheme),
        };
        Ok(HttpClient {
            base,
            authorization: None,
            limits,
            pool: HttpPool::new(tls),
            buffers: BodyBuffers::default(),
        })
    }

    /// The login is not sent to other servers to which this one redirects.
    pub fn with_login(self, login: HttpLogin<'_>) -> Result<HttpClient, HttpError> {
        let text = match login {
            HttpLogin::Basic(user_info) => format!("Basic {}", BASE64_STANDARD.encode(user_info.expose())),
            HttpLogin::Bearer(token) => format!("Bearer {}", token.expose()),
        };
        let mut value = HeaderValue::try_from(text).map_err(|_| HttpError::Token)?;
        value.set_sensitive(true);
        Ok(HttpClient { authorization: Some(value), ..self })
    }

    /// Reads the client's URL. Follows redirects.
    pub async fn get(&self, accept: &str) -> Result<Response<Bytes>, HttpError> {
        self.follow(self.base.clone(), &[(ACCEPT.as_str(), accept)]).await
    }

    /// `target` is an encoded path below the client's URL, and a query. Only GET follows redirects.
    pub async fn call(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Response<Bytes>, HttpError> {
        let url = Url::parse(&format!("{}{target}", self.base[..Position::AfterPath].trim_end_matches('/')))?;
        if method == Method::GET {
            return self.follow(url, headers).await;
        }
        let request = with_headers(self.request(Method::POST, &url).method(method), headers);
        self.in_time(self.exchange(&url, request.body(Full::new(body))?)).await
    }

    async fn follow(&self, mut url: Url, headers: &[(&str, &str)]) -> Result<Response<Bytes>, HttpError> {
        let follow = async {
            for _ in 0..=MAX_REDIRECTS {
                let request = with_headers(self.request(Method::GET, &url), headers).body(Full::default())?;
                let response = self.exchange(&url, request).await?;
                match response.headers().get(LOCATION).filter(|_| response.status().is_redirection()) {
                    Some(location) => url = redirected(&url, &String::from_utf8_lossy(location.as_bytes()))?,
                    None => return Ok(response),
                }
            }
            Err(HttpError::TooManyRedirects)
        };
        self.in_time(follow).await
    }

    /// Sends `body` to the client's URL. Does not follow redirects.
    pub async fn post(&self, content_type: &str, body: Bytes) -> Result<Response<Bytes>, HttpError> {
        let request = self.request(Method::POST, &self.base).header(CONTENT_TYPE, content_type);
        self.in_time(self.exchange(&self.base, request.body(Full::new(body))?)).await
    }

    /// Sends a request with its own path and headers to the client's server. Does not follow redirects.
    pub async fn send(&self, head: request::Parts, body: Bytes) -> Result<Response<Bytes>, HttpError> {
        // The path stays unchanged, because a signature may cover it.
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = self.request(head.method, &self.base).uri(path).body(Full::new(body))?;
        request.headers_mut().extend(head.headers);
        self.in_time(self.exchange(&self.base, request)).await
    }

    fn request(&self, method: Method, url: &Url) -> request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
            .header(USER_AGENT, concat!("drave/", env!("CARGO_PKG_VERSION")));
        match &self.authorization {
            Some(login) if url.origin() == self.base.origin() => request.header(AUTHORIZATION, login),
            _ => request,
        }
    }

    async fn exchange(&self, url: &Url, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, HttpError> {
        let (connection, response) = self.pool.send(url, request).await?;
        let (head, body) = response.into_parts();
        match read_body(Limited::new(body, self.limits.max_response_bytes), &self.buffers).await {
            Ok(body) => {
                self.pool.keep(connection);
                Ok(Response::from_parts(head, body))
            }
            Err(error) => Err(HttpError::Body { head: Box::new(head), why: error.to_string() }),
        }
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, HttpError>>) -> Result<T, HttpError> {
        timeout(self.limits.timeout, work).await.unwrap_or(Err(HttpError::Timeout(self.limits.timeout)))
    }
}

fn with_headers(request: request::Builder, headers: &[(&str, &str)]) -> request::Builder {
    headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
}

/// Copies each frame at once, so that the connection reuses its buffer, and a large body is in memory only once.
async fn read_body<B: Body<Data = Bytes> + Unpin>(
    mut body: B,
    buffers: &BodyBuffers,
) -> Result<Bytes, B::Error> {
    let mut bytes = buffers.take(body.size_hint().lower() as usize);
    while let Some(frame) = body.frame().await {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(buffers.share(bytes))
}

impl fmt::Display for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redacted(&self.base))
    }
}

/// A redirect keeps the scheme: anyone on the network could forge a response without TLS.
fn redirected(from: &Url, location: &str) -> Result<Url, HttpError> {
    let to = from.join(location)?;
    if to.scheme() == from.scheme() { Ok(to) } else { Err(HttpError::Redirect(redacted(&to))) }
}

/// A URL without user, password and query.
fn redacted(url: &Url) -> String {
    format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPath])
}
