//! The listeners of the built-in schema registry and of the Iceberg catalog. They have a thread of their own, so they
//! cannot delay health checks.

use super::authorization::HeaderLogins;
use super::forwarded::audited_address;
use super::handshakes::tls_for_programs;
use super::{
    HttpBodyError, HttpRequest, HttpResponse, HttpRoutes, HttpServer, Visitor, read_body, with_type,
};
use crate::api::{BrokerContext, Node, present_user};
use crate::services::schemas::too_large;
use common::audit::AuditedClient;
use hyper::body::{Body, Incoming};
use hyper::header::{
    AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue, ORIGIN, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{HeaderMap, Method, StatusCode};
use metadata::principals::PresentUser;
use schema::registry::*;
use std::sync::{Arc, OnceLock};
use table::{CatalogError, CatalogUser};
use transport::wire::tables::CATALOG_PATH;

const STARTING: &str = "The node is starting: retry";
static NEW_FIELDS: HeaderName = HeaderName::from_static(NEW_FIELDS_HEADER);

struct Endpoint {
    node: Arc<OnceLock<Node>>,
    logins: HeaderLogins,
}

/// Never returns. `node` is set once the broker serves.
pub async fn serve_registry(server: HttpServer, node: Arc<OnceLock<Node>>) {
    let (endpoint, mut routes) =
        (Arc::new(Endpoint { node: node.clone(), logins: HeaderLogins::default() }), HttpRoutes::default());
    let for_catalog = endpoint.clone();
    routes.mount(&[&format!("{CATALOG_PATH}/")], move |visitor, request| {
        let endpoint = for_catalog.clone();
        async move {
            let outcome = endpoint.respond_as_catalog(&visitor, request).await;
            let (status, body) = outcome.map_or_else(|error| error.to_response(), |body| (200, body));
            response("application/json", status, body)
        }
    });
    routes.mount(&[], move |visitor, request| {
        let endpoint = endpoint.clone();
        async move {
            let RegistryResponse { status, body } =
                endpoint.respond(&visitor, request).await.unwrap_or_else(Into::into);
            response(REGISTRY_CONTENT_TYPE, status, body)
        }
    });
    server.spawn(routes, node, tls_for_programs);
    std::future::pending().await
}

impl Endpoint {
    /// Also returns the client for the audit log, which has another address behind a proxy.
    async fn log_in(
        &self,
        node: &Arc<BrokerContext>,
        visitor: &Visitor,
        headers: &HeaderMap,
    ) -> Result<(PresentUser, Arc<AuditedClient>), String> {
        let proxies = &node.config.monitoring.remote_console.trusted_proxies;
        let origin = audited_address(proxies, visitor.remote, headers);
        let client = self.logins.authenticate(node, visitor, origin, header(headers, &AUTHORIZATION)).await;
        let client = client.map_err(|error| format!("Unauthorized: {error}"))?;
        let audited = AuditedClient { address: origin.ip().to_string(), ..client.audited(None) };
        Ok((present_user(&client), audited.into()))
    }

    async fn respond_as_catalog(
        &self,
        visitor: &Visitor,
        request: HttpRequest,
    ) -> Result<String, CatalogError> {
        let Some(Node::Broker(node)) = self.node.get() else {
            return Err(CatalogError::Unavailable(STARTING.into()));
        };
        let (head, _) = request.into_parts();
        let (user, client) =
            self.log_in(node, visitor, &head.headers).await.map_err(CatalogError::Unauthorized)?;
        let target = (
            head.method.as_str(),
            &head.uri.path()[CATALOG_PATH.len()..],
            head.uri.query().unwrap_or_default(),
        );
        table::respond(&node.services.tables, &CatalogUser { user, client }, target).await
    }

    async fn respond(
        &self,
        visitor: &Visitor,
        request: HttpRequest,
    ) -> Result<RegistryResponse, RegistryError> {
        let Some(Node::Broker(node)) = self.node.get() else {
            return Err(RegistryCode::Store.because(STARTING));
        };
        let (head, body) = request.into_parts();
        let header = |name: &HeaderName| header(&head.headers, name);
        let login = self.log_in(node, visitor, &head.headers).await;
        let (user, client) = login.map_err(|why| RegistryCode::Unauthorized.because(why))?;
        let body = if body.is_end_stream() { String::new() } else { Box::pin(read_text(body)).await? };
        // Any web page can make a browser post other types, even to localhost.
        let is_json = || header(&CONTENT_TYPE).split(';').next().is_some_and(|kind| kind.ends_with("json"));
        if head.method == Method::POST && head.headers.contains_key(ORIGIN) && !is_json() {
            return Err(RegistryCode::WrongContentType.because("The content type must be application/json"));
        }
        let request = RegistryRequest {
            method: head.method.as_str().into(),
            target: head.uri.path_and_query().map_or("/", |target| target.as_str()).into(),
            body,
            accepts_new_fields: header(&NEW_FIELDS).eq_ignore_ascii_case("true"),
        };
        Ok(node.services.schemas.serve_from(request, user, client).await)
    }
}

async fn read_text(body: Incoming) -> Result<String, RegistryError> {
    let text = match read_body(body, MAX_BODY_BYTES).await {
        Err(HttpBodyError::TooLarge(_)) => return Err(too_large()),
        body => body.ok().and_then(|bytes| String::from_utf8(bytes.into()).ok()),
    };
    text.ok_or_else(|| RegistryCode::BadRequest.because("The body is incomplete, or not UTF-8"))
}

fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn response(content_type: &'static str, status: u16, body: String) -> HttpResponse {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = with_type(content_type, status, body);
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"schema-registry\""));
    }
    response
}
