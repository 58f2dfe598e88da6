//! Exponential backoff. It begins short, because most failures are changes of leadership.

use std::time::Duration;
use tokio::time::Instant;

const MIN_BACKOFF: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    last: Duration,
    until: Option<Instant>,
}

impl Backoff {
    /// Begins a backoff. Each failure in a row doubles it, up to `max`.
    pub fn failed(&mut self, max: Duration) {
        self.last = (self.last * 2).max(MIN_BACKOFF).min(max);
        self.until = Some(Instant::now() + self.last);
    }

    pub fn succeeded(&mut self) {
        *self = Backoff::default();
    }

    /// The end of the backoff. `None` if it is over.
    pub fn until(&self) -> Option<Instant> {
        self.until.filter(|until| *until > Instant::now())
    }
}
