//! Network namespaces. A namespace applies to the calling thread, and to the threads and processes that it starts.

use super::process::{Process, is_root, on_path, said_by};
use crate::load::topics;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Within [`Zones`], this address leads to the same host as 127.0.0.1, but with the delay.
pub const FAR: &str = "127.9.0.2";
const SOURCE: &str = include_str!("../../with-latency.c");
const ROUND_TRIP_MS: &str = "20";
const TIMEOUT: Duration = Duration::from_secs(30);

/// Gives this run its own ports, if the machine permits it.
pub fn isolate_ports() -> Result<()> {
    if on_path("ip").is_some() && unshare() {
        said_by(Command::new("ip").args(["link", "set", "lo", "up"]), Stdio::null())?;
    }
    Ok(())
}

fn unshare() -> bool {
    // SAFETY: a system call without pointers, which affects only the calling thread.
    unsafe { libc::unshare(libc::CLONE_NEWNET) == 0 }
}

fn join(namespace: &File) -> Result<()> {
    // SAFETY: a system call on an open file, which affects only the calling thread.
    let has_joined = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) == 0 };
    ensure!(has_joined, "cannot enter a network namespace: {}", std::io::Error::last_os_error());
    Ok(())
}

/// Keeps the calling thread in the network of `with-latency.c` until it is dropped.
pub struct Zones {
    previous: File,
    _link: Process,
}

impl Zones {
    /// Reason why this machine cannot delay packets.
    pub fn lacks() -> Option<&'static str> {
        if !is_root() || !std::thread::spawn(unshare).join().unwrap_or(false) {
            Some("it takes root, to make a network namespace")
        } else if File::open("/dev/net/tun").is_err() {
            Some("it takes /dev/net/tun")
        } else if ["cc", "ip", "sysctl"].into_iter().any(|program| on_path(program).is_none()) {
            Some("it takes cc, ip and sysctl")
        } else {
            None
        }
    }

    pub fn enter(scratch: &Path) -> Result<Zones> {
        let dir = tempfile::tempdir_in(scratch)?;
        let [source, tool, log, ready] =
            ["with-latency.c", "with-latency", "log", "ready"].map(|name| dir.path().join(name));
        std::fs::write(&source, SOURCE)?;
        said_by(Command::new("cc").args(["-O2", "-o"]).arg(&tool).arg(source), Stdio::null())?;
        let arguments = [ROUND_TRIP_MS, "0", "sh", "-c", r#": >"$0"; exec sleep infinity"#];
        let link = Process::start(Command::new(tool).args(arguments).arg(&ready), &log)?;
        let deadline = Instant::now() + TIMEOUT;
        while !ready.exists() {
            ensure!(Instant::now() < deadline, "no delayed network: {}", std::fs::read_to_string(&log)?);
            topics::pause();
        }
        let previous = File::open("/proc/thread-self/ns/net")?;
        join(&File::open(format!("/proc/{}/ns/net", link.pid))?)?;
        Ok(Zones { previous, _link: link })
    }

    /// The round trip between the nodes: the shortest of several TCP handshakes, so that a busy machine does not
    /// lengthen it.
    pub fn round_trip() -> Result<Duration> {
        let listener = TcpListener::bind("0.0.0.0:0")?;
        let port = listener.local_addr()?.port();
        (0..5).try_fold(Duration::MAX, |shortest, _| {
            let begun = Instant::now();
            let _socket = TcpStream::connect((FAR, port)).context("the delayed network is down")?;
            Ok(shortest.min(begun.elapsed()))
        })
    }
}

impl Drop for Zones {
    fn drop(&mut self) {
        join(&self.previous).expect("a thread can return to its earlier namespace");
    }
}
