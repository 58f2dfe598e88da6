//! The web console, metrics and client telemetry.

mod api;
mod metrics;
mod pages;
mod telemetry;
