//! The listeners of the built-in schema registry. They have a thread of their own, so they cannot delay health checks.

use super::authorization::HeaderLogins;
use super::forwarded::audited_address;
use super::handshakes::tls_for_programs;
use super::{
    HttpBodyError, HttpRequest, HttpResponse, HttpRoutes, HttpServer, Visitor, read_body, with_type,
};
use crate::api::{Node, present_user};
use crate::services::schemas::too_large;
use common::audit::AuditedClient;
use hyper::body::{Body, Incoming};
use hyper::header::{
    AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue, ORIGIN, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Method, StatusCode};
use schema::registry::*;
use std::sync::{Arc, OnceLock};

static NEW_FIELDS: HeaderName = HeaderName::from_static(NEW_FIELDS_HEADER);

struct Endpoint {
    node: Arc<OnceLock<Node>>,
    logins: HeaderLogins,
}

/// Never returns. `node` is set once the broker serves.
pub async fn serve_registry(server: HttpServer, node: Arc<OnceLock<Node>>) {
    let (endpoint, mut routes) =
        (Arc::new(Endpoint { node: node.clone(), logins: HeaderLogins::default() }), HttpRoutes::default());
    routes.mount(&[], move |visitor, request| {
        let endpoint = endpoint.clone();
        async move { to_http(endpoint.respond(&visitor, request).await.unwrap_or_else(Into::into)) }
    });
    server.spawn(routes, node, tls_for_programs);
    std::future::pending().await
}

impl Endpoint {
    async fn respond(
        &self,
        visitor: &Visitor,
        request: HttpRequest,
    ) -> Result<RegistryResponse, RegistryError> {
        let Some(Node::Broker(node)) = self.node.get() else {
            return Err(RegistryCode::Store.because("The node is starting: retry"));
        };
        let (head, body) = request.into_parts();
        let header = |name: &HeaderName| {
            head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
        };
        let proxies = &node.config.monitoring.remote_console.trusted_proxies;
        let origin = audited_address(proxies, visitor.remote, &head.headers);
        let client = self.logins.authenticate(node, visitor, origin, header(&AUTHORIZATION)).await;
        let client =
            client.map_err(|error| RegistryCode::Unauthorized.because(format!("Unauthorized: {error}")))?;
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
        let audited = AuditedClient { address: origin.ip().to_string(), ..client.audited(None) };
        Ok(node.services.schemas.serve_from(request, present_user(&client), audited.into()).await)
    }
}

async fn read_text(body: Incoming) -> Result<String, RegistryError> {
    let text = match read_body(body, MAX_BODY_BYTES).await {
        Err(HttpBodyError::TooLarge(_)) => return Err(too_large()),
        body => body.ok().and_then(|bytes| String::from_utf8(bytes.into()).ok()),
    };
    text.ok_or_else(|| RegistryCode::BadRequest.because("The body is incomplete, or not UTF-8"))
}

fn to_http(RegistryResponse { status, body }: RegistryResponse) -> HttpResponse {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = with_type(REGISTRY_CONTENT_TYPE, status, body);
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"schema-registry\""));
    }
    response
}
