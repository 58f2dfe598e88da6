//! Clients that produce through faults and check all their records at the end.

use super::kafka::home_or;
use super::process::{run, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::JoinHandle;
use std::time::Duration;
use storage::testing::skipped;
use tempfile::TempDir;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_millis(300_000);
/// Maximum run time of a client, over all faults.
const MAX_RUN: Duration = Duration::from_millis(1_800_000);
const CLIENTS: &[&str] = &["confluent-kafka", "kafka-python", "aiokafka"];
/// Kafka's Java client, if installed.
const JAVA: &str = "java";
/// Acknowledged records per client and partition before and after each fault.
const MIN_PROGRESS: u64 = 150;

/// A Python with Kafka clients. Without it the test is skipped and says so.
pub fn python() -> Option<PathBuf> {
    let python = std::env::var_os("DRAVE_PYTHON").map(PathBuf::from).filter(|python| python.is_file());
    if python.is_none() {
        skipped("DRAVE_PYTHON does not name a Python with Kafka clients");
    }
    python
}

/// One producer per client, each with a topic of its own.
pub struct Survivors {
    folder: TempDir,
    clients: Vec<&'static str>,
    runs: Vec<JoinHandle<String>>,
}

impl Survivors {
    pub fn start(python: &Path, bootstrap: &str) -> Survivors {
        Survivors::with_environment(python, bootstrap, &[])
    }

    /// `login` has the format of `tests/clients/security.py`.
    pub fn with_login(python: &Path, bootstrap: &str, login: &str) -> Survivors {
        Survivors::with_environment(python, bootstrap, &[("DRAVE_LOGIN", login)])
    }

    /// The variables are those of `tests/clients/survive.py`.
    pub fn with_environment(python: &Path, bootstrap: &str, variables: &[(&str, &str)]) -> Survivors {
        let java = home_or("its Java client, since DRAVE_KAFKA_HOME names no Apache Kafka").map(|_| JAVA);
        let clients = CLIENTS.iter().copied().chain(java).collect();
        Survivors::of_script(python, "survive.py", clients, bootstrap, variables)
    }

    /// Runs a script of `tests/clients` for each client. It has the arguments and the files of `survive.py`.
    pub fn of_script(
        python: &Path,
        script: &str,
        clients: Vec<&'static str>,
        bootstrap: &str,
        variables: &[(&str, &str)],
    ) -> Survivors {
        let folder = tempfile::tempdir().unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);
        let start = |client: &&str| {
            let mut command = Command::new(python);
            command
                .arg("-B")
                .arg(&script)
                .args([bootstrap, client])
                .arg(folder.path())
                .envs(variables.iter().copied());
            std::thread::spawn(move || {
                let out = run(&mut command, b"", MAX_RUN).ok();
                assert!(out.ends_with("ok\n"), "{out}");
                out
            })
        };
        let runs = clients.iter().map(start).collect();
        Survivors { folder, clients, runs }
    }

    /// Runs `fault` while all clients produce. The clients report its effects under `name`.
    pub fn endure(&self, name: &str, fault: impl FnOnce()) {
        std::fs::write(self.folder.path().join("phase"), name).unwrap();
        self.progress();
        fault();
        self.progress();
    }

    /// Waits until every client has progressed, or one has ended, whose error `end` reports.
    fn progress(&self) {
        let read = |client: &&str| std::fs::read_to_string(self.folder.path().join(client));
        let acknowledged =
            || self.clients.iter().map(|client| read(client).unwrap_or_default().parse().unwrap_or(0));
        let before: Vec<u64> = acknowledged().collect();
        wait_until("every client gets acknowledgements", TIMEOUT, || {
            acknowledged().zip(&before).all(|(now, before)| now >= before + MIN_PROGRESS)
                || self.runs.iter().any(JoinHandle::is_finished)
        });
    }

    /// Ends the clients and prints their reports. A lost or duplicated record fails the test.
    pub fn end(mut self) {
        self.stop();
        self.runs.drain(..).for_each(|run| print!("{}", run.join().unwrap()));
    }

    fn stop(&self) {
        std::fs::write(self.folder.path().join("stop"), "").unwrap();
    }
}

impl Drop for Survivors {
    fn drop(&mut self) {
        self.stop();
        // Their errors are in the panics of their threads.
        self.runs.drain(..).for_each(|run| drop(run.join()));
    }
}
