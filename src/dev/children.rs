//! Child processes and their pipes.

use rustix::process::{Pid, Signal, getpid, getppid, kill_process, set_parent_process_death_signal};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::thread::{self, JoinHandle};
use tokio::signal::unix::{self, SignalKind};

/// Longer lines are split.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// A process that does not outlive this one. Dropping it kills it.
pub struct TiedChild {
    pub child: Child,
    exits: unix::Signal,
}

impl TiedChild {
    /// The kernel sends `farewell` to the child if this process is killed.
    pub fn spawn(command: &mut Command, farewell: Signal) -> io::Result<TiedChild> {
        let exits = unix::signal(SignalKind::child())?;
        let parent = getpid();
        let tie = move || {
            set_parent_process_death_signal(Some(farewell))?;
            // The parent may have ended before that call.
            if getppid() == Some(parent) { Ok(()) } else { Err(io::Error::from(io::ErrorKind::BrokenPipe)) }
        };
        // SAFETY: the closure makes two system calls between fork and exec, and allocates nothing.
        unsafe { command.pre_exec(tie) };
        Ok(TiedChild { child: command.spawn()?, exits })
    }

    pub fn signal(&mut self, signal: Signal) {
        // The process id of a child that has been waited for may belong to another process.
        if let Ok(None) = self.child.try_wait() {
            let _ = kill_process(Pid::from_child(&self.child), signal);
        }
    }

    pub async fn exit(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            self.exits.recv().await;
        }
    }
}

impl Drop for TiedChild {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

/// Reads `input` to its end on a new thread. `each` gets the lines without their line feeds.
#[expect(clippy::disallowed_methods, reason = "`drave dev` is not simulated")]
pub fn for_each_line(
    input: impl Read + Send + 'static,
    mut each: impl FnMut(String) + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name("lines".into()).spawn(move || {
        let mut input = BufReader::new(input);
        let mut line = vec![];
        while input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).is_ok_and(|len| len > 0) {
            each(String::from_utf8_lossy(&line).trim_end().to_owned());
            line.clear();
        }
    })
}
