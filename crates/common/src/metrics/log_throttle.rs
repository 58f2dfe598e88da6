//! Rate limits of warnings, so that neither many faulty clients nor a lasting fault flood the log.

use std::fmt::Display;
use std::time::Duration;

use storage::sync::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::types::Mono;

const WINDOW: Duration = Duration::from_secs(10);
const LINES: u32 = 10;
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// Limits one warning to a line per minute. Its owner logs it, so that the line keeps its module and fields.
#[derive(Debug, Default)]
pub struct RepeatedWarning {
    logged_at: Option<Mono>,
}

impl RepeatedWarning {
    /// Whether to log this occurrence.
    pub fn admit(&mut self, now: Mono) -> bool {
        let is_due = self.logged_at.is_none_or(|time| now.since(time) >= REPEAT_INTERVAL);
        if is_due {
            self.logged_at = Some(now);
        }
        is_due
    }
}

/// Logs up to [`LINES`] warnings per [`WINDOW`] and counts the others.
#[derive(Debug, Default)]
pub struct LogThrottle {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    since: Option<Instant>,
    logged: u32,
    suppressed: u32,
}

impl LogThrottle {
    pub fn warn(&self, line: impl Display) {
        let Some(suppressed) = self.state.lock().admit(Instant::now()) else {
            return;
        };
        if suppressed > 0 {
            warn!("suppressed {suppressed} connection warnings");
        }
        warn!("{line}");
    }
}

impl State {
    /// `None` if the line is suppressed; else the number of lines that were suppressed in the last window.
    fn admit(&mut self, now: Instant) -> Option<u32> {
        let mut suppressed = 0;
        if self.since.is_none_or(|since| now.duration_since(since) >= WINDOW) {
            suppressed = self.suppressed;
            *self = State { since: Some(now), logged: 0, suppressed: 0 };
        }
        if self.logged == LINES {
            self.suppressed += 1;
            return None;
        }
        self.logged += 1;
        Some(suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_fault_is_logged_once_a_minute() {
        let mut warning = RepeatedWarning::default();
        let logged =
            (0..150).filter(|second| warning.admit(Mono::default().plus(Duration::from_secs(*second))));
        assert_eq!(Vec::from_iter(logged), [0, 60, 120]);
    }

    #[test]
    fn each_window_logs_the_number_of_suppressed_lines() {
        let start = Instant::now();
        let mut state = State::default();
        let logged = (0..100).filter(|_| state.admit(start).is_some()).count();
        assert_eq!(logged, LINES as usize);
        assert_eq!(state.admit(start + WINDOW), Some(100 - LINES));
        assert_eq!(state.admit(start + WINDOW), Some(0));
    }
}
