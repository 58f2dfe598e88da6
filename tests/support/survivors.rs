//! Clients that produce through faults and check all their records at the end.

use super::kafka::kafka_home;
use super::process::{run_long, wait_until};
use super::python::client_command;
use std::thread::JoinHandle;
use tempfile::TempDir;

pub const PYTHON_CLIENTS: &[&str] = &["confluent-kafka", "kafka-python", "aiokafka"];
/// Acknowledged records per client and partition before and after each fault.
const MIN_PROGRESS: u64 = 150;

/// One producer per client, each with a topic of its own.
pub struct Survivors {
    folder: TempDir,
    clients: Vec<&'static str>,
    runs: Vec<JoinHandle<String>>,
}

impl Survivors {
    pub fn start(bootstrap: &str) -> Survivors {
        Survivors::with_environment(bootstrap, &[])
    }

    /// `login` has the format of `tests/clients/security.py`.
    pub fn with_login(bootstrap: &str, login: &str) -> Survivors {
        Survivors::with_environment(bootstrap, &[("DRAVE_LOGIN", login)])
    }

    /// The variables are those of `tests/clients/survive.py`.
    pub fn with_environment(bootstrap: &str, variables: &[(&str, &str)]) -> Survivors {
        // Without this check, only the script of the Java client would fail, at the end.
        kafka_home();
        let clients = [PYTHON_CLIENTS, &["java"]].concat();
        Survivors::of_script("survive.py", clients, bootstrap, variables)
    }

    /// Runs a script of `tests/clients` for each client. It has the arguments and the files of `survive.py`.
    pub fn of_script(
        script: &str,
        clients: Vec<&'static str>,
        bootstrap: &str,
        variables: &[(&str, &str)],
    ) -> Survivors {
        let folder = tempfile::tempdir().unwrap();
        let start = |client: &&str| {
            let mut command = client_command(script);
            command.args([bootstrap, client]).arg(folder.path()).envs(variables.iter().copied());
            std::thread::spawn(move || {
                let out = run_long(&mut command, b"").ok();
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
        wait_until("every client gets acknowledgements", || {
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
