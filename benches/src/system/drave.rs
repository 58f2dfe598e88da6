//! Drave, built from this repository or from an earlier commit.

use super::process::Process;
use super::{HTTP_DISTANCE, Setup, properties_of, write_properties};
use crate::load::topics;
use crate::load::wire::Wire;
use crate::work::{CACHING_DRAVE, DRAVE};
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The first port of the measured build.
const PORT: u16 = 29400;
const CACHING_PORT: u16 = 28800;
/// The first port of the first earlier build, and the distance to that of the next one.
const EARLIER_PORT: u16 = 30200;
const EARLIER_DISTANCE: u16 = 200;
/// The records of a round leave the page cache before the next one, as those of the floor do.
const DELETE_AT_ONCE: [&str; 4] =
    ["--override", "drave.topic.restore.ms=0", "--override", "log.segment.delete.delay.ms=0"];
const WRITE_CACHING: [&str; 2] = ["--override", "drave.write.caching=true"];
const DELETE_TIMEOUT: Duration = Duration::from_secs(60);

/// A binary of Drave. Each has ports of its own, so that several can run together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    pub name: String,
    pub program: PathBuf,
    pub has_write_caching: bool,
    port: u16,
    /// The threads that serve requests. `None`: one for each core.
    workers: Option<usize>,
}

impl Build {
    pub fn measured(program: PathBuf) -> Build {
        Build { name: DRAVE.into(), program, has_write_caching: false, port: PORT, workers: None }
    }

    /// A build to compare with. Its path is its name.
    pub fn earlier(program: PathBuf, number: u16) -> Build {
        let (name, port) = (program.display().to_string(), EARLIER_PORT + number * EARLIER_DISTANCE);
        Build { name, port, ..Build::measured(program) }
    }

    pub fn with_write_caching(&self) -> Build {
        Build { name: CACHING_DRAVE.into(), has_write_caching: true, port: CACHING_PORT, ..self.clone() }
    }

    pub fn with_workers(&self, workers: usize) -> Build {
        Build { workers: Some(workers), ..self.clone() }
    }

    pub(super) fn start(&self, dir: &Path, setup: &Setup) -> Result<(Vec<String>, Vec<Process>)> {
        let addresses = write_properties(dir, setup, self.port)?;
        let mut processes =
            (1..=setup.nodes).map(|node| self.spawn(dir, node)).collect::<Result<Vec<_>>>()?;
        for (process, address) in processes.iter_mut().zip(&addresses) {
            process.await_listener(address)?;
        }
        Ok((addresses, processes))
    }

    /// Starts `drave dev` with its data in `scratch`, and returns once it is ready.
    pub fn dev(&self, nodes: usize, scratch: &Path) -> Result<DevProcess> {
        let mut command = Command::new(&self.program);
        command.args(["dev", "--stdin", "--nodes", &nodes.to_string()]).env("TMPDIR", scratch);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut process = DevProcess { address: String::new(), child };
        let mut line = String::new();
        BufReader::new(process.child.stdout.take().context("no pipe")?).read_line(&mut line)?;
        let state: serde_json::Value = serde_json::from_str(&line).context("drave dev does not start")?;
        process.address = state["nodes"][0]["address"].as_str().context("no address")?.to_owned();
        Ok(process)
    }

    /// The problems and warnings that `drave status` reports, without their consequences and remedies.
    pub fn problems(&self, nodes: &[String]) -> Result<Vec<String>> {
        let arguments = ["status", "--output", "tabs", "--bootstrap", &nodes.join(",")];
        let output = Command::new(&self.program).args(arguments).stderr(Stdio::inherit()).output()?;
        let rows = String::from_utf8_lossy(&output.stdout);
        Ok(rows.lines().filter_map(|row| Some(row.split_once('\t')?.0.to_owned())).collect())
    }

    /// A metric of a node that has an HTTP listener.
    pub(super) fn metric(&self, node: usize, name: &str) -> Result<u32> {
        let address = format!("127.0.0.1:{}", self.port + HTTP_DISTANCE + node as u16);
        let mut socket = Wire::connect(&address)?.socket;
        write!(socket, "GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        let page = std::io::read_to_string(socket)?;
        let line = page.lines().find(|line| line.starts_with(name));
        Ok(line
            .and_then(|line| line.rsplit(' ').next())
            .with_context(|| format!("no metric {name}"))?
            .parse()?)
    }

    pub(super) fn spawn(&self, dir: &Path, node: usize) -> Result<Process> {
        let log = dir.join(format!("node{node}/log"));
        let mut command = Command::new(&self.program);
        command.envs(self.workers.map(|workers| ("TOKIO_WORKER_THREADS", workers.to_string())));
        command.arg(properties_of(dir, node)).args(DELETE_AT_ONCE);
        if self.has_write_caching {
            command.args(WRITE_CACHING);
        }
        Process::start(&mut command, &log)
    }
}

/// A running `drave dev`.
pub struct DevProcess {
    pub address: String,
    child: Child,
}

impl Drop for DevProcess {
    /// Waiting closes the standard input, which ends the cluster.
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

/// Waits until no node has files of a deleted topic. Removing them would count as CPU time of the next round.
pub fn await_removal(dir: &Path, nodes: usize, topic: &str) -> Result<()> {
    let deadline = Instant::now() + DELETE_TIMEOUT;
    for node in 1..=nodes {
        while has_partition(&dir.join(format!("node{node}/data")), topic)? {
            ensure!(Instant::now() < deadline, "node {node} keeps files of the deleted topic {topic}");
            topics::pause();
        }
    }
    Ok(())
}

/// The directory of a partition is `<topic>-<number>`, with a suffix after its deletion.
fn has_partition(log_dir: &Path, topic: &str) -> Result<bool> {
    let is_partition = |name: &str| {
        let number = name.strip_prefix(topic).and_then(|rest| rest.strip_prefix('-')?.split('.').next());
        number.is_some_and(|number| number.parse::<i32>().is_ok())
    };
    Ok(std::fs::read_dir(log_dir)?.flatten().any(|entry| is_partition(&entry.file_name().to_string_lossy())))
}
