//! Forwards the metrics of clients to a receiver for OTLP over HTTP. They are sent again while the receiver is busy or
//! down: clients send the growth of their counters, so that a lost message would leave the counters too low for ever.

use crate::api::TelemetryReceiver;
use chrono::NaiveDateTime;
use common::seam::Clock;
use config::HttpAddress;
use hyper::body::Bytes;
use hyper::header::RETRY_AFTER;
use hyper::{Response, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use transport::http::{HttpClient, HttpError, HttpLimits};
use transport::wire::otlp::{self, PartialSuccess};

const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(10), max_response_bytes: 64 << 10 };
/// Between two attempts, unless the receiver names another time.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(30);
/// The longest time for which a receiver can stop the forwarding.
const LONGEST_RETRY_AFTER: Duration = Duration::from_secs(300);
/// The three formats of HTTP dates (RFC 9110, section 5.6.7).
const DATE_FORMATS: [&str; 3] = ["%a, %d %b %Y %T GMT", "%A, %d-%b-%y %T GMT", "%a %b %e %T %Y"];
/// The longest text of a receiver in the log, in characters.
const MAX_REASON: usize = 300;

/// The outcome of one attempt.
#[derive(Debug, PartialEq, Eq)]
enum Delivery {
    Accepted(Option<PartialSuccess>),
    /// Another attempt may succeed, after this time if the receiver names one.
    Busy {
        why: String,
        retry_after: Option<Duration>,
    },
    /// Another attempt would fail too.
    Refused(String),
}

/// Forwards metrics, and logs the first message of each kind.
struct Forwarder {
    to: Arc<HttpClient>,
    has_failed: bool,
    has_warned: bool,
}

pub fn client(receiver: &HttpAddress) -> Result<Arc<HttpClient>, HttpError> {
    HttpClient::new(&receiver.to_string(), None, LIMITS).map(Arc::new)
}

/// Runs until the broker ends. While the receiver is busy, up to a full queue of metrics waits; then the oldest are
/// lost.
pub async fn forward(mut metrics: TelemetryReceiver, to: Arc<HttpClient>) {
    let mut forwarder = Forwarder { to, has_failed: false, has_warned: false };
    while let Some(waiting) = metrics.recv().await {
        let mut backoff = FIRST_BACKOFF;
        while let Some(retry_after) = forwarder.attempt(&waiting.body).await {
            if metrics.is_full() {
                break;
            }
            sleep(retry_after.map_or(backoff, |time| time.max(FIRST_BACKOFF))).await;
            backoff = (2 * backoff).min(LONGEST_BACKOFF);
        }
    }
}

impl Forwarder {
    /// Sends the metrics once. `Some` if they have to be sent again, with the time that the receiver names.
    async fn attempt(&mut self, body: &Bytes) -> Option<Option<Duration>> {
        let delivery = match self.to.post("application/x-protobuf", body.clone()).await {
            Ok(response) => delivery(&response),
            // The status decides: a retry of accepted metrics would count them twice.
            Err(HttpError::Body { head, .. }) => delivery(&Response::from_parts(*head, Bytes::new())),
            Err(error) => Delivery::Busy { why: error.to_string(), retry_after: None },
        };
        match delivery {
            Delivery::Accepted(remark) => {
                self.accepted(remark);
                None
            }
            Delivery::Busy { why, retry_after } => {
                self.failed(&why, "retrying while buffer space remains");
                Some(retry_after)
            }
            Delivery::Refused(why) => {
                self.failed(&why, "the metrics are dropped");
                None
            }
        }
    }

    fn accepted(&mut self, remark: Option<PartialSuccess>) {
        if std::mem::take(&mut self.has_failed) {
            tracing::info!("resumed forwarding client metrics to {}", self.to);
        }
        if let Some(PartialSuccess { rejected, reason }) = remark.filter(|_| !self.has_warned) {
            self.has_warned = true;
            let to = &self.to;
            let reason = shortened(&reason);
            tracing::warn!(
                "{to} rejected {rejected} client metric data points: {reason}; further rejections are not \
                 logged"
            );
        }
    }

    fn failed(&mut self, why: &str, effect: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            let to = &self.to;
            tracing::warn!(
                "client metrics cannot be forwarded to {to}: {why}; {effect}; further failures are not \
                 logged"
            );
        }
    }
}

/// The meaning of a response in the specification of OTLP over HTTP.
fn delivery(response: &Response<Bytes>) -> Delivery {
    let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| retry_after(value.to_str().ok()?));
    let (status, body) = (response.status(), response.body());
    let is_busy = matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS
            | StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    );
    match status {
        _ if is_busy => Delivery::Busy { why: format!("status {status}"), retry_after },
        _ if status.is_success() => Delivery::Accepted(otlp::partial_success(body)),
        _ => Delivery::Refused(format!("status {status}, {}", shortened(&String::from_utf8_lossy(body)))),
    }
}

/// A number of seconds, or a date.
fn retry_after(text: &str) -> Option<Duration> {
    let seconds = text.trim().parse().map(Duration::from_secs);
    let date = || {
        let date =
            DATE_FORMATS.iter().find_map(|format| NaiveDateTime::parse_from_str(text.trim(), format).ok())?;
        let wait_ms = date.and_utc().timestamp_millis() - Clock::wall().unix_ms();
        Some(Duration::from_millis(wait_ms.max(0) as u64))
    };
    seconds.ok().or_else(date).map(|time| time.min(LONGEST_RETRY_AFTER))
}

/// The printable characters of a text that the receiver has sent.
fn shortened(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_REASON).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_names_the_time_of_the_next_attempt() {
        assert_eq!(retry_after(" 7 "), Some(Duration::from_secs(7)));
        assert_eq!(retry_after("999999999"), Some(LONGEST_RETRY_AFTER));
        for date in
            ["Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"]
        {
            assert_eq!(retry_after(date), Some(Duration::ZERO), "{date}");
        }
        assert_eq!(retry_after("Fri, 31 Dec 9999 23:59:59 GMT"), Some(LONGEST_RETRY_AFTER));
        assert_eq!(retry_after("soon"), None);
    }
}
