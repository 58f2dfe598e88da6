//! Signals for commands that transfer records and must report how far they got.

use super::stop_signals::{StopSignals, on_interrupt};
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// The time that a write has to complete after a signal.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The default never sees a signal. It is for commands that the console runs within a broker.
#[derive(Default)]
pub(crate) struct Interruption {
    signals: Option<StopSignals>,
    is_received: bool,
}

impl Interruption {
    pub fn listen() -> io::Result<Interruption> {
        // For a repeated signal, which ends the process at once.
        on_interrupt("only some records were transferred; running the command again can duplicate them");
        Ok(Interruption { signals: Some(StopSignals::listen()?), is_received: false })
    }

    pub(crate) fn is_received(&self) -> bool {
        self.is_received
    }

    /// Runs `work`, and cancels it at a signal.
    pub async fn cancel<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let Some(signals) = &mut self.signals else { return Some(work.await) };
        if !self.is_received {
            tokio::select! {
                biased;
                () = signals.received() => self.is_received = true,
                outcome = work => return Some(outcome),
            }
        }
        None
    }

    /// Runs `work`, and cancels it only after a grace period, because its effect is unknown then.
    pub async fn finish<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        match self.cancel(&mut work).await {
            None => timeout(GRACE_PERIOD, work).await.ok(),
            outcome => outcome,
        }
    }
}
