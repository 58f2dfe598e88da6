//! The errors of the last attempts to reach controllers. A node that waits for one logs them.

use super::peer_client::PeerUnreachable;
use config::HostPort;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// An address without an attempt for this time is no longer in use.
const LIFETIME: Duration = Duration::from_secs(10);

/// The errors and their times, by address. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct LastAttempts(Arc<Mutex<BTreeMap<String, (PeerUnreachable, Instant)>>>);

impl LastAttempts {
    pub fn note(&self, at: &HostPort, error: Option<&PeerUnreachable>) {
        let mut failed = self.0.lock();
        failed.retain(|_, (_, time)| time.elapsed() < LIFETIME);
        match error {
            Some(error) => _ = failed.insert(at.to_string(), (error.clone(), Instant::now())),
            None if failed.is_empty() => {}
            None => _ = failed.remove(&at.to_string()),
        }
    }

    /// The end of a log line. Empty if all attempts have succeeded.
    pub fn errors(&self) -> String {
        let failed = self.0.lock();
        let recent = failed.values().filter(|(_, time)| time.elapsed() < LIFETIME);
        recent.map(|(error, _)| format!("; {error}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_error_lasts_until_the_next_attempt_or_until_the_address_is_out_of_use() {
        let attempts = LastAttempts::default();
        let note = |port, reason: Option<&str>| {
            let at = HostPort { host: "h".into(), port };
            let error = |reason: &str| PeerUnreachable::unsent(&at, reason);
            attempts.note(&at, reason.map(error).as_ref());
            attempts.errors()
        };
        note(1, Some("refused"));
        note(2, Some("refused"));
        assert_eq!(
            note(1, Some("expired")),
            "; h:1 cannot be reached: expired; h:2 cannot be reached: refused"
        );
        assert_eq!(note(1, None), "; h:2 cannot be reached: refused");
        tokio::time::advance(LIFETIME).await;
        assert_eq!(attempts.errors(), "");
    }
}
