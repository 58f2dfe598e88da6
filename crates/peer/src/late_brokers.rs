//! Brokers whose heartbeats are late. They may have failed, and will then be fenced soon.
//!
//! The active controller detects them, and names them to all brokers in its responses to heartbeats. If a response of
//! the controller is late, its own broker counts as late. Clients that ask for a leader meanwhile get the next one.

use common::types::BrokerId;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long brokers count as late without any news. After that, this broker may be the one that is cut off.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The brokers that are late now, as far as this node knows. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LateBrokers(watch::Sender<(Vec<BrokerId>, Option<Instant>)>);

impl LateBrokers {
    pub fn get(&self) -> Vec<BrokerId> {
        let (late, since) = &*self.0.borrow();
        if since.is_some_and(|since| since.elapsed() < MAX_AGE) { late.clone() } else { vec![] }
    }

    pub(super) fn set(&self, late: Vec<BrokerId>) {
        self.0.send_if_modified(|(known, since)| {
            let is_changed = *known != late;
            if is_changed {
                (*known, *since) = (late, Some(Instant::now()));
            }
            is_changed
        });
    }

    /// Waits for the next change after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut late = self.0.subscribe();
        async move {
            if late.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker without a connection to the controller gets no news.
    #[tokio::test(start_paused = true)]
    async fn brokers_are_late_for_a_second_at_most() {
        let late = LateBrokers::default();
        late.set(vec![BrokerId(1)]);
        tokio::time::advance(MAX_AGE / 2).await;
        late.set(vec![BrokerId(1)]);
        assert_eq!(late.get(), [BrokerId(1)]);
        tokio::time::advance(MAX_AGE / 2).await;
        assert!(late.get().is_empty());
        late.set(vec![]);
        late.set(vec![BrokerId(1)]);
        assert_eq!(late.get(), [BrokerId(1)], "it is late again");
    }
}
