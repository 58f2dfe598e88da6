//! SIGINT and SIGTERM. They end a command with a message, unless it listens for them to stop in an orderly way.

#![expect(clippy::disallowed_methods, reason = "simulated commands receive no signals")]

use super::output::{fitted_message, stderr};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::{emulate_default_handler, exit};
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;
use std::{process, thread};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

/// Signals within this time count as one: `timeout` signals both its child and the process group.
const REPEAT_TIME: Duration = Duration::from_secs(1);
/// The longest wait for standard error, which may be a full pipe.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait for a new refresh token, without which the person would have to sign in again.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_ADVICE: &str =
    "the command did not finish. Changes made so far remain in effect; run it again to continue";

static COMMAND_LISTENS: AtomicBool = AtomicBool::new(false);
static ADVICE: Mutex<Option<String>> = Mutex::new(None);

pub(crate) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// From now on, only a repeated signal ends the process.
    pub fn listen() -> io::Result<StopSignals> {
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        COMMAND_LISTENS.store(true, Ordering::SeqCst);
        Ok(StopSignals { terminate, interrupt })
    }

    pub async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Sets the message for an interrupt from now on: the work that is done, and how to continue.
pub(crate) fn on_interrupt(advice: &str) {
    replace_advice(Some(advice.to_owned()));
}

/// Uses another message while `action` runs.
pub(crate) fn with_advice<T>(advice: &str, action: impl FnOnce() -> T) -> T {
    let before = replace_advice(Some(advice.to_owned()));
    let outcome = action();
    replace_advice(before);
    outcome
}

fn replace_advice(advice: Option<String>) -> Option<String> {
    std::mem::replace(&mut ADVICE.lock().unwrap_or_else(PoisonError::into_inner), advice)
}

/// Handles the signals in a separate thread, because the command may be blocked on a pipe or a prompt.
pub(crate) fn report_interrupts() -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let watch = move || {
        let mut first = None;
        for signal in signals.forever() {
            let is_repeated = first.get_or_insert_with(Instant::now).elapsed() >= REPEAT_TIME;
            if is_repeated || !COMMAND_LISTENS.load(Ordering::SeqCst) {
                end_process(signal);
            }
        }
    };
    thread::Builder::new().name("signals".into()).spawn(watch).map(drop)
}

fn end_process(signal: i32) -> ! {
    let line = format!("drave: interrupted: {}\n", replace_advice(None).as_deref().unwrap_or(DEFAULT_ADVICE));
    let line = fitted_message(&line);
    let (written, wait) = mpsc::channel();
    let _ = thread::Builder::new().spawn(move || written.send(stderr().write_all(line.as_bytes())));
    let _ = wait.recv_timeout(MESSAGE_TIMEOUT);
    // The command may be blocked on a pipe, and never store the provider's response.
    let (stored, wait) = mpsc::channel();
    let _ = thread::Builder::new().spawn(move || {
        transport::oauth::finish_rotation_blocking();
        stored.send(())
    });
    let _ = wait.recv_timeout(ROTATION_TIMEOUT);
    // A shell stops its script only if the signal itself ends the process. It cannot end PID 1 of a container.
    if process::id() != 1 {
        let _ = emulate_default_handler(signal);
    }
    exit(128 + signal)
}
