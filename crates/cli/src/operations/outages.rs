//! Retries of requests to a service that moves to another broker.

use client::ClientError;
use common::retries::RetryBackoff;
use std::time::Duration;
use tokio::time::Instant;

/// Covers the time in which another broker takes over.
const OUTAGE_TIME: Duration = Duration::from_secs(30);

pub(crate) async fn retry_outages<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let begun = Instant::now();
    let backoff = RetryBackoff::new(Duration::from_millis(500));
    loop {
        match attempt().await {
            Err(error) if error.is_outage() && begun.elapsed() < OUTAGE_TIME => backoff.wait().await,
            outcome => return outcome,
        }
    }
}
