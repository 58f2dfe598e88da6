//! The interface to the quorum for the rest of the node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{self, ClientWriteError, Fatal, ForwardReason, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use storage::disk::Disk;
use storage::log::Finding;
use tokio::spawn;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::applier::{Applier, at};
use crate::candidates::Candidates;
use crate::elections::{ForcedElections, elect_after_start};
use crate::eraser::SecretEraser;
use crate::gaps::PeerGaps;
use crate::heartbeats::LeaderHeartbeats;
use crate::machine::{LogPosition, StateMachine};
use crate::network::{Addresses, PeerNetwork, TIMEOUT_PER_MIB};
use crate::receiver::{Incoming, handle, leads};
use crate::resumption::{self, LeaderLog};
use crate::round_trips::RoundTrips;
use crate::scrubber::WalScrubber;
use crate::settings::{QuorumSettings, openraft_config};
use crate::snapshot::Snapshots;
use crate::status::{QuorumState, QuorumStatus};
use crate::store::Store;
use crate::supervisor::Supervisor;
use crate::timers::Timers;
use crate::transport::{PeerMember, Transport};
use crate::types::{Member, OpaqueCommand, Types};
use crate::voters::CaughtUp;

/// A leader without responses from a majority for this time may have a successor. Round trips come on top.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// A leader counts as cut off if a majority has not responded for this time, or has not stored its last entry.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

/// Longest wait for another voter to take over the leadership. Four messages between the two come on top.
const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(300);

/// A member of a quorum that orders opaque commands. Clones are the same member.
#[derive(Clone)]
pub struct Quorum {
    pub(crate) raft: openraft::Raft<Types, Applier>,
    store: Store,
    scrubber: Arc<WalScrubber>,
    eraser: Arc<SecretEraser>,
    incoming: Arc<Incoming>,
    pub(crate) network: PeerNetwork,
    pub(crate) addresses: Addresses,
    pub(crate) caught_up: CaughtUp,
    /// Locked during a change of the members.
    pub(crate) change: Arc<tokio::sync::Mutex<()>>,
    status: watch::Receiver<QuorumStatus>,
}

/// A command that was committed, and applied on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub at: LogPosition,
    /// The result of the state machine.
    pub answer: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("metadata log: {0}")]
    Disk(#[from] io::Error),
    #[error("metadata log settings: {0}")]
    Settings(String),
    #[error("metadata log: {0}")]
    Fatal(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written. Try again at `leader`; without one, try again here later.
    #[error("not the leader of the quorum")]
    NotLeader { leader: Option<u64> },
    /// Nothing was written.
    #[error("a command of {0} bytes is too large")]
    TooLarge(usize),
    /// The command may or may not be committed, now or later.
    #[error("leadership, or the majority, was lost while the command was being committed")]
    Unknown,
    /// The member failed or was stopped. The command may or may not be committed.
    #[error("this member of the quorum has stopped")]
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    /// There is a log already. Nothing was changed.
    #[error("the quorum is already initialised")]
    NotEmpty,
    #[error("node {0} is not among the voters")]
    NotAVoter(u64),
    #[error("this member of the quorum has stopped")]
    Stopped,
}

/// Bytes of the largest command.
pub const MAX_COMMAND: usize = 16 << 20;

impl Quorum {
    /// Opens the log in `settings.dir`, restores `machine` from the newest snapshot, and joins the quorum of that log.
    /// With an empty log it waits for [`Quorum::initialize`] or for a leader's request. Runs on the tokio runtime of
    /// the caller.
    pub async fn start(
        settings: QuorumSettings,
        disk: Arc<dyn Disk>,
        machine: Box<dyn StateMachine>,
        transport: impl Transport,
    ) -> Result<Quorum, StartError> {
        let config =
            openraft_config(&settings).validate().map_err(|e| StartError::Settings(e.to_string()))?;
        let (store, snapshots) = open(disk, &settings).await?;
        let applier = Applier::new(machine, snapshots.clone(), settings.executor.clone());
        let (dropped, addresses) = (applier.dropped_secrets(), Addresses::default());
        let candidates = Candidates::default();
        let incoming = Arc::new(Incoming::new(candidates.clone(), store.clone(), settings.clone()));
        let network = PeerNetwork {
            transport: Arc::new(transport),
            executor: settings.executor.clone(),
            forced_elections: ForcedElections::default(),
            addresses: addresses.clone(),
            candidates: candidates.clone(),
            round_trips: RoundTrips::default(),
            failed_read: Arc::default(),
        };
        let has_log = !store.is_empty() && !store.is_repairing();
        let config = Arc::new(config);
        let raft = openraft::Raft::new(settings.node_id, config, network.clone(), store.clone(), applier);
        let fatal = |fatal: Fatal<Types>| StartError::Fatal(fatal.to_string());
        let raft = raft.await.map_err(|error| match error {
            RaftError::APIError(error) => StartError::Settings(error.to_string()),
            RaftError::Fatal(error) => fatal(error),
        })?;
        if has_log {
            let known = raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
            let known = known.await.map_err(fatal)?;
            candidates.start(known.voter_ids().filter(|id| *id != settings.node_id), settings.is_restored);
            spawn(elect_after_start(raft.clone(), network.clone(), known, settings.clone()));
        }
        let (status_sender, status) =
            watch::channel(QuorumStatus { node_id: settings.node_id, ..QuorumStatus::default() });
        let (heartbeats, probes) = (incoming.heartbeats.clone(), incoming.leader_probes.clone());
        spawn(network.clone().measure_round_trips(status.clone(), heartbeats, probes));
        let timers = Timers {
            raft: raft.clone(),
            incoming: incoming.clone(),
            network: network.clone(),
            settings: settings.clone(),
        };
        spawn(timers.run());
        let executor = settings.executor.clone();
        let scrubber = Arc::new(WalScrubber::new(raft.clone(), store.clone(), snapshots, executor));
        spawn(scrubber.clone().run(network.failed_read.clone(), status.clone()));
        let eraser = Arc::new(SecretEraser::new(raft.clone(), store.clone(), settings.executor.clone()));
        spawn(eraser.clone().run(dropped, status.clone()));
        let caught_up = CaughtUp::default();
        let supervisor = Supervisor::new(
            raft.clone(),
            store.clone(),
            settings,
            status_sender,
            caught_up.clone(),
            addresses.clone(),
            network.forced_elections.clone(),
        );
        spawn(supervisor.run());
        let change = Arc::default();
        Ok(Quorum { raft, store, incoming, scrubber, eraser, network, addresses, caught_up, change, status })
    }

    /// Nothing was ever written to this member's log.
    pub fn is_empty(&self) -> bool {
        self.store.is_empty()
    }

    /// The index of the last stored entry, committed or not.
    pub fn last_index(&self) -> Option<u64> {
        self.store.last().map(|id| id.index)
    }

    /// The log was damaged at startup. This member takes no part in elections until a leader has sent it again.
    pub fn is_repairing(&self) -> bool {
        self.store.is_repairing()
    }

    /// The log comes from a backup, or has lost entries otherwise. That holds until [`Quorum::confirm_log`].
    pub fn doubt_log(&self, since_1970: Duration) {
        let term = resumption::first_unused_term(self.store.term(), since_1970);
        *self.incoming.first_unused_term.lock() = Some(term);
    }

    /// The log is that of the quorum now. Returns whether it was still in doubt.
    pub fn confirm_log(&self) -> bool {
        self.incoming.first_unused_term.lock().take().is_some()
    }

    /// On the leader, before its first proposal. Costs nothing unless its log is in doubt.
    pub async fn check_leader_log(&self) -> LeaderLog {
        let Some(unused) = *self.incoming.first_unused_term.lock() else { return LeaderLog::Complete };
        let status = self.status.borrow().clone();
        if resumption::are_enough_intact(&self.network, &status).await {
            return LeaderLog::Complete;
        }
        if status.term >= unused {
            return LeaderLog::Outdated;
        }
        resumption::elect_in(unused, &self.raft, &self.store, &self.network).await;
        let _ = timeout(CONFIRM_TIMEOUT, self.status().wait_for(|now| now.term != status.term)).await;
        LeaderLog::NeedsNewTerm
    }

    /// For a leader whose log is [outdated](LeaderLog::Outdated) by its own evidence: whether these other members have
    /// kept their logs, and had no entry that this log lacked at its start.
    pub async fn is_log_confirmed_by(&self, members: &[u64]) -> bool {
        let status = self.status.borrow().clone();
        resumption::is_confirmed_by(&self.network, &status, members, self.incoming.last_at_start).await
    }

    /// Returns once a leader lacks entries that this member has applied. The member then takes no further part, and
    /// fetches the leader's log after its next start.
    pub async fn divergence(&self) {
        // This member has the sender.
        let _ = self.incoming.has_diverged.subscribe().wait_for(|has_diverged| *has_diverged).await;
    }

    /// Returns once this member leads, or has heard its leader since the start and has applied an entry of that term.
    /// Until then its state may have entries that the quorum lacks, however high its index is.
    pub async fn agreement(&self) {
        let (mut status, mut heard) = (self.status(), self.incoming.newest_term.subscribe());
        let agrees = |status: &QuorumStatus, heard: u64| {
            status.leader_ready
                || heard == status.term && status.applied.is_some_and(|last| last.term == heard)
        };
        while !agrees(&status.borrow_and_update(), *heard.borrow_and_update()) {
            tokio::select! {
                biased;
                Ok(()) = status.changed() => {}
                // This member has the sender.
                _ = heard.changed() => {}
            }
        }
    }

    /// Checks the log and the snapshot now, as this member does daily. Returns what was found and repaired.
    pub async fn check_files(&self) -> io::Result<Vec<Finding>> {
        self.scrubber.check().await
    }

    /// Why the last check of the files, or its repair, failed.
    pub fn file_failure(&self) -> Option<String> {
        self.scrubber.failure.lock().clone()
    }

    /// Why the files still contain a secret that the state machine has dropped.
    pub fn erasure_failure(&self) -> Option<String> {
        self.eraser.failure.lock().clone()
    }

    /// Makes these members (id and address) the voters of a new quorum. Call it on one of them, and only if all of them
    /// are empty. A sole voter leads at once.
    pub async fn initialize(&self, voters: BTreeMap<u64, String>) -> Result<(), InitializeError> {
        let members: BTreeMap<u64, Member> =
            voters.into_iter().map(|(id, addr)| (id, Member { addr })).collect();
        self.raft.initialize(members).await.map_err(|e| match e {
            RaftError::APIError(errors::InitializeError::NotAllowed(_)) => InitializeError::NotEmpty,
            // Only a membership without any voter is invalid.
            RaftError::APIError(_) => InitializeError::NotAVoter(self.status.borrow().node_id),
            RaftError::Fatal(_) => InitializeError::Stopped,
        })
    }

    /// Returns once `command` is durable on a majority and applied on this member.
    ///
    /// Fails with [`ProposeError::Unknown`] as soon as this member no longer leads. A leader that is cut off does not
    /// learn of its successor, and fails after [`MAJORITY_TIMEOUT`] plus a second. Dropping the future does not
    /// withdraw the command.
    pub async fn propose(&self, command: Bytes) -> Result<Committed, ProposeError> {
        if command.len() > MAX_COMMAND {
            return Err(ProposeError::TooLarge(command.len()));
        }
        let transfer_time = TIMEOUT_PER_MIB * (command.len() >> 20) as u32;
        tokio::select! {
            biased;
            written = self.while_leading(self.write(OpaqueCommand(command))) => written,
            () = self.majority_lost() => Err(ProposeError::Unknown),
            () = self.majority_stalled(transfer_time) => Err(ProposeError::Unknown),
        }
    }

    /// Without responses from a majority during its lease, a leader cannot write. A short stall can cause that, so
    /// this waits for a response.
    async fn write(&self, command: OpaqueCommand) -> Result<Committed, ProposeError> {
        loop {
            match self.raft.client_write(command.clone()).await {
                Ok(written) => return Ok(Committed { at: at(written.log_id), answer: written.data }),
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))
                    if to.reason == ForwardReason::LeaseExpired =>
                {
                    self.confirmed_term(self.confirm_timeout()).await?;
                }
                Err(error) => return Err(propose_error(error)),
            }
        }
    }

    /// Returns once a majority has confirmed, after this call, that this member leads `term`. Until then no other
    /// leader can have committed anything. Fails after [`CONFIRM_TIMEOUT`] and two round trips if this member is cut
    /// off.
    pub async fn confirm(&self, term: u64) -> Result<(), ProposeError> {
        if self.confirmed_term(self.confirm_timeout()).await? == term {
            Ok(())
        } else {
            Err(ProposeError::NotLeader { leader: None })
        }
    }

    /// The heartbeat for the confirmation may wait for the response to the previous one.
    fn confirm_timeout(&self) -> Duration {
        CONFIRM_TIMEOUT + self.network.round_trips.longest() * 2
    }

    /// The time between a message to another member and its response.
    pub fn round_trip(&self, member: u64) -> Duration {
        self.network.round_trips.of(member)
    }

    /// Notes how long a member took to respond to a heartbeat that is not one of the quorum. It can replace a
    /// measurement of the round trip.
    pub fn note_response_time(&self, member: u64, time: Duration) {
        self.network.round_trips.note_heartbeat(member, Some(time));
    }

    /// The term that this member leads, confirmed by a majority within `limit`.
    async fn confirmed_term(&self, limit: Duration) -> Result<u64, ProposeError> {
        // By default openraft waits only for the length of a lease.
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(limit);
        let confirmed = timeout(limit, self.raft.get_read_linearizer(option)).await;
        let confirmed = confirmed.map_err(|_| ProposeError::NotLeader { leader: None })?;
        let confirmed = confirmed.map_err(|error| match error {
            RaftError::Fatal(_) => ProposeError::Stopped,
            RaftError::APIError(_) => ProposeError::NotLeader { leader: None },
        })?;
        Ok(confirmed.read_log_id().log_id().leader_id.term)
    }

    /// Returns once a majority does not respond.
    async fn majority_lost(&self) {
        loop {
            sleep(CONFIRM_TIMEOUT).await;
            if self.confirmed_term(MAJORITY_TIMEOUT).await.is_err() {
                return;
            }
        }
    }

    /// Returns once a majority responds to heartbeats, but stores no entry. If their disks hang, another leader could
    /// do no better. If the entries do not even arrive, as with a wrong MTU, this member hands over.
    async fn majority_stalled(&self, transfer_time: Duration) {
        sleep(MAJORITY_TIMEOUT + transfer_time).await;
        loop {
            sleep(CONFIRM_TIMEOUT).await;
            if self.lacks_copies() {
                break;
            }
        }
        if self.starves_majority().await {
            tracing::warn!(
                "the metadata of this controller does not reach the others; handing over to another one"
            );
            self.hand_over().await;
        }
    }

    /// Runs `work` while this member leads.
    pub(crate) async fn while_leading<T>(
        &self,
        work: impl Future<Output = Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        let term = self.status.borrow().term;
        let mut status = self.status.clone();
        let deposed =
            status.wait_for(|now| now.term > term && !now.is_leader() || now.state != QuorumState::Running);
        tokio::select! {
            biased;
            done = work => done,
            seen = deposed => match seen {
                Ok(now) if now.state == QuorumState::Running => Err(ProposeError::Unknown),
                _ => Err(ProposeError::Stopped),
            },
        }
    }

    /// Starts an election although the lease of the leader of `term` has not expired, because that leader has failed.
    /// Does nothing if there is a newer term or if this member is not a voter.
    pub async fn replace_leader(&self, term: u64) {
        let status = self.status.borrow().clone();
        let may_vote = status.voters.contains_key(&status.node_id) && !self.is_repairing();
        if status.term != term || status.is_leader() || !may_vote {
            return;
        }
        self.network.forced_elections.replace_leader(&self.raft, term).await;
    }

    /// Takes a snapshot of the applied entries. After a restart, this member does not apply them again.
    pub async fn take_snapshot(&self) {
        // An error means that the member has stopped.
        let _ = self.raft.trigger().snapshot().await;
    }

    /// On the leader: asks the member `to` to take over. The status shows the result.
    pub async fn transfer_leadership(&self, to: u64) {
        let _gone = self.raft.trigger().transfer_leader(to).await;
    }

    /// If this member leads, transfers the leadership to another voter that takes it in time.
    pub async fn hand_over(&self) {
        let mut status = self.status();
        let me = status.borrow().node_id;
        for successor in self.progress().map_or(vec![], |progress| progress.successors(me)) {
            if !status.borrow().is_leader() {
                return;
            }
            self.transfer_leadership(successor).await;
            // A voter that lags does not take over.
            let limit = HAND_OVER_TIMEOUT + self.round_trip(successor) * 2;
            let is_taken = |status: &QuorumStatus| status.leader.is_some_and(|leader| leader != me);
            let _ = timeout(limit, status.wait_for(is_taken)).await;
        }
    }

    /// Runs long work of the leader, so that no heartbeat waits for it. `None` after a panic, or during a shutdown.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        self.network.executor.compute(|| Ok(work())).await.ok()
    }

    /// Handles a request of another member, for the transport. `None` if there is no response: the connection should be
    /// closed.
    pub fn answer(&self, request: Bytes) -> impl Future<Output = Option<Bytes>> + Send + use<> {
        let raft = self.raft.clone();
        let incoming = self.incoming.clone();
        async move { handle(&raft, &incoming, request).await }
    }

    /// Time since the last request of a leader, or since the start; zero while this member leads.
    pub fn silence(&self) -> Duration {
        // After a restart, a former leader is its own leader until it learns of another one.
        if leads(&self.raft) { Duration::ZERO } else { self.incoming.silence() }
    }

    /// Like [`Quorum::silence`], but heartbeats do not count while the entries that they announce fail to arrive.
    pub fn time_without_entries(&self) -> Duration {
        if leads(&self.raft) {
            Duration::ZERO
        } else {
            self.incoming.silence().max(self.incoming.starvation())
        }
    }

    /// Time since the last request of another leader, or since the start.
    pub fn other_leader_silence(&self) -> Duration {
        self.incoming.silence()
    }

    /// The time until another leader counts as silent; zero if it does. The limit adapts to the gaps between its
    /// requests.
    pub fn time_until_silent(&self) -> Duration {
        self.incoming.leader.lock().time_until_silent()
    }

    /// The time until this member should [ask the other voters](Quorum::majority_misses_leader) about the leader; zero
    /// if it should. Their responses also show whether the silence is the leader's alone.
    pub fn time_until_late(&self) -> Duration {
        let is_unreachable = self.incoming.leader_probes.is_unreachable(self.status.borrow().term);
        if is_unreachable { Duration::ZERO } else { self.incoming.time_until_late() }
    }

    /// Whether this member may just have been cut off from the other voters, which would explain the leader's silence.
    pub fn may_be_cut_off(&self) -> bool {
        self.incoming.leader.lock().may_be_cut_off()
    }

    /// On the leader: the time since it last heard a majority of the voters. `None` if there is no other voter.
    pub fn majority_silence(&self) -> Option<Duration> {
        let status = self.status.borrow();
        let others = status.voters.keys().filter(|id| **id != status.node_id);
        let silences: Vec<_> = others.map(|id| self.network.round_trips.silence(*id)).collect();
        let needed = status.voters.len() / 2;
        let is_enough =
            |limit: &Duration| silences.iter().filter(|silence| *silence <= limit).count() >= needed;
        silences.iter().copied().filter(is_enough).min()
    }

    pub fn gaps(&self) -> &PeerGaps {
        &self.incoming.gaps
    }

    /// Whether the leader is silent, or the requests of this member do not reach it.
    pub fn misses_leader(&self) -> bool {
        self.time_until_silent().is_zero()
            || self.incoming.leader_probes.is_unreachable(self.status.borrow().term)
    }

    /// Whether a majority of the voters, this one included, misses the leader. A single voter may be the one that is
    /// cut off.
    pub async fn majority_misses_leader(&self) -> bool {
        let QuorumStatus { node_id, leader, voters, .. } = self.status.borrow().clone();
        let majority = voters.len() / 2 + 1;
        let asked = Instant::now();
        if let Some((&id, address)) = leader.and_then(|leader| voters.get_key_value(&leader)) {
            // Nobody waits for this response, because a frozen leader sends none.
            let (link, incoming) =
                (self.network.link(PeerMember { id, address: address.clone() }), self.incoming.clone());
            spawn(async move {
                if link.responds(node_id).await {
                    incoming.leader.lock().note_response(asked);
                }
            });
        }
        let others = voters.into_iter().filter(|(id, _)| *id != node_id && Some(*id) != leader);
        let (misses, reception) =
            self.network.clone().miss_leader(node_id, others.collect(), majority - 1).await;
        self.incoming.leader.lock().note_query(asked, reception);
        misses
    }

    pub fn heartbeats(&self) -> &LeaderHeartbeats {
        &self.incoming.heartbeats
    }

    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }

    /// Stops once the log is on disk.
    pub async fn shutdown(self) {
        if let Err(e) = self.raft.shutdown().await {
            tracing::error!(error = %e, "the quorum did not stop cleanly");
        }
        if let Err(e) = self.store.close().await {
            tracing::error!(error = %e, "failed to write the last entries of the metadata log");
        }
    }
}

async fn open(disk: Arc<dyn Disk>, settings: &QuorumSettings) -> io::Result<(Store, Arc<Snapshots>)> {
    let executor = settings.executor.clone();
    let settings = settings.clone();
    executor
        .run(move || {
            let (store, snapshots) = crate::store::open(disk, &settings)?;
            Ok((store, Arc::new(snapshots)))
        })
        .await
}

pub(crate) fn propose_error(e: RaftError<Types, ClientWriteError<Types>>) -> ProposeError {
    match e {
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
            ProposeError::NotLeader { leader: to.leader_id }
        }
        // The entry was truncated here, but a later leader may have it.
        RaftError::APIError(_) => ProposeError::Unknown,
        RaftError::Fatal(Fatal::StorageError(_) | Fatal::Panicked | Fatal::Stopped) => ProposeError::Stopped,
    }
}
