//! The console: the cluster in a browser.
//!
//! ```text
//!   browser ──► guard ──► files                                        on the thread for metrics
//!                  └────► sessions ──► cluster, topics                 from the metadata of this node
//!                                 └──► activity, records, commands …   on a thread for each request
//!                                         └──► ClusterClient ──► UserConnection ──► api
//! ```
//! The console is a Kafka client within the broker, with the rights of the user who has logged in. Its changes are
//! `drave` commands. Offsets and timestamps are texts in JSON, because browsers would round them.

mod activity;
mod changes;
mod cluster;
mod cookie;
mod error;
mod files;
mod group_records;
mod guard;
mod permissions;
mod progress;
mod proxy;
mod records;
mod schemas;
mod settings;
mod sign_in;
mod topics;
mod workers;

use crate::api::{BrokerContext, Context, Node};
use crate::http::UserConnection;
use crate::http::{
    self, HttpLoginError, HttpRequest, HttpResponse, HttpRoutes, HttpUser, LoginMethod, Sessions, Visitor,
    context, read_body, with_type,
};
use cli::ConsoleCommand;
use client::ClusterClient;
use common::seam::CatchPanic;
use config::{ConsoleAccess, MonitoringSettings, RemoteConsoleSettings};
use error::ConsoleError;
pub use group_records::decode_group_record;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, HeaderName, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use kafka_protocol::messages::ApiKey;
use schemas::ConsoleSchemas;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use sign_in::{BrowserRequest, CALLBACK};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use transport::http::HttpError;
use transport::sasl::nonce;
use transport::wire::ClientInfo;
use workers::ConsoleWorkers;

/// The address of the pages, and that of their data.
const PAGES: &str = "/console/";
const DATA: &str = "/api/v1/";
/// Enough for a login.
const MAX_LOGIN_BYTES: usize = 4 << 10;
/// Enough for the offsets of 10,000 partitions, or for records to write.
const MAX_BODY_BYTES: usize = 1 << 20;

/// Sent with every response. Nothing is loaded from elsewhere, and no text of a user becomes a part of the page.
const SECURITY_HEADERS: [(&str, &str); 4] = [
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
    remote: RemoteConsoleSettings,
    /// The first address of `drave.http.listeners` that this node has bound.
    address: Option<SocketAddr>,
    /// Serves the clients of the broker.
    runtime: Handle,
    /// Set once the node serves.
    node: OnceLock<Node>,
    /// The login key in the log, for nodes whose clients do not log in.
    key: String,
    /// The secret from which the values of logins at the identity provider follow.
    sign_in_key: String,
    sessions: Sessions,
    schemas: ConsoleSchemas,
    workers: ConsoleWorkers,
}

/// A request below [`DATA`].
struct DataRequest {
    method: Method,
    path: String,
    query: String,
    body: Bytes,
}

/// The user of the console.
#[derive(Serialize)]
struct SessionState {
    /// `None` before the login.
    user: Option<String>,
    login: LoginMethod,
    /// The browser can also sign in at the identity provider.
    #[serde(rename = "hasProvider", skip_serializing_if = "std::ops::Not::not")]
    has_provider: bool,
    /// The reason why that, or the renewal of its token, has just failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<cluster::ClusterName>,
}

impl Console {
    /// Must run in the runtime that serves clients.
    pub fn new(config: &MonitoringSettings, address: Option<SocketAddr>) -> Result<Console, HttpError> {
        Ok(Console(Arc::new(Shared {
            access: config.console,
            remote: config.remote_console.clone(),
            address,
            runtime: Handle::current(),
            node: OnceLock::new(),
            key: nonce(),
            sign_in_key: nonce(),
            sessions: Sessions::default(),
            schemas: ConsoleSchemas::new(&config.schema_registry)?,
            workers: ConsoleWorkers::default(),
        })))
    }

    pub(crate) fn add_routes(&self, routes: &mut HttpRoutes) {
        let console = self.clone();
        let prefix = &self.0.remote.path_prefix.0;
        let root = format!("{prefix}/");
        let mut paths = vec![PAGES, PAGES.trim_end_matches('/'), DATA];
        if self.0.access != ConsoleAccess::None {
            paths.extend(["/", prefix, &root]);
        }
        routes.mount(&paths, move |visitor, request| console.clone().respond(visitor, request));
    }

    /// The node serves clients from now on. Logs the link to the console.
    pub fn serving(&self, node: Node) {
        self.link(&node).inspect(|link| tracing::info!(name: common::SECRET_EVENT, "console: {link}"));
        // The node serves only once.
        let _ = self.0.node.set(node);
    }

    /// `None` if `node` has no console.
    pub fn link(&self, node: &Node) -> Option<String> {
        if let (Node::Broker(broker), Some(address)) = (node, self.0.address)
            && let Some(host) = link_host(self.0.access, address.ip())
        {
            let local = Visitor::plain(([127, 0, 0, 1], 0).into());
            let has_certificate = http::tls_for_browsers(node).is_some();
            let (scheme, key) = match LoginMethod::for_visitor(&broker.config, &local) {
                LoginMethod::Key => ("http", format!("#key={}", self.0.key)),
                LoginMethod::Certificate => ("https", String::new()),
                // Passwords of other machines need TLS.
                _ if has_certificate && self.0.access == ConsoleAccess::All => ("https", String::new()),
                _ => ("http", String::new()),
            };
            return Some(format!("{scheme}://{host}:{}{PAGES}{key}", address.port()));
        }
        None
    }

    async fn respond(self, visitor: Visitor, request: HttpRequest) -> HttpResponse {
        let answered = self.answer(visitor, request).await;
        let mut response = answered.unwrap_or_else(|error| {
            let lacks_quorum =
                error.may_be_outage() && self.0.node.get().is_some_and(|node| !node.has_quorum());
            let cause = if lacks_quorum { "; the controllers have no quorum: see the overview" } else { "" };
            let text = json!({ "error": format!("{error}{cause}") }).to_string();
            with_type("application/json", error.status(), text)
        });
        let headers = response.headers_mut();
        for (name, value) in SECURITY_HEADERS {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        response
    }

    async fn answer(&self, peer: Visitor, request: HttpRequest) -> Result<HttpResponse, ConsoleError> {
        let Shared { access, remote, .. } = &*self.0;
        guard::check_machine(*access, peer.remote.ip())?;
        let (mut head, body) = request.into_parts();
        let forwarded = proxy::forwarded(&remote.trusted_proxies, &peer, &mut head.headers)?;
        // A proxy may pass the prefix on, or strip it.
        let stripped = head.uri.path().strip_prefix(&remote.path_prefix.0);
        let stripped = stripped.filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let prefix = if stripped.is_some() || forwarded.is_some() { &remote.path_prefix.0 } else { "" };
        let direct = forwarded.is_none().then(|| peer.clone());
        let (path, visitor) = (stripped.unwrap_or(head.uri.path()), forwarded.unwrap_or(peer));
        guard::check_machine(*access, visitor.remote.ip())?;
        let data_path = path.strip_prefix(DATA).map(str::to_owned);
        if data_path.is_none() && path.strip_prefix(PAGES) != Some(CALLBACK) {
            return files::serve(&head, prefix, path);
        }
        let Node::Broker(node) = self.0.node.get().ok_or(ConsoleError::Starting)?.clone() else {
            return Err(ConsoleError::NoBroker);
        };
        let host = guard::check_host(&head.headers, &node.config)?;
        if head.method != Method::GET {
            guard::check_change(&head.headers)?;
        }
        let browser = BrowserRequest::new(node, visitor, &host, prefix);
        let Some(path) = data_path else {
            let query = head.uri.query().unwrap_or_default().to_owned();
            return self.in_runtime(self.0.clone().finish_sign_in(browser, head.headers, query)).await;
        };
        let response = self.serve_data(browser, &path, &head, body).await?;
        if head.method == Method::POST && path.starts_with("session") {
            direct.inspect(|peer| proxy::warn_if_ignored(peer, &head.headers));
        }
        Ok(response)
    }

    async fn serve_data(
        &self,
        browser: BrowserRequest,
        path: &str,
        head: &Parts,
        body: Incoming,
    ) -> Result<HttpResponse, ConsoleError> {
        let (shared, sessions) = (self.0.clone(), &self.0.sessions);
        let token = browser.cookie.token(&head.headers).unwrap_or_default();
        let mut user = shared.user(&browser, token).await;
        let expired = user.take_if(|user| !user.client.permits_requests());
        // Strangers must not fill the memory.
        let body = read_body(body, if user.is_some() { MAX_BODY_BYTES } else { MAX_LOGIN_BYTES }).await;
        let query = head.uri.query().unwrap_or_default().to_owned();
        let request =
            body.map(|body| DataRequest { method: head.method.clone(), path: path.into(), query, body });
        match (head.method.as_str(), path) {
            ("POST", "session") => {
                let (BrowserRequest { node, visitor, cookie, .. }, credentials) =
                    (browser, request?.parse()?);
                // Not cancelled with the connection, which would evade the log and the limit on password checks.
                let (sender, user) = oneshot::channel();
                let login = async move {
                    _ = sender.send(http::log_in(&node, &visitor, credentials, &shared.key).await)
                };
                self.0.runtime.spawn(CatchPanic(Box::pin(login)));
                let user = user.await.map_err(|_| ConsoleError::Bug)??;
                set_cookie(data(&json!({}))?, cookie.header(Some(&sessions.open(user))))
            }
            ("POST", "session/provider") => self.in_runtime(shared.begin_sign_in(browser)).await,
            ("DELETE", "session") => {
                sessions.end(token);
                if let Some(user) = user {
                    self.0.runtime.spawn(CatchPanic(Box::pin(user.revoke())));
                }
                set_cookie(data(&json!({}))?, browser.cookie.header(None))
            }
            ("GET", "session") => {
                // The page asks after each refusal, so an expired session ends here, with its reason.
                let failure =
                    expired.inspect(|_| sessions.end(token)).and_then(|user| user.renewal_failure());
                let failure = failure.map(|why| format!("Your session was not renewed: {why}"));
                session_state(&browser, user, failure.or_else(|| browser.failure(&head.headers)))
            }
            _ if cluster::is_for_another(&browser.node, &head.headers) => Err(ConsoleError::LoggedOut),
            _ => {
                let client = user.ok_or(ConsoleError::LoggedOut)?.client;
                self.in_runtime(shared.show(browser.node, client, request?)).await
            }
        }
    }

    /// Runs `work` in the runtime that serves clients, until it ends or the browser has gone.
    async fn in_runtime(
        &self,
        work: impl Future<Output = Result<HttpResponse, ConsoleError>> + Send + 'static,
    ) -> Result<HttpResponse, ConsoleError> {
        let (mut sender, response) = oneshot::channel();
        self.0.runtime.spawn(CatchPanic(Box::pin(async move {
            tokio::select! {
                outcome = work => drop(sender.send(outcome)),
                () = sender.closed() => {}
            }
        })));
        response.await.unwrap_or(Err(ConsoleError::Bug))
    }
}

impl Shared {
    async fn show(
        self: Arc<Shared>,
        node: Arc<BrokerContext>,
        client: Arc<ClientInfo>,
        request: DataRequest,
    ) -> Result<HttpResponse, ConsoleError> {
        let cx = context(node.clone(), &client, ApiKey::DescribeCluster);
        let connection = Arc::new(UserConnection::new(node, client.clone()));
        match (request.method.as_str(), &*request.path) {
            ("GET", "cluster") => data(&cluster::show(&cx)),
            ("GET", "topics") => data(&topics::list(&cx, &request.query)),
            ("POST", "command") if request.parse::<ConsoleCommand>()?.is_confirmed => {
                let change =
                    async move || data(&changes::perform(connection, &cx.peer, request.parse()?).await?);
                self.workers.run(&client, change).await
            }
            ("POST", _) => {
                let shared = self.clone();
                self.workers.read(&client, async move || shared.read(&cx, connection, &request).await).await
            }
            _ => Err(ConsoleError::NotFound),
        }
    }

    async fn read(
        &self,
        cx: &Context,
        connection: Arc<UserConnection>,
        request: &DataRequest,
    ) -> Result<HttpResponse, ConsoleError> {
        let cluster = ClusterClient::within(connection);
        match &*request.path {
            "activity" => data(&activity::read(cx, request.parse()?).await?),
            "permissions" => data(&permissions::read(cx, &request.parse()?)),
            "command" => data(&request.parse::<ConsoleCommand>()?.run(&mut cluster.await?).await?.0),
            "progress" => data(&progress::read(&mut cluster.await?, request.parse()?).await?),
            "settings" => data(&settings::read(&mut cluster.await?, request.parse()?).await?),
            "records" => data(&records::find(&mut cluster.await?, &self.schemas, request.parse()?).await?),
            "record" => data(&records::whole(&mut cluster.await?, &self.schemas, request.parse()?).await?),
            "content" => {
                let content = records::content(&mut cluster.await?, request.parse()?).await?;
                Ok(private(with_type("application/octet-stream", StatusCode::OK, content)))
            }
            _ => Err(ConsoleError::NotFound),
        }
    }
}

impl DataRequest {
    fn parse<T: DeserializeOwned>(&self) -> Result<T, ConsoleError> {
        serde_json::from_slice(&self.body).map_err(|_| ConsoleError::Malformed)
    }
}

/// The host in the link to the console. `None` if the console cannot be opened at this address.
fn link_host(access: ConsoleAccess, address: IpAddr) -> Option<String> {
    let host = match address {
        IpAddr::V4(Ipv4Addr::LOCALHOST | Ipv4Addr::UNSPECIFIED)
        | IpAddr::V6(Ipv6Addr::LOCALHOST | Ipv6Addr::UNSPECIFIED) => "localhost".to_owned(),
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };
    let is_local = address.is_loopback() || address.is_unspecified();
    (access == ConsoleAccess::All || (is_local && access != ConsoleAccess::None)).then_some(host)
}

fn session_state(
    browser: &BrowserRequest,
    user: Option<HttpUser>,
    failure: Option<String>,
) -> Result<HttpResponse, ConsoleError> {
    let provider = browser.provider();
    let login = match provider {
        Err(ConsoleError::Login(HttpLoginError::Unencrypted)) => LoginMethod::Unencrypted,
        _ => LoginMethod::for_visitor(&browser.node.config, &browser.visitor),
    };
    let cluster = user.as_ref().map(|user| cluster::name(&browser.node, &user.client.listener));
    let user = user.map(|user| user.client.principal().to_string());
    let state = SessionState { user, login, has_provider: provider.is_ok(), failure, cluster };
    let response = data(&state)?;
    // The page shows a failure once.
    if state.failure.is_some() {
        set_cookie(response, browser.cookie.for_sign_in().header(None))
    } else {
        Ok(response)
    }
}

fn set_cookie(mut response: HttpResponse, cookie: String) -> Result<HttpResponse, ConsoleError> {
    let cookie = HeaderValue::try_from(cookie);
    response.headers_mut().append(SET_COOKIE, cookie.map_err(|_| ConsoleError::Bug)?);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_link_names_an_address_on_which_the_console_listens() {
        for (access, address, expected) in [
            (ConsoleAccess::All, "0.0.0.0", Some("localhost")),
            (ConsoleAccess::All, "2001:db8::1", Some("[2001:db8::1]")),
            (ConsoleAccess::Local, "::1", Some("localhost")),
            (ConsoleAccess::Local, "127.0.0.11", Some("127.0.0.11")),
            (ConsoleAccess::Local, "192.0.2.1", None),
            (ConsoleAccess::None, "127.0.0.1", None),
        ] {
            assert_eq!(link_host(access, address.parse().unwrap()).as_deref(), expected, "{address}");
        }
    }
}
