//! The progress of a long operation: one line on a terminal, otherwise a line every ten seconds.

use super::layout::one_line;
use super::output::{bytes, stderr, tell, visible};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;
use tokio::time::Instant;

const LINE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Progress {
    begun: Instant,
    /// The bytes that were left at first.
    first: Option<u64>,
    shown: Option<Instant>,
    is_terminal: bool,
}

impl Progress {
    /// Prints a hint for the user of a terminal.
    pub fn begin(hint: &str) -> io::Result<Progress> {
        let progress = Progress::without_hint();
        if progress.is_terminal {
            tell(hint)?;
        }
        Ok(progress)
    }

    pub(crate) fn without_hint() -> Progress {
        Progress { begun: Instant::now(), first: None, shown: None, is_terminal: io::stderr().is_terminal() }
    }

    pub fn show(&mut self, what: &str, left: u64) -> io::Result<()> {
        let first = *self.first.get_or_insert(left);
        self.show_line(&format!("{what}, {}", estimate(first, left, self.begun.elapsed())))
    }

    pub(crate) fn show_line(&mut self, line: &str) -> io::Result<()> {
        let line = &visible(line);
        if self.is_terminal {
            write!(stderr(), "\r\x1b[K{}", one_line(line, stderr().width()))?;
            return stderr().flush();
        }
        if self.shown.is_none_or(|shown| shown.elapsed() >= LINE_INTERVAL) {
            self.shown = Some(Instant::now());
            writeln!(stderr(), "{line}")?;
        }
        Ok(())
    }

    /// Removes the line from the terminal.
    pub fn end(self) -> io::Result<()> {
        if self.is_terminal { write!(stderr(), "\r\x1b[K") } else { Ok(()) }
    }
}

/// The bytes left, the rate and the time.
fn estimate(first: u64, left: u64, elapsed: Duration) -> String {
    let rate = first.saturating_sub(left) as f64 / elapsed.as_secs_f64().max(0.001);
    if rate >= 1.0 {
        format!("{} left, {}/s, {:.0} s", bytes(left), bytes(rate as u64), left as f64 / rate)
    } else {
        format!("{} left", bytes(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_bytes_rate_and_time() {
        let second = Duration::from_secs(1);
        assert_eq!(estimate(3_000_000, 2_000_000, second), "2.0 MB left, 1.0 MB/s, 2 s");
        assert_eq!(estimate(5, 5, second), "5 bytes left");
        assert_eq!(
            (bytes(0), bytes(1_500), bytes(250_000_000)),
            ("0 bytes".into(), "1.5 KB".into(), "250 MB".into())
        );
    }
}
