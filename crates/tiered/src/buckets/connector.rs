//! Sends the requests of `object_store` with the broker's own HTTP client.

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper::{HeaderMap, Method, Uri};
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use transport::http::{HttpClient, HttpLimits};

/// `RemoteStore` ends a request much earlier if it is silent, or only trickles.
const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(3600), max_response_bytes: 256 << 20 };
/// The library falls back to these services if it finds no credentials.
const METADATA_HOSTS: [&str; 3] = ["169.254.169.254", "[fd00:ec2::254]", "metadata.google.internal"];

/// The outcome of a HEAD request for the target of a running copy. The library does not pass on Azure's copy status.
#[derive(Debug, thiserror::Error)]
#[error("the object is still being copied")]
pub(super) struct CopyPending;

#[derive(Debug)]
pub(super) struct StoreConnector {
    pub allows_metadata: bool,
}

#[derive(Debug, Default)]
struct Service {
    allows_metadata: bool,
    allows_http: bool,
    by_origin: Mutex<BTreeMap<String, Arc<HttpClient>>>,
}

impl HttpConnector for StoreConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let allows_http = allows_http.is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        Ok(client::HttpClient::new(Service {
            allows_metadata: self.allows_metadata,
            allows_http,
            ..Service::default()
        }))
    }
}

impl Service {
    fn permitted_origin(&self, uri: &Uri) -> Result<String, &'static str> {
        match uri.scheme_str().zip(uri.authority()) {
            None => Err("the endpoint must begin with https:// or http://"),
            Some((_, server)) if !self.allows_metadata && METADATA_HOSTS.contains(&server.host()) => {
                Err("no credentials were found; to use those of the cloud instance, set \
                     drave.remote.storage.instance.credentials.enable=true")
            }
            Some(("http", _)) if !self.allows_http => Err(
                "the endpoint does not use TLS; to accept that, add allow_http=true to drave.remote.storage.options",
            ),
            Some((scheme, server)) => Ok(format!("{scheme}://{server}")),
        }
    }

    fn client(&self, uri: &Uri) -> Result<Arc<HttpClient>, HttpError> {
        let (origin, mut clients) = (self.permitted_origin(uri).map_err(permanent)?, self.by_origin.lock());
        if let Some(client) = clients.get(&origin) {
            return Ok(client.clone());
        }
        let client = HttpClient::new(&origin, None, LIMITS).map_err(permanent)?;
        Ok(clients.entry(origin).or_insert(Arc::new(client)).clone())
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let (client, is_head) = (self.client(&head.uri)?, head.method == Method::HEAD);
        let response = client.send(head, body.collect().await?.to_bytes()).await;
        let response = response.map_err(|error| transient(format!("{client}: {error}")))?;
        if is_head {
            check_copy(response.headers())?;
        }
        Ok(response.map(Into::into))
    }
}

fn check_copy(headers: &HeaderMap) -> Result<(), HttpError> {
    match headers.get("x-ms-copy-status").and_then(|status| status.to_str().ok()) {
        Some("pending") => Err(HttpError::new(HttpErrorKind::Unknown, CopyPending)),
        Some("failed" | "aborted") => Err(transient("the object store did not complete a copy")),
        _ => Ok(()),
    }
}

fn permanent(why: impl ToString) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::InvalidRequest, why.to_string().into())
}

fn transient(why: impl ToString) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Unknown, why.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_and_instance_metadata_need_consent() {
        let permits = |allows_http, allows_metadata| {
            let service = Service { allows_http, allows_metadata, ..Service::default() };
            let urls = [
                "https://127.0.0.1/a".into(),
                "http://127.0.0.1/a".into(),
                format!("http://{}/a", METADATA_HOSTS[0]),
            ];
            urls.map(|url: String| service.permitted_origin(&url.parse().unwrap()).is_ok())
        };
        assert_eq!(permits(false, false), [true, false, false]);
        assert_eq!(permits(true, false), [true, true, false]);
        assert_eq!(permits(true, true), [true; 3]);
    }
}
