//! A measured process.

use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io::{Read, Seek};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Longer than any broker takes to start or stop, and any client for its work.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Finds a program in `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}

pub fn is_root() -> bool {
    // SAFETY: a system call without arguments or effects.
    unsafe { libc::geteuid() == 0 }
}

/// Runs `command`, which must succeed; returns its output.
pub fn said_by(command: &mut Command, input: Stdio) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let mut said = tempfile::tempfile()?;
    ending_with_us(command).stdin(input).stdout(said.try_clone()?).stderr(said.try_clone()?);
    let mut child = command.spawn().with_context(|| format!("{program} cannot be run"))?;
    let deadline = Instant::now() + TIMEOUT;
    let status = loop {
        match child.try_wait()? {
            Some(status) => break Some(status),
            None if Instant::now() > deadline => break None,
            None => std::thread::sleep(Duration::from_millis(1)),
        }
    };
    if status.is_none() {
        child.kill()?;
        child.wait()?;
    }
    let mut text = String::new();
    said.rewind()?;
    said.read_to_string(&mut text)?;
    let status = status.with_context(|| format!("{program} does not end: {text}"))?;
    ensure!(status.success(), "{program} ended with {status}: {text}");
    Ok(text)
}

/// Kills the started process when this one ends, however it ends. The kernel ties it to the calling thread,
/// which must live as long as this process.
pub fn ending_with_us(command: &mut Command) -> &mut Command {
    let own = std::process::id();
    // SAFETY: the closure makes two system calls between fork and exec, and allocates nothing.
    unsafe { command.pre_exec(move || end_with(own)) }
}

/// Makes the kernel kill the calling process when the thread that started it ends. Fails if `parent` has ended already.
fn end_with(parent: u32) -> std::io::Result<()> {
    // SAFETY: a system call that affects only the calling process.
    if unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) } != 0 {
        return Err(std::io::Error::last_os_error());
    }
    // The parent may have ended before the call.
    if std::os::unix::process::parent_id() != parent {
        return Err(std::io::ErrorKind::NotFound.into());
    }
    Ok(())
}

pub struct Process {
    pub pid: u32,
    pub spawned: Instant,
    child: Child,
}

impl Process {
    /// Starts `command` with its output in the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Process> {
        let log = File::options().create(true).append(true).open(log)?;
        let command = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let spawned = Instant::now();
        let child = ending_with_us(command)
            .spawn()
            .with_context(|| format!("{} cannot be run", command.get_program().to_string_lossy()))?;
        Ok(Process { pid: child.id(), spawned, child })
    }

    /// Stops or kills the process, and waits for its end.
    pub fn end(&mut self, killed: bool) -> Result<()> {
        let signal = if killed { libc::SIGKILL } else { libc::SIGTERM };
        // SAFETY: the child has not been waited for, so its process id is still valid.
        unsafe { libc::kill(self.pid as libc::pid_t, signal) };
        let deadline = Instant::now() + TIMEOUT;
        while self.child.try_wait()?.is_none() {
            ensure!(Instant::now() < deadline, "process {} does not stop", self.pid);
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Kills the process without waiting for its end, which a busy disk delays.
    pub fn send_kill(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
    }

    /// Waits until `address` accepts connections.
    pub fn await_listener(&mut self, address: &str) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait()? {
                anyhow::bail!("the process ended with {status}");
            }
            if TcpStream::connect(address).is_ok() {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "nothing listens on {address} after {TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.send_kill();
        let _ = self.child.wait();
    }
}
