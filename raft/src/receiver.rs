//! The receiving side of [`crate::network`].

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest, VoteResponse};
use openraft::storage::Snapshot;
use parking_lot::Mutex;
use tokio::spawn;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::applier::Applier;
use crate::candidates::Candidates;
use crate::gaps::PeerGaps;
use crate::heartbeats::LeaderHeartbeats;
use crate::leader_contact::LeaderContact;
use crate::message::{AppendResponse, Request, Response, SnapshotChunk, is_implausible};
use crate::network::is_leader_query;
use crate::reachability::LeaderProbes;
use crate::resumption::is_intact_query;
use crate::settings::QuorumSettings;
use crate::snapshot::Data;
use crate::store::Store;
use crate::types::{LogId, Types, Vote};

type Raft = openraft::Raft<Types, Applier>;

/// Bytes of the largest accepted snapshot.
const MAX_SNAPSHOT: u64 = 1 << 30;

/// State of the requests that a leader sends.
#[derive(Debug)]
pub(crate) struct Incoming {
    /// The received part of a snapshot.
    snapshot: Mutex<Vec<u8>>,
    pub leader: Mutex<LeaderContact>,
    pub gaps: PeerGaps,
    settings: QuorumSettings,
    candidates: Candidates,
    pub store: Store,
    pub heartbeats: LeaderHeartbeats,
    pub leader_probes: LeaderProbes,
    /// Since when the heartbeats have named committed entries that this member lacks, and no entry has arrived.
    starved_since: Mutex<Option<Instant>>,
    /// The highest term of a leader that has sent entries. The store has it only once the vote is durable.
    pub newest_term: watch::Sender<u64>,
    /// Set while the log may lack committed entries: the lowest term in which this member may lead it.
    pub first_unused_term: Mutex<Option<u64>>,
    /// The end of the log at startup. `None` if it was empty or damaged.
    pub last_at_start: Option<LogId>,
    /// The term of the first leader that this process has heard.
    first_term: OnceLock<u64>,
    /// The leader lacks entries that this member has applied. The next start sets the log aside.
    pub has_diverged: watch::Sender<bool>,
}

/// Handles a request of a peer. `None` if there is no response: the connection should be closed.
pub(crate) async fn handle(raft: &Raft, incoming: &Incoming, request: Bytes) -> Option<Bytes> {
    let request = match Request::decode(request) {
        Ok(request) => request,
        Err(e) => {
            tracing::warn!(error = %e, "rejected a malformed message from a peer");
            return None;
        }
    };
    let term = raft.metrics().borrow_watched().current_term;
    if is_implausible(request.vote(), term) {
        tracing::warn!(
            term,
            claimed = request.vote().leader_id.term,
            "rejected a message from a peer: its term is implausible"
        );
        return None;
    }
    if request.has_gap() {
        tracing::warn!("rejected log entries from a peer: some are missing");
        return None;
    }
    if incoming.is_contradicted_by(&request) || *incoming.has_diverged.borrow() {
        incoming.note_divergence().await;
        return None;
    }
    match &request {
        Request::Append(append) => incoming.note_leader(&append.vote, append.leader_commit),
        Request::Chunk(chunk) => incoming.note_leader(&chunk.vote, chunk.meta.last_log_id),
        Request::KeepAlive(vote) => incoming.note_leader(vote, None),
        Request::Vote(_) | Request::PreVote(_) | Request::TransferLeader(_) | Request::Compare(..) => {}
    }
    incoming.note_supply(&request);
    let response = match request {
        Request::PreVote(vote) if is_leader_query(&vote) => {
            let vote_granted = !leads(raft) && incoming.misses_leader(term);
            Response::Vote(VoteResponse { vote_granted, ..raft.pre_vote(vote).await.ok()? })
        }
        Request::PreVote(vote) if is_intact_query(&vote) => {
            let vote_granted = incoming.first_unused_term.lock().is_none() && !incoming.store.is_repairing();
            Response::Vote(VoteResponse { vote_granted, ..raft.pre_vote(vote).await.ok()? })
        }
        Request::Append(append) => receive_entries(raft, incoming, append).await?,
        Request::Vote(vote) | Request::PreVote(vote)
            if incoming.store.is_repairing() || !incoming.candidates.is_up_to_date(&vote) =>
        {
            Response::Vote(refuse(raft, vote).await?)
        }
        Request::Vote(request) => Response::Vote(vote(raft, request).await?),
        Request::PreVote(vote) => Response::Vote(raft.pre_vote(vote).await.ok()?),
        Request::Chunk(chunk) => receive_chunk(raft, incoming, chunk).await?,
        Request::TransferLeader(_) if incoming.store.is_repairing() => Response::TransferLeader(false),
        Request::TransferLeader(transfer) => {
            Response::TransferLeader(matches!(raft.handle_transfer_leader(transfer).await, Ok(Ok(()))))
        }
        Request::KeepAlive(_) => Response::KeepAlive,
        Request::Compare(leader, copied) => Response::Compare(incoming.confirms_copy(&leader, copied)),
    };
    Some(response.encode())
}

/// Whether this member leads. It then gets no requests of a leader.
pub(crate) fn leads(raft: &Raft) -> bool {
    raft.metrics().borrow_watched().state == ServerState::Leader
}

/// openraft ignores a lease only if the request names the leader that this member follows. No read relies on leases.
pub(crate) async fn vote(raft: &Raft, mut request: VoteRequest<Types>) -> Option<VoteResponse<Types>> {
    if let Some(leader) = &mut request.leadership_transfer_from {
        *leader = raft.with_raft_state(|state| *state.vote_ref()).await.ok()?;
    }
    raft.vote(request).await.ok()
}

/// A pre-vote changes no state here, and its response has the same form.
async fn refuse(raft: &Raft, vote: VoteRequest<Types>) -> Option<VoteResponse<Types>> {
    let answer = raft.pre_vote(vote).await.ok()?;
    Some(VoteResponse { vote_granted: false, ..answer })
}

/// Also ends a repair. A leader sends lost entries again only after it has discarded this member's earlier
/// acknowledgements, so its commit point then covers all entries that were committed with their help.
async fn receive_entries(
    raft: &Raft,
    incoming: &Incoming,
    append: AppendEntriesRequest<Types>,
) -> Option<Response> {
    let term = append.vote.leader_id.term;
    let last = append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id);
    let response = match raft.append_entries(append).await.ok()? {
        Ok(_) => AppendResponse::Success,
        Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
        Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
    };
    let is_accepted = matches!(response, AppendResponse::Success);
    if incoming.store.is_repairing() && is_accepted && incoming.candidates.has_all_committed(term, last) {
        // In a task of its own, because the leader may give up this request before the disk responds.
        let store = incoming.store.clone();
        spawn(async move {
            if let Err(error) = store.finish_repair().await {
                tracing::warn!(%error, "failed to finish the repair of the metadata log");
            }
        });
    }
    Some(Response::Append(response))
}

async fn receive_chunk(raft: &Raft, incoming: &Incoming, chunk: SnapshotChunk) -> Option<Response> {
    let whole = match incoming.add(&chunk) {
        Received::Rejected => return Some(Response::Chunk(false)),
        Received::Incomplete => return Some(Response::Chunk(true)),
        Received::Complete(bytes) => bytes,
    };
    let snapshot = Snapshot { meta: chunk.meta, snapshot: Data::Received(whole) };
    let installed = raft.install_full_snapshot(chunk.vote, snapshot).await.ok()?;
    Some(Response::Installed(installed.vote))
}

enum Received {
    Rejected,
    Incomplete,
    Complete(Bytes),
}

impl Incoming {
    pub fn new(candidates: Candidates, store: Store, settings: QuorumSettings) -> Incoming {
        let gaps = PeerGaps::default();
        let heartbeats = LeaderHeartbeats::new(settings.heartbeat);
        Incoming {
            snapshot: Mutex::default(),
            leader: Mutex::new(LeaderContact::new(gaps.clone(), settings.silence)),
            gaps,
            settings,
            candidates,
            last_at_start: store.last().filter(|_| !store.is_repairing()),
            first_term: OnceLock::new(),
            store,
            heartbeats,
            leader_probes: LeaderProbes::default(),
            starved_since: Mutex::default(),
            newest_term: watch::Sender::default(),
            first_unused_term: Mutex::default(),
            has_diverged: watch::Sender::default(),
        }
    }

    /// Whether the sender lacks a committed entry of this member. A deposed leader may.
    fn is_contradicted_by(&self, request: &Request) -> bool {
        let (ids, entries) = match request {
            Request::Append(append) => ([append.prev_log_id, append.leader_commit], &append.entries[..]),
            Request::Chunk(chunk) => ([chunk.meta.last_log_id, None], &[][..]),
            _ => return false,
        };
        let term = request.vote().leader_id.term;
        self.newest_term.send_if_modified(|newest| std::mem::replace(newest, term.max(*newest)) < term);
        term == *self.newest_term.borrow()
            && self.store.is_contradicted_by(term, ids.into_iter().flatten(), entries)
    }

    /// Once this log follows the leader, each entry that the copy lacks has been dropped, or has made it diverge.
    fn confirms_copy(&self, leader: &Vote, copied: Option<LogId>) -> bool {
        let term = |id: LogId| id.leader_id.term;
        // A log that has begun under a later leader may be a download of the copy itself.
        let is_kept = self.last_at_start.is_some()
            || self.first_term.get().is_some_and(|first| Some(*first) <= copied.map(term));
        is_kept
            && self.first_unused_term.lock().is_none()
            && !self.store.is_repairing()
            && self.store.last().map(term) == Some(leader.leader_id.term)
            && self.store.dropped() <= copied
    }

    async fn note_divergence(&self) {
        if *self.has_diverged.borrow() {
            return;
        }
        // Without the mark, the next start finds the same contradiction.
        if let Err(error) = self.store.mark_diverged().await {
            tracing::error!(%error, "failed to mark the metadata log as diverged");
        }
        self.has_diverged.send_replace(true);
    }

    /// Time since the last request of a leader.
    pub fn silence(&self) -> Duration {
        self.leader.lock().silence()
    }

    /// For how long this member has lacked committed entries without receiving any, although heartbeats arrive.
    pub fn starvation(&self) -> Duration {
        self.starved_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn note_supply(&self, request: &Request) {
        let is_starved = match request {
            Request::Append(append) => append.entries.is_empty() && append.leader_commit > self.store.last(),
            Request::Chunk(_) => false,
            _ => return,
        };
        let mut since = self.starved_since.lock();
        if is_starved {
            since.get_or_insert_with(Instant::now);
        } else {
            *since = None;
        }
    }

    /// The time until the leader is late; zero if it is. That is well before its timeout, because a short stall must be
    /// noticed while it lasts: TCP holds up the leader's connection for longer.
    pub fn time_until_late(&self) -> Duration {
        (self.settings.silence / 2).saturating_sub(self.silence())
    }

    /// Whether more than one heartbeat of the leader of `term` is missing, beyond the gaps that it is known for, or
    /// requests do not reach it.
    fn misses_leader(&self, term: u64) -> bool {
        let leader = self.leader.lock();
        let known_gaps = leader.timeout() - self.settings.silence;
        leader.silence() > self.settings.heartbeat * 5 / 2 + known_gaps
            || self.leader_probes.is_unreachable(term)
    }

    fn note_leader(&self, leader: &Vote, committed: Option<LogId>) {
        self.first_term.get_or_init(|| leader.leader_id.term);
        let mut contact = self.leader.lock();
        if !contact.time_to_resume().is_zero() {
            // The probes have failed because this member was cut off.
            self.leader_probes.note(leader.leader_id.term, true);
        }
        contact.note_request(leader.leader_id);
        drop(contact);
        self.candidates.note_committed(leader.leader_id.term, committed);
        self.heartbeats.note();
    }

    /// Chunks of two leaders cannot mix, because the checksum covers the whole snapshot.
    fn add(&self, chunk: &SnapshotChunk) -> Received {
        let mut bytes = self.snapshot.lock();
        if chunk.offset == 0 {
            bytes.clear();
        }
        let end = chunk.offset.saturating_add(chunk.part.len() as u64);
        if chunk.total > MAX_SNAPSHOT || chunk.offset != bytes.len() as u64 || end > chunk.total {
            return Received::Rejected;
        }
        bytes.extend_from_slice(&chunk.part);
        if end < chunk.total {
            return Received::Incomplete;
        }
        let whole = std::mem::take(&mut *bytes);
        if u64::from(crc32c::crc32c(&whole)) == chunk.crc {
            Received::Complete(whole.into())
        } else {
            Received::Rejected
        }
    }
}
