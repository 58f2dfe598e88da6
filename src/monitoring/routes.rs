//! The HTTP routes for Prometheus and health checks.

use super::Monitoring;
use super::names::NamingRules;
use super::page::Page;
use crate::http::{HttpResponse, HttpRoutes, in_chunks, plain_text, query_parameter, with_type};
use hyper::StatusCode;
use std::future::ready;

/// Prometheus refuses pages without a known type.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

impl Monitoring {
    pub(super) fn add_routes(&self, routes: &mut HttpRoutes) {
        let monitoring = self.clone();
        routes.get("/metrics", move |request| {
            ready(metrics(&monitoring, request.uri().query().unwrap_or_default()))
        });
        let monitoring = self.clone();
        routes.get("/health/live", move |_| {
            let monitoring = monitoring.clone();
            async move { health(monitoring.live().await) }
        });
        let monitoring = self.clone();
        routes.get("/health/ready", move |_| ready(health(monitoring.ready())));
    }
}

/// Ignores unknown parameters, as scrapers add their own.
fn metrics(monitoring: &Monitoring, query: &str) -> HttpResponse {
    let wanted = query_parameter(query, "names");
    match wanted.as_deref().map_or(Some(NamingRules::default()), NamingRules::parse) {
        Some(names) => send(monitoring.metrics(names)),
        None => {
            plain_text(StatusCode::BAD_REQUEST, "invalid names parameter: use strimzi, confluent or jmx\n")
        }
    }
}

/// A page of one chunk has a `Content-Length`.
fn send(mut page: Page) -> HttpResponse {
    let first = page.next().unwrap_or_default();
    if page.is_finished() {
        with_type(METRICS, StatusCode::OK, first)
    } else {
        in_chunks(METRICS, std::iter::once(first).chain(page))
    }
}

fn health(outcome: Result<(), &'static str>) -> HttpResponse {
    match outcome {
        Ok(()) => plain_text(StatusCode::OK, "ok\n"),
        Err(reason) => plain_text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}
