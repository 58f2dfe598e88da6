//! Brings this broker's metadata up to date with the controller, once for all requests that wait for it.

use common::types::{ErrorCode, Mono};
use metadata::Metadata;
use metadata::controller::CreateTopics;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::sleep;

/// Between two refreshes for unknown topics: clients may go on sending to a deleted topic for long.
pub const UNKNOWN_TOPIC_INTERVAL: Duration = Duration::from_millis(10);

/// Shares refreshes between requests.
#[derive(Debug)]
pub struct MetadataWait {
    /// The shortest time between two requests to the controller.
    interval: Duration,
    /// When the last successful refresh began. Locked during a refresh, so that one is enough for all waiting requests.
    refreshed: Mutex<Option<Mono>>,
}

impl MetadataWait {
    pub fn new(interval: Duration) -> MetadataWait {
        MetadataWait { interval, refreshed: Mutex::default() }
    }

    /// Runs `refresh`, unless a refresh that began after `then` has succeeded.
    pub async fn refresh_since(
        &self,
        then: Mono,
        now: impl Fn() -> Mono,
        refresh: impl Future<Output = Result<(), ErrorCode>>,
    ) -> Result<(), ErrorCode> {
        let mut refreshed = self.refreshed.lock().await;
        if let Some(last) = *refreshed {
            if last > then {
                return Ok(());
            }
            sleep(self.interval.saturating_sub(now().since(last))).await;
        }
        let begun = now();
        refresh.await?;
        *refreshed = Some(begun);
        Ok(())
    }
}

/// A command that changes nothing.
pub const NO_TOPICS: CreateTopics = CreateTopics { topics: vec![], validate_only: true, requester: None };

/// Waits until this broker's image has everything that the controller has decided so far. Creating no topics changes
/// nothing, and its response arrives after the image that it was decided on.
pub async fn catch_up(metadata: &Metadata) -> Result<(), ErrorCode> {
    let caught_up = metadata.submit(NO_TOPICS).await;
    caught_up.map(|_| ()).inspect_err(
        |code| tracing::debug!(%code, "metadata refresh failed: no response from the controller"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::seam::Clock;
    use futures_util::future::{join_all, ready};
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn waiting_requests_share_one_refresh() {
        let wait = MetadataWait::new(UNKNOWN_TOPIC_INTERVAL);
        let clock = Clock::start();
        let refreshes = Cell::new(0);
        let refresh = || async {
            refreshes.set(refreshes.get() + 1);
            sleep(Duration::from_millis(5)).await;
            Ok(())
        };
        let request = || wait.refresh_since(clock.mono(), || clock.mono(), refresh());
        join_all((0..100).map(|_| request())).await;
        assert_eq!(refreshes.get(), 2, "the first refresh may have begun before the other requests arrived");
    }

    #[tokio::test(start_paused = true)]
    async fn refreshes_are_rate_limited() {
        let wait = MetadataWait::new(UNKNOWN_TOPIC_INTERVAL);
        let clock = Clock::start();
        let begun = clock.mono();
        for _ in 0..=20 {
            wait.refresh_since(clock.mono(), || clock.mono(), ready(Ok(()))).await.unwrap();
        }
        assert_eq!(clock.mono().since(begun), UNKNOWN_TOPIC_INTERVAL * 20);
    }
}
