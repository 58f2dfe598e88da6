//! The nodes of a cluster, as the supervisor sees them.

use super::children::{TiedChild, for_each_line};
use super::directory::DevDirectory;
use super::node::DevNodeReport;
use super::settings::{self, NodePorts};
use super::{DevError, DevOptions, warn};
use futures_util::future::select_all;
use futures_util::future::try_join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// For a start or a stop. Only a node without a quorum takes this long.
const TIMEOUT: Duration = Duration::from_secs(60);
const LISTEN_INTERVAL: Duration = Duration::from_millis(1);
const QUIET_LOG: &str = "warn,openraft=off,audit=off";

/// Dropping it kills the nodes, and then removes their data.
pub struct DevCluster<'a> {
    options: &'a DevOptions,
    /// By node id minus 1, as are `ports`. `None` while a node is down.
    nodes: Vec<Option<NodeProcess>>,
    ports: Vec<NodePorts>,
    sqs_scheme: Option<&'static str>,
    cluster_id: String,
    directory: DevDirectory,
}

struct NodeProcess {
    id: usize,
    process: TiedChild,
    output: mpsc::UnboundedReceiver<String>,
    report: Option<DevNodeReport>,
    /// Copies the node's log to this process's.
    log: Option<JoinHandle<()>>,
}

impl<'a> DevCluster<'a> {
    /// Checks the options. No node runs yet.
    pub fn new(options: &'a DevOptions) -> Result<DevCluster<'a>, DevError> {
        settings::topics(&options.topics)?;
        let parent = std::env::var_os("TMPDIR").filter(|it| !it.is_empty()).unwrap_or_else(|| "/tmp".into());
        let parent = PathBuf::from(parent);
        let directory = DevDirectory::create(&parent).map_err(|error| {
            DevError::Failed(format!(
                "cannot create a directory in {}: {error}; set TMPDIR",
                parent.display()
            ))
        })?;
        let mut ports = (0..options.nodes).map(|_| NodePorts::reserve()).collect::<io::Result<Vec<_>>>()?;
        let loaded = settings::load(&settings::of_node(options, &directory.path, &ports, 0)?)?;
        let sqs_scheme = config::SqsSecurity::of(&loaded.config).ok().map(|it| it.scheme());
        if sqs_scheme.is_none() {
            ports.iter_mut().for_each(|ports| ports.sqs = None);
        }
        // The data is meant to be temporary.
        let path = directory.path.display().to_string();
        loaded
            .warnings
            .iter()
            .filter(|it| !it.contains(&path))
            .for_each(|it| warn(&format!("warning: {it}")));
        let nodes = ports.iter().map(|_| None).collect();
        Ok(DevCluster { options, nodes, ports, sqs_scheme, cluster_id: String::new(), directory })
    }

    /// Starts all nodes, and returns once they serve the topics.
    pub async fn form(&mut self) -> Result<(), DevError> {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        let topics = &self.options.topics;
        all[1..].iter().try_for_each(|index| self.spawn(*index, topics))?;
        // Node 1 forms the cluster. If another voter did not respond, it would pause before its next attempt.
        let _ = timeout(TIMEOUT, self.await_voters()).await;
        self.spawn(0, topics)?;
        self.directory.remove_leftovers();
        self.await_reports(&all).await
    }

    /// Returns once each node that was started listens for other controllers, or has exited.
    async fn await_voters(&mut self) {
        for (node, ports) in self.nodes.iter_mut().zip(&self.ports) {
            while node.as_mut().is_some_and(NodeProcess::is_alive)
                && common::seam::net::connect(ports.controller.address).await.is_err()
            {
                sleep(LISTEN_INTERVAL).await;
            }
        }
    }

    fn spawn(&mut self, index: usize, topics: &[String]) -> Result<(), DevError> {
        let settings = settings::of_node(self.options, &self.directory.path, &self.ports, index)?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dev", "--as-node", "--nodes", &self.options.nodes.to_string()]);
        command.args(topics.iter().map(|topic| format!("--topic={topic}")));
        command.args(settings.iter().map(|setting| format!("--override={setting}")));
        command.env_remove("NOTIFY_SOCKET");
        if !self.options.is_verbose {
            command.env("RUST_LOG", QUIET_LOG);
        }
        self.nodes[index] = Some(NodeProcess::spawn(index + 1, &mut command)?);
        Ok(())
    }

    async fn await_reports(&mut self, indexes: &[usize]) -> Result<(), DevError> {
        let nodes = self.nodes.iter_mut().flatten().filter(|node| indexes.contains(&(node.id - 1)));
        timeout(TIMEOUT, try_join_all(nodes.map(NodeProcess::await_report))).await.map_err(|_| {
            DevError::Failed(format!(
                "the nodes are not ready after {TIMEOUT:?}; a majority of them must run"
            ))
        })??;
        if let Some(report) = self.nodes.iter().flatten().find_map(|node| node.report.as_ref()) {
            self.cluster_id.clone_from(&report.cluster_id);
        }
        Ok(())
    }

    /// Runs a line such as `kill 2` or `start 1 2 3`. Nodes that are in the wanted state already are skipped.
    pub async fn obey(&mut self, line: &str) -> Result<(), DevError> {
        let count = self.nodes.len();
        let usage =
            || DevError::Usage(format!("expected kill, stop or start, and node ids from 1 to {count}"));
        let (verb, ids) = line.trim().split_once(' ').ok_or_else(usage)?;
        let index = |id: &str| id.parse::<usize>().ok()?.checked_sub(1).filter(|index| *index < count);
        let indexes: Vec<usize> =
            ids.split_whitespace().map(index).collect::<Option<_>>().ok_or_else(usage)?;
        self.report_exits();
        let signal = match verb {
            "kill" => Signal::KILL,
            "stop" => Signal::TERM,
            "start" => return self.start(&indexes).await,
            _ => return Err(usage()),
        };
        let taken = indexes.iter().filter_map(|index| self.nodes[*index].take());
        let mut ending: Vec<NodeProcess> = taken.collect();
        ending.iter_mut().for_each(|node| node.process.signal(signal));
        let exits = timeout(TIMEOUT, try_join_all(ending.iter_mut().map(|node| node.process.exit()))).await;
        exits.map_err(|_| {
            DevError::Failed(format!("a node did not stop within {TIMEOUT:?}, and was killed"))
        })??;
        Ok(())
    }

    async fn start(&mut self, indexes: &[usize]) -> Result<(), DevError> {
        for index in indexes {
            if self.nodes[*index].is_none() {
                // The test may have deleted the topics.
                self.spawn(*index, &[])?;
            }
        }
        self.await_reports(indexes).await
    }

    pub fn is_running(&self) -> bool {
        self.nodes.iter().any(Option::is_some)
    }

    /// Returns after a node has exited without a command.
    pub async fn report_next_exit(&mut self) {
        if !self.is_running() {
            return std::future::pending().await;
        }
        drop(select_all(self.nodes.iter_mut().flatten().map(|node| Box::pin(node.process.exit()))).await);
        self.report_exits();
    }

    fn report_exits(&mut self) {
        for slot in &mut self.nodes {
            if let Some(mut node) = slot.take_if(|node| !node.is_alive()) {
                warn(&node.describe_exit());
            }
        }
    }

    pub fn bootstrap_servers(&self) -> String {
        self.ports.iter().map(|ports| ports.clients.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// The registry of the first node that runs.
    pub fn schema_registry_url(&self) -> String {
        registry_url(self.first_running())
    }

    /// The SQS endpoint of the first node that runs.
    pub fn sqs_url(&self) -> Option<String> {
        self.sqs_url_of(self.first_running())
    }

    fn sqs_url_of(&self, ports: &NodePorts) -> Option<String> {
        Some(format!("{}://{}", self.sqs_scheme?, ports.sqs.as_ref()?.address))
    }

    fn first_running(&self) -> &NodePorts {
        &self.ports[self.nodes.iter().position(Option::is_some).unwrap_or_default()]
    }

    pub fn describe(&self) -> Value {
        let console_url = |node: &NodeProcess| node.report.as_ref()?.console_url.clone();
        let node = |(index, (node, ports)): (usize, (&Option<NodeProcess>, &NodePorts))| {
            json!({
                "id": index + 1,
                "pid": node.as_ref().map(|node| node.process.child.id()),
                "address": ports.clients.address.to_string(),
                "schema_registry_url": registry_url(ports),
                "sqs_url": self.sqs_url_of(ports),
            })
        };
        json!({
            "bootstrap_servers": self.bootstrap_servers(),
            "schema_registry_url": self.schema_registry_url(),
            "sqs_url": self.sqs_url(),
            "console_url": self.nodes.iter().flatten().find_map(console_url),
            "cluster_id": self.cluster_id,
            "directory": self.directory.path.to_string_lossy(),
            "nodes": self.nodes.iter().zip(&self.ports).enumerate().map(node).collect::<Vec<_>>(),
        })
    }
}

impl Drop for DevCluster<'_> {
    /// Kills all nodes at once, so that none reports the loss of another.
    fn drop(&mut self) {
        self.nodes.iter_mut().flatten().for_each(|node| node.process.signal(Signal::STOP));
        self.nodes.iter_mut().flatten().for_each(|node| node.process.signal(Signal::KILL));
    }
}

fn registry_url(ports: &NodePorts) -> String {
    format!("http://{}", ports.registry.address)
}

impl NodeProcess {
    fn spawn(id: usize, command: &mut Command) -> io::Result<NodeProcess> {
        // In a process group of its own, a node still serves a test that cleans up after Ctrl-C.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = TiedChild::spawn(command, Signal::KILL)?;
        let (sender, output) = mpsc::unbounded_channel();
        let send = move |line| drop(sender.send(line));
        process.child.stdout.take().map(|stdout| for_each_line(stdout, send)).transpose()?;
        let copy = move |line: String| super::log(&format!("node {id}: {line}"));
        let log = process.child.stderr.take().map(|stderr| for_each_line(stderr, copy)).transpose()?;
        Ok(NodeProcess { id, process, output, report: None, log })
    }

    fn is_alive(&mut self) -> bool {
        matches!(self.process.child.try_wait(), Ok(None))
    }

    async fn await_report(&mut self) -> Result<(), DevError> {
        if self.report.is_none() {
            let Some(line) = self.output.recv().await else {
                self.process.exit().await?;
                return Err(DevError::Failed(self.describe_exit()));
            };
            self.report = Some(serde_json::from_str(&line).map_err(io::Error::from)?);
        }
        Ok(())
    }

    /// The process must have exited. Its last lines, which give the reason, are logged first.
    fn describe_exit(&mut self) -> String {
        let _ = self.log.take().map(JoinHandle::join);
        let status = self.process.child.wait().map_or_else(|error| error.to_string(), |it| it.to_string());
        format!("node {} has exited ({status})", self.id)
    }
}
