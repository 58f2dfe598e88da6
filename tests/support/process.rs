//! Programs under a time limit.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Output and exit status of a program.
#[derive(Debug)]
pub struct Output {
    pub command: String,
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

impl Output {
    /// Returns stdout; the program must have succeeded.
    #[track_caller]
    pub fn ok(self) -> String {
        assert!(self.status.success(), "{self}");
        self.out
    }

    /// Returns stdout and stderr; the program must have failed.
    #[track_caller]
    pub fn failed(self) -> String {
        assert!(!self.status.success(), "expected a failure: {self}");
        self.out + &self.err
    }
}

impl std::fmt::Display for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Output { command, status, out, err } = self;
        write!(f, "{command}: {status}\n--- out\n{out}\n--- err\n{err}")
    }
}

/// Runs `command` with `stdin` until it ends. Kills it with all its children after `limit`.
pub fn run(command: &mut Command, stdin: &[u8], limit: Duration) -> Output {
    let name = format!("{command:?}");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut input = child.stdin.take().unwrap();
    let bytes = stdin.to_vec();
    // The program may end without reading all its input.
    let fed = std::thread::spawn(move || drop(input.write_all(&bytes)));
    let out = read(child.stdout.take().unwrap());
    let err = read(child.stderr.take().unwrap());
    let status = wait(&mut child, limit);
    let out = out.join().unwrap();
    let err = err.join().unwrap();
    fed.join().unwrap();
    let status =
        status.unwrap_or_else(|| panic!("{name} took over {limit:?}\n--- out\n{out}\n--- err\n{err}"));
    Output { command: name, status, out, err }
}

/// Returns the exit status, or `None` if the child had to be killed.
fn wait(child: &mut Child, limit: Duration) -> Option<ExitStatus> {
    let ended = poll(limit, || child.try_wait().unwrap());
    if ended.is_none() {
        let group = Pid::from_child(child);
        // The child may have ended just now.
        let _ = kill_process_group(group, Signal::KILL);
        child.wait().unwrap();
    }
    ended.filter(|status| status.signal() != Some(Signal::KILL.as_raw()))
}

/// A program that runs beside the test. It is killed with all its children when dropped.
pub struct Running {
    child: Child,
    said: PathBuf,
}

impl Running {
    /// Starts `command` with its output in the file `said`.
    pub fn start(command: &mut Command, said: &Path) -> Running {
        let file = File::create(said).unwrap();
        command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file).process_group(0);
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Running { child, said: said.to_owned() }
    }

    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.said).unwrap()).into_owned()
    }

    pub fn ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Sends SIGTERM and waits for the program to end.
    #[track_caller]
    pub fn terminate(&mut self, limit: Duration) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        wait_until("the program ends after SIGTERM", limit, || self.ended());
    }

    /// Sends SIGINT to the program and its children, as Ctrl-C does, and waits for it to end.
    #[track_caller]
    pub fn interrupt(&mut self, limit: Duration) {
        kill_process_group(Pid::from_child(&self.child), Signal::INT).unwrap();
        wait_until("the program ends after SIGINT", limit, || self.ended());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.said.display(), self.said());
        }
    }
}

fn read(mut from: impl Read + Send + 'static) -> JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = vec![];
        from.read_to_end(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Waits until `condition` holds. Fails the test with `what` after `limit`.
#[track_caller]
pub fn wait_until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let held = poll(limit, || condition().then_some(()));
    assert!(held.is_some(), "not within {limit:?}: {what}");
}

/// Error codes while a coordinator starts or loads.
pub const NOT_YET: [i16; 3] = [14, 15, 16];

/// Repeats a request until its coordinator has started. `code` returns the error code of a response.
#[track_caller]
pub fn coordinated<T>(mut ask: impl FnMut() -> T, code: impl Fn(&T) -> i16) -> T {
    let response = poll(Duration::from_millis(60_000), || {
        Some(ask()).filter(|response| !NOT_YET.contains(&code(response)))
    });
    response.expect("a coordinator")
}

/// Repeats `ask` until it returns a value or `limit` has passed.
pub fn poll<T>(limit: Duration, mut ask: impl FnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        let asked = Instant::now();
        let answer = ask();
        if answer.is_some() || started.elapsed() >= limit {
            return answer;
        }
        // During a long wait, a costly probe backs off: it would take CPU time from the work that it waits for.
        let backoff = (3 * asked.elapsed()).min(started.elapsed() / 8);
        std::thread::sleep(backoff.clamp(Duration::from_millis(10), Duration::from_secs(2)));
    }
}
