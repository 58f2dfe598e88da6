//! Programs under a time limit.

pub use common::testing::hang_limit;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::fs::File;
use std::io::{Read, Write};
use std::ops::{Deref, DerefMut};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The variables that every process inherits. Others, such as `RUST_LOG`, would change what a test observes.
const INHERITED: &[&str] =
    &["DRAVE_TEST_TIMEOUT_SCALE", "LLVM_PROFILE_FILE", "PATH", "RUST_BACKTRACE", "TMPDIR"];
/// The beginnings of the names of further variables for other programs than `drave`. Compilers, package managers and
/// Docker need them to find their installation and their registries.
const TOOL_SETTINGS: &[&str] = &[
    "CARGO",
    "CURL_CA_",
    "DOCKER_",
    "DRAVE_KAFKA_HOME",
    "GIT_",
    "GOCACHE",
    "GOPATH",
    "GOROOT",
    "HOME",
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "JAVA_HOME",
    "LD_LIBRARY_PATH",
    "NO_PROXY",
    "PIP_",
    "PYENV_",
    "REQUESTS_CA_",
    "RUSTUP_",
    "SSL_CERT_",
    "XDG_RUNTIME_DIR",
];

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

/// Fails the test unless these programs are installed. For programs that a script runs: it may hide the reason.
#[track_caller]
pub fn require(programs: &[&str]) {
    let path = std::env::var_os("PATH").unwrap_or_default();
    for program in programs {
        let is_installed = std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
        assert!(is_installed, "this test needs {program}, which is not on the PATH");
    }
}

/// A child process. It is killed with all its children when this is dropped, or when the test's process ends.
pub struct Process {
    child: Child,
    /// Leads the process group, and kills it at the end of its input. That also works after a SIGKILL of the test.
    watchdog: Child,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Process {
        let mut watchdog = Command::new("/bin/sh");
        watchdog.args(["-c", "trap '' HUP INT TERM; read -r end; kill -s KILL 0"]).process_group(0);
        let watchdog =
            watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        clean_environment(command);
        // All nodes would compete for the default port. An `--override` takes precedence.
        command.env("KAFKA_DRAVE_HTTP_LISTENERS", "");
        let child = command.process_group(watchdog.id() as i32).spawn().unwrap_or_else(|error| {
            panic!("this test needs {}, which cannot be run: {error}", command.get_program().display())
        });
        Process { child, watchdog }
    }

    fn signal_group(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.watchdog), signal).unwrap();
    }
}

/// Keeps the variables that the test has set for `command`.
fn clean_environment(command: &mut Command) {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let is_tool = !program.to_string_lossy().starts_with("drave");
    for (name, _) in std::env::vars_os() {
        // The variables for proxies also exist in lower case.
        let text = name.to_string_lossy().to_uppercase();
        let is_kept = INHERITED.contains(&&*text)
            || is_tool && TOOL_SETTINGS.iter().any(|beginning| text.starts_with(beginning))
            || command.get_envs().any(|(own, _)| own == name);
        if !is_kept {
            command.env_remove(name);
        }
    }
}

/// Lets the program receive the signals that it would ignore if the tests run under `nohup` or in the background.
pub fn reset_signals(command: &mut Command) -> &mut Command {
    let reset = || {
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM] {
            // SAFETY: the default action runs no code of this process.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        Ok(())
    };
    // SAFETY: `signal` is async-signal-safe.
    unsafe { command.pre_exec(reset) }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal_group(Signal::KILL);
        let _ = self.child.wait();
        let _ = self.watchdog.wait();
    }
}

/// Runs `command` with `stdin` until it ends.
pub fn run(command: &mut Command, stdin: &[u8]) -> Output {
    run_within(hang_limit(), command, stdin)
}

/// Like [`run`], for a build, or a client that works throughout a test.
pub fn run_long(command: &mut Command, stdin: &[u8]) -> Output {
    run_within(12 * hang_limit(), command, stdin)
}

fn run_within(limit: Duration, command: &mut Command, stdin: &[u8]) -> Output {
    let name = format!("{command:?}");
    let mut child =
        Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut input = child.stdin.take().unwrap();
    let bytes = stdin.to_vec();
    // The program may end without reading all its input.
    let fed = std::thread::spawn(move || drop(input.write_all(&bytes)));
    let out = read(child.stdout.take().unwrap());
    let err = read(child.stderr.take().unwrap());
    let status = poll_within(limit, || child.try_wait().unwrap());
    drop(child);
    let out = out.join().unwrap();
    let err = err.join().unwrap();
    fed.join().unwrap();
    let status =
        status.unwrap_or_else(|| panic!("{name} took over {limit:?}\n--- out\n{out}\n--- err\n{err}"));
    let output = Output { command: name, status, out, err };
    assert!(status.signal() != Some(Signal::KILL.as_raw()), "{output}");
    output
}

/// A program that runs beside the test. It is killed with all its children when dropped.
pub struct Running {
    child: Process,
    said: PathBuf,
}

impl Running {
    /// Starts `command` with its output in the file `said`.
    pub fn start(command: &mut Command, said: &Path) -> Running {
        let file = File::create(said).unwrap();
        command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file);
        Running { child: Process::spawn(reset_signals(command)), said: said.to_owned() }
    }

    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.said).unwrap()).into_owned()
    }

    pub fn ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Sends SIGTERM and waits for the program to end.
    #[track_caller]
    pub fn terminate(&mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        wait_until("the program ends after SIGTERM", || self.ended());
    }

    /// Sends SIGINT to the program and its children, as Ctrl-C does.
    pub fn begin_interrupt(&mut self) {
        self.child.signal_group(Signal::INT);
    }

    /// Also waits for the program to end.
    #[track_caller]
    pub fn interrupt(&mut self) {
        self.begin_interrupt();
        wait_until("the program ends after SIGINT", || self.ended());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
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

/// Waits until `condition` holds. Fails the test with `what` after the hang limit.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let held = poll(|| condition().then_some(()));
    assert!(held.is_some(), "not within {:?}: {what}", hang_limit());
}

/// Error codes while a coordinator starts or loads.
pub const NOT_YET: [i16; 3] = [14, 15, 16];

/// Repeats a request until its coordinator has started. `code` returns the error code of a response.
#[track_caller]
pub fn coordinated<T>(mut ask: impl FnMut() -> T, code: impl Fn(&T) -> i16) -> T {
    let response = poll(|| Some(ask()).filter(|response| !NOT_YET.contains(&code(response))));
    response.expect("a coordinator")
}

/// Repeats `ask` until it returns a value or the hang limit has passed.
pub fn poll<T>(ask: impl FnMut() -> Option<T>) -> Option<T> {
    poll_within(hang_limit(), ask)
}

fn poll_within<T>(limit: Duration, mut ask: impl FnMut() -> Option<T>) -> Option<T> {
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
