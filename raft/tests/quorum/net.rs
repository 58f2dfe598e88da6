//! Members in one process, over a network that delays and loses messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, TryFutureExt};
use raft::{
    DiskExecutor, PeerMember, Quorum, QuorumSettings, QuorumState, QuorumStatus, Transport, Unreachable,
};
use storage::disk::fault::{FaultDisk, Rng};

use crate::common::{Recorder, settings};

/// The version and the kind of a keep-alive.
const KEEP_ALIVE: [u8; 2] = [1, 6];

/// A simulated network. Clones are the same network.
#[derive(Clone)]
pub struct Net {
    state: Arc<Mutex<State>>,
}

struct State {
    up: BTreeMap<u64, Quorum>,
    /// By member.
    crashes: BTreeMap<u64, u32>,
    /// Cut directions: from, to.
    cuts: BTreeSet<(u64, u64)>,
    /// Requests that are lost, while responses in the same direction arrive: from, to.
    blocked: BTreeSet<(u64, u64)>,
    /// New addresses of members that have moved.
    moved: BTreeMap<u64, String>,
    rng: Rng,
    /// One in this many messages is lost; 0 for none.
    loss: u32,
    /// Bytes per second of a connection.
    bandwidth: u32,
    /// Messages with more than 1,400 bytes from or to this member are lost.
    small_mtu: Option<u64>,
    /// The shortest time for a message.
    latency: Duration,
    /// The members that accept keep-alives, and the number sent so far.
    accepting: Vec<u64>,
    keep_alives: usize,
}

/// The transport of one member.
pub struct Endpoint {
    net: Net,
    from: u64,
    /// The member's crashes before this start. Tasks of openraft outlive a shutdown, unlike those of a process.
    crashes: u32,
}

impl Net {
    pub fn new(seed: u64, loss: u32) -> Net {
        let state = State {
            up: BTreeMap::new(),
            crashes: BTreeMap::new(),
            cuts: BTreeSet::new(),
            blocked: BTreeSet::new(),
            moved: BTreeMap::new(),
            rng: Rng::new(seed),
            loss,
            bandwidth: u32::MAX,
            small_mtu: None,
            latency: Duration::ZERO,
            accepting: vec![],
            keep_alives: 0,
        };
        Net { state: Arc::new(Mutex::new(state)) }
    }

    /// Cuts `node` off from the others, in one or both directions.
    pub fn cut(&self, node: u64, inwards: bool, outwards: bool) {
        let cuts = &mut self.state.lock().unwrap().cuts;
        for other in 1..=3 {
            if inwards {
                cuts.insert((other, node));
            }
            if outwards {
                cuts.insert((node, other));
            }
        }
    }

    /// Drops the connections that `from` opens to `to`, like a firewall.
    pub fn block(&self, from: u64, to: u64) {
        self.state.lock().unwrap().blocked.insert((from, to));
    }

    /// The member no longer responds at its old address.
    pub fn relocate(&self, id: u64, address: &str) {
        self.state.lock().unwrap().moved.insert(id, address.into());
    }

    pub fn set_bandwidth(&self, bandwidth: u32) {
        self.state.lock().unwrap().bandwidth = bandwidth;
    }

    pub fn lose_large_messages(&self, node: u64) {
        self.state.lock().unwrap().small_mtu = Some(node);
    }

    pub fn set_latency(&self, latency: Duration) {
        self.state.lock().unwrap().latency = latency;
    }

    pub fn accept_keep_alives(&self, members: &[u64]) {
        self.state.lock().unwrap().accepting = members.to_vec();
    }

    pub fn keep_alives(&self) -> usize {
        self.state.lock().unwrap().keep_alives
    }

    fn crashes(&self, id: u64) -> u32 {
        self.state.lock().unwrap().crashes.get(&id).copied().unwrap_or(0)
    }

    fn address(&self, id: u64) -> String {
        let moved = self.state.lock().unwrap().moved.get(&id).cloned();
        moved.unwrap_or_else(|| format!("node {id}"))
    }

    pub fn heal(&self) {
        let mut state = self.state.lock().unwrap();
        state.cuts.clear();
        state.blocked.clear();
        state.loss = 0;
        state.small_mtu = None;
    }

    /// The time that a message takes; `None` if it is lost.
    fn delay(&self, from: u64, to: u64, message: &Bytes) -> Option<Duration> {
        let State { cuts, rng, loss, bandwidth, latency, small_mtu, .. } = &mut *self.state.lock().unwrap();
        let is_too_large = message.len() > 1_400 && small_mtu.is_some_and(|id| id == from || id == to);
        let lost = is_too_large || cuts.contains(&(from, to)) || (*loss > 0 && rng.one_in(*loss));
        let sent = Duration::from_millis(message.len() as u64 * 1000 / u64::from(*bandwidth));
        (!lost).then(|| *latency + sent + Duration::from_millis(rng.below(10) as u64))
    }

    async fn deliver(&self, from: u64, to: u64, request: Bytes) -> Option<Bytes> {
        if self.state.lock().unwrap().blocked.contains(&(from, to)) {
            return None;
        }
        self.state.lock().unwrap().keep_alives += usize::from(request.starts_with(&KEEP_ALIVE));
        tokio::time::sleep(self.delay(from, to, &request)?).await;
        let there = self.state.lock().unwrap().up.get(&to).cloned();
        let answer = there?.answer(request).await?;
        tokio::time::sleep(self.delay(to, from, &answer)?).await;
        Some(answer)
    }
}

impl Transport for Endpoint {
    fn call<'a>(
        &'a self,
        to: &'a PeerMember,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        let is_running = self.crashes == self.net.crashes(self.from);
        let is_there = is_running && to.address == self.net.address(to.id);
        let carried = tokio::time::timeout(limit, async move {
            match if is_there { self.net.deliver(self.from, to.id, request).await } else { None } {
                Some(answer) => answer,
                None => std::future::pending().await,
            }
        });
        carried.map_err(|_| Unreachable { id: to.id, why: "timeout".into() }).boxed()
    }

    fn accepts_keep_alives(&self, member: u64) -> bool {
        self.net.state.lock().unwrap().accepting.contains(&member)
    }
}

/// Three members, each with a disk of its own.
pub struct Trio {
    pub net: Net,
    pub disks: BTreeMap<u64, FaultDisk>,
    pub up: BTreeMap<u64, (Quorum, Recorder)>,
    pub settings: QuorumSettings,
}

impl Trio {
    pub async fn start(seed: u64, loss: u32, settings: QuorumSettings) -> Trio {
        let disks = (1..=3).map(|id| (id, FaultDisk::new(seed * 3 + id))).collect();
        let mut trio = Trio { net: Net::new(seed, loss), disks, up: BTreeMap::new(), settings };
        for id in 1..=3 {
            trio.boot(id).await;
        }
        let voters = (1..=3).map(|id| (id, format!("node {id}"))).collect();
        trio.up[&1].0.initialize(voters).await.unwrap();
        trio
    }

    pub async fn boot(&mut self, id: u64) {
        let settings = QuorumSettings { node_id: id, ..self.settings.clone() };
        let disk = Arc::new(self.disks[&id].clone());
        let recorder = Recorder::default();
        let end = Endpoint { net: self.net.clone(), from: id, crashes: self.net.crashes(id) };
        let quorum = Quorum::start(settings, disk, Box::new(recorder.clone()), end).await.unwrap();
        self.net.state.lock().unwrap().up.insert(id, quorum.clone());
        self.up.insert(id, (quorum, recorder));
    }

    /// Cuts the power of a member.
    pub async fn crash(&mut self, id: u64) {
        self.net.state.lock().unwrap().up.remove(&id);
        *self.net.state.lock().unwrap().crashes.entry(id).or_default() += 1;
        self.disks[&id].power_off_after(0);
        if let Some((quorum, _)) = self.up.remove(&id) {
            quorum.shutdown().await;
        }
        self.disks[&id].crash();
    }

    /// Waits for a leader other than `except` that is ready.
    pub async fn leader(&self, except: u64) -> u64 {
        loop {
            let ready = |id: &u64, status: &QuorumStatus| *id != except && status.leader_ready;
            let found = self.up.iter().find(|(id, (quorum, _))| ready(id, &quorum.status().borrow()));
            if let Some((id, _)) = found {
                return *id;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until all running members have applied the same commands, up to `last`. Returns them.
    pub async fn wait_for_agreement(&self, last: &[u8]) -> Vec<Vec<u8>> {
        loop {
            let recorded: Vec<_> =
                self.up.values().map(|(_, recorder)| recorder.entries.lock().unwrap().clone()).collect();
            let done =
                recorded.iter().all(|entries| entries.last().is_some_and(|(_, command)| command == last));
            if done {
                assert!(recorded.windows(2).all(|pair| pair[0] == pair[1]), "histories differ");
                return recorded[0].iter().map(|(_, command)| command.clone()).collect();
            }
            assert!(
                self.up.values().all(|(quorum, _)| quorum.status().borrow().state == QuorumState::Running)
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Takes snapshots after a few entries, so that a lagging member needs one.
pub fn frequent_snapshots() -> QuorumSettings {
    QuorumSettings {
        segment_bytes: 2000,
        snapshot_entries: 10,
        keep_entries: 5,
        ..settings(DiskExecutor::Inline)
    }
}

/// The timeouts of a broker.
pub fn broker_settings(executor: DiskExecutor) -> QuorumSettings {
    QuorumSettings {
        heartbeat: Duration::from_millis(100),
        election_min: Duration::from_millis(400),
        election_max: Duration::from_millis(500),
        ..settings(executor)
    }
}
