//! A broker of this build in a process of its own.

use super::lock::cache_dir;
use super::port::Port;
use super::process::{Process, hang_limit, poll, run, wait_until};
use rustix::fs::statvfs;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::Duration;
use tempfile::TempDir;

/// An ApiVersions request of version 0 with correlation id 1 and no client id.
const API_VERSIONS: &[u8] = &[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
/// Number of log lines that a failed test prints.
const MAX_LOG_LINES: usize = 200;
/// Free bytes for the nodes of all concurrent tests. The `/dev/shm` of a container has only 64 MiB.
const MIN_ROOM: u64 = 1 << 30;

/// A broker with a port and a directory of its own. Both remain over restarts until it is dropped.
pub struct Broker {
    dir: TempDir,
    executables: OnceLock<TempDir>,
    port: Port,
    args: Vec<String>,
    variables: Vec<(&'static str, String)>,
    /// Binary to run; may be another release.
    program: PathBuf,
    child: Option<Process>,
}

/// A temporary directory for a node. `drave status` reports a volume with less than 10% free space, which must not fail
/// the tests on a developer's crowded disk: another volume is used instead, if one has room. It may forbid the
/// execution of files.
pub fn data_dir() -> TempDir {
    let has_room = |dir: &&Path| {
        statvfs(*dir).is_ok_and(|it| it.f_bavail >= it.f_blocks / 8 && it.f_bavail * it.f_frsize >= MIN_ROOM)
    };
    let usual = std::env::temp_dir();
    let mut roomy = [&usual, cache_dir(), Path::new("/dev/shm")].into_iter().filter(has_room);
    roomy.find_map(|dir| tempfile::tempdir_in(dir).ok()).unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// A temporary directory whose files can be executed. `/tmp` and `/dev/shm` are often mounted with `noexec`.
pub fn program_dir() -> TempDir {
    tempfile::tempdir_in(cache_dir()).unwrap()
}

/// Binary of this build.
pub fn this_build() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_drave"))
}

impl Broker {
    /// Starts a broker with these keys. Returns once it is ready.
    pub fn start(overrides: &[(&str, &str)]) -> Broker {
        Broker::start_with_variables(overrides, &[])
    }

    /// Like [`Broker::start`]. The log has a line for each compaction.
    pub fn start_logging_compactions(overrides: &[(&str, &str)]) -> Broker {
        let filter = "info,openraft=off,drave_replication::partition::cleaner=debug";
        Broker::start_with_variables(overrides, &[("RUST_LOG", filter.into())])
    }

    fn start_with_variables(overrides: &[(&str, &str)], variables: &[(&'static str, String)]) -> Broker {
        let port = Port::reserve();
        let mut keys = vec![format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number())];
        keys.extend(overrides.iter().map(|(key, value)| format!("{key}={value}")));
        let mut broker = Broker::prepare(port, keys);
        broker.set_variables(variables);
        broker.restart();
        broker
    }

    /// Creates a broker with these keys without starting it.
    pub fn prepare(port: Port, keys: Vec<String>) -> Broker {
        let dir = data_dir();
        let own = [
            format!("log.dirs={}", dir.path().join("data").display()),
            "group.initial.rebalance.delay.ms=0".to_owned(),
        ];
        let args = own.into_iter().chain(keys).flat_map(|key| ["--override".to_owned(), key]).collect();
        Broker::new(dir, port, args)
    }

    fn new(dir: TempDir, port: Port, args: Vec<String>) -> Broker {
        let (executables, program) = (OnceLock::new(), this_build().into());
        Broker { dir, executables, port, args, variables: vec![], program, child: None }
    }

    /// Starts a broker with only this configuration file, in which `{dir}` and `{port}` are filled in.
    pub fn start_with_file(properties: &str) -> Broker {
        let dir = data_dir();
        let port = Port::reserve();
        let at = dir.path().display().to_string();
        let text = properties.replace("{dir}", &at).replace("{port}", &port.number().to_string());
        let file = dir.path().join("server.properties");
        std::fs::write(&file, text).unwrap();
        let args = vec![file.display().to_string()];
        let mut broker = Broker::new(dir, port, args);
        broker.restart();
        broker
    }

    /// Starts the broker again with its data. Returns once it is ready.
    pub fn restart(&mut self) {
        self.kill9();
        self.begin();
        self.await_ready();
    }

    /// Starts the process without waiting until it is ready.
    pub fn begin(&mut self) {
        self.child = Some(self.spawn());
    }

    /// Waits until the broker is ready.
    pub fn await_ready(&mut self) {
        let ready = poll(|| {
            let ended = self.child.as_mut().and_then(|child| child.try_wait().unwrap());
            assert!(ended.is_none(), "the broker ended during the start: {ended:?}");
            ask_versions(self.port.number()).ok()
        });
        assert!(ready.is_some(), "the broker does not become ready");
    }

    /// Returns once all threads have stopped. SIGSTOP wakes one of them, and the others run until it is scheduled.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(self.process()), options).unwrap();
        assert!(status.is_some_and(|status| status.stopped()), "the broker has ended");
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Asks the broker to stop, without waiting for it.
    pub fn begin_stop(&self) {
        self.signal(Signal::TERM);
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.process(), signal).unwrap();
    }

    fn process(&self) -> Pid {
        Pid::from_child(self.child.as_ref().expect("the broker runs"))
    }

    /// Value of `bootstrap.servers`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }

    /// Uses this binary from the next start on.
    pub fn install(&mut self, program: &Path) {
        self.program = program.to_owned();
    }

    /// From the next start on, a shell runs these commands and then becomes this build.
    pub fn install_after(&mut self, commands: &str) {
        let program = self.executables().join("drave");
        let script = format!("#!/bin/sh\n{commands}\nexec '{}' \"$@\"\n", this_build().display());
        // If this process wrote the script, a child of another test could inherit it open, and make it busy.
        let write = ["-c", "cat >\"$0\" && chmod +x \"$0\""];
        run(Command::new("sh").args(write).arg(&program), script.as_bytes()).ok();
        self.install(&program);
    }

    /// Replaces a text in the listeners from the next start on.
    pub fn replace(&mut self, old: &str, new: &str) {
        let listeners = self.args.iter_mut().filter(|arg| arg.starts_with("listeners="));
        listeners.for_each(|arg| *arg = arg.replace(old, new));
    }

    /// Sets a key from the next start on.
    pub fn set(&mut self, key: &str, value: &str) {
        let start = format!("{key}=");
        self.args.retain(|arg| !arg.starts_with(&start));
        // Each pair follows an `--override`, which a removed pair has left.
        self.args.retain(|arg| arg != "--override");
        self.args.push(start + value);
        self.args = self.args.drain(..).flat_map(|pair| ["--override".to_owned(), pair]).collect();
    }

    /// Adds environment variables from the next start on.
    pub fn set_variables(&mut self, variables: &[(&'static str, String)]) {
        self.variables.extend_from_slice(variables);
    }

    /// The configured value of a key.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.args.iter().find_map(|arg| arg.strip_prefix(key)?.strip_prefix('='))
    }

    /// Replaces a `key=value` pair from the next start on.
    pub fn exchange(&mut self, old: &str, new: String) {
        *self.args.iter_mut().find(|arg| *arg == old).expect("the key is set") = new;
    }

    /// All `key=value` pairs of the configuration.
    pub fn keys(&self) -> Vec<String> {
        self.args.iter().filter(|arg| *arg != "--override").cloned().collect()
    }

    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The log directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// A directory for files of the test, deleted with the broker.
    pub fn scratch(&self) -> &Path {
        self.dir.path()
    }

    /// Like [`Broker::scratch`], for programs and shared libraries.
    pub fn executables(&self) -> &Path {
        self.executables.get_or_init(program_dir).path()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_deref().map(Child::id)
    }

    /// Peak of resident memory, bytes.
    pub fn peak_memory(&self) -> usize {
        let path = format!("/proc/{}/status", self.pid().unwrap());
        let status = std::fs::read_to_string(path).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() * 1024
    }

    /// The CPU time of the process. Unlike the wall clock, it does not advance while other processes run.
    pub fn cpu_time(&self) -> Duration {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid().unwrap())).unwrap();
        // `utime` and `stime`, in ticks of 10 ms.
        let ticks = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
        ticks.map(|ticks| Duration::from_millis(10 * ticks.parse::<u64>().unwrap())).sum()
    }

    /// Kills the process if it runs.
    pub fn kill9(&mut self) {
        self.child = None;
    }

    /// Sends SIGTERM and waits for the process to end.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.await_end()
    }

    /// Waits for the process to end.
    pub fn await_end(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("the broker runs");
        poll(|| child.try_wait().unwrap()).expect("the broker ends")
    }

    /// The log of all starts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Waits until the log contains `text`. A thread of its own writes the log, so a response can precede its line.
    pub fn await_log(&self, text: &str) {
        wait_until(&format!("the log says: {text}"), || self.log().contains(text));
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("broker.log")
    }

    fn spawn(&self) -> Process {
        let log = OpenOptions::new().create(true).append(true).open(self.log_path()).unwrap();
        let mut command = Command::new(&self.program);
        command
            .envs(self.variables.clone())
            .args(&self.args)
            .current_dir(self.dir.path())
            .stdin(Stdio::null());
        Process::spawn(command.stdout(log.try_clone().unwrap()).stderr(log))
    }
}

/// A bound port accepts connections before the broker serves. Only a response counts.
fn ask_versions(port: u16) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(hang_limit()))?;
    stream.write_all(API_VERSIONS)?;
    stream.read_exact(&mut [0; 8])
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.kill9();
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "--- the broker's log\n{}",
                lines[lines.len().saturating_sub(MAX_LOG_LINES)..].join("\n")
            );
        }
    }
}
