//! Decides which candidates this member may vote for, itself among them.
//!
//! In Raft a voter compares the candidate's log with its own. That is enough as long as no voter loses acknowledged
//! entries. A voter whose disk was restored from a backup has lost some, and may not know it. So each voter compares
//! with more:
//! - always with the newest entry that a leader has called committed;
//! - after its start also with the logs of all other voters, until a leader has confirmed what is committed. The voter
//!   waits `VOTERS_TIMEOUT` for their responses: afterwards a majority must be able to elect a leader without the rest.
//!
//! A voter that does know of its restore still votes after that timeout, but accepts no votes until all others have
//! responded. So if all voters were restored, the newest backup leads, however late it starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::{LogId, Types};

/// How long a voter waits after its start for the responses of the others.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(3);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidates(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The newest entry that a leader has called committed. This member may not have it yet.
    committed: Option<LogId>,
    started: Option<Started>,
}

/// Positions of the other voters since the start of this member; dropped once a leader has confirmed what is committed.
#[derive(Debug)]
struct Started {
    at: Instant,
    /// This member was restored from a backup, and another voter may have a newer log.
    is_restored: bool,
    /// The other voters; `None` for one that has not responded.
    others: BTreeMap<u64, Option<Position>>,
}

/// The position of another voter.
#[derive(Clone, Copy, Debug)]
struct Position {
    last: Option<LogId>,
    /// The newest term in which a leader was elected, as far as the voter knows.
    elected_term: u64,
}

impl Candidates {
    /// Called after a start with a log. `others` are the other voters in it.
    pub fn start(&self, others: impl Iterator<Item = u64>, is_restored: bool) {
        let others = others.map(|id| (id, None)).collect();
        self.0.lock().started = Some(Started { at: Instant::now(), is_restored, others });
    }

    /// The voters without a response since the start of this member, while they are waited for.
    pub fn unanswered(&self) -> Vec<u64> {
        let state = self.0.lock();
        let started = state.started.as_ref().filter(|started| started.at.elapsed() < VOTERS_TIMEOUT);
        let others = started.into_iter().flat_map(|started| &started.others);
        others.filter(|(_, response)| response.is_none()).map(|(id, _)| *id).collect()
    }

    pub(crate) fn note_response(&self, voter: u64, response: &VoteResponse<Types>) {
        let elected_term = if response.vote.committed { response.vote.leader_id.term } else { 0 };
        if let Some(known) = self.0.lock().started.as_mut().and_then(|started| started.others.get_mut(&voter))
        {
            *known = Some(Position { last: response.last_log_id, elected_term });
        }
    }

    /// Whether there are other voters, all of them have responded since the start of this member, and none has a newer
    /// log. Of several with the same log, the one with the greatest id is the first.
    pub fn is_first(&self, id: u64, last: Option<LogId>) -> bool {
        let state = self.0.lock();
        let started = state.started.as_ref().filter(|started| started.at.elapsed() < VOTERS_TIMEOUT);
        let is_behind = |(voter, response): (&u64, &Option<Position>)| {
            response.is_some_and(|response| (response.last, *voter) < (last, id))
        };
        started.is_some_and(|started| !started.others.is_empty() && started.others.iter().all(is_behind))
    }

    /// The leader of `term` has called this entry committed. If the entry is of its own term, all earlier ones are
    /// committed too.
    pub(crate) fn note_committed(&self, term: u64, entry: Option<LogId>) {
        let mut state = self.0.lock();
        state.committed = state.committed.max(entry);
        if entry.is_some_and(|entry| entry.leader_id.term == term) {
            state.started = None;
        }
    }

    /// Whether a log that matches that of the leader of `term` up to `last` has all committed entries. A leader knows
    /// them only once it has committed an entry of its own term.
    pub(crate) fn has_all_committed(&self, term: u64, last: Option<LogId>) -> bool {
        let committed = self.0.lock().committed;
        last >= committed && committed.is_some_and(|entry| entry.leader_id.term == term)
    }

    /// Whether this member may count a vote for its `own` request.
    pub fn may_lead(&self, own: &VoteRequest<Types>) -> bool {
        if let Some(started) = self.0.lock().started.as_mut().filter(|started| started.is_restored) {
            let may_be_newer =
                |other: &Option<Position>| other.is_none_or(|other| other.last > own.last_log_id);
            if started.others.values().any(may_be_newer) {
                return false;
            }
            started.is_restored = false;
        }
        self.is_up_to_date(own)
    }

    /// Whether the candidate has all entries that may be committed, as far as this member knows.
    pub(crate) fn is_up_to_date(&self, candidate: &VoteRequest<Types>) -> bool {
        let state = self.0.lock();
        let last = candidate.last_log_id;
        let id = candidate.vote.leader_id;
        let started = state.started.as_ref().filter(|started| started.at.elapsed() < VOTERS_TIMEOUT);
        let is_newer = |(voter, response): (&u64, &Option<Position>)| match response {
            _ if *voter == id.voted_for => false,
            Some(response) => response.last > last || response.elected_term >= id.term,
            None => true,
        };
        last >= state.committed && !started.is_some_and(|started| started.others.iter().any(is_newer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Vote;

    fn id(term: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(term.into(), index))
    }

    fn is_up_to_date(candidates: &Candidates, term: u64, last: Option<LogId>) -> bool {
        let vote = Vote::new(term, 2);
        candidates.is_up_to_date(&VoteRequest::new(vote, last))
    }

    fn response(last_log_id: Option<LogId>) -> VoteResponse<Types> {
        VoteResponse { vote: Vote::new_committed(3, 3), vote_granted: false, last_log_id }
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_start_all_voters_must_respond_first() {
        let candidates = Candidates::default();
        assert!(is_up_to_date(&candidates, 1, None), "this member has no log");
        candidates.start([2, 3].into_iter(), false);
        assert!(!is_up_to_date(&candidates, 4, id(3, 7)), "voter 3 may have more");
        candidates.note_response(3, &response(id(3, 8)));
        assert_eq!(candidates.unanswered(), [2], "a request for a vote is not a response");
        assert!(!is_up_to_date(&candidates, 4, id(3, 7)));
        assert!(!is_up_to_date(&candidates, 3, id(3, 8)), "voter 3 was elected in that term");
        assert!(is_up_to_date(&candidates, 4, id(3, 8)));
        tokio::time::advance(VOTERS_TIMEOUT).await;
        assert!(is_up_to_date(&candidates, 4, id(3, 7)) && candidates.unanswered().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_restored_voter_votes_but_does_not_lead_while_another_is_missing() {
        let candidates = Candidates::default();
        let own = VoteRequest::new(Vote::new(4, 1), id(3, 7));
        candidates.start([2, 3].into_iter(), true);
        candidates.note_response(2, &response(id(3, 7)));
        tokio::time::advance(VOTERS_TIMEOUT).await;
        assert!(is_up_to_date(&candidates, 4, id(3, 7)) && !candidates.may_lead(&own));
        candidates.note_response(3, &response(id(3, 8)));
        assert!(!candidates.may_lead(&own));
        assert!(candidates.may_lead(&VoteRequest { last_log_id: id(3, 8), ..own }));
    }

    #[tokio::test(start_paused = true)]
    async fn a_candidate_needs_all_entries_committed_by_a_leader() {
        let candidates = Candidates::default();
        candidates.start([2, 3].into_iter(), false);
        candidates.note_committed(4, id(3, 7));
        assert!(!is_up_to_date(&candidates, 5, id(3, 9)), "entries of its own term may follow");
        candidates.note_committed(4, id(4, 10));
        assert!(!is_up_to_date(&candidates, 5, id(3, 12)) && is_up_to_date(&candidates, 5, id(4, 10)));
    }
}
