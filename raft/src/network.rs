//! Sends openraft's requests to the other members, over a [`Transport`].

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::applier::RaftSnapshot;
use crate::candidates::Candidates;
use crate::codec::weight;
use crate::elections::ForcedElections;
use crate::heartbeats::LeaderHeartbeats;
use crate::leader_contact::Reception;
use crate::message::{AppendResponse, Request, Response, SnapshotChunk, ignoring_lease, is_implausible};
use crate::reachability::LeaderProbes;
use crate::round_trips::RoundTrips;
use crate::settings::DiskExecutor;
use crate::snapshot::Data;
use crate::status::{QuorumState, QuorumStatus};
use crate::transport::{PeerMember, Transport};
use crate::types::{Entry, LeaderId, LogId, Member, Membership, SnapshotMeta, Types, Vote};

/// Bytes of one snapshot chunk.
const CHUNK_SIZE: usize = 1 << 20;
/// Timeout for log entries, and the time added for each MiB. After a timeout they are sent again from the beginning,
/// and nothing behind them is committed meanwhile.
const ENTRIES_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const TIMEOUT_PER_MIB: Duration = Duration::from_secs(1);
/// Timeout of a snapshot chunk. The last one includes installing the snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the answer whether a member misses the leader. Round trips come on top. It is shorter than TCP's first
/// retransmission, so that a lost packet shows.
const QUERY_TIMEOUT: Duration = Duration::from_millis(150);
/// Between two measurements of a round trip.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The addresses of all members. openraft keeps its connections when a member moves.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// As in the newest membership.
    in_membership: BTreeMap<u64, String>,
    /// As reported by members that have moved since.
    reported: BTreeMap<u64, String>,
}

impl Addresses {
    /// Takes the addresses of a new membership. An address that has changed there is newer than the reported one.
    pub fn update(&self, members: impl Iterator<Item = (u64, String)>) {
        let mut known = self.0.lock();
        let in_membership = members.collect();
        let before = std::mem::replace(&mut known.in_membership, in_membership);
        let Known { in_membership, reported } = &mut *known;
        reported.retain(|id, _| in_membership.contains_key(id) && in_membership.get(id) == before.get(id));
    }

    /// Notes the address that a member reports.
    pub fn note(&self, id: u64, address: String) {
        self.0.lock().reported.insert(id, address);
    }

    pub fn is(&self, id: u64, address: &str) -> bool {
        self.of(id).is_some_and(|known| known == address)
    }

    /// The address for requests to a member.
    pub fn of(&self, id: u64) -> Option<String> {
        let known = self.0.lock();
        known.reported.get(&id).or_else(|| known.in_membership.get(&id)).cloned()
    }
}

/// Creates a [`PeerLink`] for each peer.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    pub transport: Arc<dyn Transport>,
    pub executor: DiskExecutor,
    pub forced_elections: ForcedElections,
    pub addresses: Addresses,
    pub candidates: Candidates,
    pub round_trips: RoundTrips,
    /// Notified if a snapshot cannot be read.
    pub failed_read: Arc<Notify>,
}

/// Sends the requests to one peer.
pub(crate) struct PeerLink {
    network: PeerNetwork,
    /// As it was when the link was created.
    peer: PeerMember,
}

impl RaftNetworkFactory<Types> for PeerNetwork {
    type Network = PeerLink;

    async fn new_client(&mut self, target: u64, node: &Member) -> PeerLink {
        self.link(PeerMember { id: target, address: node.addr.clone() })
    }
}

impl PeerNetwork {
    pub fn link(&self, peer: PeerMember) -> PeerLink {
        PeerLink { network: self.clone(), peer }
    }

    /// After a start: asks the other voters for the ends of their logs, which are in the response to a pre-vote.
    pub(crate) async fn query_voters(mut self, member: u64, membership: Membership, pause: Duration) {
        loop {
            let unanswered = self.candidates.unanswered();
            let mut asked = Vec::new();
            for (id, node) in unanswered.iter().filter_map(|id| Some((*id, membership.get_node(id)?))) {
                let link = self.new_client(id, node).await;
                asked.push(async move { link.request_vote(probe(member), Request::PreVote, pause).await });
            }
            if asked.is_empty() {
                return;
            }
            // Voters that did not respond are asked again.
            let _ = join_all(asked).await;
            sleep(pause).await;
        }
    }

    /// Whether `count` of these members miss the leader too, and whether this member hears as many.
    pub(crate) async fn miss_leader(
        self,
        member: u64,
        others: Vec<(u64, String)>,
        count: usize,
    ) -> (bool, Reception) {
        let (query, begun) = (&Request::PreVote(leader_query(member)), Instant::now());
        let ask = |(id, address)| {
            let link = self.link(PeerMember { id, address });
            let prompt_until = begun + QUERY_TIMEOUT + self.round_trips.distance(id) * 2;
            async move { (link.call_measured(query, QUERY_TIMEOUT).await, Instant::now() < prompt_until) }
        };
        let mut asked: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        let (mut missing, mut heard, mut is_any_late) = (0, 0, false);
        while missing < count
            && let Some((response, is_prompt)) = asked.next().await
        {
            missing += usize::from(matches!(&response, Ok(Response::Vote(vote)) if vote.vote_granted));
            heard += usize::from(response.is_ok() && is_prompt);
            is_any_late |= !is_prompt;
        }
        let reception = match is_any_late {
            _ if heard >= count => Reception::HearsOthers,
            true => Reception::CutOff,
            false => Reception::Unknown,
        };
        (missing >= count, reception)
    }

    /// Measures the round trips between the leader and the other members. The response to a pre-vote needs no disk.
    /// While heartbeats get their responses as fast as expected, none is sent. On other members than the leader, the
    /// outcomes also go to `leader_probes`.
    ///
    /// Followers call each other only while they miss the leader, often during a stall. So they measure a voter that
    /// seems far again: its false distance would hide the next stall.
    pub(crate) async fn measure_round_trips(
        mut self,
        mut status: watch::Receiver<QuorumStatus>,
        heartbeats: LeaderHeartbeats,
        leader_probes: LeaderProbes,
    ) {
        // The status also changes with each applied command.
        let view = |status: &QuorumStatus| {
            (status.leader, status.voters.len() + status.learners.len(), status.state.clone())
        };
        loop {
            let now = status.borrow().clone();
            let others = now.voters.iter().chain(&now.learners).filter(|(id, _)| **id != now.node_id);
            let is_wanted = |id: u64| {
                now.is_leader()
                    || now
                        .leader
                        .is_some_and(|leader| id == leader || self.round_trips.seems_farther(id, leader))
            };
            let peers: Vec<_> = others.filter(|(id, _)| is_wanted(**id)).collect();
            let mut asked = Vec::new();
            for &(id, addr) in &peers {
                if self.round_trips.confirm_by_heartbeat(*id) {
                    continue;
                }
                let link = self.new_client(*id, &Member { addr: addr.clone() }).await;
                let probe = probe(now.node_id);
                let limit = leader_probes.timeout(now.term);
                asked.push(async move { (*id, link.request_vote(probe, Request::PreVote, limit).await) });
            }
            // Members that did not respond are asked again.
            let responses = join_all(asked).await;
            let has_failed =
                responses.iter().any(|(id, response)| now.leader == Some(*id) && response.is_err());
            leader_probes.note(now.term, !has_failed);
            let has_ended = tokio::select! {
                biased;
                changed = status.wait_for(|later| view(later) != view(&now)) => changed.is_err(),
                () = heartbeats.after(Instant::now(), MEASURE_INTERVAL), if !peers.is_empty() => false,
            };
            if has_ended || status.borrow().state != QuorumState::Running {
                return;
            }
        }
    }
}

/// Asks whether the receiver misses the leader, in the form of a pre-vote that Raft cannot grant.
fn leader_query(member: u64) -> VoteRequest<Types> {
    ignoring_lease(probe(member))
}

pub(crate) fn is_leader_query(vote: &VoteRequest<Types>) -> bool {
    vote.leadership_transfer_from.is_some() && vote.vote.leader_id.term == 0
}

/// A pre-vote that no member grants.
pub(crate) fn probe(member: u64) -> VoteRequest<Types> {
    VoteRequest::new(Vote::new(0, member), None)
}

type Failure = Unreachable<Types>;

impl PeerLink {
    /// Any failure counts as unreachable. openraft then backs off instead of trying again at once.
    async fn call(&self, request: &Request, limit: Duration) -> Result<Response, Failure> {
        let PeerMember { id, address } = &self.peer;
        let peer = PeerMember {
            id: *id,
            address: self.network.addresses.of(*id).unwrap_or_else(|| address.clone()),
        };
        let response = self.network.transport.call(&peer, request.encode(), limit).await;
        let response =
            Response::decode(response.map_err(|e| Failure::new(&e))?).map_err(|e| Failure::new(&e))?;
        self.network.round_trips.note_response(*id);
        if response.vote().is_some_and(|vote| is_implausible(vote, request.vote().leader_id.term)) {
            Err(Failure::from_string(format!("peer {id} claims an implausible term")))
        } else {
            Ok(response)
        }
    }

    /// Sends heartbeats at `interval` until one gets a response. The interval does not grow with the round trip.
    async fn send_heartbeat(&self, heartbeat: &Request, interval: Duration) -> Result<Response, Failure> {
        let limit = self.network.round_trips.timeout(self.peer.id, interval);
        let first_sent = Instant::now();
        let mut sent = FuturesUnordered::new();
        loop {
            sent.push(self.call(heartbeat, limit));
            if let Ok(Some(response)) = timeout(interval, sent.next()).await {
                self.network
                    .round_trips
                    .note_heartbeat(self.peer.id, response.is_ok().then(|| first_sent.elapsed()));
                return response;
            }
        }
    }

    pub async fn keep_alive(self, vote: Vote, interval: Duration) {
        let limit = self.network.round_trips.timeout(self.peer.id, interval);
        let _unreachable = self.call(&Request::KeepAlive(vote), limit).await;
    }

    /// See [`Request::Compare`].
    pub async fn confirms_copy(self, vote: Vote, copied: Option<LogId>) -> bool {
        let limit = self.network.round_trips.timeout(self.peer.id, QUERY_TIMEOUT);
        matches!(self.call(&Request::Compare(vote, copied), limit).await, Ok(Response::Compare(true)))
    }

    /// Whether the peer runs and is reachable on the connection that this member has opened.
    pub async fn responds(self, member: u64) -> bool {
        self.grants(probe(member), QUERY_TIMEOUT).await.is_some()
    }

    /// The index of the peer's last entry, which may not be on its disk yet. `None` without a response.
    pub async fn last_received(self, member: u64) -> Option<Option<u64>> {
        match self.call_measured(&Request::PreVote(probe(member)), QUERY_TIMEOUT).await {
            Ok(Response::Vote(response)) => Some(response.last_log_id.map(|id| id.index)),
            _ => None,
        }
    }

    /// The answer to a query in the form of a pre-vote. Round trips come on top of `limit`.
    pub async fn grants(self, query: VoteRequest<Types>, limit: Duration) -> Option<bool> {
        let limit = self.network.round_trips.timeout(self.peer.id, limit);
        match self.call(&Request::PreVote(query), limit).await {
            Ok(Response::Vote(response)) => Some(response.vote_granted),
            _ => None,
        }
    }

    /// Sends a request that needs little time at the peer, and measures the round trip.
    async fn call_measured(&self, request: &Request, limit: Duration) -> Result<Response, Failure> {
        let limit = self.network.round_trips.probe_timeout(self.peer.id, limit);
        let asked = Instant::now();
        let response = self.call(request, limit).await;
        match &response {
            Ok(_) if matches!(request, Request::PreVote(_)) => {
                self.network.round_trips.record(self.peer.id, asked.elapsed())
            }
            Err(_) if asked.elapsed() >= limit => self.network.round_trips.timed_out(self.peer.id),
            _ => {}
        }
        response
    }

    /// Whether the vote is split: the peer voted for itself, and has fewer entries than this member. With equal
    /// entries, the member with the greater id starts the next election.
    fn is_split_vote(&self, response: &VoteResponse<Types>, mine: (Option<LogId>, LeaderId)) -> bool {
        let peer = self.peer.id;
        let theirs = response.vote.leader_id;
        let kept = theirs.term == mine.1.term && theirs.voted_for == peer;
        kept && (response.last_log_id, peer) < (mine.0, mine.1.voted_for)
    }

    /// Requests a vote or a pre-vote. A vote does not count if this member may lack committed entries.
    async fn request_vote(
        &self,
        mine: VoteRequest<Types>,
        kind: fn(VoteRequest<Types>) -> Request,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, Failure> {
        let Response::Vote(response) = self.call_measured(&kind(mine.clone()), limit).await? else {
            return Err(self.unexpected_response());
        };
        self.network.candidates.note_response(self.peer.id, &response);
        Ok(VoteResponse {
            vote_granted: response.vote_granted && self.network.candidates.may_lead(&mine),
            ..response
        })
    }

    fn unexpected_response(&self) -> Failure {
        Failure::from_string(format!("peer {} sent an unexpected response", self.peer.id))
    }

    /// Sends all chunks. The last response has the peer's vote.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Result<SnapshotResponse<Types>, Failure> {
        let RaftSnapshot { meta, snapshot: data } = snapshot;
        let whole = self.network.executor.run(move || data.read()).await;
        let whole =
            whole.inspect_err(|_| self.network.failed_read.notify_one()).map_err(|e| Failure::new(&e))?;
        let mut chunk = first_chunk(vote, meta, &whole);
        loop {
            match self.call(&Request::Chunk(chunk.clone()), CHUNK_TIMEOUT).await? {
                Response::Installed(vote) => return Ok(SnapshotResponse::new(vote)),
                Response::Chunk(true) => next_chunk(&mut chunk, &whole).map_err(|e| Failure::new(&e))?,
                _ => return Err(self.unexpected_response()),
            }
        }
    }
}

/// `None` without entries: a heartbeat needs no disk.
fn entries_timeout(entries: &[Entry]) -> Option<Duration> {
    let mib = entries.iter().map(weight).sum::<u64>() >> 20;
    (!entries.is_empty()).then(|| ENTRIES_TIMEOUT + TIMEOUT_PER_MIB * mib as u32)
}

fn first_chunk(vote: Vote, meta: SnapshotMeta, whole: &Bytes) -> SnapshotChunk {
    let total = whole.len() as u64;
    let crc = u64::from(crc32c::crc32c(whole));
    SnapshotChunk { vote, meta, total, crc, offset: 0, part: part(whole, 0) }
}

fn next_chunk(chunk: &mut SnapshotChunk, whole: &Bytes) -> io::Result<()> {
    chunk.offset += chunk.part.len() as u64;
    chunk.part = part(whole, chunk.offset as usize);
    if chunk.part.is_empty() {
        Err(io::Error::other("the peer expects more than the whole snapshot"))
    } else {
        Ok(())
    }
}

fn part(whole: &Bytes, from: usize) -> Bytes {
    whole.slice(from..whole.len().min(from + CHUNK_SIZE))
}

impl RaftNetworkV2<Types> for PeerLink {
    type SnapshotData = Data;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let previous = rpc.prev_log_id;
        let last = rpc.entries.last().map(|entry| entry.log_id).or(previous);
        let limit = entries_timeout(&rpc.entries);
        let request = Request::Append(rpc);
        let response = match limit {
            Some(limit) => self.call(&request, limit).await?,
            None => self.send_heartbeat(&request, option.hard_ttl()).await?,
        };
        match (response, previous) {
            (Response::Append(AppendResponse::Success), _) => Ok(Ok(last)),
            (Response::Append(AppendResponse::Conflict), Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (Response::Append(AppendResponse::HigherVote(vote)), _) => Ok(Err(AppendError::HigherVote(vote))),
            _ => Err(self.unexpected_response().into()),
        }
    }

    async fn vote(
        &mut self,
        mut rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if self.network.forced_elections.include(rpc.vote.leader_id.term) {
            rpc = ignoring_lease(rpc);
        }
        let mine = (rpc.last_log_id, rpc.vote.leader_id);
        let response = self.request_vote(rpc, Request::Vote, option.hard_ttl()).await?;
        if self.is_split_vote(&response, mine) {
            self.network.forced_elections.report_split_vote();
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.request_vote(rpc, Request::PreVote, option.hard_ttl()).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => Ok(sent?),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        match self.call_measured(&Request::TransferLeader(rpc), option.hard_ttl()).await? {
            Response::TransferLeader(true) => Ok(Ok(())),
            _ => Err(self.unexpected_response().into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Addresses;

    #[test]
    fn a_reported_address_counts_until_the_membership_has_a_newer_one() {
        let addresses = Addresses::default();
        let write = |first: &str, second: &str| {
            addresses.update([(1, first.to_owned()), (2, second.to_owned())].into_iter());
        };
        write("old", "old");
        addresses.note(1, "new".into());
        addresses.note(2, "new".into());
        write("newer", "old");
        assert!(
            addresses.is(1, "newer") && addresses.is(2, "new"),
            "only the first address has changed in the membership"
        );
        addresses.update([(1, "newer".to_owned())].into_iter());
        assert_eq!(addresses.of(2), None);
    }
}
