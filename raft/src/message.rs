//! The messages between members, as bytes: version (1) | kind (1) | body.

use std::io;

use bytes::{Buf, BufMut, Bytes};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

use crate::codec::{Coded, decode, malformed};
use crate::types::{Entry, LogId, SnapshotMeta, Types, Vote};

const VERSION: u8 = 1;
/// Each election raises the term by one, so no peer can be further ahead than this. A member that accepted such a term
/// would have few left.
const MAX_TERMS_AHEAD: u64 = 1 << 32;

/// Whether a peer claims a term that is too far ahead of `term`, the newest one known here.
pub(crate) fn is_implausible(vote: &Vote, term: u64) -> bool {
    vote.leader_id.term > term.saturating_add(MAX_TERMS_AHEAD)
}

pub(crate) enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    PreVote(VoteRequest<Types>),
    Chunk(SnapshotChunk),
    TransferLeader(TransferLeaderRequest<Types>),
    /// The sender still leads. See [`crate::keep_alive`].
    KeepAlive(Vote),
    /// The leader has started from a copy that ended with this entry. See [`crate::resumption`].
    Compare(Vote, Option<LogId>),
}

/// A chunk of a snapshot. Chunks arrive in order; offset 0 starts a new snapshot.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotChunk {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    /// Length and crc32c of the whole snapshot.
    pub total: u64,
    pub crc: u64,
    pub offset: u64,
    pub part: Bytes,
}

pub(crate) enum Response {
    Append(AppendResponse),
    /// The response to [`Request::Vote`] and [`Request::PreVote`].
    Vote(VoteResponse<Types>),
    /// `true` if the next chunk is expected, `false` if the snapshot has to start again.
    Chunk(bool),
    /// The snapshot was installed, or rejected because of this newer vote.
    Installed(Vote),
    /// Whether the member takes over the leadership.
    TransferLeader(bool),
    /// Confirms nothing: it extends no lease.
    KeepAlive,
    /// Whether the member has kept its log, follows the leader, and had no entry that the copy lacks.
    Compare(bool),
}

/// The sender knows the entries that it refers to.
pub(crate) enum AppendResponse {
    Success,
    /// The log lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

/// Asks the voters to ignore the lease of their leader, whichever that is. A message has only a flag for that, so the
/// receiver replaces the vote that stands for it: see [`crate::receiver::vote`].
pub(crate) fn ignoring_lease(request: VoteRequest<Types>) -> VoteRequest<Types> {
    VoteRequest { leadership_transfer_from: Some(request.vote), ..request }
}

impl Request {
    /// The sender's vote, with its term.
    pub fn vote(&self) -> &Vote {
        match self {
            Request::Append(append) => &append.vote,
            Request::Vote(vote) | Request::PreVote(vote) => &vote.vote,
            Request::Chunk(chunk) => &chunk.vote,
            Request::TransferLeader(transfer) => transfer.from_leader(),
            Request::KeepAlive(vote) | Request::Compare(vote, _) => vote,
        }
    }

    /// Whether log entries are missing in the request. openraft would write the gap to the log, and the member could
    /// never start again.
    pub fn has_gap(&self) -> bool {
        let Request::Append(append) = self else { return false };
        let before = append.prev_log_id.iter().map(|id| id.index);
        let indices: Vec<u64> = before.chain(append.entries.iter().map(|entry| entry.log_id.index)).collect();
        let begins_late = append.prev_log_id.is_none() && indices.first().is_some_and(|first| *first > 0);
        begins_late || indices.windows(2).any(|pair| pair[0].checked_add(1) != Some(pair[1]))
    }

    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            Request::Append(append) => {
                out.put_u8(1);
                append.put(&mut out);
            }
            Request::Vote(vote) => {
                out.put_u8(2);
                vote.put(&mut out);
            }
            Request::PreVote(vote) => {
                out.put_u8(3);
                vote.put(&mut out);
            }
            Request::Chunk(chunk) => {
                out.put_u8(4);
                chunk.put(&mut out);
            }
            Request::TransferLeader(transfer) => {
                out.put_u8(5);
                transfer.put(&mut out);
            }
            Request::KeepAlive(vote) => {
                out.put_u8(6);
                vote.put(&mut out);
            }
            Request::Compare(vote, copied) => {
                out.put_u8(7);
                (*vote, *copied).put(&mut out);
            }
        }
        out.into()
    }

    pub fn decode(bytes: Bytes) -> io::Result<Request> {
        match open(bytes)? {
            (1, body) => decode(body).map(Request::Append),
            (2, body) => decode(body).map(Request::Vote),
            (3, body) => decode(body).map(Request::PreVote),
            (4, body) => decode(body).map(Request::Chunk),
            (5, body) => decode(body).map(Request::TransferLeader),
            (6, body) => decode(body).map(Request::KeepAlive),
            (7, body) => decode(body).map(|(vote, copied)| Request::Compare(vote, copied)),
            (kind, _) => Err(malformed(format!("unknown kind of request: {kind}"))),
        }
    }
}

impl Response {
    /// The vote of the peer, if the response has one.
    pub fn vote(&self) -> Option<&Vote> {
        match self {
            Response::Append(AppendResponse::HigherVote(vote)) | Response::Installed(vote) => Some(vote),
            Response::Vote(answer) => Some(&answer.vote),
            Response::Append(_)
            | Response::Chunk(_)
            | Response::TransferLeader(_)
            | Response::KeepAlive
            | Response::Compare(_) => None,
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            Response::Append(answer) => {
                out.put_u8(1);
                answer.put(&mut out);
            }
            Response::Vote(answer) => {
                out.put_u8(2);
                answer.put(&mut out);
            }
            Response::Chunk(taken) => {
                out.put_u8(3);
                taken.put(&mut out);
            }
            Response::Installed(vote) => {
                out.put_u8(4);
                vote.put(&mut out);
            }
            Response::TransferLeader(taken) => {
                out.put_u8(5);
                taken.put(&mut out);
            }
            Response::KeepAlive => out.put_u8(6),
            Response::Compare(is_same) => {
                out.put_u8(7);
                is_same.put(&mut out);
            }
        }
        out.into()
    }

    pub fn decode(bytes: Bytes) -> io::Result<Response> {
        match open(bytes)? {
            (1, body) => decode(body).map(Response::Append),
            (2, body) => decode(body).map(Response::Vote),
            (3, body) => decode(body).map(Response::Chunk),
            (4, body) => decode(body).map(Response::Installed),
            (5, body) => decode(body).map(Response::TransferLeader),
            (6, body) if body.is_empty() => Ok(Response::KeepAlive),
            (7, body) => decode(body).map(Response::Compare),
            (kind, _) => Err(malformed(format!("unknown kind of response: {kind}"))),
        }
    }
}

/// Returns the kind and the body.
fn open(mut bytes: Bytes) -> io::Result<(u8, Bytes)> {
    match bytes.try_get_u8()? {
        VERSION => Ok((bytes.try_get_u8()?, bytes)),
        other => Err(malformed(format!("unknown message version: {other}"))),
    }
}

impl Coded for (Vote, Option<LogId>) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        Ok((Vote::get(from)?, Option::get(from)?))
    }
}

impl Coded for AppendEntriesRequest<Types> {
    fn put(&self, out: &mut Vec<u8>) {
        self.vote.put(out);
        self.prev_log_id.put(out);
        self.leader_commit.put(out);
        self.entries.put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        let vote = Vote::get(from)?;
        let prev_log_id = Option::get(from)?;
        let leader_commit = Option::<LogId>::get(from)?;
        Ok(AppendEntriesRequest { vote, prev_log_id, entries: Vec::<Entry>::get(from)?, leader_commit })
    }
}

impl Coded for VoteRequest<Types> {
    fn put(&self, out: &mut Vec<u8>) {
        self.vote.put(out);
        self.last_log_id.put(out);
        self.leadership_transfer_from.is_some().put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        let vote = Vote::get(from)?;
        let request = VoteRequest::new(vote, Option::get(from)?);
        Ok(if bool::get(from)? { ignoring_lease(request) } else { request })
    }
}

impl Coded for VoteResponse<Types> {
    fn put(&self, out: &mut Vec<u8>) {
        self.vote.put(out);
        self.vote_granted.put(out);
        self.last_log_id.put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        let vote = Vote::get(from)?;
        let vote_granted = bool::get(from)?;
        Ok(VoteResponse { vote, vote_granted, last_log_id: Option::get(from)? })
    }
}

impl Coded for AppendResponse {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            AppendResponse::Success => out.put_u8(0),
            AppendResponse::Conflict => out.put_u8(2),
            AppendResponse::HigherVote(vote) => {
                out.put_u8(3);
                vote.put(out);
            }
        }
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        match from.try_get_u8()? {
            0 => Ok(AppendResponse::Success),
            2 => Ok(AppendResponse::Conflict),
            3 => Ok(AppendResponse::HigherVote(Vote::get(from)?)),
            other => Err(malformed(format!("unknown kind of append response: {other}"))),
        }
    }
}

impl Coded for TransferLeaderRequest<Types> {
    fn put(&self, out: &mut Vec<u8>) {
        self.from_leader().put(out);
        self.to_node_id().put(out);
        self.last_log_id().copied().put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        let vote = Vote::get(from)?;
        let to = u64::get(from)?;
        Ok(TransferLeaderRequest::new(vote, to, Option::get(from)?))
    }
}

impl Coded for SnapshotChunk {
    fn put(&self, out: &mut Vec<u8>) {
        self.vote.put(out);
        self.meta.put(out);
        self.total.put(out);
        self.crc.put(out);
        self.offset.put(out);
        self.part.put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Self> {
        let vote = Vote::get(from)?;
        let meta = SnapshotMeta::get(from)?;
        let total = u64::get(from)?;
        let crc = u64::get(from)?;
        let offset = u64::get(from)?;
        Ok(SnapshotChunk { vote, meta, total, crc, offset, part: Bytes::get(from)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;

    #[test]
    fn a_gap_between_entries_is_detected() {
        let sound: [(Option<u64>, &[u64]); 4] =
            [(None, &[]), (None, &[0, 1]), (Some(7), &[]), (Some(7), &[8, 9])];
        assert!(sound.iter().all(|(before, indices)| !has_gap(*before, indices)));
        let gaps: [(Option<u64>, &[u64]); 5] =
            [(None, &[100]), (Some(7), &[9]), (Some(7), &[7]), (Some(7), &[8, 10]), (Some(u64::MAX), &[0])];
        assert!(gaps.iter().all(|(before, indices)| has_gap(*before, indices)));
    }

    /// Whether a request whose entries at `indices` follow the one at `before` has a gap.
    fn has_gap(before: Option<u64>, indices: &[u64]) -> bool {
        let id = |index| LogId::new(3.into(), index);
        let entries = indices.iter().map(|index| <Entry as RaftEntry>::new(id(*index), EntryPayload::Blank));
        let entries = entries.collect();
        let vote = Vote::new(3, 1);
        let prev_log_id = before.map(id);
        Request::Append(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None }).has_gap()
    }
}
