//! Finds the handler of a request.

use super::login::Visitor;
use futures_util::future::BoxFuture;
use futures_util::stream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use std::convert::Infallible;

pub type HttpRequest = Request<Incoming>;
pub type HttpResponse = Response<UnsyncBoxBody<Bytes, Infallible>>;

type Handler = dyn Fn(Visitor, HttpRequest) -> BoxFuture<'static, HttpResponse> + Send + Sync;

/// The first route that matches serves a request. A path that ends with a slash, except `/`, also matches everything
/// below it. A route without paths matches everything.
#[derive(Default)]
pub struct HttpRoutes(Vec<Route>);

struct Route {
    paths: Vec<String>,
    is_read_only: bool,
    handler: Box<Handler>,
}

impl HttpRoutes {
    /// Serves GET and HEAD at `path`, to anyone.
    pub fn get<F: Future<Output = HttpResponse> + Send + 'static>(
        &mut self,
        path: &'static str,
        handler: impl Fn(HttpRequest) -> F + Send + Sync + 'static,
    ) {
        let handler: Box<Handler> = Box::new(move |_, request| Box::pin(handler(request)));
        self.0.push(Route { paths: vec![path.to_owned()], is_read_only: true, handler });
    }

    /// Serves all methods at `paths`. The handler checks the login, and limits the body that it reads. The response to
    /// an unknown path suggests the first of them.
    pub fn mount<F: Future<Output = HttpResponse> + Send + 'static>(
        &mut self,
        paths: &[&str],
        handler: impl Fn(Visitor, HttpRequest) -> F + Send + Sync + 'static,
    ) {
        let handler: Box<Handler> = Box::new(move |visitor, request| Box::pin(handler(visitor, request)));
        self.0.push(Route {
            paths: paths.iter().map(ToString::to_string).collect(),
            is_read_only: false,
            handler,
        });
    }

    pub(super) async fn respond(&self, visitor: Visitor, request: HttpRequest) -> HttpResponse {
        let is_read = [Method::GET, Method::HEAD].contains(request.method());
        match self.0.iter().find(|route| route.matches(request.uri().path())) {
            Some(route) if is_read || !route.is_read_only => (route.handler)(visitor, request).await,
            None if is_read => {
                let paths = self.0.iter().filter_map(|route| route.paths.first());
                plain_text(StatusCode::NOT_FOUND, paths.flat_map(|path| [path, "\n"]).collect::<String>())
            }
            _ => {
                let mut refusal = plain_text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported\n");
                refusal.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
                refusal
            }
        }
    }
}

impl Route {
    fn matches(&self, path: &str) -> bool {
        self.paths.is_empty()
            || self
                .paths
                .iter()
                .any(|own| path == own || (own.len() > 1 && own.ends_with('/') && path.starts_with(own)))
    }
}

pub fn plain_text(status: StatusCode, text: impl Into<Bytes>) -> HttpResponse {
    with_type("text/plain; charset=utf-8", status, text)
}

pub fn with_type(content_type: &'static str, status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Takes the next chunk only when the client has nearly received the previous one.
pub fn in_chunks(
    content_type: &'static str,
    chunks: impl Iterator<Item = String> + Send + 'static,
) -> HttpResponse {
    let frames = stream::iter(chunks.map(|chunk| Ok(Frame::data(Bytes::from(chunk)))));
    with_type(content_type, StatusCode::OK, "").map(|_| StreamBody::new(frames).boxed_unsync())
}
