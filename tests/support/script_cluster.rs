//! A cluster that a script for local clusters of Apache Kafka runs, of Kafka's nodes or of this build's.

use super::broker::data_dir;
use super::kafka::{BROKER_JVM, CONTROLLER_PORT_DISTANCE, local_cluster_script};
use super::port::Port;
use super::process::{poll, run};
use super::wire::Wire;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Long enough for the eight JVMs that a cluster's start launches, on a busy machine.
const TIMEOUT: Duration = Duration::from_millis(300_000);
pub const NODES: u16 = 3;

/// Stopped when dropped.
pub struct ScriptCluster {
    script: PathBuf,
    /// The binary of the nodes. `None` for Apache Kafka.
    program: Option<&'static Path>,
    folder: TempDir,
    ports: Vec<Port>,
}

impl ScriptCluster {
    /// Starts the nodes with these `key=value` pairs. `None` without the script.
    pub fn up(program: Option<&'static Path>, settings: &[&str]) -> Option<ScriptCluster> {
        let script = local_cluster_script()?;
        let distances: Vec<u16> =
            (0..NODES).flat_map(|node| [node, CONTROLLER_PORT_DISTANCE + node]).collect();
        let ports = Port::reserve_at(&distances);
        let cluster = ScriptCluster { script, program, folder: data_dir(), ports };
        let (count, first) = (NODES.to_string(), cluster.ports[0].number().to_string());
        let up = ["up", count.as_str(), first.as_str()];
        let bootstrap = cluster.control(&[&up[..], settings].concat());
        assert_eq!(bootstrap.trim(), cluster.bootstrap());
        Some(cluster)
    }

    /// Output of the script after a successful command.
    #[track_caller]
    pub fn control(&self, args: &[&str]) -> String {
        let mut command = Command::new(&self.script);
        command.arg(args[0]).arg(self.folder.path()).args(&args[1..]).envs(BROKER_JVM);
        if let Some(program) = self.program {
            command.env("BROKER_BIN", program);
        }
        run(&mut command, b"", TIMEOUT).ok()
    }

    /// Value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        (1..=NODES).map(|node| self.address(node)).collect::<Vec<_>>().join(",")
    }

    /// Nodes are numbered from 1.
    pub fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.ports[0].number() + node - 1)
    }

    pub fn log(&self, node: u16) -> String {
        std::fs::read_to_string(self.folder.path().join(format!("node{node}/out.log"))).unwrap_or_default()
    }

    /// Asks one running node after the other until `ask` returns a value.
    #[track_caller]
    pub fn ask<T>(&self, what: &str, ask: impl Fn(&mut Wire) -> Option<T>) -> T {
        let ask_node = |node| ask(&mut Wire::reach(&self.address(node)).ok()?);
        let found = poll(TIMEOUT, || (1..=NODES).find_map(ask_node));
        found.unwrap_or_else(|| panic!("not within {TIMEOUT:?}: {what}"))
    }
}

impl Drop for ScriptCluster {
    fn drop(&mut self) {
        let mut down = Command::new(&self.script);
        let _ = down.arg("down").arg(self.folder.path()).output();
        if std::thread::panicking() {
            (1..=NODES).for_each(|node| eprintln!("--- node {node}\n{}", self.log(node)));
        }
    }
}
