//! The console: the cluster in a browser.
//!
//! ```text
//!   browser ──► guard ──► files                                        on the thread for metrics
//!                  └────► sessions ──► cluster, topics                 from the metadata of this node
//!                                 └──► records, `drave` commands …     on a thread for each request
//!                                         └──► ConsoleClient ──► UserConnection ──► api
//! ```
//! The console is a Kafka client within the broker, with the rights of the user who has logged in. Its changes are
//! `drave` commands. Numbers of 64 bits are texts in JSON, because browsers would round them.

mod avro;
mod cluster;
mod error;
mod files;
mod guard;
mod progress;
mod record_rows;
mod records;
mod schemas;
mod topics;
mod user_connection;

use crate::api::{BrokerContext, Node};
use crate::http::{
    self, HttpRequest, HttpResponse, HttpRoutes, LoginMethod, Sessions, Visitor, context, with_type,
};
use cli::{ConsoleClient, ConsoleCommand};
use common::config::{ConsoleAccess, MonitoringSettings};
use common::seam::{self, CatchPanic};
use error::ConsoleError;
use http_body_util::{BodyExt, Limited};
use hyper::header::{CACHE_CONTROL, HeaderName, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{HeaderMap, StatusCode, Uri};
use kafka_protocol::messages::ApiKey;
use progress::WantedProgress;
use records::{RecordQuery, WantedContent};
use schemas::SchemaCache;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use transport::http::HttpError;
use transport::sasl::nonce;
use transport::wire::ClientInfo;
use user_connection::UserConnection;

/// The address of the pages, and that of their data.
const PAGES: &str = "/console/";
const DATA: &str = "/api/v1/";
/// Enough for a login.
const MAX_LOGIN_BYTES: usize = 4 << 10;
/// Enough for the offsets of 10,000 partitions, or for records to write.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Requests that use a thread and memory at the same time.
const MAX_WORKERS: usize = 4;
/// Less than the time after which the connection closes. A change that has begun is not interrupted before.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Sent with every response. Nothing is loaded from elsewhere, and no text of a user becomes a part of the page.
const PROTECTION: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

/// Clones share the sessions.
#[derive(Clone)]
pub struct Console(Arc<Shared>);

struct Shared {
    access: ConsoleAccess,
    /// The first address of `drave.http.listeners` that this node has bound.
    address: Option<SocketAddr>,
    /// Serves the clients of the broker.
    runtime: Handle,
    /// Set once the node serves.
    node: OnceLock<Node>,
    /// The login key in the log, for nodes whose clients do not log in.
    key: String,
    sessions: Sessions,
    schemas: SchemaCache,
    workers: Semaphore,
}

/// A request below [`DATA`].
struct DataRequest<'a> {
    method: &'a str,
    path: Vec<&'a str>,
    query: &'a str,
    body: &'a [u8],
}

/// The user of the console.
#[derive(Serialize)]
struct SessionState {
    /// `None` before the login.
    user: Option<String>,
    login: LoginMethod,
}

impl Console {
    /// Must run in the runtime that serves clients.
    pub fn new(config: &MonitoringSettings, address: Option<SocketAddr>) -> Result<Console, HttpError> {
        Ok(Console(Arc::new(Shared {
            access: config.console,
            address,
            runtime: Handle::current(),
            node: OnceLock::new(),
            key: nonce(),
            sessions: Sessions::default(),
            schemas: SchemaCache::new(&config.schema_registry)?,
            workers: Semaphore::new(MAX_WORKERS),
        })))
    }

    pub fn add_routes(&self, routes: &mut HttpRoutes) {
        let console = self.clone();
        let paths = [PAGES, PAGES.trim_end_matches('/'), DATA];
        routes.mount(&paths, move |visitor, request| console.clone().respond(visitor, request));
    }

    /// The node serves clients from now on. Logs the link to the console.
    pub fn serving(&self, node: Node) {
        if let (Node::Broker(broker), Some(address)) = (&node, self.0.address)
            && let Some(host) = link_host(self.0.access, address.ip())
        {
            let local = Visitor::plain(([127, 0, 0, 1], 0).into());
            let has_certificate = http::certified_listener(&broker.config).is_some();
            let (scheme, key) = match LoginMethod::for_visitor(&broker.config, &local) {
                LoginMethod::Key => ("http", format!("#key={}", self.0.key)),
                LoginMethod::Certificate => ("https", String::new()),
                // Passwords of other machines need TLS.
                _ if has_certificate && self.0.access == ConsoleAccess::All => ("https", String::new()),
                _ => ("http", String::new()),
            };
            tracing::info!("console: {scheme}://{host}:{}{PAGES}{key}", address.port());
        }
        // The node serves only once.
        let _ = self.0.node.set(node);
    }

    async fn respond(self, visitor: Visitor, request: HttpRequest) -> HttpResponse {
        let answered = self.answer(visitor, request).await;
        let mut response = answered.unwrap_or_else(|error| {
            let text = json!({ "error": error.to_string() }).to_string();
            with_type("application/json", error.status(), text)
        });
        let headers = response.headers_mut();
        for (name, value) in PROTECTION {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        response
    }

    async fn answer(&self, visitor: Visitor, request: HttpRequest) -> Result<HttpResponse, ConsoleError> {
        guard::check_machine(self.0.access, visitor.remote.ip())?;
        let (head, body) = request.into_parts();
        if !head.uri.path().starts_with(DATA) {
            return files::serve(&head);
        }
        // Strangers must not fill the memory.
        let is_known = self.0.client(&head, &visitor).is_some();
        let limit = if is_known { MAX_BODY_BYTES } else { MAX_LOGIN_BYTES };
        let body = Limited::new(body, limit).collect().await;
        let body = body.map_err(|_| ConsoleError::Malformed)?.to_bytes();
        let (sender, response) = oneshot::channel();
        let shared = self.0.clone();
        let work = async move {
            // The browser may have gone.
            let _ = sender.send(shared.call(&visitor, &head, &body).await);
        };
        self.0.runtime.spawn(CatchPanic(Box::pin(work)));
        response.await.unwrap_or(Err(ConsoleError::Bug))
    }
}

impl Shared {
    /// The user who has logged in with this browser.
    fn client(&self, head: &Parts, visitor: &Visitor) -> Option<Arc<ClientInfo>> {
        let token = cookie_value(&head.headers, &cookie_name(&guard::host(&head.headers)?, visitor))?;
        self.sessions.client(token, visitor.remote.ip())
    }

    /// Responds to a request for data, or to a login.
    async fn call(
        self: Arc<Shared>,
        visitor: &Visitor,
        head: &Parts,
        body: &[u8],
    ) -> Result<HttpResponse, ConsoleError> {
        let Node::Broker(node) = self.node.get().ok_or(ConsoleError::Starting)? else {
            return Err(ConsoleError::NoBroker);
        };
        let host = guard::check_host(&head.headers, &node.config)?;
        let method = head.method.as_str();
        if method != "GET" {
            guard::check_change(&head.headers)?;
        }
        let request = DataRequest {
            method,
            path: head.uri.path()[DATA.len()..].split('/').collect(),
            query: head.uri.query().unwrap_or_default(),
            body,
        };
        let cookie = cookie_name(&host, visitor);
        let client = self.client(head, visitor);
        match (method, &request.path[..]) {
            ("POST", ["session"]) => {
                let client = http::log_in(node, visitor, request.parse()?, &self.key).await?;
                let token = self.sessions.open(client);
                with_cookie(&format!("{cookie}={token}"), visitor)
            }
            ("DELETE", ["session"]) => {
                self.sessions.end(cookie_value(&head.headers, &cookie).unwrap_or_default());
                with_cookie(&format!("{cookie}=; Max-Age=0"), visitor)
            }
            ("GET", ["session"]) => {
                let user = client.map(|client| client.principal().to_string());
                data(&SessionState { user, login: LoginMethod::for_visitor(&node.config, visitor) })
            }
            _ => self.show(node, &client.ok_or(ConsoleError::LoggedOut)?, &request).await,
        }
    }

    async fn show(
        self: &Arc<Shared>,
        node: &Arc<BrokerContext>,
        client: &Arc<ClientInfo>,
        request: &DataRequest<'_>,
    ) -> Result<HttpResponse, ConsoleError> {
        let cx = |api| context(node.clone(), client, api);
        let connection = || UserConnection::new(node.clone(), client.clone());
        match (request.method, &request.path[..]) {
            ("GET", ["cluster"]) => data(&cluster::show(&cx(ApiKey::DescribeCluster))),
            ("GET", ["topics"]) => data(&topics::list(&cx(ApiKey::Metadata), request.query)),
            ("POST", ["command"]) => {
                let command: ConsoleCommand = request.parse()?;
                self.run(connection(), async move |cluster| data(&cluster.run(command).await?)).await
            }
            ("POST", ["progress"]) => {
                let wanted: WantedProgress = request.parse()?;
                self.run(connection(), async move |cluster| data(&progress::read(cluster, wanted).await?))
                    .await
            }
            ("POST", ["records"]) => {
                let query: RecordQuery = request.parse()?;
                let shared = self.clone();
                self.run(connection(), async move |cluster| {
                    data(&records::find(cluster, &shared.schemas, query).await?)
                })
                .await
            }
            ("POST", ["content"]) => {
                let wanted: WantedContent = request.parse()?;
                self.run(connection(), async move |cluster| {
                    let content = records::content(cluster, wanted).await?;
                    Ok(private(with_type("application/octet-stream", StatusCode::OK, content)))
                })
                .await
            }
            _ => Err(ConsoleError::NotFound),
        }
    }

    /// Runs the work of a client on a thread of its own: it may search long logs.
    #[expect(clippy::disallowed_methods, reason = "simulated nodes have no console")]
    async fn run(
        &self,
        connection: UserConnection,
        work: impl AsyncFnOnce(&mut ConsoleClient) -> Result<HttpResponse, ConsoleError> + Send + 'static,
    ) -> Result<HttpResponse, ConsoleError> {
        let worker = timeout(TIMEOUT, self.workers.acquire()).await;
        let _worker = worker.map_err(|_| ConsoleError::Slow)?;
        let runtime = self.runtime.clone();
        let attempt = move || {
            runtime.block_on(async move {
                let attempt = async move {
                    let mut cluster = ConsoleClient::within(Arc::new(connection)).await?;
                    work(&mut cluster).await
                };
                timeout(TIMEOUT, attempt).await.unwrap_or(Err(ConsoleError::Slow))
            })
        };
        // Not one of the threads for blocking work: each of them would keep the memory of its last response.
        let (sender, done) = oneshot::channel();
        let thread = std::thread::Builder::new().name("console".into());
        // The browser may have gone.
        thread.spawn(move || _ = sender.send(seam::catch_panic(attempt))).map_err(|_| ConsoleError::Slow)?;
        done.await.ok().flatten().unwrap_or(Err(ConsoleError::Bug))
    }
}

impl DataRequest<'_> {
    fn parse<T: DeserializeOwned>(&self) -> Result<T, ConsoleError> {
        serde_json::from_slice(self.body).map_err(|_| ConsoleError::Malformed)
    }
}

/// The host in the link to the console. `None` if the console cannot be opened at this address.
fn link_host(access: ConsoleAccess, address: IpAddr) -> Option<String> {
    if address.is_loopback() || address.is_unspecified() {
        return (access != ConsoleAccess::None).then(|| "localhost".to_owned());
    }
    let host = if address.is_ipv6() { format!("[{address}]") } else { address.to_string() };
    (access == ConsoleAccess::All).then_some(host)
}

/// Cookies belong to a host, whatever the port, and several nodes may run on one machine. Browsers accept the prefix
/// `__Host-` only with TLS.
fn cookie_name(host: &Uri, visitor: &Visitor) -> String {
    let prefix = if visitor.is_encrypted { "__Host-" } else { "" };
    format!("{prefix}drave-{}", host.port_u16().unwrap_or_default())
}

fn cookie_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get("cookie")?.to_str().ok()?;
    cookies.split("; ").find_map(|cookie| cookie.strip_prefix(name)?.strip_prefix('='))
}

/// Pages of other sites cannot use the cookie, and scripts cannot read it.
fn with_cookie(cookie: &str, visitor: &Visitor) -> Result<HttpResponse, ConsoleError> {
    let mut response = data(&json!({}))?;
    let secure = if visitor.is_encrypted { "; Secure" } else { "" };
    let cookie = HeaderValue::try_from(format!("{cookie}; Path=/; HttpOnly{secure}; SameSite=Strict"));
    response.headers_mut().insert(SET_COOKIE, cookie.map_err(|_| ConsoleError::Bug)?);
    Ok(response)
}

fn data(body: &impl Serialize) -> Result<HttpResponse, ConsoleError> {
    let text = serde_json::to_string(body).map_err(|_| ConsoleError::Bug)?;
    Ok(private(with_type("application/json", StatusCode::OK, text)))
}

/// Browsers keep no copy of the response.
fn private(mut response: HttpResponse) -> HttpResponse {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
