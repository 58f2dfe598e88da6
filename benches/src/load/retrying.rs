//! Clients that follow their leader and retry each request until it is acknowledged. A wait includes all retries.

use super::closed::histogram;
use super::wire::{Wire, accepted, decode, frame, name};
use super::{batch, cluster, topics};
use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetCommitResponse};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport::wire::text;

const DEPTH: usize = 5;
const COMMIT_VERSION: i16 = 7;
/// After this time, another node is asked for the leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

pub enum Request {
    Produce { topic: &'static str, partition: i32, bytes: usize },
    Commit { group: String, topic: &'static str },
}

impl Request {
    fn frame(&self) -> Vec<u8> {
        match self {
            Request::Produce { topic, partition, bytes } => {
                batch::produce(topic, *partition, -1, &batch::of(*bytes))
            }
            Request::Commit { group, topic } => {
                let partitions = vec![OffsetCommitRequestPartition::default()];
                let topic =
                    OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(partitions);
                let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group.clone())));
                frame(COMMIT_VERSION, &request.with_topics(vec![topic]))
            }
        }
    }

    fn leader(&self, node: &str) -> Result<Option<String>> {
        let mut wire = Wire::with_timeout(node, LOOKUP_TIMEOUT)?;
        match self {
            Request::Produce { topic, partition, .. } => topics::leader_of(&mut wire, topic, *partition),
            Request::Commit { group, .. } => cluster::coordinator(&mut wire, group),
        }
    }

    fn check(&self, answer: &[u8]) -> Result<()> {
        match self {
            Request::Produce { .. } => accepted(batch::code(answer), "a batch"),
            Request::Commit { .. } => {
                let answer: OffsetCommitResponse = decode(answer, COMMIT_VERSION)?;
                let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
                accepted(partition.context("no answer about the partition")?.error_code, "a commit")
            }
        }
    }
}

pub struct Progress {
    /// Waits of the acknowledged requests.
    pub latencies: Histogram<u64>,
    /// Number of failed attempts by their message.
    pub errors: BTreeMap<String, u32>,
    /// Address of the latest connection.
    pub leader: String,
    /// The first acknowledgement since [`Client::leave`].
    pub resumed: Option<Instant>,
    longest: Duration,
    /// Times at which the unacknowledged requests were due, oldest first.
    pending: VecDeque<Instant>,
    /// The client ends when no node is left.
    nodes: Vec<String>,
    socket: Option<TcpStream>,
}

impl Progress {
    /// Includes a request that is still waiting.
    pub fn longest_wait(&self) -> Duration {
        self.longest.max(self.pending.front().map(Instant::elapsed).unwrap_or_default())
    }

    fn acknowledge(&mut self) -> Result<()> {
        ensure!(self.socket.is_some(), "the client has left this node");
        let wait = self.pending.pop_front().context("a response without a request")?.elapsed();
        self.latencies.saturating_record(wait.as_nanos() as u64);
        self.longest = self.longest.max(wait);
        self.resumed.get_or_insert_with(Instant::now);
        Ok(())
    }

    fn disconnect(&mut self) {
        if let Some(socket) = self.socket.take() {
            // The broker may have closed it already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// A thread that sends one request repeatedly until this handle is dropped.
pub struct Client(Arc<Mutex<Progress>>);

impl Client {
    /// Without an `interval`, the client sends as fast as possible.
    pub fn start(nodes: &[String], request: Request, interval: Option<Duration>) -> Client {
        let progress = Arc::new(Mutex::new(Progress {
            latencies: histogram(),
            errors: BTreeMap::new(),
            leader: String::new(),
            resumed: None,
            longest: Duration::ZERO,
            pending: VecDeque::new(),
            nodes: nodes.to_vec(),
            socket: None,
        }));
        let sender = Sender {
            frame: request.frame(),
            request,
            interval,
            due: Instant::now(),
            progress: progress.clone(),
        };
        std::thread::spawn(move || sender.run());
        Client(progress)
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.lock()
    }

    /// Stops using a node, and returns whether it was this client's leader. A killed process keeps its sockets open
    /// for as long as one of its threads waits for the disk.
    pub fn leave(&self, node: &str) -> bool {
        let mut progress = self.progress();
        progress.nodes.retain(|other| other != node);
        progress.resumed = None;
        let was_leader = progress.leader == node;
        if was_leader {
            progress.disconnect();
        }
        was_leader
    }

    /// Forgets the waits and errors of the warm-up.
    pub fn reset(&self) {
        let mut progress = self.progress();
        progress.latencies.reset();
        progress.errors.clear();
        progress.longest = Duration::ZERO;
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let mut progress = self.progress();
        progress.nodes.clear();
        progress.disconnect();
    }
}

struct Sender {
    request: Request,
    frame: Vec<u8>,
    interval: Option<Duration>,
    /// Time of the next new request.
    due: Instant,
    progress: Arc<Mutex<Progress>>,
}

impl Sender {
    fn run(mut self) {
        for attempt in 0.. {
            let nodes = self.progress.lock().nodes.clone();
            if nodes.is_empty() {
                return;
            }
            if let Ok(wire) = self.connect(&nodes[attempt % nodes.len()])
                && let Err(error) = self.send(wire)
            {
                let mut progress = self.progress.lock();
                *progress.errors.entry(error.to_string()).or_default() += 1;
                progress.disconnect();
            }
            topics::pause();
        }
    }

    /// Connects to the leader that `node` names.
    fn connect(&self, node: &str) -> Result<Wire> {
        let leader = self.request.leader(node)?.filter(|leader| self.progress.lock().nodes.contains(leader));
        let leader = leader.context("no leader")?;
        let wire = Wire::connect(&leader)?;
        let mut progress = self.progress.lock();
        ensure!(progress.nodes.contains(&leader), "the client has left this node meanwhile");
        (progress.leader, progress.socket) = (leader, Some(wire.socket.try_clone()?));
        Ok(wire)
    }

    /// Sends until the first error.
    fn send(&mut self, mut wire: Wire) -> Result<()> {
        // One request is enough to find out that a broker still fails.
        let (mut in_flight, mut depth) = (0, 1);
        loop {
            while in_flight < depth && self.has_request_after(in_flight) {
                wire.write(&self.frame)?;
                in_flight += 1;
            }
            if in_flight == depth || is_readable_before(&wire.socket, self.due) {
                self.request.check(wire.read()?)?;
                self.progress.lock().acknowledge()?;
                (in_flight, depth) = (in_flight - 1, DEPTH);
            }
        }
    }

    /// Whether a retry or a new request is due. One request stands for all that became due while none could be
    /// sent, as a producer's batch would, and its wait is that of the oldest.
    fn has_request_after(&mut self, in_flight: usize) -> bool {
        let now = Instant::now();
        let pending = &mut self.progress.lock().pending;
        if pending.len() == in_flight && self.due <= now {
            pending.push_back(if self.interval.is_some() { self.due } else { now });
            while let Some(interval) = self.interval
                && self.due <= now
            {
                self.due += interval;
            }
        }
        pending.len() > in_flight
    }
}

fn is_readable_before(socket: &TcpStream, deadline: Instant) -> bool {
    let millis = deadline.saturating_duration_since(Instant::now()).as_micros().div_ceil(1000);
    let mut polled = libc::pollfd { fd: socket.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: the call reads and writes the one `pollfd` of this function.
    unsafe { libc::poll(&mut polled, 1, millis as i32) > 0 }
}
