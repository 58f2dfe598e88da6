//! Signal handling. The handlers stay installed, so that a second signal does not interrupt a clean stop.

use rustix::process::{Signal as Number, WaitOptions, getpid, wait};
use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Each of these signals stops the node.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// The terminal was closed. `None` if the process was started with this signal ignored, as by `nohup`.
    hang_up: Option<Signal>,
}

impl Signals {
    pub fn new() -> io::Result<Signals> {
        // By default a write beyond `ulimit -f` kills the process. With a handler, the write fails instead.
        let _ = signal(SignalKind::from_raw(Number::XFSZ.as_raw()))?;
        let is_ignored =
            is_ignored(Number::HUP, &std::fs::read_to_string("/proc/self/status").unwrap_or_default());
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: (!is_ignored).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Returns the next signal to stop.
    pub async fn recv(&mut self) -> Number {
        let hang_up = async {
            match &mut self.hang_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => Number::TERM,
            _ = self.interrupt.recv() => Number::INT,
            _ = hang_up => Number::HUP,
        }
    }
}

/// The first process of a container inherits all orphans, such as those of health checks. Without this, each one that
/// has ended would count against the container's limit of processes. The caller cannot wait for children afterwards.
pub fn reap_orphans() {
    if !getpid().is_init() {
        return;
    }
    // SAFETY: the call installs no handler. The kernel then removes each child when it ends.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
    // These have ended while the start script was running.
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// Looks `signal` up in the text of `/proc/self/status`. Its mask has one bit for each signal, with signal 1 as the
/// lowest.
fn is_ignored(signal: Number, status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & 1 << (signal.as_raw() - 1) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_signal_is_detected() {
        let status =
            |mask: &str| format!("SigBlk:\t0000000000000001\nSigIgn:\t{mask}\nSigCgt:\t0000000000000001\n");
        assert!(is_ignored(Number::HUP, &status("0000000000001001")));
        assert!(!is_ignored(Number::HUP, &status("0000000000001000")));
        assert!(is_ignored(Number::PIPE, &status("0000000000001000")));
        assert!(!is_ignored(Number::HUP, ""));
    }
}
