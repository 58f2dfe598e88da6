//! Apache Kafka's own tools, if installed.

use super::port::Port;
use super::process::{Output, poll, run};
use parking_lot::Mutex;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use storage::testing::skipped;
use tempfile::TempDir;

/// Long enough for a JVM on a busy machine.
pub const TOOL_TIMEOUT: Duration = Duration::from_millis(180_000);

/// The optimising compiler costs a short-lived broker more CPU time than it saves. Only `KAFKA_OPTS` also disables it
/// for the tools that format and probe the broker.
pub(super) const BROKER_JVM: [(&str, &str); 2] =
    [("KAFKA_HEAP_OPTS", "-Xmx512m"), ("KAFKA_OPTS", "-XX:TieredStopAtLevel=1")];

/// Held by tests that keep several JVMs busy for minutes. On two cores they would starve each other.
pub static BUSY_JVMS: Mutex<()> = Mutex::new(());

/// From the client port to the controller port of the script for local clusters.
pub(super) const CONTROLLER_PORT_DISTANCE: u16 = 100;

/// Directory of Apache Kafka. Without it the test is skipped and says so.
pub fn kafka_home() -> Option<PathBuf> {
    home_or("DRAVE_KAFKA_HOME does not name a directory with Apache Kafka")
}

/// Directory of Apache Kafka. Without it, reports `what` as skipped.
pub fn home_or(what: &str) -> Option<PathBuf> {
    let home = std::env::var_os("DRAVE_KAFKA_HOME").map(PathBuf::from);
    let home = home.filter(|home| home.join("libs").is_dir());
    if home.is_none() {
        skipped(what);
    }
    home
}

/// Runs one of Kafka's tools, named like its script without `.sh`, in a JVM of its own.
pub fn tool(name: &str, args: &[&str], stdin: &str) -> Output {
    let home = kafka_home().expect("a test without Kafka's tools is skipped earlier");
    run(script(&home, name).args(args), stdin.as_bytes(), TOOL_TIMEOUT)
}

/// One of Kafka's scripts, in a JVM that starts quickly and stays small.
pub fn script(home: &Path, name: &str) -> Command {
    let mut command = Command::new(home.join("bin").join(format!("{name}.sh")));
    command.env("KAFKA_HEAP_OPTS", "-Xmx256m").env("KAFKA_OPTS", "-XX:TieredStopAtLevel=1");
    command
}

/// The script that runs local clusters. Without it the test is skipped and says so.
pub(super) fn local_cluster_script() -> Option<PathBuf> {
    let script = kafka_home()?.join("bin/kafka-local.sh");
    if !script.is_file() {
        skipped("DRAVE_KAFKA_HOME has no kafka-local.sh");
        return None;
    }
    Some(script)
}

/// One broker of Apache Kafka. Stopped when dropped.
pub struct LocalKafka {
    script: PathBuf,
    folder: TempDir,
    ports: Vec<Port>,
}

impl LocalKafka {
    pub fn start() -> Option<LocalKafka> {
        LocalKafka::start_with(&[])
    }

    /// Starts with these keys. `None` without Apache Kafka, or without its script for local clusters.
    pub fn start_with(settings: &[(&'static str, &str)]) -> Option<LocalKafka> {
        LocalKafka::start_at(|_| settings.iter().map(|(key, value)| (*key, (*value).to_owned())).collect())
    }

    /// Starts with the keys for its first port. The next one is free for another listener.
    pub fn start_at(settings: impl Fn(u16) -> Vec<(&'static str, String)>) -> Option<LocalKafka> {
        let script = local_cluster_script()?;
        let ports = Port::reserve_at(&[0, 1, CONTROLLER_PORT_DISTANCE]);
        let kafka = LocalKafka { script, folder: tempfile::tempdir().unwrap(), ports };
        let port = kafka.ports[0].number().to_string();
        let settings = settings(kafka.port()).into_iter().map(|(key, value)| format!("{key}={value}"));
        run(kafka.control("up").args(["1", &port]).args(settings), b"", TOOL_TIMEOUT).ok();
        Some(kafka)
    }

    /// Stops it cleanly. Its log directory stays until this is dropped.
    pub fn stop(&mut self) {
        run(&mut self.control("down"), b"", TOOL_TIMEOUT).ok();
    }

    /// Kills it and starts it again.
    pub fn restart(&self) {
        run(self.control("kill").arg("1"), b"", TOOL_TIMEOUT).ok();
        let connect = || TcpStream::connect(self.address());
        poll(TOOL_TIMEOUT, || connect().err()).expect("Apache Kafka is dead");
        run(self.control("start").arg("1"), b"", TOOL_TIMEOUT).ok();
        poll(TOOL_TIMEOUT, || connect().ok()).expect("Apache Kafka listens again");
    }

    pub fn data(&self) -> PathBuf {
        self.folder.path().join("node1/data")
    }

    pub fn port(&self) -> u16 {
        self.ports[0].number()
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    fn control(&self, action: &str) -> Command {
        let mut command = Command::new(&self.script);
        command.arg(action).arg(self.folder.path()).envs(BROKER_JVM);
        command
    }
}

impl Drop for LocalKafka {
    fn drop(&mut self) {
        run(&mut self.control("down"), b"", TOOL_TIMEOUT);
    }
}
